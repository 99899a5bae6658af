//! Finds the end of the inbox: no image that any node accepted before the request has a later place.
//!
//! ```text
//! Unasked --want--> Due --ask--> Asked --answer--> Known --stored and acknowledged up to there--> Reached
//!                    ^             |                                                                 |
//!                    +-------------+ the connection broke, or the home has no leader                 |
//!                    +-----------------------------want----------------------------------------------+
//! ```
//! What was reached stays so until the next request, even if an acknowledgement got lost and images come again.

use proto::client::ClientRequest;
use proto::ids::{InboxSeq, RequestId};
use proto::time::Timestamp;

use crate::limits::END_RETRY;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EndPhase {
    Unasked,
    Due { at: Timestamp },
    Asked,
    Known(InboxSeq),
    Reached,
}

/// Asks for the last place of an inbox, and tracks whether the receiver has reached it.
#[derive(Debug)]
pub(crate) struct EndQuery {
    phase: EndPhase,
    /// The id of the last request.
    request: u64,
}

impl EndQuery {
    pub(crate) fn new() -> EndQuery {
        EndQuery { phase: EndPhase::Unasked, request: 0 }
    }

    /// Asks for the end, unless that is already under way.
    pub(crate) fn want(&mut self) {
        if matches!(self.phase, EndPhase::Unasked | EndPhase::Reached) {
            self.phase = EndPhase::Due { at: Timestamp::ZERO };
        }
    }

    /// Images up to `done` are stored and acknowledged.
    pub(crate) fn on_done(&mut self, done: InboxSeq) {
        if matches!(self.phase, EndPhase::Known(last) if last <= done) {
            self.phase = EndPhase::Reached;
        }
    }

    /// Whether everything up to the end was stored and acknowledged.
    pub(crate) fn is_reached(&self) -> bool {
        self.phase == EndPhase::Reached
    }

    /// When the home is to be asked, if at all.
    pub(crate) fn wake_at(&self) -> Option<Timestamp> {
        match self.phase {
            EndPhase::Due { at } => Some(at),
            _ => None,
        }
    }

    /// The request, if it is due. The inbox is open.
    pub(crate) fn ask(&mut self, now: Timestamp) -> Option<ClientRequest> {
        self.wake_at().filter(|at| now >= *at)?;
        self.phase = EndPhase::Asked;
        self.request += 1;
        Some(ClientRequest::InboxEnd { request: RequestId(self.request) })
    }

    pub(crate) fn on_answer(&mut self, request: RequestId, last: InboxSeq) {
        if self.is_asked(request) {
            self.phase = EndPhase::Known(last);
        }
    }

    /// The home cannot answer now: asks again later. False if `request` is not the open request.
    pub(crate) fn on_refused(&mut self, now: Timestamp, request: RequestId) -> bool {
        let is_mine = self.is_asked(request);
        if is_mine {
            self.phase = EndPhase::Due { at: now + END_RETRY };
        }
        is_mine
    }

    /// The connection is gone, and the request with it.
    pub(crate) fn on_down(&mut self) {
        if self.phase == EndPhase::Asked {
            self.phase = EndPhase::Due { at: Timestamp::ZERO };
        }
    }

    fn is_asked(&self, request: RequestId) -> bool {
        self.phase == EndPhase::Asked && request.0 == self.request
    }
}
