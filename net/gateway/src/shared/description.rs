//! Builds an image's description from a request: name, path, time, content type and labels.
//!
//! ```text
//! ExplicitDetails: query, fields of a form, labels of tus      refused if it is invalid        \
//! FileHints:       headers, file names, other metadata of tus  left out with a note if it is   /  ResolvedDescription
//! ```
//! Clients send `FileHints` unasked, and did so before images had details. So no hint makes a request fail.

mod response;

use std::borrow::Cow;
use std::fmt::Display;
use std::time::UNIX_EPOCH;

use axum::http::{HeaderMap, Uri, header};
use heliograph::files::utc;
use heliograph::{Description, Details};
use percent_encoding::percent_decode_str;

pub use self::response::{DetailsJson, labels_of, write_headers};
use crate::shared::problem::{Notes, Problem, quoted};

/// The parameters of a query that describe an image.
const PARAMETERS: [&str; 4] = ["path", "modified", "content_type", "label"];
/// A field of a form or a key of metadata is a label if its name begins with this.
pub const LABEL_PREFIX: &str = "label.";
/// Types that HTTP clients give to any body. They say nothing about an image.
const GENERIC_CONTENT_TYPES: [&str; 4] =
    ["", "application/octet-stream", "application/x-www-form-urlencoded", "binary/octet-stream"];

/// The details that a request asks for. They hold for each of its files.
#[derive(Default)]
pub struct ExplicitDetails(Details);

impl ExplicitDetails {
    /// Parses the details in a query.
    pub fn from_query(uri: &Uri, notes: &Notes) -> Result<ExplicitDetails, Problem> {
        let mut explicit = ExplicitDetails::default();
        for (key, value) in parameters(uri).filter(|(key, _)| PARAMETERS.contains(&&**key)) {
            explicit.add(&key, &value, notes)?;
        }
        Ok(explicit)
    }

    /// Whether `add` takes a field of that name.
    pub fn knows(key: &str) -> bool {
        PARAMETERS.contains(&key) || key.starts_with(LABEL_PREFIX)
    }

    /// Adds one parameter or field.
    pub fn add(&mut self, key: &str, value: &[u8], notes: &Notes) -> Result<(), Problem> {
        let known = &self.0;
        let text = String::from_utf8_lossy(value);
        let (was_given, details) = match key {
            "path" => {
                note_replaced(&text, notes);
                (known.path().is_some(), known.clone().with_path(&text))
            }
            "content_type" => (known.content_type().is_some(), known.clone().with_content_type(&text)),
            "modified" => {
                let expected = "expected a time like 2026-03-01T12:30:00Z; a query writes + as %2B";
                let ns = utc::parse_ns(&text).map_err(|_| invalid(key, value, expected))?;
                let Some(ns) = representable_time(ns, &text, notes) else { return Ok(()) };
                (known.modified_ns().is_some(), Ok(known.clone().with_modified_ns(ns)))
            }
            _ => (false, Ok(with_label(known.clone(), key, value)?)),
        };
        let details = details.map_err(|error| invalid(key, value, error))?;
        if was_given && details != *known {
            return Err(Problem::bad(format!("{key} is given twice, with different values: give it once")));
        }
        self.0 = details;
        Ok(())
    }

    /// The file name with which its path ends.
    pub fn name(&self) -> Option<&str> {
        self.0.path().map(base_name)
    }

    /// The description of one file. Explicit details take precedence over the file's hints.
    pub fn describe(&self, file: &FileHints, notes: &Notes) -> Result<ResolvedDescription, Problem> {
        let mut details = self.0.clone();
        let is_explicit = details.path().is_some() || details.labels().next().is_some();
        if let Some(path) = file.path.as_deref().filter(|path| details.path() != Some(path)) {
            match details.clone().with_path(path) {
                Ok(_) if details.path().is_some() => ignore("path", path, "the request gives another one", notes),
                // The name is never taken from this path: a request that is repeated after an upgrade must mean the
                // same image.
                Ok(_) if base_name(path) != file.name => {
                    ignore("path", path, "it does not end with the file name", notes);
                }
                Ok(with_path) => {
                    note_replaced(path, notes);
                    details = with_path;
                }
                Err(error) => ignore("path", path, error, notes),
            }
        }
        if let Some(ns) = file.modified_ns
            && details.modified_ns().is_none()
        {
            details = details.with_modified_ns(ns);
        }
        if let Some(text) = &file.content_type
            && details.content_type().is_none()
        {
            match details.clone().with_content_type(text) {
                Ok(with_type) => details = with_type,
                Err(error) => ignore("content type", text, error, notes),
            }
        }
        let description = Description::new(&file.name, details);
        let description = description.map_err(|error| invalid("file name", file.name.as_bytes(), error))?;
        Ok(ResolvedDescription { description, is_explicit })
    }
}

/// The name, path, time and type that come with one file. Path and type are not checked yet.
#[derive(Clone, Default)]
pub struct FileHints {
    /// The file name that its receivers get.
    pub name: String,
    pub path: Option<String>,
    modified_ns: Option<i64>,
    pub content_type: Option<String>,
}

impl FileHints {
    /// A file that its sender calls `given`. Browsers put the folders into the name when a whole folder is chosen.
    pub fn from_name(given: &str, notes: &Notes) -> FileHints {
        if !given.contains('/') || Details::default().with_path(given).is_err() {
            return FileHints { name: notes.file_name(given), ..FileHints::default() };
        }
        let name = base_name(given);
        notes.add(format!("the name {} was changed to {}, and taken as the path", quoted(given), quoted(name)));
        FileHints { name: name.to_owned(), path: Some(given.to_owned()), ..FileHints::default() }
    }

    /// Adds what the headers of a body or of a part say.
    pub fn with_headers(mut self, headers: &HeaderMap, notes: &Notes) -> FileHints {
        let text = |name| headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));
        if let Some(kind) = text(header::CONTENT_TYPE) {
            self.hint_type(&kind);
        }
        if let Some(time) = text(header::LAST_MODIFIED) {
            self.hint_time(&time, notes);
        }
        self
    }

    /// Takes a content type, unless it only tells how the bytes were sent.
    pub fn hint_type(&mut self, text: &str) {
        let kind = text.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
        if !GENERIC_CONTENT_TYPES.contains(&&*kind) && !kind.starts_with("multipart/") {
            self.content_type = Some(text.trim().to_owned());
        }
    }

    /// Takes a time as RFC 3339 or HTTP write it.
    pub fn hint_time(&mut self, text: &str, notes: &Notes) {
        let of_http = || httpdate::parse_http_date(text).ok()?.duration_since(UNIX_EPOCH).ok();
        match utc::parse_ns(text).ok().or_else(|| of_http()?.as_nanos().try_into().ok()) {
            Some(ns) => self.modified_ns = representable_time(ns, text, notes),
            None => ignore("time", text, "expected one like 2026-03-01T12:30:00Z", notes),
        }
    }

    /// Takes a time as browsers have it for a file: in milliseconds since 1970.
    pub fn hint_time_ms(&mut self, text: &str, notes: &Notes) {
        match text.parse::<i64>() {
            Ok(ms) => self.modified_ns = representable_time(i128::from(ms) * 1_000_000, text, notes),
            Err(_) => self.hint_time(text, notes),
        }
    }
}

/// The description with which an image is to be sent.
#[derive(Clone, Default)]
pub struct ResolvedDescription {
    pub description: Description,
    /// A path or labels were asked for. The image is refused rather than sent without them.
    pub is_explicit: bool,
}

impl ResolvedDescription {
    /// Drops all but the name, and adds a note with the reason.
    pub fn strip(&mut self, why: &str, notes: &Notes) {
        let details = self.description.details();
        let given = [
            ("path", details.path().is_some()),
            ("time", details.modified_ns().is_some()),
            ("content type", details.content_type().is_some()),
        ];
        let lost: Vec<&str> = given.into_iter().filter(|(_, is_given)| *is_given).map(|(what, _)| what).collect();
        notes.add(format!("the image is sent without its {}: {why}", lost.join(" and ")));
        self.description = Description::named(self.description.name());
    }
}

/// The labels in a query, such as those that the images of a list must have.
pub fn label_filter(uri: &Uri) -> Result<Details, Problem> {
    let mut labels = parameters(uri).filter(|(key, _)| key == "label");
    labels.try_fold(Details::default(), |wanted, (key, value)| with_label(wanted, &key, &value))
}

/// The keys and values of the labels in a query. They are not checked yet.
pub fn label_pairs(uri: &Uri) -> Result<Vec<(String, String)>, Problem> {
    let pair_of = |bytes: Vec<u8>| {
        let text = str::from_utf8(&bytes).map_err(|_| invalid("label", &bytes, "a label must be UTF-8"))?;
        let (key, value) = text.split_once('=').ok_or_else(|| invalid("label", &bytes, "expected KEY=VALUE"))?;
        Ok((key.to_owned(), value.to_owned()))
    };
    parameters(uri).filter(|(key, _)| key == "label").map(|(_, value)| pair_of(value)).collect()
}

/// Adds `label`, whose value is `KEY=VALUE`, or `label.KEY`.
fn with_label(details: Details, key: &str, value: &[u8]) -> Result<Details, Problem> {
    let text = str::from_utf8(value).map_err(|_| invalid(key, value, "a label must be UTF-8"))?;
    let added = match key.strip_prefix(LABEL_PREFIX) {
        Some(key) => details.with_label(key, text),
        None => details.with_label_text(text),
    };
    added.map_err(|error| invalid(key, value, error))
}

/// The parameters of a query. `Query` would silently replace bytes that are not UTF-8.
fn parameters(uri: &Uri) -> impl Iterator<Item = (Cow<'_, str>, Vec<u8>)> {
    uri.query().unwrap_or_default().split('&').map(|pair| {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        (percent_decode_str(key).decode_utf8_lossy(), percent_decode_str(&value.replace('+', " ")).collect())
    })
}

fn base_name(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |(_, name)| name)
}

/// Ignores a time that is out of range, with a note: a camera with a wrong clock must still get its images through.
fn representable_time(ns: i128, text: &str, notes: &Notes) -> Option<i64> {
    i64::try_from(ns).map_err(|_| ignore("time", text, "an image keeps times from 1678 to 2261", notes)).ok()
}

fn note_replaced(path: &str, notes: &Notes) {
    if path.contains(char::REPLACEMENT_CHARACTER) {
        notes.add(format!("the path {} was changed: U+FFFD replaces bytes that are not UTF-8", quoted(path)));
    }
}

fn ignore(what: &str, text: &str, why: impl Display, notes: &Notes) {
    notes.add(format!("the {what} {} was ignored: {why}", quoted(text)));
}

fn invalid(key: &str, value: &[u8], why: impl Display) -> Problem {
    Problem::bad(format!("{key} {}: {why}", quoted(&String::from_utf8_lossy(value))))
}
