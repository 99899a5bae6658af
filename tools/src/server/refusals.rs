//! Forwards a standalone gateway's counts of refusals to a node, so that the status includes them.

use std::io::ErrorKind;
use std::thread;
use std::time::Duration;

use heliograph::Options;
use heliograph::connecting::in_process::InProcessNode;

/// The log target, which users name in `--log`.
const LOG_TARGET: &str = "helio::command::gateway::refusals";

const INTERVAL: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(5);

/// Starts forwarding the counts, until the process ends.
pub fn start_forwarding(options: Options) {
    // It has no address, so it only counts.
    let counter = InProcessNode::announce(Vec::new(), || Err(ErrorKind::NotFound.into()));
    thread::spawn(move || {
        loop {
            thread::sleep(INTERVAL);
            let refusals = counter.take_refusals();
            let send = |node: &String| {
                heliograph::report_refusals(&refusals, node, options.key.as_ref(), options.cluster, TIMEOUT).is_ok()
            };
            if !refusals.is_empty() && !options.nodes.iter().any(send) {
                tracing::debug!(target: LOG_TARGET, ?refusals, "no node has counted these refusals");
            }
        }
    });
}
