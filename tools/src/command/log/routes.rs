//! The records about routes, as text and as JSON.

use proto::routes::RouteChange;
use serde_json::{Value, json};

pub fn text_of(RouteChange { route, is_removed, .. }: &RouteChange) -> String {
    if *is_removed {
        format!("{} is removed", route.name)
    } else {
        format!("{} has {} rules", route.name, route.rules.len())
    }
}

pub fn json_of(change: &RouteChange) -> Value {
    json!({ "name": change.route.name, "revision": change.revision.0, "removed": change.is_removed })
}
