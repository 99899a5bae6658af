//! Turns a JSON object into labels, without losing a member or changing the text of a number.

use std::fmt;

use proto::description::{Details, DetailsError};
use proto::limits::NAME_BYTES_MAX;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

/// The members of an object. A map would drop those whose key is repeated.
pub(super) struct Members<'a>(Vec<(String, &'a RawValue)>);

#[derive(Debug, thiserror::Error)]
pub(super) enum Unfit {
    #[error("it is not one whole JSON object: {0}")]
    Json(#[from] serde_json::Error),
    #[error("it does not fit into labels: {0}")]
    Labels(#[from] DetailsError),
}

impl<'a> Members<'a> {
    pub fn parse(text: &'a str) -> Result<Members<'a>, Unfit> {
        Ok(serde_json::from_str(text)?)
    }

    pub fn has(&self, key: &str) -> bool {
        self.0.iter().any(|(own, _)| own == key)
    }

    pub fn into_labels(self) -> Result<Details, Unfit> {
        self.add_to(Details::default(), "")
    }

    fn add_to(self, mut details: Details, prefix: &str) -> Result<Details, Unfit> {
        for (key, value) in self.0 {
            let key = format!("{prefix}{}", escaped(&key));
            let text = compact(value.get());
            // Each level lengthens the key, so its limit bounds the depth.
            details = if text.starts_with("{\"") && key.len() <= NAME_BYTES_MAX {
                Members::parse(&text)?.add_to(details, &format!("{key}."))?
            } else if text.starts_with('"') {
                merge_label(details, &key, &serde_json::from_str::<String>(&text)?)?
            } else {
                merge_label(details, &key, &text)?
            };
        }
        Ok(details)
    }
}

impl<'a> Deserialize<'a> for Members<'a> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Members<'a>, D::Error> {
        deserializer.deserialize_map(Members(Vec::new()))
    }
}

impl<'a> Visitor<'a> for Members<'a> {
    type Value = Members<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut map: A) -> Result<Members<'a>, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}

/// Adds a label. Unlike `Details::with_label`, it accepts a key twice if the value is the same.
pub fn merge_label(details: Details, key: &str, value: &str) -> Result<Details, DetailsError> {
    if details.label(key) == Some(value) { Ok(details) } else { details.with_label(key, value) }
}

/// Writes each character that a label's key cannot have by its code point.
fn escaped(key: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    key.chars()
        .map(|letter| if is_plain(letter) { letter.into() } else { format!("_x{:04X}_", u32::from(letter)) })
        .collect()
}

/// Valid JSON without the white space between its tokens.
fn compact(json: &str) -> String {
    let mut is_quoted = false;
    let mut is_escaped = false;
    let is_kept = |&letter: &char| {
        is_quoted ^= letter == '"' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        is_quoted || !letter.is_ascii_whitespace()
    };
    json.chars().filter(is_kept).collect()
}
