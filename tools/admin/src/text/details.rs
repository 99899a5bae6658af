//! The path, time, content type and labels of an image, as commands take and show them.

use clap::ValueEnum;
use heliograph::files::file_name::{printable, safe_name};
use heliograph::files::utc;
use heliograph::{Description, Details, DetailsError};
use proto::history::ERASED_TYPE;
use seal::Inside;
use serde_json::{Map, Value, json};

use crate::error::{ArgumentError, Error};

/// What `--sidecar` takes.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum SidecarFormat {
    Json,
}

/// The labels that `--label` names.
pub fn from_labels(labels: &[String]) -> Result<Details, Error> {
    labels.iter().try_fold(Details::default(), |details, label| {
        details.with_label_text(label).map_err(|error| ArgumentError::Label { label: label.clone(), error }.into())
    })
}

/// The same for an image that workers may have labelled.
pub fn from_worker_labels(labels: &[String]) -> Result<Details, Error> {
    labels
        .iter()
        .try_fold(Details::default(), |details, label| {
            let (key, value) = label.split_once('=').ok_or_else(|| DetailsError::Label(label.clone()))?;
            details.with_worked_label(key, value)
        })
        .map_err(|error| ArgumentError::Labels { error }.into())
}

/// Adds the details to a JSON object. `path_field` names the field of the image's path.
pub fn add_to_json(mut object: Value, path_field: &str, details: &Details) -> Value {
    let labels: Map<String, Value> = details.labels().map(|(key, value)| (key.to_owned(), value.into())).collect();
    object[path_field] = json!(details.path());
    object["modified"] = json!(modified(details));
    object["content_type"] = json!(details.content_type());
    object["labels"] = labels.into();
    object["origin"] = json!(details.origin());
    object
}

/// Who has sent an image, and who sent it first if it was forwarded.
pub fn sender(sender: &str, details: &Details) -> String {
    details.origin().map_or_else(|| sender.to_owned(), |origin| format!("{sender} (origin {origin})"))
}

/// The description of a sealed image that was opened. No node could check what is inside, so whatever breaks a rule is
/// left out.
pub fn unsealed(outer: &Description, inside: Option<Inside>) -> Description {
    let name = inside.as_ref().map_or(outer.name().trim_end_matches(".age"), |inside| &inside.name);
    let inner = inside.as_ref().and_then(|inside| Details::from_fields(&inside.fields).ok());
    let details = inner.unwrap_or_else(|| outer.details().clone()).renamed(name);
    let details =
        outer.details().origin().and_then(|origin| details.clone().with_origin(origin).ok()).unwrap_or(details);
    Description::new(name, details).unwrap_or_else(|_| Description::named(&safe_name(name)))
}

/// Whether only the place of an image is left, because somebody has erased it.
pub fn is_erased(is_damaged: bool, details: &Details) -> bool {
    is_damaged && details.content_type() == Some(ERASED_TYPE)
}

/// The modification time in RFC 3339.
pub fn modified(details: &Details) -> Option<String> {
    utc::from_ns(details.modified_ns()?.into()).map(utc::format)
}

/// The text that follows an image's name or path in a line: each further detail after a comma.
pub fn text_suffix(details: &Details) -> String {
    let parts = [
        modified(details).map(|time| format!("modified {time}")),
        details.content_type().map(str::to_owned),
        labels(details),
        details.origin().map(|origin| format!("origin {origin}")),
    ];
    parts.into_iter().flatten().map(|part| format!(", {}", printable(&part))).collect()
}

/// The labels as `line=3 note="two words"`, if there are any.
pub fn labels(details: &Details) -> Option<String> {
    let shown = details.labels().map(|(key, value)| {
        if value.contains([' ', '"', ',']) { format!("{key}={}", json!(value)) } else { format!("{key}={value}") }
    });
    Some(shown.collect::<Vec<_>>().join(" ")).filter(|text| !text.is_empty())
}
