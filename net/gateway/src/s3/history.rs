//! What each client was shown, has downloaded and has deleted under each key at this gateway. A DELETE names only a key, so this
//! is the evidence for which image it means. An image is known by its witness, since a restored cluster uses places again.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use proto::ids::InboxSeq;
use proto::inboxes::WaitingImage;
use proto::timelines::Witness;

/// Entries of one generation. There are two.
const HISTORIES_MAX: usize = 100_000;
/// Images of one history.
const DOWNLOADS_MAX: usize = 4;
/// Separate ranges of one download.
const RANGES_MAX: usize = 32;
/// For so long, another DELETE may be a retry.
const RETRY: Duration = Duration::from_secs(600);

/// By a hash of client, inbox and key.
#[derive(Default)]
pub struct Histories {
    requests: Recent<History>,
    shown: Recent<Option<Witness>>, // apart, so that a long list displaces no download
}

/// Those that were used last.
#[derive(Default)]
struct Recent<T>(Mutex<[HashMap<u128, T>; 2]>);

/// Of one client and key.
#[derive(Default)]
pub struct History {
    downloads: Vec<Download>, // the latest is last
    /// Whole downloads of the latest image that no DELETE has followed. Several processes may share credentials.
    pub deletes_due: u32,
    /// Whether a list or HEAD has shown the key since the last download or DELETE.
    pub has_looked: bool,
    last_delete: Option<Deleted>,
}

/// A DELETE that no whole download has followed.
#[derive(Clone, Copy)]
pub struct Deleted {
    at: Instant,
    /// The newest image under the key at that time.
    pub newest: InboxSeq,
    pub outcome: Outcome,
}

/// What a DELETE was taken to mean.
#[derive(Clone, Copy)]
pub enum Outcome {
    Chosen(Witness),
    Gone,
    Refused,
}

struct Download {
    image: Witness,
    is_whole: bool,
    ranges: Vec<Range<u64>>, // ascending and apart; sent since it last became whole
}

impl Histories {
    pub fn with<T>(&self, id: u128, work: impl FnOnce(&mut History) -> T) -> T {
        self.requests.with(id, work)
    }

    /// A list or HEAD has shown this image.
    pub fn on_look(&self, id: u128, image: Witness) {
        self.shown.with(id, |shown| *shown = Some(image));
        if let Some(history) = self.requests.lock().iter_mut().find_map(|generation| generation.get_mut(&id)) {
            history.has_looked = true;
        }
    }

    /// The image of the last `on_look`.
    pub fn shown(&self, id: u128) -> Option<Witness> {
        self.shown.lock().iter().find_map(|generation| *generation.get(&id)?)
    }
}

impl<T: Default> Recent<T> {
    fn with<R>(&self, id: u128, work: impl FnOnce(&mut T) -> R) -> R {
        let [young, old] = &mut *self.lock();
        let entry = young.remove(&id).or_else(|| old.remove(&id)).unwrap_or_default();
        if young.len() >= HISTORIES_MAX {
            *old = std::mem::take(young);
        }
        work(young.entry(id).or_insert(entry))
    }

    fn lock(&self) -> MutexGuard<'_, [HashMap<u128, T>; 2]> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl History {
    /// These bytes of the image were handed to the client's connection.
    pub fn on_sent(&mut self, image: &WaitingImage, range: Range<u64>) {
        let witness = Witness::of(image);
        let is_latest = self.downloaded().last() == Some(witness);
        let known = self.downloads.extract_if(.., |download| download.image == witness).next();
        let mut download = known.unwrap_or(Download { image: witness, is_whole: false, ranges: Vec::new() });
        if download.add(range, image.fingerprint.length) {
            self.deletes_due = if is_latest { self.deletes_due.saturating_add(1) } else { 1 };
            self.has_looked = false;
            self.last_delete = None;
        }
        if self.downloads.len() == DOWNLOADS_MAX {
            self.downloads.remove(0);
        }
        self.downloads.push(download);
    }

    /// The images of which the client got every byte.
    pub fn downloaded(&self) -> impl Iterator<Item = Witness> {
        self.downloads.iter().filter(|download| download.is_whole).map(|download| download.image)
    }

    pub fn last_delete(&self) -> Option<Deleted> {
        self.last_delete.filter(|deleted| deleted.at.elapsed() < RETRY)
    }

    pub fn on_delete(&mut self, outcome: Outcome, newest: InboxSeq) {
        if let Outcome::Refused = outcome {
            // So the next download removes the doubt.
            *self = History::default();
        }
        self.deletes_due = self.deletes_due.saturating_sub(1);
        self.has_looked = false;
        self.last_delete = Some(Deleted { at: Instant::now(), newest, outcome });
    }
}

impl Download {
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
