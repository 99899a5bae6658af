//! Cooperative scheduling: how many bytes a task may move before it yields, so that the executor can poll its I/O.
//!
//! Images that are read or sent in one go share their wake-ups, disk flushes and Raft commits. So a task may go on
//! up to `YIELD_BYTES_MAX`. On a slow or crowded core that would delay heartbeats, so all its tasks together get only
//! `OVERTIME` between two polls. After that, each stops at `YIELD_BYTES`.
//!
//! Both readers and writers need the long runs: throughput fell when only one side had them, and with an `OVERTIME` of
//! 1 or 4 ms. Turns of 2 ms, and other steps for acknowledgements, credit or TLS records, made no difference.

use std::cell::Cell;
use std::time::Instant;

use crate::limits::{OVERTIME, YIELD_BYTES, YIELD_BYTES_MAX, YIELD_BYTES_MIN};
use crate::tasks::yield_to_io;

thread_local! {
    /// When the first task went beyond `YIELD_BYTES`, since the executor last polled its I/O.
    static OVERTIME_BEGUN: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// The bytes that a task has moved since it last waited.
#[derive(Default)]
pub struct YieldBudget {
    bytes: usize,
}

impl YieldBudget {
    /// Counts bytes that the task has moved.
    pub fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    /// Resets the count after the task has waited.
    pub fn reset(&mut self) {
        self.bytes = 0;
    }

    /// Yields if the budget is used up. The limits are divided among `tasks`, so together they take about as long as
    /// one.
    pub async fn yield_if_due(&mut self, tasks: usize) {
        let share = |bytes: usize| (bytes / tasks).max(YIELD_BYTES_MIN);
        if self.bytes >= share(YIELD_BYTES_MAX) || self.bytes >= share(YIELD_BYTES) && !has_overtime() {
            self.reset();
            yield_to_io().await;
        }
    }
}

fn has_overtime() -> bool {
    if let Some(begun) = OVERTIME_BEGUN.get() {
        return begun.elapsed() < OVERTIME;
    }
    OVERTIME_BEGUN.set(Some(Instant::now()));
    // The caller may wait for its socket next, and never yield.
    let renewal = async {
        yield_to_io().await;
        OVERTIME_BEGUN.set(None);
    };
    glommio::spawn_local(renewal).detach();
    true
}
