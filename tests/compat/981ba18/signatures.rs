//! Every public function and constant of `client`, `gateway` and `seal`, and the methods of the types of `proto` that they hand out.
//! Also the fields and variants of the types that may grow: those that say so, and the inputs and events of the sessions.
//! Nothing here runs: it must compile.

use std::convert::identity as is;
use std::borrow::Cow;
use std::ffi::OsStr;
use std::fmt::{Debug, Display};
use std::fs::File;
use std::hash::Hash;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use client::{Client, ClientError, Credentials, Delivery, DirectoryInbox, Ending, Fault, FileSource, ImageSink, ImageSource, Inbox, InboxClaim, Job, KeyError, KeySource, Look, MemorySource, Naming, OpenKey, Options, PendingImage, PendingKey, PendingTrack, PoolDirectory, ProbeLoad, ProbePlan, ProbeReport, ProbeSample, Recalled, Receipt, Routing, SealOptions, SendError, Sender, Settled, Shift, StoredFile, Track, TrackState, Troubles, Worker};
use client::inbox::{InboxEvent, InboxInput, InboxSession};
use client::relay::{RelayEvent, RelayInput, RelaySession};
use client::request::{Answer, Question, RequestEvent, RequestInput, RequestSession};
use client::sender::{ImageJob, Keyed, SenderEvent, SenderInput, SenderSession};
use client::session::{Action, BodyFacts, ConnectFailure, Key, LinkId, LinkInput, SessionFailure, SessionOptions, Trouble, Welcome};
use client::shell::connection::Connection;
use gateway::{CertificateError, Certificates, ConsoleToken, Decoder, Entrance, Gateway, Metrics, Plain, Report, Running, S3Door, S3Secret, S3SecretError, Settings, StartError};
use proto::check::CheckError;
use proto::client::{ChunkHead, ClientReply, ClientRequest, CoreStatus, DriveStatus, ImageHead, NodeStatus, RelayStatus, RoleKind, Target};
use proto::counts::{Counts, Histogram};
use proto::description::{Description, Details, DetailsError};
use proto::error::Refusal;
use proto::grants::{Grant, GrantPage, KeyId};
use proto::guide::{Contact, Guide};
use proto::ids::{Address, ClusterId, CoreId, Fingerprint, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId, RingEpoch, Sequence, SessionId, Term};
use proto::inboxes::{InboxDrop, InboxDropped, InboxPage, InboxStatus, PlacedImage, WaitingImage, WaitingPage};
use proto::links::{Link, LinkAction, LinkChange, Relay};
use proto::members::{ClusterChange, Leaving, Seat};
use proto::name::NameError;
use proto::pools::{Back, InboxAction, InboxChange, InboxChanged, PoolPlace, PoolStatus, Stage, Work};
use proto::ring::{Member, Ring};
use proto::rules::Rules;
use proto::search::{Found, Search};
use proto::slips::Slip;
use proto::versions::Version;
use rustls::{ClientConfig, ServerConfig};
use rustls::pki_types::CertificateDer;
use seal::{Inside, Keys, OpenError};
use serde::Serialize;
use serde_json::Value;

// client::credentials
use client::credentials::Credentials as _;
const _: () = { fn has<T: Send + Sync>() {} let _ = has::<Credentials>; };
const _: () = { fn f(a: &Path) { let _: Result<Credentials, KeyError> = Credentials::load(a); } };
const _: () = { fn f(a: &str) { let _: Result<Credentials, KeyError> = Credentials::parse(a); } };
const _: () = { fn f(a: &Credentials) { let _: &[u8] = Credentials::token(a); } };
const _: () = { fn f(a: &Credentials) { let _: Option<&str> = Credentials::name(a); } };
const _: () = { fn f(a: &Credentials) { let _: Option<&CertificateDer<'static>> = Credentials::certificate(a); } };
const _: () = { fn f(a: &Credentials) { let _: &[CertificateDer<'static>] = Credentials::authorities(a); } };
const _: () = { fn f(a: &Credentials) { let _: Result<Arc<ClientConfig>, KeyError> = Credentials::client_config(a); } };
const _: () = { fn f(a: &Credentials) { let _: Result<Arc<ServerConfig>, KeyError> = Credentials::server_config(a); } };
const _: () = { fn f(a: &Credentials) { let _: Option<String> = Credentials::fault_of_certificate(a); } };
use client::credentials::KeyError as _;
const _: () = { fn has<T: Debug + Display + From<std::io::Error> + Send + Sync + std::error::Error>() {} let _ = has::<KeyError>; };
use client::credentials::KeySource as _;
const _: () = { fn has<T: Clone + Debug + Display + Eq + PartialEq + Send + Sync>() {} let _ = has::<KeySource>; };
const _: () = { fn f(a: &KeySource) { let _: Result<Credentials, KeyError> = KeySource::load(a); } };
const _: () = { fn f(a: &KeySource, b: &str) { let _: Result<KeySource, KeyError> = KeySource::of_client(a, b); } };
const _: usize = client::credentials::TOKEN_BYTES;
use client::credentials::read_key_file as _;
const _: () = { fn f(a: &Path) { let _: Result<String, KeyError> = client::read_key_file(a); } };
use client::credentials::warn_if_public as _;
const _: () = { fn f(a: &Path) { let _: () = client::warn_if_public(a); } };

// client::error
use client::error::ClientError as _;
const _: () = { fn has<T: Debug + Display + Send + Sync + std::error::Error>() {} let _ = has::<ClientError>; };
use client::error::SendError as _;
const _: () = { fn has<T: Debug + Display + From<ClientError> + Send + Sync + std::error::Error>() {} let _ = has::<SendError>; };

// client::file_name
const _: usize = client::file_name::SAFE_NAME_BYTES_MAX;
const _: () = { fn f(a: &Path) { let _: String = client::file_name::file_hint(a); } };
const _: () = { fn f(a: &OsStr) { let _: String = client::file_name::name_as_text(a); } };
const _: () = { fn f(a: &str) { let _: Cow<'_, str> = client::file_name::printable(a); } };
const _: () = { fn f(a: &Path) { let _: String = client::file_name::printable_path(a); } };
const _: () = { fn f(a: &str) { let _: String = client::file_name::safe_name(a); } };

// client::inbox
const _: () = { fn has<T: Debug + Send + Sync>() {} let _ = has::<InboxSession>; };
const _: () = { fn f(a: SessionOptions, b: &str, c: Option<InboxId>) { let _: Result<InboxSession, NameError> = InboxSession::new(a, b, c); } };
const _: () = { fn f(a: &mut InboxSession, b: u64, c: InboxInput, d: &mut Vec<Action<InboxEvent>>) { let _: () = InboxSession::step(a, b, c, d); } };
const _: () = { fn f(a: &InboxSession) { let _: Option<u64> = InboxSession::wake_at(a); } };
const _: () = { fn f(a: &InboxSession) { let _: InboxSeq = InboxSession::stored_upto(a); } };
const _: () = { fn f(a: &InboxSession) { let _: u64 = InboxSession::unconfirmed(a); } };
const _: () = { fn f(a: &InboxSession) { let _: InboxSeq = InboxSession::acked_upto(a); } };
const _: () = { fn f(a: &InboxSession) { let _: bool = InboxSession::is_open(a); } };
const _: () = { fn f(a: &InboxSession, b: &ClientReply) { let _: bool = InboxSession::gives_nothing(a, b); } };
const _: () = { fn f(a: &InboxSession) { let _: bool = InboxSession::is_caught_up(a); } };
const _: () = { fn f(a: &InboxSession) { let _: Troubles = InboxSession::troubles(a); } };

// client::inbox::words
const _: () = { fn has<T: Clone + Debug + PartialEq + Send + Sync>() {} let _ = has::<InboxEvent>; };
fn inbox_event_shape(it: &InboxEvent) {
    if let InboxEvent::Opened { inbox, acked_upto, .. } = it { is::<&InboxId>(inbox); is::<&InboxSeq>(acked_upto); }
    if let InboxEvent::Begin { head, .. } = it { is::<&Box<ImageHead>>(head); }
    if let InboxEvent::Write { seq, offset, .. } = it { is::<&InboxSeq>(seq); is::<&u64>(offset); }
    if let InboxEvent::Finish { seq, .. } = it { is::<&InboxSeq>(seq); }
    if let InboxEvent::Abort { seq, .. } = it { is::<&InboxSeq>(seq); }
    if let InboxEvent::Damaged { head, .. } = it { is::<&Box<ImageHead>>(head); }
    if let InboxEvent::Corrupt { seq, expected, found, .. } = it { is::<&InboxSeq>(seq); is::<&u64>(expected); is::<&u64>(found); }
    if let InboxEvent::Acked { upto, .. } = it { is::<&InboxSeq>(upto); }
    if let InboxEvent::Failed(a, ..) = it { is::<&SessionFailure>(a); }
}
const _: () = { fn has<T: Clone + Debug + PartialEq + Send + Sync>() {} let _ = has::<InboxInput>; };
fn inbox_input_shape(it: &InboxInput) {
    if let InboxInput::Start = it {}
    if let InboxInput::Link(a, ..) = it { is::<&LinkInput>(a); }
    if let InboxInput::Stored(a, ..) = it { is::<&InboxSeq>(a); }
    if let InboxInput::Had(a, ..) = it { is::<&InboxSeq>(a); }
    if let InboxInput::Lost(a, ..) = it { is::<&InboxSeq>(a); }
    if let InboxInput::AskCaughtUp = it {}
    if let InboxInput::Reopen = it {}
    if let InboxInput::Tick = it {}
}

// client::limits
const _: u64 = client::limits::ACK_GAP_US;
const _: u64 = client::limits::ASK_AFTER_US;
const _: u64 = client::limits::BACKOFF_FIRST_US;
const _: u64 = client::limits::BACKOFF_MAX_US;
const _: usize = client::limits::BODY_COPIED_BYTES_MAX;
const _: usize = client::limits::COMMANDS_MAX;
const _: u64 = client::limits::CONNECT_FIRST_US_MAX;
const _: u32 = client::limits::CONNECT_SLOW_EVERY;
const _: u64 = client::limits::CONNECT_SLOW_US_MAX;
const _: u64 = client::limits::CONNECT_US_MAX;
const _: u64 = client::limits::DEADLINE_DEFAULT_US;
const _: usize = client::limits::ENCRYPTED_BYTES_MAX;
const _: u64 = client::limits::END_AGAIN_US;
const _: u32 = client::limits::FILE_NAMES_TRIED_MAX;
const _: Duration = client::limits::FLUSH_REOPEN_AFTER;
const _: u64 = client::limits::GUIDE_UNCONFIRMED_US_MAX;
const _: u64 = client::limits::HOME_AGAIN_US;
const _: u32 = client::limits::HOME_FAILURES_MAX;
const _: u64 = client::limits::HOME_LOOK_US_MAX;
const _: usize = client::limits::IMAGES_SUBMITTED_MAX;
const _: u64 = client::limits::INBOX_CREDIT_BYTES;
const _: u64 = client::limits::INBOX_CREDIT_STEP_BYTES;
const _: u64 = client::limits::INBOX_RECORD_PLACES;
const _: usize = client::limits::INBOX_UNSTORED_MAX;
const _: Duration = client::limits::LEASE_WAIT;
const _: u64 = client::limits::PATIENCE_ADDED_US_MAX;
const _: u64 = client::limits::PATIENCE_ROUND_TRIPS;
const _: u64 = client::limits::PING_AFTER_US;
const _: usize = client::limits::PROBES_IN_FLIGHT_MAX;
const _: u64 = client::limits::PROBE_ANSWER_US_MAX;
const _: u64 = client::limits::PROBE_REFUSED_WAIT_US;
const _: u64 = client::limits::PROGRESS_GAP_US;
const _: u64 = client::limits::PULSE_RECENT_US;
const _: u64 = client::limits::RATE_MIN;
const _: usize = client::limits::READ_BUFFER_BYTES;
const _: u32 = client::limits::REFUSALS_PER_NODE_MAX;
const _: u64 = client::limits::RELAY_STUCK_US;
const _: u64 = client::limits::RELAY_UNACCEPTED_BYTES_MAX;
const _: u64 = client::limits::RELAY_WAIT_US_MAX;
const _: Duration = client::limits::RENEWAL_LOOK;
const _: Duration = client::limits::REPEAT_KEPT;
const _: usize = client::limits::REQUESTS_MAX;
const _: u64 = client::limits::REQUEST_AGAIN_US;
const _: Duration = client::limits::RESULT_PAUSE;
const _: usize = client::limits::SEALED_MEMORY_BYTES_MAX;
const _: usize = client::limits::SEALS_KNOWN_MAX;
const _: u64 = client::limits::SENDER_TICK_US;
const _: usize = client::limits::SENDER_TURN_INPUTS_MAX;
const _: usize = client::limits::SHELL_IMAGES_MAX;
const _: u64 = client::limits::SILENCE_FIRST_US;
const _: u64 = client::limits::SILENCE_FORGOTTEN_US;
const _: u64 = client::limits::SILENCE_MAX_US;
const _: usize = client::limits::STASH_FRAMES_MAX;
const _: usize = client::limits::SUM_PIECE_BYTES;
const _: usize = client::limits::TROUBLES_MAX;
const _: u64 = client::limits::UNKNOWN_RECEIVER_GRACE_US;
const _: usize = client::limits::WRITE_BUFFER_BYTES;
const _: u64 = client::limits::WRITE_STALL_US_MAX;
const _: u64 = client::limits::WRITE_WAIT_US_MAX;

// client::relay
const _: () = { fn has<T: Clone + Debug + PartialEq + Send + Sync>() {} let _ = has::<RelayEvent>; };
fn relay_event_shape(it: &RelayEvent) {
    if let RelayEvent::Open = it {}
    if let RelayEvent::Close = it {}
    if let RelayEvent::Ask(a, ..) = it { is::<&ClientRequest>(a); }
    if let RelayEvent::Forward(a, b, ..) = it { is::<&LinkId>(a); is::<&ChunkHead>(b); }
    if let RelayEvent::Stuck = it {}
    if let RelayEvent::FullThere(a, ..) = it { is::<&Vec<String>>(a); }
}
const _: () = { fn has<T: Clone + Debug + PartialEq + Send + Sync>() {} let _ = has::<RelayInput>; };
fn relay_input_shape(it: &RelayInput) {
    if let RelayInput::Tick = it {}
    if let RelayInput::Home(a, ..) = it { is::<&ClientReply>(a); }
    if let RelayInput::HomeClosed = it {}
    if let RelayInput::Link(a, ..) = it { is::<&LinkInput>(a); }
}
const _: () = { fn has<T: Debug + Send + Sync>() {} let _ = has::<RelaySession>; };
const _: () = { fn f(a: Relay, b: u64) { let _: RelaySession = RelaySession::new(a, b); } };
const _: () = { fn f(a: &mut RelaySession, b: u64, c: RelayInput, d: &mut Vec<Action<RelayEvent>>) { let _: () = RelaySession::step(a, b, c, d); } };
const _: () = { fn f(a: &RelaySession) { let _: u64 = RelaySession::wake_at(a); } };
const _: () = { fn f(a: &RelaySession) { let _: bool = RelaySession::is_busy(a); } };
const _: () = { fn f(a: &RelaySession) { let _: RelayStatus = RelaySession::status(a); } };

// client::request
const _: () = { fn has<T: Clone + Debug + PartialEq + Send + Sync>() {} let _ = has::<Answer>; };
fn answer_shape(it: &Answer) {
    if let Answer::Registered(a, ..) = it { is::<&InboxId>(a); }
    if let Answer::Status(a, ..) = it { is::<&Box<NodeStatus>>(a); }
    if let Answer::Seals(a, ..) = it { is::<&Vec<String>>(a); }
    if let Answer::Links(a, ..) = it { is::<&Vec<Link>>(a); }
    if let Answer::Grants(a, ..) = it { is::<&GrantPage>(a); }
    if let Answer::Probed(a, ..) = it { is::<&LogIndex>(a); }
    if let Answer::Inboxes(a, ..) = it { is::<&InboxPage>(a); }
    if let Answer::Dropped(a, ..) = it { is::<&InboxDropped>(a); }
    if let Answer::Waiting(a, ..) = it { is::<&WaitingPage>(a); }
    if let Answer::Peeked = it {}
    if let Answer::Received(a, ..) = it { is::<&u32>(a); }
    if let Answer::Deleted(a, b, ..) = it { is::<&u32>(a); is::<&u32>(b); }
    if let Answer::InboxChanged(a, ..) = it { is::<&InboxChanged>(a); }
    if let Answer::Slip(a, ..) = it { is::<&Option<Slip>>(a); }
    if let Answer::Found(a, ..) = it { is::<&Found>(a); }
}
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<Question>; };
fn question_shape(it: &Question) {
    if let Question::Register(a, b, ..) = it { is::<&String>(a); is::<&String>(b); }
    if let Question::Seals(a, ..) = it { is::<&Vec<String>>(a); }
    if let Question::Status = it {}
    if let Question::Probe(a, ..) = it { is::<&Vec<u8>>(a); }
    if let Question::Inboxes(a, b, ..) = it { is::<&String>(a); is::<&String>(b); }
    if let Question::Drop(a, ..) = it { is::<&InboxDrop>(a); }
    if let Question::Received(a, b, ..) = it { is::<&Vec<LogIndex>>(a); is::<&u32>(b); }
    if let Question::Links(a, ..) = it { is::<&bool>(a); }
    if let Question::Waiting(a, b, c, ..) = it { is::<&String>(a); is::<&InboxSeq>(b); is::<&bool>(c); }
    if let Question::Peek(a, b, c, ..) = it { is::<&String>(a); is::<&InboxSeq>(b); is::<&u64>(c); }
    if let Question::Grants(a, ..) = it { is::<&Option<KeyId>>(a); }
    if let Question::ChangeLink(a, ..) = it { is::<&LinkChange>(a); }
    if let Question::ChangeCluster(a, ..) = it { is::<&ClusterChange>(a); }
    if let Question::Watch(a, b, c, ..) = it { is::<&String>(a); is::<&InboxSeq>(b); is::<&u32>(c); }
    if let Question::ChangeInbox(a, ..) = it { is::<&InboxChange>(a); }
    if let Question::Slip(a, b, c, ..) = it { is::<&String>(a); is::<&String>(b); is::<&String>(c); }
    if let Question::Search(a, ..) = it { is::<&Search>(a); }
}
const _: () = { fn has<T: Clone + Debug + PartialEq + Send + Sync>() {} let _ = has::<RequestEvent>; };
fn request_event_shape(it: &RequestEvent) {
    if let RequestEvent::Answered { key, answer, .. } = it { is::<&Key>(key); is::<&Answer>(answer); }
    if let RequestEvent::Refused { key, refusal, text, .. } = it { is::<&Key>(key); is::<&Refusal>(refusal); is::<&String>(text); }
    if let RequestEvent::GaveUp { key, troubles, .. } = it { is::<&Key>(key); is::<&Troubles>(troubles); }
    if let RequestEvent::Failed(a, ..) = it { is::<&SessionFailure>(a); }
}
const _: () = { fn has<T: Clone + Debug + PartialEq + Send + Sync>() {} let _ = has::<RequestInput>; };
fn request_input_shape(it: &RequestInput) {
    if let RequestInput::Start = it {}
    if let RequestInput::Link(a, ..) = it { is::<&LinkInput>(a); }
    if let RequestInput::Ask { key, question, .. } = it { is::<&Key>(key); is::<&Question>(question); }
    if let RequestInput::Tick = it {}
}
const _: () = { fn has<T: Debug + Send + Sync>() {} let _ = has::<RequestSession>; };
const _: () = { fn f(a: SessionOptions) { let _: RequestSession = RequestSession::new(a); } };
const _: () = { fn f(a: &mut RequestSession, b: u64, c: RequestInput, d: &mut Vec<Action<RequestEvent>>) { let _: () = RequestSession::step(a, b, c, d); } };
const _: () = { fn f(a: &RequestSession) { let _: Option<u64> = RequestSession::wake_at(a); } };
const _: () = { fn f(a: &RequestSession) { let _: ClusterId = RequestSession::cluster(a); } };
const _: () = { fn f(a: &RequestSession) { let _: Troubles = RequestSession::troubles(a); } };

// client::sender
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<ImageJob>; };
fn image_job_shape(it: &ImageJob) {
    let ImageJob { key, receivers, fingerprint, name, seals, .. } = it;
    is::<&Key>(key); is::<&Vec<String>>(receivers); is::<&Fingerprint>(fingerprint); is::<&String>(name); is::<&u64>(seals);
}
const _: () = { fn has<T: Clone + Copy + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<Keyed>; };
fn keyed_shape(it: &Keyed) {
    let Keyed { image, secret, is_recall, .. } = it;
    is::<&ImageId>(image); is::<&u128>(secret); is::<&bool>(is_recall);
}
const _: () = { fn has<T: Clone + Debug + PartialEq + Send + Sync>() {} let _ = has::<SenderEvent>; };
fn sender_event_shape(it: &SenderEvent) {
    if let SenderEvent::SendChunk { link, key, image, offset, length, .. } = it { is::<&LinkId>(link); is::<&Key>(key); is::<&ImageId>(image); is::<&u64>(offset); is::<&u32>(length); }
    if let SenderEvent::SessionOpened { session, .. } = it { is::<&SessionId>(session); }
    if let SenderEvent::KeyOpened { key, session, next, accepted, .. } = it { is::<&Key>(key); is::<&SessionId>(session); is::<&Sequence>(next); is::<&Sequence>(accepted); }
    if let SenderEvent::Begun { key, image, .. } = it { is::<&Key>(key); is::<&ImageId>(image); }
    if let SenderEvent::Progress { key, durable_end, .. } = it { is::<&Key>(key); is::<&u64>(durable_end); }
    if let SenderEvent::Accepted { key, image, records, holders, .. } = it { is::<&Key>(key); is::<&ImageId>(image); is::<&Vec<LogIndex>>(records); is::<&Vec<Holder>>(holders); }
    if let SenderEvent::Refused { key, refusal, text, .. } = it { is::<&Key>(key); is::<&Refusal>(refusal); is::<&String>(text); }
    if let SenderEvent::GaveUp { key, begun, troubles, .. } = it { is::<&Key>(key); is::<&bool>(begun); is::<&Troubles>(troubles); }
    if let SenderEvent::Failed(a, ..) = it { is::<&SessionFailure>(a); }
}
const _: () = { fn has<T: Clone + Debug + PartialEq + Send + Sync>() {} let _ = has::<SenderInput>; };
fn sender_input_shape(it: &SenderInput) {
    if let SenderInput::Start = it {}
    if let SenderInput::Link(a, ..) = it { is::<&LinkInput>(a); }
    if let SenderInput::Submit(a, ..) = it { is::<&ImageJob>(a); }
    if let SenderInput::SubmitWith(a, b, ..) = it { is::<&ImageJob>(a); is::<&Details>(b); }
    if let SenderInput::OpenKey { key, secret, .. } = it { is::<&Key>(key); is::<&u128>(secret); }
    if let SenderInput::SubmitKeyed(a, b, c, ..) = it { is::<&ImageJob>(a); is::<&Details>(b); is::<&Keyed>(c); }
    if let SenderInput::SubmitResult(a, b, c, ..) = it { is::<&ImageJob>(a); is::<&Details>(b); is::<&Box<PoolPlace>>(c); }
    if let SenderInput::Enabled(a, ..) = it { is::<&Version>(a); }
    if let SenderInput::Withdraw { key, unsent, .. } = it { is::<&Key>(key); is::<&u64>(unsent); }
    if let SenderInput::Tick = it {}
}

// client::sender::session
const _: () = { fn has<T: Debug + Send + Sync>() {} let _ = has::<SenderSession>; };
const _: () = { fn f(a: SessionOptions, b: &str) { let _: Result<SenderSession, NameError> = SenderSession::new(a, b); } };
const _: () = { fn f(a: &mut SenderSession, b: u64, c: SenderInput, d: &mut Vec<Action<SenderEvent>>) { let _: () = SenderSession::step(a, b, c, d); } };
const _: () = { fn f(a: &SenderSession) { let _: Option<u64> = SenderSession::wake_at(a); } };
const _: () = { fn f(a: &SenderSession) { let _: u64 = SenderSession::image_bytes_max(a); } };
const _: () = { fn f(a: &SenderSession) { let _: Version = SenderSession::enabled(a); } };
const _: () = { fn f(a: &SenderSession) { let _: u64 = SenderSession::moved_at(a); } };
const _: () = { fn f(a: &SenderSession) { let _: usize = SenderSession::unfinished(a); } };
const _: () = { fn f(a: &SenderSession) { let _: Option<SessionId> = SenderSession::session(a); } };
const _: () = { fn f(a: &SenderSession) { let _: Option<(LinkId, ClientRequest)> = SenderSession::end(a); } };
const _: () = { fn f(a: &SenderSession) { let _: Troubles = SenderSession::troubles(a); } };
const _: () = { fn f(a: &SenderSession) { let _: () = SenderSession::check_invariants(a); } };

// client::session
const _: () = { fn has<T: Clone + Copy + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<BodyFacts>; };
fn body_facts_shape(it: &BodyFacts) {
    let BodyFacts { length, crc64, .. } = it;
    is::<&u64>(length); is::<&u64>(crc64);
}
const _: () = { fn has<T: Clone + Debug + PartialEq + Send + Sync>() {} let _ = has::<ConnectFailure>; };
const _: () = { fn has<T: Clone + Copy + Debug + Eq + Hash + Ord + PartialEq + Send + Sync>() {} let _ = has::<Key>; };
const _: () = { fn has<T: Clone + Copy + Debug + Eq + Hash + Ord + PartialEq + Send + Sync>() {} let _ = has::<LinkId>; };
const _: () = { fn has<T: Clone + Debug + PartialEq + Send + Sync>() {} let _ = has::<LinkInput>; };
fn link_input_shape(it: &LinkInput) {
    if let LinkInput::Connected { link, welcome, .. } = it { is::<&LinkId>(link); is::<&Box<Welcome>>(welcome); }
    if let LinkInput::ConnectFailed { link, failure, .. } = it { is::<&LinkId>(link); is::<&ConnectFailure>(failure); }
    if let LinkInput::Disconnected { link, text, .. } = it { is::<&LinkId>(link); is::<&String>(text); }
    if let LinkInput::Progress { link, .. } = it { is::<&LinkId>(link); }
    if let LinkInput::Reply { link, reply, body, .. } = it { is::<&LinkId>(link); is::<&ClientReply>(reply); is::<&Option<BodyFacts>>(body); }
}
use client::session::Routing as _;
const _: () = { fn has<T: Clone + Copy + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<Routing>; };
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<SessionFailure>; };
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<SessionOptions>; };
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<Trouble>; };
const _: () = { fn has<T: Clone + Debug + PartialEq + Send + Sync>() {} let _ = has::<Welcome>; };
const _: () = { fn f(a: ClientReply) { let _: Result<Welcome, Box<ClientReply>> = Welcome::from_reply(a); } };

// client::shell::batch
use client::shell::store::StoredFile as _;
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<StoredFile>; };

// client::shell::claim
use client::shell::claim::InboxClaim as _;
const _: () = { fn has<T: Debug + Send>() {} let _ = has::<InboxClaim>; };
const _: () = { fn f(a: &Options, b: &str, c: InboxId, d: impl Fn() -> bool) { let _: Result<Option<InboxClaim>, ClientError> = InboxClaim::open(a, b, c, d); } };
const _: () = { fn f(a: &mut InboxClaim, b: Duration) { let _: Result<bool, ClientError> = InboxClaim::keep(a, b); } };

// client::shell::client
use client::shell::client::Client as _;
const _: () = { fn has<T: Debug + Send>() {} let _ = has::<Client>; };
const _: () = { fn f(a: Options) { let _: Result<Client, ClientError> = Client::new(a); } };
const _: () = { fn f(a: &Client) { let _: ClusterId = Client::cluster(a); } };
const _: () = { fn f(a: &mut Client, b: &str) { let _: Result<InboxId, ClientError> = Client::register(a, b); } };
const _: () = { fn f(a: &mut Client, b: &str, c: &str) { let _: Result<InboxId, ClientError> = Client::register_sealed(a, b, c); } };
const _: () = { fn f(a: &mut Client, b: &[String]) { let _: Result<Vec<String>, ClientError> = Client::seals(a, b); } };
const _: () = { fn f(a: &mut Client) { let _: Result<NodeStatus, ClientError> = Client::status(a); } };
const _: () = { fn f(a: &mut Client, b: ClusterChange) { let _: Result<(), ClientError> = Client::change_cluster(a, b); } };
const _: () = { fn f(a: &mut Client) { let _: Result<Vec<Grant>, ClientError> = Client::grants(a); } };
const _: () = { fn f(a: &mut Client, b: &[u8]) { let _: Result<LogIndex, ClientError> = Client::probe(a, b); } };
const _: () = { fn f(a: &mut Client, b: &str, c: &str) { let _: Result<InboxPage, ClientError> = Client::inboxes(a, b, c); } };
const _: () = { fn f(a: &mut Client, b: &str, c: InboxSeq, d: bool) { let _: Result<WaitingPage, ClientError> = Client::waiting(a, b, c, d); } };
const _: () = { fn f(a: &mut Client, b: &str, c: InboxSeq, d: Duration) { let _: Result<WaitingPage, ClientError> = Client::watch(a, b, c, d); } };
const _: () = { fn f(a: &mut Client, b: &Search) { let _: Result<Found, ClientError> = Client::search(a, b); } };
const _: () = { fn f(a: &mut Client, b: &str, c: InboxSeq, d: u64) { let _: Result<Vec<u8>, ClientError> = Client::peek(a, b, c, d); } };
const _: () = { fn f(a: &mut Client, b: &str, c: InboxSeq, d: u64) { let _: Result<(Vec<u8>, Option<PlacedImage>), ClientError> = Client::peek_placed(a, b, c, d); } };
const _: () = { fn f(a: &mut Client, b: &str, c: &str, d: &str) { let _: Result<Option<Slip>, ClientError> = Client::slip(a, b, c, d); } };
const _: () = { fn f(a: &mut Client, b: &str) { let _: Result<InboxStatus, ClientError> = Client::inbox(a, b); } };
const _: () = { fn f(a: &mut Client, b: &InboxStatus, c: InboxSeq, d: impl FnMut(&InboxDropped)) { let _: Result<InboxDropped, ClientError> = Client::drop_images(a, b, c, d); } };
const _: () = { fn f(a: &mut Client, b: &InboxStatus, c: bool, d: impl FnMut(&InboxDropped)) { let _: Result<InboxDropped, ClientError> = Client::unregister(a, b, c, d); } };
const _: () = { fn f(a: &mut Client, b: &[LogIndex], c: Duration) { let _: Result<u32, ClientError> = Client::wait_received(a, b, c); } };
const _: () = { fn f(a: &mut Client, b: &[LogIndex], c: Duration) { let _: Result<Settled, ClientError> = Client::wait_settled(a, b, c); } };
const _: () = { fn f(a: &mut Client) { let _: Result<Vec<Link>, ClientError> = Client::links(a); } };
const _: () = { fn f(a: &mut Client, b: &str) { let _: Result<Option<Link>, ClientError> = Client::link(a, b); } };
const _: () = { fn f(a: &mut Client, b: LinkAction, c: Link) { let _: Result<(), ClientError> = Client::change_link(a, b, c); } };
const _: () = { fn f(a: &mut Client, b: &str, c: bool, d: Rules, e: &str) { let _: Result<InboxId, ClientError> = Client::configure(a, b, c, d, e); } };
const _: () = { fn f(a: &mut Client, b: &InboxStatus, c: &[InboxSeq]) { let _: Result<u64, ClientError> = Client::retry(a, b, c); } };
const _: () = { fn f(a: &mut Client, b: &InboxStatus, c: &[InboxSeq]) { let _: Result<u64, ClientError> = Client::discard(a, b, c); } };
const _: () = { fn f(a: &mut Client, b: &str, c: InboxId, d: InboxAction) { let _: Result<InboxChanged, ClientError> = Client::change_inbox(a, b, c, d); } };
use client::shell::client::Look as _;
const _: () = { fn has<T: Debug + Send + Sync>() {} let _ = has::<Look>; };
use client::shell::client::Settled as _;
const _: () = { fn has<T: Clone + Copy + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<Settled>; };
use client::shell::client::look_at as _;
const _: () = { fn f(a: &str, b: Option<&KeySource>, c: ClusterId, d: Duration) { let _: Result<Look, ClientError> = client::look_at(a, b, c, d); } };
use client::shell::client::status_of as _;
const _: () = { fn f(a: &str, b: Option<&KeySource>, c: ClusterId, d: Duration) { let _: Result<NodeStatus, ClientError> = client::status_of(a, b, c, d); } };

// client::shell::connection
const _: () = { fn has<T: Debug + Send + Sync>() {} let _ = has::<Connection>; };
const _: () = { fn f(a: &str, b: Option<&KeySource>, c: Target, d: ClusterId, e: Duration) { let _: Result<(Connection, Welcome), ConnectFailure> = Connection::open(a, b, c, d, e); } };
const _: () = { fn f(a: &mut Connection, b: &ClientRequest, c: &[u8]) { let _: std::io::Result<()> = Connection::send(a, b, c); } };
const _: () = { fn f(a: &mut Connection) { let _: std::io::Result<()> = Connection::flush(a); } };
const _: () = { fn f(a: &mut Connection, b: &mut Vec<u8>, c: Option<Duration>) { let _: std::io::Result<Option<ClientReply>> = Connection::receive(a, b, c); } };
const _: () = { fn f(a: &Connection) { let _: bool = Connection::has_buffered(a); } };
const _: () = { fn f(a: &Connection) { let _: Option<Vec<u8>> = Connection::certificate(a); } };

// client::shell::directory_inbox
use client::shell::directory_inbox::DirectoryInbox as _;
const _: () = { fn has<T: Debug + Send>() {} let _ = has::<DirectoryInbox>; };
const _: () = { fn f(a: Options, b: &str, c: &Path) { let _: Result<DirectoryInbox, ClientError> = DirectoryInbox::open(a, b, c); } };
const _: () = { fn f(a: DirectoryInbox, b: Naming) { let _: DirectoryInbox = DirectoryInbox::with_naming(a, b); } };
const _: () = { fn f(a: &mut DirectoryInbox, b: Duration) { let _: Result<Option<StoredFile>, ClientError> = DirectoryInbox::receive(a, b); } };
const _: () = { fn f(a: &mut DirectoryInbox, b: Duration) { let _: Result<Vec<StoredFile>, ClientError> = DirectoryInbox::receive_many(a, b); } };
const _: () = { fn f(a: &mut DirectoryInbox, b: Duration) { let _: Result<bool, ClientError> = DirectoryInbox::flush(a, b); } };
const _: () = { fn f(a: &mut DirectoryInbox, b: Duration) { let _: Result<bool, ClientError> = DirectoryInbox::is_caught_up(a, b); } };
const _: () = { fn f(a: &DirectoryInbox) { let _: Option<(&ImageHead, u64)> = DirectoryInbox::under_way(a); } };
const _: () = { fn f(a: &DirectoryInbox) { let _: u64 = DirectoryInbox::received_bytes(a); } };
const _: () = { fn f(a: &DirectoryInbox) { let _: bool = DirectoryInbox::is_connected(a); } };
const _: () = { fn f(a: &DirectoryInbox) { let _: Troubles = DirectoryInbox::troubles(a); } };

// client::shell::inbox
use client::shell::inbox::Delivery as _;
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<Delivery>; };
const _: () = { fn f(a: Delivery, b: &Keys) { let _: Result<Delivery, OpenError> = Delivery::open(a, b); } };
use client::shell::inbox::ImageSink as _;
const _: () = { fn f<T: ImageSink>(a: &mut T, b: &ImageHead) { let _: Result<bool, ClientError> = <T as ImageSink>::has(a, b); } };
const _: () = { fn f<T: ImageSink>(a: &mut T, b: &ImageHead) { let _: Result<(), ClientError> = <T as ImageSink>::begin(a, b); } };
const _: () = { fn f<T: ImageSink>(a: &mut T, b: &[u8]) { let _: Result<(), ClientError> = <T as ImageSink>::write(a, b); } };
const _: () = { fn f<T: ImageSink>(a: &mut T, b: Vec<u8>) { let _: Result<(), ClientError> = <T as ImageSink>::write_owned(a, b); } };
const _: () = { fn f<T: ImageSink>(a: &mut T) { let _: Result<(), ClientError> = <T as ImageSink>::finish(a); } };
const _: () = { fn f<T: ImageSink>(a: &mut T) { let _: () = <T as ImageSink>::abort(a); } };
const _: () = { fn f<T: ImageSink>(a: &mut T, b: &ImageHead) { let _: Result<(), ClientError> = <T as ImageSink>::damaged(a, b); } };
use client::shell::inbox::Inbox as _;
const _: () = { fn has<T: Debug + Send>() {} let _ = has::<Inbox>; };
const _: () = { fn f(a: Options, b: &str) { let _: Result<Inbox, ClientError> = Inbox::open(a, b); } };
const _: () = { fn f(a: &Inbox) { let _: InboxId = Inbox::inbox(a); } };
const _: () = { fn f(a: &Inbox) { let _: ClusterId = Inbox::cluster(a); } };
const _: () = { fn f(a: &Inbox) { let _: InboxSeq = Inbox::acked_upto(a); } };
const _: () = { fn f(a: &Inbox) { let _: Option<(&ImageHead, u64)> = Inbox::under_way(a); } };
const _: () = { fn f(a: &mut Inbox, b: Duration) { let _: Result<Option<Delivery>, ClientError> = Inbox::receive(a, b); } };
const _: () = { fn f(a: &mut Inbox, b: &mut dyn ImageSink, c: Duration) { let _: Result<Option<ImageHead>, ClientError> = Inbox::receive_into(a, b, c); } };
const _: () = { fn f(a: &mut Inbox, b: InboxSeq) { let _: Result<(), ClientError> = Inbox::acknowledge(a, b); } };
const _: () = { fn f(a: &mut Inbox, b: Duration) { let _: Result<bool, ClientError> = Inbox::flush(a, b); } };
const _: () = { fn f(a: &mut Inbox, b: Duration) { let _: Result<bool, ClientError> = Inbox::is_caught_up(a, b); } };
const _: () = { fn f(a: &Inbox) { let _: u64 = Inbox::received_bytes(a); } };
const _: () = { fn f(a: &Inbox) { let _: bool = Inbox::is_connected(a); } };
const _: () = { fn f(a: &Inbox) { let _: Troubles = Inbox::troubles(a); } };

// client::shell::links
use client::shell::links::find_link as _;
const _: () = { fn f(a: &str, b: &str, c: &str, d: Duration) { let _: Result<Link, ClientError> = client::find_link(a, b, c, d); } };

// client::shell::naming
use client::shell::naming::Naming as _;
const _: () = { fn has<T: Clone + Copy + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<Naming>; };
fn naming_shape(it: &Naming) {
    if let Naming::Places = it {}
    if let Naming::Paths = it {}
}

// client::shell::options
use client::shell::options::Options as _;
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<Options>; };
const _: () = { fn f<S: Into<String>>(a: impl IntoIterator<Item = S>) { let _: Options = Options::new(a); } };
const _: () = { fn f(a: &Options) { let _: Result<(), ClientError> = Options::check(a); } };
use client::shell::options::SealOptions as _;
const _: () = { fn has<T: Clone + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<SealOptions>; };

// client::shell::pool_directory
use client::shell::pool_directory::PoolDirectory as _;
const _: () = { fn has<T: Debug + Send>() {} let _ = has::<PoolDirectory>; };
const _: () = { fn f(a: Options, b: &str, c: &Path, d: Naming) { let _: Result<PoolDirectory, ClientError> = PoolDirectory::open(a, b, c, d); } };
const _: () = { fn f(a: &mut PoolDirectory, b: Duration) { let _: Result<Option<StoredFile>, ClientError> = PoolDirectory::receive(a, b); } };
const _: () = { fn f(a: &mut PoolDirectory) { let _: Result<bool, ClientError> = PoolDirectory::is_drained(a); } };

// client::shell::probe
use client::shell::probe::ProbeLoad as _;
const _: () = { fn has<T: Debug + Send + Sync>() {} let _ = has::<ProbeLoad>; };
const _: () = { fn f(a: &Options, b: Target) { let _: Result<ProbeLoad, ClientError> = ProbeLoad::connect(a, b); } };
const _: () = { fn f(a: &ProbeLoad) { let _: &Welcome = ProbeLoad::welcome(a); } };
const _: () = { fn f(a: &mut ProbeLoad, b: &ProbePlan, c: impl FnMut(ProbeSample)) { let _: Result<ProbeReport, ClientError> = ProbeLoad::run(a, b, c); } };
use client::shell::probe::ProbePlan as _;
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<ProbePlan>; };
use client::shell::probe::ProbeReport as _;
const _: () = { fn has<T: Clone + Copy + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<ProbeReport>; };
use client::shell::probe::ProbeSample as _;
const _: () = { fn has<T: Clone + Copy + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<ProbeSample>; };

// client::shell::sender
use client::shell::sender::PendingImage as _;
const _: () = { fn has<T: Debug + Send + Sync>() {} let _ = has::<PendingImage>; };
const _: () = { fn f(a: PendingImage) { let _: Result<Receipt, SendError> = PendingImage::wait(a); } };
const _: () = { fn f(a: PendingImage, b: impl FnMut(u64, u64)) { let _: Result<Receipt, SendError> = PendingImage::wait_with(a, b); } };
const _: () = { fn f(a: &PendingImage) { let _: Option<Result<Receipt, SendError>> = PendingImage::outcome(a); } };
const _: () = { fn f(a: &PendingImage) { let _: u64 = PendingImage::durable_end(a); } };
use client::shell::sender::Recalled as _;
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<Recalled>; };
use client::shell::sender::Receipt as _;
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<Receipt>; };
use client::shell::sender::Sender as _;
const _: () = { fn has<T: Debug + Send + Sync>() {} let _ = has::<Sender>; };
const _: () = { fn f(a: &Sender, b: &str) { let _: Result<PendingKey, SendError> = Sender::open_key(a, b); } };
const _: () = { fn f(a: &Sender, b: OpenKey, c: Arc<dyn ImageSource>, d: &Description, e: &[String]) { let _: Result<PendingImage, SendError> = Sender::submit_under(a, b, c, d, e); } };
const _: () = { fn f(a: &Sender, b: OpenKey, c: Arc<dyn ImageSource>, d: Fingerprint, e: &Description, f: &[String]) { let _: Result<PendingImage, SendError> = Sender::submit_known_under(a, b, c, d, e, f); } };
const _: () = { fn f(a: &Sender, b: (&str, ImageId), c: Arc<dyn ImageSource>, d: Fingerprint, e: &Description, f: &[String]) { let _: Result<PendingImage, SendError> = Sender::submit_known_after(a, b, c, d, e, f); } };
const _: () = { fn f(a: &Sender, b: OpenKey, c: Arc<dyn ImageSource>, d: &Description, e: &[String]) { let _: Result<Recalled, SendError> = Sender::recall_under(a, b, c, d, e); } };
const _: () = { fn f(a: &Sender, b: u128) { let _: Result<PendingTrack, SendError> = Sender::open_track(a, b); } };
const _: () = { fn f(a: &Sender, b: Track, c: Arc<dyn ImageSource>, d: &Description, e: &[String]) { let _: Result<PendingImage, SendError> = Sender::submit_on(a, b, c, d, e); } };
const _: () = { fn f(a: &Sender, b: Track) { let _: () = Sender::close_track(a, b); } };
const _: () = { fn f(a: Options, b: &str) { let _: Result<Sender, ClientError> = Sender::connect(a, b); } };
const _: () = { fn f(a: &Sender) { let _: SessionId = Sender::session(a); } };
const _: () = { fn f(a: &Sender, b: &Path, c: &[String], d: impl FnMut(u64, u64)) { let _: Result<Receipt, SendError> = Sender::send_file(a, b, c, d); } };
const _: () = { fn f(a: &Sender, b: Vec<u8>, c: &str, d: &[String]) { let _: Result<Receipt, SendError> = Sender::send_bytes(a, b, c, d); } };
const _: () = { fn f(a: &Sender, b: Arc<dyn ImageSource>, c: &Description, d: &[String], e: impl FnMut(u64, u64)) { let _: Result<Receipt, SendError> = Sender::send_described(a, b, c, d, e); } };
const _: () = { fn f(a: &Sender, b: Arc<dyn ImageSource>, c: &str, d: &[String]) { let _: Result<PendingImage, SendError> = Sender::submit(a, b, c, d); } };
const _: () = { fn f(a: &Sender, b: Arc<dyn ImageSource>, c: &Description, d: &[String]) { let _: Result<PendingImage, SendError> = Sender::submit_described(a, b, c, d); } };
const _: () = { fn f(a: &Sender, b: Arc<dyn ImageSource>, c: Fingerprint, d: &str, e: &[String]) { let _: Result<PendingImage, SendError> = Sender::submit_known(a, b, c, d, e); } };
const _: () = { fn f(a: &Sender, b: Arc<dyn ImageSource>, c: Fingerprint, d: &Description, e: &[String]) { let _: Result<PendingImage, SendError> = Sender::submit_known_described(a, b, c, d, e); } };
const _: () = { fn f(a: &Sender, b: &[String]) { let _: Result<bool, SendError> = Sender::keeps_details(a, b); } };
const _: () = { fn f(a: &Sender, b: (Arc<dyn ImageSource>, Fingerprint), c: &Description, d: &[String], e: PoolPlace) { let _: Result<PendingImage, SendError> = Sender::submit_known_result(a, b, c, d, e); } };
const _: () = { fn f(a: &Sender) { let _: &dyn FnMut() -> bool = &Sender::watch_line(a); } };
const _: () = { fn f(a: &Sender, b: u64) { let _: () = Sender::limit_rate(a, b); } };
const _: () = { fn f(a: &Sender) { let _: u64 = Sender::image_bytes_max(a); } };

// client::shell::sender::keys
use client::shell::sender::OpenKey as _;
const _: () = { fn has<T: Clone + Copy + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<OpenKey>; };
const _: () = { fn f(a: &OpenKey) { let _: bool = OpenKey::was_used(a); } };
use client::shell::sender::PendingKey as _;
const _: () = { fn has<T: Debug + Send>() {} let _ = has::<PendingKey>; };
const _: () = { fn f(a: PendingKey) { let _: Result<OpenKey, SendError> = PendingKey::wait(a); } };

// client::shell::sender::tracks
use client::shell::sender::PendingTrack as _;
const _: () = { fn has<T: Debug + Send>() {} let _ = has::<PendingTrack>; };
const _: () = { fn f(a: PendingTrack) { let _: Result<TrackState, SendError> = PendingTrack::wait(a); } };
use client::shell::sender::Track as _;
const _: () = { fn has<T: Clone + Copy + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<Track>; };
const _: () = { fn f(a: Track) { let _: Track = Track::following(a); } };
use client::shell::sender::TrackState as _;
const _: () = { fn has<T: Clone + Copy + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<TrackState>; };

// client::shell::source
use client::shell::source::FileSource as _;
const _: () = { fn has<T: Debug + ImageSource + Send + Sync>() {} let _ = has::<FileSource>; };
const _: () = { fn f(a: &Path) { let _: std::io::Result<FileSource> = FileSource::open(a); } };
const _: () = { fn f(a: File) { let _: std::io::Result<FileSource> = FileSource::of(a); } };
use client::shell::source::ImageSource as _;
const _: () = { fn f<T: ImageSource>(a: &T) { let _: u64 = <T as ImageSource>::length(a); } };
const _: () = { fn f<T: ImageSource>(a: &T, b: u64, c: &mut [u8]) { let _: std::io::Result<()> = <T as ImageSource>::read_at(a, b, c); } };
const _: () = { fn f<T: ImageSource>(a: &T) { let _: Option<&[u8]> = <T as ImageSource>::in_memory(a); } };
use client::shell::source::MemorySource as _;
const _: () = { fn has<T: Clone + Debug + ImageSource + Send + Sync>() {} let _ = has::<MemorySource>; };

// client::shell::worker
use client::shell::worker::Ending as _;
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<Ending>; };
use client::shell::worker::Fault as _;
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<Fault>; };
const _: &str = client::shell::worker::INPUT_LABEL;
use client::shell::worker::Job as _;
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<Job>; };
fn job_shape(it: &Job) {
    let Job { head, attempt, is_suspect, .. } = it;
    is::<&ImageHead>(head); is::<&u32>(attempt); is::<&bool>(is_suspect);
}
use client::shell::worker::Worker as _;
const _: () = { fn has<T: Debug + Send>() {} let _ = has::<Worker>; };
const _: () = { fn f(a: &mut Worker, b: &mut Job, c: impl Write) { let _: Result<Option<Ending>, ClientError> = Worker::read(a, b, c); } };
const _: () = { fn f(a: Options, b: &str) { let _: Result<Worker, ClientError> = Worker::open(a, b); } };
const _: () = { fn f(a: Worker, b: &str, c: &[String]) { let _: Result<Worker, ClientError> = Worker::with_results_to(a, b, c); } };
const _: () = { fn f(a: &Worker) { let _: (ClusterId, InboxId) = Worker::place(a); } };
const _: () = { fn f(a: &Worker) { let _: Duration = Worker::attempt_time(a); } };
const _: () = { fn f(a: &mut Worker) { let _: Result<bool, ClientError> = Worker::is_drained(a); } };
const _: () = { fn f(a: &mut Worker, b: impl FnMut(&Job, Vec<u8>) -> Result<Option<Vec<u8>>, Fault>) { let _: Result<(), SendError> = Worker::run(a, b); } };
const _: () = { fn f(a: &mut Worker, b: Duration, c: impl FnMut(&Job, Vec<u8>) -> Result<Option<Vec<u8>>, Fault>) { let _: Result<(), SendError> = Worker::run_until_idle(a, b, c); } };
const _: () = { fn f(a: &mut Worker, b: Duration) { let _: Result<Option<Job>, ClientError> = Worker::take(a, b); } };
const _: () = { fn f(a: &mut Worker, b: &Job) { let _: Result<Ending, ClientError> = Worker::done(a, b); } };
const _: () = { fn f(a: &mut Worker, b: &Job, c: Fault) { let _: Result<Ending, ClientError> = Worker::fail(a, b, c); } };
const _: () = { fn f(a: &mut Worker, b: &Job) { let _: Result<(), ClientError> = Worker::give_back(a, b); } };
const _: () = { fn f(a: &mut Worker, b: &Job, c: Arc<dyn ImageSource>) { let _: Result<Ending, SendError> = Worker::send_result(a, b, c); } };
const _: () = { fn f(a: ImageId, b: &str, c: &Details) { let _: Result<Description, DetailsError> = client::shell::worker::description_of_result(a, b, c); } };

// client::shell::worker::shift
use client::shell::worker::Shift as _;
const _: () = { fn has<T: Debug + Send + Sync>() {} let _ = has::<Shift>; };
const _: () = { fn f() { let _: Shift = Shift::begin(); } };
const _: () = { fn f(a: &mut Shift, b: bool) { let _: bool = Shift::admits(a, b); } };

// client::text_file
const _: () = { fn f(a: &[u8]) { let _: std::io::Result<String> = client::text_file::decode(a); } };
const _: () = { fn f(a: &str) { let _: String = client::text_file::plain(a); } };
const _: () = { fn f(a: &Path) { let _: std::io::Result<String> = client::text_file::read(a); } };
const _: () = { fn f(a: &Path, b: u64) { let _: std::io::Result<String> = client::text_file::read_at_most(a, b); } };

// client::troubles
use client::troubles::Troubles as _;
const _: () = { fn has<T: Clone + Debug + Default + Display + Eq + PartialEq + Send + Sync>() {} let _ = has::<Troubles>; };
const _: () = { fn f(a: &Troubles) { let _: &[Trouble] = Troubles::list(a); } };
const _: () = { fn f(a: &Troubles) { let _: Option<&Trouble> = Troubles::last(a); } };
const _: () = { fn f(a: &Troubles) { let _: Option<Refusal> = Troubles::cause(a); } };

// gateway
const _: fn(Arc<dyn Fn(TcpStream) + Send + Sync>) -> Entrance = |it| it;
const _: () = { fn has<T: Send + Sync>() {} let _ = has::<Gateway>; };
const _: () = { fn has<T: Send + Sync>() {} let _ = has::<Running>; };
const _: () = { fn f(a: &Running) { let _: SocketAddr = Running::address(a); } };
const _: () = { fn f(a: &Running) { let _: Entrance = Running::entrance(a); } };
const _: () = { fn has<T: Send + Sync>() {} let _ = has::<S3Door>; };
const _: () = { fn has<T: Send + Sync>() {} let _ = has::<Settings>; };
const _: () = { fn f(a: &Options) { let _: Settings = Settings::of(a); } };
fn settings_shape(it: &Settings) {
    let Settings { certificates, plain, connections_max, silence, s3, decoder, .. } = it;
    is::<&Certificates>(certificates); is::<&Plain>(plain); is::<&usize>(connections_max); is::<&Duration>(silence); is::<&Option<S3Door>>(s3); is::<&Option<Decoder>>(decoder);
}
const _: () = { fn has<T: Debug + Display + From<std::io::Error> + Send + Sync + std::error::Error>() {} let _ = has::<StartError>; };
const _: () = { fn f(a: TcpListener, b: Gateway) { let _: Result<Running, StartError> = gateway::serve(a, b); } };
const _: () = { fn f(a: Gateway, b: Settings) { let _: Result<Running, StartError> = gateway::serve_s3(a, b); } };
const _: () = { fn f(a: TcpListener, b: Gateway, c: Settings) { let _: Result<Running, StartError> = gateway::serve_with(a, b, c); } };

// gateway::connections
const _: () = { fn has<T: Clone + Copy + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<Plain>; };

// gateway::door
const _: fn(Arc<dyn Fn() -> Result<String, ClientError> + Send + Sync>) -> Metrics = |it| it;
const _: fn(Arc<dyn Fn() -> Value + Send + Sync>) -> Report = |it| it;

// gateway::https
const _: () = { fn has<T: Clone + Debug + Display + Eq + PartialEq + Send + Sync + std::error::Error>() {} let _ = has::<CertificateError>; };
const _: () = { fn has<T: Debug + Default + Send + Sync>() {} let _ = has::<Certificates>; };
const _: () = { fn f(a: Option<&KeySource>) { let _: Certificates = Certificates::of_key(a); } };
const _: () = { fn f(a: Certificates, b: &Path, c: &Path) { let _: Result<Certificates, CertificateError> = Certificates::with_files(a, b, c); } };
const _: () = { fn f(a: &Certificates) { let _: bool = Certificates::is_empty(a); } };
const _: () = { fn f(a: &Certificates) { let _: Option<CertificateError> = Certificates::warning(a); } };

// gateway::relay
const _: &[u8] = gateway::RELAY_MARK;

// gateway::s3::secret
const _: () = { fn has<T: Send + Sync>() {} let _ = has::<S3Secret>; };
const _: () = { fn f() { let _: Result<String, S3SecretError> = S3Secret::new_text(); } };
const _: () = { fn f(a: &Path) { let _: Result<S3Secret, S3SecretError> = S3Secret::load(a); } };
const _: () = { fn f(a: &S3Secret, b: &str, c: &[u8; 32]) { let _: Result<(String, String), S3SecretError> = S3Secret::credentials(a, b, c); } };
const _: () = { fn has<T: Debug + Display + From<std::io::Error> + Send + Sync + std::error::Error>() {} let _ = has::<S3SecretError>; };
fn s3_secret_error_shape(it: &S3SecretError) {
    if let S3SecretError::System(a, ..) = it { is::<&std::io::Error>(a); }
    if let S3SecretError::Malformed = it {}
}

// gateway::signing_in
const _: () = { fn has<T: Send + Serialize + Sync>() {} let _ = has::<ConsoleToken>; };
const _: () = { fn f(a: &mut Client) { let _: Result<ConsoleToken, ClientError> = ConsoleToken::make(a); } };
const _: () = { fn f(a: &ConsoleToken, b: &mut Client) { let _: Result<(), ClientError> = ConsoleToken::revoke(a, b); } };

// gateway::thumbnails::decoder
const _: () = { fn has<T: Clone + Debug + Send + Sync>() {} let _ = has::<Decoder>; };
const _: i32 = Decoder::REFUSAL;

// proto::check
const _: () = { fn has<T: Clone + Copy + Debug + Display + Eq + PartialEq + Send + Sync + std::error::Error>() {} let _ = has::<CheckError>; };

// proto::client
const _: () = { fn has<T: Clone + Copy + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<CoreStatus>; };
const _: () = { fn has<T: Clone + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<DriveStatus>; };
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<ImageHead>; };
const _: () = { fn has<T: Clone + Debug + Default + PartialEq + Send + Sync>() {} let _ = has::<NodeStatus>; };
const _: () = { fn f(a: &NodeStatus) { let _: Result<(), CheckError> = NodeStatus::check(a); } };
const _: () = { fn has<T: Clone + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<RelayStatus>; };
const _: () = { fn has<T: Clone + Copy + Debug + Default + Display + Eq + PartialEq + Send + Sync>() {} let _ = has::<RoleKind>; };
const _: [RoleKind; 3] = RoleKind::ALL;
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<Target>; };

// proto::counts
const _: () = { fn has<T: Clone + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<Counts>; };
const _: () = { fn f(a: &mut Counts, b: Refusal, c: u64) { let _: () = Counts::refuse(a, b, c); } };
const _: () = { fn f(a: &mut Counts, b: &Counts) { let _: () = Counts::merge(a, b); } };
const _: () = { fn has<T: Clone + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<Histogram>; };
const _: () = { fn f(a: usize) { let _: Option<u64> = Histogram::bound_us(a); } };
const _: () = { fn f(a: &mut Histogram, b: u64) { let _: () = Histogram::add(a, b); } };

// proto::description
use client::Description as _;
const _: () = { fn has<T: Clone + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<Description>; };
const _: () = { fn f(a: &str) { let _: Description = Description::named(a); } };
const _: () = { fn f(a: &str, b: Details) { let _: Result<Description, DetailsError> = Description::new(a, b); } };
const _: () = { fn f(a: &Description) { let _: &str = Description::name(a); } };
const _: () = { fn f(a: &Description) { let _: &str = Description::shown(a); } };
const _: () = { fn f(a: &Description) { let _: &Details = Description::details(a); } };
use client::Details as _;
const _: () = { fn has<T: Clone + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<Details>; };
const _: () = { fn f(a: &Details) { let _: bool = Details::is_empty(a); } };
const _: () = { fn f(a: &Details) { let _: Option<&str> = Details::path(a); } };
const _: () = { fn f(a: Details, b: &str) { let _: Result<Details, DetailsError> = Details::with_path(a, b); } };
const _: () = { fn f(a: &Details) { let _: Option<i64> = Details::modified_ns(a); } };
const _: () = { fn f(a: &Details) { let _: Option<SystemTime> = Details::modified(a); } };
const _: () = { fn f(a: Details, b: i64) { let _: Details = Details::with_modified_ns(a, b); } };
const _: () = { fn f(a: Details, b: SystemTime) { let _: Result<Details, DetailsError> = Details::with_modified(a, b); } };
const _: () = { fn f(a: &Details) { let _: Option<&str> = Details::content_type(a); } };
const _: () = { fn f(a: Details, b: &str) { let _: Result<Details, DetailsError> = Details::with_content_type(a, b); } };
const _: () = { fn f(a: &Details) { let _: Option<&str> = Details::etag(a); } };
const _: () = { fn f(a: Details, b: &str) { let _: Result<Details, DetailsError> = Details::with_etag(a, b); } };
const _: () = { fn f(a: &Details) { let _: Option<(&str, &str)> = Details::labels(a).next(); } };
const _: () = { fn f(a: &Details, b: &str) { let _: Option<&str> = Details::label(a, b); } };
const _: () = { fn f(a: &Details, b: &Details) { let _: bool = Details::has_labels_of(a, b); } };
const _: () = { fn f(a: Details, b: &str, c: &str) { let _: Result<Details, DetailsError> = Details::with_label(a, b, c); } };
const _: () = { fn f(a: Details, b: &str) { let _: Result<Details, DetailsError> = Details::with_label_text(a, b); } };
const _: () = { fn f(a: Details, b: &str) { let _: Details = Details::renamed(a, b); } };
const _: () = { fn f(a: &Details, b: &mut Vec<u8>) { let _: () = Details::identify(a, b); } };
const _: () = { fn f(a: &Details) { let _: bool = Details::may_be_implied(a); } };
const _: () = { fn f(a: &Details) { let _: Vec<(String, String)> = Details::to_fields(a); } };
const _: () = { fn f(a: &[(String, String)]) { let _: Result<Details, DetailsError> = Details::from_fields(a); } };
const _: () = { fn f(a: &Details) { let _: Version = Details::needs(a); } };
use client::DetailsError as _;
const _: () = { fn has<T: Clone + Debug + Display + Eq + PartialEq + Send + Sync + std::error::Error>() {} let _ = has::<DetailsError>; };
fn details_error_shape(it: &DetailsError) {
    if let DetailsError::PathLength(a, ..) = it { is::<&usize>(a); }
    if let DetailsError::PathPart(a, ..) = it { is::<&String>(a); }
    if let DetailsError::Name(a, ..) = it { is::<&String>(a); }
    if let DetailsError::Time = it {}
    if let DetailsError::ContentType = it {}
    if let DetailsError::Label(a, ..) = it { is::<&String>(a); }
    if let DetailsError::LabelTwice(a, ..) = it { is::<&String>(a); }
    if let DetailsError::Labels = it {}
    if let DetailsError::Etag = it {}
}

// proto::error
const _: () = { fn has<T: Clone + Copy + Debug + Eq + Hash + PartialEq + Send + Sync>() {} let _ = has::<Refusal>; };
const _: [Refusal; 26] = Refusal::ALL;
const _: () = { fn f(a: Refusal) { let _: u16 = Refusal::code(a); } };
const _: () = { fn f(a: u16) { let _: Option<Refusal> = Refusal::from_code(a); } };
const _: () = { fn f(a: Refusal, b: Version) { let _: Refusal = Refusal::known_in(a, b); } };
const _: () = { fn f(a: Refusal) { let _: bool = Refusal::is_transient(a); } };

// proto::grants
const _: () = { fn has<T: Clone + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<Grant>; };
const _: () = { fn f(a: KeyId) { let _: Grant = Grant::revoked(a); } };
const _: () = { fn f(a: &Grant) { let _: bool = Grant::is_revoked(a); } };
const _: () = { fn f(a: &Grant) { let _: bool = Grant::is_revoked_token(a); } };
const _: () = { fn f(a: &Grant, b: &str) { let _: bool = Grant::may_read(a, b); } };
const _: () = { fn has<T: Clone + Copy + Debug + Default + Display + Eq + Hash + Ord + PartialEq + Send + Sync>() {} let _ = has::<KeyId>; };

// proto::guide
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<Contact>; };
const _: () = { fn has<T: Clone + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<Guide>; };
const _: () = { fn f(a: &Guide) { let _: Option<&Contact> = Guide::home(a); } };

// proto::ids
const _: () = { fn has<T: Clone + Copy + Debug + Default + Display + Eq + Hash + Ord + PartialEq + Send + Sync>() {} let _ = has::<Address>; };
const _: () = { fn has<T: Clone + Copy + Debug + Default + Display + Eq + Hash + Ord + PartialEq + Send + Sync>() {} let _ = has::<ClusterId>; };
const _: ClusterId = ClusterId::UNKNOWN;
const _: () = { fn has<T: Clone + Copy + Debug + Default + Display + Eq + Hash + Ord + PartialEq + Send + Sync>() {} let _ = has::<CoreId>; };
const _: () = { fn has<T: Clone + Copy + Debug + Default + Eq + Hash + Ord + PartialEq + Send + Sync>() {} let _ = has::<Fingerprint>; };
const _: () = { fn has<T: Clone + Copy + Debug + Eq + Hash + Ord + PartialEq + Send + Sync>() {} let _ = has::<Holder>; };
const _: () = { fn has<T: Clone + Copy + Debug + Default + Display + Eq + FromStr + Hash + Ord + PartialEq + Send + Sync>() {} let _ = has::<ImageId>; };
const _: () = { fn has<T: Clone + Copy + Debug + Default + Display + Eq + Hash + Ord + PartialEq + Send + Sync>() {} let _ = has::<InboxId>; };
const _: () = { fn has<T: Clone + Copy + Debug + Default + Display + Eq + Hash + Ord + PartialEq + Send + Sync>() {} let _ = has::<InboxSeq>; };
const _: () = { fn has<T: Clone + Copy + Debug + Default + Display + Eq + Hash + Ord + PartialEq + Send + Sync>() {} let _ = has::<Incarnation>; };
const _: () = { fn has<T: Clone + Copy + Debug + Default + Display + Eq + Hash + Ord + PartialEq + Send + Sync>() {} let _ = has::<LogIndex>; };
const _: () = { fn has<T: Clone + Copy + Debug + Default + Display + Eq + Hash + Ord + PartialEq + Send + Sync>() {} let _ = has::<NodeId>; };
const _: () = { fn has<T: Clone + Copy + Debug + Default + Display + Eq + Hash + Ord + PartialEq + Send + Sync>() {} let _ = has::<RingEpoch>; };
const _: () = { fn has<T: Clone + Copy + Debug + Default + Display + Eq + Hash + Ord + PartialEq + Send + Sync>() {} let _ = has::<Sequence>; };
const _: () = { fn has<T: Clone + Copy + Debug + Default + Display + Eq + Hash + Ord + PartialEq + Send + Sync>() {} let _ = has::<SessionId>; };
const _: () = { fn has<T: Clone + Copy + Debug + Default + Display + Eq + Hash + Ord + PartialEq + Send + Sync>() {} let _ = has::<Term>; };

// proto::inboxes
const _: () = { fn has<T: Clone + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<InboxDropped>; };
const _: () = { fn has<T: Clone + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<InboxPage>; };
const _: () = { fn has<T: Clone + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<InboxStatus>; };
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<PlacedImage>; };
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<WaitingImage>; };
const _: () = { fn has<T: Clone + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<WaitingPage>; };
const _: () = { fn f(a: &WaitingPage) { let _: bool = WaitingPage::has_more(a); } };

// proto::links
const _: () = { fn has<T: Clone + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<Link>; };
const _: () = { fn has<T: Clone + Copy + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<LinkAction>; };
const _: [LinkAction; 4] = LinkAction::ALL;
const _: () = { fn f(a: LinkAction) { let _: u8 = LinkAction::code(a); } };
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<Relay>; };
const _: () = { fn f(a: &Relay) { let _: u128 = Relay::session_key(a); } };

// proto::members
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<ClusterChange>; };
const _: () = { fn has<T: Clone + Copy + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<Leaving>; };
const _: [Leaving; 3] = Leaving::ALL;
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<Seat>; };
const _: () = { fn has<T: Clone + Copy + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<proto::members::Settings>; };

// proto::name
const _: () = { fn has<T: Clone + Copy + Debug + Display + Eq + PartialEq + Send + Sync + std::error::Error>() {} let _ = has::<NameError>; };

// proto::pools
const _: () = { fn has<T: Clone + Copy + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<Back>; };
const _: [Back; 3] = Back::ALL;
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<InboxAction>; };
const _: () = { fn f(a: &InboxAction) { let _: bool = InboxAction::is_work(a); } };
const _: () = { fn has<T: Clone + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<InboxChanged>; };
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<PoolPlace>; };
const _: () = { fn f(a: &PoolPlace) { let _: Result<(), CheckError> = PoolPlace::check(a); } };

// proto::ring
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<Member>; };
const _: () = { fn f(a: NodeId) { let _: Member = Member::new(a); } };
const _: () = { fn f(a: &Member, b: &str) { let _: Address = Member::core_for(a, b); } };
const _: () = { fn has<T: Clone + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<Ring>; };
const _: () = { fn f(a: RingEpoch, b: Vec<Member>) { let _: Ring = Ring::new(a, b); } };
const _: () = { fn f(a: RingEpoch, b: Vec<Member>, c: &[NodeId]) { let _: Option<Ring> = Ring::seated(a, b, c); } };
const _: () = { fn f(a: &Ring, b: RingEpoch, c: Member) { let _: Ring = Ring::with(a, b, c); } };
const _: () = { fn f(a: &Ring, b: RingEpoch, c: NodeId) { let _: Ring = Ring::without(a, b, c); } };
const _: () = { fn f(a: &Ring) { let _: RingEpoch = Ring::epoch(a); } };
const _: () = { fn f(a: &Ring) { let _: &[Arc<Member>] = Ring::members(a); } };
const _: () = { fn f(a: &Ring, b: NodeId) { let _: Option<&Member> = Ring::member(a, b); } };
const _: () = { fn f(a: &Ring) { let _: Option<NodeId> = Ring::slow(a).next(); } };
const _: () = { fn f(a: &Ring, b: &Ring) { let _: Option<&Member> = Ring::changed_since(a, b).next(); } };
const _: () = { fn f(a: &Ring) { let _: Option<NodeId> = Ring::seats(a).next(); } };
const _: () = { fn f(a: &Ring, b: &str) { let _: Option<&Member> = Ring::successors(a, b).next(); } };
const _: () = { fn f(a: &Ring, b: &str, c: &[NodeId], d: impl Fn(&Member) -> bool) { let _: Option<&Member> = Ring::next_holder(a, b, c, d); } };
const _: () = { fn f(a: &Ring, b: &Member, c: &[NodeId]) { let _: bool = Ring::is_apart(a, b, c); } };
const _: () = { fn f(a: &Ring, b: &str) { let _: Option<&Member> = Ring::home(a, b); } };
const _: () = { fn f(a: &Ring, b: &str) { let _: Guide = Ring::guide(a, b); } };
const _: () = { fn f(a: &Ring) { let _: Option<(NodeId, f64)> = Ring::shares(a).next(); } };

// proto::rules
use client::Rules as _;
const _: () = { fn has<T: Clone + Copy + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<Rules>; };
const _: () = { fn f(a: &Rules) { let _: Result<(), CheckError> = Rules::check(a); } };
const _: () = { fn f(a: Rules, b: Rules) { let _: Rules = Rules::changed_by(a, b); } };
const _: () = { fn f(a: &Rules) { let _: bool = Rules::is_for_pool(a); } };
const _: () = { fn f(a: &Rules) { let _: bool = Rules::deletes(a); } };
const _: () = { fn f(a: &Rules) { let _: bool = Rules::is_dropping(a); } };
const _: () = { fn f(a: &Rules) { let _: u64 = Rules::lease_ms(a); } };
const _: () = { fn f(a: &Rules) { let _: u64 = Rules::attempt_ms(a); } };
const _: () = { fn f(a: &Rules) { let _: u32 = Rules::attempts(a); } };
const _: () = { fn f(a: &Rules, b: u32) { let _: u64 = Rules::delay_ms(a, b); } };

// proto::search
const _: () = { fn has<T: Clone + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<Found>; };
const _: () = { fn has<T: Clone + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<Search>; };
const _: () = { fn f(a: &Search) { let _: Result<(), CheckError> = Search::check(a); } };
const _: () = { fn f(a: Option<Stage>) { let _: u8 = Search::bit_of(a); } };
const _: () = { fn f(a: &Search, b: Option<Stage>) { let _: bool = Search::admits(a, b); } };

// proto::slips
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<Slip>; };

// proto::stages
const _: () = { fn has<T: Clone + Copy + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<PoolStatus>; };
const _: () = { fn f(a: &PoolStatus) { let _: u64 = PoolStatus::out(a); } };
const _: () = { fn has<T: Clone + Copy + Debug + Display + Eq + PartialEq + Send + Sync>() {} let _ = has::<Stage>; };
const _: [Stage; 3] = Stage::ALL;
const _: () = { fn has<T: Clone + Debug + Eq + PartialEq + Send + Sync>() {} let _ = has::<Work>; };
const _: () = { fn f(a: &Work) { let _: bool = Work::is_suspect(a); } };

// proto::versions
const _: () = { fn has<T: Clone + Copy + Debug + Default + Display + Eq + Hash + Ord + PartialEq + Send + Sync>() {} let _ = has::<Version>; };
const _: Version = Version::FIRST;
const _: Version = Version::GATE;
const _: Version = Version::DETAILS;
const _: Version = Version::ORDER;
const _: Version = Version::SLOW;
const _: Version = Version::POOLS;
const _: Version = Version::TRACKS;
const _: Version = Version::SLIPS;
const _: Version = Version::SEARCH;
const _: Version = Version::OWN;
const _: () = { fn f(a: u16) { let _: Version = Version::from_field(a); } };
const _: () = { fn f(a: Version) { let _: u16 = Version::to_field(a); } };

// seal
const _: () = { fn has<T: Clone + Debug + Default + Eq + PartialEq + Send + Sync>() {} let _ = has::<Inside>; };
const _: () = { fn has<T: Debug + Display + Eq + PartialEq + Send + Sync + std::error::Error>() {} let _ = has::<seal::KeyError>; };
const _: () = { fn has<T: Debug + Send + Sync>() {} let _ = has::<Keys>; };
const _: () = { fn f() { let _: Keys = Keys::generate(); } };
const _: () = { fn f(a: &str) { let _: Result<Keys, seal::KeyError> = Keys::parse(a); } };
const _: () = { fn f(a: &Keys) { let _: String = Keys::to_text(a); } };
const _: () = { fn f(a: &Keys) { let _: String = Keys::public(a); } };
const _: &[u8] = seal::MAGIC;
const _: &str = seal::OUTER_NAME;
const _: () = { fn has<T: Debug + Display + Send + Sync + std::error::Error>() {} let _ = has::<OpenError>; };
const _: () = { fn f(a: &str) { let _: Result<(), seal::KeyError> = seal::check_public(a); } };
const _: () = { fn f(a: &Keys, b: impl Read, c: impl Write) { let _: Result<Option<String>, OpenError> = seal::open(a, b, c); } };
const _: () = { fn f(a: &Keys, b: impl Read, c: impl Write) { let _: Result<Option<Inside>, OpenError> = seal::open_with(a, b, c); } };
const _: () = { fn f(a: &[String], b: &str, c: (impl Read, u64), d: impl Write) { let _: std::io::Result<()> = seal::seal(a, b, c, d); } };
const _: () = { fn f(a: &[String], b: &str, c: &[(String, String)], d: (impl Read, u64), e: impl Write) { let _: std::io::Result<()> = seal::seal_with(a, b, c, d, e); } };
