//! Parses the labels that a command gives a result or an output: `KEY=VALUE` lines, or one JSON object.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use heliograph::files::sidecar::{BYTES_MAX, labels_of_json};
use heliograph::files::text_file;
use heliograph::working::worker::{REMOVE_KEY, ResultChanges};
use proto::text_matching::is_same_value;
use serde_json::Value;

/// Reserved keys, which are not labels.
const NAME: &str = "@name";
const TYPE: &str = "@type";

pub type Pairs = Vec<(String, String)>;

/// Reads the pairs in this file, if it exists.
pub fn read(path: &Path) -> Result<Pairs, String> {
    let text = match path.metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Pairs::new()),
        // Opening a pipe would wait for ever.
        Ok(found) if !found.is_file() => return Err("it is not a regular file".to_owned()),
        _ => text_file::read_at_most(path, BYTES_MAX).map_err(|error| error.to_string())?,
    };
    if text.trim_start().starts_with(['{', '[']) { pairs_of_json(&text) } else { pairs_of_lines(&text) }
}

/// Adds all that a command has said about one image. The last value of a key counts.
pub fn add(pairs: &Pairs, changes: &mut ResultChanges) -> Result<(), String> {
    let mut labels: BTreeMap<&str, &str> = BTreeMap::new();
    let mut removed = Vec::new();
    for (key, value) in pairs {
        match key.as_str() {
            NAME => changes.name = Some(value.clone()),
            TYPE => changes.content_type = Some(value.clone()),
            REMOVE_KEY => removed.push((REMOVE_KEY, value.as_str())),
            key if labels.get(key).is_some_and(|earlier| is_same_value(earlier, value)) => {}
            key => _ = labels.insert(key, value.as_str()),
        }
    }
    changes.add_labels(labels.into_iter().chain(removed)).map_err(|error| error.to_string())
}

fn pairs_of_lines(text: &str) -> Result<Pairs, String> {
    let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty());
    let pair_of = |(number, line): (u32, &str)| {
        let (key, value) = line.split_once('=').ok_or_else(|| format!("line {number} has no '='"))?;
        Ok((key.trim().to_owned(), value.trim().to_owned()))
    };
    lines.map(pair_of).collect()
}

fn pairs_of_json(text: &str) -> Result<Pairs, String> {
    let is_text = |key: &str| serde_json::from_str::<Value>(text).is_ok_and(|object| object[key].is_string());
    let mut pairs = Pairs::new();
    for (key, value) in labels_of_json(text).map_err(|error| error.to_string())? {
        match key.as_str() {
            NAME | TYPE if value == "null" && !is_text(&key) => return Err(format!("{key} must be a text, not null")),
            NAME | TYPE => pairs.push((key, value)),
            REMOVE_KEY => {
                let removed = serde_json::from_str::<Vec<String>>(&value).unwrap_or_else(|_| vec![value]);
                pairs.extend(removed.into_iter().map(|label| (key.clone(), label)));
            }
            _ => pairs.push((key.replace('@', "_x0040_"), value)),
        }
    }
    Ok(pairs)
}
