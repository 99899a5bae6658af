//! Parses and formats UTC times. Records hold them as milliseconds since the Unix epoch.

use heliograph::files::utc::{self, ParseError};

const MS_PER_SECOND: u64 = 1000;
/// A plain number from here on is milliseconds (from 1973), a smaller one is seconds (up to the year 5138).
const MS_MIN: u64 = 100_000_000_000;
/// A plain number below this is refused, because it could be either.
const SECONDS_MIN: u64 = 100_000_000;
/// The end of the year 9999, the last that RFC 3339 can write.
const MS_END: u64 = 253_402_300_800_000;

const EXAMPLES: &str = "a time looks like 2026-11-22T18:00:00Z, 2026-11-22T19:00:00.250+01:00, 1795370400 (seconds \
    since 1970) or 1795370400250 (milliseconds)";

/// Why a text is not a time. The variants keep that text.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum UtcTimeError {
    #[error("{EXAMPLES}")]
    Malformed,
    #[error("{0} may be seconds or milliseconds; {EXAMPLES}")]
    AmbiguousUnit(String),
    #[error("{0} does not say in which zone: add Z (UTC) or an offset; {EXAMPLES}")]
    NoZone(String),
    #[error("{0} is before 1970; {EXAMPLES}")]
    TooEarly(String),
    #[error("{0} is beyond the year 9999; {EXAMPLES}")]
    TooLate(String),
}

/// Reads RFC 3339 (2026-11-22T18:00:00Z) or a number of seconds or milliseconds since the epoch.
pub fn parse(text: &str) -> Result<u64, UtcTimeError> {
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return match text.parse::<u64>().map_err(|_| UtcTimeError::Malformed)? {
            0..SECONDS_MIN => Err(UtcTimeError::AmbiguousUnit(text.to_owned())),
            seconds @ SECONDS_MIN..MS_MIN => Ok(seconds * MS_PER_SECOND),
            ms @ MS_MIN..MS_END => Ok(ms),
            _ => Err(UtcTimeError::TooLate(text.to_owned())),
        };
    }
    let ns = utc::parse_ns(text).map_err(|error| match error {
        ParseError::Malformed => UtcTimeError::Malformed,
        ParseError::NoZone => UtcTimeError::NoZone(text.to_owned()),
    })?;
    u64::try_from(ns.div_euclid(1_000_000)).map_err(|_| UtcTimeError::TooEarly(text.to_owned()))
}

/// Formats as RFC 3339 with milliseconds, always of the same width. After the year 9999 it is a plain number.
pub fn format(ms: u64) -> String {
    utc::from_ms(ms.into()).map_or_else(|| format!("{ms} ms"), |moment| format!("{moment:.3}Z"))
}

/// The present time. In a node's process it is that of the cluster's majority.
pub fn now_ms() -> u64 {
    proto::time::millis(heliograph::clock::since_epoch())
}

/// A duration in the largest unit of which it has at least two.
pub fn age(ms: u64) -> String {
    let units = [(86_400_000, "days"), (3_600_000, "hours"), (60_000, "min")];
    let unit = units.into_iter().find(|(unit_ms, _)| ms >= 2 * unit_ms);
    unit.map_or_else(|| format!("{} s", ms / 1000), |(unit_ms, name)| format!("{} {name}", ms / unit_ms))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::{age, format, parse};

    #[test]
    fn a_moment_is_read_in_every_form_and_shown_in_one() {
        let shown = "2026-11-22T18:00:00.250Z";
        for text in [
            shown,
            "2026-11-22 18:00:00.25Z",
            "2026-11-22T19:00:00.250+01:00",
            "2026-11-22T08:30:00.250-09:30",
            "1795370400250",
        ] {
            assert_eq!(parse(text).map(format), Ok(shown.to_owned()), "{text}");
        }
        assert_eq!(parse("1795370400"), Ok(1_795_370_400_000));
        assert_eq!(parse("2026-11-22T18:00:00Z"), Ok(1_795_370_400_000));
        assert_eq!(parse("1970-01-01T00:00:00Z"), Ok(0));
        assert_eq!(parse("2024-02-29T23:59:59Z").map(format).unwrap(), "2024-02-29T23:59:59.000Z");
        assert_eq!(parse("9999-12-31T23:59:59.999Z"), Ok(super::MS_END - 1));
        assert_eq!(parse("2026-11-22T18:00Z"), Ok(1_795_370_400_000));
        assert_eq!(format(super::MS_END - 1), "9999-12-31T23:59:59.999Z");
        assert_eq!(format(super::MS_END), "253402300800000 ms");
        assert_eq!(format(u64::MAX), "18446744073709551615 ms");
    }

    #[test]
    fn ambiguous_and_invalid_times_are_refused_with_examples() {
        for (text, part) in [
            ("5", "seconds or milliseconds"),
            ("2026-11-22T18:00:00", "which zone"),
            ("2026-11-22", "looks like"),
            ("18:00:00", "looks like"),
            ("2026-02-30T00:00:00Z", "looks like"),
            ("1969-12-31T23:59:59Z", "before 1970"),
            ("999999999999999", "year 9999"),
            ("99999999999999999999999", "looks like"),
            ("yesterday", "looks like"),
            ("-5", "looks like"),
            ("", "looks like"),
        ] {
            let error = parse(text).unwrap_err().to_string();
            assert!(error.contains(part) && error.contains("2026-11-22T18:00:00Z"), "{text:?}: {error}");
        }
    }

    #[test]
    fn age_has_one_unit() {
        let found = [0, 119_000, 120_000, 7_199_000, 7_200_000, 172_800_000].map(age);
        assert_eq!(found, ["0 s", "119 s", "2 min", "119 min", "2 hours", "2 days"]);
    }
}
