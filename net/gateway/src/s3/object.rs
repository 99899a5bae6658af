//! Looks up the metadata of the object under a key, for HeadObject and CopyObject.

// A sender sees the length and ETag of its last upload for as long as the dedup record is kept, which is 15 minutes.
// That time shrinks above about 1,100 uploads a second, since the cluster keeps a million records. An upload under a
// key that was used before takes up to three of them, because the image before it is remembered, too.

use heliograph::Details;
use proto::dedup::DedupRecord;
use proto::ids::Fingerprint;
use proto::inboxes::WaitingImage;
use proto::time::WallTime;
use proto::timelines::ImageProof;

use super::error::S3Error;
use super::key_index::{IndexedImages, KeyIndex, etag_of};
use super::request::S3Request;
use crate::shared::inbox_view::{InboxView, is_erased};

/// What headers say of an image.
pub struct ObjectInfo {
    /// `None` if the image has left, or the client may not read it.
    pub image_proof: Option<ImageProof>,
    pub etag: String,
    pub fingerprint: Fingerprint,
    pub accepted_at: WallTime,
    pub details: Details,
}

pub struct ObjectLookup {
    pub object: ObjectInfo,
    /// A view of the bucket's inbox, if the client may read that.
    pub view: Option<InboxView>,
    pub may_send: bool,
}

/// Finds the object. A sender finds its last upload even if that was received, or it may not read the inbox: tools
/// check what they uploaded.
pub async fn find(request: &S3Request) -> Result<ObjectLookup, S3Error> {
    let key_index = request.key_index();
    let (view, dedup_record) = tokio::join!(key_index.refresh(request.view(), false), request.dedup_record());
    let may_send = dedup_record.is_ok();
    let (mut view, dedup_record) = match (view, dedup_record) {
        (Ok(view), Ok(dedup_record)) => (Some(view), dedup_record),
        (Ok(view), Err(error)) if error.is_denied() => (Some(view), None),
        (Err(error), Ok(dedup_record)) if request.may_be_write_only(&error) => (None, dedup_record),
        (Err(error), _) | (_, Err(error)) => return Err(error),
    };
    let dedup_record = dedup_record.filter(|dedup_record| !key_index.images().was_deleted(dedup_record.place));
    let pick = |images: &IndexedImages| match &dedup_record {
        Some(dedup_record) => {
            // An image that the client has since sent through another API has no dedup record.
            let is_later = |image: &&WaitingImage| is_after(image, dedup_record) && image.details.etag().is_none();
            images
                .sent_by(request.sender(), &request.key)
                .next()
                .filter(is_later)
                .or(images.at(dedup_record.place))
                .cloned()
        }
        None => images.shown_to(request.sender(), &request.key).cloned(),
    };
    let image = match &mut view {
        Some(view) => waiting(&key_index, view, pick).await?,
        None => None,
    };
    let object = image
        .as_ref()
        .map(ObjectInfo::from_image)
        .or(dedup_record.map(ObjectInfo::from_dedup_record))
        .ok_or_else(|| request.no_such_key())?;
    Ok(ObjectLookup { object, view, may_send })
}

/// Whether `image` is later than the recorded upload. That has no place in this inbox if a route sent it elsewhere.
fn is_after(image: &WaitingImage, dedup_record: &DedupRecord) -> bool {
    if dedup_record.place.0 == 0 {
        image.accepted_ms > dedup_record.accepted_ms
    } else {
        image.seq > dedup_record.place
    }
}

/// Picks from the key index until the image is one that has not left.
async fn waiting(
    key_index: &KeyIndex,
    view: &mut InboxView,
    pick: impl Fn(&IndexedImages) -> Option<WaitingImage>,
) -> Result<Option<WaitingImage>, S3Error> {
    loop {
        let is_exact = key_index.images().is_exact;
        let image = pick(&key_index.images());
        match image {
            Some(image) if !is_exact && view.find(image.seq.0).await?.as_ref().is_none_or(is_erased) => {
                key_index.images().remove(image.seq)
            }
            image => return Ok(image),
        }
    }
}

impl ObjectInfo {
    pub fn from_image(image: &WaitingImage) -> ObjectInfo {
        ObjectInfo {
            image_proof: Some(ImageProof::from_image(image)),
            etag: etag_of(image),
            fingerprint: image.fingerprint,
            accepted_at: WallTime::from_millis(image.accepted_ms),
            details: image.details.clone(),
        }
    }

    fn from_dedup_record(dedup_record: DedupRecord) -> ObjectInfo {
        let DedupRecord { etag, fingerprint, accepted_ms, .. } = dedup_record;
        let accepted_at = WallTime::from_millis(accepted_ms);
        ObjectInfo { image_proof: None, etag, fingerprint, accepted_at, details: Details::default() }
    }

    /// The time of acceptance, rounded down to whole seconds as in `Last-Modified`.
    pub fn accepted_ns(&self) -> i64 {
        (self.accepted_at.as_millis() / 1000).cast_signed().saturating_mul(1_000_000_000)
    }
}

/// A time as the label `mtime` has it.
pub fn format_mtime(ns: i64) -> String {
    let sign = if ns < 0 { "-" } else { "" };
    format!("{sign}{}.{:09}", ns.unsigned_abs() / 1_000_000_000, ns.unsigned_abs() % 1_000_000_000)
}
