//! The inputs and events of a receiver session.

use proto::client::ImageHead;
use proto::ids::{InboxId, InboxSeq};

use crate::connecting::actions::{ConnectionInput, SessionFailure};

/// An input of a receiver session.
#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::large_enum_variant, reason = "nearly all inputs are replies")]
pub enum InboxInput {
    /// Begin: connect to the home and open the inbox.
    Start,
    /// About the connection.
    Connection(ConnectionInput),
    /// The image of `InboxEvent::Finish` or `Damaged` is durable: it may be acknowledged.
    Stored(InboxSeq),
    /// The image of `InboxEvent::Begin` or `Damaged` has been durable since an earlier run: it may be acknowledged, and
    /// none of its bytes are needed.
    AlreadyStored(InboxSeq),
    /// The driver lost bytes of this image before they were durable: deliver it again. Ignored if the image is stored.
    Lost(InboxSeq),
    /// Finds out whether there is more: see `InboxSession::is_caught_up`, which is false until the answer.
    AskCaughtUp,
    /// Opens the inbox again. On a slow network that is the quickest way to learn what is acknowledged: the answers on
    /// the present connection are queued behind images.
    Reopen,
    /// Time passed; due at `wake_at`.
    Tick,
}

/// An event of a receiver session, in addition to the common actions.
///
/// Per image: one `Begin`, `Write`s without gap from offset 0, then `Finish` or `Abort`; or one `Damaged`.
#[derive(Clone, Debug, PartialEq)]
pub enum InboxEvent {
    /// The inbox is open.
    Opened {
        /// The inbox.
        inbox: InboxId,
        /// Committed acknowledgements so far.
        acked_upto: InboxSeq,
    },
    /// A new image begins.
    Begin {
        /// Its id, size, sender and name.
        head: Box<ImageHead>,
    },
    /// Write the body that came with this input.
    Write {
        /// The image's place in the inbox.
        seq: InboxSeq,
        /// Where in the image the body begins.
        offset: u64,
    },
    /// All bytes were written, and their checksum is right. Make them durable, then say `InboxInput::Stored`.
    Finish {
        /// The image's place in the inbox.
        seq: InboxSeq,
    },
    /// Throw away what was written of this image. It begins again later.
    Abort {
        /// The image's place in the inbox.
        seq: InboxSeq,
    },
    /// No node has the bytes of this image any more. Its place counts like that of a finished image: make that durable,
    /// then say `InboxInput::Stored`. If bytes were written, `Abort` came before.
    Damaged {
        /// Its id, size, sender and name.
        head: Box<ImageHead>,
    },
    /// The bytes were not those the sender had. They are thrown away (`Abort` follows) and fetched again.
    Corrupt {
        /// The image's place in the inbox.
        seq: InboxSeq,
        /// What its sender computed.
        expected: u64,
        /// Computed from the bytes.
        found: u64,
    },
    /// Acknowledgements are committed: these images will not come again.
    Acked {
        /// Inclusive.
        upto: InboxSeq,
    },
    /// The session ended.
    Failed(SessionFailure),
}
