//! A bounded list of the folder markers that clients have put lately.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use proto::time::WallTime;

const MARKERS_MAX: usize = 4096;

/// When each marker was put, by a hash of client, bucket and key. The newest comes first.
#[derive(Default)]
pub struct FolderMarkers(Mutex<VecDeque<(u128, WallTime)>>);

impl FolderMarkers {
    /// Forgets the oldest marker if the list is full.
    pub fn insert(&self, id: u128, put_at: WallTime) {
        let mut markers = self.lock();
        markers.truncate(MARKERS_MAX - 1);
        markers.push_front((id, put_at));
    }

    /// When the marker was last put.
    pub fn get(&self, id: u128) -> Option<WallTime> {
        self.lock().iter().find(|(other, _)| *other == id).map(|(_, put_at)| *put_at)
    }

    pub fn remove(&self, id: u128) {
        self.lock().retain(|(other, _)| *other != id);
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<(u128, WallTime)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
