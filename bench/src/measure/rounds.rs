//! Measurements that are repeated in rounds, because the speed of a machine drifts.

use std::ops::RangeInclusive;

use crate::failure::BenchError;
use crate::report::numbers::median;
use crate::report::progress;

/// The most trials that `count_for` makes.
const TRIALS_MAX: usize = 5;

/// Runs the rounds from 1 on, and shows their progress. Returns the median of each figure.
pub fn measure<const N: usize>(
    count: u64,
    mut round: impl FnMut(u64) -> Result<[f64; N], BenchError>,
) -> Result<[f64; N], BenchError> {
    let staged = |number| {
        progress::stage(format!("round {number} of {count}"));
        round(number)
    };
    medians((1..=count).map(staged))
}

/// The median of each figure. It stops at the first round that fails.
pub fn medians<const N: usize>(
    rounds: impl Iterator<Item = Result<[f64; N], BenchError>>,
) -> Result<[f64; N], BenchError> {
    let rounds: Vec<[f64; N]> = rounds.collect::<Result<_, _>>()?;
    Ok(std::array::from_fn(|figure| median(rounds.iter().map(|round| round[figure]))))
}

/// The order of the candidates in a round. They take turns at going first.
pub fn order(round: usize, candidates: usize) -> impl Iterator<Item = usize> {
    (round..round + candidates).map(move |turn| turn % candidates)
}

/// Finds how many images a turn moves in `seconds`, within `counts`. Its trials also warm up. `rate_of` runs one.
pub fn count_for(
    seconds: f64,
    counts: RangeInclusive<u64>,
    mut rate_of: impl FnMut(u64) -> Result<f64, BenchError>,
) -> Result<u64, BenchError> {
    let mut count = *counts.start();
    for trial in 0..TRIALS_MAX {
        // It never falls, so that one stall does not shorten all turns.
        let fitting = ((rate_of(count)? * seconds) as u64).clamp(count, *counts.end());
        // The first trial is cold, and a much shorter one has mostly measured its start.
        let is_reliable = trial > 0 && fitting <= count * 2;
        count = fitting;
        if is_reliable {
            break;
        }
    }
    Ok(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn count_fills_the_turn_despite_a_slow_start_and_keeps_its_bounds() {
        let count = |per_second: f64| {
            count_for(1.0, 10..=5000, |count| Ok(count as f64 / (0.1 + count as f64 / per_second))).expect("no failure")
        };
        assert!((750..=900).contains(&count(1000.0)), "{}", count(1000.0));
        assert_eq!([1.0, 1e9].map(count), [10, 5000]);
    }

    #[test]
    fn stall_in_the_last_trial_does_not_lower_the_count() {
        let mut rates = [400.0, 900.0, 50.0].into_iter();
        assert_eq!(count_for(1.0, 10..=5000, |_| Ok(rates.next().expect("three trials"))).expect("no failure"), 900);
    }
}
