//! A node that starts in a copy of its directory. If it follows a leader, the copy was a move. If it leads first, the
//! cluster may have gone back, and its timeline says so. See `docs/design/restores.md#clients-without-proof`.

use proto::error::Refusal;
use proto::peer::LeaderRequest;

use crate::group::consensus::RaftManager;
use crate::group::state::State;
use crate::seam::io::Now;

/// How long clients wait for a leader, and then for its timeline, which a full log may refuse.
const PATIENCE_US: u64 = 5_000_000;

/// Tells a moved data directory from a restored one, by whether this node first follows or leads.
#[derive(Debug, Default)]
pub(crate) struct Copied {
    directory: u64, // `ShardConfig::directory`; 0 once the log has told
    begun_us: Option<u64>,
    led_us: Option<u64>, // since when an entry of the present leader is applied
    takes_clients: bool,
}

impl Copied {
    pub fn new(directory: u64) -> Copied {
        Copied { directory, ..Copied::default() }
    }

    /// For `RecordBody::Timeline`.
    pub fn directory(&self) -> u64 {
        self.directory
    }

    /// Whether what clients are told about restores may be about to change.
    pub fn is_unsettled(&self) -> bool {
        self.directory != 0
    }

    /// Without a leader it takes them after a while, so that operators get its status.
    pub fn takes_clients(&self) -> bool {
        self.takes_clients || !self.is_unsettled()
    }

    /// A client of this node must not finish places while they may be those of a lost past.
    pub fn refusal_of(&self, request: &LeaderRequest) -> Option<(Refusal, String)> {
        let names_places = match request {
            LeaderRequest::Drop(..) | LeaderRequest::ChangeInbox(..) | LeaderRequest::ChangeHistory(_) => true,
            LeaderRequest::Intent(intent) => intent.input.is_some(),
            LeaderRequest::Batch { runs } => runs.iter().any(|run| run.intent.input.is_some()),
            _ => false,
        };
        (names_places && self.is_unsettled())
            .then(|| (Refusal::NoLeader, "this node was copied, and has had no leader since".to_owned()))
    }

    /// A turn ends. Returns whether anything has changed.
    pub fn turn(&mut self, state: &State, manager: &RaftManager, now: Now) -> bool {
        if !self.is_unsettled() {
            return false;
        }
        let standing = manager.state();
        let is_led = standing.leader.is_some()
            && manager.mark_of(state.applied()).is_some_and(|mark| mark.term == standing.term);
        self.led_us = is_led.then(|| self.led_us.unwrap_or(now.mono_us));
        let is_over = |since_us: u64| now.mono_us >= since_us + PATIENCE_US;
        let has_told = state.timelines().is_open();
        if self.led_us.is_some_and(|led_us| has_told || is_over(led_us)) {
            self.directory = 0;
            return true;
        }
        let takes_clients = is_over(*self.begun_us.get_or_insert(now.mono_us));
        std::mem::replace(&mut self.takes_clients, takes_clients) != takes_clients
    }
}
