//! The order in which term and vote, the log entries, and the messages that promise them become durable or are sent
//! (Raft paper, section 5 and figure 2: "updated on stable storage before responding to RPCs").
//!
//! ```text
//! Ready n ---- term or vote new? ---> vote write (one under way; a newer value overtakes a waiting one)
//!         ---- entries? ------------> log flush  (one under way; starts only while no vote write is owed, so that no
//!         |                                       entry of a term is on disk before the term itself)
//!         +--> waits in order until its vote and its entries are durable --> raft is told, messages leave
//! ```
//!
//! Invariants: `vote_done <= vote.counter`, `entries_done <= entries_added`; Readies are released in their order.

use std::collections::VecDeque;

use proto::ids::{NodeId, Term};
use proto::peer::RaftMessage;

use crate::group::consensus::settings::WAITING_MAX;
use crate::group::log::vote::{LogLoss, Vote};
use crate::io::mutant::Mutant;

/// A Ready that was handed to the disk.
#[derive(Debug)]
struct PendingReady {
    number: u64,
    // The Ready is durable once `vote_done` and `entries_done` have reached these.
    vote: u64,
    entries: u64,
    messages: Vec<RaftMessage>,
}

/// The writes that were requested, and those that are durable.
#[derive(Debug)]
pub(super) struct Durability {
    /// Ascending by number, vote and entries.
    waiting: VecDeque<PendingReady>,
    /// The current term and vote. The counter identifies the write.
    vote: Vote,
    vote_done: u64,
    vote_writing: Option<u64>,
    // Values of `AppendSeq`: each append has a higher one. Not indexes, since an entry may be replaced.
    entries_added: u64,
    entries_done: u64,
    flushing: bool,
}

/// A released Ready: everything it promised is durable.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct DurableReady {
    pub number: u64,
    pub messages: Vec<RaftMessage>,
}

impl Durability {
    /// Begins with the `vote` found on disk. It must be written again: a crash may have left it in only one copy, and
    /// nothing may depend on that.
    pub fn new(vote: Vote) -> Self {
        Durability {
            waiting: VecDeque::new(),
            vote: vote.next(vote.term, vote.voted),
            vote_done: vote.counter,
            vote_writing: None,
            entries_added: 0,
            entries_done: 0,
            flushing: false,
        }
    }

    /// Sets the current term and vote.
    pub fn set_vote(&mut self, term: Term, voted: NodeId) {
        if (term, voted) != (self.vote.term, self.vote.voted) {
            self.vote = self.vote.next(term, voted);
        }
    }

    /// Records in the vote that the log is complete again.
    pub fn clear_log_loss(&mut self) {
        if self.vote.log_loss != LogLoss::Nothing {
            self.vote = Vote { log_loss: LogLoss::Nothing, ..self.vote.next(self.vote.term, self.vote.voted) };
        }
    }

    /// Records in the vote that the log lost entries. This must be durable before the node votes again.
    pub fn set_log_loss(&mut self, lost: LogLoss) {
        self.vote = Vote { log_loss: lost, ..self.vote.next(self.vote.term, self.vote.voted) };
    }

    /// Records whether there are other voters. No entry is written before this is durable.
    pub fn set_others_vote(&mut self, others_vote: bool) {
        if self.vote.others_vote != others_vote {
            self.vote = Vote { others_vote, ..self.vote.next(self.vote.term, self.vote.voted) };
        }
    }

    /// The current term and vote, perhaps not yet durable.
    pub fn vote(&self) -> Vote {
        self.vote
    }

    /// What the log lost; perhaps not yet durable.
    pub fn log_loss(&self) -> LogLoss {
        self.vote.log_loss
    }

    /// Entries were appended to the log in memory.
    pub fn add_entries(&mut self, append_seq: u64) {
        assert!(append_seq > self.entries_added, "mark {append_seq} after {}", self.entries_added);
        self.entries_added = append_seq;
    }

    /// Queues a Ready until the current vote and all entries added so far are durable. Its messages are sent when it is
    /// released.
    pub fn enqueue(&mut self, number: u64, messages: Vec<RaftMessage>) {
        assert!(self.waiting.back().is_none_or(|last| last.number < number));
        assert!(self.waiting.len() < WAITING_MAX, "the caller must check `has_room`");
        self.waiting.push_back(PendingReady { number, vote: self.vote.counter, entries: self.entries_added, messages });
    }

    /// The next Ready that is durable, in order.
    pub fn release(&mut self) -> Option<DurableReady> {
        let first = self.waiting.front()?;
        let vote_owed = first.vote > self.vote_done && !Mutant::VoteBeforeSync.is_planted();
        let entries_owed = first.entries > self.entries_done && !Mutant::AckBeforeSync.is_planted();
        if vote_owed || entries_owed {
            return None;
        }
        self.waiting.pop_front().map(|first| DurableReady { number: first.number, messages: first.messages })
    }

    /// The vote to write now, if it is not durable and no write is running.
    pub fn start_vote(&mut self) -> Option<Vote> {
        if self.vote_writing.is_some() || self.is_vote_durable() {
            return None;
        }
        self.vote_writing = Some(self.vote.counter);
        Some(self.vote)
    }

    /// The vote write finished: both copies are durable.
    pub fn on_vote_written(&mut self) {
        self.vote_done = self.vote_writing.take().expect("a vote write was under way");
        assert!(self.vote_done <= self.vote.counter);
    }

    /// Whether a flush may start: only one runs at a time, and term and vote must be durable first.
    pub fn may_flush(&self) -> bool {
        !self.flushing && self.is_vote_durable() && self.entries_done < self.entries_added
    }

    /// A flush starts.
    pub fn start_flush(&mut self) {
        assert!(self.may_flush());
        self.flushing = true;
    }

    /// The flush finished, and everything up to `append_seq` is durable. A long append may need several flushes.
    pub fn on_flushed(&mut self, append_seq: u64) {
        assert!(self.flushing, "a flush was under way");
        assert!(
            self.entries_done <= append_seq && append_seq <= self.entries_added,
            "mark {append_seq} of {}",
            self.entries_added
        );
        self.flushing = false;
        self.entries_done = append_seq;
    }

    /// Whether these are the current term and vote.
    pub fn is_vote(&self, term: Term, voted: NodeId) -> bool {
        (term, voted) == (self.vote.term, self.vote.voted)
    }

    /// Whether the current term and vote are durable.
    pub fn is_vote_durable(&self) -> bool {
        self.vote_done == self.vote.counter
    }

    /// Whether everything is durable.
    pub fn is_all_durable(&self) -> bool {
        (self.is_vote_durable() || Mutant::VoteBeforeSync.is_planted()) && self.entries_done == self.entries_added
    }

    /// Whether another Ready can wait.
    pub fn has_capacity(&self) -> bool {
        self.waiting.len() < WAITING_MAX
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proto::ids::ClusterId;

    use super::*;

    fn started(term: u64, voted: u64) -> Durability {
        let vote = Vote {
            counter: 9,
            term: Term(term),
            voted: NodeId(voted),
            cluster: ClusterId(1),
            node: NodeId(1),
            log_loss: LogLoss::Nothing,
            others_vote: true,
        };
        let mut durability = Durability::new(vote);
        assert!(durability.start_vote().is_some());
        durability.on_vote_written();
        durability
    }

    fn written(durability: &mut Durability) -> Option<(u64, u64)> {
        durability.start_vote().map(|vote| (vote.term.0, vote.voted.0))
    }

    fn released(durability: &mut Durability) -> Vec<u64> {
        std::iter::from_fn(|| durability.release()).map(|ready| ready.number).collect()
    }

    #[test]
    fn ready_without_anything_to_write_waits_for_earlier_ones() {
        let mut durability = started(1, 0);
        durability.add_entries(1);
        durability.enqueue(1, Vec::new());
        durability.enqueue(2, Vec::new());
        assert_eq!(released(&mut durability), []);
        durability.start_flush();
        durability.on_flushed(1);
        assert_eq!(released(&mut durability), [1, 2]);
        durability.enqueue(3, Vec::new());
        assert_eq!(released(&mut durability), [3]);
    }

    #[test]
    fn entries_added_while_a_flush_runs_wait_for_the_next_one() {
        let mut durability = started(1, 0);
        durability.add_entries(1);
        durability.enqueue(1, Vec::new());
        durability.start_flush();
        durability.add_entries(2);
        durability.enqueue(2, Vec::new());
        assert!(!durability.may_flush());
        durability.on_flushed(1);
        assert_eq!(released(&mut durability), [1]);
        assert!(durability.may_flush());
        durability.start_flush();
        durability.on_flushed(2);
        assert_eq!(released(&mut durability), [2]);
        assert!(durability.is_all_durable());
    }

    /// Raft paper, figure 2: currentTerm and votedFor are on stable storage before anything that depends on them.
    #[test]
    fn no_flush_starts_before_term_and_vote_are_durable() {
        let mut durability = started(1, 1);
        durability.set_vote(Term(2), NodeId(0));
        durability.add_entries(1);
        durability.enqueue(1, Vec::new());
        assert!(!durability.may_flush());
        assert_eq!(written(&mut durability), Some((2, 0)));
        assert!(!durability.may_flush());
        durability.on_vote_written();
        assert!(durability.may_flush());
        assert_eq!(released(&mut durability), []);
    }

    #[test]
    fn vote_that_changed_during_its_write_is_written_again_before_its_message_is_sent() {
        let mut durability = started(4, 0);
        durability.set_vote(Term(5), NodeId(2));
        durability.enqueue(1, Vec::new());
        assert_eq!(written(&mut durability), Some((5, 2)));
        durability.set_vote(Term(6), NodeId(0));
        durability.set_vote(Term(6), NodeId(3));
        durability.enqueue(2, Vec::new());
        assert_eq!(written(&mut durability), None);
        durability.on_vote_written();
        assert_eq!(released(&mut durability), [1]);
        assert!(!durability.is_vote_durable());
        assert_eq!(written(&mut durability), Some((6, 3)));
        durability.on_vote_written();
        assert_eq!(released(&mut durability), [2]);
        assert_eq!(written(&mut durability), None);
    }

    #[test]
    fn vote_found_at_start_is_written_to_both_copies_before_anything_else() {
        let vote = Vote {
            counter: 9,
            term: Term(3),
            voted: NodeId(2),
            cluster: ClusterId(1),
            node: NodeId(1),
            log_loss: LogLoss::Nothing,
            others_vote: true,
        };
        let mut durability = Durability::new(vote);
        durability.enqueue(1, Vec::new());
        assert_eq!(released(&mut durability), []);
        assert_eq!(durability.start_vote(), Some(Vote { counter: 10, ..vote }));
        durability.on_vote_written();
        assert_eq!(released(&mut durability), [1]);
    }

    /// Raft paper, section 5.2: at most one vote in a term.
    #[test]
    #[should_panic(expected = "second vote")]
    fn second_vote_in_one_term_stops_the_process() {
        started(4, 1).set_vote(Term(4), NodeId(2));
    }

    #[test]
    #[should_panic(expected = "term 3 after 4")]
    fn falling_term_stops_the_process() {
        started(4, 1).set_vote(Term(3), NodeId(1));
    }
}
