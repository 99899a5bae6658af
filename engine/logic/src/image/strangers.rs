//! Clients whose key this node does not know, or knows as expired. The node may lag, so it does not answer their hello until it
//! has applied everything that was committed when they came.

use std::collections::BTreeMap;

use proto::client::ClientRequest;

use crate::seam::io::{Caller, ConnId};
use crate::seam::limits::{STRANGER_ASK_US, STRANGER_WAIT_US, STRANGERS_MAX};

/// Those of one core, at most `STRANGERS_MAX`.
#[derive(Debug, Default)]
pub(super) struct Strangers {
    waiting: BTreeMap<ConnId, Stranger>,
    round: u64,  // of the last question to core 0
    ask_us: u64, // no question before this time
}

/// A client that waits.
#[derive(Debug)]
pub(super) struct Stranger {
    pub hello: ClientRequest,
    pub caller: Caller,
    round: u64, // the first question after it came
    until_us: u64,
}

impl Stranger {
    /// Whether the answer to this question knows every key that was made before the client came.
    pub fn is_answered_by(&self, round: u64) -> bool {
        self.round <= round
    }

    /// Whether it has waited too long.
    pub fn is_late(&self, now_us: u64) -> bool {
        now_us >= self.until_us
    }
}

impl Strangers {
    /// Whether another one may wait.
    pub fn has_room(&self) -> bool {
        self.waiting.len() < STRANGERS_MAX
    }

    /// The caller must check `has_room`.
    pub fn add(&mut self, now_us: u64, conn: ConnId, hello: ClientRequest, caller: Caller) {
        let stranger = Stranger { hello, caller, round: self.round + 1, until_us: now_us + STRANGER_WAIT_US };
        self.waiting.insert(conn, stranger);
    }

    /// The round of the question that is due now, if one is.
    pub fn ask(&mut self, now_us: u64) -> Option<u64> {
        if self.waiting.is_empty() || now_us < self.ask_us {
            return None;
        }
        (self.round, self.ask_us) = (self.round + 1, now_us + STRANGER_ASK_US);
        Some(self.round)
    }

    /// Takes those that need not wait any more.
    pub fn take(&mut self, is_over: impl Fn(&Stranger) -> bool) -> Vec<(ConnId, Stranger)> {
        self.waiting.extract_if(.., |_, stranger| is_over(stranger)).collect()
    }

    /// Forgets a connection. Returns whether it waited.
    pub fn remove(&mut self, conn: ConnId) -> bool {
        self.waiting.remove(&conn).is_some()
    }
}
