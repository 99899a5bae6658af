//! The journal of a watched folder.
//!
//! ```text
//! input  even, bytes    the file as it is; then as the records of a frame with the correct checksum
//!        odd, script    changes, commits and compactions; then the last commit is torn, then a bit is flipped
//! ```

#![no_main]

extern crate self as heliograph;

#[allow(dead_code)]
#[path = "../../../../net/watch/src/inboxes.rs"]
mod inboxes;
#[allow(dead_code)]
#[path = "../../../../net/watch/src/journal.rs"]
mod journal;
#[allow(dead_code)]
#[path = "../../../../net/watch/src/stamp.rs"]
mod stamp;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;

use fuzz::script::Script;
use inboxes::{InboxSet, ReceiverInbox};
use journal::{FileEntries, FileEntry, JournalError, JournalRecord, UnconfirmedAttempt, WatchJournal};
use proto::ids::{ClusterId, ImageId, InboxId, Sequence, SessionId};
use stamp::{FileStamp, FileVersion, RelativePath};

libfuzzer_sys::fuzz_target!(init: fuzz::seeds::write_if_asked(seeds), |data: &[u8]| check(data));

/// Stands in for that of `heliograph`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Track {
    name: u128,
    image: ImageId,
}

/// Stands in for that of `heliograph`.
mod files {
    pub mod file_name {
        pub fn printable_path(path: &std::path::Path) -> String {
            path.display().to_string()
        }
    }
}

/// Stands in for that of `watch`, which no journal stores.
mod mount {
    pub type MountId = ();
}

/// All that a journal says.
#[derive(Clone, Debug, Default, PartialEq)]
struct State {
    entries: FileEntries,
    tracks: BTreeMap<u128, Track>,
    outputs: BTreeSet<RelativePath>,
    success_s: u64,
}

fn check(data: &[u8]) {
    // In memory if possible: the journal syncs often.
    let folder = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).expect("a temporary folder");
    let mut script = Script::new(data);
    if script.flag() {
        return check_made(folder.path(), &mut script);
    }
    let bytes = script.rest();
    let frame =
        [b"HWJ1", &(bytes.len() as u64).to_le_bytes()[..], &crc32fast::hash(bytes).to_le_bytes(), bytes].concat();
    for bytes in [bytes, &frame] {
        let Some(mut state) = read(folder.path(), bytes) else { continue };
        let (mut journal, _) = WatchJournal::open(folder.path()).expect("it opened before");
        state.success_s ^= 1;
        journal.add(JournalRecord::Success(state.success_s));
        journal.commit().expect("the disk has space");
        drop(journal);
        assert_eq!(read(folder.path(), &stored(folder.path())), Some(state), "a journal that opens can be continued");
    }
}

fn check_made(folder: &Path, script: &mut Script<'_>) {
    let damage = script.word() as usize;
    let (mut journal, _) = WatchJournal::open(folder).expect("the folder is empty");
    let mut state = State::default();
    while !script.is_done() {
        change(&mut journal, &mut state, script);
    }
    journal.commit().expect("the disk has space");
    let before = Some(state.clone());
    let last = stored(folder).len();
    state.success_s = 1;
    journal.add(JournalRecord::Success(state.success_s));
    journal.commit().expect("the disk has space");
    drop(journal);

    let mut bytes = stored(folder);
    assert_eq!(read(folder, &bytes), Some(state));
    let end = last + damage % (bytes.len() - last);
    assert_eq!(read(folder, &bytes[..end]), before, "torn at {end}");
    let at = damage / 8 % bytes.len();
    bytes[at] ^= 1 << (damage % 8);
    let found = read(folder, &bytes);
    assert!(found.is_none() || at >= last && found == before, "byte {at} is damaged: {found:?}");
}

/// Makes one change that a watcher could make, in the journal and in the model.
fn change(journal: &mut WatchJournal, state: &mut State, script: &mut Script<'_>) {
    let kind = script.below(8);
    let name: RelativePath = OsStr::from_bytes(script.bytes(8)).into();
    let image = ImageId { session: SessionId(script.number(u64::MAX)), sequence: Sequence(script.number(u64::MAX)) };
    let track = Track { name: u128::from(script.byte()) << 60, image };
    let is_held = state
        .entries
        .values()
        .any(|entry| entry.unconfirmed.as_ref().is_some_and(|unconfirmed| unconfirmed.track.name == track.name));
    match kind {
        0 | 1 => {
            let [bytes, time, change_id, checksum] = std::array::from_fn(|_| script.number(u64::MAX));
            let version =
                FileVersion { stamp: FileStamp { bytes, modified_ns: time.cast_signed(), change_id }, checksum };
            let mut entry = FileEntry { version, sent: None, unconfirmed: None, sidecar: None, seen: None, past: None };
            if kind == 0 || is_held {
                entry.sent = Some(inboxes_of(script));
            } else {
                let former = state.entries.get(&name).filter(|former| former.version.is(&version));
                entry.sent = former.and_then(|former| former.sent.clone());
                entry.unconfirmed = Some(Box::new(UnconfirmedAttempt { track, inboxes: inboxes_of(script) }));
                state.tracks.insert(track.name, track);
            }
            journal.add_entry(&name, &entry);
            state.entries.insert(name, entry);
        }
        2 => {
            journal.add(JournalRecord::Forgotten(&name));
            state.entries.remove(&name);
        }
        3 if !is_held => {
            journal.add(JournalRecord::Open(track));
            state.tracks.insert(track.name, track);
        }
        4 if !is_held => {
            journal.add(JournalRecord::Closed(track));
            state.tracks.remove(&track.name);
        }
        5 => {
            journal.add(JournalRecord::Output(&name));
            state.outputs.insert(name);
        }
        6 => {
            journal.commit().expect("the disk has space");
            journal.begin_compaction(&state.entries);
            journal.replace().expect("the disk has space");
        }
        _ => journal.commit().expect("the disk has space"),
    }
}

fn inboxes_of(script: &mut Script<'_>) -> InboxSet {
    let inboxes = (0..script.below(3)).map(|_| ReceiverInbox {
        cluster: ClusterId(u128::from(script.byte()) << 60),
        receiver: String::from_utf8_lossy(script.bytes(4)).into_owned(),
        id: Some(InboxId(script.number(u64::MAX))).filter(|id| id.0 != 0),
    });
    InboxSet(Arc::new(inboxes.collect()))
}

/// `None` if a journal with these bytes is refused.
fn read(folder: &Path, bytes: &[u8]) -> Option<State> {
    fs::write(folder.join("journal"), bytes).expect("the disk has space");
    match fuzz::memory::within(4096 + 64 * bytes.len(), || WatchJournal::open(folder)) {
        Ok((journal, entries)) => {
            let tracks = journal.tracks().map(|track| (track.name, track)).collect();
            Some(State { entries, tracks, outputs: journal.outputs().clone(), success_s: journal.success_s() })
        }
        Err(error) => {
            assert!(matches!(error, JournalError::Foreign(_) | JournalError::Damaged(..)), "{error}");
            assert_eq!(stored(folder), bytes, "a refused file is left unchanged");
            None
        }
    }
}

fn stored(folder: &Path) -> Vec<u8> {
    fs::read(folder.join("journal")).expect("it was written")
}

fn seeds() -> Vec<Vec<u8>> {
    let record = [&[0, 2, 1, 0, b'a'][..], &[7; 32]].concat();
    let script = |step: u32| (0..300).map(|at| ((1 + at * step + at / 11) % 8) as u8).collect();
    vec![b"\0HWJ2".to_vec(), record, script(1), script(3)]
}
