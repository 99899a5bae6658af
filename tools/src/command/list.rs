//! `helio list`: the registered names, and the images that wait for each.

use std::collections::BTreeMap;

use admin::access::connect::{self, Nodes};
use admin::inboxes::pages::{first_page, require_leader_contact};
use admin::inboxes::{history, order, retention, rules};
use admin::text::numbers::{counted, grouped};
use admin::text::utc_time::{age, now_ms};
use clap::Args;
use heliograph::{InboxHistory, PostponedLimits};
use proto::grants::matches;
use proto::inboxes::{InboxPage, InboxStatus};
use proto::name::check_prefix;
use serde_json::json;

use crate::terminal::exit::{Cause, Failure};
use crate::terminal::notices::Stderr;
use crate::terminal::table::Table;

/// Maximum lines of one table. A longer list is printed as several tables, so that any number of names fits into
/// memory.
const ROWS_MAX: usize = 10_000;

#[derive(Args, Debug)]
#[command(after_help = "\
The columns are:
  waiting  images that were accepted and not yet received
  places   the places of the first and the last of them
  oldest   how long ago the first of them was accepted
  notes    limits, history, deleted images, receivers that stand by, and the state of a pool, whose
           `fresh` images were never leased, and whose `waiting` ones wait for a retry

A key sees only the names for which it may receive. Routes are named below the table, but not in the JSON. Without \
a leader the list may be out of date, and the exit code is 4.

Examples:
  helio list
  helio list 'camera-*'
  helio list --json | jq -r 'select(.images > 1000) | .name'")]
pub struct ListArguments {
    /// Only names that match this pattern; * stands for any characters.
    #[arg(value_name = "PATTERN", default_value = "*")]
    pub pattern: String,
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print one JSON object for each name.
    #[arg(long)]
    pub json: bool,
}

/// Asks page by page, and prints.
pub fn run(arguments: &ListArguments) -> Result<(), Failure> {
    let prefix = prefix_of(&arguments.pattern)?;
    let (_monitor, mut client) = connect::monitored(&arguments.nodes, &Stderr)?;
    let mut page = first_page(&mut client, prefix)?;
    let postponed = client.postponed_limits()?;
    let postponed: BTreeMap<_, _> = postponed.iter().map(|change| (change.inbox, change)).collect();
    let histories = client.histories()?;
    // Only the leader knows them.
    let standbys = if page.contact { client.standbys()? } else { Vec::new() };
    let mut names = 0;
    let mut images = 0;
    let mut bytes = 0;
    let mut table = Rows::new();
    loop {
        for inbox in page.inboxes.iter().filter(|inbox| matches(&arguments.pattern, &inbox.name)) {
            names += 1;
            images += inbox.waiting_images();
            bytes += inbox.waiting_bytes();
            // Only the leader knows the workers. A key that may not receive is not told.
            let newer = if inbox.pool.is_some() && page.contact { client.inbox(&inbox.name).ok() } else { None };
            let inbox = &InboxStatus { receivers: newer.as_ref().unwrap_or(inbox).receivers, ..inbox.clone() };
            let later = postponed.get(&Some(inbox.inbox)).copied();
            let history = history::lookup(&histories, inbox.inbox).cloned().unwrap_or_default();
            let waiting = standbys.iter().filter(|standby| standby.name == inbox.name);
            let standbys = Vec::from_iter(waiting.map(|standby| standby.receiver.as_str()));
            if arguments.json {
                let mut line = json_of(inbox, later, &history);
                line["standbys"] = json!(standbys);
                say!("{line}");
            } else {
                table.add(inbox, notes_of(inbox, later, &history, &standbys));
            }
        }
        let Some(last) = page.inboxes.last().filter(|_| page.more) else { break };
        let next = client.inboxes(prefix, &last.name)?;
        // An election that begins now outdates nothing.
        page = InboxPage { contact: page.contact && (next.contact || next.applied >= page.applied), ..next };
    }
    if !arguments.json {
        table.print();
        say!("{}, {} waiting, {}", counted(names, "name"), counted(images, "image"), counted(bytes, "byte"));
        if let Some(postponed) = postponed.get(&None) {
            say!("for every inbox, {}", rules::text_of_postponed(postponed));
        }
        for status in client.routes()?.iter().filter(|status| matches(&arguments.pattern, &status.route.name)) {
            let also = if status.has_inbox { "also " } else { "" };
            say!("{0} is {also}a route: see `helio route list {0}`", status.route.name);
        }
    }
    Ok(require_leader_contact(&page)?)
}

/// The common beginning of all names that the pattern can match.
fn prefix_of(pattern: &str) -> Result<&str, Failure> {
    let all = pattern.split('*').filter(|part| !part.is_empty());
    match all.map(check_prefix).find_map(Result::err) {
        Some(reason) => Err(Failure::new(Cause::Usage, format!("{pattern:?} matches no name: {reason}"))),
        None => Ok(pattern.split('*').next().unwrap_or_default()),
    }
}

fn json_of(inbox: &InboxStatus, postponed: Option<&PostponedLimits>, history: &InboxHistory) -> serde_json::Value {
    let oldest = (inbox.images > 0).then_some(inbox.oldest_ms);
    json!({
        "name": inbox.name, "inbox": inbox.inbox.0, "images": inbox.waiting_images(), "bytes": inbox.waiting_bytes(),
        "received_upto": inbox.acked.0, "last": inbox.acked.0 + inbox.images, "oldest_ms": oldest,
        "expired": inbox.expired, "dropped": inbox.dropped, "rules": rules::json_of(&inbox.rules), "full": inbox.is_full,
        "postponed": postponed.map(rules::json_of_postponed),
        "retention": retention::json_of(history.retention),
        "retained": { "images": history.images, "bytes": history.bytes, "oldest_ms": (history.images > 0).then_some(history.oldest_ms) },
        "pool": inbox.pool.map(|pool| json!({
            "fresh": inbox.images - pool.attempted(), "leased": pool.leased, "waiting": pool.waiting, "failed": pool.failed,
            "workers": inbox.receivers, "order": inbox.order.as_deref().map(order::json_of),
        })),
    })
}

fn notes_of(
    inbox: &InboxStatus,
    postponed: Option<&PostponedLimits>,
    history: &InboxHistory,
    standbys: &[&str],
) -> String {
    let pool = inbox.pool.map(|pool| {
        let [fresh, leased, waiting, failed] =
            [inbox.images - pool.attempted(), pool.leased, pool.waiting, pool.failed].map(grouped);
        format!(
            "pool: {fresh} fresh, {leased} leased, {waiting} waiting, {failed} failed, {}",
            counted(inbox.receivers, "worker")
        )
    });
    let mut parts = Vec::new();
    if inbox.is_full {
        parts.push("full".to_owned());
    }
    parts.extend(pool);
    parts.extend(inbox.order.as_deref().map(order::text_of));
    if !standbys.is_empty() {
        parts.push(format!("standing by: {}", standbys.join(", ")));
    }
    if inbox.expired > 0 {
        parts.push(format!("{} expired", grouped(inbox.expired)));
    }
    if inbox.dropped > 0 {
        parts.push(format!("{} dropped", grouped(inbox.dropped)));
    }
    parts.extend(rules::text_of(&inbox.rules));
    parts.extend(postponed.map(rules::text_of_postponed));
    if history.retention.is_some() {
        parts.push(retention::text_of(history.retention));
    }
    if history.images > 0 {
        parts.push(format!("{} retained ({})", grouped(history.images), counted(history.bytes, "byte")));
    }
    parts.join("; ")
}

/// The part of the table that is not printed yet.
struct Rows {
    rows: Vec<[String; 6]>,
    now_ms: u64,
}

impl Rows {
    fn new() -> Rows {
        Rows { rows: Vec::new(), now_ms: now_ms() }
    }

    fn add(&mut self, inbox: &InboxStatus, notes: String) {
        let InboxStatus { name, acked, images, oldest_ms, .. } = inbox;
        let places = (*images > 0 && inbox.pool.is_none()).then(|| format!("{}-{}", acked.0 + 1, acked.0 + images));
        let age = (*images > 0).then(|| age(self.now_ms.saturating_sub(*oldest_ms)));
        let [places, age] = [places, age].map(|cell| cell.unwrap_or_else(|| "-".to_owned()));
        self.rows.push([
            name.clone(),
            grouped(inbox.waiting_images()),
            grouped(inbox.waiting_bytes()),
            places,
            age,
            notes,
        ]);
        if self.rows.len() == ROWS_MAX {
            self.print();
        }
    }

    fn print(&mut self) {
        let columns = if self.rows.iter().all(|row| row[5].is_empty()) { 5 } else { 6 };
        let mut table = Table::new(&["name", "waiting", "bytes", "places", "oldest", "notes"][..columns]);
        for row in self.rows.drain(..) {
            table.row(row.into_iter().take(columns).collect());
        }
        if !table.is_empty() {
            say!("{}", table.render());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{matches, prefix_of};

    #[test]
    fn star_stands_for_any_characters() {
        let check = |pattern: &str, expected: &[&str]| {
            let names = ["cam", "cam-1", "cam-12", "camera-1", "gallery"];
            let found: Vec<&str> = names.into_iter().filter(|name| matches(pattern, name)).collect();
            assert_eq!(found, expected, "{pattern}");
        };
        check("*", &["cam", "cam-1", "cam-12", "camera-1", "gallery"]);
        check("cam", &["cam"]);
        check("cam*", &["cam", "cam-1", "cam-12", "camera-1"]);
        check("cam*-1", &["cam-1", "camera-1"]);
        check("*a*-1*", &["cam-1", "cam-12", "camera-1"]);
        check("cam*cam", &[]);
        check("*l*l*l*", &[]);
        assert_eq!(prefix_of("cam*-1").ok(), Some("cam"));
        assert!(prefix_of("a*?b").is_err() && prefix_of("*").is_ok());
    }
}
