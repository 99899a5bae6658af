//! The labels of an image, and their limits. A sender may use half of the total, so that workers can always add theirs.

use super::{Details, DetailsError};
use crate::limits::{
    ALL_LABEL_BYTES_MAX, LABEL_BYTES_MAX, LABELS_MAX, NAME_BYTES_MAX, OWN_LABELS_MAX, WORKED_LABEL_BYTES_MAX,
    WORKED_LABELS_MAX,
};
use crate::name::check_name;
use crate::text_matching::is_same_value;

/// The labels that results and outputs get by themselves. They have a limit of their own.
pub const OWN_LABELS: [&str; OWN_LABELS_MAX] = ["input", "output", "output_of"];

type Label<'a> = (&'a str, &'a str);

impl Details {
    /// Keys and values, ascending by key.
    pub fn labels(&self) -> impl Iterator<Item = (&str, &str)> {
        self.texts().iter().filter_map(|label| label.split_once('='))
    }

    /// The value of the label with this key.
    pub fn label(&self, key: &str) -> Option<&str> {
        if key.contains('=') {
            return None;
        }
        self.texts().iter().find_map(|label| label.strip_prefix(key)?.strip_prefix('='))
    }

    /// With one more label of its sender. Repeating one with the same value changes nothing.
    pub fn with_label(self, key: &str, value: &str) -> Result<Details, DetailsError> {
        let is_new = self.label(key).is_none();
        if is_new && !fit_into(self.labels().chain([(key, value)]), LABELS_MAX, LABEL_BYTES_MAX) {
            return Err(DetailsError::Labels);
        }
        self.with_any_label(key, value)
    }

    /// As `with_label`, but with the higher limits for an image that workers have labelled.
    pub fn with_worked_label(self, key: &str, value: &str) -> Result<Details, DetailsError> {
        let details = self.with_any_label(key, value)?;
        let user_labels = || details.labels().filter(|(key, _)| !OWN_LABELS.contains(key));
        let fits = !details.has_many_labels()
            || fit_into(user_labels(), WORKED_LABELS_MAX, WORKED_LABEL_BYTES_MAX)
                && fit_into(details.labels(), usize::MAX, ALL_LABEL_BYTES_MAX);
        if fits { Ok(details) } else { Err(DetailsError::WorkedLabels) }
    }

    /// Without the label that has this key.
    #[must_use]
    pub fn without_label(self, key: &str) -> Details {
        self.change(|fields| fields.labels.retain(|label| label.split('=').next() != Some(key)))
    }

    /// With one more label of its sender, written as `key=value`.
    pub fn with_label_text(self, text: &str) -> Result<Details, DetailsError> {
        let (key, value) = text.split_once('=').ok_or_else(|| invalid(text))?;
        self.with_label(key, value)
    }

    /// Whether it has more than a sender may give.
    fn has_many_labels(&self) -> bool {
        let texts = self.texts();
        texts.len() > LABELS_MAX || texts.iter().map(|text| text.len() - "=".len()).sum::<usize>() > LABEL_BYTES_MAX
    }

    /// With one more label that was decoded.
    pub(super) fn with_stored_label(self, text: &str) -> Result<Details, DetailsError> {
        let (key, value) = text.split_once('=').ok_or_else(|| invalid(text))?;
        if self.label(key).is_some() {
            return Err(DetailsError::LabelTwice(key.to_owned()));
        }
        self.with_worked_label(key, value)
    }

    fn with_any_label(self, key: &str, value: &str) -> Result<Details, DetailsError> {
        let label = [key, "=", value].concat();
        if check_name(key).is_err() || value.contains('\0') {
            return Err(DetailsError::Label(label));
        }
        match self.label(key) {
            Some(own) if is_same_value(own, value) => Ok(self),
            Some(_) => Err(DetailsError::LabelTwice(key.to_owned())),
            None => {
                let place = self.labels().take_while(|(own, _)| *own < key).count();
                Ok(self.change(|fields| fields.labels.insert(place, label)))
            }
        }
    }

    fn texts(&self) -> &[String] {
        self.0.as_ref().map_or(&[], |fields| &fields.labels)
    }
}

fn fit_into<'a>(labels: impl Iterator<Item = Label<'a>>, count_max: usize, bytes_max: usize) -> bool {
    let (count, bytes) =
        labels.fold((0, 0), |(count, bytes), (key, value)| (count + 1, bytes + key.len() + value.len()));
    count <= count_max && bytes <= bytes_max
}

fn invalid(text: &str) -> DetailsError {
    DetailsError::Label(text[..text.floor_char_boundary(NAME_BYTES_MAX)].to_owned())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::description::Description;

    /// As many labels as there can be, each as long as it can be.
    fn fullest() -> Details {
        let value = "x".repeat(LABEL_BYTES_MAX / LABELS_MAX - 3);
        let sent =
            (0..LABELS_MAX).try_fold(Details::default(), |all, key| all.with_label(&format!("s{key:02}"), &value));
        let sent = sent.unwrap();
        assert_eq!(sent.clone().with_label("a", ""), Err(DetailsError::Labels));
        let keys = (0..LABELS_MAX).map(|key| format!("w{key:02}")).chain(OWN_LABELS.map(str::to_owned));
        keys.fold(sent, |all, key| all.with_worked_label(&key, &value).unwrap())
    }

    #[test]
    fn workers_may_add_as_many_labels_as_the_sender_beside_our_own() {
        let details = fullest();
        assert_eq!(details.clone().with_worked_label("a", ""), Err(DetailsError::WorkedLabels));
        assert_eq!(Details::from_fields(&details.to_fields()), Ok(details.clone()));
        let description = Description::new("a", details).unwrap();
        let mut packed = Vec::new();
        description.pack(&mut packed);
        assert_eq!(Description::unpack(&packed), Some(description));
    }

    #[test]
    fn sealed_fields_with_a_shortened_list_give_all_labels() {
        let fields = [("label.a", "1"), ("label.labels_left_out", "1"), ("all_labels.a", "1"), ("all_labels.b", "2")];
        let details = Details::from_fields(&fields.map(|(key, text)| (key.to_owned(), text.to_owned()))).unwrap();
        assert_eq!(Vec::from_iter(details.labels()), [("a", "1"), ("b", "2")]);
    }
}
