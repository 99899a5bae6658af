//! The progress of a long command: a bar on a terminal, and otherwise a line now and then.

use std::time::{Duration, Instant};

use admin::text::numbers::{counted, grouped};
use indicatif::{ProgressBar, ProgressFinish};

const PRINT_INTERVAL: Duration = Duration::from_secs(5);

pub struct ProgressMeter {
    bar: ProgressBar,
    goal: String,
    printed_at: Instant,
}

impl ProgressMeter {
    /// Lines of progress have the form "3 of 9 NOUNs VERB".
    pub fn new(total: u64, noun: &str, verb: &str) -> ProgressMeter {
        let bar = ProgressBar::new(total).with_finish(ProgressFinish::AndClear);
        ProgressMeter { bar, goal: format!("{} {verb}", counted(total, noun)), printed_at: Instant::now() }
    }

    pub fn show(&mut self, done: u64) {
        self.bar.set_position(done);
        if self.bar.is_hidden() && self.printed_at.elapsed() >= PRINT_INTERVAL {
            note!("{} of {}", grouped(done), self.goal);
            self.printed_at = Instant::now();
        }
    }

    /// Hides the bar while `print` runs.
    pub fn suspend(&self, print: impl FnOnce()) {
        self.bar.suspend(print);
    }
}
