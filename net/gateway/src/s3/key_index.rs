//! An in-memory index from S3 keys to the images of an inbox. The cluster knows images only by place, so a gateway
//! keeps an index for each token and inbox in use.
//!
//! After `refresh` an index has every waiting image. It may also have some that have left a pool, which shows as a
//! difference in their number. An erased image may keep its place in an ordered inbox, but has no key; that shows in
//! the count of dropped images.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use proto::checksum::session_key;
use proto::ids::InboxSeq;
use proto::inboxes::{InboxStatus, WaitingImage, WaitingPage};
use proto::limits::WAITING_PAGE;
use proto::timelines::ImageProof;
use tokio::time::timeout;

use super::error::S3Error;
use crate::shared::budgets;
use crate::shared::inbox_view::{ExpectedInbox, InboxView, is_erased};
use crate::shared::limits::CLUSTER_TIMEOUT;

/// The memory that an image takes besides its texts.
const IMAGE_BYTES: usize = 704;
const INDEXES_MAX: usize = 4096;
const IDLE: Duration = Duration::from_secs(600);
/// The idle time while memory or indexes are scarce.
const IDLE_SHORT: Duration = Duration::from_secs(2);
/// For a larger inbox, full rereads for listings take at most a tenth of the time.
const SMALL_IMAGES: u64 = 16 * WAITING_PAGE as u64;
/// How many deleted images are remembered, so that their dedup records are ignored here.
const DELETED_MAX: usize = 1024;

/// The memory of all indexes of this process.
static BYTES: AtomicUsize = AtomicUsize::new(0);

type IndexKey = (Option<String>, String); // token and bucket

/// The key indexes of one gateway.
#[derive(Default)]
pub struct KeyIndexes(Mutex<BTreeMap<IndexKey, (Arc<KeyIndex>, Instant)>>);

/// The index from S3 keys to the images that wait in one inbox.
#[derive(Default)]
pub struct KeyIndex {
    refreshes: tokio::sync::Mutex<RefreshTimes>,
    images: Mutex<IndexedImages>,
}

#[derive(Default)]
struct RefreshTimes {
    /// When the last successful refresh began.
    at: Option<Instant>,
    /// The earliest time at which a large inbox may be reread in full.
    full_read_at: Option<Instant>,
}

/// The content of a `KeyIndex`.
#[derive(Default)]
pub struct IndexedImages {
    /// The inbox's id, in the form of `ExpectedInbox`.
    pub id: Option<String>,
    pub inbox: InboxStatus,
    /// Whether all indexed images were still waiting at the last refresh.
    pub is_exact: bool,
    /// The inbox's count of dropped images when it was last read from its start.
    dropped: u64,
    /// The highest place that was ever indexed.
    last: InboxSeq,
    by_place: BTreeMap<InboxSeq, (Arc<str>, WaitingImage)>,
    by_key: BTreeSet<(Arc<str>, InboxSeq)>,
    /// Keyed by the hash of sender and key.
    by_sender: BTreeSet<(u128, InboxSeq)>,
    /// Places that their own senders have deleted, the newest first.
    deleted: VecDeque<InboxSeq>,
    bytes: usize,
}

impl KeyIndexes {
    pub fn get(&self, token: Option<String>, bucket: &str) -> Arc<KeyIndex> {
        let mut all = lock(&self.0);
        let owner = (token, bucket.to_owned());
        if all.len() >= INDEXES_MAX && !all.contains_key(&owner) {
            return Arc::default(); // For this request alone.
        }
        let (key_index, used) = all.entry(owner).or_insert_with(|| (Arc::default(), Instant::now()));
        *used = Instant::now();
        key_index.clone()
    }

    /// Frees the indexes that are not in use. May block.
    pub fn sweep(&self) {
        let mut all = lock(&self.0);
        let is_short = all.len() > INDEXES_MAX / 2 || BYTES.load(Ordering::Relaxed) > budgets::s3_index_bytes() / 2;
        let idle = if is_short { IDLE_SHORT } else { IDLE };
        let unused: Vec<_> = all
            .extract_if(.., |_, (key_index, used)| Arc::strong_count(key_index) == 1 && used.elapsed() > idle)
            .collect();
        drop((all, unused));
    }
}

impl KeyIndex {
    pub fn images(&self) -> MutexGuard<'_, IndexedImages> {
        lock(&self.images)
    }

    /// Adds what was accepted before this call. With `wants_exact` it also removes what has left, as far as that is affordable.
    /// Calls that come together share their queries. Returns a view of that very inbox.
    pub async fn refresh(&self, mut view: InboxView, wants_exact: bool) -> Result<InboxView, S3Error> {
        let since = Instant::now();
        let mut refreshes = self.lock_refresh().await?;
        if refreshes.at.is_none_or(|at| at <= since) {
            let at = Instant::now();
            let last = self.images().last;
            self.read_after(&mut view, last).await?;
            refreshes.at = Some(at);
        }
        let (kept, waiting, is_exact) = {
            let images = self.images();
            (images.by_place.len() as u64, images.inbox.images, images.is_exact)
        };
        let started = Instant::now();
        let is_affordable = waiting <= SMALL_IMAGES || refreshes.full_read_at.is_none_or(|at| started >= at);
        if kept > 2 * waiting + WAITING_PAGE as u64 || wants_exact && is_affordable && !is_exact {
            self.read_after(&mut view, InboxSeq(0)).await?;
            refreshes.full_read_at = Some(started + 10 * started.elapsed());
        }
        Ok(InboxView { expected: ExpectedInbox { inbox: self.images().id.clone() }, ..view })
    }

    /// Rereads the whole inbox. Needed when a place has another image than the index knows, which means that the
    /// cluster was restored.
    pub async fn rebuild(&self, mut view: InboxView) -> Result<(), S3Error> {
        let _refresh = self.lock_refresh().await?;
        self.images().id = None;
        self.read_after(&mut view, InboxSeq(0)).await
    }

    async fn lock_refresh(&self) -> Result<tokio::sync::MutexGuard<'_, RefreshTimes>, S3Error> {
        timeout(CLUSTER_TIMEOUT, self.refreshes.lock())
            .await
            .map_err(|_| S3Error::unavailable("the cluster does not answer; try again"))
    }

    async fn read_after(&self, view: &mut InboxView, mut after: InboxSeq) -> Result<(), S3Error> {
        loop {
            view.expected.inbox = None;
            let page = view.page(after, true).await?;
            let mut images = self.images();
            if images.id != view.expected.inbox {
                *images = IndexedImages::default();
                images.id.clone_from(&view.expected.inbox);
                if std::mem::take(&mut after).0 > 0 {
                    continue;
                }
            }
            match images.apply_page(after, page)? {
                Some(last) => after = last,
                None => return Ok(()),
            }
        }
    }
}

impl IndexedImages {
    pub fn at(&self, place: InboxSeq) -> Option<&WaitingImage> {
        self.by_place.get(&place).map(|(_, image)| image)
    }

    /// The image with exactly this proof, if it is still indexed.
    pub fn by_proof(&self, image_proof: ImageProof) -> Option<&WaitingImage> {
        self.at(image_proof.place).filter(|image| ImageProof::from_image(image) == image_proof)
    }

    /// The images with this key, newest first.
    pub fn under<'a>(&'a self, key: &str) -> impl Iterator<Item = &'a WaitingImage> + use<'a> {
        let key: Arc<str> = key.into();
        let places = self.by_key.range((key.clone(), InboxSeq(0))..=(key, InboxSeq(u64::MAX)));
        places.rev().map(|(_, place)| &self.by_place[place].1)
    }

    /// The images with this key that `sender` sent, newest first.
    pub fn sent_by<'a>(&'a self, sender: &str, key: &str) -> impl Iterator<Item = &'a WaitingImage> + use<'a> {
        let hash = session_key(sender, key);
        let places = self.by_sender.range((hash, InboxSeq(0))..=(hash, InboxSeq(u64::MAX)));
        places.rev().map(|(_, place)| &self.by_place[place].1)
    }

    /// The image that a client finds under a key: the newest of its own, or else the newest.
    pub fn shown_to(&self, client: &str, key: &str) -> Option<&WaitingImage> {
        self.sent_by(client, key).next().or_else(|| self.under(key).next())
    }

    /// The first key that is not below this one.
    pub fn first_from(&self, key: &str) -> Option<&str> {
        self.by_key.range((key.into(), InboxSeq(0))..).next().map(|(key, _)| &**key)
    }

    pub fn on_deleted_by_sender(&mut self, place: InboxSeq) {
        self.deleted.truncate(DELETED_MAX - 1);
        self.deleted.push_front(place);
    }

    /// Whether the sender deleted the image at `place` through this index, and has not put it again since.
    pub fn was_deleted(&self, place: InboxSeq) -> bool {
        self.deleted.contains(&place)
    }

    /// Forgets a deletion: the sender has put the image again, and is about to ask for it.
    pub fn forget_deleted(&mut self, place: InboxSeq) {
        self.deleted.retain(|other| *other != place);
    }

    /// Removes an image that has left the inbox.
    pub fn remove(&mut self, place: InboxSeq) {
        let Some((key, image)) = self.by_place.remove(&place) else { return };
        self.by_sender.remove(&(session_key(&image.sender, &key), place));
        self.by_key.remove(&(key, place));
        self.bytes -= bytes_of(&image);
        BYTES.fetch_sub(bytes_of(&image), Ordering::Relaxed);
    }

    /// Takes the page that follows `after`. Returns its last place if more follow.
    fn apply_page(&mut self, after: InboxSeq, mut page: WaitingPage) -> Result<Option<InboxSeq>, S3Error> {
        let more = if page.has_more() { page.images.last().map(|last| last.seq) } else { None };
        page.images.retain(|image| !is_erased(image));
        if after.0 == 0 {
            self.dropped = page.inbox.dropped;
        }
        let covered =
            self.by_place.range(InboxSeq(after.0 + 1)..=more.unwrap_or(InboxSeq(u64::MAX))).map(|(place, _)| *place);
        let received = self
            .by_place
            .keys()
            .copied()
            .take_while(|place| page.inbox.images == 0 || page.inbox.pool.is_none() && *place <= page.inbox.acked);
        let gone = covered.filter(|place| page.images.binary_search_by_key(place, |image| image.seq).is_err());
        let removed: Vec<InboxSeq> = gone.chain(received).collect();
        for place in removed {
            self.remove(place);
        }
        for image in page.images.into_iter().filter(|image| image.seq > self.last).collect::<Vec<_>>() {
            if BYTES.load(Ordering::Relaxed) > budgets::s3_index_bytes() {
                let text = "more images wait than this server can find by their keys: receive them with `helio inbox`, or try again";
                return Err(S3Error::new(StatusCode::SERVICE_UNAVAILABLE, "SlowDown", text));
            }
            let key: Arc<str> = match image.details.path().unwrap_or(&image.name) {
                "" => format!("image-{}", image.seq).into(),
                key => key.into(),
            };
            BYTES.fetch_add(bytes_of(&image), Ordering::Relaxed);
            self.last = image.seq;
            self.bytes += bytes_of(&image);
            self.by_sender.insert((session_key(&image.sender, &key), image.seq));
            self.by_key.insert((key.clone(), image.seq));
            self.by_place.insert(image.seq, (key, image));
        }
        self.is_exact = match page.inbox.pool {
            Some(_) => self.by_place.len() as u64 == page.inbox.images,
            None => self.dropped == page.inbox.dropped,
        };
        self.inbox = page.inbox;
        Ok(more)
    }
}

impl Drop for IndexedImages {
    fn drop(&mut self) {
        BYTES.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// An image's ETag. If the image did not come through S3, the ETag looks like that of a multipart upload, so that no
/// tool takes it for an MD5.
pub fn etag_of(image: &WaitingImage) -> String {
    // Such an ETag ends in `-1`.
    let of_checksum = || format!("{:016x}{:016x}-1", image.fingerprint.checksum, image.fingerprint.length);
    image.details.etag().map_or_else(of_checksum, str::to_owned)
}

fn bytes_of(image: &WaitingImage) -> usize {
    let labels: usize = image.details.labels().map(|(key, value)| key.len() + value.len() + 48).sum();
    IMAGE_BYTES + 3 * image.details.path().unwrap_or(&image.name).len() + labels
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
