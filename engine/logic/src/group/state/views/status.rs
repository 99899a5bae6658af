//! Read-only listings for the status: inboxes, histories, and the places of single images.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::dedup::DedupRecord;
use proto::description::Description;
use proto::grants::Grant;
use proto::history::{HISTORIES_PAGE, Histories, InboxHistory};
use proto::ids::{Fingerprint, ImageId, InboxId, InboxSeq, LogIndex, NodeId};
use proto::inboxes::{InboxStatus, WaitingImage};
use proto::key_order::order_key_of;
use proto::limits::INBOXES_MAX;
use proto::links::OUTBOXES;
use proto::refusal::Refusal;
use proto::ring::Member;
use proto::routes::RoutePage;
use proto::time::{WallTime, millis};
use proto::timelines::{ImageProof, image_digest};
use proto::versions::Version;

use super::fates::is_hidden;
use super::reader::{FetchedDescriptions, StateReader};
use crate::group::state::State;
use crate::group::state::images::ImageEntry;
use crate::group::state::persist::frozen::StoredImage;
use crate::group::state::shared::{Amount, InboxPlace, bisect};
use crate::io::limits::LIST_SCAN_NAMES_MAX;

/// What is left of an image's records in the state.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct KnownImage {
    /// The sender; known while the image's session is open or it has a row.
    pub sender: Option<Arc<str>>,
    /// The sender has declared the image finished.
    pub is_finished: bool,
    /// Length and checksum, unless nothing but `is_finished` is known.
    pub fingerprint: Option<Fingerprint>,
    /// Known while the image has a row, if the description is in memory.
    pub description: Option<Description>,
    /// The image's own row, and that of a notice of its damage.
    pub rows: Vec<StoredImage>,
    /// The record that accepted the image, or refused it with this reason. Known until the sender says that the image
    /// is finished.
    pub decided: Option<(LogIndex, Option<Refusal>)>,
}

/// The cluster and its inboxes.
impl State {
    /// Registered clients, open sessions, images not yet acknowledged by all.
    pub fn counts(&self) -> (u64, u64, u64) {
        let outboxes = self.links.all().len() as u64 * OUTBOXES;
        (self.inboxes.len().saturating_sub(outboxes), self.sessions.len(), self.images.waiting())
    }

    /// The version that each member runs, or ran last.
    pub fn versions(&self) -> Vec<(NodeId, Version)> {
        let version_of = |member: &Member| {
            let outdated = self.cluster.versions().outdated(member);
            outdated.unwrap_or_else(|| self.cluster.version_range_of(member, self.log_time).running)
        };
        self.members().all().map(|member| (member.node, version_of(member))).collect()
    }

    /// Routes from a name on, as a key may see them.
    pub fn routes_from(&self, first: &str, grant: Option<&Grant>) -> RoutePage {
        self.routes.page(first, grant, |name| self.inboxes.id_of(name).is_some())
    }

    /// At most `INBOXES_MAX` inboxes whose names begin with `prefix` and come after `after`, by name; and whether
    /// others follow. Names with '@' belong to links; they are only there if `prefix` has one, too.
    pub fn inboxes_after(&self, prefix: &str, after: &str) -> (Vec<InboxStatus>, bool) {
        if prefix == proto::links::ALL_REMOTE {
            let is_remote = |name: &str| name.find('@').is_some_and(|at| at > 0);
            return self.page_of(self.inboxes.names_after("", after).filter(|(name, _)| is_remote(name)));
        }
        let is_asked = |name: &str| prefix.contains('@') || !name.contains('@');
        self.page_of(self.inboxes.names_after(prefix, after).filter(|(name, _)| is_asked(name)))
    }

    /// As `inboxes_after`, for the inboxes that a key may read. `None` if that takes more than `LIST_SCAN_NAMES_MAX`
    /// steps: a page cannot end at a name that the key must not see.
    pub fn readable_after(&self, grant: &Grant, prefix: &str, after: &str) -> Option<(Vec<InboxStatus>, bool)> {
        let is_asked = |name: &str| name.starts_with(prefix) && (prefix.contains('@') || !name.contains('@'));
        let mut found = BTreeMap::new();
        let mut steps_left = LIST_SCAN_NAMES_MAX;
        for pattern in grant.receiving().chain(grant.reading()) {
            let head = pattern.split('*').next().unwrap_or_default();
            let candidates = match (head.starts_with(prefix), prefix.starts_with(head)) {
                (true, _) => self.inboxes.names_after(head, after),
                (_, true) => self.inboxes.names_after(prefix, after),
                _ => continue,
            };
            // Without a star, only the first candidate can match.
            let candidates = candidates.take(if head == pattern { 1 } else { usize::MAX });
            let mut count = 0;
            for (name, inbox) in candidates {
                steps_left = steps_left.checked_sub(1)?;
                if is_asked(name) && grant.may_read(name) {
                    found.insert(name, inbox);
                    count += 1;
                }
                if count > INBOXES_MAX {
                    break;
                }
            }
        }
        Some(self.page_of(found.into_iter()))
    }

    /// The status of an inbox, if it exists.
    pub fn inbox_status(&self, inbox: InboxId) -> Option<InboxStatus> {
        let state = self.inboxes.get(inbox)?;
        let oldest =
            self.inboxes.places_after(inbox, InboxSeq(0)).next().map(|(_, index)| self.images.at(index).accepted_s);
        let (expired, dropped) = state.extra.as_ref().map_or((0, 0), |extra| (extra.expired, extra.dropped));
        let load = state.load();
        Some(InboxStatus {
            name: state.name.to_string(),
            inbox,
            acked: InboxSeq(state.last.0 - state.images),
            images: state.images,
            bytes: state.bytes,
            oldest_ms: u64::from(oldest.unwrap_or(0)) * 1000,
            seal: state.seal().to_owned(),
            rules: Box::new(state.rules()),
            expired,
            dropped,
            receivers: 0,
            pool: if state.is_pool() { Some(self.leases.counts(inbox)) } else { None },
            is_full: self.is_full(inbox),
            erased: state.images - load.images,
            erased_bytes: state.bytes - load.bytes,
            order: state.order_by.as_ref().map(|by| Box::new(self.key_queues.index().order_of(inbox, by))),
        })
    }

    /// What an inbox retains, if it exists.
    pub fn history_of(&self, inbox: InboxId) -> Option<InboxHistory> {
        let mut history = InboxHistory::default();
        self.inboxes.name_of(inbox)?.clone_into(&mut history.name);
        history.inbox = inbox;
        history.retention = self.inboxes.retention_of(inbox);
        history.rejected = self.leases.rejected(inbox);
        Amount { images: history.images, bytes: history.bytes } = self.history.total_of(inbox);
        history.oldest_ms = self
            .history
            .oldest(inbox)
            .and_then(|(_, place)| self.history.received_wall_time((inbox, place)))
            .map_or(0, WallTime::as_millis);
        Some(history)
    }

    /// What is retained from an inbox on, and the inbox of the next page.
    pub fn histories_from(&self, first: InboxId, grant: Option<&Grant>) -> (Histories, InboxId) {
        let mut histories = Histories::default();
        histories.default_ms = millis(self.history.default_retention());
        Amount { images: histories.default_images_max, bytes: histories.default_bytes_max } = self.default_limits();
        histories.damaged = self.images.damaged_retained();
        if first == proto::archives::ARCHIVES_PAGE {
            let all = self.history.archives().iter();
            histories.archives =
                all.filter(|known| grant.is_none_or(|grant| grant.may_read(&known.pool))).cloned().collect();
        }
        let mut inboxes = self.inboxes.from(first).map(|(inbox, _)| inbox);
        let has_any = |inbox: &InboxId| {
            self.history.total_of(*inbox).images + self.leases.rejected(*inbox) > 0
                || self.inboxes.retention_of(*inbox).is_some()
        };
        let found = inboxes.by_ref().take(HISTORIES_PAGE).filter(has_any).filter_map(|inbox| self.history_of(inbox));
        histories.inboxes = found.filter(|history| grant.is_none_or(|grant| grant.may_read(&history.name))).collect();
        (histories, inboxes.next().unwrap_or_default())
    }

    fn page_of<'a>(&self, mut found: impl Iterator<Item = (&'a str, InboxId)>) -> (Vec<InboxStatus>, bool) {
        let page = found.by_ref().take(INBOXES_MAX).filter_map(|(_, inbox)| self.inbox_status(inbox)).collect();
        (page, found.next().is_some())
    }
}

/// Single images.
impl State {
    /// Whether the client's proof is from before a restore: the place has another image, or has had none yet.
    pub fn contradicts(&self, inbox: InboxId, receipt: ImageProof) -> bool {
        let Some(record) = self.inboxes.record_at((inbox, receipt.place)) else {
            return self.inboxes.last_of(inbox).is_some_and(|last| last < receipt.place);
        };
        let image = self.images.at(record);
        image_digest(image.fingerprint.checksum, u64::from(image.accepted_s) * 1000) != receipt.digest
    }

    /// A reader for tools and tests: descriptions that are only on disk are empty in its answers.
    pub fn reader(&self) -> StateReader<'_> {
        static NOTHING: FetchedDescriptions = FetchedDescriptions::new();
        StateReader { state: self, fetched: &NOTHING, missing: Vec::new() }
    }

    /// Builds a reply with `ask`, or returns the records whose descriptions must be read first.
    pub(crate) fn read<T>(
        &self,
        fetched: &FetchedDescriptions,
        ask: impl FnOnce(&mut StateReader<'_>) -> T,
    ) -> Result<T, Vec<LogIndex>> {
        let mut reader = StateReader { state: self, fetched, missing: Vec::new() };
        let answer = ask(&mut reader);
        if reader.missing.is_empty() { Ok(answer) } else { Err(reader.missing) }
    }

    /// The dedup record of the last image from `sender` to `name` under that path.
    pub fn dedup_record(&self, sender: &str, name: &str, path: &str) -> Result<Option<DedupRecord>, Refusal> {
        let id = self.id_for_senders(name).ok_or(Refusal::UnknownReceiver)?;
        Ok(self.deduplication.last(sender, id, path, self.apply_context()))
    }

    /// Whether the image of a record waits, and a key may neither send as its sender nor read it.
    pub fn is_hidden_from(&self, grant: &Grant, record: LogIndex) -> bool {
        self.images.get(record).is_some_and(|entry| entry.waiting_count > 0 && is_hidden(self, grant, &entry))
    }

    /// How many receivers of these records have not acknowledged. A record that is not applied yet counts as one.
    pub fn missing_receipts(&self, records: &[LogIndex]) -> u32 {
        let missing_of = |index: &LogIndex| match self.images.get(*index) {
            Some(entry) => entry.waiting_count,
            None => u32::from(*index > self.applied),
        };
        records.iter().map(missing_of).sum()
    }

    /// Whether this node cannot tell if an image that waits nowhere was received: it may have forgotten a deletion, and
    /// not every receiver retains the image.
    pub fn is_receipt_in_doubt(&self, record: LogIndex) -> bool {
        let retains = |&inbox: &InboxId| {
            self.find_place(inbox, record).is_some_and(|place| self.history.is_retained(inbox, place))
        };
        self.inboxes.may_have_forgotten_deletion(record)
            && !self.images.get(record).is_some_and(|entry| entry.receivers.as_slice().iter().all(retains))
    }

    /// The place at which an inbox has this record, waiting or retained.
    pub fn find_place(&self, inbox: InboxId, record: LogIndex) -> Option<InboxSeq> {
        self.place_from(inbox, record).filter(|(_, found)| *found == record).map(|(place, _)| place)
    }

    /// The record of an image that can be forwarded.
    pub fn source_at(&self, place: InboxPlace) -> Option<LogIndex> {
        let record = self.inboxes.record_at(place).or_else(|| self.history.record_at(place))?;
        if self.inboxes.get(place.0).is_some() && !self.images.is_damaged(record) { Some(record) } else { None }
    }

    /// What is known of this image. Looks at all rows.
    pub fn known_image(&self, image: ImageId) -> KnownImage {
        let session = self.sessions.get(image.session);
        let mut found = KnownImage {
            sender: session.as_ref().map(|session| session.sender.clone()),
            is_finished: session.is_some_and(|session| image.sequence < session.low_water),
            ..KnownImage::default()
        };
        for (index, entry) in self.images.from(LogIndex(0)).filter(|(_, entry)| entry.id == image) {
            found.fingerprint = Some(entry.fingerprint);
            found.description = self.images.descriptions().get(entry.described);
            found.sender.get_or_insert_with(|| entry.sender.clone());
            found.rows.push(self.with_places(index, &entry));
        }
        if let Some(known) = self.sessions.decision(image) {
            found.fingerprint = Some(known.fingerprint);
            found.decided = Some((known.index, known.refusal));
        }
        found
    }

    /// The row of a record.
    pub fn stored_image(&self, index: LogIndex) -> Option<StoredImage> {
        Some(self.with_places(index, &self.images.get(index)?))
    }

    /// All rows, ascending.
    pub fn stored_images(&self) -> impl Iterator<Item = StoredImage> {
        self.images.from(LogIndex(0)).map(|(index, entry)| self.with_places(index, &entry))
    }

    /// The rows that have the bytes of this record.
    pub fn stored_forwards(&self, owner: LogIndex) -> impl Iterator<Item = StoredImage> {
        self.images.forwards_of(owner).filter_map(|forward| self.stored_image(forward))
    }

    /// The first waiting or retained image of an inbox from this record on.
    pub(super) fn place_from(&self, inbox: InboxId, record: LogIndex) -> Option<(InboxSeq, LogIndex)> {
        let waiting = bisect(self.inboxes.places(), inbox, record);
        waiting.into_iter().chain(bisect(self.history.table(), inbox, record)).min()
    }

    pub(crate) fn waiting_image(&self, at: InboxPlace, entry: &ImageEntry, description: &Description) -> WaitingImage {
        let (inbox, seq) = at;
        let sender = self.links.shown_sender(&entry.sender);
        let turn = self.key_queues.turn_at(at).zip(self.inboxes.order_of(inbox)).map(|(mut turn, order_by)| {
            order_key_of(order_by, &sender, description.details()).clone_into(&mut turn.key);
            Box::new(turn)
        });
        WaitingImage {
            turn,
            seq,
            image: entry.id,
            fingerprint: entry.fingerprint,
            sender: sender.to_string(),
            name: description.name().to_owned(),
            details: description.details().clone(),
            accepted_ms: u64::from(entry.accepted_s) * 1000,
            is_damaged: self.images.is_damaged(entry.owner),
            work: self.leases.work_at((inbox, seq)),
            last_output: self.leases.get((inbox, seq)).map(|attempted| attempted.outputs),
        }
    }

    fn with_places(&self, index: LogIndex, entry: &ImageEntry) -> StoredImage {
        let mut stored = StoredImage::new(index, entry, self.images.descriptions().get(entry.described));
        stored.is_erased = self.images.is_erased(index);
        // The history of an unregistered inbox is being deleted.
        let inboxes = entry.receivers.as_slice().iter().filter(|inbox| self.inboxes.get(**inbox).is_some());
        let places = inboxes.filter_map(|&inbox| Some((inbox, self.find_place(inbox, index)?)));
        (stored.waiting, stored.retained) = places.partition(|&(inbox, place)| self.inboxes.is_waiting(inbox, place));
        stored
    }
}
