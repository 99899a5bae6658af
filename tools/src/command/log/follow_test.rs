use std::fs;
use std::sync::atomic::AtomicBool;

use logic::group::log::layout::SEGMENT_HEADER_BYTES;
use logic::group::log::{EntryKind, LogPosition};
use logic::io::events::SegmentId;

use super::{EntryFilter, EntryPrinter, LogTail};
use crate::fake_log::FakeLog;

/// What is shown in one turn: for each entry its segment and index, "bad" for a damaged place.
fn turn(follower: &mut LogTail) -> Vec<String> {
    let mut out = Vec::new();
    let mut printer = EntryPrinter::new(&mut out, true, EntryFilter::default(), true);
    follower.poll(&mut printer, &AtomicBool::new(false)).unwrap();
    let shown = String::from_utf8(out).unwrap();
    let show = |line: &str| {
        let entry: serde_json::Value = serde_json::from_str(line).unwrap();
        match (&entry["bad"], entry["kind"] == "seal") {
            (serde_json::Value::Null, false) => format!("{} {}", entry["segment"], entry["index"]),
            (serde_json::Value::Null, true) => format!("{} seal", entry["segment"]),
            _ => format!("{} bad", entry["segment"]),
        }
    };
    shown.lines().map(show).collect()
}

fn follower(log: &FakeLog) -> LogTail {
    LogTail::new(log.folder.path().to_owned())
}

#[test]
fn each_entry_is_shown_once_when_it_is_whole_across_segments() {
    let mut log = FakeLog::new();
    let mut follower = follower(&log);
    assert_eq!(turn(&mut follower), [""; 0]);
    log.append(1, None);
    log.append(2, None);
    assert_eq!(turn(&mut follower), ["1 1", "1 2"]);
    assert_eq!(turn(&mut follower), [""; 0]);
    // The entry is written piece by piece: first its end, then all but its beginning, then all.
    let (at, bytes) = (log.end, log.encoded(EntryKind::Record, 3, &[0xff; 1500]));
    for from in [1000, 64, 0] {
        assert_eq!(turn(&mut follower), [""; 0]);
        log.write(LogPosition { offset: at.offset + from, ..at }, &bytes[from as usize..]);
    }
    log.end.offset += bytes.len() as u32;
    log.prepare(2);
    assert_eq!(turn(&mut follower), ["1 3"]);
    log.roll(3);
    log.append(4, None);
    assert_eq!(turn(&mut follower), ["1 seal", "2 4"]);
    log.roll(4);
    assert_eq!(turn(&mut follower), ["2 seal"], "the next segment is not there yet");
    log.prepare(3);
    assert_eq!(turn(&mut follower), [""; 0]);
    log.append(5, None);
    log.append(5, None);
    assert_eq!(turn(&mut follower), ["3 5", "3 5"], "an entry that replaces another is shown, too");
}

/// Four segments. The follower has read only the first entry.
fn four_segments() -> (FakeLog, LogTail) {
    let mut log = FakeLog::new();
    log.append(1, None);
    let mut follower = follower(&log);
    assert_eq!(turn(&mut follower), ["1 1"]);
    for segment in 2..=4 {
        log.prepare(segment);
        log.append(segment, None);
        log.roll(segment);
    }
    log.append(5, None);
    (log, follower)
}

#[test]
fn removed_segments_are_skipped() {
    let (mut log, mut follower) = four_segments();
    for segment in 1..=3 {
        fs::remove_file(log.path(segment)).unwrap();
    }
    assert_eq!(turn(&mut follower), ["1 2", "1 seal", "4 5"], "an open file is read to its end");
    log.append(6, None);
    assert_eq!(turn(&mut follower), ["4 6"]);
}

#[test]
fn a_segment_whose_file_was_reused_is_skipped() {
    let (mut log, mut follower) = four_segments();
    log.write(LogPosition { segment: SegmentId(1), offset: 0 }, &FakeLog::header(5).encode()[..]);
    fs::rename(log.path(1), log.path(5)).unwrap();
    assert_eq!(turn(&mut follower), ["2 3", "2 seal", "3 4", "3 seal", "4 5"]);
    log.roll(5);
    log.append(6, None);
    assert_eq!(turn(&mut follower), ["4 seal", "5 6"]);
}

#[test]
fn damage_is_shown_once_it_is_proven() {
    let mut log = FakeLog::new();
    let mut places = Vec::new();
    for index in 1..=5 {
        places.push(log.end);
        log.append(index, None);
    }
    log.write(places[2], &[0; 64]);
    let mut follower = follower(&log);
    assert_eq!(turn(&mut follower), ["1 1", "1 2", "1 bad", "1 4", "1 5"]);
    // Nothing proves that an unfinished round was ever complete.
    let bytes = log.encoded(EntryKind::Record, 6, &[0xff; 600]);
    log.write(log.end, &bytes[..512]);
    assert_eq!(turn(&mut follower), [""; 0]);
    // An entry in the next segment proves that this one is damaged.
    log.prepare(2);
    log.end = LogPosition { segment: SegmentId(2), offset: SEGMENT_HEADER_BYTES };
    log.append(7, None);
    assert_eq!(turn(&mut follower), ["1 bad", "2 7"]);
}

#[test]
fn following_continues_where_the_log_was_cut() {
    let mut log = FakeLog::new();
    let mut places = Vec::new();
    for index in 1..=5 {
        places.push(log.end);
        log.append(index, None);
    }
    let mut follower = follower(&log);
    assert_eq!(turn(&mut follower).len(), 5);
    log.write(places[2], &vec![0; (log.end.offset - places[2].offset) as usize]);
    log.end = places[2];
    assert_eq!(turn(&mut follower), [""; 0]);
    log.append(3, None);
    log.append(4, None);
    assert_eq!(turn(&mut follower), ["1 3", "1 4"]);
    // The cut may also be at the beginning of a segment.
    log.prepare(2);
    log.roll(4);
    log.append(5, None);
    assert_eq!(turn(&mut follower), ["1 seal", "2 5"]);
    log.write(LogPosition::first(SegmentId(2)), &[0; 512]);
    log.end = LogPosition::first(SegmentId(2));
    log.append(105, None);
    log.append(106, None);
    assert_eq!(turn(&mut follower), ["2 105", "2 106"]);
}
