//! Detects that a replay includes several stages of one image.

use std::collections::HashSet;

use proto::ids::ImageId;

/// Stages mostly lie close together, so the detector starts over after this many images.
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

    pub fn has_several(&self) -> bool {
        self.is_found
    }
}
