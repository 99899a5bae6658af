//! Samples of ordered pools, and of receivers that stand by.

use proto::client::{ClientReply, ClientRequest};
use proto::history::ForwardRecord;
use proto::ids::{InboxSeq, SessionId};
use proto::inboxes::{InboxStatus, WaitingImage, WaitingPage};
use proto::key_order::{KeyTurn, PoolOrder};
use proto::peer::PeerMessage;
use proto::pools::{InboxAction, InboxChange};
use proto::record::{Ready, Record, RecordBody};
use proto::rules::Rules;
use proto::snapshot::{InboxItem, OrderKeyItem, OrderedPlaceItem, SnapshotPiece};
use proto::standbys::{StandbyReceiver, Standbys};
use proto::workers::WorkerInfo;

use super::{INBOX, REQUEST, bundle_of_results, inbox_status, pools, ready, waiting_image};

const KEY: u64 = u64::MAX - 5;
const WORKER: u64 = u64::MAX - 6;

pub(super) fn standby() -> StandbyReceiver {
    StandbyReceiver { name: "gallery".into(), receiver: "spare:7".into(), is_active: true, is_by_gateway: false }
}

pub(super) fn standbys() -> Standbys {
    Standbys { has_turn: true, waiting: vec![standby()] }
}

fn registration() -> InboxChange {
    let rules = Rules { stops_key: Some(true), ..Rules::default() };
    let body = InboxAction::Configure { is_pool: true, rules, seal: String::new(), order_by: "origin".into() };
    InboxChange { name: "track".into(), inbox: INBOX, body }
}

pub(super) fn requests() -> Vec<ClientRequest> {
    let mut bundle = bundle_of_results();
    for input in bundle.images.iter_mut().filter_map(|image| image.input.as_mut()) {
        input.worker = WORKER;
    }
    vec![
        ClientRequest::ChangeInbox { request: REQUEST, change: registration(), worker: None },
        ClientRequest::Bundle(bundle),
        ClientRequest::StandBy { request: REQUEST, standby: Some(standby()) },
        ClientRequest::StandBy { request: REQUEST, standby: None },
        ClientRequest::StandBy {
            request: REQUEST,
            standby: Some(StandbyReceiver { is_by_gateway: true, ..standby() }),
        },
    ]
}

pub(super) fn replies() -> Vec<ClientReply> {
    let order = literal!(PoolOrder {
        by: "origin".into(),
        keys: 50,
        retrying_keys: 2,
        stopped_keys: 1,
        stopped_images: 7,
        stopped_at: vec![InboxSeq(9)],
    });
    let turn = literal!(KeyTurn {
        key: "gate 1".into(),
        previous: InboxSeq(3),
        is_ahead: true,
        worker: WORKER,
        stops_key: true
    });
    let page = WaitingPage {
        inbox: InboxStatus { order: Some(Box::new(order)), ..pools::status(inbox_status("track")) },
        images: vec![WaitingImage { turn: Some(Box::new(turn)), ..waiting_image() }],
    };
    vec![
        ClientReply::Waiting { request: REQUEST, page },
        ClientReply::Standbys { request: REQUEST, standbys: standbys() },
    ]
}

pub(super) fn peer_messages() -> [PeerMessage; 2] {
    [PeerMessage::ReceiverQuery { inbox: INBOX }, PeerMessage::ReceiverReport { inbox: INBOX, connection: 12 }]
}

pub(super) fn records() -> impl Iterator<Item = Record> {
    let worker = literal!(WorkerInfo { session: WORKER, keys: vec![KEY, 4], batch: 2, ..*pools::worker() });
    let lease = InboxAction::Lease { lease: 8, lease_ms: 0, place: InboxSeq(0), done: InboxSeq(0), wait_ms: 0 };
    let bodies = [
        RecordBody::ChangeInbox(registration(), None),
        RecordBody::ChangeInbox(InboxChange { body: lease, ..registration() }, Some(Box::new(worker))),
        RecordBody::Ready(Ready { input: Some((INBOX, InboxSeq(41))), worker: WORKER, ..ready() }),
        RecordBody::Forward(ForwardRecord {
            session: SessionId(9),
            source: (INBOX, InboxSeq(8)),
            previous: InboxSeq(0),
            receivers: vec!["track".into()],
            is_send_only: false,
            order_keys: vec![KEY],
        }),
    ];
    bodies.into_iter().map(|body| Record { time_ms: 5, behind_s: 0, body, by: None })
}

pub(super) fn piece(inbox: InboxItem) -> SnapshotPiece {
    let key =
        OrderKeyItem { inbox: INBOX, key: KEY, owner: WORKER, since_ms: 3, finished: InboxSeq(2), is_unbroken: true };
    SnapshotPiece {
        inboxes: vec![InboxItem { order_by: "origin".into(), ..inbox }],
        order_keys: vec![key],
        ordered_places: vec![OrderedPlaceItem { inbox: INBOX, place: InboxSeq(14), key: KEY, is_set_aside: true }],
        ..SnapshotPiece::default()
    }
}
