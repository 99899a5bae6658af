//! The replicated state: what every node computes from the same records, in the same order, to the same result.
//!
//! The state checks each image record again when it is applied, and that check is the authoritative one (promise P2):
//! the leader's admission only saves work. Nothing here depends on the node it runs on, on time or on chance; log time
//! is carried by the records.
//!
//! Each part owns its data, keeps its own invariants, and names only `shared`. A test enforces these dependencies.
//!
//! | part | owns |
//! |---|---|
//! | `cluster` | identity, settings, members and their versions |
//! | `keys` | what each key allows |
//! | `sessions` | which images of a sender are decided |
//! | `images` | the images that are needed, their holders and descriptions |
//! | `inboxes` | names, rules, and which image waits where |
//! | `pools` | leases and attempts |
//! | `key_queues` | the keys of ordered pools, and their owners |
//! | `history` | which received images are retained |
//! | `routing` | routes and links |
//! | `audit_trail` | who did what |
//!
//! | what spans parts | |
//! |---|---|
//! | `views` | answers, which change nothing |
//! | `transactions` | records that change several parts |
//! | `audit_steps` | what the audit trail says about a record |
//! | `persist` | snapshots |
//! | `mutants` | deliberate bugs that the simulator must find |

mod audit_steps;
mod audit_trail;
mod cluster;
mod history;
mod images;
mod inboxes;
mod key_queues;
mod keys;
mod mutants;
mod persist;
mod pools;
mod routing;
mod sessions;
mod shared;
mod transactions;
mod views;

use std::time::Duration;

use proto::audit::{Author, CLUSTER_NAME};
use proto::history::DEFAULT_RETAIN_MS;
use proto::ids::LogIndex;
use proto::record::{Record, RecordBody};
use proto::ring::Ring;
use proto::snapshot::ImageItem;
use proto::time::{LogTime, WallTime};
use proto::versions::Version;

pub use self::audit_trail::AuditTrail;
pub use self::cluster::{ChecksumChain, ClusterState, ElectionList, LogMatch, MemberTable, TimelineList};
pub use self::history::RetainedImages;
pub use self::images::ImageTable;
pub(crate) use self::images::{DescriptionPage, Descriptions, PackedDescriptions};
pub use self::inboxes::InboxTable;
pub use self::key_queues::{KeyIndex, KeyQueues, WaitingKey};
pub use self::keys::KeyTable;
use self::persist::frozen::FrozenState;
pub(crate) use self::persist::frozen::{FrozenTables, PageId, decode_descriptions};
pub use self::persist::frozen::{StoredImage, images_in};
pub use self::persist::{BadSnapshot, StateBuilder};
pub use self::pools::LeaseTable;
pub use self::routing::{LinkTable, RouteTable};
use self::sessions::Deduplication;
pub use self::sessions::{SessionTable, content_checksum, earlier_content_checksum, with_input};
use self::shared::ApplyContext;
pub use self::shared::{ApplyOutcome, ApplyRule, Freed};
pub use self::transactions::{AcceptanceStatus, CopyNeed, returned_image_id};
pub(crate) use self::views::FetchedDescriptions;
pub use self::views::{ImageScan, KnownImage, Recipients, StateReader};
#[cfg(test)]
pub(crate) use self::{persist::RecordGenerator, transactions::TestCluster};
#[cfg(test)]
pub(crate) use self::{persist::debug_dump, transactions::PoolFeed};
use crate::io::mutant::Mutant;

/// The replicated state.
#[derive(Clone, Debug, Default)]
pub struct State {
    cluster: ClusterState,
    keys: KeyTable,
    sessions: SessionTable,
    deduplication: Deduplication,
    images: ImageTable,
    inboxes: InboxTable,
    leases: LeaseTable,
    key_queues: KeyQueues,
    history: RetainedImages,
    routes: RouteTable,
    links: LinkTable,
    audit_trail: AuditTrail,
    log_time: LogTime,   // never falls
    wall_time: WallTime, // of the record that is being applied, or was last; 0 after a snapshot without pages
    applied: LogIndex,
    checksum_chain: ChecksumChain,
    timelines: TimelineList,
    elections: ElectionList,
    frozen: Option<Box<FrozenState>>, // while a snapshot is made
}

impl State {
    /// Applies the record at `index`, which must come after the last applied one.
    pub fn apply(&mut self, index: LogIndex, record: &Record) -> ApplyOutcome {
        self.advance(index);
        self.log_time = self.log_time.max(LogTime::from_millis(record.time_ms));
        self.wall_time = WallTime::from_millis(record.wall_ms());
        self.deduplication.sweep(self.log_time);
        self.apply_due_postponed();
        let State { cluster, keys, images, inboxes, history, routes, .. } = &*self;
        let step = audit_steps::audit_draft(
            &audit_steps::StateBefore { cluster, keys, images, inboxes, history, routes },
            record,
        );
        let outcome = self.dispatch(index, record);
        self.settle_keys(&record.body);
        if let Some(step) = step.and_then(|step| step.with_outcome(&outcome)) {
            let cluster = Author::new(CLUSTER_NAME, "");
            self.audit_trail.add(index, self.wall_time, record.by.as_deref().unwrap_or(&cluster), step);
        }
        outcome
    }

    fn dispatch(&mut self, index: LogIndex, record: &Record) -> ApplyOutcome {
        let ApplyContext { log_time, wall_time, enabled } = self.apply_context();
        match &record.body {
            // The cluster.
            RecordBody::Genesis { .. } => self.cluster.apply_genesis(index, &record.body),
            RecordBody::RingChange { .. } => self.cluster.change_ring(index, &record.body, log_time),
            RecordBody::Probe { payload } => self.cluster.record_version_report(payload, log_time),
            RecordBody::Capacity(capacity) => self.cluster.record_capacity(*capacity),
            RecordBody::Gone { node, incarnation } => self.cluster.members_mut().mark_gone(*node, *incarnation),
            RecordBody::Slow { node, incarnation, slow } => {
                self.cluster.members_mut().mark_slow(index, *node, *incarnation, *slow)
            }
            RecordBody::Far { node, incarnation, far } => {
                self.cluster.members_mut().mark_far(index, *node, *incarnation, *far)
            }
            RecordBody::Seat(seat) => self.cluster.members_mut().set_seat(index, seat),
            RecordBody::Voters { nodes } => self.cluster.members_mut().change_voters(index, nodes),
            RecordBody::Leave { node, leaving } => self.cluster.members_mut().leave(index, *node, *leaving),
            RecordBody::Removed { node, incarnation } => self.remove_member(index, *node, *incarnation),
            RecordBody::RepairRate { bytes_per_second } => self.cluster.set_repair_rate(*bytes_per_second),
            RecordBody::Set(settings) => self.set(settings),
            RecordBody::Enable { version, is_new } => {
                if self.cluster.enable(*version, *is_new) {
                    self.history.set_default_retention(Duration::from_millis(if *is_new {
                        DEFAULT_RETAIN_MS
                    } else {
                        0
                    }));
                }
                // Route rules change their meaning here, so images that were routed but not yet accepted must be routed
                // again.
                if enabled < Version::CASELESS_ROUTES && *version >= Version::CASELESS_ROUTES {
                    self.routes.revise(index);
                }
                if !ApplyRule::HighestDeleted.applies_in(enabled) && ApplyRule::HighestDeleted.applies_in(*version) {
                    self.inboxes.align_deleted(index);
                }
                ApplyOutcome::Changed
            }
            RecordBody::Timeline { id, directory, election } => {
                self.timelines.begin(index, *id, *directory);
                if let Some(election) = election
                    && ApplyRule::Elections.applies_in(enabled)
                {
                    self.elections.add(*election);
                }
                ApplyOutcome::Changed
            }
            RecordBody::Elected { election } => {
                self.elections.add(*election);
                ApplyOutcome::Nothing
            }
            // Keys.
            RecordBody::Grant(grant) => self.keys.grant(grant, wall_time),
            RecordBody::Restrict(grant) => self.keys.restrict(grant, wall_time),
            RecordBody::Revoke { key } => self.keys.forget_grant(*key, wall_time),
            RecordBody::SignIn(sign_in) => self.keys.sign_in(sign_in, wall_time),
            // Names.
            RecordBody::Register { name, seal } => self.register(index, name, seal),
            RecordBody::Postpone(postponement) => self.postpone(postponement),
            RecordBody::ChangeRoute(change) => self.change_route(index, change),
            RecordBody::ChangeLink(change) => self.change_link(change),
            // Sending.
            RecordBody::OpenSession { sender, key } => self.sessions.open(index, sender, *key, log_time),
            RecordBody::EndSession { session } => {
                self.sessions.end(*session);
                ApplyOutcome::Nothing
            }
            RecordBody::ExpireSessions { idle_since_ms } => {
                self.sessions.expire(LogTime::from_millis(*idle_since_ms), enabled);
                ApplyOutcome::Nothing
            }
            &RecordBody::Refused { image, low_water, fingerprint, refusal, .. } => {
                let refused = ImageItem { image, fingerprint, content: 0, index, refusal: Some(refusal) };
                self.sessions.refuse(&refused, low_water, log_time)
            }
            RecordBody::Ready(ready) => self.apply_ready(index, ready),
            RecordBody::Forward(forward) => self.forward(index, forward),
            // Receiving.
            RecordBody::Acked { upto } => self.acknowledge(upto),
            RecordBody::Dropped { inbox, upto, unregister } => self.drop_images(*inbox, *upto, *unregister),
            RecordBody::ChangeInbox(change, worker) => {
                self.change_inbox(index, change, worker.as_deref(), record.by.as_deref())
            }
            RecordBody::ChangeHistory(change) => self.change_history(change),
            // Copies.
            RecordBody::Lost(lost) => self.remove_lost_holder(index, lost),
            RecordBody::Copying(copies) => self.begin_copies(copies, None),
            RecordBody::Copied(copies) => self.finish_copies(copies, None),
            RecordBody::Replacing(copies, yielding) => self.begin_copies(copies, Some(yielding)),
            RecordBody::Replaced(copies, yielding) => self.finish_copies(copies, Some(yielding)),
            RecordBody::Released(copies) => self.release(copies),
            RecordBody::Found(copies) => self.mark_found(copies),
        }
    }

    /// An entry without a record (the first of a term) was applied.
    pub fn apply_empty(&mut self, index: LogIndex) {
        self.advance(index);
        self.timelines.end(index);
        if Mutant::ForgetAtLeaderChange.is_planted() {
            self.forget_decisions();
        }
    }

    /// Adds the bytes of the last applied entry to the checksum chain. `before` is the version that was enabled before
    /// it.
    pub fn extend_checksum_chain(&mut self, before: Version, data: &[u8]) {
        let begins = !ApplyRule::Chain.applies_in(before) && ApplyRule::Chain.applies_in(self.enabled());
        if begins || self.checksum_chain.last().is_some() {
            self.checksum_chain.extend(self.applied, data);
        }
    }

    /// Highest index applied.
    pub fn applied(&self) -> LogIndex {
        self.applied
    }

    /// The log time of the last record.
    pub fn log_time(&self) -> LogTime {
        self.log_time
    }

    /// The checksum over the applied entries.
    pub fn checksum_chain(&self) -> &ChecksumChain {
        &self.checksum_chain
    }

    /// Which leader wrote which entries.
    pub fn timelines(&self) -> &TimelineList {
        &self.timelines
    }

    /// The latest elections.
    pub fn elections(&self) -> &ElectionList {
        &self.elections
    }

    /// The version whose records the cluster uses.
    pub fn enabled(&self) -> Version {
        self.cluster.versions().enabled()
    }

    /// Members and who is up.
    pub fn ring(&self) -> &Ring {
        self.members().ring()
    }

    /// Identity and settings.
    pub fn cluster(&self) -> &ClusterState {
        &self.cluster
    }

    /// The nodes.
    pub fn members(&self) -> &MemberTable {
        self.cluster.members()
    }

    /// What keys allow.
    pub fn keys(&self) -> &KeyTable {
        &self.keys
    }

    /// The senders' sessions.
    pub fn sessions(&self) -> &SessionTable {
        &self.sessions
    }

    /// The images, by record.
    pub fn images(&self) -> &ImageTable {
        &self.images
    }

    /// The inboxes, pools among them.
    pub fn inboxes(&self) -> &InboxTable {
        &self.inboxes
    }

    /// The leases of all pools.
    pub fn leases(&self) -> &LeaseTable {
        &self.leases
    }

    /// The keys of ordered pools.
    pub fn key_queues(&self) -> &KeyQueues {
        &self.key_queues
    }

    /// The retained images.
    pub fn history(&self) -> &RetainedImages {
        &self.history
    }

    /// The routes.
    pub fn routes(&self) -> &RouteTable {
        &self.routes
    }

    /// The links to other clusters.
    pub fn links(&self) -> &LinkTable {
        &self.links
    }

    /// Who did what.
    pub fn audit_trail(&self) -> &AuditTrail {
        &self.audit_trail
    }

    pub(crate) fn descriptions(&self) -> &Descriptions {
        self.images.descriptions()
    }

    /// Applying a record never depends on a stored description, so a node may move them between memory and disk.
    pub(crate) fn descriptions_mut(&mut self) -> &mut Descriptions {
        self.images.descriptions_mut()
    }

    /// Keeps only the images, without their descriptions.
    pub(crate) fn into_images(mut self) -> ImageTable {
        *self.descriptions_mut() = Descriptions::default();
        self.images
    }

    /// Forgets the reports of versions, which differ between nodes.
    pub(crate) fn forget_version_reports(&mut self) {
        self.cluster.forget_version_reports();
    }

    /// Forgets the decisions by which retries are recognised. Only a mutant calls this.
    pub(crate) fn forget_decisions(&mut self) {
        self.sessions.forget_decisions();
    }

    /// Acts as if `Version::BASE` were enabled, without using up a log index: the ids in tests depend on the indexes.
    #[cfg(test)]
    pub(crate) fn pretend_base(&mut self) {
        self.cluster.pretend_enabled(Version::BASE);
    }

    fn apply_context(&self) -> ApplyContext {
        ApplyContext { log_time: self.log_time, wall_time: self.wall_time, enabled: self.enabled() }
    }

    /// The log time. A planted `mutant` wrongly takes the wall clock for it.
    fn log_time_unless(&self, mutant: Mutant) -> LogTime {
        if mutant.is_planted() { LogTime::from_millis(self.wall_time.as_millis()) } else { self.log_time }
    }

    fn advance(&mut self, index: LogIndex) {
        let is_new = index > self.applied || Mutant::ApplyTwice.is_planted();
        assert!(is_new, "entry {index:?} applied again or out of order, applied {:?}", self.applied);
        self.applied = index;
    }
}

#[cfg(test)]
#[path = "state_test.rs"]
mod tests;
