//! A limit that would delete waiting images is explained first, and then confirmed or postponed.

use std::fs::File;
use std::io::Write;
use std::time::Duration;

use client::{Client, Image, Routing, Rules, Sender};
use cluster::Cluster;
use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};
use serde_json::{Value, json};

use crate::setup::{HELIO, PATIENCE, Ran, cluster};

/// A cluster in which three images wait for `gallery`.
struct Ground {
    cluster: Cluster,
    client: Client,
}

impl Ground {
    fn new() -> Ground {
        let cluster = cluster();
        let options = cluster.options(Routing::Any, PATIENCE);
        let mut client = Client::new(options.clone()).unwrap();
        client.register("gallery").unwrap();
        let sender = Sender::connect(options, "camera").unwrap();
        for number in 0..3 {
            sender.send(Image::from_bytes(vec![number], "a.png").to(["gallery"])).unwrap();
        }
        Ground { cluster, client }
    }

    fn helio(&self, words: &str) -> Ran {
        self.cluster.helio(words)
    }

    fn says(&self, words: &str, parts: &[&str]) {
        let ran = self.helio(words).ok();
        let text = ran.stderr + &ran.stdout;
        assert!(parts.iter().all(|part| text.contains(part)), "{words}: {text}");
    }

    fn listed(&self) -> Value {
        serde_json::from_str(&self.helio("list gallery --json").ok().stdout).unwrap()
    }

    /// The exit code of a command on a terminal.
    fn answering(&self, words: &str, answer: &str) -> Option<i32> {
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
        let mut keyboard = File::from(openpt(flags).unwrap());
        unlockpt(&keyboard).unwrap();
        let terminal = || ioctl_tiocgptpeer(&keyboard, flags).unwrap();
        let mut command = self.cluster.client_command(HELIO);
        command.args(words.split(' '));
        command.stdin(terminal()).stdout(terminal()).stderr(terminal());
        writeln!(keyboard, "{answer}").unwrap();
        command.status().unwrap().code()
    }

    /// Asks without writing a record, which would itself let a postponed change begin.
    fn wait_until_left(&mut self, images: u64) {
        let look = |_: &Cluster| self.client.inboxes("gallery", "").unwrap().inboxes.pop().map(|inbox| inbox.images);
        self.cluster.until("the limit deletes", look, |left| *left == Some(images));
    }
}

#[test]
fn mistyped_limit_in_a_script_deletes_nothing_until_it_is_corrected_or_due() {
    let mut ground = Ground::new();
    ground.says("register other --ttl 6m", &["waited for 6 minutes", "no waiting image"]);
    ground.says("register gallery --ttl 1s", &["waited for 1 second", "3 of 3 waiting images", "10 more minutes"]);
    ground.says("list", &["in 10 minutes: keeps for 1s"]);
    ground.cluster.stop_all().unwrap();
    ground.cluster.bring_up_all();
    let found = ground.listed();
    assert_eq!(
        json!([found["images"], found["rules"]["keep_for_ms"], found["postponed"]["rules"]["keep_for_ms"]]),
        json!([3, null, 1000])
    );

    ground.says("register gallery --ttl 1d", &["waited for 1 day", "no waiting image"]);
    let found = ground.listed();
    assert_eq!(
        json!([found["images"], found["rules"]["keep_for_ms"], found["postponed"]]),
        json!([3, 86_400_000, null])
    );

    let inbox = ground.client.inbox("gallery").unwrap();
    let change = Rules { keep_ms: Some(1000), ..Rules::default() };
    ground.client.postpone_limits(Some(&inbox), change, Duration::from_secs(1)).unwrap();
    ground.wait_until_left(0);
}

#[test]
fn ttl_needs_its_own_flag_and_a_clear_unit() {
    let ground = Ground::new();
    for (flag, remedy) in
        [("--ttl 7", "unit is unclear"), ("--ttl 6M", "unit is unclear"), ("--keep-for 7d", "--ttl 7d")]
    {
        let ran = ground.helio(&format!("register gallery --yes {flag}"));
        assert!(ran.code == 2 && ran.stderr.contains(remedy), "{ran:?}");
    }
    assert_eq!(ground.listed()["rules"]["keep_for_ms"], json!(null));
}

#[test]
fn limit_that_deletes_needs_a_yes_on_a_terminal() {
    let mut ground = Ground::new();
    let words = "register gallery --max-images 2 --when-full drop-oldest";
    assert_eq!([ground.answering(words, "n"), ground.answering(words, "")], [Some(3); 2]);
    let found = ground.listed();
    assert_eq!(json!([found["rules"]["max_images"], found["postponed"]]), json!([null, null]));
    assert_eq!(ground.answering(words, "y"), Some(0));
    ground.wait_until_left(2);
    ground.says("register gallery --max-images 1 --yes", &["beyond 1 image, the oldest images are deleted", "1 of 2"]);
    ground.wait_until_left(1);
}

#[test]
fn lower_limit_of_the_cluster_is_postponed_if_an_inbox_would_drop() {
    let mut ground = Ground::new();
    ground.says("cluster set --inbox-images-max 1", &["no waiting image", "inbox-images-max 1\n"]);
    ground.helio("cluster set --inbox-images-max 50").ok();
    ground.helio("register gallery --when-full drop-oldest").ok();
    ground.says(
        "cluster set --inbox-images-max 1",
        &["gallery: this deletes 2 of 3", "10 more minutes", "inbox-images-max 50\n"],
    );
    ground.says("list", &["for every inbox, in 10 minutes: at most 1 image"]);
    ground.helio("cluster set --inbox-images-max 2 --yes").ok();
    ground.wait_until_left(2);
    assert_eq!(ground.client.postponed_limits().unwrap(), []);
}
