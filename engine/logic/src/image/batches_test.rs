//! What can go wrong with a batch, at the ingest.

use proto::codec::{Encoder, decode_peer_message, encode_peer_message};
use proto::description::{Description, Details};
use proto::frame::{FrameHeader, FrameLimits};
use proto::ids::{
    CoreAddress, CoreId, Fingerprint, Holder, ImageId, Incarnation, NodeId, ObjectId, Sequence, SessionId,
};
use proto::intent_batches::IntentRun;
use proto::limits::{LABELS_MAX, NAME_BYTES_MAX, RECEIVERS_MAX};
use proto::peer::{Intent, LeaderRequest, PeerMessage};
use proto::time::Timestamp;

use super::{BatchWriter, IntentBatcher};
use crate::io::context::Context;
use crate::io::context::test_context;
use crate::io::events::Effect;
use crate::io::limits::REQUEST_RETRY;
use crate::io::requests::LeaderCallPurpose;

const ME: CoreAddress = CoreAddress { node: NodeId(1), core: CoreId(0) };

fn object(sequence: u64) -> ObjectId {
    let image = ImageId { session: SessionId(4), sequence: Sequence(sequence) };
    ObjectId { image, fingerprint: Fingerprint { length: 10, checksum: sequence } }
}

fn intent(sequence: u64) -> Intent {
    Intent {
        key: 1,
        image: object(sequence).image,
        low_water: Sequence(1),
        fingerprint: object(sequence).fingerprint,
        description: Description::named("a.png"),
        receivers: vec!["a".into()],
        origin: None,
        seals: 0,
        after: None,
        input: None,
        reuses_input: false,
        output: 0,
        proof: 0,
    }
}

fn with_ingest(act: impl FnOnce(&mut IntentBatcher, &mut Context<'_>)) {
    let mut cx = test_context!();
    cx.me = ME;
    act(&mut IntentBatcher::default(), &mut cx);
}

fn begin(batching: &mut IntentBatcher, cx: &mut Context<'_>, intent: Intent) {
    let object = object(intent.image.sequence.0);
    batching.add(
        object,
        cx.requests.defer(cx.now, LeaderCallPurpose::Image(object), LeaderRequest::Intent(intent)),
        true,
    );
}

fn report(batching: &mut IntentBatcher, node: u64, sequences: &[u64]) {
    let holder = Holder { address: CoreAddress { node: NodeId(node), ..ME }, incarnation: Incarnation(1) };
    for &sequence in sequences {
        batching.on_complete(holder, object(sequence), 2);
    }
}

/// The runs that a turn sends, each batch by way of a frame.
fn turn(batching: &mut IntentBatcher, cx: &mut Context<'_>) -> Vec<IntentRun> {
    cx.out.clear();
    let mut batch = BatchWriter::default();
    batching.turn(cx, &mut batch);
    batch.send(cx);
    let runs_of = |effect: Effect| {
        let Effect::Send { message, .. } = effect else { panic!("{effect:?}") };
        let mut frame = Vec::new();
        encode_peer_message(&mut Encoder::new(), ME, ME, &message, 0, &mut frame);
        let (header, meta) = frame.split_first_chunk().expect("a header");
        let header = FrameHeader::parse(header, FrameLimits::PEER).expect("it fits");
        match decode_peer_message(&header, meta) {
            Ok(PeerMessage::Request { body: LeaderRequest::Batch { runs }, .. }) => runs,
            other => panic!("{other:?}"),
        }
    };
    cx.out.drain(..).flat_map(runs_of).collect()
}

fn spans(runs: &[IntentRun]) -> Vec<(u64, u64)> {
    runs.iter().map(|run| (run.intent.image.sequence.0, run.last().sequence.0)).collect()
}

#[test]
fn images_leave_in_the_order_of_their_session_and_again_for_a_new_leader() {
    with_ingest(|batching, cx| {
        for sequence in 1..=4 {
            begin(batching, cx, intent(sequence));
        }
        begin(batching, cx, Intent { receivers: vec!["b".into()], ..intent(5) });
        report(batching, 1, &[1, 2, 3, 4, 5]);
        report(batching, 2, &[1, 3, 4, 5]);
        let first = turn(batching, cx);
        assert_eq!(spans(&first), [(1, 1)]);
        report(batching, 2, &[2]);
        assert_eq!(spans(&turn(batching, cx)), [(2, 4), (5, 5)]);
        cx.requests.take(first[0].request);
        batching.on_leader_change(cx);
        assert_eq!(spans(&turn(batching, cx)), [(2, 4), (5, 5)]);
    });
}

#[test]
fn image_that_has_asked_alone_holds_up_no_batch() {
    with_ingest(|batching, cx| {
        begin(batching, cx, intent(1));
        cx.now.mono = Timestamp::ZERO + REQUEST_RETRY;
        begin(batching, cx, intent(2));
        for node in 1..=2 {
            report(batching, node, &[2]);
        }
        assert_eq!(turn(batching, cx), []);
        cx.requests.retransmit(ME, cx.now, proto::ids::RequestId(1), cx.out);
        batching.on_tick(cx);
        assert_eq!(spans(&turn(batching, cx)), [(2, 2)]);
    });
}

#[test]
fn any_two_nodes_with_these_bytes_count_and_none_counts_twice() {
    with_ingest(|batching, cx| {
        begin(batching, cx, intent(1));
        report(batching, 1, &[1, 1]);
        let other = Holder { address: CoreAddress { node: NodeId(2), ..ME }, incarnation: Incarnation(1) };
        batching.on_complete(other, ObjectId { fingerprint: object(2).fingerprint, ..object(1) }, 2);
        assert_eq!(turn(batching, cx), []);
        // The hedged write, and then the holder that it has replaced.
        for node in [3, 2] {
            report(batching, node, &[1]);
        }
        let runs = turn(batching, cx);
        assert_eq!(runs[0].holders.iter().map(|holder| holder.address.node.0).collect::<Vec<_>>(), [1, 3]);
    });
}

#[test]
fn batch_of_the_largest_images_is_cut_into_frames() {
    let labelled = |count: usize| {
        let label =
            |details: Details, number| details.with_label(&format!("k{number}"), &"v".repeat(60)).expect("it fits");
        let details = (0..count).fold(Details::default().with_path(&"p/".repeat(400)[..799]).expect("it fits"), label);
        Description::new("p", details).expect("it fits")
    };
    let receivers =
        |sequence: u64, count| (0..count).map(|at| format!("{sequence}-{at:0>0$}", NAME_BYTES_MAX - 8)).collect();
    for (labels, names) in [(0, 1), (3, 3), (7, 3), (LABELS_MAX, 1), (LABELS_MAX, RECEIVERS_MAX)] {
        with_ingest(|batching, cx| {
            let sequences = Vec::from_iter(1..=300);
            for &sequence in &sequences {
                let description = labelled(labels);
                let receivers = receivers(sequence, names);
                begin(batching, cx, Intent { description, receivers, ..intent(sequence) });
            }
            for node in 1..=2 {
                report(batching, node, &sequences);
            }
            assert_eq!(turn(batching, cx).len(), 300);
        });
    }
}
