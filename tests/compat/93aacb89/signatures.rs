//! Every public function and constant that 93aacb89 added to `client`, `watch` and `gateway`, and the methods of the types of `proto`
//! that they hand out. Also the fields and variants of the types that may grow. `seal` gained nothing.
//! Nothing here runs: it must compile.

use std::convert::identity as is;
use std::fmt::{Debug, Display};
use std::fs::File;
use std::io::Read;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant, SystemTime};
use client::{AsyncClient, AsyncInbox, AsyncInboxClaim, AsyncSender, AsyncWorker, Batching, Client, ClientError, Delivery, DirectoryInbox, Ending, Fault, Forward, Image, ImageSource, Job, KeySource, KnownKey, Layout, LayoutError, LimitsPreview, NodeReport, OpenKey, Options, Outcome, Output, PendingImage, PendingKey, PendingTrack, PoolDirectory, PostponedLimits, Recalled, Receipt, Replay, SendError, Sender, Settled, SharedConnection, SignInKey, StoredFile, Taken, Track, Troubles, Worker};
use client::drafts::Drafts;
use client::folder::{Folder, KnownFolders, Location, Replaced};
use client::health::{Health, Obstacle, State, Survives, Trouble};
use client::request::{Answer, Question};
use client::sender::{ImageJob, SenderInput};
use client::shell::worker::{Changes, DescribeError, Lineage};
use client::sidecar::{Sidecar, SidecarError};
use gateway::Decoder;
use proto::batches::{LeasedImage, Leases};
use proto::capacity::Memory;
use proto::check::CheckError;
use proto::client::{ImageHead, NodeStatus};
use proto::condition::{Condition, FailedDrive};
use proto::description::{Description, Details, DetailsError};
use proto::finding::{Fate, FoundImage, Query, Whereabouts};
use proto::grants::{Grant, GrantPage, KeyId};
use proto::history::{Forwarded, Forwarding, Histories, HistoryChange, InboxHistory, Retention};
use proto::ids::{ClusterId, Fingerprint, ImageId, InboxId, InboxSeq, LogIndex, NodeId, SessionId};
use proto::inboxes::{InboxDropped, InboxPage, InboxStatus, PlacedImage, WaitingPage};
use proto::links::{Link, LinkAction};
use proto::members::ClusterChange;
use proto::pools::{InboxAction, InboxChange, InboxChanged, PoolPlace, Work};
use proto::postponing::{PostponedPage, Postponement, Tally};
use proto::routes::{Choice, Route, RouteChange, RoutePage, RouteRule, RouteSender, RouteStatus};
use proto::rules::Rules;
use proto::search::{Found, Search};
use proto::slips::Slip;
use proto::terms::{Secret, SignInStep, Terms};
use proto::versions::Version;
use proto::workers::{Retries, WorkerFacts};
use watch::{AfterSending, Connector, Event, JournalError, JournalPlace, LabelError, PathLabels, Patterns};

fn sendable<F: Future + Send>(future: F) -> F { future }

// client::drafts
const _: () = { fn has<T: Clone + Default + Send + Sync + Debug>() {} let _ = has::<Drafts>; };
const _: () = { fn f(a: &Path) { let _: std::io::Result<Drafts> = Drafts::in_folder(a); } };
const _: () = { fn f(a: &Drafts) { let _: u32 = Drafts::mode(a); } };
const _: () = { fn f(a: &Drafts, b: &File) { let _: std::io::Result<()> = Drafts::finish(a, b); } };

// client::folder
const _: () = { fn has<T: Send + Sync + Debug>() {} let _ = has::<Folder>; };
const _: () = { fn f(a: &Folder) { let _: &File = Folder::handle(a); } };
const _: () = { fn f(a: &Folder) { let _: std::io::Result<()> = Folder::check(a); } };
const _: () = { fn has<T: Clone + Send + Sync + Debug>() {} let _ = has::<KnownFolders>; };
const _: () = { fn f() { let _: KnownFolders = KnownFolders::of_user(); } };
const _: () = { fn f(a: impl Into<PathBuf>) { let _: KnownFolders = KnownFolders::at(a); } };
const _: () = { fn f(a: &KnownFolders, b: &Path) { let _: std::io::Result<()> = KnownFolders::check(a, b); } };
const _: () = { fn f(a: &KnownFolders, b: &Path) { let _: std::io::Result<Folder> = KnownFolders::open(a, b); } };
const _: () = { fn f(a: &KnownFolders, b: &Path) { let _: std::io::Result<Folder> = KnownFolders::create(a, b); } };
const _: () = { fn has<T: Send + Sync + std::error::Error + Debug + Display>() {} let _ = has::<Replaced>; };
const _: () = { fn f(a: &std::io::Error) { let _: Option<&Replaced> = Replaced::of(a); } };
const _: () = { fn f(a: &Replaced) { let _: std::io::Result<()> = Replaced::accept(a); } };

// client::folder::location
const _: () = { fn has<T: Clone + Send + Sync + Debug + Display>() {} let _ = has::<Location>; };
const _: () = { fn f(a: &Path) { let _: std::io::Result<Location> = Location::of(a); } };
const _: () = { fn f(a: &Location, b: &Location) { let _: bool = Location::is_same(a, b); } };

// client::health
const _: () = { fn has<T: Clone + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<Health>; };
const _: () = { fn f(a: &[(NodeStatus, Option<Condition>)]) { let _: Health = Health::of(a); } };
const _: () = { fn f(a: &client::health::Findings<'_>) { let _: Health = Health::judge(a); } };
const _: () = { fn f(a: &Health) { let _: &State = &a.state; } };
const _: () = { fn f(a: &Health) { let _: &Vec<Trouble> = &a.troubles; } };
const _: () = { fn f(a: &Health) { let _: &Survives = &a.survives; } };

// client::health::findings
const _: () = { fn has<T: Default + Send + Sync + Debug>() {} let _ = has::<client::health::Findings<'static>>; };
const _: () = { fn f<'a>(a: impl IntoIterator<Item = (&'a NodeStatus, Option<&'a Condition>)>) { let _: client::health::Findings<'a> = client::health::Findings::new(a); } };
const _: () = { fn f<'a>(a: &client::health::Findings<'a>) { let _: Option<Memory> = client::health::Findings::memory(a); } };
const _: () = { fn f<'a>(a: &client::health::Findings<'a>) { let _: &bool = &a.commits; } };
const _: () = { fn f<'a>(a: &client::health::Findings<'a>) { let _: &bool = &a.is_forming; } };
const _: () = { fn f<'a>(a: &client::health::Findings<'a>) { let _: &bool = &a.is_mixed; } };
const _: () = { fn f<'a>(a: &client::health::Findings<'a>) { let _: &bool = &a.is_partial; } };
const _: () = { fn f<'a>(a: &client::health::Findings<'a>) { let _: &std::collections::BTreeMap<NodeId, u64> = &a.key_days; } };

// client::health::margin
const _: () = { fn has<T: Clone + Eq + PartialEq + Send + Sync + Debug + Display>() {} let _ = has::<Obstacle>; };
const _: () = { fn f(a: &client::health::Findings<'_>, b: NodeId) { let _: Vec<Obstacle> = Obstacle::to_stopping(a, b); } };
const _: () = { fn f(it: Obstacle) { if let Obstacle::Stopped(a) = it { let _ = Obstacle::Stopped(is::<Trouble>(a)); } } };
const _: () = { fn f(it: Obstacle) { if let Obstacle::NoMember = it { let _ = Obstacle::NoMember; } } };
const _: () = { fn f(it: Obstacle) { if let Obstacle::Votes { left, needed, .. } = it { let _: usize = left; let _: usize = needed; } } };
const _: () = { fn f(it: Obstacle) { if let Obstacle::Room { left, needed, .. } = it { let _: usize = left; let _: usize = needed; } } };
const _: () = { fn f(it: Obstacle) { if let Obstacle::SoleCopies(a) = it { let _ = Obstacle::SoleCopies(is::<u64>(a)); } } };
const _: () = { fn f(it: Obstacle) { if let Obstacle::OneCopy = it { let _ = Obstacle::OneCopy; } } };
const _: () = { fn f(it: Obstacle) { if let Obstacle::Doubt(a) = it { let _ = Obstacle::Doubt(is::<Vec<NodeId>>(a)); } } };
const _: () = { fn has<T: Clone + Copy + Default + Eq + PartialEq + Send + Sync + Debug + Display>() {} let _ = has::<Survives>; };
const _: () = { fn f(a: &Survives) { let _: &usize = &a.nodes; } };
const _: () = { fn f(a: &Survives) { let _: &Option<bool> = &a.zone; } };

// client::health::trouble
const _: () = { fn has<T: Clone + Copy + Eq + Ord + PartialEq + Send + Sync + Debug>() {} let _ = has::<State>; };
const _: () = { fn f(a: State) { let _: &'static str = State::word(a); } };
const _: () = { fn f(it: State) { if let State::Healthy = it { let _ = State::Healthy; } } };
const _: () = { fn f(it: State) { if let State::Degraded = it { let _ = State::Degraded; } } };
const _: () = { fn f(it: State) { if let State::Stopped = it { let _ = State::Stopped; } } };
const _: () = { fn has<T: Clone + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<Trouble>; };
const _: () = { fn f(a: &Trouble) { let _: State = Trouble::state(a); } };
const _: () = { fn f(a: &Trouble) { let _: &'static str = Trouble::kind(a); } };
const _: () = { fn f(a: &Trouble) { let _: Option<NodeId> = Trouble::node(a); } };
const _: () = { fn f(a: &Trouble) { let _: String = Trouble::reason(a); } };
const _: () = { fn f(a: &Trouble) { let _: String = Trouble::remedy(a); } };
const _: () = { fn f(it: Trouble) { if let Trouble::NoAnswer = it { let _ = Trouble::NoAnswer; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::NotFormed = it { let _ = Trouble::NotFormed; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::MixedClusters = it { let _ = Trouble::MixedClusters; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::NoMajority { answered, voters, .. } = it { let _: usize = answered; let _: usize = voters; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::NoLeader = it { let _ = Trouble::NoLeader; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::CannotStore { able, copies, .. } = it { let _: usize = able; let _: usize = copies; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::Damaged { images, .. } = it { let _: u64 = images; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::Contradicted { node, by, .. } = it { let _: NodeId = node; let _: Vec<NodeId> = by; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::Stranded { node, images, .. } = it { let _: NodeId = node; let _: u64 = images; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::FailedDrive { node, drive, .. } = it { let _: NodeId = node; let _: FailedDrive = drive; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::LogUnreadable { node, .. } = it { let _: NodeId = node; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::Gone { node, .. } = it { let _: NodeId = node; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::Down { node, images, .. } = it { let _: NodeId = node; let _: u64 = images; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::Silent { node, images, .. } = it { let _: NodeId = node; let _: u64 = images; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::CountsAsDown { node, .. } = it { let _: NodeId = node; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::Cut { node, unreached, .. } = it { let _: NodeId = node; let _: Vec<NodeId> = unreached; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::ImageMemory { memory, .. } = it { let _: Memory = memory; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::KeyMemory { memory, .. } = it { let _: Memory = memory; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::Full { node, .. } = it { let _: NodeId = node; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::Unreadable { node, images, .. } = it { let _: NodeId = node; let _: u64 = images; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::Repairing { node, images, .. } = it { let _: NodeId = node; let _: u64 = images; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::Healing { node, .. } = it { let _: NodeId = node; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::LogCorrupt { node, .. } = it { let _: NodeId = node; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::Behind { node, .. } = it { let _: NodeId = node; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::FewCopies { images, .. } = it { let _: u64 = images; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::FewNodes { copies, .. } = it { let _: usize = copies; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::NoZone { nodes, .. } = it { let _: Vec<NodeId> = nodes; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::OneZoneStores { copies, .. } = it { let _: usize = copies; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::CopiesInOneZone { images, .. } = it { let _: u64 = images; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::VotersInOneZone { zone, inside, voters, .. } = it { let _: String = zone; let _: usize = inside; let _: usize = voters; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::Slow { node, .. } = it { let _: NodeId = node; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::LateScrub { node, seconds, .. } = it { let _: NodeId = node; let _: u64 = seconds; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::LinkFails { link, .. } = it { let _: String = link; } } };
const _: () = { fn f(it: Trouble) { if let Trouble::KeyExpires { node, days, .. } = it { let _: NodeId = node; let _: u64 = days; } } };

// client::limits
const _: u32 = client::limits::PREFETCH;

// client::request
const _: () = { fn f(it: Answer) { if let Answer::Keys { 0: a, 1: b, .. } = it { let _: GrantPage = a; let _: Vec<Terms> = b; } } };
const _: () = { fn f(it: Answer) { if let Answer::Previewed { 0: a, .. } = it { let _: Tally = a; } } };
const _: () = { fn f(it: Answer) { if let Answer::Postponed { 0: a, .. } = it { let _: PostponedPage = a; } } };
const _: () = { fn f(it: Answer) { if let Answer::Findings { 0: a, .. } = it { let _: proto::finding::Findings = a; } } };
const _: () = { fn f(it: Answer) { if let Answer::Histories { 0: a, 1: b, .. } = it { let _: Histories = a; let _: InboxId = b; } } };
const _: () = { fn f(it: Answer) { if let Answer::Forwarded { 0: a, .. } = it { let _: Forwarded = a; } } };
const _: () = { fn f(it: Answer) { if let Answer::Routes { 0: a, .. } = it { let _: RoutePage = a; } } };
const _: () = { fn f(it: Answer) { if let Answer::Leased { 0: a, .. } = it { let _: Leases = a; } } };
const _: () = { fn f(it: Question) { if let Question::Keys { 0: a, .. } = it { let _: Option<KeyId> = a; } } };
const _: () = { fn f(it: Question) { if let Question::Restrict { 0: a, .. } = it { let _: Grant = a; } } };
const _: () = { fn f(it: Question) { if let Question::SignIn { 0: a, 1: b, .. } = it { let _: SignInStep = a; let _: Secret = b; } } };
const _: () = { fn f(it: Question) { if let Question::Work { 0: a, 1: b, .. } = it { let _: InboxChange = a; let _: Box<WorkerFacts> = b; } } };
const _: () = { fn f(it: Question) { if let Question::Preview { 0: a, 1: b, 2: c, .. } = it { let _: String = a; let _: Rules = b; let _: Tally = c; } } };
const _: () = { fn f(it: Question) { if let Question::Postpone { 0: a, .. } = it { let _: Postponement = a; } } };
const _: () = { fn f(it: Question) { if let Question::Postponed { 0: a, .. } = it { let _: InboxId = a; } } };
const _: () = { fn f(it: Question) { if let Question::Query { 0: a, .. } = it { let _: Box<Query> = a; } } };
const _: () = { fn f(it: Question) { if let Question::Histories { 0: a, .. } = it { let _: InboxId = a; } } };
const _: () = { fn f(it: Question) { if let Question::ChangeHistory { 0: a, .. } = it { let _: HistoryChange = a; } } };
const _: () = { fn f(it: Question) { if let Question::Forward { 0: a, .. } = it { let _: Forwarding = a; } } };
const _: () = { fn f(it: Question) { if let Question::PeekHistory { 0: a, 1: b, 2: c, .. } = it { let _: String = a; let _: InboxSeq = b; let _: u64 = c; } } };
const _: () = { fn f(it: Question) { if let Question::Routes { 0: a, 1: b, .. } = it { let _: String = a; let _: bool = b; } } };
const _: () = { fn f(it: Question) { if let Question::ChangeRoute { 0: a, .. } = it { let _: RouteChange = a; } } };

// client::sender
const _: () = { fn f(it: SenderInput) { if let SenderInput::SubmitPass { 0: a, 1: b, 2: c, .. } = it { let _: ImageJob = a; let _: Details = b; let _: Box<PoolPlace> = c; } } };
const _: () = { fn f(it: SenderInput) { if let SenderInput::SubmitOutput { 0: a, 1: b, 2: c, 3: d, .. } = it { let _: ImageJob = a; let _: Details = b; let _: Box<PoolPlace> = c; let _: u32 = d; } } };

// client::shell::claim
use client::shell::claim::AsyncInboxClaim as _;
const _: () = { fn has<T: Send + Debug>() {} let _ = has::<AsyncInboxClaim>; };
const _: () = { async fn f(a: &Options, b: &str, c: InboxId) { let _: Result<AsyncInboxClaim, ClientError> = sendable(AsyncInboxClaim::open(a, b, c)).await; } };
const _: () = { async fn f(a: &mut AsyncInboxClaim, b: Duration) { let _: Result<bool, ClientError> = sendable(AsyncInboxClaim::keep(a, b)).await; } };

// client::shell::client
use client::shell::client::AsyncClient as _;
const _: () = { fn has<T: Send + Debug>() {} let _ = has::<AsyncClient>; };
const _: () = { fn f(a: Options) { let _: Result<AsyncClient, ClientError> = AsyncClient::new(a); } };
const _: () = { fn f(a: &AsyncClient) { let _: ClusterId = AsyncClient::cluster(a); } };
const _: () = { async fn f(a: &mut AsyncClient, b: &str) { let _: Result<InboxId, ClientError> = sendable(AsyncClient::register(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &str, c: &str) { let _: Result<InboxId, ClientError> = sendable(AsyncClient::register_sealed(a, b, c)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &[String]) { let _: Result<Vec<String>, ClientError> = sendable(AsyncClient::seals(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncClient) { let _: Result<NodeStatus, ClientError> = sendable(AsyncClient::status(a)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: ClusterChange) { let _: Result<(), ClientError> = sendable(AsyncClient::change_cluster(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncClient) { let _: Result<Vec<Grant>, ClientError> = sendable(AsyncClient::grants(a)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &[u8]) { let _: Result<LogIndex, ClientError> = sendable(AsyncClient::probe(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &str, c: &str) { let _: Result<InboxPage, ClientError> = sendable(AsyncClient::inboxes(a, b, c)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &str, c: InboxSeq, d: bool) { let _: Result<WaitingPage, ClientError> = sendable(AsyncClient::waiting(a, b, c, d)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &str, c: InboxSeq, d: Duration) { let _: Result<WaitingPage, ClientError> = sendable(AsyncClient::watch(a, b, c, d)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &Search) { let _: Result<Found, ClientError> = sendable(AsyncClient::search(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &str, c: InboxSeq, d: u64) { let _: Result<Vec<u8>, ClientError> = sendable(AsyncClient::peek(a, b, c, d)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &str, c: InboxSeq, d: u64) { let _: Result<(Vec<u8>, Option<PlacedImage>), ClientError> = sendable(AsyncClient::peek_placed(a, b, c, d)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &str, c: &str, d: &str) { let _: Result<Option<Slip>, ClientError> = sendable(AsyncClient::slip(a, b, c, d)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &str) { let _: Result<InboxStatus, ClientError> = sendable(AsyncClient::inbox(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &InboxStatus, c: InboxSeq, d: impl FnMut(&InboxDropped)) { let _: Result<InboxDropped, ClientError> = AsyncClient::drop_images(a, b, c, d).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &InboxStatus, c: bool, d: impl FnMut(&InboxDropped)) { let _: Result<InboxDropped, ClientError> = AsyncClient::unregister(a, b, c, d).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &[LogIndex], c: Duration) { let _: Result<u32, ClientError> = sendable(AsyncClient::wait_received(a, b, c)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &[LogIndex], c: Duration) { let _: Result<Settled, ClientError> = sendable(AsyncClient::wait_settled(a, b, c)).await; } };
const _: () = { async fn f(a: &mut AsyncClient) { let _: Result<Histories, ClientError> = sendable(AsyncClient::histories(a)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &InboxStatus, c: Option<Retention>) { let _: Result<(), ClientError> = sendable(AsyncClient::retain(a, b, c)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: Duration) { let _: Result<(), ClientError> = sendable(AsyncClient::retain_by_default(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &Query) { let _: Result<proto::finding::Findings, ClientError> = sendable(AsyncClient::find(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &Query, c: usize) { let _: Result<Vec<FoundImage>, ClientError> = sendable(AsyncClient::find_first(a, b, c)).await; } };
const _: () = { async fn f<E: From<ClientError>>(a: &mut AsyncClient, b: &FoundImage, c: impl FnMut(Vec<u8>) -> Result<(), E>) { let _: Result<(), E> = AsyncClient::read_found(a, b, c).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &str, c: InboxSeq, d: u64) { let _: Result<(Vec<u8>, Option<PlacedImage>), ClientError> = sendable(AsyncClient::peek_history(a, b, c, d)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &InboxStatus, c: InboxSeq) { let _: Result<u64, ClientError> = sendable(AsyncClient::delete_waiting(a, b, c)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &InboxStatus, c: InboxSeq) { let _: Result<u64, ClientError> = sendable(AsyncClient::delete_retained(a, b, c)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &FoundImage) { let _: Result<u64, ClientError> = sendable(AsyncClient::erase(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &InboxStatus, c: &FoundImage) { let _: Result<bool, ClientError> = sendable(AsyncClient::erase_in(a, b, c)).await; } };
const _: () = { async fn f(a: &mut AsyncClient) { let _: Result<Vec<KnownKey>, ClientError> = sendable(AsyncClient::keys(a)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: Grant) { let _: Result<(), ClientError> = sendable(AsyncClient::grant_restricted(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &SignInKey) { let _: Result<(), ClientError> = sendable(AsyncClient::sign_in(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &SignInKey) { let _: Result<(), ClientError> = sendable(AsyncClient::make_sign_in_link(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &SignInKey) { let _: Result<(), ClientError> = sendable(AsyncClient::redeem_sign_in_link(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &SignInKey) { let _: Result<bool, ClientError> = sendable(AsyncClient::sign_out(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncClient) { let _: Result<Vec<Link>, ClientError> = sendable(AsyncClient::links(a)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &str) { let _: Result<Option<Link>, ClientError> = sendable(AsyncClient::link(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: LinkAction, c: Link) { let _: Result<(), ClientError> = sendable(AsyncClient::change_link(a, b, c)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &str, c: bool, d: Rules, e: &str) { let _: Result<InboxId, ClientError> = sendable(AsyncClient::configure(a, b, c, d, e)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &InboxStatus, c: &[InboxSeq]) { let _: Result<u64, ClientError> = sendable(AsyncClient::retry(a, b, c)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &InboxStatus, c: &[InboxSeq]) { let _: Result<u64, ClientError> = sendable(AsyncClient::discard(a, b, c)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &str, c: InboxId, d: InboxAction) { let _: Result<InboxChanged, ClientError> = sendable(AsyncClient::change_inbox(a, b, c, d)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &str, c: InboxId, d: InboxAction, e: Option<WorkerFacts>) { let _: Result<InboxChanged, ClientError> = sendable(AsyncClient::change_inbox_as(a, b, c, d, e)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &str, c: InboxId, d: InboxAction, e: WorkerFacts) { let _: Result<Taken, ClientError> = sendable(AsyncClient::work(a, b, c, d, e)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &str, c: Rules) { let _: Result<LimitsPreview, ClientError> = sendable(AsyncClient::preview_limits(a, b, c)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: Option<&InboxStatus>, c: Rules, d: Duration) { let _: Result<(), ClientError> = sendable(AsyncClient::postpone_limits(a, b, c, d)).await; } };
const _: () = { async fn f(a: &mut AsyncClient) { let _: Result<Vec<PostponedLimits>, ClientError> = sendable(AsyncClient::postponed_limits(a)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &Forward, c: &[InboxSeq]) { let _: Result<Forwarded, ClientError> = sendable(AsyncClient::forward(a, b, c)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: Forward, c: &Query) { let _: Result<Replay, ClientError> = sendable(AsyncClient::plan_replay(a, b, c)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &mut Replay) { let _: Result<(), ClientError> = sendable(AsyncClient::continue_replay(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncClient) { let _: Result<Vec<RouteStatus>, ClientError> = sendable(AsyncClient::routes(a)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &str) { let _: Result<Option<RouteStatus>, ClientError> = sendable(AsyncClient::route(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &str, c: impl FnMut(&mut Route)) { let _: Result<(), ClientError> = AsyncClient::change_route(a, b, c).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &str) { let _: Result<(), ClientError> = sendable(AsyncClient::remove_route(a, b)).await; } };
const _: () = { fn f<T>(a: &mut Client, b: impl AsyncFnOnce(&mut AsyncClient) -> T) { let _: T = Client::block_on(a, b); } };
const _: () = { fn f(a: &mut Client) { let _: Result<Histories, ClientError> = Client::histories(a); } };
const _: () = { fn f(a: &mut Client, b: &InboxStatus, c: Option<Retention>) { let _: Result<(), ClientError> = Client::retain(a, b, c); } };
const _: () = { fn f(a: &mut Client, b: Duration) { let _: Result<(), ClientError> = Client::retain_by_default(a, b); } };
const _: () = { fn f(a: &mut Client, b: &Query) { let _: Result<proto::finding::Findings, ClientError> = Client::find(a, b); } };
const _: () = { fn f(a: &mut Client, b: &Query, c: usize) { let _: Result<Vec<FoundImage>, ClientError> = Client::find_first(a, b, c); } };
const _: () = { fn f<E: From<ClientError>>(a: &mut Client, b: &FoundImage, c: impl FnMut(Vec<u8>) -> Result<(), E>) { let _: Result<(), E> = Client::read_found(a, b, c); } };
const _: () = { fn f(a: &mut Client, b: &str, c: InboxSeq, d: u64) { let _: Result<(Vec<u8>, Option<PlacedImage>), ClientError> = Client::peek_history(a, b, c, d); } };
const _: () = { fn f(a: &mut Client, b: &InboxStatus, c: InboxSeq) { let _: Result<u64, ClientError> = Client::delete_waiting(a, b, c); } };
const _: () = { fn f(a: &mut Client, b: &InboxStatus, c: InboxSeq) { let _: Result<u64, ClientError> = Client::delete_retained(a, b, c); } };
const _: () = { fn f(a: &mut Client, b: &FoundImage) { let _: Result<u64, ClientError> = Client::erase(a, b); } };
const _: () = { fn f(a: &mut Client, b: &InboxStatus, c: &FoundImage) { let _: Result<bool, ClientError> = Client::erase_in(a, b, c); } };
const _: () = { fn f(a: &mut Client) { let _: Result<Vec<KnownKey>, ClientError> = Client::keys(a); } };
const _: () = { fn f(a: &mut Client, b: Grant) { let _: Result<(), ClientError> = Client::grant_restricted(a, b); } };
const _: () = { fn f(a: &mut Client, b: &SignInKey) { let _: Result<(), ClientError> = Client::sign_in(a, b); } };
const _: () = { fn f(a: &mut Client, b: &SignInKey) { let _: Result<(), ClientError> = Client::make_sign_in_link(a, b); } };
const _: () = { fn f(a: &mut Client, b: &SignInKey) { let _: Result<(), ClientError> = Client::redeem_sign_in_link(a, b); } };
const _: () = { fn f(a: &mut Client, b: &SignInKey) { let _: Result<bool, ClientError> = Client::sign_out(a, b); } };
const _: () = { fn f(a: &mut Client, b: &str, c: InboxId, d: InboxAction, e: Option<WorkerFacts>) { let _: Result<InboxChanged, ClientError> = Client::change_inbox_as(a, b, c, d, e); } };
const _: () = { fn f(a: &mut Client, b: &str, c: InboxId, d: InboxAction, e: WorkerFacts) { let _: Result<Taken, ClientError> = Client::work(a, b, c, d, e); } };
const _: () = { fn f(a: &mut Client, b: &str, c: Rules) { let _: Result<LimitsPreview, ClientError> = Client::preview_limits(a, b, c); } };
const _: () = { fn f(a: &mut Client, b: Option<&InboxStatus>, c: Rules, d: Duration) { let _: Result<(), ClientError> = Client::postpone_limits(a, b, c, d); } };
const _: () = { fn f(a: &mut Client) { let _: Result<Vec<PostponedLimits>, ClientError> = Client::postponed_limits(a); } };
const _: () = { fn f(a: &mut Client, b: &Forward, c: &[InboxSeq]) { let _: Result<Forwarded, ClientError> = Client::forward(a, b, c); } };
const _: () = { fn f(a: &mut Client, b: Forward, c: &Query) { let _: Result<Replay, ClientError> = Client::plan_replay(a, b, c); } };
const _: () = { fn f(a: &mut Client, b: &mut Replay) { let _: Result<(), ClientError> = Client::continue_replay(a, b); } };
const _: () = { fn f(a: &mut Client) { let _: Result<Vec<RouteStatus>, ClientError> = Client::routes(a); } };
const _: () = { fn f(a: &mut Client, b: &str) { let _: Result<Option<RouteStatus>, ClientError> = Client::route(a, b); } };
const _: () = { fn f(a: &mut Client, b: &str, c: impl FnMut(&mut Route)) { let _: Result<(), ClientError> = Client::change_route(a, b, c); } };
const _: () = { fn f(a: &mut Client, b: &str) { let _: Result<(), ClientError> = Client::remove_route(a, b); } };
use client::shell::client::SharedConnection as _;
const _: () = { fn has<T: Send + Sync + Debug>() {} let _ = has::<SharedConnection>; };
const _: () = { fn f(a: Options) { let _: Result<SharedConnection, ClientError> = SharedConnection::new(a); } };
const _: () = { fn f(a: &SharedConnection) { let _: AsyncClient = SharedConnection::client(a); } };
const _: () = { fn f(a: &SharedConnection) { let _: usize = SharedConnection::clients(a); } };
const _: () = { fn f(a: &SharedConnection) { let _: Option<Instant> = SharedConnection::answered_at(a); } };
const _: () = { fn f(a: &SharedConnection) { let _: bool = SharedConnection::has_ended(a); } };

// client::shell::directory_inbox
const _: () = { fn f(a: DirectoryInbox, b: Layout) { let _: DirectoryInbox = DirectoryInbox::with_layout(a, b); } };
const _: () = { fn f(a: DirectoryInbox) { let _: DirectoryInbox = DirectoryInbox::with_sidecars(a); } };

// client::shell::identity
const _: () = { fn has<T: Future + Send + Sync + Debug>() {} let _ = has::<PendingKey>; };
const _: () = { fn has<T: Future + Send + Sync + Debug>() {} let _ = has::<PendingTrack>; };

// client::shell::image
const _: () = { fn has<T: Clone + Send + Sync + Debug>() {} let _ = has::<Image>; };
const _: () = { fn f(a: Arc<dyn ImageSource>) { let _: Image = Image::new(a); } };
const _: () = { fn f(a: Vec<u8>, b: &str) { let _: Image = Image::from_bytes(a, b); } };
const _: () = { fn f(a: impl AsRef<Path>) { let _: Result<Image, SendError> = Image::open(a); } };
const _: () = { fn f(a: PoolPlace, b: Fingerprint) { let _: Image = Image::passed_on(a, b); } };
const _: () = { fn f(a: Image, b: impl IntoIterator<Item = impl Into<String>>) { let _: Image = Image::to(a, b); } };
const _: () = { fn f(a: Image, b: Description) { let _: Image = Image::description(a, b); } };
const _: () = { fn f(a: Image, b: Fingerprint) { let _: Image = Image::fingerprint(a, b); } };
const _: () = { fn f(a: Image, b: impl Into<String>) { let _: Image = Image::idempotency_key(a, b); } };
const _: () = { fn f(a: Image, b: ImageId) { let _: Image = Image::after(a, b); } };
const _: () = { fn f(a: Image, b: OpenKey) { let _: Image = Image::under(a, b); } };
const _: () = { fn f(a: Image, b: Track) { let _: Image = Image::on_track(a, b); } };
const _: () = { fn f(a: Image, b: PoolPlace) { let _: Image = Image::result_of(a, b); } };
const _: () = { fn f(a: Image, b: PoolPlace, c: NonZeroU32) { let _: Image = Image::output_of(a, b, c); } };

// client::shell::inbox
use client::shell::inbox::AsyncInbox as _;
const _: () = { fn has<T: Send + Debug>() {} let _ = has::<AsyncInbox>; };
const _: () = { async fn f(a: Options, b: &str) { let _: Result<AsyncInbox, ClientError> = sendable(AsyncInbox::open(a, b)).await; } };
const _: () = { fn f(a: &AsyncInbox) { let _: InboxId = AsyncInbox::inbox(a); } };
const _: () = { fn f(a: &AsyncInbox) { let _: ClusterId = AsyncInbox::cluster(a); } };
const _: () = { fn f(a: &AsyncInbox) { let _: InboxSeq = AsyncInbox::acked_upto(a); } };
const _: () = { fn f(a: &AsyncInbox) { let _: Option<(&ImageHead, u64)> = AsyncInbox::under_way(a); } };
const _: () = { async fn f(a: &mut AsyncInbox, b: Duration) { let _: Result<Option<Delivery>, ClientError> = sendable(AsyncInbox::receive(a, b)).await; } };
const _: () = { fn f(a: &mut AsyncInbox, b: InboxSeq) { let _: Result<(), ClientError> = AsyncInbox::acknowledge(a, b); } };
const _: () = { async fn f(a: &mut AsyncInbox, b: Duration) { let _: Result<bool, ClientError> = sendable(AsyncInbox::flush(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncInbox, b: Duration) { let _: Result<bool, ClientError> = sendable(AsyncInbox::is_caught_up(a, b)).await; } };
const _: () = { fn f(a: &AsyncInbox) { let _: u64 = AsyncInbox::received_bytes(a); } };
const _: () = { fn f(a: &AsyncInbox) { let _: bool = AsyncInbox::is_connected(a); } };
const _: () = { fn f(a: &AsyncInbox) { let _: Troubles = AsyncInbox::troubles(a); } };

// client::shell::keys
const _: () = { fn has<T: Clone + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<KnownKey>; };
const _: () = { fn f(a: &KnownKey) { let _: &Grant = &a.grant; } };
const _: () = { fn f(a: &KnownKey) { let _: &bool = &a.is_restricted; } };
const _: () = { fn f(a: &KnownKey) { let _: &Option<KeyId> = &a.parent; } };
const _: () = { fn has<T: Clone + Send + Sync + Debug>() {} let _ = has::<SignInKey>; };
const _: () = { fn f() { let _: SignInKey = SignInKey::random(); } };
const _: () = { fn f(a: &str) { let _: Option<SignInKey> = SignInKey::parse(a); } };
const _: () = { fn f(a: &SignInKey) { let _: String = SignInKey::reveal(a); } };
const _: () = { fn f(a: &SignInKey) { let _: KeyId = SignInKey::id(a); } };

// client::shell::layout
const _: () = { fn has<T: Clone + Send + Sync + Debug + FromStr>() {} let _ = has::<Layout>; };
const _: () = { fn has<T: Clone + Eq + PartialEq + Send + Sync + std::error::Error + Debug + Display>() {} let _ = has::<LayoutError>; };

// client::shell::one_node
const _: () = { fn has<T: Send + Sync + Debug>() {} let _ = has::<NodeReport>; };
const _: () = { async fn f(a: &str, b: Option<&KeySource>, c: ClusterId, d: Duration) { let _: Result<NodeReport, ClientError> = sendable(NodeReport::fetch(a, b, c, d)).await; } };
const _: () = { fn f(a: &NodeReport) { let _: &NodeStatus = &a.status; } };
const _: () = { fn f(a: &NodeReport) { let _: &Option<Condition> = &a.condition; } };
const _: () = { fn f(a: &NodeReport) { let _: &Option<Vec<u8>> = &a.certificate; } };
const _: () = { fn f(a: NodeId, b: &str, c: Option<&KeySource>, d: ClusterId, e: Duration) { let _: Result<(), ClientError> = client::give_up_unreadable(a, b, c, d, e); } };
const _: () = { fn f(a: &str, b: Option<&KeySource>, c: ClusterId, d: Duration) { let _: Result<NodeReport, ClientError> = client::report_of(a, b, c, d); } };

// client::shell::pool_directory
const _: () = { fn f(a: PoolDirectory, b: Arc<AtomicBool>) { let _: PoolDirectory = PoolDirectory::with_retries_until(a, b); } };
const _: () = { fn f(a: PoolDirectory, b: Layout) { let _: PoolDirectory = PoolDirectory::with_layout(a, b); } };
const _: () = { fn f(a: PoolDirectory) { let _: PoolDirectory = PoolDirectory::with_sidecars(a); } };
const _: () = { fn f(a: &mut PoolDirectory, b: Duration) { let _: Result<Vec<StoredFile>, ClientError> = PoolDirectory::receive_many(a, b); } };
const _: () = { fn f(a: &PoolDirectory) { let _: u64 = PoolDirectory::unopened_attempts(a); } };
const _: () = { fn f(a: &PoolDirectory) { let _: u64 = PoolDirectory::damaged_attempts(a); } };

// client::shell::pools
const _: () = { fn has<T: Clone + Default + Send + Sync + Debug>() {} let _ = has::<Taken>; };
const _: () = { fn f(a: &Taken) { let _: &Vec<LeasedImage> = &a.images; } };
const _: () = { fn f(a: &Taken) { let _: &u64 = &a.lease_ms; } };
const _: () = { fn f(a: &Taken) { let _: &bool = &a.is_over; } };
const _: () = { fn f(a: &Taken) { let _: &bool = &a.is_shared; } };

// client::shell::postponing
const _: () = { fn has<T: Clone + Copy + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<LimitsPreview>; };
const _: () = { fn f(a: &LimitsPreview) { let _: &u64 = &a.images; } };
const _: () = { fn f(a: &LimitsPreview) { let _: &u64 = &a.bytes; } };
const _: () = { fn has<T: Clone + Copy + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<PostponedLimits>; };
const _: () = { fn f(a: &PostponedLimits) { let _: &Option<InboxId> = &a.inbox; } };
const _: () = { fn f(a: &PostponedLimits) { let _: &Rules = &a.change; } };
const _: () = { fn f(a: &PostponedLimits) { let _: &Duration = &a.begins_in; } };

// client::shell::record::receiver
use client::shell::receiver_of as _;
const _: () = { fn f(a: &Path) { let _: Option<(ClusterId, String)> = client::receiver_of(a); } };

// client::shell::replay
const _: () = { fn has<T: Clone + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<Forward>; };
const _: () = { fn f(a: &InboxStatus, b: &str, c: impl IntoIterator<Item = impl Into<String>>, d: &str) { let _: Forward = Forward::new(a, b, c, d); } };
const _: () = { fn has<T: Clone + Send + Sync + Debug>() {} let _ = has::<Replay>; };
const _: () = { fn f(a: Forward, b: Vec<InboxSeq>) { let _: Replay = Replay::of(a, b); } };
const _: () = { fn f(a: &Replay) { let _: &[InboxSeq] = Replay::left(a); } };
const _: () = { fn f(a: &Replay) { let _: u64 = Replay::forwarded(a); } };
const _: () = { fn f(a: &Replay) { let _: u64 = Replay::skipped(a); } };
const _: () = { fn f(a: &Replay) { let _: &[InboxSeq] = Replay::missing(a); } };

// client::shell::sender
use client::shell::sender::AsyncSender as _;
const _: () = { fn has<T: Send + Sync + Debug>() {} let _ = has::<AsyncSender>; };
const _: () = { async fn f(a: Options, b: &str) { let _: Result<AsyncSender, ClientError> = sendable(AsyncSender::connect(a, b)).await; } };
const _: () = { fn f(a: &AsyncSender) { let _: SessionId = AsyncSender::session(a); } };
const _: () = { fn f(a: &AsyncSender) { let _: ClusterId = AsyncSender::cluster(a); } };
const _: () = { fn f(a: &AsyncSender) { let _: bool = AsyncSender::has_ended(a); } };
const _: () = { async fn f(a: &AsyncSender, b: Image) { let _: Result<Receipt, SendError> = sendable(AsyncSender::send(a, b)).await; } };
const _: () = { async fn f(a: &AsyncSender, b: Image) { let _: Result<PendingImage, SendError> = sendable(AsyncSender::start(a, b)).await; } };
const _: () = { async fn f(a: &AsyncSender, b: OpenKey, c: &Image) { let _: Result<Recalled, SendError> = sendable(AsyncSender::recall(a, b, c)).await; } };
const _: () = { async fn f(a: &AsyncSender, b: &str) { let _: Result<PendingKey, SendError> = sendable(AsyncSender::open_key(a, b)).await; } };
const _: () = { async fn f(a: &AsyncSender, b: u128) { let _: Result<PendingTrack, SendError> = sendable(AsyncSender::open_track(a, b)).await; } };
const _: () = { fn f(a: &AsyncSender, b: Track) { let _: () = AsyncSender::close_track(a, b); } };
const _: () = { async fn f(a: &AsyncSender, b: &[String]) { let _: Result<bool, SendError> = sendable(AsyncSender::keeps_details(a, b)).await; } };
const _: () = { async fn f(a: &AsyncSender) { let _: Result<bool, SendError> = sendable(AsyncSender::can_pass(a)).await; } };
const _: () = { fn f(a: &AsyncSender) { let _: _ = AsyncSender::watch_line(a); } };
const _: () = { fn f(a: &AsyncSender, b: u64) { let _: () = AsyncSender::limit_rate(a, b); } };
const _: () = { fn f(a: &AsyncSender) { let _: () = AsyncSender::halt_at_passing_refusal(a); } };
const _: () = { fn f(a: &AsyncSender) { let _: u64 = AsyncSender::image_bytes_max(a); } };
const _: () = { fn f(a: &Sender) { let _: ClusterId = Sender::cluster(a); } };
const _: () = { fn f(a: &Sender) { let _: bool = Sender::has_ended(a); } };
const _: () = { fn f(a: &Sender, b: Image) { let _: Result<Receipt, SendError> = Sender::send(a, b); } };
const _: () = { fn f(a: &Sender, b: Image) { let _: Result<PendingImage, SendError> = Sender::start(a, b); } };
const _: () = { fn f(a: &Sender, b: OpenKey, c: &Image) { let _: Result<Recalled, SendError> = Sender::recall(a, b, c); } };
const _: () = { fn f(a: &Sender) { let _: Result<bool, SendError> = Sender::can_pass(a); } };
const _: () = { fn f(a: &Sender) { let _: () = Sender::halt_at_passing_refusal(a); } };

// client::shell::sender::pending
const _: () = { fn has<T: Future + Send + Sync + Debug>() {} let _ = has::<PendingImage>; };

// client::shell::worker
use client::shell::worker::AsyncWorker as _;
const _: () = { fn has<T: Send + Debug>() {} let _ = has::<AsyncWorker>; };
const _: () = { fn f(a: AsyncWorker, b: u32) { let _: AsyncWorker = AsyncWorker::with_prefetch(a, b); } };
const _: () = { async fn f(a: &mut AsyncWorker, b: Duration) { let _: Result<Option<Job>, ClientError> = sendable(AsyncWorker::next_job(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncWorker, b: Duration, c: &'_ (dyn Fn(&Job, &Ending) + Sync)) { let _: Result<Option<Job>, SendError> = sendable(AsyncWorker::next_ahead(a, b, c)).await; } };
const _: () = { async fn f(a: &mut AsyncWorker, b: &Job, c: Outcome, d: &'_ (dyn Fn(&Job, &Ending) + Sync)) { let _: Result<(), SendError> = sendable(AsyncWorker::finish_behind(a, b, c, d)).await; } };
const _: () = { async fn f(a: &mut AsyncWorker, b: &'_ (dyn Fn(&Job, &Ending) + Sync)) { let _: Result<(), SendError> = sendable(AsyncWorker::settle(a, b)).await; } };
const _: () = { async fn f(a: AsyncWorker, b: &str, c: &[String]) { let _: Result<AsyncWorker, ClientError> = sendable(AsyncWorker::with_results_to(a, b, c)).await; } };
const _: () = { fn f(a: &AsyncWorker) { let _: u64 = AsyncWorker::result_bytes_max(a); } };
const _: () = { async fn f(a: &mut AsyncWorker, b: &Job, c: Arc<dyn ImageSource>) { let _: Result<Ending, SendError> = sendable(AsyncWorker::send_result(a, b, c)).await; } };
const _: () = { async fn f(a: &mut AsyncWorker, b: &Job, c: Outcome) { let _: Result<Ending, SendError> = sendable(AsyncWorker::finish(a, b, c)).await; } };
const _: () = { async fn f<F: Future<Output = Result<Option<Vec<u8>>, Fault>>>(a: &mut AsyncWorker, b: impl FnMut(Job, Vec<u8>) -> F) { let _: Result<(), SendError> = AsyncWorker::run(a, b).await; } };
const _: () = { async fn f<F: Future<Output = Result<Option<Vec<u8>>, Fault>>>(a: &mut AsyncWorker, b: Duration, c: impl FnMut(Job, Vec<u8>) -> F) { let _: Result<(), SendError> = AsyncWorker::run_until_idle(a, b, c).await; } };
const _: () = { async fn f<F: Future<Output = Result<Outcome, Fault>>>(a: &mut AsyncWorker, b: impl FnMut(Job, Vec<u8>) -> F) { let _: Result<(), SendError> = AsyncWorker::process(a, b).await; } };
const _: () = { async fn f<F: Future<Output = Result<Outcome, Fault>>>(a: &mut AsyncWorker, b: Duration, c: impl FnMut(Job, Vec<u8>) -> F) { let _: Result<(), SendError> = AsyncWorker::process_until_idle(a, b, c).await; } };
const _: () = { async fn f<F: Future<Output = Result<Vec<Result<Outcome, Fault>>, Fault>>>(a: &mut AsyncWorker, b: Batching, c: impl FnMut(Vec<(Job, Vec<u8>)>) -> F) { let _: Result<(), SendError> = AsyncWorker::process_batches(a, b, c).await; } };
const _: () = { async fn f(a: &mut AsyncWorker, b: &mut Job, c: &mut Vec<u8>) { let _: Result<Option<Ending>, ClientError> = sendable(AsyncWorker::read_to_memory(a, b, c)).await; } };
const _: () = { async fn f(a: Options, b: &str) { let _: Result<AsyncWorker, ClientError> = sendable(AsyncWorker::open(a, b)).await; } };
const _: () = { fn f(a: AsyncWorker, b: &AsyncWorker) { let _: AsyncWorker = AsyncWorker::beside(a, b); } };
const _: () = { fn f(a: AsyncWorker, b: &str) { let _: Result<AsyncWorker, ClientError> = AsyncWorker::with_name(a, b); } };
const _: () = { fn f(a: AsyncWorker, b: Arc<AtomicBool>) { let _: AsyncWorker = AsyncWorker::with_stop(a, b); } };
const _: () = { fn f(a: AsyncWorker) { let _: AsyncWorker = AsyncWorker::with_endless_retries(a); } };
const _: () = { fn f(a: AsyncWorker) { let _: AsyncWorker = AsyncWorker::with_revealed_details(a); } };
const _: () = { fn f(a: AsyncWorker) { let _: AsyncWorker = AsyncWorker::with_optional_results(a); } };
const _: () = { fn f(a: &AsyncWorker) { let _: (ClusterId, InboxId) = AsyncWorker::place(a); } };
const _: () = { fn f(a: &AsyncWorker) { let _: Duration = AsyncWorker::attempt_time(a); } };
const _: () = { fn f(a: &AsyncWorker) { let _: Option<Duration> = AsyncWorker::overtime(a); } };
const _: () = { async fn f(a: &mut AsyncWorker) { let _: Result<bool, ClientError> = sendable(AsyncWorker::is_drained(a)).await; } };
const _: () = { async fn f(a: &mut AsyncWorker, b: Duration) { let _: Result<Option<Job>, ClientError> = sendable(AsyncWorker::take(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncWorker, b: &Job) { let _: Result<Ending, ClientError> = sendable(AsyncWorker::done(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncWorker, b: &Job, c: Fault) { let _: Result<Ending, ClientError> = sendable(AsyncWorker::fail(a, b, c)).await; } };
const _: () = { async fn f(a: &mut AsyncWorker, b: &Job, c: Fault, d: &str) { let _: Result<Ending, ClientError> = sendable(AsyncWorker::fail_with_summary(a, b, c, d)).await; } };
const _: () = { async fn f(a: &mut AsyncWorker, b: &Job) { let _: Result<(), ClientError> = sendable(AsyncWorker::give_back(a, b)).await; } };
const _: () = { fn f(a: Worker, b: u32) { let _: Worker = Worker::with_prefetch(a, b); } };
const _: () = { fn f(a: &mut Worker, b: Duration) { let _: Result<Option<Job>, ClientError> = Worker::next_job(a, b); } };
const _: () = { fn f(a: &mut Worker, b: Duration, c: &'_ (dyn Fn(&Job, &Ending) + Sync)) { let _: Result<Option<Job>, SendError> = Worker::next_ahead(a, b, c); } };
const _: () = { fn f(a: &mut Worker, b: &Job, c: Outcome, d: &'_ (dyn Fn(&Job, &Ending) + Sync)) { let _: Result<(), SendError> = Worker::finish_behind(a, b, c, d); } };
const _: () = { fn f(a: &mut Worker, b: &'_ (dyn Fn(&Job, &Ending) + Sync)) { let _: Result<(), SendError> = Worker::settle(a, b); } };
const _: () = { fn f(a: &Worker) { let _: u64 = Worker::result_bytes_max(a); } };
const _: () = { fn f(a: &mut Worker, b: &Job, c: Outcome) { let _: Result<Ending, SendError> = Worker::finish(a, b, c); } };
const _: () = { fn f(a: &mut Worker, b: impl FnMut(&Job, Vec<u8>) -> Result<Outcome, Fault>) { let _: Result<(), SendError> = Worker::process(a, b); } };
const _: () = { fn f(a: &mut Worker, b: Duration, c: impl FnMut(&Job, Vec<u8>) -> Result<Outcome, Fault>) { let _: Result<(), SendError> = Worker::process_until_idle(a, b, c); } };
const _: () = { fn f(a: &mut Worker, b: Batching, c: impl FnMut(Vec<(Job, Vec<u8>)>) -> Result<Vec<Result<Outcome, Fault>>, Fault>) { let _: Result<(), SendError> = Worker::process_batches(a, b, c); } };
const _: () = { fn f(a: &mut Worker, b: &mut Job, c: &mut Vec<u8>) { let _: Result<Option<Ending>, ClientError> = Worker::read_to_memory(a, b, c); } };
const _: () = { fn f(a: Worker, b: &Worker) { let _: Worker = Worker::beside(a, b); } };
const _: () = { fn f(a: Worker, b: &str) { let _: Result<Worker, ClientError> = Worker::with_name(a, b); } };
const _: () = { fn f(a: Worker, b: Arc<AtomicBool>) { let _: Worker = Worker::with_stop(a, b); } };
const _: () = { fn f(a: Worker) { let _: Worker = Worker::with_endless_retries(a); } };
const _: () = { fn f(a: Worker) { let _: Worker = Worker::with_revealed_details(a); } };
const _: () = { fn f(a: Worker) { let _: Worker = Worker::with_optional_results(a); } };
const _: () = { fn f(a: &Worker) { let _: Option<Duration> = Worker::overtime(a); } };
const _: () = { fn f(a: &mut Worker, b: &Job, c: Fault, d: &str) { let _: Result<Ending, ClientError> = Worker::fail_with_summary(a, b, c, d); } };

// client::shell::worker::content_type
const _: usize = client::shell::worker::TYPE_BYTES;
const _: () = { fn f(a: &[u8], b: Option<&str>) { let _: Option<&'static str> = client::shell::worker::content_type_of(a, b); } };

// client::shell::worker::describing
const _: () = { fn has<T: Clone + Default + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<Changes>; };
const _: () = { fn f(a: &mut Changes, b: &str, c: impl Display) { let _: () = Changes::set_label(a, b, c); } };
const _: () = { fn f(a: &Changes) { let _: &Option<String> = &a.name; } };
const _: () = { fn f(a: &Changes) { let _: &Option<String> = &a.name_template; } };
const _: () = { fn f(a: &Changes) { let _: &std::collections::BTreeMap<String, String> = &a.labels; } };
const _: () = { fn f(a: &Changes) { let _: &Option<String> = &a.content_type; } };
const _: () = { fn has<T: Clone + Eq + From<DetailsError> + PartialEq + Send + Sync + std::error::Error + Debug + Display>() {} let _ = has::<DescribeError>; };
const _: () = { fn f(it: DescribeError) { if let DescribeError::Details(a) = it { let _ = DescribeError::Details(is::<DetailsError>(a)); } } };
const _: () = { fn f(it: DescribeError) { if let DescribeError::Name(a) = it { let _ = DescribeError::Name(is::<String>(a)); } } };
const _: () = { fn f(it: DescribeError) { if let DescribeError::Number = it { let _ = DescribeError::Number; } } };
const _: () = { fn f(it: DescribeError) { if let DescribeError::Circle(a) = it { let _ = DescribeError::Circle(is::<String>(a)); } } };
const _: () = { fn has<T: Clone + Send + Sync + Debug>() {} let _ = has::<Lineage>; };
const _: () = { fn f(a: ImageId, b: &str, c: &str, d: &Details) { let _: Lineage = Lineage::new(a, b, c, d); } };
const _: () = { fn f(a: &Lineage, b: &Changes, c: &[u8]) { let _: Result<Description, DescribeError> = Lineage::result(a, b, c); } };
const _: () = { fn f(a: &Lineage, b: &Changes) { let _: Result<Description, DescribeError> = Lineage::passed(a, b); } };
const _: () = { fn f(a: &Lineage, b: &str, c: usize, d: &Changes, e: &[u8]) { let _: Result<Description, DescribeError> = Lineage::output(a, b, c, d, e); } };
const _: usize = client::shell::worker::OUTPUTS_MAX;
const _: &str = client::shell::worker::OUTPUT_LABEL;
const _: &str = client::shell::worker::OUTPUT_OF_LABEL;

// client::shell::worker::outcome
use client::shell::worker::Outcome as _;
const _: () = { fn has<T: Clone + From<Option<Vec<u8>>> + Send + Sync + Debug>() {} let _ = has::<Outcome>; };
const _: () = { fn f() { let _: Outcome = Outcome::done(); } };
const _: () = { fn f(a: Vec<u8>) { let _: Outcome = Outcome::result(a); } };
const _: () = { fn f(a: Arc<dyn ImageSource>) { let _: Outcome = Outcome::result_from(a); } };
const _: () = { fn f() { let _: Outcome = Outcome::pass_on(); } };
const _: () = { fn f(a: Outcome, b: impl Into<String>) { let _: Outcome = Outcome::name(a, b); } };
const _: () = { fn f(a: Outcome, b: &str, c: impl Display) { let _: Outcome = Outcome::label(a, b, c); } };
const _: () = { fn f(a: Outcome, b: impl Into<String>) { let _: Outcome = Outcome::content_type(a, b); } };
const _: () = { fn f(a: Outcome, b: Changes) { let _: Outcome = Outcome::changes(a, b); } };
const _: () = { fn f(a: Outcome, b: Output) { let _: Outcome = Outcome::output(a, b); } };
use client::shell::worker::Output as _;
const _: () = { fn has<T: Clone + Send + Sync + Debug>() {} let _ = has::<Output>; };
const _: () = { fn f(a: Vec<u8>) { let _: Output = Output::new(a); } };
const _: () = { fn f(a: Arc<dyn ImageSource>) { let _: Output = Output::from_source(a); } };
const _: () = { fn f(a: Output, b: impl Into<String>) { let _: Output = Output::name(a, b); } };
const _: () = { fn f(a: Output, b: &str, c: impl Display) { let _: Output = Output::label(a, b, c); } };
const _: () = { fn f(a: Output, b: impl Into<String>) { let _: Output = Output::content_type(a, b); } };
const _: () = { fn f(a: Output, b: Changes) { let _: Output = Output::changes(a, b); } };
const _: () = { fn f(a: Output, b: impl IntoIterator<Item = impl Into<String>>) { let _: Output = Output::to(a, b); } };

// client::shell::worker::pace
use client::shell::worker::Batching as _;
const _: () = { fn has<T: Clone + Copy + Send + Sync + Debug>() {} let _ = has::<Batching>; };
const _: () = { fn f(a: u32) { let _: Batching = Batching::of(a); } };
const _: () = { fn f(a: Batching, b: Duration) { let _: Batching = Batching::wait(a, b); } };
const _: () = { fn f(a: Batching, b: Duration) { let _: Batching = Batching::until_idle(a, b); } };

// client::sidecar
const _: u64 = client::sidecar::BYTES_MAX;
const _: () = { fn has<T: Clone + Send + Sync + Debug>() {} let _ = has::<Sidecar>; };
const _: () = { fn f(a: impl Read) { let _: Result<Sidecar, SidecarError> = Sidecar::read(a); } };
const _: () = { fn f(a: &Sidecar) { let _: &Description = Sidecar::description(a); } };
const _: () = { fn f(a: &Sidecar) { let _: Option<Fingerprint> = Sidecar::content(a); } };
const _: () = { fn has<T: Clone + Eq + PartialEq + Send + Sync + std::error::Error + Debug + Display>() {} let _ = has::<SidecarError>; };

// client::sidecar::labels
const _: () = { fn f(a: Details, b: &str, c: &str) { let _: Result<Details, DetailsError> = client::sidecar::merge_label(a, b, c); } };

// client::sidecar::pairing
const _: () = { fn f(a: &Path) { let _: Option<PathBuf> = client::sidecar::find(a); } };
const _: () = { fn f(a: &Path) { let _: bool = client::sidecar::is_json(a); } };
const _: () = { fn f(a: &Path) { let _: bool = client::sidecar::is_sidecar(a); } };

// gateway
const _: () = { fn f(a: &gateway::Settings) { let _: &usize = &a.waiting_max; } };
const _: () = { fn f(a: &gateway::Settings) { let _: &Vec<String> = &a.s3_domains; } };

// gateway::console::thumbnails::decoder
const _: u64 = Decoder::OUTPUT_BYTES_MAX;

// proto::batches
const _: () = { fn has<T: Clone + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<LeasedImage>; };

// proto::capacity
const _: () = { fn has<T: Clone + Copy + Default + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<Memory>; };
const _: () = { fn f(a: &Memory) { let _: u64 = Memory::image_percent(a); } };
const _: () = { fn f(a: &Memory) { let _: u64 = Memory::key_percent(a); } };
const _: () = { fn f(a: &Memory) { let _: &NodeId = &a.node; } };
const _: () = { fn f(a: &Memory) { let _: &u64 = &a.image_bytes; } };
const _: () = { fn f(a: &Memory) { let _: &u64 = &a.image_bytes_max; } };
const _: () = { fn f(a: &Memory) { let _: &u64 = &a.key_bytes; } };
const _: () = { fn f(a: &Memory) { let _: &u64 = &a.key_bytes_max; } };

// proto::condition
const _: () = { fn has<T: Clone + Default + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<Condition>; };
const _: () = { fn f(a: &Condition) { let _: &Vec<FailedDrive> = &a.failed_drives; } };
const _: () = { fn f(a: &Condition) { let _: &u64 = &a.unreadable; } };
const _: () = { fn f(a: &Condition) { let _: &u64 = &a.stranded; } };
const _: () = { fn f(a: &Condition) { let _: &bool = &a.is_log_unreadable; } };
const _: () = { fn f(a: &Condition) { let _: &Vec<NodeId> = &a.unreached; } };
const _: () = { fn f(a: &Condition) { let _: &Vec<NodeId> = &a.contradicting; } };
const _: () = { fn f(a: &Condition) { let _: &u8 = &a.copies_min; } };
const _: () = { fn f(a: &Condition) { let _: &Vec<(NodeId, u64)> = &a.sole_copies; } };
const _: () = { fn f(a: &Condition) { let _: &u64 = &a.in_one_zone; } };
const _: () = { fn f(a: &Condition) { let _: &Option<Memory> = &a.memory; } };
const _: () = { fn f(a: &Condition) { let _: &u64 = &a.damaged_retained; } };
const _: () = { fn has<T: Clone + Default + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<FailedDrive>; };
const _: () = { fn f(a: &FailedDrive) { let _: &String = &a.path; } };
const _: () = { fn f(a: &FailedDrive) { let _: &String = &a.id; } };
const _: () = { fn f(a: &FailedDrive) { let _: &bool = &a.is_retired; } };

// proto::description
const _: () = { fn f(a: &Description, b: &mut Vec<u8>) { let _: () = Description::pack(a, b); } };
const _: () = { fn f(a: &[u8]) { let _: Option<Description> = Description::unpack(a); } };
const _: () = { fn f(a: &Details) { let _: Option<&str> = Details::origin(a); } };
const _: () = { fn f(a: Details, b: &str) { let _: Result<Details, DetailsError> = Details::with_origin(a, b); } };
const _: () = { fn f(a: Details) { let _: Details = Details::without_origin(a); } };
const _: () = { fn f(a: Details, b: &str) { let _: Details = Details::without_label(a, b); } };

// proto::finding
use client::Fate as _;
const _: () = { fn has<T: Clone + Copy + Default + Eq + PartialEq + Send + Sync + Debug + Display>() {} let _ = has::<Fate>; };
const _: &[Fate] = Fate::ALL;
const _: () = { fn f(a: Fate) { let _: u8 = Fate::bit(a); } };
const _: () = { fn f(it: Fate) { if let Fate::Waiting = it { let _ = Fate::Waiting; } } };
const _: () = { fn f(it: Fate) { if let Fate::Leased = it { let _ = Fate::Leased; } } };
const _: () = { fn f(it: Fate) { if let Fate::Failed = it { let _ = Fate::Failed; } } };
const _: () = { fn f(it: Fate) { if let Fate::Received = it { let _ = Fate::Received; } } };
const _: () = { fn f(it: Fate) { if let Fate::Gone = it { let _ = Fate::Gone; } } };
const _: () = { fn f(it: Fate) { if let Fate::Deleted = it { let _ = Fate::Deleted; } } };
use client::Findings as _;
const _: () = { fn has<T: Clone + Default + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<proto::finding::Findings>; };
const _: () = { fn f(a: &proto::finding::Findings) { let _: &Vec<FoundImage> = &a.images; } };
const _: () = { fn f(a: &proto::finding::Findings) { let _: &Option<u64> = &a.next; } };
const _: () = { fn f(a: &proto::finding::Findings) { let _: &LogIndex = &a.applied; } };
const _: () = { fn f(a: &proto::finding::Findings) { let _: &Option<InboxHistory> = &a.history; } };
use client::FoundImage as _;
const _: () = { fn has<T: Clone + Default + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<FoundImage>; };
const _: () = { fn f(a: &FoundImage) { let _: InboxSeq = FoundImage::place(a); } };
const _: () = { fn f(a: &FoundImage) { let _: &LogIndex = &a.record; } };
const _: () = { fn f(a: &FoundImage) { let _: &ImageId = &a.image; } };
const _: () = { fn f(a: &FoundImage) { let _: &ImageId = &a.original; } };
const _: () = { fn f(a: &FoundImage) { let _: &LogIndex = &a.original_record; } };
const _: () = { fn f(a: &FoundImage) { let _: &Fingerprint = &a.fingerprint; } };
const _: () = { fn f(a: &FoundImage) { let _: &String = &a.sender; } };
const _: () = { fn f(a: &FoundImage) { let _: &Description = &a.description; } };
const _: () = { fn f(a: &FoundImage) { let _: &u64 = &a.accepted_ms; } };
const _: () = { fn f(a: &FoundImage) { let _: &bool = &a.is_damaged; } };
const _: () = { fn f(a: &FoundImage) { let _: &bool = &a.is_erased; } };
const _: () = { fn f(a: &FoundImage) { let _: &Option<LogIndex> = &a.input; } };
const _: () = { fn f(a: &FoundImage) { let _: &Vec<LogIndex> = &a.results; } };
const _: () = { fn f(a: &FoundImage) { let _: &Vec<LogIndex> = &a.forwards; } };
const _: () = { fn f(a: &FoundImage) { let _: &Vec<Whereabouts> = &a.receivers; } };
use client::Query as _;
const _: () = { fn has<T: Clone + Default + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<Query>; };
const _: () = { fn f(a: &Query) { let _: Result<(), CheckError> = Query::check(a); } };
const _: () = { fn f(a: &str) { let _: Query = Query::of(a); } };
const _: () = { fn f() { let _: Query = Query::everywhere(); } };
const _: () = { fn f(a: Query, b: u64) { let _: Query = Query::at(a, b); } };
const _: () = { fn f(a: &Query, b: &proto::finding::Findings) { let _: Option<Query> = Query::after(a, b); } };
const _: () = { fn f(a: &mut Query, b: u64) { let _: () = Query::continue_at(a, b); } };
const _: () = { fn f(a: &Query) { let _: &String = &a.name; } };
const _: () = { fn f(a: &Query) { let _: &InboxId = &a.inbox; } };
const _: () = { fn f(a: &Query) { let _: &u64 = &a.first; } };
const _: () = { fn f(a: &Query) { let _: &Option<u64> = &a.last; } };
const _: () = { fn f(a: &Query) { let _: &bool = &a.is_backwards; } };
const _: () = { fn f(a: &Query) { let _: &u32 = &a.limit; } };
const _: () = { fn f(a: &Query) { let _: &LogIndex = &a.seen; } };
const _: () = { fn f(a: &Query) { let _: &Option<LogIndex> = &a.before; } };
const _: () = { fn f(a: &Query) { let _: &Option<i64> = &a.since_ms; } };
const _: () = { fn f(a: &Query) { let _: &Option<i64> = &a.until_ms; } };
const _: () = { fn f(a: &Query) { let _: &Option<i64> = &a.modified_since_ms; } };
const _: () = { fn f(a: &Query) { let _: &Option<i64> = &a.modified_until_ms; } };
const _: () = { fn f(a: &Query) { let _: &Option<ImageId> = &a.image; } };
const _: () = { fn f(a: &Query) { let _: &String = &a.sender; } };
const _: () = { fn f(a: &Query) { let _: &String = &a.path; } };
const _: () = { fn f(a: &Query) { let _: &bool = &a.is_exact; } };
const _: () = { fn f(a: &Query) { let _: &Details = &a.details; } };
const _: () = { fn f(a: &Query) { let _: &u8 = &a.fates; } };
const _: () = { fn f(a: &Query) { let _: &String = &a.content_type; } };
use client::Whereabouts as _;
const _: () = { fn has<T: Clone + Default + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<Whereabouts>; };
const _: () = { fn f(a: &Whereabouts) { let _: &String = &a.name; } };
const _: () = { fn f(a: &Whereabouts) { let _: &InboxId = &a.inbox; } };
const _: () = { fn f(a: &Whereabouts) { let _: &InboxSeq = &a.place; } };
const _: () = { fn f(a: &Whereabouts) { let _: &Fate = &a.fate; } };
const _: () = { fn f(a: &Whereabouts) { let _: &u64 = &a.since_ms; } };
const _: () = { fn f(a: &Whereabouts) { let _: &u32 = &a.attempts; } };
const _: () = { fn f(a: &Whereabouts) { let _: &String = &a.worker; } };
const _: () = { fn f(a: &Whereabouts) { let _: &String = &a.reason; } };

// proto::history
use client::Forwarded as _;
const _: () = { fn has<T: Clone + Default + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<Forwarded>; };
const _: () = { fn f(a: &Forwarded) { let _: &SessionId = &a.session; } };
const _: () = { fn f(a: &Forwarded) { let _: &InboxSeq = &a.upto; } };
const _: () = { fn f(a: &Forwarded) { let _: &Vec<InboxSeq> = &a.missing; } };
const _: () = { fn f(a: &Forwarded) { let _: &LogIndex = &a.record; } };
const _: () = { fn f(a: &Forwarded) { let _: &u64 = &a.images; } };
use client::Histories as _;
const _: () = { fn has<T: Clone + Default + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<Histories>; };
const _: () = { fn f(a: &Histories) { let _: &u64 = &a.default_ms; } };
const _: () = { fn f(a: &Histories) { let _: &u64 = &a.default_images_max; } };
const _: () = { fn f(a: &Histories) { let _: &u64 = &a.default_bytes_max; } };
const _: () = { fn f(a: &Histories) { let _: &u64 = &a.damaged; } };
const _: () = { fn f(a: &Histories) { let _: &Vec<InboxHistory> = &a.inboxes; } };
use client::InboxHistory as _;
const _: () = { fn has<T: Clone + Default + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<InboxHistory>; };
const _: () = { fn f(a: &InboxHistory) { let _: &String = &a.name; } };
const _: () = { fn f(a: &InboxHistory) { let _: &InboxId = &a.inbox; } };
const _: () = { fn f(a: &InboxHistory) { let _: &Option<Retention> = &a.retention; } };
const _: () = { fn f(a: &InboxHistory) { let _: &u64 = &a.images; } };
const _: () = { fn f(a: &InboxHistory) { let _: &u64 = &a.bytes; } };
const _: () = { fn f(a: &InboxHistory) { let _: &u64 = &a.oldest_ms; } };
use client::Retention as _;
const _: () = { fn has<T: Clone + Copy + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<Retention>; };
const _: Retention = Retention::OFF;
const _: () = { fn f(a: Option<u64>, b: Option<u64>) { let _: Retention = Retention::new(a, b); } };
const _: () = { fn f(a: &Retention) { let _: bool = Retention::is_off(a); } };
const _: () = { fn f(a: &Retention) { let _: &Option<u64> = &a.for_ms; } };
const _: () = { fn f(a: &Retention) { let _: &Option<u64> = &a.bytes; } };

// proto::routes
use client::Route as _;
const _: () = { fn has<T: Clone + Default + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<Route>; };
const _: () = { fn f(a: &Route) { let _: Result<(), CheckError> = Route::check(a); } };
const _: () = { fn f(a: &str) { let _: Route = Route::new(a); } };
const _: () = { fn f(a: &mut Route, b: &RouteRule) { let _: u32 = Route::add(a, b); } };
const _: () = { fn f(a: &Route) { let _: Option<&str> = Route::targets(a).next(); } };
const _: () = { fn f(a: &Route) { let _: usize = Route::bytes(a); } };
const _: () = { fn f(a: &Route, b: &str, c: &Description) { let _: Choice<'_> = Route::choose(a, b, c); } };
const _: () = { fn f(a: &Route) { let _: &String = &a.name; } };
const _: () = { fn f(a: &Route) { let _: &Vec<RouteRule> = &a.rules; } };
const _: () = { fn f(a: &Route) { let _: &Vec<String> = &a.default; } };
const _: () = { fn f(a: &Route) { let _: &u32 = &a.last_number; } };
use client::RouteRule as _;
const _: () = { fn has<T: Clone + Default + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<RouteRule>; };
const _: () = { fn f(a: impl IntoIterator<Item = impl Into<String>>) { let _: RouteRule = RouteRule::to(a); } };
const _: () = { fn f(a: &RouteRule) { let _: &u32 = &a.number; } };
const _: () = { fn f(a: &RouteRule) { let _: &String = &a.sender; } };
const _: () = { fn f(a: &RouteRule) { let _: &String = &a.origin; } };
const _: () = { fn f(a: &RouteRule) { let _: &String = &a.path; } };
const _: () = { fn f(a: &RouteRule) { let _: &String = &a.content_type; } };
const _: () = { fn f(a: &RouteRule) { let _: &Details = &a.labels; } };
const _: () = { fn f(a: &RouteRule) { let _: &Option<i64> = &a.modified_since_ms; } };
const _: () = { fn f(a: &RouteRule) { let _: &Option<i64> = &a.modified_until_ms; } };
const _: () = { fn f(a: &RouteRule) { let _: &Vec<String> = &a.to; } };
use client::RouteSender as _;
const _: () = { fn has<T: Clone + Default + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<RouteSender>; };
const _: () = { fn f(a: &RouteSender) { let _: &String = &a.name; } };
const _: () = { fn f(a: &RouteSender) { let _: &u64 = &a.images; } };
const _: () = { fn f(a: &RouteSender) { let _: &u64 = &a.last_ms; } };
use client::RouteStatus as _;
const _: () = { fn has<T: Clone + Default + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<RouteStatus>; };
const _: () = { fn f(a: &RouteStatus) { let _: &Arc<Route> = &a.route; } };
const _: () = { fn f(a: &RouteStatus) { let _: &InboxId = &a.id; } };
const _: () = { fn f(a: &RouteStatus) { let _: &LogIndex = &a.revision; } };
const _: () = { fn f(a: &RouteStatus) { let _: &Vec<u64> = &a.matched; } };
const _: () = { fn f(a: &RouteStatus) { let _: &u64 = &a.defaulted; } };
const _: () = { fn f(a: &RouteStatus) { let _: &Vec<RouteSender> = &a.senders; } };
const _: () = { fn f(a: &RouteStatus) { let _: &bool = &a.has_inbox; } };
const _: () = { fn f(a: &RouteStatus) { let _: &bool = &a.is_hidden; } };

// proto::rules
const _: () = { fn f(a: Rules) { let _: Rules = Rules::limits(a); } };
const _: () = { fn f(a: Rules) { let _: Rules = Rules::without_limits(a); } };
const _: () = { fn f(a: Rules, b: Rules) { let _: Rules = Rules::limits_without(a, b); } };
const _: () = { fn f(a: Rules, b: Rules) { let _: Rules = Rules::followed_by(a, b); } };
const _: () = { fn f(a: Rules, b: Rules, c: Rules) { let _: Rules = Rules::tightened_by(a, b, c); } };

// proto::stages
const _: () = { fn f(a: &Work) { let _: bool = Work::is_untried(a); } };

// proto::versions
const _: Version = Version::EVIDENCE;
const _: Version = Version::TERMS;
const _: Version = Version::HEALTH;
const _: Version = Version::WORKERS;
const _: Version = Version::PAGES;
const _: Version = Version::HISTORY;
const _: Version = Version::ROUTES;
const _: Version = Version::YIELDING;

// proto::workers
const _: () = { fn has<T: Clone + Copy + Default + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<Retries>; };
const _: () = { fn f(it: Retries) { if let Retries::All = it { let _ = Retries::All; } } };
const _: () = { fn f(it: Retries) { if let Retries::OfOthers = it { let _ = Retries::OfOthers; } } };
const _: () = { fn f(it: Retries) { if let Retries::None = it { let _ = Retries::None; } } };
const _: () = { fn has<T: Clone + Default + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<WorkerFacts>; };
const _: () = { fn f(a: &str, b: u32) { let _: WorkerFacts = WorkerFacts::new(a, b); } };
const _: () = { fn f(a: &WorkerFacts) { let _: &String = &a.name; } };
const _: () = { fn f(a: &WorkerFacts) { let _: &u32 = &a.failures; } };
const _: () = { fn f(a: &WorkerFacts) { let _: &bool = &a.is_waiting; } };
const _: () = { fn f(a: &WorkerFacts) { let _: &Retries = &a.retries; } };
const _: () = { fn f(a: &WorkerFacts) { let _: &bool = &a.avoids_suspects; } };
const _: () = { fn f(a: &WorkerFacts) { let _: &u32 = &a.batch; } };

// watch::connector
const _: () = { fn f<T: Connector>(a: &T) { let _: Options = T::options(a); } };
const _: () = { fn f<T: Connector>(a: &T) { let _: Result<Sender, ClientError> = T::sender(a); } };
const _: () = { fn f<T: Connector>(a: &T) { let _: Option<Box<dyn std::error::Error + Send + Sync>> = T::diagnose(a); } };
const _: () = { struct Own; impl Connector for Own { fn options(&self) -> Options { unreachable!() } } };
const _: () = { fn f(a: &Options) -> &dyn Connector { a } };

// watch::description
const _: () = { fn f(a: &str, b: Option<&str>, c: Option<SystemTime>, d: &Details, e: impl Fn(&str)) { let _: Result<Description, DetailsError> = watch::describe(a, b, c, d, e); } };

// watch::error
const _: () = { fn has<T: From<ClientError> + From<SendError> + From<JournalError> + Send + Sync + std::error::Error + Debug + Display>() {} let _ = has::<watch::Error>; };
const _: () = { fn f(it: watch::Error) { if let watch::Error::Setting(a, b) = it { let _ = watch::Error::Setting(is::<&'static str>(a), is::<String>(b)); } } };
const _: () = { fn f(it: watch::Error) { if let watch::Error::SameFolder(a) = it { let _ = watch::Error::SameFolder(is::<&'static str>(a)); } } };
const _: () = { fn f(it: watch::Error) { if let watch::Error::Folder(a, b) = it { let _ = watch::Error::Folder(is::<PathBuf>(a), is::<std::io::Error>(b)); } } };
const _: () = { fn f(it: watch::Error) { if let watch::Error::FolderInUse(a) = it { let _ = watch::Error::FolderInUse(is::<PathBuf>(a)); } } };
const _: () = { fn f(it: watch::Error) { if let watch::Error::Output(a, b, c) = it { let _ = watch::Error::Output(is::<&'static str>(a), is::<PathBuf>(b), is::<std::io::Error>(c)); } } };
const _: () = { fn f(it: watch::Error) { if let watch::Error::MoveTo(a) = it { let _ = watch::Error::MoveTo(is::<std::io::Error>(a)); } } };
const _: () = { fn f(it: watch::Error) { if let watch::Error::Journal(a) = it { let _ = watch::Error::Journal(is::<JournalError>(a)); } } };
const _: () = { fn f(it: watch::Error) { if let watch::Error::Client(a) = it { let _ = watch::Error::Client(is::<ClientError>(a)); } } };
const _: () = { fn f(it: watch::Error) { if let watch::Error::Send(a) = it { let _ = watch::Error::Send(is::<SendError>(a)); } } };
const _: () = { fn f(it: watch::Error) { if let watch::Error::Founding = it { let _ = watch::Error::Founding; } } };
const _: () = { fn f(it: watch::Error) { if let watch::Error::Diagnosed(a) = it { let _ = watch::Error::Diagnosed(is::<Box<dyn std::error::Error + Send + Sync>>(a)); } } };
const _: () = { fn has<T: Clone + Eq + PartialEq + Send + Sync + std::error::Error + Debug + Display>() {} let _ = has::<LabelError>; };

// watch::event
const _: () = { fn has<T: Send + Sync + Debug>() {} let _ = has::<Event<'static>>; };
const _: () = { fn f<'a>(it: Event<'a>) { if let Event::Opened { folder, journal, files, .. } = it { let _: &'a Path = folder; let _: &'a Path = journal; let _: usize = files; } } };
const _: () = { fn f<'a>(it: Event<'a>) { if let Event::Ready = it { let _ = Event::Ready; } } };
const _: () = { fn f<'a>(it: Event<'a>) { if let Event::Accepted { path, description, receipt, .. } = it { let _: &'a Path = path; let _: &'a Description = description; let _: Receipt = receipt; } } };
const _: () = { fn f<'a>(it: Event<'a>) { if let Event::AcceptedEarlier { path, image, .. } = it { let _: &'a Path = path; let _: ImageId = image; } } };
const _: () = { fn f<'a>(it: Event<'a>) { if let Event::PassedOver { path, reason, .. } = it { let _: &'a Path = path; let _: &'a str = reason; } } };
const _: () = { fn f<'a>(it: Event<'a>) { if let Event::HeldUp(a) = it { let _ = Event::HeldUp(is::<&'a watch::Error>(a)); } } };
const _: () = { fn f<'a>(it: Event<'a>) { if let Event::Resumed = it { let _ = Event::Resumed; } } };
const _: () = { fn f<'a>(it: Event<'a>) { if let Event::Backlog { files, is_held_up, .. } = it { let _: usize = files; let _: bool = is_held_up; } } };
const _: () = { fn f<'a>(it: Event<'a>) { if let Event::Notice { path, text, .. } = it { let _: Option<&'a Path> = path; let _: &'a str = text; } } };

// watch::filesystem
const _: () = { fn f(a: &Path) { let _: bool = watch::may_hide_growth(a); } };

// watch::journal
const _: () = { fn has<T: Send + Sync + std::error::Error + Debug + Display>() {} let _ = has::<JournalError>; };
const _: () = { fn f(it: JournalError) { if let JournalError::InUse(a) = it { let _ = JournalError::InUse(is::<PathBuf>(a)); } } };
const _: () = { fn f(it: JournalError) { if let JournalError::Foreign(a) = it { let _ = JournalError::Foreign(is::<PathBuf>(a)); } } };
const _: () = { fn f(it: JournalError) { if let JournalError::Damaged(a, b) = it { let _ = JournalError::Damaged(is::<PathBuf>(a), is::<u64>(b)); } } };
const _: () = { fn f(it: JournalError) { if let JournalError::Io(a, b) = it { let _ = JournalError::Io(is::<PathBuf>(a), is::<std::io::Error>(b)); } } };

// watch::path_labels
const _: () = { fn has<T: Clone + Send + Sync + Debug + FromStr>() {} let _ = has::<PathLabels>; };
const _: () = { fn f(a: &PathLabels, b: Details, c: &str) { let _: Result<Details, LabelError> = PathLabels::add_to(a, b, c); } };

// watch::patterns
const _: () = { fn has<T: Send>() {} let _ = has::<Patterns>; };
const _: () = { fn f(a: &[String], b: &[String], c: &Path) { let _: Result<Patterns, watch::Error> = Patterns::of(a, b, c); } };
const _: () = { fn f(a: &Patterns, b: &Path, c: bool) { let _: bool = Patterns::allow(a, b, c); } };
const _: () = { fn f(a: &Patterns) { let _: Vec<String> = Patterns::unmatched(a); } };

// watch::settings
const _: () = { fn has<T: Clone + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<AfterSending>; };
const _: () = { fn f(it: AfterSending) { if let AfterSending::Keep = it { let _ = AfterSending::Keep; } } };
const _: () = { fn f(it: AfterSending) { if let AfterSending::Delete = it { let _ = AfterSending::Delete; } } };
const _: () = { fn f(it: AfterSending) { if let AfterSending::MoveTo(a) = it { let _ = AfterSending::MoveTo(is::<PathBuf>(a)); } } };
const _: () = { fn has<T: Clone + Eq + PartialEq + Send + Sync + Debug>() {} let _ = has::<JournalPlace>; };
const _: () = { fn f(it: JournalPlace) { if let JournalPlace::In(a) = it { let _ = JournalPlace::In(is::<PathBuf>(a)); } } };
const _: () = { fn f(it: JournalPlace) { if let JournalPlace::Below(a) = it { let _ = JournalPlace::Below(is::<PathBuf>(a)); } } };
const _: () = { fn has<T: Clone + Send + Sync + Debug>() {} let _ = has::<watch::Settings>; };
const _: RangeInclusive<Duration> = watch::Settings::PAUSES;
const _: RangeInclusive<Duration> = watch::Settings::WAITS;
const _: () = { fn f(a: impl Into<PathBuf>, b: impl IntoIterator<Item: Into<String>>, c: JournalPlace) { let _: watch::Settings = watch::Settings::new(a, b, c); } };
const _: () = { fn f(a: &watch::Settings) { let _: &PathBuf = &a.folder; } };
const _: () = { fn f(a: &watch::Settings) { let _: &Vec<String> = &a.to; } };
const _: () = { fn f(a: &watch::Settings) { let _: &JournalPlace = &a.journal; } };
const _: () = { fn f(a: &watch::Settings) { let _: &AfterSending = &a.after_sending; } };
const _: () = { fn f(a: &watch::Settings) { let _: &Details = &a.details; } };
const _: () = { fn f(a: &watch::Settings) { let _: &Option<PathLabels> = &a.labels_from_path; } };
const _: () = { fn f(a: &watch::Settings) { let _: &bool = &a.sidecars; } };
const _: () = { fn f(a: &watch::Settings) { let _: &bool = &a.recursive; } };
const _: () = { fn f(a: &watch::Settings) { let _: &bool = &a.hidden; } };
const _: () = { fn f(a: &watch::Settings) { let _: &Vec<String> = &a.include; } };
const _: () = { fn f(a: &watch::Settings) { let _: &Vec<String> = &a.exclude; } };
const _: () = { fn f(a: &watch::Settings) { let _: &usize = &a.in_flight; } };
const _: () = { fn f(a: &watch::Settings) { let _: &Duration = &a.settle; } };
const _: () = { fn f(a: &watch::Settings) { let _: &Option<Duration> = &a.scan_every; } };
const _: () = { fn f(a: &watch::Settings) { let _: &Option<Duration> = &a.remove_after; } };
const _: () = { fn f(a: &watch::Settings) { let _: &Option<Duration> = &a.cache_time; } };
const _: () = { fn f(a: &watch::Settings) { let _: &bool = &a.resend_unproven; } };
const _: () = { fn f(a: &watch::Settings) { let _: &Option<PathBuf> = &a.metrics_file; } };

// watch::sidecar
const _: () = { fn f(a: &Description, b: &Details, c: &Path) { let _: Result<Description, LabelError> = watch::add_sidecar(a, b, c); } };

// watch::watcher
const _: () = { fn f(a: &dyn Connector, b: &watch::Settings, c: &AtomicBool, d: impl Fn(Event<'_>) + Sync) { let _: Result<(), watch::Error> = watch::run(a, b, c, d); } };
