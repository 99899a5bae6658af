//! One image of `helio send`: where its bytes are, and what is sent with them.

use std::fmt::{self, Display};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use client::file_name::{printable, printable_path};
use client::{Description, Details, FileSource, ImageSource, MemorySource, SendError};
use serde_json::Value;

use super::writing::{Stamp, Writers, Written};
use crate::exit::{Cause, Failure, send_failure};

/// What a line of output is about. It is shown with its whole path.
#[derive(Clone)]
pub struct Subject {
    /// The image's name; for what was never chosen, its path.
    pub name: String,
    /// The local file, unless it is standard input.
    pub path: Option<PathBuf>,
    /// Whether the user named this file, and no other image has its name.
    pub is_name_clear: bool,
}

impl Subject {
    /// For good news, where the name is enough if it is clear.
    pub fn brief(&self) -> String {
        if self.is_name_clear { printable(&self.name).into_owned() } else { self.to_string() }
    }

    /// Adds the fields that name it to a JSON object.
    pub fn added_to(&self, mut object: Value) -> Value {
        object["file"] = self.name.as_str().into();
        object["path"] = self.path.as_deref().map(Path::to_string_lossy).into();
        object
    }
}

impl Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.path.as_deref().map_or_else(|| printable(&self.name).into_owned(), printable_path))
    }
}

/// An image to send.
pub struct Image {
    /// Has the name that receivers see.
    pub subject: Subject,
    /// The path that receivers see.
    pub relative_path: Option<String>,
    /// Its path below the directory that the user named, or its name. Unlike `relative_path`, it does not depend on other arguments.
    pub inner_path: String,
    /// The name that releases without paths gave it.
    pub former_name: String,
    /// Where its bytes are.
    pub origin: Origin,
}

/// Where the bytes of an image are.
pub enum Origin {
    /// In a file, which had this stamp when it was last looked at.
    File(PathBuf, Stamp),
    /// They came from standard input.
    Memory(Arc<Vec<u8>>),
}

impl Image {
    /// Its length, when it was last looked at.
    pub fn bytes(&self) -> u64 {
        match &self.origin {
            Origin::File(_, stamp) => stamp.bytes,
            Origin::Memory(bytes) => bytes.len() as u64,
        }
    }

    /// The source of its bytes, once nobody seems to write them any more. `warn` gets what the user should know.
    pub fn open(
        &mut self,
        writers: &mut Writers,
        warn: impl Fn(&Subject, &str),
    ) -> Result<Arc<dyn ImageSource>, Failure> {
        let (path, stamp) = match &mut self.origin {
            Origin::File(path, stamp) => (path, stamp),
            Origin::Memory(bytes) => return Ok(Arc::new(MemorySource(bytes.clone()))),
        };
        let failed = |error| Failure::new(Cause::File, error);
        *stamp = match writers.wait_for(path, *stamp).map_err(failed)? {
            Written::Closed(stamp) => stamp,
            Written::Open(stamp) => {
                warn(
                    &self.subject,
                    "a program has it open for writing, so it may be incomplete; it is sent as it is now",
                );
                stamp
            }
            Written::Changing => {
                return Err(send_failure(&SendError::SourceChanged { name: self.subject.name.clone() }));
            }
        };
        if watch::may_hide_growth(path) {
            warn(&self.subject, "it is new, and this mount may hide that it still grows; it is sent as it looks now");
        }
        Ok(Arc::new(FileSource::open(path).map_err(failed)?))
    }

    /// Whether its file was written to since `open`.
    pub fn has_changed(&self) -> bool {
        matches!(&self.origin, Origin::File(path, stamp) if matches!(stamp.newer(path), Ok(Some(_))))
    }

    /// Its name and path, its time and content type, and what the user has `given` for all images.
    pub fn description(&self, given: &Details, warn: impl Fn(&Subject, &str)) -> Result<Description, Failure> {
        let modified = match &self.origin {
            Origin::File(_, stamp) => Some(stamp.modified),
            Origin::Memory(_) => None,
        };
        let warn = |text: &str| warn(&self.subject, text);
        watch::describe(&self.subject.name, self.relative_path.as_deref(), modified, given, warn)
            .map_err(|error| Failure::new(Cause::Usage, error))
    }
}
