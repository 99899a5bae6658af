//! For each rule of `check`, the decoder refuses a message or record that breaks it, and names the rule.

use std::fmt::{Debug, Display};

use flatbuffers::FlatBufferBuilder;

use super::tests::{header_for, split};
use super::{DecodeError, Encoder, decode_record, encode, encode_record, write};
use crate::bundles::{AcceptedBundle, BUNDLE_IMAGE_BYTES_MAX, BUNDLE_IMAGES_MAX, Bundle, StoreBundle};
use crate::client::{Begin, ChunkHead, ClientReply, ClientRequest, CoreSelector, NodeStatus};
use crate::description::Description;
use crate::frame::FrameKind;
use crate::generated;
use crate::ids::{
    CoreAddress, CoreId, Fingerprint, ImageId, InboxId, InboxSeq, LogIndex, NodeId, RequestId, Sequence, SessionId,
};
use crate::limits::{
    ACKS_MAX, IMAGE_BYTES_MAX, PROBE_BYTES_MAX, RAFT_ENTRIES_MAX, RAFT_MESSAGE_BYTES_MAX, RECEIVERS_MAX,
};
use crate::peer::{Intent, LeaderRequest, PeerMessage, RaftEntry, RaftMessage};
use crate::record::{Ready, Record, RecordBody};
use crate::refusal::Refusal;
use crate::ring::{Member, Ring};
use crate::samples::{self, BODY_BYTES, IMAGE, Message, SOURCE, TARGET};

/// Encodes `message` although it breaks a rule, and expects this error from the decoder.
fn refuse(message: Message, expected: &str) {
    let mut encoder = Encoder::new();
    let mut out = Vec::new();
    let body = if message.has_body() { BODY_BYTES } else { 0 };
    match &message {
        Message::Request(m) => encode(&mut encoder, m, Default::default(), body, &mut out),
        Message::Reply(m) => encode(&mut encoder, m, Default::default(), body, &mut out),
        Message::Peer(m) => encode(&mut encoder, m, (SOURCE, TARGET), body, &mut out),
        other => panic!("{other:?}"),
    }
    check_refused(Message::decode(&out), expected);
}

fn refuse_record(body: RecordBody, expected: &str) {
    let mut encoder = Encoder::new();
    let bytes = write(&mut encoder, &Record { time_ms: 1, behind_s: 0, body, by: None }, None).to_vec();
    check_refused(decode_record(&bytes), expected);
}

fn check_refused<T: Debug, E: Debug + Display>(result: Result<T, E>, expected: &str) {
    let error = result.expect_err(expected);
    assert_eq!(error.to_string(), expected);
}

fn request_refused(request: ClientRequest, expected: &str) {
    refuse(Message::Request(request), expected);
}

pub(super) fn begin(change: impl FnOnce(&mut Begin)) -> ClientRequest {
    let begin = samples::client_requests().into_iter().find_map(|request| match request {
        ClientRequest::Begin(begin) => Some(begin),
        _ => None,
    });
    let mut begin = begin.expect("a sample");
    change(&mut begin);
    ClientRequest::Begin(begin)
}

#[test]
fn broken_rules_of_client_requests_are_named() {
    let hello = |version_min, version_max, target, credentials: usize| ClientRequest::Hello {
        version_min,
        version_max,
        cluster: Default::default(),
        target,
        credentials: vec![0; credentials],
    };
    request_refused(hello(0, 1, CoreSelector::Any, 0), "version_min is 0, expected 1 to 1");
    request_refused(hello(3, 2, CoreSelector::Any, 0), "version_min is 3, expected 1 to 2");
    request_refused(hello(1, 1, CoreSelector::Any, 4097), "credentials has length 4097, expected 0 to 4096");
    request_refused(hello(1, 1, CoreSelector::Core(CoreId(256)), 0), "target is 256, expected 0 to 255");
    request_refused(hello(1, 1, CoreSelector::Client(String::new()), 0), "target: the name is empty");

    let image = |session, sequence| ImageId { session: SessionId(session), sequence: Sequence(sequence) };
    request_refused(begin(|b| b.image = image(0, 1)), "image.session is 0, expected 1 to 18446744073709551615");
    request_refused(begin(|b| b.image = image(1, 0)), "image.sequence is 0, expected 1 to 4611686018427387904");
    request_refused(begin(|b| b.receivers.clear()), "receivers has length 0, expected 1 to 1000");
    let many = |b: &mut Begin| b.receivers = (0..=RECEIVERS_MAX).map(|number| format!("r{number}")).collect();
    request_refused(begin(many), "receivers has length 1001, expected 1 to 1000");
    request_refused(begin(|b| b.receivers[2] = "gallery".to_owned()), "receivers: item 2 repeats item 0");
    let expected = "receivers: the name has '@' at byte 1, which is not allowed there";
    request_refused(begin(|b| b.receivers[1] = "a@b@c".to_owned()), expected);
    let came_over_link = |b: &mut Begin| b.origin = Some(IMAGE);
    request_refused(begin(came_over_link), expected);
    let expected = "name: the name has '/' at byte 3, which is not allowed there";
    request_refused(begin(|b| b.description = Description::named("etc/passwd")), expected);
    request_refused(begin(|b| b.description = Description::named("..")), "name: the file name names a directory");

    let chunk = |offset| ClientRequest::Chunk(ChunkHead { image: IMAGE, offset, crc32: 1 });
    request_refused(chunk(1), "offset 1 is not a multiple of the chunk size");
    request_refused(chunk(IMAGE_BYTES_MAX), "offset is 1073741824, expected 0 to 1073741823");
    request_refused(
        ClientRequest::Ack { inbox: InboxId(0), upto: InboxSeq(1) },
        "inbox is 0, expected 1 to 18446744073709551615",
    );
    let payload = vec![0; PROBE_BYTES_MAX + 1];
    let probe = ClientRequest::Probe { request: RequestId(1), payload };
    request_refused(probe, "payload has length 1025, expected 0 to 1024");
}

#[test]
fn broken_rules_of_bundles_are_named() {
    let check = |change: fn(&mut Bundle), expected| {
        let mut bundle = samples::bundle();
        change(&mut bundle);
        request_refused(ClientRequest::Bundle(bundle), expected);
    };
    check(|b| b.sender.clear(), "sender: the name is empty");
    check(|b| b.receivers.clear(), "receivers has length 0, expected 1 to 16");
    check(|b| b.receivers = (0..17).map(|n| format!("r{n}")).collect(), "receivers has length 17, expected 1 to 16");
    check(|b| b.receivers[1] = "gallery".to_owned(), "receivers: item 1 repeats item 0");
    check(|b| b.images.clear(), "images has length 0, expected 1 to 120");
    check(|b| b.images.resize(BUNDLE_IMAGES_MAX + 1, b.images[0].clone()), "images has length 121, expected 1 to 120");
    check(|b| b.images[1].image = IMAGE, "distinct ids has length 1, expected 2 to 2");
    let no_sequence = "image.sequence is 0, expected 1 to 4611686018427387904";
    check(|b| b.images[1].image.sequence = Sequence(0), no_sequence);
    check(|b| b.images[1].after = Some(ImageId { sequence: Sequence(0), ..IMAGE }), no_sequence);
    check(|b| b.images[1].fingerprint.length = 0, "length is 0, expected 1 to 65536");
    check(|b| b.images[1].fingerprint.length = BUNDLE_IMAGE_BYTES_MAX + 1, "length is 65537, expected 1 to 65536");
    check(|b| b.images[1].description = Description::named(".."), "name: the file name names a directory");
    check(|b| b.images[1].output = 2, "output is 1, expected 0 to 0");
}

/// A node checks the rights of the first image only.
#[test]
fn bundle_whose_images_need_different_rights_is_refused() {
    let expected = "images with inputs of another pool has length 1, expected 0 to 0";
    let mut bundle = samples::bundle_of_results();
    bundle.images[1].input.as_mut().expect("it is an output").name = "other".to_owned();
    request_refused(ClientRequest::Bundle(bundle.clone()), expected);
    bundle.images[0].input = None;
    request_refused(ClientRequest::Bundle(bundle), expected);
}

#[test]
fn broken_rules_of_stored_and_accepted_bundles_are_named() {
    let stored = |change: fn(&mut StoreBundle), expected| {
        let mut bundle = samples::store_bundle();
        change(&mut bundle);
        refuse(Message::Peer(PeerMessage::StoreBundle(bundle)), expected);
    };
    stored(|b| b.objects.clear(), "objects has length 0, expected 1 to 120");
    stored(|b| b.objects.resize(BUNDLE_IMAGES_MAX + 1, b.objects[0]), "objects has length 121, expected 1 to 120");
    stored(|b| b.objects[1].fingerprint.length = 0, "length is 0, expected 1 to 65536");
    let accepted = |change: fn(&mut AcceptedBundle), expected| {
        let mut bundle = samples::accepted_bundle();
        change(&mut bundle);
        refuse(Message::Reply(ClientReply::AcceptedBundle(bundle)), expected);
    };
    accepted(|b| b.images.clear(), "images has length 0, expected 1 to 120");
    accepted(|b| b.records.truncate(1), "records has length 1, expected 2 to 2");
    accepted(|b| b.images[1].session = SessionId(0), "image.session is 0, expected 1 to 18446744073709551615");
}

#[test]
fn request_for_an_empty_or_too_large_image_is_decoded_so_that_the_node_can_say_why_it_refuses() {
    let mut encoder = Encoder::new();
    for length in [0, u64::MAX] {
        let request = Message::Request(begin(|b| b.fingerprint.length = length));
        assert_eq!(Message::decode(&request.encode(&mut encoder)).expect("a begin"), request);
    }
}

#[test]
fn invalid_name_is_refused_with_its_own_reason() {
    let mut encoder = Encoder::new();
    let mut out = Vec::new();
    let register = ClientRequest::Register { request: RequestId(1), name: "a b".to_owned(), seal: String::new() };
    encode(&mut encoder, &register, Default::default(), 0, &mut out);
    let (header, meta) = split(&out);
    let error = super::decode_client_request(&header, meta).expect_err("a bad name");
    assert_eq!(error.refusal(), Refusal::NameInvalid);
}

#[test]
fn broken_rules_of_client_replies_are_named() {
    let chunk = |seq, offset| ClientReply::Chunk { inbox: InboxId(1), seq: InboxSeq(seq), offset, crc32: 1 };
    refuse(Message::Reply(chunk(0, 0)), "seq is 0, expected 1 to 18446744073709551615");
    refuse(Message::Reply(chunk(1, 12)), "offset 12 is not a multiple of the chunk size");
    let progress = ClientReply::Progress { image: IMAGE, durable_end: IMAGE_BYTES_MAX + 1 };
    refuse(Message::Reply(progress), "durable_end is 1073741825, expected 0 to 1073741824");
    let holders = vec![samples::ready().holders[0]; 2];
    let accepted =
        ClientReply::Accepted { image: IMAGE, records: vec![LogIndex(1)], holders, full: Vec::new(), timeline: 0 };
    refuse(Message::Reply(accepted), "holders: item 1 repeats item 0");
    let ring = Ring::new(Default::default(), vec![Member { cores: 0, ..Member::new(NodeId(1)) }]);
    refuse(status(ring.clone()), "cores is 0, expected 1 to 256");
    refuse(Message::Reply(ClientReply::HomeInfo(ring.home_info("gallery"))), "cores is 0, expected 1 to 256");
}

pub(super) fn status(ring: Ring) -> Message {
    let status = Box::new(NodeStatus { ring, ..NodeStatus::default() });
    Message::Reply(ClientReply::Status { request: RequestId(1), status, condition: None })
}

/// A ring with node 5 as `members`, and these seats. A `Ring` value is always right, so the test writes the bytes
/// itself.
fn ring_of(members: usize, seats: Option<&[u64]>) -> Result<Message, DecodeError> {
    use generated::{ids, reply};
    let mut builder = FlatBufferBuilder::new();
    let address = Some(builder.create_string("h:1"));
    let args =
        ids::MemberArgs { node: 5, cores: 1, client_address: address, peer_address: address, ..Default::default() };
    let member = ids::Member::create(&mut builder, &args);
    let members = Some(builder.create_vector(&vec![member; members]));
    let seats = seats.map(|seats| builder.create_vector(seats));
    let ring = Some(ids::Ring::create(&mut builder, &ids::RingArgs { epoch: 1, members, seats }));
    let cores = Some(builder.create_vector::<reply::CoreStatus>(&[]));
    let cluster = Some(&ids::U128::new(0, 0));
    let args = reply::NodeStatusArgs { ring, cores, cluster, ..Default::default() };
    let status = Some(reply::NodeStatus::create(&mut builder, &args));
    let root = reply::Status::create(&mut builder, &reply::StatusArgs { request: 1, status, condition: None });
    builder.finish_minimal(root);
    let meta = builder.finished_data();
    Message::decode_meta(&header_for(FrameKind::ReplyStatus, meta), meta)
}

#[test]
fn ring_whose_members_or_seats_are_wrong_is_refused() {
    let check = |members, seats, expected: &str| {
        let found = ring_of(members, seats).map_or_else(|error| error.to_string(), |_| "ok".to_owned());
        assert_eq!(found, expected, "{members} members, seats {seats:?}");
    };
    check(2, None, "members: item 1 repeats item 0");
    check(1, None, "ok");
    check(1, Some(&[0, 5]), "ok");
    check(1, Some(&[5, 5]), "seats contradicts another field");
    check(1, Some(&[]), "seats contradicts another field");
    check(1, Some(&[5, 6]), "seats contradicts another field");
}

pub(super) fn raft(change: impl FnOnce(&mut RaftMessage)) -> Message {
    let message = samples::peer_messages().into_iter().find_map(|message| match message {
        PeerMessage::Raft(raft) => Some(raft),
        _ => None,
    });
    let mut message = message.expect("a sample");
    change(&mut message);
    Message::Peer(PeerMessage::Raft(message))
}

#[test]
fn broken_rules_of_raft_messages_are_named() {
    refuse(raft(|m| m.kind = 19), "kind is 19, expected 0 to 18");
    refuse(raft(|m| m.from = NodeId(0)), "from is 0, expected 1 to 18446744073709551615");
    refuse(raft(|m| m.to = NodeId(0)), "to is 0, expected 1 to 18446744073709551615");
    refuse(raft(|m| m.entries[1].index = LogIndex(1001)), "entry 1 has index 1001, expected 1002");
    refuse(raft(|m| m.index = LogIndex(1001)), "entry 0 has index 1001, expected 1002");
    refuse(raft(|m| m.index = LogIndex(u64::MAX)), "entry 0 has index 1001, expected 18446744073709551615");
    refuse(raft(|m| m.context = vec![0; 257]), "context has length 257, expected 0 to 256");
    let many = |m: &mut RaftMessage| m.entries = vec![RaftEntry::default(); RAFT_ENTRIES_MAX + 1];
    refuse(raft(many), "entries has length 4097, expected 0 to 4096");
    let large = |m: &mut RaftMessage| m.entries[2].data = vec![0; RAFT_MESSAGE_BYTES_MAX];
    refuse(raft(large), "entries.data has length 1048581, expected 0 to 1048576");
}

#[test]
fn raft_entries_with_a_wrong_length_are_refused() {
    for claimed in [0u32, 4, 6, u32::MAX] {
        let mut builder = FlatBufferBuilder::new();
        let data = Some(builder.create_vector(b"hello"));
        let entries = Some(builder.create_vector(&[generated::peer::RaftEntry::new(1, 1, claimed)]));
        let context = Some(builder.create_vector::<u8>(&[]));
        let args = generated::peer::RaftArgs { kind: 3, from: 1, to: 2, entries, data, context, ..Default::default() };
        let root = generated::peer::Raft::create(&mut builder, &args);
        builder.finish_minimal(root);
        let meta = builder.finished_data();
        let error = Message::decode_meta(&header_for(FrameKind::PeerRaft, meta), meta).expect_err("other lengths");
        assert_eq!(error.to_string(), "entries.data contradicts another field");
    }
}

#[test]
fn broken_rules_of_other_peer_messages_are_named() {
    let ask = |body| {
        Message::Peer(PeerMessage::Request {
            origin: SOURCE,
            request: RequestId(1),
            hops: 0,
            is_repeat: false,
            body,
            by: None,
        })
    };
    let origin = CoreAddress { node: NodeId(0), core: CoreId(0) };
    let body = LeaderRequest::Probe { payload: Vec::new() };
    let message = PeerMessage::Request { origin, request: RequestId(1), hops: 0, is_repeat: false, body, by: None };
    refuse(Message::Peer(message), "origin is 0, expected 1 to 18446744073709551615");
    refuse(
        ask(LeaderRequest::Register { name: "ä".to_owned(), seal: String::new() }),
        "name: the name has 'ä' at byte 0, which is not allowed there",
    );
    refuse(ask(LeaderRequest::Ack { upto: Vec::new() }), "upto has length 0, expected 1 to 4096");
    let upto = vec![(InboxId(1), InboxSeq(1)); ACKS_MAX + 1];
    refuse(ask(LeaderRequest::Ack { upto }), "upto has length 4097, expected 1 to 4096");
    let intent = |length, receivers: &[&str]| {
        let receivers = receivers.iter().map(|&name| name.to_owned()).collect();
        let fingerprint = Fingerprint { length, checksum: 0 };
        ask(LeaderRequest::Intent(Intent {
            key: 1,
            image: IMAGE,
            low_water: Sequence(1),
            fingerprint,
            description: Description::named("x"),
            receivers,
            origin: None,
            seals: 0,
            after: None,
            input: None,
            reuses_input: false,
            output: 0,
            proof: 0,
        }))
    };
    refuse(intent(0, &["a"]), "fingerprint.length is 0, expected 1 to 1073741824");
    refuse(intent(1, &["a", "a"]), "receivers: item 1 repeats item 0");
    refuse(intent(1, &[]), "receivers has length 0, expected 1 to 1000");
}

#[test]
fn broken_rules_of_records_are_named() {
    let ready = |change: fn(&mut Ready)| {
        let mut ready = samples::ready();
        change(&mut ready);
        RecordBody::Ready(ready)
    };
    refuse_record(ready(|r| r.receivers.clear()), "receivers has length 0, expected 1 to 1064");
    refuse_record(ready(|r| r.receivers.push(r.receivers[0])), "receivers: item 1 repeats item 0");
    refuse_record(ready(|r| r.receivers[0] = InboxId(0)), "inbox is 0, expected 1 to 18446744073709551615");
    refuse_record(ready(|r| r.holders.clear()), "holders has length 0, expected 1 to 7");
    refuse_record(ready(|r| r.holders = vec![r.holders[0]; 8]), "holders has length 8, expected 1 to 7");
    refuse_record(ready(|r| r.holders.push(r.holders[0])), "holders: item 2 repeats item 0");
    refuse_record(ready(|r| r.holders[0].address.node = NodeId(0)), "holders is 0, expected 1 to 18446744073709551615");
    refuse_record(ready(|r| r.fingerprint.length = 0), "fingerprint.length is 0, expected 1 to 1073741824");
    refuse_record(
        ready(|r| r.description = Description::named(&"x".repeat(256))),
        "name: the name has 256 bytes, at most 255 are allowed",
    );
    let genesis = |copies, members: &[Member]| RecordBody::Genesis {
        cluster: Default::default(),
        members: members.to_vec(),
        copies,
        image_bytes_max: 1,
        is_new: false,
    };
    let member = Member::new(NodeId(1));
    refuse_record(genesis(8, std::slice::from_ref(&member)), "copies is 8, expected 0 to 7");
    refuse_record(genesis(1, &[]), "members has length 0, expected 1 to 3000");
    refuse_record(genesis(1, &[member.clone(), member.clone()]), "members: item 1 repeats item 0");
    let long = Member { peer_address: "h".repeat(101), ..member };
    refuse_record(genesis(1, &[long]), "members.peer_address has length 101, expected 0 to 100");
}

#[test]
#[should_panic(expected = "payload has length 1025, expected 0 to 1024")]
fn encoding_an_invalid_record_panics() {
    encode_record(&Record {
        time_ms: 1,
        behind_s: 0,
        body: RecordBody::Probe { payload: vec![0; PROBE_BYTES_MAX + 1] },
        by: None,
    });
}
