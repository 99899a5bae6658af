//! A key and its rights as text and JSON.

use proto::grants::{Grant, KeyId};
use serde_json::json;

/// Appended to the rights of a key that was made with `--no-manage`.
pub const RESTRICTION_SUFFIX: &str = ", but may not manage receivers";

/// The digits of a key's id that lists show.
pub fn short_id(key: &KeyId) -> String {
    key.to_string()[..16].to_owned()
}

/// What a grant allows, in words.
pub fn rights(grant: &Grant) -> String {
    if grant.administer {
        return "may do everything".to_owned();
    }
    let mut parts = Vec::new();
    if !grant.send_to.is_empty() {
        parts.push(format!("may send as {} to {}", grant.send_as.join(", "), grant.send_to.join(", ")));
    }
    for (verb, patterns) in [("receive for", Vec::from_iter(grant.receiving())), ("read", grant.reading().collect())] {
        if !patterns.is_empty() {
            parts.push(format!("may {verb} {}", patterns.join(", ")));
        }
    }
    if grant.may_audit() {
        parts.push("may read the audit trail".to_owned());
    }
    if parts.is_empty() { "may do nothing".to_owned() } else { parts.join(" and ") }
}

pub fn json_of(grant: &Grant) -> serde_json::Value {
    json!({
        "name": grant.name, "key": grant.key.to_string(), "send_as": grant.send_as, "send_to": grant.send_to,
        "receive": Vec::from_iter(grant.receiving()), "read": Vec::from_iter(grant.reading()),
        "audit": grant.may_audit(), "administer": grant.administer,
        "expires_ms": (grant.until_ms > 0).then_some(grant.until_ms),
    })
}
