//! Checks the replies that clients get about history against the model.

use proto::client::ImageHead;
use proto::history::ERASED_TYPE;
use proto::ids::{InboxSeq, LogIndex};
use proto::query::{Fate, Findings, FoundImage, Query};

use super::model::{HistoryModel, ModelImage, Stay};
use crate::invariants::queries::meaning;

impl HistoryModel {
    /// Forwards that were accepted.
    pub fn forwards(&self) -> u64 {
        self.forwarded.values().map(|places| places.len() as u64).sum()
    }

    /// Checks the head of an image that shares its bytes, has an ETag or is erased, and returns the name that its bytes
    /// were first sent with.
    pub fn check_head(&self, head: &ImageHead) -> Option<&str> {
        let image = self.images.get(&head.index)?;
        let is_erased = self.erased.contains_key(&image.owner);
        if image.owner == head.index && !is_erased && image.description.details().etag().is_none() {
            return None;
        }
        assert!(image.places.contains(&(head.inbox, head.seq)), "{head:?} is no place of {image:?}");
        assert_eq!((head.image, head.fingerprint, &head.sender), (image.id, image.fingerprint, &image.sender));
        if head.details.content_type() == Some(ERASED_TYPE) {
            assert!(is_erased && head.is_damaged, "{head:?} counts as erased");
            assert!(!head.details.is_withdrawn() || self.withdrawn.contains_key(&image.owner), "{head:?} has the mark");
        } else {
            assert_eq!((&*head.name, &head.details), (image.description.name(), image.description.details()));
            let was_lost = self.lost.contains(&image.owner) || self.found.contains(&image.owner);
            assert!(!head.is_damaged || was_lost, "damaged, but no copy was lost: {head:?}");
        }
        Some(self.images[&image.owner].description.name())
    }

    /// Checks one answer of a search. Its node had applied at least `from` when it began, and may have applied more
    /// while it read.
    pub fn check_findings(&self, query: &Query, from: LogIndex, page: &Findings) {
        assert!(page.applied >= from && page.images.len() <= query.limit as usize, "{page:?} answers {query:?}");
        let is_covered = |position: u64| {
            (query.first..=query.last.unwrap_or(u64::MAX)).contains(&position)
                && page.next.is_none_or(|next| if query.is_backwards { position > next } else { position < next })
        };
        let position_of = |record: LogIndex, place: InboxSeq| if query.name.is_empty() { record.0 } else { place.0 };
        let wants = |is_received: bool| query.fates == 0 || (query.fates == Fate::Received.bit()) == is_received;
        let mut positions = Vec::new();
        for found in &page.images {
            self.check_found(found, page.applied);
            let position = position_of(found.record, found.place());
            let fits = found.is_erased || fits(query, found.record, &self.images[&found.record]);
            let had_fate = |at| self.stays[&(query.inbox, found.place())].is_received(at).is_none_or(wants);
            let has_fate = query.fates == 0 || had_fate(from) || had_fate(page.applied);
            assert!(fits && has_fate && is_covered(position), "{found:?} does not fit {query:?}");
            positions.push(position);
        }
        let is_ordered = positions.is_sorted_by(|one, next| if query.is_backwards { one > next } else { one < next });
        assert!(is_ordered, "{query:?} finds {positions:?}");
        for (&(inbox, place), stay) in &self.stays {
            let position = position_of(stay.record, place);
            let was_there = [from, page.applied].iter().all(|&at| stay.is_received(at).is_some_and(wants));
            if was_there && is_covered(position) && (query.name.is_empty() || inbox == query.inbox) {
                let image = &self.images[&stay.record];
                let is_due = fits(query, stay.record, image) && !self.was_erased(image, page.applied);
                assert!(!is_due || positions.contains(&position), "a search misses {image:?}: {query:?}, {page:?}");
            }
        }
    }

    fn check_found(&self, found: &FoundImage, applied: LogIndex) {
        let image = &self.images[&found.record];
        assert_eq!((found.image, found.fingerprint, &found.sender), (image.id, image.fingerprint, &image.sender));
        assert_eq!(found.accepted_ms, image.accepted_s * 1000, "the time of {found:?}");
        assert_eq!(found.is_erased, self.was_erased(image, applied), "whether {found:?} is erased");
        assert!(!found.is_damaged || !self.is_intact(image.owner), "{found:?} counts as damaged");
        if found.is_erased {
            assert_eq!(found.description.details().content_type(), Some(ERASED_TYPE));
        } else {
            assert_eq!(found.description, image.description);
            let owner = *self.withdrawn.get(&found.record).unwrap_or(&image.owner);
            assert_eq!((found.original_record, found.original), (owner, self.images[&owner].id));
        }
        for at in &found.receivers {
            let place = image.places.iter().find(|place| place.0 == at.inbox).expect("it was sent there");
            let is_true = match self.stays[place].is_received(applied) {
                None => matches!(at.fate, Fate::Gone | Fate::Deleted),
                Some(true) => at.place == place.1 && at.fate == Fate::Received,
                Some(false) => at.place == place.1 && matches!(at.fate, Fate::Waiting | Fate::Leased | Fate::Failed),
            };
            assert!(is_true, "at record {applied}, {at:?} is told of {:?}", self.stays[place]);
        }
    }

    fn was_erased(&self, image: &ModelImage, applied: LogIndex) -> bool {
        self.erased.get(&image.owner).is_some_and(|erased| *erased <= applied)
    }
}

impl Stay {
    /// After this record; `None` if the image was not at its place.
    fn is_received(&self, applied: LogIndex) -> Option<bool> {
        let is_there = self.record <= applied && self.gone.is_none_or(|gone| applied < gone);
        if is_there { Some(self.retained.is_some_and(|retained| retained <= applied)) } else { None }
    }
}

/// Simulated queries have whole seconds, and their paths have `*` at both ends.
fn fits(query: &Query, record: LogIndex, image: &ModelImage) -> bool {
    let details = image.description.details();
    let is_within = |ms: Option<i64>, since_ms: Option<i64>, until_ms: Option<i64>| {
        since_ms <= ms && until_ms.is_none_or(|until_ms| ms.is_some_and(|ms| ms < until_ms))
    };
    let modified_ms = details.modified_ns().map(|ns| ns.div_euclid(1_000_000));
    query.before.is_none_or(|before| record < before)
        && query.image.is_none_or(|id| id == image.id)
        && is_within(Some(image.accepted_s.cast_signed() * 1000), query.since_ms, query.until_ms)
        && is_within(modified_ms, query.modified_since_ms, query.modified_until_ms)
        && (query.sender.is_empty() || query.sender == image.sender)
        && query.details.origin().is_none_or(|origin| origin == details.origin().unwrap_or(&image.sender))
        && query.details.labels().all(|(key, value)| details.label(key).map(meaning) == Some(meaning(value)))
        && image.description.shown().to_uppercase().contains(&query.path.trim_matches('*').to_uppercase())
}
