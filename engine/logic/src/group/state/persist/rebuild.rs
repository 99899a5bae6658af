//! Rebuilds the state from the pieces of a snapshot. The pieces come from a disk or from another node and may be wrong:
//! the result is a valid state or an error.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proto::audit::AuditEvent;
use proto::grants::Grant;
use proto::ids::{ImageId, InboxId, InboxSeq, LogIndex, SessionId};
use proto::key_restrictions::KeyRestrictions;
use proto::postponed_limits::ALL_INBOXES;
use proto::snapshot::{
    AttemptedItem, ImageItem, InboxItem, OrderKeyItem, OrderedPlaceItem, OutputItem, SessionItem, SnapshotHead,
    SnapshotPiece, SpentLeaseItem, UndeliveredItem,
};
use proto::time::{LogTime, WallTime};

use super::frozen::PageId;
use super::rebuild_pages::PagedBuilder;
use crate::group::state::State;
use crate::group::state::audit_trail::AuditTrail;
use crate::group::state::cluster::{
    ChecksumChain, ClusterConfig, ClusterState, ElectionList, MemberTable, TimelineList, Versions,
};
use crate::group::state::history::Archives;
use crate::group::state::images::{Descriptions, ImageEntry, ReceiverInboxes};
use crate::group::state::routing::LinkTable;
use crate::group::state::shared::{Amount, ApplyRule, HolderList};
use crate::group::state::transactions::key_order;
use crate::io::limits::{GONE_AFTER_S, INBOX_BYTES_MAX, INBOX_IMAGES_MAX, VOTERS_MIN};

/// Why pieces are not a valid snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BadSnapshot {
    /// The head is missing, or there twice.
    #[error("it does not begin with its head")]
    Head,
    /// Items of one list do not ascend, or lie above the snapshot's index.
    #[error("{list} {found} is out of order")]
    Order {
        /// The name of the list.
        list: &'static str,
        /// The item.
        found: u64,
    },
    /// An item refers to something that is missing.
    #[error("{list} {found} is missing")]
    Missing {
        /// The name of the list.
        list: &'static str,
        /// What is missing.
        found: u64,
    },
    /// A root and its pages contradict each other.
    #[error("its pages do not fit together")]
    Pages,
    /// An impossible value.
    #[error("{list} {found} has an impossible value")]
    Value {
        /// The name of the list.
        list: &'static str,
        /// The item.
        found: u64,
    },
}

/// A state under construction.
#[derive(Debug, Default)]
pub struct StateBuilder {
    upto: LogIndex,
    state: State,
    has_head: bool,
    dispatched: BTreeMap<(LogIndex, InboxId), InboxSeq>, // images of pools whose records are still to come
    last_session: SessionId,
    last_image: ImageId,
    last_record: LogIndex,
    own: Option<(LogIndex, Descriptions)>,
    paged: Option<PagedBuilder>,
}

impl StateBuilder {
    /// Begins to rebuild the state after the record at `upto`.
    pub(crate) fn new(upto: LogIndex) -> StateBuilder {
        StateBuilder { upto, ..StateBuilder::default() }
    }

    /// Reuses the descriptions of an earlier state. If the snapshot is a root, only its later descriptions are taken
    /// from it.
    pub(crate) fn keep_descriptions(&mut self, earlier: &State) {
        self.own = Some((earlier.applied, earlier.descriptions().without_rows()));
    }

    /// Takes the next page of rows, after the last piece.
    pub(crate) fn add_page(&mut self, page: &[u8]) -> Result<PageId, BadSnapshot> {
        self.paged.as_mut().and_then(|paged| paged.add_page(&mut self.state, page)).ok_or(BadSnapshot::Pages)
    }

    /// Takes the next piece.
    pub fn add(&mut self, mut piece: SnapshotPiece) -> Result<(), BadSnapshot> {
        if piece.head.is_some() == self.has_head {
            return Err(BadSnapshot::Head);
        }
        if let Some(head) = piece.head.take() {
            self.add_head(head);
        }
        if let Some(paged) = &self.paged {
            paged.add(&mut self.state, &mut piece).ok_or(BadSnapshot::Pages)?;
        }
        if let Some(route) = piece.route {
            self.state.routes.insert(route);
        }
        piece.grants.into_iter().try_for_each(|grant| self.add_grant(grant))?;
        piece.restrictions.into_iter().try_for_each(|restrictions| self.add_restrictions(restrictions))?;
        piece.inboxes.into_iter().try_for_each(|item| self.add_inbox(item))?;
        piece.sessions.into_iter().try_for_each(|item| self.add_session(item))?;
        piece.images.into_iter().try_for_each(|item| self.add_image(item))?;
        piece.attempted.into_iter().try_for_each(|item| self.add_dispatched(item))?;
        piece.outputs.into_iter().try_for_each(|item| self.add_output(item))?;
        piece.order_keys.into_iter().try_for_each(|item| self.add_order_key(item))?;
        piece.ordered_places.into_iter().try_for_each(|item| self.add_ordered_place(item))?;
        piece.spent.into_iter().try_for_each(|item| self.add_spent(item))?;
        for item in piece.dedup_records {
            self.state.deduplication.insert(item);
        }
        piece.events.into_iter().try_for_each(|event| self.add_event(event))?;
        for item in piece.finishers {
            self.state.history.set_finisher(item);
        }
        piece.undelivered.into_iter().try_for_each(|item| self.add_undelivered(item))
    }

    /// The state, once all pieces were added.
    pub fn finish(mut self) -> Result<State, BadSnapshot> {
        if !self.has_head {
            return Err(BadSnapshot::Head);
        }
        if let Some(paged) = self.paged {
            paged.finish(&mut self.state).ok_or(BadSnapshot::Pages)?;
        } else if let Some((record, _)) = self.dispatched.keys().next() {
            return Err(BadSnapshot::Missing { list: "record", found: record.0 });
        }
        let inboxes = &self.state.inboxes;
        let ordered = inboxes.from(InboxId(0)).filter(|(_, inbox)| inbox.order_by.is_some());
        let places =
            ordered.flat_map(|(id, _)| inboxes.places_after(id, InboxSeq(0)).map(move |(place, _)| (id, place)));
        if !places.eq(self.state.key_queues.places()) {
            return Err(BadSnapshot::Missing { list: "key of an image", found: self.state.key_queues.images() });
        }
        Ok(State { applied: self.upto, ..self.state })
    }

    fn add_head(&mut self, head: SnapshotHead) {
        self.has_head = true;
        let SnapshotHead {
            cluster,
            copies,
            image_bytes_max,
            log_time_ms,
            ring,
            rejoined,
            links,
            down,
            gone_s,
            voters,
            removed,
            inbox_images_max,
            inbox_bytes_max,
            enabled,
            reports,
            postponed,
            chain,
            checkpoints,
            timelines,
            directory,
            restored,
            is_paged,
            is_new,
            retain_ms,
            wall_ms,
            has_own_images_max,
            has_own_bytes_max,
            repair_rate_min,
            capacities,
            routes_revision,
            forgotten,
            forgotten_ms,
            archives,
            highest_deleted,
            elections,
        } = head;
        let own = self.own.take();
        if is_paged {
            self.paged = Some(PagedBuilder::new(&mut self.state, self.upto, own));
        }
        // Older programs did not store these.
        let config = ClusterConfig {
            copies,
            image_bytes_max,
            gone_s: if gone_s == 0 { GONE_AFTER_S } else { gone_s },
            voters: voters.max(VOTERS_MIN),
            inbox_max: Amount {
                images: if inbox_images_max == 0 { INBOX_IMAGES_MAX } else { inbox_images_max },
                bytes: if inbox_bytes_max == 0 { INBOX_BYTES_MAX } else { inbox_bytes_max },
            },
            is_new,
            has_own_images_max,
            has_own_bytes_max,
            repair_rate_min,
        };
        let log_time = LogTime::from_millis(log_time_ms);
        let members = MemberTable::restore(ring, down, removed, rejoined, log_time);
        let state = &mut self.state;
        state.cluster =
            ClusterState::restore(cluster, config, members, Versions::restore(enabled, reports), capacities);
        state.links = LinkTable::restore(links);
        state.checksum_chain = ChecksumChain::restore(self.upto, chain, checkpoints);
        state.timelines = TimelineList::restore(timelines, directory, restored);
        state.elections = ElectionList::restore(elections);
        state.audit_trail = AuditTrail::restore(forgotten, forgotten_ms);
        state.log_time = log_time;
        state.wall_time = WallTime::from_millis(wall_ms);
        state.history.set_default_retention(Duration::from_millis(retain_ms));
        *state.history.archives_mut() = Archives::restore(archives);
        state.routes.revise(routes_revision);
        state.inboxes.set_postponed(ALL_INBOXES, postponed);
        let has_highest_deleted = ApplyRule::HighestDeleted.applies_in(enabled);
        state.inboxes.restore_deleted(if has_highest_deleted { highest_deleted } else { self.upto });
    }

    fn add_grant(&mut self, grant: Arc<Grant>) -> Result<(), BadSnapshot> {
        let found = self.state.keys.grants().len() as u64;
        self.state.keys.restore_grant(grant).ok_or(BadSnapshot::Order { list: "grant", found })
    }

    fn add_restrictions(&mut self, restrictions: KeyRestrictions) -> Result<(), BadSnapshot> {
        let found = self.state.keys.restrictions().len() as u64;
        self.state.keys.restore_restrictions(restrictions).ok_or(BadSnapshot::Order { list: "terms", found })
    }

    fn add_inbox(&mut self, mut item: InboxItem) -> Result<(), BadSnapshot> {
        let found = item.inbox.0;
        let after = self.state.inboxes.from(InboxId(0)).next_back().map_or(0, |(id, _)| id.0);
        self.check_ascending("inbox", after, found)?;
        let is_valid = item.acked_record <= self.upto && item.acked.max(item.last).0 <= self.upto.0;
        // Without pages, these follow from the images that are still to come.
        item.last = if self.paged.is_some() { item.last.max(item.acked) } else { item.acked };
        item.bytes = if self.paged.is_some() { item.bytes } else { 0 };
        if !is_valid || self.state.inboxes.restore(item).is_none() {
            return Err(BadSnapshot::Value { list: "inbox", found });
        }
        Ok(())
    }

    fn add_dispatched(&mut self, item: AttemptedItem) -> Result<(), BadSnapshot> {
        let found = item.place.0;
        if self.state.leases.all().last_key_value().is_some_and(|(last, _)| *last >= (item.inbox, item.place)) {
            return Err(BadSnapshot::Order { list: "place", found });
        }
        let pool = self.state.inboxes.get(item.inbox).filter(|inbox| inbox.is_pool());
        let pool = pool.ok_or(BadSnapshot::Missing { list: "pool", found: item.inbox.0 })?;
        let is_valid = (1..=pool.last.0).contains(&found)
            && (item.record <= pool.acked_record) == (item.place <= pool.acked)
            && self.dispatched.insert((item.record, item.inbox), item.place).is_none();
        if !is_valid || self.state.leases.restore(item).is_none() {
            return Err(BadSnapshot::Value { list: "place", found });
        }
        Ok(())
    }

    fn add_output(&mut self, item: OutputItem) -> Result<(), BadSnapshot> {
        self.state.leases.restore_output(item).ok_or(BadSnapshot::Value { list: "output", found: item.place.0 })
    }

    fn add_order_key(&mut self, item: OrderKeyItem) -> Result<(), BadSnapshot> {
        self.state.key_queues.restore_key(item).ok_or(BadSnapshot::Value { list: "order key", found: item.key })
    }

    fn add_ordered_place(&mut self, item: OrderedPlaceItem) -> Result<(), BadSnapshot> {
        let stage = key_order::stage_in_key(&self.state, (item.inbox, item.place));
        self.state
            .key_queues
            .restore_place(item, stage)
            .ok_or(BadSnapshot::Value { list: "place", found: item.place.0 })
    }

    fn add_event(&mut self, event: AuditEvent) -> Result<(), BadSnapshot> {
        self.check_ascending(
            "event",
            self.state.audit_trail.events().next_back().map_or(0, |last| last.record.0),
            event.record.0,
        )?;
        self.state.audit_trail.restore_event(event);
        Ok(())
    }

    fn add_spent(&mut self, item: SpentLeaseItem) -> Result<(), BadSnapshot> {
        self.state.leases.restore_spent(item).ok_or(BadSnapshot::Value { list: "lease", found: item.lease })
    }

    fn add_session(&mut self, item: SessionItem) -> Result<(), BadSnapshot> {
        self.check_ascending("session", self.last_session.0, item.session.0)?;
        self.last_session = item.session;
        self.state.sessions.insert(&item).ok_or(BadSnapshot::Value { list: "session", found: item.session.0 })
    }

    fn add_image(&mut self, item: ImageItem) -> Result<(), BadSnapshot> {
        if item.image <= self.last_image || self.state.sessions.restore_decision(&item).is_none() {
            return Err(BadSnapshot::Order { list: "image", found: item.image.sequence.0 });
        }
        if item.index > self.upto {
            return Err(BadSnapshot::Order { list: "record", found: item.index.0 });
        }
        self.last_image = item.image;
        Ok(())
    }

    fn add_undelivered(&mut self, item: UndeliveredItem) -> Result<(), BadSnapshot> {
        let index = item.index;
        self.check_ascending("record", self.last_record.0, index.0)?;
        self.last_record = index;
        let mut waiting_count = 0;
        for &id in &item.receivers {
            // An inbox that is missing here has been unregistered.
            let Some(inbox) = self.state.inboxes.get(id).filter(|inbox| inbox.is_queue()) else { continue };
            if let Some(place) = self.dispatched.remove(&(index, id)) {
                self.state.inboxes.insert((id, place), index, item.fingerprint.length);
                waiting_count += 1;
            } else if index > inbox.acked_record {
                self.state.inboxes.push(id, index, item.fingerprint.length);
                waiting_count += 1;
            }
        }
        if waiting_count == 0 {
            return Err(BadSnapshot::Value { list: "record", found: index.0 });
        }
        let entry = ImageEntry {
            id: item.image,
            fingerprint: item.fingerprint,
            sender: item.sender,
            described: index,
            holders: Arc::new(HolderList { complete: item.holders, incoming: item.incoming }),
            receivers: ReceiverInboxes::new(&item.receivers),
            waiting_count,
            accepted_s: item.accepted_s,
            accepted_at: LogTime::from_millis(item.log_ms),
            owner: index,
            ..ImageEntry::default()
        };
        self.state.images.insert(index, entry, &item.description);
        Ok(())
    }

    fn check_ascending(&self, list: &'static str, after: u64, found: u64) -> Result<(), BadSnapshot> {
        if after < found && found <= self.upto.0 { Ok(()) } else { Err(BadSnapshot::Order { list, found }) }
    }
}

/// The whole state as text, to compare two that were made in different ways.
#[cfg(test)]
pub(crate) fn debug_dump(state: &State) -> String {
    let State {
        cluster,
        keys,
        sessions,
        images,
        inboxes,
        leases,
        key_queues,
        history,
        routes,
        links,
        audit_trail,
        log_time,
        applied,
        ..
    } = state;
    let settings = (cluster.id(), cluster.settings(), cluster.config().copies, cluster.members(), cluster.versions());
    let decided: Vec<_> = sessions.decided(ImageId::default(), SessionId(u64::MAX)).collect();
    let open: Vec<_> = sessions.after(SessionId(0)).collect();
    let sessions = (open, decided, sessions.oldest_use(state.enabled()), sessions.senders());
    let described = |(index, entry): (LogIndex, ImageEntry)| (index, images.descriptions().get(entry.described), entry);
    let rows: Vec<_> = images.from(LogIndex(0)).map(described).collect();
    let images =
        (rows, images.bytes(), images.interned_count(), images.first_erasing(), images.damaged(), state.counts());
    let inboxes = inboxes.without_deleted();
    let wall_time = if history.default_retention().is_zero() { None } else { Some(state.wall_time) };
    format!(
        "{settings:?} {keys:?} {sessions:?} {images:?} {inboxes:?} {leases:?} {key_queues:?} {history:?} {routes:?} \
         {links:?} {audit_trail:?} {log_time:?} {wall_time:?} {applied:?}"
    )
}
