//! Finds files of another user in a node's directories, as a run as root or a restore leaves them.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::geteuid;

/// The node's files lie in the folders of a directory.
const DEPTH_MAX: usize = 2;

/// Names a file that belongs to another user and is closed to this one, and the remedy.
pub fn remedy(directory: &Path) -> Option<String> {
    let user = geteuid().as_raw();
    let (path, owner) = closed_file(directory, user, DEPTH_MAX)?;
    let owner = if owner == 0 { "root".to_owned() } else { format!("user {owner}") };
    Some(format!(
        "{} belongs to {owner}, and this node runs as user {user}: start it as the owner, or run `chown -R {user} {}`",
        path.display(),
        directory.display()
    ))
}

/// A file that this user may not open, with its owner.
fn closed_file(path: &Path, user: u32, depth: usize) -> Option<(PathBuf, u32)> {
    let owner = fs::metadata(path).ok()?.uid();
    if owner != user && access(path, Access::READ_OK | Access::WRITE_OK) == Err(Errno::ACCESS) {
        return Some((path.to_owned(), owner));
    }
    let depth = depth.checked_sub(1)?;
    let entries = fs::read_dir(path).ok()?.flatten();
    entries.filter(|entry| entry.file_name() != "lost+found").find_map(|entry| closed_file(&entry.path(), user, depth))
}
