//! Measurements that are repeated in rounds, because the speed of a machine drifts.

use crate::failure::BenchError;
use crate::report::numbers::median;
use crate::report::progress;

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
