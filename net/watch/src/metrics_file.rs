//! A file with metrics, in the text format of Prometheus.

use std::fs;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use client::file_name::{printable, printable_path};

/// It is written this often without a change, too: its time shows that its writer lives.
const WRITE_AGAIN: Duration = Duration::from_secs(30);
/// So much is read of a file that is there already.
const CHECKED_BYTES: u64 = 64 << 10;

/// See the top of this file.
#[derive(Debug)]
pub struct MetricsFile {
    path: PathBuf,
    prefix: &'static str,
    labels: String,
    text: String,
    written_at: Instant,
    has_failed: bool,
}

impl MetricsFile {
    /// Fails unless the file can be written, and holds nothing but metrics with this prefix.
    pub fn create(path: &Path, prefix: &'static str, labels: &[(&str, &str)]) -> io::Result<MetricsFile> {
        check_own(path, prefix)?;
        check_own(&partial(path), prefix)?;
        replace(path, "")?;
        let quoted = |text| printable(text).replace('\\', r"\\").replace('"', "\\\"");
        let labels = Vec::from_iter(labels.iter().map(|(key, value)| format!("{key}=\"{}\"", quoted(value)))).join(",");
        Ok(MetricsFile {
            path: path.canonicalize()?,
            prefix,
            labels,
            text: String::new(),
            written_at: Instant::now(),
            has_failed: false,
        })
    }

    /// Without links.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Takes the name, help and value of each metric. `None` if the file is up to date. Of failures in a row, only the
    /// first is returned.
    pub fn write(&mut self, metrics: &[(&str, &str, f64)]) -> Option<io::Result<()>> {
        let MetricsFile { prefix, labels, .. } = &self;
        let text = String::from_iter(metrics.iter().map(|(name, help, value)| {
            let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
            format!("# HELP {prefix}{name} {help}.\n# TYPE {prefix}{name} {kind}\n{prefix}{name}{{{labels}}} {value}\n")
        }));
        if text == self.text && self.written_at.elapsed() < WRITE_AGAIN {
            return None;
        }
        let written = replace(&self.path, &text);
        self.text = text;
        self.written_at = Instant::now();
        Some(if std::mem::replace(&mut self.has_failed, written.is_err()) { Ok(()) } else { written })
    }
}

/// Fails if something other than such metrics is there. A power cut may have left them empty, or as zeros.
fn check_own(path: &Path, prefix: &str) -> io::Result<()> {
    let is_file = match fs::metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        metadata => metadata?.is_file(),
    };
    if is_file {
        let mut bytes = Vec::new();
        fs::File::open(path)?.take(CHECKED_BYTES).read_to_end(&mut bytes)?;
        if bytes.starts_with(format!("# HELP {prefix}").as_bytes()) || bytes.iter().all(|&byte| byte == 0) {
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
