//! One image of a sender session, from its first `Begin` to its outcome.
//!
//! ```text
//!   (new) --Begin, bytes follow at once--> Sending <------+
//!                                           |  ^          | BeginReply: from `resume_from`
//!  connection lost: AwaitingConnection <----------------+  |          |
//!          |   transient refusal: BackingOff <----+          |
//!          |                         | time is up         |
//!          +- connected, Begin ------+----------------> Asking
//! ```

// Any client begins an image again if a node that stores it fails.

use proto::description::Description;
use proto::ids::ImageId;
use proto::limits::CHUNK_BYTES_MAX;
use proto::time::Timestamp;

use crate::connecting::actions::AddressError;
use crate::sending::events::{ImageJob, KeyedId, PoolInput};

const CHUNK: u64 = CHUNK_BYTES_MAX as u64;

/// What an image waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SendStage {
    /// The connection was lost. The image begins again on the next one.
    AwaitingConnection,
    /// The image begins again after a pause.
    BackingOff {
        /// The end of the pause.
        until: Timestamp,
    },
    /// For the answer to a repeated `Begin`, which says where to go on.
    Asking,
    /// For credit while bytes are left, then for the outcome.
    Sending,
}

impl SendStage {
    fn may_become(self, next: SendStage) -> bool {
        use SendStage::{Asking, AwaitingConnection, BackingOff, Sending};
        matches!(
            (self, next),
            (AwaitingConnection, Asking)
                | (BackingOff { .. }, Asking | AwaitingConnection)
                | (Asking, Asking | Sending | BackingOff { .. } | AwaitingConnection)
                | (Sending, Asking | BackingOff { .. } | AwaitingConnection)
        )
    }
}

#[derive(Debug)]
pub(crate) struct InFlight {
    pub(crate) job: ImageJob,
    pub(crate) description: Description,
    pub(crate) image: ImageId,
    pub(crate) keyed: Option<KeyedId>,
    pub(crate) input: Option<PoolInput>,
    /// An earlier attempt under this id was accepted or refused, so the cluster answers without the image's bytes.
    pub(crate) has_prior_outcome: bool,
    stage: SendStage,
    /// `sent_end <= length`; end of the bytes sent on this connection.
    sent_end: u64,
    /// `durable_end <= length`; as the node last reported.
    durable_end: u64,
    /// The highest `durable_end` so far.
    durable_best: u64,
    /// When its last chunk was sent, or else its first `Begin`.
    pub(crate) sent_at: Timestamp,
    pub(crate) last_activity: Timestamp,
    pub(crate) progressed_at: Timestamp,
    /// Transient refusals in a row.
    pub(crate) refusals: u32,
    pub(crate) last_error: Option<AddressError>,
}

/// What an answer or a report changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProgressChange {
    Nothing,
    Durable(u64),
    /// The reported position is past the end of the image.
    Impossible,
}

impl InFlight {
    /// An image whose first `Begin` is sent now, followed by its bytes.
    pub(crate) fn new(job: ImageJob, description: Description, image: ImageId, now: Timestamp) -> InFlight {
        InFlight {
            job,
            description,
            image,
            keyed: None,
            input: None,
            has_prior_outcome: false,
            stage: SendStage::Sending,
            sent_end: 0,
            durable_end: 0,
            durable_best: 0,
            sent_at: now,
            last_activity: now,
            progressed_at: now,
            refusals: 0,
            last_error: None,
        }
    }

    pub(crate) fn length(&self) -> u64 {
        self.job.fingerprint.length
    }

    /// Whether the image is a worker's unchanged input, whose bytes the cluster has already.
    pub(crate) fn reuses_input(&self) -> bool {
        self.input.as_ref().is_some_and(|input| input.is_passed)
    }

    /// Whether it keeps its order by naming the image before it.
    pub(crate) fn is_chained(&self) -> bool {
        self.keyed.is_some_and(|keyed| !keyed.is_recall)
    }

    pub(crate) fn stage(&self) -> SendStage {
        self.stage
    }

    /// The next piece to send: offset and length.
    pub(crate) fn next_chunk(&self) -> Option<(u64, u64)> {
        if self.stage != SendStage::Sending || self.sent_end == self.length() || self.reuses_input() {
            return None;
        }
        Some((self.sent_end, (self.length() - self.sent_end).min(CHUNK)))
    }

    pub(crate) fn on_chunk_sent(&mut self, now: Timestamp) {
        let (offset, length) = self.next_chunk().expect("the caller sent what next_chunk gave");
        self.sent_end = offset + length;
        self.sent_at = now;
        self.last_activity = now;
    }

    pub(crate) fn become_stage(&mut self, next: SendStage, now: Timestamp) {
        assert!(self.stage.may_become(next), "{:?} becomes {next:?}", self.stage);
        self.stage = next;
        self.last_activity = now;
    }

    pub(crate) fn on_begin_answer(&mut self, now: Timestamp, resume_from: u64) -> ProgressChange {
        if resume_from > self.length() {
            return ProgressChange::Impossible;
        }
        // Chunks begin at multiples of their size, so a partly durable chunk is sent again.
        let resume_from = if resume_from == self.length() { resume_from } else { resume_from - resume_from % CHUNK };
        match self.stage {
            // It answers a `Begin` from before the last refusal or lost connection.
            SendStage::AwaitingConnection | SendStage::BackingOff { .. } => return ProgressChange::Nothing,
            SendStage::Asking => {
                self.become_stage(SendStage::Sending, now);
                self.sent_end = resume_from;
            }
            SendStage::Sending => self.sent_end = resume_from,
        }
        self.on_durable(now, resume_from)
    }

    pub(crate) fn on_progress(&mut self, now: Timestamp, durable_end: u64) -> ProgressChange {
        if durable_end > self.length() {
            return ProgressChange::Impossible;
        }
        if self.stage == SendStage::Sending && durable_end > self.sent_end {
            self.sent_end = if durable_end == self.length() { durable_end } else { durable_end - durable_end % CHUNK };
        }
        self.on_durable(now, durable_end)
    }

    fn on_durable(&mut self, now: Timestamp, durable_end: u64) -> ProgressChange {
        self.last_activity = now;
        if durable_end > self.durable_best {
            self.durable_best = durable_end;
            self.progressed_at = now;
            self.refusals = 0;
        }
        if durable_end == self.durable_end {
            return ProgressChange::Nothing;
        }
        self.durable_end = durable_end;
        assert!(self.durable_end <= self.durable_best && self.durable_best <= self.length());
        ProgressChange::Durable(durable_end)
    }

    /// Whether bytes from `offset` on were sent and are under way, as far as this image knows.
    pub(crate) fn has_sent(&self, offset: u64) -> bool {
        self.stage == SendStage::Sending && offset < self.sent_end
    }

    /// Whether this image has bytes left and waits for its turn to send them.
    pub(crate) fn waits_for_credit(&self) -> bool {
        self.next_chunk().is_some()
    }
}
