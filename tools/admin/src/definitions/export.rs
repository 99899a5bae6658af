//! Formats definitions as TOML: sorted, one field a line, and without anything that differs between two exports.
//!
//! No secret may get here: a link's `key` and `access` are such. A key's id is a hash, which admits nobody.

// A revoked client key is left out, unless a file has revoked it. A new cluster refuses it either way. If a file gives
// rights to a revoked key, it stays revoked and all else is applied. The command warns until the file says `revoked =
// true`, and also ends with code 3 if the cluster no longer lists the key.

use std::fmt::Write;

use heliograph::files::file_name::printable;
use heliograph::files::utc;
use heliograph::{Route, RouteRule};
use proto::cluster_change::ClusterSettings;
use proto::links::Link;

use super::current::{CurrentDefinitions, InboxDefinition, KeyDefinition};
use crate::inboxes::rules::format_duration;
use crate::settings::named;
use crate::text::utc_time;

/// The first line of an export.
pub const HEADER: &str = "# Definitions of a Heliograph cluster, for `helio definitions apply`. They hold no secret.\n";

/// Names, with their values in TOML.
pub type TomlFields = Vec<(&'static str, String)>;

/// The whole file.
pub fn to_toml(current: &CurrentDefinitions) -> String {
    let mut text = HEADER.to_owned();
    let mut table = |head: &str, fields: TomlFields| {
        let _ = writeln!(text, "\n{head}");
        for (name, value) in fields {
            let _ = writeln!(text, "{name} = {value}");
        }
    };
    // The one copy of a single node must not become a setting of three.
    let voters = current.nodes.min(current.settings.voters.unwrap_or_default().into());
    let copies = current.settings.copies.filter(|copies| usize::from(*copies) != voters.div_ceil(2));
    table("[settings]", settings_fields(&ClusterSettings { copies, ..current.settings }, Some(current.retain_ms)));
    for link in current.links.values().filter(|link| link.is_open) {
        let mut fields = link_fields(link);
        if !link.access.is_empty() {
            fields.push(("access", quoted(&format!("link-{}.pem", link.name))));
        }
        table(&format!("[link.{}]", bare(&link.name)), fields);
    }
    for (name, inbox) in current.inboxes.iter().filter(|(name, _)| current.reaches(name)) {
        table(&format!("[inbox.{}]", bare(name)), inbox_fields(inbox));
    }
    for (name, status) in &current.routes {
        table(&format!("[route.{}]", bare(name)), default_fields(&status.route));
        for rule in &status.route.rules {
            table(&format!("[[route.{}.rule]]", bare(name)), rule_fields(rule));
        }
    }
    let mut keys: Vec<&KeyDefinition> = current.keys.values().collect();
    keys.sort_by_key(|key| (&key.grant.name, key.grant.key));
    for key in keys {
        let identity = vec![("name", quoted(&key.grant.name)), ("id", quoted(&key.grant.key.to_string()))];
        table("[[key]]", [identity, rights_fields(key)].concat());
    }
    text
}

pub fn settings_fields(settings: &ClusterSettings, retain_ms: Option<u64>) -> TomlFields {
    let shown = |name: &str, value: u64| match name {
        _ if name.contains("bytes") => size(value),
        _ if name.ends_with("seconds") => duration(value * 1000),
        _ => count(value),
    };
    let fields = named(settings).into_iter().map(|(name, value)| (name, value.map(|value| shown(name, value))));
    given(fields.chain([("retain_for", retain_ms.map(duration))]))
}

pub fn link_fields(link: &Link) -> TomlFields {
    vec![
        ("addresses", list(&link.addresses)),
        ("cluster", quoted(&link.cluster.to_string())),
        ("image_bytes_max", size(link.image_bytes_max)),
    ]
}

pub fn inbox_fields(inbox: &InboxDefinition) -> TomlFields {
    let InboxDefinition { is_pool, order_by, seal, rules, retention } = inbox;
    given([
        ("pool", flag(*is_pool)),
        ("order_by", unless_empty(order_by)),
        ("seal", unless_empty(seal)),
        ("max_images", rules.max_images.map(count)),
        ("max_bytes", rules.max_bytes.map(size)),
        ("when_full", rules.is_dropping().then(|| quoted("drop-oldest"))),
        ("keep_for", rules.keep_ms.map(duration)),
        ("attempts", rules.attempts.map(|attempts| attempts.to_string())),
        ("retry_after", rules.delay_ms.map(duration)),
        ("lease", rules.lease_ms.map(duration)),
        ("attempt_time", rules.attempt_ms.map(duration)),
        ("when_failed", rules.is_stopping_keys().then(|| quoted("stop-key"))),
        ("retain_for", retention.map(|own| own.for_ms.map_or_else(|| quoted("unlimited"), duration))),
        ("retain_bytes", retention.and_then(|own| own.bytes).map(size)),
    ])
}

pub fn default_fields(route: &Route) -> TomlFields {
    vec![("default", list(&route.default))]
}

fn rule_fields(rule: &RouteRule) -> TomlFields {
    let labels: Vec<String> = rule.labels.labels().map(|(key, value)| format!("{key}={value}")).collect();
    given([
        ("number", Some(rule.number.to_string())),
        ("from", unless_empty(&rule.sender)),
        ("origin", unless_empty(&rule.origin)),
        ("path", unless_empty(&rule.path)),
        ("content_type", unless_empty(&rule.content_type)),
        ("label", (!labels.is_empty()).then(|| list(&labels))),
        ("modified_since", rule.modified_since_ms.map(time)),
        ("modified_until", rule.modified_until_ms.map(time)),
        ("to", Some(list(&rule.to))),
    ])
}

pub fn rights_fields(key: &KeyDefinition) -> TomlFields {
    let grant = &key.grant;
    if grant.is_revoked() {
        return given([("revoked", flag(true))]);
    }
    let sends = !grant.send_as.is_empty() || !grant.send_to.is_empty();
    let received = Vec::from_iter(grant.receiving().map(str::to_owned));
    let read = Vec::from_iter(grant.reading().map(str::to_owned));
    given([
        ("admin", flag(grant.administer)),
        ("send_as", sends.then(|| list(&grant.send_as))),
        ("send_to", sends.then(|| list(&grant.send_to))),
        ("receive", (!received.is_empty()).then(|| list(&received))),
        ("read", (!read.is_empty()).then(|| list(&read))),
        ("audit", flag(grant.may_audit())),
        ("no_manage", flag(key.is_restricted)),
        ("expires", (grant.until_ms > 0).then(|| quoted(&utc_time::format(grant.until_ms)))),
    ])
}

/// The fields that differ, for the plan.
pub fn differences(before: &TomlFields, after: &TomlFields) -> Vec<String> {
    let value_in = |fields: &TomlFields, name| fields.iter().find(|field| field.0 == name).map(|field| field.1.clone());
    let set = after.iter().filter(|field| !before.contains(field)).map(|(name, value)| match value_in(before, *name) {
        Some(former) => format!("{name} = {value} (was {former})"),
        None => format!("{name} = {value}"),
    });
    let gone = before.iter().filter(|(name, _)| value_in(after, *name).is_none());
    set.chain(gone.map(|(name, former)| format!("no {name} (was {former})"))).collect()
}

fn given(fields: impl IntoIterator<Item = (&'static str, Option<String>)>) -> TomlFields {
    fields.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

fn flag(is_set: bool) -> Option<String> {
    is_set.then(|| "true".to_owned())
}

fn unless_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| quoted(text))
}

/// Formats a count. TOML's integers are signed.
fn count(number: u64) -> String {
    if i64::try_from(number).is_ok() { number.to_string() } else { quoted(&number.to_string()) }
}

/// Formats a size in the largest unit that is exact.
fn size(bytes: u64) -> String {
    let units = [(40, 'T'), (30, 'G'), (20, 'M'), (10, 'K')];
    let unit = units.into_iter().find(|(shift, _)| bytes > 0 && bytes.trailing_zeros() >= *shift);
    unit.map_or_else(|| count(bytes), |(shift, unit)| format!("\"{}{unit}\"", bytes >> shift))
}

fn duration(ms: u64) -> String {
    if ms == 0 { quoted("off") } else { quoted(&format_duration(ms)) }
}

fn time(ms: i64) -> String {
    quoted(&utc::from_ms(ms.into()).map_or_else(|| ms.to_string(), utc::format))
}

fn list(texts: &[String]) -> String {
    format!("[{}]", texts.iter().map(|text| quoted(text)).collect::<Vec<_>>().join(", "))
}

/// Formats a name for the header of a table.
fn bare(name: &str) -> String {
    if name.contains(['.', '@']) { quoted(name) } else { name.to_owned() }
}

/// Quotes a string. It also escapes whatever printing would escape in a way that TOML does not know.
fn quoted(text: &str) -> String {
    let escaped = text.chars().map(|character| match character.to_string() {
        own if matches!(character, '"' | '\\') => format!("\\{own}"),
        own if printable(&own) != own => format!("\\U{:08x}", u32::from(character)),
        own => own,
    });
    format!("\"{}\"", escaped.collect::<String>())
}
