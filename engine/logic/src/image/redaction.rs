//! Removes from the leader's refusals what the asker's key may not see.
//!
//! The leader does not know who asks, and its answer has only a text. So the client's node finds the details by the
//! words around them, which are the same in every release. `tests/cluster/keys/refusals.rs` fails if they change.

use proto::grants::Grant;

/// The text of a refusal for the holder of a key. Without a grant, all of it.
pub(super) fn redacted(grant: Option<&Grant>, text: String) -> String {
    let Some(grant) = grant.filter(|grant| !grant.administer) else { return text };
    without_limits(grant, &text)
        .or_else(|| without_rule(grant, &text))
        .or_else(|| without_route(grant, &text))
        .unwrap_or(text)
}

/// A sender may learn that an inbox is full, but not its limits and counts.
fn without_limits(grant: &Grant, text: &str) -> Option<String> {
    let (name, rest) = quoted_name(text.strip_prefix("too much waits for ")?)?;
    if rest.starts_with(" (") && !grant.may_read(name) {
        Some(format!("too much waits for {name:?}: it must receive some"))
    } else {
        None
    }
}

/// A sender may learn that no rule of a route matches, but not which one nearly does.
fn without_rule(grant: &Grant, text: &str) -> Option<String> {
    let (head, rest) = text.split_once(", though rule ")?;
    let (route, _) = quoted_name(head.split_once("no rule of ")?.1)?;
    let (_, remedy) = rest.split_once(';')?;
    if grant.may_read(route) { None } else { Some(format!("{head};{remedy}")) }
}

/// A receiver may learn that a route sends to it, but not the name of one that its key may neither read nor send to.
fn without_route(grant: &Grant, text: &str) -> Option<String> {
    let (head, rest) = text.split_once("the route ")?;
    let (route, tail) = quoted_name(rest)?;
    if !grant.may_read(route) && !grant.may_send_to(route) { Some(format!("{head}a route{tail}")) } else { None }
}

/// The name in quotes with which a text begins, and what follows it.
fn quoted_name(text: &str) -> Option<(&str, &str)> {
    text.strip_prefix('"')?.split_once('"')
}
