//! Finds the images that an erasure by label must spare, because a later stage changed that label, as when a reviewer
//! corrects a model.

use std::collections::{BTreeMap, BTreeSet};

use proto::description::Details;
use proto::ids::{ImageId, LogIndex};
use proto::query::FoundImage;
use proto::refusal::Refusal;

use crate::administering::family::FamilyMembers;
use crate::error::ClientError;
use crate::files::file_name::printable;

/// An image that an erasure spares, identified by its newest stage that has another value for a label of the filter.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Overturned {
    /// The id of that stage.
    pub image: ImageId,
    /// Its path or name.
    pub path: String,
    /// The contradicting label, as `KEY=VALUE`.
    pub label: String,
}

impl Overturned {
    /// Describes a stage, which need not exist in the cluster.
    pub fn new(image: ImageId, path: String, label: String) -> Overturned {
        Overturned { image, path, label }
    }

    /// The error of an erasure that includes derived images, and so cannot spare this one.
    pub fn refusal(&self) -> ClientError {
        let Overturned { image, path, label } = self;
        let text = format!(
            "{} was made of an image that would be erased, but its later stage {image} has {}: leave the results \
             out of the erasure, or erase {image} by its id first",
            printable(path),
            printable(label)
        );
        ClientError::Refused { refusal: Refusal::BadRequest, text }
    }
}

/// Records which images match or contradict the labels. Add each before its description is dropped, in any order.
pub(super) struct LabelConflicts<'a> {
    labels: &'a Details,
    matches: BTreeSet<LogIndex>,
    others: BTreeMap<LogIndex, Overturned>,
}

impl<'a> LabelConflicts<'a> {
    pub(crate) fn new(labels: &'a Details) -> LabelConflicts<'a> {
        LabelConflicts { labels, matches: BTreeSet::new(), others: BTreeMap::new() }
    }

    pub(crate) fn add(&mut self, image: &FoundImage) {
        let details = image.description.details();
        if details.has_labels_of(self.labels) {
            self.matches.insert(image.record);
        } else if let Some((key, value)) = details.label_against(self.labels) {
            let path = image.description.shown().to_owned();
            self.others.insert(image.record, Overturned::new(image.image, path, format!("{key}={value}")));
        }
    }

    /// The contradicting stages, by their originals. A later match cancels a contradiction only if it was derived from
    /// it: any other may have inherited its labels from before.
    pub(crate) fn overturned(mut self, members: &FamilyMembers) -> BTreeMap<LogIndex, Overturned> {
        let mut matched = BTreeSet::new();
        let mut contradictions = BTreeMap::new();
        for image in members.values() {
            let original = image.original_record;
            if self.matches.contains(&image.record) {
                matched.insert(original);
                if contradictions.get(&original).copied() == image.input {
                    contradictions.remove(&original);
                }
            } else if self.others.contains_key(&image.record) && matched.contains(&original) {
                contradictions.insert(original, image.record);
            }
        }
        let stages = contradictions.into_iter();
        stages.filter_map(|(original, stage)| Some((original, self.others.remove(&stage)?))).collect()
    }
}
