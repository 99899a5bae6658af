//! One image of `helio send`: where its bytes are, and what is sent with them.

use std::fmt::{self, Display};
use std::path::PathBuf;
use std::sync::Arc;

use heliograph::files::file_name::{printable, printable_path};
use heliograph::files::sidecar;
use heliograph::files::writers::{ObservedFile, WriteState, WriterCheck};
use heliograph::{Description, Details, FileSource, ImageSource, MemorySource, SendError};

use super::error::InputError;
use super::options::InputOptions;
use crate::description::describe;
use crate::filesystem::may_hide_growth;
use crate::sidecar::add_sidecar_fields;

/// Identifies an image in a line of output. It is shown with its whole path.
#[derive(Clone)]
pub struct ImageName {
    /// The image's name, or the path of an input that was never selected.
    pub name: String,
    /// The local file, unless it is standard input.
    pub path: Option<PathBuf>,
    /// Whether the user named this file, and no other image has its name.
    pub is_name_clear: bool,
}

impl ImageName {
    /// The short form for reports of success: only the name, if that is unambiguous.
    pub fn brief(&self) -> String {
        if self.is_name_clear { printable(&self.name).into_owned() } else { self.to_string() }
    }
}

impl Display for ImageName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.path.as_deref().map_or_else(|| printable(&self.name).into_owned(), printable_path))
    }
}

pub struct InputImage {
    /// Includes the name that receivers see.
    pub subject: ImageName,
    /// The path that receivers see.
    pub relative_path: Option<String>,
    /// Its path below the directory that the user named, or its name. Unlike `relative_path`, it does not depend on
    /// other arguments.
    pub inner_path: String,
    pub data: InputData,
}

/// Where the bytes of an image are.
pub enum InputData {
    /// In a file, which had this stamp when it was last looked at.
    File(PathBuf, ObservedFile),
    /// In memory, read from standard input.
    Memory(Arc<Vec<u8>>),
}

impl InputImage {
    /// Its length, when it was last looked at.
    pub fn bytes(&self) -> u64 {
        match &self.data {
            InputData::File(_, stamp) => stamp.bytes,
            InputData::Memory(bytes) => bytes.len() as u64,
        }
    }

    /// Opens the source of its bytes, once nobody seems to write them any more. `warn` gets what the user should know.
    pub fn open(
        &mut self,
        writers: &mut WriterCheck,
        warn: impl Fn(&ImageName, &str),
    ) -> Result<Arc<dyn ImageSource>, InputError> {
        let (path, stamp) = match &mut self.data {
            InputData::File(path, stamp) => (path, stamp),
            InputData::Memory(bytes) => return Ok(Arc::new(MemorySource(bytes.clone()))),
        };

        *stamp = match writers.wait_for(path, *stamp)? {
            WriteState::Closed(stamp) => stamp,
            WriteState::Open => return Err(InputError::OpenForWriting),
            WriteState::Changing => {
                return Err(SendError::SourceChanged { name: self.subject.name.clone() }.into());
            }
        };
        if may_hide_growth(path) {
            warn(&self.subject, "it is new, and this mount may hide that it still grows; it is sent as it looks now");
        }
        Ok(Arc::new(FileSource::open(path)?))
    }

    /// Waits briefly for a sidecar that is being written. `description` reports one that is missing or unreadable.
    pub fn wait_for_sidecar(&self, writers: &mut WriterCheck) -> Result<(), InputError> {
        let Some(path) = self.subject.path.as_deref().and_then(sidecar::find) else { return Ok(()) };
        match path.metadata().and_then(|found| writers.wait_for(&path, ObservedFile::from_metadata(&found)?)) {
            Ok(WriteState::Changing) => Err(InputError::SidecarChanging),
            Ok(WriteState::Open) => Err(InputError::SidecarOpenForWriting),
            Ok(WriteState::Closed(_)) | Err(_) => Ok(()),
        }
    }

    /// Whether its file was written to since `open`.
    pub fn has_changed(&self) -> bool {
        matches!(&self.data, InputData::File(path, stamp) if matches!(stamp.newer(path), Ok(Some(_))))
    }

    /// Its name and path, its time and content type, what the user has `given` for all images, and what its path and
    /// sidecar say.
    pub fn description(
        &self,
        from_flags: &Details,
        request: &InputOptions<'_>,
        warn: impl Fn(&ImageName, &str),
    ) -> Result<Description, InputError> {
        let modified = match &self.data {
            InputData::File(_, stamp) => Some(stamp.modified),
            InputData::Memory(_) => None,
        };
        let warn = |text: &str| warn(&self.subject, text);

        let path = self.relative_path.as_deref();
        let mut given = from_flags.clone();
        if let Some(pattern) = request.labels_from_path {
            given = pattern.add_to(given, path.unwrap_or(&self.subject.name))?;
        }
        let described = describe(&self.subject.name, path, modified, &given, warn)?;
        match self.subject.path.as_ref().filter(|_| request.sidecar) {
            Some(file) => {
                let add = |described: &Description, given: &Details| {
                    add_sidecar_fields(described, given, file, request.sidecar_fields)
                };
                let as_in_path = || {
                    let name = &self.subject.name;
                    let pattern = request.labels_from_path?;
                    let given = pattern.add_as_in_path(from_flags.clone(), path.unwrap_or(name)).ok()?;
                    add(&describe(name, path, modified, &given, |_: &str| ()).ok()?, &given).ok()
                };
                add(&described, &given).or_else(|error| as_in_path().ok_or(error)).map_err(InputError::from)
            }
            None => Ok(described),
        }
    }
}
