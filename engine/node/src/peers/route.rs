//! Routes messages. Only this file knows whether a shard is on this core, on another core of this node, or on another
//! node.
//!
//! ```text
//! own core                              an input, at once
//! other core of this node, `Control`    the mesh
//! everything else                       a connection of that lane: bytes, and messages that must stay in order with them
//! ```
//! A message may be lost on the way (a full queue, a broken connection): logic asks again if it needs an answer. Bytes are
//! never lost to a full queue: they wait (`waiting`).

use std::rc::Rc;

use link::{OutBody, SendError};

use logic::seam::io::{Body, CoreNote, Input};
use proto::ids::{Address, CoreId};
use proto::peer::{Lane, PeerMessage};

use crate::core::buffers::Use;
use crate::core::waiting::Held;
use crate::core::{Core, MeshItem};

/// How a message reaches its shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Input,
    Mesh,
    Connection,
}

fn way(me: Address, to: Address, lane: Lane, has_body: bool) -> Way {
    if to == me {
        Way::Input
    } else if to.node == me.node && lane == Lane::Control && !has_body {
        Way::Mesh
    } else {
        Way::Connection
    }
}

/// `Effect::Send`.
pub(crate) fn send(core: &Core, to: Address, lane: Lane, message: PeerMessage, body: Option<Body>) {
    match way(core.me, to, lane, body.is_some()) {
        Way::Input => {
            let body = body.map(|body| core.buffers.again(body));
            core.inputs.push(from_own_node(core, core.me.core, message, body));
        }
        Way::Mesh if to.core.0 >= core.cores => tracing::debug!(%to, "no such core: dropped a message"),
        Way::Mesh => {
            if core.endpoint.offer(to.core, MeshItem::Peer(message)).is_err() {
                tracing::debug!(%to, "the queue to the other core is full: dropped a message");
            }
        }
        Way::Connection => {
            let purpose = if lane == Lane::Store { Use::Forward } else { Use::Serve };
            let held = Held { message, body: body.map(|body| out_body(core, body, purpose)) };
            let refused =
                if core.waiting.is_waiting((to, lane)) { Some(held) } else { send_on_connection(core, to, lane, held) };
            if let Some(held) = refused
                && !core.waiting.hold((to, lane), held)
            {
                tracing::debug!(%to, ?lane, "too much waits for the link: dropped a message");
            }
        }
    }
}

/// Passes a message to its connection. Returns it if it must wait for room: if it has bytes, or accompanies bytes.
fn send_on_connection(core: &Core, to: Address, lane: Lane, held: Held) -> Option<Held> {
    match core.peers.send(to, lane, &held.message, held.body.clone()) {
        Ok(()) => None,
        Err(SendError::Full) if lane != Lane::Control => Some(held),
        Err(error) => {
            tracing::debug!(%to, ?lane, %error, "dropped a message");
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
    OutBody::new(Rc::new(used), body.length)
}

#[cfg(test)]
mod tests {
    use super::{Way, way};
    use proto::ids::{Address, CoreId, NodeId};
    use proto::peer::Lane;

    fn check(to: (u64, u16), lane: Lane, has_body: bool, expected: Way) {
        let address = |(node, core)| Address { node: NodeId(node), core: CoreId(core) };
        assert_eq!(way(address((1, 0)), address(to), lane, has_body), expected, "{to:?} {lane:?} {has_body}");
    }

    #[test]
    fn only_bytes_and_their_messages_take_a_connection_within_a_node() {
        check((1, 0), Lane::Control, false, Way::Input);
        check((1, 0), Lane::Store, true, Way::Input);
        check((1, 1), Lane::Control, false, Way::Mesh);
        check((1, 1), Lane::Store, false, Way::Connection);
        check((1, 1), Lane::Fetch, true, Way::Connection);
        check((2, 0), Lane::Control, false, Way::Connection);
        check((2, 1), Lane::Fetch, true, Way::Connection);
    }
}
