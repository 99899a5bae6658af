//! Bloom filters for the labels of all row groups of a file, interleaved so that one small read asks them all.
//!
//! ```text
//! line = one 32-byte block for each row group | CRC-64 of these          a label is in line `hash % lines`
//! ```
//! Parquet's own filters need a request for each group and spelling, and have no checksum: a flipped bit would hide an
//! image from an erasure. The blocks are Parquet's.
//!
//! A row's id, checksum, file time and input's record are entered like labels, so that its relatives can be looked up.

use std::ops::Range;

use bytes::Bytes;
use heliograph::working::worker::INPUT_LABEL;
use parquet::bloom_filter::Sbbf;
use proto::checksum::crc64;
use proto::ids::{ImageId, LogIndex};
use proto::text_matching::normalized;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::row::IndexRow;

const BLOCK_BYTES: usize = 32;
/// This gives about one false hit in 10,000.
const LABELS_PER_BLOCK: usize = 9;
/// With more keys, most groups would have a false hit.
pub const KEYS_MAX: usize = 5000;
/// A request for one line costs about as much as reading so many bytes.
const REQUEST_BYTES: u64 = 64 << 10;

/// A hash by which a row's relatives are looked up. Names with `#` cannot collide with labels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LookupKey(u64);

impl LookupKey {
    pub fn id(id: ImageId) -> LookupKey {
        LookupKey(hash_of("#id", &id.to_string()))
    }

    pub fn checksum(checksum: u64) -> LookupKey {
        LookupKey(hash_of("#checksum", &format!("{checksum:016x}")))
    }

    /// The key of the row's file time. Only rows with an input are entered under it.
    pub fn modified(row: &IndexRow) -> Option<LookupKey> {
        Some(LookupKey(hash_of("#modified", &row.description.details().modified_ns()?.to_string())))
    }

    pub fn input(id: ImageId) -> LookupKey {
        LookupKey(hash_of(INPUT_LABEL, &id.to_string()))
    }

    /// The key of an input's log record. It also finds results whose labels are sealed.
    pub fn input_record(record: LogIndex) -> LookupKey {
        LookupKey(hash_of("#input_record", &record.0.to_string()))
    }
}

/// Where the filter is in its file.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct LabelFilter {
    offset: u64,
    lines: u64,
    line_bytes: u64,
    #[serde(default)]
    has_keys: bool,
}

impl LabelFilter {
    /// Builds the filter from each group's hashes. Also returns the bytes to write at `offset`.
    pub fn build(offset: u64, groups: &[Vec<u64>]) -> (LabelFilter, Vec<u8>) {
        let labels: usize = groups.iter().map(Vec::len).sum();
        // The last group is not full. An odd number makes all bits of a hash count.
        let lines = (labels / (groups.len().max(2) - 1) / LABELS_PER_BLOCK) as u64 | 1;
        let line_bytes = groups.len() * BLOCK_BYTES + 8;
        let mut bytes = vec![0; lines as usize * line_bytes];
        for (group, hashes) in groups.iter().enumerate() {
            for hash in hashes {
                let block = &mut bytes[(hash % lines) as usize * line_bytes + group * BLOCK_BYTES..][..BLOCK_BYTES];
                let mut filter = Sbbf::new(block);
                filter.insert(&hash.to_le_bytes()[..]);
                filter.write_bitset(block).expect("it is one block");
            }
        }
        for line in bytes.chunks_mut(line_bytes) {
            let (blocks, checksum) = line.split_at_mut(line_bytes - 8);
            checksum.copy_from_slice(&crc64(blocks).to_le_bytes());
        }
        (LabelFilter { offset, lines, line_bytes: line_bytes as u64, has_keys: true }, bytes)
    }

    /// The footer begins here.
    pub fn end(&self) -> u64 {
        self.offset + self.lines * self.line_bytes
    }

    /// Removes the groups that certainly lack this label.
    pub fn narrow(
        &self,
        groups: &mut Vec<usize>,
        key: &str,
        value: &str,
        read: impl FnOnce(Range<u64>) -> Result<Bytes, Error>,
    ) -> Result<(), Error> {
        let hash = hash_of(key, value);
        let line = read(self.line_of(hash))?;
        groups.retain(may_have(&line, hash));
        Ok(())
    }

    /// Removes the groups that certainly lack all of these keys.
    pub fn narrow_to_any(
        &self,
        groups: &mut Vec<usize>,
        keys: &[LookupKey],
        read: impl Fn(Range<u64>) -> Result<Bytes, Error>,
    ) -> Result<(), Error> {
        if !self.has_keys || groups.is_empty() {
            return Ok(());
        }
        let is_cheaper = self.end() - self.offset < keys.len() as u64 * REQUEST_BYTES;
        let whole = if is_cheaper { read(self.offset..self.end())? } else { Bytes::new() };
        let mut lacking = groups.clone();
        for LookupKey(hash) in keys {
            let range = self.line_of(*hash);
            let within = (range.start - self.offset) as usize..(range.end - self.offset) as usize;
            let line = if within.end <= whole.len() { whole.slice(within) } else { read(range)? };
            let may_have = may_have(&line, *hash);
            lacking.retain(|group| !may_have(group));
        }
        groups.retain(|group| !lacking.contains(group));
        Ok(())
    }

    fn line_of(&self, hash: u64) -> Range<u64> {
        let start = self.offset + hash % self.lines.max(1) * self.line_bytes;
        start..start + self.line_bytes
    }

    pub fn is_intact(&self, read: impl FnOnce(Range<u64>) -> Result<Bytes, Error>) -> Result<bool, Error> {
        let bytes = read(self.offset..self.end())?;
        Ok(bytes.chunks(self.line_bytes.max(1) as usize).filter_map(blocks_of).count() as u64 == self.lines)
    }
}

/// The distinct hashes of these rows' labels and lookup keys.
pub fn hashes_of(rows: &[IndexRow]) -> Vec<u64> {
    let labels = rows.iter().flat_map(|row| row.description.details().labels());
    let mut hashes = Vec::from_iter(labels.map(|(key, value)| hash_of(key, value)));
    hashes.extend(
        rows.iter().flat_map(|row| [LookupKey::id(row.object.image()).0, LookupKey::checksum(row.object.checksum()).0]),
    );
    hashes.extend(rows.iter().filter(|row| row.input().is_some()).filter_map(LookupKey::modified).map(|key| key.0));
    hashes.extend(rows.iter().filter_map(|row| row.records?.input).map(|input| LookupKey::input_record(input.index).0));
    hashes.sort_unstable();
    hashes.dedup();
    hashes.shrink_to_fit();
    hashes
}

/// Hashes a label. Spellings that a search treats as equal hash alike: see `proto::text_matching::is_equivalent`.
fn hash_of(key: &str, value: &str) -> u64 {
    crc64(format!("{key}={}", normalized(value).trim_end_matches(".0")).to_ascii_lowercase().as_bytes())
}

/// Returns a test of whether a group may contain `hash`. A damaged line excludes no group.
fn may_have(line: &[u8], hash: u64) -> impl Fn(&usize) -> bool {
    let (blocks, _) = blocks_of(line).unwrap_or_default().as_chunks::<BLOCK_BYTES>();
    move |group| blocks.get(*group).is_none_or(|block| Sbbf::new(block).check(&hash.to_le_bytes()[..]))
}

fn blocks_of(line: &[u8]) -> Option<&[u8]> {
    let (blocks, checksum) = line.split_last_chunk()?;
    if crc64(blocks) == u64::from_le_bytes(*checksum) { Some(blocks) } else { None }
}
