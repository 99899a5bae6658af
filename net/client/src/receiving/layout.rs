//! A template for the paths of received files. `naming` and `directory` treat its result like a path from a sender.

use std::str::FromStr;
use std::sync::{Arc, Once};

use jiff::civil::DateTime;
use proto::client::ImageHead;
use proto::limits::{FILE_NAME_BYTES_MAX, PATH_BYTES_MAX};
use proto::name::{check_file_name, check_name};

use crate::files::file_name::{visible_name, with_suffix};
use crate::files::sidecar::modified_of;
use crate::receiving::naming::{own_path, unhidden};

/// Stands for a value that is missing or empty.
const UNKNOWN: &str = "unknown";

type FieldValue = fn(&ImageHead) -> Option<String>;
type TimeFormat = fn(DateTime) -> String;

/// All fields but the path, times and labels.
const FIELDS: [(&str, FieldValue); 6] = [
    ("sender", |head| Some(head.sender.clone())),
    ("origin", |head| Some(head.details.origin().unwrap_or(&head.sender).to_owned())),
    ("name", |head| Some(head.name.clone())),
    ("stem", |head| Some(head.name.rsplit_once('.').map_or(&*head.name, |(stem, _)| stem).to_owned())),
    ("ext", |head| Some(head.name.rsplit_once('.')?.1.to_owned())),
    ("place", |head| Some(format!("{:012}", head.seq.0))),
];

/// Fields of the modification time, or, with the prefix `accepted.`, of the time of acceptance.
const TIME_FIELDS: [(&str, TimeFormat); 5] = [
    ("date", |time| time.date().to_string()),
    ("year", |time| time.year().to_string()),
    ("month", |time| format!("{:02}", time.month())),
    ("day", |time| format!("{:02}", time.day())),
    ("hour", |time| format!("{:02}", time.hour())),
];

/// Where in a directory the file of an image goes. No value leads out of it. `helio inbox --help` lists the fields.
///
/// ```
/// let layout: heliograph::Layout = "{origin}/{date}/{label.verdict}/{name}".parse()?;
/// # Ok::<(), heliograph::LayoutError>(())
/// ```
#[derive(Clone, Debug)]
pub struct Layout(Vec<LayoutPart>);

/// Why a text is not a layout. `Display` has the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct LayoutError(String);

#[derive(Clone, Debug)]
enum LayoutPart {
    Text(String),
    Path,
    Label(String, Arc<Once>), // with the warning that an image lacks it
    Field(FieldValue),
    Modified(TimeFormat),
    Accepted(TimeFormat), // by the leader's clock, and up to two seconds early
}

impl FromStr for Layout {
    type Err = LayoutError;

    fn from_str(text: &str) -> Result<Layout, LayoutError> {
        let is_name = |part: &str| !part.is_empty() && check_file_name(part).is_ok() && !part.contains('\\');
        if text.len() > PATH_BYTES_MAX || !text.split('/').all(is_name) {
            return Err(LayoutError(format!(
                "a layout is a relative path like {{sender}}/{{path}}, of up to {PATH_BYTES_MAX} bytes, without .. or a backslash"
            )));
        }
        let mut pieces = Vec::new();
        let mut rest = text;
        while let Some(start) = rest.find(['{', '}']) {
            let field = rest[start..].strip_prefix('{').and_then(|field| field.split_once('}'));
            let (field, after) =
                field.ok_or_else(|| LayoutError("a brace is unmatched; write a field as {name}".to_owned()))?;
            pieces.extend([LayoutPart::Text(rest[..start].to_owned()), LayoutPart::parse(field)?]);
            rest = after;
        }
        pieces.push(LayoutPart::Text(rest.to_owned()));
        if !["{path}", "{name}", "{stem}", "{place}", "{accepted}", "{label."].iter().any(|field| text.contains(field))
        {
            return Err(LayoutError("it does not name the files; end it with /{path} or /{name}".to_owned()));
        }
        Ok(Layout(pieces))
    }
}

impl Layout {
    /// Whether it needs the time of acceptance.
    pub(super) fn has_acceptance(&self) -> bool {
        self.0.iter().any(|piece| matches!(piece, LayoutPart::Accepted(_)))
    }

    /// The path for an image. Each part is a valid file name.
    pub(super) fn path_of(&self, head: &ImageHead, accepted: Option<DateTime>) -> String {
        let path = self.fill(head, accepted, &unhidden(&own_path(head)), |value| {
            // Except in `{path}`, slashes, backslashes and control characters become `_`, so that no value adds a
            // directory.
            let value = value.replace(|letter: char| matches!(letter, '/' | '\\') || letter.is_control(), "_");
            // A leading dot becomes `_` too, so that no value hides its file.
            visible_name(&value)
        });
        path.split('/').map(|part| with_suffix(part, "", FILE_NAME_BYTES_MAX)).collect::<Vec<_>>().join("/")
    }

    /// Whether a file's path has every value unchanged.
    pub(super) fn is_kept(&self, head: &ImageHead, accepted: Option<DateTime>, path: &str, ending: &str) -> bool {
        path == self.fill(head, accepted, &own_path(head), |value| value) + ending
    }

    fn fill(&self, head: &ImageHead, accepted: Option<DateTime>, path: &str, clean: fn(String) -> String) -> String {
        let or_unknown =
            |value: Option<String>| value.filter(|value| !value.is_empty()).map_or(UNKNOWN.to_owned(), clean);
        let texts = self.0.iter().map(|piece| match piece {
            LayoutPart::Text(text) => text.clone(),
            LayoutPart::Path => path.to_owned(),
            LayoutPart::Label(key, warning) => {
                let value = head.details.label(key);
                if value.is_none() {
                    warning.call_once(|| {
                        tracing::warn!("an image has no label {key:?}; the layout has `{UNKNOWN}` for all such")
                    });
                }
                or_unknown(value.map(str::to_owned))
            }
            LayoutPart::Field(value) => or_unknown(value(head)),
            LayoutPart::Modified(format) => or_unknown(modified_of(&head.details).map(format)),
            LayoutPart::Accepted(format) => or_unknown(accepted.map(format)),
        });
        texts.collect()
    }
}

impl LayoutPart {
    fn parse(field: &str) -> Result<LayoutPart, LayoutError> {
        if field == "path" {
            return Ok(LayoutPart::Path);
        }
        if let Some(key) = field.strip_prefix("label.").filter(|key| check_name(key).is_ok()) {
            return Ok(LayoutPart::Label(key.to_owned(), Arc::new(Once::new())));
        }
        if field == "accepted" {
            return Ok(LayoutPart::Accepted(to_the_second));
        }
        let of_acceptance = field.strip_prefix("accepted.");
        if let Some(&(_, format)) = TIME_FIELDS.iter().find(|(name, _)| *name == of_acceptance.unwrap_or(field)) {
            return Ok(if of_acceptance.is_some() {
                LayoutPart::Accepted(format)
            } else {
                LayoutPart::Modified(format)
            });
        }
        FIELDS.iter().find(|(name, _)| *name == field).map(|(_, value)| LayoutPart::Field(*value)).ok_or_else(|| {
            let known = FIELDS.map(|(name, _)| name).join(", ");
            let times = TIME_FIELDS.map(|(name, _)| name).join(", ");
            LayoutError(format!(
                "there is no field {field:?}; use path, {known}, {times}, accepted, accepted.date and so on, \
                 or label.KEY for a label"
            ))
        })
    }
}

/// Without colons, which some filesystems refuse.
fn to_the_second(time: DateTime) -> String {
    time.strftime("%Y-%m-%dT%H-%M-%SZ").to_string()
}
