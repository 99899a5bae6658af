//! Orders waiting images by weighted fair queueing, with equal weights.
//!
//! Virtual time counts the bytes that each busy sender would have had of a line that serves all of them at once. Images
//! are ordered by the virtual time at which that line would finish them. As in WF²Q+, virtual time never lags behind
//! the earliest start of a waiting image.
//!
//! An order by start times would not do. Sixty large images that arrive together have the same one, and a camera's
//! second frame would wait for them all.

use std::collections::{BTreeSet, HashMap};

use crate::shared::limits::{WINDOW_IDLE_SENDERS_MAX, WINDOW_IMAGE_BYTES_MIN};

/// Identifies a sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FlowId(pub u64);

/// One image, from its arrival to its end. Tickets sort in the order of service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket {
    /// In virtual time.
    finish: u64,
    arrival: u64,
    pub flow: FlowId,
    /// At least `WINDOW_IMAGE_BYTES_MIN`.
    pub bytes: u64,
}

#[derive(Default)]
pub struct FairQueue {
    waiting: BTreeSet<Ticket>,
    /// The same images by their virtual start, and their arrival.
    starts: BTreeSet<(u64, u64)>,
    /// Idle flows stay, since a sender that waits for each receipt is idle between two images.
    flows: HashMap<FlowId, Flow>,
    /// Flows with `images > 0`.
    busy_flows: usize,
    virtual_time: u64,
    /// The latest finish of an image that has started.
    finish_max: u64,
    arrivals: u64,
}

#[derive(Default)]
struct Flow {
    /// The virtual finish of its last image.
    finish: u64,
    /// Waiting or in flight.
    images: usize,
}

impl Ticket {
    fn start_key(&self) -> (u64, u64) {
        (self.finish - self.bytes, self.arrival)
    }
}

impl FairQueue {
    pub fn push(&mut self, flow: FlowId, bytes: u64) -> Ticket {
        // Bytes that were sent while nobody waited are not held against their sender.
        let earliest_start = self.starts.first().map_or(self.finish_max, |(start, _)| *start);
        self.virtual_time = self.virtual_time.max(earliest_start);
        if self.flows.len() >= self.busy_flows + WINDOW_IDLE_SENDERS_MAX {
            self.flows.retain(|_, flow| flow.images > 0);
        }
        let bytes = bytes.max(WINDOW_IMAGE_BYTES_MIN);
        let state = self.flows.entry(flow).or_default();
        state.finish = state.finish.max(self.virtual_time) + bytes;
        state.images += 1;
        self.busy_flows += usize::from(state.images == 1);
        self.arrivals += 1;
        let ticket = Ticket { finish: state.finish, arrival: self.arrivals, flow, bytes };
        self.waiting.insert(ticket);
        self.starts.insert(ticket.start_key());
        ticket
    }

    /// The first waiting image after `previous`, or the first of all.
    pub fn next_after(&self, previous: Option<Ticket>) -> Option<Ticket> {
        match previous {
            Some(previous) => self.waiting.range(previous..).find(|ticket| **ticket != previous).copied(),
            None => self.waiting.first().copied(),
        }
    }

    pub fn on_started(&mut self, ticket: Ticket) {
        let was_waiting = self.unqueue(ticket);
        assert!(was_waiting, "{ticket:?} starts twice");
        self.virtual_time += ticket.bytes / self.busy_flows as u64;
        self.finish_max = self.finish_max.max(ticket.finish);
    }

    /// Forgets an image. If it never started, its sender is not charged for it.
    pub fn remove(&mut self, ticket: Ticket) {
        let was_waiting = self.unqueue(ticket);
        let flow = self.flows.get_mut(&ticket.flow).expect("a flow stays while it has an image");
        if was_waiting {
            flow.finish -= ticket.bytes;
        }
        flow.images -= 1;
        self.busy_flows -= usize::from(flow.images == 0);
    }

    fn unqueue(&mut self, ticket: Ticket) -> bool {
        self.starts.remove(&ticket.start_key());
        self.waiting.remove(&ticket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_senders_are_forgotten_and_busy_ones_are_not() {
        let mut queue = FairQueue::default();
        let busy = queue.push(FlowId(0), 1);
        for number in 1..3 * WINDOW_IDLE_SENDERS_MAX as u64 {
            let ticket = queue.push(FlowId(number), 1);
            queue.remove(ticket);
            assert!(queue.flows.len() <= WINDOW_IDLE_SENDERS_MAX + 1);
        }
        queue.remove(busy);
        assert_eq!(queue.busy_flows, 0);
    }

    #[test]
    fn images_that_gave_up_cost_their_sender_nothing() {
        let mut queue = FairQueue::default();
        let other = queue.push(FlowId(0), 2 << 20);
        for _ in 0..10 {
            let ticket = queue.push(FlowId(1), 1 << 20);
            assert!(ticket < other);
            queue.remove(ticket);
        }
    }
}
