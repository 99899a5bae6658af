//! Writes and reads one file of the index: Parquet, with rows that ascend by object.
//!
//! ```text
//! index/DAY/GENERATION-ROWS-CRC64.parquet      PAR1 | row groups | label filter | footer | its length | PAR1
//! ```
//! The name has the checksum of the footer, and the footer's `FooterSummary` has those of the row groups. So no damaged byte
//! is parsed, and none hides a row.

mod columns;
mod label_filter;

use std::ops::{Range, RangeInclusive};

use bytes::Bytes;
use parquet::errors::ParquetError;
use parquet::file::metadata::{KeyValue, ParquetMetaData, ParquetMetaDataReader};
use parquet::file::writer::SerializedFileWriter;
use proto::checksum::crc64;
use proto::query::Query;
use serde::{Deserialize, Serialize};

use self::label_filter::LabelFilter;
pub use self::label_filter::{KEYS_MAX, LookupKey};
use crate::error::Error;
use crate::names::{Day, INDEX, ObjectName, has_extension};
use crate::row::{IndexRow, overlaps};
use crate::store::{ArchiveStore, ListedObject, NewObject};

/// How often a reader begins again because merges replace its files.
pub const LISTINGS_MAX: usize = 100;
const GROUP_ROWS_MAX: usize = 8192;
const GROUP_MEMORY_BYTES_MAX: usize = 8 << 20;
/// The bytes first read from a file's end. They usually contain the footer, and all of a file that is not merged yet.
const TAIL_BYTES: u64 = 32 << 10;
const FOOTER_BYTES_MAX: u64 = 16 << 20;
const MAGIC: &[u8] = b"PAR1";
const SUMMARY_KEY: &str = "heliograph";

/// Our part of the footer, as JSON.
#[derive(Debug, Default, Deserialize, Serialize)]
struct FooterSummary {
    /// So that no two writers choose the same name.
    nonce: u64,
    /// The `ErasedSet::digest` of lists that name none of its rows.
    erased: u64,
    has_sealed: bool,
    groups: Vec<GroupSummary>,
    filter: LabelFilter,
}

#[derive(Debug, Deserialize, Serialize)]
struct GroupSummary {
    first: String,
    last: String,
    bytes: Range<u64>,
    checksum: u64,
}

/// What the name of a file says.
#[derive(Clone, Copy, Debug)]
pub struct IndexFileName {
    /// Above that of every file that was merged into it, so an ascending listing cannot miss both.
    pub generation: u64,
    pub rows: u64,
    checksum: u64,
}

impl IndexFileName {
    pub fn parse(name: &str) -> Option<IndexFileName> {
        let mut parts = name.rsplit('/').next()?.strip_suffix(".parquet")?.splitn(3, '-');
        Some(IndexFileName {
            generation: parts.next()?.parse::<u32>().ok()?.into(),
            rows: parts.next()?.parse::<u32>().ok()?.into(),
            checksum: u64::from_str_radix(parts.next()?, 16).ok()?,
        })
    }
}

/// Lists the index files of a day. Some stores read a page's names first, and then omit what was deleted meanwhile. So
/// a listing is trusted only if it still has all files of the previous one.
pub fn list(store: &dyn ArchiveStore, day: Day) -> Result<Vec<ListedObject>, Error> {
    let folder = format!("{INDEX}/{day}");
    let mut before = store.list(&folder)?;
    for _ in 0..LISTINGS_MAX {
        let mut now = store.list(&folder)?;
        if before.iter().all(|old| now.binary_search_by(|new| new.name.cmp(&old.name)).is_ok()) {
            now.retain(|entry| has_extension(&entry.name, ".parquet"));
            return Ok(now);
        }
        before = now;
    }
    Err(unsettled(day))
}

pub fn unsettled(day: Day) -> Error {
    Error::Unavailable(format!("files in {INDEX}/{day} keep vanishing: try again, or check the store's listings"))
}

/// Builds a file in memory.
pub struct IndexWriter {
    file: SerializedFileWriter<Vec<u8>>,
    summary: FooterSummary,
    /// The hashes of each group.
    labels: Vec<Vec<u64>>,
    group: Vec<IndexRow>,
    group_bytes: usize,
    last: Option<ObjectName>,
    rows: u64,
}

impl IndexWriter {
    /// `erased` is the digest of the lists that the caller applies.
    pub fn new(erased: u64) -> IndexWriter {
        let nonce = getrandom::u64().expect("the kernel has random numbers");
        IndexWriter {
            file: columns::new_file().expect("the schema is valid"),
            summary: FooterSummary { nonce, erased, ..FooterSummary::default() },
            labels: Vec::new(),
            group: Vec::new(),
            group_bytes: 0,
            last: None,
            rows: 0,
        }
    }

    /// Rows must ascend.
    pub fn push(&mut self, row: IndexRow) {
        assert!(self.last <= Some(row.object), "{} after {:?}", row.object, self.last);
        self.last = Some(row.object);
        self.rows += 1;
        self.summary.has_sealed |= row.is_sealed();
        self.group_bytes += row.memory_bytes();
        self.group.push(row);
        if self.group.len() == GROUP_ROWS_MAX || self.group_bytes >= GROUP_MEMORY_BYTES_MAX {
            self.end_group().expect("memory can be written");
        }
    }

    /// Returns the finished file, or `None` if it has no rows.
    pub fn finish(self, generation: u64) -> Option<NewObject> {
        let start = format!("{INDEX}/{}/{generation:08}-{}", self.last?.day(), self.rows);
        let bytes = self.into_bytes().expect("memory can be written");
        let footer = bytes.len() - footer_bytes(&bytes).expect("it was just written") as usize;
        Some(NewObject { name: format!("{start}-{:016x}.parquet", crc64(&bytes[footer..])), bytes: bytes.into() })
    }

    fn into_bytes(mut self) -> Result<Vec<u8>, ParquetError> {
        self.end_group()?;
        let (filter, bytes) = LabelFilter::build(self.file.bytes_written() as u64, &self.labels);
        self.file.write_all(&bytes)?;
        self.summary.filter = filter;
        let summary = serde_json::to_string(&self.summary).expect("it has only texts and numbers");
        self.file.append_key_value_metadata(KeyValue::new(SUMMARY_KEY.to_owned(), summary));
        self.file.into_inner()
    }

    fn end_group(&mut self) -> Result<(), ParquetError> {
        let rows = std::mem::take(&mut self.group);
        let Some((first, last)) = rows.first().zip(rows.last()) else { return Ok(()) };
        let start = self.summary.groups.last().map_or(0, |group| group.bytes.end);
        columns::write_group(&mut self.file, &rows)?;
        self.file.flush()?;
        self.summary.groups.push(GroupSummary {
            first: first.object.to_string(),
            last: last.object.to_string(),
            bytes: start..self.file.bytes_written() as u64,
            checksum: crc64(&self.file.inner()[start as usize..]),
        });
        self.labels.push(label_filter::hashes_of(&rows));
        self.group_bytes = 0;
        Ok(())
    }
}

/// A file whose footer was read and checked. Any call fails with `Error::Missing` once it is merged into another.
pub struct IndexFile {
    name: String,
    generation: u64,
    whole: Option<Bytes>,
    metadata: ParquetMetaData,
    summary: FooterSummary,
    spans: Vec<RangeInclusive<ObjectName>>,
}

impl IndexFile {
    pub fn open(store: &dyn ArchiveStore, entry: &ListedObject) -> Result<IndexFile, Error> {
        let name = &entry.name;
        let damaged = |reason: &str| Error::damaged(name, reason);
        let parsed =
            IndexFileName::parse(name).ok_or_else(|| damaged("it was renamed, or is another program's file"))?;
        let mut tail = store.read(name, entry.bytes.saturating_sub(TAIL_BYTES)..entry.bytes)?;
        let length = footer_bytes(&tail).ok_or_else(|| damaged("it has no footer"))?;
        if length > tail.len() as u64 && length <= entry.bytes.min(FOOTER_BYTES_MAX) {
            tail = store.read(name, entry.bytes - length..entry.bytes)?;
        }
        let footer = &tail[tail.len().saturating_sub(length as usize)..];
        if footer.len() as u64 != length || crc64(footer) != parsed.checksum {
            return Err(damaged("its footer has a wrong checksum"));
        }
        let metadata = ParquetMetaDataReader::decode_metadata(&footer[..footer.len() - 8]);
        let metadata = metadata.map_err(|error| Error::damaged(name, error))?;
        let summary = summary_of(&metadata).ok_or_else(|| damaged("its footer has no summary"))?;
        // Lines of the filter that have moved still have right checksums, and would answer for other labels.
        if summary.filter.end() + length != entry.bytes {
            return Err(damaged("its length is wrong"));
        }
        let span = |group: &GroupSummary| Some(ObjectName::parse(&group.first)?..=ObjectName::parse(&group.last)?);
        let spans: Vec<_> = summary.groups.iter().filter_map(span).collect();
        let is_of_day = |span: &RangeInclusive<ObjectName>| name.starts_with(&format!("{INDEX}/{}/", span.end().day()));
        if spans.len() != metadata.num_row_groups() || !spans.iter().all(is_of_day) {
            return Err(damaged("its rows are not of this day"));
        }
        let whole = if entry.bytes <= TAIL_BYTES { Some(tail) } else { None };
        Ok(IndexFile { name: name.clone(), generation: parsed.generation, whole, metadata, summary, spans })
    }

    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// The digest of the erasure lists that its writer has applied.
    pub fn erased(&self) -> u64 {
        self.summary.erased
    }

    pub fn has_sealed(&self) -> bool {
        self.summary.has_sealed
    }

    /// The first and last object of each row group.
    pub fn spans(&self) -> &[RangeInclusive<ObjectName>] {
        &self.spans
    }

    /// The row groups that may have a row which matches the query and, if `keys` is not empty, one of the keys.
    pub fn groups_for(&self, store: &dyn ArchiveStore, query: &Query, keys: &[LookupKey]) -> Result<Vec<usize>, Error> {
        let seconds = |group: usize| self.spans[group].start().accepted_s()..=self.spans[group].end().accepted_s();
        let mut groups = Vec::from_iter((0..self.spans.len()).filter(|group| overlaps(query, seconds(*group))));
        for (key, value) in query.details.labels() {
            if !groups.is_empty() {
                self.summary.filter.narrow(&mut groups, key, value, |range| self.read(store, range))?;
            }
        }
        if !keys.is_empty() {
            self.summary.filter.narrow_to_any(&mut groups, keys, |range| self.read(store, range))?;
        }
        Ok(groups)
    }

    pub fn rows(&self, store: &dyn ArchiveStore, group: usize) -> Result<Vec<IndexRow>, Error> {
        let GroupSummary { bytes: range, checksum, .. } = &self.summary.groups[group];
        let bytes = self.read(store, range.clone())?;
        if crc64(&bytes) != *checksum {
            return Err(Error::damaged(&self.name, "some rows have a wrong checksum"));
        }
        columns::read_group(self.metadata.row_group(group), range.start, bytes)
            .map_err(|error| Error::damaged(&self.name, error))
    }

    /// Verifies the label filter's checksums. A search does not report such damage: it only gets slower.
    pub fn check_filter(&self, store: &dyn ArchiveStore) -> Result<(), Error> {
        if self.summary.filter.is_intact(|range| self.read(store, range))? {
            return Ok(());
        }
        Err(Error::damaged(&self.name, "its label filter has a wrong checksum"))
    }

    fn read(&self, store: &dyn ArchiveStore, range: Range<u64>) -> Result<Bytes, Error> {
        match &self.whole {
            Some(whole) if range.end <= whole.len() as u64 => Ok(whole.slice(range.start as usize..range.end as usize)),
            _ => store.read(&self.name, range),
        }
    }
}

/// The number of bytes from the start of the footer to the end of the file.
fn footer_bytes(tail: &[u8]) -> Option<u64> {
    Some(u64::from(u32::from_le_bytes(*tail.strip_suffix(MAGIC)?.last_chunk()?)) + 8)
}

fn summary_of(metadata: &ParquetMetaData) -> Option<FooterSummary> {
    let own = metadata.file_metadata().key_value_metadata()?.iter().find(|pair| pair.key == SUMMARY_KEY)?;
    serde_json::from_str(own.value.as_ref()?).ok()
}
