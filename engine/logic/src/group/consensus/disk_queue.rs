//! Starts the disk operations of the log and the vote, and routes each completion back by its ticket.

use std::collections::BTreeMap;

use proto::ids::NodeId;
use raft::GetEntriesContext;

use crate::group::consensus::durability::Durability;
use crate::group::log::{FetchId, LogFetch, LogRead, LogStore};
use crate::io::events::{DiskError, Effect, SegmentId, Ticket};

/// Only tickets of the `RaftManager` have this bit, so they never equal those of the shard.
pub const RAFT_TICKET_BIT: u64 = 1 << 62;
/// Ticks until a segment that could not be created is requested again.
const PREPARE_RETRY_TICKS: u32 = 20;

/// A running operation of the disk. `round` is the sequence number of a log flush.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum DiskOperation {
    Vote,
    /// Repairs the log after the start and carries no entry.
    Fixup {
        round: u64,
    },
    Flush {
        round: u64,
    },
    /// Reads entries for a lagging follower. The log limits how many such reads run.
    Fetch(FetchId),
    /// A read for the scrub.
    Scrub,
}

/// The disk operations in flight.
#[derive(Debug, Default)]
pub(super) struct DiskQueue {
    in_flight: BTreeMap<Ticket, DiskOperation>,
    tickets_issued: u64,
    /// Ticks since a segment could not be created.
    refused_ticks: u32,
}

impl DiskQueue {
    /// An empty queue whose tickets continue those of this one.
    pub fn restarted(self) -> DiskQueue {
        DiskQueue { tickets_issued: self.tickets_issued, ..DiskQueue::default() }
    }

    pub fn is_idle(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// On a full disk, lets the log request its next segment again from time to time.
    pub fn on_tick(&mut self, log: &mut LogStore) {
        if !log.is_full() {
            return;
        }
        self.refused_ticks += 1;
        if self.refused_ticks >= PREPARE_RETRY_TICKS {
            self.refused_ticks = 0;
            log.retry_prepare();
        }
    }

    /// Starts the flush that recovery left to do. It must be durable before anything else happens.
    pub fn start_fixup(&mut self, node: NodeId, log: &mut LogStore, effects: &mut Vec<Effect>) {
        if let Some(flush) = log.take_flush() {
            tracing::info!(%node, "repairing the log");
            let ticket = self.issue_ticket(DiskOperation::Fixup { round: flush.round });
            effects.push(Effect::LogFlush { ticket, drop_from: flush.drop_from, writes: flush.writes });
        }
    }

    /// Starts to write term and vote, if they have changed and no such write is in flight.
    pub fn start_vote(&mut self, durability: &mut Durability, effects: &mut Vec<Effect>) {
        if let Some(vote) = durability.start_vote() {
            let ticket = self.issue_ticket(DiskOperation::Vote);
            effects.push(Effect::VoteWrite { ticket, sector: vote.encode() });
        }
    }

    /// Starts everything that the disk may do now.
    pub fn start_all(&mut self, log: &mut LogStore, durability: &mut Durability, effects: &mut Vec<Effect>) {
        self.start_vote(durability, effects);
        if durability.may_flush()
            && let Some(flush) = log.take_flush()
        {
            durability.start_flush();
            let ticket = self.issue_ticket(DiskOperation::Flush { round: flush.round });
            effects.push(Effect::LogFlush { ticket, drop_from: None, writes: flush.writes });
        }
        if let Some((segment, header)) = log.take_prepare() {
            effects.push(Effect::SegmentPrepare { segment, header });
        }
        while let Some(LogFetch { id, segment, offset, length }) = log.take_fetch() {
            let ticket = self.issue_ticket(DiskOperation::Fetch(id));
            effects.push(Effect::LogRead { ticket, segment, offset, length });
        }
        if let Some(LogRead { segment, offset, length }) = log.take_scrub() {
            let ticket = self.issue_ticket(DiskOperation::Scrub);
            effects.push(Effect::LogRead { ticket, segment, offset, length });
        }
    }

    pub fn on_flushed(&mut self, ticket: Ticket, log: &mut LogStore, durability: &mut Durability) {
        match self.in_flight.remove(&ticket) {
            Some(DiskOperation::Fixup { round }) => {
                log.on_flushed(round);
            }
            Some(DiskOperation::Flush { round }) => durability.on_flushed(log.on_flushed(round).upto.0),
            other => panic!("{ticket:?} is no flush: {other:?}"),
        }
    }

    pub fn on_vote_written(&mut self, ticket: Ticket, durability: &mut Durability) {
        assert_eq!(self.in_flight.remove(&ticket), Some(DiskOperation::Vote));
        durability.on_vote_written();
    }

    pub fn on_prepared(&mut self, log: &mut LogStore, segment: SegmentId, result: Result<(), DiskError>) {
        self.refused_ticks = 0;
        log.on_prepared(segment, result);
    }

    /// Gives the log the bytes that were read. Returns raft's requests that waited for them.
    pub fn on_read(
        &mut self,
        ticket: Ticket,
        log: &mut LogStore,
        bytes: Result<&[u8], DiskError>,
    ) -> Vec<GetEntriesContext> {
        match self.in_flight.remove(&ticket) {
            Some(DiskOperation::Scrub) => {
                log.on_scrubbed(bytes);
                Vec::new()
            }
            // The log remembers what cannot be read. Followers that lack it wait for a snapshot.
            Some(DiskOperation::Fetch(fetch)) => log.on_fetched(fetch, bytes).unwrap_or_default(),
            other => panic!("{ticket:?} is no read: {other:?}"),
        }
    }

    fn issue_ticket(&mut self, operation: DiskOperation) -> Ticket {
        self.tickets_issued += 1;
        let ticket = Ticket(RAFT_TICKET_BIT + self.tickets_issued);
        self.in_flight.insert(ticket, operation);
        ticket
    }
}
