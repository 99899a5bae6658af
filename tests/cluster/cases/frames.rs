//! `helio send - --frames`.

use std::fs::{self, File};
use std::io::Write;
use std::process::{Child, ChildStdin, Stdio};

use cluster::wait::until;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::setup::{Ran, run};
use crate::watching::Fixture;

/// The structure of a JPEG with a thumbnail.
fn frame(pixels: &str) -> Vec<u8> {
    [b"\xff\xd8\xff\xe1\0\x0b\xff\xd8\xff\xda\0\x02t\xff\xd9\xff\xda\0\x02", pixels.as_bytes(), b"\xff\xd9"].concat()
}

fn send(fixture: &Fixture, words: &str, stream: &[u8]) -> Ran {
    fs::write(fixture.path("stream"), stream).unwrap();
    let mut command = fixture.command(&format!("send - --frames {words}"));
    command.stdin(File::open(fixture.path("stream")).unwrap());
    run(command)
}

/// The command ends at the latest when its input is dropped.
fn live(fixture: &Fixture, words: &str) -> (Child, ChildStdin) {
    let log = File::create(fixture.path("watcher.txt")).unwrap();
    let mut command = fixture.command(&format!("send - {words}"));
    command.stdin(Stdio::piped()).stdout(log.try_clone().unwrap()).stderr(log);
    let mut sender = command.spawn().unwrap();
    let input = sender.stdin.take().unwrap();
    (sender, input)
}

fn exit_code(mut sender: Child) -> i32 {
    until("the command ends", || sender.try_wait().unwrap().is_some());
    sender.wait().unwrap().code().unwrap()
}

fn received(fixture: &Fixture, inbox: &str) -> Vec<Vec<u8>> {
    let read = |line: &str| {
        let image: Value = serde_json::from_str(line).unwrap();
        assert!(image["modified"].is_string() && image["content_type"] == "image/jpeg", "{image}");
        fs::read(fixture.path(image["path"].as_str().unwrap())).unwrap()
    };
    fixture.helio(&format!("inbox {inbox} --out {inbox} --json --wait 0")).ok().stdout.lines().map(read).collect()
}

#[test]
fn endless_input_is_refused_near_the_limit_of_the_cluster() {
    let mut fixture = Fixture::new(&[]);
    fixture.helio("cluster set --image-bytes-max 6M").ok();
    for (flag, code) in [("", 3), ("--frames", 10)] {
        let (sender, mut camera) = live(&fixture, &format!("--to archive {flag}"));
        camera.write_all(frame("").strip_suffix(b"\xff\xd9").unwrap()).unwrap();
        let mebibytes = (0..12).take_while(|_| camera.write_all(&vec![b'y'; 1 << 20]).is_ok()).count();
        assert!((6..12).contains(&mebibytes), "{flag}: it read {mebibytes} MiB");
        assert_eq!(exit_code(sender), code);
        fixture.until_said("has over 6291456 bytes");
    }
    assert!(received(&fixture, "archive").is_empty());
}

#[test]
fn live_frames_go_at_once_and_outlast_a_full_inbox() {
    let mut fixture = Fixture::new(&[]);
    fixture.helio("register other").ok();
    fixture.helio("register archive --max-images 1").ok();
    let (sender, mut camera) = live(&fixture, "--frames --to archive --name door.jpg");
    camera.write_all(&frame("a")).unwrap();
    fixture.until_said("door-000000001.jpg: accepted");
    camera.write_all(&frame("b")).unwrap();
    fixture.until_said("helio: door-000000002.jpg");
    assert_eq!(received(&fixture, "archive"), [frame("a")]);
    camera.write_all(&frame("c")).unwrap();
    fixture.until_said("door-000000003.jpg: accepted");
    kill_process(Pid::from_child(&sender), Signal::INT).unwrap();
    assert_eq!(exit_code(sender), 9);
    fixture.until_said("interrupted; the stream was not sent from frame 4 on");

    let (sender, mut camera) = live(&fixture, "--frames --to nobody");
    // The command may have ended already.
    let _ = camera.write_all(&frame("a"));
    assert_eq!(exit_code(sender), 3);

    let (sender, mut camera) = live(&fixture, "--to other");
    camera.write_all(&frame("a").repeat(2)).unwrap();
    fixture.until_said("add --frames");
    drop(camera);
    assert_eq!(exit_code(sender), 0);
}

#[test]
fn faults_of_a_stream_are_reported_and_a_repetition_sends_no_frame_twice() {
    let fixture = Fixture::new(&[]);
    fixture.helio("register vault --seal").ok();
    let frames: Vec<_> = (0..40).map(|number| frame(&number.to_string().repeat(2000))).collect();
    let stream = frames.join(&0);
    for inbox in ["archive", "vault"] {
        let words = format!("--to {inbox} --idempotency-key {inbox}");
        let cut = send(&fixture, &words, &stream[..5000]);
        assert!(cut.code == 10 && cut.stderr.contains("frame-000000003.jpg: is cut"), "{cut:?}");
        send(&fixture, &words, &stream).ok();
        assert_eq!(send(&fixture, &words, &frame("other")).code, 3);
        assert_eq!(received(&fixture, inbox), frames);
    }
    let mixed = send(&fixture, "--to archive", &frames[..2].join(&b'x'));
    assert!(mixed.code == 10 && mixed.stderr.contains("begins no JPEG"), "{mixed:?}");
    send(&fixture, "--to archive", b"").fails(10, "image2pipe");
    send(&fixture, "--to archive", b"GIF89a").fails(10, "image2pipe");
    send(&fixture, "--to archive stream", b"").fails(2, "only standard input");
    assert_eq!(received(&fixture, "archive"), frames[..2]);
}

#[test]
fn repeated_end_markers_are_counted_as_bytes_and_a_timeout_names_its_remedy() {
    let fixture = Fixture::new(&[]);
    let stream = [&frame("a")[..], b"\xff\xd9"].concat().repeat(10);
    let ran = send(&fixture, "--to archive --timeout never", &stream).ok();
    assert!(ran.stderr.contains("skipped 20 bytes") && ran.stdout.contains("10 images accepted"), "{ran:?}");
    assert_eq!(received(&fixture, "archive"), vec![frame("a"); 10]);
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let mut command = std::process::Command::new(crate::setup::HELIO);
    command
        .args("send - --frames --to archive --timeout 1 --nodes".split(' '))
        .arg(silent.local_addr().unwrap().to_string());
    command.stdin(File::open(fixture.path("stream")).unwrap());
    let ran = run(command);
    assert!(ran.code == 4 && ran.stderr.contains("--timeout never"), "{ran:?}");
}

#[test]
fn recording_whose_photo_was_sent_in_two_parts_is_refused() {
    let fixture = Fixture::new(&[]);
    let second = frame("gain map");
    let xmp = format!("http://ns.adobe.com/xap/1.0/\0Item:Length=\"{}\"", second.len());
    let first = [b"\xff\xd8\xff\xe1\0", &[xmp.len() as u8 + 2][..], xmp.as_bytes(), &frame("a")[2..]].concat();
    // 0.4.0 took the main image for the first frame.
    send(&fixture, "--to archive --idempotency-key old", &first).ok();
    assert_eq!(received(&fixture, "archive"), [&first[..]]);
    let photo = [first, second].concat();
    assert_eq!(send(&fixture, "--to archive --idempotency-key old", &photo).code, 3);
    send(&fixture, "--to archive --idempotency-key new", &photo).ok();
    assert_eq!(received(&fixture, "archive"), [photo]);
}

fn part(kind: &str, body: &[u8]) -> Vec<u8> {
    [format!("--shot\r\nContent-Type: {kind}\r\n\r\n").as_bytes(), body, b"\r\n"].concat()
}

#[test]
fn parts_are_never_joined_and_the_first_is_like_any_other() {
    let fixture = Fixture::new(&[]);
    let cut = frame("top and bottom");
    let parts = [
        part("audio/basic", b"\x01\x02"),
        part("image/jpeg", &frame("a")),
        part("image/jpeg", &cut[..cut.len() - 8]),
        part("image/jpeg", &cut[cut.len() - 8..]),
        part("image/jpeg", &frame("b")),
    ];
    let ran = send(&fixture, "--to archive", &parts.concat());
    assert!(ran.code == 10 && ran.stderr.contains("frame-000000002.jpg: is cut"), "{ran:?}");
    assert_eq!(received(&fixture, "archive"), [frame("a"), frame("b")]);
}

#[test]
fn steady_trailer_gets_one_warning_and_no_fault_waits_for_the_cluster() {
    let mut fixture = Fixture::new(&[]);
    let trailed = [&frame("a")[..], b"cam1\x01\x02\x03\0"].concat();
    for stream in [trailed.repeat(20), part("image/jpeg", &trailed).repeat(20)] {
        let ran = send(&fixture, "--to archive", &stream).ok();
        assert!(ran.stderr.lines().count() == 1 && ran.stderr.contains("appends 8 bytes"), "{ran:?}");
        assert_eq!(received(&fixture, "archive"), vec![frame("a"); 20]);
    }
    assert_eq!(send(&fixture, "--to archive", &[trailed.repeat(3), vec![1; 99], trailed.clone()].concat()).code, 10);
    assert_eq!(received(&fixture, "archive").len(), 4);

    // The inbox takes one frame. The trailers are read although later frames have no result yet.
    fixture.helio("register archive --max-images 1").ok();
    let (mut sender, mut camera) = live(&fixture, "--frames --to archive --timeout never");
    let noisy = [part("image/jpeg", &frame("b")), part("audio/basic", b"\x01")].concat();
    camera.write_all(&[noisy.repeat(3), part("image/jpeg", &trailed).repeat(3)].concat()).unwrap();
    fixture.until_said("appends 8 bytes");
    sender.kill().unwrap();
    sender.wait().unwrap();
}
