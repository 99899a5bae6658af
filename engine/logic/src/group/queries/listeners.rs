//! Tracks the nodes at which clients wait for new images. The leader notifies those nodes of a commit at once; the
//! others may learn of it a tick later.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::ids::{InboxId, NodeId};
use proto::limits::RECEIVED_WAIT_MS_MAX;
use proto::peer::PeerMessage;
use proto::time::Timestamp;

use crate::group::consensus::group_address;
use crate::io::context::Context;
use crate::io::limits::WATCHES_MAX;

/// How often a node announces to the leader that a client waits for an inbox.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(2);
/// An announcement stays valid until the last watch that began before the next one has ended.
const ANNOUNCEMENT_TTL: Duration = ANNOUNCE_INTERVAL.saturating_add(Duration::from_millis(RECEIVED_WAIT_MS_MAX as u64));

/// The nodes at which clients wait for new images. Beyond `WATCHES_MAX` entries, a node only learns of new images a
/// tick later.
#[derive(Debug, Default)]
pub(crate) struct RemoteListeners {
    announced: BTreeMap<InboxId, NodeId>, // the leader that was told, since the last sweep
    remote: BTreeMap<(InboxId, NodeId), Timestamp>, // when each announcement expires
    next_sweep_at: Timestamp,
}

impl RemoteListeners {
    /// Announces to the leader that a client waits for this inbox here, at most once in each interval.
    pub(super) fn on_watch(&mut self, cx: &mut Context<'_>, inbox: InboxId) {
        let leader = cx.view.leader;
        let has_remote_leader = ![NodeId(0), cx.me.node].contains(&leader);
        if has_remote_leader
            && self.announced.len() < WATCHES_MAX
            && self.announced.insert(inbox, leader) != Some(leader)
        {
            cx.send(group_address(leader), PeerMessage::Listening { inbox });
        }
    }

    /// Another node announces that a client waits there.
    pub fn on_listening(&mut self, inbox: InboxId, node: NodeId, now: Timestamp) {
        if self.remote.len() < WATCHES_MAX {
            self.remote.insert((inbox, node), now + ANNOUNCEMENT_TTL);
        }
    }

    /// The other nodes at which a client waits for this inbox.
    pub fn nodes_for(&self, inbox: InboxId) -> impl Iterator<Item = NodeId> {
        self.remote.range((inbox, NodeId(0))..=(inbox, NodeId(u64::MAX))).map(|((_, node), _)| *node)
    }

    /// Forgets expired announcements.
    pub(super) fn on_tick(&mut self, now: Timestamp) {
        if now >= self.next_sweep_at {
            self.next_sweep_at = now + ANNOUNCE_INTERVAL;
            self.announced.clear();
            self.remote.retain(|_, expiry| now < *expiry);
        }
    }
}
