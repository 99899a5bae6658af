//! A holder that has no room to repair its copy yields: it stops being a holder, so that the leader gives the image a new one.
//!
//! That needs proof that its copy is not the last one. So it first fetches the whole image from one other holder, and compares the
//! checksum. Meanwhile it serves no repairs of the image, or two holders could each rely on the other.

use proto::checksum::{CRC64_EMPTY, crc64_combine};
use proto::history::{HistoryAction, HistoryChange};
use proto::ids::{Fingerprint, ObjectId, RequestId};
use proto::limits::CHUNK_BYTES_MAX;
use proto::peer::LeaderRequest;
use proto::versions::Version;

use super::{Holder, is_of_repair};
use crate::seam::context::Context;
use crate::seam::io::Body;
use crate::seam::limits::YIELDED_US;
use crate::seam::mutant::Mutant;

impl Holder {
    /// Whether this fetch must be refused, because its sender could take the answer as such a proof.
    pub fn is_yielding(&self, object: ObjectId, request: RequestId) -> bool {
        let is_proving = || self.repairs.busy.get(&object).is_some_and(|repair| repair.proven.is_some());
        is_of_repair(request) && (is_proving() || self.repairs.yielded.contains_key(&object))
    }

    /// The default history gives way to a repair.
    pub(super) fn ask_for_room(&self, cx: &mut Context<'_>, object: ObjectId) {
        if cx.view.enabled >= Version::HISTORY {
            let change = HistoryChange::of_cluster(HistoryAction::Trim { bytes: object.fingerprint.length });
            cx.requests.tell(cx.me, LeaderRequest::ChangeHistory(change), cx.out);
        }
    }

    /// Asks the holder whose turn it is for all chunks, unless there is no node that could take this one's place.
    pub(super) fn begin_yielding(&mut self, cx: &mut Context<'_>, object: ObjectId) {
        let repair = self.repairs.busy.get_mut(&object).expect("the caller found it");
        let holds = |node| node == cx.me.node || repair.holders.iter().flatten().any(|holder| holder.node == node);
        if !cx.view.ring.members().iter().any(|member| member.up && member.weight > 0 && !holds(member.node)) {
            return self.repairs.pause(object, cx.now.mono_us);
        }
        repair.proven = Some(Fingerprint { length: 0, checksum: CRC64_EMPTY });
        self.fetch(cx, object, 0);
    }

    /// That holder has sent the next chunk.
    pub(super) fn on_proof(&mut self, cx: &mut Context<'_>, object: ObjectId, body: Body) {
        cx.release(body.buf);
        let repair = self.repairs.busy.get_mut(&object).expect("the caller found it");
        let id = repair.id;
        let before = repair.proven.expect("the caller looked");
        let length = u64::from(body.length);
        let proven = Fingerprint {
            length: before.length + length,
            checksum: crc64_combine(before.checksum, body.crc64, length),
        };
        repair.proven = Some(proven);
        if proven == object.fingerprint || Mutant::YieldUnproven.is_planted() {
            if self.needs_fetching(id) {
                self.repairs.hopeless.insert(object);
                self.repairs.yielded.insert(object, cx.now.mono_us + YIELDED_US);
            }
            self.repairs.pause(object, cx.now.mono_us);
        } else if proven.length < object.fingerprint.length && length == CHUNK_BYTES_MAX as u64 {
            self.repairs.throttle.on_begun(cx.now.mono_us, length);
            self.fetch(cx, object, proven.length);
        } else {
            self.try_next_holder(cx, object);
        }
    }
}
