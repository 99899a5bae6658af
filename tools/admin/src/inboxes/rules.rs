//! The rules of an inbox, as commands take and show them.

use clap::{Args, ValueEnum};
use heliograph::{PostponedLimits, Rules};
use proto::rules::{ATTEMPTS_MAX, KEEP_MS_MAX, LEASE_MS_MIN, WORK_MS_MAX};
use proto::units::{SECONDS, duration, size};
use serde_json::{Value, json};

use crate::text::numbers::counted;

#[derive(Args, Debug)]
#[command(next_help_heading = "Limits (0 removes one)")]
pub struct RuleArguments {
    /// The inbox is full when this many images wait.
    #[arg(long, value_name = "COUNT")]
    max_images: Option<u64>,
    /// The inbox is full when this many bytes wait.
    #[arg(long, value_name = "SIZE", value_parser = size::<u64>)]
    max_bytes: Option<u64>,
    /// What a full inbox does with a new image: `refuse` it, or `drop-oldest` to make room [default: refuse]
    #[arg(long, value_name = "WHAT", hide_possible_values = true)]
    when_full: Option<WhenFull>,
    /// Delete images this long after they were accepted, received or not: 30min, 12h, 7d.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    ttl: Option<u64>,
    /// An image counts as failed after this many attempts [default: 5]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(..=i64::from(ATTEMPTS_MAX)))]
    #[arg(help_heading = "Pools (0 restores the default)")]
    attempts: Option<u32>,
    /// The wait after the first failed attempt. Each further wait is four times as long [default: 1s]
    #[arg(long, value_name = "DURATION", value_parser = milliseconds(1, WORK_MS_MAX))]
    #[arg(help_heading = "Pools (0 restores the default)")]
    retry_after: Option<u64>,
    /// How long a worker that has fallen silent keeps its image [default: 15s]
    #[arg(long, value_name = "DURATION", value_parser = milliseconds(LEASE_MS_MIN, WORK_MS_MAX))]
    #[arg(help_heading = "Pools (0 restores the default)")]
    lease: Option<u64>,
    /// How long one attempt may take [default: 1h]
    #[arg(long, value_name = "DURATION", value_parser = milliseconds(LEASE_MS_MIN, WORK_MS_MAX))]
    #[arg(help_heading = "Pools (0 restores the default)")]
    attempt_time: Option<u64>,
    /// What an ordered pool does when an image has failed for good: `set-aside` the image and go on with its key, or
    /// `stop-key` until the image is retried or dropped [default: set-aside]
    #[arg(long, value_name = "WHAT", hide_possible_values = true)]
    #[arg(help_heading = "Pools (0 restores the default)")]
    when_failed: Option<WhenFailed>,
}

#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
enum WhenFailed {
    /// The later images of its key go on.
    #[value(alias = "0")]
    SetAside,
    /// They wait for it.
    StopKey,
}

#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
enum WhenFull {
    /// The sender hears that it is full.
    Refuse,
    /// It is accepted, and the oldest images are deleted.
    DropOldest,
}

impl RuleArguments {
    /// The change of rules that these flags ask for.
    pub fn change(&self) -> Rules {
        Rules {
            max_images: self.max_images,
            max_bytes: self.max_bytes,
            keep_ms: self.ttl,
            drops_oldest: self.when_full.map(|what| what == WhenFull::DropOldest),
            lease_ms: self.lease,
            attempt_ms: self.attempt_time,
            attempts: self.attempts,
            delay_ms: self.retry_after,
            stops_key: self.when_failed.map(|what| what == WhenFailed::StopKey),
        }
    }
}

/// A parser for a duration within these bounds, or 0.
pub fn milliseconds(min: u64, max: u64) -> impl Fn(&str) -> Result<u64, String> + Clone {
    move |text| {
        let time = duration(text, SECONDS)?;
        let ms = u64::try_from(time.as_millis()).ok().filter(|ms| time.is_zero() || (min..=max).contains(ms));
        ms.ok_or_else(|| format!("must be {} to {}, or 0", format_duration(min), format_duration(max)))
    }
}

/// Parses how long images stay, in milliseconds. `off` is 0.
pub fn parse_duration(text: &str) -> Result<u64, String> {
    // Read as seconds or minutes, these would delete what was meant to stay for days or months.
    if text.trim_end().ends_with('M') || text.trim().parse::<f64>().is_ok_and(|number| number > 0.0) {
        return Err("its unit is unclear: write 30min, 12h, 7d or 365d".to_owned());
    }
    if text.eq_ignore_ascii_case("off") { Ok(0) } else { milliseconds(1000, KEEP_MS_MAX)(text) }
}

/// Formats a duration in the largest unit that is exact.
pub fn format_duration(ms: u64) -> String {
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1000, "s")];
    let (unit_ms, name) =
        units.into_iter().find(|(unit_ms, _)| ms > 0 && ms.is_multiple_of(*unit_ms)).unwrap_or((1, "ms"));
    format!("{}{name}", ms / unit_ms)
}

/// As `format_duration`, with the unit spelled out: `6m` may have been meant as months.
pub fn duration_in_words(ms: u64) -> String {
    let units = [(86_400_000, "day"), (3_600_000, "hour"), (60_000, "minute"), (1000, "second")];
    let (unit_ms, name) =
        units.into_iter().find(|(unit_ms, _)| ms.is_multiple_of(*unit_ms)).unwrap_or((1, "millisecond"));
    counted(ms / unit_ms, name)
}

/// What the limits that `change` names mean, once the inbox has the rules `after`.
pub fn describe_limits(change: Rules, after: Rules) -> Vec<String> {
    let age = change.keep_ms.and(after.keep_ms);
    let age = age.map(|ms| format!("images are deleted when they have waited for {}", duration_in_words(ms)));
    let names_size = change.is_dropping() || change.max_images.max(change.max_bytes) > Some(0);
    let then = if after.is_dropping() { "the oldest images are deleted" } else { "new images are refused" };
    let size = names_size.then(|| format!("beyond {}, {then}", size_in_words(after)));
    age.into_iter().chain(size).collect()
}

/// Says in words when an inbox with these rules is full.
pub fn size_in_words(rules: Rules) -> String {
    match (rules.max_images, rules.max_bytes) {
        (Some(images), Some(bytes)) => format!("{} or {}", counted(images, "image"), counted(bytes, "byte")),
        (Some(images), None) => counted(images, "image"),
        (None, Some(bytes)) => counted(bytes, "byte"),
        (None, None) => "the cluster's limits".to_owned(),
    }
}

/// A postponed change, for people.
pub fn text_of_postponed(postponed: &PostponedLimits) -> String {
    let minutes = counted(postponed.begins_in.as_secs().div_ceil(60), "minute");
    format!("in {minutes}: {}", text_of(&postponed.change).join(", "))
}

/// A postponed change as JSON.
pub fn json_of_postponed(postponed: &PostponedLimits) -> Value {
    json!({ "rules": json_of(&postponed.change), "begins_in_ms": postponed.begins_in.as_millis() as u64 })
}

/// The rules that are set, for people.
pub fn text_of(rules: &Rules) -> Vec<String> {
    let at_most = |count, unit| match count {
        0 => format!("any number of {unit}s"),
        _ => format!("at most {}", counted(count, unit)),
    };
    let parts = [
        rules.max_images.map(|images| at_most(images, "image")),
        rules.max_bytes.map(|bytes| at_most(bytes, "byte")),
        rules.drops_oldest.map(|drops| format!("{} when full", if drops { "drops the oldest" } else { "refuses" })),
        rules.keep_ms.map(|ms| format!("keeps for {}", if ms == 0 { "ever".to_owned() } else { format_duration(ms) })),
        rules.attempts.map(|attempts| counted(attempts.into(), "attempt")),
        rules.delay_ms.map(|ms| format!("retries after {}", format_duration(ms))),
        rules.lease_ms.map(|ms| format!("leases for {}", format_duration(ms))),
        rules.attempt_ms.map(|ms| format!("{} for an attempt", format_duration(ms))),
        rules.stops_key.map(|stops| format!("a failed image {}", if stops { "stops its key" } else { "is set aside" })),
    ];
    parts.into_iter().flatten().collect()
}

/// The rules as JSON; null where none is set.
pub fn json_of(rules: &Rules) -> Value {
    json!({
        "max_images": rules.max_images, "max_bytes": rules.max_bytes, "keep_for_ms": rules.keep_ms,
        "when_full": rules.drops_oldest.map(|drops| if drops { "drop-oldest" } else { "refuse" }),
        "attempts": rules.attempts, "retry_after_ms": rules.delay_ms, "lease_ms": rules.lease_ms,
        "attempt_time_ms": rules.attempt_ms,
        "when_failed": rules.stops_key.map(|stops| if stops { "stop-key" } else { "set-aside" }),
    })
}
