//! The row for Python in `bench failover --silent`: the node to which a camera sends is frozen.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::json;

use crate::failure::failed;
use crate::harness::testbed::{RECEIVER, Testbed};
use crate::traffic::stream::Audit;
use crate::traffic::tally::{Sent, beside_receiver};

/// Returns the longest time in which no image was accepted. Each round freezes the next node.
pub fn freeze(
    testbed: &mut Testbed,
    round: usize,
    python: &Path,
    key: Option<&Path>,
    image: &[u8],
) -> Result<(Duration, Audit), String> {
    let first = round % testbed.gateways.len();
    let victim = first as u64 + 1;
    let file = testbed.cluster.folder().join("image");
    fs::write(&file, image).map_err(failed("a file for the image"))?;
    let plan = json!({
        "gateways": testbed.urls(), "first": first, "process": testbed.cluster.process_id(victim), "to": RECEIVER,
        "key": key.map(Path::to_string_lossy), "image": file.to_string_lossy(),
    });
    let mut command = Command::new(python);
    command.args(["-B", "-c", include_str!("camera.py"), &plan.to_string()]);
    let (sent, audit) = beside_receiver(&testbed.options, image, || Sent::by_python(&mut command))?;
    testbed.kill(victim)?;
    testbed.start_node(victim, &[])?;
    testbed.wait_ready()?;
    Ok((Duration::from_secs_f64(sent.seconds), audit))
}
