//! What a worker's function makes of an image.

use std::fmt::{self, Display};
use std::sync::Arc;

use super::lineage::ResultChanges;
use crate::sending::source::{ImageSource, MemorySource};

/// How a job succeeds: with a result, with the image passed on, or with neither; and with any further outputs.
///
/// A result inherits the image's name, path, labels, file time and origin. An invalid name or label fails the attempt.
///
/// ```
/// # use heliograph::{Outcome, Output};
/// # let crop = vec![1];
/// let outcome = Outcome::pass_on().label("score", 0.9).output(Output::new(crop).to(["defects"]));
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct Outcome {
    pub(crate) body: ResultBody,
    pub(crate) changes: ResultChanges,
    pub(crate) outputs: Vec<Output>,
}

#[derive(Clone, Debug)]
pub(crate) enum ResultBody {
    Nothing,
    Result(SharedSource),
    Passed,
    /// Passed on where the stored bytes cannot be shared.
    Copied(SharedSource),
}

/// A further image that a job makes, such as a crop. It inherits like a result, and is accepted before that. It is
/// skipped if an earlier attempt has delivered the very same output under its number.
#[derive(Clone, Debug)]
#[must_use]
pub struct Output {
    pub(crate) bytes: SharedSource,
    pub(crate) changes: ResultChanges,
    pub(crate) receivers: Vec<String>,
}

#[derive(Clone)]
pub(crate) struct SharedSource(pub Arc<dyn ImageSource>);

impl Outcome {
    /// The image is done, without a result.
    pub fn done() -> Outcome {
        Outcome::new(ResultBody::Nothing)
    }

    /// These bytes are the result.
    pub fn result(bytes: Vec<u8>) -> Outcome {
        Outcome::new(ResultBody::Result(bytes.into()))
    }

    /// The bytes of this source are the result.
    pub fn result_from(source: Arc<dyn ImageSource>) -> Outcome {
        Outcome::new(ResultBody::Result(SharedSource(source)))
    }

    /// The image is its own result. It is uploaded only if it or a receiver is sealed. A sealed one
    /// goes to plain receivers only `with_revealed_details`.
    pub fn pass_on() -> Outcome {
        // A sealed image is uploaded again because its labels are inside its bytes.
        Outcome::new(ResultBody::Passed)
    }

    /// The result's file name.
    pub fn name(mut self, name: impl Into<String>) -> Outcome {
        self.changes.name = Some(name.into());
        self
    }

    /// A label of the result. It replaces one of the same key. Pass a list or null as a `serde_json::Value`, and write
    /// nested keys yourself, as `lens.mm`.
    pub fn label(mut self, key: &str, value: impl Display) -> Outcome {
        self.changes.set_label(key, value);
        self
    }

    /// The result does not inherit the label of this key.
    pub fn remove_label(mut self, key: &str) -> Outcome {
        self.changes.remove_label(key);
        self
    }

    /// The result's content type, instead of what its first bytes or its new name say.
    pub fn content_type(mut self, content_type: impl Into<String>) -> Outcome {
        self.changes.content_type = Some(content_type.into());
        self
    }

    /// Name, labels and content type at once, instead of those given so far.
    #[doc(hidden)]
    pub fn changes(self, changes: ResultChanges) -> Outcome {
        Outcome { changes, ..self }
    }

    /// Adds an output. They are numbered from 1, in the order of these calls.
    pub fn output(mut self, output: Output) -> Outcome {
        self.outputs.push(output);
        self
    }

    /// Whether nothing is to be sent.
    pub(crate) fn is_empty(&self) -> bool {
        matches!(self.body, ResultBody::Nothing) && self.outputs.is_empty()
    }

    pub(crate) fn is_in_memory(&self) -> bool {
        let result = if let ResultBody::Result(bytes) = &self.body { Some(bytes) } else { None };
        self.outputs.iter().map(|output| &output.bytes).chain(result).all(|bytes| bytes.0.in_memory().is_some())
    }

    pub(crate) fn result_bytes(&self) -> u64 {
        if let ResultBody::Result(bytes) = &self.body { bytes.0.length() } else { 0 }
    }

    fn new(body: ResultBody) -> Outcome {
        Outcome { body, changes: ResultChanges::default(), outputs: Vec::new() }
    }
}

impl From<Option<Vec<u8>>> for Outcome {
    fn from(result: Option<Vec<u8>>) -> Outcome {
        result.map_or_else(Outcome::done, Outcome::result)
    }
}

impl Output {
    /// An output with these bytes.
    pub fn new(bytes: Vec<u8>) -> Output {
        Output::from_source(SharedSource::from(bytes).0)
    }

    /// An output with the bytes of this source.
    pub fn from_source(source: Arc<dyn ImageSource>) -> Output {
        Output { bytes: SharedSource(source), changes: ResultChanges::default(), receivers: Vec::new() }
    }

    /// Its file name, instead of `STEM-N.EXT`.
    pub fn name(mut self, name: impl Into<String>) -> Output {
        self.changes.name = Some(name.into());
        self
    }

    /// A label. It replaces one of the same key.
    pub fn label(mut self, key: &str, value: impl Display) -> Output {
        self.changes.set_label(key, value);
        self
    }

    /// It does not inherit the label of this key.
    pub fn remove_label(mut self, key: &str) -> Output {
        self.changes.remove_label(key);
        self
    }

    /// Its content type, instead of what its first bytes or its new name say.
    pub fn content_type(mut self, content_type: impl Into<String>) -> Output {
        self.changes.content_type = Some(content_type.into());
        self
    }

    /// Name, labels and content type at once, instead of those given so far.
    #[doc(hidden)]
    pub fn changes(self, changes: ResultChanges) -> Output {
        Output { changes, ..self }
    }

    /// Adds receivers. Without any, it goes to those of results.
    pub fn to(mut self, receivers: impl IntoIterator<Item = impl Into<String>>) -> Output {
        self.receivers.extend(receivers.into_iter().map(Into::into));
        self
    }
}

impl From<Vec<u8>> for SharedSource {
    fn from(bytes: Vec<u8>) -> SharedSource {
        SharedSource(Arc::new(MemorySource(Arc::new(bytes))))
    }
}

impl fmt::Debug for SharedSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.length())
    }
}
