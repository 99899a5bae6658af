//! Moments as nanoseconds since 1970, as dates in UTC, and as text in RFC 3339.
//!
//! This goes through `DateTime`, since a `jiff::Timestamp` ends on 9999-12-30, and `9999-12-31T23:59:59Z` is a common
//! way to say never.

use jiff::SignedDuration;
use jiff::civil::{DateTime, date};
use jiff::fmt::temporal::Pieces;

const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);
const FRACTION_DIGITS_MAX: usize = 9;

/// Why a text names no moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// It is no date with a time.
    #[error("it is not in RFC 3339")]
    Malformed,
    /// It has neither `Z` nor an offset.
    #[error("it has no zone")]
    NoZone,
}

/// `None` outside the years 0 to 9999, which RFC 3339 can write.
pub fn from_ns(ns: i128) -> Option<DateTime> {
    EPOCH.checked_add(SignedDuration::try_from_nanos_i128(ns)?).ok().filter(|time| time.year() >= 0)
}

/// As `from_ns`, for milliseconds.
pub fn from_ms(ms: i128) -> Option<DateTime> {
    from_ns(ms.checked_mul(1_000_000)?)
}

/// Formats a time in RFC 3339, with as many fractional digits as it needs.
pub fn format(time: DateTime) -> String {
    format!("{time}Z")
}

/// Nanoseconds since 1970. A leap second counts as the second before it.
pub fn parse_ns(text: &str) -> Result<i128, ParseError> {
    // RFC 3339 allows more fractional digits than jiff does.
    let mut text = text.to_owned();
    if let Some(point) = text.find('.') {
        let digits = text[point + 1..].bytes().take_while(u8::is_ascii_digit).count();
        text.drain(point + 1 + digits.min(FRACTION_DIGITS_MAX)..point + 1 + digits);
    }
    let pieces = Pieces::parse(&text).map_err(|_| ParseError::Malformed)?;
    let time = pieces.date().to_datetime(pieces.time().ok_or(ParseError::Malformed)?);
    let offset = pieces.to_numeric_offset().ok_or(ParseError::NoZone)?;
    Ok((time.duration_since(EPOCH) - SignedDuration::from_secs(offset.seconds().into())).as_nanos())
}

#[cfg(test)]
mod tests {
    use super::{ParseError, format, from_ms, from_ns, parse_ns};

    fn shown(text: &str) -> Option<String> {
        from_ns(parse_ns(text).ok()?).map(format)
    }

    #[test]
    fn text_comes_back_unchanged_in_all_years() {
        for text in [
            "0000-01-01T00:00:00Z",
            "1969-12-31T23:59:59.999999999Z",
            "2026-03-01T12:30:00Z",
            "2026-03-01T12:30:00.25Z",
            "2026-03-01T12:30:00.000001Z",
            "9999-12-31T23:59:59.999999999Z",
        ] {
            assert_eq!(shown(text).as_deref(), Some(text));
        }
        assert_eq!(parse_ns("1969-12-31T23:59:59.5Z"), Ok(-500_000_000));
    }

    #[test]
    fn other_forms_of_rfc_3339_are_read() {
        for (text, expected) in [
            ("2026-03-01t12:30:00z", "2026-03-01T12:30:00Z"),
            ("2026-03-01 12:30:00.000-00:00", "2026-03-01T12:30:00Z"),
            ("2026-03-01T00:30:00.123456789987+01:00", "2026-02-28T23:30:00.123456789Z"),
            ("2016-12-31T23:59:60Z", "2016-12-31T23:59:59Z"),
        ] {
            assert_eq!(shown(text).as_deref(), Some(expected), "{text}");
        }
    }

    #[test]
    fn what_is_no_moment_or_out_of_range_is_refused() {
        assert_eq!(parse_ns("2026-03-01T12:30:00"), Err(ParseError::NoZone));
        for text in ["", ".", ".ü", "2026-03-01", "2026-02-30T00:00:00Z", "2026-03-01T12:30:00 01:00"] {
            assert_eq!(parse_ns(text), Err(ParseError::Malformed), "{text}");
        }
        assert_eq!(shown("9999-12-31T23:59:59-01:00"), None);
        assert_eq!(shown("0000-01-01T00:00:00+01:00"), None);
        for far in [i128::MIN, i128::MAX, i128::from(i64::MIN) * 1_000_000, i128::from(u64::MAX) * 1_000_000] {
            assert_eq!((from_ns(far), from_ms(far / 1_000_000), from_ms(far)), (None, None, None));
        }
    }
}
