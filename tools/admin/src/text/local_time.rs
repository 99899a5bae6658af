//! Parses and formats times in the user's time zone. Ambiguous input is refused.

use std::ffi::OsString;

use jiff::civil::{Date, Time};
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use jiff::{Timestamp, ZonedDateTime};
use proto::units::{SECONDS, duration};

use super::utc_time;

const FORMS: &str = "a time looks like 2026-12-26, '2026-12-26 08:00', 2026-12-26T08:00:00+01:00, 08:00, yesterday, \
                     'monday 14:30' or '2h ago'";
// A day may also be written as `26.12.2026`, `26 Dec 2026` or `today`, and a time of day as `2:30pm`. A time without a
// day means today.
const DATES: [&str; 12] = [
    "%Y-%m-%d", "%Y/%m/%d", "%d.%m.%Y", "%m.%d.%Y", "%d/%m/%Y", "%m/%d/%Y", "%d-%m-%Y", "%m-%d-%Y", "%d %b %Y",
    "%d %B %Y", "%b %d %Y", "%B %d %Y",
];
const CLOCKS: [&str; 4] = ["%H:%M", "%H:%M:%S%.f", "%I:%M%p", "%I%p"];

/// Why a time cannot be read, or could mean two instants.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimeError {
    #[error("{FORMS}")]
    Malformed,
    #[error("a plain number is ambiguous; {FORMS}")]
    PlainNumber,
    #[error("TZ={} is no known time zone: correct it, as in TZ=Europe/Berlin, or update tzdata", .0.display())]
    UnknownZone(OsString),
    #[error("this date is ambiguous: write {0} or {1}")]
    AmbiguousDate(Date, Date),
    #[error("the clocks show this time twice on that day: write {date}T{clock}{before} or {date}T{clock}{after}")]
    Repeated { date: Date, clock: Time, before: Offset, after: Offset },
    #[error("the clocks skip this time on that day: write {date}T{clock}{before} or {date}T{clock}{after}")]
    Skipped { date: Date, clock: Time, before: Offset, after: Offset },
    #[error("M could mean minutes or months: write 30min, 180d or a date")]
    MinutesOrMonths,
    #[error("this could be a date with an hour, or seconds since 1970: write it as '2026-12-26 08:00'")]
    DateOrSeconds,
}

/// The present in this machine's zone. A machine without one has UTC, but a mistyped `TZ` is an error.
pub fn now() -> Result<ZonedDateTime, TimeError> {
    let zone = match (TimeZone::try_system(), std::env::var_os("TZ")) {
        (Ok(zone), _) => zone,
        (Err(_), None) => TimeZone::UTC,
        (Err(_), Some(name)) => return Err(TimeError::UnknownZone(name)),
    };
    Ok(Timestamp::now().to_zoned_datetime(zone))
}

/// Parses a time into milliseconds since 1970. A day without a time means its start.
// A plain number is seconds since 1970 if it has 10 digits, and milliseconds if it has 13. A relative time may leave
// out "ago", as in `90m`, and `now` is the present.
pub fn parse(text: &str, now: &ZonedDateTime) -> Result<i64, TimeError> {
    let text = text.trim().to_ascii_lowercase();
    let now_ms = now.timestamp().as_millisecond();
    if text == "now" {
        return Ok(now_ms);
    }
    let span = text.strip_suffix(" ago").or(text.strip_prefix('-')).unwrap_or(&text);
    if span.parse::<f64>().is_ok() {
        // Other lengths are more likely dates without their dashes.
        let since_1970 = utc_time::parse(&text).ok().filter(|_| matches!(text.len(), 10 | 13));
        return since_1970.map(|ms| ms as i64).ok_or(TimeError::PlainNumber);
    }
    if let Ok(span) = duration(span, SECONDS) {
        return Ok(now_ms - span.as_millis() as i64);
    }
    let (text, zone) = split_zone(&text).unwrap_or((&text, now.time_zone().clone()));
    let text = text.replace(',', " ").replace(" am", "am").replace(" pm", "pm");
    let (day, clock) = text.trim().rsplit_once([' ', 't']).unwrap_or(("today", text.trim()));
    let today = zone.to_datetime(now.timestamp()).date();
    let moment = match CLOCKS.iter().find_map(|form| Time::strptime(form, clock).ok()) {
        Some(clock) => at(&zone, date_of(day.trim(), today)?, clock)?,
        None => zone
            .to_timestamp(date_of(text.trim(), today)?.to_datetime(Time::midnight()))
            .map_err(|_| TimeError::Malformed)?,
    };
    Ok(moment.as_millisecond())
}

/// Why `parse` may read this text as a much later time than was meant.
pub fn ambiguity(text: &str) -> Option<TimeError> {
    if units_of(text).any(|unit| unit == "M") && !units_of(text).any(|unit| unit.eq_ignore_ascii_case("h")) {
        return Some(TimeError::MinutesOrMonths);
    }
    let text = text.trim();
    let is_number = text.len() == 10 && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_date = is_number && text.starts_with("20") && Date::strptime("%Y%m%d", &text[..8]).is_ok();
    is_date.then_some(TimeError::DateOrSeconds)
}

/// The units of a relative time, as they were typed.
pub fn units_of(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphabetic()).filter(|word| !word.is_empty() && *word != "ago")
}

/// Whether the text's meaning depends on the present time.
pub fn is_relative(text: &str) -> bool {
    let [then, now] =
        [Timestamp::UNIX_EPOCH, Timestamp::now()].map(|moment| parse(text, &moment.to_zoned_datetime(TimeZone::UTC)));
    then != now
}

/// Formats a time in this machine's zone, to the second. `parse` reads it back.
pub fn format(ms: impl TryInto<i64>) -> String {
    let moment = ms.try_into().ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()).unwrap_or(Timestamp::MAX);
    moment.to_zoned_datetime(TimeZone::system()).strftime("%Y-%m-%d %H:%M:%S %:z").to_string()
}

/// Splits a time zone off the end. Abbreviations do not count as zones: IST is in India, Ireland and Israel.
fn split_zone(text: &str) -> Option<(&str, TimeZone)> {
    if let Some((rest, name)) = text.rsplit_once(' ').filter(|(_, name)| name.contains('/')) {
        return Some((rest, TimeZone::get(name).ok()?));
    }
    if let Some(rest) = ["z", "utc", "gmt"].iter().find_map(|name| text.strip_suffix(name)) {
        return Some((rest, TimeZone::UTC));
    }
    let (rest, offset) = text.split_at(text.rfind(['+', '-'])?);
    let read = |form| jiff::fmt::strtime::parse(form, offset).ok()?.offset();
    let offset: Offset = ["%:z", "%z", "%:::z"].into_iter().find_map(read).filter(|_| rest.contains(':'))?;
    Some((rest, TimeZone::fixed(offset)))
}

fn date_of(text: &str, today: Date) -> Result<Date, TimeError> {
    // A weekday means the latest such day, which may be today.
    let mut week = std::iter::successors(Some(today), |day| day.yesterday().ok()).take(7);
    let has_name =
        |day: &Date| ["%A", "%a"].iter().any(|form| day.strftime(form).to_string().eq_ignore_ascii_case(text));
    let named = match text {
        "today" => Some(today),
        "yesterday" => today.yesterday().ok(),
        _ => week.find(has_name),
    };
    let written = DATES.iter().filter_map(|form| Date::strptime(form, text).ok()).filter(|date| date.year() >= 1000);
    let mut dates = named.into_iter().chain(written);
    let date = dates.next().ok_or(TimeError::Malformed)?;
    match dates.find(|other| *other != date) {
        Some(other) => Err(TimeError::AmbiguousDate(date, other)),
        None => Ok(date),
    }
}

fn at(zone: &TimeZone, date: Date, clock: Time) -> Result<Timestamp, TimeError> {
    let moment = zone.to_ambiguous_timestamp(date.to_datetime(clock));
    match moment.offset() {
        AmbiguousOffset::Unambiguous { .. } => moment.unambiguous().map_err(|_| TimeError::Malformed),
        AmbiguousOffset::Fold { before, after } => Err(TimeError::Repeated { date, clock, before, after }),
        AmbiguousOffset::Gap { before, after } => Err(TimeError::Skipped { date, clock, before, after }),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// On a Monday in Berlin, half an hour after midnight.
    fn read(text: &str) -> Result<String, String> {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let now = "2026-12-27T23:30:00Z".parse::<Timestamp>().unwrap().to_zoned_datetime(zone);
        parse(text, &now).map(|ms| utc_time::format(ms as u64)[5..16].to_owned()).map_err(|error| error.to_string())
    }

    #[test]
    fn times_are_read_as_people_type_them() {
        for (expected, texts) in [
            ("12-27T23:30", "now|0:30|today 12:30 am|23:30 UTC|1798414200|1798414200000"),
            ("12-27T21:30", "2h|-2h|2 hours ago|120m|Yesterday 22:30|sun 10:30pm"),
            ("12-27T23:00", "today|monday|2026-12-28"),
            ("12-25T23:00", "saturday|sat|26.12.2026|12/26/2026|26/12/2026|2026/12/26|26 Dec 2026|December 26, 2026"),
            (
                "12-26T07:00",
                "2026-12-26 08:00|2026-12-26 8am|2026-12-26T07:00:00.250Z|2026-12-26 01:30:00 -05:30|2026-12-26T09:00+0200",
            ),
            ("07-01T06:00", "2026-07-01 08:00"),
            ("10-25T00:30", "2026-10-25T02:30:00+02"),
        ] {
            for text in texts.split('|') {
                assert_eq!(read(text).as_deref(), Ok(expected), "{text}");
            }
        }
        assert_eq!(read(&format(1_798_414_200_000_i64)).unwrap(), "12-27T23:30");
    }

    #[test]
    fn time_with_two_meanings_or_none_is_refused() {
        for (part, texts) in [
            ("write 2026-02-01 or 2026-01-02", "01/02/2026|1-2-2026 08:00|01.02.2026"),
            ("twice on that day: write 2026-10-25T02:30:00+02 or", "2026-10-25 02:30"),
            ("skip", "2026-03-29 02:30"),
            ("plain number", "8|20261226|202612260800|26.12|inf|5 ago"),
            (
                "looks like",
                "|26-12-26|12/26|2026-02-30|25:00|08:00 IST|08:00 Mars/Olympus|9999-12-31 23:59|999999y|März",
            ),
        ] {
            for text in texts.split('|') {
                assert!(read(text).is_err_and(|error| error.contains(part)), "{text}: {:?}", read(text))
            }
        }
    }
}
