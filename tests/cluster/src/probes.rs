//! Fills the log with records that change nothing.

use std::time::{Duration, Instant};

use heliograph::{Options, ProbeLoad, ProbePlan};
use proto::client::CoreSelector;

use crate::{Problem, problem};

/// Commits `count` probes of 1,000 bytes. Refused ones are repeated: a key is rate-limited, and a leader may hand over.
/// One attempt may take `timeout`, and all attempts together three times as long.
pub fn commit(options: &Options, count: u64, timeout: Duration) -> Result<(), Problem> {
    let mut missing = count;
    let begun = Instant::now();
    while missing > 0 {
        if begun.elapsed() > 3 * timeout {
            return Err(Problem(format!("{missing} probes are refused for good")));
        }
        let plan = ProbePlan { in_flight: 16, payload_bytes: 1000, duration: timeout, count_max: Some(missing) };
        let mut load = ProbeLoad::connect(options, CoreSelector::Any).map_err(problem("probes"))?;
        let report = load.run(&plan, |_| {}).map_err(problem("probes"))?;
        if report.committed + report.refused != missing {
            return Err(Problem(format!("not all of {missing} probes were answered: {report:?}")));
        }
        missing = report.refused;
    }
    Ok(())
}
