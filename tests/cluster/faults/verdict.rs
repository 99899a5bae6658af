//! What `helio status` says during a fault, and after its remedy.

use std::collections::BTreeSet;

use cluster::{Cluster, Problem, problem};
use serde_json::Value;

use crate::HELIO;
use crate::load::PATIENCE;

/// Kinds that a busy machine causes by itself.
const IGNORED: [&str; 2] = ["slow", "late_scrub"];

/// Waits until the verdict has these kinds of troubles and no others.
pub fn wait_troubles(cluster: &mut Cluster, situation: &str, expected: &[&str]) -> Result<(), Problem> {
    cluster.wait_for(&format!("{situation}: the troubles are {expected:?}"), PATIENCE, |cluster| {
        let nodes = cluster.client_addresses().join(",");
        let output = cluster::command(HELIO).args(["status", "--json", "--nodes", &nodes]).output();
        let status: Value =
            serde_json::from_slice(&output.map_err(problem("helio status"))?.stdout).unwrap_or_default();
        let troubles = status["health"]["troubles"].as_array().ok_or_else(|| Problem(status.to_string()))?;
        let kinds = troubles.iter().filter_map(|trouble| trouble["kind"].as_str());
        let kinds: BTreeSet<&str> = kinds.filter(|kind| !IGNORED.contains(kind)).collect();
        if kinds == expected.iter().copied().collect() { Ok(()) } else { Err(Problem(status["health"].to_string())) }
    })
}
