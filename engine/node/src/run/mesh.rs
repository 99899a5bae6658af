//! Receives what the other cores of this node send.

use std::collections::VecDeque;
use std::rc::Rc;

use logic::seam::io::{Body, Input};
use proto::discards::Discard;
use proto::ids::CoreId;
use proto::peer::Lane;

use crate::clients;
use crate::core::buffers::Filled;
use crate::core::parcels::Parcel;
use crate::core::{Core, MeshItem};
use crate::limits::WAITING_MESSAGES_MAX;
use crate::peers::{self, route};
use crate::setup::join;

/// Takes the items of the other cores, each core's in order, as fast as the shard takes its inputs.
pub(crate) async fn receive(core: Rc<Core>) {
    let mut items = VecDeque::new();
    loop {
        core.endpoint.receive(&mut items).await;
        for (from, item) in items.drain(..) {
            take(&core, from, item).await;
        }
    }
}

/// Passes the parcels of a lane to logic, each as soon as there is room for its bytes.
pub(crate) async fn unpack(core: Rc<Core>, lane: Lane) {
    loop {
        let Parcel { from, message, body, .. } = *core.parcels.of_lane(lane).next().await;
        let body = match body {
            Some((lent, Body { length, crc32, crc64, .. })) => {
                let chunk = core.pools.of_lane(lane).borrow(lent).await;
                Some(core.buffers.add(Filled { chunk, length, crc32, crc64 }, None))
            }
            None => None,
        };
        core.inputs.push_when_room(route::from_own_node(&core, from, message, body)).await;
    }
}

async fn take(core: &Rc<Core>, from: CoreId, item: MeshItem) {
    match item {
        MeshItem::Note(note) => {
            core.on_note(&note);
            core.inputs.push_when_room(Input::Core { from, note }).await;
        }
        MeshItem::Peer(message) => {
            let input = route::from_own_node(core, from, message, None);
            core.inputs.push_when_room(input).await;
        }
        MeshItem::Parcel(parcel) => {
            let waiting = core.parcels.of_lane(parcel.lane);
            if waiting.len() < WAITING_MESSAGES_MAX * usize::from(core.cores) {
                waiting.push(parcel);
            } else {
                core.discarded.count(Discard::QueueFull);
            }
        }
        MeshItem::Client(client) => core.connections.spawn("client", clients::serve(core.clone(), *client)),
        MeshItem::Connection(accepted) => core.connections.spawn("link", peers::serve(core.clone(), *accepted)),
        MeshItem::Revoked(keys) => core.set_revoked(keys),
        MeshItem::Seek(address) => core.attend("seek", join::seek(core.clone(), address)),
        MeshItem::Cluster(cluster, incarnation) => core.set_cluster(cluster, incarnation),
        MeshItem::PeerAddress(node, address) => core.set_peer_address(node, &address),
    }
}
