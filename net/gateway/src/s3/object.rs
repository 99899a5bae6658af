//! What a client finds under a key when it does not ask for the bytes.

use client::Details;
use proto::ids::Fingerprint;
use proto::inboxes::WaitingImage;
use proto::slips::Slip;
use proto::timelines::Witness;

use super::call::Call;
use super::fault::Fault;
use super::shelf::{Images, Shelf, etag_of};
use crate::shared::viewer::{Viewer, is_erased};

/// What headers say of an image.
pub struct Object {
    /// `None` if it has left, or the client may not read it.
    pub witness: Option<Witness>,
    pub etag: String,
    pub fingerprint: Fingerprint,
    pub accepted_ms: u64,
    pub details: Details,
}

pub struct Found {
    pub object: Object,
    /// Of its inbox, if the client may read that.
    pub viewer: Option<Viewer>,
    pub may_send: bool,
}

/// A sender finds its last upload, even if that was received or it may not read the inbox: tools check what they uploaded.
pub async fn find(call: &Call) -> Result<Found, Fault> {
    let shelf = call.shelf();
    let (viewer, slip) = tokio::join!(shelf.refresh(call.viewer(), false), call.slip());
    let may_send = slip.is_ok();
    let (mut viewer, slip) = match (viewer, slip) {
        (Ok(viewer), Ok(slip)) => (Some(viewer), slip),
        (Ok(viewer), Err(fault)) if fault.is_denied() => (Some(viewer), None),
        (Err(fault), Ok(slip)) if call.may_be_write_only(&fault) => (None, slip),
        (Err(fault), _) | (_, Err(fault)) => return Err(fault),
    };
    let slip = slip.filter(|slip| !shelf.images().was_deleted(slip.place));
    let pick = |images: &Images| match &slip {
        Some(slip) => {
            // An image that it has sent another way since has no slip.
            let is_later = |image: &&WaitingImage| is_after(image, slip) && image.details.etag().is_none();
            images.sent_by(call.sender(), &call.key).next().filter(is_later).or(images.at(slip.place)).cloned()
        }
        None => images.shown_to(call.sender(), &call.key).cloned(),
    };
    let image = match &mut viewer {
        Some(viewer) => waiting(&shelf, viewer, pick).await?,
        None => None,
    };
    let object = image.as_ref().map(Object::of).or(slip.map(Object::of_slip)).ok_or_else(|| call.no_such_key())?;
    Ok(Found { object, viewer, may_send })
}

/// An upload that a route has sent to other inboxes has no place in this one.
fn is_after(image: &WaitingImage, slip: &Slip) -> bool {
    if slip.place.0 == 0 { image.accepted_ms > slip.accepted_ms } else { image.seq > slip.place }
}

/// Picks from the shelf until the image is one that has not left.
async fn waiting(
    shelf: &Shelf,
    viewer: &mut Viewer,
    pick: impl Fn(&Images) -> Option<WaitingImage>,
) -> Result<Option<WaitingImage>, Fault> {
    loop {
        let is_exact = shelf.images().is_exact;
        let image = pick(&shelf.images());
        match image {
            Some(image) if !is_exact && viewer.find(image.seq.0).await?.as_ref().is_none_or(is_erased) => {
                shelf.images().remove(image.seq)
            }
            image => return Ok(image),
        }
    }
}

impl Object {
    pub fn of(image: &WaitingImage) -> Object {
        Object {
            witness: Some(Witness::of(image)),
            etag: etag_of(image),
            fingerprint: image.fingerprint,
            accepted_ms: image.accepted_ms,
            details: image.details.clone(),
        }
    }

    fn of_slip(slip: Slip) -> Object {
        let Slip { etag, fingerprint, accepted_ms, .. } = slip;
        Object { witness: None, etag, fingerprint, accepted_ms, details: Details::default() }
    }

    /// In whole seconds, as `Last-Modified` has it.
    pub fn accepted_ns(&self) -> i64 {
        (self.accepted_ms / 1000).cast_signed().saturating_mul(1_000_000_000)
    }
}

/// A time as the label `mtime` has it.
pub fn seconds_of(ns: i64) -> String {
    let sign = if ns < 0 { "-" } else { "" };
    format!("{sign}{}.{:09}", ns.unsigned_abs() / 1_000_000_000, ns.unsigned_abs() % 1_000_000_000)
}
