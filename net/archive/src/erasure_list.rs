//! The permanent lists of erased objects: tombstones, so that no writer brings one back.
//!
//! ```text
//! erased/DAY/CRC64.txt             an object's name on each line; the checksum is that of the file
//! erased/unfinished/DAY-CRC64      there from before that list is written until it is applied
//! ```

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use proto::checksum::crc64;

use crate::error::Error;
use crate::names::{Day, ERASED, ObjectName, has_extension};
use crate::parallel::in_parallel;
use crate::store::{ArchiveStore, ListedObject, NewObject};

/// Keeps a list below the 1 MiB that many proxies accept. Lists written by 0.4.0 have twice as many names.
const NAMES_MAX: usize = 5000;
const LIST_BYTES_MAX: u64 = 2_000_000;
const UNFINISHED: &str = "erased/unfinished";

/// The objects that one day's erasure lists name.
#[derive(Clone, Debug, Default)]
pub struct ErasedSet {
    lists: BTreeSet<String>,
    /// Ascending.
    names: Vec<ObjectName>,
}

impl ErasedSet {
    pub fn read(store: &dyn ArchiveStore, day: Day) -> Result<ErasedSet, Error> {
        let mut erased = ErasedSet::default();
        erased.add(store, &list(store, day)?)?;
        Ok(erased)
    }

    /// Reads those lists that are new. Returns whether there were any.
    pub fn add(&mut self, store: &dyn ArchiveStore, lists: &[ListedObject]) -> Result<bool, Error> {
        let new = Vec::from_iter(lists.iter().filter(|entry| !self.lists.contains(&entry.name)));
        if new.is_empty() {
            return Ok(false);
        }
        self.names.extend(in_parallel(&new, |entry| names_in(store, entry))?.into_iter().flatten());
        self.names.sort_unstable();
        self.names.dedup();
        self.lists.extend(new.iter().map(|entry| entry.name.clone()));
        Ok(true)
    }

    /// A checksum of the names of the lists read so far.
    pub fn digest(&self) -> u64 {
        crc64(String::from_iter(self.lists.iter().map(String::as_str)).as_bytes())
    }

    pub fn names(&self) -> &[ObjectName] {
        &self.names
    }

    pub fn contains(&self, name: &ObjectName) -> bool {
        self.names.binary_search(name).is_ok()
    }

    pub fn overlaps(&self, span: &RangeInclusive<ObjectName>) -> bool {
        self.names.get(self.names.partition_point(|name| name < span.start())).is_some_and(|name| name <= span.end())
    }
}

pub fn list(store: &dyn ArchiveStore, day: Day) -> Result<Vec<ListedObject>, Error> {
    let mut lists = store.list(&format!("{ERASED}/{day}"))?;
    lists.retain(|entry| has_extension(&entry.name, ".txt"));
    Ok(lists)
}

/// Writes erasure lists for `names`, which must be sorted.
pub fn write(store: &dyn ArchiveStore, names: &[ObjectName]) -> Result<(), Error> {
    for some in names.chunk_by(|one, other| one.day() == other.day()).flat_map(|day| day.chunks(NAMES_MAX)) {
        let text = String::from_iter(some.iter().map(|name| format!("{name}\n")));
        let name = format!("{ERASED}/{}/{}", some[0].day(), file_name(text.as_bytes()));
        store.put(&[NewObject { name: unfinished_marker(&name), bytes: format!("{name}\n").into() }])?;
        store.put(&[NewObject { name, bytes: text.into() }])?;
    }
    Ok(())
}

/// The object that marks a list as unfinished.
pub fn unfinished_marker(list: &str) -> String {
    format!("{UNFINISHED}/{}", list[ERASED.len() + 1..].trim_end_matches(".txt").replace('/', "-"))
}

pub fn unfinished_markers(store: &dyn ArchiveStore) -> Result<BTreeSet<String>, Error> {
    Ok(store.list(UNFINISHED)?.into_iter().map(|entry| entry.name).collect())
}

pub fn day_of_marker(marker: &str) -> Option<Day> {
    Day::parse(marker.rsplit('/').next()?.rsplit_once('-')?.0)
}

pub fn delete_objects(store: &dyn ArchiveStore, names: &[ObjectName]) -> Result<(), Error> {
    for some in names.chunks(NAMES_MAX) {
        store.delete(&Vec::from_iter(some.iter().map(ObjectName::to_string)))?;
    }
    Ok(())
}

fn file_name(bytes: &[u8]) -> String {
    format!("{:016x}.txt", crc64(bytes))
}

/// A damaged list must neither delete another image, nor bring an erased one back. So it stops all work on its day.
fn names_in(store: &dyn ArchiveStore, entry: &ListedObject) -> Result<Vec<ObjectName>, Error> {
    let bytes = store.read(&entry.name, 0..entry.bytes.min(LIST_BYTES_MAX))?;
    match String::from_utf8_lossy(&bytes).lines().map(ObjectName::parse).collect() {
        Some(names) if entry.name.ends_with(&file_name(&bytes)) => Ok(names),
        _ => Err(Error::damaged(&entry.name, "this erasure list was renamed, or has a wrong checksum")),
    }
}
