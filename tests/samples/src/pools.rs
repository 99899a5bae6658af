//! The samples about pools and rules.

use proto::ids::{InboxId, InboxSeq, LogIndex, NodeId};
use proto::inboxes::{InboxStatus, WaitingImage};
use proto::lease_batches::{BatchLeases, LeasedImage};
use proto::pools::{GiveBackKind, InboxAction, InboxChange, InboxChanged, PoolStage, PoolStatus, WorkStatus};
use proto::postponed_limits::{DeletionPreview, PostponedChange, PostponedPage, Postponement};
use proto::rules::Rules;
use proto::snapshot::{
    AttemptedItem, InboxExtras, InboxItem, OutputItem, SnapshotPiece, SpentLeaseItem, UndeliveredItem,
};
use proto::workers::{RetryPolicy, WorkerInfo};

const RULES: Rules = Rules {
    max_images: Some(0),
    max_bytes: Some(1 << 40),
    keep_ms: Some(7000),
    drops_oldest: Some(false),
    lease_ms: Some(2000),
    attempt_ms: Some(9000),
    attempts: Some(3),
    delay_ms: None,
    stops_key: None,
};

fn work() -> WorkStatus {
    WorkStatus { stage: PoolStage::Leased, attempts: 2, reason: "no cat".to_owned() }
}

pub(super) fn changes(inbox: InboxId, seal: &str) -> impl Iterator<Item = InboxChange> + use<> {
    let places = || vec![InboxSeq(4), InboxSeq(9)];
    let actions = [
        InboxAction::Configure { is_pool: true, rules: RULES, seal: seal.to_owned(), order_by: String::new() },
        InboxAction::Lease { lease: u64::MAX - 1, lease_ms: 3000, place: InboxSeq(5), done: InboxSeq(6), wait_ms: 700 },
        InboxAction::Renew { lease: 8, lease_ms: 4000 },
        InboxAction::Done { places: places() },
        InboxAction::GiveBack { lease: 8, how: GiveBackKind::Reject, reason: "no cat".to_owned() },
        InboxAction::Retry { places: places() },
        InboxAction::Discard { places: places(), is_received: false, lease: 0 },
        InboxAction::EnforceLimits { may_drop: true },
    ];
    actions.into_iter().map(move |body| InboxChange { name: "detect".to_owned(), inbox, body })
}

pub(super) fn changed(inbox: InboxId, image: WaitingImage) -> InboxChanged {
    let leased = Some(Box::new(WaitingImage { work: Some(work()), ..image }));
    InboxChanged { inbox, images: 1, leased, lease_ms: 2000, is_over: false, is_unfinished: true, was_failed: false }
}

pub(super) fn status(usual: InboxStatus) -> InboxStatus {
    let pool = Some(PoolStatus { leased: 1, waiting: 2, failed: 3 });
    InboxStatus { rules: Box::new(RULES), expired: 4, dropped: 5, receivers: 6, pool, ..usual }
}

pub(super) fn piece(inbox: InboxItem, image: UndeliveredItem) -> SnapshotPiece {
    let extra = Some(InboxExtras {
        is_pool: true,
        rules: RULES,
        since_ms: 11,
        expired: 4,
        dropped: 5,
        postponed: None,
        retention: None,
        erased_images: 0,
        erased_bytes: 0,
    });
    let id = inbox.inbox;
    let place = InboxSeq(14);
    let record = LogIndex(800);
    SnapshotPiece {
        inboxes: vec![InboxItem { extra, ..inbox }],
        attempted: vec![AttemptedItem {
            inbox: id,
            place,
            record,
            work: work(),
            until_ms: 13,
            lease: 8,
            since_ms: 12,
            was_failed: true,
            worker: String::new(),
            lapsed: 0,
            outputs: 0,
            is_shared: false,
            is_rejected: false,
            reviewer: String::new(),
        }],
        spent: vec![SpentLeaseItem { inbox: id, lease: 7, until_ms: 15 }],
        undelivered: vec![UndeliveredItem { log_ms: 10, ..image }],
        ..SnapshotPiece::default()
    }
}

pub(super) fn renewal(inbox: InboxId) -> InboxChange {
    InboxChange { name: "detect".to_owned(), inbox, body: InboxAction::Renew { lease: 8, lease_ms: 0 } }
}

pub(super) fn worker() -> Box<WorkerInfo> {
    Box::new(literal!(WorkerInfo {
        name: "gpu:7".to_owned(),
        failures: 3,
        is_waiting: true,
        retries: RetryPolicy::None,
        avoids_suspects: true,
        batch: 0,
        proofs: Vec::new(),
        near: NodeId(0),
    }))
}

pub(super) fn near_worker() -> Box<WorkerInfo> {
    Box::new(literal!(WorkerInfo { near: NodeId(2), ..*worker() }))
}

pub(super) fn lapsed_piece(mut piece: SnapshotPiece) -> SnapshotPiece {
    piece.attempted[0].worker = worker().name;
    piece.attempted[0].lapsed = 7;
    piece
}

pub(super) fn outputs_piece() -> SnapshotPiece {
    let outputs = vec![OutputItem { inbox: InboxId(4), place: InboxSeq(14), number: 2, content: 16 }];
    SnapshotPiece { outputs, ..SnapshotPiece::default() }
}

pub(super) const TALLY: DeletionPreview =
    DeletionPreview { upto: InboxSeq(9), images: 4, bytes: 500, is_unfinished: true };

pub(super) fn postponement(inbox: InboxId) -> Postponement {
    Postponement { name: "detect".into(), inbox, change: RULES.limits(), delay_ms: 600_000 }
}

pub(super) fn postponed(inbox: InboxId) -> PostponedPage {
    PostponedPage {
        now_ms: 16,
        changes: vec![PostponedChange { inbox, change: RULES.limits(), due_ms: 17 }],
        next: InboxId(99),
    }
}

pub(super) fn postponed_piece(inbox: InboxItem) -> SnapshotPiece {
    let extra = Some(InboxExtras { postponed: postponed(inbox.inbox).changes.pop(), ..InboxExtras::default() });
    SnapshotPiece { inboxes: vec![InboxItem { extra, ..inbox }], ..SnapshotPiece::default() }
}

pub(super) fn leases(image: WaitingImage) -> BatchLeases {
    BatchLeases { images: vec![LeasedImage { lease: 8, image }], lease_ms: 900, is_over: true }
}
