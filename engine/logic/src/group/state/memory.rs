//! What the state knows about one image, for tools.

use std::sync::Arc;

use proto::description::Description;
use proto::error::Refusal;
use proto::ids::{Fingerprint, Holder, ImageId, InboxId, InboxSeq, LogIndex};

use super::State;

/// What is left of an image's records in the state.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Remembered {
    /// The sender; known while its session is open or a receiver waits for the image.
    pub sender: Option<Arc<str>>,
    /// Its sender said that it is finished.
    pub is_finished: bool,
    /// Length and checksum, unless nothing but `is_finished` is known.
    pub fingerprint: Option<Fingerprint>,
    /// Known while a receiver waits for it, if it is in memory.
    pub description: Option<Description>,
    /// Its records with receivers that have not acknowledged, ascending.
    pub waiting: Vec<Waiting>,
    /// The record that accepted it, or refused it with this reason. Known until the sender says that the image is finished.
    pub decided: Option<(LogIndex, Option<Refusal>)>,
}

/// A record of the image for which somebody waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiting {
    /// The record.
    pub index: LogIndex,
    /// The one with its description.
    pub described: LogIndex,
    /// Who has the bytes; nobody, if the image is damaged.
    pub holders: Vec<Holder>,
    /// Who waits, and at which place of the inbox.
    pub receivers: Vec<(InboxId, InboxSeq)>,
}

impl Remembered {
    /// Whether anything was ever recorded of the image.
    pub fn is_known(&self) -> bool {
        self.is_finished || !self.waiting.is_empty() || self.decided.is_some()
    }
}

impl State {
    /// What is known of this image. Looks at all undelivered images.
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
            let inboxes = ready.receivers.as_slice().iter();
            let receivers = inboxes.filter_map(|&inbox| Some((inbox, self.place_of(inbox, index)?))).collect();
            found.waiting.push(Waiting {
                index,
                described: ready.described,
                holders: self.readies.at(ready.owner).holders.whole.clone(),
                receivers,
            });
        }
        if let Some(known) = self.sessions.decision(image) {
            found.fingerprint = Some(known.fingerprint);
            found.decided = Some((known.index, known.refusal));
        }
        found
    }

    /// The receiver that an inbox belongs to.
    pub fn name_of(&self, inbox: InboxId) -> Option<&str> {
        self.inboxes.get(&inbox).map(|inbox| &*inbox.name)
    }

    /// The place of a record in an inbox, if it is not acknowledged.
    pub fn place_of(&self, inbox: InboxId, index: LogIndex) -> Option<InboxSeq> {
        self.find_place(inbox, index).filter(|place| self.is_waiting(inbox, *place))
    }
}
