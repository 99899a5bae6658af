//! Converts between index rows and Parquet columns.

use std::sync::Arc;

use bytes::{Buf, Bytes};
use parquet::basic::{Compression, GzipLevel};
use parquet::column::reader::ColumnReaderImpl;
use parquet::data_type::{ByteArray, ByteArrayType, DataType, Int64Type};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::RowGroupMetaData;
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::reader::{ChunkReader, Length, SerializedPageReader};
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::schema::parser::parse_message_type;
use proto::description::{Description, Details, DetailsError};

use crate::names::ObjectName;
use crate::row::IndexRow;
use crate::row::records::{self, LineageRecords};

/// `id` and `accepted` repeat parts of `object`, for other programs. So does `checksum`.
const SCHEMA: &str = "message image {
    required binary object (STRING);
    required binary id (STRING);
    required int64 accepted (TIMESTAMP(MILLIS, true));
    required int64 bytes;
    required binary checksum (STRING);
    required binary pool (STRING);
    required int64 place;
    required binary sender (STRING);
    required binary name (STRING);
    optional binary origin (STRING);
    optional binary path (STRING);
    optional binary content_type (STRING);
    optional int64 modified (TIMESTAMP(NANOS, true));
    required group labels (MAP) {
        repeated group key_value {
            required binary key (STRING);
            required binary value (STRING);
        }
    }
    optional binary original (STRING);
    optional binary record (STRING);
    optional binary original_record (STRING);
    optional binary input_record (STRING);
}";

type GroupWriter<'a> = SerializedRowGroupWriter<'a, Vec<u8>>;

pub fn new_file() -> Result<SerializedFileWriter<Vec<u8>>> {
    // Gzip finds what a dictionary would.
    let properties = WriterProperties::builder()
        .set_compression(Compression::GZIP(GzipLevel::try_new(3)?))
        .set_dictionary_enabled(false)
        .set_offset_index_disabled(true)
        .set_statistics_enabled(EnabledStatistics::None)
        .set_column_statistics_enabled("accepted".into(), EnabledStatistics::Chunk);
    SerializedFileWriter::new(Vec::new(), Arc::new(parse_message_type(SCHEMA)?), Arc::new(properties.build()))
}

pub fn write_group(file: &mut SerializedFileWriter<Vec<u8>>, rows: &[IndexRow]) -> Result<()> {
    let mut group = file.next_row_group()?;
    let details = || rows.iter().map(|row| row.description.details());
    write_texts(&mut group, rows.iter().map(|row| [row.object.to_string()]))?;
    write_texts(&mut group, rows.iter().map(|row| [row.object.image().to_string()]))?;
    write::<Int64Type>(&mut group, rows.iter().map(|row| [row.object.accepted_s() * 1000]))?;
    write::<Int64Type>(&mut group, rows.iter().map(|row| [row.bytes as i64]))?;
    write_texts(&mut group, rows.iter().map(|row| [format!("{:016x}", row.object.checksum())]))?;
    write_texts(&mut group, rows.iter().map(|row| [&row.pool]))?;
    write::<Int64Type>(&mut group, rows.iter().map(|row| [row.place as i64]))?;
    write_texts(&mut group, rows.iter().map(|row| [&row.sender]))?;
    write_texts(&mut group, rows.iter().map(|row| [row.description.name()]))?;
    write_texts(&mut group, details().map(Details::origin))?;
    write_texts(&mut group, details().map(Details::path))?;
    write_texts(&mut group, details().map(Details::content_type))?;
    write::<Int64Type>(&mut group, details().map(Details::modified_ns))?;
    write_texts(&mut group, details().map(|details| details.labels().map(|(key, _)| key)))?;
    write_texts(&mut group, details().map(|details| details.labels().map(|(_, value)| value)))?;
    write_texts(&mut group, rows.iter().map(|row| row.original.map(|id| id.to_string())))?;
    write_texts(&mut group, rows.iter().map(|row| Some(records::text_of(row.records?.own))))?;
    write_texts(&mut group, rows.iter().map(|row| Some(records::text_of(row.records?.original))))?;
    write_texts(&mut group, rows.iter().map(|row| Some(records::text_of(row.records?.input?))))?;
    group.close().map(drop)
}

fn write_texts(
    group: &mut GroupWriter<'_>,
    rows: impl Iterator<Item = impl IntoIterator<Item = impl Into<String>>>,
) -> Result<()> {
    write::<ByteArrayType>(group, rows.map(|texts| texts.into_iter().map(|text| text.into().into_bytes().into())))
}

/// Writes the next column from the values of each row. The library ignores the levels that a column does not have.
fn write<T: DataType>(
    group: &mut GroupWriter<'_>,
    rows: impl Iterator<Item = impl IntoIterator<Item = T::T>>,
) -> Result<()> {
    let mut values = Vec::new();
    let mut definitions = Vec::new();
    let mut repetitions = Vec::new();
    for row in rows {
        let before = values.len();
        values.extend(row);
        let count = values.len() - before;
        definitions.extend(std::iter::repeat_n(i16::from(count > 0), count.max(1)));
        repetitions.extend((0..count.max(1)).map(|at| i16::from(at > 0)));
    }
    let mut column = group.next_column()?.expect("the schema has it");
    column.typed::<T>().write_batch(&values, Some(&definitions), Some(&repetitions))?;
    column.close()
}

/// `bytes` are those of the group, which begin at `offset` of its file.
pub fn read_group(group: &RowGroupMetaData, offset: u64, bytes: Bytes) -> Result<Vec<IndexRow>> {
    let excerpt = Arc::new(FileSlice { offset, bytes });
    let texts = |name| read::<ByteArrayType>(group, &excerpt, name);
    let numbers = |name| read::<Int64Type>(group, &excerpt, name);
    let object = texts("object")?;
    let bytes = numbers("bytes")?;
    let pool = texts("pool")?;
    let place = numbers("place")?;
    let sender = texts("sender")?;
    let name = texts("name")?;
    let modified = numbers("modified")?;
    let keys = texts("key")?;
    let values = texts("value")?;
    // Older releases do not write these, and drop them in a merge.
    let added = |name| {
        let is_there = group.columns().iter().any(|chunk| chunk.column_descr().name() == name);
        if is_there { texts(name) } else { Ok(DecodedColumn::empty(group.num_rows() as usize)) }
    };
    let original = added("original")?;
    let record = added("record")?;
    let original_record = added("original_record")?;
    let input_record = added("input_record")?;
    let with_origin: fn(Details, &str) -> Result<Details, DetailsError> = Details::with_origin;
    let optional = [
        (texts("origin")?, with_origin),
        (texts("path")?, Details::with_path),
        (texts("content_type")?, Details::with_content_type),
    ];
    let row = |at: usize| {
        let mut details = modified.all(at).iter().copied().fold(Details::default(), Details::with_modified_ns);
        for (column, with) in &optional {
            if let [text] = column.all(at) {
                details = with(details, text.as_utf8().ok()?).ok()?;
            }
        }
        for (key, value) in keys.all(at).iter().zip(values.all(at)) {
            details = details.with_worked_label(key.as_utf8().ok()?, value.as_utf8().ok()?).ok()?;
        }
        let mut records = None;
        if let Some(own) = record.text(at) {
            records = Some(LineageRecords {
                own: records::parse(own)?,
                original: records::parse(original_record.text(at)?)?,
                input: input_record.text(at).map_or(Some(None), |text| records::parse(text).map(Some))?,
            });
        }
        Some(IndexRow {
            object: ObjectName::parse(object.text(at)?)?,
            bytes: u64::try_from(*bytes.all(at).first()?).ok()?,
            pool: pool.text(at)?.to_owned(),
            place: *place.all(at).first()? as u64,
            sender: sender.text(at)?.to_owned(),
            description: Description::new(name.text(at)?, details).ok()?,
            original: original.text(at).map(str::parse).transpose().ok()?,
            records,
        })
    };
    let invalid = |at| ParquetError::General(format!("row {at} of a group is invalid"));
    (0..group.num_rows() as usize).map(|at| row(at).ok_or_else(|| invalid(at))).collect()
}

/// Row `n` has `values[starts[n]..starts[n + 1]]`.
struct DecodedColumn<V> {
    values: Vec<V>,
    starts: Vec<usize>,
}

impl<V> DecodedColumn<V> {
    fn empty(rows: usize) -> DecodedColumn<V> {
        DecodedColumn { values: Vec::new(), starts: vec![0; rows + 1] }
    }

    fn all(&self, row: usize) -> &[V] {
        &self.values[self.starts[row]..self.starts[row + 1]]
    }
}

impl DecodedColumn<ByteArray> {
    fn text(&self, row: usize) -> Option<&str> {
        self.all(row).first()?.as_utf8().ok()
    }
}

fn read<T: DataType>(group: &RowGroupMetaData, excerpt: &Arc<FileSlice>, name: &str) -> Result<DecodedColumn<T::T>> {
    let incomplete = || ParquetError::General(format!("the column {name} is incomplete"));
    let chunk = group.columns().iter().find(|chunk| chunk.column_descr().name() == name).ok_or_else(incomplete)?;
    let rows = group.num_rows() as usize;
    let pages = SerializedPageReader::new(excerpt.clone(), chunk, rows, None)?;
    let mut reader = ColumnReaderImpl::<T>::new(chunk.column_descr_ptr(), Box::new(pages));
    let mut values = Vec::new();
    let mut definitions = Vec::new();
    let mut repetitions = Vec::new();
    let (_, _, levels) = reader.read_records(rows, Some(&mut definitions), Some(&mut repetitions), &mut values)?;
    let mut starts = Vec::new();
    let mut count = 0;
    for level in 0..levels {
        if repetitions.get(level) != Some(&1) {
            starts.push(count);
        }
        count += usize::from(definitions.get(level) != Some(&0));
    }
    if starts.len() != rows || count != values.len() {
        return Err(incomplete());
    }
    starts.push(count);
    Ok(DecodedColumn { values, starts })
}

/// A part of a file.
struct FileSlice {
    offset: u64,
    bytes: Bytes,
}

impl Length for FileSlice {
    fn len(&self) -> u64 {
        self.offset + self.bytes.remaining() as u64
    }
}

impl ChunkReader for FileSlice {
    type T = <Bytes as ChunkReader>::T;

    fn get_read(&self, start: u64) -> Result<Self::T> {
        self.bytes.get_read(start.saturating_sub(self.offset))
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes> {
        self.bytes.get_bytes(start.saturating_sub(self.offset), length)
    }
}
