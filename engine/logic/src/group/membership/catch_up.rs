//! Whether this node has caught up since it started, or since it was last without a leader for long.
//!
//! Its own state cannot tell: that may be old, and say that the node is up. So it passes a read barrier.

// A node must catch up again after 2.5 s without a leader (`ISOLATED_AFTER`).

use proto::ids::LogIndex;
use proto::peer::LeaderRequest;
use proto::time::Timestamp;

use crate::io::context::Context;
use crate::io::events::Now;
use crate::io::limits::REQUEST_RETRY;
use crate::io::mutant::Mutant;
use crate::io::requests::{LeaderCallPurpose, RequestOutcome};

/// Whether this node has passed a read barrier since it started or was cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CatchUp {
    /// The node requests a barrier at this time, or once it has a leader.
    Due(Timestamp),
    Asked,
    /// The node must apply the log up to this index.
    Until(LogIndex),
    Done,
}

impl CatchUp {
    /// Requests a barrier when one is due. A leader that serves needs none: it has applied all that was committed.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, is_serving: bool, is_leaderless: bool) {
        match *self {
            CatchUp::Asked => {} // The request is repeated until it has an answer.
            _ if is_serving || Mutant::CurrentAtOnce.is_planted() => *self = CatchUp::Done,
            _ if is_leaderless => *self = CatchUp::Due(Timestamp::ZERO),
            CatchUp::Due(due) if cx.now.mono >= due && cx.view.has_leader && cx.requests.has_capacity() => {
                let barrier = LeaderRequest::Probe { payload: Vec::new() };
                cx.requests.submit(cx.me, cx.now, LeaderCallPurpose::CatchUp, barrier, cx.out);
                *self = CatchUp::Asked;
            }
            CatchUp::Due(_) | CatchUp::Until(_) | CatchUp::Done => {}
        }
    }

    pub fn on_answer(&mut self, answer: &RequestOutcome, now: Now) {
        *self = match *answer {
            RequestOutcome::Barrier(index) => CatchUp::Until(index),
            _ => CatchUp::Due(now.mono + REQUEST_RETRY),
        };
    }

    pub fn is_done(self, applied: LogIndex) -> bool {
        self == CatchUp::Done || matches!(self, CatchUp::Until(index) if index <= applied)
    }
}
