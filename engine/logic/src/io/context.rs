//! The context that every stage of a shard gets with an input: the time, its own address, the view of the cluster, and
//! the list of effects.

use std::sync::Arc;

use proto::client::ClientReply;
use proto::counters::NodeCounters;
use proto::discards::{DiscardReason, Discards};
use proto::ids::{CoreAddress, CoreId, Holder, NodeId, RequestId};
use proto::peer::{Lane, PeerMessage};
use proto::refusal::Refusal;
use proto::ring::Member;

use crate::io::discards;
use crate::io::events::{Body, BufId, ConnId, CoreNote, Effect, Now, Ticket, View};
use crate::io::lanes::Lanes;
use crate::io::mutant::Mutant;
use crate::io::requests::LeaderRequests;

/// The context of one step.
pub(crate) struct Context<'a> {
    /// Its wall clock is that of the cluster's majority.
    pub now: Now,
    /// The same moment by the machine's wall clock, which may be wrong.
    pub machine_now: Now,
    pub me: CoreAddress,
    pub view: &'a Arc<View>,
    pub lanes: &'a mut Lanes,
    pub requests: &'a mut LeaderRequests,
    pub tickets: &'a mut Tickets,
    pub counts: &'a mut NodeCounters,
    pub discards: &'a mut Discards,
    pub out: &'a mut Vec<Effect>,
    /// The connections closed in this step. Every stage forgets them at its end.
    pub disconnected: Vec<ConnId>,
}

impl Context<'_> {
    pub fn reply(&mut self, conn: ConnId, message: ClientReply) {
        if let ClientReply::Refused { refusal, .. } = message {
            self.counts.count_refusals(refusal, 1);
        }
        self.out.push(Effect::ClientSend { conn, message, body: None });
    }

    /// Refuses a client's request. The connection stays.
    pub fn fail(&mut self, conn: ConnId, request: RequestId, refusal: Refusal, text: &str) {
        self.reply(conn, ClientReply::Failure { request: Some(request), refusal, text: text.to_owned() });
    }

    pub fn send(&mut self, to: CoreAddress, message: PeerMessage) {
        self.send_on(Lane::Control, to, message);
    }

    /// Sends a message that keeps its order with the chunks of that lane.
    pub fn send_on(&mut self, lane: Lane, to: CoreAddress, message: PeerMessage) {
        self.out.push(Effect::Send { to, lane, message, body: None });
    }

    pub fn send_body(&mut self, lane: Lane, to: CoreAddress, message: PeerMessage, body: Body) {
        self.out.push(Effect::Send { to, lane, message, body: Some(body) });
    }

    pub fn notify(&mut self, core: CoreId, note: CoreNote) {
        self.out.push(Effect::Notify { core, note });
    }

    /// Takes a hold for each of `count` images that share a buffer.
    pub fn hold(&mut self, buf: BufId, count: usize) {
        self.out.push(Effect::Hold { buf, count: u32::try_from(count).expect("a bundle has few images") });
    }

    pub fn release(&mut self, buf: BufId) {
        self.out.push(Effect::Release { buf });
    }

    /// Counts a message that is not acted on.
    pub fn discard(&mut self, reason: DiscardReason) {
        discards::count(self.discards, reason, 1);
    }

    /// Discards a message with a body, and releases its buffer.
    pub fn discard_body(&mut self, reason: DiscardReason, body: Body) {
        self.discard(reason);
        self.release(body.buf);
    }

    /// Whether a node is up, and answers this one.
    pub fn is_up(&self, node: NodeId) -> bool {
        self.view.ring.member(node).is_some_and(|member| member.up) && !self.view.unreachable.contains(&node)
    }

    /// The core to ask for a holder's bytes. If its node has rejoined with fewer cores, core 0 says that they are gone.
    pub fn address_of(&self, Holder { address, incarnation }: Holder) -> CoreAddress {
        let member = self.view.ring.member(address.node);
        let is_gone = member.is_some_and(|member| incarnation < member.incarnation && address.core.0 >= member.cores);
        if is_gone { CoreAddress { core: CoreId(0), ..address } } else { address }
    }

    /// Whether a node could not be reached lately.
    pub fn is_suspect(&self, node: NodeId) -> bool {
        self.lanes.is_suspect(node, self.now)
            || self.view.unreachable.contains(&node) && !Mutant::StoreAcrossCut.is_planted()
    }

    /// The shards that may relay the outbox `client` now, in the order of the ring, the home first. Nodes that are
    /// down are skipped. Nodes that could not be reached lately come last.
    pub fn relay_candidates(&self, client: &str) -> impl Iterator<Item = CoreAddress> {
        let is_suspect = |member: &&Member| self.is_suspect(member.node);
        let good = self.view.ring.successors(client).filter(move |member| !is_suspect(member));
        let bad = self.view.ring.successors(client).filter(is_suspect);
        good.chain(bad).map(move |member| member.core_for(client))
    }

    /// Closes a client connection with a reason. At the end of this step every stage forgets the connection, and later
    /// messages of the client are ignored.
    pub fn disconnect(&mut self, conn: ConnId, refusal: Refusal, text: &str) {
        self.reply(conn, ClientReply::Failure { request: None, refusal, text: text.to_owned() });
        self.out.push(Effect::ClientClose { conn });
        self.disconnected.push(conn);
    }
}

/// Gives out tickets, each once.
#[derive(Debug, Default)]
pub(crate) struct Tickets {
    last: u64,
}

impl Tickets {
    pub fn next(&mut self) -> Ticket {
        self.last += 1;
        Ticket(self.last)
    }
}

/// An empty context for a test. It is a macro so that the borrowed parts live as long as the caller's variable.
#[cfg(test)]
macro_rules! test_context {
    () => {
        $crate::io::context::Context {
            now: Default::default(),
            machine_now: Default::default(),
            me: Default::default(),
            view: &Default::default(),
            lanes: &mut Default::default(),
            requests: &mut Default::default(),
            tickets: &mut Default::default(),
            counts: &mut Default::default(),
            discards: &mut Default::default(),
            out: &mut Vec::new(),
            disconnected: Vec::new(),
        }
    };
}
#[cfg(test)]
pub(crate) use test_context;
