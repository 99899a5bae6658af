//! Keeps a copy of a node from displacing the original. A copy looks like a node that has moved, except that the
//! original still answers. See `docs/design/storage.md#outdated-drives-and-clones`.

// Copying the files of all nodes to other disks at once is harmless, but looks like a restore: HTTP receivers end once
// with 409, and nothing is lost.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use futures_lite::future::zip;
use logic::io::start::{InitialMember, ShardConfig};
use proto::ids::{ClusterId, CoreAddress, CoreId, Incarnation};
use proto::limits::{PROTOCOL_VERSION_MAX, PROTOCOL_VERSION_MIN};
use proto::peer::{Lane, PeerHello};
use proto::reasons::Reason;
use transport::{DialError, ExpectedPeer, TlsKeys, with_timeout};

use crate::config::resolve;
use crate::error::NodeError;
use crate::setup::join::status_at;

/// How long a start waits for an address that does not answer.
const TIMEOUT: Duration = Duration::from_millis(700);
/// Maximum addresses of one host name that are probed.
const ADDRESSES_MAX: usize = 4;

/// Probes for another running instance of this node, after reading the log and before talking to any peer.
pub(crate) struct CloneCheck<'a> {
    pub(crate) config: &'a ShardConfig,
    pub(crate) keys: Option<&'a TlsKeys>,
    pub(crate) cluster: ClusterId,
    pub(crate) incarnation: Incarnation,
    /// The members according to the log.
    pub(crate) members: Vec<InitialMember>,
    /// This node's listening address for peers.
    pub(crate) bound: SocketAddr,
}

impl CloneCheck<'_> {
    /// Fails if another process runs as this node, at an address from the log, the configuration or another member.
    pub(crate) async fn check(&self) -> Result<(), NodeError> {
        let node = self.config.address.node;
        let own = self.members.iter().chain(&self.config.members).filter(|member| member.node == node);
        let own: BTreeSet<&str> = own.map(|member| member.peer_address.as_str()).collect();
        let remembered = async {
            for address in &own {
                self.probe(address).await?;
            }
            Ok(())
        };
        // The others may have moved since the copy was made.
        let via_members =
            zip(self.probe_via_members(&self.members, &own), self.probe_via_members(&self.config.members, &own));
        let (remembered, (recorded, configured)) = zip(remembered, via_members).await;
        remembered.and(recorded).and(configured)
    }

    async fn probe_via_members(&self, members: &[InitialMember], tried: &BTreeSet<&str>) -> Result<(), NodeError> {
        let mut others = members.iter().filter(|member| member.node != self.config.address.node);
        let first = others.next();
        let second = others.next();
        let (first, second) = zip(self.probe_via_member(first, tried), self.probe_via_member(second, tried)).await;
        first.and(second)
    }

    async fn probe_via_member(&self, other: Option<&InitialMember>, tried: &BTreeSet<&str>) -> Result<(), NodeError> {
        let Some(other) = other else { return Ok(()) };
        let status = with_timeout(TIMEOUT, status_at(self.keys, &other.client_address, self.cluster)).await.flatten();
        match status.as_ref().and_then(|status| status.ring.member(self.config.address.node)) {
            Some(known) if !tried.contains(known.peer_address.as_str()) => self.probe(&known.peer_address).await,
            _ => Ok(()),
        }
    }

    async fn probe(&self, address: &str) -> Result<(), NodeError> {
        let name = address.to_owned();
        let resolved = with_timeout(TIMEOUT, executor::blocking(move || resolve(&name).unwrap_or_default())).await;
        let others = resolved.into_iter().flatten().filter(|found| !leads_here(*found, self.bound));
        for other in others.take(ADDRESSES_MAX) {
            if with_timeout(TIMEOUT, self.is_original_at(other)).await == Some(true) {
                let text = format!(
                    "node {} of this cluster already runs at {address}, so this is a clone, which would displace it. \
                     To move the node, stop that process first. To test with a copy, see \
                     docs/reference/guarantees.md#restores-and-lost-machines",
                    self.config.address.node.0
                );
                return Err(NodeError::data(text));
            }
        }
        Ok(())
    }

    async fn is_original_at(&self, address: SocketAddr) -> bool {
        let me = CoreAddress { node: self.config.address.node, core: CoreId(0) };
        let hello = PeerHello {
            version_min: PROTOCOL_VERSION_MIN,
            version_max: PROTOCOL_VERSION_MAX,
            cluster: self.cluster,
            source: me,
            target: me,
            incarnation: self.incarnation,
            lane: Lane::Control,
            boot_id: 0,
            address: String::new(),
        };
        let expected = self.keys.map(|keys| ExpectedPeer::node(keys, me.node));
        match transport::probe_hello(&address.to_string(), &hello, expected.as_ref()).await {
            Some(DialError::Refused { text, .. }) => Reason::SameNode(me.node).is_in(&text),
            Some(_) => false,
            // Versions before 10 welcome their own id, and do not tell their incarnation.
            None => true,
        }
    }
}

/// Whether this is surely the port of this very process, which accepts nothing yet. Asking it would only cost time.
fn leads_here(address: SocketAddr, bound: SocketAddr) -> bool {
    let is_covered =
        address.ip() == bound.ip() || bound.ip().is_unspecified() && (bound.is_ipv6() || address.is_ipv4());
    address.port() == bound.port() && is_covered && (address.ip().is_unspecified() || is_of_this_machine(address))
}

/// Whether the address is local. Asks for a route from the address to itself; nothing is sent. With `ip_nonlocal_bind`,
/// a bind alone proves nothing.
fn is_of_this_machine(address: SocketAddr) -> bool {
    let ip = address.ip().to_canonical();
    // IPv4 has no route from a foreign source. IPv6 does, so there the kernel must choose the source.
    let source = if ip.is_ipv4() { ip } else { IpAddr::V6(Ipv6Addr::UNSPECIFIED) };
    let Ok(socket) = UdpSocket::bind((source, 0)) else { return false };
    socket.connect((ip, address.port())).is_ok() && socket.local_addr().is_ok_and(|local| local.ip() == ip)
}
