//! `helio send --idempotency-key` while files with equal names come and go.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

use client::{Description, Details, Image, Options, Routing, Sender};

use crate::setup::{HELIO, PATIENCE, register, three_nodes};
use crate::trees::{Desk, field};

const SEND: &str = "send -r card --to gallery --idempotency-key seven";

/// A desk whose receiver takes images as they are, and one whose receiver has them sealed.
fn desks() -> [Desk; 2] {
    let sealed = Desk::new();
    sealed.helio("register gallery --seal").ok();
    [Desk::new(), sealed]
}

/// The bytes of each image that arrived since the last call.
fn arrived(desk: &Desk) -> Vec<String> {
    let paths = field(&desk.helio("inbox gallery --out out --json").ok(), "path");
    paths.iter().map(|path| fs::read_to_string(desk.home.join(path)).unwrap()).collect()
}

/// Sends a file of the card as 0.6.0 does: its key has its number among the files of that path.
fn send_as_released(desk: &Desk, path: &str) {
    let idempotency_key = Some(format!("seven/1/{path}"));
    let mut options = Options { idempotency_key, ..desk.cluster.options(Routing::Any, PATIENCE) };
    options.seals.kept = Some(desk.home.join(".local/state/heliograph/sealed"));
    let sender = Sender::connect(options, "helio").unwrap();
    let name = path.rsplit('/').next().unwrap();
    let description = Description::new(name, Details::default().with_path(path).unwrap()).unwrap();
    let image = Image::open(desk.home.join("card").join(path)).unwrap();
    sender.send(image.description(description).to(["gallery"])).unwrap();
}

#[test]
fn files_with_one_name_arrive_once_each_whenever_they_appear() {
    for desk in desks() {
        desk.write("card/100/a.jpg", "");
        desk.write("card/101/a.jpg", "101");
        assert_eq!(desk.helio(SEND).code, 10);
        desk.write("card/100/a.jpg", "100");
        desk.helio(SEND).ok();
        assert_eq!(arrived(&desk), ["101", "100"]);

        // One goes, and one comes that has the bytes of another.
        fs::remove_dir_all(desk.home.join("card/100")).unwrap();
        desk.write("card/099/a.jpg", "101");
        desk.write("card/a.jpg", "top");
        desk.helio(SEND).ok();
        assert_eq!(arrived(&desk), ["top", "101"]);

        desk.write("card/099/a.jpg", "changed");
        let ran = desk.helio(SEND);
        assert!(
            ran.code == 3 && ran.stderr.contains("card/099/a.jpg: the image id or key was already used"),
            "{ran:?}"
        );
        assert!(arrived(&desk).is_empty());
    }
}

#[test]
fn files_with_one_name_on_the_command_line_arrive_once_each_in_any_order() {
    let desk = Desk::new();
    for folder in ["x", "y", "z"] {
        desk.write(format!("{folder}/a.jpg"), folder);
    }
    for files in ["y/a.jpg", "x/a.jpg y/a.jpg", "./x/a.jpg", "z/a.jpg y/a.jpg x/a.jpg", "z/a.jpg"] {
        desk.helio(format!("send {files} --to gallery --idempotency-key seven")).ok();
    }
    assert_eq!(arrived(&desk), ["y", "x", "z"]);
}

#[test]
fn what_the_last_release_accepted_is_not_sent_again() {
    for desk in desks() {
        for path in ["top.jpg", "101/a.jpg", "101/b.jpg"] {
            desk.write(format!("card/{path}"), path);
            send_as_released(&desk, path);
        }
        assert_eq!(arrived(&desk).len(), 3);
        desk.write("card/100/a.jpg", "new a");
        desk.write("card/100/b.jpg", "new b");
        for _ in 0..2 {
            desk.helio(SEND).ok();
        }
        assert_eq!(arrived(&desk), ["new a", "new b"]);
    }
}

#[test]
fn many_files_arrive_once_each_and_in_order_when_the_command_and_the_leader_are_killed() {
    let cluster = three_nodes();
    register(&cluster, &["gallery"]);
    let mut desk = Desk { home: cluster.folder().join("home"), cluster };
    // A large file now and then lets the later ones be whole before it.
    let content = |number: usize| format!("{number:04}").repeat(if number.is_multiple_of(20) { 200_000 } else { 1 });
    (0..400)
        .for_each(|number| drop(desk.write(format!("card/{}/{:03}.jpg", number / 100, number % 100), content(number))));
    for (lines, is_command_killed) in [(50, true), (150, true), (250, false)] {
        let mut command = desk.cluster.client_command(HELIO);
        command.args(SEND.split(' ')).current_dir(&desk.home).env("HOME", &desk.home).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut said = BufReader::new(child.stdout.take().unwrap()).lines();
        assert_eq!(said.by_ref().take(lines).count(), lines);
        if is_command_killed {
            child.kill().unwrap();
            child.wait().unwrap();
        } else {
            let leader = desk.cluster.wait_leader(PATIENCE).unwrap().0;
            desk.cluster.kill(leader).unwrap();
            desk.cluster.start_node(leader).unwrap();
            assert_eq!(said.count(), 400 - lines + 1);
            assert!(child.wait().unwrap().success());
        }
    }
    assert!(arrived(&desk) == (0..400).map(content).collect::<Vec<_>>());
}
