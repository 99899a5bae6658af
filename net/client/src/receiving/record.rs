//! The receiver's own record of what it received: the file `.heliograph-inbox` beside the images.
//!
//! Only this record says what was received, never the name of a file. It is text, in lines of 512 bytes that are padded
//! with blanks and begin with the CRC-32 of their text:
//!
//! ```text
//! line 0             heliograph inbox 3 CLUSTER INBOX RECEIVER       written once, before the first image
//! line 1 + N % 1024  N IMAGE CRC-64 BYTES CRC-64 FILE                the image at place N of the inbox, as it came, and as it is in the file
//!                    N skipped                                       or: the user was told of a gap up to N
//! long line N % 1024 N IMAGE FILE/                                   if FILE above is "/"; these have 2,048 bytes and come next
//! draft line N % 1024 N CRC-64 RUN NUMBER STAMP                      the image's `DraftId`; these have 128 bytes and come last
//! ```
//! FILE is a path in the directory. It stands in a long line if it is longer than a file name, or ends like the
//! padding. The CRC-64 in a draft line ties it to its image's line. Records of 0.5.0 and before have no draft lines.
//!
//! A line is overwritten in place, so the record never grows beyond 2.8 MB and lines that were never used take no space
//! on the disk. A line torn by a power cut has a wrong checksum and counts as absent.

// Skipped places are not fetched from the history, since another receiver may have taken them on purpose.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::time::UNIX_EPOCH;

use proto::checksum::{crc32, crc64};
use proto::ids::{ClusterId, Fingerprint, ImageId, InboxId, InboxSeq};
use proto::limits::{FILE_NAME_BYTES_MAX, NAME_BYTES_MAX};
use rustix::fs::{Mode, OFlags};

use crate::limits::INBOX_RECORD_PLACES;
use crate::receiving::directory::LockedDirectory;

/// The name of the record in its directory.
pub(super) const RECORD: &str = ".heliograph-inbox";
const VERSION: &str = "heliograph inbox 3 ";
const LINE_BYTES: usize = 512;
const LONG_LINE_BYTES: usize = 2048;
const DRAFT_LINE_BYTES: usize = 128;
/// Stands for a file whose path is in a long line.
const IN_LONG_LINE: &str = "/";
const PADDING: [char; 2] = [' ', '\n'];
/// Bytes of the longest path that can be recorded.
pub(super) const FILE_BYTES_MAX: usize = LONG_LINE_BYTES - LINE_REST_BYTES_MAX;
/// Checksum, numbers and blanks of the longest line.
const LINE_REST_BYTES_MAX: usize = 170;

const _: () = assert!(FILE_NAME_BYTES_MAX + LINE_REST_BYTES_MAX < LINE_BYTES);
const _: () = assert!(NAME_BYTES_MAX + LINE_REST_BYTES_MAX < LINE_BYTES);

/// The inbox whose images a directory has. Inbox ids are unique only within a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DirectoryOwner {
    pub cluster: ClusterId,
    pub inbox: InboxId,
    pub receiver: String,
}

/// What was stored for one place of the inbox.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RecordEntry {
    pub seq: InboxSeq,
    pub image: ImageId,
    /// The checksum of the image as delivered. It differs from the file's if the image was sealed.
    pub checksum: u64,
    /// The file's length and checksum.
    pub content: Fingerprint,
    pub file: String,
}

impl RecordEntry {
    /// Covers all but the file's name, which may change while the draft stays the same.
    fn digest(&self) -> u64 {
        let RecordEntry { image, checksum, content, .. } = self;
        crc64(format!("{image} {checksum} {} {}", content.length, content.checksum).as_bytes())
    }
}

/// The synced file that is about to get an entry's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DraftId {
    pub run: u64,
    pub number: u64,
    /// A hash of the record file's identity, and of the period in which renames are atomic.
    pub stamp: u64,
}

struct DraftLine {
    seq: InboxSeq,
    /// `RecordEntry::digest` of its entry.
    digest: u64,
    draft: DraftId,
}

#[derive(Debug)]
pub(super) struct ReceiveRecord {
    file: File,
    pub owner: DirectoryOwner,
}

impl ReceiveRecord {
    /// The record of this directory, if it has one.
    pub(crate) fn open(directory: &LockedDirectory) -> io::Result<Option<ReceiveRecord>> {
        let Some(file) = directory.open_file(RECORD, OFlags::RDWR)? else { return Ok(None) };
        let owner = read_line::<LINE_BYTES>(&file, 0)?.and_then(|text| parse_owner(&text)).ok_or_else(|| {
            let text = "damaged, or of another version of Heliograph: receive into a new directory, or remove this file: then \
                        images come again whose receipt is not confirmed";
            io::Error::new(ErrorKind::InvalidData, text)
        })?;
        Ok(Some(ReceiveRecord { file, owner }))
    }

    /// Creates the record of a directory that has none, first under the name `partial`. On return it is durable.
    pub(crate) fn create(
        directory: &LockedDirectory,
        partial: &str,
        owner: DirectoryOwner,
    ) -> io::Result<ReceiveRecord> {
        let DirectoryOwner { cluster, inbox, receiver } = owner;
        let mut file = directory.create(partial)?;
        file.write_all(&line(&format!("{VERSION}{cluster} {} {receiver}", inbox.0), LINE_BYTES))?;
        directory.finish(&file)?;
        file.sync_all()?;
        if !directory.rename_new(partial, RECORD)? {
            return Err(ErrorKind::AlreadyExists.into());
        }
        directory.sync(RECORD)?;
        directory.sync_path()?;
        ReceiveRecord::open(directory)?.ok_or_else(|| ErrorKind::NotFound.into())
    }

    /// Distinguishes this file from its copies, by inode and birth time.
    pub(crate) fn identity(&self) -> io::Result<String> {
        let facts = self.file.metadata()?;
        let birth = facts.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
        Ok(format!("{} {}", facts.ino(), birth.as_nanos()))
    }

    /// What was stored for this place, if it is one of the last `INBOX_RECORD_PLACES`.
    pub(crate) fn entry(&self, seq: InboxSeq) -> io::Result<Option<RecordEntry>> {
        let text = read_line::<LINE_BYTES>(&self.file, line_offset(seq))?;
        let Some(entry) = text.and_then(|text| parse_entry(&text)).filter(|entry| entry.seq == seq) else {
            return Ok(None);
        };
        if entry.file != IN_LONG_LINE {
            return Ok(Some(entry));
        }
        let text = read_line::<LONG_LINE_BYTES>(&self.file, long_line_offset(seq))?.unwrap_or_default();
        let file = text.strip_prefix(&format!("{} {} ", seq.0, entry.image)).and_then(|rest| rest.strip_suffix('/'));
        Ok(file.map(|file| RecordEntry { file: file.to_owned(), ..entry }))
    }

    /// Writes the entry in place of an older one. It is durable after `sync`.
    pub(crate) fn write(&self, entry: &RecordEntry) -> io::Result<()> {
        let RecordEntry { seq, image, checksum, content, file } = entry;
        let is_long = file.len() > FILE_NAME_BYTES_MAX || file.ends_with(PADDING);
        if is_long {
            let text = format!("{} {image} {file}/", seq.0);
            self.file.write_all_at(&line(&text, LONG_LINE_BYTES), long_line_offset(*seq))?;
        }
        let file = if is_long { IN_LONG_LINE } else { file };
        let text = format!("{} {image} {checksum:016x} {} {:016x} {file}", seq.0, content.length, content.checksum);
        self.file.write_all_at(&line(&text, LINE_BYTES), line_offset(*seq))
    }

    /// Notes the entry's draft, whose bytes must be durable. The line is durable after `sync`.
    pub(crate) fn write_draft(&self, entry: &RecordEntry, draft: &DraftId) -> io::Result<()> {
        let DraftId { run, number, stamp } = draft;
        let text = format!("{} {:016x} {run:016x} {number} {stamp:016x}", entry.seq.0, entry.digest());
        self.file.write_all_at(&line(&text, DRAFT_LINE_BYTES), draft_line_offset(entry.seq))
    }

    /// The entry's draft, unless none was noted or it was cleared.
    pub(crate) fn draft_of(&self, entry: &RecordEntry) -> io::Result<Option<DraftId>> {
        let line = self.draft_line_of(entry.seq)?;
        Ok(line.filter(|line| line.seq == entry.seq && line.digest == entry.digest()).map(|line| line.draft))
    }

    /// All drafts, with their places.
    pub(crate) fn drafts(&self) -> io::Result<Vec<(InboxSeq, DraftId)>> {
        let mut drafts = Vec::new();
        for line in 0..INBOX_RECORD_PLACES {
            drafts.extend(self.draft_line_of(InboxSeq(line))?.map(|line| (line.seq, line.draft)));
        }
        Ok(drafts)
    }

    /// Removes the draft of this place, and leaves its entry. That is durable after `sync`.
    pub(crate) fn clear_draft(&self, seq: InboxSeq) -> io::Result<()> {
        self.file.write_all_at(&line("", DRAFT_LINE_BYTES), draft_line_offset(seq))
    }

    /// The last place up to `upto` that was received or skipped; 0 if the record is empty. `upto` itself if later
    /// places hide the answer, as they do after the cluster was restored.
    pub(crate) fn last_place(&self, upto: InboxSeq) -> io::Result<InboxSeq> {
        if self.place_in_line_of(upto)? >= Some(upto) {
            return Ok(upto);
        }
        let mut places = Vec::new();
        for line in 0..INBOX_RECORD_PLACES {
            places.extend(self.place_in_line_of(InboxSeq(line))?);
        }
        let otherwise = if places.is_empty() { InboxSeq(0) } else { upto };
        Ok(places.into_iter().filter(|place| *place <= upto).max().unwrap_or(otherwise))
    }

    /// Notes that the places up to this one will not come.
    pub(crate) fn skip(&self, upto: InboxSeq) -> io::Result<()> {
        self.file.write_all_at(&line(&format!("{} skipped", upto.0), LINE_BYTES), line_offset(upto))
    }

    /// Removes the entry of this place, so that its image is received again.
    pub(crate) fn erase(&self, seq: InboxSeq) -> io::Result<()> {
        self.file.write_all_at(&line("", LINE_BYTES), line_offset(seq))
    }

    /// On return everything written so far is durable, including what an earlier process wrote.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn draft_line_of(&self, seq: InboxSeq) -> io::Result<Option<DraftLine>> {
        let text = read_line::<DRAFT_LINE_BYTES>(&self.file, draft_line_offset(seq))?;
        Ok(text.and_then(|text| parse_draft(&text)))
    }

    fn place_in_line_of(&self, seq: InboxSeq) -> io::Result<Option<InboxSeq>> {
        let text = read_line::<LINE_BYTES>(&self.file, line_offset(seq))?;
        Ok(text.and_then(|text| text.split(' ').next()?.parse().ok()).map(InboxSeq))
    }
}

/// The cluster and the receiver whose images are stored in this directory, if it has a readable record of that. The
/// receiver may be running.
pub fn receiver_of(directory: &Path) -> Option<(ClusterId, String)> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = rustix::fs::open(directory.join(RECORD), flags, Mode::empty()).ok()?;
    let owner = parse_owner(&read_line::<LINE_BYTES>(&file.into(), 0).ok()??)?;
    Some((owner.cluster, owner.receiver))
}

fn line_offset(seq: InboxSeq) -> u64 {
    (1 + seq.0 % INBOX_RECORD_PLACES) * LINE_BYTES as u64
}

fn long_line_offset(seq: InboxSeq) -> u64 {
    (1 + INBOX_RECORD_PLACES) * LINE_BYTES as u64 + seq.0 % INBOX_RECORD_PLACES * LONG_LINE_BYTES as u64
}

fn draft_line_offset(seq: InboxSeq) -> u64 {
    let first = long_line_offset(InboxSeq(0)) + INBOX_RECORD_PLACES * LONG_LINE_BYTES as u64;
    first + seq.0 % INBOX_RECORD_PLACES * DRAFT_LINE_BYTES as u64
}

fn line(text: &str, bytes: usize) -> Vec<u8> {
    let mut line = format!("{:08x} {text}", crc32(text.as_bytes())).into_bytes();
    assert!(line.len() < bytes, "{text:?}");
    line.resize(bytes, b' ');
    line[bytes - 1] = b'\n';
    line
}

/// The text of a line, if it is whole.
fn read_line<const BYTES: usize>(file: &File, offset: u64) -> io::Result<Option<String>> {
    let mut bytes = [0; BYTES];
    match file.read_exact_at(&mut bytes, offset) {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(None),
        read => read?,
    }
    let parse = |bytes: &[u8]| {
        let end = bytes.iter().rposition(|&byte| !PADDING.contains(&byte.into()))?;
        let (checksum, text) = std::str::from_utf8(&bytes[..=end]).ok()?.split_once(' ')?;
        let checksum = u32::from_str_radix(checksum, 16).ok()?;
        if checksum == crc32(text.as_bytes()) { Some(text.to_owned()) } else { None }
    };
    Ok(parse(&bytes[..]))
}

fn parse_owner(text: &str) -> Option<DirectoryOwner> {
    let mut words = text.strip_prefix(VERSION)?.split(' ');
    let cluster = ClusterId(u128::from_str_radix(words.next()?, 16).ok()?);
    Some(DirectoryOwner { cluster, inbox: InboxId(words.next()?.parse().ok()?), receiver: words.next()?.to_owned() })
}

fn parse_draft(text: &str) -> Option<DraftLine> {
    let mut words = text.split(' ');
    let mut next = |radix| u64::from_str_radix(words.next()?, radix).ok();
    let seq = InboxSeq(next(10)?);
    let digest = next(16)?;
    Some(DraftLine { seq, digest, draft: DraftId { run: next(16)?, number: next(10)?, stamp: next(16)? } })
}

fn parse_entry(text: &str) -> Option<RecordEntry> {
    let mut words = text.splitn(6, ' ');
    let seq = InboxSeq(words.next()?.parse().ok()?);
    let image = words.next()?.parse().ok()?;
    let checksum = u64::from_str_radix(words.next()?, 16).ok()?;
    let length = words.next()?.parse().ok()?;
    let content = Fingerprint { length, checksum: u64::from_str_radix(words.next()?, 16).ok()? };
    Some(RecordEntry { seq, image, checksum, content, file: words.next()?.to_owned() })
}
