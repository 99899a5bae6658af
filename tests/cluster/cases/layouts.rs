//! `helio inbox --layout --sidecar`, and sending such an archive.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::sync::Arc;

use cluster::{NodeProcess, json_lines};
use heliograph::{Description, Details, Image, MemorySource, Routing};
use serde_json::{Value, json};

use crate::watching::Fixture;

fn send(fixture: &Fixture, receiver: &str, all: impl IntoIterator<Item = Details>) {
    let sender = fixture.0.camera(Routing::Home);
    let submit = |details: Details| {
        let source = Arc::new(MemorySource(Arc::new(b"{}".to_vec())));
        let name = if details.path().is_some() { "" } else { "bare.jpg" };
        sender.start(Image::new(source).description(Description::new(name, details).unwrap()).to([receiver])).unwrap()
    };
    let pending: Vec<_> = all.into_iter().map(submit).collect();
    for image in pending {
        drop(image.wait().unwrap());
    }
}

fn receive(fixture: &Fixture, words: &str) -> Vec<Value> {
    let lines = fixture.helio(&format!("inbox {words} --sidecar json --json --wait 0")).ok().stdout;
    json_lines(&lines)
}

fn labelled(path: &str, value: &str) -> Details {
    Details::default().with_path(path).unwrap().with_label("k", value).unwrap()
}

#[test]
fn archive_gives_the_same_details_again_also_through_a_sealed_pool() {
    let fixture = Fixture::new(&[]);
    fixture.helio("register pool --pool --seal").ok();
    let long = "x".repeat(255);
    let paths = ["d/a.jpg", "d/a.jpg", "d/a.jpg.json", "d/a.jpg.json.json", "d/a.json", "b.json", "b", ".json", &long];
    let full = paths.iter().zip(-1..).map(|(path, number)| {
        let details = labelled(path, &format!("\u{feff}ü\r\n\"{number}")).with_modified_ns(number);
        details.with_content_type("a/b; c=d").unwrap().with_origin("first@west").unwrap()
    });
    send(&fixture, "archive", full.chain([Details::default()]));
    let details_of = |words: &str| {
        let mut all = Vec::new();
        for image in receive(&fixture, &format!("{words} --layout {{sender}}/{{path}}")) {
            let origin = image["origin"].as_str().or(image["sender"].as_str());
            let details = ["name", "relative_path", "modified", "content_type", "labels"].map(|field| &image[field]);
            all.push(json!([details, origin]).to_string());
        }
        all.sort();
        all
    };
    let first = details_of("archive --out one");
    assert_eq!(first.len(), paths.len() + 1);
    fixture.helio("send one -r --hidden --sidecar json --to pool").ok();
    assert_eq!(details_of("pool --out two"), first);
    fixture.helio("send two/helio -r --hidden --sidecar json --to archive").ok();
    assert_eq!(details_of("archive --out three"), first);

    fs::write(fixture.path("one/camera/d/a.jpg"), "[]").unwrap();
    fixture.helio("send one/camera/d/a.jpg --sidecar json --to archive").fails(10, "other bytes");
}

#[test]
fn no_value_leads_out_of_the_folder_or_replaces_a_file() {
    let fixture = Fixture::new(&[]);
    fs::create_dir_all(fixture.path("out/trap")).unwrap();
    symlink("../in", fixture.path("out/link")).unwrap();
    symlink("../../in/file", fixture.path("out/trap/1970-01-01_a.json")).unwrap();
    let long = "x".repeat(2000);
    let folders = [
        ("trap", "trap"),
        ("..", "_."),
        ("../in", "_._in"),
        ("/", "_"),
        ("", "unknown"),
        (".heliograph-inbox", "_heliograph-inbox"),
        ("link", "link~2"),
        (&long, &long[..255]),
    ];
    send(&fixture, "archive", folders.map(|(value, _)| labelled("a", value).with_modified_ns(0)));
    let images = receive(&fixture, "archive --out out --layout {label.k}/{date}_{name}");
    for (at, (value, folder)) in folders.into_iter().enumerate() {
        let path = format!("out/{folder}/1970-01-01_a{}", if at == 0 { "~1" } else { "" });
        assert_eq!(images[at]["path"], path);
        assert_eq!(images[at]["renamed"], !value.is_empty());
        let sidecar: Value = serde_json::from_slice(&fs::read(fixture.path(&(path + ".json"))).unwrap()).unwrap();
        assert_eq!(sidecar["labels"]["k"], value);
    }
    assert_eq!(fixture.left("in"), [""; 0]);
    for layout in ["../{name}", "/{name}", "{name}/", "{verdict}/{name}", "{name", "{sender}"] {
        assert_eq!(fixture.helio(&format!("inbox archive --out out --layout {layout}")).code, 2, "{layout}");
    }
}

#[test]
fn only_the_layout_itself_makes_hidden_folders() {
    let fixture = Fixture::new(&[]);
    send(&fixture, "archive", [labelled(".config/.a", ".b")]);
    let images = receive(&fixture, "archive --out out --layout .own/{label.k}/{path}");
    assert_eq!(json!([images[0]["path"], images[0]["renamed"]]), json!(["out/.own/_b/_config/_a", true]));
}

#[test]
fn killed_receiver_stores_each_image_once_with_its_sidecar() {
    let mut fixture = Fixture::new(&[]);
    let count = 60;
    let words = "archive --out in --layout {path}";
    for files in (1..2 * count).step_by(30) {
        send(&fixture, "archive", (files / 2..).take(15).map(|number| labelled("a.jpg", &number.to_string())));
        let mut command = fixture.command(&format!("inbox {words} --sidecar json --follow"));
        let receiver = NodeProcess::start(&mut command, &fixture.path("watcher.txt")).unwrap();
        fixture.until("more files", |fixture| {
            fixture.left("in").iter().filter(|name| name.starts_with('a')).count() >= files
        });
        receiver.kill().unwrap();
    }
    receive(&fixture, words);
    let left = fixture.left("in");
    assert_eq!(left.len(), 1 + 2 * count, "{left:?}");
    assert!(left[1..].chunks(2).all(|pair| pair[1] == format!("{}.json", pair[0])), "{left:?}");
    let number_of = |pair: &[String]| {
        let sidecar: Value = serde_json::from_slice(&fs::read(fixture.path("in").join(&pair[1])).unwrap()).unwrap();
        sidecar["labels"]["k"].as_str().unwrap().parse().unwrap()
    };
    assert_eq!(BTreeSet::<usize>::from_iter(left[1..].chunks(2).map(number_of)), (0..count).collect());
}

fn sidecar_of(fixture: &Fixture, file: &str) -> Value {
    serde_json::from_slice(&fs::read(fixture.path(&format!("{file}.json"))).unwrap()).unwrap()
}

#[test]
fn receivers_and_exports_agree_on_the_time_of_acceptance() {
    let fixture = Fixture::new(&[]);
    fixture.helio("register pool --pool --seal").ok();
    let layout = "--layout {date}/{accepted.date}/{accepted}_{place}";
    for (inbox, count) in [("archive", proto::limits::WAITING_PAGE + 1), ("pool", 2)] {
        send(&fixture, inbox, vec![Details::default(); count]);
        fixture.helio(&format!("find {inbox} --out found/{inbox} {layout} --sidecar json")).ok();
        let images = receive(&fixture, &format!("{inbox} --out {inbox} {layout}"));
        assert_eq!(images.len(), count);
        for file in images.iter().map(|image| image["path"].as_str().unwrap()) {
            let sidecar = sidecar_of(&fixture, file);
            let time = sidecar["accepted"].as_str().unwrap().replace(':', "-");
            assert!(file.starts_with(&format!("{inbox}/unknown/{}/{time}_", &time[..10])), "{file}");
            assert_eq!(sidecar, sidecar_of(&fixture, &format!("found/{file}")));
        }
    }
    // Released programs refuse a sidecar with the field, so an image with a time of its own does not get it unasked.
    send(&fixture, "archive", [labelled("frame", ""), labelled("file", "").with_modified_ns(0)]);
    receive(&fixture, "archive --out archive --keep-paths");
    assert!(sidecar_of(&fixture, "archive/frame")["accepted"].is_string());
    assert_eq!(sidecar_of(&fixture, "archive/file").get("accepted"), None);
}

#[test]
fn export_has_each_image_once_where_its_layout_says() {
    let fixture = Fixture::new(&[]);
    fixture.helio("register a b c d").ok();
    for inbox in ["a", "b", "c", "d"] {
        send(&fixture, inbox, [labelled("a.jpg", "dent")]);
    }
    send(&fixture, "a", [labelled("erased.jpg", "scratch")]);
    fixture.helio("erase a --place 2 --yes").ok();
    fixture.write("both.jpg", "both", 1);
    fixture.helio("send in/both.jpg --to a,b --label k=dent").ok();
    let export = |from: &str| {
        fixture.helio(&format!("find {from} --out set --layout {{label.k}}/{{name}} --sidecar json")).ok();
        assert_eq!(fixture.left("set"), ["dent"]);
        fixture.left("set/dent")
    };
    let files = export("--everywhere");
    assert_eq!(files.len(), 2 * 5, "{files:?}");
    // As version 0.3.0 wrote it.
    let mut sidecar = sidecar_of(&fixture, "set/dent/a.jpg");
    sidecar.as_object_mut().unwrap().remove("accepted").unwrap();
    fs::write(fixture.path("set/dent/a.jpg.json"), sidecar.to_string()).unwrap();
    for from in ["--everywhere", "--everywhere --newest", "a", "b"] {
        assert_eq!(export(from), files, "{from}");
    }
    for file in files[..2].iter() {
        fs::remove_file(fixture.path("set/dent").join(file)).unwrap();
    }
    assert_eq!(export("d"), files[2..]);
}
