//! Reads the first page of a TIFF.
//!
//! The crate `tiff` refuses much that cameras and scanners write: palettes, packed samples of 10 to 14 bits, planes in tiles. So it
//! gets a copy of the file that claims to hold plain greys, and only decompresses the *chunks*, which are strips or tiles.

use std::io::Cursor;

use image::DynamicImage;
use image::metadata::Orientation;
use tiff::decoder::{ChunkType, Decoder, DecodingResult, Limits};
use tiff::tags::{ByteOrder, CompressionMethod, PhotometricInterpretation as Photometric, SampleFormat, Tag, Type};
use tiff::{TiffError, TiffResult, TiffUnsupportedError};

use super::samples::{Layout, Model};
use super::tones::Range;

type Head<'a> = Decoder<Cursor<&'a [u8]>>;

/// A file of which only the head is read.
pub struct Tiff<'a> {
    file: &'a [u8],
    head: Head<'a>,
    layout: Layout,
    bits: usize, // of a sample
    is_signed: bool,
    interleaved: usize, // samples of a pixel in one chunk: all, or 1 if each channel has a plane
    chunk_width: usize,
    chunk_height: usize,
}

impl<'a> Tiff<'a> {
    pub fn open(file: &'a [u8]) -> TiffResult<Tiff<'a>> {
        let mut head = Decoder::new(Cursor::new(file))?;
        let (width, height) = head.dimensions()?;
        let (chunk_width, chunk_height) = head.chunk_dimensions();
        let bits = first(&mut head, Tag::BitsPerSample, 1)?;
        let channels = usize::from(first(&mut head, Tag::SamplesPerPixel, 1)?);
        let format = SampleFormat::from_u16_exhaustive(first(&mut head, Tag::SampleFormat, 1)?);
        let model = model_of(&mut head)?;
        let is_float = format == SampleFormat::IEEEFP;
        if channels < model.channels() || ((is_float || bits > 32) && ![16, 32, 64].contains(&bits)) {
            return Err(TiffUnsupportedError::UnsupportedSampleDepth(bits as u8).into());
        }
        let is_signed = format == SampleFormat::Int;
        let layout = Layout {
            width,
            height,
            has_alpha: channels > model.channels() && first(&mut head, Tag::ExtraSamples, 0)? != 0,
            nominal: Range::up_to(if is_float { 1.0 } else { f64::from(bits).exp2() - 1.0 }),
            is_measured: (bits > 8 || is_signed) && matches!(model, Model::Grey | Model::InvertedGrey | Model::Rgb),
            model,
        };
        Ok(Tiff {
            interleaved: if first(&mut head, Tag::PlanarConfiguration, 1)? == 1 { channels } else { 1 },
            file,
            head,
            layout,
            bits: bits.into(),
            is_signed,
            chunk_width: chunk_width as usize,
            chunk_height: chunk_height as usize,
        })
    }

    pub fn dimensions(&self) -> (u32, u32) {
        (self.layout.width, self.layout.height)
    }

    /// The bytes of all chunks that `read` decompresses.
    pub fn decoded_bytes(&self) -> u64 {
        let rows = if self.is_tiled() { self.down() * self.chunk_height } else { self.layout.height as usize };
        [self.across(), rows, self.planes()].into_iter().fold(self.row_bytes(), usize::saturating_mul) as u64
    }

    pub fn orientation(&mut self) -> Option<Orientation> {
        Orientation::from_exif(self.head.get_tag_unsigned(Tag::Orientation).ok()?)
    }

    /// The caller has checked `dimensions` and `decoded_bytes`.
    pub fn read(mut self) -> TiffResult<DynamicImage> {
        let chunks = self.decompress()?;
        let channels = self.layout.channels();
        Ok(self.layout.render(&|y, row| {
            for (column, pixels) in row.chunks_mut(self.chunk_width * channels).enumerate() {
                for channel in 0..channels {
                    let plane = channel / self.interleaved;
                    let chunk = &chunks[(plane * self.down() + y / self.chunk_height) * self.across() + column];
                    let first = channel % self.interleaved;
                    let y = y % self.chunk_height;
                    for (x, pixel) in pixels.chunks_exact_mut(channels).enumerate() {
                        pixel[channel] = self.sample(chunk, y, first + x * self.interleaved);
                    }
                }
            }
        }))
    }

    fn decompress(&mut self) -> TiffResult<Vec<DecodingResult>> {
        let mut tags = vec![(Tag::PhotometricInterpretation, Photometric::BlackIsZero.to_u16().into())];
        let mut chunk_width = self.chunk_width;
        if self.is_packed() {
            if first(&mut self.head, Tag::Predictor, 1)? != 1 || is_jpeg(&mut self.head)? {
                return Err(TiffUnsupportedError::UnsupportedSampleDepth(self.bits as u8).into());
            }
            // It passes single bits on as they are.
            tags.extend([(Tag::BitsPerSample, 1), (Tag::SampleFormat, 1)]);
            chunk_width *= self.bits;
        }
        // With the padding of the last tiles, all rows of all chunks are equally long.
        tags.extend([(Tag::TileWidth, chunk_width), (Tag::ImageWidth, chunk_width * self.across())]);
        let mut copy = self.with_tags(&tags).ok_or(TiffError::IntSizeError)?;
        if first(&mut self.head, Tag::FillOrder, 1)? == 2 && !is_jpeg(&mut self.head)? {
            self.reverse_bits(&mut copy)?;
        }
        let mut decoder = Decoder::new(Cursor::new(&copy[..]))?.with_limits(Limits::unlimited());
        (0..self.planes() * self.down() * self.across()).map(|chunk| decoder.read_chunk(chunk as u32)).collect()
    }

    /// A copy of the file, with a single other value for each of these tags that it has.
    fn with_tags(&mut self, tags: &[(Tag, usize)]) -> Option<Vec<u8>> {
        let is_big_endian = self.head.byte_order() == ByteOrder::BigEndian;
        let encode = |number: u32, width: usize| {
            let mut bytes = u64::from(number).to_le_bytes()[..width].to_vec();
            if is_big_endian {
                bytes.reverse();
            }
            bytes
        };
        // A directory is a count and its entries: tag (2 bytes), type (2), number of values (a word), value (a word).
        let (count, word) = if self.file[2..4].contains(&b'+') { (8, 8) } else { (2, 4) };
        let directory = usize::try_from(self.head.ifd_pointer()?.0).ok()?;
        let mut copy = self.file.to_vec();
        for &(tag, value) in tags {
            if self.head.find_tag(tag).ok()?.is_none() {
                continue;
            }
            let name = encode(tag.to_u16().into(), 2);
            let mut entries = copy.get_mut(directory + count..)?.chunks_exact_mut(4 + 2 * word);
            let entry = entries.find(|entry| entry.starts_with(&name))?;
            let rest = [encode(Type::LONG.to_u16().into(), 2), encode(1, word), encode(value.try_into().ok()?, 4)];
            entry[2..8 + word].copy_from_slice(&rest.concat());
        }
        Some(copy)
    }

    /// Fax software stores the lowest bit of each byte first.
    fn reverse_bits(&mut self, copy: &mut [u8]) -> TiffResult<()> {
        let [starts, lengths] = if self.is_tiled() {
            [Tag::TileOffsets, Tag::TileByteCounts]
        } else {
            [Tag::StripOffsets, Tag::StripByteCounts]
        };
        for (start, length) in self.head.get_tag_u64_vec(starts)?.into_iter().zip(self.head.get_tag_u64_vec(lengths)?) {
            let chunk = copy.iter_mut().zip(self.file).skip(start as usize).take(length as usize);
            chunk.for_each(|(target, source)| *target = source.reverse_bits());
        }
        Ok(())
    }

    /// The sample at `index` in row `y` of a chunk.
    fn sample(&self, chunk: &DecodingResult, y: usize, index: usize) -> f64 {
        let at = y * self.chunk_width * self.interleaved + index;
        match chunk {
            DecodingResult::U8(bytes) if self.bits != 8 => self.unpack(&bytes[y * self.row_bytes()..], index),
            DecodingResult::U8(samples) => samples[at].into(),
            DecodingResult::U16(samples) => samples[at].into(),
            DecodingResult::U32(samples) => samples[at].into(),
            DecodingResult::U64(samples) => samples[at] as f64,
            DecodingResult::I8(samples) => samples[at].into(),
            DecodingResult::I16(samples) => samples[at].into(),
            DecodingResult::I32(samples) => samples[at].into(),
            DecodingResult::I64(samples) => samples[at] as f64,
            DecodingResult::F16(samples) => samples[at].into(),
            DecodingResult::F32(samples) => samples[at].into(),
            DecodingResult::F64(samples) => samples[at],
        }
    }

    /// Packed samples have their highest bit first, whatever the order of bytes.
    fn unpack(&self, row: &[u8], index: usize) -> f64 {
        let start = index * self.bits;
        let bytes = &row[start / 8..(start + self.bits).div_ceil(8)];
        let word =
            bytes.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)) << (64 - 8 * bytes.len() + start % 8);
        if self.is_signed { (word as i64 >> (64 - self.bits)) as f64 } else { (word >> (64 - self.bits)) as f64 }
    }

    fn is_packed(&self) -> bool {
        ![8, 16, 32, 64].contains(&self.bits)
    }

    fn is_tiled(&self) -> bool {
        self.head.get_chunk_type() == ChunkType::Tile
    }

    /// Of one row of a chunk.
    fn row_bytes(&self) -> usize {
        (self.chunk_width * self.interleaved * self.bits).div_ceil(8)
    }

    fn across(&self) -> usize {
        (self.layout.width as usize).div_ceil(self.chunk_width)
    }

    fn down(&self) -> usize {
        (self.layout.height as usize).div_ceil(self.chunk_height)
    }

    /// Those that are shown.
    fn planes(&self) -> usize {
        self.layout.channels().div_ceil(self.interleaved)
    }
}

/// The first value of a tag.
fn first(head: &mut Head<'_>, tag: Tag, default: u16) -> TiffResult<u16> {
    Ok(head.find_tag_unsigned_vec(tag)?.and_then(|all| all.first().copied()).unwrap_or(default))
}

fn is_jpeg(head: &mut Head<'_>) -> TiffResult<bool> {
    Ok(first(head, Tag::Compression, 1)? == CompressionMethod::ModernJPEG.to_u16())
}

fn model_of(head: &mut Head<'_>) -> TiffResult<Model> {
    Ok(match Photometric::from_u16(head.get_tag_unsigned(Tag::PhotometricInterpretation)?) {
        Some(Photometric::WhiteIsZero) => Model::InvertedGrey,
        Some(Photometric::RGB) => Model::Rgb,
        Some(Photometric::CMYK) => Model::Cmyk,
        Some(Photometric::YCbCr) if is_jpeg(head)? || first(head, Tag::ChromaSubsampling, 2)? == 1 => Model::YCbCr,
        Some(Photometric::YCbCr) => return Err(TiffUnsupportedError::ChromaSubsampling.into()),
        Some(Photometric::RGBPalette) => {
            // All reds, then all greens, then all blues. Some programs use only their lower 8 bits.
            let map = head.get_tag_u16_vec(Tag::ColorMap)?;
            let shift = if map.iter().all(|part| *part < 256) { 0 } else { 8 };
            let count = map.len() / 3;
            Model::Palette((0..count).map(|at| [0, 1, 2].map(|part| (map[part * count + at] >> shift) as u8)).collect())
        }
        // Of several bands that is the first, and of Lab the lightness.
        _ => Model::Grey,
    })
}
