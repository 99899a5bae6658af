//! Decides when each image starts. It has no clock, and never waits.
//!
//! Images are considered in the order of the `FairQueue`. One starts if the images ahead of it, in flight or waiting,
//! leave room in the window. A started image cannot be interrupted, so a far larger one counts only in part: a frame
//! then starts beside uploads that take minutes, and passes those that wait for them. The more a sender has in flight,
//! the more the others count, so it cannot pass them with many small images.
//!
//! An image that makes no progress soon stops counting: its receiver may be the only one that is stuck.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use super::congestion::{CongestionWindow, Sample};
use super::fair_queue::{FairQueue, FlowId, Ticket};
use super::load::{Load, SIZE_CLASSES, size_class, window_cost};
use crate::shared::limits::{
    WINDOW_BESIDE_LARGE_BYTES_MAX, WINDOW_MIN_BYTES, WINDOW_PASSED_MAX, WINDOW_STALL_MAX, WINDOW_STALL_MIN, WINDOW_TICK,
};

pub struct Scheduler {
    window: CongestionWindow,
    queue: FairQueue,
    flights: HashMap<Ticket, Flight>,
    counted: CountedImages,
    /// For each size class, how long a step of progress takes, as a maximum that decays. It tells a slow line from a stall.
    step_times: [Duration; SIZE_CLASSES],
    stalls_checked_at: Instant,
}

/// An image that has started.
struct Flight {
    /// Bytes that the cluster has stored.
    durable: u64,
    progressed_at: Instant,
    is_stalled: bool,
    timing: Timing,
}

/// The start of a `Sample`. An image that exceeds its `window_cost` gives a sample for each such part.
#[derive(Clone, Copy)]
struct Timing {
    since: Instant,
    durable: u64,
    load: u64,
    is_load_minimal: bool,
}

/// The images in flight that are not stalled.
#[derive(Default)]
struct CountedImages {
    load: Load,
    /// The sum of `window_cost` for each sender. No entry is 0.
    by_flow: HashMap<FlowId, u64>,
}

impl Scheduler {
    pub fn new(window_bytes_max: u64, now: Instant) -> Scheduler {
        Scheduler {
            window: CongestionWindow::new(window_bytes_max),
            queue: FairQueue::default(),
            flights: HashMap::new(),
            counted: CountedImages::default(),
            step_times: [Duration::ZERO; SIZE_CLASSES],
            stalls_checked_at: now,
        }
    }

    /// Queues an image. The caller must `remove` it once, whether it has started or not.
    pub fn enqueue(&mut self, flow: FlowId, bytes: u64) -> Ticket {
        self.queue.push(flow, bytes)
    }

    /// Starts the waiting images that fit, and returns them. Call it after every change.
    pub fn start_images(&mut self, now: Instant) -> Vec<Ticket> {
        let mut started = Vec::new();
        let mut next = self.queue.next_after(None);
        if next.is_none() {
            return started;
        }
        let mut ahead = self.counted.load.clone();
        let mut passed = 0;
        while let Some(ticket) = next
            && passed < WINDOW_PASSED_MAX
        {
            if self.fits(ticket, &ahead) {
                self.start(ticket, now);
                started.push(ticket);
            } else {
                passed += 1;
            }
            ahead.add(ticket.bytes);
            next = self.queue.next_after(next);
        }
        started
    }

    /// The cluster has stored `durable` bytes of an image in flight. A large image adapts the window as it goes.
    pub fn on_progress(&mut self, ticket: Ticket, durable: u64, now: Instant) {
        let flight = self.flights.get_mut(&ticket).expect("only an image in flight progresses");
        if durable <= flight.durable {
            return;
        }
        flight.durable = durable;
        let timing = flight.timing;
        self.note_step(ticket, now);
        if durable < ticket.bytes && durable - timing.durable >= window_cost(ticket.bytes) {
            self.take_sample(ticket, durable, now);
        }
    }

    pub fn on_accepted(&mut self, ticket: Ticket, now: Instant) {
        self.note_step(ticket, now);
        if ticket.bytes - self.flights[&ticket].timing.durable >= window_cost(ticket.bytes) {
            self.take_sample(ticket, ticket.bytes, now);
        }
    }

    pub fn remove(&mut self, ticket: Ticket) {
        self.queue.remove(ticket);
        if self.flights.remove(&ticket).is_some_and(|flight| !flight.is_stalled) {
            self.counted.remove(ticket);
        }
    }

    /// Stops counting the images that make no progress. Returns whether it found any. It looks once in a tick.
    pub fn discount_stalled(&mut self, now: Instant) -> bool {
        if now < self.stalls_checked_at + WINDOW_TICK {
            return false;
        }
        self.stalls_checked_at = now;
        let mut has_found = false;
        for (ticket, flight) in &mut self.flights {
            let patience = (2 * self.step_times[size_class(ticket.bytes)]).clamp(WINDOW_STALL_MIN, WINDOW_STALL_MAX);
            if !flight.is_stalled && now >= flight.progressed_at + patience {
                flight.is_stalled = true;
                self.counted.remove(*ticket);
                has_found = true;
            }
        }
        has_found
    }

    fn fits(&self, ticket: Ticket, ahead: &Load) -> bool {
        let in_flight = self.counted.by_flow.get(&ticket.flow).copied().unwrap_or(0);
        ahead.competing_with(in_flight + ticket.bytes) < self.window.size().max(self.limit_min(ticket))
    }

    /// The least size that the window has for this image.
    fn limit_min(&self, ticket: Ticket) -> u64 {
        // One image is stored while the next one is sent.
        let two_images = 2 * window_cost(ticket.bytes);
        // Where that lets large images exceed the window, small ones may too, or they would get less than their share.
        let beside_large = WINDOW_BESIDE_LARGE_BYTES_MAX.min(2 * self.counted.load.largest());
        WINDOW_MIN_BYTES.max(two_images).max(beside_large)
    }

    fn start(&mut self, ticket: Ticket, now: Instant) {
        self.queue.on_started(ticket);
        self.counted.add(ticket);
        let timing = self.timing(ticket, 0, now);
        self.flights.insert(ticket, Flight { durable: 0, progressed_at: now, is_stalled: false, timing });
    }

    /// For an image that is counted.
    fn timing(&self, ticket: Ticket, durable: u64, now: Instant) -> Timing {
        let load = self.counted.load.total();
        Timing { since: now, durable, load, is_load_minimal: load - window_cost(ticket.bytes) < self.limit_min(ticket) }
    }

    fn note_step(&mut self, ticket: Ticket, now: Instant) {
        let flight = self.flights.get_mut(&ticket).expect("only an image in flight progresses");
        let step_time = &mut self.step_times[size_class(ticket.bytes)];
        *step_time = (*step_time * 7 / 8).max(now - flight.progressed_at);
        flight.progressed_at = now;
        if flight.is_stalled {
            flight.is_stalled = false;
            self.counted.add(ticket);
        }
    }

    fn take_sample(&mut self, ticket: Ticket, durable: u64, now: Instant) {
        let next = self.timing(ticket, durable, now);
        let flight = self.flights.get_mut(&ticket).expect("only an image in flight progresses");
        let timing = std::mem::replace(&mut flight.timing, next);
        let cost = window_cost(ticket.bytes);
        let took = (now - timing.since).mul_f64(cost as f64 / (durable - timing.durable) as f64);
        let sample = Sample { cost, took, load: timing.load, is_load_minimal: timing.is_load_minimal };
        self.window.on_sample(&sample, next.load);
    }
}

impl CountedImages {
    fn add(&mut self, ticket: Ticket) {
        self.load.add(ticket.bytes);
        *self.by_flow.entry(ticket.flow).or_default() += window_cost(ticket.bytes);
    }

    fn remove(&mut self, ticket: Ticket) {
        self.load.remove(ticket.bytes);
        let cost = self.by_flow.get_mut(&ticket.flow).expect("the image was added");
        *cost -= window_cost(ticket.bytes);
        if *cost == 0 {
            self.by_flow.remove(&ticket.flow);
        }
    }
}
