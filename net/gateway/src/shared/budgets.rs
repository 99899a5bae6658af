//! Process-wide semaphores that bound memory and concurrency. They start at the sizes of the smallest gateway, and grow
//! when a larger one starts.

use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::shared::limits::{
    BODY_BYTES_MAX, BODY_MEMORY_BYTES, BUFFERS_MAX, DOCUMENTS_BYTES, FETCHES_MAX, INDEX_BYTES, LARGE_BUFFERS_MAX,
    MEMORY_BYTES_MAX, UPLOADS_MAX, WRITES_MAX,
};
use crate::shared::sizes::GatewaySizes;

/// A permit for each byte of an image in memory.
pub static MEMORY: ProcessBudget = ProcessBudget::new(BODY_MEMORY_BYTES);
/// A permit for each byte of the bodies that are admitted for reading. Other bodies wait in their sockets, which costs
/// less than a file.
pub static ADMISSION: ProcessBudget = ProcessBudget::new(BODY_MEMORY_BYTES / 2);
/// A permit for each write of a body to its file.
pub static WRITES: ProcessBudget = ProcessBudget::new(WRITES_MAX);
/// A permit for each image that is being handed to the cluster. None is held while a client is waited for.
pub static UPLOADS: ProcessBudget = ProcessBudget::new(UPLOADS_MAX);
/// An additional permit for each image that is sent from a file, on a connection of its own.
pub static BUFFERS: ProcessBudget = ProcessBudget::new(BUFFERS_MAX);
/// A permit for each chunk that is being fetched. None is held while a client is waited for.
pub static FETCHES: ProcessBudget = ProcessBudget::new(FETCHES_MAX);
/// A permit for each byte of the S3 documents that are being read.
pub static DOCUMENTS: ProcessBudget = ProcessBudget::new(DOCUMENTS_BYTES);
/// A permit for each connection with a large buffer.
pub static LARGE_BUFFERS: ProcessBudget = ProcessBudget::new(LARGE_BUFFERS_MAX);
static S3_INDEX_BYTES: AtomicUsize = AtomicUsize::new(INDEX_BYTES);

/// A semaphore whose total number of permits only grows.
pub struct ProcessBudget {
    pub permits: Semaphore,
    /// Permits, free or not.
    size: AtomicUsize,
}

impl ProcessBudget {
    const fn new(size: usize) -> ProcessBudget {
        ProcessBudget { permits: Semaphore::const_new(size), size: AtomicUsize::new(size) }
    }

    /// Acquires `count` permits, but only if half of all permits stay free.
    pub fn try_acquire_spare(&self, count: u32) -> Option<SemaphorePermit<'_>> {
        let spare = self.permits.available_permits().saturating_sub(self.size.load(Ordering::Relaxed) / 2);
        if count as usize <= spare { self.permits.try_acquire_many(count).ok() } else { None }
    }

    fn grow_to(&self, size: usize) {
        let size = size.min(Semaphore::MAX_PERMITS);
        let before = self.size.fetch_max(size, Ordering::Relaxed);
        self.permits.add_permits(size.saturating_sub(before));
    }
}

/// Makes every budget large enough for a gateway of these sizes.
pub fn grow_to(sizes: &GatewaySizes) {
    MEMORY.grow_to(sizes.body_memory_bytes());
    ADMISSION.grow_to(sizes.body_memory_bytes() / 2);
    WRITES.grow_to(WRITES_MAX * sizes.connection_scale());
    UPLOADS.grow_to(sizes.uploads());
    BUFFERS.grow_to(BUFFERS_MAX * sizes.scale());
    LARGE_BUFFERS.grow_to(LARGE_BUFFERS_MAX * sizes.scale());
    FETCHES.grow_to(FETCHES_MAX * sizes.scale());
    DOCUMENTS.grow_to(DOCUMENTS_BYTES * sizes.scale());
    S3_INDEX_BYTES.fetch_max(sizes.s3_index_bytes(), Ordering::Relaxed);
}

/// The largest body that is kept in memory even when memory is not plentiful.
pub fn body_bytes_max() -> usize {
    let bodies = BODY_MEMORY_BYTES / MEMORY_BYTES_MAX;
    (MEMORY.size.load(Ordering::Relaxed) / bodies).min(BODY_BYTES_MAX)
}

/// Bytes of all indexes by which the S3 API finds images.
pub fn s3_index_bytes() -> usize {
    S3_INDEX_BYTES.load(Ordering::Relaxed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spare_permits_leave_half() {
        let budget = ProcessBudget::new(10);
        let taken = [6, 3, 3, 2, 1].map(|count| budget.try_acquire_spare(count));
        assert_eq!(taken.map(|permit| permit.is_some()), [false, true, false, true, false]);
    }

    #[test]
    fn largest_size_counts_and_permits_in_use_stay_counted() {
        let budget = ProcessBudget::new(4);
        let _held = budget.permits.try_acquire_many(3);
        for size in [10, 6, 10] {
            budget.grow_to(size);
        }
        assert_eq!(budget.permits.available_permits(), 7);
    }
}
