//! Returned images and withdrawn results in the files of stopped nodes.

use std::fs;

use cluster::json_lines;
use logic::group::log::Reader;
use proto::ids::InboxSeq;
use proto::pools::InboxAction;
use proto::timelines::Witness;

use super::history::story;
use super::routes::pass;
use super::site::{Site, overwrite, shell};

const PATH: &str = "day/0.png";

/// Sends the pool's image on, and takes that back. Returns the id of the result.
fn decide_and_undo(site: &Site, receiver: &str) -> String {
    let mut client = site.cluster.client();
    let pool = client.inbox("detect").unwrap();
    let place = site.find("detect", PATH).place();
    let lease = InboxAction::Lease { lease: place.0, lease_ms: 0, place, done: InboxSeq(0), wait_ms: 0 };
    let image = client.change_inbox("detect", pool.inbox, lease).unwrap().leased.unwrap();
    let result = pass(site, "detect", PATH, receiver);
    for is_first in [true, false] {
        assert_eq!(client.undo(&pool, Witness::of(&image), "camera", result.parse().ok()).unwrap(), is_first);
    }
    result
}

/// The pool gets its image, and nobody else does.
fn check_saved(site: &Site, directories: &[&str]) {
    for flags in [&[][..], &["--all"]] {
        let out = json_lines(&site.helio(&[&["salvage", "--dry-run", "--json"], directories, flags].concat()).stdout);
        let saved = Vec::from_iter(out.iter().filter(|line| line["path"] == PATH));
        assert!(saved.iter().all(|line| line["receiver"] == "detect" && line["outcome"] == "intact"), "{out:#?}");
        assert!(saved.len() == 1 || saved.len() > 1 && !flags.is_empty(), "{out:#?}");
    }
}

#[test]
fn undo_loses_no_returned_image_and_revives_no_withdrawn_result() {
    let mut site = Site::retaining();
    site.send("day", &["detect"], &[1000]);
    // The result keeps its place behind this image.
    site.send("other", &["album"], &[1000]);
    let first = site.find("detect", PATH).image.to_string();
    let results = ["gallery", "album"].map(|receiver| decide_and_undo(&site, receiver));
    let returned = site.find("detect", PATH).image.to_string();
    site.stop();
    check_saved(&site, &["node1"]);
    assert_eq!(site.salvage(&site.directories(), &[]).certain, site.waiting);
    assert_eq!(story(&site, &returned), "forward");
    assert!(story(&site, &first).contains("forwarded trimmed"));
    assert_eq!(results.each_ref().map(|result| story(&site, result)), ["ready forward withdrawn"; 2]);
    for image in [&results[0], &returned] {
        assert!(site.helio(&["log", "dump", "node1", "--image", image]).ok().stdout.contains("camera undoes"));
    }

    shell(&site.path(""), "cp -r node1 stale");
    let path = site.path("node1/log/0000000000000001.seg");
    let bytes = fs::read(&path).unwrap();
    for found in Reader::new(&bytes).unwrap().resync(0) {
        if format!("{:?}", proto::codec::decode_record(found.payload)).contains("Lease {") {
            let at = found.offset as usize;
            overwrite(&path, at, &[!bytes[at]]);
            check_saved(&site, &["node1"]);
            overwrite(&path, at, &[bytes[at]]);
        }
    }

    site.start(&[1]);
    (0..3).for_each(|_| site.fill_log());
    site.stop();
    assert!(!path.exists(), "only snapshots are left");
    check_saved(&site, &["node1"]);
    check_saved(&site, &["node1", "stale"]);
    assert_eq!(story(&site, &results[1]), "withdrawn");
    site.start(&[1]);
    site.receive("detect");
}

#[test]
fn withdrawn_result_leaves_no_file_and_no_sender_can_mark_an_image_so() {
    let mut site = Site::retaining();
    site.send("day", &["detect"], &[1000]);
    let sender = site.cluster.camera(client::Routing::Any);
    for name in ["marked.png", "erased.png"] {
        let description = client::Description::new(name, client::Details::default().withdrawn()).unwrap();
        sender.send(client::Image::from_bytes(vec![1], name).description(description).to(["album"])).unwrap();
    }
    assert!(!site.find("album", "marked.png").description.details().is_withdrawn());
    site.cluster.client().erase(&site.find("album", "erased.png")).unwrap();
    decide_and_undo(&site, "album");
    let album = site.cluster.client().inbox("album").unwrap();
    assert_eq!((album.images, album.waiting_images(), album.waiting_bytes()), (3, 1, 1));
    for command in ["find", "peek"] {
        let listed = json_lines(&site.helio(&[command, "album", "--json"]).ok().stdout);
        assert_eq!(Vec::from_iter(listed.iter().map(|image| &image["place"])), [1, 2], "{command}");
    }
    for _ in 0..2 {
        let ran = site.helio(&["inbox", "album", "--out", site.path("album").to_str().unwrap(), "--wait", "0"]).ok();
        assert!(ran.stderr.lines().all(|line| !line.contains("WARN") || line.ends_with("seq=2")), "{ran:?}");
    }
    assert_eq!(site.cluster.client().inbox("album").unwrap().images, 0);
    shell(&site.path("album"), "test \"$(echo *)\" = '000000000001-marked.png 000000000002-erased.damaged'");
}
