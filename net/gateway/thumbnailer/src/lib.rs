//! Decodes images, and makes thumbnails of them.

#[cfg(test)]
mod previews_test;
mod samples;
mod tiff_tags;
mod tiffs;
mod tones;

use std::io::Cursor;

use image::codecs::jpeg::JpegEncoder;
use image::metadata::Orientation;
use image::{DynamicImage, ImageDecoder, ImageError, ImageFormat, ImageReader, Limits, RgbImage};

use self::samples::flatten;
use self::tiffs::ParsedTiff;

/// The largest file that is decoded.
pub const FILE_BYTES_MAX: u64 = 256 << 20;
/// The most pixels of an image that is decoded.
const PIXELS_MAX: u64 = 128_000_000;
/// The most bytes of its decoded pixels.
const DECODED_BYTES_MAX: u64 = 512 << 20;
const QUALITY: u8 = 80;

/// Why a file cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum ImageDecodeError {
    /// The file is encrypted.
    #[error("it is sealed, so only its receiver can see it")]
    Sealed,
    /// The format is not supported.
    #[error("it is no JPEG, PNG, GIF, WebP, BMP, TIFF, PGM or PPM")]
    Unknown,
    /// The file is too large.
    #[error("it has more than {} MiB", FILE_BYTES_MAX >> 20)]
    Long,
    /// The image has too many pixels. The values are its width and height.
    #[error("it has {0} by {1} pixels, which is too many to show")]
    Large(u32, u32),
    /// The file is truncated.
    #[error("the file ends before its image does")]
    Cut,
    /// The decoder gave up.
    #[error("it cannot be decoded: {0}")]
    Damaged(#[from] ImageError),
    /// The TIFF decoder gave up.
    #[error("it cannot be decoded: {0}")]
    DamagedTiff(#[from] tiff::TiffError),
}

/// The format of a file that begins with these bytes. Its name does not count.
pub fn format_of(head: &[u8]) -> Result<ImageFormat, ImageDecodeError> {
    if head.starts_with(seal::MAGIC) {
        return Err(ImageDecodeError::Sealed);
    }
    // BigTIFF, which `image` does not recognise.
    if head.starts_with(b"II+\0") || head.starts_with(b"MM\0+") {
        return Ok(ImageFormat::Tiff);
    }
    image::guess_format(head).ok().filter(ImageFormat::reading_enabled).ok_or(ImageDecodeError::Unknown)
}

/// Decodes a file into an upright image that is at most `side` pixels wide and high.
pub fn decode(file: &[u8], side: u32) -> Result<RgbImage, ImageDecodeError> {
    let (mut picture, orientation) = whole(file)?;
    if picture.width().max(picture.height()) > side {
        picture = picture.thumbnail(side, side);
    }
    if let Some(orientation) = orientation {
        picture.apply_orientation(orientation);
    }
    Ok(picture.into_rgb8())
}

/// Decodes the whole image, opaque and in 8 bits. All sizes are made from it, so they agree.
fn whole(file: &[u8]) -> Result<(DynamicImage, Option<Orientation>), ImageDecodeError> {
    let format = format_of(file)?;
    if file.len() as u64 > FILE_BYTES_MAX {
        return Err(ImageDecodeError::Long);
    }
    if format == ImageFormat::Tiff {
        let mut tiff = ParsedTiff::open(file)?;
        let (width, height) = tiff.dimensions();
        check_size(width, height, tiff.decoded_bytes())?;
        let orientation = tiff.orientation();
        return Ok((tiff.read()?, orientation));
    }
    let mut reader = ImageReader::with_format(Cursor::new(file), format);
    let mut limits = Limits::no_limits();
    limits.max_alloc = Some(2 * DECODED_BYTES_MAX);
    reader.limits(limits);
    let mut decoder = reader.into_decoder()?;
    let (width, height) = decoder.dimensions();
    check_size(width, height, decoder.total_bytes())?;
    // The decoder would fill the rest with grey.
    if format == ImageFormat::Jpeg && !has_end(file) {
        return Err(ImageDecodeError::Cut);
    }
    let exif = decoder.exif_metadata().ok().flatten().unwrap_or_default();
    // Some programs keep the prefix that Exif data has in a JPEG.
    let orientation = Orientation::from_exif_chunk(exif.strip_prefix(b"Exif\0\0").unwrap_or(&exif));
    Ok((flatten(DynamicImage::from_decoder(decoder)?), orientation))
}

// The pixels and their bytes are checked from the file's head, before anything is decoded. A picture with 16-bit colour
// reaches the limit of bytes before that of pixels.
fn check_size(width: u32, height: u32, bytes: u64) -> Result<(), ImageDecodeError> {
    let fits = u64::from(width) * u64::from(height) <= PIXELS_MAX && bytes <= DECODED_BYTES_MAX;
    if fits { Ok(()) } else { Err(ImageDecodeError::Large(width, height)) }
}

/// Encodes an image as JPEG, and shrinks it until the file has at most `bytes_max`.
pub fn to_jpeg(mut picture: RgbImage, bytes_max: u64) -> Result<Vec<u8>, ImageDecodeError> {
    loop {
        let mut file = Vec::new();
        JpegEncoder::new_with_quality(&mut file, QUALITY).encode_image(&picture)?;
        let scale = (bytes_max as f64 / file.len() as f64).sqrt();
        let side = (f64::from(picture.width().max(picture.height())) * scale * 0.9) as u32;
        if scale >= 1.0 || side == 0 {
            return Ok(file);
        }
        picture = DynamicImage::from(picture).thumbnail(side, side).into_rgb8();
    }
}

/// Whether the marker "end of image" follows the first scan of a JPEG. One before it belongs to a preview.
fn has_end(file: &[u8]) -> bool {
    let mut rest = file.get(2..).unwrap_or_default();
    loop {
        rest = match rest {
            [0xff, 0xda, scan @ ..] => return scan.windows(2).rev().any(|pair| pair == [0xff, 0xd9]),
            [0xff, 0xc0..=0xfe, high, low, ..] => {
                rest.get(2 + usize::from(u16::from_be_bytes([*high, *low]))..).unwrap_or_default()
            }
            [_, more @ ..] => more, // Padding between segments.
            [] => return false,
        };
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use image::{ImageEncoder, Rgb, RgbaImage};
    use tiff::encoder::colortype::{ColorType, Gray8, Gray32Float, GrayI16, YCbCr8};
    use tiff::encoder::{TiffEncoder, TiffKind, TiffKindBig, TiffKindStandard, TiffValue};
    use tiff::tags::Tag;

    use super::samples::BACKGROUND;
    use super::*;

    const PHOTOGRAPH: &[u8] = include_bytes!("../../../../tools/images/grace_hopper.jpg");

    pub fn saved(picture: impl Into<DynamicImage>, format: ImageFormat) -> Vec<u8> {
        let mut file = Cursor::new(Vec::new());
        picture.into().write_to(&mut file, format).unwrap();
        file.into_inner()
    }

    #[test]
    fn every_format_is_shrunk_whole_and_none_that_is_cut() {
        let photograph = decode(PHOTOGRAPH, 120).unwrap();
        assert_eq!(photograph.dimensions(), (102, 120));
        use ImageFormat::{Bmp, Gif, Jpeg, Png, Pnm, Tiff, WebP};
        for format in [Jpeg, Png, Gif, WebP, Bmp, Tiff, Pnm] {
            let file = saved(photograph.clone(), format);
            assert_eq!(decode(&file, 60).unwrap().dimensions(), (51, 60), "{format:?}");
            assert_eq!(decode(&file, 400).unwrap().dimensions(), (102, 120), "{format:?} is not enlarged");
            for length in [0, 3, 30, file.len() / 2] {
                assert!(decode(&file[..length], 60).is_err(), "{format:?} cut at {length}");
            }
        }
        let with_video = [PHOTOGRAPH, b"what some phones append"].concat();
        assert!(decode(&with_video, 60).is_ok());
    }

    #[test]
    fn picture_is_turned_as_its_exif_data_says() {
        let left_is_white = RgbImage::from_fn(64, 32, |x, _| Rgb([if x < 32 { 255 } else { 0 }; 3]));
        let mut file = Vec::new();
        let mut encoder = JpegEncoder::new(&mut file);
        // One entry: orientation 6, a quarter turn to the right. What follows it looks like the end of a preview.
        encoder
            .set_exif_metadata(b"II*\0\x08\0\0\0\x01\0\x12\x01\x03\0\x01\0\0\0\x06\0\0\0\0\0\0\0\xff\xd9".to_vec())
            .unwrap();
        encoder.encode_image(&left_is_white).unwrap();
        let turned = decode(&file, 400).unwrap();
        assert_eq!(turned.dimensions(), (32, 64));
        assert!(turned.get_pixel(16, 8)[0] > 200 && turned.get_pixel(16, 56)[0] < 50);
        assert!(matches!(decode(&file[..file.len() - 9], 400), Err(ImageDecodeError::Cut)));
    }

    #[test]
    fn transparent_deep_and_thin_pictures_are_shown() {
        let clear = decode(&saved(RgbaImage::new(2, 2), ImageFormat::Png), 400).unwrap();
        assert_eq!(clear.get_pixel(0, 0).0, [BACKGROUND; 3]);
        let deep = saved(DynamicImage::new_luma16(9000, 1), ImageFormat::Tiff);
        assert!(to_jpeg(decode(&deep, 400).unwrap(), u64::MAX).is_ok());
        for brightest in [1023_u16, 4095, 65535] {
            let greys = image::ImageBuffer::from_pixel(2, 2, image::Luma([brightest]));
            assert_eq!(decode(&saved(greys, ImageFormat::Tiff), 400).unwrap().get_pixel(0, 0).0, [255; 3]);
        }
        assert_eq!(format_of(b"II+\0\x08\0").unwrap(), ImageFormat::Tiff);
    }

    /// A TIFF of one row with these tags, which is to be turned by half a turn.
    fn tiff_of<Colours: ColorType, Kind: TiffKind>(samples: &[Colours::Inner], tags: &[(Tag, &[u16])]) -> Vec<u8>
    where
        [Colours::Inner]: TiffValue,
    {
        let mut file = Cursor::new(Vec::new());
        let mut encoder = TiffEncoder::<_, Kind>::new_generic(&mut file).unwrap();
        let mut page =
            encoder.new_image::<Colours>((samples.len() / Colours::BITS_PER_SAMPLE.len()) as u32, 1).unwrap();
        for (tag, values) in [(Tag::Orientation, &[3][..])].iter().chain(tags) {
            page.encoder().write_tag(*tag, *values).unwrap();
        }
        page.write_data(samples).unwrap();
        file.into_inner()
    }

    #[test]
    fn tiffs_of_scanners_and_microscopes_are_shown() {
        let mut palette = [0_u16; 768];
        palette[1] = 0xffff;
        palette[512 + 255] = 0x8080;
        let indexed = [(Tag::PhotometricInterpretation, &[3][..]), (Tag::ColorMap, &palette)];
        let red_and_blue = [0, 0, 128, 255, 0, 0].to_vec();
        let greys = [255, 51, 0, 0].map(|grey| [grey; 3]).concat();
        let cases = [
            (tiff_of::<Gray8, TiffKindStandard>(&[1, 255], &indexed), &red_and_blue),
            (tiff_of::<Gray8, TiffKindBig>(&[1, 255], &indexed), &red_and_blue),
            (
                tiff_of::<YCbCr8, TiffKindStandard>(&[76, 85, 255, 15, 192, 118], &[(Tag::ChromaSubsampling, &[1, 1])]),
                &red_and_blue,
            ),
            (tiff_of::<Gray32Float, TiffKindStandard>(&[f32::NAN, -1.0, 0.0, 4.0], &[]), &greys),
            (tiff_of::<GrayI16, TiffKindStandard>(&[-1000, -1000, 0, 4000], &[]), &greys),
        ];
        for (number, (file, expected)) in cases.iter().enumerate() {
            let shown = decode(file, 400).unwrap().into_raw();
            let is_close = shown.iter().zip(*expected).all(|(shown, expected)| shown.abs_diff(*expected) <= 2);
            assert!(is_close && shown.len() == expected.len(), "case {number}: {shown:?}");
            assert!((0..file.len() - 8).all(|length| decode(&file[..length], 400).is_err()), "case {number}, cut");
        }
    }

    /// A TIFF with these chunks, of which `offset_tags` names the tags for offsets and lengths.
    fn tiff_from(chunks: &[Vec<u8>], offset_tags: [Tag; 2], tags: &[(Tag, u16)]) -> Vec<u8> {
        let mut file = Cursor::new(Vec::new());
        let mut encoder = TiffEncoder::new(&mut file).unwrap();
        let mut page = encoder.image_directory().unwrap();
        let offsets: Vec<u32> = chunks.iter().map(|chunk| page.write_data(&chunk[..]).unwrap() as u32).collect();
        let lengths: Vec<u32> = chunks.iter().map(|chunk| chunk.len() as u32).collect();
        page.write_tag(offset_tags[0], &offsets[..]).unwrap();
        page.write_tag(offset_tags[1], &lengths[..]).unwrap();
        for (tag, value) in tags {
            page.write_tag(*tag, *value).unwrap();
        }
        page.finish().unwrap();
        file.into_inner()
    }

    #[test]
    fn planes_in_tiles_and_packed_samples_are_put_together() {
        use Tag::{BitsPerSample, ImageLength, ImageWidth, PhotometricInterpretation};
        let tiles: Vec<Vec<u8>> = (0..12).map(|tile| vec![tile; 256]).collect();
        let size = [(ImageWidth, 20), (ImageLength, 20), (Tag::TileWidth, 16), (Tag::TileLength, 16)];
        let planes = [
            (BitsPerSample, 8),
            (PhotometricInterpretation, 2),
            (Tag::SamplesPerPixel, 3),
            (Tag::PlanarConfiguration, 2),
        ];
        let file = tiff_from(&tiles, [Tag::TileOffsets, Tag::TileByteCounts], &[size, planes].concat());
        let shown = decode(&file, 400).unwrap();
        let corners = [(15, 15), (16, 0), (0, 16), (19, 19)].map(|(x, y)| shown.get_pixel(x, y).0);
        assert_eq!(corners, [[0, 4, 8], [1, 5, 9], [2, 6, 10], [3, 7, 11]]);

        let rows = vec![0x00, 0x03, 0x33, 0x66, 0x60, 0x99, 0x9c, 0xcc, 0xff, 0xf0];
        let tags = [(ImageWidth, 3), (ImageLength, 2), (BitsPerSample, 12), (PhotometricInterpretation, 1)];
        let shown = decode(&tiff_from(&[rows], [Tag::StripOffsets, Tag::StripByteCounts], &tags), 400).unwrap();
        assert_eq!(shown.pixels().map(|pixel| pixel[0]).collect::<Vec<u8>>(), [0, 51, 102, 153, 204, 255]);
    }

    #[test]
    fn deep_picture_with_a_hot_pixel_looks_the_same_in_every_format() {
        for (offset, gain) in [(0, 4), (0, 16), (29_300, 6)] {
            let samples: Vec<u16> = (0..256).map(|grey| offset + gain * grey).chain([u16::MAX]).collect();
            let mut pgm = b"P5\n# camera 1\n257 1\n65535\n".to_vec();
            pgm.extend(samples.iter().flat_map(|sample| sample.to_be_bytes()));
            let greys = DynamicImage::ImageLuma16(image::ImageBuffer::from_raw(257, 1, samples).unwrap());
            let files = [
                pgm,
                saved(greys.to_luma16(), ImageFormat::Png),
                saved(greys.to_rgba16(), ImageFormat::Png),
                saved(greys.to_rgb16(), ImageFormat::Tiff),
                saved(greys.to_rgb32f(), ImageFormat::Tiff),
            ];
            let expected: Vec<u8> = (0..=255).chain([255]).flat_map(|grey| [grey; 3]).collect();
            for (number, file) in files.iter().enumerate() {
                assert_eq!(decode(file, 400).unwrap().into_raw(), expected, "file {number}, gain {gain}");
            }
        }
    }

    #[test]
    fn copy_with_too_many_bytes_is_shrunk() {
        let file = to_jpeg(decode(PHOTOGRAPH, 120).unwrap(), 2000).unwrap();
        assert!(file.len() <= 2000);
        assert!((30..120).contains(&decode(&file, 400).unwrap().height()));
    }

    #[test]
    fn small_file_that_claims_a_billion_pixels_is_refused_by_its_head() {
        let mut file = saved(RgbImage::new(8, 8), ImageFormat::Jpeg);
        let frame = file.windows(2).position(|pair| pair == [0xff, 0xc0]).unwrap();
        file[frame + 5..frame + 9].copy_from_slice(&[0x80, 0, 0x80, 0]);
        assert!(matches!(decode(&file, 400), Err(ImageDecodeError::Large(32768, 32768))));
    }
}
