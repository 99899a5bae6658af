//! Parsers for the values of flags. A value that a command would not use as given is refused, never adjusted.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::{Duration, SystemTime};

use clap::ArgMatches;
use clap::parser::ValueSource;

use crate::failure::BenchError;

/// The largest image that a cluster accepts by default.
pub const IMAGE_BYTES_MAX: usize = 64 << 20;
/// The most images that one sender of the Rust client has under way.
pub const IN_FLIGHT_MAX: u64 = 4096;
/// The most memory for the different images of a load, which also bounds a single one.
const CONTENTS_BYTES_MAX: usize = 1 << 30;
/// The most sizes that stand for a range.
const SIZES_MAX: usize = 64;
const START_AHEAD_MAX: Duration = Duration::from_secs(86_400);

/// One size, or a range of them. `1 <= min <= max`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SizeRange {
    pub min: usize,
    pub max: usize,
}

impl SizeRange {
    /// Parses `256K` or `4K..1M`.
    pub fn parse(text: &str) -> Result<SizeRange, String> {
        // The third dot would be read as a decimal point.
        if text.contains("...") {
            return Err("a range has two dots, as in 4K..1M".to_owned());
        }
        let (min, max) = text.split_once("..").unwrap_or((text, text));
        let range = SizeRange { min: proto::units::size(min)?, max: proto::units::size(max)? };
        if range.min == 0 || range.max > CONTENTS_BYTES_MAX {
            return Err("must be between 1 and 1G".to_owned());
        }
        if range.min > range.max {
            return Err(format!("the smaller size comes first: {max}..{min}"));
        }
        Ok(range)
    }

    /// Sizes to use in rotation. They include both ends, and are evenly spaced on a logarithmic scale. Their order is
    /// bit-reversed, so that every stretch of a run has small and large ones.
    pub fn sizes(self) -> Vec<usize> {
        let wanted = if self.min == self.max { 16 } else { SIZES_MAX };
        let bits = (CONTENTS_BYTES_MAX / self.max).clamp(2, wanted).ilog2();
        let last = (1usize << bits) - 1;
        let size = |number: usize| {
            let step = number.reverse_bits() >> (usize::BITS - bits);
            let factor = (self.max as f64 / self.min as f64).powf(step as f64 / last as f64);
            (self.min as f64 * factor).round() as usize
        };
        (0..=last).map(size).collect()
    }
}

impl fmt::Display for SizeRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.min == self.max { write!(f, "{}", self.min) } else { write!(f, "{} to {}", self.min, self.max) }
    }
}

/// Parses the size of an image for nodes that this program starts.
pub fn image_size(text: &str) -> Result<usize, String> {
    let bytes = proto::units::size(text)?;
    if (1..=IMAGE_BYTES_MAX).contains(&bytes) { Ok(bytes) } else { Err("must be between 1 and 64M".to_owned()) }
}

/// A parser for a count from 1 to `max`.
pub fn count<T: TryFrom<u64>>(max: u64) -> impl Fn(&str) -> Result<T, String> + Clone + Send + Sync + 'static {
    move |text| {
        let count = text.parse().ok().filter(|count| (1..=max).contains(count));
        count.and_then(|count| T::try_from(count).ok()).ok_or_else(|| format!("must be a number from 1 to {max}"))
    }
}

/// A parser for a duration in seconds.
pub fn seconds(range: RangeInclusive<f64>) -> impl Fn(&str) -> Result<f64, String> + Clone + Send + Sync + 'static {
    move |text| {
        let seconds = proto::units::seconds(text)?;
        if range.contains(&seconds) {
            Ok(seconds)
        } else {
            Err(format!("must be between {} and {} seconds", range.start(), range.end()))
        }
    }
}

/// Parses a latency. It needs a unit, since a reader would take a bare number for milliseconds.
pub fn latency(text: &str) -> Result<Duration, String> {
    if text.trim().parse::<f64>().is_ok() {
        return Err(format!("needs a unit, as in {text}ms"));
    }
    seconds(0.000_001..=60.0)(text).map(Duration::from_secs_f64)
}

/// Parses a moment of the next 24 hours: RFC 3339, or seconds since 1970.
pub fn start_time(text: &str) -> Result<SystemTime, String> {
    let moment = text.parse().map_or_else(|_| text.parse(), jiff::Timestamp::from_second);
    let moment = moment.map_err(|_| "use a time with its zone, such as 2027-03-01T14:30:00Z, or seconds since 1970")?;
    let moment = SystemTime::UNIX_EPOCH + Duration::try_from(moment.as_duration()).unwrap_or_default();
    match moment.duration_since(SystemTime::now()) {
        Ok(ahead) if ahead <= START_AHEAD_MAX => Ok(moment),
        _ => Err(format!("must lie in the next 24 hours; this machine's time is {:.0}", jiff::Timestamp::now())),
    }
}

/// The flags that the user typed, as opposed to those that have their default.
///
/// clap's `requires` cannot refuse a flag outside its mode: it is waived when the mode conflicts with another flag.
pub struct TypedFlags<'a>(pub &'a ArgMatches);

impl TypedFlags<'_> {
    /// Unless `are_used`, fails if one of these flags was typed. `when` ends the sentence "It has no effect".
    pub fn only_if(&self, are_used: bool, ids: &[&str], when: &str) -> Result<(), BenchError> {
        match ids.iter().find(|id| self.0.value_source(id) == Some(ValueSource::CommandLine)) {
            Some(id) if !are_used => {
                Err(format!("--{} has no effect {when}: leave it out", id.replace('_', "-")).into())
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_has_both_ends_and_mixes_small_and_large_sizes() {
        let sizes = SizeRange::parse("1K..1M").unwrap().sizes();
        assert_eq!((sizes.len(), sizes[0], sizes[63]), (64, 1 << 10, 1 << 20));
        assert!(sizes.chunks(2).all(|pair| pair[0] < 32 << 10 && pair[1] > 32 << 10), "{sizes:?}");
        assert_eq!(SizeRange::parse("1.5K").unwrap().sizes(), [1536; 16]);
        assert_eq!(SizeRange::parse("1..1G").unwrap().sizes(), [1, 1 << 30]);
    }
}
