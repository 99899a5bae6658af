//! Waits until nobody writes to a file that is about to be sent.
//!
//! Nothing tells for sure that a file is complete. A program that opens a file by name has finished it, so
//! `wait_until_closed` only asks the kernel, by a read lease. `helio send` also takes other programs' files, so
//! `WriterCheck` first waits until the file is quiet, and searches `/proc` where the kernel does not answer.

// A container lacks `CAP_LEASE` by default, even as root. With it, or as the file's owner, a program there also sees
// writers on the host and in other containers.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::mem::MaybeUninit;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};
use std::{io, thread};

use rustix::fs::{Mode, OFlags};

/// A file that stays open for writing for this long is not sent. A closed one can seem open for a moment: a process
/// that was just forked has a copy of every descriptor.
const OPEN_MAX: Duration = Duration::from_secs(2);
const LEASE_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// A file is sent when it has been unchanged for this long.
const QUIET: Duration = Duration::from_millis(250);
/// A file that still changes after this time is not sent.
const WAIT_MAX: Duration = Duration::from_secs(3);
const QUIET_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The same on every architecture but PA-RISC; the crate `libc` lacks it.
const F_SETSIG: libc::c_int = 10;
/// NFS, SMB, CIFS and SMB2 refuse a lease whenever their server has granted none.
const NETWORK_FILESYSTEMS: [u32; 4] = [0x6969, 0x517b, 0xff53_4d42, 0xfe53_4d42];

/// Fails if the kernel says for `OPEN_MAX` that the file is open for writing.
pub(crate) fn wait_until_closed(file: &File) -> io::Result<()> {
    let start = Instant::now();
    while is_open_for_writing(file) == Some(true) {
        if start.elapsed() >= OPEN_MAX {
            let text = "a program has it open for writing, so it may be incomplete: close it first";
            return Err(io::Error::new(io::ErrorKind::ResourceBusy, text));
        }
        thread::sleep(LEASE_POLL_INTERVAL);
    }
    Ok(())
}

/// Whether any process of this machine has the file open or mapped for writing. `file` must be open for reading only.
///
/// `None` if the kernel does not say: on a network filesystem, or for another user's file without `CAP_LEASE`. On a
/// share or a stacked filesystem, `Some(false)` speaks only of descriptors that were opened through that filesystem.
#[allow(unsafe_code)]
pub fn is_open_for_writing(file: &File) -> Option<bool> {
    // SAFETY: these commands take an integer, and `file` keeps the descriptor open.
    let control = |command, argument: libc::c_int| unsafe { libc::fcntl(file.as_raw_fd(), command, argument) } == 0;
    // A writer that comes while the lease is held sends a signal. The usual one would end this process; this one is
    // ignored.
    if !control(F_SETSIG, libc::SIGURG) {
        return None;
    }
    if control(libc::F_SETLEASE, libc::F_RDLCK) {
        control(libc::F_SETLEASE, libc::F_UNLCK);
        return Some(false);
    }
    if io::Error::last_os_error().raw_os_error() != Some(libc::EAGAIN) {
        return None;
    }
    let mut facts = MaybeUninit::<libc::statfs>::uninit();
    // SAFETY: `facts` has space for what the kernel writes, and is read only if it did.
    let kind = unsafe {
        if libc::fstatfs(file.as_raw_fd(), facts.as_mut_ptr()) != 0 {
            return None;
        }
        facts.assume_init().f_type
    };
    if NETWORK_FILESYSTEMS.contains(&(kind as u32)) { None } else { Some(true) }
}

/// What a file looked like at one moment.
#[derive(Clone, Copy)]
pub struct ObservedFile {
    /// Its length.
    pub bytes: u64,
    /// Its modification time.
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
    /// It kept changing.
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
                if !self.has_writer(path, quiet)? {
                    // Looking for the writer takes time, in which it may have written its last bytes.
                    if stamp.newer(path)?.is_none() {
                        return Ok(WriteState::Closed(stamp));
                    }
                } else if stamp.seen_at.elapsed() >= OPEN_MAX {
                    return Ok(WriteState::Open);
                }
            }
            thread::sleep(QUIET_POLL_INTERVAL);
        }
    }

    /// Asks the kernel about a file that has been `quiet` for so long. It does not answer for another user's file.
    fn has_writer(&mut self, path: &Path, quiet: Duration) -> io::Result<bool> {
        // A pipe may have taken the place of the file.
        let file = File::from(rustix::fs::open(path, OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?);
        match is_open_for_writing(&file) {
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
