//! Sizes and durations as users type them, in flags and in the configuration.
//!
//! A number without a unit counts in the unit of its setting. With a unit it may have a fraction: `1.5G`, `0.5h`. Case
//! does not matter.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use serde::de::{self, Deserializer, Unexpected, Visitor};

/// The unit of a setting that counts milliseconds.
pub const MILLISECONDS: Duration = Duration::from_millis(1);
/// The unit of a setting that counts seconds.
pub const SECONDS: Duration = Duration::from_secs(1);
/// The unit of a setting that counts days.
pub const DAYS: Duration = Duration::from_secs(86_400);

/// Bytes: `4096`, `512K`, `64 MiB`, `1.5GB`. All units are powers of 1024.
pub fn size<T: TryFrom<u128>>(text: &str) -> Result<T, String> {
    let bytes = split(text.trim()).filter(|(.., rest)| rest.is_empty()).and_then(|(number, unit, _)| {
        let shift = match unit.to_ascii_lowercase().as_str() {
            // Elsewhere 1.000 is a thousand.
            "" | "b" | "byte" | "bytes" if !number.contains('.') => 0,
            "k" | "kb" | "ki" | "kib" => 10,
            "m" | "mb" | "mi" | "mib" => 20,
            "g" | "gb" | "gi" | "gib" => 30,
            "t" | "tb" | "ti" | "tib" => 40,
            _ => return None,
        };
        scale_decimal(number, 1 << shift)
    });
    let bytes = bytes.ok_or_else(|| format!("{text:?} is not a size: use 1048576, 512K, 64M or 1.5G"))?;
    T::try_from(bytes).map_err(|_| format!("{text} is too large"))
}

/// A duration: `500ms`, `90s`, `15m`, `1h30m`, `7d`, `2w`, `1y` (365 days), or a number of `plain`.
pub fn duration(text: &str, plain: Duration) -> Result<Duration, String> {
    let wrong = || format!("{text:?} is not a duration: use 30s, 15m, 1h30m or 7d");
    let too_long = || format!("{text} is too long");
    if let Ok(number) = text.trim().parse::<f64>() {
        let seconds = Some(number * plain.as_secs_f64()).filter(|seconds| *seconds >= 0.0).ok_or_else(wrong)?;
        return Ok(Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX));
    }
    let mut rest = text.trim();
    let mut nanos = 0_u128;
    loop {
        let (number, unit, more) = split(rest).ok_or_else(wrong)?;
        let unit = match unit.to_ascii_lowercase().as_str() {
            "ms" => MILLISECONDS,
            "s" | "sec" | "secs" | "second" | "seconds" => SECONDS,
            "m" | "min" | "mins" | "minute" | "minutes" => 60 * SECONDS,
            "h" | "hr" | "hrs" | "hour" | "hours" => 3600 * SECONDS,
            "d" | "day" | "days" => DAYS,
            "w" | "week" | "weeks" => 7 * DAYS,
            "y" | "year" | "years" => 365 * DAYS,
            _ => return Err(wrong()),
        };
        nanos = nanos.saturating_add(scale_decimal(number, unit.as_nanos()).ok_or_else(wrong)?);
        if more.is_empty() {
            return u64::try_from(nanos).map(Duration::from_nanos).map_err(|_| too_long());
        }
        rest = more;
    }
}

/// A duration in seconds, with their fraction.
pub fn seconds(text: &str) -> Result<f64, String> {
    duration(text, SECONDS).map(|duration| duration.as_secs_f64())
}

/// A parser for a setting that holds a whole number of `unit`.
pub fn whole<T: TryFrom<u64>>(
    unit: Duration,
    range: RangeInclusive<u64>,
) -> impl Fn(&str) -> Result<T, String> + Clone + Send + Sync + 'static {
    let name = match unit {
        MILLISECONDS => "milliseconds",
        SECONDS => "seconds",
        DAYS => "days",
        _ => unreachable!("{unit:?} is the unit of no setting"),
    };
    move |text| {
        let count = match text.parse::<u64>() {
            Ok(count) => u128::from(count),
            Err(_) => match duration(text, unit)?.as_nanos() {
                nanos if nanos.is_multiple_of(unit.as_nanos()) => nanos / unit.as_nanos(),
                _ => return Err(format!("{text} is not a whole number of {name}")),
            },
        };
        let count = u64::try_from(count).ok().filter(|count| range.contains(count));
        let outside = || format!("must be {} to {} {name}", range.start(), range.end());
        count.and_then(|count| T::try_from(count).ok()).ok_or_else(outside)
    }
}

/// A size in a file: a number, or text with a unit.
pub fn size_key<'de, D: Deserializer<'de>, T: TryFrom<u128>>(key: D) -> Result<T, D::Error> {
    size(&key.deserialize_any(TextVisitor("a size, such as 1048576 or \"64M\""))?).map_err(de::Error::custom)
}

/// Whole seconds in a file: a number, or text with a unit.
pub fn seconds_key<'de, D: Deserializer<'de>>(key: D) -> Result<u64, D::Error> {
    let text = key.deserialize_any(TextVisitor("a duration, such as 3600 or \"1h\""))?;
    whole(SECONDS, 0..=u64::MAX)(&text).map_err(de::Error::custom)
}

/// Takes a value as it would be typed after a flag. It holds what is expected.
struct TextVisitor(&'static str);

impl Visitor<'_> for TextVisitor {
    type Value = String;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<String, E> {
        if number < 0 { Err(E::invalid_value(Unexpected::Signed(number), &self)) } else { Ok(number.to_string()) }
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<String, E> {
        Ok(number.to_string())
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<String, E> {
        Ok(text.to_owned())
    }
}

/// The first number of `text`, its unit, and the rest.
fn split(text: &str) -> Option<(&str, &str, &str)> {
    let text = text.strip_prefix('+').unwrap_or(text);
    let (number, rest) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()));
    let rest = rest.trim_start();
    let (unit, rest) = rest.split_at(rest.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(rest.len()));
    if number.is_empty() {
        return None;
    }
    Some((number, unit, rest.trim_start()))
}

/// A decimal number of `unit`, rounded up. No floats: they lose the last digits of a large size.
fn scale_decimal(number: &str, unit: u128) -> Option<u128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    let scale = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    Some(digits.checked_mul(unit).map_or(u128::MAX, |product| product.div_ceil(scale)))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proto::units::{DAYS, MILLISECONDS, SECONDS, seconds, size, whole};

    #[test]
    fn sizes_are_read_or_refused() {
        let read = ["4096", "+7", "5B", "2KiB", "64M", "64 mb", " 1.5G ", ".5k", "1T", "18446744073709551615"];
        let bytes = [4096, 7, 5, 2048, 64 << 20, 64 << 20, 3 << 29, 512, 1 << 40, u64::MAX];
        assert_eq!(read.map(|text| size::<u64>(text).unwrap()), bytes);
        for text in ["", "many", "M", "-1", "1.000", "1,5G", "1.2.3M", ".M", "1G 1M", "1 000", "5s", "1e6", "５M"] {
            assert!(size::<u64>(text).unwrap_err().contains("use 1048576"), "{text}");
        }
        assert_eq!(size::<u64>("99999999999G").unwrap_err(), "99999999999G is too large");
        assert_eq!(size::<u32>("4G").unwrap_err(), "4G is too large");
    }

    #[test]
    fn durations_are_read_or_refused() {
        let read = ["0", "0.25", "1e3", "250ms", "90s", "5m", "5 MIN", "1h30m", "1h 30m", "1.5h", "2 days", "1w"];
        let expected = [0.0, 0.25, 1000.0, 0.25, 90.0, 300.0, 300.0, 5400.0, 5400.0, 5400.0, 172_800.0, 604_800.0];
        assert_eq!(read.map(|text| seconds(text).unwrap()), expected);
        for text in ["", "soon", "h", "-1", "-1s", "NaN", "1h30", "1,5h", "1:30", "1mo", "64K"] {
            assert!(seconds(text).unwrap_err().contains("use 30s"), "{text}");
        }
        assert_eq!(seconds("99999999999y").unwrap_err(), "99999999999y is too long");
    }

    #[test]
    fn plain_number_counts_in_the_unit_of_its_setting() {
        let days = whole::<u32>(DAYS, 1..=3650);
        assert_eq!(["90", "90d", "48h", "2w", "2y"].map(|text| days(text).unwrap()), [90, 90, 2, 14, 730]);
        assert_eq!(days("36h").unwrap_err(), "36h is not a whole number of days");
        assert_eq!(days("0").unwrap_err(), "must be 1 to 3650 days");
        assert_eq!(days("11y").unwrap_err(), "must be 1 to 3650 days");
        assert_eq!(["40", "0.1s"].map(whole::<u64>(MILLISECONDS, 0..=1000)), [Ok(40), Ok(100)]);
        assert_eq!(whole(SECONDS, 0..=u64::MAX)("18446744073709551615"), Ok(u64::MAX));
    }
}
