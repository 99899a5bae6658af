//! The result of applying a record, from which a node derives its replies and frees bytes.

use std::sync::Arc;

use proto::ids::{Holder, ImageId, InboxId, InboxSeq, LogIndex, NodeId, Sequence, SessionId};
use proto::inboxes::InboxDropped;
use proto::pools::InboxChanged;
use proto::refusal::Refusal;

use crate::io::replies::Rejection;

/// What applying a record did.
#[derive(Debug, PartialEq)]
pub enum ApplyOutcome {
    /// The cluster has its identity and members.
    Formed,
    /// The client's inbox, new or not.
    Registered(InboxId),
    /// The session exists. Also its first image that is not decided, and of a track the last one that was accepted.
    SessionOpened(SessionId, Sequence, Sequence),
    /// The image is accepted, for these receivers.
    Ready(Vec<InboxId>),
    /// As `Ready`, for a result. Its input is finished, and freed if no other inbox needs it.
    Result(Vec<InboxId>, Vec<Freed>),
    /// What a change of an inbox or a route did or why it could not, and the records that nobody waits for any more.
    Inbox(Result<InboxChanged, Rejection>, Vec<Freed>),
    /// What a change of history did, the inboxes that have lost waiting images, and the bytes that nobody needs any
    /// more.
    History(InboxChanged, Vec<InboxId>, Vec<Freed>),
    /// A `Ready` record that does not count: it came out of turn, or what it says is not true any more.
    Ignored,
    /// What was acknowledged, clamped, and the records whose last receiver acknowledged.
    Acked(Vec<(InboxId, InboxSeq)>, Vec<Freed>),
    /// An image is refused for good, unless it was decided before.
    Refused,
    /// What was deleted from an inbox, and the records that nobody waits for any more; `None` if there is no such
    /// inbox.
    Dropped(Option<InboxDropped>, Vec<Freed>),
    /// The records from which a holder was removed, and the inbox of the sender that is told about a damaged image, if
    /// there is one.
    Lost(Vec<Freed>, Option<InboxId>),
    /// The ring has changed.
    RingChanged,
    /// A node is no member any more.
    Removed(NodeId),
    /// Links, settings, seats or the enabled version have changed.
    Changed,
    /// The images that the core gets, and others that are not getting them any more.
    Copying(Vec<LogIndex>, Vec<Freed>),
    /// The copies that their former holders may free.
    Copied(Vec<Freed>),
    /// Why a step of signing in has changed nothing.
    Denied(Refusal, &'static str),
    /// Sessions ended, or nothing changed.
    Nothing,
}

impl ApplyOutcome {
    /// The inboxes that have got an image, if the record has accepted one.
    pub fn accepted(&self) -> Option<&[InboxId]> {
        match self {
            ApplyOutcome::Ready(inboxes) | ApplyOutcome::Result(inboxes, _) => Some(inboxes),
            _ => None,
        }
    }

    /// The bytes that are not needed any more.
    pub fn freed(&self) -> &[Freed] {
        match self {
            ApplyOutcome::Acked(_, freed)
            | ApplyOutcome::Result(_, freed)
            | ApplyOutcome::Inbox(_, freed)
            | ApplyOutcome::History(_, _, freed)
            | ApplyOutcome::Lost(freed, _)
            | ApplyOutcome::Dropped(_, freed)
            | ApplyOutcome::Copying(_, freed)
            | ApplyOutcome::Copied(freed) => freed,
            _ => &[],
        }
    }
}

/// An image whose bytes may be freed, or for which no receiver waits any more.
#[derive(Debug, PartialEq, Clone)]
pub struct Freed {
    /// The image's id.
    pub image: ImageId,
    /// The record that accepted the image.
    pub index: LogIndex,
    /// The holders that may free the bytes. Empty if the bytes are still needed, and only the wait for receivers is
    /// over.
    pub holders: Arc<[Holder]>,
}
