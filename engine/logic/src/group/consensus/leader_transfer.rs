//! Leadership transfer (Ongaro's thesis, section 3.10). A leader hands over when it is *unfit*: its log is corrupt or
//! out of space, it is about to lose its vote, or it shuts down. No other unfit node takes over.
//!
//! A slow leader hands over, too, but only to a node that is not slow. A slow node is still fit to lead if no other one
//! is.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use proto::elections::HandOverReason;
use proto::ids::NodeId;
use proto::peer::RaftMessage;
use raft::eraftpb::MessageType;
use raft::{Progress, ProgressState, Raft, StateRole};

use crate::group::consensus::convert::kind_of;
use crate::group::log::LogStore;
use crate::io::limits::LEADER_TRANSFER_RETRY_TICKS;
use crate::io::mutant::Mutant;

/// How often the wait between a slow leader's attempts doubles.
const DOUBLINGS_MAX: usize = 6;

/// For which records the leader's log has space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogSpace {
    /// There is space for any record.
    Enough,
    /// The disk is full: only what frees space or keeps the cluster running. Another voter is asked to lead instead.
    Reserve,
    /// As `Reserve`, and no other voter took over: somebody must free space.
    ReserveForLong,
}

/// When leadership is handed over, and to whom.
#[derive(Debug, Default)]
pub(super) struct LeaderTransfer {
    /// Ticks until the next attempt.
    wait_ticks: u32,
    /// Ticks until the next attempt of a leader that is only slow, or cannot reach some nodes.
    slow_wait_ticks: u32,
    /// Attempts since this node became the leader.
    attempts: usize,
    /// For how many ticks this node has led without space for its log.
    unfit_ticks: u32,
    // Whether the last requested segment could not be created, and whether a batch of records has lacked space since.
    is_refused: bool,
    is_starved: bool,
    /// This node is about to lose its vote to another.
    pub is_retiring: bool,
    /// This node is shutting down.
    pub is_shutting_down: bool,
    /// The reason of the last attempt.
    reason: Option<HandOverReason>,
}

impl LeaderTransfer {
    /// The disk created the requested segment, or refused it.
    pub fn on_segment(&mut self, is_created: bool) {
        self.is_refused = !is_created;
        if is_created {
            self.unfit_ticks = 0;
            self.is_starved = false;
        }
    }

    /// Whether `bytes` of records fit into the log. Remembers if they do not.
    pub fn has_space(&mut self, log: &LogStore, bytes: u64, space: LogSpace) -> bool {
        let reserve = if space == LogSpace::Enough { log.reserve_bytes() } else { 0 };
        let is_starved = self.is_refused && log.waiting_bytes() + bytes + reserve > log.free_bytes();
        self.is_starved |= is_starved;
        !is_starved
    }

    fn lacks_space(&self, log: &LogStore) -> bool {
        let is_low = || log.free_bytes() < log.waiting_bytes() + log.reserve_bytes();
        self.is_refused && (self.is_starved || is_low())
    }

    /// Why another node should lead; `None` if this one is fit.
    pub fn why_unfit(&self, log: &LogStore) -> Option<HandOverReason> {
        if log.corruption().is_some() {
            Some(HandOverReason::LogDamaged)
        } else if self.lacks_space(log) {
            Some(HandOverReason::LogFull)
        } else if self.is_retiring {
            Some(HandOverReason::Retiring)
        } else if self.is_shutting_down {
            Some(HandOverReason::Shutdown)
        } else {
            None
        }
    }

    /// For which records the log has space. `others`: how many voters can be asked to lead instead.
    pub fn space(&self, log: &LogStore, others: usize) -> LogSpace {
        if !self.lacks_space(log) {
            LogSpace::Enough
        } else if (self.unfit_ticks as usize) < others * LEADER_TRANSFER_RETRY_TICKS as usize {
            LogSpace::Reserve
        } else {
            LogSpace::ReserveForLong
        }
    }

    /// Whether to hand over now to a voter that reaches more nodes. Failed attempts back off exponentially.
    pub fn should_transfer_to(&mut self, raft: &Raft<LogStore>, transferee: NodeId) -> bool {
        let is_in_step = other_voters(raft)
            .any(|(node, progress)| node == transferee.0 && progress.state == ProgressState::Replicate);
        // The transferee reaches all that this leader does. Raft's `recent_active` would not do: each check of the quorum
        // clears it, and the pongs that call this may arrive just then, round after round.
        if !is_in_step || self.slow_wait_ticks > 0 || !can_elect_another(raft, true, |_| true) {
            return false;
        }
        self.on_attempt(raft, transferee.0, HandOverReason::PartlyCutOff);
        true
    }

    /// A tick has passed. If this leader is unfit or slow, returns the voter that should lead now: first the one whose
    /// log goes furthest; if that fails, another one some time later. During an attempt, nothing can be proposed.
    pub fn on_tick(&mut self, raft: &Raft<LogStore>, slow: &BTreeSet<NodeId>) -> Option<u64> {
        let log = raft.store();
        let is_serving = raft.state == StateRole::Leader && raft.apply_to_current_term();
        self.wait_ticks = self.wait_ticks.saturating_sub(1);
        self.unfit_ticks = if is_serving && self.lacks_space(log) { self.unfit_ticks.saturating_add(1) } else { 0 };
        if raft.state != StateRole::Leader {
            self.attempts = 0;
            self.slow_wait_ticks = 0;
        }
        self.slow_wait_ticks = self.slow_wait_ticks.saturating_sub(1);
        let is_slow = slow.contains(&NodeId(raft.id)) && !Mutant::SlowLeaderStays.is_planted();
        let unfit = self.why_unfit(log);
        let reason = match unfit {
            Some(reason) => reason,
            None if is_slow && self.slow_wait_ticks == 0 => HandOverReason::Slow,
            None => return None,
        };
        if !is_serving || self.wait_ticks > 0 {
            return None;
        }
        // A leader that is only slow, or about to lose its vote, still votes in this election.
        let votes = !self.is_shutting_down && !self.lacks_space(log);
        if log.corruption().is_none() && !can_elect_another(raft, votes, |progress| progress.recent_active) {
            return None;
        }
        let is_fast = |node: u64| !slow.contains(&NodeId(node));
        let mut transferees: Vec<_> = other_voters(raft)
            .filter(|(node, progress)| unfit.is_some() || is_fast(*node) && progress.recent_active)
            .filter(|(_, progress)| progress.state == ProgressState::Replicate)
            .map(|(node, progress)| (Reverse((progress.recent_active, is_fast(node), progress.matched)), node))
            .collect();
        transferees.sort_unstable();
        let (_, transferee) = *transferees.get(self.attempts % transferees.len().max(1))?;
        self.on_attempt(raft, transferee, reason);
        Some(transferee)
    }

    /// Raft asks the transferee to campaign once that has confirmed the whole log, and gives up after an election timeout.
    /// Over a slow leader's paths that takes longer. But the request travels behind the entries, so it can go at once.
    pub fn hasten(&self, raft: &mut Raft<LogStore>, transferee: u64) {
        let last = raft.raft_log.last_index();
        let is_in_flight = |progress: &Progress| progress.matched < last && progress.next_idx > last;
        if self.reason == Some(HandOverReason::Slow) && raft.prs().get(transferee).is_some_and(is_in_flight) {
            raft.send_timeout_now(transferee);
        }
    }

    /// Gives the requests to take over among `messages` their reason, as a context of one byte.
    pub fn stamp(&self, messages: &mut [RaftMessage]) {
        let Some(reason) = self.reason else { return };
        for message in messages {
            if kind_of(message.kind) == Some(MessageType::MsgTimeoutNow) {
                message.context = vec![reason.code()];
            }
        }
    }

    fn on_attempt(&mut self, raft: &Raft<LogStore>, transferee: u64, reason: HandOverReason) {
        // If nobody takes over, a slow leader serves better than one that keeps trying.
        self.slow_wait_ticks = LEADER_TRANSFER_RETRY_TICKS << self.attempts.min(DOUBLINGS_MAX);
        self.wait_ticks = LEADER_TRANSFER_RETRY_TICKS;
        self.attempts += 1;
        self.reason = Some(reason);
        let reason = text_of(reason);
        tracing::info!(node = %NodeId(raft.id), heir = transferee, reason, "handing leadership over");
    }
}

fn text_of(reason: HandOverReason) -> &'static str {
    match reason {
        HandOverReason::Shutdown => "it ends",
        HandOverReason::LogDamaged => "its log is damaged on disk",
        HandOverReason::LogFull => "its log has no room",
        HandOverReason::Retiring => "another node gets its vote",
        HandOverReason::Slow => "it is slow",
        HandOverReason::PartlyCutOff => "it does not reach all nodes",
    }
}

/// Whether a majority has all committed entries, counting this leader only if it `votes`. If not, other nodes may lack
/// space, too. Then nobody could be elected after a hand-over, because a node whose log waits for space cannot vote.
fn can_elect_another(leader: &Raft<LogStore>, votes: bool, is_active: fn(&Progress) -> bool) -> bool {
    let committed = leader.raft_log.committed;
    let has_all = |progress: &Progress| is_active(progress) && progress.matched >= committed;
    let voters = other_voters(leader).count() + 1;
    2 * (other_voters(leader).filter(|(_, progress)| has_all(progress)).count() + usize::from(votes)) > voters
}

fn other_voters(leader: &Raft<LogStore>) -> impl Iterator<Item = (u64, &Progress)> {
    let voters = leader.prs().conf().voters();
    let all = leader.prs().iter().map(|(node, progress)| (*node, progress));
    all.filter(move |(node, _)| *node != leader.id && voters.contains(*node))
}
