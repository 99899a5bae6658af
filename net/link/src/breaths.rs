//! When a task that moves bytes without waiting lets the executor poll its I/O.
//!
//! Images that are read or sent in one go share their wake-ups, disk flushes and rounds of the log. So a task may go on
//! up to `LONG_BREATH_BYTES`. On a slow or crowded core that would delay heartbeats, so all its tasks together get only
//! `OVERTIME` between two polls. After that, each stops at `BREATH_BYTES`.

use std::cell::Cell;
use std::time::Instant;

use crate::limits::{BREATH_BYTES, BREATH_BYTES_MIN, LONG_BREATH_BYTES, OVERTIME};
use crate::local::breathe;

thread_local! {
    /// When the first task went beyond `BREATH_BYTES`, since the executor last polled its I/O.
    static OVERTIME_BEGUN: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// The bytes that a task has moved since it last waited.
#[derive(Default)]
pub struct Busy {
    bytes: usize,
}

impl Busy {
    /// The task has moved further bytes.
    pub fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    /// The task has waited.
    pub fn reset(&mut self) {
        self.bytes = 0;
    }

    /// Breathes if that is due. So many `tasks` share the limits: together they take about as long as a single one.
    pub async fn breathe_if_due(&mut self, tasks: usize) {
        let share = |bytes: usize| (bytes / tasks).max(BREATH_BYTES_MIN);
        if self.bytes >= share(LONG_BREATH_BYTES) || self.bytes >= share(BREATH_BYTES) && !has_overtime() {
            self.reset();
            breathe().await;
        }
    }
}

fn has_overtime() -> bool {
    if let Some(begun) = OVERTIME_BEGUN.get() {
        return begun.elapsed() < OVERTIME;
    }
    OVERTIME_BEGUN.set(Some(Instant::now()));
    // The caller may wait for its socket next, and never breathe.
    let renewal = async {
        breathe().await;
        OVERTIME_BEGUN.set(None);
    };
    glommio::spawn_local(renewal).detach();
    true
}
