//! `bench merge`: one report from the interval logs of several load machines.
//!
//! Percentiles cannot be averaged, so the histograms are added, and the percentiles are those of all samples.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};

use crate::failure::{BenchError, failed};
use crate::measure::interval_log::{self, LoggedRun};
use crate::measure::period::LATE_MAX;
use crate::measure::timeline::{COLUMNS, Series, SeriesRecord};
use crate::report::numbers::{name_of, print_table};

/// The rates of runs that began further apart are not those of one load.
const STARTS_APART_MAX: Duration = LATE_MAX.saturating_mul(2);

#[derive(Args, Debug)]
pub struct MergeArguments {
    /// The files that --interval-log wrote on the load machines, which had the same --start-at.
    #[arg(required = true, value_name = "FILE", num_args = 1..=1024)]
    files: Vec<PathBuf>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Merges and prints. Fails if a machine has found an image lost, changed or repeated.
pub fn run(arguments: &MergeArguments) -> Result<(), BenchError> {
    let mut runs = Vec::new();
    for path in &arguments.files {
        let name = path.display().to_string();
        let run = interval_log::read(path).and_then(|run| checked(run, &runs)).map_err(failed(&name))?;
        runs.push((name, run));
    }
    let merged = merge(&runs)?;
    let of_all = |lines_of: fn(&LoggedRun) -> &Vec<String>| {
        let lines = runs.iter().flat_map(|(name, run)| lines_of(run).iter().map(move |line| format!("{name}: {line}")));
        Vec::from_iter(lines)
    };
    let remarks = of_all(|run| &run.remarks);
    let faults = of_all(|run| &run.faults);
    if arguments.json {
        let series = Value::from_iter(merged.iter().map(|record| (name_of(&record.series), record.json())));
        let result = json!({ "machines": runs.len(), "series": series, "remarks": remarks, "faults": faults });
        crate::report::output::say_json(result);
    } else {
        say!("all samples of {} load machines; latencies in milliseconds", runs.len());
        print_table(&COLUMNS, merged.iter().map(SeriesRecord::cells));
        for remark in &remarks {
            say!("{remark}");
        }
    }
    if faults.is_empty() { Ok(()) } else { Err(faults.join("; ").into()) }
}

/// Returns a run without its baseline, unless it does not fit the `earlier` ones.
fn checked(mut run: LoggedRun, earlier: &[(String, LoggedRun)]) -> Result<LoggedRun, BenchError> {
    run.series.retain(|series| series.record.series != Series::Baseline);
    let first = run.series.first().ok_or("has no measurement")?;
    if run.series.iter().any(|series| series.began != first.began) {
        return Err("has several loads: measure with --start-at, which takes one".into());
    }
    for (name, other) in earlier {
        if other.id == run.id {
            return Err(format!("is the same run as {name}: name each machine's file once").into());
        }
        let has_commits = |run: &LoggedRun| run.series[0].record.series == Series::Cluster;
        if has_commits(other) != has_commits(&run) {
            return Err(format!("is of another command than {name}: merge commits and images separately").into());
        }
        let apart = first.began.abs_diff(other.series[0].began);
        if apart > STARTS_APART_MAX {
            let seconds = apart.as_secs_f64();
            return Err(format!("began {seconds:.1} s apart from {name}: give all machines one --start-at").into());
        }
    }
    Ok(run)
}

/// The rate of a series refers to the time from the first start to its last sample on any machine.
fn merge(runs: &[(String, LoggedRun)]) -> Result<Vec<SeriesRecord>, BenchError> {
    let all = || runs.iter().flat_map(|(_, run)| &run.series);
    let start = all().map(|series| series.began).min().unwrap_or_default();
    let mut merged: Vec<SeriesRecord> = Vec::new();
    for series in all() {
        let own = &series.record;
        let at = merged.iter().position(|sum| sum.series == own.series).unwrap_or_else(|| {
            merged.push(SeriesRecord::new(own.series));
            merged.len() - 1
        });
        let sum = &mut merged[at];
        sum.latencies.add(&own.latencies).map_err(failed("adding histograms"))?;
        sum.bytes = sum.bytes.saturating_add(own.bytes);
        sum.lasted = sum.lasted.max(series.began - start + own.lasted);
    }
    Ok(merged)
}
