//! Rejoining: a member whose data directory is lost for good asks to be admitted again, and the leader commits that a
//! new incarnation of the node begins. `docs/design/consensus.md#rejoining` explains why that is safe. A new node
//! joins in the same way: its first incarnation begins.
//!
//! ```text
//! rejoining node -> every member: Rejoin, again and again       only a leader that serves answers; the others tell it
//! leader -> rejoining node: Deferred                            its incarnation, and why not yet; it may refuse
//! leader: RingChange with the nonce, committed and applied      by others: the asking node acknowledges nothing
//! leader -> rejoining node: Admitted                            vote durable, then identity durable; then log repair
//! ```
//! A request names the incarnation that it replaces, so a late request cannot replace a later incarnation. The state
//! remembers the nonce, so a repeated request is answered again and changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use proto::codec::decode_record;
use proto::ids::{Incarnation, LogIndex, NodeId};
use proto::peer::{self, PeerMessage};
use proto::record::{Record, RecordBody};
use proto::time::Timestamp;
use proto::versions::VersionRange;

use crate::group::consensus::group_address;
use crate::group::log::vote::{LogLoss, Vote};
use crate::group::membership::bootstrap::FormedCluster;
use crate::group::membership::identity::Membership;
use crate::io::context::Context;
use crate::io::events::Effect;
use crate::io::limits::{POSITION_START_MAX, REJOIN_REFUSED_TIMEOUT};
use crate::io::mutant::Mutant;
use crate::io::start::{ShardConfig, StartMode};

/// A node that asks to rejoin.
#[derive(Debug)]
pub(crate) struct JoinRequester {
    nonce: u128,
    /// The incarnation to replace; 0 until a leader has named it.
    replaces: Incarnation,
    /// The counter of the vote file, if an interrupted admission wrote one.
    counter: u64,
    /// The leader's last reason for deferring, so that it is logged only once.
    last_reason: String,
    /// The leader that answered last; the configuration may lack it.
    leader: Option<NodeId>,
    /// When the request was first refused.
    refused_since: Option<Timestamp>,
}

impl JoinRequester {
    /// `nonce` is that of the data directory, and durable. `vote` is left from an admission that was interrupted.
    pub fn new(nonce: u128, vote: Option<Vote>) -> JoinRequester {
        tracing::info!("asking the leader to admit this node with a new data directory");
        let counter = vote.map_or(0, |vote| vote.counter);
        JoinRequester {
            nonce,
            replaces: Incarnation(0),
            counter,
            last_reason: String::new(),
            leader: None,
            refused_since: None,
        }
    }

    /// Asks every other member. The leader answers.
    pub fn ask(&self, cx: &mut Context<'_>, config: &ShardConfig, versions: VersionRange) {
        let Some(me) = config.members.iter().find(|member| member.node == cx.me.node) else { return };
        let request = peer::BootstrapMessage::Rejoin {
            node: cx.me.node,
            nonce: self.nonce,
            replaces: self.replaces,
            cores: config.cores,
            client_address: me.client_address.clone(),
            peer_address: me.peer_address.clone(),
            joins: config.start_mode == StartMode::Join,
            versions,
            keeps_last_copies: config.start_mode != StartMode::ForceRejoin,
        };
        let known = BTreeSet::from_iter(config.members.iter().map(|member| member.node).chain(self.leader));
        for node in known.into_iter().filter(|node| *node != me.node) {
            cx.send(group_address(node), PeerMessage::Bootstrap(request.clone()));
        }
    }

    /// Handles a message of another node. Once this node is admitted, returns its membership and its first vote.
    pub fn on_message(
        &mut self,
        cx: &mut Context<'_>,
        from: NodeId,
        message: peer::BootstrapMessage,
    ) -> Option<(Membership, Vote)> {
        match message {
            peer::BootstrapMessage::Deferred { incarnation, text, is_refused, .. } => {
                // Not the highest so far: the notice to a removed node with this id names one that never existed.
                self.replaces = incarnation;
                self.leader = Some(from);
                let now = cx.now.mono;
                if is_refused && now >= *self.refused_since.get_or_insert(now) + REJOIN_REFUSED_TIMEOUT {
                    cx.out.push(Effect::NotAdmitted { text });
                } else if !text.is_empty() && self.last_reason != text {
                    tracing::warn!(leader = %from, "the cluster does not admit this node yet: {text}");
                    self.last_reason = text;
                }
                None
            }
            peer::BootstrapMessage::Admitted { cluster, members, incarnation, nonce, term } => {
                let is_sane = nonce == self.nonce && term.0 > 0 && term.0 <= POSITION_START_MAX;
                if !is_sane {
                    return None;
                }
                let formed = FormedCluster::from_message(cluster, &members)?;
                // The node counts as having voted for the leader that admitted it, in that leader's term. It cannot
                // vote again until it has everything that this leader had.
                let log_loss = if Mutant::RejoinVotes.is_planted() { LogLoss::Nothing } else { LogLoss::Corruption };
                let counter = self.counter + 1;
                let node = cx.me.node;
                let vote = Vote { counter, term, voted: from, cluster, node, log_loss, others_vote: true };
                Some((formed.membership(incarnation), vote))
            }
            // These are for members, and for nodes that form a cluster.
            peer::BootstrapMessage::Empty { .. }
            | peer::BootstrapMessage::Formed { .. }
            | peer::BootstrapMessage::Rejoin { .. } => None,
        }
    }
}

/// The incarnations that begin with these records.
pub(crate) fn incarnations_in(records: &[(LogIndex, Vec<u8>)]) -> BTreeMap<NodeId, Incarnation> {
    let mut incarnations = BTreeMap::new();
    for (_, data) in records.iter().filter(|(_, data)| !data.is_empty()) {
        if let Ok(Record { body: RecordBody::RingChange { node, incarnation, rejoin: Some(_), .. }, .. }) =
            decode_record(data)
        {
            incarnations.insert(node, incarnation);
        }
    }
    incarnations
}

#[cfg(test)]
mod tests {
    use proto::codec::encode_record;

    use super::*;
    use crate::io::context::test_context;

    #[test]
    fn notice_to_a_removed_node_does_not_keep_its_successor_out() {
        let mut cx = test_context!();
        let mut requester = JoinRequester::new(7, None);
        for (from, incarnation) in [(NodeId(5), Incarnation(2)), (NodeId(1), Incarnation(1))] {
            let enabled = Default::default();
            let deferred =
                peer::BootstrapMessage::Deferred { incarnation, text: String::new(), enabled, is_refused: false };
            requester.on_message(&mut cx, from, deferred);
        }
        assert_eq!(requester.replaces, Incarnation(1));
    }

    #[test]
    fn new_incarnations_are_found_among_records_that_are_not_applied() {
        let change = |node, incarnation, rejoin| {
            let client_address = String::new();
            let peer_address = String::new();
            let node = NodeId(node);
            let incarnation = Incarnation(incarnation);
            RecordBody::RingChange { node, incarnation, cores: 1, up: false, client_address, peer_address, rejoin }
        };
        let bodies = [change(1, 7, None), change(2, 2, Some(5)), change(2, 3, Some(6))];
        let encode = |body| encode_record(&Record { time_ms: 1, behind_s: 0, body, by: None });
        let records = [Vec::new()].into_iter().chain(bodies.map(encode)).map(|data| (LogIndex(1), data));
        assert_eq!(incarnations_in(&records.collect::<Vec<_>>()), [(NodeId(2), Incarnation(3))].into());
    }
}
