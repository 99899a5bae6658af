//! `helio route list`, and how the other subcommands look a route up and print it.

use admin::access::connect::{self, Nodes};
use admin::inboxes::pages::{first_page, require_leader_contact};
use admin::routing::case_misses::CaseMiss;
use admin::routing::{effects, routes};
use admin::text::local_time;
use admin::text::numbers::{counted, grouped};
use admin::text::utc_time::{age, now_ms};
use clap::Args;
use heliograph::{Client, Route, RouteRule, RouteStatus};
use serde_json::{Value, json};

use crate::terminal::exit::{Cause, Failure};
use crate::terminal::notices::Stderr;
use crate::terminal::table::Table;

#[derive(Args, Debug)]
#[command(after_help = "\
Only accepted images are counted, once for each rule that they match. A key sees a route's rules and senders if it may receive \
for its name. Without a leader the list may be out of date, and the exit code is 4.

Examples:
  helio route list
  helio route list line --json")]
pub struct RouteListArguments {
    /// Only this route.
    name: Option<String>,
    #[command(flatten)]
    nodes: Nodes,
    /// Print one JSON object for each route.
    #[arg(long)]
    json: bool,
}

pub fn run(arguments: &RouteListArguments) -> Result<(), Failure> {
    let (_monitor, mut client) = connect::monitored(&arguments.nodes, &Stderr)?;
    let caught_up = first_page(&mut client, "")?;
    let mut all = client.routes()?;
    all.retain(|status| arguments.name.as_ref().is_none_or(|name| *name == status.route.name));
    for (position, status) in all.iter().enumerate() {
        if arguments.json {
            say!("{}", json_of(status));
        } else {
            say!("{}{}", if position == 0 { "" } else { "\n" }, text_of(status));
        }
    }
    require_leader_contact(&caught_up)?;
    match &arguments.name {
        Some(name) if all.is_empty() => return Err(unknown(name)),
        None if all.is_empty() && !arguments.json => {
            say!("no routes that you may see; `helio route add NAME --to INBOX` makes one")
        }
        _ => {}
    }
    Ok(())
}

/// A route that exists, and whose rules the key may see.
pub fn readable(client: &mut Client, name: &str) -> Result<RouteStatus, Failure> {
    let status = client.route(name)?.ok_or_else(|| unknown(name))?;
    if status.is_hidden {
        return Err(Failure::new(
            Cause::Refused,
            format!("this key may only send to '{name}': use an administrator's"),
        ));
    }
    Ok(status)
}

/// The index of the rule with this number.
pub fn position_of(route: &Route, number: u32) -> Result<usize, Failure> {
    let text = || format!("'{0}' has no rule {number}: see `helio route list {0}`", route.name);
    route.rules.iter().position(|rule| rule.number == number).ok_or_else(|| Failure::new(Cause::Refused, text()))
}

pub fn json_of(status: &RouteStatus) -> Value {
    let rules = status.route.rules.iter().enumerate().map(|(position, rule)| {
        let mut object = json_of_rule(rule);
        object["matched"] = json!(status.matched[position]);
        object["case_misses"] = json!(status.case_misses_of(position));
        object
    });
    let senders = status.senders.iter();
    let senders =
        senders.map(|sender| json!({ "name": sender.name, "images": sender.images, "last_ms": sender.last_ms }));
    json!({
        "name": status.route.name, "revision": status.revision.0, "rules": Value::from_iter(rules),
        "default": status.route.default, "defaulted": status.defaulted, "senders": Value::from_iter(senders),
        "has_inbox": status.has_inbox, "is_hidden": status.is_hidden,
    })
}

/// A rule as JSON. A pattern or time that it lacks is null.
pub fn json_of_rule(rule: &RouteRule) -> Value {
    let pattern = |text: &str| json!(Some(text).filter(|text| !text.is_empty()));
    json!({
        "number": rule.number, "to": rule.to, "sender": pattern(&rule.sender), "origin": pattern(&rule.origin),
        "path": pattern(&rule.path), "content_type": pattern(&rule.content_type),
        "labels": Value::from_iter(rule.labels.labels()),
        "modified_since_ms": rule.modified_since_ms, "modified_until_ms": rule.modified_until_ms,
    })
}

fn unknown(name: &str) -> Failure {
    Failure::new(Cause::Refused, format!("there is no route '{name}' that you may see: `helio route list` shows them"))
}

fn text_of(status: &RouteStatus) -> String {
    let route = &status.route;
    if status.is_hidden {
        return format!("{}: this key may send to it, but not see its rules", route.name);
    }
    let mut rules = Table::new(&["rule", "matches", "to", "images"]);
    for (rule, matched) in route.rules.iter().zip(&status.matched) {
        rules.row(vec![rule.number.to_string(), routes::conditions(rule), rule.to.join(", "), grouped(*matched)]);
    }
    if !route.default.is_empty() {
        rules.row(vec!["default".into(), "the rest".into(), route.default.join(", "), grouped(status.defaulted)]);
    }
    let mut senders = Table::new(&["sender", "images", "last sent", "ago"]);
    for sender in &status.senders {
        let ago = age(now_ms().saturating_sub(sender.last_ms));
        senders.row(vec![sender.name.clone(), grouped(sender.images), local_time::format(sender.last_ms), ago]);
    }
    let counts = [counted(route.rules.len() as u64, "rule"), counted(status.senders.len() as u64, "sender")];
    let mut parts = vec![format!("{}: {}", route.name, counts.join(", "))];
    parts.extend([rules, senders].iter().filter(|table| !table.is_empty()).map(Table::render));
    parts.extend(effects::remarks(route, status.has_inbox));
    parts.extend(CaseMiss::all_of(status).map(|miss| miss.text()));
    parts.join("\n").replace('\n', "\n  ")
}
