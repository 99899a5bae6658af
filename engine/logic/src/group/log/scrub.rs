//! Scrubs the log: reads it again while it is in use, and remembers where it is corrupt.
//!
//! A pass reads from the first entry still in the log to the last durable one, in the order in which they were written,
//! as the next start would: segment headers, entries, replaced entries, seals. None of them changes while its segment
//! exists. So wrong bytes are corruption, unless the part was deleted while it was read. A part that the device fails
//! to read is tried again, and treated like corruption only if the error lasts.
//!
//! Corruption does not harm the running process: entries that are not applied are in memory, and the state has all
//! others. It endangers the next start, which can skip a damaged position only if a snapshot covers it *and* the first
//! intact entry after it. So the index of an entry after the position is remembered (`Corruption::upto`) until the log
//! is deleted up to there.
//!
//! Damage in the last entries is repaired only after the next record; a restart before that begins a log repair. Bytes
//! that are in the page cache are read from there, not from the disk.
//!
//! Until the repair, the status says `rot`. The node hands leadership over, but still votes, since it lacks no entries.
//! A start that cannot read what it needs refuses, and changes nothing.

use proto::ids::LogIndex;

use crate::group::log::layout::{
    EntryCodec, EntryError, EntryKind, HeaderError, LogPosition, SEGMENT_HEADER_BYTES, SegmentHeader,
};
use crate::group::log::segments::Segments;
use crate::io::events::{DiskError, SegmentId};
use crate::io::limits::SCRUB_LOG_BYTES;
use crate::io::mutant::Mutant;
use crate::io::read_retry::ReadRetry;

/// How often a read that the system refuses is retried, before the pass goes on with the next segment.
const REFUSALS_MAX: u32 = 16;

/// A part of a segment to read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogRead {
    /// The segment to read.
    pub segment: SegmentId,
    /// The byte offset in it.
    pub offset: u32,
    /// The number of bytes.
    pub length: u32,
}

/// Where the log is corrupt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Corruption {
    /// The first corrupt position that was found.
    pub at: LogPosition,
    /// A snapshot up to this entry covers everything that was lost, so the next start skips every corrupt position.
    pub upto: LogIndex,
}

/// What is wrong at a position that was read again.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ScrubError {
    /// The device failed to read, or returned too few bytes.
    #[error("cannot be read: {0:?}")]
    Device(DiskError),
    /// The segment header is not what was written.
    #[error("segment header: {0}")]
    Header(HeaderError),
    /// The segment header is intact but belongs to another segment.
    #[error("the header belongs to segment {}", .found.0)]
    Stray {
        /// The segment it belongs to.
        found: SegmentId,
    },
    /// The bytes there are not those that were written.
    #[error("not an entry: {0}")]
    Entry(EntryError),
    /// An intact entry that is out of order.
    #[error("entry {index} of round {round} is out of order")]
    Order {
        /// Its index.
        index: LogIndex,
        /// Its round.
        round: u64,
    },
}

/// Progress of a pass, and the corruption found.
#[derive(Debug, Default)]
pub(super) struct LogScrub {
    /// Where to read next; `None` between passes. Offset 0 is the header.
    at: Option<LogPosition>,
    /// Later entries belong to the next pass; otherwise the pass over a busy log would never end.
    end: LogPosition,
    /// Round of the last entry that was read.
    round: u64,
    /// Size of the entry at `at`, if it is known.
    entry_bytes: u32,
    in_flight: Option<LogRead>,
    /// How often the read at `at` was refused.
    refusals: u32,
    /// Bytes that may still be read; the last read may exceed them.
    pub budget: u32,
    corruption: Option<Corruption>,
    /// The part that the device failed to read. The pass waits for it.
    failed: Option<(LogRead, ReadRetry)>,
    /// Replaced entries up to this index are still in the segments.
    replaced_upto: u64,
}

impl LogScrub {
    /// Entries up to `last` are being replaced.
    pub fn note_replaced(&mut self, last: u64) {
        self.replaced_upto = self.replaced_upto.max(last);
    }

    /// The log is deleted up to `index`.
    pub fn drop_upto(&mut self, index: LogIndex) {
        self.corruption = self.corruption.filter(|corruption| corruption.upto > index);
    }

    /// Begins a pass.
    pub fn begin(&mut self, segments: &Segments) {
        self.at = segments.first_position().map(begin_of);
        self.end = segments.durable_end();
        self.round = 0;
        self.entry_bytes = 0;
        self.budget = u32::MAX;
    }

    /// Whether a pass is under way.
    pub fn is_running(&self) -> bool {
        self.at.is_some() || self.in_flight.is_some()
    }

    /// Where the log is corrupt. `None` once that part is deleted.
    pub fn corruption(&self) -> Option<Corruption> {
        self.corruption
    }

    /// The device failed to read a part.
    pub fn note_error(&mut self, read: LogRead) {
        self.failed.get_or_insert((read, ReadRetry::default()));
    }

    pub fn is_unreadable(&self) -> bool {
        self.failed.is_some()
    }

    pub fn on_tick(&mut self) {
        if let Some((_, reread)) = &mut self.failed {
            reread.on_tick();
        }
    }

    /// The next part to read. `None` while another part is being read, without budget, and at the end of a pass.
    pub fn take(&mut self, segments: &Segments) -> Option<LogRead> {
        if self.in_flight.is_none()
            && let Some((read, reread)) = &mut self.failed
        {
            if reread.take_due() {
                self.in_flight = Some(*read);
            }
            return self.in_flight;
        }
        if self.in_flight.is_some() || self.budget == 0 {
            return None;
        }
        let read = self.at.and_then(|at| self.next_read(segments, at));
        match read {
            Some(read) => self.budget = self.budget.saturating_sub(read.length),
            None => self.at = None,
        }
        self.in_flight = read;
        read
    }

    fn next_read(&self, segments: &Segments, at: LogPosition) -> Option<LogRead> {
        let first = segments.first_position()?;
        let at = if at.offset == 0 { at.max(begin_of(first)) } else { at.max(first) };
        let segment = at.segment;
        let offset = at.offset;
        let end = self.end_in(segments, segment)?;
        if offset == 0 {
            // Without its header the whole segment is lost. The scrub can continue only in a later segment.
            let is_last = segments.anchor_after(end_of(segment)).is_none();
            if !is_last {
                return Some(LogRead { segment, offset, length: SEGMENT_HEADER_BYTES });
            }
            return self.next_read(segments, first_entry_in(segments, segment));
        }
        let length = SCRUB_LOG_BYTES.max(self.entry_bytes).min(end.checked_sub(offset)?);
        if length > 0 { Some(LogRead { segment, offset, length }) } else { None }
    }

    /// Checks the bytes that were read and moves on. Remembers corruption.
    pub fn on_read(&mut self, segments: &Segments, bytes: Result<&[u8], DiskError>) {
        let read = self.in_flight.take().expect("one part is being read");
        let at = LogPosition { segment: read.segment, offset: read.offset };
        if let Some((_, reread)) = self.failed.take_if(|(failed, _)| *failed == read) {
            return self.on_reread(segments, read, reread, bytes.map(drop));
        }
        let header = match segments.header_of(read.segment) {
            Some(header) if still_exists(segments, at) => header,
            _ => return, // Deleted meanwhile: the pass continues with the rest.
        };
        // After an error the bytes may be good: the same part is read again.
        let bytes = match bytes {
            Ok(bytes) => bytes,
            Err(DiskError::Refused) if self.refusals < REFUSALS_MAX => {
                self.refusals += 1;
                return;
            }
            // Access to this file is denied, or its reads hang. The next pass tries it again.
            Err(DiskError::Refused) => {
                self.refusals = 0;
                return self.skip(segments, end_of(read.segment));
            }
            Err(_) => return self.note_error(read),
        };
        self.refusals = 0;
        match self.judge_read(segments, read, header, bytes) {
            Ok(next) => self.at = Some(next),
            Err((at, error)) => {
                self.note_corruption(segments, at, &error);
                self.skip(segments, at);
            }
        }
    }

    /// Handles the retry of a failed read. The bytes are not checked here: whoever wanted them asks again.
    fn on_reread(&mut self, segments: &Segments, read: LogRead, mut reread: ReadRetry, result: Result<(), DiskError>) {
        // Any of its sectors may be the bad one.
        let offset = if read.offset == 0 { 0 } else { read.offset + read.length - 1 };
        let last = LogPosition { segment: read.segment, offset };
        let Err(error) = result else { return };
        if !still_exists(segments, last) {
            return;
        }
        reread.on_failure();
        if !reread.is_permanent() {
            self.failed = Some((read, reread));
            return;
        }
        self.note_corruption(segments, last, &ScrubError::Device(error));
        if self.at.is_some_and(|at| at <= last) {
            self.skip(segments, last);
        }
    }

    /// Skips the part of the segment that cannot be read past the corruption. Another round may begin after it.
    fn skip(&mut self, segments: &Segments, at: LogPosition) {
        let next = segments.anchor_after(at).map(|(next, _)| next);
        let begin = LogPosition { segment: SegmentId(at.segment.0 + 1), offset: 0 };
        self.at = next.map(|next| next.min(begin));
        self.round = 0;
        self.entry_bytes = 0;
    }

    /// Checks the bytes of a read, and returns where the next one begins.
    fn judge_read(
        &mut self,
        segments: &Segments,
        read: LogRead,
        header: &SegmentHeader,
        bytes: &[u8],
    ) -> Result<LogPosition, (LogPosition, ScrubError)> {
        let segment = read.segment;
        let at = |offset: u32| LogPosition { segment, offset: read.offset + offset };
        if bytes.len() < read.length as usize {
            return Err((at(0), ScrubError::Device(DiskError::Unreadable)));
        }
        if read.offset == 0 {
            return match SegmentHeader::decode(bytes) {
                Ok(found) if found == *header => Ok(first_entry_in(segments, segment)),
                Ok(found) => Err((at(0), ScrubError::Stray { found: found.segment })),
                Err(error) => Err((at(0), ScrubError::Header(error))),
            };
        }
        let end = self.end_in(segments, segment).unwrap_or(0);
        let codec = EntryCodec::new(header);
        let mut offset = 0;
        self.entry_bytes = 0;
        while offset < read.length {
            match codec.decode(bytes, offset) {
                Ok(found) => {
                    let index = found.header.index;
                    let round = found.header.round;
                    if round < self.round || found.round_start(segment) > at(offset) {
                        return Err((at(offset), ScrubError::Order { index, round }));
                    }
                    self.round = round;
                    if found.header.kind == EntryKind::Seal {
                        return Ok(LogPosition { segment: SegmentId(segment.0 + 1), offset: 0 });
                    }
                    offset = found.next;
                }
                // Only the first part of the entry was read.
                Err(EntryError::DoesNotFit { bytes }) if u64::from(at(offset).offset) + bytes <= u64::from(end) => {
                    self.entry_bytes = u32::try_from(bytes).expect("an entry fits into a segment");
                    return Ok(at(offset));
                }
                Err(reason) => return Err((at(offset), ScrubError::Entry(reason))),
            }
        }
        Ok(at(offset))
    }

    /// Remembers that the log is corrupt at `at`.
    pub fn note_corruption(&mut self, segments: &Segments, at: LogPosition, error: &dyn std::fmt::Display) {
        if !still_exists(segments, at) || Mutant::ScrubForgetsCorruption.is_planted() {
            return;
        }
        // Without its header the whole segment is lost. Entries not yet flushed will be written after it.
        let lost_upto = if at.offset == 0 { end_of(at.segment) } else { at };
        let next = segments.anchor_after(lost_upto).map_or(segments.pending(), |(_, index)| index);
        // The next start skips a position only if the snapshot covers more than was intact before it, replaced entries
        // included.
        let upto = LogIndex(next.max(self.replaced_upto + 1));
        let known = self.corruption;
        if known.is_some_and(|known| known.upto >= upto) {
            return;
        }
        tracing::error!(
            %at, %error, %upto,
            "log corruption detected on disk. Nothing is lost while this process runs: it takes a snapshot that \
             replaces the damaged part, and lets another node lead until then. Check the disk"
        );
        self.corruption = Some(Corruption { at: known.map_or(at, |known| known.at), upto });
    }

    /// Offset in the segment at which the pass stops.
    fn end_in(&self, segments: &Segments, segment: SegmentId) -> Option<u32> {
        let header = segments.header_of(segment)?;
        if segment == self.end.segment {
            return Some(self.end.offset);
        }
        if segment < self.end.segment { Some(header.segment_bytes) } else { None }
    }
}

/// Whether that part of the log still exists.
fn still_exists(segments: &Segments, at: LogPosition) -> bool {
    segments.first_position().is_some_and(|first| at >= first || at == begin_of(first))
}

/// Position of the first entry in the segment that counts.
fn first_entry_in(segments: &Segments, segment: SegmentId) -> LogPosition {
    let begin = LogPosition::first(segment);
    segments.first_position().filter(|first| first.segment == segment).map_or(begin, |first| first.max(begin))
}

/// Position of the header of the same segment.
fn begin_of(at: LogPosition) -> LogPosition {
    LogPosition { segment: at.segment, offset: 0 }
}

/// A position past everything in the segment.
fn end_of(segment: SegmentId) -> LogPosition {
    LogPosition { segment, offset: u32::MAX }
}
