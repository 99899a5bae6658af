//! Bootstrap: how empty nodes become a cluster, exactly once.
//!
//! ```text
//! empty, nonce durable --"I am empty, nonce N"--> every initial member, until answered
//! heard that from all   --> cluster id = hash of all (node, nonce): every member derives the same
//! member                --"formed from these nonces"--> every node that says it is empty
//! empty, hears "formed" --> own nonce among them: it is a member. Otherwise its directory was emptied: it stays out.
//! ```
//! The nonce is drawn once for a data directory, and is durable before it is sent. So an emptied directory can never
//! pass for the one that the member had (an emptied node never silently rejoins).

use proto::ids::{ClusterId, Incarnation, NodeId};
use proto::peer;

use crate::group::membership::identity::{MemberIdentity, Membership};
use crate::io::mutant::Mutant;
use crate::io::small_map::SmallMap;

/// Seed of the hash from which the cluster's id is derived.
const CLUSTER_ID_SEED: u64 = 0x4845_4c49_4f4d_494e; // "HELIOMIN"

/// The result: the cluster exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormedCluster {
    /// Its identity.
    pub cluster: ClusterId,
    /// Its initial members, by node id.
    pub founders: Vec<MemberIdentity>,
}

/// An empty node's view of the bootstrap.
#[derive(Debug)]
pub struct Bootstrapper {
    me: MemberIdentity,
    members: Vec<NodeId>,
    members_hash: u64,
    heard: SmallMap<NodeId, MemberIdentity>,
    warned: bool,
    is_foreign: bool,
}

impl Bootstrapper {
    /// Begins with an empty node that has a durable nonce, and with the configured initial members, including this
    /// node.
    pub fn new(me: MemberIdentity, mut members: Vec<NodeId>) -> Bootstrapper {
        members.sort_unstable();
        members.dedup();
        assert!(members.contains(&me.node), "the configuration was checked");
        let members_hash = hash_of_members(&members);
        Bootstrapper {
            me,
            members,
            members_hash,
            heard: SmallMap::from_iter([(me.node, me)]),
            warned: false,
            is_foreign: false,
        }
    }

    /// The handshake, and the initial members to send it to.
    pub fn handshake(&self) -> (peer::BootstrapMessage, Vec<NodeId>) {
        let MemberIdentity { node, nonce, cores } = self.me;
        let others = self.members.iter().copied().filter(|&other| other != node).collect();
        (peer::BootstrapMessage::Empty { node, nonce, members: self.members_hash, cores }, others)
    }

    /// Handles a message of another node. Returns `Some` once the cluster exists and this node belongs to it.
    pub fn on_message(&mut self, from: NodeId, message: &peer::BootstrapMessage) -> Option<FormedCluster> {
        match message {
            peer::BootstrapMessage::Empty { node, nonce, members, cores } => {
                if *node != from || !self.members.contains(node) || *members != self.members_hash {
                    if !std::mem::replace(&mut self.warned, true) {
                        tracing::warn!(%from, "a node has other initial members; configure the same on all nodes");
                    }
                    return None;
                }
                self.heard.insert(*node, MemberIdentity { node: *node, nonce: *nonce, cores: *cores });
                self.try_form()
            }
            peer::BootstrapMessage::Formed { cluster, members } => {
                let formed = FormedCluster::from_message(*cluster, members)?;
                let was_member = formed.founders.iter().any(|founder| founder.node == self.me.node);
                if formed.founders.contains(&self.me) || was_member && Mutant::EmptiedRejoins.is_planted() {
                    return Some(formed);
                }
                self.is_foreign = true;
                None
            }
            // Only nodes that belong to a cluster, or once did, send these.
            peer::BootstrapMessage::Rejoin { .. }
            | peer::BootstrapMessage::Admitted { .. }
            | peer::BootstrapMessage::Deferred { .. } => None,
        }
    }

    /// Whether the members have a cluster to which this data directory does not belong.
    pub fn is_foreign(&self) -> bool {
        self.is_foreign
    }

    /// The cluster, if every initial member announced that it is empty.
    pub fn try_form(&self) -> Option<FormedCluster> {
        if self.heard.len() < self.members.len() {
            return None;
        }
        let founders: Vec<MemberIdentity> = self.heard.values().copied().collect();
        Some(FormedCluster { cluster: derive_cluster_id(&founders), founders })
    }
}

impl FormedCluster {
    /// Builds it from another node's message. `None` if the cluster's id is not derived from these members.
    pub fn from_message(cluster: ClusterId, members: &[(NodeId, u128, u16)]) -> Option<FormedCluster> {
        let founders: Vec<_> =
            members.iter().map(|&(node, nonce, cores)| MemberIdentity { node, nonce, cores }).collect();
        if derive_cluster_id(&founders) != cluster {
            return None;
        }
        Some(FormedCluster { cluster, founders })
    }

    /// What a member of this cluster stores about it.
    pub fn membership(self, incarnation: Incarnation) -> Membership {
        let voters = voters_of(&self.founders.iter().map(|founder| founder.node).collect::<Vec<_>>());
        Membership { cluster: self.cluster, incarnation, members: self.founders, voters }
    }
}

/// The nodes that vote: the first 7, 5, 3 or 1 of the initial members by node id, so that their number is odd.
pub fn voters_of(members: &[NodeId]) -> Vec<NodeId> {
    let mut members = members.to_vec();
    members.sort_unstable();
    let count = match members.len() {
        0..=2 => 1,
        3..=4 => 3,
        5..=6 => 5,
        _ => 7,
    };
    members.truncate(count);
    members
}

fn derive_cluster_id(founders: &[MemberIdentity]) -> ClusterId {
    let mut sorted = founders.to_vec();
    sorted.sort_by_key(|founder| founder.node);
    let mut bytes = Vec::with_capacity(sorted.len() * 24);
    for founder in &sorted {
        bytes.extend_from_slice(&founder.node.0.to_le_bytes());
        bytes.extend_from_slice(&founder.nonce.to_le_bytes());
    }
    ClusterId(xxhash_rust::xxh3::xxh3_128_with_seed(&bytes, CLUSTER_ID_SEED).max(1))
}

fn hash_of_members(members: &[NodeId]) -> u64 {
    let bytes: Vec<u8> = members.iter().flat_map(|node| node.0.to_le_bytes()).collect();
    xxhash_rust::xxh3::xxh3_64_with_seed(&bytes, CLUSTER_ID_SEED)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::{Bootstrapper, MemberIdentity, voters_of};
    use proto::ids::NodeId;
    use proto::peer;

    fn node(id: u64, nonce: u128) -> Bootstrapper {
        let members = [1, 2, 3].map(NodeId).to_vec();
        Bootstrapper::new(MemberIdentity { node: NodeId(id), nonce, cores: 2 }, members)
    }

    #[test]
    fn every_member_mints_the_same_cluster_after_hearing_from_all_others() {
        let mut nodes = [node(1, 11), node(2, 22), node(3, 33)];
        let handshakes: Vec<_> = nodes.iter().map(|node| node.handshake().0).collect();
        let mut formed = Vec::new();
        for (position, node) in nodes.iter_mut().enumerate() {
            let mut last = None;
            for (from, handshake) in handshakes.iter().enumerate().filter(|&(from, _)| from != position) {
                assert_eq!(last, None, "minted before hearing from all others");
                last = node.on_message(NodeId(from as u64 + 1), handshake);
            }
            formed.push(last.unwrap());
        }
        assert!(formed.iter().all(|other| *other == formed[0]));
    }

    #[test]
    fn member_that_missed_the_last_handshake_joins_and_an_emptied_one_does_not() {
        let mut one = node(1, 11);
        let mut three = node(3, 33);
        let mut emptied = node(3, 44);
        one.on_message(NodeId(2), &node(2, 22).handshake().0);
        let formed = one.on_message(NodeId(3), &three.handshake().0).unwrap();
        let members = formed.founders.iter().map(|founder| (founder.node, founder.nonce, founder.cores)).collect();
        let reply = peer::BootstrapMessage::Formed { cluster: formed.cluster, members };
        assert_eq!(three.on_message(NodeId(1), &reply), Some(formed));
        assert_eq!(emptied.on_message(NodeId(1), &reply), None);
    }

    #[test]
    fn node_with_other_initial_members_is_not_counted() {
        let mut one = node(1, 11);
        let members = [1, 2].map(NodeId).to_vec();
        let foreign = Bootstrapper::new(MemberIdentity { node: NodeId(2), nonce: 22, cores: 2 }, members);
        one.on_message(NodeId(2), &foreign.handshake().0);
        assert_eq!(one.on_message(NodeId(3), &node(3, 33).handshake().0), None);
    }

    #[test]
    fn number_of_voters_is_odd() {
        let counts: Vec<usize> =
            (1..=9).map(|count| voters_of(&(1..=count).map(NodeId).collect::<Vec<_>>()).len()).collect();
        assert_eq!(counts, [1, 1, 3, 3, 5, 5, 7, 7, 7]);
    }
}
