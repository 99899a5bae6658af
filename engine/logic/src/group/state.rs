//! The replicated state: what every node computes from the same records, in the same order, to the same result.
//!
//! It judges each image record again when it is applied, and that judgement is the one that counts (promise P2): the
//! leader's admission only saves work. Nothing here depends on the node it runs on, on time or on chance; log time is
//! carried by the records.
//!
//! Each part owns its data, keeps its own invariants, and names only `shared`. A test keeps these arrows.
//!
//! | part | owns |
//! |---|---|
//! | `cluster` | identity, settings, members and their versions |
//! | `keys` | what each key allows |
//! | `sessions` | which images of a sender are decided |
//! | `images` | the images that are needed, their holders and descriptions |
//! | `inboxes` | names, rules, and which image waits where |
//! | `pools` | leases and attempts |
//! | `history` | which received images are retained |
//! | `routing` | routes and links |
//! | `trail` | who did what |
//!
//! | what spans parts | |
//! |---|---|
//! | `views` | answers, which change nothing |
//! | `transactions` | records that change several parts |
//! | `deeds` | what the audit trail says about a record |
//! | `persist` | snapshots |
//! | `mutants` | wrong decisions that the simulator must find |

mod cluster;
mod deeds;
mod history;
mod images;
mod inboxes;
mod keys;
mod mutants;
mod persist;
mod pools;
mod routing;
mod sessions;
mod shared;
mod trail;
mod transactions;
mod views;

use proto::audit::{Author, CLUSTER_NAME};
use proto::history::DEFAULT_RETAIN_MS;
use proto::ids::LogIndex;
use proto::record::{Record, RecordBody};
use proto::ring::Ring;
use proto::snapshot::ImageItem;
use proto::versions::Version;

pub use self::cluster::{Chain, Cluster, Likeness, Members, Timelines};
pub use self::history::History;
pub use self::images::Images;
pub(crate) use self::images::{Descriptions, TextPage, Texts};
pub use self::inboxes::Inboxes;
pub use self::keys::Keys;
use self::persist::frozen::Frozen;
pub(crate) use self::persist::frozen::{PageId, Tables, texts_of};
pub use self::persist::frozen::{StoredImage, images_in};
pub use self::persist::{BadSnapshot, Rebuild};
pub use self::pools::Leases;
pub use self::routing::{Links, RouteTable, text_of_unknown};
use self::sessions::Deduplication;
pub use self::sessions::{Sessions, content_of, earlier_content_of, with_input};
use self::shared::Moment;
pub use self::shared::{ApplyRule, Freed, Outcome};
pub use self::trail::Trail;
pub use self::transactions::{Standing, Wanting, id_of_returned, text_of_no_pool, text_of_pool};
pub(crate) use self::views::Fetched;
pub use self::views::{Addressed, Reader, Remembered, Scan};
#[cfg(test)]
pub(crate) use self::{persist::Life, transactions::Site};
#[cfg(test)]
pub(crate) use self::{persist::picture, transactions::PoolFeed};
use crate::seam::mutant::Mutant;

/// The replicated state.
#[derive(Clone, Debug, Default)]
pub struct State {
    cluster: Cluster,
    keys: Keys,
    sessions: Sessions,
    deduplication: Deduplication,
    images: Images,
    inboxes: Inboxes,
    leases: Leases,
    history: History,
    routes: RouteTable,
    links: Links,
    trail: Trail,
    log_time_ms: u64, // never falls
    wall_ms: u64,     // of the record that is being applied, or was last; 0 after a snapshot without pages
    applied: LogIndex,
    chain: Chain,
    timelines: Timelines,
    frozen: Option<Box<Frozen>>, // while a snapshot is made
}

impl State {
    /// Applies the record at `index`, which must come after the last applied one.
    pub fn apply(&mut self, index: LogIndex, record: &Record) -> Outcome {
        self.advance(index);
        self.log_time_ms = self.log_time_ms.max(record.time_ms);
        self.wall_ms = record.wall_ms();
        self.deduplication.sweep(self.log_time_ms);
        self.begin_postponed();
        let State { cluster, keys, images, inboxes, history, routes, .. } = &*self;
        let step = deeds::step_of(&deeds::Before { cluster, keys, images, inboxes, history, routes }, record);
        let outcome = self.carry_out(index, record);
        if let Some(step) = step.and_then(|step| step.ended_by(&outcome)) {
            let cluster = Author::new(CLUSTER_NAME, "");
            self.trail.add((index, self.wall_ms), record.by.as_deref().unwrap_or(&cluster), step);
        }
        outcome
    }

    fn carry_out(&mut self, index: LogIndex, record: &Record) -> Outcome {
        let Moment { log_ms, wall_ms, enabled } = self.now();
        match &record.body {
            // The cluster.
            RecordBody::Genesis { .. } => self.cluster.found(index, &record.body),
            RecordBody::RingChange { .. } => self.cluster.change_ring(index, &record.body, log_ms),
            RecordBody::Probe { payload } => self.cluster.note_report(payload, log_ms),
            RecordBody::Capacity(capacity) => self.cluster.note_capacity(*capacity),
            RecordBody::Gone { node, incarnation } => self.cluster.members_mut().give_up(*node, *incarnation),
            RecordBody::Slow { node, incarnation, slow } => {
                self.cluster.members_mut().mark_slow(index, *node, *incarnation, *slow)
            }
            RecordBody::Seat(seat) => self.cluster.members_mut().take_seat(index, seat),
            RecordBody::Voters { nodes } => self.cluster.members_mut().change_voters(index, nodes),
            RecordBody::Leave { node, leaving } => self.cluster.members_mut().leave(index, *node, *leaving),
            RecordBody::Removed { node, incarnation } => self.remove_member(index, *node, *incarnation),
            RecordBody::RepairRate { bytes_per_second } => self.cluster.set_repair_rate(*bytes_per_second),
            RecordBody::Set(settings) => self.set(settings),
            RecordBody::Enable { version, is_new } => {
                if self.cluster.enable(*version, *is_new) {
                    self.history.set_default_ms(if *is_new { DEFAULT_RETAIN_MS } else { 0 });
                }
                // The rules change their meaning, so a choice that is under way must be made again.
                if enabled < Version::CASELESS_ROUTES && *version >= Version::CASELESS_ROUTES {
                    self.routes.revise(index);
                }
                if !ApplyRule::HighestDeleted.holds_in(enabled) && ApplyRule::HighestDeleted.holds_in(*version) {
                    self.inboxes.align_deleted(index);
                }
                Outcome::Changed
            }
            RecordBody::Timeline { id, directory } => {
                self.timelines.begin(index, *id, *directory);
                Outcome::Changed
            }
            // Keys.
            RecordBody::Grant(grant) => self.keys.grant(grant, wall_ms),
            RecordBody::Restrict(grant) => self.keys.restrict(grant, wall_ms),
            RecordBody::Revoke { key } => self.keys.revoke(*key, wall_ms),
            RecordBody::SignIn(sign_in) => self.keys.sign_in(sign_in, wall_ms),
            // Names.
            RecordBody::Register { name, seal } => self.register(index, name, seal),
            RecordBody::Postpone(postponement) => self.postpone(postponement),
            RecordBody::ChangeRoute(change) => self.change_route(index, change),
            RecordBody::ChangeLink(change) => self.change_link(change),
            // Sending.
            RecordBody::OpenSession { sender, key } => self.sessions.open(index, sender, *key, log_ms),
            RecordBody::EndSession { session } => {
                self.sessions.end(*session);
                Outcome::Nothing
            }
            RecordBody::ExpireSessions { idle_since_ms } => {
                self.sessions.expire(*idle_since_ms, enabled);
                Outcome::Nothing
            }
            &RecordBody::Refused { image, low_water, fingerprint, refusal, .. } => {
                let refused = ImageItem { image, fingerprint, content: 0, index, refusal: Some(refusal) };
                self.sessions.refuse(&refused, low_water, log_ms)
            }
            RecordBody::Ready(ready) => self.make_ready(index, ready),
            RecordBody::Forward(forward) => self.forward(index, forward),
            // Receiving.
            RecordBody::Acked { upto } => self.acknowledge(upto),
            RecordBody::Dropped { inbox, upto, unregister } => self.drop_images(*inbox, *upto, *unregister),
            RecordBody::ChangeInbox(change, worker) => {
                self.change_inbox(index, change, worker.as_deref(), record.by.as_deref())
            }
            RecordBody::ChangeHistory(change) => self.change_history(change),
            // Copies.
            RecordBody::Lost(lost) => self.lose(index, lost),
            RecordBody::Copying(copies) => self.begin_copies(copies, None),
            RecordBody::Copied(copies) => self.finish_copies(copies, None),
            RecordBody::Replacing(copies, yielding) => self.begin_copies(copies, Some(yielding)),
            RecordBody::Replaced(copies, yielding) => self.finish_copies(copies, Some(yielding)),
            RecordBody::Released(copies) => self.release(copies),
            RecordBody::Found(copies) => self.find_again(copies),
        }
    }

    /// An entry without a record (the first of a term) was applied.
    pub fn apply_empty(&mut self, index: LogIndex) {
        self.advance(index);
        self.timelines.end(index);
        if Mutant::ForgetAtLeaderChange.is_planted() {
            self.forget_images();
        }
    }

    /// Adds the bytes of the entry that was applied last to the chain. `before` was enabled until then.
    pub fn extend_chain(&mut self, before: Version, data: &[u8]) {
        let begins = !ApplyRule::Chain.holds_in(before) && ApplyRule::Chain.holds_in(self.enabled());
        if begins || self.chain.last().is_some() {
            self.chain.extend(self.applied, data);
        }
    }

    /// Highest index applied.
    pub fn applied(&self) -> LogIndex {
        self.applied
    }

    /// The log time of the last record.
    pub fn log_time_ms(&self) -> u64 {
        self.log_time_ms
    }

    /// The checksum over the applied entries.
    pub fn chain(&self) -> &Chain {
        &self.chain
    }

    /// Which leader wrote which entries.
    pub fn timelines(&self) -> &Timelines {
        &self.timelines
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
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// The nodes.
    pub fn members(&self) -> &Members {
        self.cluster.members()
    }

    /// What keys allow.
    pub fn keys(&self) -> &Keys {
        &self.keys
    }

    /// The senders' sessions.
    pub fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    /// The images, by record.
    pub fn images(&self) -> &Images {
        &self.images
    }

    /// The inboxes, pools among them.
    pub fn inboxes(&self) -> &Inboxes {
        &self.inboxes
    }

    /// The leases of all pools.
    pub fn leases(&self) -> &Leases {
        &self.leases
    }

    /// The retained images.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// The routes.
    pub fn routes(&self) -> &RouteTable {
        &self.routes
    }

    /// The links to other clusters.
    pub fn links(&self) -> &Links {
        &self.links
    }

    /// Who did what.
    pub fn trail(&self) -> &Trail {
        &self.trail
    }

    pub(crate) fn descriptions(&self) -> &Descriptions {
        self.images.descriptions()
    }

    /// No record is judged by a stored description, so a node may move them between memory and disk.
    pub(crate) fn descriptions_mut(&mut self) -> &mut Descriptions {
        self.images.descriptions_mut()
    }

    /// Keeps only the images, without their descriptions.
    pub(crate) fn into_images(mut self) -> Images {
        *self.descriptions_mut() = Descriptions::default();
        self.images
    }

    /// Forgets the reports of versions, which differ between nodes.
    pub(crate) fn forget_reports(&mut self) {
        self.cluster.forget_reports();
    }

    /// Only a mutant forgets what recognises retries.
    pub(crate) fn forget_images(&mut self) {
        self.sessions.forget_decisions();
    }

    /// As if `Version::BASE` was enabled. It takes no index, on which the ids in tests depend.
    #[cfg(test)]
    pub(crate) fn pretend_base(&mut self) {
        self.cluster.pretend_enabled(Version::BASE);
    }

    fn now(&self) -> Moment {
        Moment { log_ms: self.log_time_ms, wall_ms: self.wall_ms, enabled: self.enabled() }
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
