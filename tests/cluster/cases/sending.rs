//! `helio send` as people use it: files that change meanwhile, whole directories, standard input.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;

use cluster::Cluster;

use crate::setup::{HELIO, TIMEOUT, cluster, helio, register, run};

/// A cluster with a receiver.
fn with_gallery() -> Cluster {
    let cluster = cluster();
    register(&cluster, &["gallery"]);
    cluster
}

#[test]
fn a_file_that_is_being_rewritten_fails_with_gallery() {
    let cluster = with_gallery();
    let nodes = cluster.address(1).client.clone();
    let path = |name: &str| cluster.folder().join(name).to_str().unwrap().to_owned();
    let length = 12 << 20;
    fs::write(path("changing.png"), vec![0; length]).unwrap();
    fs::write(path("good.png"), vec![1; 2 << 20]).unwrap();
    fs::write(path("also-good.png"), [2; 100]).unwrap();
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            let file = File::options().write(true).open(path("changing.png")).unwrap();
            let mut content = 0u8;
            let start = Instant::now();
            while !is_over.load(Ordering::Acquire) && start.elapsed() < TIMEOUT {
                content = content.wrapping_add(1);
                file.write_all_at(&vec![content; length], 0).unwrap();
            }
        });
        let send = |in_flight: &str| {
            let files = [path("changing.png"), path("good.png"), path("also-good.png")];
            let rest = ["--to", "gallery", "--timeout", "10", "--in-flight", in_flight];
            let arguments = ["send"].into_iter().chain(files.iter().map(String::as_str)).chain(rest);
            helio(&nodes, &arguments.collect::<Vec<_>>())
        };
        // On a busy machine the writer may be late, and the file does not change during an attempt.
        let caught = |in_flight| (0..100).map(|_| send(in_flight)).find(|ran| ran.code != 0).unwrap();
        let runs = ["1", "3"].map(caught);
        is_over.store(true, Ordering::Release);
        for ran in runs {
            assert_eq!(ran.code, 10, "{ran:?}");
            assert!(ran.stderr.contains("changed while it was being sent"), "{ran:?}");
            let accepted: Vec<&str> = ran.stdout.lines().filter_map(|line| line.split(": accepted").next()).collect();
            assert_eq!(accepted, ["good.png", "also-good.png"], "{ran:?}");
        }
    });
}

#[test]
fn a_directory_is_sent_in_order_of_names_without_hidden_files() {
    let cluster = with_gallery();
    let nodes = cluster.address(1).client.clone();
    let folder = cluster.folder().join("pictures");
    fs::create_dir_all(folder.join("2025/may")).unwrap();
    fs::create_dir(folder.join(".thumbnails")).unwrap();
    for name in ["b.png", "a.png", ".hidden.png", "2025/c.png", "2025/may/d.png", ".thumbnails/e.png"] {
        fs::write(folder.join(name), name).unwrap();
    }
    std::os::unix::fs::symlink(&folder, folder.join("2025/again")).unwrap();
    let send = |more: &[&str]| {
        let ran = helio(&nodes, &[&["send", folder.to_str().unwrap(), "--to", "gallery", "--json"], more].concat());
        let sent = ran.stdout.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
        let sent = sent.filter(|image| image["accepted"] == true);
        (sent.map(|image| image["file"].as_str().unwrap().to_owned()).collect::<Vec<_>>(), ran)
    };
    let (sent, ran) = send(&[]);
    assert_eq!((sent, ran.code), (vec!["a.png".to_owned(), "b.png".to_owned()], 10));
    assert!(ran.stderr.contains("2025: is a directory: add --recursive"), "{ran:?}");
    fs::create_dir(folder.join("empty")).unwrap();
    let (sent, ran) = send(&["--exclude", "2025"]);
    assert_eq!((sent.join(" "), ran.code), ("a.png b.png".to_owned(), 0));
    assert!(ran.stderr.contains("not sent: 2 hidden files, 1 empty directory"), "{ran:?}");
    let (sent, ran) = send(&["--recursive"]);
    assert_eq!((sent.join(" "), ran.code), ("a.png b.png c.png d.png".to_owned(), 0));
    assert!(ran.stderr.contains("not sent: 2 hidden files, 1 empty directory, 1 special file"), "{ran:?}");
    let (_, named) = send(&["--exclude", "2025", "--name", "x.png"]);
    assert!(named.code == 2 && named.stderr.contains("--name x.png: is for one image, not 2"), "{named:?}");
    helio(&nodes, &["send", folder.join("empty").to_str().unwrap(), "--to", "gallery"])
        .fails(10, "has no files to send");
}

#[test]
fn standard_input_is_an_image() {
    let cluster = with_gallery();
    let nodes = cluster.address(1).client.clone();
    let send = |bytes: &[u8], more: &[&str]| {
        let path = cluster.folder().join("input");
        fs::write(&path, bytes).unwrap();
        let mut command = cluster.client_command(HELIO);
        command.args(["send", "-", "--to", "gallery", "--nodes", &nodes]).args(more).stdin(File::open(&path).unwrap());
        run(command)
    };
    send(&[], &[]).fails(10, "standard input: is empty");
    assert!(send(b"first", &[]).ok().stdout.starts_with("image: accepted"));
    assert!(send(b"second", &["--name", "cat.png"]).ok().stdout.starts_with("cat.png: accepted"));
    send(b"third", &["--name", "a/b"]).fails(2, "--name");
    let out = cluster.folder().join("out");
    helio(&nodes, &["inbox", "gallery", "--out", out.to_str().unwrap()]).ok();
    assert_eq!(fs::read(out.join("000000000001-image")).unwrap(), b"first");
    assert_eq!(fs::read(out.join("000000000002-cat.png")).unwrap(), b"second");
}

#[test]
fn a_command_that_is_repeated_with_its_key_sends_each_image_once() {
    let cluster = with_gallery();
    let nodes = cluster.address(1).client.clone();
    let path = |name: &str| cluster.folder().join(name).to_str().unwrap().to_owned();
    fs::write(path("a.png"), "first").unwrap();
    fs::write(path("b.png"), "second").unwrap();
    let send = |to: &str| {
        let ran = helio(&nodes, &["send", &path("a.png"), &path("b.png"), "--to", to, "--idempotency-key", "monday"]);
        let ids = ran
            .stdout
            .lines()
            .filter_map(|line| Some(line.split_once("accepted as ")?.1.split_once(',')?.0.to_owned()));
        (ids.collect::<Vec<String>>(), ran)
    };
    // What was refused is not decided for good: the next attempt gets an answer of its own.
    assert_eq!(send("gallery,archive").1.code, 3);
    register(&cluster, &["archive"]);
    let (first, _) = send("gallery,archive");
    assert_eq!(first.len(), 2);
    assert_eq!(send("gallery,archive").0, first);
    for receiver in ["gallery", "archive"] {
        let out = path(receiver);
        helio(&nodes, &["inbox", receiver, "--out", &out]).ok();
        assert_eq!(fs::read(format!("{out}/000000000001-a.png")).unwrap(), b"first");
        assert_eq!(fs::read(format!("{out}/000000000002-b.png")).unwrap(), b"second");
        assert!(!fs::exists(format!("{out}/000000000003-a.png")).unwrap());
    }
    // Another image under the same key is a mistake.
    fs::write(path("a.png"), "another").unwrap();
    let (sent, ran) = send("gallery,archive");
    assert_eq!((sent, ran.code), (first[1..].to_vec(), 3), "{ran:?}");
    assert!(ran.stderr.contains("use a new image id or key"), "{ran:?}");
}

#[test]
fn reason_of_several_refusals_is_given_once() {
    let cluster = with_gallery();
    let images = ["a", "b", "c"].map(|name| cluster.folder().join(name).to_str().unwrap().to_owned());
    images.iter().for_each(|image| fs::write(image, "small").unwrap());
    let ran = helio(&cluster.address(1).client, &["send", &images[0], &images[1], &images[2], "--to", "galery"]);
    let counts = ["is not registered", "for the same reason"].map(|part| ran.stderr.matches(part).count());
    assert_eq!((ran.code, counts), (3, [1, 2]), "{ran:?}");
}

#[test]
fn an_image_that_was_refused_never_arrives() {
    let cluster = with_gallery();
    let nodes = cluster.address(1).client.clone();
    let image = cluster.folder().join("small.png").to_str().unwrap().to_owned();
    fs::write(&image, "small").unwrap();
    for _ in 0..20 {
        helio(&nodes, &["send", &image, "--to", "gallery,late"]).fails(3, "'late' is not registered");
    }
    register(&cluster, &["late"]);
    let sent = helio(&nodes, &["send", &image, "--to", "gallery,late"]).ok();
    assert!(sent.stdout.contains("accepted as"), "{sent:?}");
    for receiver in ["gallery", "late"] {
        let out = cluster.folder().join(receiver);
        helio(&nodes, &["inbox", receiver, "--out", out.to_str().unwrap()]).ok();
        let files = fs::read_dir(&out)
            .unwrap()
            .filter(|file| !file.as_ref().unwrap().file_name().to_str().unwrap().starts_with('.'));
        assert_eq!(files.count(), 1, "{receiver}");
    }
}
