//! `helio log repair`: makes the repairs that a stopped node would make at its next start, and nothing else. Uses the
//! code of the start (`node::repair`).

use std::io::{self, Write};

use disk::DataDir;
use logic::group::consensus::RecoveryPlan;
use node::forecast;
use serde_json::json;

use super::arguments::RepairArguments;
use super::verify::{cause, refusal};
use crate::terminal::exit::{Cause, Failure, printed};

/// Lists the repairs, or makes them.
pub fn run(arguments: &RepairArguments) -> Result<(), Failure> {
    let RepairArguments { log, yes, json } = arguments;
    let path = &inspect::one_data_dir(&log.paths)?;
    if *path != log.paths[0] {
        note!("helio: this concerns the whole data directory {}", path.display());
    }
    if let Some(in_use) = DataDir::in_use(path) {
        return Err(Failure::new(Cause::Data, in_use));
    }
    let recovery = || forecast(path).map_err(|error| Failure::new(Cause::File, error));
    let before = recovery()?;
    if let RecoveryPlan::Refuse(_) = before.plan {
        return Err(refusal(path, &before));
    }
    let steps = if *yes { node::repair::repair(path) } else { node::repair::plan(path) };
    let steps = steps.map_err(|error| Failure::new(Cause::Data, error))?;
    let now = if *yes { recovery()?.plan } else { before.plan };
    printed(print(&steps, &now, *yes, *json))?;
    match cause(&now).filter(|_| !yes) {
        None => Ok(()),
        Some(cause) => Err(Failure::new(cause, format!("{}: {now}", path.display()))),
    }
}

fn print(steps: &[String], recovery: &RecoveryPlan, is_done: bool, json: bool) -> io::Result<()> {
    let mut out = io::stdout().lock();
    if json {
        let value = json!({
            "steps": steps, "done": is_done, "judgement": recovery.name(), "next_start": recovery.to_string(),
        });
        return writeln!(out, "{value:#}");
    }
    match (steps.is_empty(), is_done) {
        (true, _) => writeln!(out, "nothing to repair")?,
        (false, true) => writeln!(out, "done:")?,
        (false, false) => writeln!(out, "the node would do this at its next start, and --yes does it now:")?,
    }
    for step in steps {
        writeln!(out, "  {step}")?;
    }
    writeln!(out, "{recovery}")
}
