//! Removes an image with its sidecar.
//!
//! The sidecar goes first. A kill in between then leaves an image that the journal knows as sent, and never a sidecar
//! that the next image of that name could take for its own.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use heliograph::files::sidecar;
use proto::checksum::crc64;

use crate::journal::FileEntry;
use crate::removal::{Removal, names_for};
use crate::siblings::{Siblings, is_same_name};
use crate::sidecar::LoadedSidecar;
use crate::stamp::FileStamp;

/// Striped locks. Images that share a sidecar are removed one at a time, or each would leave the sidecar to the other.
static LOCKS: [Mutex<()>; 64] = [const { Mutex::new(()) }; 64];

// So a shared sidecar stays while one of its images is left out. If a name is taken in `--move-to`, the sidecar and all
// its images get the same number.
/// As `Removal::remove`. A shared sidecar goes with the last of its images.
pub fn remove(removal: &Removal, siblings: &Siblings, root: &Path, name: &Path, entry: &FileEntry) -> io::Result<bool> {
    let image = root.join(name);
    let Some(path) = sidecar::find(&image) else { return removal.remove(root, name, entry.version) };
    let lock = &LOCKS[crc64(path.as_os_str().as_encoded_bytes()) as usize % LOCKS.len()];
    let _lock = lock.lock().unwrap_or_else(PoisonError::into_inner);
    let (metadata, version) =
        match image.symlink_metadata().and_then(|found| Ok((found, LoadedSidecar::new(&path)?.version))) {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof) => return Ok(false),
            found => found?,
        };
    if FileStamp::from_metadata(&metadata) != entry.version.stamp {
        return Ok(false);
    }
    if !entry.has_sidecar(Some(version)) {
        return Err(io::Error::other(
            "its sidecar has changed since, or was not sent with it; to send both again, touch the image or add \
             --resend-unproven",
        ));
    }
    let images = siblings.images_of(&path)?;
    let extension = path.extension().unwrap_or_default();
    let is_added = path.file_stem() == name.file_name();
    let beside =
        |name: &Path| if is_added { name.with_added_extension(extension) } else { name.with_extension(extension) };
    let is_free = |name: &PathBuf| {
        let has_sibling = |other: &PathBuf| removal.has(&name.with_extension(other.extension().unwrap_or_default()));
        !removal.has(name) && !removal.has(&beside(name)) && !images.iter().any(has_sibling)
    };
    // The images go one by one. By the sidecar's time, each finds the number that the first has taken.
    let of_sidecar = path.symlink_metadata()?;
    let mut free = names_for(name, &of_sidecar).filter(is_free);
    let first = free.next().ok_or(ErrorKind::AlreadyExists)?;
    let is_begun = |name: &PathBuf| siblings.names_beside(name).iter().any(|other| removal.has(other));
    let target = free.next().filter(|next| !is_added && is_begun(next)).unwrap_or(first);
    if images.iter().any(|other| !is_same_name(other, &image)) {
        return removal.remove_as(root, name, entry.version, &target);
    }
    Ok(removal.remove_as(root, &beside(name), version, &beside(&target))?
        && removal.remove_as(root, name, entry.version, &target)?)
}
