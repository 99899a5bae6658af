//! Follows the directories of a TIFF or BigTIFF to all that they point to.

use std::collections::{BTreeMap, BTreeSet};

use super::reader::{ByteOrder, WalkError, WindowedReader};

/// Tags with offsets of data, and those with its lengths: strips, tiles and a JPEG.
const DATA_TAGS: [(u64, u64); 3] = [(273, 279), (324, 325), (513, 514)];
/// Tags with offsets of further directories: pages, Exif and GPS.
const DIRECTORY_TAGS: [u64; 3] = [330, 34665, 34853];
const DIRECTORIES_MAX: usize = 100_000;
const VALUES_MAX: u64 = 1 << 20;
const BIG_TIFF: u64 = 43;

/// The header of a TIFF, or of an index in the Multi-Picture Format.
pub struct TiffHeader {
    pub order: ByteOrder,
    /// The offset of the first directory.
    pub first: u64,
    /// Offsets count from here.
    base: u64,
    word_bytes: u64,
}

pub struct Ifd {
    /// The directory's entries, by tag.
    pub fields: BTreeMap<u64, IfdEntry>,
    next: u64,
}

/// Where the values of a tag are in the file.
#[derive(Clone, Copy)]
pub struct IfdEntry {
    pub at: u64,
    pub count: u64,
    value_bytes: u64,
}

pub fn follow(reader: &mut WindowedReader<'_>) -> Result<(), WalkError> {
    let tiff = TiffHeader::new(reader, 0)?;
    // A writer may leave this offset for last.
    if tiff.first == 0 || tiff.directory(reader, tiff.first)?.fields.is_empty() {
        return Err(WalkError::Missing("first page"));
    }
    let mut waiting = vec![tiff.first];
    let mut seen = BTreeSet::from([0]);
    while let Some(offset) = waiting.pop() {
        if !seen.insert(offset) {
            continue;
        }
        let directory = tiff.directory(reader, offset)?;
        for field in directory.fields.values() {
            reader.need(field.at.saturating_add(field.count.saturating_mul(field.value_bytes)))?;
        }
        for (offsets, lengths) in DATA_TAGS {
            let offsets = tiff.values(reader, &directory, offsets)?;
            let lengths = tiff.values(reader, &directory, lengths)?;
            for (offset, length) in offsets.into_iter().zip(lengths).filter(|(_, length)| *length > 0) {
                reader.need(offset.saturating_add(length))?;
            }
        }
        waiting.push(directory.next);
        for tag in DIRECTORY_TAGS {
            waiting.extend(tiff.values(reader, &directory, tag)?);
        }
        if seen.len() + waiting.len() > DIRECTORIES_MAX {
            return Err(WalkError::TooComplex);
        }
    }
    Ok(())
}

impl TiffHeader {
    pub fn new(reader: &mut WindowedReader<'_>, base: u64) -> Result<TiffHeader, WalkError> {
        let order = if reader.has(base, b"I")? { ByteOrder::Little } else { ByteOrder::Big };
        let word_bytes = if reader.number(order, base + 2, 2)? == BIG_TIFF { 8 } else { 4 };
        let first = reader.number(order, base + word_bytes, word_bytes)?;
        Ok(TiffHeader { order, first, base, word_bytes })
    }

    /// Reads an image file directory (IFD): a count, entries, and the next offset. An entry has tag, type, count, and
    /// values or their offset.
    pub fn directory(&self, reader: &mut WindowedReader<'_>, offset: u64) -> Result<Ifd, WalkError> {
        let TiffHeader { order, base, word_bytes, .. } = *self;
        let count_bytes = if word_bytes == 8 { 8 } else { 2 };
        let entry_bytes = 4 + 2 * word_bytes;
        let mut at = base.saturating_add(offset);
        let entries = reader.number(order, at, count_bytes)?;
        at += count_bytes;
        reader.need(at.saturating_add(entries.saturating_mul(entry_bytes)))?;
        let mut fields = BTreeMap::new();
        for _ in 0..entries {
            let tag = reader.number(order, at, 2)?;
            if let Some(value_bytes) = bytes_of_type(reader.number(order, at + 2, 2)?) {
                let count = reader.number(order, at + 4, word_bytes)?;
                let mut values_at = at + 4 + word_bytes;
                if count.saturating_mul(value_bytes) > word_bytes {
                    values_at = base.saturating_add(reader.number(order, values_at, word_bytes)?);
                }
                fields.insert(tag, IfdEntry { at: values_at, count, value_bytes });
            }
            at += entry_bytes;
        }
        Ok(Ifd { fields, next: reader.number(order, at, word_bytes)? })
    }

    fn values(&self, reader: &mut WindowedReader<'_>, directory: &Ifd, tag: u64) -> Result<Vec<u64>, WalkError> {
        let Some(&IfdEntry { at, count, value_bytes }) = directory.fields.get(&tag) else { return Ok(Vec::new()) };
        if count > VALUES_MAX {
            return Err(WalkError::TooComplex);
        }
        (0..count).map(|number| reader.number(self.order, at + number * value_bytes, value_bytes)).collect()
    }
}

/// The size of a value of this type. Readers skip a type that they do not know.
fn bytes_of_type(kind: u64) -> Option<u64> {
    match kind {
        1 | 2 | 6 | 7 => Some(1),
        3 | 8 => Some(2),
        4 | 9 | 11 | 13 => Some(4),
        5 | 10 | 12 | 16..=18 => Some(8),
        _ => None,
    }
}
