//! Which stage counts if `--latest` or its filter names labels.

use archive::{Bytes, LatestStages, ObjectName, OpenMode};
use proto::checksum::crc64;
use proto::ids::ClusterId;
use proto::query::Query;

use crate::hooked::{HookAction, HookedRequest, ListingMode};
use crate::images::*;
use crate::place::TestLocation;

/// Each stage of one picture is `SECOND INPUT LABEL...`, with `-` for no input. Ids count from 1, and places descend,
/// as they may between pools. Each has a file of its own, so that the label filter decides.
fn location_of(stages: &str) -> TestLocation {
    let location = TestLocation::with(&[]);
    let archive = location.archive();
    for (stage, id) in stages.split(';').zip(1..) {
        let words = Vec::from_iter(stage.split_whitespace());
        let input = format!("input=s1.{}", words[1]);
        let labels = [&words[2..], (words[1] != "-").then_some(&*input).as_slice()].concat();
        let (mut row, _) = labelled(100 - id, &labels);
        let accepted_ms = START_MS + words[0].parse::<u64>().unwrap() * 1000;
        row.object = ObjectName::new(ClusterId(1), format!("s1.{id}").parse().unwrap(), accepted_ms, crc64(b"a"), "a");
        row.bytes = 1;
        row.original = "s1.1".parse().ok();
        archive.write(vec![(row, Bytes::from("a"))]).unwrap();
    }
    location
}

/// The ids that it finds.
fn latest(location: &TestLocation, labels: &str, query: &Query) -> Vec<u64> {
    let archive = location.archive();
    let labels = Vec::from_iter(labels.split_terminator(',').map(str::to_owned));
    let latest = LatestStages::find(&archive, query, &labels, None).unwrap();
    let rows = rows_of(latest.search(&archive, query).unwrap()).unwrap();
    rows.iter().map(|row| 100 - row.place).collect()
}

#[test]
fn newest_stage_that_set_the_first_label_counts() {
    for (what, stages, counts, value) in [
        ("no review", "1 -; 2 1 verdict=fail", 2, "fail"),
        ("a review", "1 -; 2 1 verdict=fail; 3 2 verdict=fail review=pass", 3, "pass"),
        ("a new model", "1 -; 2 1 verdict=a; 3 2 verdict=a review=b; 90000 9 verdict=c", 3, "b"),
        ("a new model without a review", "1 -; 2 1 verdict=a; 90000 9 verdict=c", 3, "c"),
        ("a parallel worker", "1 -; 2 1 verdict=fail; 3 1 serial=7", 2, "fail"),
        ("an inherited label", "1 - verdict=none; 2 1 verdict=fail; 3 1 verdict=none serial=7", 2, "fail"),
        ("a changed label", "1 - verdict=a; 2 1 verdict=b; 3 2 verdict=a", 3, "a"),
        ("a second review", "1 - review=a; 2 9 review=b; 3 1 review=a verdict=c", 2, "b"),
        ("one second", "1 - verdict=a; 1 1 verdict=b; 1 2 verdict=b; 1 3 verdict=c; 1 4 verdict=c", 4, "c"),
        ("a removed label", "1 - verdict=a; 2 1", 1, "a"),
        ("another spelling", "1 - verdict=x; 2 1 review=7.0", 2, "7"),
    ] {
        let location = location_of(stages);
        assert_eq!(latest(&location, "review,verdict", &query(&[])), [counts], "{what}");
        for key in ["review", "verdict"] {
            for wanted in ["a", "b", "c", "x", "7", "none", "pass", "fail"] {
                let found = latest(&location, "review,verdict", &query(&[&format!("{key}={wanted}")]));
                let expected = if wanted == value { vec![counts] } else { vec![] };
                assert_eq!(found, expected, "{what}: {key}={wanted}");
            }
        }
    }
}

#[test]
fn picture_without_the_labels_counts_by_its_last_stage() {
    let location = location_of("1 - serial=7; 2 1 serial=7");
    assert_eq!(latest(&location, "review,verdict", &query(&["serial=7"])), [2]);
    assert_eq!(latest(&location, "review,verdict", &query(&["verdict=fail"])), [0; 0]);
}

#[test]
fn review_before_the_time_of_a_search_still_counts() {
    let location = location_of("1 - review=fail; 90000 9 verdict=pass");
    let mut today = query(&["verdict=pass"]);
    today.since_ms = Some((START_MS + DAY_SECONDS * 1000) as i64);
    assert_eq!(latest(&location, "review,verdict", &today), [0; 0]);
    assert_eq!(latest(&location, "verdict", &today), [2]);
}

#[test]
fn each_label_of_the_filter_counts_by_the_newest_stage_that_set_it() {
    for (what, stages, list, labels, found) in [
        ("a parallel worker", "1 -; 2 1 verdict=fail; 3 1 serial=7", "", "verdict=fail", &[2][..]),
        ("both their labels", "1 -; 2 1 verdict=fail; 3 1 serial=7", "", "verdict=fail serial=7", &[3]),
        ("only one of them", "1 -; 2 1 verdict=fail; 3 1 serial=7", "", "verdict=pass serial=7", &[]),
        ("beside a list", "1 -; 2 1 verdict=fail; 3 1 serial=7", "verdict", "serial=7", &[2]),
        ("an overturned verdict", "1 - verdict=fail; 2 1 verdict=pass", "", "verdict=fail", &[]),
        ("a later stage has it", "1 - verdict=fail; 2 1 verdict=fail serial=7", "", "verdict=fail", &[2]),
        ("a stale copy", "1 - verdict=a; 2 1 verdict=b; 3 1 verdict=a serial=7", "", "verdict=a", &[]),
        ("despite a stale copy", "1 - verdict=a; 2 1 verdict=b; 3 1 verdict=a serial=7", "", "verdict=b", &[2]),
        ("two other values", "1 - verdict=a; 2 1 verdict=b; 3 1 verdict=c", "", "verdict=b", &[]),
        ("one of two is overturned", "1 - verdict=a serial=7; 2 1 serial=8", "", "verdict=a serial=7", &[]),
    ] {
        assert_eq!(latest(&location_of(stages), list, &query(&Vec::from_iter(labels.split(' ')))), found, "{what}");
    }
}

#[test]
fn labels_count_alike_if_they_do_not_fit_in_memory() {
    let location = TestLocation::with(&[]);
    let skips = |request: &HookedRequest<'_>| {
        if request.name.starts_with("images/") { HookAction::Skip } else { HookAction::Pass }
    };
    let archive = location.hooked(OpenMode::Open, ListingMode::Whole, skips).unwrap();
    // A still scene fills one part. Each third picture has a review, and then all get a new verdict.
    let stage = |number: u64| {
        let picture = (number - 1) % 600 + 1;
        let label = if number <= 600 && picture.is_multiple_of(3) { "review=fail" } else { "verdict=pass" };
        let (mut row, _) = labelled(number, &[label]);
        row.object = ObjectName::new(ClusterId(1), row.object.image(), START_MS + number * 1000, crc64(b"a"), "a");
        row.bytes = 1;
        row.original = format!("s1.{picture}").parse().ok();
        (row, Bytes::from("a"))
    };
    archive.write((1..=1200).map(stage).collect()).unwrap();
    let labels = ["review".to_owned(), "verdict".to_owned()];
    let count = |value: &str| {
        let query = query(&[&format!("verdict={value}")]);
        let latest = LatestStages::find(&archive, &query, &labels, None).unwrap();
        rows_of(latest.search(&archive, &query).unwrap()).unwrap().len()
    };
    assert_eq!([count("fail"), count("pass")], [200, 400]);
}
