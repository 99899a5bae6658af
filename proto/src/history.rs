//! History: received images stay in their inbox for a while. They can be found, forwarded without their bytes, and
//! erased. See `docs/design/queues.md#history`.

use wire_derive::Wire;

use crate::archives::KnownArchive;
use crate::ids::{ImageId, InboxId, InboxSeq, LogIndex, SessionId};

/// For how long a new cluster retains received images.
pub const DEFAULT_RETAIN_MS: u64 = 86_400_000;
/// Inboxes in one `Histories` on the wire.
pub const HISTORIES_PAGE: usize = 1024;
/// Receivers of a forward. Each record has their names.
pub const FORWARD_RECEIVERS_MAX: usize = 16;
/// Images in one `HistoryAction::EraseAll`.
pub const ORIGINALS_MAX: usize = 256;
/// The content type of an erased image that keeps its place in an ordered inbox. It is delivered as damaged.
pub const ERASED_TYPE: &str = "application/x-heliograph-erased";

/// An inbox's own retention limits. Unlike the default history, what they retain is never evicted for new images.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(table = ids::Retention)]
#[non_exhaustive]
pub struct Retention {
    /// For how long after it was received an image stays, by log time; `None` for no limit.
    pub for_ms: Option<u64>,
    /// Beyond this many bytes, the images that were received first are deleted; `None` for no limit.
    pub bytes: Option<u64>,
}

impl Retention {
    /// Nothing is retained.
    pub const OFF: Retention = Retention::new(Some(0), None);

    /// With these limits.
    pub const fn new(for_ms: Option<u64>, bytes: Option<u64>) -> Retention {
        Retention { for_ms, bytes }
    }

    /// Whether nothing is retained.
    pub fn is_off(&self) -> bool {
        self.for_ms == Some(0) || self.bytes == Some(0)
    }

    /// Refuses a limit of 0 beside one that asks to retain something: 0 removes an inbox's other limits, but here it
    /// deletes all history. A limit that the inbox has `kept` from before asks for nothing.
    pub fn check_consistent(&self, kept: Option<Retention>) -> Result<(), &'static str> {
        let asks = |limit: fn(&Retention) -> Option<u64>| {
            limit(self) > Some(0) && limit(self) != kept.as_ref().and_then(limit)
        };
        if self.is_off() && (asks(|own| own.for_ms) || asks(|own| own.bytes)) {
            return Err(
                "the two limits contradict each other, since 0 retains nothing: leave a limit out to remove it, \
                        or give 0 alone to delete the history",
            );
        }
        Ok(())
    }
}

/// A change that may delete retained images. See `ClientRequest::PreviewHistory`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(table = ids::HistoryLimit)]
pub struct HistoryLimit {
    /// The inbox's new retention; `None` for the cluster's default.
    pub retention: Option<Retention>,
    /// Instead of that: its new `Rules::keep_ms`.
    pub keep_ms: Option<u64>,
}

/// What one inbox retains.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::InboxHistory)]
#[non_exhaustive]
pub struct InboxHistory {
    /// The receiver.
    pub name: String,
    /// Its inbox.
    pub inbox: InboxId,
    /// `None` if it has the cluster's default.
    pub retention: Option<Retention>,
    /// Retained images.
    pub images: u64,
    /// Their bytes.
    pub bytes: u64,
    /// When the first of them was received, in milliseconds since 1970; 0 if there is none.
    pub oldest_ms: u64,
    /// Of the failed images of a pool, those that reviewers have rejected.
    pub rejected: u64,
}

/// What the cluster retains.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::Histories)]
#[non_exhaustive]
pub struct Histories {
    /// For how long inboxes without a retention of their own retain; 0 if they do not.
    pub default_ms: u64,
    /// How many images they may retain together now.
    pub default_images_max: u64,
    /// How much disk space one copy of them may take now.
    pub default_bytes_max: u64,
    /// Retained images of which no node has the bytes any more.
    pub damaged: u64,
    /// The inboxes that the key may read, if they retain images, or have rejected ones or a retention of their own.
    /// Ordered by id.
    pub inboxes: Vec<InboxHistory>,
    /// Only on `ARCHIVES_PAGE`: the archives of the pools that the key may read.
    #[wire(with = sparse)]
    pub archives: Vec<KnownArchive>,
}

/// A change of what is retained. It is a request, and then its record. Each may be repeated without harm.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = ids::HistoryChange)]
pub struct HistoryChange {
    /// The receiver; empty for the whole cluster.
    pub name: String,
    /// Its inbox; 0 for the whole cluster.
    pub inbox: InboxId,
    /// What is to be done.
    #[wire(union)]
    pub body: HistoryAction,
}

impl HistoryChange {
    /// A change of the whole cluster.
    pub fn for_cluster(body: HistoryAction) -> HistoryChange {
        HistoryChange { name: String::new(), inbox: InboxId(0), body }
    }

    /// The images that it names for erasing, in its inbox or in the cluster.
    pub fn erased(&self) -> Vec<OriginalImage> {
        match self.body {
            HistoryAction::Erase { record, original } => vec![OriginalImage { record, image: original }],
            HistoryAction::EraseAll { ref originals, .. } => originals.clone(),
            _ => Vec::new(),
        }
    }
}

/// See `HistoryChange`. One that deletes takes a bounded number of images, and says whether it is unfinished.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(union = ids::HistoryAction, of = ids::HistoryChange)]
pub enum HistoryAction {
    /// Sets the retention of an inbox.
    Retain {
        /// `None` for the cluster's default.
        retention: Option<Retention>,
    },
    /// Sets the cluster's default.
    RetainByDefault {
        /// See `Histories::default_ms`.
        for_ms: u64,
    },
    /// Deletes images that wait in an ordered inbox, and does not retain them.
    DeleteWaiting {
        /// The last place.
        upto: InboxSeq,
    },
    /// Deletes images that an inbox retains.
    DeleteRetained {
        /// The last place.
        upto: InboxSeq,
    },
    /// Removes an image from an inbox. For the whole cluster: removes its bytes, and every image that shares them.
    Erase {
        /// Its record.
        record: LogIndex,
        /// The id under which its bytes are stored.
        original: ImageId,
    },
    /// For the whole cluster: deletes retained images that are over a limit, and goes on erasing.
    Trim {
        /// Bytes of the default history to evict in addition.
        bytes: u64,
    },
    /// As `Erase`, with the text of an erasure order. For the cluster it takes several images, and the answer counts
    /// those, not places. For an inbox it takes one, by its own record.
    EraseAll {
        /// At most `ORIGINALS_MAX`.
        originals: Vec<OriginalImage>,
        /// Their results and outputs go first, and whatever was made of those.
        #[wire(name = derived)]
        takes_derived: bool,
        /// The request as the audit trail shows it; at most `audit::DETAIL_BYTES_MAX`.
        order: String,
    },
    /// Takes back the decision with which a reviewer finished an image of a pool. The image leaves the pool's history
    /// and waits again, and its result is withdrawn; or nothing changes.
    Undo {
        /// Where the pool retains the image.
        place: InboxSeq,
        /// Who has decided.
        reviewer: String,
        /// What the decision has sent on, if anything.
        result: Option<ImageId>,
        /// See `ImageProof::digest`; 0 for none.
        #[wire(name = witness)]
        proof: u64,
    },
    /// For the whole cluster: enters an erasure in an archive into the audit trail, and changes nothing else.
    NoteErasure {
        /// As in `EraseAll`. Notes with the same text are one audit event.
        order: String,
        /// All that the order has erased so far, so that a repetition adds nothing.
        images: u64,
    },
    /// Notes that a pool's images go to this archive.
    NoteArchive {
        /// See `KnownArchive`.
        address: String,
        id: u64,
    },
    /// For the whole cluster: the archives at this address are gone.
    ForgetArchive {
        /// See `KnownArchive`.
        address: String,
    },
}

/// An image that has bytes of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(table = ids::Original)]
pub struct OriginalImage {
    /// Its record.
    pub record: LogIndex,
    /// Its id.
    pub image: ImageId,
}

/// Asks that images of an inbox be sent to receivers again, in the order of their places.
///
/// The session forwards each place at most once, and only ascending ones. So the request may be repeated, also by
/// another process.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = ids::Forwarding)]
pub struct ForwardRequest {
    /// Who sends.
    pub sender: String,
    /// The secret of its session. An unknown one opens the session, and forwards nothing yet.
    pub key: u128,
    /// The receiver that has the images.
    pub name: String,
    /// Its inbox.
    pub inbox: InboxId,
    /// Ascending; at most `PLACES_MAX`.
    pub places: Vec<InboxSeq>,
    /// Who gets them.
    pub receivers: Vec<String>,
    /// See `ForwardRecord::is_send_only`. The client's node sets it.
    #[wire(name = guest)]
    pub is_send_only: bool,
}

/// How far a session has forwarded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::Forwarded)]
#[non_exhaustive]
pub struct Forwarded {
    /// A forward's id is this session, and the place of its source as the sequence.
    pub session: SessionId,
    /// The last place that it has forwarded; 0 if none.
    pub upto: InboxSeq,
    /// Later places of the request whose images are gone or damaged. It goes on only without them.
    pub missing: Vec<InboxSeq>,
    /// The record of the forward at `upto`.
    pub record: LogIndex,
    /// How many it has forwarded in all.
    pub images: u64,
}

/// The log record of one *forward*: a new image, with its own id and receivers, that shares the bytes of a stored one.
/// A replay makes a forward of each image that it selects. The record is validated when it is applied, and ignored if
/// that fails.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = record::Forward)]
pub struct ForwardRecord {
    /// See `Forwarded::session`.
    pub session: SessionId,
    /// Where the image waits, or is retained.
    pub source: (InboxId, InboxSeq),
    /// The session must have forwarded this place before; 0 for none.
    pub previous: InboxSeq,
    /// Who gets it.
    pub receivers: Vec<String>,
    /// The sender has only the right to send to those names. If a route has taken one, it must lead all the sender's
    /// images into that inbox.
    #[wire(name = guest)]
    pub is_send_only: bool,
    /// The hash of the image's key for each receiver, if one of them is an ordered pool. The leader reads them from the
    /// image's description, which applying a record must not depend on.
    #[wire(with = sparse)]
    pub order_keys: Vec<u64>,
}
