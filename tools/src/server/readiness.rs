//! Notifies systemd (`Type=notify`) once the node is ready.

use std::thread;
use std::time::{Duration, Instant};

use heliograph::{ClientError, KeySource, status_of};
use node::NodeConfig;
use proto::ids::{ClusterId, NodeId};
use sd_notify::NotifyState;

/// The log target, which users name in `--log`.
const LOG_TARGET: &str = "helio::command::service";

/// How often the node is polled until it answers.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long one answer may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a node may look for its leader before it counts as ready all the same: the others may start after it.
const LEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// Time between two reports of why a node does not answer. Recovery may take long, so it is waited for.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Says that the node is ready once it answers clients and knows the leader, so that nodes can be restarted one after
/// the other. A new cluster forms only when all of its nodes run, so its nodes do not wait. Does nothing if nobody
/// asked for that.
pub fn notify_when_ready(config: &NodeConfig) {
    if std::env::var_os("NOTIFY_SOCKET").is_none() {
        return;
    }
    let address = config.client.clone();
    let key = config.key_file().map(|path| KeySource::File(path.to_owned()));
    let forms = node::is_new(&config.data) && config.members.len() > 1 && !config.rejoin;
    thread::spawn(move || {
        if address.ends_with(":0") {
            tracing::warn!(
                target: LOG_TARGET,
                "the node counts as ready at once: its port for clients is not known, so it cannot be asked"
            );
        } else {
            wait_until_ready(&address, key.as_ref(), forms);
        }
        if let Err(error) = sd_notify::notify(&[NotifyState::Ready]) {
            tracing::warn!(target: LOG_TARGET, %error, "the service manager cannot be told that the node is ready");
        }
    });
}

fn wait_until_ready(address: &str, key: Option<&KeySource>, forms: bool) {
    let mut answered = None;
    let mut reported = Instant::now();
    loop {
        let why = match status_of(address, key, ClusterId::UNKNOWN, REQUEST_TIMEOUT) {
            Ok(status) if status.leader != NodeId(0) => return,
            Ok(_) => "it knows no leader".to_owned(),
            Err(error @ ClientError::Connection { .. }) => {
                if reported.elapsed() >= REPORT_INTERVAL {
                    reported = Instant::now();
                    tracing::warn!(target: LOG_TARGET, %error, "the node is not ready: it still recovers, or cannot be reached at its own address");
                }
                thread::sleep(POLL_INTERVAL);
                continue;
            }
            Err(error) => error.to_string(),
        };
        if forms {
            return;
        }
        if answered.get_or_insert_with(Instant::now).elapsed() > LEADER_TIMEOUT {
            return tracing::warn!(target: LOG_TARGET, why, "the node counts as ready, though it cannot accept images");
        }
        thread::sleep(POLL_INTERVAL);
    }
}
