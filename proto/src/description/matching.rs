//! Compares the labels of an image with those that are wanted, or with those of an earlier attempt.

use super::{Details, PackedDescription};
use crate::text_matching::{is_equivalent, is_same_value, other_spelling};

/// Up to this many boolean labels are tried in every combination of their spellings.
const COMBINED_MAX: usize = 6;

impl Details {
    /// Whether each label of `wanted` is here, with a matching value: see `text_matching::is_equivalent`.
    pub fn has_labels_of(&self, wanted: &Details) -> bool {
        wanted.labels().all(|(key, value)| self.label(key).is_some_and(|own| is_equivalent(own, value)))
    }

    /// As `has_labels_of`, but `True` is not `true`.
    pub fn has_exact_labels_of(&self, wanted: &Details) -> bool {
        wanted.labels().all(|(key, value)| self.label(key).is_some_and(|own| is_same_value(own, value)))
    }

    /// Its first label for which `wanted` has another value. A label that it lacks contradicts nothing.
    pub fn label_against(&self, wanted: &Details) -> Option<(&str, &str)> {
        self.labels().find(|(key, own)| wanted.label(key).is_some_and(|value| !is_equivalent(own, value)))
    }

    /// Whether a label has a boolean value.
    pub fn has_booleans(&self) -> bool {
        self.labels().any(|(_, value)| other_spelling(value).is_some())
    }

    /// How a first attempt may have spelled these details. Only a checksum of that is kept, so each must be tried.
    /// Booleans past the first few change together.
    pub fn other_spellings(&self) -> impl Iterator<Item = Details> {
        let booleans = self.labels().filter(|(_, value)| other_spelling(value).is_some()).count();
        (1..1 << booleans.min(COMBINED_MAX + 1)).map(|bits| self.respelled(bits))
    }

    fn respelled(&self, bits: usize) -> Details {
        self.clone().change(|fields| {
            let mut position = 0;
            for label in &mut fields.labels {
                let Some((key, value)) = label.split_once('=') else { continue };
                let Some(other) = other_spelling(value) else { continue };
                if bits & (1 << position.min(COMBINED_MAX)) != 0 {
                    *label = format!("{key}={other}");
                }
                position += 1;
            }
        })
    }
}

impl PackedDescription<'_> {
    /// See `Details::has_labels_of`.
    pub fn has_labels_of(self, wanted: &Details) -> bool {
        self.has_labels(wanted, is_equivalent)
    }

    /// See `Details::has_exact_labels_of`.
    pub fn has_exact_labels_of(self, wanted: &Details) -> bool {
        self.has_labels(wanted, is_same_value)
    }

    fn has_labels(self, wanted: &Details, is_match: impl Fn(&str, &str) -> bool) -> bool {
        // Both ascend by key.
        let mut own = self.fields(b'l');
        wanted.labels().all(|(key, value)| {
            let found = own.find_map(|label| label.strip_prefix(key.as_bytes())?.strip_prefix(b"="));
            found.and_then(|bytes| str::from_utf8(bytes).ok()).is_some_and(|own| is_match(own, value))
        })
    }
}
