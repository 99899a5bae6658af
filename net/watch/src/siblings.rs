//! Finds the images of a sidecar, also those that are left out or still have a temporary name.
//!
//! Listing the folder for each sidecar would take quadratic time. So the few extensions that were ever seen are tried
//! instead.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::{fs, io};

use heliograph::files::sidecar;

/// With more endings than this, the folder is listed after all.
const ENDINGS_MAX: usize = 256;
/// Programs write under such names, and rename the file when it is complete.
const TEMPORARY_ENDS: [&str; 9] =
    [".tmp", ".temp", ".part", ".partial", ".filepart", ".crdownload", ".download", ".swp", "~"];

/// The endings that were seen after the stems of names, such as `.jpg` and `.raw.part`.
#[derive(Default)]
pub struct Siblings(Mutex<BTreeSet<OsString>>);

impl Siblings {
    pub fn see(&self, file: &Path) {
        let stem = final_name(file).file_stem().unwrap_or_default();
        let ending = file.file_name().and_then(|name| name.as_bytes().strip_prefix(stem.as_bytes()));
        let mut endings = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if endings.len() <= ENDINGS_MAX {
            endings.extend(ending.map(|ending| OsStr::from_bytes(ending).to_owned()));
        }
    }

    /// This path with each ending that was seen.
    pub fn names_beside(&self, path: &Path) -> Vec<PathBuf> {
        let stem = path.with_extension("");
        let endings = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        endings.iter().map(|ending| OsString::from_iter([stem.as_os_str(), ending]).into()).collect()
    }

    /// The files that have this sidecar. Paths are absolute.
    pub fn images_of(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        let stem = path.with_extension("");
        let mut files = self.names_beside(path);
        if files.len() > ENDINGS_MAX {
            let entries = fs::read_dir(path.parent().unwrap_or(path))?;
            files = entries.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>()?;
        }
        files.push(stem.clone());
        files.retain(|file| {
            file.as_os_str().as_bytes().starts_with(stem.as_os_str().as_bytes())
                && file.is_file()
                && sidecar::find(final_name(file)).is_some_and(|found| is_same_name(&found, path))
        });
        Ok(files)
    }
}

/// Some filesystems ignore case, and find one file under several spellings.
pub fn is_same_name(one: &Path, other: &Path) -> bool {
    one.as_os_str().eq_ignore_ascii_case(other)
}

/// The path without the end that marks a temporary file.
pub fn final_name(path: &Path) -> &Path {
    let bytes = path.as_os_str().as_bytes();
    let stripped = TEMPORARY_ENDS.iter().find_map(|end| {
        let (start, own) = bytes.split_at(bytes.len().checked_sub(end.len())?);
        own.eq_ignore_ascii_case(end.as_bytes()).then_some(start)
    });
    Path::new(OsStr::from_bytes(stripped.unwrap_or(bytes)))
}
