//! What workers and limits do to the image. Their records do not name it, so its standing is compared before and after each.

use proto::pools::{InboxAction, InboxChange, Work};
use proto::record::{Record, RecordBody};

use super::{At, Life, Receiver, What};

/// For each receiver that waits: what workers have done with the image.
pub(super) type Standings = Vec<(Receiver, Option<Work>)>;

impl Life {
    /// The standings that this record may change.
    pub(super) fn standings(&self, record: Option<&Record>) -> Standings {
        let may_change = match record.map(|record| &record.body) {
            Some(RecordBody::ChangeInbox(..)) => true,
            Some(RecordBody::Ready(ready)) => ready.input.is_some(),
            _ => false,
        };
        let waiting = self.open.iter().filter(|_| may_change).flat_map(|open| &open.waiting);
        waiting.filter_map(|receiver| Some((receiver.clone(), self.standing(receiver)?))).collect()
    }

    pub(super) fn tell_changes(&mut self, at: &At, record: &RecordBody, before: Standings) {
        for (receiver, was) in before {
            match self.standing(&receiver) {
                Some(Some(work)) if Some(&work) != was.as_ref() => self.tell(at, What::Worked { receiver, work }),
                Some(_) => {}
                None => self.on_gone(at, record, receiver),
            }
        }
    }

    /// `None` if the image is gone, or that is not known.
    fn standing(&self, receiver: &Receiver) -> Option<Option<Work>> {
        let (state, place) = (self.state.as_ref()?, receiver.seq?);
        state.inboxes().is_waiting(receiver.inbox, place).then(|| state.leases().work_at((receiver.inbox, place)))
    }

    fn on_gone(&mut self, at: &At, record: &RecordBody, receiver: Receiver) {
        self.open.iter_mut().for_each(|open| open.waiting.retain(|waiting| *waiting != receiver));
        let what = match record {
            RecordBody::Ready(ready) => What::Done { receiver, result: Some(ready.image) },
            RecordBody::ChangeInbox(
                InboxChange {
                    body: InboxAction::Tidy { .. } | InboxAction::Discard { is_received: false, .. }, ..
                },
                _,
            ) => What::Deleted { receiver },
            _ => What::Done { receiver, result: None },
        };
        self.tell(at, what);
    }
}
