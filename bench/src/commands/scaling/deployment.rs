//! The cluster of one run of `bench scaling`, with keys and history.

use std::path::Path;

use cluster::nodes::NodeLocation;
use cluster::{ensure, problem};

use super::case::{Language, ScalingCase};
use crate::failure::BenchError;
use crate::harness::testbed::{Gateways, TIMEOUT, Testbed, TestbedLayout};
use crate::report::shape;

/// Returns once the cluster has enabled its newest version and its history.
pub fn start(
    case: ScalingCase,
    copies: u8,
    program: &Path,
    dir: &Path,
    locations: Vec<NodeLocation>,
) -> Result<Testbed, BenchError> {
    let mut layout = TestbedLayout::new(dir, case.cores)?.run_by(Some(program))?;
    layout.has_keys = true;
    layout.gateways = if case.from == Language::Python { Gateways::InNodes } else { Gateways::None };
    layout.setup.nodes = case.nodes;
    layout.setup.locations = locations;
    layout.setup.has_history = true;
    layout.setup.settings = vec![
        format!("copies = {}", case.nodes.min(copies.into())),
        // By default, a node has a core for every second CPU.
        format!("machine_cpus = {}", 2 * case.cores),
        format!("http_threads = {}", case.http_threads()),
        "http = \"off\"".to_owned(),
    ];
    let mut testbed = layout.start()?;
    let leader = testbed.wait_ready()?;
    let enabled = testbed.cluster.wait_for("the newest version and the history are enabled", TIMEOUT, |cluster| {
        let status = cluster.status(leader)?;
        let has_history = shape::of_cluster(&testbed.options).map_err(problem("the shape"))?.has_history;
        ensure(status.enabled >= status.version && has_history, || "they are not".to_owned())
    });
    enabled.map(|()| testbed).map_err(BenchError::from_cause)
}
