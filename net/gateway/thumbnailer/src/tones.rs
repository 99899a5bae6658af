//! Chooses the black and white points for samples of more than 8 bits: a contrast stretch that ignores outliers.
//!
//! Such samples are measurements, and their type says little about their range: a sensor of 12 bits fills a sixteenth
//! of its 16, and a thermal camera a narrow band in the middle. The choice depends only on the whole image, so all its
//! sizes look the same.

/// At least this many samples are sorted, if the image has them, and at most seven times as many.
const SORTED: usize = 30_000;
/// One sample in this many, at each end, does not belong to the bulk.
const TAIL: usize = 100;
/// Replaces `TAIL` if the bulk would be only noise: then the subject is small, such as a laser line or a few cells.
const SPARSE_TAIL: usize = 5000;
/// In noise, neighbours differ by a quarter of the bulk's width on average. In a scene, they differ far less.
const NOISE_STEP_MIN: f64 = 0.2;

/// The values that become black and white. All colours share them, which keeps their balance.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ToneRange {
    pub black: f64,
    pub white: f64,
}

impl ToneRange {
    /// From zero to `white`.
    pub fn up_to(white: f64) -> ToneRange {
        ToneRange { black: 0.0, white }
    }

    /// Values outside the range are clipped. NaN is black.
    pub fn tone(self, value: f64) -> u8 {
        ((value - self.black) / (self.white - self.black) * 255.0 + 0.5) as u8
    }
}

/// Collects what is needed to choose a `ToneRange`.
pub struct ToneSurvey {
    least: f64,
    greatest: f64,
    picked: Vec<f64>,
    /// How far each picked sample is from its neighbour.
    steps: Vec<f64>,
    /// Samples between two picked ones.
    gap: usize,
    /// Samples before the next one.
    skip: usize,
}

impl ToneSurvey {
    /// Begins a survey of an image with this many samples.
    pub fn new(samples: usize) -> ToneSurvey {
        // A step that neither 2 nor 3 divides meets every colour, also in a Bayer pattern.
        let gap = samples / SORTED / 7 * 6;
        ToneSurvey { least: f64::MAX, greatest: f64::MIN, picked: Vec::new(), steps: Vec::new(), gap, skip: 0 }
    }

    /// `neighbour` is a sample of the same colour nearby.
    pub fn add(&mut self, value: f64, neighbour: f64) {
        if !value.is_finite() {
            return;
        }
        self.least = self.least.min(value);
        self.greatest = self.greatest.max(value);
        if self.skip == 0 {
            self.picked.push(value);
            self.steps.push(if neighbour.is_finite() { (value - neighbour).abs() } else { 0.0 });
            self.skip = self.gap + 1;
        }
        self.skip -= 1;
    }

    /// Chooses the range. `nominal` is that of the samples' type; an image that uses most of it keeps it, as a
    /// developed photograph should.
    pub fn range(self, nominal: ToneRange) -> ToneRange {
        // "Most" means over half of the type's range, which is 0 to 1 for floats.
        let ToneRange { black, white } = self.without_outliers();
        let is_inside = nominal.black <= black && white <= nominal.white;
        if black >= white && white > 1.0 {
            // Only one value: assume the smallest sensor that gives it.
            let bits = ((white + 1.0).log2() / 2.0).ceil() * 2.0;
            ToneRange::up_to(bits.max(10.0).exp2() - 1.0)
        } else if black >= white || (is_inside && white - black > (nominal.white - nominal.black) / 2.0) {
            nominal
        } else {
            ToneRange { black, white }
        }
    }

    /// The range without outliers. An outlier, such as a hot pixel, is further from the bulk than the bulk is wide.
    fn without_outliers(self) -> ToneRange {
        let ToneSurvey { least, greatest, mut picked, steps, .. } = self;
        // The extremes may stand for "saturated" or "no data", and cover any part of the picture.
        picked.retain(|value| least < *value && *value < greatest);
        picked.sort_unstable_by(f64::total_cmp);
        let bulk = |tail: usize| match picked[picked.len() / tail..picked.len() - picked.len() / tail] {
            [low, .., high] if low < high => Some((low, high)),
            _ => None,
        };
        let is_scene = |&(low, high): &(f64, f64)| {
            steps.iter().map(|step| (step / (high - low)).min(1.0)).sum::<f64>() < NOISE_STEP_MIN * steps.len() as f64
        };
        let Some((low, high)) = bulk(TAIL).filter(is_scene).or_else(|| bulk(SPARSE_TAIL)) else {
            return ToneRange { black: least, white: greatest };
        };
        let near = low - (high - low)..=high + (high - low);
        let kept = picked.iter().copied().chain([least, greatest]).filter(|value| near.contains(value));
        ToneRange { black: kept.clone().fold(low, f64::min), white: kept.fold(high, f64::max) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(scene: std::ops::RangeInclusive<i32>, others: &[f64], black: f64, white: f64) {
        let mut survey = ToneSurvey::new(0);
        let mut previous = 0.0;
        for value in scene.map(f64::from).chain(others.iter().copied()) {
            survey.add(value, previous);
            previous = value;
        }
        assert_eq!(survey.range(ToneRange::up_to(65535.0)), ToneRange { black, white });
    }

    #[test]
    fn range_follows_the_scene_and_not_its_defects() {
        check(0..=4095, &[65535.0, 40000.0, 20000.0], 0.0, 4095.0);
        check(29300..=30800, &[0.0; 5000], 29300.0, 30800.0);
        check(-20..=300, &[f64::NAN, f64::INFINITY, -9999.0, f64::MAX], -20.0, 300.0);
    }

    #[test]
    fn small_subject_on_a_noisy_background_is_not_clipped() {
        let noise: Vec<f64> = (0..20_000).map(|at| f64::from(100 + at * 7 % 17)).chain([65535.0]).collect();
        check(3000..=3050, &noise, 100.0, 3050.0);
    }

    #[test]
    fn masks_keep_their_classes_and_photographs_their_tones() {
        for last in 1..6 {
            check(0..=last, &[0.0; 5000], 0.0, last.into());
        }
        check(9000..=50000, &[], 0.0, 65535.0);
        check(0..=0, &[], 0.0, 65535.0);
        check(2000..=2000, &[], 0.0, 4095.0);
    }
}
