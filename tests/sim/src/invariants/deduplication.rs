//! Checks the deduplication of uploads with an ETag, as from the S3 API. One is refused as a duplicate only if the same
//! bytes were accepted under its path within the last ten minutes, by log time and by the leader's clock, and were not
//! withdrawn or deleted since. An accepted one leaves a dedup record with its place and bytes.

use logic::group::state::{ApplyOutcome, State};
use proto::dedup::{DEDUP_WINDOW_MS, WITHDRAWAL_LEASE};
use proto::ids::{Fingerprint, InboxId, InboxSeq};
use proto::pools::InboxAction;
use proto::record::{Record, RecordBody};

/// Checks the deduplication of uploads with an ETag. All uploads have one sender and one path.
#[derive(Clone, Debug, Default)]
pub(crate) struct DedupChecks {
    accepted: Vec<AcceptedUpload>,
}

#[derive(Clone, Debug)]
struct AcceptedUpload {
    inbox: InboxId,
    place: InboxSeq,
    fingerprint: Fingerprint,
    log_ms: u64,
    wall_ms: u64,
    is_waiting: bool,
}

impl DedupChecks {
    /// `state` has just applied the record.
    pub fn after(&mut self, record: &Record, outcome: &ApplyOutcome, state: &State) {
        let is_deletion = deletes(&record.body);
        self.accepted.retain_mut(|upload| {
            let has_left = upload.is_waiting && !state.inboxes().is_waiting(upload.inbox, upload.place);
            upload.is_waiting &= !has_left;
            !(has_left && is_deletion)
        });
        let RecordBody::Ready(ready) = &record.body else { return };
        if ready.description.details().etag().is_none() {
            return;
        }
        let log_ms = state.log_time().as_millis();
        let wall_ms = record.wall_ms();
        if let Some(inboxes) = outcome.accepted() {
            let route = ready.routed.as_ref().map(|routed| routed.names[0].as_str());
            let named = inboxes.iter().find(|&&inbox| route.is_none() || state.inboxes().name_of(inbox) == route);
            let inbox = *named.unwrap_or(&inboxes[0]);
            let place = state.inboxes().last_of(inbox).expect("it has just got an image");
            let name = state.inboxes().name_of(inbox).expect("it has just got an image");
            let sender = state.reader().chunk_at(name, place, 0, false).expect("the image waits").placed.image.sender;
            let dedup_record =
                state.dedup_record(&sender, route.unwrap_or(name), ready.description.shown()).ok().flatten();
            // The sender is not told a place in an inbox of another name.
            let told = named.map_or(InboxSeq(0), |_| place);
            assert_eq!(
                dedup_record.map(|dedup_record| (dedup_record.place, dedup_record.fingerprint)),
                Some((told, ready.fingerprint)),
                "its slip"
            );
            self.accepted.push(AcceptedUpload {
                inbox,
                place,
                fingerprint: ready.fingerprint,
                log_ms,
                wall_ms,
                is_waiting: true,
            });
        } else if *outcome == ApplyOutcome::Refused {
            let is_first = |upload: &AcceptedUpload| {
                let is_recent = wall_ms < upload.wall_ms + DEDUP_WINDOW_MS;
                upload.fingerprint == ready.fingerprint && log_ms < upload.log_ms + DEDUP_WINDOW_MS && is_recent
            };
            assert!(self.accepted.iter().any(is_first), "a new upload counts as a repetition at {wall_ms}: {self:?}");
        }
    }
}

/// Whether the images that it removes were not received.
fn deletes(record: &RecordBody) -> bool {
    let RecordBody::ChangeInbox(change, _) = record else { return matches!(record, RecordBody::ChangeHistory(_)) };
    matches!(
        change.body,
        InboxAction::EnforceLimits { .. }
            | InboxAction::Discard { is_received: false, .. }
            | InboxAction::Discard { lease: WITHDRAWAL_LEASE, .. }
    )
}
