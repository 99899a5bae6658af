//! Pictures that an erasure takes for a label which a later stage has changed, as when a reviewer corrects a model.

use std::collections::{BTreeMap, BTreeSet};

use client::{Details, FoundImage};
use proto::ids::LogIndex;
use serde::Serialize;

/// The newest stage of such a picture that has another value.
#[derive(Clone, Serialize)]
pub struct Overturned {
    pub image: String,
    pub path: String,
    /// `KEY=VALUE`, as that stage has it.
    pub label: String,
}

/// Finds them among a cluster's images. With archives, `archive::Family` does.
pub(super) struct Finder<'a> {
    labels: &'a Details,
    matches: BTreeSet<LogIndex>,           // originals
    found: BTreeMap<LogIndex, Overturned>, // by original
}

impl<'a> Finder<'a> {
    pub fn new(labels: &'a Details) -> Finder<'a> {
        Finder { labels, matches: BTreeSet::new(), found: BTreeMap::new() }
    }

    /// The stages of a picture come in order.
    pub fn add(&mut self, image: &FoundImage) {
        let details = image.description.details();
        if details.has_labels_of(self.labels) {
            self.matches.insert(image.original_record);
        } else if let Some((key, value)) = details.label_against(self.labels)
            && self.matches.contains(&image.original_record)
        {
            let path = image.description.shown().to_owned();
            let stage = Overturned { image: image.image.to_string(), path, label: format!("{key}={value}") };
            self.found.insert(image.original_record, stage);
        }
    }

    pub fn finish(self) -> Vec<Overturned> {
        self.found.into_values().collect()
    }
}
