//! The ring of round identifiers: a small record for each flush round, in a file of its own.
//!
//! It is written in the same flush as the entries of its round. It decides when entries are damaged and nothing proves
//! that they were durable. If the identifier is absent, the round never finished (torn). If it is present, the round
//! may have finished.
//!
//! ```text
//! file      ROUNDS_SLOTS sectors; the record of round r is in sector r % ROUNDS_SLOTS
//!
//! record    0    8   magic "HELIORND"
//!           8    2   version
//!           10   6   zero
//!           16   8   round; the first is 1
//!           24   8   last flush round known durable when it was written
//!           32   8   segment, and
//!           40   4   offset at which the round's entries begin
//!           44   4   zero
//!           48   8   segment, and
//!           56   4   offset at which they end
//!           60   4   zero
//!           64   8   signature of the segment in which they end
//!           72   16  cluster
//!           88   16  nonce of the store
//!           104  404 zero
//!           508  4   CRC-32 of bytes 0..508
//! ```
//! All integers are little-endian. A record that begins where it ends is void: the round was torn, none of its entries
//! were kept, and its number is skipped. So no slot is zero once the ring is full. No round, segment or signature is
//! above `POSITION_MAX`.

use proto::ids::ClusterId;
use proto::limits::SECTOR_BYTES;

use crate::group::log::layout::{LogPosition, StoreId};
use crate::io::events::SegmentId;
use crate::io::limits::POSITION_MAX;

/// Records in the ring. Only the newest few matter. With more records, a damaged sector is more likely an old one.
pub const ROUNDS_SLOTS: u64 = 1024;
/// Size of the file. It is created at full size, filled with zeros, before the first flush.
pub const ROUNDS_BYTES: u32 = (ROUNDS_SLOTS as u32) * SECTOR_BYTES as u32;

const MAGIC: &[u8; 8] = b"HELIORND";
const VERSION: u16 = 1;
const CRC_AT: usize = SECTOR_BYTES - 4;

/// The identifier of one flush round.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RoundRecord {
    /// The round's number.
    pub round: u64,
    /// Last round known durable when it was written.
    pub durable: u64,
    /// Where its entries begin. Everything up to there is proven durable.
    pub start: LogPosition,
    /// Where they end.
    pub end: LogPosition,
    /// Signature of the segment in which they end.
    pub signature: u64,
}

/// The content of a sector of the ring.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RoundSlot {
    /// Never written.
    Zero,
    /// An intact record of this store.
    Record(RoundRecord),
    /// Neither.
    Unreadable,
}

/// What the ring tells about one round.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Identifier {
    /// The slot is readable and has an older record, a void one or none.
    Absent,
    /// The record is there.
    Present(RoundRecord),
    /// The slot cannot be read.
    Unreadable,
}

impl RoundRecord {
    /// The record as written to disk.
    pub fn encode(&self, store: StoreId) -> [u8; SECTOR_BYTES] {
        assert!(self.durable < self.round, "round {} durable {}", self.round, self.durable);
        assert!(self.start <= self.end, "round {} from {} to {}", self.round, self.start, self.end);
        let mut sector = [0u8; SECTOR_BYTES];
        sector[0..8].copy_from_slice(MAGIC);
        sector[8..10].copy_from_slice(&VERSION.to_le_bytes());
        sector[16..24].copy_from_slice(&self.round.to_le_bytes());
        sector[24..32].copy_from_slice(&self.durable.to_le_bytes());
        sector[32..40].copy_from_slice(&self.start.segment.0.to_le_bytes());
        sector[40..44].copy_from_slice(&self.start.offset.to_le_bytes());
        sector[48..56].copy_from_slice(&self.end.segment.0.to_le_bytes());
        sector[56..60].copy_from_slice(&self.end.offset.to_le_bytes());
        sector[64..72].copy_from_slice(&self.signature.to_le_bytes());
        sector[72..88].copy_from_slice(&store.cluster.0.to_le_bytes());
        sector[88..104].copy_from_slice(&store.nonce.to_le_bytes());
        let crc = crc32fast::hash(&sector[..CRC_AT]);
        sector[CRC_AT..].copy_from_slice(&crc.to_le_bytes());
        sector
    }

    /// Reads one sector.
    fn decode(sector: &[u8; SECTOR_BYTES]) -> Option<(RoundRecord, StoreId)> {
        let u64_at = |at: usize| u64::from_le_bytes(sector[at..at + 8].try_into().expect("eight bytes were asked for"));
        let u32_at = |at: usize| u32::from_le_bytes(sector[at..at + 4].try_into().expect("four bytes were asked for"));
        let u128_at =
            |at: usize| u128::from_le_bytes(sector[at..at + 16].try_into().expect("sixteen bytes were asked for"));
        let intact = &sector[0..8] == MAGIC
            && u16::from_le_bytes([sector[8], sector[9]]) == VERSION
            && crc32fast::hash(&sector[..CRC_AT]) == u32_at(CRC_AT);
        if !intact {
            return None;
        }
        let record = RoundRecord {
            round: u64_at(16),
            durable: u64_at(24),
            start: LogPosition { segment: SegmentId(u64_at(32)), offset: u32_at(40) },
            end: LogPosition { segment: SegmentId(u64_at(48)), offset: u32_at(56) },
            signature: u64_at(64),
        };
        let store = StoreId { cluster: ClusterId(u128_at(72)), nonce: u128_at(88) };
        // `durable` and `start` need no check: `durable` is less than `round`, and `start` is at most `end`.
        let counters = [record.round, record.end.segment.0, record.signature];
        let sane = record.round > 0
            && record.durable < record.round
            && record.start <= record.end
            && counters.iter().all(|counter| *counter <= POSITION_MAX);
        if sane { Some((record, store)) } else { None }
    }

    /// Whether the round was torn and none of its entries were kept.
    pub fn is_void(&self) -> bool {
        self.start == self.end
    }

    /// Offset of the record in the file.
    pub fn offset(&self) -> u32 {
        slot_of(self.round) as u32 * SECTOR_BYTES as u32
    }
}

/// The ring as read from disk.
#[derive(Clone, Copy, Debug)]
pub struct Rounds<'a> {
    bytes: &'a [u8],
    store: StoreId,
}

impl<'a> Rounds<'a> {
    /// Reads the ring from `bytes`. If the file is too short, the slots at its end are unreadable.
    pub fn new(bytes: &'a [u8], store: StoreId) -> Rounds<'a> {
        Rounds { bytes, store }
    }

    /// Whether there is no file.
    pub fn is_missing(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Whether a slot that was certainly written is zero. `round` is the last one of the log, so earlier rounds left
    /// their identifiers. If there is such a hole, another zero slot does not prove that nothing was written.
    pub fn has_holes(&self, round: u64) -> bool {
        (round.saturating_sub(ROUNDS_SLOTS - 1).max(1)..round)
            .any(|earlier| self.slot(slot_of(earlier)) == RoundSlot::Zero)
    }

    /// Slots that are unreadable or wrongly zero, each with the newest round up to `round_max` that belongs there, if
    /// any.
    pub fn damaged_slots(&self, round_max: u64) -> impl Iterator<Item = (u64, Option<u64>)> + use<'a> {
        let rounds = *self;
        (0..ROUNDS_SLOTS).filter_map(move |slot| {
            let back = (slot_of(round_max) + ROUNDS_SLOTS - slot) % ROUNDS_SLOTS;
            let newest = round_max.checked_sub(back).filter(|newest| *newest > 0);
            let is_damaged = match rounds.slot(slot) {
                RoundSlot::Record(_) => false,
                RoundSlot::Zero => newest.is_some(),
                // A missing ring is created again, with zeros.
                RoundSlot::Unreadable => newest.is_some() || !rounds.is_missing(),
            };
            if is_damaged { Some((slot, newest)) } else { None }
        })
    }

    /// Whether every slot is readable and none refers to entries.
    pub fn is_void(&self) -> bool {
        (0..ROUNDS_SLOTS).all(|slot| match self.slot(slot) {
            RoundSlot::Zero => true,
            RoundSlot::Record(record) => record.is_void(),
            RoundSlot::Unreadable => false,
        })
    }

    /// Whether the ring says that the log begins anew after `segment`: every slot is readable, there are records, and
    /// all are void ones of such a log. A log that is replaced writes them before it removes any segment.
    pub fn begins_after(&self, segment: SegmentId) -> bool {
        let is_anew = |record: RoundRecord| record.durable == 0 && record.start.segment > segment;
        self.is_void() && self.records().next().is_some() && self.records().all(is_anew)
    }

    /// Whether the ring has the record of `round`, or a later one in its slot.
    pub fn has_reached(&self, round: u64) -> bool {
        matches!(self.slot(slot_of(round)), RoundSlot::Record(record) if record.round >= round)
    }

    /// The record of `round`, if the ring has it.
    pub fn record(&self, round: u64) -> Option<RoundRecord> {
        match self.slot(slot_of(round)) {
            RoundSlot::Record(record) if record.round == round => Some(record),
            _ => None,
        }
    }

    /// Whether the slot of `round` is zero.
    pub fn is_empty(&self, round: u64) -> bool {
        self.slot(slot_of(round)) == RoundSlot::Zero
    }

    /// The content of the sector `slot`.
    pub fn slot(&self, slot: u64) -> RoundSlot {
        let sector = usize::try_from(slot)
            .ok()
            .and_then(|slot| self.bytes.get(slot * SECTOR_BYTES..))
            .and_then(|rest| rest.first_chunk::<SECTOR_BYTES>());
        let Some(sector) = sector else { return RoundSlot::Unreadable };
        // One comparison, not a loop: a start reads the ring many times, and most of a young one is zeros.
        if *sector == [0; SECTOR_BYTES] {
            return RoundSlot::Zero;
        }
        match RoundRecord::decode(sector) {
            Some((record, store)) if store == self.store && slot_of(record.round) == slot => RoundSlot::Record(record),
            _ => RoundSlot::Unreadable,
        }
    }

    /// All intact records, in file order.
    pub fn records(&self) -> impl Iterator<Item = RoundRecord> + use<'a> {
        let rounds = *self;
        (0..ROUNDS_SLOTS).filter_map(move |slot| match rounds.slot(slot) {
            RoundSlot::Record(record) => Some(record),
            RoundSlot::Zero | RoundSlot::Unreadable => None,
        })
    }

    /// What the ring tells about `round`.
    pub fn identifier(&self, round: u64) -> Identifier {
        assert!(round > 0, "rounds are counted from 1");
        match self.slot(slot_of(round)) {
            RoundSlot::Record(record) if record.round == round && record.is_void() => Identifier::Absent,
            RoundSlot::Record(record) if record.round >= round => Identifier::Present(record),
            RoundSlot::Record(_) => Identifier::Absent,
            // Once the ring is full, a zero slot has lost its record.
            RoundSlot::Zero if round <= ROUNDS_SLOTS => Identifier::Absent,
            RoundSlot::Zero | RoundSlot::Unreadable => Identifier::Unreadable,
        }
    }
}

fn slot_of(round: u64) -> u64 {
    round % ROUNDS_SLOTS
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const STORE: StoreId = StoreId { cluster: ClusterId(5), nonce: 6 };

    fn record(round: u64) -> RoundRecord {
        let at = |offset| LogPosition { segment: SegmentId(2), offset };
        RoundRecord { round, durable: round - 1, start: at(512), end: at(1024), signature: 3 }
    }

    fn ring(rounds: impl IntoIterator<Item = u64>) -> Vec<u8> {
        let mut bytes = vec![0; ROUNDS_BYTES as usize];
        for record in rounds.into_iter().map(record) {
            bytes[record.offset() as usize..][..SECTOR_BYTES].copy_from_slice(&record.encode(STORE));
        }
        bytes
    }

    #[test]
    fn newer_round_replaces_the_one_a_whole_turn_earlier() {
        let bytes = ring(1..=1030);
        let rounds = Rounds::new(&bytes, STORE);
        assert_eq!(rounds.identifier(1030), Identifier::Present(record(1030)));
        assert_eq!(rounds.identifier(1031), Identifier::Absent);
        assert_eq!(rounds.records().count() as u64, ROUNDS_SLOTS);
        // Overwritten by a later round, so it was there.
        assert_eq!(rounds.identifier(6), Identifier::Present(record(1030)));
    }

    #[test]
    fn slot_never_written_is_absent_only_in_the_first_turn() {
        let bytes = ring([]);
        let rounds = Rounds::new(&bytes, STORE);
        assert_eq!(rounds.identifier(1), Identifier::Absent);
        assert_eq!(rounds.identifier(ROUNDS_SLOTS), Identifier::Absent);
        assert_eq!(rounds.identifier(ROUNDS_SLOTS + 1), Identifier::Unreadable);
    }

    #[test]
    fn void_round_is_absent() {
        let mut bytes = ring(1..=9);
        let void = RoundRecord { start: record(10).end, ..record(10) };
        bytes[void.offset() as usize..][..SECTOR_BYTES].copy_from_slice(&void.encode(STORE));
        let rounds = Rounds::new(&bytes, STORE);
        assert_eq!(rounds.identifier(10), Identifier::Absent);
        assert_eq!(rounds.slot(10), RoundSlot::Record(void));
    }

    #[test]
    fn damaged_foreign_misplaced_and_missing_slots_are_unreadable() {
        for bit in 0..SECTOR_BYTES * 8 {
            let mut bytes = ring([7]);
            bytes[7 * SECTOR_BYTES + bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Rounds::new(&bytes, STORE).identifier(7), Identifier::Unreadable, "bit {bit}");
        }
        let bytes = ring([7]);
        let foreign = StoreId { nonce: 9, ..STORE };
        assert_eq!(Rounds::new(&bytes, foreign).identifier(7), Identifier::Unreadable);
        let mut moved = ring([]);
        moved[8 * SECTOR_BYTES..9 * SECTOR_BYTES].copy_from_slice(&record(7).encode(STORE));
        assert_eq!(Rounds::new(&moved, STORE).identifier(8), Identifier::Unreadable);
        assert_eq!(Rounds::new(&bytes[..7 * SECTOR_BYTES + 511], STORE).identifier(7), Identifier::Unreadable);
        assert!(Rounds::new(&[], STORE).is_missing());
    }
}
