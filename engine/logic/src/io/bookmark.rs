//! The scrub's checkpoint file: how far a core's scrub has come and what it found, kept for the next start.
//!
//! ```text
//! magic "HELIOSC2", then numbers of 64 bits, then the CRC-32 of all that:
//! images     due_ms, 1 in a pass or else 0, the first birth that it skips or 0, the number of places;
//!            file and block of each
//! snapshots  due_ms, 1 in a pass or else 0, index
//! bad        for each range of images: session and sequence of the first, and of the last
//! erasures   if there were any: the record up to which their bytes are overwritten. Releases up to 0.6.0 skip it
//! ```
//! Losing it only repeats work. A damaged one makes a pass due at once. "HELIOSC1" has a session, a sequence and a
//! chunk after its first two numbers, which name no place: such a pass begins again.

use std::ops::RangeInclusive;
use std::time::Duration;

use proto::checksum::crc32;
use proto::ids::{ImageId, LogIndex, Sequence, SessionId};
use proto::time::WallTime;

use crate::io::events::{FileId, Now};

const MAGIC: &[u8] = b"HELIOSC2";
const MAGIC_BY_IMAGE: &[u8] = b"HELIOSC1";
/// Ranges in a bookmark, so that it fits into one block beside the places of all drives.
pub(crate) const BAD_RANGES_MAX: usize = 90;

/// The saved progress and findings of a core's scrub.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Bookmark {
    pub images: ScrubProgress<ScrubCursor>,
    /// The scrub of the snapshots, whose cursor is the last one read. Core 0 only.
    pub snapshots: ScrubProgress<LogIndex>,
    /// Covers the images that read wrong or not at all, and are not repaired yet.
    pub corrupt: Vec<RangeInclusive<ImageId>>,
    /// The bytes of what was erased up to this record are overwritten.
    pub overwritten_upto: LogIndex,
}

/// How far a pass over the chunks has come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ScrubCursor {
    /// The pass skips the chunks from this birth on. `None` until it has begun to read.
    pub births_end: Option<u64>,
    /// For each drive, the first block not read yet. A drive without one is read from its beginning.
    pub positions: Vec<BlockPosition>,
}

/// A block of a chunk file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BlockPosition {
    pub file: FileId,
    pub block: u32,
}

/// Where one scrub stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ScrubProgress<Cursor> {
    /// When the next pass begins, by the wall clock.
    pub due: WallTime,
    /// `None` between passes.
    pub cursor: Option<Cursor>,
}

impl<Cursor> ScrubProgress<Cursor> {
    /// When the next pass begins. If that is more than a period away, the clock or the setting has changed, and it
    /// begins now.
    pub fn next_pass(&self, now: Now, period: Duration) -> Now {
        let wait = self.due - now.wall;
        if wait > period { now } else { now + wait }
    }
}

impl Bookmark {
    pub fn encode(&self) -> Vec<u8> {
        let Bookmark { images, snapshots, corrupt, overwritten_upto } = self;
        let ScrubCursor { births_end, positions } = images.cursor.clone().unwrap_or_default();
        let mut numbers = vec![
            images.due.as_millis(),
            images.cursor.is_some().into(),
            births_end.unwrap_or(0),
            positions.len() as u64,
        ];
        numbers.extend(positions.iter().flat_map(|position| [position.file.0, position.block.into()]));
        numbers.extend([
            snapshots.due.as_millis(),
            snapshots.cursor.is_some().into(),
            snapshots.cursor.unwrap_or_default().0,
        ]);
        for image in corrupt.iter().flat_map(|range| [range.start(), range.end()]) {
            numbers.extend([image.session.0, image.sequence.0]);
        }
        if *overwritten_upto > LogIndex(0) {
            numbers.push(overwritten_upto.0);
        }
        let mut bytes = MAGIC.to_vec();
        bytes.extend(numbers.into_iter().flat_map(u64::to_le_bytes));
        bytes.extend(crc32(&bytes).to_le_bytes());
        bytes
    }

    /// `None` if it is damaged.
    pub fn decode(bytes: &[u8]) -> Option<Bookmark> {
        let (content, crc) = bytes.split_last_chunk()?;
        let (magic, body) =
            content.split_at_checked(MAGIC.len()).filter(|_| crc32(content) == u32::from_le_bytes(*crc))?;
        let numbers: Vec<u64> = body.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect();
        let image = |pair: &[u64]| ImageId { session: SessionId(pair[0]), sequence: Sequence(pair[1]) };
        let (&[due_ms, in_pass], rest) = numbers.split_first_chunk()?;
        let (places, rest) = match magic {
            MAGIC => ScrubCursor::decode(rest)?,
            MAGIC_BY_IMAGE => (ScrubCursor::default(), rest.get(3..)?),
            _ => return None,
        };
        let images = ScrubProgress { due: WallTime::from_millis(due_ms), cursor: (in_pass == 1).then_some(places) };
        let (&[due_ms, in_pass, index], rest) = rest.split_first_chunk()?;
        let snapshots =
            ScrubProgress { due: WallTime::from_millis(due_ms), cursor: (in_pass == 1).then_some(LogIndex(index)) };
        let corrupt = rest.chunks_exact(4).map(|range| image(&range[..2])..=image(&range[2..])).collect();
        let overwritten_upto = LogIndex(rest.chunks_exact(4).remainder().first().copied().unwrap_or(0));
        Some(Bookmark { images, snapshots, corrupt, overwritten_upto })
    }
}

impl ScrubCursor {
    /// Returns the numbers that follow, too.
    fn decode(numbers: &[u64]) -> Option<(ScrubCursor, &[u64])> {
        let (&[births_end, count], rest) = numbers.split_first_chunk()?;
        let (pairs, rest) = rest.split_at_checked(usize::try_from(count).ok()?.checked_mul(2)?)?;
        let position = |pair: &[u64]| Some(BlockPosition { file: FileId(pair[0]), block: pair[1].try_into().ok()? });
        let positions = pairs.chunks_exact(2).map(position).collect::<Option<_>>()?;
        Some((ScrubCursor { births_end: (births_end > 0).then_some(births_end), positions }, rest))
    }
}

#[cfg(test)]
mod tests {
    use proto::limits::{BLOCK_BYTES, DRIVES_MAX};

    use super::*;

    fn image(number: u64) -> ImageId {
        ImageId { session: SessionId(3), sequence: Sequence(number) }
    }

    fn pass_over(drives: usize) -> ScrubProgress<ScrubCursor> {
        let positions = vec![BlockPosition { file: FileId(4), block: 2 }; drives];
        ScrubProgress { due: WallTime::from_millis(9), cursor: Some(ScrubCursor { births_end: Some(6), positions }) }
    }

    #[test]
    fn largest_bookmark_fits_into_a_block() {
        let corrupt = vec![image(1)..=image(1); BAD_RANGES_MAX];
        let largest = Bookmark {
            images: pass_over(DRIVES_MAX + 1),
            corrupt,
            overwritten_upto: LogIndex(1),
            ..Bookmark::default()
        };
        assert!(largest.encode().len() <= BLOCK_BYTES);
    }

    #[test]
    fn bookmark_by_image_begins_its_pass_again_and_keeps_the_rest() {
        let mut bytes = b"HELIOSC1".to_vec();
        bytes.extend([9u64, 1, 3, 4, 2, 7, 1, 11, 3, 5, 3, 8].into_iter().flat_map(u64::to_le_bytes));
        bytes.extend(crc32(&bytes).to_le_bytes());
        let expected = Bookmark {
            images: ScrubProgress { due: WallTime::from_millis(9), cursor: Some(ScrubCursor::default()) },
            snapshots: ScrubProgress { due: WallTime::from_millis(7), cursor: Some(LogIndex(11)) },
            corrupt: vec![image(5)..=image(8)],
            overwritten_upto: LogIndex(0),
        };
        assert_eq!(Bookmark::decode(&bytes), Some(expected));
    }

    #[test]
    fn bookmark_is_read_back_unless_it_is_cut_or_changed() {
        let bookmark = Bookmark {
            images: pass_over(2),
            snapshots: ScrubProgress { due: WallTime::from_millis(7), cursor: None },
            corrupt: vec![image(1)..=image(1), image(5)..=image(8)],
            overwritten_upto: LogIndex(12),
        };
        let bytes = bookmark.encode();
        assert_eq!(Bookmark::decode(&bytes), Some(bookmark));
        for cursor in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[cursor] ^= 1;
            assert_eq!(Bookmark::decode(&changed), None);
            assert_eq!(Bookmark::decode(&bytes[..cursor]), None);
        }
    }

    #[test]
    fn clock_that_was_set_back_does_not_put_the_pass_off() {
        let now = Now { mono: proto::time::Timestamp::from_micros(0), wall: WallTime::from_millis(100) };
        let waits = [50, 104, 110, 111, u64::MAX].map(|due_ms| {
            ScrubProgress::<()> { due: WallTime::from_millis(due_ms), cursor: None }
                .next_pass(now, Duration::from_millis(10))
                .mono
                .as_micros()
        });
        assert_eq!(waits, [0, 4_000, 10_000, 0, 0]);
    }
}
