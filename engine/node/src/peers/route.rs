//! Routes messages. Only this file knows whether a shard is on this core, on another core of this node, or on another
//! node.
//!
//! ```text
//! own core                    an input, at once
//! other core of this node     the mesh; bytes stay where they are, and their buffer is lent
//! other node                  a connection of that lane
//! ```
//! A message may be lost on the way (a full queue, a broken connection): logic asks again if it needs an answer. Bytes are
//! never lost to a full queue: they wait (`waiting`, `parcels`).

use std::rc::Rc;

use link::{MeshError, OutBody, SendError};

use logic::seam::io::{Body, CoreNote, Input};
use proto::discards::Discard;
use proto::ids::{Address, CoreId};
use proto::peer::{Lane, PeerMessage};

use crate::core::buffers::Use;
use crate::core::parcels::Parcel;
use crate::core::waiting::Held;
use crate::core::{Core, MeshItem};

/// `Effect::Send`.
pub(crate) fn send(core: &Core, to: Address, lane: Lane, message: PeerMessage, body: Option<Body>) {
    let purpose = if lane == Lane::Store { Use::Forward } else { Use::Serve };
    if to == core.me {
        let body = body.map(|body| core.buffers.again(body));
        core.inputs.push(from_own_node(core, core.me.core, message, body));
    } else if !exists(core, to) {
        core.discarded.count(Discard::Outdated);
    } else if to.node != core.me.node {
        send_to_node(core, to, lane, Held { message, body: body.map(|body| out_body(core, body, purpose)) });
    } else {
        let sent = if lane == Lane::Control && body.is_none() {
            core.endpoint.offer(to.core, MeshItem::Peer(message))
        } else {
            let body = body.map(|body| (core.buffers.lend(body.buf, purpose), body));
            core.endpoint.send(to.core, MeshItem::Parcel(Box::new(Parcel { from: core.me.core, lane, message, body })))
        };
        match sent {
            Ok(()) => {}
            Err(MeshError::Full(_)) => core.discarded.count(Discard::QueueFull),
            Err(MeshError::Closed(_)) => core.discarded.count(Discard::Unreachable),
        }
    }
}

/// A node may have rejoined with fewer cores. It would refuse a connection to one that is gone, and so seem to be down.
fn exists(core: &Core, Address { node, core: CoreId(number) }: Address) -> bool {
    if node == core.me.node {
        return number < core.cores;
    }
    number == 0 || core.members.borrow().view.ring.member(node).is_none_or(|member| number < member.cores)
}

fn send_to_node(core: &Core, to: Address, lane: Lane, held: Held) {
    let refused =
        if core.waiting.is_waiting((to, lane)) { Some(held) } else { send_on_connection(core, to, lane, held) };
    if let Some(held) = refused {
        core.waiting.hold((to, lane), held);
    }
}

/// Passes a message to its connection. Returns it if it must wait for room: if it has bytes, or accompanies bytes.
fn send_on_connection(core: &Core, to: Address, lane: Lane, held: Held) -> Option<Held> {
    match core.peers.send(to, lane, &held.message, held.body.clone()) {
        Ok(()) => None,
        Err(SendError::Full) if lane != Lane::Control => Some(held),
        Err(error) => {
            core.discarded.count(if error == SendError::Full { Discard::QueueFull } else { Discard::Unreachable });
            None
        }
    }
}

/// Sends waiting messages as soon as there is room.
pub(crate) async fn send_waiting(core: Rc<Core>) {
    loop {
        let (to, lane) = core.waiting.roomy().await;
        core.waiting.release((to, lane), |held| send_on_connection(&core, to, lane, held));
    }
}

/// `Effect::Tell`.
pub(crate) fn tell(core: &Core, to: CoreId, note: CoreNote) {
    if to == core.me.core {
        core.on_note(&note);
        core.inputs.push(Input::Core { from: to, note });
    } else {
        assert!(to.0 < core.cores, "core {} of {}", to.0, core.cores);
        core.hand(to, MeshItem::Note(note));
    }
}

/// Turns a message from a shard of this node into an input for this one.
pub(crate) fn from_own_node(core: &Core, from: CoreId, message: PeerMessage, body: Option<Body>) -> Input {
    let from = Address { node: core.me.node, core: from };
    Input::Peer { from, incarnation: core.belonging.get().incarnation, link: 0, message, body }
}

/// The payload of a chunk buffer, for sending. The buffer lives until the last byte was written to the socket.
pub(crate) fn out_body(core: &Core, body: Body, purpose: Use) -> OutBody {
    let used = core.buffers.use_for(body.buf, purpose);
    assert_eq!(used.length(), body.length, "a body is sent whole");
    OutBody::new(Rc::new(used), 0, body.length)
}
