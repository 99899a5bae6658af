//! Writes an image's details into responses: all of them in JSON, and in headers as many as proxies pass.

use std::collections::BTreeMap;
use std::time::UNIX_EPOCH;

use axum::http::{HeaderMap, HeaderValue};
use headers::{HeaderMapExt, LastModified};
use heliograph::Details;
use heliograph::files::utc;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use utoipa::ToSchema;

use crate::shared::problem::Notes;

/// Bytes of details in the head of an answer. By default, nginx fails on heads of more than 4 KiB, and the image could not be read.
const HEAD_BYTES_MAX: usize = 2048;
/// The bytes of a path or label that are percent-encoded in a header.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'_').remove(b'-').remove(b'/');

/// What the sender said about an image. A sealed image has it inside, and nothing here.
#[derive(Serialize, ToSchema)]
#[schema(as = Shown)]
pub struct DetailsJson {
    /// Its relative path, which ends with its name.
    #[schema(required = true)]
    path: Option<String>,
    /// When its file was last changed: RFC 3339, in UTC.
    #[schema(required = true)]
    modified: Option<String>,
    /// As the sender gave it. Nobody has compared it with the bytes.
    #[schema(required = true)]
    content_type: Option<String>,
    labels: BTreeMap<String, String>,
    /// Its first sender, if it was forwarded or replayed.
    #[schema(required = true)]
    origin: Option<String>,
}

impl DetailsJson {
    pub fn from_details(details: &Details) -> DetailsJson {
        let path = details.path().map(str::to_owned);
        let content_type = details.content_type().map(str::to_owned);
        DetailsJson {
            path,
            modified: modified_of(details),
            content_type,
            labels: labels_of(details),
            origin: details.origin().map(str::to_owned),
        }
    }
}

/// The labels, as JSON has them.
pub fn labels_of(details: &Details) -> BTreeMap<String, String> {
    details.labels().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// Adds the details to the head of an image's answer. A header is whole or missing, and a note tells which is missing.
pub fn write_headers(details: &Details, headers: &mut HeaderMap, notes: &Notes) {
    let escaped = |text| utf8_percent_encode(text, ESCAPED).to_string();
    let labels: Vec<String> = details.labels().map(|(key, value)| format!("{key}={}", escaped(value))).collect();
    let lines = [
        ("heliograph-modified", modified_of(details)),
        ("heliograph-content-type", details.content_type().map(str::to_owned)),
        ("heliograph-origin", details.origin().map(str::to_owned)),
        ("heliograph-path", details.path().map(escaped)),
        ("heliograph-labels", if labels.is_empty() { None } else { Some(labels.join("&")) }),
    ];
    let mut bytes_left = HEAD_BYTES_MAX;
    for (name, value) in lines {
        let Some(value) = value else { continue };
        if value.len() > bytes_left {
            notes.add(format!("{name} is left out, since it is too long for proxies: the list of the inbox has it"));
            continue;
        }
        bytes_left -= value.len();
        headers.insert(name, HeaderValue::try_from(value).expect("it is printable ASCII"));
    }
    // HTTP allows no time in the future, and `httpdate` none before 1970.
    if let Some(time) = details.modified().filter(|time| (UNIX_EPOCH..=heliograph::clock::now()).contains(time)) {
        headers.typed_insert(LastModified::from(time));
    }
}

fn modified_of(details: &Details) -> Option<String> {
    utc::from_ns(details.modified_ns()?.into()).map(utc::format)
}
