//! Finds the data directory that a user means who names its log, or segments of it.

use std::fs;
use std::path::{Path, PathBuf};

use disk::dir::segments_in;

use crate::error::Error;
use crate::log::segments::{several_logs, unreadable};
use crate::snapshot::folder_with;

/// The data directory whose log `path` is, or whose log has that file. Any other path is returned as it is.
pub fn data_dir_of(path: &Path) -> PathBuf {
    let folder = if path.is_file() { folder_with(path) } else { path.to_owned() };
    if !folder.is_dir() || has_files_of_a_node(&folder) {
        return path.to_owned();
    }
    // The name as it was given comes first, since `log` may be a link to another disk.
    let names = [Some(folder.clone()), folder.canonicalize().ok()];
    let mut parents = names.iter().flatten().filter(|name| name.ends_with("log")).map(|log| folder_with(log));
    parents.find(|parent| has_files_of_a_node(parent)).unwrap_or_else(|| path.to_owned())
}

/// The data directory that all of `paths` name, in the ways of `data_dir_of`. There must be at least one path.
pub fn one_data_dir(paths: &[PathBuf]) -> Result<PathBuf, Error> {
    let directory = data_dir_of(&paths[0]);
    for path in &paths[1..] {
        fs::metadata(path).map_err(|error| unreadable(path, &error))?;
    }
    let has_segments = segments_in(&directory).is_ok_and(|segments| !segments.is_empty());
    if (has_segments && !has_files_of_a_node(&directory)) || directory.is_file() {
        return Err(Error::File(format!(
            "{}: is not the log of a data directory, and this command needs the node's other files, too: name the \
             data directory, or a copy of all of it",
            directory.display()
        )));
    }
    match paths.iter().find(|path| data_dir_of(path).canonicalize().ok() != directory.canonicalize().ok()) {
        Some(other) => Err(several_logs(other)),
        None => Ok(directory),
    }
}

/// Any of these files will do, so that a directory whose marker is lost still counts.
fn has_files_of_a_node(folder: &Path) -> bool {
    ["HELIOGRAPH", "identity", "vote"].iter().any(|name| folder.join(name).is_file())
}
