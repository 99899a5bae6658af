//! An image's metadata: its file name and details. They travel unchanged from the sender, through the log record and
//! the snapshot, to the receiver.
//!
//! A new field is added to `DetailFields`, to `pack` and `unpack`, and to `Details` in `schema/ids.fbs`. Nothing else
//! in the engine names the fields.

mod labels;
mod matching;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use wire_derive::Wire;

pub use self::labels::OWN_LABELS;
use crate::limits::{
    CONTENT_TYPE_BYTES_MAX, ETAG_BYTES_MAX, FILE_NAME_BYTES_MAX, LABEL_BYTES_MAX, LABELS_MAX, NAME_BYTES_MAX,
    PATH_BYTES_MAX, WORKED_LABEL_BYTES_MAX, WORKED_LABELS_MAX,
};
use crate::name::{check_file_name, check_internal_name};

/// The file name of an image and its details. Cloning it allocates nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description(DescriptionRepr);

#[derive(Clone, Debug, PartialEq, Eq)]
enum DescriptionRepr {
    Name(Arc<str>),
    WithDetails(Arc<(Box<str>, Details)>), // the details are not empty
}

static NO_DETAILS: Details = Details(None);

impl Description {
    /// An image with this file name, and no details.
    pub fn named(name: &str) -> Description {
        Description(DescriptionRepr::Name(name.into()))
    }

    /// An image with details. If they have a path, `name` is its last part, or empty to take it from there.
    pub fn new(name: &str, details: Details) -> Result<Description, DetailsError> {
        if details.is_empty() {
            return Ok(Description::named(name));
        }
        let name: Box<str> = if name.is_empty() { details.file_name().unwrap_or_default() } else { name }.into();
        details.check_name(&name)?;
        Ok(Description(DescriptionRepr::WithDetails(Arc::new((name, details)))))
    }

    /// The file name: at most `FILE_NAME_BYTES_MAX` bytes, never a path, and empty if the sender gave none.
    pub fn name(&self) -> &str {
        match &self.0 {
            DescriptionRepr::Name(name) => name,
            DescriptionRepr::WithDetails(more) => &more.0,
        }
    }

    /// What a message calls the image: its path if it has one, else its name.
    pub fn shown(&self) -> &str {
        self.details().path().unwrap_or(self.name())
    }

    /// Everything but the name.
    pub fn details(&self) -> &Details {
        match &self.0 {
            DescriptionRepr::Name(_) => &NO_DETAILS,
            DescriptionRepr::WithDetails(more) => &more.1,
        }
    }

    /// A bound on its bytes in a message.
    pub fn encoded_bytes_max(&self) -> usize {
        // A string also takes an offset, its length, a zero and padding.
        let bytes_of = |text: &str| text.len() + 12;
        let Some(fields) = &self.details().0 else { return bytes_of(self.name()) };
        let DetailFields { path, content_type, labels, etag, origin, modified_ns: _, is_withdrawn: _ } = &**fields;
        let texts = [path, content_type, etag, origin].into_iter().flatten().chain(labels);
        bytes_of(self.name()) + texts.map(|text| bytes_of(text)).sum::<usize>() + 64
    }

    /// Appends the description in the format of a snapshot's page: for each field a letter, its text, and a NUL.
    pub fn pack(&self, out: &mut Vec<u8>) {
        let mut put = |letter: u8, text: Option<&str>| {
            if let Some(text) = text {
                out.push(letter);
                out.extend_from_slice(text.as_bytes());
                out.push(0);
            }
        };
        let Some(fields) = &self.details().0 else { return put(b'n', Some(self.shown())) };
        // Without `..`, so that a new field does not compile until it is stored.
        let DetailFields { path, modified_ns, content_type, labels, etag, origin, is_withdrawn: _ } = &**fields;
        put(if path.is_some() { b'p' } else { b'n' }, Some(self.shown()));
        put(b'm', modified_ns.map(|ns| ns.to_string()).as_deref());
        put(b't', content_type.as_deref());
        put(b'e', etag.as_deref());
        put(b'o', origin.as_deref());
        for label in labels {
            put(b'l', Some(label));
        }
    }

    /// The inverse of `pack`; `None` for other bytes.
    pub fn unpack(bytes: &[u8]) -> Option<Description> {
        let mut name = "";
        let mut details = Details::default();
        for field in str::from_utf8(bytes).ok()?.split_terminator('\0') {
            match field.split_at_checked(1)? {
                ("n", text) if check_file_name(text).is_ok() => name = text,
                ("p", text) => details = details.with_path(text).ok()?,
                ("m", text) => details = details.with_modified_ns(text.parse().ok()?),
                ("t", text) => details = details.with_content_type(text).ok()?,
                ("e", text) => details = details.with_etag(text).ok()?,
                ("o", text) => details = details.with_origin(text).ok()?,
                ("l", text) => details = details.with_stored_label(text).ok()?,
                _ => return None,
            }
        }
        Description::new(name, details).ok()
    }
}

/// A description as `Description::pack` wrote it. Looking at it allocates nothing.
#[derive(Clone, Copy, Debug)]
pub struct PackedDescription<'a>(pub &'a [u8]);

impl<'a> PackedDescription<'a> {
    /// See `Description::shown`.
    pub fn shown(self) -> &'a str {
        self.text(b'p').or_else(|| self.text(b'n')).unwrap_or_default()
    }

    /// See `Details::modified_ns`.
    pub fn modified_ns(self) -> Option<i64> {
        self.text(b'm')?.parse().ok()
    }

    /// See `Details::content_type`.
    pub fn content_type(self) -> Option<&'a str> {
        self.text(b't')
    }

    /// See `Details::origin`.
    pub fn origin(self) -> Option<&'a str> {
        self.text(b'o')
    }

    fn text(self, letter: u8) -> Option<&'a str> {
        str::from_utf8(self.fields(letter).next()?).ok()
    }

    fn fields(self, letter: u8) -> impl Iterator<Item = &'a [u8]> {
        self.0.split(|byte| *byte == 0).filter_map(move |field| field.strip_prefix(&[letter]))
    }
}

impl Default for Description {
    fn default() -> Description {
        Description(DescriptionRepr::Name(Arc::default()))
    }
}

/// What an image may carry beside its name. Its fields are always valid. Cloning it allocates nothing.
///
/// ```
/// # use proto::description::{Description, Details, DetailsError};
/// let details = Details::default().with_path("DCIM/100CANON/IMG_0001.JPG")?;
/// let details = details.with_label("line", "3")?;
/// assert_eq!(Description::new("", details)?.name(), "IMG_0001.JPG");
/// # Ok::<(), DetailsError>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Details(pub(crate) Option<Arc<DetailFields>>); // never with empty fields

/// A new detail of images goes here, and into `Details` in `proto/schema/ids.fbs`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::Details)]
pub(crate) struct DetailFields {
    path: Option<String>,
    modified_ns: Option<i64>,
    content_type: Option<String>,
    #[wire(with = sparse)]
    labels: Vec<String>, // "key=value", ascending by key
    etag: Option<String>,
    origin: Option<String>,
    #[wire(name = withdrawn)]
    is_withdrawn: bool, // never stored, so no sender's reaches a receiver
}

/// Why details are refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DetailsError {
    /// The path is too long.
    #[error("the path has {0} bytes, at most {PATH_BYTES_MAX} are allowed")]
    PathLength(usize),
    /// This part of the path cannot be the name of a file.
    #[error(
        "the path has the part {0:?}: it must be relative, like monday/cat.jpg, and each part a file name of 1 to \
         {FILE_NAME_BYTES_MAX} bytes other than . and .."
    )]
    PathPart(String),
    /// The file name is not the last part of the path.
    #[error("the path does not end with the file name {0:?}: leave out the name, or make them agree")]
    Name(String),
    /// The time is out of range, or no number.
    #[error("the modification time must be in the years 1678 to 2261")]
    Time,
    /// The text is no content type.
    #[error("a content type is like image/jpeg, with at most {CONTENT_TYPE_BYTES_MAX} printable ASCII characters")]
    ContentType,
    /// This label breaks the rules.
    #[error(
        "the label {0:?} is not valid: in KEY=VALUE, a key has 1 to {NAME_BYTES_MAX} ASCII letters, digits, '.', '_' and '-', \
         without patterns or comparisons, and a value is any text without NUL. A sidecar's 'Part No' is Part_x0020_No"
    )]
    Label(String),
    /// Two labels have this key, and different values.
    #[error("the label {0:?} is given twice, with different values: a key has one value")]
    LabelTwice(String),
    /// There are too many labels, or they are too long.
    #[error("a sender gives at most {LABELS_MAX} labels, with {LABEL_BYTES_MAX} bytes in all their keys and values")]
    Labels,
    /// The text is no ETag.
    #[error("an ETag has 1 to {ETAG_BYTES_MAX} hex digits and dashes")]
    Etag,
    /// The text is no name of a sender.
    #[error("an origin is the name of a sender")]
    Origin,
    /// With those of workers, there are too many labels, or they are too long.
    #[error(
        "with those of workers, an image has at most {WORKED_LABELS_MAX} labels, with {WORKED_LABEL_BYTES_MAX} bytes \
         in all their keys and values: add fewer, or remove some that it inherits"
    )]
    WorkedLabels,
}

impl Details {
    /// Whether no detail is set.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// A relative path that ends with the file name. It has no empty part, no `.` or `..`, and no NUL. Any other
    /// character may be in it, and a folder of the receiver may be a symbolic link: joining it to a directory is not
    /// safe by itself.
    pub fn path(&self) -> Option<&str> {
        self.0.as_ref()?.path.as_deref()
    }

    /// With this path, whose parts are separated by `/`.
    pub fn with_path(self, path: &str) -> Result<Details, DetailsError> {
        if path.len() > PATH_BYTES_MAX {
            return Err(DetailsError::PathLength(path.len()));
        }
        match path.split('/').find(|part| part.is_empty() || check_file_name(part).is_err()) {
            Some(part) => Err(DetailsError::PathPart(part.to_owned())),
            None => Ok(self.change(|fields| fields.path = Some(path.to_owned()))),
        }
    }

    /// When the file was last modified, in nanoseconds since 1970.
    pub fn modified_ns(&self) -> Option<i64> {
        self.0.as_ref()?.modified_ns
    }

    /// When the file was last modified, as a `SystemTime`.
    pub fn modified(&self) -> Option<SystemTime> {
        let ns = self.modified_ns()?;
        let distance = Duration::from_nanos(ns.unsigned_abs());
        Some(if ns < 0 { SystemTime::UNIX_EPOCH - distance } else { SystemTime::UNIX_EPOCH + distance })
    }

    /// With this modification time, in nanoseconds since 1970.
    #[must_use]
    pub fn with_modified_ns(self, ns: i64) -> Details {
        self.change(|fields| fields.modified_ns = Some(ns))
    }

    /// With this modification time.
    pub fn with_modified(self, time: SystemTime) -> Result<Details, DetailsError> {
        let ns = match time.duration_since(SystemTime::UNIX_EPOCH) {
            Ok(after) => i64::try_from(after.as_nanos()),
            Err(before) => i64::try_from(before.duration().as_nanos()).map(|ns| -ns),
        };
        Ok(self.with_modified_ns(ns.map_err(|_| DetailsError::Time)?))
    }

    /// What the sender says that the bytes are. Nothing has compared it with them.
    pub fn content_type(&self) -> Option<&str> {
        self.0.as_ref()?.content_type.as_deref()
    }

    /// With this content type: `type/subtype`, perhaps followed by parameters.
    pub fn with_content_type(self, text: &str) -> Result<Details, DetailsError> {
        let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$&-^_.+".contains(&byte);
        let is_word = |word: &str| !word.is_empty() && word.bytes().all(is_letter);
        let words = text.split(';').next().and_then(|essence| essence.trim_end().split_once('/'));
        let is_printable = text.len() <= CONTENT_TYPE_BYTES_MAX && text.bytes().all(|byte| matches!(byte, b' '..=b'~'));
        if !is_printable || !words.is_some_and(|(kind, subtype)| is_word(kind) && is_word(subtype)) {
            return Err(DetailsError::ContentType);
        }
        Ok(self.change(|fields| fields.content_type = Some(text.to_owned())))
    }

    /// What S3 tools know the image by, if it came from one: its MD5 in hex, or that of its parts' with their number.
    pub fn etag(&self) -> Option<&str> {
        self.0.as_ref()?.etag.as_deref()
    }

    /// With this ETag. The cluster then keeps a dedup record of the image: see `dedup`.
    pub fn with_etag(self, text: &str) -> Result<Details, DetailsError> {
        check_etag(text)?;
        Ok(self.change(|fields| fields.etag = Some(text.to_owned())))
    }

    /// The first sender of an image that was forwarded, or of the input of a result. Like a label, a sender may also
    /// state it.
    pub fn origin(&self) -> Option<&str> {
        self.0.as_ref()?.origin.as_deref()
    }

    /// With this origin.
    pub fn with_origin(self, sender: &str) -> Result<Details, DetailsError> {
        check_internal_name(sender).map_err(|_| DetailsError::Origin)?;
        Ok(self.change(|fields| fields.origin = Some(sender.to_owned())))
    }

    /// For the same image under another file name. A path that cannot end with that name is left out.
    #[must_use]
    pub fn renamed(self, name: &str) -> Details {
        let Some((path, old)) = self.path().zip(self.file_name()).filter(|(_, old)| *old != name) else { return self };
        let path = [&path[..path.len() - old.len()], name].concat();
        let renamed = self.clone().with_path(&path).ok().filter(|renamed| renamed.check_name(name).is_ok());
        renamed.unwrap_or_else(|| self.change(|fields| fields.path = None))
    }

    /// Appends what distinguishes this image from another with the same bytes and name, and must therefore be equal in
    /// a retry. The state keeps checksums of it, so it never changes for details that exist.
    pub fn identify(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.path().unwrap_or_default().as_bytes());
        for label in self.0.iter().flat_map(|fields| &fields.labels) {
            out.push(0);
            out.extend_from_slice(label.as_bytes());
        }
    }

    /// Whether a sender may have added all of this unasked. Then its first attempt may have been made without any
    /// details. The state of a cluster of 0.1.0 has only such attempts.
    pub fn may_be_implied(&self) -> bool {
        self.labels().next().is_none()
    }

    /// As keys and texts, the form in which a sealed image holds them.
    pub fn to_fields(&self) -> Vec<(String, String)> {
        let mut fields = Vec::new();
        fields.extend(self.path().map(|path| ("path".to_owned(), path.to_owned())));
        fields.extend(self.modified_ns().map(|ns| ("modified_ns".to_owned(), ns.to_string())));
        fields.extend(self.content_type().map(|text| ("content_type".to_owned(), text.to_owned())));
        fields.extend(self.origin().map(|sender| ("origin".to_owned(), sender.to_owned())));
        fields.extend(self.labels().map(|(key, value)| (format!("label.{key}"), value.to_owned())));
        fields
    }

    /// The inverse of `to_fields`. It skips keys of later versions.
    pub fn from_fields(fields: &[(String, String)]) -> Result<Details, DetailsError> {
        // Releases 0.3.0 to 0.6.0 sealed a long list of labels under this prefix, beside a shortened one.
        let has_more = fields.iter().any(|(key, _)| key.starts_with("all_labels."));
        let labels = if has_more { "all_labels." } else { "label." };
        fields.iter().try_fold(Details::default(), |details, (key, text)| match key.as_str() {
            "path" => details.with_path(text),
            "modified_ns" => Ok(details.with_modified_ns(text.parse().map_err(|_| DetailsError::Time)?)),
            "content_type" => details.with_content_type(text),
            "origin" => details.with_origin(text),
            key if let Some(key) = key.strip_prefix(labels) => details.with_worked_label(key, text),
            _ => Ok(details),
        })
    }

    /// Whether this is the place of a verdict that its reviewer took back.
    pub fn is_withdrawn(&self) -> bool {
        self.0.as_ref().is_some_and(|fields| fields.is_withdrawn)
    }

    /// Sets the flag of `is_withdrawn`. Only nodes use it; they drop a flag that a sender has set.
    #[must_use]
    pub fn withdrawn(self) -> Details {
        self.change(|fields| fields.is_withdrawn = true)
    }

    /// Checks what was decoded.
    pub(crate) fn checked(fields: DetailFields) -> Result<Details, DetailsError> {
        let mut details = Details::default();
        if let Some(path) = fields.path {
            details = details.with_path(&path)?;
        }
        if let Some(ns) = fields.modified_ns {
            details = details.with_modified_ns(ns);
        }
        if let Some(text) = fields.content_type {
            details = details.with_content_type(&text)?;
        }
        if let Some(sender) = fields.origin {
            details = details.with_origin(&sender)?;
        }
        if let Some(text) = fields.etag {
            details = details.with_etag(&text)?;
        }
        if fields.is_withdrawn {
            details = details.withdrawn();
        }
        fields.labels.iter().try_fold(details, |details, label| details.with_stored_label(label))
    }

    /// Whether these details can belong to an image of this name.
    pub(crate) fn check_name(&self, name: &str) -> Result<(), DetailsError> {
        if self.file_name().is_some_and(|own| own != name) { Err(DetailsError::Name(name.to_owned())) } else { Ok(()) }
    }

    fn file_name(&self) -> Option<&str> {
        self.path()?.rsplit('/').next()
    }

    fn change(self, change: impl FnOnce(&mut DetailFields)) -> Details {
        let mut fields = self.0.unwrap_or_default();
        change(Arc::make_mut(&mut fields));
        Details(Some(fields).filter(|fields| **fields != DetailFields::default()))
    }
}

pub(crate) fn check_etag(text: &str) -> Result<(), DetailsError> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-');
    if is_plain && (1..=ETAG_BYTES_MAX).contains(&text.len()) { Ok(()) } else { Err(DetailsError::Etag) }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "description_test.rs"]
mod tests;
