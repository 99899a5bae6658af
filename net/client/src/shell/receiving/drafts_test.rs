//! What proves that an image was delivered whose file is gone, and what does not.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use proto::client::ImageHead;
use proto::ids::{InboxSeq, SessionId};
use tempfile::TempDir;

use crate::shell::receiving::directory::Directory;
use crate::shell::receiving::drafts::{PARTIAL, Witnesses};
use crate::shell::receiving::filesystem::AtomicRenames;
use crate::shell::receiving::inbox::ImageSink;
use crate::shell::receiving::record::RECORD;
use crate::shell::receiving::store_test::{copy, head, names, open};

const PLACES: [u64; 3] = [1, 2, 3];

fn image(seq: u64) -> ImageHead {
    head(seq, "a", &seq.to_le_bytes())
}

/// The directory of a receiver that had recorded three drafts, and was killed after it had renamed so many. These files
/// were moved away.
fn killed_after(renames: usize) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let mut store = open(directory.path());
    for seq in PLACES {
        store.begin(&image(seq)).unwrap();
        store.write(&seq.to_le_bytes()).unwrap();
        store.finish().unwrap();
    }
    let drafts = partials(directory.path()).split_off(1);
    let mut stored = Vec::new();
    store.keep(&mut stored).unwrap();
    for (position, (file, draft)) in stored.iter().zip(drafts).enumerate() {
        if position < renames { fs::remove_file(&file.path) } else { fs::rename(&file.path, draft) }.unwrap();
    }
    directory
}

/// As the shell expands `.heliograph-partial*`.
fn partials(directory: &Path) -> Vec<PathBuf> {
    names(directory).iter().filter(|name| name.starts_with(PARTIAL)).map(|name| directory.join(name)).collect()
}

/// The places that the next receiver does not ask for again.
fn counted(directory: &Path) -> Vec<u64> {
    let mut store = open(directory);
    PLACES.into_iter().filter(|seq| store.has(&image(*seq)).unwrap()).collect()
}

#[test]
fn renamed_drafts_count_through_any_number_of_starts_and_the_others_never() {
    for renames in 0..=PLACES.len() {
        let directory = killed_after(renames);
        for _ in 0..3 {
            assert_eq!(counted(directory.path()), PLACES[..renames]);
            assert_eq!(partials(directory.path()).len(), renames.min(1), "only a witness file that is needed stays");
        }
        let mut store = open(directory.path());
        assert_eq!(store.inherited_upto(), PLACES[..renames].last().copied().map(InboxSeq));
        store.on_all_confirmed();
        assert_eq!(names(directory.path()), [RECORD]);
    }
}

#[test]
fn draft_counts_only_for_its_own_image() {
    let directory = killed_after(3);
    let mut store = open(directory.path());
    let mut other = image(1);
    other.image.session = SessionId(9);
    assert!(!store.has(&other).unwrap());
    assert!(!store.has(&head(1, "a", b"other")).unwrap());
    assert!(store.has(&image(1)).unwrap());
}

#[test]
fn missing_draft_counts_only_while_its_witness_file_exists() {
    // A shell's `rm` may end after any file.
    for removed in 1..=3 {
        let directory = killed_after(1);
        partials(directory.path())[..removed].iter().for_each(|file| fs::remove_file(file).unwrap());
        assert_eq!(counted(directory.path()), [0; 0]);
    }
    // `find` may come to the witness file last, when the next receiver has started.
    let directory = killed_after(0);
    let files = partials(directory.path());
    files[1..].iter().for_each(|file| fs::remove_file(file).unwrap());
    let mut store = open(directory.path());
    assert_eq!(fs::metadata(&files[0]).unwrap().modified().unwrap(), UNIX_EPOCH, "a sweep by age takes it, too");
    fs::remove_file(&files[0]).unwrap();
    assert!(PLACES.iter().all(|seq| !store.has(&image(*seq)).unwrap()));
}

#[test]
fn draft_that_is_gone_out_of_turn_voids_its_witness_file() {
    let directory = killed_after(0);
    let files = partials(directory.path());
    [1, 3].into_iter().for_each(|position| fs::remove_file(&files[position]).unwrap());
    assert_eq!(counted(directory.path()), [0; 0]);
}

#[test]
fn copy_of_a_witness_file_proves_nothing() {
    let (directory, backup) = (killed_after(3), tempfile::tempdir().unwrap());
    copy(directory.path(), backup.path(), &names(directory.path()));
    assert_eq!(counted(backup.path()), [0; 0]);
    assert_eq!(names(backup.path()), [RECORD]);
}

#[test]
fn receiver_replaces_a_witness_file_that_was_removed_and_uses_no_name_twice() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let mut store = open(path);
    let mut drafts = Vec::new();
    for seq in PLACES {
        store.begin(&image(seq)).unwrap();
        store.write(&seq.to_le_bytes()).unwrap();
        store.finish().unwrap();
        let draft = partials(path).pop().unwrap();
        assert!(!drafts.contains(&draft), "{draft:?}");
        drafts.push(draft);
        let mut stored = Vec::new();
        store.keep(&mut stored).unwrap();
        fs::remove_file(&stored[0].path).unwrap();
        if seq == 1 {
            partials(path).iter().for_each(|file| fs::remove_file(file).unwrap());
        }
    }
    drop(store);
    assert_eq!(counted(path), [2, 3]);
}

#[test]
fn witness_file_proves_nothing_where_a_rename_may_have_lost_both_names() {
    let folder = tempfile::tempdir().unwrap();
    let directory = Directory::open(folder.path()).unwrap();
    let mut share = Witnesses::new(AtomicRenames::Never);
    share.renew(&directory).unwrap();
    assert_eq!((share.next_draft().1, names(folder.path())), (None, Vec::new()));

    let during = |boot: &str| Witnesses::new(AtomicRenames::While(boot.to_owned()));
    let mut first = during("first boot");
    first.renew(&directory).unwrap();
    let draft = first.next_draft().1.unwrap();
    let later = [during("first boot"), during("second boot"), share];
    assert_eq!(later.map(|witnesses| witnesses.is_delivered(&directory, &draft)), [true, false, false]);
}
