//! What a command says about a result or an output: `KEY=VALUE` lines, or one JSON object.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::ErrorKind;
use std::path::Path;

use client::shell::worker::Changes;
use client::sidecar::{BYTES_MAX, Sidecar};
use client::text_file;
use serde_json::value::RawValue;

/// These keys are no labels.
const NAME: &str = "@name";
const TYPE: &str = "@type";

/// Adds what this file says, if it exists.
pub fn read(path: &Path, changes: &mut Changes) -> Result<(), String> {
    match path.metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        // Opening a pipe would wait for ever.
        Ok(found) if !found.is_file() => Err("it is not a regular file".to_owned()),
        _ => parse(&text_file::read_at_most(path, BYTES_MAX).map_err(|error| error.to_string())?, changes),
    }
}

fn parse(text: &str, changes: &mut Changes) -> Result<(), String> {
    if text.trim_start().starts_with('{') {
        return parse_json(text, changes).map_err(|error| error.to_string());
    }
    for (number, line) in (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty()) {
        let (key, value) = line.split_once('=').ok_or_else(|| format!("line {number} has no '='"))?;
        add(key.trim(), value.trim().to_owned(), changes);
    }
    Ok(())
}

fn parse_json(text: &str, changes: &mut Changes) -> Result<(), Box<dyn Error>> {
    let mut members: BTreeMap<String, &RawValue> = serde_json::from_str(text)?;
    for key in [NAME, TYPE] {
        if let Some(value) = members.remove(key) {
            add(key, serde_json::from_str(value.get())?, changes);
        }
    }
    let rest = Sidecar::read(serde_json::to_string(&members)?.as_bytes())?;
    rest.description().details().labels().for_each(|(key, value)| changes.set_label(key, value));
    Ok(())
}

fn add(key: &str, value: String, changes: &mut Changes) {
    match key {
        NAME => changes.name = Some(value),
        TYPE => changes.content_type = Some(value),
        _ => changes.set_label(key, value),
    }
}
