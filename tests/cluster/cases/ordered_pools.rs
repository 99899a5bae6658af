//! What operators do with a pool that is ordered by a key. `tests/workers/test_order.py` has the workers' side.

use std::fs;

use cluster::{Cluster, json_lines};
use heliograph::{Image, Routing};
use proto::description::{Description, Details};
use serde_json::{Value, json};

use crate::setup::{HELIO, Ran, cluster, run};

/// Notes each image's key and bytes, and rejects those that end in `!`.
const SCRIPT: &str =
    r#"case $(cat "$1") in *!) exit 65;; esac; echo "$HELIO_IMAGE_ORDER_KEY:$(cat "$1")" >>seen; cat "$1""#;

/// The first letter of each text is its label `line`; `-` stands for none.
fn send(cluster: &Cluster, to: &str, texts: &[&str]) {
    let sender = cluster.camera(Routing::Home);
    for text in texts {
        let details = Details::default();
        let details = if text.starts_with('-') { details } else { details.with_label("line", &text[..1]).unwrap() };
        let description = Description::new(&format!("{text}.png"), details).unwrap();
        sender.send(Image::from_bytes(text.as_bytes().to_vec(), "").description(description).to([to])).unwrap();
    }
}

/// Runs a worker until no work is left. Returns what it has seen, by key.
fn work(cluster: &Cluster, words: &str) -> Vec<String> {
    let seen = cluster.folder().join("seen");
    fs::write(&seen, "").unwrap();
    let mut command = cluster.client_command(HELIO);
    command.arg("work").args(words.split(' ')).args(["--jobs", "3", "--", "sh", "-c", SCRIPT, "sh", "{}"]);
    command.env("HELIO_KNOWN_RECEIVERS", cluster.folder().join("known")).current_dir(cluster.folder());
    run(command).ok();
    let mut lines = Vec::from_iter(fs::read_to_string(seen).unwrap().lines().map(str::to_owned));
    lines.sort_by_key(|line| line.chars().next());
    lines
}

fn lines(ran: Ran) -> Vec<Value> {
    json_lines(&ran.ok().stdout)
}

#[test]
fn order_is_chosen_once_and_is_part_of_the_definitions() {
    let cluster = cluster();
    let said = cluster.helio("register track --pool --order-by line --when-failed stop-key").ok().stdout;
    assert!(said.contains("a pool, ordered by the label line"), "{said}");
    cluster.helio("register track --attempts 3").ok();
    cluster.helio("register track --pool --order-by origin").fails(3, "is ordered by line");
    cluster.helio("register plain --pool").ok();
    cluster.helio("register plain --pool --order-by origin").fails(3, "is not ordered by a key");
    cluster.helio("register plain --when-failed stop-key").fails(3, "--order-by");
    assert_eq!(cluster.helio("register other --order-by origin").code, 2);
    cluster.helio("register other --pool --order-by line --seal").fails(2, "labels of sealed images");
    cluster.helio("inbox track --standby --out saved").fails(3, "--follow");
    cluster.helio("register secret --seal --seal-key secret.key").ok();
    cluster.helio("inbox secret --standby --out saved").fails(3, "is sealed: copy its key");

    let saved = cluster.helio("definitions export").ok().stdout;
    assert!(saved.contains("order_by = \"line\"") && saved.contains("when_failed = \"stop-key\""), "{saved}");
    fs::write(cluster.folder().join("saved.toml"), &saved).unwrap();
    cluster.helio("unregister track --yes").ok();
    cluster.helio("definitions apply saved.toml").ok();
    assert_eq!(lines(cluster.helio("list track --json"))[0]["pool"]["order"]["by"], "line");
    assert_eq!(lines(cluster.helio("list track --json"))[0]["pool"]["order"]["keys"], 0);
}

#[test]
fn stopped_key_is_shown_and_goes_on_after_an_erasure_or_a_new_rule() {
    let cluster = cluster();
    cluster.helio("register track --pool --order-by line --when-failed stop-key").ok();
    send(&cluster, "track", &["a1", "a2!", "a3", "b1", "-1", "b2", "-2", "a4"]);
    assert_eq!(work(&cluster, "track"), [":-1", ":-2", "a:a1", "b:b1", "b:b2"]);
    let listed = cluster.helio("list").ok().stdout;
    assert!(listed.contains("ordered by the label line: 3 keys, 1 stopped, holding up 2 images"), "{listed}");
    let status = cluster.helio("status").stdout;
    assert!(status.contains("stopped 1 key (\"a\" at place 2), with 2 images behind"), "{status}");
    let status: Value = cluster.helio("status --json").stdout.parse().unwrap();
    assert_eq!(status["stopped_pools"][0]["stopped"], json!([{ "order_key": "a", "place": 2 }]));

    cluster.helio("retry track --all").ok();
    assert_eq!(work(&cluster, "track"), [""; 0]);
    let image = &lines(cluster.helio("peek track --failed --json"))[0]["image"];
    cluster.helio(&format!("erase {} --yes", image.as_str().unwrap())).ok();
    assert_eq!(work(&cluster, "track"), ["a:a3", "a:a4"]);

    send(&cluster, "track", &["a5!", "a6"]);
    assert_eq!(work(&cluster, "track"), [""; 0]);
    cluster.helio("register track --when-failed set-aside").ok();
    assert_eq!(work(&cluster, "track"), ["a:a6"]);
}

#[test]
fn results_and_replays_keep_their_keys_and_their_order() {
    let cluster = cluster();
    cluster.helio("register first --pool --order-by line --retain-for 1h").ok();
    cluster.helio("register second --pool --order-by line").ok();
    let texts = ["a1", "b1", "a2", "a3", "b2", "a4", "b3"];
    let expected = ["a:a1", "a:a2", "a:a3", "a:a4", "b:b1", "b:b2", "b:b3"];
    send(&cluster, "first", &texts);
    assert_eq!(work(&cluster, "first --result-to second"), expected);
    assert_eq!(work(&cluster, "second"), expected);
    cluster.helio("replay first --to second --since 2020-01-01").ok();
    assert_eq!(work(&cluster, "second"), expected);
}

#[test]
fn limit_drops_the_oldest_images_of_any_key() {
    let mut cluster = cluster();
    cluster.helio("register track --pool --order-by line --max-images 3 --when-full drop-oldest").ok();
    send(&cluster, "track", &["a1", "b1", "a2", "b2", "a3"]);
    let mut client = cluster.client();
    cluster.until("two are dropped", |_| client.inbox("track").unwrap().images, |images| *images == 3);
    assert_eq!(work(&cluster, "track"), ["a:a2", "a:a3", "b:b2"]);
}
