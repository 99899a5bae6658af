//! The summary and the prompt before an erasure.

use admin::text::numbers::counted;
use heliograph::Overturned;
use heliograph::files::file_name::printable;

/// The most images that the summary lists.
const LISTED_MAX: usize = 10;

/// Lists the images that stay because a later stage contradicts the filter. It does so for a dry run and with --yes,
/// too.
pub fn print_kept(overturned: &[Overturned]) {
    if overturned.is_empty() {
        return;
    }
    note!(
        "Keeping {} whose later stage contradicts the filter. To erase one, name it by its id:",
        counted(overturned.len() as u64, "picture")
    );
    for Overturned { image, path, label, .. } in overturned.iter().take(LISTED_MAX) {
        note!("  {}: image {image} has {}", printable(path), printable(label));
    }
    if overturned.len() > LISTED_MAX {
        note!("  and {} more: --json has all", overturned.len() - LISTED_MAX);
    }
}

pub fn text(images: u64) -> String {
    format!("Erase {} for good?", counted(images, "image"))
}
