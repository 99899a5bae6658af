//! Every public function, type, field, variant and constant of `client`, `gateway` and `seal`, and the types of `proto` that
//! their calls take and return. Nothing here runs: it must compile.

#[allow(unused_imports)]
use client::{
    Credentials, KeyError, KeySource,
    ClientError, SendError,
    Routing,
    Client, Look, look_at, status_of,
    DirectoryInbox,
    Delivery, ImageSink, Inbox,
    find_link,
    Options, SealOptions,
    ProbeLoad, ProbePlan, ProbeReport, ProbeSample,
    PendingImage, Receipt, Sender,
    FileSource, ImageSource, MemorySource,
    StoredFile,
    Troubles,
};

mod client_credentials {
    use client::credentials::{Credentials, KeyError, KeySource};
    use std::io;
    use std::path::{Path, PathBuf};
    use std::sync::Arc;

    const _: usize = client::credentials::TOKEN_BYTES;
    const _: () = { fn has<T: Clone + Eq + Send>() {} let _ = has::<KeySource>; };
    const _: fn(KeySource) = |it| if let KeySource::File(_0) = it { let _: PathBuf = _0; };
    const _: fn(KeySource) = |it| if let KeySource::Text(_0) = it { let _: Arc<str> = _0; };
    const _: () = { fn has<T: Send>() {} let _ = has::<Credentials>; };
    const _: () = { fn has<T: std::fmt::Debug + std::error::Error + Send>() {} let _ = has::<KeyError>; };
    const _: fn(KeyError) = |it| if let KeyError::Unreadable(_0) = it { let _: io::Error = _0; };
    const _: fn(KeyError) = |it| if let KeyError::Malformed(_0) = it { let _: String = _0; };
    const _: fn(&KeySource) = |a| { let _: Result<Credentials, KeyError> = KeySource::load(a); };
    const _: fn(&KeySource, &str) = |a, b| { let _: Result<KeySource, KeyError> = KeySource::of_client(a, b); };
    const _: fn(&Path) = |a| { let _: Result<Credentials, KeyError> = Credentials::load(a); };
    const _: fn(&str) = |a| { let _: Result<Credentials, KeyError> = Credentials::parse(a); };
    const _: fn(&Credentials) = |a| { let _: &[u8] = Credentials::token(a); };
    const _: fn(&Credentials) = |a| { let _: Option<&str> = Credentials::name(a); };
    const _: fn(&Credentials) = |a| { let _: Option<&_> = Credentials::certificate(a); };
    const _: fn(&Credentials) = |a| { let _: &[_] = Credentials::authorities(a); };
    const _: fn(&Credentials) = |a| { let _: Result<Arc<_>, KeyError> = Credentials::client_config(a); };
    const _: fn(&Credentials) = |a| { let _: Result<Arc<_>, KeyError> = Credentials::server_config(a); };
}

mod client_error {
    use client::credentials::{KeyError, KeySource};
    use client::error::{ClientError, SendError};
    use client::session::SessionFailure;
    use client::troubles::Troubles;
    use proto::error::Refusal;
    use proto::ids::{ClusterId, InboxSeq};
    use proto::name::NameError;
    use seal::OpenError;
    use std::io;
    use std::path::PathBuf;

    const _: () = { fn has<T: std::fmt::Debug + std::error::Error + Send>() {} let _ = has::<ClientError>; };
    const _: fn(ClientError) = |it| if let ClientError::NoNodes = it {};
    const _: fn(ClientError) = |it| if let ClientError::AddressInvalid { address, .. } = it { let _: String = address; };
    const _: fn(ClientError) = |it| if let ClientError::NameInvalid { name, reason, .. } = it { let _: String = name; let _: NameError = reason; };
    const _: fn(ClientError) = |it| if let ClientError::Session(_0) = it { let _: SessionFailure = _0; };
    const _: fn(ClientError) = |it| if let ClientError::TimedOut { what, seconds, troubles, .. } = it { let _: &'static str = what; let _: u64 = seconds; let _: Troubles = troubles; };
    const _: fn(ClientError) = |it| if let ClientError::Refused { refusal, text, .. } = it { let _: Refusal = refusal; let _: String = text; };
    const _: fn(ClientError) = |it| if let ClientError::Connection { address, text, .. } = it { let _: String = address; let _: String = text; };
    const _: fn(ClientError) = |it| if let ClientError::File { path, error, .. } = it { let _: PathBuf = path; let _: io::Error = error; };
    const _: fn(ClientError) = |it| if let ClientError::Unopened { seq, sender, own, error, .. } = it { let _: InboxSeq = seq; let _: String = sender; let _: Option<PathBuf> = own; let _: Option<OpenError> = error; };
    const _: fn(ClientError) = |it| if let ClientError::SealKeyUnusable { path, error, .. } = it { let _: PathBuf = path; let _: seal::KeyError = error; };
    const _: fn(ClientError) = |it| if let ClientError::KeyUnusable { key, error, .. } = it { let _: KeySource = key; let _: KeyError = error; };
    const _: fn(ClientError) = |it| if let ClientError::DirectoryOfOtherReceiver { path, found, .. } = it { let _: PathBuf = path; let _: String = found; };
    const _: fn(ClientError) = |it| if let ClientError::DirectoryOfOtherCluster { path, found, .. } = it { let _: PathBuf = path; let _: ClusterId = found; };
    const _: fn(ClientError) = |it| if let ClientError::Closed = it {};
    const _: fn(ClientError) = |it| if let ClientError::Resources(_0) = it { let _: io::Error = _0; };
    const _: fn(ClientError) = |it| if let ClientError::ThreadEnded = it {};
    const _: () = { fn has<T: std::fmt::Debug + std::error::Error + Send>() {} let _ = has::<SendError>; };
    const _: fn(SendError) = |it| if let SendError::Refused { refusal, text, .. } = it { let _: Refusal = refusal; let _: String = text; };
    const _: fn(SendError) = |it| if let SendError::Unconfirmed { begun, seconds, troubles, .. } = it { let _: bool = begun; let _: u64 = seconds; let _: Troubles = troubles; };
    const _: fn(SendError) = |it| if let SendError::Source { name, error, .. } = it { let _: String = name; let _: io::Error = error; };
    const _: fn(SendError) = |it| if let SendError::SourceChanged { name, .. } = it { let _: String = name; };
    const _: fn(SendError) = |it| if let SendError::KeyChanged { name, known, found, file, .. } = it { let _: String = name; let _: String = known; let _: String = found; let _: PathBuf = file; };
    const _: fn(SendError) = |it| if let SendError::KeyNotPinned { name, found, .. } = it { let _: String = name; let _: String = found; };
    const _: fn(SendError) = |it| if let SendError::MixedSeals { open, sealed, .. } = it { let _: String = open; let _: String = sealed; };
    const _: fn(SendError) = |it| if let SendError::Client(_0) = it { let _: ClientError = _0; };
}

mod client_file_name {
    use std::path::Path;

    const _: usize = client::file_name::SAFE_NAME_BYTES_MAX;
    const _: fn(&Path) = |a| { let _: String = client::file_name::file_hint(a); };
    const _: fn(&str) = |a| { let _: String = client::file_name::safe_name(a); };
}

mod client_inbox {
    use client::inbox::{InboxEvent, InboxInput, InboxSession};
    use client::session::{Action, SessionOptions};
    use client::troubles::Troubles;
    use proto::client::ClientReply;
    use proto::ids::{InboxId, InboxSeq};
    use proto::name::NameError;

    const _: () = { fn has<T: std::fmt::Debug + Send>() {} let _ = has::<InboxSession>; };
    const _: fn(SessionOptions, &str, Option<InboxId>) = |a, b, c| { let _: Result<InboxSession, NameError> = InboxSession::new(a, b, c); };
    const _: fn(&mut InboxSession, u64, InboxInput, &mut Vec<Action<InboxEvent>>) = |a, b, c, d| { let _: () = InboxSession::step(a, b, c, d); };
    const _: fn(&InboxSession) = |a| { let _: Option<u64> = InboxSession::wake_at(a); };
    const _: fn(&InboxSession) = |a| { let _: InboxSeq = InboxSession::stored_upto(a); };
    const _: fn(&InboxSession) = |a| { let _: u64 = InboxSession::unconfirmed(a); };
    const _: fn(&InboxSession) = |a| { let _: InboxSeq = InboxSession::acked_upto(a); };
    const _: fn(&InboxSession) = |a| { let _: bool = InboxSession::is_open(a); };
    const _: fn(&InboxSession, &ClientReply) = |a, b| { let _: bool = InboxSession::gives_nothing(a, b); };
    const _: fn(&InboxSession) = |a| { let _: bool = InboxSession::is_caught_up(a); };
    const _: fn(&InboxSession) = |a| { let _: Troubles = InboxSession::troubles(a); };
}

mod client_limits {
    use std::time::Duration;

    const _: u64 = client::limits::INBOX_CREDIT_BYTES;
    const _: u64 = client::limits::INBOX_CREDIT_STEP_BYTES;
    const _: usize = client::limits::INBOX_UNSTORED_MAX;
    const _: u64 = client::limits::INBOX_RECORD_PLACES;
    const _: u32 = client::limits::FILE_NAMES_TRIED_MAX;
    const _: u64 = client::limits::ACK_GAP_US;
    const _: u64 = client::limits::BACKOFF_FIRST_US;
    const _: u64 = client::limits::BACKOFF_MAX_US;
    const _: u64 = client::limits::PING_AFTER_US;
    const _: u64 = client::limits::SILENCE_FIRST_US;
    const _: u64 = client::limits::SILENCE_MAX_US;
    const _: u64 = client::limits::SILENCE_FORGOTTEN_US;
    const _: u64 = client::limits::CONNECT_US_MAX;
    const _: u64 = client::limits::CONNECT_FIRST_US_MAX;
    const _: u64 = client::limits::ASK_AFTER_US;
    const _: u64 = client::limits::SENDER_TICK_US;
    const _: u64 = client::limits::REQUEST_AGAIN_US;
    const _: u32 = client::limits::REFUSALS_PER_NODE_MAX;
    const _: u64 = client::limits::HOME_LOOK_US_MAX;
    const _: u64 = client::limits::GUIDE_UNCONFIRMED_US_MAX;
    const _: u32 = client::limits::HOME_FAILURES_MAX;
    const _: u64 = client::limits::HOME_AGAIN_US;
    const _: u64 = client::limits::END_AGAIN_US;
    const _: u64 = client::limits::UNKNOWN_RECEIVER_GRACE_US;
    const _: usize = client::limits::IMAGES_SUBMITTED_MAX;
    const _: usize = client::limits::REQUESTS_MAX;
    const _: usize = client::limits::SHELL_IMAGES_MAX;
    const _: u64 = client::limits::RELAY_UNACCEPTED_BYTES_MAX;
    const _: u64 = client::limits::RELAY_WAIT_US_MAX;
    const _: u64 = client::limits::RELAY_STUCK_US;
    const _: usize = client::limits::COMMANDS_MAX;
    const _: usize = client::limits::SENDER_TURN_INPUTS_MAX;
    const _: usize = client::limits::STASH_FRAMES_MAX;
    const _: u64 = client::limits::WRITE_STALL_US_MAX;
    const _: usize = client::limits::BODY_COPIED_BYTES_MAX;
    const _: usize = client::limits::WRITE_BUFFER_BYTES;
    const _: usize = client::limits::SUM_PIECE_BYTES;
    const _: usize = client::limits::ENCRYPTED_BYTES_MAX;
    const _: usize = client::limits::READ_BUFFER_BYTES;
    const _: usize = client::limits::SEALED_MEMORY_BYTES_MAX;
    const _: usize = client::limits::SEALS_KNOWN_MAX;
    const _: Duration = client::limits::REPEAT_KEPT;
    const _: usize = client::limits::TROUBLES_MAX;
    const _: u64 = client::limits::DEADLINE_DEFAULT_US;
    const _: u64 = client::limits::PROBE_ANSWER_US_MAX;
    const _: u64 = client::limits::PROBE_REFUSED_WAIT_US;
    const _: usize = client::limits::PROBES_IN_FLIGHT_MAX;
}

mod client_relay {
    use client::relay::{RelayEvent, RelayInput, RelaySession};
    use client::session::{Action, LinkId, LinkInput};
    use proto::client::{ChunkHead, ClientReply, ClientRequest, RelayStatus};
    use proto::links::Relay;

    const _: () = { fn has<T: Clone + std::fmt::Debug + Send>() {} let _ = has::<RelayInput>; };
    const _: fn(RelayInput) = |it| if let RelayInput::Tick = it {};
    const _: fn(RelayInput) = |it| if let RelayInput::Home(_0) = it { let _: ClientReply = _0; };
    const _: fn(RelayInput) = |it| if let RelayInput::HomeClosed = it {};
    const _: fn(RelayInput) = |it| if let RelayInput::Link(_0) = it { let _: LinkInput = _0; };
    const _: () = { fn has<T: Clone + std::fmt::Debug + Send>() {} let _ = has::<RelayEvent>; };
    const _: fn(RelayEvent) = |it| if let RelayEvent::Open = it {};
    const _: fn(RelayEvent) = |it| if let RelayEvent::Close = it {};
    const _: fn(RelayEvent) = |it| if let RelayEvent::Ask(_0) = it { let _: ClientRequest = _0; };
    const _: fn(RelayEvent) = |it| if let RelayEvent::Forward(_0, _1) = it { let _: LinkId = _0; let _: ChunkHead = _1; };
    const _: fn(RelayEvent) = |it| if let RelayEvent::Stuck = it {};
    const _: fn(RelayEvent) = |it| if let RelayEvent::FullThere(_0) = it { let _: Vec<String> = _0; };
    const _: () = { fn has<T: std::fmt::Debug + Send>() {} let _ = has::<RelaySession>; };
    const _: fn(Relay, u64) = |a, b| { let _: RelaySession = RelaySession::new(a, b); };
    const _: fn(&mut RelaySession, u64, RelayInput, &mut Vec<Action<RelayEvent>>) = |a, b, c, d| { let _: () = RelaySession::step(a, b, c, d); };
    const _: fn(&RelaySession) = |a| { let _: u64 = RelaySession::wake_at(a); };
    const _: fn(&RelaySession) = |a| { let _: bool = RelaySession::is_busy(a); };
    const _: fn(&RelaySession) = |a| { let _: RelayStatus = RelaySession::status(a); };
}

mod client_request {
    use client::request::{Answer, Question, RequestEvent, RequestInput, RequestSession};
    use client::session::{Action, Key, LinkInput, SessionFailure, SessionOptions};
    use client::troubles::Troubles;
    use proto::client::NodeStatus;
    use proto::error::Refusal;
    use proto::grants::{GrantPage, KeyId};
    use proto::ids::{ClusterId, InboxId, InboxSeq, LogIndex};
    use proto::inboxes::{InboxDrop, InboxDropped, InboxPage, WaitingPage};
    use proto::links::{Link, LinkChange};
    use proto::members::ClusterChange;

    const _: () = { fn has<T: Clone + std::fmt::Debug + Eq + Send>() {} let _ = has::<Question>; };
    const _: fn(Question) = |it| if let Question::Register(_0, _1) = it { let _: String = _0; let _: String = _1; };
    const _: fn(Question) = |it| if let Question::Seals(_0) = it { let _: Vec<String> = _0; };
    const _: fn(Question) = |it| if let Question::Status = it {};
    const _: fn(Question) = |it| if let Question::Probe(_0) = it { let _: Vec<u8> = _0; };
    const _: fn(Question) = |it| if let Question::Inboxes(_0, _1) = it { let _: String = _0; let _: String = _1; };
    const _: fn(Question) = |it| if let Question::Drop(_0) = it { let _: InboxDrop = _0; };
    const _: fn(Question) = |it| if let Question::Received(_0, _1) = it { let _: Vec<LogIndex> = _0; let _: u32 = _1; };
    const _: fn(Question) = |it| if let Question::Links(_0) = it { let _: bool = _0; };
    const _: fn(Question) = |it| if let Question::Waiting(_0, _1, _2) = it { let _: String = _0; let _: InboxSeq = _1; let _: bool = _2; };
    const _: fn(Question) = |it| if let Question::Peek(_0, _1, _2) = it { let _: String = _0; let _: InboxSeq = _1; let _: u64 = _2; };
    const _: fn(Question) = |it| if let Question::Grants(_0) = it { let _: Option<KeyId> = _0; };
    const _: fn(Question) = |it| if let Question::ChangeLink(_0) = it { let _: LinkChange = _0; };
    const _: fn(Question) = |it| if let Question::ChangeCluster(_0) = it { let _: ClusterChange = _0; };
    const _: () = { fn has<T: Clone + std::fmt::Debug + Send>() {} let _ = has::<Answer>; };
    const _: fn(Answer) = |it| if let Answer::Registered(_0) = it { let _: InboxId = _0; };
    const _: fn(Answer) = |it| if let Answer::Status(_0) = it { let _: Box<NodeStatus> = _0; };
    const _: fn(Answer) = |it| if let Answer::Seals(_0) = it { let _: Vec<String> = _0; };
    const _: fn(Answer) = |it| if let Answer::Links(_0) = it { let _: Vec<Link> = _0; };
    const _: fn(Answer) = |it| if let Answer::Grants(_0) = it { let _: GrantPage = _0; };
    const _: fn(Answer) = |it| if let Answer::Probed(_0) = it { let _: LogIndex = _0; };
    const _: fn(Answer) = |it| if let Answer::Inboxes(_0) = it { let _: InboxPage = _0; };
    const _: fn(Answer) = |it| if let Answer::Dropped(_0) = it { let _: InboxDropped = _0; };
    const _: fn(Answer) = |it| if let Answer::Waiting(_0) = it { let _: WaitingPage = _0; };
    const _: fn(Answer) = |it| if let Answer::Peeked = it {};
    const _: fn(Answer) = |it| if let Answer::Received(_0) = it { let _: u32 = _0; };
    const _: () = { fn has<T: Clone + std::fmt::Debug + Send>() {} let _ = has::<RequestInput>; };
    const _: fn(RequestInput) = |it| if let RequestInput::Start = it {};
    const _: fn(RequestInput) = |it| if let RequestInput::Link(_0) = it { let _: LinkInput = _0; };
    const _: fn(RequestInput) = |it| if let RequestInput::Ask { key, question, .. } = it { let _: Key = key; let _: Question = question; };
    const _: fn(RequestInput) = |it| if let RequestInput::Tick = it {};
    const _: () = { fn has<T: Clone + std::fmt::Debug + Send>() {} let _ = has::<RequestEvent>; };
    const _: fn(RequestEvent) = |it| if let RequestEvent::Answered { key, answer, .. } = it { let _: Key = key; let _: Answer = answer; };
    const _: fn(RequestEvent) = |it| if let RequestEvent::Refused { key, refusal, text, .. } = it { let _: Key = key; let _: Refusal = refusal; let _: String = text; };
    const _: fn(RequestEvent) = |it| if let RequestEvent::GaveUp { key, troubles, .. } = it { let _: Key = key; let _: Troubles = troubles; };
    const _: fn(RequestEvent) = |it| if let RequestEvent::Failed(_0) = it { let _: SessionFailure = _0; };
    const _: () = { fn has<T: std::fmt::Debug + Send>() {} let _ = has::<RequestSession>; };
    const _: fn(SessionOptions) = |a| { let _: RequestSession = RequestSession::new(a); };
    const _: fn(&mut RequestSession, u64, RequestInput, &mut Vec<Action<RequestEvent>>) = |a, b, c, d| { let _: () = RequestSession::step(a, b, c, d); };
    const _: fn(&RequestSession) = |a| { let _: Option<u64> = RequestSession::wake_at(a); };
    const _: fn(&RequestSession) = |a| { let _: ClusterId = RequestSession::cluster(a); };
    const _: fn(&RequestSession) = |a| { let _: Troubles = RequestSession::troubles(a); };
}

mod client_sender {
    use client::sender::{ImageJob, SenderEvent, SenderInput};
    use client::session::{Key, LinkId, LinkInput, SessionFailure};
    use client::troubles::Troubles;
    use proto::error::Refusal;
    use proto::ids::{Fingerprint, Holder, ImageId, LogIndex, SessionId};

    const _: () = { fn has<T: Clone + std::fmt::Debug + Eq + Send>() {} let _ = has::<ImageJob>; };
    const _: fn(ImageJob) = |it| { let _: Key = it.key; let _: Vec<String> = it.receivers; let _: Fingerprint = it.fingerprint; let _: String = it.name; let _: u64 = it.seals; };
    const _: () = { fn has<T: Clone + std::fmt::Debug + Send>() {} let _ = has::<SenderInput>; };
    const _: fn(SenderInput) = |it| if let SenderInput::Start = it {};
    const _: fn(SenderInput) = |it| if let SenderInput::Link(_0) = it { let _: LinkInput = _0; };
    const _: fn(SenderInput) = |it| if let SenderInput::Submit(_0) = it { let _: ImageJob = _0; };
    const _: fn(SenderInput) = |it| if let SenderInput::Withdraw { key, unsent, .. } = it { let _: Key = key; let _: u64 = unsent; };
    const _: fn(SenderInput) = |it| if let SenderInput::Tick = it {};
    const _: () = { fn has<T: Clone + std::fmt::Debug + Send>() {} let _ = has::<SenderEvent>; };
    const _: fn(SenderEvent) = |it| if let SenderEvent::SendChunk { link, key, image, offset, length, .. } = it { let _: LinkId = link; let _: Key = key; let _: ImageId = image; let _: u64 = offset; let _: u32 = length; };
    const _: fn(SenderEvent) = |it| if let SenderEvent::SessionOpened { session, .. } = it { let _: SessionId = session; };
    const _: fn(SenderEvent) = |it| if let SenderEvent::Begun { key, image, .. } = it { let _: Key = key; let _: ImageId = image; };
    const _: fn(SenderEvent) = |it| if let SenderEvent::Progress { key, durable_end, .. } = it { let _: Key = key; let _: u64 = durable_end; };
    const _: fn(SenderEvent) = |it| if let SenderEvent::Accepted { key, image, records, holders, .. } = it { let _: Key = key; let _: ImageId = image; let _: Vec<LogIndex> = records; let _: Vec<Holder> = holders; };
    const _: fn(SenderEvent) = |it| if let SenderEvent::Refused { key, refusal, text, .. } = it { let _: Key = key; let _: Refusal = refusal; let _: String = text; };
    const _: fn(SenderEvent) = |it| if let SenderEvent::GaveUp { key, begun, troubles, .. } = it { let _: Key = key; let _: bool = begun; let _: Troubles = troubles; };
    const _: fn(SenderEvent) = |it| if let SenderEvent::Failed(_0) = it { let _: SessionFailure = _0; };
}

mod client_session {
    use client::session::{Action, BodyFacts, ConnectFailure, Key, LinkId, LinkInput, Routing, SessionFailure, SessionOptions, Trouble, Welcome};
    use proto::client::{ClientReply, ClientRequest, Target};
    use proto::error::Refusal;
    use proto::guide::Guide;
    use proto::ids::{ClusterId, CoreId, NodeId};

    const _: () = { fn has<T: Clone + Copy + std::fmt::Debug + Eq + Ord + std::hash::Hash + Send>() {} let _ = has::<LinkId>; };
    const _: fn(LinkId) = |it| { let _: u64 = it.0; };
    const _: () = { fn has<T: Clone + Copy + std::fmt::Debug + Eq + Ord + std::hash::Hash + Send>() {} let _ = has::<Key>; };
    const _: fn(Key) = |it| { let _: u64 = it.0; };
    const _: () = { fn has<T: Clone + Copy + std::fmt::Debug + Eq + Default + Send>() {} let _ = has::<Routing>; };
    const _: fn(Routing) = |it| if let Routing::Home = it {};
    const _: fn(Routing) = |it| if let Routing::Any = it {};
    const _: fn(Routing) = |it| if let Routing::Fixed = it {};
    const _: fn(Routing) = |it| if let Routing::Rotate = it {};
    const _: () = { fn has<T: Clone + std::fmt::Debug + Eq + Send>() {} let _ = has::<SessionOptions>; };
    const _: fn(SessionOptions) = |it| { let _: Vec<String> = it.nodes; let _: ClusterId = it.cluster; let _: Routing = it.routing; let _: u64 = it.seed; let _: u128 = it.session_key; let _: bool = it.is_repeated; let _: Option<u64> = it.deadline_us; };
    const _: () = { fn has<T: Clone + std::fmt::Debug + Send>() {} let _ = has::<Welcome>; };
    const _: fn(Welcome) = |it| { let _: u16 = it.version; let _: ClusterId = it.cluster; let _: NodeId = it.node; let _: CoreId = it.core; let _: Guide = it.guide; let _: u64 = it.image_bytes_max; let _: u64 = it.credit; };
    const _: () = { fn has<T: Clone + std::fmt::Debug + Send>() {} let _ = has::<ConnectFailure>; };
    const _: fn(ConnectFailure) = |it| if let ConnectFailure::Unreachable { text, .. } = it { let _: String = text; };
    const _: fn(ConnectFailure) = |it| if let ConnectFailure::Refused { refusal, text, .. } = it { let _: Refusal = refusal; let _: String = text; };
    const _: () = { fn has<T: Clone + Copy + std::fmt::Debug + Eq + Send>() {} let _ = has::<BodyFacts>; };
    const _: fn(BodyFacts) = |it| { let _: u64 = it.length; let _: u64 = it.crc64; };
    const _: () = { fn has<T: Clone + std::fmt::Debug + Send>() {} let _ = has::<LinkInput>; };
    const _: fn(LinkInput) = |it| if let LinkInput::Connected { link, welcome, .. } = it { let _: LinkId = link; let _: Box<Welcome> = welcome; };
    const _: fn(LinkInput) = |it| if let LinkInput::ConnectFailed { link, failure, .. } = it { let _: LinkId = link; let _: ConnectFailure = failure; };
    const _: fn(LinkInput) = |it| if let LinkInput::Disconnected { link, text, .. } = it { let _: LinkId = link; let _: String = text; };
    const _: fn(LinkInput) = |it| if let LinkInput::Reply { link, reply, body, .. } = it { let _: LinkId = link; let _: ClientReply = reply; let _: Option<BodyFacts> = body; };
    const _: () = { fn has<T: Clone + std::fmt::Debug + Send>() {} let _ = has::<Action<()>>; };
    const _: fn(Action<()>) = |it| if let Action::Connect { link, address, target, cluster, .. } = it { let _: LinkId = link; let _: String = address; let _: Target = target; let _: ClusterId = cluster; };
    const _: fn(Action<()>) = |it| if let Action::Close { link, .. } = it { let _: LinkId = link; };
    const _: fn(Action<()>) = |it| if let Action::Send { link, request, .. } = it { let _: LinkId = link; let _: ClientRequest = request; };
    const _: fn(Action<()>) = |it| if let Action::Event(_0) = it { let _: () = _0; };
    const _: () = { fn has<T: Clone + std::fmt::Debug + Eq + Send>() {} let _ = has::<Trouble>; };
    const _: fn(Trouble) = |it| { let _: String = it.address; let _: Option<Refusal> = it.refusal; let _: String = it.text; };
    const _: () = { fn has<T: Clone + std::fmt::Debug + Eq + Send>() {} let _ = has::<SessionFailure>; };
    const _: fn(SessionFailure) = |it| if let SessionFailure::WrongCluster { address, text, .. } = it { let _: String = address; let _: String = text; };
    const _: fn(SessionFailure) = |it| if let SessionFailure::VersionUnsupported { address, text, .. } = it { let _: String = address; let _: String = text; };
    const _: fn(SessionFailure) = |it| if let SessionFailure::SessionUnknown { text, .. } = it { let _: String = text; };
    const _: fn(SessionFailure) = |it| if let SessionFailure::Superseded { text, .. } = it { let _: String = text; };
    const _: fn(SessionFailure) = |it| if let SessionFailure::UnknownReceiver { name, .. } = it { let _: String = name; };
    const _: fn(SessionFailure) = |it| if let SessionFailure::InboxChanged { expected, found, .. } = it { let _: proto::ids::InboxId = expected; let _: proto::ids::InboxId = found; };
    const _: fn(SessionFailure) = |it| if let SessionFailure::Refused { address, refusal, text, .. } = it { let _: String = address; let _: Refusal = refusal; let _: String = text; };
    const _: fn(ClientReply) = |a| { let _: Result<Welcome, Box<ClientReply>> = Welcome::from_reply(a); };
}

mod client_troubles {
    use client::session::Trouble;
    use client::troubles::Troubles;
    use proto::error::Refusal;

    const _: () = { fn has<T: Clone + std::fmt::Debug + Default + Eq + Send>() {} let _ = has::<Troubles>; };
    const _: fn(&Troubles) = |a| { let _: &[Trouble] = Troubles::list(a); };
    const _: fn(&Troubles) = |a| { let _: Option<&Trouble> = Troubles::last(a); };
    const _: fn(&Troubles) = |a| { let _: Option<Refusal> = Troubles::cause(a); };
}

mod client_shell_client {
    use client::credentials::KeySource;
    use client::error::ClientError;
    use client::shell::client::{Client, Look};
    use client::shell::options::Options;
    use proto::client::NodeStatus;
    use proto::grants::Grant;
    use proto::ids::{ClusterId, InboxId, InboxSeq, LogIndex};
    use proto::inboxes::{InboxDropped, InboxPage, InboxStatus, WaitingPage};
    use proto::members::ClusterChange;
    use std::time::Duration;

    const _: () = { fn has<T: std::fmt::Debug + Send>() {} let _ = has::<Look>; };
    const _: fn(Look) = |it| { let _: NodeStatus = it.status; let _: Option<Vec<u8>> = it.certificate; };
    const _: () = { fn has<T: std::fmt::Debug + Send>() {} let _ = has::<Client>; };
    const _: fn(&str, Option<&KeySource>, ClusterId, Duration) = |a, b, c, d| { let _: Result<NodeStatus, ClientError> = client::shell::client::status_of(a, b, c, d); };
    const _: fn(&str, Option<&KeySource>, ClusterId, Duration) = |a, b, c, d| { let _: Result<Look, ClientError> = client::shell::client::look_at(a, b, c, d); };
    const _: fn(Options) = |a| { let _: Result<Client, ClientError> = Client::new(a); };
    const _: fn(&Client) = |a| { let _: ClusterId = Client::cluster(a); };
    const _: fn(&mut Client, &str) = |a, b| { let _: Result<InboxId, ClientError> = Client::register(a, b); };
    const _: fn(&mut Client, &str, &str) = |a, b, c| { let _: Result<InboxId, ClientError> = Client::register_sealed(a, b, c); };
    const _: fn(&mut Client, &[String]) = |a, b| { let _: Result<Vec<String>, ClientError> = Client::seals(a, b); };
    const _: fn(&mut Client) = |a| { let _: Result<NodeStatus, ClientError> = Client::status(a); };
    const _: fn(&mut Client, ClusterChange) = |a, b| { let _: Result<(), ClientError> = Client::change_cluster(a, b); };
    const _: fn(&mut Client) = |a| { let _: Result<Vec<Grant>, ClientError> = Client::grants(a); };
    const _: fn(&mut Client, &[u8]) = |a, b| { let _: Result<LogIndex, ClientError> = Client::probe(a, b); };
    const _: fn(&mut Client, &str, &str) = |a, b, c| { let _: Result<InboxPage, ClientError> = Client::inboxes(a, b, c); };
    const _: fn(&mut Client, &str, InboxSeq, bool) = |a, b, c, d| { let _: Result<WaitingPage, ClientError> = Client::waiting(a, b, c, d); };
    const _: fn(&mut Client, &str, InboxSeq, u64) = |a, b, c, d| { let _: Result<Vec<u8>, ClientError> = Client::peek(a, b, c, d); };
    const _: fn(&mut Client, &str) = |a, b| { let _: Result<InboxStatus, ClientError> = Client::inbox(a, b); };
    const _: fn(&mut Client, &InboxStatus, InboxSeq, fn(&InboxDropped)) = |a, b, c, d| { let _: Result<InboxDropped, ClientError> = Client::drop_images(a, b, c, d); };
    const _: fn(&mut Client, &InboxStatus, bool, fn(&InboxDropped)) = |a, b, c, d| { let _: Result<InboxDropped, ClientError> = Client::unregister(a, b, c, d); };
    const _: fn(&mut Client, &[LogIndex], Duration) = |a, b, c| { let _: Result<u32, ClientError> = Client::wait_received(a, b, c); };
}

mod client_shell_connection {
    use client::credentials::KeySource;
    use client::session::{ConnectFailure, Welcome};
    use client::shell::connection::Connection;
    use proto::client::{ClientReply, ClientRequest, Target};
    use proto::ids::ClusterId;
    use std::io;
    use std::time::Duration;

    const _: () = { fn has<T: Send>() {} let _ = has::<Connection>; };
    const _: fn(&str, Option<&KeySource>, Target, ClusterId, Duration) = |a, b, c, d, e| { let _: Result<(Connection, Welcome), ConnectFailure> = Connection::open(a, b, c, d, e); };
    const _: fn(&mut Connection, &ClientRequest, &[u8]) = |a, b, c| { let _: io::Result<()> = Connection::send(a, b, c); };
    const _: fn(&mut Connection) = |a| { let _: io::Result<()> = Connection::flush(a); };
    const _: fn(&mut Connection, &mut Vec<u8>, Option<Duration>) = |a, b, c| { let _: io::Result<Option<ClientReply>> = Connection::receive(a, b, c); };
    const _: fn(&Connection) = |a| { let _: bool = Connection::has_buffered(a); };
    const _: fn(&Connection) = |a| { let _: Option<Vec<u8>> = Connection::certificate(a); };
}

mod client_shell_directory_inbox {
    use client::error::ClientError;
    use client::shell::directory_inbox::DirectoryInbox;
    use client::shell::options::Options;
    use client::shell::store::StoredFile;
    use client::troubles::Troubles;
    use proto::client::ImageHead;
    use std::path::Path;
    use std::time::Duration;

    const _: () = { fn has<T: std::fmt::Debug + Send>() {} let _ = has::<DirectoryInbox>; };
    const _: fn(Options, &str, &Path) = |a, b, c| { let _: Result<DirectoryInbox, ClientError> = DirectoryInbox::open(a, b, c); };
    const _: fn(&mut DirectoryInbox, Duration) = |a, b| { let _: Result<Option<StoredFile>, ClientError> = DirectoryInbox::receive(a, b); };
    const _: fn(&mut DirectoryInbox, Duration) = |a, b| { let _: Result<bool, ClientError> = DirectoryInbox::flush(a, b); };
    const _: fn(&mut DirectoryInbox, Duration) = |a, b| { let _: Result<bool, ClientError> = DirectoryInbox::is_caught_up(a, b); };
    const _: fn(&DirectoryInbox) = |a| { let _: Option<(&ImageHead, u64)> = DirectoryInbox::under_way(a); };
    const _: fn(&DirectoryInbox) = |a| { let _: u64 = DirectoryInbox::received_bytes(a); };
    const _: fn(&DirectoryInbox) = |a| { let _: bool = DirectoryInbox::is_connected(a); };
    const _: fn(&DirectoryInbox) = |a| { let _: Troubles = DirectoryInbox::troubles(a); };
}

mod client_shell_inbox {
    use client::error::ClientError;
    use client::shell::inbox::{Delivery, ImageSink, Inbox};
    use client::shell::options::Options;
    use client::troubles::Troubles;
    use proto::client::ImageHead;
    use proto::ids::{ClusterId, InboxId, InboxSeq};
    use seal::{Keys, OpenError};
    use std::time::Duration;

    const _: () = { fn has<T: Clone + std::fmt::Debug + Eq + Send>() {} let _ = has::<Delivery>; };
    const _: fn(Delivery) = |it| { let _: ImageHead = it.head; let _: Vec<u8> = it.bytes; };
    const _: () = { fn has<T: std::fmt::Debug + Send>() {} let _ = has::<Inbox>; };
    const _: fn(Delivery, &Keys) = |a, b| { let _: Result<Delivery, OpenError> = Delivery::open(a, b); };
    const _: fn(Options, &str) = |a, b| { let _: Result<Inbox, ClientError> = Inbox::open(a, b); };
    const _: fn(&Inbox) = |a| { let _: InboxId = Inbox::inbox(a); };
    const _: fn(&Inbox) = |a| { let _: ClusterId = Inbox::cluster(a); };
    const _: fn(&Inbox) = |a| { let _: InboxSeq = Inbox::acked_upto(a); };
    const _: fn(&Inbox) = |a| { let _: Option<(&ImageHead, u64)> = Inbox::under_way(a); };
    const _: fn(&mut Inbox, Duration) = |a, b| { let _: Result<Option<Delivery>, ClientError> = Inbox::receive(a, b); };
    const _: fn(&mut Inbox, &mut dyn ImageSink, Duration) = |a, b, c| { let _: Result<Option<ImageHead>, ClientError> = Inbox::receive_into(a, b, c); };
    const _: fn(&mut Inbox, InboxSeq) = |a, b| { let _: Result<(), ClientError> = Inbox::acknowledge(a, b); };
    const _: fn(&mut Inbox, Duration) = |a, b| { let _: Result<bool, ClientError> = Inbox::flush(a, b); };
    const _: fn(&mut Inbox, Duration) = |a, b| { let _: Result<bool, ClientError> = Inbox::is_caught_up(a, b); };
    const _: fn(&Inbox) = |a| { let _: u64 = Inbox::received_bytes(a); };
    const _: fn(&Inbox) = |a| { let _: bool = Inbox::is_connected(a); };
    const _: fn(&Inbox) = |a| { let _: Troubles = Inbox::troubles(a); };
}

mod client_shell_links {
    use client::error::ClientError;
    use client::shell::client::Client;
    use proto::links::{Link, LinkAction};
    use std::time::Duration;

    const _: fn(&str, &str, &str, Duration) = |a, b, c, d| { let _: Result<Link, ClientError> = client::shell::links::find_link(a, b, c, d); };
    const _: fn(&mut Client) = |a| { let _: Result<Vec<Link>, ClientError> = Client::links(a); };
    const _: fn(&mut Client, &str) = |a, b| { let _: Result<Option<Link>, ClientError> = Client::link(a, b); };
    const _: fn(&mut Client, LinkAction, Link) = |a, b, c| { let _: Result<(), ClientError> = Client::change_link(a, b, c); };
}

mod client_shell_options {
    use client::credentials::KeySource;
    use client::error::ClientError;
    use client::session::Routing;
    use client::shell::options::{Options, SealOptions};
    use proto::ids::ClusterId;
    use std::path::PathBuf;
    use std::time::Duration;

    const _: () = { fn has<T: Clone + std::fmt::Debug + Eq + Send>() {} let _ = has::<Options>; };
    const _: fn(Options) = |it| { let _: Vec<String> = it.nodes; let _: ClusterId = it.cluster; let _: Routing = it.routing; let _: Option<Duration> = it.deadline; let _: Option<String> = it.idempotency_key; let _: Option<KeySource> = it.key; let _: SealOptions = it.seals; };
    const _: () = { fn has<T: Clone + std::fmt::Debug + Default + Eq + Send>() {} let _ = has::<SealOptions>; };
    const _: fn(SealOptions) = |it| { let _: Option<PathBuf> = it.known; let _: Vec<String> = it.pinned; let _: Option<PathBuf> = it.kept; let _: Option<PathBuf> = it.own; let _: bool = it.keeps_unopened; };
    const _: fn(Vec<String>) = |a| { let _: Options = Options::new(a); };
    const _: fn(&Options) = |a| { let _: Result<(), ClientError> = Options::check(a); };
}

mod client_shell_probe {
    use client::error::ClientError;
    use client::session::Welcome;
    use client::shell::options::Options;
    use client::shell::probe::{ProbeLoad, ProbePlan, ProbeReport, ProbeSample};
    use proto::client::Target;
    use proto::ids::LogIndex;
    use std::time::Duration;

    const _: () = { fn has<T: Clone + std::fmt::Debug + Eq + Send>() {} let _ = has::<ProbePlan>; };
    const _: fn(ProbePlan) = |it| { let _: usize = it.in_flight; let _: usize = it.payload_bytes; let _: Duration = it.duration; let _: Option<u64> = it.count_max; };
    const _: () = { fn has<T: Clone + Copy + std::fmt::Debug + Eq + Send>() {} let _ = has::<ProbeSample>; };
    const _: fn(ProbeSample) = |it| { let _: Duration = it.latency; let _: Duration = it.at; let _: LogIndex = it.index; };
    const _: () = { fn has<T: Clone + Copy + std::fmt::Debug + Eq + Default + Send>() {} let _ = has::<ProbeReport>; };
    const _: fn(ProbeReport) = |it| { let _: u64 = it.committed; let _: u64 = it.refused; let _: Duration = it.elapsed; };
    const _: () = { fn has<T: std::fmt::Debug + Send>() {} let _ = has::<ProbeLoad>; };
    const _: fn(&Options, Target) = |a, b| { let _: Result<ProbeLoad, ClientError> = ProbeLoad::connect(a, b); };
    const _: fn(&ProbeLoad) = |a| { let _: &Welcome = ProbeLoad::welcome(a); };
    const _: fn(&mut ProbeLoad, &ProbePlan, fn(ProbeSample)) = |a, b, c| { let _: Result<ProbeReport, ClientError> = ProbeLoad::run(a, b, c); };
}

mod client_shell_sender {
    use client::error::{ClientError, SendError};
    use client::shell::options::Options;
    use client::shell::sender::{PendingImage, Receipt, Sender};
    use client::shell::source::ImageSource;
    use proto::ids::{Fingerprint, Holder, ImageId, LogIndex, SessionId};
    use std::path::Path;
    use std::sync::Arc;
    use std::time::Duration;

    const _: () = { fn has<T: Clone + std::fmt::Debug + Eq + Send>() {} let _ = has::<Receipt>; };
    const _: fn(Receipt) = |it| { let _: ImageId = it.image; let _: Fingerprint = it.fingerprint; let _: LogIndex = it.index; let _: Vec<LogIndex> = it.records; let _: Vec<Holder> = it.holders; let _: Duration = it.elapsed; };
    const _: () = { fn has<T: std::fmt::Debug + Send>() {} let _ = has::<PendingImage>; };
    const _: () = { fn has<T: std::fmt::Debug + Send + Sync>() {} let _ = has::<Sender>; };
    const _: fn(PendingImage) = |a| { let _: Result<Receipt, SendError> = PendingImage::wait(a); };
    const _: fn(PendingImage, fn(u64, u64)) = |a, b| { let _: Result<Receipt, SendError> = PendingImage::wait_with(a, b); };
    const _: fn(&PendingImage) = |a| { let _: Option<Result<Receipt, SendError>> = PendingImage::outcome(a); };
    const _: fn(&PendingImage) = |a| { let _: u64 = PendingImage::durable_end(a); };
    const _: fn(Options, &str) = |a, b| { let _: Result<Sender, ClientError> = Sender::connect(a, b); };
    const _: fn(&Sender) = |a| { let _: SessionId = Sender::session(a); };
    const _: fn(&Sender, &Path, &[String], fn(u64, u64)) = |a, b, c, d| { let _: Result<Receipt, SendError> = Sender::send_file(a, b, c, d); };
    const _: fn(&Sender, Vec<u8>, &str, &[String]) = |a, b, c, d| { let _: Result<Receipt, SendError> = Sender::send_bytes(a, b, c, d); };
    const _: fn(&Sender, Arc<dyn ImageSource>, &str, &[String]) = |a, b, c, d| { let _: Result<PendingImage, SendError> = Sender::submit(a, b, c, d); };
    const _: fn(&Sender, Arc<dyn ImageSource>, Fingerprint, &str, &[String]) = |a, b, c, d, e| { let _: Result<PendingImage, SendError> = Sender::submit_known(a, b, c, d, e); };
    const _: fn(&Sender) = |a| { let _: u64 = Sender::image_bytes_max(a); };
}

mod client_shell_source {
    use client::shell::source::{FileSource, MemorySource};
    use std::io;
    use std::fs::File;
    use std::path::Path;
    use std::sync::Arc;

    const _: () = { fn has<T: std::fmt::Debug + Send>() {} let _ = has::<FileSource>; };
    const _: () = { fn has<T: Clone + std::fmt::Debug + Send>() {} let _ = has::<MemorySource>; };
    const _: fn(MemorySource) = |it| { let _: Arc<Vec<u8>> = it.0; };
    const _: fn(&Path) = |a| { let _: io::Result<FileSource> = FileSource::open(a); };
    const _: fn(File) = |a| { let _: io::Result<FileSource> = FileSource::of(a); };
}

mod client_shell_store {
    use client::shell::store::StoredFile;
    use proto::client::ImageHead;
    use proto::ids::Fingerprint;
    use std::path::PathBuf;

    const _: () = { fn has<T: Clone + std::fmt::Debug + Eq + Send>() {} let _ = has::<StoredFile>; };
    const _: fn(StoredFile) = |it| { let _: ImageHead = it.head; let _: PathBuf = it.path; let _: Fingerprint = it.content; };
}

mod client_inbox_words {
    use client::inbox::{InboxEvent, InboxInput};
    use client::session::{LinkInput, SessionFailure};
    use proto::client::ImageHead;
    use proto::ids::{InboxId, InboxSeq};

    const _: () = { fn has<T: Clone + std::fmt::Debug + Send>() {} let _ = has::<InboxInput>; };
    const _: fn(InboxInput) = |it| if let InboxInput::Start = it {};
    const _: fn(InboxInput) = |it| if let InboxInput::Link(_0) = it { let _: LinkInput = _0; };
    const _: fn(InboxInput) = |it| if let InboxInput::Stored(_0) = it { let _: InboxSeq = _0; };
    const _: fn(InboxInput) = |it| if let InboxInput::Had(_0) = it { let _: InboxSeq = _0; };
    const _: fn(InboxInput) = |it| if let InboxInput::Lost(_0) = it { let _: InboxSeq = _0; };
    const _: fn(InboxInput) = |it| if let InboxInput::AskCaughtUp = it {};
    const _: fn(InboxInput) = |it| if let InboxInput::Tick = it {};
    const _: () = { fn has<T: Clone + std::fmt::Debug + Send>() {} let _ = has::<InboxEvent>; };
    const _: fn(InboxEvent) = |it| if let InboxEvent::Opened { inbox, acked_upto, .. } = it { let _: InboxId = inbox; let _: InboxSeq = acked_upto; };
    const _: fn(InboxEvent) = |it| if let InboxEvent::Begin { head, .. } = it { let _: Box<ImageHead> = head; };
    const _: fn(InboxEvent) = |it| if let InboxEvent::Write { seq, offset, .. } = it { let _: InboxSeq = seq; let _: u64 = offset; };
    const _: fn(InboxEvent) = |it| if let InboxEvent::Finish { seq, .. } = it { let _: InboxSeq = seq; };
    const _: fn(InboxEvent) = |it| if let InboxEvent::Abort { seq, .. } = it { let _: InboxSeq = seq; };
    const _: fn(InboxEvent) = |it| if let InboxEvent::Damaged { head, .. } = it { let _: Box<ImageHead> = head; };
    const _: fn(InboxEvent) = |it| if let InboxEvent::Corrupt { seq, expected, found, .. } = it { let _: InboxSeq = seq; let _: u64 = expected; let _: u64 = found; };
    const _: fn(InboxEvent) = |it| if let InboxEvent::Acked { upto, .. } = it { let _: InboxSeq = upto; };
    const _: fn(InboxEvent) = |it| if let InboxEvent::Failed(_0) = it { let _: SessionFailure = _0; };
}

mod client_sender_session {
    use client::sender::{SenderEvent, SenderInput, SenderSession};
    use client::session::{Action, LinkId, SessionOptions};
    use client::troubles::Troubles;
    use proto::client::ClientRequest;
    use proto::ids::SessionId;
    use proto::name::NameError;

    const _: () = { fn has<T: std::fmt::Debug + Send>() {} let _ = has::<SenderSession>; };
    const _: fn(SessionOptions, &str) = |a, b| { let _: Result<SenderSession, NameError> = SenderSession::new(a, b); };
    const _: fn(&mut SenderSession, u64, SenderInput, &mut Vec<Action<SenderEvent>>) = |a, b, c, d| { let _: () = SenderSession::step(a, b, c, d); };
    const _: fn(&SenderSession) = |a| { let _: Option<u64> = SenderSession::wake_at(a); };
    const _: fn(&SenderSession) = |a| { let _: u64 = SenderSession::image_bytes_max(a); };
    const _: fn(&SenderSession) = |a| { let _: usize = SenderSession::unfinished(a); };
    const _: fn(&SenderSession) = |a| { let _: Option<SessionId> = SenderSession::session(a); };
    const _: fn(&SenderSession) = |a| { let _: Option<(LinkId, ClientRequest)> = SenderSession::end(a); };
    const _: fn(&SenderSession) = |a| { let _: Troubles = SenderSession::troubles(a); };
    const _: fn(&SenderSession) = |a| { let _: () = SenderSession::check_invariants(a); };
}

mod gateway_lib {
    use client::shell::options::Options;
    use gateway::{Gateway, Metrics, Report, Running, StartError};
    use proto::ids::NodeId;
    use std::net::{SocketAddr, TcpListener};
    use std::path::PathBuf;

    const _: () = { fn has<T: Send>() {} let _ = has::<Gateway>; };
    const _: fn(Gateway) = |it| { let _: Options = it.options; let _: PathBuf = it.spool; let _: Vec<String> = it.names; let _: Report = it.report; let _: Option<NodeId> = it.node; let _: Option<Metrics> = it.metrics; };
    const _: () = { fn has<T: Send>() {} let _ = has::<Running>; };
    const _: () = { fn has<T: std::fmt::Debug + std::error::Error + Send>() {} let _ = has::<StartError>; };
    const _: fn(TcpListener, Gateway) = |a, b| { let _: Result<Running, StartError> = gateway::serve(a, b); };
    const _: fn(&Running) = |a| { let _: SocketAddr = Running::address(a); };
}

mod seal_lib {
    use seal::{KeyError, Keys, OpenError};
    use std::io;
    use std::fs::File;

    const _: &[u8] = seal::MAGIC;
    const _: &str = seal::OUTER_NAME;
    const _: () = { fn has<T: std::fmt::Debug + Eq + std::error::Error + Send>() {} let _ = has::<KeyError>; };
    const _: fn(KeyError) = |it| if let KeyError::Public(_0) = it { let _: String = _0; };
    const _: fn(KeyError) = |it| if let KeyError::Private(_0) = it { let _: usize = _0; };
    const _: fn(KeyError) = |it| if let KeyError::None = it {};
    const _: () = { fn has<T: std::fmt::Debug + std::error::Error + Send>() {} let _ = has::<OpenError>; };
    const _: fn(OpenError) = |it| if let OpenError::OtherKey = it {};
    const _: fn(OpenError) = |it| if let OpenError::Broken(_0) = it { let _: String = _0; };
    const _: fn(OpenError) = |it| if let OpenError::Io(_0) = it { let _: io::Error = _0; };
    const _: () = { fn has<T: Send>() {} let _ = has::<Keys>; };
    const _: fn() = || { let _: Keys = Keys::generate(); };
    const _: fn(&str) = |a| { let _: Result<Keys, KeyError> = Keys::parse(a); };
    const _: fn(&Keys) = |a| { let _: String = Keys::to_text(a); };
    const _: fn(&Keys) = |a| { let _: String = Keys::public(a); };
    const _: fn(&str) = |a| { let _: Result<(), KeyError> = seal::check_public(a); };
    const _: fn(&[String], &str, (File, u64), File) = |a, b, c, d| { let _: io::Result<()> = seal::seal(a, b, c, d); };
    const _: fn(&Keys, File, File) = |a, b, c| { let _: Result<Option<String>, OpenError> = seal::open(a, b, c); };
}

mod proto_client {
    use proto::client::{CoreStatus, ImageHead, NodeStatus, RelayStatus, RoleKind, Target};
    use proto::counts::Counts;
    use proto::ids::{ClusterId, CoreId, Fingerprint, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId, Term};
    use proto::members::Settings;
    use proto::ring::Ring;

    const _: () = { fn has<T: Clone + std::fmt::Debug + Eq + Send>() {} let _ = has::<Target>; };
    const _: fn(Target) = |it| if let Target::Any = it {};
    const _: fn(Target) = |it| if let Target::Core(_0) = it { let _: CoreId = _0; };
    const _: fn(Target) = |it| if let Target::Client(_0) = it { let _: String = _0; };
    const _: () = { fn has<T: Clone + std::fmt::Debug + Eq + Send>() {} let _ = has::<ImageHead>; };
    const _: fn(ImageHead) = |it| { let _: InboxId = it.inbox; let _: InboxSeq = it.seq; let _: ImageId = it.image; let _: Fingerprint = it.fingerprint; let _: String = it.sender; let _: String = it.name; let _: LogIndex = it.index; let _: bool = it.is_damaged; let _: Vec<String> = it.receivers; };
    const _: () = { fn has<T: Clone + Copy + std::fmt::Debug + Eq + Default + Send>() {} let _ = has::<RoleKind>; };
    const _: fn(RoleKind) = |it| if let RoleKind::Follower = it {};
    const _: fn(RoleKind) = |it| if let RoleKind::Candidate = it {};
    const _: fn(RoleKind) = |it| if let RoleKind::Leader = it {};
    const _: () = { fn has<T: Clone + std::fmt::Debug + Default + Send>() {} let _ = has::<NodeStatus>; };
    const _: fn(NodeStatus) = |it| { let _: NodeId = it.node; let _: Incarnation = it.incarnation; let _: ClusterId = it.cluster; let _: RoleKind = it.role; let _: Term = it.term; let _: NodeId = it.leader; let _: LogIndex = it.last; let _: LogIndex = it.committed; let _: LogIndex = it.applied; let _: Ring = it.ring; let _: u64 = it.clients; let _: u64 = it.sessions; let _: u64 = it.undelivered; let _: u64 = it.log_segments; let _: u64 = it.log_bytes; let _: Vec<CoreStatus> = it.cores; let _: bool = it.healing; let _: LogIndex = it.snapshot_index; let _: u64 = it.snapshot_bytes; let _: bool = it.snapshot_under_way; let _: bool = it.log_rotten; let _: Vec<RelayStatus> = it.relays; let _: Settings = it.settings; let _: Vec<NodeId> = it.gone; let _: u64 = it.few_copies; let _: Vec<(NodeId, u64)> = it.stored; let _: Counts = it.counts; };
    const _: () = { fn has<T: Clone + std::fmt::Debug + Eq + Default + Send>() {} let _ = has::<RelayStatus>; };
    const _: fn(RelayStatus) = |it| { let _: String = it.outbox; let _: bool = it.up; let _: String = it.text; let _: u64 = it.images; let _: u64 = it.bytes; };
    const _: () = { fn has<T: Clone + Copy + std::fmt::Debug + Eq + Default + Send>() {} let _ = has::<CoreStatus>; };
    const _: fn(CoreStatus) = |it| { let _: CoreId = it.core; let _: u64 = it.connections; let _: u64 = it.uploads; let _: u64 = it.images; let _: u64 = it.image_bytes; let _: u64 = it.chunk_files; let _: u64 = it.room_bytes; let _: u64 = it.repairs; };
}

mod proto_ids {
    use proto::ids::{Address, ClusterId, CoreId, Fingerprint, Holder, ImageId, Incarnation, NodeId, Sequence, SessionId};

    const _: () = { fn has<T: Clone + Copy + Eq + Ord + std::hash::Hash + Default + Send>() {} let _ = has::<ClusterId>; };
    const _: fn(ClusterId) = |it| { let _: u128 = it.0; };
    const _: () = { fn has<T: Clone + Copy + Eq + Ord + std::hash::Hash + Default + Send>() {} let _ = has::<ImageId>; };
    const _: fn(ImageId) = |it| { let _: SessionId = it.session; let _: Sequence = it.sequence; };
    const _: () = { fn has<T: Clone + Copy + Eq + Ord + std::hash::Hash + Default + Send>() {} let _ = has::<Address>; };
    const _: fn(Address) = |it| { let _: NodeId = it.node; let _: CoreId = it.core; };
    const _: () = { fn has<T: Clone + Copy + Eq + Ord + std::hash::Hash + std::fmt::Debug + Send>() {} let _ = has::<Holder>; };
    const _: fn(Holder) = |it| { let _: Address = it.address; let _: Incarnation = it.incarnation; };
    const _: () = { fn has<T: Clone + Copy + Eq + Ord + std::hash::Hash + std::fmt::Debug + Default + Send>() {} let _ = has::<Fingerprint>; };
    const _: fn(Fingerprint) = |it| { let _: u64 = it.length; let _: u64 = it.checksum; };
}

mod proto_inboxes {
    use proto::ids::{Fingerprint, ImageId, InboxId, InboxSeq, LogIndex};
    use proto::inboxes::{InboxDropped, InboxPage, InboxStatus, WaitingImage, WaitingPage};

    const _: () = { fn has<T: Clone + std::fmt::Debug + Eq + Default + Send>() {} let _ = has::<InboxStatus>; };
    const _: fn(InboxStatus) = |it| { let _: String = it.name; let _: InboxId = it.inbox; let _: InboxSeq = it.acked; let _: u64 = it.images; let _: u64 = it.bytes; let _: u64 = it.oldest_ms; let _: String = it.seal; };
    const _: () = { fn has<T: Clone + std::fmt::Debug + Eq + Default + Send>() {} let _ = has::<InboxDropped>; };
    const _: fn(InboxDropped) = |it| { let _: u64 = it.images; let _: u64 = it.bytes; let _: InboxStatus = it.left; };
    const _: () = { fn has<T: Clone + std::fmt::Debug + Eq + Default + Send>() {} let _ = has::<InboxPage>; };
    const _: fn(InboxPage) = |it| { let _: LogIndex = it.applied; let _: bool = it.contact; let _: Vec<InboxStatus> = it.inboxes; let _: bool = it.more; };
    const _: () = { fn has<T: Clone + std::fmt::Debug + Eq + Send>() {} let _ = has::<WaitingImage>; };
    const _: fn(WaitingImage) = |it| { let _: InboxSeq = it.seq; let _: ImageId = it.image; let _: Fingerprint = it.fingerprint; let _: String = it.sender; let _: String = it.name; let _: u64 = it.accepted_ms; let _: bool = it.is_damaged; };
    const _: () = { fn has<T: Clone + std::fmt::Debug + Eq + Default + Send>() {} let _ = has::<WaitingPage>; };
    const _: fn(WaitingPage) = |it| { let _: InboxStatus = it.inbox; let _: Vec<WaitingImage> = it.images; };
}

mod proto_grants {
    use proto::grants::{Grant, KeyId};

    const _: () = { fn has<T: Clone + Copy + Eq + Ord + std::hash::Hash + Default + Send>() {} let _ = has::<KeyId>; };
    const _: fn(KeyId) = |it| { let _: [u8; 32] = it.0; };
    const _: () = { fn has<T: Clone + std::fmt::Debug + Default + Eq + Send>() {} let _ = has::<Grant>; };
    const _: fn(Grant) = |it| { let _: KeyId = it.key; let _: String = it.name; let _: Vec<String> = it.send_as; let _: Vec<String> = it.send_to; let _: Vec<String> = it.receive; let _: bool = it.administer; let _: u64 = it.until_ms; };
}

mod proto_links {
    use proto::ids::ClusterId;
    use proto::links::{Link, LinkAction};

    const _: () = { fn has<T: Clone + std::fmt::Debug + Eq + Default + Send>() {} let _ = has::<Link>; };
    const _: fn(Link) = |it| { let _: String = it.name; let _: Vec<String> = it.addresses; let _: ClusterId = it.cluster; let _: u128 = it.key; let _: u64 = it.image_bytes_max; let _: bool = it.is_open; let _: String = it.access; };
    const _: () = { fn has<T: Clone + Copy + std::fmt::Debug + Eq + Send>() {} let _ = has::<LinkAction>; };
    const _: fn(LinkAction) = |it| if let LinkAction::Add = it {};
    const _: fn(LinkAction) = |it| if let LinkAction::Reset = it {};
    const _: fn(LinkAction) = |it| if let LinkAction::Remove = it {};
    const _: fn(LinkAction) = |it| if let LinkAction::Forget = it {};
}

mod proto_members {
    use proto::grants::{Grant, KeyId};
    use proto::ids::NodeId;
    use proto::members::{ClusterChange, Leaving, Seat, Settings};

    const _: () = { fn has<T: Clone + std::fmt::Debug + Eq + Send>() {} let _ = has::<ClusterChange>; };
    const _: fn(ClusterChange) = |it| if let ClusterChange::Gone(_0) = it { let _: NodeId = _0; };
    const _: fn(ClusterChange) = |it| if let ClusterChange::Set(_0) = it { let _: Settings = _0; };
    const _: fn(ClusterChange) = |it| if let ClusterChange::Seat(_0) = it { let _: Seat = _0; };
    const _: fn(ClusterChange) = |it| if let ClusterChange::Leave(_0, _1) = it { let _: NodeId = _0; let _: Leaving = _1; };
    const _: fn(ClusterChange) = |it| if let ClusterChange::Grant(_0) = it { let _: Grant = _0; };
    const _: fn(ClusterChange) = |it| if let ClusterChange::Revoke(_0) = it { let _: KeyId = _0; };
    const _: () = { fn has<T: Clone + Copy + std::fmt::Debug + Default + Eq + Send>() {} let _ = has::<Leaving>; };
    const _: fn(Leaving) = |it| if let Leaving::No = it {};
    const _: fn(Leaving) = |it| if let Leaving::Safely = it {};
    const _: fn(Leaving) = |it| if let Leaving::Anyway = it {};
    const _: () = { fn has<T: Clone + std::fmt::Debug + Eq + Send>() {} let _ = has::<Seat>; };
    const _: fn(Seat) = |it| { let _: NodeId = it.node; let _: Option<u8> = it.weight; let _: Option<String> = it.zone; };
    const _: () = { fn has<T: Clone + Copy + std::fmt::Debug + Default + Eq + Send>() {} let _ = has::<Settings>; };
    const _: fn(Settings) = |it| { let _: Option<u8> = it.copies; let _: Option<u64> = it.image_bytes_max; let _: Option<u32> = it.gone_s; let _: Option<u8> = it.voters; let _: Option<u64> = it.inbox_images_max; let _: Option<u64> = it.inbox_bytes_max; };
}

mod proto_error {
    use proto::error::Refusal;

    const _: () = { fn has<T: Clone + Copy + Eq + std::fmt::Debug + std::hash::Hash + Send>() {} let _ = has::<Refusal>; };
    const _: fn(Refusal) = |it| if let Refusal::UnknownReceiver = it {};
    const _: fn(Refusal) = |it| if let Refusal::ImageTooLarge = it {};
    const _: fn(Refusal) = |it| if let Refusal::ImageEmpty = it {};
    const _: fn(Refusal) = |it| if let Refusal::NoSpace = it {};
    const _: fn(Refusal) = |it| if let Refusal::Busy = it {};
    const _: fn(Refusal) = |it| if let Refusal::NoLeader = it {};
    const _: fn(Refusal) = |it| if let Refusal::WrongCluster = it {};
    const _: fn(Refusal) = |it| if let Refusal::BadRequest = it {};
    const _: fn(Refusal) = |it| if let Refusal::DifferentBytes = it {};
    const _: fn(Refusal) = |it| if let Refusal::SessionUnknown = it {};
    const _: fn(Refusal) = |it| if let Refusal::OutOfWindow = it {};
    const _: fn(Refusal) = |it| if let Refusal::AlreadyFinished = it {};
    const _: fn(Refusal) = |it| if let Refusal::VersionUnsupported = it {};
    const _: fn(Refusal) = |it| if let Refusal::NotHome = it {};
    const _: fn(Refusal) = |it| if let Refusal::NameInvalid = it {};
    const _: fn(Refusal) = |it| if let Refusal::NotReady = it {};
    const _: fn(Refusal) = |it| if let Refusal::Superseded = it {};
    const _: fn(Refusal) = |it| if let Refusal::NotHeld = it {};
    const _: fn(Refusal) = |it| if let Refusal::NotMember = it {};
    const _: fn(Refusal) = |it| if let Refusal::Damaged = it {};
    const _: fn(Refusal) = |it| if let Refusal::Withdrawn = it {};
    const _: fn(Refusal) = |it| if let Refusal::LinkInvalid = it {};
    const _: fn(Refusal) = |it| if let Refusal::NotPermitted = it {};
    const _: fn(Refusal) = |it| if let Refusal::NotWaiting = it {};
    const _: fn(Refusal) = |it| if let Refusal::WrongSeal = it {};
}
