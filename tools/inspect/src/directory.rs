//! Tells a data directory from other folders.

use std::path::{Path, PathBuf};

use disk::{DataDir, DataDirView, DirError};

use crate::error::Error;

/// The data directory at `path`; `None` if it is something else, such as a folder with copies of some files.
pub fn data_dir_at(path: &Path) -> Result<Option<DataDirView>, Error> {
    match DataDirView::open(path) {
        Err(error @ DirError::NeedsMigration { .. }) => Err(Error::Data(error.to_string())),
        opened => Ok(opened.ok()),
    }
}

/// The folder `name` of a data directory, or `path` itself if it is no such directory. The error is that of a marker
/// which cannot be used: the folder may still be readable.
pub(crate) fn part_of(path: &Path, name: &str) -> Result<(PathBuf, Option<Error>), Error> {
    let part = path.join(name);
    match DataDirView::open(path) {
        Ok(_) => Ok((part, None)),
        Err(error @ DirError::NeedsMigration { .. }) => Err(Error::Data(error.to_string())),
        Err(error) if part.is_dir() => Ok((part, Some(Error::File(error.to_string())))),
        Err(_) => Ok((path.to_owned(), None)),
    }
}

/// Whether a node runs on the directory that has this folder.
pub(crate) fn is_live(folder: &Path) -> bool {
    DataDir::in_use(&folder.join("..")).is_some()
}

/// Checks that the named drives are directories: a mistyped path must not look like a lost drive.
pub(crate) fn check_named(drives: &[PathBuf]) -> Result<(), Error> {
    match drives.iter().find(|drive| !drive.is_dir()) {
        Some(drive) => Err(Error::File(format!("--drive {}: is no directory: check the path", drive.display()))),
        None => Ok(()),
    }
}
