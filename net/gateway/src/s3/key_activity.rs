//! Remembers what each client has listed, downloaded and deleted under each key at this gateway. A DELETE names only a
//! key, so this is the evidence for which image it means. Images are identified by their proofs, since a restored
//! cluster reuses places.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use proto::ids::InboxSeq;
use proto::inboxes::WaitingImage;
use proto::timelines::ImageProof;

/// Entries of one generation. There are two.
const GENERATION_ENTRIES_MAX: usize = 100_000;
/// The most downloads remembered for one client and key.
const DOWNLOADS_MAX: usize = 4;
/// Separate ranges of one download.
const RANGES_MAX: usize = 32;
/// For so long, another DELETE may be a retry.
const RETRY_WINDOW: Duration = Duration::from_secs(600);

/// The activity of all clients, by a hash of client, inbox and key.
#[derive(Default)]
pub struct KeyActivities {
    requests: GenerationalCache<KeyActivity>,
    /// Kept separately, so that a long listing evicts no download.
    shown: GenerationalCache<Option<ImageProof>>,
}

/// An approximate LRU cache of two generations.
#[derive(Default)]
struct GenerationalCache<T>(Mutex<[HashMap<u128, T>; 2]>);

/// What one client has done under one key.
#[derive(Default)]
pub struct KeyActivity {
    /// Oldest first.
    downloads: Vec<DownloadProgress>,
    /// Whole downloads of the latest image that no DELETE has followed. Several processes may share credentials.
    pub deletes_due: u32,
    /// Whether a list or HEAD has shown the key since the last download or DELETE.
    pub was_shown: bool,
    last_delete: Option<LastDelete>,
}

/// A DELETE that no whole download has followed.
#[derive(Clone, Copy)]
pub struct LastDelete {
    at: Instant,
    /// The newest image under the key at that time.
    pub newest: InboxSeq,
    pub outcome: DeleteOutcome,
}

/// What a DELETE was taken to mean.
#[derive(Clone, Copy)]
pub enum DeleteOutcome {
    Chosen(ImageProof),
    Gone,
    Refused,
}

struct DownloadProgress {
    image: ImageProof,
    is_whole: bool,
    /// The ranges sent since the download was last complete; sorted and disjoint.
    ranges: Vec<Range<u64>>,
}

impl KeyActivities {
    pub fn with<T>(&self, id: u128, work: impl FnOnce(&mut KeyActivity) -> T) -> T {
        self.requests.with(id, work)
    }

    /// A list or HEAD has shown this image.
    pub fn on_shown(&self, id: u128, image: ImageProof) {
        self.shown.with(id, |shown| *shown = Some(image));
        if let Some(activity) = self.requests.lock().iter_mut().find_map(|generation| generation.get_mut(&id)) {
            activity.was_shown = true;
        }
    }

    /// The image of the last `on_shown`.
    pub fn shown(&self, id: u128) -> Option<ImageProof> {
        self.shown.lock().iter().find_map(|generation| *generation.get(&id)?)
    }
}

impl<T: Default> GenerationalCache<T> {
    fn with<R>(&self, id: u128, work: impl FnOnce(&mut T) -> R) -> R {
        let [young, old] = &mut *self.lock();
        let entry = young.remove(&id).or_else(|| old.remove(&id)).unwrap_or_default();
        if young.len() >= GENERATION_ENTRIES_MAX {
            *old = std::mem::take(young);
        }
        work(young.entry(id).or_insert(entry))
    }

    fn lock(&self) -> MutexGuard<'_, [HashMap<u128, T>; 2]> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl KeyActivity {
    /// These bytes of the image were handed to the client's connection.
    pub fn on_sent(&mut self, image: &WaitingImage, range: Range<u64>) {
        let image_proof = ImageProof::from_image(image);
        let is_latest = self.downloaded().last() == Some(image_proof);
        let known = self.downloads.extract_if(.., |download| download.image == image_proof).next();
        let mut download =
            known.unwrap_or(DownloadProgress { image: image_proof, is_whole: false, ranges: Vec::new() });
        if download.add(range, image.fingerprint.length) {
            self.deletes_due = if is_latest { self.deletes_due.saturating_add(1) } else { 1 };
            self.was_shown = false;
            self.last_delete = None;
        }
        if self.downloads.len() == DOWNLOADS_MAX {
            self.downloads.remove(0);
        }
        self.downloads.push(download);
    }

    /// The images of which the client got every byte.
    pub fn downloaded(&self) -> impl Iterator<Item = ImageProof> {
        self.downloads.iter().filter(|download| download.is_whole).map(|download| download.image)
    }

    pub fn last_delete(&self) -> Option<LastDelete> {
        self.last_delete.filter(|deleted| deleted.at.elapsed() < RETRY_WINDOW)
    }

    pub fn on_delete(&mut self, outcome: DeleteOutcome, newest: InboxSeq) {
        if let DeleteOutcome::Refused = outcome {
            // Start afresh, so that the next download resolves the ambiguity.
            *self = KeyActivity::default();
        }
        self.deletes_due = self.deletes_due.saturating_sub(1);
        self.was_shown = false;
        self.last_delete = Some(LastDelete { at: Instant::now(), newest, outcome });
    }
}

impl DownloadProgress {
    /// Returns whether this range completes the image.
    fn add(&mut self, range: Range<u64>, length: u64) -> bool {
        self.ranges.push(range);
        self.ranges.sort_by_key(|range| range.start);
        self.ranges.dedup_by(|next, kept| {
            let is_joined = next.start <= kept.end;
            if is_joined {
                kept.end = kept.end.max(next.end);
            }
            is_joined
        });
        self.ranges.truncate(RANGES_MAX);
        let is_complete = self.ranges[0] == (0..length);
        if is_complete {
            self.is_whole = true;
            self.ranges = Vec::new();
        }
        is_complete
    }
}
