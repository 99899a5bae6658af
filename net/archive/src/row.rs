//! A row of the index, and the test whether it fits a query.

pub(crate) mod records;

use std::ops::RangeInclusive;

use heliograph::Job;
use heliograph::working::worker::INPUT_LABEL;
use proto::description::Description;
use proto::ids::{ClusterId, Fingerprint, ImageId, InboxSeq};
use proto::query::{Fate, FoundImage, Query, Whereabouts};
use proto::routes::has_type;
use proto::text_matching::{case_folded, path_matches};
use proto::timelines::Timelines;

use self::records::LineageRecords;
use crate::names::ObjectName;

/// An archived image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexRow {
    /// The object's name, which includes the id, time of acceptance and checksum.
    pub object: ObjectName,
    /// The image's length.
    pub bytes: u64,
    /// The pool from which it was archived.
    pub pool: String,
    /// Its place in that pool.
    pub place: u64,
    /// Who sent or replayed it.
    pub sender: String,
    /// Its name and details. An ETag is not stored.
    pub description: Description,
    /// The image whose bytes it has: itself, unless it was passed on or replayed. `None` if that is unknown.
    pub original: Option<ImageId>,
    /// Its lineage in the cluster's log. `None` if an archiver before 0.6.0 wrote or merged the row.
    pub records: Option<LineageRecords>,
}

impl IndexRow {
    /// The row for a leased image that was not unsealed. `found` is the same image from a search of the pool.
    pub fn from_job(cluster: ClusterId, pool: &str, job: &Job, found: Option<&FoundImage>) -> IndexRow {
        let head = &job.head;
        let object = ObjectName::new(cluster, head.image, job.accepted_ms(), head.fingerprint.checksum, &head.name);
        // A restore since the lease may have given the id to another image.
        let found = found.filter(|found| ObjectName::from_found(cluster, found) == object);
        IndexRow {
            object,
            bytes: head.fingerprint.length,
            pool: pool.to_owned(),
            place: head.seq.0,
            sender: head.sender.clone(),
            description: Description::new(&head.name, head.details.clone()).expect("the codec has checked the name"),
            original: found.map(|found| found.original),
            records: found.map(LineageRecords::from_found),
        }
    }

    /// The row for an image that a cluster has in any inbox.
    pub fn from_found(cluster: ClusterId, found: &FoundImage) -> IndexRow {
        IndexRow {
            object: ObjectName::from_found(cluster, found),
            bytes: found.fingerprint.length,
            pool: String::new(),
            place: 0,
            sender: found.sender.clone(),
            description: found.description.clone(),
            original: Some(found.original),
            records: Some(LineageRecords::from_found(found)),
        }
    }

    /// Adds timelines to the row's records, so that they stay unique across restores. `timelines` must have been
    /// fetched before the search that found the image.
    #[must_use]
    pub fn with_timelines(self, timelines: &Timelines) -> IndexRow {
        IndexRow { records: self.records.map(|records| records.with_timelines(timelines)), ..self }
    }

    /// The image as a search of its pool would have found it.
    pub fn to_found(&self) -> FoundImage {
        let mut at = Whereabouts::default();
        at.name.clone_from(&self.pool);
        at.place = InboxSeq(self.place);
        at.fate = Fate::Received;
        let mut found = FoundImage::default();
        found.image = self.object.image();
        found.original = self.original.unwrap_or(found.image);
        found.fingerprint = Fingerprint { length: self.bytes, checksum: self.object.checksum() };
        found.sender.clone_from(&self.sender);
        found.description = self.description.clone();
        found.accepted_ms = self.object.accepted_s() as u64 * 1000;
        found.receivers = vec![at];
        found
    }

    /// Its origin, or else its sender.
    pub fn first_sender(&self) -> &str {
        self.description.details().origin().unwrap_or(&self.sender)
    }

    /// Whether its bytes and details are encrypted.
    pub fn is_sealed(&self) -> bool {
        self.description.name() == seal::OUTER_NAME
    }

    /// The image from which a worker made this one, according to the label `input`. A replay may have copied that
    /// label.
    pub(crate) fn input(&self) -> Option<ImageId> {
        self.description.details().label(INPUT_LABEL)?.parse().ok()
    }

    /// Whether the row matches the query. Receivers, states and places are ignored.
    pub(crate) fn fits(&self, query: &Query) -> bool {
        let details = self.description.details();
        let has_modified = query.modified_since_ms.or(query.modified_until_ms).is_some();
        let modified = seconds(query.modified_since_ms, query.modified_until_ms);
        accepted_seconds(query).contains(&self.object.accepted_s())
            && query.image.is_none_or(|image| image == self.object.image())
            && (query.sender.is_empty() || query.sender == self.sender)
            && query.details.origin().is_none_or(|origin| origin == self.first_sender())
            && details.has_labels_of(&query.details)
            && (query.content_type.is_empty() || has_type(&query.content_type, details.content_type()))
            && (!has_modified
                || details.modified_ns().is_some_and(|ns| modified.contains(&ns.div_euclid(1_000_000_000))))
            && (query.path.is_empty()
                || path_matches(&case_folded(&query.path), &case_folded(self.description.shown())))
    }

    /// About how much memory it takes.
    pub(crate) fn memory_bytes(&self) -> usize {
        let labels = self.description.details().labels().map(|(key, value)| 48 + key.len() + value.len());
        512 + 2 * self.description.shown().len() + labels.sum::<usize>()
    }
}

/// Whether the query admits one of these seconds of acceptance.
pub fn overlaps(query: &Query, seconds: RangeInclusive<i64>) -> bool {
    let wanted = accepted_seconds(query);
    wanted.start() <= seconds.end() && seconds.start() <= wanted.end()
}

fn accepted_seconds(query: &Query) -> RangeInclusive<i64> {
    seconds(query.since_ms, query.until_ms)
}

fn seconds(since_ms: Option<i64>, until_ms: Option<i64>) -> RangeInclusive<i64> {
    since_ms.unwrap_or(i64::MIN).div_euclid(1000)..=until_ms.unwrap_or(i64::MAX).saturating_sub(1).div_euclid(1000)
}
