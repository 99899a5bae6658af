//! Which image a DELETE means. In doubt it means none.
//!
//! The evidence, strongest first: an ETag in the request, the client's download, its own upload, and a list or HEAD that showed
//! it the key's only image.

use proto::ids::InboxSeq;
use proto::inboxes::WaitingImage;
use proto::timelines::Witness;

use super::history::{History, Outcome};
use super::shelf::{Images, etag_of};

/// What is known about one key of a DELETE.
pub struct Evidence<'a> {
    pub client: &'a str,
    pub key: &'a str,
    /// The ETags of `If-Match`; empty if any will do.
    pub etags: &'a [&'a str],
    pub images: &'a Images,
    pub history: &'a History,
    /// What a list or HEAD last showed the client under the key.
    pub shown: Option<Witness>,
    pub upload: Upload,
}

/// The client's last upload under the key, while the cluster remembers it.
#[derive(Clone, Copy)]
pub enum Upload {
    /// The query was saved, since a download is expected to decide.
    NotAsked,
    None,
    At {
        /// 0 if a route has sent it to other inboxes only.
        place: InboxSeq,
        /// The DELETE may be that of another device with the same credentials, which takes this image for its own.
        is_contested: bool,
    },
}

pub enum Choice<'a> {
    Downloaded(&'a WaitingImage),
    Unread(&'a WaitingImage),
    /// The image that it means has left.
    Gone,
    /// No image has the ETag.
    Mismatch,
    Doubt,
}

impl<'a> Evidence<'a> {
    pub fn choose(&self) -> Choice<'a> {
        if self.images.under(self.key).next().is_none() {
            return Choice::Gone;
        }
        let named = self.images.under(self.key).filter(|image| self.is_named(image));
        if !self.etags.is_empty() {
            return self.by_download().or_else(|| only(named, Choice::Unread)).unwrap_or(Choice::Mismatch);
        }
        let choice = self.by_download().or_else(|| self.by_earlier_request()).or_else(|| self.by_upload());
        choice.or_else(|| only(named, |image| self.by_look(image))).unwrap_or(Choice::Gone)
    }

    fn by_look(&self, only: &'a WaitingImage) -> Choice<'a> {
        match self.shown {
            Some(shown) if shown == Witness::of(only) => Choice::Unread(only),
            Some(_) => Choice::Gone,
            None => Choice::Doubt,
        }
    }

    fn is_named(&self, image: &WaitingImage) -> bool {
        self.etags.is_empty() || self.etags.contains(&etag_of(image).as_str())
    }

    fn own(&self) -> impl Iterator<Item = &'a WaitingImage> {
        self.images.sent_by(self.client, self.key).filter(|image| self.is_named(image))
    }

    fn by_download(&self) -> Option<Choice<'a>> {
        let waiting = self.history.downloaded().filter_map(|image| self.images.witnessed(image));
        only(waiting.filter(|image| self.is_named(image)), |image| {
            // Its own image would have been shown instead, so it has uploaded since, and may mean either.
            let has_uploaded = image.sender != self.client && self.own().next().is_some();
            if has_uploaded { Choice::Doubt } else { Choice::Downloaded(image) }
        })
    }

    /// The request may be about an image that was downloaded and has left, or repeat a DELETE.
    fn by_earlier_request(&self) -> Option<Choice<'a>> {
        if self.history.deletes_due > 0 {
            return Some(if self.history.has_looked { Choice::Doubt } else { Choice::Gone });
        }
        let last = self.history.last_delete()?;
        let has_uploaded = matches!(self.upload, Upload::At { place, .. } if place > last.newest || place.0 == 0);
        match last.outcome {
            Outcome::Refused => Some(Choice::Doubt),
            _ if self.history.has_looked || has_uploaded => None,
            Outcome::Chosen(image) => Some(self.images.witnessed(image).map_or(Choice::Gone, Choice::Unread)),
            Outcome::Gone => Some(Choice::Gone),
        }
    }

    fn by_upload(&self) -> Option<Choice<'a>> {
        match self.upload {
            Upload::NotAsked => Some(Choice::Doubt),
            Upload::None => only(self.own(), Choice::Unread),
            Upload::At { place, is_contested } => {
                let choose = |image: &'a WaitingImage| {
                    if is_contested || image.seq != place { Choice::Doubt } else { Choice::Unread(image) }
                };
                only(self.own(), choose).or(Some(Choice::Gone))
            }
        }
    }
}

/// `None` if there is no image, and doubt if there are several.
fn only<'a>(
    mut images: impl Iterator<Item = &'a WaitingImage>,
    choose: impl FnOnce(&'a WaitingImage) -> Choice<'a>,
) -> Option<Choice<'a>> {
    let first = images.next()?;
    Some(if images.next().is_some() { Choice::Doubt } else { choose(first) })
}
