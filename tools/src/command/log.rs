//! `helio log`: shows the contents of log segments. Reads them in place with the reader that recovery uses.

mod arguments;
mod changes;
pub mod entry;
mod filter;
mod follow;
pub mod history;
mod print;
mod repair;
mod stat;
mod terms;
mod verify;

use std::io::{self, BufWriter};
use std::path::PathBuf;

use inspect::log::segments::LogFolder;

use self::arguments::DumpArguments;
pub use self::arguments::LogCommand;
use self::filter::EntryFilter;
use self::print::EntryPrinter;
use crate::terminal::exit::{Failure, printed};

/// Dump, stat, verify or repair.
pub fn run(command: &LogCommand) -> Result<(), Failure> {
    if let LogCommand::Dump(arguments) = command {
        arguments.filter.check()?;
    }
    match command {
        LogCommand::Verify(arguments) => verify::run(arguments),
        LogCommand::Repair(arguments) => repair::run(arguments),
        LogCommand::Dump(arguments) if arguments.follow => follow::run(arguments),
        LogCommand::Dump(arguments) => show(&arguments.log.paths, |log| dump(log, arguments)),
        LogCommand::Stat(arguments) => show(&arguments.log.paths, |log| stat::stat(&log.segments, arguments.json)),
    }
}

/// Prints a log with `print`. The warnings come last, so that they do not scroll away.
fn show(paths: &[PathBuf], print: impl FnOnce(&mut LogFolder) -> io::Result<()>) -> Result<(), Failure> {
    let mut log = LogFolder::from_paths(paths)?;
    printed(print(&mut log))?;
    for fault in &log.faults {
        fault.warn();
    }
    log.error.map_or(Ok(()), |error| Err(error.into()))
}

/// Prints every entry, and every place where an entry is damaged.
fn dump(log: &mut LogFolder, arguments: &DumpArguments) -> io::Result<()> {
    let mut filter = EntryFilter::new(&arguments.filter);
    log.faults.extend(filter.names.learn_snapshots(log));
    let is_head_kept = !filter.is_empty();
    let mut printer = EntryPrinter::new(BufWriter::new(io::stdout().lock()), arguments.json, filter, is_head_kept);
    for segment in &log.segments {
        printer.segment(&segment.path, &segment.header)?;
        segment.walk().try_for_each(|entry| match entry {
            Ok(found) => printer.entry(&segment.header, &found),
            Err(damage) => printer.bad(&segment.header, damage.offset, damage.reason, damage.used_bytes),
        })?;
        if segment.reader().is_none() {
            note!(
                "helio: the node has reused segment {} meanwhile: its entries may be left out",
                segment.header.segment.0
            );
        }
    }
    printer.flush()?;
    if printer.has_no_match() {
        note!("helio: no entry matches the filters");
    }
    Ok(())
}
