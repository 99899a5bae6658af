//! The log of every command, on standard error.
//!
//! A thread of its own writes it, so that a terminal, pipe or disk that accepts no more lines neither blocks nor ends a
//! node. Lines that cannot be written are lost and counted. The next line that can be written says how many.
//!
//! Lines of the audit trail pass every filter, and have capacity in the queue that other lines cannot take.

use std::io::{self, IsTerminal, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use admin::text::utc_time;
use proto::audit;
use tracing::{Level, Metadata};
use tracing_subscriber::filter::{FilterExt, Targets};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer};

use crate::terminal::exit::{Cause, Failure};

/// The most lines that wait to be written.
const LINES_MAX: u64 = 4096;
/// Further capacity for lines of the audit trail. A node that catches up writes a whole trail at once.
const AUDIT_LINES_MAX: u64 = 2 * audit::EVENTS_MAX as u64;
/// Time until the next attempt to write after a failure, if no new line comes.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long the program waits at its end for lines to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The running log. Dropping it waits until the remaining lines are written.
pub struct Logging {
    counts: Arc<LineCounts>,
}

#[derive(Default)]
struct LineCounts {
    /// The lines in the queue: at most LINES_MAX + AUDIT_LINES_MAX.
    waiting: AtomicU64,
    /// The lines that were lost since the last report.
    lost: AtomicU64,
}

impl Logging {
    /// Logs what `filter` lets pass, and the audit trail.
    pub fn start(filter: &str) -> Result<Logging, Failure> {
        let parsed = EnvFilter::try_new(filter).map_err(|error| {
            Failure::new(Cause::Usage, format!("--log {filter}: {error}; example: info,transport=debug"))
        })?;
        let (queue, lines) = channel();
        let counts = Arc::new(LineCounts::default());
        let writer = counts.clone();
        thread::Builder::new()
            .name("log".to_owned())
            .spawn(move || write(&lines, &writer, &mut io::stderr()))
            .map_err(|error| Failure::new(Cause::Machine, format!("cannot start a thread for the log: {error}")))?;
        let line = LogWriter { queue, counts: counts.clone(), waiting_max: LINES_MAX };
        let layer = tracing_subscriber::fmt::layer()
            .with_writer(line)
            .with_ansi(io::stderr().is_terminal())
            .log_internal_errors(false) // It would panic where standard error cannot be written.
            .with_filter(parsed.or(Targets::new().with_target(audit::LOG_TARGET, Level::INFO)));
        tracing_subscriber::registry().with(layer).init();
        Ok(Logging { counts })
    }
}

impl Drop for Logging {
    fn drop(&mut self) {
        let start = Instant::now();
        while self.counts.waiting.load(Ordering::Acquire) > 0 && start.elapsed() < FLUSH_TIMEOUT {
            thread::sleep(Duration::from_millis(1));
        }
    }
}

/// Queues lines for the writing thread. Each call of `write` is one event.
#[derive(Clone)]
struct LogWriter {
    queue: Sender<Vec<u8>>,
    counts: Arc<LineCounts>,
    waiting_max: u64,
}

impl MakeWriter<'_> for LogWriter {
    type Writer = LogWriter;

    fn make_writer(&self) -> LogWriter {
        self.clone()
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> LogWriter {
        let reserve = if event.target() == audit::LOG_TARGET { AUDIT_LINES_MAX } else { 0 };
        LogWriter { waiting_max: self.waiting_max + reserve, ..self.clone() }
    }
}

impl Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let waiting = self.counts.waiting.fetch_add(1, Ordering::AcqRel);
        if waiting >= self.waiting_max || self.queue.send(line.to_vec()).is_err() {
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
fn write(lines: &Receiver<Vec<u8>>, counts: &LineCounts, out: &mut impl Write) {
    let mut is_torn = false; // the last line may have been written in part
    loop {
        let lost = counts.lost.load(Ordering::Acquire);
        let received = match lost {
            0 => lines.recv().map_err(RecvTimeoutError::from),
            _ => lines.recv_timeout(RETRY_DELAY),
        };
        if received == Err(RecvTimeoutError::Disconnected) {
            return;
        }
        if lost > 0 {
            is_torn = out.write_all(&lost_lines_warning(lost, is_torn)).is_err();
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

fn lost_lines_warning(lost: u64, is_torn: bool) -> Vec<u8> {
    let start = if is_torn { "\n" } else { "" };
    let now = utc_time::now_ms();
    let why = "nobody read it, or its disk was full";
    format!("{start}{}  WARN helio: {lost} lines of this log are lost: {why}\n", utc_time::format(now)).into_bytes()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::io::{self, Write};
    use std::sync::atomic::Ordering;
    use std::sync::mpsc::channel;

    use proto::audit::{EVENTS_MAX, LOG_TARGET};

    use super::{LogWriter, write};

    /// A disk with `free_bytes` of free space. After `full` refused writes it has space again.
    struct Disk {
        free_bytes: usize,
        full: u32,
        written: Vec<u8>,
    }

    impl Write for Disk {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            if self.free_bytes == 0 {
                self.full -= 1;
                self.free_bytes = if self.full == 0 { usize::MAX } else { 0 };
                return Err(io::ErrorKind::StorageFull.into());
            }
            let taken = bytes.len().min(self.free_bytes);
            self.free_bytes -= taken;
            self.written.extend(&bytes[..taken]);
            Ok(taken)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn whole_audit_trail_fits_into_a_queue_that_other_lines_have_filled() {
        let (queue, lines) = channel();
        let line = LogWriter { queue, counts: Default::default(), waiting_max: 2 };
        tracing::subscriber::with_default(tracing_subscriber::fmt().with_writer(line).finish(), || {
            for _ in 0..EVENTS_MAX {
                tracing::info!("other");
                tracing::info!(target: LOG_TARGET, "audit");
            }
        });
        assert_eq!(lines.try_iter().count(), 1 + EVENTS_MAX);
    }

    #[test]
    fn lost_lines_are_counted_and_reported_on_a_line_of_their_own() {
        let (queue, lines) = channel();
        let mut line = LogWriter { queue, counts: Default::default(), waiting_max: 6 };
        for number in 1..=8 {
            line.write_all(format!("line {number}\n").as_bytes()).unwrap(); // Two find no space in the queue.
        }
        let counts = line.counts.clone();
        drop(line);
        let mut disk = Disk { free_bytes: 0, full: 1, written: Vec::new() };
        write(&lines, &counts, &mut disk);
        let text = String::from_utf8(disk.written).unwrap();
        assert!(text.starts_with('\n') && text.contains("3 lines of this log are lost"), "{text}");
        assert!(text.ends_with("full\nline 2\nline 3\nline 4\nline 5\nline 6\n"), "{text}");
        assert_eq!(counts.waiting.load(Ordering::Acquire), 0);
    }
}
