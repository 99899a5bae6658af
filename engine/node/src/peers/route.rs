//! Routes messages. Only this file knows whether a shard is on this core, on another core of this node, or on another
//! node.
//!
//! ```text
//! own core                    an input, at once
//! other core of this node     the mesh; bytes stay where they are, and their buffer is lent
//! other node                  a connection of that lane
//! ```
//! A message may be lost on the way (a full queue, a broken connection): logic asks again if it needs an answer. Bytes
//! are never lost to a full queue: they wait (`overflow`, `core_messages`).

use std::rc::Rc;

use transport::limits::BODY_COPIED_BYTES_MAX;
use transport::{MeshError, OutBody, SendQueueError};

use logic::io::events::{Body, CoreNote, Input};
use proto::discards::DiscardReason;
use proto::ids::{CoreAddress, CoreId};
use proto::peer::{Lane, PeerMessage};

use crate::core::buffers::BufferPurpose;
use crate::core::core_messages::CoreMessage;
use crate::core::overflow::OverflowMessage;
use crate::core::{Core, MeshItem};

/// `Effect::Send`.
pub(crate) fn send(core: &Core, to: CoreAddress, lane: Lane, message: PeerMessage, body: Option<Body>) {
    let purpose = if lane == Lane::Store { BufferPurpose::Forward } else { BufferPurpose::Serve };
    if to == core.me {
        if let Some(body) = body {
            core.buffers.hold(body.buf, 1);
        }
        core.inputs.push(from_own_node(core, core.me.core, message, body));
    } else if !exists(core, to) {
        core.discarded.count(DiscardReason::Outdated);
    } else if to.node != core.me.node {
        send_to_node(core, to, lane, OverflowMessage { message, body: body.map(|body| out_body(core, body, purpose)) });
    } else {
        let sent = if lane == Lane::Control && body.is_none() {
            core.mesh.send_lossy(to.core, MeshItem::Peer(message))
        } else {
            let body = body.map(|body| (core.buffers.lend(body.buf, purpose), body));
            core.mesh.send(to.core, MeshItem::Data(Box::new(CoreMessage { from: core.me.core, lane, message, body })))
        };
        match sent {
            Ok(()) => {}
            Err(MeshError::Full(_)) => core.discarded.count(DiscardReason::QueueFull),
            Err(MeshError::Closed(_)) => core.discarded.count(DiscardReason::Unreachable),
        }
    }
}

/// Whether the core at `address` exists. A node may have rejoined with fewer cores. It would refuse a connection to a
/// core that is gone, and so seem to be down.
fn exists(core: &Core, address: CoreAddress) -> bool {
    if address.node == core.me.node {
        return address.core.0 < core.cores;
    }
    address.core == CoreId(0) || core.membership.may_have_core(address)
}

/// A message waits for space if it has bytes, or accompanies bytes.
fn send_to_node(core: &Core, to: CoreAddress, lane: Lane, queued: OverflowMessage) {
    if lane != Lane::Control && (core.overflow.is_waiting((to, lane)) || core.peers.is_full(to, lane)) {
        core.overflow.push((to, lane), queued);
    } else {
        send_on_connection(core, to, lane, queued);
    }
}

fn send_on_connection(core: &Core, to: CoreAddress, lane: Lane, queued: OverflowMessage) {
    match core.peers.send(to, lane, &queued.message, queued.body) {
        Ok(()) => {}
        Err(SendQueueError::Full) => core.discarded.count(DiscardReason::QueueFull),
        Err(SendQueueError::Closed) => core.discarded.count(DiscardReason::Unreachable),
    }
}

/// Sends waiting messages as soon as their connection is writable.
pub(crate) async fn drain_overflow(core: Rc<Core>) {
    loop {
        let (to, lane) = core.overflow.next_writable().await;
        while !core.peers.is_full(to, lane)
            && let Some(queued) = core.overflow.pop((to, lane))
        {
            send_on_connection(&core, to, lane, queued);
        }
    }
}

/// `Effect::Notify`.
pub(crate) fn send_note(core: &Core, to: CoreId, note: CoreNote) {
    if to == core.me.core {
        core.membership.on_note(&note);
        core.inputs.push(Input::Core { from: to, note });
    } else {
        assert!(to.0 < core.cores, "core {} of {}", to.0, core.cores);
        core.send_to_core(to, MeshItem::Note(note));
    }
}

/// Turns a message from a shard of this node into an input for this one.
pub(crate) fn from_own_node(core: &Core, from: CoreId, message: PeerMessage, body: Option<Body>) -> Input {
    let from = CoreAddress { node: core.me.node, core: from };
    Input::Peer { from, incarnation: core.membership.incarnation(), connection: 0, message, body }
}

/// The payload of a chunk buffer, for sending. The buffer lives until the last byte was written to the socket.
pub(crate) fn out_body(core: &Core, body: Body, purpose: BufferPurpose) -> OutBody {
    let used = core.buffers.use_for(body.buf, purpose);
    if purpose == BufferPurpose::Serve && body.is_shared() {
        // The queue of a slow receiver would keep the whole bundle, although its credit counts only this image.
        let bytes = used.as_ref()[body.offset as usize..][..body.length as usize].to_vec();
        return OutBody::new(Rc::new(bytes), 0, body.length);
    }
    OutBody::new(Rc::new(used), body.offset as usize, body.length)
}

/// As `out_body`, for a reply that enters its send queue at once. The queue copies a small body by itself.
pub(crate) fn reply_body(core: &Core, body: Body) -> OutBody {
    if body.length as usize > BODY_COPIED_BYTES_MAX {
        return out_body(core, body, BufferPurpose::Serve);
    }
    OutBody::new(Rc::new(core.buffers.use_for(body.buf, BufferPurpose::Serve)), body.offset as usize, body.length)
}
