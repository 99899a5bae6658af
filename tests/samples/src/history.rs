//! The samples about history.

use proto::client::{ClientReply, ClientRequest};
use proto::description::{Description, Details};
use proto::history::{
    ForwardRecord, ForwardRequest, Forwarded, Histories, HistoryAction, HistoryChange, HistoryLimit, InboxHistory,
    Retention,
};
use proto::ids::{Fingerprint, ImageId, InboxId, InboxSeq, LogIndex, NodeId, RequestId, Sequence, SessionId};
use proto::postponed_limits::DeletionPreview;
use proto::query::{Fate, Findings, FoundImage, Query, Whereabouts};
use proto::record::RecordBody;
use proto::routes::{Route, RouteStatus};

const IMAGE: ImageId = ImageId { session: SessionId(9), sequence: Sequence(2) };
const RETENTION: Option<Retention> = Some(Retention::new(Some(7000), Some(1 << 41)));

pub(super) fn change(body: HistoryAction) -> HistoryChange {
    HistoryChange { name: "detect".into(), inbox: InboxId(4), body }
}

pub(super) fn forwarding() -> ForwardRequest {
    ForwardRequest {
        sender: "ops".into(),
        key: 5,
        name: "detect".into(),
        inbox: InboxId(4),
        places: vec![InboxSeq(6), InboxSeq(8)],
        receivers: vec!["review".into()],
        is_send_only: false,
    }
}

pub(super) fn forwarded() -> Forwarded {
    literal!(Forwarded { session: SessionId(9), upto: InboxSeq(6), missing: vec![InboxSeq(8)], ..Forwarded::default() })
}

pub(super) fn records() -> impl Iterator<Item = RecordBody> {
    let changes = [
        change(HistoryAction::Retain { retention: RETENTION }),
        change(HistoryAction::DeleteWaiting { upto: InboxSeq(6) }),
        change(HistoryAction::DeleteRetained { upto: InboxSeq(7) }),
        change(HistoryAction::Erase { record: LogIndex(12), original: IMAGE }),
        HistoryChange::for_cluster(HistoryAction::RetainByDefault { for_ms: 8000 }),
        HistoryChange::for_cluster(HistoryAction::Trim { bytes: 500 }),
    ];
    let forward = ForwardRecord {
        order_keys: Vec::new(),
        session: SessionId(9),
        source: (InboxId(4), InboxSeq(8)),
        previous: InboxSeq(6),
        receivers: vec!["review".into()],
        is_send_only: false,
    };
    changes.into_iter().map(RecordBody::ChangeHistory).chain([RecordBody::Forward(forward)])
}

pub(super) fn requests(request: RequestId) -> Vec<ClientRequest> {
    let query = literal!(Query {
        since_ms: Some(-1),
        modified_until_ms: Some(0),
        image: Some(IMAGE),
        path: "*.png".into(),
        fates: Fate::Received.bit(),
        ..Query::of("detect").at(6)
    });
    vec![
        ClientRequest::Query { request, query: Box::new(query) },
        ClientRequest::Histories { request, first: InboxId(4) },
        ClientRequest::ChangeHistory { request, change: change(HistoryAction::Retain { retention: None }) },
        ClientRequest::Forward { request, forwarding: forwarding() },
        ClientRequest::Peek { request, name: "detect".into(), seq: InboxSeq(6), offset: 0, with_history: true },
    ]
}

pub(super) fn replies(request: RequestId) -> Vec<ClientReply> {
    let history = literal!(InboxHistory {
        name: "detect".into(),
        inbox: InboxId(4),
        retention: RETENTION,
        images: 1,
        bytes: 2,
        oldest_ms: 3,
        rejected: 0,
    });
    let details = Details::default().with_origin("camera@west").expect("it is a name");
    let image = literal!(FoundImage {
        record: LogIndex(12),
        image: IMAGE,
        fingerprint: Fingerprint { length: 2, checksum: 1 },
        sender: "ops".into(),
        description: Description::new("a.png", details).expect("there is no path"),
        input: Some(LogIndex(11)),
        results: vec![LogIndex(13)],
        receivers: vec![literal!(Whereabouts {
            name: "detect".into(),
            fate: Fate::Failed,
            reason: "no cat".into(),
            ..Whereabouts::default()
        })],
        ..FoundImage::default()
    });
    let held = literal!(FoundImage { holders: Some(vec![NodeId(1), NodeId(3)]), ..image.clone() });
    let with_holders = literal!(Findings { images: vec![held], ..Findings::default() });
    let findings = literal!(Findings {
        images: vec![image],
        next: Some(7),
        applied: LogIndex(14),
        history: Some(history.clone())
    });
    vec![
        ClientReply::Findings { request, findings },
        ClientReply::Findings { request, findings: with_holders },
        ClientReply::Histories {
            request,
            histories: literal!(Histories { default_ms: 8000, inboxes: vec![history], ..Histories::default() }),
            next: InboxId(5),
        },
        ClientReply::Forwarded { request, forwarded: forwarded() },
    ]
}

/// Those of version 10.
pub(super) fn later_requests(request: RequestId) -> [ClientRequest; 2] {
    let change = HistoryLimit { retention: RETENTION, keep_ms: Some(9000) };
    let route =
        literal!(RouteStatus { route: Route::new("line").into(), revision: LogIndex(30), ..RouteStatus::default() });
    [
        ClientRequest::PreviewHistory { request, name: "detect".into(), change, counted: DeletionPreview::default() },
        ClientRequest::Query { request, query: Query::of("detect").missed_by(&route, "review").into() },
    ]
}

pub(super) fn restricted_forward() -> RecordBody {
    RecordBody::Forward(ForwardRecord {
        order_keys: Vec::new(),
        session: SessionId(9),
        source: (InboxId(4), InboxSeq(8)),
        previous: InboxSeq(0),
        receivers: vec!["review".into()],
        is_send_only: true,
    })
}
