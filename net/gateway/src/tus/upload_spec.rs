//! Parses the request that creates a tus upload: its length, and the header `Upload-Metadata`.

use std::collections::BTreeMap;

use axum::http::header::CONTENT_DISPOSITION;
use axum::http::{HeaderMap, HeaderValue};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Deserialize;

use crate::shared::description::{ExplicitDetails, FileHints, LABEL_PREFIX, ResolvedDescription};
use crate::shared::problem::{Notes, Problem, quoted};

/// The metadata entries that are not parsed yet.
type Metadata = BTreeMap<String, Vec<u8>>;

/// The query of the request that creates an upload. Clients that remember uploads by their endpoint put `from` and `to`
/// here.
#[derive(Deserialize)]
pub struct CreationQuery {
    pub from: Option<String>,
    pub to: Option<String>,
}

/// The image that an upload is to become.
#[derive(Default)]
pub struct UploadSpec {
    pub length: u64,
    pub from: String,
    pub to: String,
    pub described: ResolvedDescription,
    /// What was left out when the image was sent. Every later answer repeats it, since the first one may be lost.
    pub notes: Notes,
    /// Its idempotency key.
    pub key: Option<String>,
    /// The CRC-64 that the whole image must have.
    pub checksum: Option<u64>,
    /// `Upload-Metadata`, as it came.
    pub metadata: Option<HeaderValue>,
    // A finished upload normally stays, for a client whose last answer was lost. For Uppy, a rare duplicate is better
    // than an image that is reported as sent and is not.
    /// Whether the upload is forgotten once its client has heard of the acceptance.
    ///
    /// Uppy remembers the address of a finished upload by file and endpoint, whatever the metadata. Given the same file for another
    /// receiver, it asks that address, and reports success without sending anything. After a 404 it sends the file.
    pub is_reported_once: bool,
}

impl UploadSpec {
    /// Reads the request. What is changed or ignored goes into `notes`.
    pub fn from_request(
        headers: &HeaderMap,
        query: CreationQuery,
        explicit: ExplicitDetails,
        notes: &Notes,
    ) -> Result<UploadSpec, Problem> {
        let Some(length) = number(headers, "upload-length")?.filter(|length| *length > 0) else {
            return Err(Problem::bad("expected the header Upload-Length, at least 1"));
        };
        let lines: Vec<&[u8]> = headers.get_all("upload-metadata").iter().map(HeaderValue::as_bytes).collect();
        let metadata = lines.join(&b',');
        let mut pairs = pairs(&metadata, notes)?;
        let is_from_uppy = ["name", "type", "filename", "filetype"].iter().all(|key| pairs.contains_key(*key));
        let is_reported_once = is_from_uppy && query.to.is_none();
        // This comes before the notes on other metadata, which could crowd out its notes.
        let described = describe(&mut pairs, explicit, notes)?;
        let from = either("from", take(&mut pairs, "from")?, query.from)?;
        let to = either("to", take(&mut pairs, "to")?, query.to)?;
        let key = take(&mut pairs, "key")?;
        let in_header = single(headers, "idempotency-key")?;
        if key.as_deref().zip(in_header).is_some_and(|(key, in_header)| key != in_header) {
            notes.add("Idempotency-Key was ignored: the metadata has a key");
        }
        let checksum = take_any(&mut pairs, &["checksum"]).and_then(|text| checksum(&text, notes));
        for key in pairs.keys() {
            notes.add(format!("the metadata {} was ignored", quoted(key)));
        }
        if headers.contains_key(CONTENT_DISPOSITION) {
            notes.add("Content-Disposition was ignored: the name is \"filename\" in the metadata");
        }
        if key.as_ref().is_some_and(|key| key.contains(char::is_control)) {
            return Err(Problem::bad("\"key\" in the header Upload-Metadata must have only printable characters"));
        }
        let key = key.or(in_header.map(str::to_owned));
        let metadata = HeaderValue::from_bytes(&metadata).ok().filter(|metadata| !metadata.is_empty());
        Ok(UploadSpec {
            length,
            from,
            to,
            described,
            notes: Notes::default(),
            key,
            checksum,
            metadata,
            is_reported_once,
        })
    }
}

/// A header that may come only once.
pub fn single<'a>(headers: &'a HeaderMap, name: &str) -> Result<Option<&'a str>, Problem> {
    let mut values = headers.get_all(name).iter();
    let Some(first) = values.next() else { return Ok(None) };
    match first.to_str() {
        Ok(text) if values.all(|other| other == first) => Ok(Some(text)),
        _ => Err(Problem::bad(format!("the header {name} must have one value, in ASCII"))),
    }
}

/// A header that is a number. One that is too large becomes the largest.
pub fn number(headers: &HeaderMap, name: &str) -> Result<Option<u64>, Problem> {
    let from_request = |text: &str| match !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        true => Ok(text.parse().unwrap_or(u64::MAX)),
        false => Err(Problem::bad(format!("the header {name} must be a number of bytes"))),
    };
    single(headers, name)?.map(from_request).transpose()
}

/// Pairs of a key and a value in base64, separated by commas. Values may be any bytes.
fn pairs(metadata: &[u8], notes: &Notes) -> Result<Metadata, Problem> {
    let mut pairs = BTreeMap::new();
    for pair in String::from_utf8_lossy(metadata).split(',').map(str::trim).filter(|pair| !pair.is_empty()) {
        let (key, value) = pair.split_once(' ').unwrap_or((pair, ""));
        let Ok(value) = BASE64_STANDARD.decode(value.trim()) else {
            let text = "the header Upload-Metadata has pairs of a name and a value in base64, and commas between them";
            return Err(Problem::bad(text));
        };
        if pairs.insert(key.to_owned(), value.clone()).is_none_or(|earlier| earlier == value) {
            continue;
        }
        if matches!(key, "from" | "to") || key.starts_with(LABEL_PREFIX) {
            return Err(Problem::bad(format!("the header Upload-Metadata has {key:?} twice: give it once")));
        }
        notes.add(format!("the metadata {} is there twice: the first was ignored", quoted(key)));
    }
    Ok(pairs)
}

fn take(pairs: &mut Metadata, key: &str) -> Result<Option<String>, Problem> {
    let malformed = |_| Problem::bad(format!("{key:?} in the header Upload-Metadata must be UTF-8, in base64"));
    pairs.remove(key).map(String::from_utf8).transpose().map_err(malformed)
}

/// Takes the first of several keys that clients use for one thing, and those that repeat it. Bytes that are not UTF-8 are replaced.
fn take_any(pairs: &mut Metadata, keys: &[&str]) -> Option<String> {
    let value = keys.iter().find_map(|key| pairs.get(*key))?.clone();
    pairs.retain(|key, other| !keys.contains(&key.as_str()) || *other != value);
    Some(String::from_utf8_lossy(&value).into_owned())
}

/// Takes all that describes the image.
fn describe(
    pairs: &mut Metadata,
    mut explicit: ExplicitDetails,
    notes: &Notes,
) -> Result<ResolvedDescription, Problem> {
    let mut file = FileHints::from_name(&take_any(pairs, &["filename", "name"]).unwrap_or_default(), notes);
    // Uppy sends the text `null` or `undefined` for a missing path or type.
    let mut given = |keys| take_any(pairs, keys).filter(|text| !matches!(&**text, "" | "null" | "undefined"));
    if let Some(path) = given(&["relativePath"]) {
        // For a folder that was dropped, browsers begin it with a slash.
        file.path = Some(path.strip_prefix('/').unwrap_or(&path).to_owned());
    } else if let Some(path) = given(&["path"]) {
        file.path = Some(path);
    }
    if let Some(kind) = given(&["content_type", "filetype", "contentType", "type"]) {
        file.hint_type(&kind);
    }
    if let Some(time) = given(&["modified"]) {
        file.hint_time(&time, notes);
    } else if let Some(time) = given(&["lastModified"]) {
        file.hint_time_ms(&time, notes);
    }
    for (key, value) in pairs.extract_if(.., |key, _| key.starts_with(LABEL_PREFIX)) {
        explicit.add(&key, &value, notes)?;
    }
    explicit.describe(&file, notes)
}

/// Parses the metadata `checksum`. Many programs send another kind under this name, which only gets a note.
fn checksum(text: &str, notes: &Notes) -> Option<u64> {
    let is_hex = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    if !is_hex {
        notes.add("the metadata \"checksum\" was ignored: only a CRC-64/NVME in 16 hex digits is checked");
        return None;
    }
    u64::from_str_radix(text, 16).ok()
}

/// A value from the metadata or the query. If both have it, they must agree.
fn either(key: &str, in_metadata: Option<String>, in_query: Option<String>) -> Result<String, Problem> {
    match (in_metadata, in_query) {
        (Some(one), Some(other)) if one != other => {
            Err(Problem::bad(format!("{key:?} is {one:?} in Upload-Metadata and {other:?} in the query: give one")))
        }
        (Some(value), _) | (None, Some(value)) => Ok(value),
        (None, None) => {
            Err(Problem::bad(format!("the header Upload-Metadata must have {key:?}, in base64; or add ?{key}=NAME")))
        }
    }
}
