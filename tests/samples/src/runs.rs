//! Samples of batches of small images.

use proto::description::Description;
use proto::ids::{
    CoreAddress, Fingerprint, Holder, ImageId, Incarnation, LogIndex, NodeId, ObjectId, RequestId, Sequence, SessionId,
};
use proto::intent_batches::{AcceptedBatch, IntentRun};
use proto::peer::{Intent, LeaderRequest, PeerMessage};

const OBJECT: ObjectId = ObjectId {
    image: ImageId { session: SessionId(5), sequence: Sequence(8) },
    fingerprint: Fingerprint { length: 1024, checksum: u64::MAX - 2 },
};

fn holders() -> Vec<Holder> {
    let on = |node| Holder { address: CoreAddress { node, ..CoreAddress::default() }, incarnation: Incarnation(2) };
    vec![on(NodeId(3)), on(NodeId(1))]
}

fn run() -> IntentRun {
    let intent = Intent {
        key: 77,
        image: OBJECT.image,
        low_water: Sequence(3),
        fingerprint: OBJECT.fingerprint,
        receivers: vec!["gallery".to_owned()],
        description: Description::named("a.png"),
        origin: None,
        seals: 0,
        after: None,
        input: None,
        reuses_input: false,
        output: 0,
        proof: 0,
    };
    let mut run = IntentRun { intent: intent.clone(), request: RequestId(6), holders: holders(), rest: Vec::new() };
    run.push(RequestId(7), &Intent { description: Description::named("b.png"), ..intent }, holders());
    run
}

pub(super) fn request() -> LeaderRequest {
    LeaderRequest::Batch { runs: vec![run()] }
}

pub(super) fn peer_messages() -> [PeerMessage; 3] {
    let ObjectId { image, fingerprint } = OBJECT;
    let mut accepted = AcceptedBatch { timeline: 9, ..AcceptedBatch::default() };
    accepted.push(RequestId(6), LogIndex(40), &holders());
    accepted.push(RequestId(7), LogIndex(41), &[]);
    [
        PeerMessage::Store { image, fingerprint, offset: 0, crc32: 1, is_outbound: false, is_batched: true },
        PeerMessage::StoredBatch { objects: vec![OBJECT], incarnation: Incarnation(2) },
        PeerMessage::AcceptedBatch(accepted),
    ]
}
