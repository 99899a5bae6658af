//! `helio send --idempotency-key` while files with equal names come and go.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

use heliograph::{Description, Details, Image, Options, Routing, Sender};

use crate::setup::{HELIO, TIMEOUT, register, three_nodes};
use crate::trees::{Fixture, field};

const SEND: &str = "send -r card --to gallery --idempotency-key seven";

/// A fixture whose receiver takes images as they are, and one whose receiver has them sealed.
fn fixtures() -> [Fixture; 2] {
    let sealed = Fixture::new();
    sealed.helio("register gallery --seal").ok();
    [Fixture::new(), sealed]
}

/// The bytes of each image that arrived since the last call.
fn arrived(fixture: &Fixture) -> Vec<String> {
    let paths = field(&fixture.helio("inbox gallery --out out --json").ok(), "path");
    paths.iter().map(|path| fs::read_to_string(fixture.home.join(path)).unwrap()).collect()
}

/// Sends a file of the card as 0.7.0 does: its key has its number among the files of that path.
fn send_as_released(fixture: &Fixture, path: &str) {
    let idempotency_key = Some(format!("seven/1/{path}"));
    let mut options = Options { idempotency_key, ..fixture.cluster.options(Routing::Any, TIMEOUT) };
    options.seals.kept = Some(fixture.home.join(".local/state/heliograph/sealed"));
    let sender = Sender::connect(options, "helio").unwrap();
    let name = path.rsplit('/').next().unwrap();
    let description = Description::new(name, Details::default().with_path(path).unwrap()).unwrap();
    let image = Image::open(fixture.home.join("card").join(path)).unwrap();
    sender.send(image.description(description).to(["gallery"])).unwrap();
}

/// With `--idempotency-key`, a file counts as accepted earlier only if the cluster recalls its bytes. Its name is not
/// enough.
#[test]
fn files_with_one_name_arrive_once_each_whenever_they_appear() {
    for fixture in fixtures() {
        fixture.write("card/100/a.jpg", "");
        fixture.write("card/101/a.jpg", "101");
        assert_eq!(fixture.helio(SEND).code, 10);
        fixture.write("card/100/a.jpg", "100");
        fixture.helio(SEND).ok();
        assert_eq!(arrived(&fixture), ["101", "100"]);

        // One goes, and one comes that has the bytes of another.
        fs::remove_dir_all(fixture.home.join("card/100")).unwrap();
        fixture.write("card/099/a.jpg", "101");
        fixture.write("card/a.jpg", "top");
        fixture.helio(SEND).ok();
        assert_eq!(arrived(&fixture), ["top", "101"]);

        fixture.write("card/099/a.jpg", "changed");
        let ran = fixture.helio(SEND);
        assert!(
            ran.code == 3 && ran.stderr.contains("card/099/a.jpg: the image id or key was already used"),
            "{ran:?}"
        );
        assert!(arrived(&fixture).is_empty());
    }
}

#[test]
fn files_with_one_name_on_the_command_line_arrive_once_each_in_any_order() {
    let fixture = Fixture::new();
    for folder in ["x", "y", "z"] {
        fixture.write(format!("{folder}/a.jpg"), folder);
    }
    for files in ["y/a.jpg", "x/a.jpg y/a.jpg", "./x/a.jpg", "z/a.jpg y/a.jpg x/a.jpg", "z/a.jpg"] {
        fixture.helio(format!("send {files} --to gallery --idempotency-key seven")).ok();
    }
    assert_eq!(arrived(&fixture), ["y", "x", "z"]);
}

#[test]
fn what_the_last_release_accepted_is_not_sent_again() {
    for fixture in fixtures() {
        for path in ["top.jpg", "101/a.jpg", "101/b.jpg"] {
            fixture.write(format!("card/{path}"), path);
            send_as_released(&fixture, path);
        }
        assert_eq!(arrived(&fixture).len(), 3);
        fixture.write("card/100/a.jpg", "new a");
        fixture.write("card/100/b.jpg", "new b");
        for _ in 0..2 {
            fixture.helio(SEND).ok();
        }
        assert_eq!(arrived(&fixture), ["new a", "new b"]);
    }
}

#[test]
fn many_files_arrive_once_each_and_in_order_when_the_command_and_the_leader_are_killed() {
    let cluster = three_nodes();
    register(&cluster, &["gallery"]);
    let mut fixture = Fixture { home: cluster.folder().join("home"), cluster };
    // A large file now and then lets the later ones be whole before it.
    let content = |number: usize| format!("{number:04}").repeat(if number.is_multiple_of(20) { 200_000 } else { 1 });
    for number in 0..400 {
        drop(fixture.write(format!("card/{}/{:03}.jpg", number / 100, number % 100), content(number)))
    }
    for (lines, is_command_killed) in [(50, true), (150, true), (250, false)] {
        let mut command = fixture.cluster.client_command(HELIO);
        command.args(SEND.split(' ')).current_dir(&fixture.home).env("HOME", &fixture.home).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut said = BufReader::new(child.stdout.take().unwrap()).lines();
        assert_eq!(said.by_ref().take(lines).count(), lines);
        if is_command_killed {
            child.kill().unwrap();
            child.wait().unwrap();
        } else {
            let leader = fixture.cluster.wait_leader(TIMEOUT).unwrap().0;
            fixture.cluster.kill(leader).unwrap();
            fixture.cluster.start_node(leader).unwrap();
            assert_eq!(said.count(), 400 - lines + 1);
            assert!(child.wait().unwrap().success());
        }
    }
    assert!(arrived(&fixture) == (0..400).map(content).collect::<Vec<_>>());
}
