//! A holder that has no room to repair its copy yields: it asks the leader to be replaced.
//!
//! It stays a holder and keeps its bytes until the new copy is whole, since they may be readable again when the other copies are not.

use proto::history::{HistoryAction, HistoryChange};
use proto::ids::{Holder as Named, ObjectId};
use proto::limits::LOST_MAX;
use proto::peer::LeaderRequest;
use proto::record::Copies;

use super::Holder;
use crate::seam::context::Context;
use crate::seam::mutant::Mutant;

impl Holder {
    /// The default history gives way to a repair.
    pub(super) fn ask_for_room(&self, cx: &mut Context<'_>, object: ObjectId) {
        let change = HistoryChange::of_cluster(HistoryAction::Trim { bytes: object.fingerprint.length });
        cx.requests.tell(cx.me, LeaderRequest::ChangeHistory(change), cx.out);
    }

    /// Asks for the chunk all the same, unless no node could take this one's place: if no holder has it, a successor is of no use.
    pub(super) fn begin_yielding(&mut self, cx: &mut Context<'_>, object: ObjectId) {
        let repair = self.repairs.busy.get_mut(&object).expect("the caller found it");
        let holds = |node| node == cx.me.node || repair.holders.iter().flatten().any(|holder| holder.node == node);
        let has_successor =
            cx.view.ring.members().iter().any(|member| member.up && member.weight > 0 && !holds(member.node));
        if !has_successor {
            return self.repairs.pause(object, cx.now.mono_us);
        }
        repair.is_yielding = true;
        let offset = repair.id.offset();
        self.fetch(cx, object, offset);
    }

    /// Another holder has sent that chunk.
    pub(super) fn yield_copy(&mut self, cx: &Context<'_>, object: ObjectId) {
        let is_given_up = Mutant::YieldAtOnce.is_planted();
        if is_given_up { &mut self.repairs.hopeless } else { &mut self.repairs.yielding }.insert(object);
        self.repairs.pause(object, cx.now.mono_us);
    }

    /// Nothing waits for the answer: each further attempt at a repair asks again.
    pub(super) fn tell_yielding(&mut self, cx: &mut Context<'_>) {
        let holder = Named { address: cx.me, incarnation: cx.view.incarnation };
        let objects = std::mem::take(&mut self.repairs.yielding);
        let records: Vec<_> = objects.iter().map(|object| self.objects[object].claim).collect();
        for records in records.chunks(LOST_MAX) {
            cx.requests.tell(cx.me, LeaderRequest::Yielding(Copies { holder, records: records.to_vec() }), cx.out);
        }
    }
}
