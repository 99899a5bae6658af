//! The file from which a monitor reads how a watcher is doing, in the text format of Prometheus.

use std::fmt::Write;
use std::fs;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use client::file_name::printable_path;

use crate::error::Error;
use crate::event::Event;
use crate::files::Shared;
use crate::folder::Standing;

const LOOK: Duration = Duration::from_millis(500);
/// It is written this often without a change, too: its time shows that the watcher lives.
const WRITE_AGAIN: Duration = Duration::from_secs(30);
/// So much is read of a file that is there already.
const CHECKED_BYTES: u64 = 64 << 10;

/// See the top of this file.
pub struct Metrics {
    path: PathBuf,
    label: String,
    text: String,
    looked_at: Instant,
    written_at: Instant,
    has_failed: bool,
}

impl Metrics {
    /// Fails unless the file can be written, and holds nothing but metrics.
    pub fn create(path: PathBuf, root: &Path) -> Result<Metrics, Error> {
        let unusable = |error| Error::Output("--metrics-file", path.clone(), error);
        let path = check_own(&path)
            .and_then(|()| check_own(&partial(&path)))
            .and_then(|()| replace(&path, ""))
            .and_then(|()| path.canonicalize())
            .map_err(unusable)?;
        let (label, now) = (printable_path(root).replace('\\', r"\\").replace('"', "\\\""), Instant::now());
        Ok(Metrics { path, label, text: String::new(), looked_at: now, written_at: now, has_failed: false })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// As `write`, unless that was a moment ago.
    pub fn update(&mut self, shared: &Shared<'_>, standing: Standing) {
        if self.looked_at.elapsed() >= LOOK {
            self.write(shared, standing);
        }
    }

    pub fn write(&mut self, shared: &Shared<'_>, standing: Standing) {
        let (now, mut files) = (Instant::now(), shared.lock());
        files.backlog.advance(now);
        let (counts, is_held_up) = (files.backlog.counts(), files.is_held_up);
        let oldest_s = counts.oldest_ns.unwrap_or(0) / 1_000_000_000;
        let all = [
            ("backlog_files", "Files that wait to be sent", counts.files as f64),
            ("backlog_bytes", "Their bytes", counts.bytes as f64),
            ("oldest_timestamp_seconds", "Time of the oldest one that is complete, or 0", oldest_s as f64),
            ("passed_over_files", "Files that cannot be sent or removed", counts.passed_over as f64),
            ("awaiting_removal_files", "Files that were sent, and are removed later", counts.sent as f64),
            ("removal_failures_total", "Attempts to delete or move a file that failed", files.removal_failures as f64),
            ("move_to_missing", "1 while --move-to is unmounted or replaced", f64::from(standing.is_target_missing)),
            ("unmatched_patterns", "Patterns that have matched nothing", standing.unmatched_patterns as f64),
            ("accepted_total", "Files that this process has sent", files.accepted as f64),
            ("last_success_timestamp_seconds", "When a file was last accepted, or 0", files.success_s as f64),
            ("held_up", "1 while the cluster takes no images", f64::from(is_held_up)),
            ("folder_missing", "1 while the folder is gone", f64::from(files.place.is_none())),
            ("folder_changes_total", "How often it was unmounted or replaced", standing.changes as f64),
            ("scans_total", "Scans of the whole folder", standing.scans as f64),
            ("scan_seconds", "What the last one took", standing.scan_time.as_secs_f64()),
        ];
        drop(files);
        let mut text = String::new();
        for (name, help, value) in all {
            let (kind, label) = (if name.ends_with("_total") { "counter" } else { "gauge" }, &self.label);
            let name = format!("heliograph_watch_{name}");
            writeln!(text, "# HELP {name} {help}.\n# TYPE {name} {kind}\n{name}{{folder=\"{label}\"}} {value}")
                .expect("a string has room");
        }
        self.looked_at = now;
        if text == self.text && now < self.written_at + WRITE_AGAIN {
            return;
        }
        let written = replace(&self.path, &text);
        if let (Err(error), false) = (&written, self.has_failed) {
            shared.events.note_on(&self.path, &format!("cannot be written: {error}"));
        }
        (self.text, self.written_at, self.has_failed) = (text, now, written.is_err());
        shared.events.emit(Event::Backlog { files: counts.files, is_held_up });
    }
}

/// Fails if something other than a watcher's metrics is there. A power cut may have left them empty, or as zeros.
fn check_own(path: &Path) -> io::Result<()> {
    let is_file = match fs::metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        metadata => metadata?.is_file(),
    };
    if is_file {
        let mut bytes = Vec::new();
        fs::File::open(path)?.take(CHECKED_BYTES).read_to_end(&mut bytes)?;
        if bytes.starts_with(b"# HELP heliograph_watch_") || bytes.iter().all(|&byte| byte == 0) {
            return Ok(());
        }
    }
    Err(io::Error::other(format!(
        "{} holds something else, and would be overwritten: name another file",
        printable_path(path)
    )))
}

fn partial(path: &Path) -> PathBuf {
    path.with_added_extension("tmp")
}

/// A reader sees the old text or the new one.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    let new = partial(path);
    fs::write(&new, text)?;
    fs::rename(new, path)
}
