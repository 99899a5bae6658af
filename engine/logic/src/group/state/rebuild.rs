//! Rebuilds the state from the pieces of a snapshot. They come from a disk or from another node and may be wrong: the
//! result is a possible state or an error.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::grants::Grant;
use proto::ids::{ImageId, InboxId, InboxSeq, LogIndex, SessionId};
use proto::pools::Stage;
use proto::postponing::ALL_INBOXES;
use proto::snapshot::{
    Down, ExtraItem, Head, ImageItem, InboxItem, OutItem, Piece, SessionItem, SpentItem, UndeliveredItem,
};
use proto::terms::Terms;

use super::descriptions::Descriptions;
use super::items::{Extra, Pool};
use super::rebuild_pages::PagedRebuild;
use super::tables::PageId;
use super::{Holders, Inbox, ReadyState, Receivers, State};
use crate::seam::limits::{GONE_S, INBOX_BYTES_MAX, INBOX_IMAGES_MAX, VOTERS_MIN};

/// Why pieces are not a valid snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BadSnapshot {
    /// The head is missing, or there twice.
    #[error("it does not begin with its head")]
    Head,
    /// Items of one list do not ascend, or lie above the snapshot's index.
    #[error("{list} {found} is out of order")]
    Order {
        /// Which list.
        list: &'static str,
        /// The item.
        found: u64,
    },
    /// An item refers to something that is missing.
    #[error("{list} {found} is missing")]
    Missing {
        /// Which list.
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
        /// Which list.
        list: &'static str,
        /// The item.
        found: u64,
    },
}

/// A state under construction.
#[derive(Debug, Default)]
pub struct Rebuild {
    upto: LogIndex,
    state: State,
    has_head: bool,
    outs: BTreeMap<(LogIndex, InboxId), InboxSeq>, // images of pools whose records are still to come
    last_session: SessionId,
    last_image: ImageId,
    last_record: LogIndex,
    own: Option<(LogIndex, Descriptions)>,
    paged: Option<PagedRebuild>,
}

impl Rebuild {
    /// Begins to rebuild the state after the record at `upto`.
    pub(crate) fn new(upto: LogIndex) -> Rebuild {
        Rebuild { upto, ..Rebuild::default() }
    }

    /// If the snapshot is a root, its descriptions count only after what this earlier state has applied.
    pub(crate) fn keep_descriptions(&mut self, earlier: &State) {
        self.own = Some((earlier.applied, earlier.descriptions.without_rows()));
    }

    /// Takes the next page of rows, after the last piece.
    pub(crate) fn add_page(&mut self, page: &[u8]) -> Result<PageId, BadSnapshot> {
        self.paged.as_mut().and_then(|paged| paged.add_page(&mut self.state, page)).ok_or(BadSnapshot::Pages)
    }

    /// Takes the next piece.
    pub fn add(&mut self, mut piece: Piece) -> Result<(), BadSnapshot> {
        if piece.head.is_some() == self.has_head {
            return Err(BadSnapshot::Head);
        }
        if let Some(head) = piece.head.take() {
            self.add_head(head);
        }
        if let Some(paged) = &self.paged {
            paged.add(&mut self.state, &mut piece).ok_or(BadSnapshot::Pages)?;
        }
        piece.route.into_iter().for_each(|route| self.state.routes.insert(route));
        piece.grants.into_iter().try_for_each(|grant| self.add_grant(grant))?;
        piece.terms.into_iter().try_for_each(|terms| self.add_terms(terms))?;
        piece.inboxes.into_iter().try_for_each(|item| self.add_inbox(item))?;
        piece.sessions.into_iter().try_for_each(|item| self.add_session(item))?;
        piece.images.into_iter().try_for_each(|item| self.add_image(item))?;
        piece.outs.into_iter().try_for_each(|item| self.add_out(item))?;
        piece.spent.into_iter().try_for_each(|item| self.add_spent(item))?;
        piece.slips.into_iter().for_each(|item| self.state.set_slip(item.key, Some(item)));
        piece.undelivered.into_iter().try_for_each(|item| self.add_undelivered(item))
    }

    /// The state, once all pieces were added.
    pub fn finish(mut self) -> Result<State, BadSnapshot> {
        if !self.has_head {
            return Err(BadSnapshot::Head);
        }
        if let Some(paged) = self.paged {
            paged.finish(&mut self.state).ok_or(BadSnapshot::Pages)?;
        } else if let Some((record, _)) = self.outs.keys().next() {
            return Err(BadSnapshot::Missing { list: "record", found: record.0 });
        }
        Ok(State { applied: self.upto, ..self.state })
    }

    fn add_head(&mut self, head: Head) {
        self.has_head = true;
        let Head {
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
            is_paged,
            is_new,
            retain_ms,
            wall_ms,
            has_own_images_max,
            has_own_bytes_max,
            capacities,
            routes_revision,
        } = head;
        let own = self.own.take();
        self.paged = is_paged.then(|| PagedRebuild::new(&mut self.state, self.upto, own));
        let (voters, removed) = (voters.max(VOTERS_MIN), removed.into_iter().collect());
        let (rejoined, links) = (rejoined.into_iter().collect(), Arc::new(links));
        let gone_s = if gone_s == 0 { GONE_S } else { gone_s };
        let inbox_images_max = if inbox_images_max == 0 { INBOX_IMAGES_MAX } else { inbox_images_max };
        let inbox_bytes_max = if inbox_bytes_max == 0 { INBOX_BYTES_MAX } else { inbox_bytes_max };
        // Older programs did not note since when a node is down.
        let unknown = Down { since_ms: log_time_ms, is_gone: false };
        let is_down = ring.members().iter().filter(|member| !member.up).map(|member| (member.node, unknown));
        let down = is_down.chain(down).collect();
        let before = std::mem::take(&mut self.state);
        self.state = State {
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
            chain: super::Chain::resume(self.upto, chain, checkpoints),
            reports: reports.into_iter().collect(),
            is_new,
            retain_ms,
            wall_ms,
            has_own_images_max,
            has_own_bytes_max,
            capacities: Arc::new(capacities.into_iter().map(|capacity| (capacity.node, capacity)).collect()),
            ..before
        };
        self.state.routes.revision = routes_revision;
        self.state.find_smallest();
        self.state.set_postponed(ALL_INBOXES, postponed);
    }

    fn add_grant(&mut self, grant: Arc<Grant>) -> Result<(), BadSnapshot> {
        let grants = Arc::make_mut(&mut self.state.grants);
        let found = grants.len() as u64;
        if grants.last_key_value().is_some_and(|(last, _)| *last >= grant.key) {
            return Err(BadSnapshot::Order { list: "grant", found });
        }
        grants.insert(grant.key, grant);
        Ok(())
    }

    fn add_terms(&mut self, terms: Terms) -> Result<(), BadSnapshot> {
        let all = Arc::make_mut(&mut self.state.terms);
        let found = all.len() as u64;
        if !self.state.grants.contains_key(&terms.key) || all.insert(terms.key, terms).is_some() {
            return Err(BadSnapshot::Order { list: "terms", found });
        }
        Ok(())
    }

    fn add_inbox(&mut self, item: InboxItem) -> Result<(), BadSnapshot> {
        let (list, found) = ("inbox", item.inbox.0);
        let after = self.state.inboxes.last_key_value().map_or(0, |(id, _)| id.0);
        self.ascends(list, after, found)?;
        let is_sane = item.acked_record <= self.upto && item.acked.max(item.last).0 <= self.upto.0;
        if !is_sane || self.state.clients.insert(item.name.clone(), item.inbox).is_some() {
            return Err(BadSnapshot::Value { list, found });
        }
        let InboxItem { inbox, name, acked, acked_record, seal, extra, last, bytes } = item;
        let (last, bytes) = if self.paged.is_some() { (last.max(acked), bytes) } else { (acked, 0) };
        let postponed = extra.and_then(|extra| extra.postponed);
        let extra = extra.map(|ExtraItem { is_pool, rules, since_ms, expired, dropped, postponed: _, retention }| {
            Box::new(Extra {
                rules,
                since_ms,
                expired,
                dropped,
                pool: is_pool.then(Pool::default),
                postponed: None,
                retention,
            })
        });
        let seal = (!seal.is_empty()).then(|| seal.into());
        self.state.inboxes.insert(inbox, Inbox { name, acked, acked_record, last, images: 0, bytes, seal, extra });
        self.state.index_rules(inbox);
        self.state.set_postponed(inbox, postponed);
        Ok(())
    }

    fn add_out(&mut self, item: OutItem) -> Result<(), BadSnapshot> {
        let (list, found, place) = ("place", item.place.0, (item.inbox, item.place));
        if self.state.outs.images.last_key_value().is_some_and(|(last, _)| *last >= place) {
            return Err(BadSnapshot::Order { list, found });
        }
        let pool = self.state.inboxes.get(&item.inbox).filter(|inbox| inbox.pool().is_some());
        let pool = pool.ok_or(BadSnapshot::Missing { list: "pool", found: item.inbox.0 })?;
        let is_sane = (1..=pool.last.0).contains(&found)
            && (item.record <= pool.acked_record) == (item.place <= pool.acked)
            && (item.work.stage == Stage::Leased) == (item.lease != 0)
            && !self.state.knows_lease(item.inbox, item.lease);
        if !is_sane || self.outs.insert((item.record, item.inbox), item.place).is_some() {
            return Err(BadSnapshot::Value { list, found });
        }
        self.state.set_out(place, Some(item));
        Ok(())
    }

    fn add_spent(&mut self, item: SpentItem) -> Result<(), BadSnapshot> {
        if item.lease == 0 || self.state.knows_lease(item.inbox, item.lease) {
            return Err(BadSnapshot::Value { list: "lease", found: item.lease });
        }
        self.state.set_spent((item.inbox, item.lease), Some(item));
        Ok(())
    }

    fn add_session(&mut self, item: SessionItem) -> Result<(), BadSnapshot> {
        self.ascends("session", self.last_session.0, item.session.0)?;
        self.last_session = item.session;
        self.state.sessions.open(&item).ok_or(BadSnapshot::Value { list: "session", found: item.session.0 })
    }

    fn add_image(&mut self, item: ImageItem) -> Result<(), BadSnapshot> {
        if item.image <= self.last_image || !self.state.sessions.is_in_window(item.image) {
            return Err(BadSnapshot::Order { list: "image", found: item.image.sequence.0 });
        }
        if item.index > self.upto {
            return Err(BadSnapshot::Order { list: "record", found: item.index.0 });
        }
        self.last_image = item.image;
        self.state.sessions.decide(&item);
        Ok(())
    }

    fn add_undelivered(&mut self, item: UndeliveredItem) -> Result<(), BadSnapshot> {
        let index = item.index;
        self.ascends("record", self.last_record.0, index.0)?;
        self.last_record = index;
        let mut left = 0;
        for &id in &item.receivers {
            // A missing inbox was unregistered.
            let Some(inbox) = self.state.inboxes.get_mut(&id).filter(|inbox| inbox.is_queue()) else { continue };
            if let Some(place) = self.outs.remove(&(index, id)) {
                inbox.images += 1;
                inbox.bytes += item.fingerprint.length;
                self.state.places.insert([id.0, place.0, index.0]);
                left += 1;
            } else if index > inbox.acked_record {
                self.state.enter_inbox(id, index, item.fingerprint.length);
                left += 1;
            }
        }
        if left == 0 {
            return Err(BadSnapshot::Value { list: "record", found: index.0 });
        }
        let ready = ReadyState {
            image: item.image,
            fingerprint: item.fingerprint,
            sender: item.sender,
            described: index,
            holders: Arc::new(Holders { whole: item.holders, coming: item.coming }),
            receivers: Receivers::new(&item.receivers),
            left,
            accepted_s: item.accepted_s,
            log_ms: item.log_ms,
            owner: index,
            ..ReadyState::default()
        };
        self.state.readies.insert(index, &ready);
        self.state.descriptions.push(index, &item.description);
        Ok(())
    }

    fn ascends(&self, list: &'static str, after: u64, found: u64) -> Result<(), BadSnapshot> {
        if after < found && found <= self.upto.0 { Ok(()) } else { Err(BadSnapshot::Order { list, found }) }
    }
}

/// The whole state as text, to compare two that were made in different ways.
#[cfg(test)]
pub(crate) fn picture(state: &State) -> String {
    let State {
        cluster,
        copies,
        image_bytes_max,
        ring,
        rejoined,
        links,
        grants,
        terms,
        down,
        gone_s,
        voters,
        removed,
        inbox_images_max,
        inbox_bytes_max,
        clients,
        inboxes,
        sessions,
        readies,
        log_time_ms,
        enabled,
        reports,
        applied,
        outs,
        pools,
        deleting,
        postponed,
        ..
    } = state;
    let decided: Vec<_> = sessions.decided(ImageId::default(), SessionId(u64::MAX)).collect();
    let sessions = (sessions.after(SessionId(0)).collect::<Vec<_>>(), decided, state.oldest_use_ms());
    let described =
        readies.from(LogIndex(0)).map(|(index, ready)| (index, state.descriptions.get(ready.described), ready));
    let readies = (
        described.collect::<Vec<_>>(),
        readies.bytes(),
        state.numbered(),
        &state.places,
        &state.retained,
        state.retain_ms,
        (state.retain_ms > 0).then_some(state.wall_ms),
        &readies.erasing,
        state.counts(),
        state.damaged(),
        &state.routes,
    );
    format!(
        "{cluster:?} {copies} {image_bytes_max} {ring:?} {rejoined:?} {links:?} {grants:?} {terms:?} {down:?} {gone_s} {voters} {removed:?} {inbox_images_max} {inbox_bytes_max} {clients:?} {inboxes:?} {sessions:?} {readies:?} \
         {enabled} {reports:?} {log_time_ms} {applied:?} {outs:?} {pools:?} {deleting:?} {postponed:?}"
    )
}
