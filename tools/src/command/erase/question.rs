//! What the user is told and asked before anything is erased.

use admin::erasure::Overturned;
use client::file_name::printable;
use terminal::table::counted;

/// Pictures that a warning lists.
const LISTED_MAX: usize = 10;

/// Also for a dry run, and with --yes.
pub fn warn(overturned: &[Overturned]) {
    if overturned.is_empty() {
        return;
    }
    note!(
        "helio: warning: a later stage contradicts the filter for {}. All stages of a picture are erased together:",
        counted(overturned.len() as u64, "picture")
    );
    for Overturned { image, path, label } in overturned.iter().take(LISTED_MAX) {
        note!("  {}: image {image} has {}", printable(path), printable(label));
    }
    if overturned.len() > LISTED_MAX {
        note!("  and {} more: --dry-run --json has all", overturned.len() - LISTED_MAX);
    }
}

pub fn text(images: u64, overturned: &[Overturned]) -> String {
    let images = counted(images, "image");
    match overturned.len() as u64 {
        0 => format!("Erase {images} for good?"),
        count => {
            let pictures = counted(count, "picture");
            format!("Erase {images} for good, including {pictures} whose later stage contradicts the filter?")
        }
    }
}
