//! Builds an image's description from its file: name, path, time and content type.

use std::time::SystemTime;

use heliograph::{Description, Details, DetailsError};

/// Adds a file's path, time and content type to the details `given` for all files. `warn` is told what has to be left
/// out.
pub fn describe(
    name: &str,
    path: Option<&str>,
    modified: Option<SystemTime>,
    given: &Details,
    warn: impl Fn(&str),
) -> Result<Description, DetailsError> {
    let mut details = given.clone();
    if let Some(path) = path {
        // A file whose path has over 1,024 bytes is still sent, under its file name alone.
        match details.clone().with_path(path) {
            Ok(with_path) => details = with_path,
            Err(error) => warn(&format!("sent without its directories: {error}")),
        }
    }
    if let Some(modified) = modified {
        match details.clone().with_modified(modified) {
            Ok(with_time) => details = with_time,
            Err(error) => warn(&format!("sent without its modification time: {error}")),
        }
    }
    if let (None, Some(kind)) = (given.content_type(), mime_guess::from_path(name).first_raw()) {
        details = details.with_content_type(kind)?;
    }
    Description::new(name, details)
}
