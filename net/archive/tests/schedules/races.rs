//! Archivers, mergers, erasers and readers that are killed or frozen at each of their requests.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock, mpsc};

use archive::{Archive, Damage, Error, ObjectName, OpenMode};
use proto::checksum::crc64;
use proto::ids::ClusterId;

use self::Party::{Archiver, Eraser, Merger, OtherEraser, Reader, SingleMerger, Verifier};
use crate::hooked::{Hook, HookAction, HookedRequest, ListingMode, StoreCall};
use crate::images::*;
use crate::place::TestLocation;

/// `Eraser` takes the multiples of three, and so empties one of these files. `OtherEraser` takes image 1.
const BATCHES: &[&[u64]] = &[&[1, 3, 4], &[2], &[6]];
const NEW: [u64; 2] = [8, 9];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Party {
    Archiver,
    Merger,
    /// It leaves two files alone, so no second merge mends its first.
    SingleMerger,
    Eraser,
    OtherEraser,
    Reader,
    Verifier,
}

impl Party {
    fn run(self, archive: &Archive) -> Result<(), Error> {
        match self {
            Archiver => _ = archive.write(images(NEW))?,
            Merger => assert_eq!(archive.merge(first_day(), 2)?, Damage::new()),
            SingleMerger => assert_eq!(archive.merge(first_day(), 3)?, Damage::new()),
            Eraser => erase(archive, "lot=0", &[9])?,
            OtherEraser => erase(archive, "serial=1", &[])?,
            Reader => {
                let found = numbers(&rows_of(archive.search(&query(&[]))?)?);
                assert!(found.is_sorted_by(|one, other| one < other), "{found:?}");
                assert!([1, 2, 4].iter().all(|number| found.contains(number)), "{found:?}");
            }
            Verifier => assert_eq!(verify(archive, &first_hour()).1, [""; 0]),
        }
        Ok(())
    }

    /// Returns whether it reports success.
    fn attempt(self, location: &TestLocation, listing: ListingMode, hook: impl Hook) -> bool {
        match location.hooked(OpenMode::Open, listing, hook).and_then(|archive| self.run(&archive)) {
            Err(Error::Unavailable(_)) => false,
            outcome => outcome.map(|()| true).unwrap(),
        }
    }

    fn erases(self, number: u64) -> bool {
        self == Eraser && number.is_multiple_of(3) || self == OtherEraser && number == 1
    }
}

/// The names in all rows, also erased ones, and those of all objects.
fn contents(location: &TestLocation) -> [BTreeSet<String>; 2] {
    let rows = rows_of(location.archive().search(&query(&[])).unwrap().with_erased()).unwrap();
    let objects = location.store.list(&format!("images/{}/00", first_day())).unwrap();
    [rows.iter().map(|row| row.object.to_string()).collect(), objects.into_iter().map(|entry| entry.name).collect()]
}

/// Exactly those rows and objects exist that these parties leave when they run in turn.
fn check_end(location: &TestLocation, parties: &[Party], schedule: &str) {
    let mut left = BATCHES.concat();
    if parties.contains(&Archiver) {
        left.extend(NEW);
    }
    left.retain(|number| !parties.iter().any(|party| party.erases(*number)));
    let expected = BTreeSet::from_iter(left.into_iter().map(|number| name(number).to_string()));
    let [rows, objects] = contents(location);
    assert_eq!(rows, expected, "rows after {schedule}");
    assert_eq!(objects, expected, "objects after {schedule}");
}

/// Calls `action` at one request. The cell stays empty if there are fewer requests.
fn at_request(at: usize, action: impl Fn() -> HookAction + Send + 'static) -> (impl Hook, Arc<OnceLock<HookAction>>) {
    let reached = Arc::new(OnceLock::new());
    let shared = reached.clone();
    let hook = move |request: &HookedRequest<'_>| {
        if request.number == at { *shared.get_or_init(&action) } else { HookAction::Pass }
    };
    (hook, reached)
}

/// Others cannot tell at which read a party was killed, so these are all kills that differ.
fn kill_after(mut changes: usize) -> impl Hook {
    move |request: &HookedRequest<'_>| {
        if changes == 0 {
            return HookAction::Kill;
        }
        changes -= usize::from(request.is_change());
        HookAction::Pass
    }
}

/// A merge deletes its inputs only when its output is durable.
#[test]
fn kill_outage_or_lost_answer_at_any_request_is_reported_and_mended_by_repeating() {
    let location = TestLocation::with(BATCHES);
    let start = location.files();
    for party in [Archiver, Merger, Eraser, Reader] {
        for verdict in [HookAction::Kill, HookAction::Fail, HookAction::LoseAnswer] {
            // Request 0 opens the archive.
            for at in location.requests() {
                location.restore(&start);
                let schedule = format!("{verdict:?} of {party:?} at request {at}");
                let (hook, reached) = at_request(at, move || verdict);
                let archive = location.hooked(OpenMode::Open, ListingMode::Paged, hook).unwrap();
                let outcome = party.run(&archive);
                assert_eq!(outcome.is_err(), reached.get().is_some(), "{schedule}");
                if outcome.is_ok() {
                    assert!(at > 5, "{schedule}");
                    break;
                }
                let [rows, objects] = contents(&location);
                assert!(objects.is_subset(&rows), "an object has no row after {schedule}");
                party.run(&if verdict == HookAction::Kill { location.archive() } else { archive }).unwrap();
                check_end(&location, &[party], &schedule);
            }
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Victim {
    Nobody,
    /// The frozen party, once it has resumed.
    Frozen,
    Other,
}

/// Freezes one party at each request while the other runs. The victim is also killed after each of its changes.
fn race(frozen: Party, other: Party, listing: ListingMode, victim: Victim) {
    let location = TestLocation::with(BATCHES);
    let start = location.files();
    for at in location.requests() {
        for changes in 1.. {
            location.restore(&start);
            let schedule = format!("{other:?} at request {at} of {frozen:?}, {victim:?} killed at change {changes}");
            let hook_of = move |whose| kill_after(if whose == victim { changes } else { usize::MAX });
            let other_succeeded = Arc::new(OnceLock::new());
            let outcome = other_succeeded.clone();
            let shared = location.clone();
            let mut resumed = hook_of(Victim::Frozen);
            let has_succeeded = frozen.attempt(&location, listing, move |request: &HookedRequest<'_>| {
                if request.number < at {
                    return HookAction::Pass;
                }
                outcome.get_or_init(|| other.attempt(&shared, ListingMode::Whole, hook_of(Victim::Other)));
                resumed(request)
            });
            let Some(&other_succeeded) = other_succeeded.get() else {
                return assert!(has_succeeded && at > 5, "{schedule}");
            };
            assert!(has_succeeded || victim == Victim::Frozen, "{schedule}");
            assert!(other_succeeded || victim == Victim::Other, "{schedule}");
            if !has_succeeded {
                restart(&location, frozen, other, &schedule);
            } else if !other_succeeded {
                restart(&location, other, frozen, &schedule);
            }
            check_end(&location, &[frozen, other], &schedule);
            if has_succeeded && other_succeeded {
                break;
            }
        }
    }
}

/// What a killed party has left of an erasure is hidden at once, and gone after the next start.
fn restart(location: &TestLocation, killed: Party, finished: Party, schedule: &str) {
    let archive = location.archive();
    assert!(!find(&archive, &query(&[])).iter().any(|row| finished.erases(row.place)), "{schedule}");
    sweep(&archive).unwrap();
    match killed {
        // The cluster leases no erased image.
        Archiver => _ = archive.write(images(NEW.into_iter().filter(|number| !finished.erases(*number)))).unwrap(),
        Merger | SingleMerger => {}
        _ => killed.run(&archive).unwrap(),
    }
}

#[test]
fn frozen_archiver_brings_nothing_erased_back() {
    race(Archiver, Eraser, ListingMode::Paged, Victim::Frozen);
    race(Archiver, Eraser, ListingMode::Paged, Victim::Other);
}

#[test]
fn frozen_merger_brings_nothing_erased_back() {
    race(SingleMerger, Eraser, ListingMode::Paged, Victim::Frozen);
    race(Merger, Eraser, ListingMode::Whole, Victim::Other);
}

#[test]
fn frozen_eraser_misses_nothing_and_brings_nothing_back() {
    for other in [Archiver, Merger, Eraser, OtherEraser] {
        race(Eraser, other, ListingMode::Paged, Victim::Nobody);
    }
    race(Eraser, Merger, ListingMode::Whole, Victim::Other);
}

#[test]
fn concurrent_archivers_and_mergers_leave_each_image_once() {
    for frozen in [Archiver, Merger] {
        for other in [Archiver, Merger] {
            race(frozen, other, ListingMode::Paged, Victim::Other);
        }
    }
}

#[test]
fn merge_within_a_listing_hides_no_row() {
    for listing in [ListingMode::Paged, ListingMode::NamesFirst] {
        race(Reader, Merger, listing, Victim::Other);
        race(Reader, Eraser, listing, Victim::Nobody);
    }
    race(Eraser, Merger, ListingMode::NamesFirst, Victim::Nobody);
}

#[test]
fn verification_beside_other_work_raises_no_false_alarm() {
    for other in [Archiver, Merger, Eraser] {
        race(Verifier, other, ListingMode::Whole, Victim::Nobody);
    }
}

#[test]
fn output_of_a_merge_is_listed_after_its_inputs() {
    let location = TestLocation::with(&[&[1]]);
    let archive = location.archive();
    for number in 2..14 {
        archive.write(images([1, number])).unwrap();
        let inputs = location.names("index");
        archive.merge(first_day(), 2).unwrap();
        let [output] = location.names("index").try_into().unwrap();
        assert!(inputs.iter().all(|input| *input < output), "{output} of {inputs:?}");
        assert!(output.contains(&format!("-{number}-")), "{output} has duplicates");
    }
}

#[test]
fn merger_without_the_right_to_delete_adds_nothing() {
    let location = TestLocation::with(BATCHES);
    let start = location.files();
    let hook = |request: &HookedRequest<'_>| {
        if request.verb == StoreCall::Delete { HookAction::Fail } else { HookAction::Pass }
    };
    assert!(!Merger.attempt(&location, ListingMode::Whole, hook));
    assert_eq!(location.files(), start);
}

#[test]
fn two_archivers_create_one_archive() {
    for at in 0.. {
        let location = TestLocation::empty();
        let shared = location.clone();
        let (hook, reached) = at_request(at, move || {
            Archiver.run(&shared.open(OpenMode::Create).unwrap()).unwrap();
            HookAction::Pass
        });
        let archive = location.hooked(OpenMode::Create, ListingMode::Paged, hook).unwrap();
        if reached.get().is_none() {
            break;
        }
        assert_eq!(numbers(&find(&archive, &query(&[]))), NEW);
    }
}

/// An object is overwritten only by an image with the same cluster, id, time and checksum.
#[test]
fn id_that_a_rebuilt_or_restored_cluster_reuses_overwrites_nothing() {
    let location = TestLocation::with(&[]);
    let archive = location.archive();
    let twins = [(1, 0, "image a"), (2, 0, "image a"), (1, 1000, "image a"), (1, 0, "image b")];
    let twins = twins.map(|(cluster, later_ms, text)| {
        let (mut row, _) = image(1);
        let checksum = crc64(text.as_bytes());
        row.object = ObjectName::new(ClusterId(cluster), row.object.image(), START_MS + later_ms, checksum, "a.jpg");
        archive.write(vec![(row.clone(), text.into())]).unwrap();
        (row, text)
    });
    archive.list_as_erased(&[twins[0].0.object]).unwrap();
    sweep(&archive).unwrap();
    Merger.run(&archive).unwrap();
    assert_eq!(verify(&archive, &first_hour()), (3, vec![]));
    for (row, text) in &twins[1..] {
        assert_eq!(bytes_of(&archive, row).unwrap(), text.as_bytes());
    }
}

#[test]
fn erased_image_of_a_restored_cluster_is_never_written_again() {
    let erased = [3, DAY_SECONDS];
    let location = TestLocation::with(&[&erased]);
    Eraser.run(&location.archive()).unwrap();
    let hook =
        |request: &HookedRequest<'_>| if request.verb == StoreCall::Put { HookAction::Fail } else { HookAction::Pass };
    assert_eq!(location.hooked(OpenMode::Open, ListingMode::Whole, hook).unwrap().write(images(erased)).unwrap(), 2);
    assert_eq!([location.names("images"), location.names("index")].concat(), [""; 0]);
}

#[test]
fn versions_are_noticed_where_the_store_keeps_them() {
    let versioned = TestLocation::in_bucket_of("HELIO_TEST_VERSIONED_BUCKET");
    for (has_versions, location) in [(false, TestLocation::empty()), (versioned.is_bucket, versioned)] {
        let archive = location.open(OpenMode::Create).unwrap();
        archive.write(images(BATCHES.concat())).unwrap();
        let parties = [Archiver, Merger, Eraser];
        parties.iter().for_each(|party| party.run(&archive).unwrap());
        check_end(&location, &parties, "one after the other");
        assert_eq!(location.store.has_versions(), has_versions);
    }
}

#[test]
fn confirmed_object_is_not_sent_again() {
    let location = TestLocation::with(&[]);
    let mut sent = BTreeSet::new();
    let mut has_failed = false;
    let hook = move |request: &HookedRequest<'_>| {
        if request.verb == StoreCall::Put {
            assert!(sent.insert(request.name.to_owned()), "{}", request.name);
        } else if !sent.is_empty() && !std::mem::replace(&mut has_failed, true) {
            return HookAction::Fail;
        }
        HookAction::Pass
    };
    let archive = location.hooked(OpenMode::Open, ListingMode::Whole, hook).unwrap();
    Archiver.run(&archive).unwrap_err();
    Archiver.run(&archive).unwrap();
    assert_eq!(verify(&archive, &first_hour()), (2, vec![]));
}

/// A merge tests its right to delete with a name that no file ever has.
#[test]
fn deletion_that_a_proxy_passes_on_late_takes_no_output_of_a_merge() {
    let location = TestLocation::with(BATCHES);
    let (sender, deleted) = mpsc::channel();
    let hook = move |request: &HookedRequest<'_>| {
        if request.verb == StoreCall::Delete {
            sender.send(request.name.to_owned()).unwrap();
        }
        HookAction::Pass
    };
    assert!(Merger.attempt(&location, ListingMode::Whole, hook));
    deleted.try_iter().for_each(|name| location.delete(&name));
    check_end(&location, &[Merger], "each deletion came again");
}

#[test]
fn sizes_are_proven_among_the_objects_of_other_writers() {
    let location = TestLocation::empty();
    let name = |number: usize| format!("images/{}/é{number}", number % 2);
    let is_there = |number: &usize| !number.is_multiple_of(7);
    (0..60).filter(is_there).for_each(|number| location.put(&name(number), &vec![0; number]));
    for step in [1, 5, 19, 60] {
        let numbers = Vec::from_iter((0..64).rev().step_by(step));
        let names = Vec::from_iter(numbers.iter().copied().map(name));
        let sizes = location.store.proven_sizes(&Vec::from_iter(names.iter().map(String::as_str))).unwrap();
        let expected = numbers.iter().map(|number| (*number < 60 && is_there(number)).then_some(*number as u64));
        assert_eq!(sizes, Vec::from_iter(expected), "{step}");
    }
}
