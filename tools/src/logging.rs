//! The log of every command, on standard error.
//!
//! A thread of its own writes it, so that a terminal, pipe or disk that accepts no more lines neither blocks nor ends a
//! node. Lines that cannot be written are lost and counted. The next line that can be written says how many.

use std::io::{self, IsTerminal, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use tracing_subscriber::EnvFilter;

use crate::exit::{Cause, Failure};
use crate::moment;

/// Lines that wait to be written.
const LINES_MAX: usize = 4096;
/// Time until the next attempt to write after a failure, if no new line comes.
const AGAIN: Duration = Duration::from_secs(1);
/// How long the program waits at its end for lines to be written.
const FAREWELL: Duration = Duration::from_secs(1);

/// The running log. Dropping it waits until the remaining lines are written.
pub struct Logging {
    counts: Arc<Counts>,
}

#[derive(Default)]
struct Counts {
    waiting: AtomicU64, // at most LINES_MAX and what is being written
    lost: AtomicU64,    // since the last report
}

impl Logging {
    /// Logs what `filter` lets pass.
    pub fn start(filter: &str) -> Result<Logging, Failure> {
        let parsed = EnvFilter::try_new(filter).map_err(|error| {
            Failure::new(Cause::Usage, format!("--log {filter}: {error}; example: info,link=debug"))
        })?;
        let (queue, lines) = sync_channel(LINES_MAX);
        let counts = Arc::new(Counts::default());
        let writer = counts.clone();
        thread::Builder::new()
            .name("log".to_owned())
            .spawn(move || write(&lines, &writer, &mut io::stderr()))
            .map_err(|error| Failure::new(Cause::Machine, format!("cannot start a thread for the log: {error}")))?;
        let line = Line { queue, counts: counts.clone() };
        tracing_subscriber::fmt()
            .with_env_filter(parsed)
            .with_writer(move || line.clone())
            .with_ansi(io::stderr().is_terminal())
            .log_internal_errors(false) // It would panic where standard error cannot be written.
            .init();
        Ok(Logging { counts })
    }
}

impl Drop for Logging {
    fn drop(&mut self) {
        let start = Instant::now();
        while self.counts.waiting.load(Ordering::Acquire) > 0 && start.elapsed() < FAREWELL {
            thread::sleep(Duration::from_millis(1));
        }
    }
}

/// Takes one event in each call of `write`.
#[derive(Clone)]
struct Line {
    queue: SyncSender<Vec<u8>>,
    counts: Arc<Counts>,
}

impl Write for Line {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.counts.waiting.fetch_add(1, Ordering::AcqRel);
        if self.queue.try_send(line.to_vec()).is_err() {
            self.counts.waiting.fetch_sub(1, Ordering::AcqRel);
            self.counts.lost.fetch_add(1, Ordering::AcqRel);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes lines until all senders are gone.
fn write(lines: &Receiver<Vec<u8>>, counts: &Counts, out: &mut impl Write) {
    let mut is_torn = false; // the last line may have been written in part
    loop {
        let lost = counts.lost.load(Ordering::Acquire);
        let received = match lost {
            0 => lines.recv().map_err(RecvTimeoutError::from),
            _ => lines.recv_timeout(AGAIN),
        };
        if received == Err(RecvTimeoutError::Disconnected) {
            return;
        }
        if lost > 0 {
            is_torn = out.write_all(&tell_lost(lost, is_torn)).is_err();
            if !is_torn {
                counts.lost.fetch_sub(lost, Ordering::AcqRel);
            }
        }
        let Ok(line) = received else { continue };
        if is_torn || out.write_all(&line).is_err() {
            counts.lost.fetch_add(1, Ordering::AcqRel);
            is_torn = true;
        }
        counts.waiting.fetch_sub(1, Ordering::AcqRel);
    }
}

fn tell_lost(lost: u64, is_torn: bool) -> Vec<u8> {
    let start = if is_torn { "\n" } else { "" };
    let now = moment::now_ms();
    let why = "nobody read it, or its disk was full";
    format!("{start}{}  WARN helio: {lost} lines of this log are lost: {why}\n", moment::show(now)).into_bytes()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::io::{self, Write};
    use std::sync::atomic::Ordering;
    use std::sync::mpsc::sync_channel;

    use super::{Line, write};

    /// A disk with room for `room` bytes. After `full` refused writes it has room again.
    struct Disk {
        room: usize,
        full: u32,
        written: Vec<u8>,
    }

    impl Write for Disk {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            if self.room == 0 {
                self.full -= 1;
                self.room = if self.full == 0 { usize::MAX } else { 0 };
                return Err(io::ErrorKind::StorageFull.into());
            }
            let taken = bytes.len().min(self.room);
            self.room -= taken;
            self.written.extend(&bytes[..taken]);
            Ok(taken)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn lost_lines_are_counted_and_told_on_a_line_of_their_own() {
        let (queue, lines) = sync_channel(6);
        let mut line = Line { queue, counts: Default::default() };
        for number in 1..=8 {
            line.write_all(format!("line {number}\n").as_bytes()).unwrap(); // Two find no room in the queue.
        }
        let counts = line.counts.clone();
        drop(line);
        let mut disk = Disk { room: 0, full: 1, written: Vec::new() };
        write(&lines, &counts, &mut disk);
        let text = String::from_utf8(disk.written).unwrap();
        assert!(text.starts_with('\n') && text.contains("3 lines of this log are lost"), "{text}");
        assert!(text.ends_with("full\nline 2\nline 3\nline 4\nline 5\nline 6\n"), "{text}");
        assert_eq!(counts.waiting.load(Ordering::Acquire), 0);
    }
}
