//! The contents of a snapshot of the replicated state, in pieces. Their file: `logic::group::snapshot::layout`.
//!
//! ```text
//! head; routes by name; grants by key; inboxes by id; sessions by id; images that sessions remember, by id;
//! images of pools that are not fresh, by place; their outputs by place and number;
//! the keys of ordered pools by hash; their images by place; spent leases by id;
//! dedup records by key; events by record; finishers by place; undelivered images by record
//! ```
//! A piece has items of one or more of these lists. The images that wait in an inbox are not listed again: they are the
//! undelivered images for that inbox whose record is above `acked_record`, in order.
//!
//! A root, the main file of a paged snapshot, has no sessions and images. They are in [pages](crate::pages), which it
//! lists last, after the interned values that they refer to.

use std::sync::Arc;

use wire_derive::Wire;

use crate::audit::AuditEvent;
use crate::capacity::NodeCapacity;
use crate::description::Description;
use crate::grants::Grant;
use crate::history::Retention;
use crate::ids::{
    ClusterId, Fingerprint, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId, Sequence, SessionId,
};
use crate::key_restrictions::KeyRestrictions;
use crate::links::Link;
use crate::log_checksum::Checkpoint;
use crate::pages::{DescriptionPageItem, HoldersItem, PageRef, PartiesItem};
use crate::pools::WorkStatus;
use crate::postponed_limits::PostponedChange;
use crate::refusal::Refusal;
use crate::ring::Ring;
use crate::routes::RouteStatus;
use crate::rules::Rules;
use crate::timelines::Timeline;
use crate::versions::{Version, VersionRange};

/// The most items that one piece has, in all its lists together.
pub const PIECE_ITEMS_MAX: usize = 256;

/// A part of a snapshot. Only the first piece has the head.
#[derive(Clone, Debug, Default, PartialEq, Wire)]
#[wire(table = snapshot::Piece)]
pub struct SnapshotPiece {
    /// What a snapshot has only once.
    pub head: Option<SnapshotHead>,
    /// What keys allow, ascending by key.
    #[wire(with = sparse)]
    pub grants: Vec<Arc<Grant>>,
    /// Receivers, ascending.
    #[wire(with = sparse)]
    pub inboxes: Vec<InboxItem>,
    /// Open sessions, ascending.
    #[wire(with = sparse)]
    pub sessions: Vec<SessionItem>,
    /// Images that a session remembers, ascending.
    #[wire(with = sparse)]
    pub images: Vec<ImageItem>,
    /// Images that some receiver has not acknowledged, ascending by record.
    #[wire(with = sparse)]
    pub undelivered: Vec<UndeliveredItem>,
    /// Images of pools that are not fresh.
    #[wire(with = sparse, name = outs)]
    pub attempted: Vec<AttemptedItem>,
    /// Leases that have ended before their time.
    #[wire(with = sparse)]
    pub spent: Vec<SpentLeaseItem>,
    /// Dedup records, ascending by key.
    #[wire(with = sparse, name = slips)]
    pub dedup_records: Vec<DedupItem>,
    /// The restrictions of the keys in `grants` that have any. They do not count as items.
    #[wire(with = sparse, name = terms)]
    pub restrictions: Vec<KeyRestrictions>,
    /// The senders of sessions.
    #[wire(with = sparse)]
    pub senders: Vec<PartiesItem>,
    /// The senders and receivers of images.
    #[wire(with = sparse)]
    pub parties: Vec<PartiesItem>,
    /// The holders of images.
    #[wire(with = sparse)]
    pub holders: Vec<HoldersItem>,
    /// Pages of descriptions, ascending.
    #[wire(with = sparse, name = described)]
    pub description_pages: Vec<DescriptionPageItem>,
    /// Pages of rows; those of each table ascend.
    #[wire(with = sparse)]
    pub pages: Vec<PageRef>,
    /// A route. It may be large, so it has a piece of its own.
    pub route: Option<Arc<RouteStatus>>,
    /// The audit trail, ascending.
    #[wire(with = sparse)]
    pub events: Vec<AuditEvent>,
    /// The reviewers who have finished retained images.
    #[wire(with = sparse)]
    pub finishers: Vec<FinisherItem>,
    /// The accepted outputs of the images in `attempted`. Empty before version 14.
    #[wire(with = sparse)]
    pub outputs: Vec<OutputItem>,
    /// The keys of ordered pools. Empty before version 14.
    #[wire(with = sparse)]
    pub order_keys: Vec<OrderKeyItem>,
    /// The images of ordered pools.
    #[wire(with = sparse)]
    pub ordered_places: Vec<OrderedPlaceItem>,
}

/// See `SnapshotPiece::head`.
#[derive(Clone, Debug, PartialEq, Wire)]
#[wire(table = snapshot::Head)]
pub struct SnapshotHead {
    /// The cluster whose state this is.
    pub cluster: ClusterId,
    /// How many nodes must store an image before it is accepted.
    pub copies: u8,
    /// The largest image that the cluster accepts.
    pub image_bytes_max: u64,
    /// Log time: the latest time in any record so far.
    pub log_time_ms: u64,
    /// The members, and which of them are up.
    pub ring: Ring,
    /// Nodes that have rejoined, each with the nonce of the data directory with which it last did. Ascending by node.
    #[wire(with = sparse)]
    pub rejoined: Vec<(NodeId, u128)>,
    /// The links to other clusters, by name.
    #[wire(with = sparse)]
    pub links: Vec<Link>,
    /// Nodes that are down, ascending.
    #[wire(with = sparse)]
    pub down: Vec<(NodeId, DownNode)>,
    /// After how many seconds such a node counts as gone; 0 in snapshots of older programs.
    pub gone_s: u32,
    /// How many nodes should vote; 0 in snapshots of older programs.
    pub voters: u8,
    /// Nodes that were removed, each with its last incarnation. Ascending.
    #[wire(with = sparse)]
    pub removed: Vec<(NodeId, Incarnation)>,
    /// Images that may wait for one receiver; 0 in snapshots of older programs.
    pub inbox_images_max: u64,
    /// Their bytes; 0 in snapshots of older programs.
    pub inbox_bytes_max: u64,
    /// The version whose records the cluster uses.
    pub enabled: Version,
    /// What members said about their versions, ascending. Snapshots of the first release have none.
    #[wire(with = sparse)]
    pub reports: Vec<(NodeId, ReportedVersion)>,
    /// A change of the limits for all inboxes that has not begun.
    pub postponed: Option<PostponedChange>,
    /// The chained checksum of all entries since version 9 was enabled.
    #[wire(with = zero)]
    pub chain: Option<u64>,
    /// Some of its earlier values, ascending.
    #[wire(with = sparse)]
    pub checkpoints: Vec<Checkpoint>,
    /// Whether this is a root.
    pub is_paged: bool,
    /// See `RecordBody::Genesis`.
    #[wire(name = recent)]
    pub is_new: bool,
    /// Whether an operator has set `inbox_images_max`.
    pub has_own_images_max: bool,
    /// Whether an operator has set `inbox_bytes_max`.
    pub has_own_bytes_max: bool,
    /// What members said about their capacity, ascending.
    #[wire(with = sparse)]
    pub capacities: Vec<NodeCapacity>,
    /// See `Histories::default_ms`.
    pub retain_ms: u64,
    /// In a root: the leader's wall clock at the last record.
    pub wall_ms: u64,
    /// See `RoutePage::revision`.
    pub routes_revision: LogIndex,
    /// The latest timelines, ascending.
    #[wire(with = sparse)]
    pub timelines: Vec<Timeline>,
    /// The last fingerprint of a data directory that a `RecordBody::Timeline` named.
    pub directory: u64,
    /// The last timeline that began in another directory; 0 if none did.
    pub restored: u64,
    /// See `AuditPage::forgotten`.
    pub forgotten: u64,
    /// See `AuditPage::forgotten_ms`.
    pub forgotten_ms: u64,
    /// See `RecordBody::RepairRate`.
    pub repair_rate_min: u64,
    /// The known archives of pools. Empty before version 14.
    #[wire(with = sparse)]
    pub archives: Vec<crate::archives::KnownArchive>,
    /// No image with a later record was deleted unreceived. 0 before version 14.
    pub highest_deleted: LogIndex,
    /// The latest elections, ascending. Empty before version 14.
    #[wire(with = sparse)]
    pub elections: Vec<crate::elections::Election>,
}

/// What a member said last about its version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReportedVersion {
    /// Log time at which it did.
    pub time_ms: u64,
    /// What it said.
    pub versions: VersionRange,
}

/// A node that is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DownNode {
    /// Log time at which it was marked as down.
    pub since_ms: u64,
    /// Whether it is not expected back.
    pub is_gone: bool,
}

/// A client and its inbox.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = snapshot::Inbox)]
pub struct InboxItem {
    pub inbox: InboxId,
    /// The client's name.
    pub name: Arc<str>,
    /// The last sequence that it acknowledged.
    pub acked: InboxSeq,
    /// The record that made the image at `acked` ready; 0 if there is none.
    pub acked_record: LogIndex,
    /// The public key for which its images are sealed; empty if there is none.
    #[wire(with = sparse)]
    pub seal: String,
    /// Set if the inbox is a pool, or ever had rules.
    pub extra: Option<InboxExtras>,
    /// In a root: the last place that was given to an image.
    pub last: InboxSeq,
    /// In a root: the bytes of the images that wait.
    pub bytes: u64,
    /// See `PoolOrder::by`. Empty unless it is an ordered pool.
    #[wire(with = sparse)]
    pub order_by: String,
}

/// A sender's session.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = snapshot::Session)]
pub struct SessionItem {
    pub session: SessionId,
    /// The name of the sender.
    pub sender: Arc<str>,
    /// The sender's key for the session.
    pub key: u128,
    /// Sequences below this are finished.
    pub low_water: Sequence,
    /// The first image that is not decided.
    pub next: Sequence,
    /// Log time of its last record.
    pub used_ms: u64,
}

/// An image that a session remembers, so that a retry is recognised.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = snapshot::Image)]
pub struct ImageItem {
    pub image: ImageId,
    /// Length and checksum.
    pub fingerprint: Fingerprint,
    /// Checksum of file name and receivers.
    pub content: u64,
    /// The record that decided it.
    pub index: LogIndex,
    /// Why it was refused; `None` if it was accepted.
    #[wire(with = zero)]
    pub refusal: Option<Refusal>,
}

/// An image that some receiver has not acknowledged.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = snapshot::Undelivered)]
pub struct UndeliveredItem {
    /// The record that made it ready.
    pub index: LogIndex,
    pub image: ImageId,
    /// Length and checksum.
    pub fingerprint: Fingerprint,
    /// The receivers that this record names, including those that have acknowledged the image.
    pub receivers: Vec<InboxId>,
    /// The cores that have the bytes; none if the image is damaged.
    pub holders: Vec<Holder>,
    /// The cores that are getting the bytes.
    #[wire(with = sparse, name = coming)]
    pub incoming: Vec<Holder>,
    /// The name of the sender.
    pub sender: Arc<str>,
    /// What its sender says about it.
    #[wire(parts(name, details))]
    pub description: Description,
    /// When it was accepted, in seconds by the leader's wall clock.
    pub accepted_s: u32,
    /// When it was accepted, by log time; 0 if that was before version 8.
    pub log_ms: u64,
}

/// What only some inboxes have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = snapshot::Extra)]
pub struct InboxExtras {
    /// Whether it is a pool.
    pub is_pool: bool,
    /// Its rules.
    pub rules: Rules,
    /// When it first got any, by log time. Images of an unknown age count from then.
    pub since_ms: u64,
    /// See `InboxStatus`.
    pub expired: u64,
    /// See `InboxStatus`.
    pub dropped: u64,
    /// A change of its limits that has not begun.
    pub postponed: Option<PostponedChange>,
    /// `None` if it has the cluster's default.
    pub retention: Option<Retention>,
    /// Its places whose images were erased, since version 10. They count for no limit.
    pub erased_images: u64,
    /// The bytes that those had.
    pub erased_bytes: u64,
}

/// An image of a pool that is not fresh.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = snapshot::Out)]
pub struct AttemptedItem {
    /// The pool.
    pub inbox: InboxId,
    /// Its place.
    pub place: InboxSeq,
    /// The record that accepted it.
    pub record: LogIndex,
    /// Its stage and attempts.
    pub work: WorkStatus,
    /// When its lease or its wait is over, by log time.
    pub until_ms: u64,
    /// Its lease; 0 unless it is leased.
    pub lease: u64,
    /// When that began.
    pub since_ms: u64,
    /// Whether it had failed before that lease, which named its place.
    pub was_failed: bool,
    /// The worker that has it, or had it last; empty if that gave no name.
    #[wire(with = sparse)]
    pub worker: String,
    /// The last lease that ran out, until its worker has said how the attempt ended; or 0.
    pub lapsed: u64,
    /// The highest number of its further outputs that were accepted, in all attempts.
    pub outputs: u32,
    /// It is leased together with other images.
    pub is_shared: bool,
    /// Who has it, if the lease named its place; otherwise empty.
    #[wire(with = sparse)]
    pub reviewer: String,
    /// A reviewer has rejected it. `worker` then names that reviewer.
    pub is_rejected: bool,
}

/// The last further output that was accepted under one number, while its input is in its pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(table = snapshot::AcceptedOutput)]
pub struct OutputItem {
    /// The pool.
    pub inbox: InboxId,
    /// The input's place.
    pub place: InboxSeq,
    /// The output's number, counted from 1.
    pub number: u32,
    /// A checksum of its bytes, description and receivers.
    pub content: u64,
}

/// A key of an ordered pool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = snapshot::OrderKey)]
pub struct OrderKeyItem {
    /// The pool.
    pub inbox: InboxId,
    /// See `order_key_hash`.
    pub key: u64,
    /// The `WorkerInfo::owner` that has leased its images last; 0 if none has, or if that lease ran out.
    pub owner: u64,
    /// When it was last leased, or began to wait or to be without images; by log time.
    pub since_ms: u64,
    /// The highest place that a worker has finished.
    pub finished: InboxSeq,
    /// The owner has finished that place, and nothing has failed since.
    pub is_unbroken: bool,
}

/// An image of an ordered pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(table = snapshot::OrderedPlace)]
pub struct OrderedPlaceItem {
    /// The pool.
    pub inbox: InboxId,
    /// Its place.
    pub place: InboxSeq,
    /// See `order_key_hash`.
    pub key: u64,
    /// It has failed, and its key has gone on without it.
    pub is_set_aside: bool,
}

/// Who has finished a retained image, under a lease that named its place.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = snapshot::Finisher)]
pub struct FinisherItem {
    /// The pool.
    pub inbox: InboxId,
    /// The image's place.
    pub place: InboxSeq,
    /// The reviewer.
    pub name: String,
}

/// The last image with an ETag from one sender to one receiver under one path.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = snapshot::Slip)]
pub struct DedupItem {
    /// A hash of those three.
    pub key: u128,
    /// As in `ImageItem`.
    pub content: u64,
    /// When it was accepted, by log time.
    pub log_ms: u64,
    /// What its sender may learn.
    #[wire(name = slip)]
    pub dedup_record: crate::dedup::DedupRecord,
    /// The receiver; 0 before version 9.
    pub inbox: InboxId,
}

/// A lease that has no image any more. Until its time is over, a late request must not give it another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(table = snapshot::Spent)]
pub struct SpentLeaseItem {
    /// The pool.
    pub inbox: InboxId,
    /// The lease.
    pub lease: u64,
    /// When it is forgotten, by log time.
    pub until_ms: u64,
}
