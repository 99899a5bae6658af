//! Turns a JSON object into labels, without losing a member or changing the text of a number.

use std::fmt;

use proto::description::DetailsError;
use proto::limits::NAME_BYTES_MAX;
use proto::text_matching::normalized;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

/// The members of an object. A map would drop those whose key is repeated.
pub(super) struct JsonMembers<'a>(Vec<(String, &'a RawValue)>);

/// What Python and others write for numbers that JSON does not have.
const NO_NUMBERS: [&str; 4] = ["NaN", "Infinity", "nan", "inf"];

#[derive(Debug, thiserror::Error)]
pub(super) enum JsonLabelsError {
    #[error("it is not one whole JSON object: {0}")]
    Json(#[from] serde_json::Error),
    #[error("line {1} has {0}, which is no number in JSON: write null, or \"{0}\" in quotes")]
    NoNumber(&'static str, usize),
    #[error("it does not fit into labels: {0}")]
    Labels(#[from] DetailsError),
}

/// Takes the key and the value of a label.
pub(super) type LabelSink<'a> = &'a mut dyn FnMut(&str, &str) -> Result<(), DetailsError>;

impl<'a> JsonMembers<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<JsonMembers<'a>, JsonLabelsError> {
        serde_json::from_str(text).map_err(|error| no_number(text, &error).unwrap_or(JsonLabelsError::Json(error)))
    }

    pub(crate) fn has(&self, key: &str) -> bool {
        self.0.iter().any(|(own, _)| own == key)
    }

    /// Gives each label to `take`. A key of the outermost object stays as it is if it begins with `verbatim_prefix`.
    pub(crate) fn walk(
        self,
        prefix: &str,
        verbatim_prefix: Option<char>,
        take: LabelSink<'_>,
    ) -> Result<(), JsonLabelsError> {
        for (key, value) in self.0 {
            let is_verbatim = verbatim_prefix.is_some_and(|verbatim_prefix| key.starts_with(verbatim_prefix));
            let key = if is_verbatim { key } else { format!("{prefix}{}", escaped(&key)) };
            let text = compact(value.get());
            // Each level lengthens the key, so its limit bounds the depth.
            if text.starts_with("{\"") && key.len() <= NAME_BYTES_MAX {
                JsonMembers::parse(&text)?.walk(&format!("{key}."), None, take)?;
            } else if text.starts_with('"') {
                take(&key, &serde_json::from_str::<String>(&text)?)?;
            } else {
                take(&key, &text)?;
            }
        }
        Ok(())
    }
}

/// Recognises an error caused by one of `NO_NUMBERS`. The parser stops in or just before such a word.
fn no_number(text: &str, error: &serde_json::Error) -> Option<JsonLabelsError> {
    let line = text.split('\n').nth(error.line().checked_sub(1)?)?;
    let near = line.as_bytes().get(error.column().saturating_sub(2)..)?;
    let word =
        NO_NUMBERS.into_iter().find(|word| near.windows(word.len()).take(3).any(|some| some == word.as_bytes()))?;
    Some(JsonLabelsError::NoNumber(word, error.line()))
}

/// ExifTool and PowerShell put even a single object into an array.
pub(super) fn unwrapped(text: &str) -> &str {
    let inner = text.trim().strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    match serde_json::from_str::<[&RawValue; 1]>(text) {
        Ok([only]) => only.get(),
        Err(error) if no_number(text, &error).is_some() => inner.unwrap_or(text),
        Err(_) => text,
    }
}

impl<'a> Deserialize<'a> for JsonMembers<'a> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<JsonMembers<'a>, D::Error> {
        deserializer.deserialize_map(JsonMembers(Vec::new()))
    }
}

impl<'a> Visitor<'a> for JsonMembers<'a> {
    type Value = JsonMembers<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut map: A) -> Result<JsonMembers<'a>, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}

/// Writes each character that a label's key cannot have by its code point.
pub(super) fn escaped(key: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    normalized(key)
        .chars()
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
