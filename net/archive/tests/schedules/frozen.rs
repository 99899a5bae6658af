//! The frozen archive of format 1: see tests/compat/README.md.

use std::fs;
use std::path::Path;

use archive::IndexRow;
use serde_json::{Value, json};

use crate::images::*;
use crate::place::TestLocation;
use crate::rows::index_only;

const SAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/compat/archive1");

fn copy(location: &TestLocation, name: &Path) {
    let path = Path::new(SAMPLE).join("archive").join(name);
    if path.is_file() {
        return location.put(name.to_str().unwrap(), &fs::read(path).unwrap());
    }
    fs::read_dir(path).unwrap().for_each(|child| copy(location, &name.join(child.unwrap().file_name())));
}

fn sample() -> TestLocation {
    let location = TestLocation::empty();
    copy(&location, Path::new(""));
    location
}

fn to_json(row: &IndexRow) -> Value {
    json!({
        "object": row.object.to_string(), "bytes": row.bytes, "pool": row.pool, "place": row.place,
        "sender": row.sender, "name": row.description.name(), "details": row.description.details().to_fields(),
    })
}

#[test]
fn format_1_opens_whole_and_can_be_continued() {
    let location = sample();
    let archive = location.archive();
    let text = fs::read_to_string(Path::new(SAMPLE).join("rows.jsonl")).unwrap();
    let expected: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let rows = find(&archive, &first_hour());
    assert_eq!(Vec::from_iter(rows.iter().map(to_json)), expected);
    assert_eq!(verify(&archive, &first_hour()), (6, vec![format!("undeleted {}", name(6))]));

    // Images get the names that they had: two are erased, and one is there.
    assert_eq!(archive.write(images([3, 6, 8])).unwrap(), 2);
    assert!(archive.merge(first_day(), 2).unwrap().is_empty());
    assert_eq!(find(&archive, &first_hour()), rows);
    assert_eq!(verify(&archive, &first_hour()), (6, vec![]));
}

#[test]
fn format_1_is_found_through_its_label_filter() {
    let location = sample();
    let (archive, take_reads) = index_only(&location);
    for (spellings, expected) in [
        (["size=7", "size=7.0"], [1, 5]),
        (["ok=true", "ok=True"], [1, 5]),
        (["Site=Orléans", "Site=Orle\u{301}ans"], [2, 5]),
    ] {
        for label in spellings {
            assert_eq!(numbers(&find(&archive, &query(&[label]))), expected, "{label}");
        }
    }
    let mut second_day = query(&[]);
    second_day.since_ms = Some(name(DAY_SECONDS).accepted_s() * 1000);
    assert_eq!(find(&archive, &second_day).len(), 8300);
    take_reads();
    // A filter that is not understood finds the same rows, but reads both groups.
    for (tray, rows, groups) in [(0, 100, 1), (40, 100, 1), (81, 100, 2), (82, 100, 1), (83, 0, 0)] {
        second_day.details = query(&[&format!("tray={tray}")]).details;
        assert_eq!(find(&archive, &second_day).len(), rows, "tray {tray}");
        assert_eq!(take_reads(), 2 + groups, "tray {tray}");
    }
}
