//! The journal of a watched folder: which files were sent to whom, and under which id the others may have been.
//!
//! The file `journal` is a sequence of frames. Each is synced before the next is written, so only the last can be torn.
//! Numbers are little-endian.
//!
//! ```text
//! frame    "HWJ1", length (8) and CRC-32 (4) of its records
//! record   1 begun      file, version, track      2 sent     file, version     3 forgotten   file
//!          4 open       track                     5 closed   track             6 success     seconds since 1970 (8)
//!          7 inboxes    count (8), inbox...       8 output   file              9 sidecar     file, version
//!         10 past       cluster (16), timeline, index (8 each)
//! inbox    cluster (16), id or 0 (8), length (2), receiver
//! file     length (2), path     version   bytes, time in ns, id, CRC-64 (8 each)
//! track    name (16), session, sequence (8 each)
//! ```
//! `inboxes` holds for every `begun` and `sent` up to the next one. Before the first, nobody knows who got a file.
//! `output` names a folder to which files were moved. `sidecar` follows the `sent` and `begun` of a file that has one,
//! in the same frame. So does `past`, which names the record that accepted it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ffi::OsStr;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use heliograph::Track;
use heliograph::files::file_name::printable_path;
use proto::checksum::crc32;
use proto::ids::{ClusterId, ImageId, InboxId, LogIndex, Sequence, SessionId};
use proto::timelines::TimelinePosition;

use crate::inboxes::{InboxSet, ReceiverInbox};
use crate::mount::MountId;
use crate::stamp::{FileStamp, FileVersion, RelativePath};

const MAGIC: &[u8; 4] = b"HWJ1";
const HEAD_BYTES: usize = 16;
/// The journal is compacted when it has this many records more than twice its entries.
const SPARE_RECORDS: usize = 20_000;

/// Why the journal in a directory cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JournalError {
    /// Another watcher has locked it.
    #[error("another process uses the journal in {path}: end it, or give this one its own --journal", path = printable_path(.0))]
    InUse(PathBuf),
    /// The file does not begin like a journal.
    #[error("{path}/journal is damaged, or not a watcher's journal: name another --journal", path = printable_path(.0))]
    Foreign(PathBuf),
    /// The frame at this offset is damaged, or of a newer version.
    #[error(
        "the journal in {path} is damaged at byte {1}, or of a newer version. If you delete it, all files that are in the \
         watched directory are sent again",
        path = printable_path(.0)
    )]
    Damaged(PathBuf, u64),
    /// Reading, writing or syncing failed.
    #[error("the journal in {path} cannot be kept: {1}; mend that, and start again", path = printable_path(.0))]
    Io(PathBuf, io::Error),
}

/// What is known about one path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileEntry {
    pub version: FileVersion,
    /// The inboxes that got this version, if it was ever accepted.
    pub sent: Option<InboxSet>,
    /// The last attempt to send it, until that is known to be accepted.
    pub unconfirmed: Option<Box<UnconfirmedAttempt>>,
    /// The sidecar that went with it, to all in `sent` and in the attempt in `unconfirmed`.
    pub sidecar: Option<Box<FileVersion>>,
    /// The record that accepted it last, if its cluster has timelines.
    pub past: Option<Box<(ClusterId, TimelinePosition)>>,
    /// Only in memory: the mount on which this process saw it, if known, and the number of the last scan that did.
    pub seen: Option<(Option<MountId>, u32)>,
}

impl FileEntry {
    /// Whether this is the sidecar that went with it.
    pub fn has_sidecar(&self, sidecar: Option<FileVersion>) -> bool {
        match (&self.sidecar, sidecar) {
            (Some(own), Some(other)) => own.is(&other),
            (own, other) => own.is_none() && other.is_none(),
        }
    }
}

/// An attempt with an unknown outcome: its id, and the inboxes that have the file if it was accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnconfirmedAttempt {
    pub track: Track,
    pub inboxes: InboxSet,
}

pub type FileEntries = HashMap<RelativePath, FileEntry>;

/// One record of a watched folder's journal.
#[derive(Clone, Debug)]
pub enum JournalRecord<'a> {
    Begun(&'a OsStr, FileVersion, Track),
    Sent(&'a OsStr, FileVersion),
    Forgotten(&'a OsStr),
    Open(Track),
    Closed(Track),
    Success(u64),
    Inboxes(InboxSet),
    Output(&'a OsStr),
    Sidecar(&'a OsStr, FileVersion),
    Past(ClusterId, TimelinePosition),
}

/// The open journal. Only one process has it at a time.
pub struct WatchJournal {
    _lock: File,
    folder: PathBuf,
    file: File,
    end: u64,
    /// The number of records, in the file and in `frame`.
    records: usize,
    /// Records that are not written yet.
    frame: Vec<u8>,
    tracks: BTreeMap<u128, Track>,
    success_s: u64,
    /// The set that the last `inboxes` record names.
    inboxes: InboxSet,
    shared: BTreeSet<InboxSet>,
    outputs: BTreeSet<RelativePath>,
}

impl WatchJournal {
    /// Reads the journal in `folder`, or begins one.
    pub fn open(folder: &Path) -> Result<(WatchJournal, FileEntries), JournalError> {
        let failed = |error| unusable(folder, error);
        let lock = File::open(folder).map_err(failed)?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::Error(error)) => return Err(failed(error)),
            Err(TryLockError::WouldBlock) => return Err(JournalError::InUse(folder.to_owned())),
        }
        let mut file = create(&folder.join("journal"), false).map_err(failed)?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).map_err(failed)?;
        // Somebody else's file would look like a torn frame, and be cut off.
        if bytes.iter().zip(&MAGIC[..3]).any(|(found, magic)| found != magic)
            && bytes.iter().take(HEAD_BYTES).any(|&byte| byte != 0)
        {
            return Err(JournalError::Foreign(folder.to_owned()));
        }
        let folder = folder.to_owned();
        let tracks = BTreeMap::new();
        let mut journal = WatchJournal {
            _lock: lock,
            folder,
            file,
            end: 0,
            records: 0,
            frame: Vec::new(),
            tracks,
            success_s: 0,
            inboxes: InboxSet::default(),
            shared: BTreeSet::new(),
            outputs: BTreeSet::new(),
        };
        let mut entries = FileEntries::new();
        if journal.replay(&bytes, &mut entries).is_none() {
            return Err(JournalError::Damaged(journal.folder.clone(), journal.end));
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

    /// The folders in the watched one that were ever named by `--move-to`.
    pub fn outputs(&self) -> &BTreeSet<RelativePath> {
        &self.outputs
    }

    /// Interns a set of inboxes, so that files with equal sets share its memory.
    pub fn share(&mut self, inboxes: &InboxSet) -> InboxSet {
        let shared = self.shared.get(inboxes).unwrap_or(inboxes).clone();
        self.shared.insert(shared.clone());
        shared
    }

    /// Adds the records that state an entry.
    pub fn add_entry(&mut self, name: &OsStr, entry: &FileEntry) {
        let sent = entry.sent.iter().map(|inboxes| (inboxes, JournalRecord::Sent(name, entry.version)));
        let begun = entry
            .unconfirmed
            .iter()
            .map(|unconfirmed| (&unconfirmed.inboxes, JournalRecord::Begun(name, entry.version, unconfirmed.track)));
        for (inboxes, record) in sent.chain(begun) {
            if *inboxes != self.inboxes {
                self.add(JournalRecord::Inboxes(inboxes.clone()));
            }
            self.add(record);
        }
        if let Some(sidecar) = &entry.sidecar {
            self.add(JournalRecord::Sidecar(name, **sidecar));
        }
        if let Some(&(cluster, past)) = entry.past.as_deref().filter(|_| entry.sent.is_some()) {
            self.add(JournalRecord::Past(cluster, past));
        }
    }

    /// Buffers a record. It is durable after `commit`.
    pub fn add(&mut self, record: JournalRecord<'_>) {
        self.note(&record);
        record.encode(&mut self.frame);
    }

    /// Writes and syncs the buffered records. After a failure the process must end.
    pub fn commit(&mut self) -> Result<(), JournalError> {
        if self.frame.is_empty() {
            return Ok(());
        }
        let bytes = [&head_of(&self.frame)[..], &self.frame].concat();
        let written = self.file.write_all_at(&bytes, self.end).and_then(|()| self.file.sync_data());
        self.end += bytes.len() as u64;
        self.frame.clear();
        written.map_err(|error| unusable(&self.folder, error))
    }

    /// Whether most of its records are outdated.
    pub fn needs_compaction(&self, entries: usize) -> bool {
        self.records > 2 * (entries + self.tracks.len()) + SPARE_RECORDS
    }

    /// Begins a journal that has only these entries. `replace` makes it the real one.
    pub fn begin_compaction<'a>(&mut self, entries: impl IntoIterator<Item = (&'a RelativePath, &'a FileEntry)>) {
        assert!(self.frame.is_empty(), "all records are committed");
        self.records = 0;
        self.inboxes = InboxSet::default();
        let mut entries: Vec<_> = entries.into_iter().collect();
        entries.sort_by_key(|(_, entry)| entry.sent.as_ref().map(|inboxes| Arc::as_ptr(&inboxes.0)));
        for (name, entry) in entries {
            self.add_entry(name, entry);
        }
        for folder in &self.outputs.clone() {
            self.add(JournalRecord::Output(folder));
        }
        for track in self.tracks().collect::<Vec<_>>() {
            self.add(JournalRecord::Open(track));
        }
        self.add(JournalRecord::Success(self.success_s));
    }

    /// Puts the journal of `begin_compaction` in place of the old one. After a failure the process must end.
    pub fn replace(&mut self) -> Result<(), JournalError> {
        let frame = std::mem::take(&mut self.frame);
        let new = self.folder.join("journal.new");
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
        replaced.map_err(|error| unusable(&self.folder, error))
    }

    /// Applies the records in `bytes` to the entries. `None` if they are damaged.
    fn replay(&mut self, bytes: &[u8], entries: &mut FileEntries) -> Option<()> {
        while let Some(mut records) = frame_at(&bytes[self.end as usize..]) {
            let length = HEAD_BYTES + records.len();
            let mut last = None;
            while !records.is_empty() {
                let record = JournalRecord::decode(&mut records)?;
                if let JournalRecord::Begun(name, ..) | JournalRecord::Sent(name, _) = record {
                    last = Some(name);
                }
                self.note(&record);
                let inboxes = self.inboxes.clone();
                match record {
                    JournalRecord::Begun(name, version, track) => {
                        let sent = entries
                            .remove(name)
                            .filter(|former| former.version.is(&version))
                            .and_then(|former| former.sent);
                        let unconfirmed = Some(Box::new(UnconfirmedAttempt { track, inboxes }));
                        entries.insert(
                            name.into(),
                            FileEntry { version, sent, unconfirmed, sidecar: None, past: None, seen: None },
                        );
                    }
                    JournalRecord::Sent(name, version) => {
                        entries.insert(
                            name.into(),
                            FileEntry {
                                version,
                                sent: Some(inboxes),
                                unconfirmed: None,
                                sidecar: None,
                                past: None,
                                seen: None,
                            },
                        );
                    }
                    JournalRecord::Sidecar(name, version) => entries.get_mut(name)?.sidecar = Some(Box::new(version)),
                    JournalRecord::Past(cluster, past) => {
                        entries.get_mut(last?)?.past = Some(Box::new((cluster, past)))
                    }
                    JournalRecord::Forgotten(name) => _ = entries.remove(name),
                    JournalRecord::Open(_)
                    | JournalRecord::Closed(_)
                    | JournalRecord::Success(_)
                    | JournalRecord::Inboxes(_)
                    | JournalRecord::Output(_) => {}
                }
            }
            self.end += length as u64;
        }
        let rest = &bytes[self.end as usize..];
        let is_newer = rest.starts_with(&MAGIC[..3]) && rest.get(3).is_some_and(|digit| (b'2'..=b'9').contains(digit));
        (!is_newer && (1..rest.len()).all(|at| frame_at(&rest[at..]).is_none())).then_some(())
    }

    fn note(&mut self, record: &JournalRecord<'_>) {
        // These count with their file, or a journal that was just written anew could look bloated.
        self.records += usize::from(!matches!(record, JournalRecord::Sidecar(..) | JournalRecord::Past(..)));
        match *record {
            JournalRecord::Begun(.., track) | JournalRecord::Open(track) => _ = self.tracks.insert(track.name, track),
            JournalRecord::Closed(track) => _ = self.tracks.remove(&track.name),
            JournalRecord::Success(seconds) => self.success_s = seconds,
            JournalRecord::Inboxes(ref inboxes) => self.inboxes = self.share(inboxes),
            JournalRecord::Output(folder) => _ = self.outputs.insert(folder.into()),
            JournalRecord::Sent(..)
            | JournalRecord::Sidecar(..)
            | JournalRecord::Past(..)
            | JournalRecord::Forgotten(_) => {}
        }
    }
}

impl Drop for WatchJournal {
    fn drop(&mut self) {
        // Closing is not enough while another thread of the program starts a process, which shares the descriptor for a
        // moment.
        let _ = self._lock.unlock();
    }
}

impl<'a> JournalRecord<'a> {
    fn encode(self, out: &mut Vec<u8>) {
        let (kind, name, version, track) = match self {
            JournalRecord::Begun(name, version, track) => (1, Some(name), Some(version), Some(track)),
            JournalRecord::Sent(name, version) => (2, Some(name), Some(version), None),
            JournalRecord::Forgotten(name) => (3, Some(name), None, None),
            JournalRecord::Open(track) => (4, None, None, Some(track)),
            JournalRecord::Closed(track) => (5, None, None, Some(track)),
            JournalRecord::Success(seconds) => return out.extend([6].into_iter().chain(seconds.to_le_bytes())),
            JournalRecord::Inboxes(inboxes) => {
                out.push(7);
                out.extend((inboxes.0.len() as u64).to_le_bytes());
                for inbox in inboxes.0.iter() {
                    out.extend(inbox.cluster.0.to_le_bytes());
                    out.extend(inbox.id.map_or(0, |id| id.0).to_le_bytes());
                    put_name(inbox.receiver.as_ref(), out);
                }
                return;
            }
            JournalRecord::Past(cluster, TimelinePosition { timeline, index }) => {
                out.push(10);
                out.extend(cluster.0.to_le_bytes());
                return out.extend([timeline, index.0].map(u64::to_le_bytes).as_flattened());
            }
            JournalRecord::Output(folder) => (8, Some(folder), None, None),
            JournalRecord::Sidecar(name, version) => (9, Some(name), Some(version), None),
        };
        out.push(kind);
        if let Some(name) = name {
            put_name(name, out);
        }
        if let Some(FileVersion { stamp: FileStamp { bytes, modified_ns, change_id }, checksum }) = version {
            out.extend([bytes, modified_ns.cast_unsigned(), change_id, checksum].map(u64::to_le_bytes).as_flattened());
        }
        if let Some(Track { name, image }) = track {
            out.extend(name.to_le_bytes());
            out.extend([image.session.0, image.sequence.0].map(u64::to_le_bytes).as_flattened());
        }
    }

    fn decode(bytes: &mut &'a [u8]) -> Option<JournalRecord<'a>> {
        let number = |bytes: &mut &[u8]| take(bytes).map(u64::from_le_bytes);
        let name = |bytes: &mut &'a [u8]| {
            let length = u16::from_le_bytes(take(bytes)?);
            bytes.split_off(..usize::from(length)).map(OsStr::from_bytes)
        };
        let version = |bytes: &mut &[u8]| {
            let stamp = FileStamp {
                bytes: number(bytes)?,
                modified_ns: number(bytes)?.cast_signed(),
                change_id: number(bytes)?,
            };
            Some(FileVersion { stamp, checksum: number(bytes)? })
        };
        let track = |bytes: &mut &[u8]| {
            let name = u128::from_le_bytes(take(bytes)?);
            Some(Track {
                name,
                image: ImageId { session: SessionId(number(bytes)?), sequence: Sequence(number(bytes)?) },
            })
        };
        let inbox = |bytes: &mut &'a [u8]| {
            let cluster = ClusterId(u128::from_le_bytes(take(bytes)?));
            let id = Some(InboxId(number(bytes)?)).filter(|id| id.0 != 0);
            Some(ReceiverInbox { cluster, id, receiver: name(bytes)?.to_str()?.to_owned() })
        };
        Some(match take(bytes)? {
            [1] => JournalRecord::Begun(name(bytes)?, version(bytes)?, track(bytes)?),
            [2] => JournalRecord::Sent(name(bytes)?, version(bytes)?),
            [3] => JournalRecord::Forgotten(name(bytes)?),
            [4] => JournalRecord::Open(track(bytes)?),
            [5] => JournalRecord::Closed(track(bytes)?),
            [6] => JournalRecord::Success(number(bytes)?),
            [7] => JournalRecord::Inboxes(InboxSet(Arc::new(
                (0..number(bytes)?).map(|_| inbox(bytes)).collect::<Option<_>>()?,
            ))),
            [8] => JournalRecord::Output(name(bytes)?),
            [9] => JournalRecord::Sidecar(name(bytes)?, version(bytes)?),
            [10] => {
                let cluster = ClusterId(u128::from_le_bytes(take(bytes)?));
                JournalRecord::Past(
                    cluster,
                    TimelinePosition { timeline: number(bytes)?, index: LogIndex(number(bytes)?) },
                )
            }
            _ => return None,
        })
    }
}

fn put_name(name: &OsStr, out: &mut Vec<u8>) {
    out.extend(u16::try_from(name.len()).expect("the kernel opens no longer path").to_le_bytes());
    out.extend(name.as_bytes());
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
    let length = u64::from_le_bytes(take(&mut rest)?);
    let sum = u32::from_le_bytes(take(&mut rest)?);
    rest.get(..usize::try_from(length).ok()?).filter(|records| crc32(records) == sum)
}

/// Only the owner may read the file, since the names of tracks are secrets.
fn create(path: &Path, is_emptied: bool) -> io::Result<File> {
    OpenOptions::new().read(true).write(true).create(true).truncate(is_emptied).mode(0o600).open(path)
}

fn unusable(folder: &Path, error: io::Error) -> JournalError {
    JournalError::Io(folder.to_owned(), error)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const VERSION: FileVersion =
        FileVersion { stamp: FileStamp { bytes: 3, modified_ns: -4, change_id: 5 }, checksum: 6 };
    const TRACK: Track = Track { name: 7, image: ImageId { session: SessionId(8), sequence: Sequence(9) } };

    /// Returns the file, and where its last frame begins.
    fn write(folder: &Path) -> (Vec<u8>, usize) {
        let (mut journal, _) = WatchJournal::open(folder).unwrap();
        journal.add(JournalRecord::Sent("gone".as_ref(), VERSION));
        journal.add(JournalRecord::Begun("a/b".as_ref(), VERSION, TRACK));
        journal.add(JournalRecord::Forgotten("gone".as_ref()));
        journal.commit().unwrap();
        let last = journal.end as usize;
        journal.add(JournalRecord::Sent("a/b".as_ref(), VERSION));
        journal.add(JournalRecord::Success(10));
        journal.commit().unwrap();
        (fs::read(folder.join("journal")).unwrap(), last)
    }

    fn read(folder: &Path, bytes: &[u8]) -> Result<Vec<FileEntry>, ()> {
        fs::write(folder.join("journal"), bytes).unwrap();
        WatchJournal::open(folder)
            .map(|(_, entries)| entries.into_values().collect())
            .map_err(|error| assert!(matches!(error, JournalError::Foreign(_) | JournalError::Damaged(..)), "{error}"))
    }

    #[test]
    fn torn_last_frame_is_dropped_and_other_damage_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let (bytes, last) = write(folder.path());
        let entry = |track: Option<Track>| {
            let unconfirmed = track.map(|track| Box::new(UnconfirmedAttempt { track, inboxes: InboxSet::default() }));
            Ok(vec![FileEntry {
                version: VERSION,
                sent: track.is_none().then(InboxSet::default),
                unconfirmed,
                sidecar: None,
                past: None,
                seen: None,
            }])
        };
        assert_eq!(read(folder.path(), &bytes), entry(None));
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 0x40;
            let expected = if at < last { Err(()) } else { entry(Some(TRACK)) };
            assert_eq!(read(folder.path(), &flipped), expected, "byte {at}");
            assert_eq!(read(folder.path(), &bytes[..at]), if at < last { Ok(vec![]) } else { expected }, "cut at {at}");
        }
    }

    #[test]
    fn journal_that_is_written_anew_says_the_same() {
        let folder = tempfile::tempdir().unwrap();
        write(folder.path());
        let (mut journal, mut entries) = WatchJournal::open(folder.path()).unwrap();
        let inboxes = |cluster, id| {
            InboxSet(Arc::new(
                [ReceiverInbox { cluster: ClusterId(cluster), receiver: "archive".to_owned(), id }].into(),
            ))
        };
        let unconfirmed = Some(Box::new(UnconfirmedAttempt { track: TRACK, inboxes: inboxes(2, None) }));
        let entry = FileEntry {
            version: VERSION,
            sent: Some(inboxes(1, Some(InboxId(3)))),
            unconfirmed,
            sidecar: Some(Box::new(VERSION)),
            past: Some(Box::new((ClusterId(1), TimelinePosition { timeline: 12, index: LogIndex(13) }))),
            seen: None,
        };
        journal.add_entry("c".as_ref(), &entry);
        journal.add(JournalRecord::Output("sent".as_ref()));
        journal.commit().unwrap();
        entries.insert(OsStr::new("c").into(), entry);
        assert!(WatchJournal::open(folder.path()).is_err_and(|error| error.to_string().contains("another process")));
        journal.begin_compaction(&entries);
        journal.replace().unwrap();
        journal.add(JournalRecord::Success(11));
        journal.commit().unwrap();
        drop(journal);
        let (journal, again) = WatchJournal::open(folder.path()).unwrap();
        assert_eq!((again, journal.tracks().collect(), journal.success_s()), (entries, vec![TRACK], 11));
        assert!(journal.outputs().contains(OsStr::new("sent")));
    }
}
