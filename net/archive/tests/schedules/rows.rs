//! Rows come back as they were written, in order, and from few reads.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use archive::{Archive, ObjectName, OpenMode};
use proto::description::{Description, Details, OWN_LABELS};
use proto::ids::ClusterId;
use proto::limits::{WORKED_LABEL_BYTES_MAX, WORKED_LABELS_MAX};
use proto::query::Query;
use proto::text_matching::is_equivalent;

use crate::hooked::{HookAction, HookedRequest, ListingMode, StoreCall};
use crate::images::*;
use crate::place::TestLocation;

/// It stores no objects. The function returns the reads of index files since its last call.
pub fn index_only(location: &TestLocation) -> (Archive, impl Fn() -> usize + use<>) {
    let reads = Arc::new(AtomicUsize::new(0));
    let counter = reads.clone();
    let hook = move |request: &HookedRequest<'_>| {
        if request.verb == StoreCall::Read && request.name.starts_with("index/") {
            counter.fetch_add(1, Ordering::Relaxed);
        }
        if request.name.starts_with("images/") { HookAction::Skip } else { HookAction::Pass }
    };
    (location.hooked(OpenMode::Open, ListingMode::Whole, hook).unwrap(), move || reads.swap(0, Ordering::Relaxed))
}

fn everything(is_backwards: bool) -> Query {
    let mut query = Query::everywhere();
    query.is_backwards = is_backwards;
    query
}

fn extreme_images() -> Vec<Image> {
    let none = Details::default;
    let value = "v".repeat(WORKED_LABEL_BYTES_MAX / WORKED_LABELS_MAX - 2);
    let keys = (0..WORKED_LABELS_MAX).map(|key| format!("{key:02}")).chain(OWN_LABELS.map(str::to_owned));
    let details = [
        keys.fold(none(), |details, key| details.with_worked_label(&key, &value).unwrap()),
        none(),
        query(&["a=", "b==", "c=\n\t\"\\ 🙂\u{feff}", "d=NaN"]).details,
        none().with_path(&vec!["é".repeat(102); 5].join("/")).unwrap(),
        none().with_modified_ns(i64::MIN),
        none().with_modified_ns(0).with_origin("first").unwrap(),
        none().with_modified_ns(i64::MAX).with_content_type("image/x-raw; a=\"b\"").unwrap(),
    ];
    let names = ["a.", ".JPG", "a.tar-gz", "a.12345678", "a.123456789", "a.jpé", "a b\n%2F?#", &"n".repeat(255)];
    let descriptions = details.map(|details| Description::new("", details).unwrap());
    let descriptions = descriptions.into_iter().chain(names.map(Description::named));
    let mut all = Vec::from_iter((1..).zip(descriptions).map(|(number, said)| image_of(number, said, "x".into())));
    for accepted_ms in [0, START_MS - 1, u64::MAX] {
        let (mut row, bytes) = image(1);
        let id = format!("s{0}.{0}", u64::MAX).parse().unwrap();
        row.object = ObjectName::new(ClusterId(u128::MAX), id, accepted_ms, row.object.checksum(), "a.12345678");
        row.place = u64::MAX;
        row.sender.clear();
        all.push((row, bytes));
    }
    all
}

#[test]
fn extreme_rows_survive_writing_merging_and_erasing() {
    let location = TestLocation::with(&[]);
    let archive = location.archive();
    let mut rows = Vec::from_iter(extreme_images().into_iter().map(|(row, _)| row));
    rows.sort_by_key(|row| row.object);
    for image in extreme_images() {
        archive.write(vec![image.clone(), image]).unwrap();
    }
    assert_eq!(find(&archive, &everything(false)), rows);
    archive.merge(first_day(), 2).unwrap();
    assert_eq!(location.names("index").len(), 4);
    assert!(find(&archive, &everything(true)).iter().rev().eq(&rows));
    assert_eq!(verify(&archive, &query(&[])), (rows.len(), vec![]));
    archive.list_as_erased(&Vec::from_iter(rows.iter().map(|row| row.object))).unwrap();
    sweep(&archive).unwrap();
    assert_eq!([location.names("images"), location.names("index")].concat(), [""; 0]);
}

#[test]
fn label_filter_passes_every_spelling_that_a_search_accepts() {
    let values = "7|7.0|7.00|7.0.0|07|70|-7|-7.0|0|0.0|.0||true|True|TRUE|false|False|é|e\u{301}|É|K|\u{212a}|v1|v1.0";
    let values = || (1..).zip(values.split('|'));
    let location = TestLocation::with(&[]);
    let archive = location.archive();
    // A file for each, so that no other spelling opens it.
    for (number, value) in values() {
        archive.write(vec![labelled(number, &[&format!("Key={value}")])]).unwrap();
    }
    for (_, wanted) in values() {
        let expected = values().filter(|(_, value)| is_equivalent(value, wanted)).map(|(number, _)| number);
        let found = find(&archive, &query(&[&format!("Key={wanted}")]));
        assert_eq!(numbers(&found), Vec::from_iter(expected), "{wanted}");
    }
    assert_eq!(find(&archive, &query(&["key=7"])), []);
}

#[test]
fn search_says_when_seals_hide_what_it_asks_for() {
    let location = TestLocation::with(&[&[1]]);
    let archive = location.archive();
    archive.write(vec![image_of(2, Description::named(seal::OUTER_NAME), "sealed".into())]).unwrap();
    archive.merge(first_day(), 2).unwrap();
    for (labels, count) in [(&[][..], 2), (&["serial=2"], 0)] {
        let mut search = archive.search(&query(labels)).unwrap();
        assert_eq!(search.next_rows(9).unwrap().len(), count);
        assert_eq!(search.has_hidden(), count == 0);
    }
}

#[test]
fn only_the_row_groups_that_may_fit_are_read() {
    let location = TestLocation::with(&[]);
    let (archive, take_reads) = index_only(&location);
    archive.write(images(1..=17_000)).unwrap();
    for serial in [1, 8192, 8193, 17_000] {
        assert_eq!(numbers(&find(&archive, &query(&[&format!("serial={serial}.0")]))), [serial]);
        assert_eq!(take_reads(), 3, "the footer, a line of the filter and a group");
    }
    assert_eq!(find(&archive, &query(&["serial=0"])), []);
    assert_eq!(take_reads(), 2);
    let mut border = everything(true);
    border.since_ms = Some(START_MS as i64 + 8_192_000);
    border.until_ms = Some(START_MS as i64 + 8_194_000);
    assert_eq!(numbers(&find(&archive, &border)), [8193, 8192]);
    assert_eq!(take_reads(), 3);

    // Damage to the first group leaves the others readable.
    let file = location.names("index").remove(0);
    location.put(&file, &[&[0; 100], &location.get(&file)[100..]].concat());
    let mut search = archive.search(&query(&[])).unwrap();
    assert!(numbers(&search.next_rows(usize::MAX).unwrap()).into_iter().eq(8193..=17_000));
    assert!(search.damage().contains_key(&file));
}

#[test]
fn search_keeps_its_position_when_its_files_are_replaced() {
    let location = TestLocation::with(&[&[1, 5000, 9000]]);
    let (archive, _) = index_only(&location);
    archive.write(images(1..=9000)).unwrap();
    let mut searches = [false, true].map(|is_backwards| archive.search(&everything(is_backwards)).unwrap());
    let heads = searches.each_mut().map(|search| numbers(&search.next_rows(2).unwrap()));
    assert_eq!(heads, [[1, 2], [9000, 8999]]);
    archive.merge(first_day(), 2).unwrap();
    erase(&archive, "serial=3", &[8998]).unwrap();
    let [forwards, backwards] = searches.map(|search| numbers(&rows_of(search).unwrap()));
    assert!(forwards.into_iter().eq((4..=8997).chain([8999, 9000])));
    assert!(backwards.into_iter().rev().eq([1, 2].into_iter().chain(4..=8997)));
}

#[test]
fn rows_beyond_the_memory_bound_are_read_again() {
    const FILES: usize = 8;
    const ROWS: u64 = 13_600; // 60 MiB, in one group for each file
    let location = TestLocation::with(&[]);
    let (archive, take_reads) = index_only(&location);
    let label = format!("text={}", "x".repeat(4000));
    for first in 1..=FILES as u64 {
        archive.write((first..=ROWS).step_by(FILES).map(|number| labelled(number, &[&label])).collect()).unwrap();
    }
    for is_backwards in [false, true] {
        let mut search = archive.search(&everything(is_backwards)).unwrap();
        for count in 0..ROWS {
            assert_eq!(search.next_row().unwrap().unwrap().place, if is_backwards { ROWS - count } else { count + 1 });
        }
        assert_eq!(search.next_row().unwrap(), None);
        let again = take_reads() - 2 * FILES;
        assert!((1..=FILES).contains(&again), "{again} groups were read again");
    }
}
