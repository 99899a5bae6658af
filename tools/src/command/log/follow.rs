//! `helio log dump --follow`: shows entries as a running node writes them, each once.
//!
//! Each poll reads only new bytes, and the entry that was shown last. If that entry has changed, the node has cut its
//! log (a log repair), and the entries that replace the old ones are shown. A place without an entry is simply not
//! written yet, unless a later entry proves that it was durable: then it is damaged, and skipped.

use std::collections::VecDeque;
use std::io::{self, BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use disk::dir::segments_in;
use inspect::data_dir_at;
use inspect::log::live_segment::{LiveSegment, ShownEntry};
use inspect::log::segments::{LogFolder, no_segment, unreadable};
use logic::group::log::layout::SEGMENT_HEADER_BYTES;
use logic::group::log::{EntryError, LogPosition};
use logic::io::events::SegmentId;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::arguments::DumpArguments;
use super::filter::EntryFilter;
use super::print::EntryPrinter;
use crate::process::signals::{SecondSignal, on_stop};
use crate::terminal::exit::{Cause, Failure, printed};

/// How often the log is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum entries that are remembered in case the log is cut: more than fit into the segments that can be cut.
const SHOWN_MAX: usize = 1 << 20;

/// Shows existing and new entries, until interrupted or until nobody reads the output any more.
pub fn run(arguments: &DumpArguments) -> Result<(), Failure> {
    // A second signal ends it at once, should the output be stuck.
    let stop = on_stop(Arc::default(), SecondSignal::Exits)?;
    let mut tail = LogTail::new(folder(&arguments.log.paths)?);
    let mut filter = EntryFilter::new(&arguments.filter);
    let log = LogFolder::from_folder(&tail.folder);
    for fault in log.faults.iter().chain(&filter.names.learn_snapshots(&log)) {
        fault.warn();
    }
    drop(log);
    let mut printer = EntryPrinter::new(BufWriter::new(io::stdout().lock()), arguments.json, filter, true);
    loop {
        let poll = tail.poll(&mut printer, &stop);
        match poll.and_then(|()| printer.flush().map_err(FollowError::Print)) {
            Ok(()) if stop.load(Ordering::Acquire) || is_output_closed() => return Ok(()),
            Ok(()) => thread::sleep(POLL_INTERVAL),
            Err(FollowError::Print(error)) => return printed(Err(error)),
            Err(FollowError::Read(path, error)) => return Err(unreadable(&path, &error).into()),
        }
    }
}

/// The folder that has the segments of `paths`.
fn folder(paths: &[PathBuf]) -> Result<PathBuf, Failure> {
    let path = &paths[0];
    if paths.len() > 1 || path.is_file() {
        let text = "--follow goes on from segment to segment: name the data directory of one node";
        return Err(Failure::new(Cause::Usage, format!("{}: {text}", path.display())));
    }
    if let Some(view) = data_dir_at(path)? {
        return Ok(view.log_dir());
    }
    match segments_in(path) {
        Ok(segments) if segments.is_empty() => Err(no_segment(path).into()),
        Ok(_) => Ok(path.to_owned()),
        Err(error) => Err(unreadable(path, &error).into()),
    }
}

/// Whether the reader of the output has gone. Never true for a file or terminal.
fn is_output_closed() -> bool {
    let stdout = io::stdout();
    let mut looked_at = [PollFd::new(&stdout, PollFlags::empty())];
    let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
    poll(&mut looked_at, Some(&at_once)).is_ok() && looked_at[0].revents().intersects(PollFlags::ERR | PollFlags::HUP)
}

/// An error that ends the command.
#[derive(Debug)]
enum FollowError {
    Print(io::Error),
    Read(PathBuf, io::Error),
}

fn read_error(path: &Path) -> impl FnOnce(io::Error) -> FollowError {
    let path = path.to_owned();
    move |error| FollowError::Read(path, error)
}

/// The place of the next entry, and the entries that were shown.
struct LogTail {
    folder: PathBuf,
    open: Option<LiveSegment>,
    /// The segment that was read before; the next one is later.
    left: Option<SegmentId>,
    /// In the order of the log, at most SHOWN_MAX.
    shown: VecDeque<ShownEntry>,
    /// The rest of the open segment was searched for entries after a bad place. After the first poll this is true from
    /// the start: the next segment will prove damage, which is cheaper than reading the rest of this one.
    is_searched: bool,
    is_first_poll: bool,
}

impl LogTail {
    fn new(folder: PathBuf) -> LogTail {
        LogTail { folder, open: None, left: None, shown: VecDeque::new(), is_searched: false, is_first_poll: true }
    }

    /// Shows all entries that were not shown yet.
    fn poll(&mut self, printer: &mut EntryPrinter<impl Write>, stop: &AtomicBool) -> Result<(), FollowError> {
        if let Some(open) = &mut self.open
            && !open.begin_turn().map_err(read_error(&open.path))?
        {
            self.leave_vanished();
        }
        self.go_back(printer)?;
        while !stop.load(Ordering::Acquire) {
            if self.open.is_none() && !self.open_next(printer)? {
                break;
            }
            match self.show_entries(printer, stop)? {
                None => self.leave(),
                Some(reason) if self.pass_damage(reason, printer)? => {}
                Some(_) => break,
            }
        }
        self.is_first_poll = false;
        Ok(())
    }

    /// Opens the next segment; false if it does not exist yet.
    fn open_next(&mut self, printer: &mut EntryPrinter<impl Write>) -> Result<bool, FollowError> {
        for (segment, path, is_last) in self.segments_behind(self.left)? {
            if let Some(left) = self.left.filter(|left| left.0 + 1 < segment.0) {
                note!("helio: segments {} to {} were removed before they were read", left.0 + 1, segment.0 - 1);
            }
            match LiveSegment::open(&path, SEGMENT_HEADER_BYTES) {
                Ok(Ok(open)) => {
                    printer.segment(&path, &open.header).map_err(FollowError::Print)?;
                    self.open = Some(open);
                    self.is_searched = !self.is_first_poll;
                    return Ok(true);
                }
                // A segment gets its name after its header. So if the last one has a bad header, it was never used and
                // may be created again; any other is damaged.
                Ok(Err(_)) if is_last => return Ok(false),
                Ok(Err(error)) => note!("helio: {}: bad: {error}", path.display()),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(FollowError::Read(path, error)),
            }
            self.left = Some(segment);
        }
        Ok(false)
    }

    /// The segments after `left`, ascending, each with whether it is the last.
    fn segments_behind(&self, left: Option<SegmentId>) -> Result<Vec<(SegmentId, PathBuf, bool)>, FollowError> {
        let segments = segments_in(&self.folder).map_err(read_error(&self.folder))?;
        let last = segments.last().map(|(segment, _)| *segment);
        let after = segments.into_iter().filter(|(segment, _)| left.is_none_or(|left| *segment > left));
        Ok(after.map(|(segment, path)| (segment, path, Some(segment) == last)).collect())
    }

    /// Shows entries up to the seal (`None`), or up to the first place without an entry.
    fn show_entries(
        &mut self,
        printer: &mut EntryPrinter<impl Write>,
        stop: &AtomicBool,
    ) -> Result<Option<EntryError>, FollowError> {
        let open = self.open.as_mut().expect("the caller opened it");
        loop {
            if let Err(reason) = open.fill().map_err(read_error(&open.path))? {
                return Ok(Some(reason));
            }
            let found = match open.entry() {
                Ok(found) if !stop.load(Ordering::Acquire) => found,
                other => return Ok(Some(other.err().unwrap_or(EntryError::Zeros))),
            };
            printer.entry(&open.header, &found).map_err(FollowError::Print)?;
            if self.shown.len() == SHOWN_MAX {
                self.shown.pop_front();
            }
            let shown = open.identify(&found);
            self.shown.push_back(shown);
            open.offset = shown.next;
            if shown.is_seal {
                return Ok(None);
            }
        }
    }

    /// Skips a place without an entry if a later entry proves that there was one. False: nothing was written there yet.
    fn pass_damage(&mut self, reason: EntryError, printer: &mut EntryPrinter<impl Write>) -> Result<bool, FollowError> {
        if !self.is_damage()? {
            return Ok(false);
        }
        let open = self.open.as_mut().expect("the caller opened it");
        // Read the place again after the proof: it may have been half written, or the file may be reused for newer
        // entries.
        if !open.begin_turn().map_err(read_error(&open.path))? {
            self.leave_vanished();
            return Ok(true);
        }
        if open.fill().map_err(read_error(&open.path))?.is_ok() {
            return Ok(true);
        }
        let (next, used) = open.scan_past_damage().map_err(read_error(&open.path))?;
        printer.bad(&open.header, open.offset, reason, used).map_err(FollowError::Print)?;
        self.is_searched = false;
        match next {
            Some(next) => open.offset = next,
            None => self.leave(),
        }
        Ok(true)
    }

    fn is_damage(&mut self) -> Result<bool, FollowError> {
        let open = self.open.as_mut().expect("the caller opened it");
        let bad = LogPosition { segment: open.header.segment, offset: open.offset };
        if !std::mem::replace(&mut self.is_searched, true) && open.proves_itself().map_err(read_error(&open.path))? {
            return Ok(true);
        }
        for (_, path, _) in self.segments_behind(Some(bad.segment))? {
            // A segment that cannot be read proves nothing. It is handled when its turn comes.
            if let Ok(Ok(mut later)) = LiveSegment::open(&path, SEGMENT_HEADER_BYTES)
                && later.proves(bad).map_err(read_error(&path))?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn leave(&mut self) {
        self.left = self.open.take().map(|open| open.header.segment).or(self.left);
    }

    fn leave_vanished(&mut self) {
        if let Some(open) = &self.open {
            note!("helio: segment {} was removed before all of it was read", open.header.segment.0);
        }
        self.leave();
    }

    /// Returns to the place where the log was cut, if the entry that was shown last has changed.
    fn go_back(&mut self, printer: &mut EntryPrinter<impl Write>) -> Result<(), FollowError> {
        let mut reading = None;
        let Some(last) = self.shown.back() else { return Ok(()) };
        if self.is_there(last, &mut reading)? {
            return Ok(());
        }
        // A cut removes the end of the log, so a binary search finds the place.
        let mut kept = 0;
        let mut end = self.shown.len();
        while kept < end {
            let middle = kept.midpoint(end);
            if self.is_there(&self.shown[middle], &mut reading)? {
                kept = middle + 1;
            } else {
                end = middle;
            }
        }
        // Nothing was cut: the file was reused between the two checks.
        let Some(&cut) = self.shown.get(kept) else { return Ok(()) };
        self.shown.truncate(kept);
        let at = match self.shown.back() {
            Some(last) if last.is_seal => LogPosition::first(SegmentId(last.segment.0 + 1)),
            Some(last) => LogPosition { segment: last.segment, offset: last.next },
            None => LogPosition { segment: cut.segment, offset: cut.offset },
        };
        note!("helio: the node cut its log at {at}: the next entries replace those that were shown from there on");
        self.open = None;
        self.left = Some(SegmentId(at.segment.0 - 1));
        if self.open_next(printer)?
            && let Some(open) = self.open.as_mut().filter(|open| open.header.segment == at.segment)
        {
            open.offset = at.offset;
        }
        Ok(())
    }

    /// Whether an entry is still as it was shown. True if its segment was removed, since such a segment cannot have
    /// been cut.
    fn is_there(&self, shown: &ShownEntry, reading: &mut Option<LiveSegment>) -> Result<bool, FollowError> {
        if reading.as_ref().is_none_or(|open| open.header.segment != shown.segment) {
            *reading = None;
            for (segment, path, _) in self.segments_behind(Some(SegmentId(shown.segment.0 - 1)))? {
                if segment == shown.segment
                    && let Ok(Ok(open)) = LiveSegment::open(&path, SEGMENT_HEADER_BYTES)
                {
                    *reading = Some(open);
                }
            }
        }
        match reading {
            Some(open) if open.header.segment == shown.segment => open.holds(shown).map_err(read_error(&open.path)),
            _ => Ok(true),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "follow_test.rs"]
mod tests;
