//! `helio log`: shows the contents of log segments. Reads them in place with the reader that recovery uses.

mod arguments;
mod changes;
pub mod entry;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
pub mod fake_log;
mod filter;
mod follow;
pub mod history;
mod print;
mod repair;
pub mod routes;
mod stat;
mod verify;

use std::io::{self, BufWriter, Write};

use logic::group::log::EntryKind;
use logic::group::log::layout::{ENTRY_ALIGN_BYTES, SEGMENT_HEADER_BYTES};

use self::arguments::DumpArguments;
pub use self::arguments::LogCommand;
use self::filter::Filter;
use self::print::Printer;
use crate::exit::{Failure, printed};
use inspect::log::segments::{Segment, segments};

/// Dump, stat, verify or repair.
pub fn run(command: &LogCommand) -> Result<(), Failure> {
    match command {
        LogCommand::Verify(arguments) => verify::run(arguments),
        LogCommand::Repair(arguments) => repair::run(arguments),
        LogCommand::Dump(arguments) if arguments.follow => follow::run(arguments),
        LogCommand::Dump(arguments) => printed(dump(&segments(&arguments.path)?, arguments)),
        LogCommand::Stat(arguments) => printed(stat::stat(&segments(&arguments.path)?, arguments.json)),
    }
}

fn dump(segments: &[Segment], arguments: &DumpArguments) -> io::Result<()> {
    let filter = Filter::new(&arguments.filter);
    let is_head_kept = !filter.is_empty();
    let mut printer = Printer::new(BufWriter::new(io::stdout().lock()), arguments.json, filter, is_head_kept);
    for segment in segments {
        dump_segment(segment, &mut printer)?;
    }
    printer.flush()
}

/// Prints every entry, and every place where an entry is damaged.
fn dump_segment(segment: &Segment, printer: &mut Printer<impl Write>) -> io::Result<()> {
    let reader = segment.reader();
    let header = *reader.header();
    printer.segment(&segment.path, &header)?;
    // Read first, so that entries which a running node appends meanwhile are not taken for damage.
    let used_end = reader.used_end(0);
    let mut offset = SEGMENT_HEADER_BYTES;
    loop {
        match reader.entry(offset) {
            Ok(found) => {
                printer.entry(&header, &found)?;
                offset = found.next;
                if found.header.kind == EntryKind::Seal {
                    return Ok(());
                }
            }
            Err(_) if offset >= used_end || segment.is_given_away(&reader) => return Ok(()),
            Err(reason) => {
                printer.bad(&header, offset, reason, used_end - offset)?;
                let Some(found) = reader.resync(offset + ENTRY_ALIGN_BYTES).next() else { return Ok(()) };
                offset = found.offset;
            }
        }
    }
}
