//! Connections that other nodes opened: checks their handshake, and passes their messages to this core's logic.
//!
//! A connection is accepted if it is for this node and an existing core, and comes from a member of the same cluster.
//! Until both sides know their cluster, only `Bootstrap` messages pass. Once this node's cluster becomes known, older
//! connections end, and the other side opens them again.

pub(crate) mod route;

use std::net::SocketAddr;
use std::rc::Rc;

use disk::ChunkBuffer;
use futures_lite::future::or;
use transport::{AcceptedConnection, ConnectionEnd, IncomingMessage, IncomingPeer, ReadError, WelcomeError};

use logic::io::events::Input;
use proto::codec::{decode_client_request, decode_peer_hello};
use proto::discards::DiscardReason;
use proto::ids::{ClusterId, CoreAddress, CoreId, NodeId};
use proto::limits::{LANE_CREDIT_BYTES, PROTOCOL_VERSION_MAX};
use proto::peer::{Lane, PeerHello, PeerMessage, PeerWelcome};
use proto::reasons::Reason;
use proto::refusal::Refusal;
use proto::tls::{has_name, node_name};
use proto::versions::{Version, mismatch};

use crate::clients;
use crate::core::buffer_pools;
use crate::core::{Core, MeshItem};
use crate::keys::{key_id, until_distrusted};

/// On core 0: passes a new connection to the core that it asks for.
pub(crate) async fn dispatch(core: Rc<Core>, accepted: AcceptedConnection) {
    if let Ok(hello) = decode_client_request(&accepted.header, &accepted.meta) {
        return clients::dispatch_proxied(core, accepted, hello).await;
    }
    let to = match decode_peer_hello(&accepted.header, &accepted.meta) {
        Ok(hello) => hello.target.core,
        Err(error) => {
            core.discarded.count(DiscardReason::Invalid);
            return tracing::debug!(peer = %accepted.peer, %error, "closed a connection that is not from a node");
        }
    };
    // If the core does not exist, the check here refuses the connection.
    if to == core.me.core || to.0 >= core.cores {
        serve(core, accepted).await;
    } else {
        core.send_to_core(to, MeshItem::Connection(Box::new(accepted)));
    }
}

/// Serves a connection on its core until it ends.
pub(crate) async fn serve(core: Rc<Core>, accepted: AcceptedConnection) {
    let peer = accepted.peer;
    let ours = core.membership.cluster();
    let certificate = accepted.certificate().cloned();
    let key = certificate.as_ref().map(|certificate| key_id(certificate));
    let distrusted = until_distrusted(core.keys.as_ref(), &accepted);
    let check = |hello: &PeerHello| {
        let name = node_name(hello.source.node);
        if core.keys.is_some() && !certificate.is_some_and(|certificate| has_name(&certificate, &name)) {
            return PeerWelcome::Refused { refusal: Refusal::NotPermitted, text: missing_key_text(hello.source.node) };
        }
        if key.is_some_and(|key| core.membership.is_revoked(&key)) {
            let text = format!(
                "the key of {} was revoked; `helio keys node {}` makes a new one",
                hello.source.node, hello.source.node.0
            );
            return PeerWelcome::Refused { refusal: Refusal::NotPermitted, text };
        }
        // `CloneCheck` sends such a hello. A node of another cluster or incarnation is not the asker's original.
        let is_other = ours != hello.cluster || core.membership.incarnation() != hello.incarnation;
        if hello.source == hello.target && hello.target == core.me && is_other {
            return PeerWelcome::Refused { refusal: Refusal::NotMember, text: "this is another node".to_owned() };
        }
        check_hello(hello, core.me, ours, core.membership.view().enabled, core.membership.is_member(hello.source.node))
    };
    let incoming = match IncomingPeer::welcome(accepted, check).await {
        Ok(incoming) => incoming,
        Err(error @ WelcomeError::Refused { source_address, .. }) => {
            if core.membership.note_refusal(source_address.node) {
                return tracing::warn!(%peer, %error, "refused a connection");
            }
            return tracing::debug!(%peer, %error, "refused a connection");
        }
        Err(error) => return tracing::debug!(%peer, %error, "lost a new connection"),
    };
    let hello = incoming.hello().clone();
    core.membership.on_incoming_peer();
    core.peers.learn_address(hello.source.node, &announced(&hello.address, peer));
    let only_bootstrap = ours == ClusterId::UNKNOWN || hello.cluster == ClusterId::UNKNOWN;
    let pool = core.buffer_pools.for_lane(hello.lane);
    let inputs = core.inputs.clone();
    let at = hello.source;
    let incoming = match hello.lane {
        // Only the dialler waits for these bytes.
        Lane::Control if at.core == CoreId(0) => incoming.with_keepalive(|| {}),
        Lane::Control => incoming,
        Lane::Store => incoming.with_keepalive(move || inputs.push(Input::StoreBacklogMoving { from: at })),
        Lane::Fetch => incoming.with_keepalive(move || inputs.push(Input::PeerKeepalive { at, lane: Lane::Fetch })),
    };
    let _metered =
        (hello.lane != Lane::Control).then(|| core.meter.add_peer(incoming.number(), at.node, incoming.gauge()));
    let serving = async {
        let (end, stats) = incoming.run(pool, async |message| on_message(&core, message, only_bootstrap).await).await;
        if let ConnectionEnd::Read(error) = &end
            && !matches!(error, ReadError::Closed | ReadError::Truncated | ReadError::TimedOut(_) | ReadError::Io(_))
        {
            core.discarded.count(DiscardReason::Invalid);
        }
        tracing::debug!(from = %hello.source, lane = ?hello.lane, ?end, ?stats, "a connection ended");
    };
    let outdated = core.membership.until_outdated(ours, key);
    or(serving, or(outdated, distrusted)).await;
}

/// The address of a node that advertises `address` and connects from `peer`. A wildcard or loopback host stands for
/// that node's machine.
fn announced(address: &str, peer: SocketAddr) -> String {
    let machine = peer.ip().to_canonical();
    match address.parse::<SocketAddr>() {
        Ok(named) if named.ip().is_unspecified() || named.ip().is_loopback() && !machine.is_loopback() => {
            SocketAddr::new(machine, named.port()).to_string()
        }
        _ => address.to_owned(),
    }
}

async fn on_message(core: &Core, received: IncomingMessage<ChunkBuffer>, only_bootstrap: bool) {
    let IncomingMessage { from, incarnation, connection_number: incoming, message, body } = received;
    // A new node may become a member while its connection is open. Or it already is one, perhaps even the leader, and
    // this node missed the change. So log messages pass from non-members, too.
    let is_allowed = matches!(message, PeerMessage::Bootstrap(_))
        || !only_bootstrap && (core.membership.is_member(from.node) || is_log_message(&message));
    if !is_allowed {
        let is_in_ring = !only_bootstrap && core.membership.view().ring.member(from.node).is_some();
        return core.discarded.count(if is_in_ring { DiscardReason::MemberIgnored } else { DiscardReason::NotMember });
    }
    let body = match (&message, body) {
        (PeerMessage::Store { .. } | PeerMessage::StoreBundle(_) | PeerMessage::Fetched { .. }, Some(body)) => {
            let (filled, credit) = buffer_pools::filled(body);
            Some(core.buffers.add(filled, credit))
        }
        // The frame's kind tells whether there is a body, and it matches the message.
        _ => None,
    };
    core.inputs.push_bounded(Input::Peer { from, incarnation, connection: incoming, message, body }).await;
}

/// Whether a message only serves to follow the log, or to elect a leader.
fn is_log_message(message: &PeerMessage) -> bool {
    matches!(
        message,
        PeerMessage::Raft(_)
            | PeerMessage::Heartbeat { .. }
            | PeerMessage::FollowLog { .. }
            | PeerMessage::LogEntries { .. }
            | PeerMessage::LogRepairQuery { .. }
            | PeerMessage::LogRepairReply { .. }
            | PeerMessage::SnapshotOffer { .. }
            | PeerMessage::SnapshotFetch { .. }
            | PeerMessage::SnapshotPart { .. }
            | PeerMessage::SnapshotGone { .. }
    )
}

fn missing_key_text(node: NodeId) -> String {
    format!(
        "the nodes of this cluster have keys: start {node} with --key and the file that `helio keys node {}` makes",
        node.0
    )
}

fn check_hello(hello: &PeerHello, me: CoreAddress, ours: ClusterId, enabled: Version, is_member: bool) -> PeerWelcome {
    let refused = |refusal, text: String| PeerWelcome::Refused { refusal, text };
    let version = hello.version_max.min(PROTOCOL_VERSION_MAX);
    if let Some(text) = mismatch(hello.version_min..=hello.version_max, &hello.source.node.to_string()) {
        let text =
            format!("{text}. A cluster before 0.7.0 is upgraded with all nodes stopped: see docs/operate/upgrading.md");
        return refused(Refusal::VersionUnsupported, text);
    }
    if hello.target != me {
        let text = format!("this is {me}, not {}; correct the address of that node", hello.target);
        return refused(Refusal::NotMember, text);
    }
    if hello.source.node == me.node {
        return refused(Refusal::NotMember, Reason::SameNode(me.node).to_string());
    }
    // A node that names this cluster is about to join it, or has joined and this node does not know yet.
    let is_expected = ours != ClusterId::UNKNOWN && hello.cluster == ours;
    if !is_member && !is_expected {
        let us = me.node;
        let them = hello.source.node;
        let text = match ours {
            ClusterId::UNKNOWN => {
                format!("{them} is not among the members that {us} was started with; name the same on every node")
            }
            _ => format!(
                "{us} belongs to cluster {ours}, of which {them} is not a member. If {us} formed it by mistake, stop {us}, delete \
                 its data directory and start it with the same --member list as {them}"
            ),
        };
        return refused(Refusal::NotMember, text);
    }
    if ours != ClusterId::UNKNOWN && hello.cluster != ClusterId::UNKNOWN && hello.cluster != ours {
        let text = format!(
            "{} belongs to cluster {ours}, {} to cluster {}; correct the addresses, or the data directory of one of them",
            me.node, hello.source.node, hello.cluster
        );
        return refused(Refusal::WrongCluster, text);
    }
    if version < enabled.0 {
        let them = hello.source.node;
        let text =
            format!("the cluster has moved on to version {enabled}, and {them} runs version {version}: upgrade {them}");
        return refused(Refusal::VersionUnsupported, text);
    }
    PeerWelcome::Welcome { version, cluster: ours, credit: LANE_CREDIT_BYTES }
}

#[cfg(test)]
mod tests {
    use super::check_hello;
    use proto::ids::{ClusterId, CoreAddress, CoreId, Incarnation, NodeId};
    use proto::limits::PROTOCOL_VERSION_MAX;
    use proto::peer::{Lane, PeerHello, PeerWelcome};
    use proto::versions::Version;

    const ME: CoreAddress = CoreAddress { node: NodeId(1), core: CoreId(0) };
    const OURS: ClusterId = ClusterId(7);

    fn hello() -> PeerHello {
        PeerHello {
            version_min: 1,
            version_max: PROTOCOL_VERSION_MAX,
            cluster: OURS,
            source: CoreAddress { node: NodeId(2), core: CoreId(3) },
            incarnation: Incarnation(1),
            boot_id: 5,
            target: ME,
            lane: Lane::Store,
            address: String::new(),
        }
    }

    fn check(hello: PeerHello, ours: ClusterId, is_member: bool, expected: &str) {
        let said = match check_hello(&hello, ME, ours, Version::CURRENT, is_member) {
            PeerWelcome::Welcome { version, cluster, credit } => {
                assert_eq!((version, cluster), (PROTOCOL_VERSION_MAX, ours));
                assert!(credit > 0);
                "welcome".to_owned()
            }
            PeerWelcome::Refused { refusal, .. } => format!("{refusal:?}"),
        };
        assert_eq!(said, expected);
    }

    #[test]
    fn connection_is_accepted_only_from_a_member_of_the_same_cluster_and_for_this_core() {
        check(hello(), OURS, true, "welcome");
        check(hello(), OURS, false, "welcome");
        check(PeerHello { cluster: ClusterId::UNKNOWN, ..hello() }, OURS, false, "NotMember");
        check(PeerHello { cluster: ClusterId(8), ..hello() }, OURS, true, "WrongCluster");
        check(PeerHello { cluster: ClusterId(8), ..hello() }, ClusterId::UNKNOWN, true, "welcome");
        check(PeerHello { cluster: ClusterId::UNKNOWN, ..hello() }, OURS, true, "welcome");
        check(PeerHello { version_min: PROTOCOL_VERSION_MAX + 1, ..hello() }, OURS, true, "VersionUnsupported");
        check(PeerHello { version_max: Version::BASE.0, ..hello() }, OURS, true, "VersionUnsupported");
        check(PeerHello { source: CoreAddress { core: CoreId(3), ..ME }, ..hello() }, OURS, true, "NotMember");
        let other_node = CoreAddress { node: NodeId(9), ..ME };
        check(PeerHello { target: other_node, ..hello() }, OURS, true, "NotMember");
        let other_core = CoreAddress { core: CoreId(9), ..ME };
        check(PeerHello { target: other_core, ..hello() }, OURS, true, "NotMember");
    }
}
