//! The row for Python in `bench failover --silent`: the node to which a camera sends is frozen.

use std::path::Path;
use std::time::Duration;

use serde_json::json;

use crate::failure::BenchError;
use crate::harness::testbed::{RECEIVER, Testbed};
use crate::traffic::audit::DeliveryAudit;
use crate::traffic::python;
use crate::traffic::receiving::beside_receiver;

/// Returns the longest time in which no image was accepted. Each round freezes the next node.
pub fn freeze(
    testbed: &mut Testbed,
    round: usize,
    python: &Path,
    key: Option<&Path>,
    image: &[u8],
) -> Result<(Duration, DeliveryAudit), BenchError> {
    let first = round % testbed.gateways.len();
    let victim = first as u64 + 1;
    let file = python::file_with(image)?;
    let plan = json!({
        "gateways": testbed.urls(), "first": first, "process": testbed.cluster.process_id(victim), "to": RECEIVER,
        "key": key.map(Path::to_string_lossy), "image": file.path().to_string_lossy(),
    });
    let mut command = python::command(python, include_str!("camera.py"));
    let (sent, audit) = beside_receiver(&testbed.options, image, || python::send(command.arg(plan.to_string())))?;
    testbed.kill(victim)?;
    testbed.start_node(victim, &[])?;
    testbed.wait_ready()?;
    Ok((Duration::from_secs_f64(sent.seconds), audit))
}
