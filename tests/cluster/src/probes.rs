//! Fills the log with records that change nothing.

use std::time::{Duration, Instant};

use client::{Options, ProbeLoad, ProbePlan};
use proto::client::Target;

use crate::{Problem, problem};

/// For how long all probes may be refused.
const PATIENCE: Duration = Duration::from_secs(90);

/// Commits `count` probes of 1,000 bytes. Refused ones are repeated: a key is rate-limited, and a leader may hand over.
pub fn commit(options: &Options, count: u64) -> Result<(), Problem> {
    let mut missing = count;
    let mut progressed = Instant::now();
    while missing > 0 {
        if progressed.elapsed() > PATIENCE {
            return Err(Problem(format!("{missing} probes are refused for good")));
        }
        let plan = ProbePlan { in_flight: 16, payload_bytes: 1000, duration: PATIENCE, count_max: Some(missing) };
        let mut load = ProbeLoad::connect(options, Target::Any).map_err(problem("probes"))?;
        let committed = load.run(&plan, |_| {}).map_err(problem("probes"))?.committed;
        if committed > 0 {
            missing -= committed;
            progressed = Instant::now();
        }
    }
    Ok(())
}
