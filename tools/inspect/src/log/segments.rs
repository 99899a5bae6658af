//! Finds the segments of a log for inspection: recognises them by their content, maps them, and sorts them.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use disk::log_files::SegmentMap;
use logic::group::log::{Bad, HeaderError, Reader, Reason};

use crate::directory::data_dir_at;
use crate::error::Error;

/// A segment begins with this, whatever the file's name.
const MAGIC: &[u8] = b"HELIOSEG";

/// A mapped segment whose header is intact.
pub struct Segment {
    pub path: PathBuf,
    map: SegmentMap,
}

/// Why a file is not read as a segment.
#[derive(Debug)]
pub enum Unread {
    /// It cannot be opened or mapped; an empty file cannot.
    Open(io::Error),
    /// Its bytes cannot be read from the disk.
    Bytes(io::Error),
    /// Its header is bad. True if it begins like that of a segment.
    Header(HeaderError, bool),
}

impl Segment {
    /// Maps a segment and reads all of it into memory: an unreadable sector is an error here and not a signal later.
    pub fn open(path: &Path) -> Result<Segment, Unread> {
        let map = SegmentMap::open(path).map_err(Unread::Open)?;
        map.touch(0, map.len()).map_err(Unread::Bytes)?;
        match Reader::new(&map) {
            Ok(_) => Ok(Segment { path: path.to_owned(), map }),
            Err(error) => Err(Unread::Header(error, map.starts_with(MAGIC))),
        }
    }

    pub fn reader(&self) -> Reader<'_> {
        Reader::new(&self.map).expect("opened by the same reader")
    }

    /// Whether the node has reused the file for newer entries since it was opened.
    pub fn is_given_away(&self, reader: &Reader<'_>) -> bool {
        Reader::new(&self.map).is_ok_and(|now| now.header() != reader.header())
    }
}

/// The segments at `path`: a segment, a folder of them, or a data directory.
pub fn segments(path: &Path) -> Result<Vec<Segment>, Error> {
    let is_single = !path.is_dir();
    // The spare segment has only old entries.
    let is_spare = |path: &PathBuf| path.file_name().is_some_and(|name| name == "spare");
    let files = if is_single {
        vec![path.to_owned()]
    } else {
        let folder = data_dir_at(path)?.map_or_else(|| path.to_owned(), |view| view.log_dir());
        let entries = fs::read_dir(&folder).map_err(|error| unread(&folder, &error))?;
        entries.flatten().map(|entry| entry.path()).filter(|path| path.is_file() && !is_spare(path)).collect()
    };
    let mut found: Vec<Segment> = Vec::new();
    for file in files {
        match Segment::open(&file) {
            Ok(segment) => found.push(segment),
            // A file in a folder that cannot be mapped is not a segment, or was removed meanwhile.
            Err(Unread::Open(_) | Unread::Header(_, false)) if !is_single => {}
            Err(Unread::Open(error) | Unread::Bytes(error)) => return Err(unread(&file, &error)),
            Err(Unread::Header(error, _)) if !is_single => warn!("helio: {}: bad: {error}", file.display()),
            Err(Unread::Header(error, _)) => {
                let text = format!("is not a log segment ({error}): name a segment, or the data directory");
                return Err(failure(&file, &text));
            }
        }
    }
    if found.is_empty() {
        return Err(no_segment(path));
    }
    found.sort_by_key(|segment| segment.reader().header().segment);
    Ok(found)
}

/// Whether this is the end of the entries, and not damage.
pub fn is_end(bad: &Bad) -> bool {
    matches!(bad.reason, Reason::Zeros | Reason::Room { .. })
}

/// The failure if `path` has no segment.
pub fn no_segment(path: &Path) -> Error {
    failure(path, "has no log segment: name a segment, a folder of them, or a data directory")
}

/// The failure if `path` cannot be read.
pub fn unread(path: &Path, error: &io::Error) -> Error {
    match error.kind() {
        ErrorKind::NotFound => failure(path, "does not exist: name a segment, a folder of them, or a data directory"),
        ErrorKind::PermissionDenied => failure(path, "may not be read by this user: run this as the user of the node"),
        _ => failure(path, &format!("cannot be read: {error}")),
    }
}

fn failure(path: &Path, text: &str) -> Error {
    Error::File(format!("{}: {text}", path.display()))
}
