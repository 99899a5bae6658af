//! Routes and passed-on images in the files of stopped nodes.

use std::fs;

use client::{Description, Details, Image, RouteRule, Routing};
use cluster::json_lines;
use logic::group::log::Reader;
use proto::pools::PoolPlace;
use serde_json::{Value, json};

use super::history::story;
use super::site::{Saved, Site, overwrite, shell, text};

/// Passes an image of a pool on, with the label `by`. Returns its new id.
pub fn pass(site: &Site, pool: &str, path: &str, receiver: &str) -> String {
    let found = site.find(pool, path);
    let input = PoolPlace {
        name: pool.to_owned(),
        inbox: site.cluster.client().inbox(pool).unwrap().inbox,
        place: found.place(),
    };
    let details = found.description.details().clone().without_label("by").without_label("input");
    let details = details.with_label("by", pool).unwrap().with_label("input", &found.image.to_string()).unwrap();
    let image = Image::passed_on(input, found.fingerprint).description(Description::new("", details).unwrap());
    site.cluster.camera(Routing::Any).send(image.to([receiver])).unwrap().image.to_string()
}

/// Three images go through two pools and a route. 0 waits in `gallery`, 1 only as a replay in `album`, and 2 is erased. Returns the
/// first and the last id of 0.
fn with_passed(site: &mut Site) -> [String; 2] {
    site.cluster.stop_retaining().unwrap();
    site.helio(&["register", "grade", "--pool"]).ok();
    let mut rule = RouteRule::to(["gallery"]);
    rule.labels = Details::default().with_label("by", "grade").unwrap();
    rule.path = "*.png".to_owned();
    site.cluster.client().change_route("sorted", |route| _ = route.add(&rule)).unwrap();
    site.send("day", &["detect"], &[1000; 3]);
    site.waiting.clear();
    let first = site.find("detect", "day/0.png").image.to_string();
    let [_, last, _] = ["day/1.png", "day/0.png", "day/2.png"].map(|path| {
        pass(site, "detect", path, "grade");
        pass(site, "grade", path, "sorted")
    });
    site.waiting.insert(("gallery".to_owned(), "day/0.png".to_owned()));
    site.forward("gallery", "day/1.png", "album");
    let gallery = site.cluster.client().inbox("gallery").unwrap();
    site.cluster.client().delete_waiting(&gallery, site.find("gallery", "day/1.png").place()).unwrap();
    site.erase("gallery", "day/2.png");
    site.stop();
    [first, last]
}

const RULES: &str = r#"route "sorted": rule 1 path "*.png" label by="grade" to gallery"#;

fn check_intact(site: &Site) {
    let Saved { ran, all, certain } = site.salvage(&site.directories(), &[]);
    assert!(all == site.waiting && certain == all && ran.code == 0 && ran.stderr.contains(RULES), "{ran:?}");
    assert!(json_lines(&ran.stdout).iter().all(|line| line["labels"]["by"] == "grade"), "{ran:?}");
    assert!(!site.salvage(&site.directories(), &["--all"]).ran.stdout.contains("day/2.png"));
}

#[test]
fn passed_on_images_are_shown_and_saved_with_their_own_labels() {
    let mut site = Site::new(1);
    let [first, last] = with_passed(&mut site);
    check_intact(&site);
    assert_eq!(story(&site, &first), "ready done forwarded freed forwarded");
    assert_eq!(story(&site, &last), "routed ready forward");
    assert!(
        site.helio(&["log", "dump", "node1", "--kind", "route", "--client", "gallery"]).ok().stdout.contains(RULES)
    );
    let entries = json_lines(&site.helio(&["log", "dump", "node1", "--client", "sorted", "--json"]).ok().stdout);
    assert_eq!(entries[0]["record"]["body"]["rules"][0]["labels"], json!({ "by": "grade" }));
    let ready = &entries.last().unwrap()["record"]["body"];
    assert_eq!(ready["routed"]["to"], json!([{ "name": "sorted", "rule_positions": [1] }]));
    assert_eq!(ready["passed_on"], true);

    site.start(&[1]);
    (0..3).for_each(|_| site.fill_log());
    site.stop();
    assert!(!site.path("node1/log/0000000000000001.seg").exists(), "only snapshots are left");
    check_intact(&site);
    assert!(site.helio(&["snapshot", "inspect", "node1"]).ok().stdout.contains(RULES));
    assert!(site.helio(&["trace", &last, "--data", "node1"]).ok().stdout.contains(&format!("trace {first} for")));

    shell(&site.path("node1/snapshots"), "rm *.snap");
    let out = json_lines(&site.helio(&["salvage", "node1", "--dry-run", "--json"]).stdout);
    let is_graded = |line: &&Value| line["labels"]["by"] == "grade" && line["outcome"] == "intact";
    // The inboxes are named by their records, which say nothing about their order.
    let mut graded = Vec::from_iter(out.iter().filter(is_graded).map(|line| line["path"].as_str().unwrap()));
    graded.sort_unstable();
    assert_eq!(graded, ["day/0.png", "day/1.png"], "{out:#?}");
}

#[test]
fn passed_on_image_needs_no_record_but_its_own() {
    let mut site = Site::new(1);
    let [_, last] = with_passed(&mut site);
    let path = site.path("node1/log/0000000000000001.seg");
    let bytes = fs::read(&path).unwrap();
    for found in Reader::new(&bytes).unwrap().resync(0) {
        let Ok(proto::record::RecordBody::Ready(lost)) =
            proto::codec::decode_record(found.payload).map(|record| record.body)
        else {
            continue;
        };
        let at = found.offset as usize;
        overwrite(&path, at, &[!bytes[at]]);
        let saved = site.salvage(&site.directories(), &[]);
        let receiver = if lost.image.to_string() == last { "grade" } else { "gallery" };
        assert!(saved.all.contains(&(receiver.to_owned(), "day/0.png".to_owned())), "{lost:?}: {saved:?}");
        let has = |path| saved.all.iter().any(|(_, saved)| saved == path);
        assert!(has("day/1.png") && !has("day/2.png") && saved.ran.code == 12, "{lost:?}: {saved:?}");
        overwrite(&path, at, &[bytes[at]]);
    }
}

#[test]
fn salvaged_images_follow_no_route_into_other_inboxes() {
    let mut old = Site::new(1);
    old.send("day", &["gallery"], &[1000; 3]);
    old.stop();
    let new = Site::new(1);
    let mut rule = RouteRule::to(["album"]);
    rule.path = "1.png".to_owned();
    new.cluster.client().change_route("gallery", |route| _ = route.add(&rule)).unwrap();
    let salvage = || new.helio(&["salvage", text(&old.path("node1"))]);
    let counts = || ["gallery", "album"].map(|name| new.cluster.client().inbox(name).unwrap().images);
    let ran = salvage();
    assert!(ran.code == 3 && ran.stderr.contains("helio route remove"), "{ran:?}");
    assert_eq!(counts(), [1, 0]);
    new.cluster.client().remove_route("gallery").unwrap();
    salvage().ok();
    assert_eq!(counts(), [3, 0]);
}
