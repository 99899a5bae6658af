//! Narrows the window of appends to a follower whose connection has a backlog.
//!
//! Pings and the answers to that node's core 0 share the connection, and would wait behind seconds of small appends. In
//! a narrow window, entries wait at the leader instead, and leave in fewer messages.

use std::time::Duration;

use proto::ids::NodeId;
use proto::time::Timestamp;
use raft::RawNode;

use crate::group::consensus::settings::APPENDS_INFLIGHT_MAX;
use crate::group::log::LogStore;
use crate::io::small_map::SmallMap;

/// The appends that may be under way in a narrow window.
const NARROW_WINDOW: usize = 8;
/// A window stays narrow for this long after the last sign of a backlog.
const NARROW_TIME: Duration = Duration::from_secs(10);

/// The nodes whose windows are narrow, and until when.
#[derive(Debug, Default)]
pub(super) struct AppendWindows {
    narrow_until: SmallMap<NodeId, Timestamp>,
}

impl AppendWindows {
    pub fn on_backlog(&mut self, raw: &mut RawNode<LogStore>, node: NodeId, now: Timestamp) {
        self.narrow_until.insert(node, now + NARROW_TIME);
        raw.raft.adjust_max_inflight_msgs(node.0, NARROW_WINDOW);
    }

    pub fn on_tick(&mut self, raw: &mut RawNode<LogStore>, now: Timestamp) {
        self.narrow_until.retain(|node, until| {
            if now >= *until {
                raw.raft.adjust_max_inflight_msgs(node.0, APPENDS_INFLIGHT_MAX);
            }
            now < *until
        });
    }
}
