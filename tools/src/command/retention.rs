//! What an inbox retains, as commands take and show it, and which retained images a change would delete.

use clap::Args;
use client::{Client, Histories, InboxHistory, Retention};
use proto::limits::BLOCK_BYTES;
use proto::postponing::GRACE_MS;
use proto::rules::KEEP_MS_MAX;
use serde_json::{Value, json};
use units::size;

use super::rules::{milliseconds, time_in_words};
use crate::exit::{Cause, Failure};
use crate::history::{self, Search};
use crate::moment::now_ms;
use crate::table::counted;

/// A retention that deletes nothing.
const UNLIMITED: Retention = Retention::new(None, None);

#[derive(Args, Debug)]
#[command(
    next_help_heading = "History (`unlimited` removes one limit, `off` or 0 retains nothing, `default` follows the cluster)"
)]
pub struct RetentionArguments {
    /// Retain received images for this long, as 7d. They do not give way to new images.
    #[arg(long, value_name = "DURATION", value_parser = |text: &str| Limit::parse(text, parse_time))]
    retain_for: Option<Limit>,
    /// Retain at most so many bytes; the images that were received first go.
    #[arg(long, value_name = "SIZE", value_parser = |text: &str| Limit::parse(text, size))]
    retain_bytes: Option<Limit>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Limit {
    Default,
    Unlimited,
    AtMost(u64),
}

impl Limit {
    fn parse(text: &str, number: fn(&str) -> Result<u64, String>) -> Result<Limit, String> {
        match text.to_ascii_lowercase().as_str() {
            "default" => Ok(Limit::Default),
            "unlimited" | "forever" => Ok(Limit::Unlimited),
            "off" => Ok(Limit::AtMost(0)),
            _ => number(text).map(Limit::AtMost).map_err(|error| format!("{error}; or off, default or unlimited")),
        }
    }
}

impl RetentionArguments {
    pub fn is_given(&self) -> bool {
        self.retain_for.or(self.retain_bytes).is_some()
    }

    /// `off` and `default` are about the whole retention, so the other flag cannot say something else.
    pub fn check(&self) -> Result<(), Failure> {
        let is_whole = |limit| matches!(limit, Limit::Default | Limit::AtMost(0));
        match self.retain_for.zip(self.retain_bytes) {
            Some((time, bytes)) if time != bytes && (is_whole(time) || is_whole(bytes)) => Err(Failure::new(
                Cause::Usage,
                "--retain-for and --retain-bytes contradict each other: off, 0 and default stand alone; `unlimited` removes one limit",
            )),
            _ => Ok(()),
        }
    }

    /// The retention afterwards; `None` is the cluster's default. A limit that is not named stays, unless it was `off`.
    pub fn applied_to(&self, before: Option<Retention>) -> Option<Retention> {
        let before = before.unwrap_or(UNLIMITED);
        let changed = |flag, former: Option<u64>| match flag {
            Some(Limit::Default) => None,
            Some(Limit::Unlimited) => Some(None),
            Some(Limit::AtMost(most)) => Some(Some(most)),
            None => Some(former.filter(|most| *most > 0)),
        };
        Some(Retention::new(changed(self.retain_for, before.for_ms)?, changed(self.retain_bytes, before.bytes)?))
    }
}

/// Milliseconds; 0 for `off`.
pub fn parse_time(text: &str) -> Result<u64, String> {
    // Read as seconds or minutes, these would delete what was meant to stay for days or months.
    if text.trim_end().ends_with('M') || text.trim().parse::<f64>().is_ok_and(|number| number > 0.0) {
        return Err("its unit is unclear: write 30min, 12h, 7d or 365d".to_owned());
    }
    if text.eq_ignore_ascii_case("off") { Ok(0) } else { milliseconds(1000, KEEP_MS_MAX)(text) }
}

/// For people.
pub fn text_of(retention: Option<Retention>) -> String {
    let Some(retention) = retention else { return "retains by the cluster's default".to_owned() };
    if retention.is_off() {
        return "retains nothing".to_owned();
    }
    let bytes = retention.bytes.map(|bytes| format!(" up to {}", counted(bytes, "byte")));
    format!("retains{} for {}", bytes.unwrap_or_default(), retention.for_ms.map_or("ever".to_owned(), time_in_words))
}

/// For programs; null for the cluster's default.
pub fn json_of(retention: Option<Retention>) -> Value {
    json!(retention.map(|retention| json!({ "for_ms": retention.for_ms, "bytes": retention.bytes })))
}

/// The limits of `after` that are tighter than those that the inbox has.
pub fn tightened(all: &Histories, inbox: &InboxHistory, after: Option<Retention>) -> Retention {
    if inbox.retention.is_some() && after.is_none() {
        let (images, bytes) =
            history::total(all.inboxes.iter().filter(|other| other.retention.is_none()).chain([inbox]));
        if images > all.default_images_max || bytes + images * BLOCK_BYTES as u64 > all.default_bytes_max {
            return Retention::OFF; // The default history cannot hold them, so any may go.
        }
    }
    let [before, after] = [inbox.retention, after].map(|own| own.unwrap_or(Retention::new(Some(all.default_ms), None)));
    let lower = |new: Option<u64>, old: Option<u64>| new.filter(|new| *new < old.unwrap_or(u64::MAX));
    Retention::new(lower(after.for_ms, before.for_ms), lower(after.bytes, before.bytes))
}

/// How many retained images these limits delete within ten minutes. An upper bound: outages do not make images older.
pub fn count_over(client: &mut Client, inbox: &InboxHistory, limits: Retention) -> Result<u64, Failure> {
    let soon_ms = now_ms() + GRACE_MS;
    let is_over = |received_ms: u64, bytes: u64| {
        limits.for_ms.is_some_and(|for_ms| received_ms + for_ms <= soon_ms)
            || limits.bytes.is_some_and(|most| bytes > most)
    };
    if limits.is_off() || limits.for_ms.is_some_and(|for_ms| for_ms <= GRACE_MS) {
        return Ok(inbox.images);
    }
    if !is_over(inbox.oldest_ms, inbox.bytes) {
        return Ok(0);
    }
    // A pool's images are not received in the order of their places.
    let mut images = Vec::new();
    let mut search = Search::new(history::retained_by(inbox));
    while let Some(image) = search.next(client)? {
        images.extend(image.receivers.first().map(|at| (at.since_ms, image.fingerprint.length)));
    }
    images.sort_by_key(|(received_ms, _)| *received_ms);
    let mut bytes = 0;
    let staying = images.iter().rev().take_while(|(received_ms, length)| {
        bytes += length;
        !is_over(*received_ms, bytes)
    });
    Ok((images.len() - staying.count()) as u64)
}

/// The same for the age of `--keep-for`, which counts from the acceptance.
pub fn count_older(client: &mut Client, inbox: &InboxHistory, keep_ms: u64) -> Result<u64, Failure> {
    if keep_ms <= GRACE_MS {
        return Ok(inbox.images);
    }
    let mut query = history::retained_by(inbox);
    query.until_ms = Some((now_ms() + GRACE_MS) as i64 - keep_ms as i64);
    Ok(Search::new(query).total(client)?.0)
}
