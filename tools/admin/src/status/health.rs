//! The health of a cluster in JSON, for `helio status`, `/v1/cluster` and the console. `heliograph::health` judges it.

// Rust programs get the same verdict from `heliograph::health`. Each of `troubles` has a `state`, a `kind`, a `node` or
// null, a `reason` and a `remedy`.
// The metrics show the same verdict, too.
//
// `refused` also counts receivers with a bad key. Its kind `busy` means too many connections, or a 503 from HTTP or S3.
// A node that restarts forgets its counts.
//
// `survives` is about stored images only. With three nodes and three copies they survive the loss of one node, although
// new images are then refused.
//
// `can_stop` ignores space if the cluster is full already, so that a node can be restarted to enlarge it. `history`
// covers only the inboxes that the asker's key may read.

use heliograph::health::{HealthIssue, RefusalCount, StopBlocker};
use heliograph::{Histories, Options};
use proto::refusal::Refusal;
use serde_json::{Value, json};

use super::load::json_of_bottleneck;
use super::survey::{STATUS_TIMEOUT, Survey, collect_quickly};
use crate::inboxes::history;

/// In a larger cluster, only `helio cluster can-stop` tells.
const CAN_STOP_MEMBERS_MAX: usize = 300;

/// The state of the cluster, as `helio status --json` prints it.
pub fn report(options: &Options) -> Value {
    let survey = collect_quickly(options);
    json_of(&survey, histories(options, &survey).as_ref())
}

/// What is retained, as the node with the newest state knows it.
pub fn histories(options: &Options, survey: &Survey) -> Option<Histories> {
    let (address, _) = survey.nodes.get(&survey.newest()?.node)?;
    super::survey::client_for_node(options, address, STATUS_TIMEOUT)?.histories().ok()
}

/// The survey with its health.
pub fn json_of(survey: &Survey, histories: Option<&Histories>) -> Value {
    let health = survey.health();
    let mut report = survey.json();
    report["health"] = json!({
        "state": health.state.word(),
        "troubles": health.troubles.iter().map(json_of_issue).collect::<Vec<_>>(),
        "refused": health.refused.iter().map(json_of_refused).collect::<Vec<_>>(),
        "bottleneck": health.bottleneck.as_ref().map(json_of_bottleneck),
        "survives": { "nodes": health.survives.nodes, "zone": health.survives.zone, "text": health.survives.to_string() },
    });
    let found = survey.findings();
    let nodes = survey.ring.members().iter().map(|member| member.node);
    let stoppable = nodes.filter(|node| StopBlocker::for_stopping(&found, *node).is_empty()).map(|node| node.0);
    // The work grows with the square of the members.
    let is_small = survey.ring.members().len() <= CAN_STOP_MEMBERS_MAX;
    report["health"]["can_stop"] = json!(is_small.then(|| stoppable.collect::<Vec<_>>()));
    report["history"] = json!(histories.map(json_of_histories));
    report
}

/// Only totals: a gateway shows them to every key.
fn json_of_histories(all: &Histories) -> Value {
    let (images, bytes) = history::total(&all.inboxes);
    json!({
        "images": images, "bytes": bytes, "damaged": all.damaged, "retain_for_ms": all.default_ms,
        "default_images_max": all.default_images_max, "default_bytes_max": all.default_bytes_max,
    })
}

fn json_of_issue(issue: &HealthIssue) -> Value {
    json!({
        "state": issue.state().word(),
        "kind": issue.kind(),
        "node": issue.node().map(|node| node.0),
        "reason": issue.reason(),
        "remedy": issue.remedy(),
    })
}

fn json_of_refused(refused: &RefusalCount) -> Value {
    json!({
        "kind": snake_case(refused.refusal),
        "times": refused.times,
        "reason": refused.reason(),
        "remedy": refused.remedy(),
    })
}

/// `NoSpace` as "no_space", in JSON and in the metrics.
pub fn snake_case(refusal: Refusal) -> String {
    let mut word = String::new();
    for letter in format!("{refusal:?}").chars() {
        if letter.is_uppercase() && !word.is_empty() {
            word.push('_');
        }
        word.extend(letter.to_lowercase());
    }
    word
}
