//! The format of a log segment: its header and its entries. The only parser of both.
//!
//! ```text
//! segment   0    header, one sector
//!           512  entries, each beginning at a multiple of 8, up to the seal or to the end of what was written
//!
//! header    0    8   magic "HELIOSEG"
//!           8    2   version
//!           10   2   zero
//!           12   4   bytes of the segment
//!           16   8   number of the segment; the first is 1
//!           24   8   signature: from a counter, never used twice in one store
//!           32   16  cluster
//!           48   16  nonce of the store
//!           64   8   flush round known durable when this header was made
//!           72   8   segment, and
//!           80   4   offset: everything in the log before this position was durable then
//!           84   424 zero
//!           508  4   CRC-32 of bytes 0..508
//!
//! entry     0    4   CRC-32 of bytes 4..64, begun with the segment's seed
//!           4    4   bytes of the payload
//!           8    8   signature of the segment
//!           16   8   flush round
//!           24   8   last flush round known durable when this entry was written
//!           32   8   term
//!           40   8   index
//!           48   8   commit hint: this index, at most its own, was known to be committed
//!           56   4   offset at which the round began
//!           60   1   kind: 1 record, 2 seal
//!           61   1   flags: 1 last of its round; 2 the round began in the segment before
//!           62   2   zero
//!           64   n   payload
//!           64+n 4   CRC-32 of the payload, begun with the CRC of the header
//!           ...      zeros up to a multiple of 8
//! ```
//! All integers are little-endian. The seed is a CRC of cluster, nonce, segment and signature. So bytes of another
//! store, of another segment or of a recycled file never decode here. The payload's CRC continues the header's, so a
//! payload never decodes under the header of another entry. Zeros never decode, since a signature and a kind are never
//! 0. No 8-byte number except cluster and nonce is above `POSITION_MAX`.

use std::fmt;

use proto::ids::{ClusterId, LogIndex, Term};
use proto::limits::SECTOR_BYTES;

use crate::io::events::SegmentId;
use crate::io::limits::POSITION_MAX;

/// Size of the segment header. Entries begin after it.
pub const SEGMENT_HEADER_BYTES: u32 = SECTOR_BYTES as u32;
/// Size of the entry header. The payload comes after it.
pub const ENTRY_HEADER_BYTES: u32 = 64;
/// Entries begin at multiples of this.
pub const ENTRY_ALIGN_BYTES: u32 = 8;
/// Largest payload of one entry. A record with the most receivers and the longest names is far smaller.
pub const PAYLOAD_BYTES_MAX: u32 = 256 << 10;
/// Smallest useful segment: header, a few entries, seal.
pub const SEGMENT_BYTES_MIN: u32 = 4096;
/// Segment size unless configured otherwise.
pub const SEGMENT_BYTES_DEFAULT: u32 = 64 << 20;
/// The number of the first segment of a store.
pub const SEGMENT_FIRST: SegmentId = SegmentId(1);
/// Size of a seal. This much is kept free at the end of every segment.
pub const SEAL_BYTES: u32 = entry_bytes(0);

const MAGIC: &[u8; 8] = b"HELIOSEG";
const VERSION: u16 = 2;
const CRC_AT: usize = SECTOR_BYTES - 4;
const PAYLOAD_CRC_BYTES: u32 = 4;
const FLAG_LAST: u8 = 1;
const FLAG_CONTINUED: u8 = 2;

const _: () = assert!(SEGMENT_BYTES_MIN.is_multiple_of(SEGMENT_HEADER_BYTES));
const _: () = assert!(SEGMENT_HEADER_BYTES + 2 * SEAL_BYTES < SEGMENT_BYTES_MIN);
const _: () = assert!(SEGMENT_HEADER_BYTES.is_multiple_of(ENTRY_ALIGN_BYTES));
const _: () = assert!(proto::limits::RAFT_MESSAGE_BYTES_MAX > PAYLOAD_BYTES_MAX as usize);

/// Bytes that an entry with this payload occupies in a segment.
pub const fn entry_bytes(payload_bytes: u32) -> u32 {
    (ENTRY_HEADER_BYTES + payload_bytes + PAYLOAD_CRC_BYTES).next_multiple_of(ENTRY_ALIGN_BYTES)
}

/// A position in the log. Positions are ordered as written.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct LogPosition {
    /// The segment.
    pub segment: SegmentId,
    /// Byte offset in it.
    pub offset: u32,
}

impl LogPosition {
    /// Where the first entry of `segment` begins.
    pub fn first(segment: SegmentId) -> LogPosition {
        LogPosition { segment, offset: SEGMENT_HEADER_BYTES }
    }
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "segment {} offset {}", self.segment.0, self.offset)
    }
}

/// The data directory that a log belongs to. Files of another one are never accepted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StoreId {
    /// The cluster.
    pub cluster: ClusterId,
    /// Random number, drawn once per data directory.
    pub nonce: u128,
}

/// Settings of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogConfig {
    /// The data directory that the log belongs to.
    pub store: StoreId,
    /// Bytes of new segments: whole sectors, at least `SEGMENT_BYTES_MIN`.
    pub segment_bytes: u32,
}

/// The first sector of a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SegmentHeader {
    /// Bytes of the file.
    pub segment_bytes: u32,
    /// The segment's number.
    pub segment: SegmentId,
    /// Present in every entry of this segment. No other segment ever had the same one.
    pub signature: u64,
    /// The data directory that the segment belongs to.
    pub store: StoreId,
    /// Flush round known durable when this header was made; 0 if none.
    pub durable: u64,
    /// Everything in the log up to here was durable then.
    pub durable_upto: LogPosition,
}

/// Why a sector is not a segment header.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum HeaderError {
    /// The file is shorter than a header.
    #[error("the file is shorter than a header")]
    Short,
    /// Nothing was ever written here.
    #[error("the header is zero")]
    Zero,
    /// The file is not a log segment.
    #[error("this is not a log segment")]
    Magic,
    /// The file has another format version.
    #[error("format version {found}, this program supports {VERSION}")]
    Version {
        /// Version in the header.
        found: u16,
    },
    /// The header is damaged.
    #[error("checksum of the header is {found:08x}, expected {expected:08x}")]
    Checksum {
        /// Computed.
        expected: u32,
        /// In the header.
        found: u32,
    },
    /// The checksum is right, but a value is impossible.
    #[error("the header has an impossible value")]
    Value,
}

impl SegmentHeader {
    /// The header as written to disk.
    pub fn encode(&self) -> Box<[u8; SECTOR_BYTES]> {
        assert!(self.signature != 0 && self.segment.0 != 0, "segment {} signature {}", self.segment.0, self.signature);
        let mut sector = Box::new([0u8; SECTOR_BYTES]);
        sector[0..8].copy_from_slice(MAGIC);
        sector[8..10].copy_from_slice(&VERSION.to_le_bytes());
        sector[12..16].copy_from_slice(&self.segment_bytes.to_le_bytes());
        sector[16..24].copy_from_slice(&self.segment.0.to_le_bytes());
        sector[24..32].copy_from_slice(&self.signature.to_le_bytes());
        sector[32..48].copy_from_slice(&self.store.cluster.0.to_le_bytes());
        sector[48..64].copy_from_slice(&self.store.nonce.to_le_bytes());
        sector[64..72].copy_from_slice(&self.durable.to_le_bytes());
        sector[72..80].copy_from_slice(&self.durable_upto.segment.0.to_le_bytes());
        sector[80..84].copy_from_slice(&self.durable_upto.offset.to_le_bytes());
        let crc = crc32fast::hash(&sector[..CRC_AT]);
        sector[CRC_AT..].copy_from_slice(&crc.to_le_bytes());
        sector
    }

    /// Reads the header of the segment `bytes`.
    pub fn decode(bytes: &[u8]) -> Result<SegmentHeader, HeaderError> {
        let Some(sector) = bytes.first_chunk::<SECTOR_BYTES>() else { return Err(HeaderError::Short) };
        if sector.iter().all(|byte| *byte == 0) {
            return Err(HeaderError::Zero);
        }
        if &sector[0..8] != MAGIC {
            return Err(HeaderError::Magic);
        }
        let expected = crc32fast::hash(&sector[..CRC_AT]);
        let found = u32_at(sector, CRC_AT);
        if expected != found {
            return Err(HeaderError::Checksum { expected, found });
        }
        let version = u16::from_le_bytes([sector[8], sector[9]]);
        if version != VERSION {
            return Err(HeaderError::Version { found: version });
        }
        let header = SegmentHeader {
            segment_bytes: u32_at(sector, 12),
            segment: SegmentId(u64_at(sector, 16)),
            signature: u64_at(sector, 24),
            store: StoreId { cluster: ClusterId(u128_at(sector, 32)), nonce: u128_at(sector, 48) },
            durable: u64_at(sector, 64),
            durable_upto: LogPosition { segment: SegmentId(u64_at(sector, 72)), offset: u32_at(sector, 80) },
        };
        let counters = [header.segment.0, header.signature, header.durable, header.durable_upto.segment.0];
        let sane = header.signature != 0
            && header.segment.0 != 0
            && header.segment_bytes >= SEGMENT_BYTES_MIN
            && counters.iter().all(|counter| *counter <= POSITION_MAX);
        if sane { Ok(header) } else { Err(HeaderError::Value) }
    }

    /// The initial value of every checksum of this segment's entries.
    fn seed(&self) -> u32 {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&self.store.cluster.0.to_le_bytes());
        hasher.update(&self.store.nonce.to_le_bytes());
        hasher.update(&self.segment.0.to_le_bytes());
        hasher.update(&self.signature.to_le_bytes());
        hasher.finalize()
    }
}

/// The kind of an entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EntryKind {
    /// A raft entry.
    Record,
    /// The last entry of its segment. It has no payload, and the term and index of the last record.
    Seal,
}

/// An entry without its payload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EntryHeader {
    /// Its kind.
    pub kind: EntryKind,
    /// Term.
    pub term: Term,
    /// Index.
    pub index: LogIndex,
    /// Flush round that wrote it.
    pub round: u64,
    /// Last flush round known durable when it was written.
    pub durable: u64,
    /// The highest index known to be committed when the entry was written. At most the entry's own index.
    pub commit: LogIndex,
    /// Where its round begins. Everything up to there is proven durable.
    pub round_start: u32,
    /// `round_start` is an offset in the previous segment.
    pub round_continued: bool,
    /// This is the last entry of its round.
    pub round_last: bool,
}

/// An intact entry in a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DecodedEntry<'a> {
    /// Where it begins.
    pub offset: u32,
    /// Where the next one would begin.
    pub next: u32,
    /// Its header.
    pub header: EntryHeader,
    /// Its payload.
    pub payload: &'a [u8],
}

impl DecodedEntry<'_> {
    /// Where the round of this entry begins. `segment` is the segment in which the entry was found.
    pub fn round_start(&self, segment: SegmentId) -> LogPosition {
        let segment = if self.header.round_continued { SegmentId(segment.0.saturating_sub(1)) } else { segment };
        LogPosition { segment, offset: self.header.round_start }
    }
}

/// Why there is no entry at an offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum EntryError {
    /// Nothing was written here.
    #[error("zeros")]
    Zeros,
    /// The segment ends here, or the entry would extend past its end.
    #[error("an entry of {bytes} bytes does not fit")]
    DoesNotFit {
        /// Size of the entry.
        bytes: u64,
    },
    /// The header is damaged or belongs to another segment.
    #[error("header checksum is {found:08x}, expected {expected:08x}")]
    HeaderChecksum {
        /// Computed.
        expected: u32,
        /// In the entry.
        found: u32,
    },
    /// The header is intact but has an impossible value.
    #[error("the header has an impossible value")]
    Value,
    /// The payload is damaged.
    #[error("payload checksum is {found:08x}, expected {expected:08x}")]
    PayloadChecksum {
        /// Computed.
        expected: u32,
        /// In the entry.
        found: u32,
    },
}

/// Appends an entry to `target`. The end of `target` must be the position of the entry.
pub fn encode_entry(segment: &SegmentHeader, header: &EntryHeader, payload: &[u8], target: &mut Vec<u8>) {
    EntryCodec::new(segment).encode(header, payload, target);
}

/// Encodes and decodes the entries of one segment.
#[derive(Clone, Copy, Debug)]
pub struct EntryCodec {
    signature: u64,
    seed: u32,
}

impl EntryCodec {
    /// For the segment with this header.
    pub fn new(segment: &SegmentHeader) -> EntryCodec {
        EntryCodec { signature: segment.signature, seed: segment.seed() }
    }

    /// Appends an entry to `target`. The entry begins at the current end of `target`.
    pub fn encode(&self, header: &EntryHeader, payload: &[u8], target: &mut Vec<u8>) {
        assert!(payload.len() <= PAYLOAD_BYTES_MAX as usize, "payload of {} bytes", payload.len());
        assert!(header.durable < header.round, "durable {} round {}", header.durable, header.round);
        let begin = target.len();
        let kind = match header.kind {
            EntryKind::Record => 1u8,
            EntryKind::Seal => 2u8,
        };
        let flags =
            if header.round_last { FLAG_LAST } else { 0 } | if header.round_continued { FLAG_CONTINUED } else { 0 };
        let mut fields = [0u8; ENTRY_HEADER_BYTES as usize];
        fields[4..8].copy_from_slice(&(payload.len() as u32).to_le_bytes());
        fields[8..16].copy_from_slice(&self.signature.to_le_bytes());
        fields[16..24].copy_from_slice(&header.round.to_le_bytes());
        fields[24..32].copy_from_slice(&header.durable.to_le_bytes());
        fields[32..40].copy_from_slice(&header.term.0.to_le_bytes());
        fields[40..48].copy_from_slice(&header.index.0.to_le_bytes());
        fields[48..56].copy_from_slice(&header.commit.0.to_le_bytes());
        fields[56..60].copy_from_slice(&header.round_start.to_le_bytes());
        fields[60] = kind;
        fields[61] = flags;
        let crc = crc_from(self.seed, &fields[4..]);
        fields[0..4].copy_from_slice(&crc.to_le_bytes());
        target.extend_from_slice(&fields);
        target.extend_from_slice(payload);
        target.extend_from_slice(&crc_from(crc, payload).to_le_bytes());
        target.resize(begin + entry_bytes(payload.len() as u32) as usize, 0);
    }

    /// Reads the entry at `offset` of `bytes`: a segment, or a part of one that begins and ends with whole entries.
    pub fn decode<'a>(&self, bytes: &'a [u8], offset: u32) -> Result<DecodedEntry<'a>, EntryError> {
        assert!(offset.is_multiple_of(ENTRY_ALIGN_BYTES), "offset {offset}");
        let rest = bytes.get(offset as usize..).unwrap_or_default();
        let Some(fields) = rest.first_chunk::<{ ENTRY_HEADER_BYTES as usize }>() else {
            return Err(EntryError::DoesNotFit { bytes: u64::from(ENTRY_HEADER_BYTES) });
        };
        if fields.iter().all(|byte| *byte == 0) {
            return Err(EntryError::Zeros);
        }
        let expected = crc_from(self.seed, &fields[4..]);
        let found = u32_at(fields, 0);
        if expected != found {
            return Err(EntryError::HeaderChecksum { expected, found });
        }
        let header = self.decode_header(fields).ok_or(EntryError::Value)?;
        let payload_bytes = u32_at(fields, 4);
        if payload_bytes > PAYLOAD_BYTES_MAX {
            return Err(EntryError::Value);
        }
        let whole = entry_bytes(payload_bytes);
        let Some(body) = rest.get(ENTRY_HEADER_BYTES as usize..whole as usize) else {
            return Err(EntryError::DoesNotFit { bytes: u64::from(whole) });
        };
        let (payload, tail) = body.split_at(payload_bytes as usize);
        let expected = crc_from(found, payload);
        let found = u32_at(tail, 0);
        if expected != found {
            return Err(EntryError::PayloadChecksum { expected, found });
        }
        Ok(DecodedEntry { offset, next: offset + whole, header, payload })
    }

    /// The fields of a header whose checksum is right. `None` if a value is impossible.
    fn decode_header(&self, fields: &[u8; ENTRY_HEADER_BYTES as usize]) -> Option<EntryHeader> {
        let kind = match fields[60] {
            1 => EntryKind::Record,
            2 => EntryKind::Seal,
            _ => return None,
        };
        let flags = fields[61];
        let header = EntryHeader {
            kind,
            term: Term(u64_at(fields, 32)),
            index: LogIndex(u64_at(fields, 40)),
            round: u64_at(fields, 16),
            durable: u64_at(fields, 24),
            commit: LogIndex(u64_at(fields, 48)),
            round_start: u32_at(fields, 56),
            round_continued: flags & FLAG_CONTINUED != 0,
            round_last: flags & FLAG_LAST != 0,
        };
        // `durable` needs no check: it is less than `round`.
        let counters = [header.term.0, header.index.0, header.round, header.commit.0];
        let sane = u64_at(fields, 8) == self.signature
            && flags & !(FLAG_LAST | FLAG_CONTINUED) == 0
            && header.durable < header.round
            && counters.iter().all(|counter| *counter <= POSITION_MAX)
            && header.round_start >= SEGMENT_HEADER_BYTES
            && header.round_start.is_multiple_of(ENTRY_ALIGN_BYTES);
        if sane { Some(header) } else { None }
    }
}

/// Reads the entries of one segment, in place.
///
/// Recovery, catch-up and the inspector all use it: there is no other way to read a segment.
#[derive(Clone, Copy, Debug)]
pub struct SegmentReader<'a> {
    header: SegmentHeader,
    codec: EntryCodec,
    bytes: &'a [u8],
}

impl<'a> SegmentReader<'a> {
    /// Reads the header of a segment. Bytes past the length in the header are ignored.
    pub fn new(bytes: &'a [u8]) -> Result<SegmentReader<'a>, HeaderError> {
        let header = SegmentHeader::decode(bytes)?;
        let bytes = bytes.get(..header.segment_bytes as usize).unwrap_or(bytes);
        Ok(SegmentReader { header, codec: EntryCodec::new(&header), bytes })
    }

    /// The header.
    pub fn header(&self) -> &SegmentHeader {
        &self.header
    }

    /// The bytes of the segment with its header. Shorter than the header says if the file was cut short.
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// The entry at `offset`, which is a multiple of `ENTRY_ALIGN_BYTES`.
    pub fn entry(&self, offset: u32) -> Result<DecodedEntry<'a>, EntryError> {
        self.codec.decode(self.bytes, offset)
    }

    /// The entries in order, from the first one up to and including the seal or the first error.
    pub fn entries(&self) -> SegmentEntries<'a> {
        SegmentEntries { reader: *self, offset: SEGMENT_HEADER_BYTES, done: false }
    }

    /// Every intact entry that begins at or after `offset`. Finds the entries that follow a damaged one.
    pub fn resync(&self, offset: u32) -> impl Iterator<Item = DecodedEntry<'a>> + use<'a> {
        let reader = *self;
        let signature = reader.header.signature.to_le_bytes();
        let mut at = offset.max(SEGMENT_HEADER_BYTES).next_multiple_of(ENTRY_ALIGN_BYTES);
        std::iter::from_fn(move || {
            while (at as usize) + ENTRY_HEADER_BYTES as usize <= reader.bytes.len() {
                let here = at;
                at += ENTRY_ALIGN_BYTES;
                // These eight bytes nearly always suffice to see that no entry begins here.
                let may_be = reader.bytes[here as usize + 8..here as usize + 16] == signature;
                if may_be && let Ok(found) = reader.entry(here) {
                    at = found.next;
                    return Some(found);
                }
            }
            None
        })
    }

    /// End of the last non-zero byte at or after `offset`; `offset` if there is none.
    pub fn used_end(&self, offset: u32) -> u32 {
        offset + used_bytes(self.bytes.get(offset as usize..).unwrap_or_default()) as u32
    }
}

/// The length of `bytes` without the zeros at their end.
pub fn used_bytes(mut bytes: &[u8]) -> usize {
    // Whole blocks first: a prepared segment is 64 MiB of zeros, and a loop over single bytes is much slower.
    while let Some(rest) = bytes.strip_suffix(&[0; 4096]) {
        bytes = rest;
    }
    bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}

/// See `SegmentReader::entries`.
#[derive(Clone, Debug)]
pub struct SegmentEntries<'a> {
    reader: SegmentReader<'a>,
    offset: u32,
    done: bool,
}

/// A position where an entry was expected but not found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BadEntry {
    /// The byte offset in the segment.
    pub offset: u32,
    /// What was found instead.
    pub reason: EntryError,
}

impl<'a> Iterator for SegmentEntries<'a> {
    type Item = Result<DecodedEntry<'a>, BadEntry>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.done {
            return None;
        }
        match self.reader.entry(self.offset) {
            Ok(found) => {
                self.offset = found.next;
                self.done = found.header.kind == EntryKind::Seal;
                Some(Ok(found))
            }
            Err(reason) => {
                self.done = true;
                Some(Err(BadEntry { offset: self.offset, reason }))
            }
        }
    }
}

fn crc_from(seed: u32, bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(seed);
    hasher.update(bytes);
    hasher.finalize()
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes were asked for"))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes were asked for"))
}

fn u128_at(bytes: &[u8], at: usize) -> u128 {
    u128::from_le_bytes(bytes[at..at + 16].try_into().expect("sixteen bytes were asked for"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn segment() -> SegmentHeader {
        SegmentHeader {
            segment_bytes: 8192,
            segment: SegmentId(3),
            signature: 7,
            store: StoreId { cluster: ClusterId(1 << 99), nonce: 1 << 88 },
            durable: 11,
            durable_upto: LogPosition { segment: SegmentId(2), offset: 4096 },
        }
    }

    fn header(index: u64) -> EntryHeader {
        EntryHeader {
            kind: EntryKind::Record,
            term: Term(4),
            index: LogIndex(index),
            round: 12,
            durable: 11,
            commit: LogIndex(index - 1),
            round_start: 512,
            round_continued: false,
            round_last: index == 3,
        }
    }

    /// A segment with three entries, of 0, 5 and 700 bytes, and a seal.
    fn bytes() -> Vec<u8> {
        let mut bytes = segment().encode().to_vec();
        for (index, length) in [(1, 0), (2, 5), (3, 700)] {
            encode_entry(&segment(), &header(index), &vec![index as u8; length], &mut bytes);
        }
        encode_entry(&segment(), &EntryHeader { kind: EntryKind::Seal, ..header(3) }, &[], &mut bytes);
        bytes.resize(8192, 0);
        bytes
    }

    #[test]
    fn last_byte_before_the_zeros_is_found_wherever_it_is() {
        let mut bytes = vec![0; 2 * 4096 + 7];
        assert_eq!(used_bytes(&bytes), 0);
        for at in 0..bytes.len() {
            bytes[at] = 1;
            assert_eq!(used_bytes(&bytes), at + 1);
            bytes[at] = 0;
        }
    }

    #[test]
    fn encoded_entries_are_read_in_order_up_to_the_seal() {
        let bytes = bytes();
        let reader = SegmentReader::new(&bytes).unwrap();
        assert_eq!(reader.header(), &segment());
        let found: Vec<DecodedEntry<'_>> = reader.entries().collect::<Result<_, _>>().unwrap();
        assert_eq!(found.len(), 4);
        assert_eq!(found[1].header, header(2));
        assert_eq!(found[2].payload, vec![3u8; 700]);
        assert_eq!(found[2].offset, 512 + entry_bytes(0) + entry_bytes(5));
        assert_eq!(found[3].header.kind, EntryKind::Seal);
        assert_eq!(reader.used_end(found[2].next), found[3].offset + ENTRY_HEADER_BYTES + 4 - trailing_zeros(&bytes));
    }

    /// Number of zero bytes at the end of the seal's payload checksum.
    fn trailing_zeros(bytes: &[u8]) -> u32 {
        let at = (512 + entry_bytes(0) + entry_bytes(5) + entry_bytes(700) + ENTRY_HEADER_BYTES) as usize;
        bytes[at..at + 4].iter().rev().take_while(|byte| **byte == 0).count() as u32
    }

    #[test]
    fn zeros_never_decode() {
        let mut bytes = segment().encode().to_vec();
        bytes.resize(8192, 0);
        let reader = SegmentReader::new(&bytes).unwrap();
        assert_eq!(reader.entries().collect::<Vec<_>>(), [Err(BadEntry { offset: 512, reason: EntryError::Zeros })]);
        assert_eq!(reader.resync(0).count(), 0);
        assert_eq!(SegmentReader::new(&[0; 4096]).unwrap_err(), HeaderError::Zero);
    }

    #[test]
    fn every_bit_flip_in_header_and_payload_is_detected() {
        let good = bytes();
        let whole = (512 + entry_bytes(0)) as usize;
        for bit in 512 * 8..(512 + 64 + 4) * 8 {
            let mut bytes = good.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(SegmentReader::new(&bytes).unwrap().entry(512).is_err(), "bit {bit}");
        }
        for bit in (whole * 8)..(whole + 64 + 5 + 4) * 8 {
            let mut bytes = good.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(SegmentReader::new(&bytes).unwrap().entry(whole as u32).is_err(), "bit {bit}");
        }
        for bit in 0..512 * 8 {
            let mut bytes = good.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(SegmentReader::new(&bytes).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn leftovers_of_a_recycled_segment_never_decode() {
        let old = bytes();
        for fresh in [
            SegmentHeader { signature: 8, ..segment() },
            SegmentHeader { segment: SegmentId(4), ..segment() },
            SegmentHeader { store: StoreId { nonce: 1, ..segment().store }, ..segment() },
        ] {
            let mut bytes = old.clone();
            bytes[..512].copy_from_slice(&fresh.encode()[..]);
            let reader = SegmentReader::new(&bytes).unwrap();
            assert!(matches!(reader.entry(512), Err(EntryError::HeaderChecksum { .. })));
            assert_eq!(reader.resync(0).count(), 0);
        }
    }

    #[test]
    fn payload_copied_from_another_entry_is_detected() {
        // Two entries have the same payload. Copying it from one to the other, checksum included, is detected.
        let mut bytes = segment().encode().to_vec();
        encode_entry(&segment(), &header(1), b"same bytes", &mut bytes);
        encode_entry(&segment(), &header(2), b"same bytes", &mut bytes);
        let first = 512 + 64;
        let second = 512 + entry_bytes(10) as usize + 64;
        let moved = bytes[second..second + 14].to_vec();
        bytes[first..first + 14].copy_from_slice(&moved);
        assert!(matches!(SegmentReader::new(&bytes).unwrap().entry(512), Err(EntryError::PayloadChecksum { .. })));
    }

    #[test]
    fn resync_finds_every_intact_entry_after_a_damaged_one() {
        let mut bytes = bytes();
        bytes[(512 + entry_bytes(0)) as usize + 20] ^= 0x40;
        let reader = SegmentReader::new(&bytes).unwrap();
        assert_eq!(reader.entries().filter(Result::is_err).count(), 1);
        let found: Vec<_> = reader.resync(512).map(|found| (found.header.kind, found.header.index.0)).collect();
        assert_eq!(found, [(EntryKind::Record, 1), (EntryKind::Record, 3), (EntryKind::Seal, 3)]);
    }

    #[test]
    fn segment_cut_anywhere_is_read_without_panic() {
        let bytes = bytes();
        for end in 0..1600 {
            if let Ok(reader) = SegmentReader::new(&bytes[..end]) {
                assert!(reader.entries().count() <= 5);
                assert!(reader.resync(512).count() <= 4);
            }
        }
    }
}
