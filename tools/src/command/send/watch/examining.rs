//! The last look at a file that has settled: is it complete, and is it new?

use std::ffi::OsStr;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use client::file_name::name_as_text;
use client::{ImageSource, Track};

use super::backlog::Waiting;
use super::files::{Shared, TICK, unchanged_for};
use super::stamp::{Name, Opened, Version};
use crate::command::send::image::{Image, Origin, Subject};
use crate::command::send::writing;

/// If the kernel does not tell who writes, a file that events left open is waited for this long. Its last event may be lost.
const OPEN_BY_EVENTS: Duration = Duration::from_secs(120);
/// A file that is open for writing is reported after this long without a change.
const OPEN_REPORTED: Duration = Duration::from_secs(60);
/// The kernel has written older files to the disk by itself.
const MAYBE_UNSYNCED: Duration = Duration::from_secs(120);
/// With so many files ready, one sync of their filesystem is faster than one for each.
const SYNC_ALL_FILES: usize = 64;

/// A file that is to be sent.
pub struct Parcel {
    pub name: Name,
    pub image: Image,
    pub opened: Arc<Opened>,
    pub version: Version,
    /// The id under which it may have been accepted before.
    pub doubt: Option<Track>,
}

/// What is to be done with a file.
pub enum Verdict {
    Send(Box<Parcel>),
    /// It was sent before, perhaps with another stamp.
    Sent(Version),
    /// It has changed, or is gone.
    Changed,
    /// Somebody has it open for writing. If that lasts long, the user is told.
    Open(Option<String>),
    Unfit(String),
}

/// What an error in reading a file means.
pub fn on_error(error: &io::Error) -> Verdict {
    match error.kind() {
        ErrorKind::NotFound | ErrorKind::UnexpectedEof => Verdict::Changed,
        _ => Verdict::Unfit(format!("cannot be read: {error}")),
    }
}

pub fn examine(shared: &Shared, name: &Name, waiting: &Waiting, bytes_max: u64) -> io::Result<Verdict> {
    let opened = Opened::new(&shared.path(name))?;
    let (stamp, quiet) = (opened.stamp(), unchanged_for(&opened.metadata));
    if stamp != waiting.stamp {
        return Ok(Verdict::Changed);
    }
    let by_events = || waiting.written_at.is_some_and(|at| at.elapsed() < OPEN_BY_EVENTS);
    if disk::writers::is_open_for_writing(&opened.file).unwrap_or_else(by_events) {
        let text = "a program keeps it open for writing; it is sent once that closes it";
        return Ok(Verdict::Open((quiet >= OPEN_REPORTED).then(|| text.to_owned())));
    }
    let known = shared.lock().entries.get(name).cloned();
    let version = match &known {
        Some(known) if known.version.stamp == stamp => known.version,
        _ if stamp.bytes == 0 => return Ok(Verdict::Unfit("is empty; an image has at least one byte".to_owned())),
        _ if stamp.bytes > bytes_max => {
            return Ok(Verdict::Unfit(format!("has {} bytes; this cluster takes up to {bytes_max}", opened.length())));
        }
        _ => opened.version()?,
    };
    let doubt = match known.filter(|known| known.version.is(&version)).map(|known| known.doubt) {
        Some(None) => return Ok(Verdict::Sent(version)),
        doubt => doubt.flatten().map(|track| *track),
    };
    make_durable(shared, &opened);
    let subject = subject_of(shared, name);
    let path = Path::new(name).iter().map(name_as_text).collect::<Vec<_>>().join("/");
    let image = Image {
        origin: Origin::File(shared.path(name), writing::Stamp::of(&opened.metadata)?),
        former_name: subject.name.clone(),
        relative_path: Some(path.clone()),
        inner_path: path,
        subject,
    };
    Ok(Verdict::Send(Box::new(Parcel { name: name.clone(), image, opened: Arc::new(opened), version, doubt })))
}

/// A power cut could otherwise leave a part of the file, which would look like a new one. Not every filesystem can sync.
fn make_durable(shared: &Shared, opened: &Opened) {
    let mut files = shared.lock();
    let (quiet, has_own_clock) = (unchanged_for(&opened.metadata), files.has_own_clock(&opened.metadata));
    if quiet >= MAYBE_UNSYNCED || has_own_clock && files.synced_at.is_some_and(|at| at.elapsed() + TICK < quiet) {
        return;
    }
    let is_for_all = has_own_clock && files.backlog.counts().ready >= SYNC_ALL_FILES;
    files.synced_at = is_for_all.then(Instant::now).or(files.synced_at);
    drop(files);
    let _ = if is_for_all { rustix::fs::syncfs(&opened.file) } else { rustix::fs::fsync(&opened.file) };
}

/// How messages name a file.
pub fn subject_of(shared: &Shared, name: &OsStr) -> Subject {
    let own = name_as_text(Path::new(name).file_name().unwrap_or_default());
    Subject { name: own, path: Some(shared.path(name)), is_name_clear: false }
}
