//! The journal of a watched folder: which files were sent, and under which id the others may have been.
//!
//! The file `journal` is a row of frames. Each is synced before the next is written, so only the last can be torn. Numbers are
//! little-endian.
//!
//! ```text
//! frame    "HWJ1", length (8) and CRC-32 (4) of its records
//! record   1 begun      file, version, track      2 sent     file, version     3 forgotten   file
//!          4 open       track                     5 closed   track             6 success     seconds since 1970 (8)
//! file     length (2), path     version   bytes, time in ns, mark, CRC-64 (8 each)     track   name (16), session, sequence (8 each)
//! ```

use std::collections::{BTreeMap, HashMap};
use std::ffi::OsStr;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use client::Track;
use client::file_name::printable_path;
use proto::checksum::crc32;
use proto::ids::{ImageId, Sequence, SessionId};

use super::stamp::{Name, Stamp, Version};
use crate::exit::{Cause, Failure};

const MAGIC: &[u8; 4] = b"HWJ1";
const HEAD_BYTES: usize = 16;
/// The journal is written anew when it has this many records more than twice its entries.
const SPARE_RECORDS: usize = 20_000;

/// What is known about one path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub version: Version,
    /// The id under which it was begun, until it is known to be accepted.
    pub doubt: Option<Box<Track>>,
    /// Only in memory: the device on which this process saw it last, and the number of the scan at that time.
    pub seen: Option<(u64, u32)>,
}

pub type Entries = HashMap<Name, Entry>;

/// See the top of this file.
#[derive(Clone, Copy, Debug)]
pub enum Record<'a> {
    Begun(&'a OsStr, Version, Track),
    Sent(&'a OsStr, Version),
    Forgotten(&'a OsStr),
    Open(Track),
    Closed(Track),
    Success(u64),
}

/// The open journal. Only one process has it at a time.
pub struct Journal {
    _lock: File,
    folder: PathBuf,
    file: File,
    end: u64,
    records: usize, // in the file and in `frame`
    frame: Vec<u8>, // records that are not written yet
    tracks: BTreeMap<u128, Track>,
    success_s: u64,
}

impl Journal {
    /// Reads the journal in `folder`, or begins one.
    pub fn open(folder: &Path) -> Result<(Journal, Entries), Failure> {
        let (shown, failed) = (printable_path(folder), |error| unusable(folder, &error));
        let lock = File::open(folder).map_err(failed)?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::Error(error)) => return Err(failed(error)),
            Err(TryLockError::WouldBlock) => {
                let text =
                    format!("another process uses the journal in {shown}: end it, or give this one its own --journal");
                return Err(Failure::new(Cause::Data, text));
            }
        }
        let (mut file, mut bytes) = (create(&folder.join("journal"), false).map_err(failed)?, Vec::new());
        file.read_to_end(&mut bytes).map_err(failed)?;
        let (folder, tracks) = (folder.to_owned(), BTreeMap::new());
        let mut journal =
            Journal { _lock: lock, folder, file, end: 0, records: 0, frame: Vec::new(), tracks, success_s: 0 };
        let mut entries = Entries::new();
        if journal.replay(&bytes, &mut entries).is_none() {
            let text = format!(
                "the journal in {shown} is damaged at byte {}, or of a newer version. If you delete it, all files that are in the \
                 watched directory are sent again",
                journal.end
            );
            return Err(Failure::new(Cause::Data, text));
        }
        // A process that was killed may have written its last frame without syncing it.
        journal
            .file
            .set_len(journal.end)
            .and_then(|()| journal.file.sync_all())
            .and_then(|()| journal._lock.sync_all())
            .map_err(failed)?;
        Ok((journal, entries))
    }

    /// The tracks that the cluster may still have.
    pub fn tracks(&self) -> impl Iterator<Item = Track> {
        self.tracks.values().copied()
    }

    /// When an image was last accepted; 0 if never.
    pub fn success_s(&self) -> u64 {
        self.success_s
    }

    /// It is durable after `commit`.
    pub fn add(&mut self, record: Record<'_>) {
        self.note(record);
        record.encode(&mut self.frame);
    }

    /// After a failure the process must end.
    pub fn commit(&mut self) -> Result<(), Failure> {
        if self.frame.is_empty() {
            return Ok(());
        }
        let bytes = [&head_of(&self.frame)[..], &self.frame].concat();
        let written = self.file.write_all_at(&bytes, self.end).and_then(|()| self.file.sync_data());
        self.end += bytes.len() as u64;
        self.frame.clear();
        written.map_err(|error| unusable(&self.folder, &error))
    }

    /// Whether most of its records are outdated.
    pub fn is_bloated(&self, entries: usize) -> bool {
        self.records > 2 * (entries + self.tracks.len()) + SPARE_RECORDS
    }

    /// Begins a journal that has only these entries. `replace` makes it the real one.
    pub fn restate<'a>(&mut self, entries: impl IntoIterator<Item = (&'a Name, &'a Entry)>) {
        assert!(self.frame.is_empty(), "all records are committed");
        self.records = 0;
        for (name, Entry { version, doubt, .. }) in entries {
            self.add(
                doubt.as_ref().map_or(Record::Sent(name, *version), |track| Record::Begun(name, *version, **track)),
            );
        }
        self.tracks().collect::<Vec<_>>().into_iter().for_each(|track| self.add(Record::Open(track)));
        self.add(Record::Success(self.success_s));
    }

    /// See `restate`. After a failure the process must end.
    pub fn replace(&mut self) -> Result<(), Failure> {
        let (frame, new) = (std::mem::take(&mut self.frame), self.folder.join("journal.new"));
        let mut replace = || {
            self.file = create(&new, true)?;
            // The empty frame proves that the large one was whole: damage there never looks like a torn write.
            [&head_of(&frame)[..], &frame, &head_of(&[])].into_iter().try_for_each(|part| self.file.write_all(part))?;
            self.file.sync_all()?;
            fs::rename(&new, self.folder.join("journal"))?;
            self._lock.sync_all()
        };
        let replaced = replace();
        self.end = (frame.len() + 2 * HEAD_BYTES) as u64;
        replaced.map_err(|error| unusable(&self.folder, &error))
    }

    /// `None` if it is damaged.
    fn replay(&mut self, bytes: &[u8], entries: &mut Entries) -> Option<()> {
        while let Some(mut records) = frame_at(&bytes[self.end as usize..]) {
            let length = HEAD_BYTES + records.len();
            while !records.is_empty() {
                let record = Record::decode(&mut records)?;
                self.note(record);
                let entry = |version, doubt| Entry { version, doubt, seen: None };
                match record {
                    Record::Begun(name, version, track) => {
                        _ = entries.insert(name.into(), entry(version, Some(track.into())))
                    }
                    Record::Sent(name, version) => _ = entries.insert(name.into(), entry(version, None)),
                    Record::Forgotten(name) => _ = entries.remove(name),
                    Record::Open(_) | Record::Closed(_) | Record::Success(_) => {}
                }
            }
            self.end += length as u64;
        }
        let rest = &bytes[self.end as usize..];
        let is_newer = rest.starts_with(&MAGIC[..3]) && rest.get(3).is_some_and(|digit| (b'2'..=b'9').contains(digit));
        (!is_newer && (1..rest.len()).all(|at| frame_at(&rest[at..]).is_none())).then_some(())
    }

    fn note(&mut self, record: Record<'_>) {
        self.records += 1;
        match record {
            Record::Begun(.., track) | Record::Open(track) => _ = self.tracks.insert(track.name, track),
            Record::Closed(track) => _ = self.tracks.remove(&track.name),
            Record::Success(seconds) => self.success_s = seconds,
            Record::Sent(..) | Record::Forgotten(_) => {}
        }
    }
}

impl<'a> Record<'a> {
    fn encode(self, out: &mut Vec<u8>) {
        let (kind, name, version, track) = match self {
            Record::Begun(name, version, track) => (1, Some(name), Some(version), Some(track)),
            Record::Sent(name, version) => (2, Some(name), Some(version), None),
            Record::Forgotten(name) => (3, Some(name), None, None),
            Record::Open(track) => (4, None, None, Some(track)),
            Record::Closed(track) => (5, None, None, Some(track)),
            Record::Success(seconds) => return out.extend([6].into_iter().chain(seconds.to_le_bytes())),
        };
        out.push(kind);
        if let Some(name) = name {
            out.extend(u16::try_from(name.len()).expect("the kernel opens no longer path").to_le_bytes());
            out.extend(name.as_bytes());
        }
        if let Some(Version { stamp: Stamp { bytes, modified_ns, mark }, checksum }) = version {
            out.extend([bytes, modified_ns.cast_unsigned(), mark, checksum].map(u64::to_le_bytes).as_flattened());
        }
        if let Some(Track { name, image }) = track {
            out.extend(name.to_le_bytes());
            out.extend([image.session.0, image.sequence.0].map(u64::to_le_bytes).as_flattened());
        }
    }

    fn decode(bytes: &mut &'a [u8]) -> Option<Record<'a>> {
        let number = |bytes: &mut &[u8]| take(bytes).map(u64::from_le_bytes);
        let name = |bytes: &mut &'a [u8]| {
            let length = u16::from_le_bytes(take(bytes)?);
            bytes.split_off(..usize::from(length)).map(OsStr::from_bytes)
        };
        let version = |bytes: &mut &[u8]| {
            let stamp =
                Stamp { bytes: number(bytes)?, modified_ns: number(bytes)?.cast_signed(), mark: number(bytes)? };
            Some(Version { stamp, checksum: number(bytes)? })
        };
        let track = |bytes: &mut &[u8]| {
            let name = u128::from_le_bytes(take(bytes)?);
            Some(Track {
                name,
                image: ImageId { session: SessionId(number(bytes)?), sequence: Sequence(number(bytes)?) },
            })
        };
        Some(match take(bytes)? {
            [1] => Record::Begun(name(bytes)?, version(bytes)?, track(bytes)?),
            [2] => Record::Sent(name(bytes)?, version(bytes)?),
            [3] => Record::Forgotten(name(bytes)?),
            [4] => Record::Open(track(bytes)?),
            [5] => Record::Closed(track(bytes)?),
            [6] => Record::Success(number(bytes)?),
            _ => return None,
        })
    }
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}

fn head_of(records: &[u8]) -> Vec<u8> {
    [MAGIC, &(records.len() as u64).to_le_bytes()[..], &crc32(records).to_le_bytes()].concat()
}

/// The records of the frame with which the bytes begin, if it is whole.
fn frame_at(bytes: &[u8]) -> Option<&[u8]> {
    let mut rest = bytes.strip_prefix(MAGIC)?;
    let (length, sum) = (u64::from_le_bytes(take(&mut rest)?), u32::from_le_bytes(take(&mut rest)?));
    rest.get(..usize::try_from(length).ok()?).filter(|records| crc32(records) == sum)
}

/// Names of tracks are secrets.
fn create(path: &Path, is_emptied: bool) -> io::Result<File> {
    OpenOptions::new().read(true).write(true).create(true).truncate(is_emptied).mode(0o600).open(path)
}

fn unusable(folder: &Path, error: &io::Error) -> Failure {
    let text = format!("the journal in {} cannot be kept: {error}; mend that, and start again", printable_path(folder));
    Failure::new(Cause::File, text)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const VERSION: Version = Version { stamp: Stamp { bytes: 3, modified_ns: -4, mark: 5 }, checksum: 6 };
    const TRACK: Track = Track { name: 7, image: ImageId { session: SessionId(8), sequence: Sequence(9) } };

    /// Returns the file, and where its last frame begins.
    fn write(folder: &Path) -> (Vec<u8>, usize) {
        let (mut journal, _) = Journal::open(folder).unwrap();
        journal.add(Record::Sent("gone".as_ref(), VERSION));
        journal.add(Record::Begun("a/b".as_ref(), VERSION, TRACK));
        journal.add(Record::Forgotten("gone".as_ref()));
        journal.commit().unwrap();
        let last = journal.end as usize;
        journal.add(Record::Sent("a/b".as_ref(), VERSION));
        journal.add(Record::Success(10));
        journal.commit().unwrap();
        (fs::read(folder.join("journal")).unwrap(), last)
    }

    fn read(folder: &Path, bytes: &[u8]) -> Result<Vec<Entry>, Cause> {
        fs::write(folder.join("journal"), bytes).unwrap();
        Journal::open(folder).map(|(_, entries)| entries.into_values().collect()).map_err(|failure| failure.cause)
    }

    #[test]
    fn torn_last_frame_is_dropped_and_other_damage_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let (bytes, last) = write(folder.path());
        let entry = |doubt| Ok(vec![Entry { version: VERSION, doubt, seen: None }]);
        assert_eq!(read(folder.path(), &bytes), entry(None));
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 0x40;
            let expected = if at < last { Err(Cause::Data) } else { entry(Some(TRACK.into())) };
            assert_eq!(read(folder.path(), &flipped), expected, "byte {at}");
            assert_eq!(read(folder.path(), &bytes[..at]), if at < last { Ok(vec![]) } else { expected }, "cut at {at}");
        }
    }

    #[test]
    fn journal_that_is_written_anew_says_the_same() {
        let folder = tempfile::tempdir().unwrap();
        write(folder.path());
        let (mut journal, entries) = Journal::open(folder.path()).unwrap();
        assert!(Journal::open(folder.path()).is_err_and(|failure| failure.text.contains("another process")));
        journal.restate(&entries);
        journal.replace().unwrap();
        journal.add(Record::Success(11));
        journal.commit().unwrap();
        drop(journal);
        let (journal, again) = Journal::open(folder.path()).unwrap();
        assert_eq!((again, journal.tracks().collect(), journal.success_s()), (entries, vec![TRACK], 11));
    }
}
