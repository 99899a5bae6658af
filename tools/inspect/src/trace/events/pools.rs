//! Traces what workers and limits do to the image. Their records do not name it, so its state is compared before and
//! after each.

use proto::pools::{InboxAction, InboxChange, WorkStatus};
use proto::record::{Record, RecordBody};

use super::{EventKind, ImageTrace, LogLocation, TracedReceiver};

/// For each receiver that waits: what workers have done with the image.
pub(super) type WorkStates = Vec<(TracedReceiver, Option<WorkStatus>)>;

impl ImageTrace {
    /// The work states that this record may change.
    pub(super) fn work_states(&self, record: Option<&Record>) -> WorkStates {
        let may_change = match record.map(|record| &record.body) {
            Some(RecordBody::ChangeInbox(..)) => true,
            Some(RecordBody::Ready(ready)) => ready.input.is_some(),
            _ => false,
        };
        let waiting = self.open.iter().filter(|_| may_change).flat_map(|open| &open.waiting);
        waiting.filter_map(|receiver| Some((receiver.clone(), self.work_state(receiver)?))).collect()
    }

    pub(super) fn emit_changes(&mut self, at: &LogLocation, record: &RecordBody, before: WorkStates) {
        for (receiver, was) in before {
            match self.work_state(&receiver) {
                Some(Some(work)) if Some(&work) != was.as_ref() => self.emit(at, EventKind::Worked { receiver, work }),
                Some(_) => {}
                None => self.on_gone(at, record, receiver),
            }
        }
    }

    /// `None` if the image is gone, or that is not known.
    fn work_state(&self, receiver: &TracedReceiver) -> Option<Option<WorkStatus>> {
        let state = self.state.as_ref()?;
        let place = receiver.seq?;
        if state.inboxes().is_waiting(receiver.inbox, place) {
            Some(state.leases().work_at((receiver.inbox, place)))
        } else {
            None
        }
    }

    fn on_gone(&mut self, at: &LogLocation, record: &RecordBody, receiver: TracedReceiver) {
        for open in &mut self.open {
            open.waiting.retain(|waiting| *waiting != receiver);
        }
        let kind = match record {
            RecordBody::Ready(ready) => EventKind::Done { receiver, result: Some(ready.image) },
            RecordBody::ChangeInbox(
                InboxChange {
                    body: InboxAction::EnforceLimits { .. } | InboxAction::Discard { is_received: false, .. },
                    ..
                },
                _,
            ) => EventKind::Deleted { receiver },
            _ => EventKind::Done { receiver, result: None },
        };
        self.emit(at, kind);
    }
}
