//! What a node tells the program that started it as a service (`Type=notify` of systemd).

use std::thread;
use std::time::{Duration, Instant};

use client::{ClientError, KeySource, status_of};
use node::NodeConfig;
use proto::ids::{ClusterId, NodeId};
use sd_notify::NotifyState;

/// Time between two questions whether the node answers.
const LOOK: Duration = Duration::from_millis(50);
/// How long one answer may take.
const ANSWER: Duration = Duration::from_secs(5);

/// How long a node may look for its leader before it counts as ready all the same: the others may start after it.
const LEADER: Duration = Duration::from_secs(30);

/// Says that the node is ready once it answers clients and knows the leader, so that nodes can be restarted one after the other. A new
/// cluster forms only when all of its nodes run, so its nodes do not wait. Does nothing if nobody asked for that.
pub fn tell_when_ready(config: &NodeConfig) {
    if std::env::var_os("NOTIFY_SOCKET").is_none() {
        return;
    }
    let (address, key) = (config.client.clone(), config.key_file().map(|path| KeySource::File(path.to_owned())));
    let forms = node::is_new(&config.data) && config.members.len() > 1 && !config.rejoin;
    thread::spawn(move || {
        let mut answered = None;
        loop {
            match status_of(&address, key.as_ref(), ClusterId::UNKNOWN, ANSWER) {
                Ok(status) if status.leader != NodeId(0) => break,
                Err(ClientError::Connection { .. }) => {}
                _ if forms || answered.get_or_insert_with(Instant::now).elapsed() > LEADER => break,
                _ => {}
            }
            thread::sleep(LOOK);
        }
        if let Err(error) = sd_notify::notify(&[NotifyState::Ready]) {
            tracing::warn!(%error, "the service manager cannot be told that the node is ready");
        }
    });
}
