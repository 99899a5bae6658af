//! A file with metrics, in the text format of Prometheus.

use std::borrow::Cow;
use std::fs;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use heliograph::files::file_name::{printable, printable_path};
use prometheus_client::encoding::prometheus_text;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

/// The file is written this often without a change, too: its time shows that its writer is alive.
const WRITE_AGAIN: Duration = Duration::from_secs(30);
/// This much of an existing file is read, to check that it holds only metrics.
const CHECKED_BYTES: u64 = 64 << 10;

/// A file for the textfile collector of Prometheus.
#[derive(Debug)]
pub struct MetricsFile {
    path: PathBuf,
    prefix: &'static str,
    labels: Vec<(Cow<'static, str>, Cow<'static, str>)>,
    text: String,
    written_at: Instant,
    has_failed: bool,
}

impl MetricsFile {
    /// Fails unless the file can be written, and holds nothing but metrics with this prefix.
    pub fn create(path: &Path, prefix: &'static str, labels: &[(&'static str, &str)]) -> io::Result<MetricsFile> {
        check_own(path, prefix)?;
        check_own(&partial(path), prefix)?;
        replace(path, "")?;
        let labels = labels.iter().map(|&(key, value)| (key.into(), printable(value).into_owned().into())).collect();
        Ok(MetricsFile {
            path: path.canonicalize()?,
            prefix,
            labels,
            text: String::new(),
            written_at: Instant::now(),
            has_failed: false,
        })
    }

    /// The file's path, with all links resolved.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Takes the name, help and value of each metric. A name that ends in `_total` counts whole things. `None` if the
    /// file is up to date. Of failures in a row, only the first is returned.
    pub fn write(&mut self, metrics: &[(&str, &str, f64)]) -> Option<io::Result<()>> {
        let text = self.encode(metrics);
        if text == self.text && self.written_at.elapsed() < WRITE_AGAIN {
            return None;
        }
        let written = replace(&self.path, &text);
        self.text = text;
        self.written_at = Instant::now();
        Some(if std::mem::replace(&mut self.has_failed, written.is_err()) { Ok(()) } else { written })
    }

    fn encode(&self, metrics: &[(&str, &str, f64)]) -> String {
        let mut registry = Registry::with_labels(self.labels.iter().cloned());
        for &(name, help, value) in metrics {
            let name = format!("{}{name}", self.prefix);
            // Scripts compare whole numbers as text, and a float would end in `.0`.
            match name.strip_suffix("_total") {
                Some(name) => registry.register(name, help, ConstCounter::new(value as u64)),
                None if value.fract() == 0.0 => registry.register(name, help, ConstGauge::new(value as i64)),
                None => registry.register(name, help, ConstGauge::new(value)),
            }
        }
        let mut text = String::new();
        prometheus_text::encode(&mut text, &registry).expect("a string takes any text");
        text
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

/// Replaces the file atomically: a reader sees the old text or the new one.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    let new = partial(path);
    fs::write(&new, text)?;
    fs::rename(new, path)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::MetricsFile;

    #[test]
    fn whole_numbers_have_no_fraction_and_labels_are_escaped() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("metrics.prom");
        let create = || MetricsFile::create(&path, "own_", &[("a", r#"C:\"ü""#), ("b", "")]).unwrap();
        let metrics = [("sent_total", "Sent", 3.0), ("bytes", "Waiting", 5e12), ("scan_seconds", "Time", 0.25)];
        create().write(&metrics).unwrap().unwrap();
        let expected = r#"# HELP own_sent_total Sent.
# TYPE own_sent_total counter
own_sent_total{a="C:\\\"ü\"",b=""} 3
# HELP own_bytes Waiting.
# TYPE own_bytes gauge
own_bytes{a="C:\\\"ü\"",b=""} 5000000000000
# HELP own_scan_seconds Time.
# TYPE own_scan_seconds gauge
own_scan_seconds{a="C:\\\"ü\"",b=""} 0.25
"#;
        assert_eq!(std::fs::read_to_string(&path).unwrap(), expected);
        // The next start recognises the file as its own.
        create();
    }
}
