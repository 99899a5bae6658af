//! Every public function and constant that fb2e7839 added to `client`, `watch` and `gateway`, and the methods of the types of `proto`
//! that they hand out. Also the fields and variants of the types that may grow. `seal` gained nothing.
//! Nothing here runs: it must compile.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;
use client::{AsyncClient, AsyncSender, AsyncWorker, AuditEvent, AuditPage, Author, Batching, Client, ClientError, Description, Details, DetailsError, Erasure, Export, Fault, Findings, FoundImage, Image, InboxHistory, Job, KeySource, Layout, LimitsPreview, Options, Outcome, Output, PendingImage, Query, Reach, Retention, Route, RouteStatus, SendError, Sender, Whereabouts, Worker};
use client::health::Trouble;
use client::request::{Answer, Question};
use client::sender::{ImageJob, Input, SenderEvent, SenderInput};
use client::shell::worker::Changes;
use client::sidecar::{Fields, Sidecar, SidecarError};
use gateway::Sizes;
use proto::audit::Action;
use proto::condition::{Condition, FailedDrive};
use proto::discards::{Discard, Discards};
use proto::grants::KeyId;
use proto::history::HistoryLimit;
use proto::ids::{ClusterId, InboxSeq, LogIndex, NodeId};
use proto::inboxes::{InboxDrop, InboxStatus, WaitingImage};
use proto::postponing::Tally;
use proto::routes::Choice;
use proto::timelines::{Past, Timeline, Timelines, Witness};
use proto::versions::Version;
use proto::workers::WorkerFacts;

fn sendable<F: Future + Send>(future: F) -> F { future }

// Client
const _: () = { fn f(a: &mut Client, b: &InboxStatus, c: Option<Retention>, d: Option<Retention>) { let _: Result<(), ClientError> = Client::change_retention(a, b, c, d); } };
const _: () = { fn f(a: &mut Client, b: &Query) { let _: Result<Findings, ClientError> = Client::find_in_all(a, b); } };
const _: () = { fn f(a: &mut Client, b: &[FoundImage]) { let _: Result<Vec<FoundImage>, ClientError> = Client::family_of(a, b); } };
const _: () = { fn f(a: &mut Client, b: &str) { let _: Result<Vec<String>, ClientError> = Client::sealed_inboxes(a, b); } };
const _: () = { fn f(a: &mut Client, b: &Query, c: Reach) { let _: Result<Erasure, ClientError> = Client::plan_erasure(a, b, c); } };
const _: () = { fn f(a: &mut Client, b: &[FoundImage], c: &str, d: Reach) { let _: Result<Erasure, ClientError> = Client::plan_erasure_of(a, b, c, d); } };
const _: () = { fn f(a: &mut Client, b: &Query) { let _: Result<Findings, ClientError> = Client::find_to_erase(a, b); } };
const _: () = { fn f(a: &mut Client, b: &mut Erasure) { let _: Result<(), ClientError> = Client::continue_erasure(a, b); } };
const _: () = { fn f(a: &mut Client) { let _: Result<AuditPage, ClientError> = Client::audit(a); } };
const _: () = { fn f(a: &mut Client) { let _: Result<Option<Timelines>, ClientError> = Client::timelines(a); } };
const _: () = { fn f(a: &mut Client) { let _: Result<Option<Past>, ClientError> = Client::present(a); } };
const _: () = { fn f(a: &mut Client, b: &InboxStatus, c: Witness) { let _: Result<InboxStatus, ClientError> = Client::acknowledge(a, b, c); } };
const _: () = { fn f(a: &mut Client, b: &[Past]) { let _: Result<Option<Past>, ClientError> = Client::check_past(a, b); } };
const _: () = { fn f(a: &mut Client, b: &str, c: Option<Retention>) { let _: Result<LimitsPreview, ClientError> = Client::preview_retention(a, b, c); } };
const _: () = { fn f(a: &mut Client, b: &str, c: u64) { let _: Result<LimitsPreview, ClientError> = Client::preview_expiry(a, b, c); } };
const _: () = { fn f(a: &Client) { let _: u64 = Client::restored(a); } };
const _: () = { fn f(a: &Client) { let _: u64 = Client::connections(a); } };

// AsyncClient
const _: () = { async fn f(a: &mut AsyncClient, b: &InboxStatus, c: Option<Retention>, d: Option<Retention>) { let _: Result<(), ClientError> = sendable(AsyncClient::change_retention(a, b, c, d)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &Query) { let _: Result<Findings, ClientError> = sendable(AsyncClient::find_in_all(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &[FoundImage]) { let _: Result<Vec<FoundImage>, ClientError> = sendable(AsyncClient::family_of(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &str) { let _: Result<Vec<String>, ClientError> = sendable(AsyncClient::sealed_inboxes(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &Query, c: Reach) { let _: Result<Erasure, ClientError> = sendable(AsyncClient::plan_erasure(a, b, c)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &[FoundImage], c: &str, d: Reach) { let _: Result<Erasure, ClientError> = sendable(AsyncClient::plan_erasure_of(a, b, c, d)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &Query) { let _: Result<Findings, ClientError> = sendable(AsyncClient::find_to_erase(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &mut Erasure) { let _: Result<(), ClientError> = sendable(AsyncClient::continue_erasure(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncClient) { let _: Result<AuditPage, ClientError> = sendable(AsyncClient::audit(a)).await; } };
const _: () = { async fn f(a: &mut AsyncClient) { let _: Result<Option<Timelines>, ClientError> = sendable(AsyncClient::timelines(a)).await; } };
const _: () = { async fn f(a: &mut AsyncClient) { let _: Result<Option<Past>, ClientError> = sendable(AsyncClient::present(a)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &InboxStatus, c: Witness) { let _: Result<InboxStatus, ClientError> = sendable(AsyncClient::acknowledge(a, b, c)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &[Past]) { let _: Result<Option<Past>, ClientError> = sendable(AsyncClient::check_past(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &str, c: Option<Retention>) { let _: Result<LimitsPreview, ClientError> = sendable(AsyncClient::preview_retention(a, b, c)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &str, c: u64) { let _: Result<LimitsPreview, ClientError> = sendable(AsyncClient::preview_expiry(a, b, c)).await; } };
const _: () = { fn f(a: &AsyncClient) { let _: u64 = AsyncClient::restored(a); } };
const _: () = { fn f(a: &AsyncClient) { let _: u64 = AsyncClient::connections(a); } };

// Finding, saving and erasing
const _: () = { fn has<T: Copy + Default + Eq + Send + Sync + Debug>() {} let _ = has::<Reach>; };
const _: Reach = Reach::Copies;
const _: Reach = Reach::Derived;
const _: () = { fn has<T: Clone + Send + Sync + Debug>() {} let _ = has::<Erasure>; };
const _: () = { fn f(a: &Erasure) { let _: bool = Erasure::is_everywhere(a); } };
const _: () = { fn f(a: &Erasure) { let _: Option<&FoundImage> = Erasure::images(a).next(); } };
const _: () = { fn f(a: &Erasure) { let _: Option<(&FoundImage, &Whereabouts)> = Erasure::places(a).next(); } };
const _: () = { fn f(a: &Erasure) { let _: u64 = Erasure::pictures(a); } };
const _: () = { fn f(a: &Erasure) { let _: Option<&FoundImage> = Erasure::remaining(a).next(); } };
const _: () = { fn f(a: &Erasure) { let _: BTreeSet<&str> = Erasure::linked(a); } };
const _: () = { fn f(a: &Erasure) { let _: Option<&Whereabouts> = Erasure::kept(a).next(); } };
const _: () = { fn f(a: &Erasure) { let _: u64 = Erasure::left(a); } };
const _: () = { fn f(a: &Query) { let _: Result<String, ClientError> = client::order_of(a); } };
const _: () = { fn has<T: Send + Sync + Debug>() {} let _ = has::<Export>; };
const _: () = { fn f(a: &Path, b: Option<Layout>, c: bool) { let _: Result<Export, ClientError> = Export::open(a, b, c); } };
const _: () = { fn f(a: &Export, b: &FoundImage, c: &mut File) { let _: Result<PathBuf, ClientError> = Export::keep(a, b, c); } };
const _: () = { fn f(a: Query, b: &RouteStatus, c: &str) { let _: Query = Query::missed_by(a, b, c); } };
const _: () = { fn f(a: &Query) { let _: bool = Query::needs_details(a); } };
const _: () = { fn f(a: &Query) { let _: Option<(&str, &str)> = Query::missed(a); } };
const _: () = { fn f(a: &Query) { let _: &Vec<LogIndex> = &a.made_of; } };
const _: () = { fn f(a: &InboxHistory) { let _: &u64 = &a.rejected; } };
const _: () = { fn f(a: &Retention, b: Option<Retention>) { let _: Result<(), &'static str> = Retention::check_meaning(a, b); } };
const _: () = { fn f(a: &Route, b: Version, c: &str, d: &Description) { let _: Choice<'_> = Route::choose_in(a, b, c, d); } };
const _: () = { fn f(a: &Route, b: &str, c: &str) { let _: bool = Route::always_leads(a, b, c); } };

// The audit trail
const _: () = { fn has<T: Clone + Default + Eq + Send + Sync + Debug>() {} let _ = has::<Author>; };
const _: () = { fn f(a: &Author) { let _: &String = &a.name; } };
const _: () = { fn f(a: &Author) { let _: &String = &a.key; } };
const _: () = { fn f(a: &str, b: &str) { let _: Author = Author::new(a, b); } };
const _: () = { fn f(a: &Author, b: &str) { let _: bool = Author::is(a, b); } };
const _: () = { fn has<T: Clone + Default + Eq + Send + Sync + Debug>() {} let _ = has::<AuditEvent>; };
const _: () = { fn f(a: &AuditEvent) { let _: &LogIndex = &a.record; } };
const _: () = { fn f(a: &AuditEvent) { let _: &u64 = &a.time_ms; } };
const _: () = { fn f(a: &AuditEvent) { let _: &LogIndex = &a.last_record; } };
const _: () = { fn f(a: &AuditEvent) { let _: &u64 = &a.last_ms; } };
const _: () = { fn f(a: &AuditEvent) { let _: &Author = &a.by; } };
const _: () = { fn f(a: &AuditEvent) { let _: &String = &a.action; } };
const _: () = { fn f(a: &AuditEvent) { let _: &String = &a.subject; } };
const _: () = { fn f(a: &AuditEvent) { let _: &String = &a.detail; } };
const _: () = { fn f(a: &AuditEvent) { let _: &u64 = &a.images; } };
const _: () = { fn f(a: &AuditEvent, b: Option<i64>, c: Option<i64>) { let _: bool = AuditEvent::is_within(a, b, c); } };
const _: () = { fn has<T: Clone + Default + Eq + Send + Sync + Debug>() {} let _ = has::<AuditPage>; };
const _: () = { fn f(a: &AuditPage) { let _: &Vec<AuditEvent> = &a.events; } };
const _: () = { fn f(a: &AuditPage) { let _: &u64 = &a.forgotten; } };
const _: () = { fn f(a: &AuditPage) { let _: &u64 = &a.forgotten_ms; } };
const _: Action = Action::Erase;
const _: Action = Action::Drop;
const _: Action = Action::Replay;
const _: Action = Action::Retry;
const _: Action = Action::Inbox;
const _: Action = Action::Route;
const _: Action = Action::Link;
const _: Action = Action::Key;
const _: Action = Action::Member;
const _: Action = Action::Setting;
const _: &[Action] = Action::ALL;
const _: () = { fn f(a: Action) { let _: &'static str = Action::word(a); } };
const _: () = { fn f(a: Action) { let _: bool = Action::counts(a); } };
const _: () = { fn f(a: &KeyId) { let _: String = KeyId::short(a); } };

// Timelines
const _: () = { fn f(a: &str, b: Option<&KeySource>, c: ClusterId, d: Duration) { let _: Result<Timelines, ClientError> = client::timelines_of(a, b, c, d); } };
const _: () = { fn has<T: Clone + Default + Eq + Send + Sync + Debug>() {} let _ = has::<Timelines>; };
const _: () = { fn has<T: Copy + Eq + Send + Sync + Debug>() {} let _ = has::<Timeline>; };
const _: () = { fn has<T: Copy + Ord + Send + Sync + Debug>() {} let _ = has::<Past>; };
const _: () = { fn has<T: Copy + Eq + Send + Sync + Debug>() {} let _ = has::<Witness>; };
const _: () = { fn f(a: Vec<Timeline>, b: LogIndex) { let _: Timelines = Timelines::new(a, b); } };
const _: () = { fn f(a: &Timelines) { let _: Option<Past> = Timelines::present(a); } };
const _: () = { fn f(a: &Timelines, b: Past) { let _: bool = Timelines::has_lost(a, b); } };
const _: () = { fn f(a: &WaitingImage) { let _: Witness = Witness::of(a); } };
const _: () = { fn f(a: Image, b: Witness) { let _: Image = Image::input_seen(a, b); } };
const _: () = { fn f(a: &Sender) { let _: Vec<Past> = Sender::pasts(a); } };
const _: () = { fn f(a: &Sender) { let _: u64 = Sender::connections(a); } };
const _: () = { fn f(a: &AsyncSender) { let _: Vec<Past> = AsyncSender::pasts(a); } };
const _: () = { fn f(a: &AsyncSender) { let _: u64 = AsyncSender::connections(a); } };
const _: () = { fn f(a: &PendingImage) { let _: Option<Past> = PendingImage::past(a); } };

// Workers
const _: &str = client::shell::worker::REMOVE_KEY;
const _: () = { fn f(a: &mut Changes, b: &str) { let _: () = Changes::remove_label(a, b); } };
const _: () = { fn f<'a>(a: &mut Changes, b: impl IntoIterator<Item = (&'a str, &'a str)>) { let _: Result<(), DetailsError> = Changes::add_labels(a, b); } };
const _: () = { fn f(a: &Job) { let _: &str = Job::first_sender(a); } };
const _: () = { fn f(a: &Job) { let _: u64 = Job::accepted_ms(a); } };
const _: () = { fn f(a: Outcome, b: &str) { let _: Outcome = Outcome::remove_label(a, b); } };
const _: () = { fn f(a: Output, b: &str) { let _: Output = Output::remove_label(a, b); } };
const _: () = { fn f(a: &mut Worker, b: Batching, c: impl FnMut(Vec<(Job, Vec<u8>)>) -> Result<Vec<(Job, Result<Outcome, Fault>)>, Fault>) { let _: Result<(), SendError> = Worker::process_batches_by_job(a, b, c); } };
const _: () = { async fn f<F: Future<Output = Result<Vec<(Job, Result<Outcome, Fault>)>, Fault>>>(a: &mut AsyncWorker, b: Batching, c: impl FnMut(Vec<(Job, Vec<u8>)>) -> F) { let _: Result<(), SendError> = AsyncWorker::process_batches_by_job(a, b, c).await; } };
const _: () = { fn f(a: &WorkerFacts) { let _: &Vec<Witness> = &a.witnesses; } };
const _: () = { fn f(a: &WorkerFacts) { let _: &NodeId = &a.near; } };

// Labels and sidecars
const _: () = { fn f(a: Details, b: &str, c: &str) { let _: Result<Details, DetailsError> = Details::with_worked_label(a, b, c); } };
const _: () = { fn f(a: Details, b: &str) { let _: Details = Details::without_label(a, b); } };
const _: () = { fn f(a: Details, b: Version) { let _: Details = Details::known_in(a, b); } };
const _: () = { fn f(a: Description, b: Version) { let _: Description = Description::known_in(a, b); } };
const _: () = { fn has<T: Clone + Eq + FromStr<Err=SidecarError> + Send + Sync + Debug>() {} let _ = has::<Fields>; };
const _: u64 = client::sidecar::PICKED_BYTES_MAX;
const _: () = { fn f(a: impl Read, b: Option<&Fields>) { let _: Result<Sidecar, SidecarError> = Sidecar::read_fields(a, b); } };
const _: () = { fn f(a: &str) { let _: Result<Vec<(String, String)>, SidecarError> = client::sidecar::labels_of_json(a); } };
const _: () = { fn f(a: &Description, b: &Details, c: &Path, d: Option<&Fields>) { let _: Result<Description, watch::LabelError> = watch::add_sidecar_fields(a, b, c, d); } };
const _: () = { fn f(a: &watch::Settings) { let _: &Option<Fields> = &a.sidecar_fields; } };

// Health
const _: i64 = client::health::AUTHORITY_DAYS;
const _: () = { fn f(a: &client::health::Findings<'_>) { let _: &Option<i64> = &a.authority_days; } };
const _: () = { fn f(it: Trouble) { if let Trouble::FailedDrive { images: a, .. } = it { let _: u64 = a; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::FilesDeleted { node: a, paths: b, .. } = it { let _: NodeId = a; let _: Vec<String> = b; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::FilesAbsent { node: a, path: b, .. } = it { let _: NodeId = a; let _: String = b; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::Shortage { node: a, what: b, .. } = it { let _: NodeId = a; let _: String = b; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::LogFull { node: a, .. } = it { let _: NodeId = a; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::Stalled { node: a, uploads: b, deliveries: c, relays: d, .. } = it { let _: NodeId = a; let _: u64 = b; let _: u64 = c; let _: u64 = d; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::LinkFails { needs_reset: a, .. } = it { let _: bool = a; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::AuthorityExpires { days: a, .. } = it { let _: Option<u64> = a; } } };
const _: () = { fn f(a: &Condition) { let _: &u64 = &a.stalled_uploads; } };
const _: () = { fn f(a: &Condition) { let _: &u64 = &a.stalled_deliveries; } };
const _: () = { fn f(a: &Condition) { let _: &u64 = &a.stalled_relays; } };
const _: () = { fn f(a: &Condition) { let _: &Discards = &a.discarded; } };
const _: () = { fn f(a: &Condition) { let _: &Vec<(NodeId, u64)> = &a.last_copies; } };
const _: () = { fn f(a: &Condition) { let _: &bool = &a.is_log_full; } };
const _: () = { fn f(a: &Condition) { let _: &Vec<String> = &a.shortages; } };
const _: () = { fn f(a: &Condition) { let _: &Vec<String> = &a.missing_files; } };
const _: () = { fn f(a: &Condition) { let _: &u64 = &a.frames; } };
const _: () = { fn f(a: &FailedDrive) { let _: &bool = &a.is_incomplete; } };
const _: () = { fn has<T: Copy + Eq + Send + Sync + Debug>() {} let _ = has::<Discard>; };
const _: Discard = Discard::Unreachable;
const _: Discard = Discard::QueueFull;
const _: Discard = Discard::NotMember;
const _: Discard = Discard::Outdated;
const _: Discard = Discard::ClientGone;
const _: Discard = Discard::OutOfOrder;
const _: Discard = Discard::Invalid;
const _: Discard = Discard::MemberIgnored;
const _: Discard = Discard::Misrouted;
const _: Discard = Discard::Malformed;
const _: &[Discard] = &Discard::ALL;
const _: () = { fn f(a: Discard) { let _: &'static str = Discard::word(a); } };
const _: () = { fn f(a: Discard) { let _: bool = Discard::is_unexpected(a); } };
const _: () = { fn has<T: Copy + Default + Eq + Send + Sync + Debug>() {} let _ = has::<Discards>; };
const _: () = { fn f(a: &Discards, b: Discard) { let _: u64 = Discards::of(a, b); } };
const _: () = { fn f(a: &Discards) { let _: Option<(Discard, u64)> = Discards::iter(a).next(); } };
const _: () = { fn f(a: &mut Discards, b: Discard, c: u64) { let _: () = Discards::add(a, b, c); } };
const _: () = { fn f(a: &mut Discards, b: &Discards) { let _: () = Discards::merge(a, b); } };
const _: Version = Version::TIMELINES;
const _: Version = Version::BATCHES;
const _: Version = Version::SPELLING;
const _: Version = Version::MORE_LABELS;
const _: Version = Version::FAIR_LIMITS;
const _: Version = Version::ROUTED_REPLAYS;
const _: Version = Version::AUDIT;
const _: Version = Version::FAMILIES;

// Sessions
const _: () = { fn f(it: Question) { if let Question::PreviewHistory { 0: a, 1: b, 2: c, .. } = it { let _: String = a; let _: HistoryLimit = b; let _: Tally = c; } } };
const _: () = { fn f(it: Question) { if let Question::Audit { 0: a, .. } = it { let _: LogIndex = a; } } };
const _: () = { fn f(it: Question) { if let Question::DropSeen { 0: a, 1: b, .. } = it { let _: InboxDrop = a; let _: u64 = b; } } };
const _: () = { fn f(it: Question) { if let Question::Timelines { .. } = it { } } };
const _: () = { fn f(it: Question) { if let Question::Timeline { .. } = it { } } };
const _: () = { fn f(it: Answer) { if let Answer::Audit { 0: a, .. } = it { let _: AuditPage = a; } } };
const _: () = { fn f(it: Answer) { if let Answer::Timelines { 0: a, .. } = it { let _: Timelines = a; } } };
const _: () = { fn f(it: SenderInput) { if let SenderInput::SubmitOf { 0: a, 1: b, 2: c, .. } = it { let _: ImageJob = a; let _: Details = b; let _: Input = c; } } };
const _: () = { fn f(it: SenderEvent) { if let SenderEvent::Accepted { timeline: a, .. } = it { let _: u64 = a; } } };
const _: () = { fn has<T: Clone + PartialEq + Send + Sync + Debug>() {} let _ = has::<Input>; };
const _: () = { fn f(a: &HistoryLimit) { let _: &Option<Retention> = &a.retention; } };
const _: () = { fn f(a: &HistoryLimit) { let _: &Option<u64> = &a.keep_ms; } };

// The gateway
const _: () = { fn has<T: Copy + Default + Eq + Send + Sync + Debug>() {} let _ = has::<Sizes>; };
const _: () = { fn f(a: usize, b: u64) { let _: Sizes = Sizes::of(a, b); } };
const _: () = { fn f(a: Sizes, b: usize) { let _: Sizes = Sizes::with_threads(a, b); } };
const _: () = { fn f(a: Sizes, b: usize) { let _: Sizes = Sizes::with_body_memory(a, b); } };
const _: () = { fn f(a: &Sizes) { let _: usize = Sizes::threads(a); } };
const _: () = { fn f(a: &Sizes) { let _: usize = Sizes::body_memory_bytes(a); } };
const _: () = { fn f(a: &Sizes) { let _: usize = Sizes::connections(a); } };
const _: () = { fn f(a: &Sizes) { let _: usize = Sizes::uploads(a); } };
const _: () = { fn f(a: &Sizes) { let _: usize = Sizes::decoders(a); } };
const _: () = { fn f(a: &Sizes) { let _: usize = Sizes::s3_index_bytes(a); } };
const _: () = { fn f(a: &Options, b: Sizes) { let _: gateway::Settings = gateway::Settings::sized(a, b); } };
