//! The role of a node as a State pattern: what a follower, a candidate and a leader do with a request for the leader.
//!
//! ```text
//!              +------------------ leader of a newer term seen, or quorum lost ------------------+
//!              v                                                                                 |
//!          Follower --- election timeout ---> Candidate --- votes of a majority ---> Leader -----+
//!              ^                                  |
//!              +---- leader or newer term seen ---+
//! ```
//!
//! raft decides which role a node has; this file decides what the role means for requests:
//! - the follower forwards to the leader it knows, and holds while it knows none;
//! - the candidate holds until a leader is known or the deadline has passed;
//! - the leader admits requests once it has applied the first entry of its own term: until then its state may lack
//!   entries that an earlier leader committed.
//!
//! Invariant: each request given to `on_request` leaves through exactly one call of the `RequestSink`: forwarded,
//! refused or admitted. When the role changes, the held requests move along, in their order and with their deadlines.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

pub use proto::client::RaftRole;
use proto::ids::{CoreAddress, NodeId, RequestId};
use proto::peer::LeaderRequest;
use proto::refusal::Refusal;
use proto::time::Timestamp;

use crate::io::events::Now;
use crate::io::limits::REQUEST_HOPS;

/// How long a request waits for a leader before it is refused. Longer than an election usually takes, since the sender
/// would only retry; shorter than a person would wait.
pub const HOLD_TIMEOUT: Duration = Duration::from_secs(2);
/// Requests held while no leader is known. Most take about 300 bytes; one for an image with 64 receivers takes 8 KiB.
pub const REQUESTS_HELD_MAX: usize = 2048;

/// A request on its way to the leader (`PeerMessage::Request`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoutedRequest {
    /// Who waits for the answer.
    pub origin: CoreAddress,
    /// Unique at the origin.
    pub request: RequestId,
    /// How often it may still be passed on to another node.
    pub hops: u8,
    /// Another copy of it may have been answered.
    pub is_repeat: bool,
    /// The request itself.
    pub body: LeaderRequest,
    /// The author, if the records must name one for the audit trail.
    pub by: Option<Box<proto::audit::Author>>,
}

/// Where requests go once the role has decided. Implemented by the owner of the `RaftManager`.
pub trait RequestSink {
    /// Send it to core 0 of `to`. Its `hops` are already counted down.
    fn forward(&mut self, to: NodeId, request: RoutedRequest);
    /// Answer its origin with a refusal.
    fn refuse(&mut self, request: RoutedRequest, refusal: Refusal, text: &str);
    /// This node is the leader and serves: check the request and propose its record.
    fn admit(&mut self, request: RoutedRequest);
}

/// Whether a node may go from one role to another in one step (Raft paper, figure 4).
pub fn may_become(from: RaftRole, to: RaftRole) -> bool {
    matches!(
        (from, to),
        (RaftRole::Follower, RaftRole::Candidate)
            | (RaftRole::Candidate, RaftRole::Leader | RaftRole::Follower)
            | (RaftRole::Leader, RaftRole::Follower)
    )
}

/// What a node does with requests for the leader while it has one role.
pub trait RoleBehavior: fmt::Debug {
    /// Which role it is.
    fn kind(&self) -> RaftRole;
    /// A request for the leader has arrived.
    fn on_request(&mut self, now: Now, request: RoutedRequest, sink: &mut dyn RequestSink);
    /// A leader is known and, as far as this node can tell, serves. For the leader itself: it has applied the first
    /// entry of its own term.
    fn on_leader_known(&mut self, leader: NodeId, sink: &mut dyn RequestSink);
    /// The known leader no longer leads, and no other is known.
    fn on_leader_lost(&mut self);
    /// The requests that it holds.
    fn held(&mut self) -> &mut HeldRequests;
    /// Time passes: requests that waited too long are refused.
    fn on_tick(&mut self, now: Now, sink: &mut dyn RequestSink) {
        while let Some((_, request)) = self.held().queue.pop_front_if(|(deadline, _)| *deadline <= now.mono) {
            sink.refuse(request, Refusal::NoLeader, NO_LEADER);
        }
    }
}

/// Requests that wait for a leader, oldest first, each with its deadline.
#[derive(Debug, Default)]
pub struct HeldRequests {
    /// Deadlines ascend: each is the time of arrival plus `HOLD_TIMEOUT`, and time never runs backwards.
    queue: VecDeque<(Timestamp, RoutedRequest)>,
}

impl HeldRequests {
    fn hold(&mut self, now: Now, request: RoutedRequest, sink: &mut dyn RequestSink) {
        if self.queue.len() >= REQUESTS_HELD_MAX {
            sink.refuse(request, Refusal::Busy, "too many requests already wait for a leader");
            return;
        }
        self.queue.push_back((now.mono + HOLD_TIMEOUT, request));
        assert!(self.queue.len() <= REQUESTS_HELD_MAX);
    }

    fn drain(&mut self) -> impl Iterator<Item = RoutedRequest> + '_ {
        self.queue.drain(..).map(|(_, request)| request)
    }
}

const NO_LEADER: &str = "no leader is known: fewer than a majority of the voters can be reached";

/// Forwards a request, if it may still be forwarded.
fn forward(leader: NodeId, mut request: RoutedRequest, sink: &mut dyn RequestSink) {
    if request.hops == 0 {
        // The sender mistook this node for the leader. It asks again once it knows the new one.
        sink.refuse(request, Refusal::NoLeader, "the leader has just changed; ask again");
        return;
    }
    // The request went to a former leader, so its origin also sends it to the new one.
    request.is_repeat |= request.hops < REQUEST_HOPS;
    request.hops -= 1;
    sink.forward(leader, request);
}

/// Forwards requests to the leader; holds them while it knows none.
#[derive(Debug, Default)]
pub struct FollowerRole {
    leader: Option<NodeId>,
    /// Empty while a leader is known.
    held: HeldRequests,
}

impl RoleBehavior for FollowerRole {
    fn kind(&self) -> RaftRole {
        RaftRole::Follower
    }

    fn on_request(&mut self, now: Now, request: RoutedRequest, sink: &mut dyn RequestSink) {
        match self.leader {
            Some(leader) => forward(leader, request, sink),
            None => self.held.hold(now, request, sink),
        }
    }

    fn on_leader_known(&mut self, leader: NodeId, sink: &mut dyn RequestSink) {
        self.leader = Some(leader);
        for request in self.held.drain() {
            forward(leader, request, sink);
        }
    }

    fn on_leader_lost(&mut self) {
        self.leader = None;
    }

    fn held(&mut self) -> &mut HeldRequests {
        &mut self.held
    }
}

/// Holds all requests until it becomes the leader, another node does, or the deadline passes.
#[derive(Debug, Default)]
pub struct CandidateRole {
    held: HeldRequests,
}

impl RoleBehavior for CandidateRole {
    fn kind(&self) -> RaftRole {
        RaftRole::Candidate
    }

    fn on_request(&mut self, now: Now, request: RoutedRequest, sink: &mut dyn RequestSink) {
        self.held.hold(now, request, sink);
    }

    fn on_leader_known(&mut self, _leader: NodeId, _sink: &mut dyn RequestSink) {
        unreachable!("a candidate that learns of a leader becomes a follower first");
    }

    fn on_leader_lost(&mut self) {}

    fn held(&mut self) -> &mut HeldRequests {
        &mut self.held
    }
}

/// Admits requests; holds them until it has applied the first entry of its own term (Raft paper, section 8).
#[derive(Debug, Default)]
pub struct LeaderRole {
    serving: bool,
    /// Empty while serving.
    held: HeldRequests,
}

impl RoleBehavior for LeaderRole {
    fn kind(&self) -> RaftRole {
        RaftRole::Leader
    }

    fn on_request(&mut self, now: Now, request: RoutedRequest, sink: &mut dyn RequestSink) {
        if self.serving {
            sink.admit(request);
        } else {
            self.held.hold(now, request, sink);
        }
    }

    fn on_leader_known(&mut self, _leader: NodeId, sink: &mut dyn RequestSink) {
        self.serving = true;
        for request in self.held.drain() {
            sink.admit(request);
        }
    }

    fn on_leader_lost(&mut self) {
        assert!(!self.serving, "a leader that served loses its leadership only by becoming a follower");
    }

    fn held(&mut self) -> &mut HeldRequests {
        &mut self.held
    }
}

/// Changes the role of `node`. The held requests move along.
pub fn change(node: NodeId, mut role: Box<dyn RoleBehavior>, to: RaftRole) -> Box<dyn RoleBehavior> {
    let from = role.kind();
    assert!(may_become(from, to), "{node} cannot go from {from} to {to}");
    let held = std::mem::take(role.held());
    tracing::info!(%node, %from, %to, held = held.queue.len(), "role changes");
    match to {
        RaftRole::Follower => Box::new(FollowerRole { leader: None, held }),
        RaftRole::Candidate => Box::new(CandidateRole { held }),
        RaftRole::Leader => Box::new(LeaderRole { serving: false, held }),
    }
}

/// Routes requests for the leader by this node's role, and keeps that role equal to raft's.
#[derive(Debug)]
pub(super) struct RequestRouter {
    node: NodeId,
    role: Box<dyn RoleBehavior>,
    /// The leader that `role` knows.
    leader: Option<NodeId>,
}

impl RequestRouter {
    /// Begins as a follower without a leader.
    pub fn new(node: NodeId) -> RequestRouter {
        RequestRouter { node, role: Box::new(FollowerRole::default()), leader: None }
    }

    /// Adopts raft's role, and forgets a leader that raft no longer knows. Returns whether the role has changed.
    pub fn sync(&mut self, kind: RaftRole, leader: Option<NodeId>) -> bool {
        let has_changed = self.role.kind() != kind;
        while self.role.kind() != kind {
            // Within one step the only voter of a group becomes candidate and leader, and a leader that stepped down
            // may campaign again.
            let next = match self.role.kind() {
                from if may_become(from, kind) => kind,
                RaftRole::Leader => RaftRole::Follower,
                _ => RaftRole::Candidate,
            };
            let role = std::mem::replace(&mut self.role, Box::new(FollowerRole::default()));
            self.role = change(self.node, role, next);
            self.leader = None;
        }
        if self.leader.is_some() && self.leader != leader {
            self.role.on_leader_lost();
            self.leader = None;
        }
        has_changed
    }

    pub fn knows(&self, leader: NodeId) -> bool {
        self.leader == Some(leader)
    }

    /// Releases the held requests to a leader that serves.
    pub fn on_leader_known(&mut self, leader: NodeId, sink: &mut dyn RequestSink) {
        self.leader = Some(leader);
        self.role.on_leader_known(leader, sink);
    }

    pub fn on_request(&mut self, now: Now, request: RoutedRequest, sink: &mut dyn RequestSink) {
        self.role.on_request(now, request, sink);
    }

    /// Refuses the requests that have waited too long.
    pub fn on_tick(&mut self, now: Now, sink: &mut dyn RequestSink) {
        self.role.on_tick(now, sink);
    }
}

#[cfg(test)]
#[path = "role_test.rs"]
mod tests;
