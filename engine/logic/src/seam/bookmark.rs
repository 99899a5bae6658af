//! How far a core's scrub has come, and what it has found, for the next start.
//!
//! ```text
//! magic "HELIOSC1", then numbers of 64 bits, then the CRC-32 of all that:
//! images     due_ms, 1 in a pass or else 0, session, sequence, chunk
//! snapshots  due_ms, 1 in a pass or else 0, index
//! bad        for each range of images: session and sequence of the first, and of the last
//! ```
//! It only ever causes reads. A damaged one makes a pass due at once.

use std::ops::RangeInclusive;

use proto::checksum::crc32;
use proto::ids::{ImageId, LogIndex, Sequence, SessionId};

use crate::seam::io::Now;

const MAGIC: &[u8] = b"HELIOSC1";
/// Ranges in a bookmark, so that it fits into one block.
pub(crate) const BAD_RANGES_MAX: usize = 120;

/// See the top of this file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Bookmark {
    /// At the next chunk.
    pub images: Progress<(ImageId, u32)>,
    /// At the last snapshot that was read. Core 0 only.
    pub snapshots: Progress<LogIndex>,
    /// Covers the images that read wrong or not at all, and are not repaired yet.
    pub bad: Vec<RangeInclusive<ImageId>>,
}

/// Where one scrub stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress<At> {
    /// When the next pass begins, by the wall clock.
    pub due_ms: u64,
    /// `None` between passes.
    pub at: Option<At>,
}

impl<At> Progress<At> {
    /// When the next pass begins. If that is more than a period away, the clock or the setting has changed, and it begins now.
    pub fn due(&self, now: Now, pass_us: u64) -> Now {
        let wait_us = self.due_ms.saturating_sub(now.wall_ms).saturating_mul(1000);
        if wait_us > pass_us { now } else { now.after(wait_us) }
    }
}

impl Bookmark {
    pub fn encode(&self) -> Vec<u8> {
        let Bookmark { images, snapshots, bad } = self;
        let (image, chunk) = images.at.unwrap_or_default();
        let mut numbers =
            vec![images.due_ms, images.at.is_some().into(), image.session.0, image.sequence.0, chunk.into()];
        numbers.extend([snapshots.due_ms, snapshots.at.is_some().into(), snapshots.at.unwrap_or_default().0]);
        for image in bad.iter().flat_map(|range| [range.start(), range.end()]) {
            numbers.extend([image.session.0, image.sequence.0]);
        }
        let mut bytes = MAGIC.to_vec();
        bytes.extend(numbers.into_iter().flat_map(u64::to_le_bytes));
        bytes.extend(crc32(&bytes).to_le_bytes());
        bytes
    }

    /// `None` if it is damaged.
    pub fn decode(bytes: &[u8]) -> Option<Bookmark> {
        let (content, crc) = bytes.split_last_chunk()?;
        let body = content.strip_prefix(MAGIC).filter(|_| crc32(content) == u32::from_le_bytes(*crc))?;
        let numbers: Vec<u64> = body.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect();
        let image = |pair: &[u64]| ImageId { session: SessionId(pair[0]), sequence: Sequence(pair[1]) };
        let (&[due_ms, in_pass, session, sequence, chunk], rest) = numbers.split_first_chunk()?;
        let images =
            Progress { due_ms, at: (in_pass == 1).then_some((image(&[session, sequence]), chunk.try_into().ok()?)) };
        let (&[due_ms, in_pass, index], rest) = rest.split_first_chunk()?;
        let snapshots = Progress { due_ms, at: (in_pass == 1).then_some(LogIndex(index)) };
        let bad = rest.chunks_exact(4).map(|range| image(&range[..2])..=image(&range[2..])).collect();
        Some(Bookmark { images, snapshots, bad })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bookmark_is_read_back_unless_it_is_cut_or_changed() {
        let image = |number| ImageId { session: SessionId(3), sequence: Sequence(number) };
        let bookmark = Bookmark {
            images: Progress { due_ms: 9, at: Some((image(4), 2)) },
            snapshots: Progress { due_ms: 7, at: None },
            bad: vec![image(1)..=image(1), image(5)..=image(8)],
        };
        let bytes = bookmark.encode();
        assert_eq!(Bookmark::decode(&bytes), Some(bookmark));
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert_eq!(Bookmark::decode(&changed), None);
            assert_eq!(Bookmark::decode(&bytes[..at]), None);
        }
    }

    #[test]
    fn clock_that_was_set_back_does_not_put_the_pass_off() {
        let now = Now { mono_us: 0, wall_ms: 100 };
        let waits =
            [50, 104, 110, 111, u64::MAX].map(|due_ms| Progress::<()> { due_ms, at: None }.due(now, 10_000).mono_us);
        assert_eq!(waits, [0, 4_000, 10_000, 0, 0]);
    }
}
