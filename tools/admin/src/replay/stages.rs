//! Says that a replay sends several stages of one picture, or leaves out copies.

use std::collections::HashSet;

use proto::ids::ImageId;
use terminal::table::counted;

/// Stages mostly lie close together, so the search begins anew after so many pictures.
const IMAGES_MAX: usize = 500_000;

#[derive(Default)]
pub struct StageDetector {
    seen: HashSet<(ImageId, u64)>,
    is_found: bool,
}

impl StageDetector {
    /// `original` is the image whose bytes it has.
    pub fn on_image(&mut self, original: ImageId, checksum: u64) {
        if self.seen.len() == IMAGES_MAX {
            self.seen.clear();
        }
        self.is_found = self.is_found || !self.seen.insert((original, checksum));
    }

    /// `remedy` says how to send only one.
    pub fn report(&self, source: &str, remedy: &str) {
        if self.is_found {
            note!("{source}: this includes several stages of one picture, and sends each as an image; {remedy}.");
        }
    }
}

pub fn report_left_out(source: &str, copies: u64) {
    if copies > 0 {
        note!("{source}: leaving out {} that earlier replays have made of these.", counted(copies, "image"));
    }
}
