//! Reports this node's memory and disk usage to the leader, whenever they differ from the replicated state.

use proto::capacity::NodeCapacity;
use proto::peer::PeerMessage;
use proto::time::Timestamp;
use proto::versions::Version;

use crate::group::consensus::group_address;
use crate::group::state::State;
use crate::io::context::Context;
use crate::io::limits::REPORT_INTERVAL;
use crate::io::mutant::sized;
use crate::io::usage::DiskUsage;

/// The disk usage, in percent, from which a node is filling, and from which it is full.
const FILLING_PERCENT: u64 = 70;
const FULL_PERCENT: u64 = 90;
/// Hysteresis: a node stays filling or full until its usage is this far below the threshold.
const MARGIN_PERCENT: u64 = 10;

/// Reports this node's memory and free disk space to the leader.
#[derive(Debug, Default)]
pub(crate) struct CapacityReporter {
    due: Timestamp,
}

impl CapacityReporter {
    /// Sends a report if one is due. `drives` is `None` until the disk usage is known.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, state: &State, memory_bytes: u64, drives: Option<DiskUsage>) {
        if cx.now.mono < self.due || !cx.view.has_leader || state.enabled() < Version::BASE {
            return;
        }
        let known = state.cluster().capacities().get(&cx.me.node).copied();
        let drives = match (drives, known) {
            (Some(usage), _) => classify(known.unwrap_or_default(), usage.used_bytes, usage.free_bytes),
            (None, Some(known)) => known,
            (None, None) => return,
        };
        let capacity = NodeCapacity { node: cx.me.node, memory_bytes, ..drives };
        if Some(capacity) != known {
            self.due = cx.now.mono + 2 * REPORT_INTERVAL;
            cx.send(group_address(cx.view.leader), PeerMessage::Capacity { capacity });
        }
    }
}

fn classify(known: NodeCapacity, used: u64, free_bytes: u64) -> NodeCapacity {
    // The simulator's few images fill no file.
    let free_bytes = free_bytes.saturating_sub(sized(0, 256 << 20));
    let all = used.saturating_add(free_bytes);
    let percent = 100 - free_bytes.checked_div(all.div_ceil(100)).unwrap_or(0);
    let is_past = |limit: u64, was_past: bool| percent >= limit - if was_past { MARGIN_PERCENT } else { 0 };
    NodeCapacity {
        disk_bytes: if all.abs_diff(known.disk_bytes) > known.disk_bytes / 4 { all } else { known.disk_bytes },
        is_filling: is_past(FILLING_PERCENT, known.is_filling),
        is_full: is_past(FULL_PERCENT, known.is_full),
        ..known
    }
}
