//! What a watcher sends, to whom, and what it does with the files afterwards.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use heliograph::Details;
use heliograph::files::sidecar::SidecarFields;
use proto::limits::RECEIVERS_MAX;
use proto::name::check_receiver;

use crate::error::Error;
use crate::path_labels::PathLabels;

/// The settings of a watcher. Begin with [`Settings::new`], and change the fields that you need. The help of
/// `helio send` explains them by their flags.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// The watched directory.
    pub folder: PathBuf,
    /// The receivers; at least one.
    pub to: Vec<String>,
    /// Where the watcher remembers what it has sent.
    pub journal: JournalPlace,
    /// What happens to a file once it is accepted.
    pub after_sending: AfterSending,
    /// Labels and content type of every image.
    pub details: Details,
    /// Derives further labels from each file's path. A file that does not fit is skipped.
    pub labels_from_path: Option<PathLabels>,
    /// Each file waits for its [sidecar](heliograph::files::sidecar), is sent with what that says, and is removed with
    /// it.
    pub sidecars: bool,
    /// Only these fields of a camera's sidecar are sent. Removing the sidecar loses the others.
    pub sidecar_fields: Option<SidecarFields>,
    /// Also send the files in subdirectories.
    pub recursive: bool,
    /// Also send what has a name that begins with a dot.
    pub hidden: bool,
    /// If there are any, send only files that match one of these patterns.
    pub include: Vec<String>,
    /// Leave out files and subdirectories that match one of these patterns.
    pub exclude: Vec<String>,
    /// Images to send at the same time; never more than 256. The default is 0, which means 32, or up to 128 small ones.
    pub in_flight: usize,
    /// A file is complete when it has not changed for this long: 5 s by default.
    pub settle: Duration,
    /// Time between two scans. By default 5 s, or longer for a large directory.
    pub scan_every: Option<Duration>,
    /// Remove a file only when it has not changed for this long. By default 15 minutes where its writers cannot be
    /// seen.
    pub remove_after: Option<Duration>,
    /// Treat the directory as a share that may show a file's old length for this long. By default the type of its mount
    /// decides.
    pub cache_time: Option<Duration>,
    /// Send files again for which the journal does not prove that these receivers got them.
    pub resend_unproven: bool,
    /// Also send a JPEG, PNG, BMP or TIFF that is cut short, for a camera that writes faulty files.
    pub allow_truncated: bool,
    /// The file for a monitor. By default `metrics.prom` beside the journal.
    pub metrics_file: Option<PathBuf>,
}

/// Where the journal is. Missing directories are made.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum JournalPlace {
    /// In this directory, which serves one watcher.
    In(PathBuf),
    /// Below this directory, which has a subdirectory for each watched one.
    Below(PathBuf),
}

/// What happens to a file once this cluster has accepted its bytes for all receivers.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AfterSending {
    /// It stays.
    Keep,
    /// It is deleted.
    Delete,
    /// It is moved to this directory, where it replaces nothing.
    MoveTo(PathBuf),
}

impl Settings {
    /// The bounds of `settle` and `scan_every`.
    pub const PAUSES: RangeInclusive<Duration> = Duration::from_millis(50)..=Duration::from_hours(24);
    /// The bounds of `remove_after` and `cache_time`.
    pub const WAITS: RangeInclusive<Duration> = Duration::ZERO..=Duration::from_hours(365 * 24);

    /// Sends the files that are directly in `folder`, and keeps them.
    pub fn new(
        folder: impl Into<PathBuf>,
        to: impl IntoIterator<Item: Into<String>>,
        journal: JournalPlace,
    ) -> Settings {
        Settings {
            folder: folder.into(),
            to: to.into_iter().map(Into::into).collect(),
            journal,
            after_sending: AfterSending::Keep,
            details: Details::default(),
            labels_from_path: None,
            sidecars: false,
            sidecar_fields: None,
            recursive: false,
            hidden: false,
            include: Vec::new(),
            exclude: Vec::new(),
            in_flight: 0,
            settle: Duration::from_secs(5),
            scan_every: None,
            remove_after: None,
            cache_time: None,
            resend_unproven: false,
            allow_truncated: false,
            metrics_file: None,
        }
    }

    pub(crate) fn check(&self) -> Result<(), Error> {
        // Without receivers, every file in the journal would count as accepted by all of them, and be removed.
        if !(1..=RECEIVERS_MAX).contains(&self.to.len()) {
            return Err(Error::Setting("--to", format!("name 1 to {RECEIVERS_MAX} receivers")));
        }
        for (at, receiver) in self.to.iter().enumerate() {
            check_receiver(receiver).map_err(|reason| Error::Setting("--to", format!("{receiver:?}: {reason}")))?;
            if self.to[..at].contains(receiver) {
                return Err(Error::Setting("--to", format!("name {receiver:?} only once")));
            }
        }
        for (flag, time, bounds) in [
            ("--settle", Some(self.settle), Settings::PAUSES),
            ("--scan-every", self.scan_every, Settings::PAUSES),
            ("--remove-after", self.remove_after, Settings::WAITS),
            ("--cache-time", self.cache_time, Settings::WAITS),
        ] {
            if time.is_some_and(|time| !bounds.contains(&time)) {
                return Err(Error::Setting(flag, format!("it must be within {bounds:?}")));
            }
        }
        Ok(())
    }

    pub(crate) fn removes(&self) -> bool {
        self.after_sending != AfterSending::Keep
    }

    pub(crate) fn move_to(&self) -> Option<&Path> {
        match &self.after_sending {
            AfterSending::MoveTo(path) => Some(path),
            AfterSending::Keep | AfterSending::Delete => None,
        }
    }
}
