//! What `helio status` says during a fault, and after its remedy.

use std::collections::BTreeSet;

use cluster::timeout::LONG_TIMEOUT;
use cluster::{Cluster, Problem};
use serde_json::Value;

/// Kinds that a busy machine causes by itself.
const IGNORED: [&str; 2] = ["slow", "late_scrub"];

/// The health issues that `helio status` reports.
pub fn health_issues(cluster: &Cluster) -> Result<Vec<Value>, Problem> {
    let output = cluster.helio("status --json");
    let status: Value = output.stdout.parse().unwrap_or_default();
    status["health"]["troubles"].as_array().cloned().ok_or_else(|| Problem(format!("helio status: {output:?}")))
}

/// Waits until the status has these kinds of issues and no others.
pub fn wait_for_issues(cluster: &mut Cluster, situation: &str, expected: &[&str]) -> Result<(), Problem> {
    cluster.wait_for(&format!("{situation}: the troubles are {expected:?}"), LONG_TIMEOUT, |cluster| {
        let issues = health_issues(cluster)?;
        let kinds = issues.iter().filter_map(|issue| issue["kind"].as_str());
        let kinds: BTreeSet<&str> = kinds.filter(|kind| !IGNORED.contains(kind)).collect();
        if kinds == expected.iter().copied().collect() { Ok(()) } else { Err(Problem(Value::from(issues).to_string())) }
    })
}
