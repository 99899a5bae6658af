//! What the state knows about single images, for tools.

use std::sync::Arc;

use proto::description::Description;
use proto::error::Refusal;
use proto::ids::{Fingerprint, ImageId, InboxId, InboxSeq, LogIndex};

pub use super::tables::StoredImage;
use super::{ReadyState, State};

/// What is left of an image's records in the state.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Remembered {
    /// The sender; known while its session is open or the image has a row.
    pub sender: Option<Arc<str>>,
    /// Its sender said that it is finished.
    pub is_finished: bool,
    /// Length and checksum, unless nothing but `is_finished` is known.
    pub fingerprint: Option<Fingerprint>,
    /// Known while it has a row, if it is in memory.
    pub description: Option<Description>,
    /// Its own row, and that of a notice of its damage.
    pub rows: Vec<StoredImage>,
    /// The record that accepted it, or refused it with this reason. Known until the sender says that the image is finished.
    pub decided: Option<(LogIndex, Option<Refusal>)>,
}

impl State {
    /// What is known of this image. Looks at all rows.
    pub fn remembered(&self, image: ImageId) -> Remembered {
        let session = self.sessions.get(image.session);
        let mut found = Remembered {
            sender: session.as_ref().map(|session| session.sender.clone()),
            is_finished: session.is_some_and(|session| image.sequence < session.low_water),
            ..Remembered::default()
        };
        for (index, ready) in self.readies.from(LogIndex(0)).filter(|(_, ready)| ready.image == image) {
            found.fingerprint = Some(ready.fingerprint);
            found.description = self.descriptions.get(ready.described);
            found.sender.get_or_insert_with(|| ready.sender.clone());
            found.rows.push(self.with_places(index, &ready));
        }
        if let Some(known) = self.sessions.decision(image) {
            found.fingerprint = Some(known.fingerprint);
            found.decided = Some((known.index, known.refusal));
        }
        found
    }

    /// The row of a record.
    pub fn stored_image(&self, index: LogIndex) -> Option<StoredImage> {
        Some(self.with_places(index, &self.readies.get(index)?))
    }

    /// All rows, ascending.
    pub fn stored_images(&self) -> impl Iterator<Item = StoredImage> {
        self.readies.from(LogIndex(0)).map(|(index, ready)| self.with_places(index, &ready))
    }

    /// The rows that have the bytes of this record.
    pub fn stored_forwards(&self, owner: LogIndex) -> impl Iterator<Item = StoredImage> {
        self.readies.forwards_of(owner).filter_map(|forward| self.stored_image(forward))
    }

    /// The receiver that an inbox belongs to.
    pub fn name_of(&self, inbox: InboxId) -> Option<&str> {
        self.inboxes.get(&inbox).map(|inbox| &*inbox.name)
    }

    /// The place of a record in an inbox, if it is not acknowledged.
    pub fn place_of(&self, inbox: InboxId, index: LogIndex) -> Option<InboxSeq> {
        self.find_place(inbox, index).filter(|place| self.is_waiting(inbox, *place))
    }

    fn with_places(&self, index: LogIndex, ready: &ReadyState) -> StoredImage {
        let mut stored = StoredImage::new(index, ready, self.descriptions.get(ready.described));
        stored.is_erased = self.is_erased(index);
        // The history of an unregistered inbox is being deleted.
        let inboxes = ready.receivers.as_slice().iter().filter(|inbox| self.inboxes.contains_key(inbox));
        let places = inboxes.filter_map(|&inbox| Some((inbox, self.find_place(inbox, index)?)));
        (stored.waiting, stored.retained) = places.partition(|&(inbox, place)| self.is_waiting(inbox, place));
        stored
    }
}
