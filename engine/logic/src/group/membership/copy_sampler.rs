//! Answers a leader that wants to rely on this node's copies, after each core has read a sample of them.
//!
//! ```text
//! CopiesQuery -> its records are applied, and the cores know their claims -> each core reads a sample -> CopiesReply
//! ```

use proto::ids::{CoreAddress, CoreId, LogIndex};
use proto::peer::PeerMessage;

use crate::io::context::Context;
use crate::io::events::CoreNote;

/// See `PeerMessage::CopiesQuery`.
#[derive(Debug)]
pub(crate) struct CopiesQuery {
    pub from: CoreAddress,
    pub applied: LogIndex,
    /// On the leader's clock. It is only echoed.
    pub asked_us: u64,
}

/// Answers one query at a time. Leaders repeat theirs.
#[derive(Debug, Default)]
pub(crate) struct CopySampler {
    query: Option<CopiesQuery>,
    /// The number of cores that are still reading their sample.
    reading: u16,
    have_all_read: bool,
}

impl CopySampler {
    /// Accepts a query. A leader's later query does not replace its first one, or a node that lags would never answer.
    pub fn on_query(&mut self, query: CopiesQuery) {
        if self.reading == 0 && self.query.as_ref().is_none_or(|first| first.from != query.from) {
            self.query = Some(query);
        }
    }

    /// Starts sampling once the query's records are applied. The cores must know the claims up to `applied`.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, applied: LogIndex, cores: u16) {
        if self.reading == 0 && self.query.as_ref().is_some_and(|query| query.applied <= applied) {
            self.reading = cores;
            self.have_all_read = true;
            for core in 0..cores {
                cx.notify(CoreId(core), CoreNote::SampleRequest);
            }
        }
    }

    /// A core has read its sample, and reported.
    pub fn on_sampled(&mut self, cx: &mut Context<'_>, has_read: bool, reads_all: impl FnOnce() -> bool) {
        self.reading -= 1;
        self.have_all_read &= has_read;
        if self.reading == 0
            && let Some(CopiesQuery { from, applied, asked_us }) = self.query.take()
        {
            cx.send(from, PeerMessage::CopiesReply { applied, asked_us, reads_all: self.have_all_read && reads_all() });
        }
    }
}
