//! The flags that `bench commit` and `bench images` share, and the loads that they measure one after the other.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use clap::Args;

use super::pace::Pace;
use super::period::Period;
use super::search::{self, RateSearch};
use crate::failure::BenchError;
use crate::report::{output, progress};
use crate::values;

/// Which loads are measured, when, and where their results go.
#[derive(Args, Debug)]
pub struct StepArguments {
    /// Search for the highest rate at which p99 stays below this time, such as 20ms. That measures up to 11 loads.
    #[arg(long, value_name = "TIME", value_parser = values::latency, conflicts_with_all = ["rate", "start_at"])]
    pub p99_below: Option<Duration>,
    /// With --nodes: begin to measure at this time, together with other load machines. It is a time such as
    /// 2027-03-01T14:30:00Z, or seconds since 1970. `bench merge` joins the machines' interval logs.
    #[arg(long, value_name = "TIME", value_parser = values::start_time)]
    pub start_at: Option<SystemTime>,
    /// Print JSON.
    #[arg(long, help_heading = "Output")]
    pub json: bool,
    /// Also write a page with the latency curves.
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    pub html: Option<PathBuf>,
    /// Also write the latencies of each second, as an HdrHistogram interval log (version 1.3, in nanoseconds).
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    pub interval_log: Option<PathBuf>,
}

/// The measured loads, in their order.
pub struct Steps<S> {
    pub all: Vec<S>,
    pub search: Option<RateSearch>,
}

impl StepArguments {
    /// Finds what would fail later, before anything is loaded.
    pub fn prepare(&self, paces: &[Pace]) -> Result<(), BenchError> {
        if paces.len() > 1 && (self.start_at.is_some() || self.p99_below.is_some()) {
            return Err("--start-at and --p99-below take one load: give --in-flight and --rate one number".into());
        }
        if self.html.is_some() && self.html == self.interval_log {
            return Err("--html and --interval-log name the same file: give each its own".into());
        }
        output::prepare_file(self.html.as_deref())?;
        output::prepare_file(self.interval_log.as_deref())
    }

    /// Measures each of the `paces`, and then the rates that a search tries.
    pub fn run<S: AsRef<Period>>(
        &self,
        paces: &[Pace],
        mut measure: impl FnMut(Pace) -> Result<S, BenchError>,
    ) -> Result<Steps<S>, BenchError> {
        let mut all = Vec::new();
        for &pace in paces {
            announce(&format!("step {} of {}: {pace}", all.len() + 1, paces.len()));
            all.push(measure(pace)?);
        }
        let Some(bound) = self.p99_below else { return Ok(Steps { all, search: None }) };
        let rate_max = all[0].as_ref().main().per_second();
        let search = RateSearch::run(bound, rate_max, |rate| {
            let pace = Pace { rate: Some(rate as f64), ..paces[0] };
            announce(&format!("searching: {pace}"));
            let step = measure(pace)?;
            let passes = search::keeps_bound(step.as_ref(), bound);
            all.push(step);
            Ok(passes)
        })?;
        Ok(Steps { all, search: Some(search) })
    }
}

/// Names the load above the lines of its seconds.
fn announce(stage: &str) {
    progress::stage(stage);
    output::note(stage);
}
