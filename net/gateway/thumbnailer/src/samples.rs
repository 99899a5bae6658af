//! Converts samples of any type and colour model into an 8-bit image.

use image::{DynamicImage, GrayImage, RgbImage};

use super::tones::{ToneRange, ToneSurvey};

/// The grey behind transparent pixels. Both black and white drawings show on it.
pub const BACKGROUND: u8 = 200;

/// Full opacity in a picture whose samples use only 8, 10, 12 or 14 bits of a wider type.
const NARROW_OPAQUES: [f64; 4] = [255.0, 1023.0, 4095.0, 16383.0];

/// What the first channels of a pixel mean.
pub enum ColourModel {
    Grey,
    /// Zero is white.
    InvertedGrey,
    /// An index into these colours.
    Palette(Vec<[u8; 3]>),
    Rgb,
    YCbCr,
    Cmyk,
}

impl ColourModel {
    /// The number of colour channels.
    pub fn channels(&self) -> usize {
        match self {
            ColourModel::Grey | ColourModel::InvertedGrey | ColourModel::Palette(_) => 1,
            ColourModel::Rgb | ColourModel::YCbCr => 3,
            ColourModel::Cmyk => 4,
        }
    }

    fn colour(&self, pixel: &[f64], range: ToneRange) -> [u8; 3] {
        let tone = |channel: usize| range.tone(pixel[channel]);
        match self {
            ColourModel::Grey => [tone(0); 3],
            ColourModel::InvertedGrey if pixel[0].is_nan() => [0; 3],
            ColourModel::InvertedGrey => [255 - tone(0); 3],
            ColourModel::Palette(colours) => colours.get(pixel[0] as usize).copied().unwrap_or_default(),
            ColourModel::Rgb => [tone(0), tone(1), tone(2)],
            ColourModel::YCbCr => from_ycbcr([tone(0), tone(1), tone(2)]),
            ColourModel::Cmyk => [0, 1, 2].map(|ink| blend(0, 255 - tone(ink), tone(3))),
        }
    }
}

/// How colours relate to the opacity.
#[derive(Clone, Copy, PartialEq)]
pub enum Alpha {
    Plain,
    /// The colours are stored multiplied by the opacity.
    Premultiplied,
}

/// How the samples of an image are to be read.
pub struct SampleLayout {
    pub width: u32,
    pub height: u32,
    pub model: ColourModel,
    /// Set if an opacity channel follows the colour channels.
    pub alpha: Option<Alpha>,
    /// The range of the samples' type.
    pub nominal: ToneRange,
    /// Whether the range that the samples actually use must be measured.
    pub is_measured: bool,
}

impl SampleLayout {
    /// Samples of one pixel.
    pub fn channels(&self) -> usize {
        self.model.channels() + usize::from(self.alpha.is_some())
    }

    /// Renders the opaque image. `read_row` fills in the samples of the row with that number, pixel by pixel.
    pub fn render(&self, read_row: &dyn Fn(usize, &mut [f64])) -> DynamicImage {
        let read_row = &|y: usize, row: &mut [f64]| {
            read_row(y, row);
            self.undo_premultiplying(row);
        };
        let mut row = vec![0.0; self.width as usize * self.channels()];
        let (range, opacity) = if self.is_measured {
            self.measure(&mut row, read_row)
        } else {
            (self.nominal, ToneRange::up_to(self.nominal.white))
        };
        let parts = if matches!(self.model, ColourModel::Grey | ColourModel::InvertedGrey) { 1 } else { 3 };
        let mut tones = Vec::with_capacity(self.width as usize * self.height as usize * parts);
        for y in 0..self.height as usize {
            read_row(y, &mut row);
            for pixel in row.chunks_exact(self.channels()) {
                let mut colour = self.model.colour(pixel, range);
                if self.alpha.is_some() {
                    let alpha = opacity.tone(pixel[pixel.len() - 1]);
                    colour = colour.map(|part| blend(part, BACKGROUND, alpha));
                }
                if parts == 1 { tones.push(colour[0]) } else { tones.extend_from_slice(&colour) }
            }
        }
        let picture = match parts {
            1 => GrayImage::from_raw(self.width, self.height, tones).map(DynamicImage::from),
            _ => RgbImage::from_raw(self.width, self.height, tones).map(DynamicImage::from),
        };
        picture.expect("every pixel was written")
    }

    fn undo_premultiplying(&self, row: &mut [f64]) {
        if self.alpha != Some(Alpha::Premultiplied) || matches!(self.model, ColourModel::Palette(_)) {
            return;
        }
        // The chroma of black is in the middle of its range.
        let chroma = if matches!(self.model, ColourModel::YCbCr) { (self.nominal.white + 1.0) / 2.0 } else { 0.0 };
        for pixel in row.chunks_exact_mut(self.channels()) {
            let (colours, alpha) = pixel.split_at_mut(self.model.channels());
            let factor = self.nominal.white / alpha[0];
            for (value, zero) in colours.iter_mut().zip([0.0, chroma, chroma, 0.0]) {
                *value = zero + (*value - zero) * factor;
            }
        }
    }

    /// Measures the ranges of the colours and of the opacity. Both may use fewer bits than their type has.
    fn measure(&self, row: &mut [f64], read_row: &dyn Fn(usize, &mut [f64])) -> (ToneRange, ToneRange) {
        let mut survey = ToneSurvey::new(self.width as usize * self.height as usize * self.model.channels());
        let mut opaque = 0.0;
        for y in 0..self.height as usize {
            read_row(y, row);
            for (x, pixel) in row.chunks_exact(self.channels()).enumerate() {
                // In a Bayer pattern, every second pixel has the same colour.
                let left = &row[x.saturating_sub(2) * pixel.len()..];
                let (colours, alpha) = pixel.split_at(self.model.channels());
                if let [alpha] = alpha {
                    opaque = alpha.max(opaque);
                }
                // Fully transparent pixels do not count.
                if alpha != [0.0] {
                    for (value, left) in colours.iter().zip(left) {
                        survey.add(*value, *left);
                    }
                }
            }
        }
        let white = if NARROW_OPAQUES.contains(&opaque) { opaque } else { opaque.max(self.nominal.white) };
        (survey.range(self.nominal), ToneRange::up_to(white))
    }
}

/// Converts to 8 bits, and blends onto the background. This must come before shrinking, or the colours of transparent
/// pixels would show in thumbnails.
pub fn flatten(mut picture: DynamicImage) -> DynamicImage {
    let Some(deep) = picture.as_flat_samples_u16() else {
        match &mut picture {
            DynamicImage::ImageLumaA8(samples) => make_opaque::<2>(samples),
            DynamicImage::ImageRgba8(samples) => make_opaque::<4>(samples),
            _ => {}
        }
        return picture;
    };
    let layout = SampleLayout {
        width: picture.width(),
        height: picture.height(),
        model: if picture.color().has_color() { ColourModel::Rgb } else { ColourModel::Grey },
        alpha: picture.color().has_alpha().then_some(Alpha::Plain),
        nominal: ToneRange::up_to(u16::MAX.into()),
        is_measured: true,
    };
    layout.render(&|y, row| {
        let samples = &deep.samples[y * row.len()..];
        for (value, sample) in row.iter_mut().zip(samples) {
            *value = f64::from(*sample);
        }
    })
}

/// Blends onto the background in place, since a large image does not fit into memory twice.
fn make_opaque<const CHANNELS: usize>(samples: &mut [u8]) {
    for pixel in samples.as_chunks_mut::<CHANNELS>().0 {
        let alpha = std::mem::replace(&mut pixel[CHANNELS - 1], u8::MAX);
        for part in &mut pixel[..CHANNELS - 1] {
            *part = blend(*part, BACKGROUND, alpha);
        }
    }
}

/// `front` with this opacity, over `back`.
fn blend(front: u8, back: u8, alpha: u8) -> u8 {
    ((u32::from(front) * u32::from(alpha) + u32::from(back) * u32::from(255 - alpha)) / 255) as u8
}

/// Converts YCbCr to RGB with the factors of JPEG, which are also the default of TIFF.
fn from_ycbcr(pixel: [u8; 3]) -> [u8; 3] {
    let luma = f32::from(pixel[0]);
    let blue = f32::from(pixel[1]) - 128.0;
    let red = f32::from(pixel[2]) - 128.0;
    [1.402 * red, -0.344_136 * blue - 0.714_136 * red, 1.772 * blue].map(|more| (luma + more + 0.5) as u8)
}
