//! The options of a client: nodes, cluster, routing, deadline.

// If every node at these addresses is removed, commands and Rust programs keep their open sessions, since they learn
// the other nodes, but fail at the next session or start. A link fails at the latest when its own cluster restarts.
// HTTP and S3 clients stop at the removal.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::time::Duration;

use proto::ids::ClusterId;
use proto::name::is_address;

use crate::connecting::actions::{Routing, SessionOptions};
use crate::connecting::credentials::KeySource;
use crate::error::ClientError;
use crate::limits::DEADLINE_DEFAULT;

/// Where and how to connect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// Nodes to begin with, "host:port". A name stands for all its addresses, and is looked up for each connection.
    /// The other nodes are learned from the ring. With `Routing::Home`, senders and
    /// workers begin at a random one, on this machine if there is any.
    pub nodes: Vec<String>,
    /// The cluster expected. With `ClusterId::UNKNOWN`, a client takes the first that knows its key and its receiver,
    /// and stays with it after its first success.
    pub cluster: ClusterId,
    /// Which node to prefer for sending.
    pub routing: Routing,
    /// Time without progress after which a call gives up. `None`: never.
    pub deadline: Option<Duration>,
    /// Makes it safe to send an image again, for days and at any node: a sender with the same name and key that sends
    /// the same image gets the first answer. Each key is for one image.
    pub idempotency_key: Option<String>,
    /// The client's key file, for clusters that ask for one. Connections are then encrypted.
    pub key: Option<KeySource>,
    /// How images are sealed and opened.
    pub seals: SealOptions,
}

/// How images are sealed for receivers that have a public key, and opened by them. Senders seal by themselves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SealOptions {
    /// A file in which this machine remembers the receivers' public keys. An image is not sent to a receiver whose key
    /// has changed. `None`: the cluster is trusted to know them.
    pub known: Option<PathBuf>,
    /// Public keys that the user vouches for. If there are any, images go only to receivers that have one of them.
    pub pinned: Vec<String>,
    /// A folder for sealed images that are sent with an idempotency key, so that a repeated send has the same bytes.
    pub kept: Option<PathBuf>,
    /// The receiver's private keys, as `seal::Keys` reads them. Workers and directories use them; `Inbox` does not.
    pub own: Option<PathBuf>,
    /// A `DirectoryInbox` stores images that it cannot open as they are, instead of failing.
    pub keeps_unopened: bool,
}

impl Options {
    /// Options with these nodes, any cluster, routing to the home, and the default deadline of 60 s.
    pub fn new<S: Into<String>>(nodes: impl IntoIterator<Item = S>) -> Options {
        Options {
            nodes: nodes.into_iter().map(Into::into).collect(),
            cluster: ClusterId::UNKNOWN,
            routing: Routing::Home,
            deadline: Some(DEADLINE_DEFAULT),
            idempotency_key: None,
            key: None,
            seals: SealOptions::default(),
        }
    }

    /// Checks that there are nodes, that their addresses are well-formed, and that the key file is one. Every call that
    /// takes options does this first.
    pub fn check(&self) -> Result<(), ClientError> {
        if self.nodes.is_empty() {
            return Err(ClientError::NoNodes);
        }
        if let Some(address) = self.nodes.iter().find(|address| !is_address(address)) {
            return Err(ClientError::AddressInvalid { address: address.clone() });
        }
        if let Some(key) = &self.key {
            let unusable = |error| ClientError::KeyUnusable { key: key.clone(), error };
            key.load().and_then(|credentials| credentials.client_config()).map_err(unusable)?;
        }
        Ok(())
    }

    /// Puts a random node first, so that clients with the same list do not all move their images through one node.
    pub(crate) fn rotate_nodes(&mut self) {
        if self.routing != Routing::Home || self.nodes.len() < 2 {
            return;
        }
        let all = 0..self.nodes.len();
        let mut choices: Vec<usize> = all.clone().filter(|at| is_local(&self.nodes[*at])).collect();
        if choices.is_empty() {
            choices.extend(all);
        }
        self.nodes.rotate_left(choices[random_u64() as usize % choices.len()]);
    }

    /// Whether the addresses may lead to several clusters, and `cluster` names none.
    pub(crate) fn is_cluster_ambiguous(&self) -> bool {
        let is_one_node = matches!(&self.nodes[..], [only] if only.parse::<SocketAddr>().is_ok());
        self.cluster == ClusterId::UNKNOWN && !is_one_node
    }

    /// Converts these options for a sans-I/O session.
    pub(crate) fn session(&self) -> Result<SessionOptions, ClientError> {
        self.check()?;
        Ok(SessionOptions {
            nodes: self.nodes.clone(),
            cluster: self.cluster,
            routing: self.routing,
            // Only for jitter: without randomness, sessions that start together merely wait equally long.
            seed: random_u64(),
            session_key: u128::from(random_u64()) << 64 | u128::from(random_u64()),
            is_repeated: false,
            deadline: self.deadline,
        })
    }

    /// The deadline in seconds, for error messages.
    pub(crate) fn deadline_seconds(&self) -> u64 {
        self.deadline.map_or(0, |deadline| deadline.as_secs())
    }
}

pub(crate) fn random_u64() -> u64 {
    getrandom::u64().unwrap_or(0)
}

/// Whether an address is of this machine. It looks up no name, and sends nothing.
fn is_local(address: &str) -> bool {
    let Ok(address) = address.parse::<SocketAddr>() else { return address.starts_with("localhost:") };
    let source = || {
        let any: IpAddr = if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let socket = UdpSocket::bind((any, 0))?;
        socket.connect(address)?;
        socket.local_addr()
    };
    address.ip().is_loopback() || source().is_ok_and(|source| source.ip() == address.ip())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn check_first(nodes: &[&str], routing: Routing, expected: &[&str]) {
        let first = |_| {
            let mut options = Options { routing, ..Options::new(nodes.to_vec()) };
            options.rotate_nodes();
            options.nodes.remove(0)
        };
        assert_eq!(Vec::from_iter((0..200).map(first).collect::<BTreeSet<_>>()), expected);
    }

    #[test]
    fn clients_begin_at_any_local_node_else_at_any_unless_their_routing_promises_the_order() {
        check_first(&["a:1", "b:1", "c:1"], Routing::Home, &["a:1", "b:1", "c:1"]);
        check_first(&["a:1", "127.0.0.2:1", "localhost:1"], Routing::Home, &["127.0.0.2:1", "localhost:1"]);
        check_first(&["a:1", "localhost:1"], Routing::Any, &["a:1"]);
        check_first(&["a:1", "localhost:1"], Routing::Fixed, &["a:1"]);
    }
}
