//! Reports to each ingest, in one message, which of its batched images are complete here.

use proto::ids::{CoreAddress, ObjectId};
use proto::intent_batches::BATCH_IMAGES_MAX;
use proto::peer::PeerMessage;

use crate::io::context::Context;
use crate::io::events::Effect;

/// Reports a complete object, by extending a `StoredBatch` for this ingest at the end of the effects if there is one.
/// So no report is delayed, and none can outlive a drive that fails.
pub(super) fn report(cx: &mut Context<'_>, ingest: CoreAddress, object: ObjectId) {
    for effect in cx.out.iter_mut().rev() {
        let Effect::Send { to, message: PeerMessage::StoredBatch { objects, .. }, .. } = effect else { break };
        if *to == ingest && objects.len() < BATCH_IMAGES_MAX {
            return objects.push(object);
        }
    }
    cx.send(ingest, PeerMessage::StoredBatch { objects: vec![object], incarnation: cx.view.incarnation });
}
