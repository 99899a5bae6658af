//! `helio send - --frames`.

use std::fs::{self, File};
use std::io::Write;
use std::process::{Child, ChildStdin, Stdio};

use cluster::wait::until;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::setup::{Ran, run};
use crate::watching::Ground;

/// The structure of a JPEG with a thumbnail.
fn frame(pixels: &str) -> Vec<u8> {
    [b"\xff\xd8\xff\xe1\0\x0b\xff\xd8\xff\xda\0\x02t\xff\xd9\xff\xda\0\x02", pixels.as_bytes(), b"\xff\xd9"].concat()
}

fn send(ground: &Ground, words: &str, stream: &[u8]) -> Ran {
    fs::write(ground.path("stream"), stream).unwrap();
    let mut command = ground.command(&format!("send - --frames {words}"));
    command.stdin(File::open(ground.path("stream")).unwrap());
    run(command)
}

/// The command ends at the latest when its input is dropped.
fn live(ground: &Ground, words: &str) -> (Child, ChildStdin) {
    let log = File::create(ground.path("watcher.txt")).unwrap();
    let mut command = ground.command(&format!("send - {words}"));
    command.stdin(Stdio::piped()).stdout(log.try_clone().unwrap()).stderr(log);
    let mut sender = command.spawn().unwrap();
    let input = sender.stdin.take().unwrap();
    (sender, input)
}

fn exit_code(mut sender: Child) -> i32 {
    until("the command ends", || sender.try_wait().unwrap().is_some());
    sender.wait().unwrap().code().unwrap()
}

fn received(ground: &Ground, inbox: &str) -> Vec<Vec<u8>> {
    let read = |line: &str| {
        let image: Value = serde_json::from_str(line).unwrap();
        assert!(image["modified"].is_string() && image["content_type"] == "image/jpeg", "{image}");
        fs::read(ground.path(image["path"].as_str().unwrap())).unwrap()
    };
    ground.helio(&format!("inbox {inbox} --out {inbox} --json --wait 0")).ok().stdout.lines().map(read).collect()
}

#[test]
fn live_frames_go_at_once_and_outlast_a_full_inbox() {
    let mut ground = Ground::new(&[]);
    ground.helio("register other").ok();
    ground.helio("register archive --max-images 1").ok();
    let (sender, mut camera) = live(&ground, "--frames --to archive --name door.jpg");
    camera.write_all(&frame("a")).unwrap();
    ground.until_said("door-000000001.jpg: accepted");
    camera.write_all(&frame("b")).unwrap();
    ground.until_said("helio: door-000000002.jpg");
    assert_eq!(received(&ground, "archive"), [frame("a")]);
    camera.write_all(&frame("c")).unwrap();
    ground.until_said("door-000000003.jpg: accepted");
    kill_process(Pid::from_child(&sender), Signal::INT).unwrap();
    assert_eq!(exit_code(sender), 9);
    ground.until_said("interrupted; the stream was not sent from frame 4 on");

    let (sender, mut camera) = live(&ground, "--frames --to nobody");
    // The command may have ended already.
    let _ = camera.write_all(&frame("a"));
    assert_eq!(exit_code(sender), 3);

    let (sender, mut camera) = live(&ground, "--to other");
    camera.write_all(&frame("a").repeat(2)).unwrap();
    ground.until_said("add --frames");
    drop(camera);
    assert_eq!(exit_code(sender), 0);
}

#[test]
fn faults_of_a_stream_are_reported_and_a_repetition_sends_no_frame_twice() {
    let ground = Ground::new(&[]);
    ground.helio("register vault --seal").ok();
    let frames: Vec<_> = (0..40).map(|number| frame(&number.to_string().repeat(2000))).collect();
    let stream = frames.join(&0);
    for inbox in ["archive", "vault"] {
        let words = format!("--to {inbox} --idempotency-key {inbox}");
        let cut = send(&ground, &words, &stream[..5000]);
        assert!(cut.code == 10 && cut.stderr.contains("frame-000000003.jpg: is cut"), "{cut:?}");
        send(&ground, &words, &stream).ok();
        assert_eq!(send(&ground, &words, &frame("other")).code, 3);
        assert_eq!(received(&ground, inbox), frames);
    }
    let mixed = send(&ground, "--to archive", &frames[..2].join(&b'x'));
    assert!(mixed.code == 10 && mixed.stderr.contains("begins no JPEG"), "{mixed:?}");
    send(&ground, "--to archive", b"").fails(10, "image2pipe");
    send(&ground, "--to archive", b"GIF89a").fails(10, "image2pipe");
    send(&ground, "--to archive stream", b"").fails(2, "only standard input");
    assert_eq!(received(&ground, "archive"), frames[..2]);
}
