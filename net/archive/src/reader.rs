//! Reads images, and checks their bytes.
//!
//! No status tells a bad object from an outage: a store that finds corrupt bytes just cuts its answer off. So after a
//! failure, other images are read as canaries. An image is unreadable only if it fails, a canary passes, it fails
//! again, and a canary passes again.

use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use proto::checksum::{crc64, crc64_combine};
use proto::query::Query;

use crate::error::Error;
use crate::names::{INDEX, ObjectName};
use crate::parallel::in_parallel;
use crate::row::IndexRow;
use crate::search::IndexSearch;
use crate::store::ArchiveStore;

/// An image is read in pieces of this size.
const PIECE_BYTES: u64 = 8 << 20;
/// Until an image has been read, this many of the newest images serve as canaries.
const CANARIES_MAX: usize = 16;

/// Reads images for a whole process, and remembers the last good one as a canary.
#[derive(Default)]
pub struct ObjectReader {
    last_read: Mutex<Option<ObjectName>>,
}

impl ObjectReader {
    /// See `Archive::read`.
    pub fn read<E: From<Error>>(
        &self,
        store: &dyn ArchiveStore,
        row: &IndexRow,
        mut take: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut checksum = 0;
        for start in (0..row.bytes).step_by(PIECE_BYTES as usize) {
            let length = PIECE_BYTES.min(row.bytes - start);
            let is_last = start + length == row.bytes;
            // One more byte shows an object that is too long.
            let piece = self.read_piece(store, row.object, start..start + length + u64::from(is_last))?;
            checksum = crc64_combine(checksum, crc64(&piece), length);
            if piece.len() as u64 != length || is_last && checksum != row.object.checksum() {
                return Err(Error::damaged(&row.object.to_string(), "its length or checksum is wrong").into());
            }
            take(&piece)?;
        }
        *self.last_read() = Some(row.object);
        Ok(())
    }

    fn read_piece(&self, store: &dyn ArchiveStore, name: ObjectName, range: Range<u64>) -> Result<Bytes, Error> {
        let mut has_failed = false;
        loop {
            match store.read(&name.to_string(), range.clone()) {
                Err(error) if !error.concerns_one_object() && self.canary_passes(store, name) => {
                    if has_failed {
                        return Err(Error::Unreadable(error.to_string()));
                    }
                    has_failed = true;
                }
                read => return read,
            }
        }
    }

    /// Whether the store answers for another image now. If there is none, the index has served as the canary.
    fn canary_passes(&self, store: &dyn ArchiveStore, suspect: ObjectName) -> bool {
        let last_read = *self.last_read();
        let canaries = match last_read {
            Some(name) if name != suspect => Ok(vec![name]),
            _ => newest_except(store, suspect),
        };
        let passes = |name: &ObjectName| {
            Ok(store.read(&name.to_string(), 0..1).err().is_none_or(|error| error.concerns_one_object()))
        };
        let passed = canaries.and_then(|canaries| in_parallel(&canaries, passes));
        passed.is_ok_and(|passed| passed.is_empty() || passed.contains(&true))
    }

    fn last_read(&self) -> MutexGuard<'_, Option<ObjectName>> {
        self.last_read.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn newest_except(store: &dyn ArchiveStore, suspect: ObjectName) -> Result<Vec<ObjectName>, Error> {
    let mut query = Query::everywhere();
    query.is_backwards = true;
    let rows = IndexSearch::new(store, &query, store.days(INDEX)?).next_rows(CANARIES_MAX)?;
    Ok(rows.into_iter().map(|row| row.object).filter(|name| *name != suspect).collect())
}
