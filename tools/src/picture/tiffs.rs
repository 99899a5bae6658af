//! Kinds of TIFF that `image` refuses, but scanners and microscopes write. Its own decoder of TIFFs reads their samples.

use std::borrow::Cow;
use std::io::Cursor;

use image::metadata::Orientation;
use image::{DynamicImage, GrayImage, RgbImage};
use tiff::decoder::{Decoder, DecodingResult, Limits};
use tiff::tags::{ByteOrder, SampleFormat, Tag};
use tiff::{ColorType, TiffError, TiffResult, TiffUnsupportedError};

const PALETTE: u16 = 3;
const BLACK_IS_ZERO: u8 = 1;
const COLOURS: usize = 256;

/// One of them, of which only the head is read.
pub struct Tiff<'a> {
    decoder: Decoder<Cursor<Cow<'a, [u8]>>>,
    colours: ColorType,
    /// All reds, then all greens, then all blues; empty without a palette.
    palette: Vec<u16>,
}

impl<'a> Tiff<'a> {
    /// `None` for any other file. No buffer for it will have more than `bytes_max`.
    pub fn open(file: &'a [u8], bytes_max: usize) -> Option<Tiff<'a>> {
        let (mut decoder, mut palette) = (Decoder::new(Cursor::new(Cow::Borrowed(file))).ok()?, Vec::new());
        if decoder.find_tag_unsigned(Tag::PhotometricInterpretation).ok()? == Some(PALETTE) {
            palette = decoder.get_tag_u16_vec(Tag::ColorMap).ok().filter(|palette| palette.len() == 3 * COLOURS)?;
            let greys = as_greys(file, decoder.ifd_pointer()?.0.try_into().ok()?, decoder.byte_order())?;
            decoder = Decoder::new(Cursor::new(Cow::Owned(greys))).ok()?;
        }
        let format = decoder.find_tag_unsigned_vec(Tag::SampleFormat).ok()?.and_then(|all| all.first().copied());
        let is_signed = format.is_some_and(|format: u16| format != SampleFormat::Uint.to_u16());
        let colours = decoder.colortype().ok()?;
        let is_ours = match colours {
            ColorType::Gray(bits) => bits > 16 || is_signed || !palette.is_empty(),
            other => other == ColorType::YCbCr(8),
        };
        let mut limits = Limits::default();
        (limits.decoding_buffer_size, limits.intermediate_buffer_size) = (bytes_max, bytes_max);
        is_ours.then(|| Tiff { decoder: decoder.with_limits(limits), colours, palette })
    }

    pub fn dimensions(&mut self) -> TiffResult<(u32, u32)> {
        self.decoder.dimensions()
    }

    pub fn orientation(&mut self) -> Option<Orientation> {
        Orientation::from_exif(self.decoder.get_tag_unsigned(Tag::Orientation).ok()?)
    }

    pub fn read(mut self) -> TiffResult<DynamicImage> {
        let (width, height) = self.dimensions()?;
        let coloured = |samples| RgbImage::from_raw(width, height, samples).map(DynamicImage::from);
        let grey = |samples| GrayImage::from_raw(width, height, samples).map(DynamicImage::from);
        let picture = match self.decoder.read_image()? {
            DecodingResult::U8(numbers) if !self.palette.is_empty() => {
                let colour =
                    |number| [0, 1, 2].map(|part| (self.palette[part * COLOURS + usize::from(number)] >> 8) as u8);
                coloured(numbers.into_iter().flat_map(colour).collect())
            }
            DecodingResult::U8(mut samples) => {
                samples.as_chunks_mut().0.iter_mut().for_each(|pixel| *pixel = from_ycbcr(*pixel));
                coloured(samples)
            }
            DecodingResult::I8(samples) => grey(spread(&samples)),
            DecodingResult::I16(samples) => grey(spread(&samples)),
            DecodingResult::I32(samples) => grey(spread(&samples)),
            DecodingResult::U32(samples) => grey(spread(&samples)),
            DecodingResult::F16(samples) => grey(spread(&samples)),
            DecodingResult::F32(samples) => grey(spread(&samples)),
            DecodingResult::F64(samples) => grey(spread(&samples)),
            DecodingResult::U16(_) | DecodingResult::U64(_) | DecodingResult::I64(_) => None,
        };
        picture.ok_or(TiffError::UnsupportedError(TiffUnsupportedError::UnsupportedColorType(self.colours)))
    }
}

/// The file, claiming to be grey. The decoder refuses palettes, but gives the numbers of their colours as greys.
fn as_greys(file: &[u8], directory: usize, order: ByteOrder) -> Option<Vec<u8>> {
    // Bytes before the first entry, of an entry, and before its value.
    let (head, entry, value) = if file[2..4].contains(&b'+') { (8, 20, 12) } else { (2, 12, 8) };
    let tag = Tag::PhotometricInterpretation.to_u16();
    let tag = if order == ByteOrder::BigEndian { tag.to_be_bytes() } else { tag.to_le_bytes() };
    let mut greys = file.to_vec();
    let found = greys.get_mut(directory + head..)?.chunks_exact_mut(entry).find(|entry| entry.starts_with(&tag))?;
    *found[value..].iter_mut().find(|byte| **byte != 0)? = BLACK_IS_ZERO;
    Some(greys)
}

/// As in JPEG, whose factors are also the default of TIFF.
fn from_ycbcr(pixel: [u8; 3]) -> [u8; 3] {
    let [luma, blue, red] = pixel.map(f32::from);
    let (blue, red) = (blue - 128.0, red - 128.0);
    [1.402 * red, -0.344_136 * blue - 0.714_136 * red, 1.772 * blue].map(|more| (luma + more + 0.5) as u8)
}

/// Measurements have no fixed range: the least becomes black, and the greatest white.
fn spread<Sample: Copy + Into<f64>>(samples: &[Sample]) -> Vec<u8> {
    let values = samples.iter().map(|&sample| sample.into());
    let widen = |(least, greatest): (f64, f64), value: f64| (least.min(value), greatest.max(value));
    let (least, greatest) = values.clone().filter(|value| value.is_finite()).fold((f64::MAX, f64::MIN), widen);
    values.map(|value| ((value - least) / (greatest - least) * 255.0 + 0.5) as u8).collect()
}
