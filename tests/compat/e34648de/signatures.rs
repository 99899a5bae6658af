//! Every public function and constant that e34648de added to `client`, `watch` and `gateway`, and the methods of the types of `proto`
//! that they hand out. Also the fields and variants of the types that may grow. `seal` gained nothing.
//! Items that the documentation hides are left out. Nothing here runs: it must compile.

use std::fmt::{Debug, Display};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;
use client::{AsyncClient, AsyncInbox, Client, ClientError, Details, DirectoryInbox, Erasure, Findings, Forwarded, Inbox, Job, KeySource, Query, RawBatch, Reason, RouteStatus, SendError, TakingBack, Whereabouts, Worker};
use client::health::{Health, Obstacle, Refused};
use client::request::Question;
use client::shell::replay_plan::{Places, ReplayPlan};
use proto::audit::Action;
use proto::condition::{Condition, Repair};
use proto::copies::HolderSet;
use proto::error::Refusal;
use proto::grants::Grant;
use proto::ids::{ClusterId, CoreId, ImageId, InboxId, InboxSeq, LogIndex, NodeId, ObjectId};
use proto::inboxes::InboxStatus;
use proto::routes::Choice;
use proto::timelines::Witness;
use proto::versions::Version;

fn sendable<F: Future + Send>(future: F) -> F { future }

// Client
const _: () = { fn f(a: &mut Client, b: u64) { let _: Result<(), ClientError> = Client::set_repair_rate_min(a, b); } };
const _: () = { fn f(a: &mut Client, b: &InboxStatus, c: Witness, d: &str, e: Option<ImageId>) { let _: Result<bool, ClientError> = Client::undo(a, b, c, d, e); } };
const _: () = { fn f(a: &mut Client, b: &Query) { let _: Result<u64, ClientError> = Client::count_other_spelling(a, b); } };

// AsyncClient
const _: () = { async fn f(a: &mut AsyncClient, b: u64) { let _: Result<(), ClientError> = sendable(AsyncClient::set_repair_rate_min(a, b)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &InboxStatus, c: Witness, d: &str, e: Option<ImageId>) { let _: Result<bool, ClientError> = sendable(AsyncClient::undo(a, b, c, d, e)).await; } };
const _: () = { async fn f(a: &mut AsyncClient, b: &Query) { let _: Result<u64, ClientError> = sendable(AsyncClient::count_other_spelling(a, b)).await; } };

// Refusals
const _: () = { fn f(a: &ClientError) { let _: Option<Reason> = ClientError::reason(a); } };
const _: () = { fn f(a: &SendError) { let _: Option<Reason> = SendError::reason(a); } };
const _: () = { fn has<T: Copy + Eq + Send + Sync + Debug + Display>() {} let _ = has::<Reason>; };
const _: Reason = Reason::NotFormed;
const _: Reason = Reason::Unrouted;
const _: Reason = Reason::KeyRevoked;
const _: Reason = Reason::PlainReceivers;
const _: Reason = Reason::NodeRemoved;
const _: Reason = Reason::LinkNeedsReset;
const _: () = { fn f(a: NodeId) { let _: Reason = Reason::SameNode(a); } };
const _: () = { fn f(a: Refusal, b: &str) { let _: Option<Reason> = Reason::of(a, b); } };
const _: () = { fn f(a: Reason, b: &str) { let _: bool = Reason::is_in(a, b); } };
const _: () = { fn f(a: &[(Refusal, u64)], b: &str, c: Option<&KeySource>, d: ClusterId, e: Duration) { let _: Result<(), ClientError> = client::count_refusals(a, b, c, d, e); } };

// Receiving and working
const _: () = { fn f(a: &Inbox) { let _: Option<RangeInclusive<InboxSeq>> = Inbox::last_skipped(a); } };
const _: () = { fn f(a: &AsyncInbox) { let _: Option<RangeInclusive<InboxSeq>> = AsyncInbox::last_skipped(a); } };
const _: () = { fn f(a: &DirectoryInbox) { let _: Option<RangeInclusive<InboxSeq>> = DirectoryInbox::last_skipped(a); } };
const _: () = { fn f(a: ClusterId, b: u64, c: InboxId) { let _: String = client::inbox_address_id(a, b, c); } };
const _: () = { fn has<T: Send + Debug>() {} let _ = has::<RawBatch<'static>>; };
const _: () = { fn f(a: &mut Worker, b: Duration) { let _: Result<Option<RawBatch<'_>>, ClientError> = RawBatch::take(a, b); } };
const _: () = { fn f(a: &RawBatch<'_>) { let _: &[Job] = RawBatch::jobs(a); } };
const _: () = { fn f(a: &RawBatch<'_>) { let _: bool = RawBatch::is_alone(a); } };
const _: () = { fn f(a: &mut RawBatch<'_>) { let _: Vec<Vec<u8>> = RawBatch::read(a); } };
const _: () = { fn f(a: RawBatch<'_>) { let _: Result<(), ClientError> = RawBatch::finish(a); } };
const _: () = { fn f(a: RawBatch<'_>) { let _: Result<(), ClientError> = RawBatch::give_back(a); } };

// Erasing, undoing and replaying
const _: () = { fn f(a: &Erasure, b: &Whereabouts) { let _: bool = Erasure::is_held(a, b); } };
const _: () = { fn f(a: &Erasure, b: u64) { let _: Result<(), ClientError> = Erasure::check_at_most(a, b); } };
const _: Action = Action::Undo;
const _: () = { fn has<T: Clone + Default + PartialEq + Send + Sync + Debug>() {} let _ = has::<ReplayPlan>; };
const _: () = { fn f(a: &ReplayPlan) { let _: &Option<Query> = &a.search; } };
const _: () = { fn f(a: &ReplayPlan) { let _: &u64 = &a.bytes; } };
const _: () = { fn f(a: &ReplayPlan) { let _: &Places = &a.left; } };
const _: () = { fn f(a: &ReplayPlan) { let _: &u64 = &a.passed; } };
const _: () = { fn f(a: &ReplayPlan) { let _: &Vec<InboxSeq> = &a.missing; } };
const _: () = { fn f(a: Query, b: Option<LogIndex>) { let _: ReplayPlan = ReplayPlan::of_search(a, b); } };
const _: () = { fn f(a: &mut ReplayPlan, b: &Findings, c: InboxSeq) { let _: () = ReplayPlan::on_page(a, b, c); } };
const _: () = { fn f(a: &ReplayPlan) { let _: Vec<InboxSeq> = ReplayPlan::batch(a); } };
const _: () = { fn f(a: &mut ReplayPlan, b: &Forwarded) { let _: () = ReplayPlan::on_forwarded(a, b); } };
const _: () = { fn f(a: &ReplayPlan) { let _: u64 = ReplayPlan::skipped(a); } };
const _: () = { fn has<T: Clone + Default + PartialEq + Send + Sync + Debug + serde::Serialize + serde::de::DeserializeOwned>() {} let _ = has::<Places>; };
const _: () = { fn f(a: &mut Places, b: u64, c: u64) { let _: () = Places::push(a, b, c); } };
const _: () = { fn f(a: &Places) { let _: Vec<(u64, u64)> = Vec::from_iter(Places::runs(a)); } };
const _: () = { fn f(a: &Places) { let _: Vec<u64> = Vec::from_iter(Places::iter(a)); } };
const _: () = { fn f(a: &Places) { let _: u64 = Places::count(a); } };

// Labels and routes
const _: () = { fn f(a: &Details, b: &Details) { let _: bool = Details::has_exact_labels_of(a, b); } };
const _: () = { fn f(a: &Details) { let _: bool = Details::has_booleans(a); } };
const _: () = { fn f(a: &Details) { let _: Vec<Details> = Vec::from_iter(Details::other_spellings(a)); } };
const _: () = { fn f(a: &Choice<'_>) { let _: &Vec<usize> = &a.case_misses; } };
const _: () = { fn f(a: &RouteStatus) { let _: &Vec<u64> = &a.case_misses; } };
const _: () = { fn f(a: &RouteStatus, b: usize) { let _: u64 = RouteStatus::case_misses_of(a, b); } };
const _: () = { fn f(a: &watch::PathLabels, b: Details, c: &str) { let _: Result<Details, watch::LabelError> = watch::PathLabels::add_as_in_path(a, b, c); } };

// Keys
const _: () = { fn f(a: &Grant, b: &str) { let _: bool = Grant::may_receive(a, b); } };
const _: () = { fn f(a: &Grant) { let _: bool = Grant::may_audit(a); } };
const _: () = { fn f(a: &Grant) { let _: Vec<&str> = Vec::from_iter(Grant::receiving(a)); } };
const _: () = { fn f(a: &Grant) { let _: Vec<&str> = Vec::from_iter(Grant::reading(a)); } };
const _: () = { fn f(a: Grant, b: &[String], c: bool) { let _: Grant = Grant::with_reading(a, b, c); } };

// Health and repairs
const _: () = { fn f(a: &Health) { let _: &Vec<Refused> = &a.refused; } };
const _: () = { fn has<T: Copy + Eq + Send + Sync + Debug>() {} let _ = has::<Refused>; };
const _: () = { fn f(a: &Refused) { let _: &Refusal = &a.refusal; } };
const _: () = { fn f(a: &Refused) { let _: &u64 = &a.times; } };
const _: () = { fn f(a: &Refused) { let _: String = Refused::reason(a); } };
const _: () = { fn f(a: &Refused) { let _: &'static str = Refused::remedy(a); } };
const _: () = { fn f(a: &client::health::Findings<'_>, b: NodeId) { let _: Option<Obstacle> = Obstacle::to_losing(a, b); } };
const _: () = { fn f(a: &Condition) { let _: &Option<bool> = &a.reads_all; } };
const _: () = { fn f(a: &Condition) { let _: &Option<Vec<HolderSet>> = &a.holder_sets; } };
const _: () = { fn f(a: &Condition) { let _: &Option<Repair> = &a.repair; } };
const _: () = { fn f(a: &Condition) { let _: &Vec<(Refusal, u64)> = &a.refused_lately; } };
const _: () = { fn has<T: Copy + Default + Eq + Send + Sync + Debug>() {} let _ = has::<Repair>; };
const _: () = { fn f(a: &Repair) { let _: &u64 = &a.missing_bytes; } };
const _: () = { fn f(a: &Repair) { let _: &u64 = &a.own_bytes; } };
const _: () = { fn f(a: &Repair) { let _: &u64 = &a.bytes_per_second; } };
const _: () = { fn f(a: &Repair) { let _: &u64 = &a.bytes_per_second_min; } };
const _: () = { fn has<T: Clone + Default + Eq + Send + Sync + Debug>() {} let _ = has::<HolderSet>; };
const _: () = { fn f(a: &HolderSet) { let _: &Vec<NodeId> = &a.nodes; } };
const _: () = { fn f(a: &HolderSet) { let _: &u64 = &a.images; } };
const _: () = { fn f(a: Vec<NodeId>, b: u64) { let _: HolderSet = HolderSet::new(a, b); } };
const _: () = { fn has<T: Send + Debug>() {} let _ = has::<TakingBack<'static>>; };
const _: () = { fn f(a: &str, b: CoreId, c: Option<&KeySource>, d: ClusterId, e: Duration) { let _: Result<TakingBack<'_>, ClientError> = TakingBack::open(a, b, c, d, e); } };
const _: () = { fn f(a: &mut TakingBack<'_>) { let _: Result<Vec<ObjectId>, ClientError> = TakingBack::damaged(a); } };
const _: () = { fn f(a: &mut TakingBack<'_>) { let _: Result<u64, ClientError> = TakingBack::unconfirmed(a); } };
const _: () = { fn f(a: &mut TakingBack<'_>) { let _: Result<u64, ClientError> = TakingBack::repairing(a); } };
const _: () = { fn f(a: &mut TakingBack<'_>) { let _: Result<Vec<ObjectId>, ClientError> = TakingBack::stranded(a); } };
const _: () = { fn f(a: &mut TakingBack<'_>, b: ObjectId, c: u64, d: &[u8]) { let _: Result<(), ClientError> = TakingBack::send(a, b, c, d); } };
const _: () = { fn has<T: Copy + Default + Ord + std::hash::Hash + Send + Sync + Debug>() {} let _ = has::<ObjectId>; };

// Sessions
const _: () = { fn f(it: Question) { if let Question::RepairRate { 0: a, .. } = it { let _: u64 = a; } } };
const _: Version = Version::LAST_COPIES;
const _: Version = Version::REPAIR_RATE;
const _: Version = Version::BOOLEANS;
const _: Version = Version::READERS;
const _: Version = Version::UNDO;
const _: Version = Version::REFUSALS;

// The gateway
const _: () = { fn f(a: gateway::Settings, b: Vec<PathBuf>, c: u64) { let _: gateway::Settings = gateway::Settings::beside_node(a, b, c); } };
