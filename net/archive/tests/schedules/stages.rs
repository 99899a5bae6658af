//! Which rows are one picture: for `--latest`, and for an erasure.

mod families;
mod model;

use std::slice;
use std::sync::{Arc, Mutex};

use archive::{Archive, Bytes, Family, IndexRow, LatestStages, ObjectName, OpenMode};
use proto::checksum::crc64;
use proto::description::Description;
use proto::ids::{ClusterId, ImageId, LogIndex};
use proto::query::Query;

use crate::hooked::{HookAction, HookedRequest, ListingMode};
use crate::images::*;
use crate::place::TestLocation;

/// Each row is `SECOND ID BYTES ORIGINAL INPUT`, with `-` for none, and perhaps another cluster. Places count from 1.
fn parse(text: &str) -> Vec<Image> {
    let id = |word: &str| format!("s1.{word}").parse::<ImageId>().ok();
    let image = |(line, place): (&str, u64)| {
        let words = Vec::from_iter(line.split_whitespace());
        let input = id(words[4]).map_or("camera=1".to_owned(), |id| format!("input={id}"));
        let (mut row, _) = labelled(place, &[&format!("place={place}"), &input]);
        let bytes = Bytes::from(words[2].to_owned());
        let accepted_ms = START_MS + words[0].parse::<u64>().unwrap() * 1000;
        let cluster = ClusterId(words.len() as u128);
        row.object = ObjectName::new(cluster, id(words[1]).unwrap(), accepted_ms, crc64(&bytes), "a.jpg");
        row.bytes = bytes.len() as u64;
        row.original = id(words[3]);
        (row, bytes)
    };
    text.split(';').zip(1..).map(image).collect()
}

/// With a file for each row, so that each is found by its own filter.
fn location_of(text: &str) -> TestLocation {
    let location = TestLocation::with(&[]);
    let archive = location.archive();
    for image in parse(text) {
        archive.write(vec![image]).unwrap();
    }
    location
}

fn latest(archive: &Archive, query: &Query) -> Vec<u64> {
    let latest = LatestStages::find(archive, query, &[], None).unwrap();
    numbers(&rows_of(latest.search(archive, query).unwrap()).unwrap())
}

#[test]
fn only_the_last_stage_of_a_proven_picture_counts() {
    for (what, rows, last) in [
        ("three stages", "1 1 a 1 -; 2 2 a 1 1; 90000 3 a 1 2", &[3][..]),
        ("without the first", "2 2 a 1 1; 3 4 a 1 3", &[2]),
        ("in one second, against ids and places", "1 1 a 3 2; 1 2 a 3 3; 1 3 a 3 -", &[1]),
        ("two verdicts in one second", "1 3 a 1 1; 1 2 a 1 1", &[2]),
        ("a still scene", "1 1 a 1 -; 2 2 a 2 -; 3 3 a 1 1", &[2, 3]),
        ("a result with equal bytes", "1 1 a 1 -; 2 2 a 2 1; 3 3 a 2 1", &[1, 3]),
        ("a restore", "1 1 a 1 -; 2 1 b 1 -; 3 2 b 1 1", &[1, 3]),
        ("a restore and a still scene", "1 1 a 1 -; 2 2 a 1 1; 3 1 a 1 -; 4 2 a 1 1", &[2, 4]),
        ("two clusters", "1 1 a 1 -; 2 2 a 1 1 other", &[1, 2]),
        ("0.4.0", "1 1 a - -; 2 2 a - 1; 3 3 a - 2", &[3]),
        ("0.4.0 in between", "2 2 a - 1; 3 3 a 1 2; 4 4 a - 3", &[3]),
        ("0.4.0 and two verdicts", "1 1 a - -; 90000 2 a - 1; 90001 3 a - 1", &[3]),
        ("0.4.0 and a still scene", "1 1 a - -; 2 2 a - -", &[1, 2]),
        ("0.4.0 and a crop", "1 1 a - -; 2 2 b - 1", &[1, 2]),
        ("0.4.0 and two inputs", "1 1 a - -; 2 1 a - -; 3 2 a - 1", &[1, 2, 3]),
        ("0.4.0 and a later input", "1 2 a - 1; 2 1 a - -", &[1, 2]),
    ] {
        let location = location_of(rows);
        let archive = location.archive();
        assert_eq!(latest(&archive, &query(&[])), last, "{what}");
        for (row, _) in parse(rows) {
            let mut only = query(&[&format!("place={}", row.place)]);
            only.since_ms = Some(row.object.accepted_s() * 1000);
            only.until_ms = only.since_ms.map(|ms| ms + 1000);
            assert_eq!(latest(&archive, &only).len(), usize::from(last.contains(&row.place)), "{what}: {row:?}");
        }
    }
}

#[test]
fn stages_that_do_not_fit_in_memory_are_judged_alike() {
    let location = TestLocation::with(&[]);
    let skips = |request: &HookedRequest<'_>| {
        if request.name.starts_with("images/") { HookAction::Skip } else { HookAction::Pass }
    };
    let archive = location.hooked(OpenMode::Open, ListingMode::Whole, skips).unwrap();
    // A still scene fills one part.
    let rows = Vec::from_iter((1..=3000).map(|number| format!("{number} {number} a {} -", (number - 1) % 1500 + 1)));
    archive.write(parse(&rows.join(";"))).unwrap();
    assert_eq!(latest(&archive, &query(&[])), Vec::from_iter(1501..=3000));
}

#[test]
fn known_original_survives_a_merge_with_its_duplicate() {
    for rows in ["1 2 a - 1; 1 2 a 1 1", "1 2 a 1 1; 1 2 a - 1"] {
        let location = location_of(rows);
        location.archive().merge(first_day(), 2).unwrap();
        assert_eq!(find(&location.archive(), &query(&[]))[0].original, "s1.1".parse().ok());
    }
}

/// For each row: X fits the filters, x goes too, r is named as a result, and ? as a suspect.
#[track_caller]
fn check_erasure(what: &str, images: &[Image], takes_results: bool, expected: &str) {
    let location = TestLocation::with(&[]);
    let archive = location.archive();
    // With a file for each row, so that each is found by its own filter.
    images.iter().for_each(|image| _ = archive.write(vec![image.clone()]).unwrap());
    let mut family = Family::new(slice::from_ref(&archive), takes_results);
    family.take(&images[expected.find('X').unwrap()].0, Some(0)).unwrap();
    family.complete().unwrap();
    let reached = family.reached(0);
    let lists = [(reached.rounds.concat(), 'x'), (reached.results, 'r'), (reached.suspects, '?')];
    let fate = |name| lists.iter().find(|(names, _)| names.contains(name)).map_or('.', |(_, letter)| *letter);
    let found = String::from_iter(images.iter().map(|(row, _)| fate(&row.object)));
    assert_eq!(found, expected.to_lowercase(), "{what}, with results: {takes_results}");
}

fn with_file_times(mut images: Vec<Image>, time_of: impl Fn(u64) -> i64) -> Vec<Image> {
    for (row, _) in &mut images {
        let details = row.description.details().clone().with_modified_ns(time_of(row.place));
        row.description = Description::new("a.jpg", details).unwrap();
    }
    images
}

#[test]
fn erasure_of_older_rows_takes_what_is_proven_and_names_the_rest() {
    const CROPS: &str = "1 1 a 1 -; 2 2 a 1 1; 3 3 b 3 1; 4 4 b 3 3; 90000 5 c 5 4; 5 6 d 6 1";
    // With one file time for all; the same with --derived; and without file times.
    for (what, rows, plain, derived, timeless) in [
        ("a stage", CROPS, "xXr??r", "xXxxxx", "xX?..?"),
        ("a crop's stage", CROPS, ".?xXr?", ".?xXx?", "..xX?."),
        ("a replayed crop", "1 1 a 1 -; 2 2 b 2 1; 3 3 b 2 1; 4 4 c 4 1", ".xX?", ".xX?", ".xX?"),
        ("a crop of an original that is not archived", "1 3 b 3 1; 2 2 a 1 1", "rX", "xX", "?X"),
        ("a crop of a stage that is not archived", "1 4 b 4 2; 2 3 a 1 2", "?X", "?X", "?X"),
        ("a still scene", "1 1 a 1 -; 2 2 a 2 -; 3 3 a 1 1", "x?X", "x?X", "x?X"),
        ("a restore", "1 1 a 1 -; 2 2 c 2 1; 3 1 b 1 -; 4 2 d 2 1", "Xr.?", "Xx.?", "X?.?"),
        ("a restore, with a later input", "1 2 c 2 1; 3 1 b 1 -", "?X", "?X", "?X"),
        ("the same with its stage", "1 2 c 2 1; 3 1 b 1 -; 4 3 b 1 1", "?xX", "?xX", "?xX"),
        ("two clusters", "1 1 a 1 -; 2 2 a 1 1 other", "X?", "X?", "X?"),
        ("0.4.0", "1 1 a - -; 2 2 a - 1; 3 3 a - 2; 4 4 b - 1; 5 5 a - -", "xxXr?", "xxXx?", "xxX??"),
        ("0.4.0 and two inputs", "1 1 a - -; 2 1 a - -; 3 2 a - 1", "??X", "??X", "??X"),
    ] {
        let timed = with_file_times(parse(rows), |_| 1);
        check_erasure(what, &timed, false, plain);
        check_erasure(what, &timed, true, derived);
        for takes_results in [false, true] {
            check_erasure(&format!("{what}, without file times"), &parse(rows), takes_results, timeless);
        }
    }
    let still = with_file_times(parse("1 1 a - -; 2 2 a - 1"), |place| place as i64);
    check_erasure("0.4.0, a still scene and a label that was carried in", &still, true, "X?");
}

#[test]
fn only_a_later_stage_with_another_value_overturns_a_match() {
    // The rows are stages of one picture, and the filter asks for `pass`.
    for (what, rows, verdicts, expected) in [
        ("a correction", "1 1 a 1 -; 2 2 a 1 1; 3 3 a 1 2", "- pass fail", Some("s1.3 verdict=fail")),
        ("an earlier verdict", "1 1 a 1 -; 2 2 a 1 1", "fail pass", None),
        ("a stage without the label", "1 1 a 1 -; 2 2 a 1 1", "pass -", None),
        (
            "an inherited verdict after it",
            "1 1 a 1 -; 2 2 a 1 1; 3 3 a 1 1",
            "pass fail pass",
            Some("s1.2 verdict=fail"),
        ),
        ("in one second, against places", "1 2 a 1 1; 1 1 a 1 -", "fail pass", Some("s1.2 verdict=fail")),
        ("the reverse", "1 2 a 1 1; 1 1 a 1 -", "pass fail", None),
        ("a correction of the correction", "1 1 a 1 -; 2 2 a 1 1; 3 3 a 1 2", "pass fail pass", None),
        ("a crop", "1 1 a 1 -; 2 2 b 2 1", "pass fail", None),
    ] {
        let mut images = with_file_times(parse(rows), |_| 1);
        for ((row, _), verdict) in images.iter_mut().zip(verdicts.split(' ')).filter(|(_, verdict)| *verdict != "-") {
            let details = row.description.details().clone().with_label("verdict", verdict).unwrap();
            row.description = Description::new("a.jpg", details).unwrap();
        }
        let location = TestLocation::with(&[]);
        let archive = location.archive();
        archive.write(images).unwrap();
        let passed = query(&["verdict=pass"]);
        let mut family = Family::new(slice::from_ref(&archive), true).with_labels(&passed.details);
        find(&archive, &passed).iter().for_each(|row| family.take(row, Some(0)).unwrap());
        family.complete().unwrap();
        let found = Vec::from_iter(family.overturned().iter().map(|stage| format!("{} {}", stage.image, stage.label)));
        assert_eq!(found, expected.as_slice(), "{what}");
    }
}

#[test]
fn records_survive_a_merge_with_an_older_duplicate() {
    let (old, bytes) = image(1);
    let mut found = old.to_found();
    found.input = Some(LogIndex(u64::MAX));
    let new = IndexRow { records: IndexRow::from_found(ClusterId(1), &found).records, ..old.clone() };
    for rows in [[&old, &new], [&new, &old]] {
        let location = TestLocation::with(&[]);
        let archive = location.archive();
        rows.into_iter().for_each(|row| _ = archive.write(vec![(row.clone(), bytes.clone())]).unwrap());
        archive.merge(first_day(), 2).unwrap();
        assert_eq!(find(&archive, &query(&[])), slice::from_ref(&new));
    }
}

#[test]
fn erasure_costs_the_same_after_earlier_ones() {
    let location = TestLocation::with(&[&Vec::from_iter(1..=12)]);
    let costs = Vec::from_iter((1..=10).map(|number| {
        let requests = Arc::new(Mutex::new(0));
        let shared = requests.clone();
        let hook = move |request: &HookedRequest<'_>| {
            *shared.lock().unwrap() = request.number;
            HookAction::Pass
        };
        erase(&location.hooked(OpenMode::Open, ListingMode::Whole, hook).unwrap(), &format!("serial={number}"), &[])
            .unwrap();
        *requests.lock().unwrap()
    }));
    assert_eq!(costs, [costs[0]; 10]);
    assert_eq!(verify(&location.archive(), &first_hour()), (2, vec![]));
}
