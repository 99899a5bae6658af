//! What each committed record may do to the audit trail. The nodes' digests show that snapshots keep it.
//!
//! - Each erased image, forward and undo is counted once, under its author.
//! - A record without an author changes nothing, unless it changes the members.
//! - An event goes only by being forgotten, and that is counted.

use logic::group::state::{ApplyOutcome, State};
use proto::audit::AuditAction;
use proto::history::HistoryAction;
use proto::ids::LogIndex;
use proto::record::{Record, RecordBody};

use super::model::HistoryModel;

/// Checks each record's effect on the audit trail.
#[derive(Clone, Debug, Default)]
pub(crate) struct AuditTrailChecks {
    counts: Vec<(LogIndex, u64)>, // of the events that are kept
    forgotten: u64,
}

impl AuditTrailChecks {
    /// `state` and `model` have just applied the record.
    pub fn after(&mut self, record: &Record, outcome: &ApplyOutcome, state: &State, model: &HistoryModel) {
        let index = state.applied();
        let erased = || model.erased.values().filter(|by| **by == index).count() as u64;
        let mut total = 0; // A note has one, however often it comes.
        let expected = match &record.body {
            RecordBody::Forward(_) if outcome.accepted().is_some() => Some((AuditAction::Replay, 1)),
            RecordBody::ChangeHistory(change) if let HistoryAction::NoteErasure { images, .. } = change.body => {
                total = images;
                Some((AuditAction::Erase, 0))
            }
            RecordBody::ChangeHistory(change) if change.name.is_empty() => {
                let is_erasure = matches!(change.body, HistoryAction::Erase { .. } | HistoryAction::EraseAll { .. });
                if is_erasure && erased() > 0 { Some((AuditAction::Erase, erased())) } else { None }
            }
            RecordBody::ChangeHistory(_) if model.images.contains_key(&index) => Some((AuditAction::Undo, 1)),
            _ => None,
        };
        // The leader may have made the record just before the version was enabled.
        let expected = if record.by.is_some() { expected } else { None };
        let Some(event) = state.audit_trail().events().rev().take(64).find(|event| event.last_record == index) else {
            return assert_eq!(expected, None, "the trail lacks {record:?}");
        };
        assert!(record.by.as_deref().map_or(event.action == "member", |by| *by == event.by), "{event:?} of {record:?}");
        let before = self.counts.iter().find(|(first, _)| *first == event.record).map(|(_, images)| *images);
        assert_eq!(before.is_none(), event.record == index, "{event:?} continues nothing");
        if let Some((action, images)) = expected {
            assert_eq!(
                (&*event.action, event.images),
                (action.as_str(), total.max(before.unwrap_or(0) + images)),
                "{record:?}"
            );
        }
        let all = self.forgotten + self.counts.len() as u64 + u64::from(before.is_none());
        self.counts = state.audit_trail().events().map(|event| (event.record, event.images)).collect();
        self.forgotten = state.audit_trail().page_after(index).forgotten;
        assert_eq!(self.forgotten + self.counts.len() as u64, all, "events are lost at {record:?}");
    }
}
