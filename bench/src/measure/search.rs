//! Finds, by bisection, the highest rate at which p99 stays below a bound.

use std::time::Duration;

use serde_json::{Value, json};

use super::period::Period;
use super::timeline::SeriesRecord;
use crate::failure::BenchError;
use crate::report::numbers::measured_us;

const TRIALS_MAX: u32 = 10;
/// The search ends when a rate that failed is at most this much above one that passed.
const PRECISION: f64 = 0.05;

/// Rates are whole numbers. `passed < failed`.
#[derive(Debug, PartialEq)]
pub struct RateSearch {
    bound: Duration,
    /// The highest rate that kept the bound.
    passed: Option<u64>,
    /// The lowest that did not.
    failed: Option<u64>,
}

impl RateSearch {
    /// `rate_max` is what a closed loop reached: a higher rate can only build a queue. `passes` tries a rate.
    pub fn run(
        bound: Duration,
        rate_max: f64,
        mut passes: impl FnMut(u64) -> Result<bool, BenchError>,
    ) -> Result<RateSearch, BenchError> {
        let mut search = RateSearch { bound, passed: None, failed: None };
        let mut rate = (rate_max as u64).max(1);
        for _ in 0..TRIALS_MAX {
            if passes(rate)? {
                search.passed = Some(rate);
            } else {
                search.failed = Some(rate);
            }
            let Some(high) = search.failed else { break };
            let low = search.passed.unwrap_or(0);
            if high - low <= 1 || (high - low) as f64 <= PRECISION * low as f64 {
                break;
            }
            rate = low.midpoint(high);
        }
        Ok(search)
    }

    pub fn text(&self) -> String {
        let bound = format!("p99 below {} ms", self.bound.as_secs_f64() * 1e3);
        match (self.passed, self.failed) {
            (Some(rate), Some(failed)) => format!("highest rate with {bound}: {rate}/s; {failed}/s missed it"),
            (Some(rate), None) => {
                format!("highest rate with {bound}: {rate}/s, all that a closed loop reached; try a higher --in-flight")
            }
            (None, failed) => format!("no rate had {bound}; the lowest that was tried is {}/s", failed.unwrap_or(1)),
        }
    }

    pub fn json(&self) -> Value {
        json!({ "p99_below_us": self.bound.as_secs_f64() * 1e6, "rate": self.passed, "failed_rate": self.failed })
    }
}

/// Whether all that was due was sent, and each series has its p99 below the bound.
pub fn keeps_bound(period: &Period, bound: Duration) -> bool {
    let is_below =
        |record: &SeriesRecord| measured_us(&record.latencies, 99.0).is_some_and(|us| us < bound.as_secs_f64() * 1e6);
    period.unsent == 0 && period.series.iter().all(is_below)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn search(rate_max: f64, limit: u64) -> (Option<u64>, Option<u64>) {
        let search = RateSearch::run(Duration::ZERO, rate_max, |rate| Ok(rate <= limit)).unwrap();
        (search.passed, search.failed)
    }

    #[test]
    fn limit_is_found_within_five_percent() {
        for limit in [700, 3333, 9000, 9999] {
            let (Some(passed), Some(failed)) = search(10_000.0, limit) else { panic!("{limit}") };
            assert!(passed <= limit && limit < failed && failed * 100 <= passed * 105, "{passed} {failed}");
        }
        assert_eq!(search(10_000.0, 20_000), (Some(10_000), None));
        assert_eq!(search(10_000.0, 0), (None, Some(19)));
        assert_eq!(search(0.2, 0), (None, Some(1)));
    }
}
