//! Samples of the audit trail, of reviews, and of erasing families.

use proto::audit::{AuditEvent, AuditPage, Author};
use proto::client::{ClientReply, ClientRequest};
use proto::history::{HistoryAction, HistoryChange, OriginalImage};
use proto::ids::{ImageId, InboxId, InboxSeq, LogIndex, RequestId, Sequence, SessionId};
use proto::query::Query;
use proto::record::{Record, RecordBody};
use proto::snapshot::{FinisherItem, SnapshotPiece};

fn event() -> AuditEvent {
    literal!(AuditEvent {
        record: LogIndex(30),
        time_ms: 1000,
        last_record: LogIndex(33),
        last_ms: 2000,
        by: Author::new("anna", "0a1b2c3d"),
        action: "replay".into(),
        subject: "detect".into(),
        detail: "to review".into(),
        images: 4,
    })
}

fn erasure() -> HistoryChange {
    let image = ImageId { session: SessionId(9), sequence: Sequence(2) };
    let originals = vec![OriginalImage { record: LogIndex(12), image }];
    HistoryChange::for_cluster(HistoryAction::EraseAll { originals, takes_derived: true, order: "--label a=b".into() })
}

pub(super) fn requests(request: RequestId) -> [ClientRequest; 3] {
    [
        ClientRequest::Audit { request, after: LogIndex(29) },
        ClientRequest::Query {
            request,
            query: literal!(Query { made_of: vec![LogIndex(12)], ..Query::everywhere() }).into(),
        },
        ClientRequest::ChangeHistory { request, change: erasure() },
    ]
}

pub(super) fn reply(request: RequestId) -> ClientReply {
    ClientReply::Audit { request, page: literal!(AuditPage { events: vec![event()], forgotten: 2, forgotten_ms: 900 }) }
}

pub(super) fn record() -> Record {
    Record { by: Some(event().by.into()), ..Record::new(1000, 1000, RecordBody::ChangeHistory(erasure())) }
}

pub(super) fn piece() -> SnapshotPiece {
    let finishers = vec![FinisherItem { inbox: InboxId(4), place: InboxSeq(6), name: "anna".into() }];
    SnapshotPiece { events: vec![event()], finishers, ..SnapshotPiece::default() }
}
