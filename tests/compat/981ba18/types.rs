//! Takes apart and builds again every type that the calls of `client`, `gateway` and `seal` take or return, and all types within
//! these. No pattern has a wildcard, so a new field or variant does not compile: add a new type and a new call instead.
//!
//! Types that may grow are in `signatures.rs`. Both files were generated from rustdoc's description of the release.

use std::convert::identity as is;
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use client::{ClientError, Delivery, Ending, Fault, KeyError, KeySource, Look, MemorySource, Options, ProbePlan, ProbeReport, ProbeSample, Recalled, Receipt, Routing, SealOptions, SendError, Settled, StoredFile, Track, TrackState, Troubles};
use client::session::{Action, ConnectFailure, Key, LinkId, SessionFailure, SessionOptions, Trouble, Welcome};
use gateway::{ConsoleToken, Decoder, Gateway, Metrics, Plain, Report, S3Door, S3Secret};
use proto::check::CheckError;
use proto::client::{ClientRequest, CoreStatus, DriveStatus, ImageHead, NodeStatus, RelayStatus, RoleKind, Target};
use proto::counts::{Counts, Histogram};
use proto::description::Details;
use proto::error::Refusal;
use proto::grants::{Grant, KeyId};
use proto::guide::{Contact, Guide};
use proto::ids::{Address, ClusterId, CoreId, Fingerprint, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId, RingEpoch, Sequence, SessionId, Term};
use proto::inboxes::{InboxDropped, InboxPage, InboxStatus, PlacedImage, WaitingImage, WaitingPage};
use proto::links::{Link, LinkAction, Relay};
use proto::members::{ClusterChange, Leaving, Seat, Settings};
use proto::name::NameError;
use proto::pools::{Back, InboxAction, InboxChanged, PoolPlace, PoolStatus, Stage, Work};
use proto::ring::{Member, Ring};
use proto::rules::Rules;
use proto::search::{Found, Search};
use proto::slips::Slip;
use proto::versions::Version;
use seal::{Inside, OpenError};

fn key_error_shape(it: KeyError) -> KeyError {
    match it {
        KeyError::Unreadable(a) => KeyError::Unreadable(is::<std::io::Error>(a)),
        KeyError::Malformed(a) => KeyError::Malformed(is::<String>(a)),
    }
}

fn key_source_shape(it: KeySource) -> KeySource {
    match it {
        KeySource::File(a) => KeySource::File(is::<PathBuf>(a)),
        KeySource::Text(a) => KeySource::Text(is::<Arc<str>>(a)),
    }
}

fn client_error_shape(it: ClientError) -> ClientError {
    match it {
        ClientError::NoNodes => ClientError::NoNodes,
        ClientError::AddressInvalid { address } => ClientError::AddressInvalid { address: is::<String>(address) },
        ClientError::NameInvalid { name, reason } => ClientError::NameInvalid { name: is::<String>(name), reason: is::<NameError>(reason) },
        ClientError::Session(a) => ClientError::Session(is::<SessionFailure>(a)),
        ClientError::TimedOut { what, seconds, troubles } => ClientError::TimedOut { what: is::<&'static str>(what), seconds: is::<u64>(seconds), troubles: is::<Troubles>(troubles) },
        ClientError::Refused { refusal, text } => ClientError::Refused { refusal: is::<Refusal>(refusal), text: is::<String>(text) },
        ClientError::Connection { address, text } => ClientError::Connection { address: is::<String>(address), text: is::<String>(text) },
        ClientError::File { path, error } => ClientError::File { path: is::<PathBuf>(path), error: is::<std::io::Error>(error) },
        ClientError::Unopened { seq, sender, own, error } => ClientError::Unopened { seq: is::<InboxSeq>(seq), sender: is::<String>(sender), own: is::<Option<PathBuf>>(own), error: is::<Option<OpenError>>(error) },
        ClientError::SealKeyUnusable { path, error } => ClientError::SealKeyUnusable { path: is::<PathBuf>(path), error: is::<seal::KeyError>(error) },
        ClientError::KeyUnusable { key, error } => ClientError::KeyUnusable { key: is::<KeySource>(key), error: is::<KeyError>(error) },
        ClientError::DirectoryOfOtherReceiver { path, found } => ClientError::DirectoryOfOtherReceiver { path: is::<PathBuf>(path), found: is::<String>(found) },
        ClientError::DirectoryOfOtherCluster { path, found } => ClientError::DirectoryOfOtherCluster { path: is::<PathBuf>(path), found: is::<ClusterId>(found) },
        ClientError::Closed => ClientError::Closed,
        ClientError::Resources(a) => ClientError::Resources(is::<std::io::Error>(a)),
        ClientError::ThreadEnded => ClientError::ThreadEnded,
    }
}

fn send_error_shape(it: SendError) -> SendError {
    match it {
        SendError::Refused { refusal, text } => SendError::Refused { refusal: is::<Refusal>(refusal), text: is::<String>(text) },
        SendError::Unconfirmed { begun, seconds, troubles } => SendError::Unconfirmed { begun: is::<bool>(begun), seconds: is::<u64>(seconds), troubles: is::<Troubles>(troubles) },
        SendError::Source { name, error } => SendError::Source { name: is::<String>(name), error: is::<std::io::Error>(error) },
        SendError::SourceChanged { name } => SendError::SourceChanged { name: is::<String>(name) },
        SendError::KeyChanged { name, known, found, file } => SendError::KeyChanged { name: is::<String>(name), known: is::<String>(known), found: is::<String>(found), file: is::<PathBuf>(file) },
        SendError::KeyNotPinned { name, found } => SendError::KeyNotPinned { name: is::<String>(name), found: is::<String>(found) },
        SendError::MixedSeals { open, sealed } => SendError::MixedSeals { open: is::<String>(open), sealed: is::<String>(sealed) },
        SendError::Client(a) => SendError::Client(is::<ClientError>(a)),
    }
}

fn action_shape<E>(it: Action<E>) -> Action<E> {
    match it {
        Action::Connect { link, address, target, cluster } => Action::Connect { link: is::<LinkId>(link), address: is::<String>(address), target: is::<Target>(target), cluster: is::<ClusterId>(cluster) },
        Action::Close { link } => Action::Close { link: is::<LinkId>(link) },
        Action::Send { link, request } => Action::Send { link: is::<LinkId>(link), request: is::<ClientRequest>(request) },
        Action::Event(a) => Action::Event(is::<E>(a)),
    }
}

fn connect_failure_shape(it: ConnectFailure) -> ConnectFailure {
    match it {
        ConnectFailure::Unreachable { text } => ConnectFailure::Unreachable { text: is::<String>(text) },
        ConnectFailure::Refused { refusal, text } => ConnectFailure::Refused { refusal: is::<Refusal>(refusal), text: is::<String>(text) },
    }
}

fn key_shape(it: Key) -> Key {
    let Key(a) = it;
    Key(is::<u64>(a))
}

fn link_id_shape(it: LinkId) -> LinkId {
    let LinkId(a) = it;
    LinkId(is::<u64>(a))
}

fn routing_shape(it: Routing) -> Routing {
    match it {
        Routing::Home => Routing::Home,
        Routing::Any => Routing::Any,
        Routing::Fixed => Routing::Fixed,
        Routing::Rotate => Routing::Rotate,
    }
}

fn session_failure_shape(it: SessionFailure) -> SessionFailure {
    match it {
        SessionFailure::WrongCluster { address, text } => SessionFailure::WrongCluster { address: is::<String>(address), text: is::<String>(text) },
        SessionFailure::VersionUnsupported { address, text } => SessionFailure::VersionUnsupported { address: is::<String>(address), text: is::<String>(text) },
        SessionFailure::SessionUnknown { text } => SessionFailure::SessionUnknown { text: is::<String>(text) },
        SessionFailure::Superseded { text } => SessionFailure::Superseded { text: is::<String>(text) },
        SessionFailure::UnknownReceiver { name } => SessionFailure::UnknownReceiver { name: is::<String>(name) },
        SessionFailure::InboxChanged { expected, found } => SessionFailure::InboxChanged { expected: is::<InboxId>(expected), found: is::<InboxId>(found) },
        SessionFailure::Refused { address, refusal, text } => SessionFailure::Refused { address: is::<String>(address), refusal: is::<Refusal>(refusal), text: is::<String>(text) },
    }
}

fn session_options_shape(it: SessionOptions) -> SessionOptions {
    let SessionOptions { nodes, cluster, routing, seed, session_key, is_repeated, deadline_us } = it;
    SessionOptions { nodes: is::<Vec<String>>(nodes), cluster: is::<ClusterId>(cluster), routing: is::<Routing>(routing), seed: is::<u64>(seed), session_key: is::<u128>(session_key), is_repeated: is::<bool>(is_repeated), deadline_us: is::<Option<u64>>(deadline_us) }
}

fn trouble_shape(it: Trouble) -> Trouble {
    let Trouble { address, refusal, text } = it;
    Trouble { address: is::<String>(address), refusal: is::<Option<Refusal>>(refusal), text: is::<String>(text) }
}

fn welcome_shape(it: Welcome) -> Welcome {
    let Welcome { version, cluster, node, core, guide, image_bytes_max, credit, enabled } = it;
    Welcome { version: is::<u16>(version), cluster: is::<ClusterId>(cluster), node: is::<NodeId>(node), core: is::<CoreId>(core), guide: is::<Guide>(guide), image_bytes_max: is::<u64>(image_bytes_max), credit: is::<u64>(credit), enabled: is::<Version>(enabled) }
}

fn stored_file_shape(it: StoredFile) -> StoredFile {
    let StoredFile { head, path, content, is_renamed } = it;
    StoredFile { head: is::<ImageHead>(head), path: is::<PathBuf>(path), content: is::<Fingerprint>(content), is_renamed: is::<bool>(is_renamed) }
}

fn look_shape(it: Look) -> Look {
    let Look { status, certificate } = it;
    Look { status: is::<NodeStatus>(status), certificate: is::<Option<Vec<u8>>>(certificate) }
}

fn settled_shape(it: Settled) -> Settled {
    let Settled { missing, deleted } = it;
    Settled { missing: is::<u32>(missing), deleted: is::<u32>(deleted) }
}

fn delivery_shape(it: Delivery) -> Delivery {
    let Delivery { head, bytes } = it;
    Delivery { head: is::<ImageHead>(head), bytes: is::<Vec<u8>>(bytes) }
}

fn options_shape(it: Options) -> Options {
    let Options { nodes, cluster, routing, deadline, idempotency_key, key, seals } = it;
    Options { nodes: is::<Vec<String>>(nodes), cluster: is::<ClusterId>(cluster), routing: is::<Routing>(routing), deadline: is::<Option<Duration>>(deadline), idempotency_key: is::<Option<String>>(idempotency_key), key: is::<Option<KeySource>>(key), seals: is::<SealOptions>(seals) }
}

fn seal_options_shape(it: SealOptions) -> SealOptions {
    let SealOptions { known, pinned, kept, own, keeps_unopened } = it;
    SealOptions { known: is::<Option<PathBuf>>(known), pinned: is::<Vec<String>>(pinned), kept: is::<Option<PathBuf>>(kept), own: is::<Option<PathBuf>>(own), keeps_unopened: is::<bool>(keeps_unopened) }
}

fn probe_plan_shape(it: ProbePlan) -> ProbePlan {
    let ProbePlan { in_flight, payload_bytes, duration, count_max } = it;
    ProbePlan { in_flight: is::<usize>(in_flight), payload_bytes: is::<usize>(payload_bytes), duration: is::<Duration>(duration), count_max: is::<Option<u64>>(count_max) }
}

fn probe_report_shape(it: ProbeReport) -> ProbeReport {
    let ProbeReport { committed, refused, elapsed } = it;
    ProbeReport { committed: is::<u64>(committed), refused: is::<u64>(refused), elapsed: is::<Duration>(elapsed) }
}

fn probe_sample_shape(it: ProbeSample) -> ProbeSample {
    let ProbeSample { latency, at, index } = it;
    ProbeSample { latency: is::<Duration>(latency), at: is::<Duration>(at), index: is::<LogIndex>(index) }
}

fn recalled_shape(it: Recalled) -> Recalled {
    match it {
        Recalled::Accepted(a) => Recalled::Accepted(is::<Receipt>(a)),
        Recalled::Other => Recalled::Other,
        Recalled::Nothing => Recalled::Nothing,
    }
}

fn receipt_shape(it: Receipt) -> Receipt {
    let Receipt { image, fingerprint, index, records, holders, elapsed } = it;
    Receipt { image: is::<ImageId>(image), fingerprint: is::<Fingerprint>(fingerprint), index: is::<LogIndex>(index), records: is::<Vec<LogIndex>>(records), holders: is::<Vec<Holder>>(holders), elapsed: is::<Duration>(elapsed) }
}

fn track_shape(it: Track) -> Track {
    let Track { name, image } = it;
    Track { name: is::<u128>(name), image: is::<ImageId>(image) }
}

fn track_state_shape(it: TrackState) -> TrackState {
    let TrackState { next, accepted } = it;
    TrackState { next: is::<Track>(next), accepted: is::<Option<ImageId>>(accepted) }
}

fn memory_source_shape(it: MemorySource) -> MemorySource {
    let MemorySource(a) = it;
    MemorySource(is::<Arc<Vec<u8>>>(a))
}

fn ending_shape(it: Ending) -> Ending {
    match it {
        Ending::Done => Ending::Done,
        Ending::Superseded => Ending::Superseded,
        Ending::Fault(a) => Ending::Fault(is::<Fault>(a)),
    }
}

fn fault_shape(it: Fault) -> Fault {
    match it {
        Fault::Failed(a) => Fault::Failed(is::<String>(a)),
        Fault::Rejected(a) => Fault::Rejected(is::<String>(a)),
    }
}

fn gateway_shape(it: Gateway) -> Gateway {
    let Gateway { options, spool, names, report, node, metrics } = it;
    Gateway { options: is::<Options>(options), spool: is::<PathBuf>(spool), names: is::<Vec<String>>(names), report: is::<Report>(report), node: is::<Option<NodeId>>(node), metrics: is::<Option<Metrics>>(metrics) }
}

fn s3_door_shape(it: S3Door) -> S3Door {
    let S3Door { listener, secret, upload_idle } = it;
    S3Door { listener: is::<TcpListener>(listener), secret: is::<Option<S3Secret>>(secret), upload_idle: is::<Duration>(upload_idle) }
}

fn plain_shape(it: Plain) -> Plain {
    match it {
        Plain::Anybody => Plain::Anybody,
        Plain::Loopback => Plain::Loopback,
        Plain::Nobody => Plain::Nobody,
    }
}

fn console_token_shape(it: ConsoleToken) -> ConsoleToken {
    let ConsoleToken { token, until_ms } = it;
    ConsoleToken { token: is::<String>(token), until_ms: is::<u64>(until_ms) }
}

fn decoder_shape(it: Decoder) -> Decoder {
    let Decoder { program, arguments, environment } = it;
    Decoder { program: is::<PathBuf>(program), arguments: is::<Vec<String>>(arguments), environment: is::<Vec<(String, String)>>(environment) }
}

fn check_error_shape(it: CheckError) -> CheckError {
    match it {
        CheckError::Length { field, found, min, max } => CheckError::Length { field: is::<&'static str>(field), found: is::<usize>(found), min: is::<usize>(min), max: is::<usize>(max) },
        CheckError::Range { field, found, min, max } => CheckError::Range { field: is::<&'static str>(field), found: is::<u64>(found), min: is::<u64>(min), max: is::<u64>(max) },
        CheckError::Offset { found } => CheckError::Offset { found: is::<u64>(found) },
        CheckError::Sectors { found } => CheckError::Sectors { found: is::<u64>(found) },
        CheckError::Seal => CheckError::Seal,
        CheckError::Path => CheckError::Path,
        CheckError::Etag => CheckError::Etag,
        CheckError::Twice { field, first, second } => CheckError::Twice { field: is::<&'static str>(field), first: is::<usize>(first), second: is::<usize>(second) },
        CheckError::Name { field, error } => CheckError::Name { field: is::<&'static str>(field), error: is::<NameError>(error) },
        CheckError::Entries { position, expected, found } => CheckError::Entries { position: is::<usize>(position), expected: is::<u64>(expected), found: is::<u64>(found) },
    }
}

fn core_status_shape(it: CoreStatus) -> CoreStatus {
    let CoreStatus { core, connections, uploads, images, image_bytes, chunk_files, room_bytes, repairs } = it;
    CoreStatus { core: is::<CoreId>(core), connections: is::<u64>(connections), uploads: is::<u64>(uploads), images: is::<u64>(images), image_bytes: is::<u64>(image_bytes), chunk_files: is::<u64>(chunk_files), room_bytes: is::<u64>(room_bytes), repairs: is::<u64>(repairs) }
}

fn drive_status_shape(it: DriveStatus) -> DriveStatus {
    let DriveStatus { path, image_bytes, room_bytes } = it;
    DriveStatus { path: is::<String>(path), image_bytes: is::<u64>(image_bytes), room_bytes: is::<u64>(room_bytes) }
}

fn image_head_shape(it: ImageHead) -> ImageHead {
    let ImageHead { inbox, seq, image, fingerprint, receivers, sender, name, details, index, is_damaged } = it;
    ImageHead { inbox: is::<InboxId>(inbox), seq: is::<InboxSeq>(seq), image: is::<ImageId>(image), fingerprint: is::<Fingerprint>(fingerprint), receivers: is::<Vec<String>>(receivers), sender: is::<String>(sender), name: is::<String>(name), details: is::<Details>(details), index: is::<LogIndex>(index), is_damaged: is::<bool>(is_damaged) }
}

fn node_status_shape(it: NodeStatus) -> NodeStatus {
    let NodeStatus { node, incarnation, cluster, role, term, leader, last, committed, applied, ring, clients, sessions, undelivered, log_segments, log_bytes, cores, healing, snapshot_index, snapshot_bytes, snapshot_under_way, log_rotten, relays, settings, gone, counts, few_copies, stored, undecided, version, enabled, is_enabling, versions, slow, drives, scrub_seconds, copies_down, damaged, grant } = it;
    NodeStatus { node: is::<NodeId>(node), incarnation: is::<Incarnation>(incarnation), cluster: is::<ClusterId>(cluster), role: is::<RoleKind>(role), term: is::<Term>(term), leader: is::<NodeId>(leader), last: is::<LogIndex>(last), committed: is::<LogIndex>(committed), applied: is::<LogIndex>(applied), ring: is::<Ring>(ring), clients: is::<u64>(clients), sessions: is::<u64>(sessions), undelivered: is::<u64>(undelivered), log_segments: is::<u64>(log_segments), log_bytes: is::<u64>(log_bytes), cores: is::<Vec<CoreStatus>>(cores), healing: is::<bool>(healing), snapshot_index: is::<LogIndex>(snapshot_index), snapshot_bytes: is::<u64>(snapshot_bytes), snapshot_under_way: is::<bool>(snapshot_under_way), log_rotten: is::<bool>(log_rotten), relays: is::<Vec<RelayStatus>>(relays), settings: is::<Settings>(settings), gone: is::<Vec<NodeId>>(gone), counts: is::<Counts>(counts), few_copies: is::<u64>(few_copies), stored: is::<Vec<(NodeId, u64)>>(stored), undecided: is::<u64>(undecided), version: is::<Version>(version), enabled: is::<Version>(enabled), is_enabling: is::<bool>(is_enabling), versions: is::<Vec<(NodeId, Version)>>(versions), slow: is::<Vec<NodeId>>(slow), drives: is::<Vec<DriveStatus>>(drives), scrub_seconds: is::<u64>(scrub_seconds), copies_down: is::<u64>(copies_down), damaged: is::<u64>(damaged), grant: is::<Option<Grant>>(grant) }
}

fn relay_status_shape(it: RelayStatus) -> RelayStatus {
    let RelayStatus { outbox, up, text, images, bytes, without_details } = it;
    RelayStatus { outbox: is::<String>(outbox), up: is::<bool>(up), text: is::<String>(text), images: is::<u64>(images), bytes: is::<u64>(bytes), without_details: is::<u64>(without_details) }
}

fn role_kind_shape(it: RoleKind) -> RoleKind {
    match it {
        RoleKind::Follower => RoleKind::Follower,
        RoleKind::Candidate => RoleKind::Candidate,
        RoleKind::Leader => RoleKind::Leader,
    }
}

fn target_shape(it: Target) -> Target {
    match it {
        Target::Any => Target::Any,
        Target::Core(a) => Target::Core(is::<CoreId>(a)),
        Target::Client(a) => Target::Client(is::<String>(a)),
    }
}

fn counts_shape(it: Counts) -> Counts {
    let Counts { accepted_images, accepted_bytes, delivered_images, delivered_bytes, acceptance, commit, refused } = it;
    Counts { accepted_images: is::<u64>(accepted_images), accepted_bytes: is::<u64>(accepted_bytes), delivered_images: is::<u64>(delivered_images), delivered_bytes: is::<u64>(delivered_bytes), acceptance: is::<Histogram>(acceptance), commit: is::<Histogram>(commit), refused: is::<Vec<(Refusal, u64)>>(refused) }
}

fn histogram_shape(it: Histogram) -> Histogram {
    let Histogram { buckets, sum_us } = it;
    Histogram { buckets: is::<[u64; 16]>(buckets), sum_us: is::<u64>(sum_us) }
}

fn refusal_shape(it: Refusal) -> Refusal {
    match it {
        Refusal::UnknownReceiver => Refusal::UnknownReceiver,
        Refusal::ImageTooLarge => Refusal::ImageTooLarge,
        Refusal::ImageEmpty => Refusal::ImageEmpty,
        Refusal::NoSpace => Refusal::NoSpace,
        Refusal::Busy => Refusal::Busy,
        Refusal::NoLeader => Refusal::NoLeader,
        Refusal::WrongCluster => Refusal::WrongCluster,
        Refusal::BadRequest => Refusal::BadRequest,
        Refusal::DifferentBytes => Refusal::DifferentBytes,
        Refusal::SessionUnknown => Refusal::SessionUnknown,
        Refusal::OutOfWindow => Refusal::OutOfWindow,
        Refusal::AlreadyFinished => Refusal::AlreadyFinished,
        Refusal::VersionUnsupported => Refusal::VersionUnsupported,
        Refusal::NotHome => Refusal::NotHome,
        Refusal::NameInvalid => Refusal::NameInvalid,
        Refusal::NotReady => Refusal::NotReady,
        Refusal::Superseded => Refusal::Superseded,
        Refusal::NotHeld => Refusal::NotHeld,
        Refusal::NotMember => Refusal::NotMember,
        Refusal::Damaged => Refusal::Damaged,
        Refusal::Withdrawn => Refusal::Withdrawn,
        Refusal::LinkInvalid => Refusal::LinkInvalid,
        Refusal::NotPermitted => Refusal::NotPermitted,
        Refusal::NotWaiting => Refusal::NotWaiting,
        Refusal::WrongSeal => Refusal::WrongSeal,
        Refusal::Repeated => Refusal::Repeated,
    }
}

fn grant_shape(it: Grant) -> Grant {
    let Grant { key, name, send_as, send_to, receive, administer, until_ms } = it;
    Grant { key: is::<KeyId>(key), name: is::<String>(name), send_as: is::<Vec<String>>(send_as), send_to: is::<Vec<String>>(send_to), receive: is::<Vec<String>>(receive), administer: is::<bool>(administer), until_ms: is::<u64>(until_ms) }
}

fn key_id_shape(it: KeyId) -> KeyId {
    let KeyId(a) = it;
    KeyId(is::<[u8; 32]>(a))
}

fn contact_shape(it: Contact) -> Contact {
    let Contact { node, cores, up, voter, address } = it;
    Contact { node: is::<NodeId>(node), cores: is::<u16>(cores), up: is::<bool>(up), voter: is::<bool>(voter), address: is::<String>(address) }
}

fn guide_shape(it: Guide) -> Guide {
    let Guide { contacts, name, epoch } = it;
    Guide { contacts: is::<Vec<Contact>>(contacts), name: is::<String>(name), epoch: is::<RingEpoch>(epoch) }
}

fn address_shape(it: Address) -> Address {
    let Address { node, core } = it;
    Address { node: is::<NodeId>(node), core: is::<CoreId>(core) }
}

fn cluster_id_shape(it: ClusterId) -> ClusterId {
    let ClusterId(a) = it;
    ClusterId(is::<u128>(a))
}

fn core_id_shape(it: CoreId) -> CoreId {
    let CoreId(a) = it;
    CoreId(is::<u16>(a))
}

fn fingerprint_shape(it: Fingerprint) -> Fingerprint {
    let Fingerprint { length, checksum } = it;
    Fingerprint { length: is::<u64>(length), checksum: is::<u64>(checksum) }
}

fn holder_shape(it: Holder) -> Holder {
    let Holder { address, incarnation } = it;
    Holder { address: is::<Address>(address), incarnation: is::<Incarnation>(incarnation) }
}

fn image_id_shape(it: ImageId) -> ImageId {
    let ImageId { session, sequence } = it;
    ImageId { session: is::<SessionId>(session), sequence: is::<Sequence>(sequence) }
}

fn inbox_id_shape(it: InboxId) -> InboxId {
    let InboxId(a) = it;
    InboxId(is::<u64>(a))
}

fn inbox_seq_shape(it: InboxSeq) -> InboxSeq {
    let InboxSeq(a) = it;
    InboxSeq(is::<u64>(a))
}

fn incarnation_shape(it: Incarnation) -> Incarnation {
    let Incarnation(a) = it;
    Incarnation(is::<u32>(a))
}

fn log_index_shape(it: LogIndex) -> LogIndex {
    let LogIndex(a) = it;
    LogIndex(is::<u64>(a))
}

fn node_id_shape(it: NodeId) -> NodeId {
    let NodeId(a) = it;
    NodeId(is::<u64>(a))
}

fn ring_epoch_shape(it: RingEpoch) -> RingEpoch {
    let RingEpoch(a) = it;
    RingEpoch(is::<u64>(a))
}

fn sequence_shape(it: Sequence) -> Sequence {
    let Sequence(a) = it;
    Sequence(is::<u64>(a))
}

fn session_id_shape(it: SessionId) -> SessionId {
    let SessionId(a) = it;
    SessionId(is::<u64>(a))
}

fn term_shape(it: Term) -> Term {
    let Term(a) = it;
    Term(is::<u64>(a))
}

fn inbox_dropped_shape(it: InboxDropped) -> InboxDropped {
    let InboxDropped { images, bytes, left } = it;
    InboxDropped { images: is::<u64>(images), bytes: is::<u64>(bytes), left: is::<InboxStatus>(left) }
}

fn inbox_page_shape(it: InboxPage) -> InboxPage {
    let InboxPage { applied, contact, inboxes, more } = it;
    InboxPage { applied: is::<LogIndex>(applied), contact: is::<bool>(contact), inboxes: is::<Vec<InboxStatus>>(inboxes), more: is::<bool>(more) }
}

fn inbox_status_shape(it: InboxStatus) -> InboxStatus {
    let InboxStatus { name, inbox, acked, images, bytes, oldest_ms, seal, rules, expired, dropped, receivers, pool, is_full } = it;
    InboxStatus { name: is::<String>(name), inbox: is::<InboxId>(inbox), acked: is::<InboxSeq>(acked), images: is::<u64>(images), bytes: is::<u64>(bytes), oldest_ms: is::<u64>(oldest_ms), seal: is::<String>(seal), rules: is::<Box<Rules>>(rules), expired: is::<u64>(expired), dropped: is::<u64>(dropped), receivers: is::<u64>(receivers), pool: is::<Option<PoolStatus>>(pool), is_full: is::<bool>(is_full) }
}

fn placed_image_shape(it: PlacedImage) -> PlacedImage {
    let PlacedImage { inbox, image } = it;
    PlacedImage { inbox: is::<InboxId>(inbox), image: is::<WaitingImage>(image) }
}

fn waiting_image_shape(it: WaitingImage) -> WaitingImage {
    let WaitingImage { seq, image, fingerprint, sender, name, details, accepted_ms, is_damaged, work } = it;
    WaitingImage { seq: is::<InboxSeq>(seq), image: is::<ImageId>(image), fingerprint: is::<Fingerprint>(fingerprint), sender: is::<String>(sender), name: is::<String>(name), details: is::<Details>(details), accepted_ms: is::<u64>(accepted_ms), is_damaged: is::<bool>(is_damaged), work: is::<Option<Work>>(work) }
}

fn waiting_page_shape(it: WaitingPage) -> WaitingPage {
    let WaitingPage { inbox, images } = it;
    WaitingPage { inbox: is::<InboxStatus>(inbox), images: is::<Vec<WaitingImage>>(images) }
}

fn link_shape(it: Link) -> Link {
    let Link { addresses, name, cluster, key, image_bytes_max, is_open, access } = it;
    Link { addresses: is::<Vec<String>>(addresses), name: is::<String>(name), cluster: is::<ClusterId>(cluster), key: is::<u128>(key), image_bytes_max: is::<u64>(image_bytes_max), is_open: is::<bool>(is_open), access: is::<String>(access) }
}

fn link_action_shape(it: LinkAction) -> LinkAction {
    match it {
        LinkAction::Add => LinkAction::Add,
        LinkAction::Reset => LinkAction::Reset,
        LinkAction::Remove => LinkAction::Remove,
        LinkAction::Forget => LinkAction::Forget,
    }
}

fn relay_shape(it: Relay) -> Relay {
    let Relay { outbox, link, source } = it;
    Relay { outbox: is::<String>(outbox), link: is::<Link>(link), source: is::<ClusterId>(source) }
}

fn cluster_change_shape(it: ClusterChange) -> ClusterChange {
    match it {
        ClusterChange::Gone(a) => ClusterChange::Gone(is::<NodeId>(a)),
        ClusterChange::Set(a) => ClusterChange::Set(is::<Settings>(a)),
        ClusterChange::Seat(a) => ClusterChange::Seat(is::<Seat>(a)),
        ClusterChange::Leave(a, b) => ClusterChange::Leave(is::<NodeId>(a), is::<Leaving>(b)),
        ClusterChange::Grant(a) => ClusterChange::Grant(is::<Grant>(a)),
        ClusterChange::Revoke(a) => ClusterChange::Revoke(is::<KeyId>(a)),
        ClusterChange::Require(a) => ClusterChange::Require(is::<Version>(a)),
    }
}

fn leaving_shape(it: Leaving) -> Leaving {
    match it {
        Leaving::No => Leaving::No,
        Leaving::Safely => Leaving::Safely,
        Leaving::Anyway => Leaving::Anyway,
    }
}

fn seat_shape(it: Seat) -> Seat {
    let Seat { node, weight, zone } = it;
    Seat { node: is::<NodeId>(node), weight: is::<Option<u8>>(weight), zone: is::<Option<String>>(zone) }
}

fn settings_shape(it: Settings) -> Settings {
    let Settings { copies, image_bytes_max, gone_s, voters, inbox_images_max, inbox_bytes_max } = it;
    Settings { copies: is::<Option<u8>>(copies), image_bytes_max: is::<Option<u64>>(image_bytes_max), gone_s: is::<Option<u32>>(gone_s), voters: is::<Option<u8>>(voters), inbox_images_max: is::<Option<u64>>(inbox_images_max), inbox_bytes_max: is::<Option<u64>>(inbox_bytes_max) }
}

fn name_error_shape(it: NameError) -> NameError {
    match it {
        NameError::Empty => NameError::Empty,
        NameError::TooLong { found, max } => NameError::TooLong { found: is::<usize>(found), max: is::<usize>(max) },
        NameError::BadCharacter { found, position } => NameError::BadCharacter { found: is::<char>(found), position: is::<usize>(position) },
        NameError::Directory => NameError::Directory,
        NameError::LooksLikeId => NameError::LooksLikeId,
    }
}

fn back_shape(it: Back) -> Back {
    match it {
        Back::Retry => Back::Retry,
        Back::Reject => Back::Reject,
        Back::Untouched => Back::Untouched,
    }
}

fn inbox_action_shape(it: InboxAction) -> InboxAction {
    match it {
        InboxAction::Configure { is_pool, rules, seal } => InboxAction::Configure { is_pool: is::<bool>(is_pool), rules: is::<Rules>(rules), seal: is::<String>(seal) },
        InboxAction::Lease { lease, lease_ms, place, done, wait_ms } => InboxAction::Lease { lease: is::<u64>(lease), lease_ms: is::<u64>(lease_ms), place: is::<InboxSeq>(place), done: is::<InboxSeq>(done), wait_ms: is::<u32>(wait_ms) },
        InboxAction::Renew { lease, lease_ms } => InboxAction::Renew { lease: is::<u64>(lease), lease_ms: is::<u64>(lease_ms) },
        InboxAction::Done { places } => InboxAction::Done { places: is::<Vec<InboxSeq>>(places) },
        InboxAction::GiveBack { lease, how, reason } => InboxAction::GiveBack { lease: is::<u64>(lease), how: is::<Back>(how), reason: is::<String>(reason) },
        InboxAction::Revive { places } => InboxAction::Revive { places: is::<Vec<InboxSeq>>(places) },
        InboxAction::Discard { places, is_received, lease } => InboxAction::Discard { places: is::<Vec<InboxSeq>>(places), is_received: is::<bool>(is_received), lease: is::<u64>(lease) },
        InboxAction::Tidy { may_drop } => InboxAction::Tidy { may_drop: is::<bool>(may_drop) },
    }
}

fn inbox_changed_shape(it: InboxChanged) -> InboxChanged {
    let InboxChanged { inbox, images, leased, lease_ms, is_over, is_unfinished, was_failed } = it;
    InboxChanged { inbox: is::<InboxId>(inbox), images: is::<u64>(images), leased: is::<Option<Box<WaitingImage>>>(leased), lease_ms: is::<u64>(lease_ms), is_over: is::<bool>(is_over), is_unfinished: is::<bool>(is_unfinished), was_failed: is::<bool>(was_failed) }
}

fn pool_place_shape(it: PoolPlace) -> PoolPlace {
    let PoolPlace { name, inbox, place } = it;
    PoolPlace { name: is::<String>(name), inbox: is::<InboxId>(inbox), place: is::<InboxSeq>(place) }
}

fn member_shape(it: Member) -> Member {
    let Member { node, incarnation, cores, up, slow, voter, weight, zone, leaving, client_address, peer_address } = it;
    Member { node: is::<NodeId>(node), incarnation: is::<Incarnation>(incarnation), cores: is::<u16>(cores), up: is::<bool>(up), slow: is::<bool>(slow), voter: is::<bool>(voter), weight: is::<u8>(weight), zone: is::<String>(zone), leaving: is::<Leaving>(leaving), client_address: is::<String>(client_address), peer_address: is::<String>(peer_address) }
}

fn rules_shape(it: Rules) -> Rules {
    let Rules { max_images, max_bytes, keep_ms, drops_oldest, lease_ms, attempt_ms, attempts, delay_ms } = it;
    Rules { max_images: is::<Option<u64>>(max_images), max_bytes: is::<Option<u64>>(max_bytes), keep_ms: is::<Option<u64>>(keep_ms), drops_oldest: is::<Option<bool>>(drops_oldest), lease_ms: is::<Option<u64>>(lease_ms), attempt_ms: is::<Option<u64>>(attempt_ms), attempts: is::<Option<u32>>(attempts), delay_ms: is::<Option<u64>>(delay_ms) }
}

fn found_shape(it: Found) -> Found {
    let Found { inbox, images, next } = it;
    Found { inbox: is::<InboxStatus>(inbox), images: is::<Vec<WaitingImage>>(images), next: is::<InboxSeq>(next) }
}

fn search_shape(it: Search) -> Search {
    let Search { name, past, is_backwards, limit, sender, text, details, stages } = it;
    Search { name: is::<String>(name), past: is::<InboxSeq>(past), is_backwards: is::<bool>(is_backwards), limit: is::<u32>(limit), sender: is::<String>(sender), text: is::<String>(text), details: is::<Details>(details), stages: is::<u8>(stages) }
}

fn slip_shape(it: Slip) -> Slip {
    let Slip { place, fingerprint, etag, accepted_ms } = it;
    Slip { place: is::<InboxSeq>(place), fingerprint: is::<Fingerprint>(fingerprint), etag: is::<String>(etag), accepted_ms: is::<u64>(accepted_ms) }
}

fn pool_status_shape(it: PoolStatus) -> PoolStatus {
    let PoolStatus { leased, waiting, failed } = it;
    PoolStatus { leased: is::<u64>(leased), waiting: is::<u64>(waiting), failed: is::<u64>(failed) }
}

fn stage_shape(it: Stage) -> Stage {
    match it {
        Stage::Leased => Stage::Leased,
        Stage::Waiting => Stage::Waiting,
        Stage::Failed => Stage::Failed,
    }
}

fn work_shape(it: Work) -> Work {
    let Work { stage, attempts, reason } = it;
    Work { stage: is::<Stage>(stage), attempts: is::<u32>(attempts), reason: is::<String>(reason) }
}

fn version_shape(it: Version) -> Version {
    let Version(a) = it;
    Version(is::<u16>(a))
}

fn inside_shape(it: Inside) -> Inside {
    let Inside { name, fields } = it;
    Inside { name: is::<String>(name), fields: is::<Vec<(String, String)>>(fields) }
}

fn seal_key_error_shape(it: seal::KeyError) -> seal::KeyError {
    match it {
        seal::KeyError::Public(a) => seal::KeyError::Public(is::<String>(a)),
        seal::KeyError::Private(a) => seal::KeyError::Private(is::<usize>(a)),
        seal::KeyError::None => seal::KeyError::None,
    }
}

fn open_error_shape(it: OpenError) -> OpenError {
    match it {
        OpenError::OtherKey => OpenError::OtherKey,
        OpenError::Broken(a) => OpenError::Broken(is::<String>(a)),
        OpenError::Io(a) => OpenError::Io(is::<std::io::Error>(a)),
    }
}
