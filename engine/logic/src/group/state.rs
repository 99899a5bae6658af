//! The replicated state: what every node computes from the same records, in the same order, to the same result.
//!
//! It judges each image record again when it is applied, and that judgement is the one that counts (promise P2): the
//! leader's admission only saves work. Nothing here depends on the node it runs on, on time or on chance; log time is
//! carried by the records.
//!
//! Images, their places and sessions are rows of packed tables. Descriptions go to disk, and applying a record never reads it.

mod addressing;
mod attempts;
mod batches;
mod budget;
mod chain;
mod changes;
mod copies;
mod descriptions;
mod fates;
mod forwards;
mod frozen;
mod grants;
mod history;
mod image_rows;
mod inboxes;
mod interned;
mod items;
mod limits;
mod links;
mod lives;
mod memory;
mod outs;
mod pieces;
mod pool_items;
mod pools;
mod postponed;
mod reader;
mod rebuild;
mod rebuild_pages;
mod retained_rows;
mod retention;
mod routes;
mod scan;
mod search;
mod session_rows;
mod sessions;
mod sign_ins;
mod slips;
mod tables;
mod texts;
mod versions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::capacity::Capacity;
use proto::error::Refusal;
use proto::ids::{
    ClusterId, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId, RingEpoch, Sequence, SessionId,
};
use proto::inboxes::InboxDropped;
use proto::links::{Link, OUTBOXES};
use proto::pools::InboxChanged;
use proto::record::{Copies, Record, RecordBody};
use proto::ring::{Member, Ring};
use proto::snapshot::{Down, Reported};
use proto::versions::Version;

pub use self::addressing::Addressed;
pub use self::chain::{Chain, Likeness};
pub use self::copies::Wanting;
pub(crate) use self::descriptions::{Descriptions, TextPage};
use self::frozen::Frozen;
use self::image_rows::{ImageRows, LEFT};
use self::items::{Holders, Inbox, Postponements, ReadyState, Receivers, RouteTable, Slips};
pub use self::links::text_of_unknown;
pub use self::memory::{Remembered, StoredImage};
use self::pool_items::{Deleted, Outs, Place};
#[cfg(test)]
pub(crate) use self::pools::tests::Feed as PoolFeed;
pub use self::pools::text_of_pool;
pub(crate) use self::reader::Fetched;
pub use self::reader::Reader;
pub use self::rebuild::{BadSnapshot, Rebuild};
use self::retained_rows::RetainedRows;
pub use self::scan::Scan;
use self::session_rows::SessionRows;
pub use self::sessions::{Standing, content_of, earlier_content_of, with_input};
pub use self::tables::images_in;
pub(crate) use self::tables::{PageId, Tables, texts_of};
pub(crate) use self::texts::Texts;
#[cfg(all(test, feature = "mutants"))]
pub(crate) use self::{frozen::tests::Life, history::tests::Site, rebuild::picture};
use crate::seam::io::Claim;
use crate::seam::limits::{GONE_S, INBOX_BYTES_MAX, INBOX_IMAGES_MAX, VOTERS_MIN};
use crate::seam::mutant::Mutant;
use crate::seam::table::Table;
use crate::seam::view::{Capacities, Grants, KeyTerms};

/// What applying a record did.
#[derive(Debug, PartialEq)]
pub enum Outcome {
    /// The cluster has its identity and members.
    Founded,
    /// The client's inbox, new or not.
    Registered(InboxId),
    /// The session exists. Also its first image that is not decided, and of a track the last one that was accepted.
    SessionOpened(SessionId, Sequence, Sequence),
    /// The image is accepted, for these receivers.
    Ready(Vec<InboxId>),
    /// The same for a result. Its input is gone, and perhaps nobody waits for that one's record any more.
    Result(Vec<InboxId>, Vec<Freed>),
    /// What a change of an inbox or a route did or why it could not, and the records that nobody waits for any more.
    Inbox(Result<InboxChanged, (Refusal, String)>, Vec<Freed>),
    /// What a change of history did, the inboxes that have lost waiting images, and the bytes that nobody needs any more.
    History(InboxChanged, Vec<InboxId>, Vec<Freed>),
    /// A `Ready` record that does not count: it came out of turn, or what it says is not true any more.
    Ignored,
    /// What was acknowledged, clamped, and the records whose last receiver acknowledged.
    Acked(Vec<(InboxId, InboxSeq)>, Vec<Freed>),
    /// An image is refused for good, unless it was decided before.
    Refused,
    /// What was deleted from an inbox, and the records that nobody waits for any more; `None` if there is no such
    /// inbox.
    Dropped(Option<InboxDropped>, Vec<Freed>),
    /// The records from which a holder was removed, and the inbox of the sender that is told about a damaged image, if
    /// there is one.
    Lost(Vec<Freed>, Option<InboxId>),
    /// The ring has changed.
    RingChanged,
    /// A node is no member any more.
    Removed(NodeId),
    /// Links, settings, seats or the enabled version have changed.
    Changed,
    /// The images that the core gets, and others that are not getting them any more.
    Copying(Vec<LogIndex>, Vec<Freed>),
    /// Who is no holder any more.
    Copied(Vec<Freed>),
    /// Why a step of signing in has changed nothing.
    Denied(Refusal, &'static str),
    /// Sessions ended, or nothing changed.
    Nothing,
}

impl Outcome {
    /// The inboxes that have got an image, if the record has accepted one.
    pub fn accepted(&self) -> Option<&[InboxId]> {
        match self {
            Outcome::Ready(inboxes) | Outcome::Result(inboxes, _) => Some(inboxes),
            _ => None,
        }
    }

    /// The bytes that are not needed any more.
    pub fn freed(&self) -> &[Freed] {
        match self {
            Outcome::Acked(_, freed)
            | Outcome::Result(_, freed)
            | Outcome::Inbox(_, freed)
            | Outcome::History(_, _, freed)
            | Outcome::Lost(freed, _)
            | Outcome::Dropped(_, freed)
            | Outcome::Copying(_, freed)
            | Outcome::Copied(freed) => freed,
            _ => &[],
        }
    }
}

/// The bytes of this record are not needed any more.
#[derive(Debug, PartialEq, Clone)]
pub struct Freed {
    /// Which image.
    pub image: ImageId,
    /// Its record.
    pub index: LogIndex,
    /// The holders that may free the bytes. None if they are still needed, and only the wait for receivers is over.
    pub holders: Arc<[Holder]>,
}

/// The replicated state.
#[derive(Clone, Debug, Default)]
pub struct State {
    cluster: ClusterId,
    copies: u8,
    image_bytes_max: u64,
    ring: Ring,
    gone_s: u32, // after which a node that is down counts as gone
    voters: u8,  // how many nodes should vote
    inbox_images_max: u64,
    inbox_bytes_max: u64,
    // Before `Version::PAGES` these three may differ between nodes, and decide nothing.
    is_new: bool,
    has_own_images_max: bool, // an operator has set it
    has_own_bytes_max: bool,
    capacities: Arc<Capacities>,
    smallest: Option<Capacity>,             // of them, by memory
    removed: BTreeMap<NodeId, Incarnation>, // nodes that were members, with their last life
    down: BTreeMap<NodeId, Down>,           // the members that are not up
    rejoined: BTreeMap<NodeId, u128>,       // nodes that rejoined, with the nonce of their data directory
    links: Arc<Vec<Link>>,                  // by name
    grants: Arc<Grants>,
    terms: Arc<KeyTerms>,
    enabled: Version,
    reports: BTreeMap<NodeId, Reported>, // may differ between nodes; see `versions`
    clients: BTreeMap<Arc<str>, InboxId>,
    inboxes: BTreeMap<InboxId, Inbox>,
    pools: Arc<BTreeSet<Arc<str>>>, // their names
    deleting: BTreeSet<InboxId>,    // those whose rules delete images
    deleted: Deleted,
    postponed: Postponements,
    outs: Outs,
    routes: RouteTable,
    slips: Slips,
    sessions: SessionRows,
    readies: ImageRows,
    places: Table<2, 3>, // inbox, place, record
    retained: RetainedRows,
    retain_ms: u64, // by default
    pub(crate) descriptions: Descriptions,
    log_time_ms: u64, // never falls
    wall_ms: u64,     // of the record that is being applied, or was last; 0 after a snapshot without pages
    applied: LogIndex,
    chain: Chain,
    frozen: Option<Box<Frozen>>, // while a snapshot is made
}

impl State {
    /// Applies the record at `index`, which must come after the last applied one.
    pub fn apply(&mut self, index: LogIndex, record: &Record) -> Outcome {
        let is_new = index > self.applied || Mutant::ApplyTwice.is_planted();
        assert!(is_new, "record {index:?} applied again or out of order, applied {:?}", self.applied);
        self.applied = index;
        self.log_time_ms = self.log_time_ms.max(record.time_ms);
        self.wall_ms = record.wall_ms();
        self.sweep_slips();
        self.begin_postponed();
        match &record.body {
            RecordBody::Genesis { cluster, members, copies, image_bytes_max, is_new } => {
                self.is_new |= *is_new && self.cluster == ClusterId::UNKNOWN;
                self.found(index, *cluster, members, *copies, *image_bytes_max)
            }
            RecordBody::ChangeRoute(change) => self.change_route(index, change),
            RecordBody::Register { name, seal } if let Err(fault) = self.check_registration(name, seal) => {
                Outcome::Inbox(Err(fault), Vec::new())
            }
            RecordBody::Register { name, seal } => Outcome::Registered(self.register(index, name, seal)),
            RecordBody::ChangeInbox(change, worker) => self.change_inbox(index, change, worker.as_deref()),
            RecordBody::ChangeHistory(change) => self.change_history(change),
            RecordBody::Forward(forward) => self.forward(index, forward),
            RecordBody::Postpone(postponement) => self.postpone(postponement),
            RecordBody::OpenSession { sender, key } => self.open_session(index, sender, *key),
            RecordBody::EndSession { session } => {
                self.sessions.end(*session);
                Outcome::Nothing
            }
            RecordBody::Ready(ready) => self.make_ready(index, ready, record.wall_ms()),
            RecordBody::Acked { upto } => self.acknowledge(upto),
            RecordBody::RingChange { .. } => self.change_ring(index, &record.body),
            RecordBody::ExpireSessions { idle_since_ms } => {
                self.expire_sessions(*idle_since_ms);
                Outcome::Nothing
            }
            RecordBody::Probe { payload } => self.note_report(payload),
            RecordBody::Enable { version, is_new } => self.enable(*version, *is_new),
            RecordBody::Capacity(capacity) => self.note_capacity(*capacity),
            RecordBody::Lost(lost) => self.lose(index, lost),
            RecordBody::Dropped { inbox, upto, unregister } => self.drop_images(*inbox, *upto, *unregister),
            RecordBody::Refused { image, low_water, fingerprint, refusal, .. } => {
                self.refuse(index, (*image, *low_water), *fingerprint, *refusal)
            }
            RecordBody::ChangeLink(change) => self.change_link(change),
            RecordBody::Copying(copies) => self.begin_copies(copies, None),
            RecordBody::Copied(copies) => self.finish_copies(copies, None),
            RecordBody::Replacing(copies, yielding) => self.begin_copies(copies, Some(yielding)),
            RecordBody::Replaced(copies, yielding) => self.finish_copies(copies, Some(yielding)),
            RecordBody::Released(copies) => self.release(copies),
            RecordBody::Gone { node, incarnation } => self.give_up(*node, *incarnation),
            RecordBody::Slow { node, incarnation, slow } => self.mark_slow(index, (*node, *incarnation), *slow),
            RecordBody::Set(settings) => self.set(settings),
            RecordBody::Grant(grant) => self.grant(grant),
            RecordBody::Revoke { key } => self.revoke(*key),
            RecordBody::Restrict(grant) => self.restrict(grant),
            RecordBody::SignIn(sign_in) => self.sign_in(sign_in),
            RecordBody::Seat(seat) => self.take_seat(index, seat),
            RecordBody::Voters { nodes } => self.change_voters(index, nodes),
            RecordBody::Leave { node, leaving } => self.leave(index, *node, *leaving),
            RecordBody::Removed { node, incarnation } => self.remove_member(index, *node, *incarnation),
        }
    }

    /// An entry without a record (the first of a term) was applied.
    pub fn apply_empty(&mut self, index: LogIndex) {
        let is_new = index > self.applied || Mutant::ApplyTwice.is_planted();
        assert!(is_new, "entry {index:?} applied again or out of order, applied {:?}", self.applied);
        self.applied = index;
        if Mutant::ForgetAtLeaderChange.is_planted() {
            self.forget_images();
        }
    }

    /// The checksum over the applied entries.
    pub fn chain(&self) -> &Chain {
        &self.chain
    }

    /// Adds the bytes of the entry that was applied last to the chain. `before` was enabled until then.
    pub fn extend_chain(&mut self, before: Version, data: &[u8]) {
        let begins = before < Version::HEALTH && self.enabled >= Version::HEALTH;
        if begins || self.chain.last().is_some() {
            self.chain.extend(self.applied, data);
        }
    }

    /// The names of these inboxes, which exist.
    pub fn names_of(&self, inboxes: &[InboxId]) -> Vec<Arc<str>> {
        inboxes.iter().map(|inbox| Arc::clone(&self.inboxes[inbox].name)).collect()
    }

    /// The inbox of a client, and the last place that it acknowledged.
    pub fn inbox_of(&self, name: &str) -> Option<(InboxId, InboxSeq)> {
        let inbox = *self.clients.get(name)?;
        Some((inbox, self.inboxes[&inbox].acked))
    }

    /// The public key of a client for which images are sealed; empty if it has none, or there is no such client.
    pub fn seal_of(&self, name: &str) -> &str {
        self.clients.get(name).and_then(|inbox| self.inboxes[inbox].seal.as_deref()).unwrap_or_default()
    }

    /// The last place of an inbox that was given to an image; 0 if none was.
    pub fn last_of(&self, inbox: InboxId) -> Option<InboxSeq> {
        self.inboxes.get(&inbox).map(|inbox| inbox.last)
    }

    /// The last place of an inbox that was acknowledged; 0 if none was.
    pub fn acked_of(&self, inbox: InboxId) -> Option<InboxSeq> {
        self.inboxes.get(&inbox).map(|state| state.acked)
    }

    /// The places of an inbox after `after` that have an image, and its record.
    fn places_after(&self, inbox: InboxId, after: InboxSeq) -> impl Iterator<Item = (InboxSeq, LogIndex)> {
        let rows = self.places.range([inbox.0, after.0.saturating_add(1)], [inbox.0, u64::MAX]);
        rows.map(|[_, place, record]| (InboxSeq(place), LogIndex(record)))
    }

    fn record_at(&self, (inbox, place): Place) -> Option<LogIndex> {
        self.places.get([inbox.0, place.0]).map(|[_, _, record]| LogIndex(record))
    }

    /// The records in this range whose descriptions are needed. Neither sorted nor distinct.
    pub(crate) fn described(&self, first: LogIndex, last: LogIndex) -> impl Iterator<Item = LogIndex> {
        self.readies.described(first, last)
    }

    /// Whether any of these acknowledgements would change anything.
    pub fn acks_are_news(&self, upto: &[(InboxId, InboxSeq)]) -> bool {
        upto.iter().any(|(inbox, seq)| self.inboxes.get(inbox).is_some_and(|state| *seq > state.acked))
    }

    /// The given acknowledgements, as far as they are applied.
    pub fn acked(&self, upto: &[(InboxId, InboxSeq)]) -> Vec<(InboxId, InboxSeq)> {
        upto.iter().filter_map(|&(inbox, seq)| Some((inbox, seq.min(self.inboxes.get(&inbox)?.acked)))).collect()
    }

    /// The images that some receiver has not acknowledged, by record.
    pub fn undelivered(&self) -> impl Iterator<Item = (LogIndex, ImageId)> {
        self.readies.from(LogIndex(0)).filter(|(_, ready)| ready.left > 0).map(|(index, ready)| (index, ready.image))
    }

    /// The images whose bytes are needed, by record: they or their forwards wait, or are retained.
    pub fn owners(&self) -> impl Iterator<Item = (LogIndex, ImageId)> {
        self.readies
            .from(LogIndex(0))
            .filter(|(index, ready)| ready.owner == *index && !ready.is_erased)
            .map(|(index, ready)| (index, ready.image))
    }

    /// What up to `count` undelivered images from `from` on claim of a node; and where to continue, if images are left.
    pub fn claims(
        &self,
        node: (NodeId, Incarnation),
        from: LogIndex,
        count: usize,
    ) -> (Vec<(Holder, Claim)>, Option<LogIndex>) {
        let mut claims = Vec::new();
        let mut rows = self.readies.from(from);
        for (index, ReadyState { image, fingerprint, holders, .. }) in rows.by_ref().take(count) {
            for holder in holders.all().filter(|holder| (holder.address.node, holder.incarnation) == node) {
                claims.push((holder, Claim { image, fingerprint, index, is_coming: holders.coming.contains(&holder) }));
            }
        }
        (claims, rows.next().map(|(index, _)| index))
    }

    /// Keeps only what `claims` needs.
    pub(crate) fn into_claims(self) -> State {
        State { readies: self.readies, applied: self.applied, ..State::default() }
    }

    /// The cluster; unknown before the first record.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// Copies that make an image accepted: as configured, or one more than the voters that may be lost, and never more than nodes.
    pub fn copies(&self) -> u8 {
        // Those that leave count until they are removed: their images get copies elsewhere first.
        let members = self.ring.members().len();
        let wanted = if self.copies == 0 { self.voters_among(members) / 2 + 1 } else { usize::from(self.copies) };
        wanted.min(members.max(1)) as u8
    }

    /// Largest image.
    pub fn image_bytes_max(&self) -> u64 {
        self.image_bytes_max
    }

    /// Members and who is up.
    pub fn ring(&self) -> &Ring {
        &self.ring
    }

    /// Highest index applied.
    pub fn applied(&self) -> LogIndex {
        self.applied
    }

    /// Registered clients, open sessions, images not yet acknowledged by all.
    pub fn counts(&self) -> (u64, u64, u64) {
        let outboxes = self.links.len() * OUTBOXES as usize;
        (self.clients.len().saturating_sub(outboxes) as u64, self.sessions.len(), self.readies.waiting())
    }

    /// The id that the record at `index` creates.
    fn id_of(&self, index: LogIndex, coarse: Mutant) -> u64 {
        if coarse.is_planted() { index.0 / 8 * 8 + 1 } else { index.0 }
    }

    fn found(
        &mut self,
        index: LogIndex,
        cluster: ClusterId,
        members: &[Member],
        copies: u8,
        image_bytes_max: u64,
    ) -> Outcome {
        if self.cluster != ClusterId::UNKNOWN {
            return Outcome::Nothing; // Two leaders in a row may both have proposed it.
        }
        self.cluster = cluster;
        self.copies = copies;
        self.image_bytes_max = image_bytes_max;
        self.gone_s = GONE_S;
        (self.inbox_images_max, self.inbox_bytes_max) = (INBOX_IMAGES_MAX, INBOX_BYTES_MAX);
        self.voters = VOTERS_MIN.max(members.iter().filter(|member| member.voter).count() as u8);
        self.ring = Ring::new(RingEpoch(index.0), members.to_vec());
        Outcome::Founded
    }

    fn register(&mut self, index: LogIndex, name: &str, seal: &str) -> InboxId {
        let seal = (!seal.is_empty()).then(|| seal.into());
        if let Some(&id) = self.clients.get(name) {
            let inbox = self.inboxes.get_mut(&id).expect("a client has an inbox");
            if seal.is_some() && inbox.seal != seal {
                if let Some(frozen) = &mut self.frozen {
                    frozen.keep_inbox(id, inbox);
                }
                inbox.seal = seal;
            }
            return id;
        }
        let inbox = InboxId(self.id_of(index, Mutant::InboxIdTwice));
        let name: Arc<str> = name.into();
        self.clients.insert(name.clone(), inbox);
        self.inboxes.insert(inbox, Inbox { name, seal, ..Inbox::default() });
        inbox
    }

    fn acknowledge(&mut self, upto: &[(InboxId, InboxSeq)]) -> Outcome {
        let mut freed = Vec::new();
        for &(inbox, seq) in upto {
            self.take_upto(inbox, seq, &mut freed);
        }
        Outcome::Acked(self.acked(upto), freed)
    }

    /// Takes everything up to `seq` out of an inbox, and adds to `freed` the records that nobody waits for any more.
    fn take_upto(&mut self, inbox: InboxId, seq: InboxSeq, freed: &mut Vec<Freed>) {
        let Some(state) = self.inboxes.get(&inbox).filter(|state| state.pool().is_none()) else { return };
        for place in (state.acked.0 + 1..=seq.min(state.last).0).map(InboxSeq) {
            self.take_first((inbox, place));
            self.receive((inbox, place), freed);
        }
        if Mutant::AckUnclamped.is_planted() {
            let state = self.inbox_to_change(inbox);
            state.acked = state.acked.max(seq);
            state.last = state.last.max(seq);
        }
    }

    /// The first image of an inbox's queue leaves that. Returns its record.
    fn take_first(&mut self, place: Place) -> LogIndex {
        let record = self.record_at(place).expect("the caller found an image");
        let inbox = self.inbox_to_change(place.0);
        inbox.acked = place.1;
        inbox.acked_record = record;
        record
    }

    /// Gives an image the next place of an inbox.
    fn enter_inbox(&mut self, id: InboxId, record: LogIndex, length: u64) {
        let inbox = self.inbox_to_change(id);
        inbox.last.0 += 1;
        inbox.images += 1;
        inbox.bytes += length;
        let place = inbox.last;
        self.places.insert([id.0, place.0, record.0]);
    }

    /// Removes an image from an inbox. Adds it to `freed` if no other one has it.
    fn leave_inbox(&mut self, (id, place): Place, freed: &mut Vec<Freed>) {
        let index = LogIndex(self.places.remove([id.0, place.0]).expect("the caller found an image")[2]);
        let ready = self.readies.change(index, |row| row[LEFT] -= 1);
        let inbox = self.inbox_to_change(id);
        inbox.images -= 1;
        inbox.bytes -= ready.fingerprint.length;
        let is_freed_early = Mutant::FreeAtFirstAck.is_planted()
            || ready.left == 0
                && if ready.kept > 0 { Mutant::FreeWhileRetained } else { Mutant::FreeWhileForwarded }.is_planted();
        if !self.remove_if_unused(index, &ready, freed) && (ready.left == 0 || is_freed_early) {
            freed.push(Freed {
                image: ready.image,
                index,
                holders: ready.holders.all().filter(|_| is_freed_early).collect(),
            });
        }
    }

    /// Removes a row that no inbox and no forward needs, and then its owner likewise. Returns whether it did.
    fn remove_if_unused(&mut self, index: LogIndex, ready: &ReadyState, freed: &mut Vec<Freed>) -> bool {
        if ready.left + ready.kept > 0 || self.readies.forwards_of(index).next().is_some() {
            return false;
        }
        self.readies.remove(index);
        self.descriptions.release(ready.described, &self.readies);
        freed.push(Freed { image: ready.image, index, holders: ready.holders.all().collect() });
        if ready.owner != index {
            self.remove_if_unused(ready.owner, &self.readies.at(ready.owner), freed);
        }
        true
    }

    /// An inbox that exists. A snapshot that is being made keeps it as it was.
    fn inbox_to_change(&mut self, id: InboxId) -> &mut Inbox {
        let inbox = self.inboxes.get_mut(&id).expect("the caller found it");
        if let Some(frozen) = &mut self.frozen {
            frozen.keep_inbox(id, inbox);
        }
        inbox
    }

    /// Removes a holder from records that name it. At most one of them loses its last holder.
    fn lose(&mut self, index: LogIndex, record: &Copies) -> Outcome {
        let (mut changed, mut damaged) = (Vec::new(), None);
        for &lost in &record.records {
            let Some(ready) = self.readies.get(lost).filter(|ready| self.may_lose(&ready.holders, &record.holder))
            else {
                continue;
            };
            let is_last = ready.holders.whole == [record.holder];
            if is_last && damaged.is_some() {
                continue;
            }
            let Holders { mut whole, mut coming } = Holders::clone(&ready.holders);
            whole.retain(|holder| *holder != record.holder);
            let over = coming.extract_if(.., |holder| is_last || *holder == record.holder);
            let over: Vec<Holder> = over.chain([record.holder]).collect();
            changed.push(Freed { image: ready.image, index: lost, holders: over.into() });
            self.readies.set_holders(lost, &Holders { whole, coming });
            damaged = if is_last { self.readies.get(lost) } else { damaged };
        }
        let told = damaged.filter(|ready| ready.left > 0).and_then(|ready| self.tell_sender(index, ready));
        Outcome::Lost(changed, told)
    }

    /// Puts a damaged image into the inbox of its sender, if the sender is registered and not a receiver itself.
    fn tell_sender(&mut self, index: LogIndex, damaged: ReadyState) -> Option<InboxId> {
        let inbox = *self.clients.get(&damaged.sender)?;
        if damaged.receivers.as_slice().contains(&inbox) {
            return None;
        }
        self.enter_inbox(inbox, index, damaged.fingerprint.length);
        let mut notice = ReadyState {
            receivers: Receivers::One(inbox),
            left: 1,
            kept: 0,
            owner: index,
            input: None,
            log_ms: self.acceptance_ms(),
            ..damaged
        };
        if self.enabled >= Version::PAGES {
            self.descriptions.hold(&[notice.described]).expect("the damaged image has it");
        } else {
            // As a snapshot without pages would restore it.
            let description = self.descriptions.get(notice.described).unwrap_or_default();
            self.descriptions.push(index, &description);
            notice.described = index;
        }
        self.readies.insert(index, &notice);
        Some(inbox)
    }

    /// Who has the bytes of this record, if they are still needed.
    pub fn holders_of(&self, index: LogIndex) -> Option<&[Holder]> {
        self.readies.holders_of(index).map(|holders| &*holders.whole)
    }

    fn is_damaged(&self, index: LogIndex) -> bool {
        self.holders_of(index).is_none_or(<[Holder]>::is_empty)
    }

    /// Whether this core is getting the bytes of this record.
    pub fn is_coming(&self, index: LogIndex, holder: &Holder) -> bool {
        self.readies.get(index).is_some_and(|ready| ready.holders.coming.contains(holder))
    }

    /// Whether this core has the bytes of this record, or is getting them.
    pub fn is_holder(&self, index: LogIndex, holder: &Holder) -> bool {
        self.readies.get(index).is_some_and(|ready| ready.holders.all().any(|other| other == *holder))
    }
}

#[cfg(test)]
#[path = "state_test.rs"]
mod tests;
