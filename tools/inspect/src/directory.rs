//! Tells a data directory from other folders.

use std::path::Path;

use disk::{DataDirView, DirError};

use crate::error::Error;

/// The data directory at `path`; `None` if it is something else, such as a folder with copies of some files.
pub fn data_dir_at(path: &Path) -> Result<Option<DataDirView>, Error> {
    match DataDirView::open(path) {
        Err(error @ DirError::NeedsMigration { .. }) => Err(Error::Data(error.to_string())),
        opened => Ok(opened.ok()),
    }
}
