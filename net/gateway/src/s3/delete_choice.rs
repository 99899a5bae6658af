//! Decides which of the images under a key a DELETE means. If that is ambiguous, nothing is deleted.
//!
//! The evidence, strongest first: an ETag in the request, the client's download, its own upload, and a list or HEAD that showed
//! it the key's only image.
//!
//! Within 10 minutes of a delete under a key, a further one may be a retry. So it removes nothing, unless the client
//! has since listed, inspected or uploaded that key.

// Without any evidence, even a key's only image stays: it may have come after the one that the client read. A gateway
// forgets its lists and downloads when it restarts, and does not tell other gateways of them. A consumer that sends
// `If-Match` does not depend on them, and may change servers.

use proto::ids::InboxSeq;
use proto::inboxes::WaitingImage;
use proto::timelines::ImageProof;

use super::key_activity::{DeleteOutcome, KeyActivity};
use super::key_index::{IndexedImages, etag_of};

/// What is known about one key of a DELETE.
pub struct DeleteEvidence<'a> {
    pub client: &'a str,
    pub key: &'a str,
    /// The ETags of `If-Match`; empty if any will do.
    pub etags: &'a [&'a str],
    pub images: &'a IndexedImages,
    pub activity: &'a KeyActivity,
    /// What a list or HEAD last showed the client under the key.
    pub shown: Option<ImageProof>,
    pub upload: LastUpload,
}

/// The client's last upload under the key, while the cluster remembers it.
#[derive(Clone, Copy)]
pub enum LastUpload {
    /// The query was skipped, since a download is expected to decide.
    NotAsked,
    None,
    At {
        /// 0 if a route has sent it to other inboxes only.
        // For the 15 minutes of the upload's record, the sender's delete then does not remove an older, unread image
        // with the same key from the inbox of the route's name.
        place: InboxSeq,
        /// The DELETE may come from another device with the same credentials, which mistakes this image for its own.
        is_contested: bool,
    },
}

pub enum DeleteChoice<'a> {
    Downloaded(&'a WaitingImage),
    Unread(&'a WaitingImage),
    /// The image that the DELETE means has left.
    Gone,
    /// No image has the ETag.
    Mismatch,
    Ambiguous,
}

impl<'a> DeleteEvidence<'a> {
    pub fn choose(&self) -> DeleteChoice<'a> {
        if self.images.under(self.key).next().is_none() {
            return DeleteChoice::Gone;
        }
        let named = self.images.under(self.key).filter(|image| self.is_named(image));
        if !self.etags.is_empty() {
            return self.by_download().or_else(|| only(named, DeleteChoice::Unread)).unwrap_or(DeleteChoice::Mismatch);
        }
        let choice = self.by_download().or_else(|| self.by_earlier_request()).or_else(|| self.by_upload());
        choice.or_else(|| only(named, |image| self.by_listing(image))).unwrap_or(DeleteChoice::Gone)
    }

    fn by_listing(&self, only: &'a WaitingImage) -> DeleteChoice<'a> {
        match self.shown {
            Some(shown) if shown == ImageProof::from_image(only) => DeleteChoice::Unread(only),
            Some(_) => DeleteChoice::Gone,
            None => DeleteChoice::Ambiguous,
        }
    }

    fn is_named(&self, image: &WaitingImage) -> bool {
        self.etags.is_empty() || self.etags.contains(&etag_of(image).as_str())
    }

    fn own(&self) -> impl Iterator<Item = &'a WaitingImage> {
        self.images.sent_by(self.client, self.key).filter(|image| self.is_named(image))
    }

    fn by_download(&self) -> Option<DeleteChoice<'a>> {
        let waiting = self.activity.downloaded().filter_map(|image| self.images.by_proof(image));
        only(waiting.filter(|image| self.is_named(image)), |image| {
            // The client's own image would have been shown instead, so it has uploaded since the download, and may mean
            // either.
            let has_uploaded = image.sender != self.client && self.own().next().is_some();
            if has_uploaded { DeleteChoice::Ambiguous } else { DeleteChoice::Downloaded(image) }
        })
    }

    /// The request may be about an image that was downloaded and has left, or repeat a DELETE.
    fn by_earlier_request(&self) -> Option<DeleteChoice<'a>> {
        if self.activity.deletes_due > 0 {
            return Some(if self.activity.was_shown { DeleteChoice::Ambiguous } else { DeleteChoice::Gone });
        }
        let last = self.activity.last_delete()?;
        let has_uploaded = matches!(self.upload, LastUpload::At { place, .. } if place > last.newest || place.0 == 0);
        match last.outcome {
            DeleteOutcome::Refused => Some(DeleteChoice::Ambiguous),
            _ if self.activity.was_shown || has_uploaded => None,
            DeleteOutcome::Chosen(image) => {
                Some(self.images.by_proof(image).map_or(DeleteChoice::Gone, DeleteChoice::Unread))
            }
            DeleteOutcome::Gone => Some(DeleteChoice::Gone),
        }
    }

    fn by_upload(&self) -> Option<DeleteChoice<'a>> {
        match self.upload {
            LastUpload::NotAsked => Some(DeleteChoice::Ambiguous),
            LastUpload::None => only(self.own(), DeleteChoice::Unread),
            LastUpload::At { place, is_contested } => {
                let choose = |image: &'a WaitingImage| {
                    if is_contested || image.seq != place {
                        DeleteChoice::Ambiguous
                    } else {
                        DeleteChoice::Unread(image)
                    }
                };
                only(self.own(), choose).or(Some(DeleteChoice::Gone))
            }
        }
    }
}

/// Chooses the only image. `None` if there is none, and `Ambiguous` if there are several.
fn only<'a>(
    mut images: impl Iterator<Item = &'a WaitingImage>,
    choose: impl FnOnce(&'a WaitingImage) -> DeleteChoice<'a>,
) -> Option<DeleteChoice<'a>> {
    let first = images.next()?;
    Some(if images.next().is_some() { DeleteChoice::Ambiguous } else { choose(first) })
}
