//! The health of a cluster in JSON, for `helio status`, `/v1/cluster` and the console. `client::health` judges it.

use client::Options;
use client::health::Trouble;
use serde_json::{Value, json};

use crate::survey::{Survey, glance};

/// The state of the cluster, as `helio status --json` prints it.
pub fn report(options: &Options) -> Value {
    json_of(&glance(options))
}

/// The survey with its health.
pub fn json_of(survey: &Survey) -> Value {
    let health = survey.health();
    let mut report = survey.json();
    report["health"] = json!({
        "state": health.state.word(),
        "troubles": health.troubles.iter().map(json_of_trouble).collect::<Vec<_>>(),
        "survives": { "nodes": health.survives.nodes, "zone": health.survives.zone, "text": health.survives.to_string() },
    });
    report
}

fn json_of_trouble(trouble: &Trouble) -> Value {
    json!({
        "state": trouble.state().word(),
        "kind": trouble.kind(),
        "node": trouble.node().map(|node| node.0),
        "reason": trouble.reason(),
        "remedy": trouble.remedy(),
    })
}
