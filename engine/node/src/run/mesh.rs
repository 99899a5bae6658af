//! Receives what the other cores of this node send.

use std::collections::VecDeque;
use std::rc::Rc;

use logic::io::events::{Body, Input};
use proto::discards::DiscardReason;
use proto::ids::CoreId;
use proto::peer::Lane;

use crate::clients;
use crate::core::buffers::FilledBuffer;
use crate::core::core_messages::CoreMessage;
use crate::core::{Core, MeshItem};
use crate::limits::OVERFLOW_MESSAGES_MAX;
use crate::peers::{self, route};
use crate::setup::join;

/// Takes the items of the other cores, each core's in order, as fast as the shard takes its inputs.
pub(crate) async fn receive(core: Rc<Core>) {
    let mut items = VecDeque::new();
    loop {
        core.mesh.receive(&mut items).await;
        for (from, item) in items.drain(..) {
            on_item(&core, from, item).await;
        }
    }
}

/// Passes the cross-core messages of a lane to logic, each as soon as the lane's pool admits its bytes.
pub(crate) async fn deliver_lane(core: Rc<Core>, lane: Lane) {
    loop {
        let CoreMessage { from, message, body, .. } = *core.core_messages.for_lane(lane).next().await;
        let body = match body {
            Some((lent, body @ Body { length, crc32, crc64, .. })) => {
                let pool = core.buffer_pools.for_lane(lane);
                let mut chunk = pool.borrow(lent).await;
                if body.is_shared() {
                    chunk = pool.copy_of(&chunk, body).await;
                }
                Some(core.buffers.add(FilledBuffer { chunk, length, crc32, crc64 }, None))
            }
            None => None,
        };
        core.inputs.push_bounded(route::from_own_node(&core, from, message, body)).await;
    }
}

async fn on_item(core: &Rc<Core>, from: CoreId, item: MeshItem) {
    match item {
        MeshItem::Note(note) => {
            core.membership.on_note(&note);
            core.inputs.push_bounded(Input::Core { from, note }).await;
        }
        MeshItem::Peer(message) => {
            let input = route::from_own_node(core, from, message, None);
            core.inputs.push_bounded(input).await;
        }
        MeshItem::Data(message) => {
            let waiting = core.core_messages.for_lane(message.lane);
            if waiting.len() < OVERFLOW_MESSAGES_MAX * usize::from(core.cores) {
                waiting.push(message);
            } else {
                core.discarded.count(DiscardReason::QueueFull);
            }
        }
        MeshItem::Client(client) => core.connections.spawn("client", clients::serve(core.clone(), *client)),
        MeshItem::Connection(accepted) => core.connections.spawn("link", peers::serve(core.clone(), *accepted)),
        MeshItem::Revoked(keys) => core.membership.set_revoked(keys),
        MeshItem::Discover(address) => core.spawn_background("seek", join::discover(core.clone(), address)),
        MeshItem::Cluster(cluster, incarnation) => core.set_cluster(cluster, incarnation),
        MeshItem::PeerAddress(node, address) => core.set_peer_address(node, &address),
    }
}
