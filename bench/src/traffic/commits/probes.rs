//! Commits probes through one connection to a node, and moves to another node if that one is lost.
//!
//! Probes change nothing, so the open ones are simply sent again. Their latencies include the gap.

use std::collections::BTreeMap;
use std::io;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use heliograph::Options;
use heliograph::connecting::actions::ConnectFailure;
use heliograph::connecting::connection::Connection;
use heliograph::limits::CONNECT_MAX;
use proto::client::{ClientReply, ClientRequest, CoreSelector};
use proto::ids::{NodeId, RequestId};

use super::generator::{CommitReply, CommitService};
use crate::failure::BenchError;
use crate::report::incidents;
use crate::report::output::note;

/// After so long without a commit, the other nodes are asked whether this one is lost, and then again at this interval.
const SILENCE_MAX: Duration = Duration::from_millis(200);
/// How soon their answer is noticed.
const LOOK_INTERVAL: Duration = Duration::from_millis(10);

pub struct ProbeClient {
    /// Refusals by reason, including those of the warm-up.
    pub refusals: BTreeMap<String, u64>,
    peer: ProbePeer,
    connection: Connection,
    /// Why the connection is of no more use.
    breakage: Option<String>,
    /// The sizes of the probes without an answer, by their ids.
    open: BTreeMap<u64, usize>,
    id_last: u64,
    /// Since the last commit or search, while a commit is awaited.
    silent_since: Option<Instant>,
    /// It has a thread, so that a node which was only slow is not measured as slower.
    search: Option<JoinHandle<Option<(ProbePeer, Connection)>>>,
}

/// The node at the other end, and how to find another.
#[derive(Clone)]
struct ProbePeer {
    node: NodeId,
    address: String,
    options: Options,
    /// Whether the probes are meant for the leader, or else for a follower.
    wants_leader: bool,
}

impl ProbeClient {
    /// `options` name all members.
    pub fn connect(address: &str, options: &Options, wants_leader: bool) -> Result<ProbeClient, BenchError> {
        let (peer, connection) = ProbePeer::connect(address, options, wants_leader)?;
        Ok(ProbeClient {
            refusals: BTreeMap::new(),
            peer,
            connection,
            breakage: None,
            open: BTreeMap::new(),
            id_last: 0,
            silent_since: None,
            search: None,
        })
    }

    /// The node that gets the probes now.
    pub fn node(&self) -> NodeId {
        self.peer.node
    }

    /// Adds to the error of a load what is known about its node.
    pub fn explain(&self, error: BenchError) -> BenchError {
        let ProbePeer { node, address, .. } = &self.peer;
        BenchError::Check(match &self.breakage {
            Some(why) => format!(
                "{address}: {error}: {node} was lost ({why}), and no other node took over; `helio status` says why"
            ),
            None => format!("{address}: {error}"),
        })
    }

    fn send(&mut self, id: u64, bytes: usize) {
        if self.breakage.is_none() {
            let probe = ClientRequest::Probe { request: RequestId(id), payload: vec![0x5a; bytes] };
            self.breakage = self.connection.send(&probe, &[]).err().map(|error| error.to_string());
        }
    }

    /// Begins a search if the node is silent, and moves to the node that a search has found.
    fn follow(&mut self) {
        if let Some(search) = self.search.take_if(|search| search.is_finished()) {
            self.silent_since = Some(Instant::now());
            let Some((peer, connection)) = search.join().expect("a search does not panic") else { return };
            note(&format!("{} was lost; the requests now go to {}", self.peer.node, peer.node));
            self.peer = peer;
            self.connection = connection;
            self.breakage = None;
            for (id, bytes) in self.open.clone() {
                self.send(id, bytes);
            }
        } else if self.search.is_none() && self.silent_since.is_some_and(|since| since.elapsed() >= SILENCE_MAX) {
            let peer = self.peer.clone();
            let is_broken = self.breakage.is_some();
            self.search = Some(thread::spawn(move || peer.successor(is_broken)));
        }
    }

    /// The next reply. A failure of the connection is kept in `breakage`.
    fn receive(&mut self, timeout: Duration) -> Option<ClientReply> {
        let received = self.connection.flush().and_then(|()| self.connection.receive(&mut Vec::new(), Some(timeout)));
        received.unwrap_or_else(|error| {
            self.breakage = Some(error.to_string());
            None
        })
    }

    fn on_reply(&mut self, reply: ClientReply, answers: &mut Vec<CommitReply>) -> io::Result<()> {
        match reply {
            ClientReply::Done { request, .. } => {
                self.open.remove(&request.0);
                self.silent_since = if self.open.is_empty() { None } else { Some(Instant::now()) };
                self.search = None;
                answers.push(CommitReply { id: request.0, refusal: None });
            }
            ClientReply::Failure { request: Some(request), refusal, text, .. } if refusal.is_transient() => {
                self.open.remove(&request.0);
                *self.refusals.entry(text.clone()).or_default() += 1;
                answers.push(CommitReply { id: request.0, refusal: Some(text) });
            }
            ClientReply::Failure { refusal, text, .. } if refusal.is_transient() => self.breakage = Some(text),
            ClientReply::Failure { text, .. } => return Err(io::Error::other(text)),
            // Other messages, such as ring updates.
            _ => {}
        }
        Ok(())
    }
}

impl CommitService for ProbeClient {
    fn queue(&mut self, bytes: usize) -> io::Result<u64> {
        self.id_last += 1;
        self.open.insert(self.id_last, bytes);
        self.silent_since.get_or_insert_with(Instant::now);
        self.send(self.id_last, bytes);
        Ok(self.id_last)
    }

    fn exchange(&mut self, timeout: Duration, answers: &mut Vec<CommitReply>) -> io::Result<()> {
        self.follow();
        if self.breakage.is_some() {
            thread::sleep(timeout.min(LOOK_INTERVAL));
            return Ok(());
        }
        let mut timeout = timeout.min(if self.search.is_some() { LOOK_INTERVAL } else { SILENCE_MAX });
        while let Some(reply) = self.receive(timeout) {
            self.on_reply(reply, answers)?;
            if !self.connection.has_buffered() {
                break;
            }
            timeout = Duration::ZERO;
        }
        Ok(())
    }
}

impl ProbePeer {
    fn connect(address: &str, options: &Options, wants_leader: bool) -> Result<(ProbePeer, Connection), BenchError> {
        match Connection::open(address, options.key.as_ref(), CoreSelector::Any, options.cluster, CONNECT_MAX) {
            Ok((connection, welcome)) => {
                let address = address.to_owned();
                Ok((ProbePeer { node: welcome.node, address, options: options.clone(), wants_leader }, connection))
            }
            Err(
                ConnectFailure::Unreachable { text }
                | ConnectFailure::Untrusted { text }
                | ConnectFailure::Refused { text, .. },
            ) => Err(BenchError::Check(format!("{address}: {text}"))),
        }
    }

    /// Connects to the node that takes this one's part. `None` if there is none yet, or this one still has it.
    fn successor(&self, is_broken: bool) -> Option<(ProbePeer, Connection)> {
        let mut asked = self.options.clone();
        // A frozen node would delay the answer.
        asked.nodes.retain(|address| is_broken || *address != self.address);
        let status = incidents::newest_status(&asked)?;
        let next = if self.wants_leader {
            status.ring.member(status.leader)?
        } else {
            // A follower if there is one, and preferably the same.
            let up = status.ring.members().iter().filter(|member| member.up);
            up.min_by_key(|member| (member.node == status.leader, member.node != self.node))?
        };
        let has_part = next.node == self.node || !self.wants_leader && status.leader == self.node;
        if has_part && !is_broken {
            return None;
        }
        ProbePeer::connect(&next.client_address, &self.options, self.wants_leader).ok()
    }
}
