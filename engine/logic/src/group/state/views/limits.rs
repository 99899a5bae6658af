//! Checks the limits of memory, inboxes and history, and chooses the image to evict next.
//!
//! Ages are log time, so no clock of a node can make an image expire early.

use std::time::Duration;

use proto::capacity::MemoryUsage;
use proto::history::{HistoryLimit, Retention};
use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::limits::BLOCK_BYTES;
use proto::links::{is_link, is_outbox};
use proto::pools::PoolStage;
use proto::postponed_limits::{ALL_INBOXES, DeletionPreview, GRACE_MS};
use proto::refusal::Refusal;
use proto::remedies::{self, InboxLimit};
use proto::rules::Rules;
use proto::time::{LogTime, millis};

use super::history_preview;
use crate::group::state::State;
use crate::group::state::cluster::{ItemCounts, retained_images_max};
use crate::group::state::history::TrimSchedule;
use crate::group::state::shared::ApplyRule;
use crate::group::state::shared::{Amount, InboxPlace};
use crate::io::limits::SEARCH_IMAGES_MAX;
use crate::io::mutant::Mutant;
use crate::io::replies::Rejection;

/// Once this share of the memory for images is used, nothing is retained by default.
const MEMORY_PERCENT_MAX: u64 = 95;

/// Memory.
impl State {
    /// The memory budget and its use; `None` until a member has reported its capacity.
    pub fn memory(&self) -> Option<MemoryUsage> {
        Some(self.usage().memory(self.cluster.smallest()?))
    }

    /// Whether there is memory for another image or inbox. Pools must be able to drain: so a result has a reserve, and
    /// needs none if it takes the place of its `input`.
    pub fn check_memory(&self, input: Option<InboxPlace>) -> Result<(), Rejection> {
        // The default history is being trimmed by now.
        let percent_max = if self.history.has_default() { 110 } else { 100 };
        let Some(memory) = self.memory().filter(|memory| memory.image_percent() >= percent_max) else { return Ok(()) };
        let is_last = |input: InboxPlace| {
            self.inboxes.retention_of(input.0).is_none_or(|retention| retention.is_off())
                && self.inboxes.record_at(input).is_none_or(|record| self.images.at(record).waiting_count == 1)
        };
        // A worker's result may use 125 % of the images' share of memory, since full pools must drain.
        if input.is_some_and(|input| memory.image_percent() < 125 || is_last(input)) {
            return Ok(());
        }
        let text = format!(
            "the cluster's memory for images is full ({} wait, {} are retained): receive or drop some, retain less, or raise `memory_bytes`, on node {} first",
            self.images.waiting(),
            self.history.images(),
            memory.node.0
        );
        Err(Rejection::new(Refusal::NoSpace, text))
    }

    /// Whether there is memory for another session. Tracks and temporary sessions have a reserve, so that idempotency
    /// keys cannot lock out other senders.
    pub fn check_session(&self, sender: &str, has_reserve: bool) -> Result<(), Rejection> {
        // A session without an idempotency key may use 150 % of the keys' share, and that of a link any amount.
        let percent_max = if has_reserve { 150 } else { 100 };
        let Some(memory) = self.memory().filter(|memory| memory.key_percent() >= percent_max && !is_link(sender))
        else {
            return Ok(());
        };
        let text = format!(
            "the cluster's memory for idempotency keys and sessions is full ({} are kept): lower `session_idle_seconds` on all nodes, \
             or raise `memory_bytes`, on node {} first",
            self.sessions.len(),
            memory.node.0
        );
        Err(Rejection::new(Refusal::NoSpace, text))
    }

    /// Whether there is memory for a first attempt at another image.
    pub(crate) fn may_lease_fresh(&self) -> bool {
        self.cluster.smallest().is_none_or(|smallest| self.usage().allows_attempts(smallest))
    }

    fn usage(&self) -> ItemCounts {
        ItemCounts {
            sessions: self.sessions.len(),
            decisions: self.sessions.decisions(),
            senders: self.sessions.senders(),
            images: self.images.len(),
            image_bytes: self.images.bytes(),
            places: self.inboxes.places().len(),
            retained: self.history.images(),
            ordered: self.key_queues.images(),
            attempted: self.leases.all().len() as u64,
            items: self.inboxes.len()
                + self.deduplication.len()
                + self.images.interned_count()
                + self.history.finishers()
                + self.leases.remembered_outputs()
                // Keys without images have a bound of their own.
                + 2 * self.key_queues.busy_keys(),
        }
    }
}

/// Waiting images.
impl State {
    /// When the oldest image that is not leased expires, by log time.
    pub fn expiry_of(&self, inbox: InboxId) -> Option<LogTime> {
        let keep_ms = self.inboxes.rules_of(inbox).keep_ms?;
        let (_, record) = self.oldest_unleased(inbox)?;
        Some(self.waiting_since(inbox, record) + Duration::from_millis(keep_ms))
    }

    /// The log time from which an image's age counts. If that is unknown, it counts from the inbox's first rules.
    pub(super) fn waiting_since(&self, inbox: InboxId, record: LogIndex) -> LogTime {
        let accepted_at = self.images.at(record).accepted_at;
        if accepted_at != LogTime::ZERO {
            return accepted_at;
        }
        self.inboxes.at(inbox).extra.as_ref().map_or(self.log_time, |extra| LogTime::from_millis(extra.since_ms))
    }

    /// Whether a drop-oldest inbox is over a limit, and has an image that may be dropped. Leased images and the newest
    /// one may not.
    pub fn overflows(&self, inbox: InboxId) -> bool {
        let may_go =
            |(place, _)| place < self.inboxes.at(inbox).last || !ApplyRule::NewestImageStays.applies_in(self.enabled());
        self.inboxes.rules_of(inbox).is_dropping()
            && self.exceeded_limit(inbox, 0, 0).is_some()
            && self.oldest_unleased(inbox).is_some_and(may_go)
    }

    /// Why an inbox is too full for an image; `None` if it has space. `input` leaves with that image.
    pub fn why_full(&self, inbox: InboxId, length: u64, input: Option<InboxPlace>) -> Option<Rejection> {
        let own = input.filter(|input| input.0 == inbox).and_then(|input| self.leases.get(input));
        let limit = match own {
            Some(input) => self.exceeded_limit(inbox, 0, length.saturating_sub(self.images.length_of(input.record))),
            None => self.exceeded_limit(inbox, 1, length),
        }?;
        let name = &self.inboxes.at(inbox).name;
        let text = remedies::inbox_full(name, limit, self.leases.counts(inbox).failed);
        Some(Rejection::new(Refusal::NoSpace, text))
    }

    /// See `InboxStatus::is_full`.
    pub(crate) fn is_full(&self, inbox: InboxId) -> bool {
        let state = self.inboxes.at(inbox);
        self.exceeded_limit(inbox, 1, state.bytes / state.images.max(1)).is_some() && !self.drops_oldest(inbox)
    }

    /// Whether a full inbox makes space by itself.
    pub(crate) fn drops_oldest(&self, inbox: InboxId) -> bool {
        self.inboxes.rules_of(inbox).is_dropping()
    }

    /// Continues counting the images that the tighter limits in `change` would delete within `GRACE_MS`, if nobody
    /// received any. Postponed changes count as made. `None` if there is no such inbox.
    // Ages count in log time, or a wrong clock would hide the loss.
    pub fn preview(&self, name: &str, change: Rules, counted: DeletionPreview) -> Option<DeletionPreview> {
        let id = self.inboxes.id_of(name)?;
        let load = self.inboxes.at(id).load();
        let tighter = self.inboxes.rules_of(id).tightened_by(self.inboxes.postponed_change(id), change);
        let cluster = self.inboxes.postponed_change(ALL_INBOXES);
        let present = self.cluster.config().inbox_max;
        let least = |limits: [Option<u64>; 2], present| limits.into_iter().flatten().fold(present, u64::min);
        let images_max = least([tighter.max_images, cluster.max_images], present.images);
        let bytes_max = least([tighter.max_bytes, cluster.max_bytes], present.bytes);

        let mut tally = DeletionPreview { is_unfinished: false, ..counted };
        for (examined, (place, record)) in self.inboxes.places_after(id, counted.upto).enumerate() {
            if examined == SEARCH_IMAGES_MAX {
                return Some(DeletionPreview { is_unfinished: true, ..tally });
            }
            let age_ms = millis(self.log_time - self.waiting_since(id, record));
            let is_old = tighter.keep_ms.is_some_and(|keep_ms| age_ms.saturating_add(GRACE_MS) >= keep_ms);
            let images = load.images.saturating_sub(tally.images);
            let is_full = images > images_max || images > 1 && load.bytes.saturating_sub(tally.bytes) > bytes_max;
            if !(is_old || tighter.is_dropping() && is_full) {
                break;
            }
            tally.upto = place;
            if !self.images.is_erased(record) {
                tally.images = tally.images.saturating_add(1);
                tally.bytes = tally.bytes.saturating_add(self.images.length_of(record));
            }
        }
        Some(tally)
    }

    /// How many images of an inbox no worker has had.
    pub(crate) fn fresh(&self, inbox: InboxId) -> u64 {
        self.inboxes.get(inbox).map_or(0, |state| state.images - self.leases.counts(inbox).attempted())
    }

    pub(crate) fn first_fresh(&self, inbox: InboxId) -> Option<InboxSeq> {
        if self.fresh(inbox) == 0 {
            return None;
        }
        let acked = self.inboxes.acked_of(inbox)?;
        self.inboxes
            .places_after(inbox, acked)
            .map(|(place, _)| place)
            .find(|&place| !self.leases.is_dispatched((inbox, place)))
    }

    /// The oldest image that is not leased, and its record.
    pub(crate) fn oldest_unleased(&self, inbox: InboxId) -> Option<(InboxSeq, LogIndex)> {
        let is_free = |place| self.leases.stage_at((inbox, place)) != Some(PoolStage::Leased);
        self.inboxes.places_after(inbox, InboxSeq(0)).find(|(place, _)| is_free(*place))
    }

    /// The limit that this many more images and bytes would exceed: its flag's name and its value.
    fn exceeded_limit(&self, inbox: InboxId, images: u64, bytes: u64) -> Option<InboxLimit> {
        self.inboxes.at(inbox).exceeded_limit(Amount { images, bytes }, self.cluster.config().inbox_max)
    }
}

/// Retained images.
impl State {
    /// Whether `HistoryAction::Trim` would change anything at this log time.
    pub fn needs_trimming(&self, now: LogTime) -> bool {
        self.images.first_erasing().is_some()
            || self.history.images() > 0 && self.next_to_trim(now, self.default_limits()).is_some()
    }

    /// Continues counting the retained images that a change would delete. `None` if there is no such inbox.
    pub fn preview_history(
        &self,
        name: &str,
        change: HistoryLimit,
        counted: DeletionPreview,
    ) -> Option<DeletionPreview> {
        history_preview::preview_history(self, name, change, counted)
    }

    /// Whether an inbox would retain an image that is received now.
    pub(crate) fn retains(&self, id: InboxId) -> bool {
        let inbox = self.inboxes.at(id);
        match inbox.retention() {
            Some(retention) => !retention.is_off(),
            None => {
                !self.history.default_retention().is_zero() && !is_outbox(&inbox.name) && !self.is_short_of_memory()
            }
        }
    }

    /// Whether an image would be trimmed at once if an inbox retained it. Such an image must not evict others.
    pub(crate) fn is_beyond_history(&self, inbox: InboxId, record: LogIndex, length: u64) -> bool {
        if !ApplyRule::OversizedImagesSkipHistory.applies_in(self.enabled()) || Mutant::EvictInVain.is_planted() {
            return false;
        }
        let bytes_max = match self.inboxes.retention_of(inbox) {
            Some(retention) => retention.bytes.unwrap_or(u64::MAX),
            None => self.default_limits().bytes.saturating_sub(BLOCK_BYTES as u64),
        };
        let has_expired = |keep_ms| self.waiting_since(inbox, record) + Duration::from_millis(keep_ms) <= self.log_time;
        length > bytes_max || self.inboxes.rules_of(inbox).keep_ms.is_some_and(has_expired)
    }

    pub(crate) fn trim_schedule(&self, inbox: InboxId) -> TrimSchedule {
        let retains_by_default = self.inboxes.retention_of(inbox).is_none();
        let oldest = if retains_by_default { self.history.oldest(inbox) } else { None };
        TrimSchedule {
            due: self.next_due(inbox).map(|(due, _)| due),
            oldest: oldest.map(|(received_at, _)| received_at),
        }
    }

    /// The retained image to delete next, given these limits for the default history.
    pub(crate) fn next_to_trim(&self, now: LogTime, limits: Amount) -> Option<InboxPlace> {
        if let Some((_, inbox)) = self.history.first_due().filter(|(due, _)| *due <= now) {
            return Some((inbox, self.next_due(inbox)?.1));
        }
        let (oldest, inbox) = self.history.oldest_default()?;
        let used = self.history.default_usage();
        let is_over = used.images > limits.images || used.bytes > limits.bytes || self.is_short_of_memory();
        let is_old = oldest + self.history.default_retention() <= now;
        if is_over || is_old { Some((inbox, self.history.oldest(inbox)?.1)) } else { None }
    }

    /// The limits of the default history: a tenth of memory and disk space; a hundredth of the space when it is short,
    /// so that senders seldom wait.
    pub(crate) fn default_limits(&self) -> Amount {
        let Some(smallest) = self.cluster.smallest() else { return Amount { images: u64::MAX, bytes: u64::MAX } };
        let parts = if self.cluster.is_short_of_space() { 100 } else { 10 };
        Amount { images: retained_images_max(smallest), bytes: self.cluster.capacity_bytes() / parts }
    }

    /// When an inbox's own limits next delete a retained image, and that image's place.
    fn next_due(&self, inbox: InboxId) -> Option<(LogTime, InboxSeq)> {
        let retention = self.inboxes.get(inbox).map_or(Some(Retention::OFF), |inbox| inbox.retention());
        let by_retention = retention.and_then(|retention| {
            let (received_at, place) = self.history.oldest(inbox)?;
            let is_over = retention.bytes.is_some_and(|bytes| self.history.total_of(inbox).bytes > bytes);
            let due = if is_over { LogTime::ZERO } else { received_at + Duration::from_millis(retention.for_ms?) };
            Some((due, place))
        });
        let by_rules = self.inboxes.rules_of(inbox).keep_ms.and_then(|keep_ms| {
            let (place, record) = self.history.first(inbox)?;
            Some((self.waiting_since(inbox, record) + Duration::from_millis(keep_ms), place))
        });
        by_retention.into_iter().chain(by_rules).min()
    }

    fn is_short_of_memory(&self) -> bool {
        self.memory().is_some_and(|memory| memory.image_percent() >= MEMORY_PERCENT_MAX)
    }
}
