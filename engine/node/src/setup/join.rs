//! A start with `--join`: before any core starts, a new node asks one node of the cluster for the list of members. A
//! member asks again while it has no leader, since the others may have moved.

use std::net::TcpListener;
use std::rc::Rc;
use std::thread;
use std::time::{Duration, Instant};

use heliograph::{ClientError, KeySource};
use proto::client::{ClientReply, ClientRequest, CoreSelector, NodeStatus};
use proto::frame::FrameLimits;
use proto::ids::{ClusterId, CoreId, NodeId, RequestId};
use proto::limits::{PROTOCOL_VERSION_MAX, PROTOCOL_VERSION_MIN};
use proto::refusal::Refusal;
use transport::{ExpectedPeer, MeshEndpoint, TlsKeys, connect, sleep, with_timeout};

use crate::clients::requests;
use crate::config::{CLIENT_ADDRESS_DEFAULT, MemberConfig, NodeConfig, PEER_ADDRESS_DEFAULT, advertise};
use crate::core::{Core, MeshItem};
use crate::error::NodeError;
use crate::limits::{DISCOVERY_INTERVAL, DISCOVERY_TIMEOUT};
use crate::setup::first_start;
use crate::stop::StopHandle;

/// How long the cluster may take to answer. A service manager starts the node again after that.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(200);

/// Falls back to free ports if the default ones are taken. The cluster is told the actual ports.
pub(crate) fn find_ports(config: &mut NodeConfig) {
    for (address, usual) in [(&mut config.client, CLIENT_ADDRESS_DEFAULT), (&mut config.peer, PEER_ADDRESS_DEFAULT)] {
        if address == usual && TcpListener::bind(usual).is_err() {
            *address = "127.0.0.1:0".to_owned();
        }
    }
}

/// Completes the configuration with the cluster at `join`: its id and its members.
pub(crate) fn find_cluster(config: &mut NodeConfig, stop: &StopHandle) -> Result<(), NodeError> {
    let address = config.join.clone();
    let key = config.key_file().map(|path| KeySource::File(path.to_owned()));
    let deadline = Instant::now() + JOIN_TIMEOUT;
    let was_started = config.rejoin || first_start::was_started(&config.data);
    tracing::info!("joining through {address}");
    loop {
        let error = match heliograph::status_of(&address, key.as_ref(), ClusterId::UNKNOWN, REQUEST_TIMEOUT) {
            // A node that was started before may have joined without hearing of it.
            Ok(status) if status.ring.member(config.node_id()).is_some() && !was_started => {
                let text = format!(
                    "--join {address}: the cluster already has a node {0}: give the new one another --id. If node {0} lost its data \
                     directory for good, add --rejoin",
                    config.node
                );
                return Err(NodeError::data(text));
            }
            Ok(status) if !status.ring.members().is_empty() => {
                let others = status.ring.members().iter().filter(|member| member.node != config.node_id());
                let others = others.map(|member| MemberConfig {
                    node: member.node.0,
                    client: member.client_address.clone(),
                    peer: match member.node == status.node {
                        true => advertise::seen_from(&address, &member.peer_address),
                        false => member.peer_address.clone(),
                    },
                });
                let own = config.members.iter().find(|member| member.node == config.node).cloned();
                let client = config.client.clone();
                let peer = config.peer.clone();
                let own = own.unwrap_or(MemberConfig { node: config.node, client, peer });
                config.members = others.chain([own]).collect();
                config.cluster = status.cluster;
                return Ok(());
            }
            Ok(_) => "the cluster is not formed yet".to_owned(),
            // The node's own text is meant for clients, and asking again cannot help.
            Err(ClientError::Refused { refusal: Refusal::NotPermitted, .. }) if key.is_none() => {
                let text = format!(
                    "--join {address}: this cluster admits only nodes with a key: make one with `helio keys node {}`, and \
                     name its file with --key, or as `key` in the configuration",
                    config.node
                );
                return Err(NodeError::data(text));
            }
            Err(error) => error.to_string(),
        };
        if stop.is_stopped() || Instant::now() >= deadline {
            let text = format!("--join {address}: {error}; name the client address of any node that runs");
            return Err(NodeError::data(text));
        }
        tracing::debug!(address, error, "asking again for the members of the cluster");
        thread::sleep(PAUSE);
    }
}

/// Has core 0 `discover` once it runs, if the configuration names a node to ask.
// A node that joined later needs only a `join` that leads to a running node. If it knows only removed addresses, it
// cannot find nodes that have moved.
pub(crate) fn schedule_discovery(config: &NodeConfig, endpoint: &MeshEndpoint<MeshItem>) {
    if !config.join.is_empty() {
        // Cannot fail: nothing was sent yet.
        let _ = endpoint.send(CoreId(0), MeshItem::Discover(config.join.clone()));
    }
}

/// On core 0: while this node has no leader, learns from the node at `address` where the members are.
pub(crate) async fn discover(core: Rc<Core>, address: String) {
    loop {
        sleep(DISCOVERY_INTERVAL).await;
        let view = core.membership.view();
        let cluster = core.membership.cluster();
        if view.has_leader || cluster == ClusterId::UNKNOWN {
            continue;
        }
        let Some(status) =
            with_timeout(DISCOVERY_TIMEOUT, status_at(core.keys.as_ref(), &address, cluster)).await.flatten()
        else {
            continue;
        };
        // Without a leader, that node is sure only of its own address.
        let sure =
            status.ring.members().iter().filter(|member| member.node == status.node || status.leader != NodeId(0));
        for member in sure.filter(|member| member.node != core.me.node) {
            if view.ring.member(member.node).is_none_or(|known| known.peer_address != member.peer_address) {
                core.peers.learn_address(member.node, &member.peer_address);
            }
        }
    }
}

pub(super) async fn status_at(keys: Option<&TlsKeys>, address: &str, cluster: ClusterId) -> Option<Box<NodeStatus>> {
    let expected = keys.map(|keys| ExpectedPeer::any_node(keys.configs().client));
    let connection = connect(address, DISCOVERY_TIMEOUT, expected.as_ref()).await.ok()?;
    let mut reader = connection.reader(FrameLimits::CLIENT_REPLY);
    let hello = ClientRequest::Hello {
        version_min: PROTOCOL_VERSION_MIN,
        version_max: PROTOCOL_VERSION_MAX,
        cluster,
        target: CoreSelector::Any,
        credentials: Vec::new(),
    };
    requests::ask(&connection, &mut reader, &hello).await.ok()?;
    match requests::ask(&connection, &mut reader, &ClientRequest::Status { request: RequestId(1) }).await {
        Ok(ClientReply::Status { status, .. }) => Some(status),
        _ => None,
    }
}
