//! Finds the copies and derived images that an erasure misses because the cluster has lost their lineage.
//!
//! An image's *family* is the original and everything that workers derived from it. Salvaging a damaged data directory,
//! a migration, a link between clusters and a replay from an archive all upload images anew, which separates them from
//! their family.

use std::collections::BTreeSet;

use heliograph::working::worker::INPUT_LABEL;
use heliograph::{Client, ClientError, Details, Erasure, FoundImage, Query};
use proto::description::OWN_LABELS;
use proto::ids::{ImageId, LogIndex};

/// The most pages of hits that the search reads.
const PAGES_MAX: usize = 2000;
const DESCRIBED_AT_ONCE: usize = 1000;

/// The separated relatives that the search has found.
#[derive(Default)]
pub struct Separated {
    pub images: Vec<ImageId>,
    /// The cluster has too many similar images to look at all, or has stopped answering.
    pub is_incomplete: bool,
}

/// Calls `take` for each image that the plan erases, with its name and metadata. An image that passed through
/// several workers has one record for each stage, and these come in order.
pub fn describe(client: &mut Client, erasure: &Erasure, mut take: impl FnMut(&FoundImage)) -> Result<(), ClientError> {
    let mut left = BTreeSet::from_iter(erasure.images().map(|image| image.record));
    let mut images = erasure.images();
    loop {
        let some = images.by_ref().filter(|image| left.contains(&image.record)).take(DESCRIBED_AT_ONCE);
        let some = Vec::from_iter(some.cloned());
        if some.is_empty() {
            return Ok(());
        }
        for image in client.family_of(&some)? {
            if left.remove(&image.record) {
                take(&image);
            }
        }
    }
}

/// What the erased images have in common, by which their separated relatives are found.
#[derive(Default)]
pub struct RelativeSearch {
    /// The log indexes of the originals that the erasure already knows.
    known: BTreeSet<LogIndex>,
    checksums: BTreeSet<u64>,
    /// File time and first sender, which derived images inherit.
    sources: BTreeSet<(Option<i64>, String)>,
    labels: Option<Vec<(String, String)>>,
}

impl RelativeSearch {
    /// Call it before the erasure begins, since that removes the descriptions.
    pub fn new(client: &mut Client, erasure: &Erasure) -> Result<RelativeSearch, ClientError> {
        let mut search = RelativeSearch::default();
        describe(client, erasure, |image| search.add(image))?;
        search.known.extend(erasure.remaining().map(|image| image.original_record));
        Ok(search)
    }

    /// Finds images with the checksum of an erased one, and derived images with no known input that have the origin and
    /// file time of one. The search is limited to what all erased images share: labels, origin, a range of file times.
    pub fn find_separated(&self, client: &mut Client) -> Separated {
        let mut images = Vec::new();
        let mut rest = self.query();
        for _ in 0..PAGES_MAX {
            let Some(query) = &rest else { break };
            let Ok(page) = client.find_in_all(query) else { break };
            images.extend(page.images.iter().filter(|image| self.matches(image)).map(|image| image.image));
            rest = query.after(&page);
        }
        Separated { images, is_incomplete: rest.is_some() }
    }

    fn add(&mut self, image: &FoundImage) {
        let details = image.description.details();
        self.known.insert(image.original_record);
        self.checksums.insert(image.fingerprint.checksum);
        self.sources.insert(source_of(image));
        let all = || details.labels().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let shared = self.labels.get_or_insert_with(all);
        shared.retain(|(key, value)| !OWN_LABELS.contains(&key.as_str()) && details.label(key) == Some(value));
    }

    /// `None` if nothing is erased.
    fn query(&self) -> Option<Query> {
        let mut query = Query::everywhere();
        let add = |details: Details, (key, value): &(String, String)| {
            details.clone().with_label(key, value).unwrap_or(details)
        };
        query.details = self.labels.as_ref()?.iter().fold(Details::default(), add);
        let (first_ns, origin) = self.sources.first()?;
        if self.sources.iter().all(|(_, other)| other == origin) {
            query.details = query.details.clone().with_origin(origin).unwrap_or(query.details);
        }
        if let Some((first_ns, last_ns)) = first_ns.zip(self.sources.last()?.0) {
            query.modified_since_ms = Some(first_ns.div_euclid(1_000_000));
            query.modified_until_ms = Some(last_ns.div_euclid(1_000_000) + 1);
        }
        Some(query)
    }

    fn matches(&self, image: &FoundImage) -> bool {
        let is_upload = image.record == image.original_record;
        let is_orphan = is_upload && image.input.is_none() && image.description.details().label(INPUT_LABEL).is_some();
        !self.known.contains(&image.original_record)
            && (self.checksums.contains(&image.fingerprint.checksum)
                || is_orphan && self.sources.contains(&source_of(image)))
    }
}

fn source_of(image: &FoundImage) -> (Option<i64>, String) {
    let details = image.description.details();
    (details.modified_ns(), details.origin().unwrap_or(&image.sender).to_owned())
}
