//! When the requests of a load are due.
//!
//! In a closed loop, a request is due when the window has space for it. With a rate, request `n` is due at `n / rate`,
//! whatever became of the others. Its latency counts from then, which avoids coordinated omission.

use std::fmt;
use std::time::Duration;

/// After its planned end, a run sends overdue requests for up to its own duration again, and at least this long.
const OVERTIME_MIN: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
pub struct Pace {
    pub in_flight: usize,
    /// Requests a second; `None` for a closed loop.
    pub rate: Option<f64>,
    pub duration: Duration,
}

impl Pace {
    /// When request `number` is due, given that the window has a free slot `now`. `None` if the run sends no more.
    pub fn due(&self, number: u64, now: Duration) -> Option<Duration> {
        let due = self.rate.map_or(now, |rate| planned(number, rate));
        let overtime_end = self.duration + self.duration.max(OVERTIME_MIN);
        if due < self.duration && now < overtime_end { Some(due) } else { None }
    }

    /// How many requests were due, and still not sent at the end of the overtime.
    pub fn unsent(&self, sent: u64) -> u64 {
        let Some(rate) = self.rate else { return 0 };
        let whole = (self.duration.as_secs_f64() * rate) as u64;
        let due = whole + u64::from(planned(whole, rate) < self.duration);
        due.saturating_sub(sent)
    }

    /// A quarter of this load. Files, connections and caches are ready after it.
    pub fn warm_up(self) -> Pace {
        Pace { duration: self.duration / 4, ..self }
    }
}

impl fmt::Display for Pace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(rate) = self.rate {
            write!(f, "{rate}/s, up to ")?;
        }
        write!(f, "{} in flight", self.in_flight)
    }
}

fn planned(number: u64, rate: f64) -> Duration {
    Duration::try_from_secs_f64(number as f64 / rate).unwrap_or(Duration::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn run_that_sends_all_that_is_due_leaves_nothing_unsent() {
        for (rate, ms) in [(30.0, 100), (0.5, 100), (200.0, 250), (7.0, 1000), (100.0, 290), (3.3, 10_000)] {
            let pace = Pace { in_flight: 1, rate: Some(rate), duration: Duration::from_millis(ms) };
            let due = (0..).map_while(|number| pace.due(number, Duration::ZERO)).count() as u64;
            assert_eq!((pace.unsent(due), pace.unsent(due - 1)), (0, 1), "{rate} for {ms} ms");
        }
    }
}
