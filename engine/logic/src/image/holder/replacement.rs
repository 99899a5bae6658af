//! A holder that has no space to repair its copy asks the leader to replace it with another node.
//!
//! It stays a holder and keeps its bytes until the new copy is whole, since they may be readable again when the other
//! copies are not.

use proto::history::{HistoryAction, HistoryChange};
use proto::ids::{Holder, ObjectId};
use proto::limits::LOST_RECORDS_MAX;
use proto::peer::LeaderRequest;
use proto::record::HolderCopies;

use super::HolderStage;
use crate::io::context::Context;
use crate::io::mutant::Mutant;

impl HolderStage {
    /// Asks the leader to trim the default history, to make space for a repair.
    pub(super) fn request_history_trim(&self, cx: &mut Context<'_>, object: ObjectId) {
        let change = HistoryChange::for_cluster(HistoryAction::Trim { bytes: object.fingerprint.length });
        cx.requests.send_untracked(cx.me, LeaderRequest::ChangeHistory(change), cx.out);
    }

    /// Fetches the chunk despite the lack of space, as proof that another holder has it: otherwise a replacement would
    /// be useless. Pauses the repair if no node could replace this one.
    pub(super) fn begin_replacement(&mut self, cx: &mut Context<'_>, object: ObjectId) {
        let repair = self.repairs.active.get_mut(&object).expect("the caller found it");
        let holds = |node| node == cx.me.node || repair.holders.iter().flatten().any(|holder| holder.node == node);
        let has_successor =
            cx.view.ring.members().iter().any(|member| member.up && member.weight > 0 && !holds(member.node));
        if !has_successor {
            return self.repairs.pause(object, cx.now.mono);
        }
        repair.wants_replacement = true;
        let offset = repair.id.offset();
        self.fetch(cx, object, offset);
    }

    /// Another holder has proved that it has the chunk, so this one can be replaced.
    pub(super) fn confirm_replacement(&mut self, cx: &Context<'_>, object: ObjectId) {
        let is_given_up = Mutant::YieldAtOnce.is_planted();
        if is_given_up { &mut self.repairs.lost } else { &mut self.repairs.to_replace }.insert(object);
        self.repairs.pause(object, cx.now.mono);
    }

    /// Asks the leader to replace this holder for `to_replace`. No answer is awaited: each further repair asks again.
    pub(super) fn request_replacements(&mut self, cx: &mut Context<'_>) {
        let holder = Holder { address: cx.me, incarnation: cx.view.incarnation };
        let objects = std::mem::take(&mut self.repairs.to_replace);
        let records: Vec<_> = objects.iter().map(|object| self.objects[object].claim).collect();
        for records in records.chunks(LOST_RECORDS_MAX) {
            cx.requests.send_untracked(
                cx.me,
                LeaderRequest::ReplaceHolder(HolderCopies { holder, records: records.to_vec() }),
                cx.out,
            );
        }
    }
}
