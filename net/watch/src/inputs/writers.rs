//! Files that somebody is still writing. Nothing tells for sure that a file is complete, so a file is sent once it has not changed
//! for a moment, and no process of this machine has it open for writing.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};
use std::{io, thread};

use heliograph::files::writers::OPEN_MAX;
use rustix::fs::{Mode, OFlags};

/// A file is sent when it has been unchanged for this long.
const QUIET: Duration = Duration::from_millis(250);
/// A file that still changes after this time is not sent.
const WAIT_MAX: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// What a file looked like at one moment.
#[derive(Clone, Copy)]
pub struct ObservedFile {
    pub bytes: u64,
    pub modified: SystemTime,
    seen_at: Instant,
}

impl ObservedFile {
    /// The file as it is now.
    pub fn from_metadata(metadata: &Metadata) -> io::Result<ObservedFile> {
        Ok(ObservedFile { bytes: metadata.len(), modified: metadata.modified()?, seen_at: Instant::now() })
    }

    /// The present stamp of the file, if it has changed.
    pub fn newer(&self, path: &Path) -> io::Result<Option<ObservedFile>> {
        let now = ObservedFile::from_metadata(&fs::metadata(path)?)?;
        Ok(((now.bytes, now.modified) != (self.bytes, self.modified)).then_some(now))
    }

    /// How long the file has been like this. The clock that wrote it may be ahead of ours.
    fn quiet(&self) -> Duration {
        self.modified.elapsed().unwrap_or_default().max(self.seen_at.elapsed())
    }
}

/// How a wait for a file ended.
pub enum WriteState {
    /// Nobody seems to write to it.
    Closed(ObservedFile),
    /// It does not change, but is open for writing.
    Open,
    Changing,
}

/// Links in `/proc`, by the name of the file to which they lead.
type Descriptors = HashMap<OsString, Vec<PathBuf>>;

/// The files that processes have open for writing, as far as this user may see them.
#[derive(Default)]
pub struct WriterCheck {
    /// With the time at which they were listed. None until they are needed.
    files: Option<(Descriptors, Instant)>,
}

impl WriterCheck {
    /// Waits until the file, which had `stamp` earlier, is quiet.
    pub fn wait_for(&mut self, path: &Path, mut stamp: ObservedFile) -> io::Result<WriteState> {
        let start = Instant::now();
        loop {
            if let Some(newer) = stamp.newer(path)? {
                if start.elapsed() >= WAIT_MAX {
                    return Ok(WriteState::Changing);
                }
                stamp = newer;
            }
            let quiet = stamp.quiet();
            if quiet >= QUIET {
                if !self.have(path, quiet)? {
                    // Looking for the writer takes time, in which it may have written its last bytes.
                    if stamp.newer(path)?.is_none() {
                        return Ok(WriteState::Closed(stamp));
                    }
                } else if stamp.seen_at.elapsed() >= OPEN_MAX {
                    return Ok(WriteState::Open);
                }
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Asks the kernel about a file that has been `quiet` for so long. It does not answer for another user's file.
    fn have(&mut self, path: &Path, quiet: Duration) -> io::Result<bool> {
        // A pipe may have taken the place of the file.
        let file = File::from(rustix::fs::open(path, OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?);
        match heliograph::files::writers::is_open_for_writing(&file) {
            Some(is_open) => Ok(is_open),
            None => Ok(self.find_in_processes(&fs::canonicalize(path)?, quiet)),
        }
    }

    /// Looks at all processes once, and again only for a file that was open then, or has changed since. A writer may
    /// reach the file through another mount, so its path does not count.
    fn find_in_processes(&mut self, file: &Path, quiet: Duration) -> bool {
        let name = file.file_name().unwrap_or_default();
        let identity = |path: &Path| fs::metadata(path).ok().map(|found| (found.dev(), found.ino()));
        self.files.take_if(|(files, listed_at)| files.contains_key(name) || listed_at.elapsed() > quiet);
        let links = self.files.get_or_insert_with(|| (open_for_writing(), Instant::now())).0.get(name);
        links.into_iter().flatten().filter_map(|link| identity(link)).any(|open| Some(open) == identity(file))
    }
}

fn open_for_writing() -> Descriptors {
    let entries = |folder: PathBuf| fs::read_dir(folder).into_iter().flatten().flatten();
    let descriptors = entries("/proc".into()).flat_map(|process| entries(process.path().join("fd")));
    // The permissions of such a link say how the file was opened.
    let writing = descriptors.filter(|link| link.metadata().is_ok_and(|link| link.permissions().mode() & 0o200 != 0));
    let mut found = Descriptors::new();
    for link in writing.map(|link| link.path()) {
        if let Some(name) = fs::read_link(&link).ok().as_deref().and_then(Path::file_name) {
            found.entry(name.to_owned()).or_default().push(link);
        }
    }
    found
}
