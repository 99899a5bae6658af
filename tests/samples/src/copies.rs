//! Samples of what versions 11 and 12 add.

use proto::client::{ClientReply, ClientRequest};
use proto::condition::{NodeCondition, RepairProgress};
use proto::copies::HolderSet;
use proto::history::{HistoryAction, HistoryChange};
use proto::ids::{
    Fingerprint, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId, ObjectId, RequestId, Sequence, SessionId,
};
use proto::peer::{BootstrapMessage, PeerMessage};
use proto::refusal::Refusal;
use proto::versions::Version;

const OBJECT: ObjectId = ObjectId {
    image: ImageId { session: SessionId(8), sequence: Sequence(3) },
    fingerprint: Fingerprint { length: 3 << 20, checksum: 77 },
};

pub(super) fn requests(request: RequestId) -> [ClientRequest; 8] {
    let ObjectId { image, fingerprint } = OBJECT;
    let body = HistoryAction::Undo { place: InboxSeq(4), reviewer: "anna".into(), result: Some(image), proof: 6 };
    [
        ClientRequest::Missing { request, after: image, is_stranded: true },
        ClientRequest::TakeBack { request, image, fingerprint, offset: 1 << 20, crc32: 0x89ab_cdef },
        ClientRequest::RepairRate { request, bytes_per_second: 9 << 20 },
        ClientRequest::CountRefusals { refusal: Refusal::ImageTooLarge, times: 2 },
        ClientRequest::ChangeHistory {
            request,
            change: HistoryChange::for_cluster(HistoryAction::NoteErasure { order: "--archive a".into(), images: 2 }),
        },
        ClientRequest::ChangeHistory {
            request,
            change: HistoryChange::for_cluster(HistoryAction::ForgetArchive { address: "s3://a".into() }),
        },
        ClientRequest::ChangeHistory {
            request,
            change: HistoryChange {
                name: "records".into(),
                inbox: InboxId(5),
                body: HistoryAction::NoteArchive { address: "s3://a".into(), id: 3 },
            },
        },
        ClientRequest::ChangeHistory {
            request,
            change: HistoryChange { name: "review".into(), inbox: InboxId(5), body },
        },
    ]
}

pub(super) fn replies(request: RequestId) -> Vec<ClientReply> {
    let holder_sets = Some(vec![HolderSet::new(vec![NodeId(1), NodeId(3)], 9)]);
    let condition = literal!(NodeCondition { reads_all: Some(false), holder_sets, ..NodeCondition::default() });
    let repair =
        Some(literal!(RepairProgress { missing_bytes: 1, own_bytes: 2, bytes_per_second: 3, bytes_per_second_min: 4 }));
    let repairing = literal!(NodeCondition { repair, ..NodeCondition::default() });
    let dated = literal!(NodeCondition { wall_ms: 1_763_803_380_000, ..NodeCondition::default() });
    vec![
        ClientReply::Status { request, status: Box::default(), condition: Some(Box::new(dated)) },
        ClientReply::Status { request, status: Box::default(), condition: Some(Box::new(repairing)) },
        ClientReply::Missing { request, objects: vec![OBJECT], unconfirmed: 3 },
        ClientReply::Status { request, status: Box::default(), condition: Some(Box::new(condition)) },
    ]
}

pub(super) fn peer_messages() -> [PeerMessage; 3] {
    [
        PeerMessage::CopiesQuery { applied: LogIndex(40), asked_us: 5 },
        PeerMessage::CopiesReply { applied: LogIndex(40), asked_us: 5, reads_all: true },
        PeerMessage::Bootstrap(BootstrapMessage::Deferred {
            incarnation: Incarnation(3),
            text: "it has last copies".to_owned(),
            enabled: Version(11),
            is_refused: true,
        }),
    ]
}
