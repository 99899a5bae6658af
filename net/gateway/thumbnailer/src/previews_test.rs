//! What the console's manual promises about previews, at each size that the gateway asks for.
#![allow(clippy::unwrap_used)]

use std::io::Cursor;

use image::codecs::png::PngEncoder;
use image::codecs::webp::WebPEncoder;
use image::{DynamicImage, ExtendedColorType, ImageEncoder, ImageFormat, Rgba, RgbaImage};
use tiff::encoder::{TiffEncoder, TiffValue};
use tiff::tags::Tag;

use crate::decode;
use crate::tests::saved;

/// Twice the smallest size.
const WIDTH: usize = 640;
const GREY: (Tag, &[u16]) = (Tag::PhotometricInterpretation, &[1]);
const RGB: (Tag, &[u16]) = (Tag::PhotometricInterpretation, &[2]);
const PREMULTIPLIED: (Tag, &[u16]) = (Tag::ExtraSamples, &[1]);
const PLAIN: (Tag, &[u16]) = (Tag::ExtraSamples, &[2]);
const FLOATS: (Tag, &[u16]) = (Tag::SampleFormat, &[3]);

/// Expects a picture of one row or column, whose equal parts have these mean tones at every size.
#[track_caller]
fn check(file: &[u8], expected: &[u8]) {
    for side in [320, 2048, 8192] {
        let shown = decode(file, side).unwrap().into_raw();
        let mean = |part: &[u8]| (part.iter().map(|tone| usize::from(*tone)).sum::<usize>() / part.len()) as u8;
        let tones: Vec<u8> = shown.chunks(shown.len() / expected.len()).map(mean).collect();
        let is_close = tones.iter().zip(expected).all(|(tone, expected)| tone.abs_diff(*expected) <= 2);
        assert!(is_close, "{tones:?} instead of {expected:?} at size {side}");
    }
}

/// A TIFF of one row, with an equal part for each of these pixels.
fn tiff<Sample: Copy, const CHANNELS: usize>(pixels: &[[Sample; CHANNELS]], tags: &[(Tag, &[u16])]) -> Vec<u8>
where
    [Sample]: TiffValue,
{
    let row = (0..WIDTH).map(|x| pixels[x * pixels.len() / WIDTH]);
    let strips: Vec<Vec<Sample>> = if tags.contains(&(Tag::PlanarConfiguration, &[2])) {
        (0..CHANNELS).map(|channel| row.clone().map(|pixel| pixel[channel]).collect()).collect()
    } else {
        vec![row.flatten().collect()]
    };
    let mut file = Cursor::new(Vec::new());
    let mut encoder = TiffEncoder::new(&mut file).unwrap();
    let mut page = encoder.image_directory().unwrap();
    let offsets: Vec<u32> = strips.iter().map(|strip| page.write_data(&strip[..]).unwrap() as u32).collect();
    let lengths: Vec<u32> = strips.iter().map(|strip| size_of_val(&strip[..]) as u32).collect();
    page.write_tag::<&[u32]>(Tag::StripOffsets, &offsets).unwrap();
    page.write_tag::<&[u32]>(Tag::StripByteCounts, &lengths).unwrap();
    let bits = 8 * size_of::<Sample>();
    for (tag, value) in
        [(Tag::ImageWidth, WIDTH), (Tag::ImageLength, 1), (Tag::SamplesPerPixel, CHANNELS), (Tag::BitsPerSample, bits)]
    {
        page.write_tag(tag, value as u16).unwrap();
    }
    for (tag, values) in tags {
        page.write_tag::<&[u16]>(*tag, values).unwrap();
    }
    page.finish().unwrap();
    file.into_inner()
}

#[test]
fn raw_sensor_data_is_grey() {
    // A Bayer pattern, and linear raw data.
    for model in [32803, 34892] {
        let file = tiff(&[[0_u16], [1000], [2000], [3000]], &[(Tag::PhotometricInterpretation, &[model])]);
        check(&file, &[0, 85, 170, 255]);
        assert!((0..file.len() - 8).all(|length| decode(&file[..length], 320).is_err()));
    }
}

#[test]
fn half_transparent_white_looks_the_same_however_it_is_stored() {
    let ycbcr = [(Tag::PhotometricInterpretation, &[6][..]), (Tag::ChromaSubsampling, &[1, 1]), PREMULTIPLIED];
    for file in [
        tiff(&[[255_u8, 255, 255, 128], [9, 9, 9, 0]], &[RGB, PLAIN]),
        tiff(&[[128_u8; 4], [0; 4]], &[RGB, PREMULTIPLIED]),
        tiff(&[[128_u8; 2], [0; 2]], &[GREY, PREMULTIPLIED]),
        tiff(&[[128_u8; 4], [0, 128, 128, 0]], &ycbcr),
        tiff(&[[65535_u16, 32768], [9, 0]], &[GREY, PLAIN]),
        tiff(&[[4095_u16, 32768], [65535, 0]], &[GREY, PLAIN]),
        tiff(&[[32768_u16; 4], [0; 4]], &[RGB, PREMULTIPLIED]),
        tiff(&[[0.5_f32; 4], [0.0; 4]], &[RGB, PREMULTIPLIED, FLOATS]),
    ] {
        check(&file, &[227, 200]);
    }
}

#[test]
fn opacity_may_have_as_few_bits_as_the_colours() {
    check(&tiff(&[[0_u16, 4095], [4095, 2048]], &[GREY, PLAIN]), &[0, 227]);
    check(&tiff(&[[0_u16, 4095], [2048, 2048]], &[GREY, PREMULTIPLIED]), &[0, 227]);
}

#[test]
fn band_is_not_mistaken_for_opacity() {
    let pixels = [[50_u8, 0, 0, 255], [50, 255, 255, 0]];
    for planes in [1, 2] {
        let planes = (Tag::PlanarConfiguration, &[planes][..]);
        check(&tiff(&pixels, &[(Tag::PhotometricInterpretation, &[8]), PLAIN, planes]), &[50, 200]);
        check(&tiff(&pixels, &[GREY, (Tag::ExtraSamples, &[0, 0, 2]), planes]), &[50, 200]);
        check(&tiff(&pixels, &[GREY, (Tag::ExtraSamples, &[0, 0, 0]), planes]), &[50, 50]);
    }
}

#[test]
fn colour_of_transparent_pixels_shows_at_no_size() {
    let stripes = RgbaImage::from_fn(WIDTH as u32, 1, |x, _| Rgba([if x % 2 == 0 { 255 } else { 0 }; 4]));
    let stripes = DynamicImage::from(stripes);
    for format in [ImageFormat::Png, ImageFormat::WebP, ImageFormat::Gif, ImageFormat::Bmp] {
        check(&saved(stripes.clone(), format), &[227]);
    }
    check(&saved(stripes.to_luma_alpha8(), ImageFormat::Png), &[227]);
    check(&saved(stripes.to_rgba16(), ImageFormat::Png), &[227]);
}

#[test]
fn signed_picture_that_uses_most_of_its_range_is_shown_as_it_is() {
    check(&tiff(&[[-20_000_i16], [20_000]], &[GREY, (Tag::SampleFormat, &[2])]), &[50, 205]);
}

#[test]
fn nan_is_black_also_where_zero_is_white() {
    let file = tiff(&[[f32::NAN], [0.0], [0.5], [1.0]], &[(Tag::PhotometricInterpretation, &[0]), FLOATS]);
    check(&file, &[0, 255, 127, 0]);
}

#[test]
fn every_size_is_turned_alike() {
    fn exif_file(mut encoder: impl ImageEncoder, exif: Vec<u8>) {
        let row: Vec<u8> = (0..WIDTH).map(|x| if x < WIDTH / 2 { 255 } else { 0 }).collect();
        encoder.set_exif_metadata(exif).unwrap();
        encoder.write_image(&row, WIDTH as u32, 1, ExtendedColorType::L8).unwrap();
    }
    for orientation in 1..=8 {
        let mut files = vec![tiff(&[[255_u8], [0]], &[GREY, (Tag::Orientation, &[orientation.into()])])];
        for prefix in [&b""[..], b"Exif\0\0"] {
            let exif = [prefix, b"II*\0\x08\0\0\0\x01\0\x12\x01\x03\0\x01\0\0\0", &[orientation], &[0; 7]].concat();
            let mut file = Vec::new();
            exif_file(PngEncoder::new(&mut file), exif.clone());
            files.push(std::mem::take(&mut file));
            exif_file(WebPEncoder::new_lossless(&mut file), exif);
            files.push(file);
        }
        for file in files {
            check(&file, if [1, 4, 5, 6].contains(&orientation) { &[255, 0] } else { &[0, 255] });
            assert_eq!(decode(&file, 320).unwrap().dimensions(), if orientation < 5 { (320, 1) } else { (1, 320) });
        }
    }
}
