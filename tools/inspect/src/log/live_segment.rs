//! Reads a segment entry by entry while its node may still write to it.

use std::io;
use std::path::{Path, PathBuf};

use disk::log_tail::SegmentTail;
use logic::group::log::layout::{
    ENTRY_ALIGN_BYTES, ENTRY_HEADER_BYTES, PAYLOAD_BYTES_MAX, SEGMENT_HEADER_BYTES, entry_bytes,
};
use logic::group::log::{DecodedEntry, EntryError, EntryKind, HeaderError, LogPosition, SegmentHeader, SegmentReader};
use logic::io::events::SegmentId;
use proto::checksum::crc32;

/// Bytes that are read at once.
const WINDOW_BYTES: u32 = 64 << 10;
/// The largest entry.
const ENTRY_BYTES_MAX: u32 = entry_bytes(PAYLOAD_BYTES_MAX);
const _: () = assert!(WINDOW_BYTES > ENTRY_HEADER_BYTES && SEGMENT_HEADER_BYTES.is_multiple_of(ENTRY_ALIGN_BYTES));

/// An entry that was shown, as it was then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShownEntry {
    pub segment: SegmentId,
    pub offset: u32,
    pub next: u32,
    pub checksum: u32,
    pub is_seal: bool,
}

/// An open segment. Reads only the bytes that it needs.
#[derive(Debug)]
pub struct LiveSegment {
    pub path: PathBuf,
    pub header: SegmentHeader,
    /// The offset of the next entry.
    pub offset: u32,
    tail: SegmentTail,
    /// Everything from `offset` up to here was read in this turn; nothing if it is not above `offset`.
    fresh_end: u32,
}

impl LiveSegment {
    /// Opens the segment at `path`, to continue at `offset`.
    pub fn open(path: &Path, offset: u32) -> io::Result<Result<LiveSegment, HeaderError>> {
        let mut tail = SegmentTail::open(path)?;
        tail.read(0, SEGMENT_HEADER_BYTES as usize)?;
        Ok(SegmentHeader::decode(tail.bytes()).map(|header| LiveSegment {
            path: path.to_owned(),
            header,
            offset,
            tail,
            fresh_end: 0,
        }))
    }

    /// Begins a new turn: bytes that were read may have changed. False if the file is another segment by now.
    pub fn begin_turn(&mut self) -> io::Result<bool> {
        self.fresh_end = 0;
        self.tail.read(0, SEGMENT_HEADER_BYTES as usize)?;
        Ok(SegmentHeader::decode(self.tail.bytes()).is_ok_and(|header| header == self.header))
    }

    /// Reads until the next entry is whole, or until it is clear that there is none yet.
    pub fn fill(&mut self) -> io::Result<Result<(), EntryError>> {
        if self.fresh_end < self.offset.saturating_add(ENTRY_HEADER_BYTES) {
            self.read_upto(self.offset.saturating_add(WINDOW_BYTES))?;
        }
        match self.entry() {
            Ok(_) => Ok(Ok(())),
            Err(reason)
                if reason == EntryError::Zeros || self.fresh_end >= self.offset.saturating_add(ENTRY_BYTES_MAX) =>
            {
                Ok(Err(reason))
            }
            Err(_) => {
                self.read_upto(self.offset.saturating_add(ENTRY_BYTES_MAX))?;
                Ok(self.entry().map(|_| ()))
            }
        }
    }

    /// The next entry, if `fill` found it whole.
    pub fn entry(&self) -> Result<DecodedEntry<'_>, EntryError> {
        self.reader().entry(self.offset)
    }

    /// The facts by which a whole entry is recognised later.
    pub fn identify(&self, found: &DecodedEntry<'_>) -> ShownEntry {
        let bytes = &self.tail.bytes()[found.offset as usize..found.next as usize];
        ShownEntry {
            segment: self.header.segment,
            offset: found.offset,
            next: found.next,
            checksum: crc32(bytes),
            is_seal: found.header.kind == EntryKind::Seal,
        }
    }

    /// Whether the segment still has this entry as it was shown.
    pub fn holds(&mut self, shown: &ShownEntry) -> io::Result<bool> {
        let start = shown.offset as usize;
        let end = shown.next as usize;
        self.tail.read(start, end - start)?;
        let reader = self.reader();
        Ok(reader.entry(shown.offset).is_ok_and(|found| self.identify(&found) == *shown))
    }

    /// Whether a later entry of this segment proves that the bytes at `offset` were durable. Reads the rest of the
    /// file.
    pub fn proves_itself(&mut self) -> io::Result<bool> {
        self.read_upto(u32::MAX)?;
        let bad = LogPosition { segment: self.header.segment, offset: self.offset };
        let mut later = self.reader().resync(self.offset + ENTRY_ALIGN_BYTES);
        Ok(later.any(|found| found.round_start(self.header.segment) > bad))
    }

    /// Whether an entry from `offset` on proves that the bytes at `bad`, in an earlier segment, were durable.
    pub fn proves(&mut self, bad: LogPosition) -> io::Result<bool> {
        while self.fill()?.is_ok() {
            let Ok(found) = self.entry() else { break };
            if found.round_start(self.header.segment) > bad {
                return Ok(true);
            }
            self.offset = found.next;
        }
        Ok(false)
    }

    /// The offset of the first whole entry after the bad place at `offset`, and how many bytes are in use from `offset`
    /// on. Reads the whole rest.
    pub fn scan_past_damage(&mut self) -> io::Result<(Option<u32>, u32)> {
        self.fresh_end = 0;
        self.read_upto(u32::MAX)?;
        let reader = self.reader();
        let next = reader.resync(self.offset + ENTRY_ALIGN_BYTES).next().map(|found| found.offset);
        Ok((next, reader.used_end(self.offset) - self.offset))
    }

    fn reader(&self) -> SegmentReader<'_> {
        SegmentReader::new(self.tail.bytes()).expect("the header was read, and is compared whenever it is read again")
    }

    fn read_upto(&mut self, end: u32) -> io::Result<()> {
        let start = self.fresh_end.max(self.offset);
        self.tail.read(start as usize, end.saturating_sub(start) as usize)?;
        self.fresh_end = end;
        Ok(())
    }
}
