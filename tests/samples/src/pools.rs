//! The samples about pools and rules.

use proto::batches::{LeasedImage, Leases};
use proto::ids::{InboxId, InboxSeq, LogIndex, NodeId};
use proto::inboxes::{InboxStatus, WaitingImage};
use proto::pools::{Back, InboxAction, InboxChange, InboxChanged, PoolStatus, Stage, Work};
use proto::postponing::{Postponed, PostponedPage, Postponement, Tally};
use proto::rules::Rules;
use proto::snapshot::{ExtraItem, InboxItem, OutItem, OutputItem, Piece, SpentItem, UndeliveredItem};
use proto::workers::{Retries, WorkerFacts};

const RULES: Rules = Rules {
    max_images: Some(0),
    max_bytes: Some(1 << 40),
    keep_ms: Some(7000),
    drops_oldest: Some(false),
    lease_ms: Some(2000),
    attempt_ms: Some(9000),
    attempts: Some(3),
    delay_ms: None,
};

fn work() -> Work {
    Work { stage: Stage::Leased, attempts: 2, reason: "no cat".to_owned() }
}

pub(super) fn changes(inbox: InboxId, seal: &str) -> impl Iterator<Item = InboxChange> + use<> {
    let places = || vec![InboxSeq(4), InboxSeq(9)];
    let actions = [
        InboxAction::Configure { is_pool: true, rules: RULES, seal: seal.to_owned() },
        InboxAction::Lease { lease: u64::MAX - 1, lease_ms: 3000, place: InboxSeq(5), done: InboxSeq(6), wait_ms: 700 },
        InboxAction::Renew { lease: 8, lease_ms: 4000 },
        InboxAction::Done { places: places() },
        InboxAction::GiveBack { lease: 8, how: Back::Reject, reason: "no cat".to_owned() },
        InboxAction::Revive { places: places() },
        InboxAction::Discard { places: places(), is_received: false, lease: 0 },
        InboxAction::Tidy { may_drop: true },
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

pub(super) fn piece(inbox: InboxItem, image: UndeliveredItem) -> Piece {
    let extra = Some(ExtraItem {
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
    let (id, place, record) = (inbox.inbox, InboxSeq(14), LogIndex(800));
    Piece {
        inboxes: vec![InboxItem { extra, ..inbox }],
        outs: vec![OutItem {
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
        spent: vec![SpentItem { inbox: id, lease: 7, until_ms: 15 }],
        undelivered: vec![UndeliveredItem { log_ms: 10, ..image }],
        ..Piece::default()
    }
}

pub(super) fn renewal(inbox: InboxId) -> InboxChange {
    InboxChange { name: "detect".to_owned(), inbox, body: InboxAction::Renew { lease: 8, lease_ms: 0 } }
}

pub(super) fn worker() -> Box<WorkerFacts> {
    Box::new(literal!(WorkerFacts {
        name: "gpu:7".to_owned(),
        failures: 3,
        is_waiting: true,
        retries: Retries::None,
        avoids_suspects: true,
        batch: 0,
        witnesses: Vec::new(),
        near: NodeId(0),
    }))
}

pub(super) fn near_worker() -> Box<WorkerFacts> {
    Box::new(literal!(WorkerFacts { near: NodeId(2), ..*worker() }))
}

pub(super) fn lapsed_piece(mut piece: Piece) -> Piece {
    piece.outs[0].worker = worker().name;
    piece.outs[0].lapsed = 7;
    piece
}

pub(super) fn outputs_piece() -> Piece {
    let outputs = vec![OutputItem { inbox: InboxId(4), place: InboxSeq(14), number: 2, content: 16 }];
    Piece { outputs, ..Piece::default() }
}

pub(super) const TALLY: Tally = Tally { upto: InboxSeq(9), images: 4, bytes: 500, is_unfinished: true };

pub(super) fn postponement(inbox: InboxId) -> Postponement {
    Postponement { name: "detect".into(), inbox, change: RULES.limits(), delay_ms: 600_000 }
}

pub(super) fn postponed(inbox: InboxId) -> PostponedPage {
    PostponedPage {
        now_ms: 16,
        changes: vec![Postponed { inbox, change: RULES.limits(), due_ms: 17 }],
        next: InboxId(99),
    }
}

pub(super) fn postponed_piece(inbox: InboxItem) -> Piece {
    let extra = Some(ExtraItem { postponed: postponed(inbox.inbox).changes.pop(), ..ExtraItem::default() });
    Piece { inboxes: vec![InboxItem { extra, ..inbox }], ..Piece::default() }
}

pub(super) fn leases(image: WaitingImage) -> Leases {
    Leases { images: vec![LeasedImage { lease: 8, image }], lease_ms: 900, is_over: true }
}
