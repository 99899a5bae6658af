//! For tests of the sans-I/O sessions: what the scripts say about connections, and how actions look as text.

use std::time::Duration;

use proto::client::{ClientReply, ClientRequest, CoreSelector};
use proto::home_info::HomeInfo;
use proto::ids::{ClusterId, CoreId, NodeId, RingEpoch};
use proto::limits::UPLOAD_CREDIT_BYTES;
use proto::refusal::Refusal;
use proto::ring::{Member, Ring};
use proto::time::Timestamp;
use proto::versions::Version;

use crate::connecting::actions::{
    ConnectFailure, ConnectionId, ConnectionInput, Routing, SessionAction, SessionOptions, Welcome,
};

pub(crate) const CLUSTER: ClusterId = ClusterId(0xc1);
pub(crate) const CHUNK: u64 = proto::limits::CHUNK_BYTES_MAX as u64;

/// Nodes 1, 2, 3 at "a", "b", "c", of one core each.
pub(crate) fn options(nodes: &[&str], routing: Routing) -> SessionOptions {
    SessionOptions {
        nodes: nodes.iter().map(|&node| node.to_owned()).collect(),
        cluster: ClusterId::UNKNOWN,
        routing,
        seed: 1,
        session_key: 1,
        is_repeated: false,
        deadline: Some(Duration::from_secs(60)),
    }
}

/// The ring of nodes 1, 2, 3, of which those in `down` are down.
pub(crate) fn ring(epoch: u64, down: &[u64]) -> Ring {
    let member = |node: u64| Member {
        up: !down.contains(&node),
        client_address: ["a", "b", "c"][node as usize - 1].to_owned(),
        ..Member::new(NodeId(node))
    };
    Ring::new(RingEpoch(epoch), vec![member(1), member(2), member(3)])
}

/// What the nodes tell a client that connects for no name.
pub(crate) fn home_info(epoch: u64, down: &[u64]) -> HomeInfo {
    ring(epoch, down).home_info("")
}

/// A client whose home is `node` in the ring of `epoch` 1 with all nodes up.
pub(crate) fn client_of(node: u64) -> String {
    let ring = ring(1, &[]);
    (0..).map(|i| format!("g{i}")).find(|name| ring.home(name).unwrap().node == NodeId(node)).unwrap()
}

/// The ring of `epoch` 2, in which these nodes are slow.
fn ring_with_slow(slow: &[&str]) -> Ring {
    slow.iter().fold(ring(2, &[]), |ring, node| {
        let member = ring.member(NodeId(number(node))).unwrap();
        ring.with(RingEpoch(2), Member { slow: true, ..member.clone() })
    })
}

pub(crate) fn welcome(node: u64, client: &str) -> Box<Welcome> {
    Box::new(Welcome {
        version: 3,
        cluster: CLUSTER,
        node: NodeId(node),
        core: CoreId(0),
        home_info: ring(1, &[]).home_info(client),
        image_bytes_max: 64 << 20,
        credit: UPLOAD_CREDIT_BYTES,
        enabled: Version::CURRENT,
    })
}

/// Knows the last connection that a session asked for, and answers on it.
#[derive(Debug, Default)]
pub(crate) struct ScriptedConnections {
    pub(crate) last: u64,
    /// The receiver named in the last connection's target.
    client: String,
}

impl ScriptedConnections {
    pub(crate) fn connection(&self) -> ConnectionId {
        ConnectionId(self.last)
    }

    /// `up NODE`, `up NODE slow NODE..`, `forming NODE`, `fail`, `refuse REASON`, `drop`, `pong`, `fit`, `behind`, `found
    /// NAME`, `stay NODE NAME`, `ring EPOCH DOWN..`, `slow NODE..`, `failure REASON`; else `None`.
    pub(crate) fn input(&self, words: &[&str]) -> Option<ConnectionInput> {
        let connection = self.connection();
        let reply = |reply| Some(ConnectionInput::Reply { connection, reply, body: None });
        match words {
            ["up", node] => {
                Some(ConnectionInput::Connected { connection, welcome: welcome(number(node), &self.client) })
            }
            ["up", node, "slow", slow @ ..] => {
                let mut welcome = welcome(number(node), &self.client);
                welcome.home_info = ring_with_slow(slow).home_info(&self.client);
                Some(ConnectionInput::Connected { connection, welcome })
            }
            ["slow", slow @ ..] => reply(ClientReply::HomeInfo(ring_with_slow(slow).home_info(&self.client))),
            ["forming", node] => {
                let mut welcome = welcome(number(node), &self.client);
                welcome.enabled = Version(Version::BASE.0 - 1);
                Some(ConnectionInput::Connected { connection, welcome })
            }
            ["fail"] => {
                let failure = ConnectFailure::Unreachable { text: "refused".to_owned() };
                Some(ConnectionInput::ConnectFailed { connection, failure })
            }
            ["refuse", reason] => {
                let failure = ConnectFailure::Refused { refusal: refusal(reason), text: "no".to_owned() };
                Some(ConnectionInput::ConnectFailed { connection, failure })
            }
            ["drop"] => Some(ConnectionInput::Disconnected { connection, text: "reset".to_owned() }),
            ["pong"] => reply(ClientReply::Pong),
            [word @ ("fit" | "behind")] => {
                let mut condition = Box::<proto::condition::NodeCondition>::default();
                condition.is_catching_up = *word == "behind";
                let request = proto::ids::RequestId(0);
                reply(ClientReply::Status { request, status: Box::default(), condition: Some(condition) })
            }
            ["found", client] => reply(ClientReply::HomeInfo(ring(1, &[]).home_info(client))),
            ["stay", node, client] => {
                let mut home_info = ring(1, &[]).home_info(client);
                home_info.contacts.sort_by_key(|contact| contact.node != NodeId(number(node)));
                home_info.contacts[0].address.clear();
                reply(ClientReply::HomeInfo(home_info))
            }
            ["ring", epoch, down @ ..] => {
                let down: Vec<u64> = down.iter().map(|node| number(node)).collect();
                reply(ClientReply::HomeInfo(ring(number(epoch), &down).home_info(&self.client)))
            }
            ["failure", reason] => {
                reply(ClientReply::Failure { request: None, refusal: refusal(reason), text: "no".to_owned() })
            }
            _ => None,
        }
    }

    /// An action as text, if it is not an event.
    pub(crate) fn text<E>(&mut self, action: &SessionAction<E>) -> Option<String> {
        match action {
            SessionAction::Connect { connection, address, target, cluster } => {
                assert!(connection.0 > self.last, "link numbers ascend");
                self.last = connection.0;
                assert!(*cluster == CLUSTER || *cluster == ClusterId::UNKNOWN);
                self.client = if let CoreSelector::Client(name) = target { name.clone() } else { String::new() };
                let target = match target {
                    CoreSelector::Any => "any".to_owned(),
                    CoreSelector::Core(core) => core.to_string(),
                    CoreSelector::Client(name) => name.clone(),
                };
                Some(format!("connect {address} for {target}"))
            }
            SessionAction::Close { connection } => {
                assert_eq!(*connection, self.connection(), "only the last link is open");
                Some("close".to_owned())
            }
            SessionAction::Send { connection, request } => {
                assert_eq!(*connection, self.connection(), "only the last link is open");
                Some(match request {
                    ClientRequest::Begin(begin) => {
                        assert_eq!(begin.cluster, CLUSTER);
                        let after = begin.after.map(|after| format!(" after {after}")).unwrap_or_default();
                        format!("begin {} low {} to {}{after}", begin.image, begin.low_water, begin.receivers.join(","))
                    }
                    ClientRequest::OpenSession { request, sender, .. } => format!("open session {request} of {sender}"),
                    ClientRequest::OpenInbox { name, resume_from: 0, .. } => format!("open inbox of {name}"),
                    ClientRequest::OpenInbox { name, resume_seq, resume_from, .. } => {
                        format!("open inbox of {name}, {} from {resume_from}", resume_seq.0)
                    }
                    ClientRequest::InboxCredit { credit } => format!("credit {credit}"),
                    ClientRequest::Ack { inbox, upto } => format!("ack {inbox} upto {upto}"),
                    ClientRequest::Register { request, name, .. } => format!("register {request} {name}"),
                    ClientRequest::Status { request } => format!("status {request}"),
                    ClientRequest::Probe { request, payload } => format!("probe {request} +{}", payload.len()),
                    ClientRequest::InboxEnd { request } => format!("inbox end {request}"),
                    ClientRequest::Ping => "ping".to_owned(),
                    ClientRequest::Locate { name } => format!("find {name}"),
                    other => format!("{other:?}"),
                })
            }
            SessionAction::Event(_) => None,
        }
    }
}

/// Bytes as text: a multiple of chunks as such.
pub(crate) fn bytes(count: u64) -> String {
    if count > 0 && count.is_multiple_of(CHUNK) { format!("{}M", count / CHUNK) } else { count.to_string() }
}

/// The instant `ms` milliseconds after the start of a script.
pub(crate) fn at_ms(ms: u64) -> Timestamp {
    Timestamp::ZERO + Duration::from_millis(ms)
}

/// A number; `3M` are three chunks.
pub(crate) fn number(word: &str) -> u64 {
    match word.strip_suffix('M') {
        Some(chunks) => chunks.parse::<u64>().unwrap() * CHUNK,
        None => word.parse().unwrap(),
    }
}

pub(crate) fn refusal(word: &str) -> Refusal {
    *Refusal::ALL.iter().find(|refusal| format!("{refusal:?}") == word).unwrap()
}

/// Compares line by line, so that a difference can be read.
pub(crate) fn compare(found: &str, expected: &str) {
    let clean = |text: &str| {
        text.lines().map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned).collect::<Vec<_>>().join("\n")
    };
    let (found, expected) = (clean(found), clean(expected));
    assert!(found == expected, "\n--- found\n{found}\n--- expected\n{expected}\n");
}
