//! Decodes pictures, and makes small copies of them.

mod tiffs;

use std::io::Cursor;

use image::codecs::jpeg::JpegEncoder;
use image::metadata::Orientation;
use image::{DynamicImage, ImageDecoder, ImageError, ImageFormat, ImageReader, Limits, Rgb, RgbImage};

use self::tiffs::Tiff;

/// Bytes of a file that is decoded.
pub const FILE_BYTES_MAX: u64 = 256 << 20;
/// Its pixels.
const PIXELS_MAX: u64 = 128_000_000;
/// Their bytes.
const DECODED_BYTES_MAX: u64 = 512 << 20;
const QUALITY: u8 = 80;
/// The grey behind transparent pixels. Both black and white drawings show on it.
const BACKGROUND: u32 = 200;

/// Why a file gives no picture.
#[derive(Debug, thiserror::Error)]
pub enum PictureError {
    #[error("it is sealed, so only its receiver can see it")]
    Sealed,
    #[error("it is no JPEG, PNG, GIF, WebP, BMP or TIFF")]
    Unknown,
    #[error("it has more than {} MiB", FILE_BYTES_MAX >> 20)]
    Long,
    #[error("it has {0} by {1} pixels, which is too many to show")]
    Large(u32, u32),
    #[error("the file ends before its picture does")]
    Cut,
    #[error("it cannot be decoded: {0}")]
    Damaged(#[from] ImageError),
    #[error("it cannot be decoded: {0}")]
    DamagedTiff(#[from] tiff::TiffError),
}

/// The format of a file that begins with these bytes. Its name does not count.
pub fn format_of(head: &[u8]) -> Result<ImageFormat, PictureError> {
    if head.starts_with(seal::MAGIC) {
        return Err(PictureError::Sealed);
    }
    // BigTIFF, which `image` decodes but does not recognise.
    if head.starts_with(b"II+\0") || head.starts_with(b"MM\0+") {
        return Ok(ImageFormat::Tiff);
    }
    image::guess_format(head).ok().filter(ImageFormat::reading_enabled).ok_or(PictureError::Unknown)
}

/// The picture in a file, upright, and at most `side` pixels wide and high.
pub fn decode(file: &[u8], side: u32) -> Result<RgbImage, PictureError> {
    let (mut picture, orientation) = whole(file)?;
    picture.as_mut_luma16().into_iter().for_each(|greys| fill_bits(greys));
    if picture.width().max(picture.height()) > side {
        picture = picture.thumbnail(side, side);
    }
    orientation.into_iter().for_each(|orientation| picture.apply_orientation(orientation));
    Ok(opaque(picture))
}

fn whole(file: &[u8]) -> Result<(DynamicImage, Option<Orientation>), PictureError> {
    let (format, mut limits) = (format_of(file)?, Limits::no_limits());
    if file.len() as u64 > FILE_BYTES_MAX {
        return Err(PictureError::Long);
    }
    if let Some(mut tiff) = Tiff::open(file, DECODED_BYTES_MAX as usize) {
        check_size(tiff.dimensions()?, 0)?;
        let orientation = tiff.orientation();
        return Ok((tiff.read()?, orientation));
    }
    let mut reader = ImageReader::with_format(Cursor::new(file), format);
    limits.max_alloc = Some(2 * DECODED_BYTES_MAX);
    reader.limits(limits);
    let mut decoder = reader.into_decoder()?;
    check_size(decoder.dimensions(), decoder.total_bytes())?;
    // The decoder would fill the rest with grey.
    if format == ImageFormat::Jpeg && !has_end(file) {
        return Err(PictureError::Cut);
    }
    let orientation = decoder.orientation().ok();
    Ok((DynamicImage::from_decoder(decoder)?, orientation))
}

fn check_size((width, height): (u32, u32), bytes: u64) -> Result<(), PictureError> {
    let fits = u64::from(width) * u64::from(height) <= PIXELS_MAX && bytes <= DECODED_BYTES_MAX;
    if fits { Ok(()) } else { Err(PictureError::Large(width, height)) }
}

/// The picture as a file.
pub fn to_jpeg(picture: &RgbImage) -> Result<Vec<u8>, PictureError> {
    let mut file = Vec::new();
    JpegEncoder::new_with_quality(&mut file, QUALITY).encode_image(picture)?;
    Ok(file)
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

/// Cameras of 10, 12 or 14 bits store them in 16, which would look black.
fn fill_bits(greys: &mut [u16]) {
    let unused = greys.iter().max().map_or(0, |brightest| brightest.leading_zeros().min(6) & !1);
    greys.iter_mut().for_each(|grey| *grey <<= unused);
}

fn opaque(picture: DynamicImage) -> RgbImage {
    let picture = picture.into_rgba8();
    RgbImage::from_fn(picture.width(), picture.height(), |x, y| {
        let [red, green, blue, alpha] = picture.get_pixel(x, y).0.map(u32::from);
        Rgb([red, green, blue].map(|colour| ((colour * alpha + BACKGROUND * (255 - alpha)) / 255) as u8))
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use image::{ImageEncoder, RgbaImage};
    use tiff::encoder::colortype::{ColorType, Gray8, Gray32Float, GrayI16, YCbCr8};
    use tiff::encoder::{TiffEncoder, TiffKind, TiffKindBig, TiffKindStandard, TiffValue};
    use tiff::tags::Tag;

    use super::*;

    const PHOTOGRAPH: &[u8] = include_bytes!("../images/grace_hopper.jpg");

    fn saved(picture: impl Into<DynamicImage>, format: ImageFormat) -> Vec<u8> {
        let mut file = Cursor::new(Vec::new());
        picture.into().write_to(&mut file, format).unwrap();
        file.into_inner()
    }

    #[test]
    fn every_format_is_shrunk_whole_and_none_that_is_cut() {
        let photograph = decode(PHOTOGRAPH, 120).unwrap();
        assert_eq!(photograph.dimensions(), (102, 120));
        use ImageFormat::{Bmp, Gif, Jpeg, Png, Tiff, WebP};
        for format in [Jpeg, Png, Gif, WebP, Bmp, Tiff] {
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
        assert!(matches!(decode(&file[..file.len() - 9], 400), Err(PictureError::Cut)));
    }

    #[test]
    fn transparent_deep_and_thin_pictures_are_shown() {
        let clear = decode(&saved(RgbaImage::new(2, 2), ImageFormat::Png), 400).unwrap();
        assert_eq!(clear.get_pixel(0, 0).0, [BACKGROUND as u8; 3]);
        let deep = saved(DynamicImage::new_luma16(9000, 1), ImageFormat::Tiff);
        assert!(to_jpeg(&decode(&deep, 400).unwrap()).is_ok());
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
        (palette[1], palette[512 + 255]) = (0xffff, 0x8080);
        let indexed = [(Tag::PhotometricInterpretation, &[3][..]), (Tag::ColorMap, &palette)];
        let (red_and_blue, greys) = ([0, 0, 128, 255, 0, 0].to_vec(), [255, 51, 0, 0].map(|grey| [grey; 3]).concat());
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

    #[test]
    fn small_file_that_claims_a_billion_pixels_is_refused_by_its_head() {
        let mut file = saved(RgbImage::new(8, 8), ImageFormat::Jpeg);
        let frame = file.windows(2).position(|pair| pair == [0xff, 0xc0]).unwrap();
        file[frame + 5..frame + 9].copy_from_slice(&[0x80, 0, 0x80, 0]);
        assert!(matches!(decode(&file, 400), Err(PictureError::Large(32768, 32768))));
    }
}
