//! Counts the chunk files that a node's cores are creating. Each core measures the free space for itself, so together
//! they could otherwise take the reserve that the log needs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use logic::io::events::DriveId;

/// The number of files being created on each drive. Clones share the counts.
#[derive(Clone, Debug)]
pub(crate) struct FileCreations(Arc<BTreeMap<DriveId, AtomicU64>>);

/// A file that is being created, until this is dropped.
pub(crate) struct FileCreation<'a> {
    /// Files that were begun earlier, and may not have taken their space yet.
    pub(crate) earlier: u64,
    under_way: &'a AtomicU64,
}

impl FileCreations {
    pub(crate) fn new(drives: impl IntoIterator<Item = DriveId>) -> FileCreations {
        FileCreations(Arc::new(drives.into_iter().map(|drive| (drive, AtomicU64::new(0))).collect()))
    }

    pub(crate) fn begin(&self, drive: DriveId) -> FileCreation<'_> {
        let under_way = &self.0[&drive];
        FileCreation { earlier: under_way.fetch_add(1, Ordering::AcqRel), under_way }
    }
}

impl Drop for FileCreation<'_> {
    fn drop(&mut self) {
        self.under_way.fetch_sub(1, Ordering::AcqRel);
    }
}
