//! Routes in records and snapshots, as text and as JSON.

use proto::record::Ready;
use proto::routes::{Route, RouteChange, RouteRule, Routed};
use serde_json::{Value, json};

pub fn text_of(RouteChange { route, is_removed, revision }: &RouteChange) -> String {
    let what = if *is_removed { format!("route {:?} is removed", route.name) } else { text_of_route(route) };
    format!("{what} (if routes are at revision {revision})")
}

pub fn json_of(change: &RouteChange) -> Value {
    let mut body = json_of_route(&change.route);
    body["revision"] = json!(change.revision.0);
    body["removed"] = json!(change.is_removed);
    body
}

/// One line with all rules.
pub fn text_of_route(route: &Route) -> String {
    let default = (!route.default.is_empty()).then(|| format!("default to {}", route.default.join(",")));
    let parts = Vec::from_iter(route.rules.iter().map(text_of_rule).chain(default));
    format!("route {:?}: {}", route.name, if parts.is_empty() { "no rules".to_owned() } else { parts.join("; ") })
}

pub fn json_of_route(route: &Route) -> Value {
    json!({ "name": route.name, "rules": Value::from_iter(route.rules.iter().map(json_of_rule)), "default": route.default })
}

/// Describes the routes of a record; empty unless the sender named one. A record has the positions of rules;
/// `helio trace` knows their numbers.
pub fn text_suffix(ready: &Ready) -> String {
    let Some(routed) = &ready.routed else { return String::new() };
    let names = matches_of(routed).map(|(name, positions)| {
        if positions.is_empty() { format!("{name:?}") } else { format!("{name:?} (rules at positions {positions:?})") }
    });
    format!(", sent to {} under revision {}", Vec::from_iter(names).join(" "), routed.revision)
}

pub fn json_of_routed(routed: &Routed) -> Value {
    let names = matches_of(routed).map(|(name, positions)| json!({ "name": name, "rule_positions": positions }));
    json!({ "revision": routed.revision.0, "to": Value::from_iter(names) })
}

/// Each name that the sender gave, with the positions of the rules that matched, from 1.
fn matches_of(routed: &Routed) -> impl Iterator<Item = (&String, Vec<usize>)> {
    routed.names.iter().enumerate().map(|(at, name)| (name, routed.rules_of(at).map(|rule| rule + 1).collect()))
}

fn text_of_rule(rule: &RouteRule) -> String {
    let patterns =
        [("sender", &rule.sender), ("origin", &rule.origin), ("path", &rule.path), ("type", &rule.content_type)];
    let given = patterns.iter().filter(|(_, pattern)| !pattern.is_empty());
    let mut words = vec![format!("rule {}", rule.number)];
    words.extend(given.map(|(what, pattern)| format!("{what} {pattern:?}")));
    words.extend(rule.labels.labels().map(|(key, value)| format!("label {key}={value:?}")));
    words.extend(rule.modified_since_ms.map(|ms| format!("modified since {ms} ms")));
    words.extend(rule.modified_until_ms.map(|ms| format!("modified before {ms} ms")));
    format!("{} to {}", words.join(" "), rule.to.join(","))
}

fn json_of_rule(rule: &RouteRule) -> Value {
    json!({
        "number": rule.number, "sender": rule.sender, "origin": rule.origin, "path": rule.path,
        "content_type": rule.content_type, "labels": Value::from_iter(rule.labels.labels()),
        "modified_since_ms": rule.modified_since_ms, "modified_until_ms": rule.modified_until_ms, "to": rule.to,
    })
}
