//! Routes and passed-on images in the files of stopped nodes.

use std::fs;

use cluster::json_lines;
use heliograph::{Description, Details, Image, RouteRule, Routing};
use logic::group::log::SegmentReader;
use proto::pools::PoolPlace;
use serde_json::{Value, json};

use super::fixture::{Fixture, Saved, overwrite, shell, text};
use super::history::story;

/// Passes an image of a pool on, with the label `by`. Returns its new id.
pub fn pass(fixture: &Fixture, pool: &str, path: &str, receiver: &str) -> String {
    let found = fixture.find(pool, path);
    let input = PoolPlace {
        name: pool.to_owned(),
        inbox: fixture.cluster.client().inbox(pool).unwrap().inbox,
        place: found.place(),
        worker: 0,
    };
    let details = found.description.details().clone().without_label("by").without_label("input");
    let details = details.with_label("by", pool).unwrap().with_label("input", &found.image.to_string()).unwrap();
    let image = Image::passed_on(input, found.fingerprint).description(Description::new("", details).unwrap());
    fixture.cluster.camera(Routing::Any).send(image.to([receiver])).unwrap().image.to_string()
}

/// Three images go through two pools and a route. 0 waits in `gallery`, 1 only as a replay in `album`, and 2 is erased. Returns the
/// first and the last id of 0.
fn with_passed(fixture: &mut Fixture) -> [String; 2] {
    fixture.cluster.stop_retaining().unwrap();
    fixture.helio(&["register", "grade", "--pool"]).ok();
    let mut rule = RouteRule::to(["gallery"]);
    rule.labels = Details::default().with_label("by", "grade").unwrap();
    rule.path = "*.png".to_owned();
    fixture.cluster.client().change_route("sorted", |route| _ = route.add(&rule)).unwrap();
    fixture.send("day", &["detect"], &[1000; 3]);
    fixture.waiting.clear();
    let first = fixture.find("detect", "day/0.png").image.to_string();
    let [_, last, _] = ["day/1.png", "day/0.png", "day/2.png"].map(|path| {
        pass(fixture, "detect", path, "grade");
        pass(fixture, "grade", path, "sorted")
    });
    fixture.waiting.insert(("gallery".to_owned(), "day/0.png".to_owned()));
    fixture.forward("gallery", "day/1.png", "album");
    let gallery = fixture.cluster.client().inbox("gallery").unwrap();
    fixture.cluster.client().delete_waiting(&gallery, fixture.find("gallery", "day/1.png").place()).unwrap();
    fixture.erase("gallery", "day/2.png");
    fixture.stop();
    [first, last]
}

const RULES: &str = r#"route "sorted": rule 1 path "*.png" label by="grade" to gallery"#;

fn check_intact(fixture: &Fixture) {
    let Saved { ran, all, certain } = fixture.salvage(&fixture.directories(), &[]);
    assert!(all == fixture.waiting && certain == all && ran.code == 0 && ran.stderr.contains(RULES), "{ran:?}");
    assert!(json_lines(&ran.stdout).iter().all(|line| line["labels"]["by"] == "grade"), "{ran:?}");
    assert!(!fixture.salvage(&fixture.directories(), &["--all"]).ran.stdout.contains("day/2.png"));
}

#[test]
fn passed_on_images_are_shown_and_saved_with_their_own_labels() {
    let mut fixture = Fixture::new(1);
    let [first, last] = with_passed(&mut fixture);
    check_intact(&fixture);
    assert_eq!(story(&fixture, &first), "ready done forwarded freed forwarded");
    assert_eq!(story(&fixture, &last), "routed ready forward");
    assert!(
        fixture.helio(&["log", "dump", "node1", "--kind", "route", "--client", "gallery"]).ok().stdout.contains(RULES)
    );
    let entries = json_lines(&fixture.helio(&["log", "dump", "node1", "--client", "sorted", "--json"]).ok().stdout);
    assert_eq!(entries[0]["record"]["body"]["rules"][0]["labels"], json!({ "by": "grade" }));
    let ready = &entries.last().unwrap()["record"]["body"];
    assert_eq!(ready["routed"]["to"], json!([{ "name": "sorted", "rule_positions": [1] }]));
    assert_eq!(ready["passed_on"], true);

    fixture.start(&[1]);
    for _ in 0..3 {
        fixture.fill_log();
    }
    fixture.stop();
    assert!(!fixture.path("node1/log/0000000000000001.seg").exists(), "only snapshots are left");
    check_intact(&fixture);
    assert!(fixture.helio(&["snapshot", "inspect", "node1"]).ok().stdout.contains(RULES));
    assert!(fixture.helio(&["trace", &last, "--data", "node1"]).ok().stdout.contains(&format!("trace {first} for")));

    shell(&fixture.path("node1/snapshots"), "rm *.snap");
    let out = json_lines(&fixture.helio(&["salvage", "node1", "--dry-run", "--json"]).stdout);
    let is_graded = |line: &&Value| line["labels"]["by"] == "grade" && line["outcome"] == "intact";
    // They wait in two inboxes, whose names are lost.
    let mut paths = Vec::from_iter(out.iter().filter(is_graded).filter_map(|line| line["path"].as_str()));
    paths.sort_unstable();
    assert_eq!(paths, ["day/0.png", "day/1.png"]);
}

#[test]
fn passed_on_image_needs_no_record_but_its_own() {
    let mut fixture = Fixture::new(1);
    let [_, last] = with_passed(&mut fixture);
    let path = fixture.path("node1/log/0000000000000001.seg");
    let bytes = fs::read(&path).unwrap();
    for found in SegmentReader::new(&bytes).unwrap().resync(0) {
        let Ok(proto::record::RecordBody::Ready(lost)) =
            proto::codec::decode_record(found.payload).map(|record| record.body)
        else {
            continue;
        };
        let at = found.offset as usize;
        overwrite(&path, at, &[!bytes[at]]);
        let saved = fixture.salvage(&fixture.directories(), &[]);
        let receiver = if lost.image.to_string() == last { "grade" } else { "gallery" };
        assert!(saved.all.contains(&(receiver.to_owned(), "day/0.png".to_owned())), "{lost:?}: {saved:?}");
        let has = |path| saved.all.iter().any(|(_, saved)| saved == path);
        assert!(has("day/1.png") && !has("day/2.png") && saved.ran.code == 12, "{lost:?}: {saved:?}");
        overwrite(&path, at, &[bytes[at]]);
    }
}

/// `salvage` and `migrate` report an image as sent to its inbox only if no route of that name leads it elsewhere, both
/// before and after sending.
#[test]
fn salvaged_images_follow_no_route_into_other_inboxes() {
    let mut old = Fixture::new(1);
    old.send("day", &["gallery"], &[1000; 3]);
    old.stop();
    let new = Fixture::new(1);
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
