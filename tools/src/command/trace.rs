//! `helio trace`: shows the history of an image, from the data directories of some nodes.

mod arguments;
mod print;

pub use self::arguments::TraceArguments;
use crate::terminal::exit::{Cause, Failure, printed};

/// Prints the history. Fails if no directory knows the image.
pub fn run(arguments: &TraceArguments) -> Result<(), Failure> {
    let mut report = inspect::trace::trace(&arguments.data, &arguments.drive, arguments.image)?;
    if !report.directories.is_empty() {
        printed(print::print(arguments, &report))?;
    }
    // Like `dump` and `stat`, it shows what is still readable, and names on standard error each file that it expected
    // and could not use.
    for fault in report.directories.iter().flat_map(|directory| &directory.source.faults) {
        fault.warn();
    }
    for drive in report.directories.iter().flat_map(|directory| &directory.source.assumed_drives) {
        note!("helio: read {}, where its node last had it: for a backup, name its copy with --drive", drive.display());
    }
    if let Some(last) = report.unread.pop() {
        for error in &report.unread {
            note!("helio: {error}");
        }
        return Err(last.into());
    }
    if report.is_found() {
        return Ok(());
    }
    let entries = report.indexes.map_or("no entries".to_owned(), |(first, last)| format!("entries {first} to {last}"));
    let snapshots = if report.trace.is_state_unknown() { ", and no snapshot that goes with them" } else { "" };
    Err(Failure::new(
        Cause::NotFound,
        format!(
            "{}: in none of the {} data directories, whose logs have {entries}{snapshots}: check the id, or add those of further nodes",
            arguments.image,
            report.directories.len()
        ),
    ))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "trace/life_test.rs"]
mod tests;
