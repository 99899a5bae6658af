//! Finds the end of a JPEG together with the secondary images that it announces, such as a gain map or a second view.
//!
//! An editor may have removed those. So the next image belongs to it only if it has the announced length, or says
//! so itself. Otherwise it may be the next frame.

// If an announced image is missing or cut, the main image is sent alone, once the next frame has come. An image that
// only a damaged index announces becomes a frame of its own.

use crate::embedded::{EmbeddedImages, SecondaryImage};
use crate::jpeg::JpegScanner;
use crate::stream::{JPEG_START, PADDING, PNG_START, ScanResult, StreamView};

#[derive(Default)]
pub struct MultiPictureJpeg {
    first: JpegScanner,
    /// How many secondary images were taken.
    taken: usize,
    /// The end of the last image that was taken.
    end: usize,
    /// The offset of the next image, or of the search for it.
    at: usize,
    next: JpegScanner,
}

impl MultiPictureJpeg {
    pub fn embedded(&self) -> &EmbeddedImages {
        &self.first.embedded
    }

    pub fn scan(&mut self, input: StreamView<'_>) -> Option<ScanResult> {
        match self.first.scan(input)? {
            Ok(length) => self.end = self.end.max(length),
            broken => return Some(broken),
        }
        while let Some(&wanted) = self.first.embedded.further.get(self.taken)
            && input.or_false_at_eof(self.take(input, wanted))?
        {
            self.taken += 1;
            self.next = JpegScanner::default();
        }
        Some(Ok(self.end))
    }

    fn take(&mut self, input: StreamView<'_>, wanted: SecondaryImage) -> Option<bool> {
        self.at = self.at.max(self.end);
        // Makers put their own data before the announced offset.
        while !input.has(self.at, if self.at == wanted.offset { &JPEG_START[..2] } else { JPEG_START })? {
            let [byte] = input.array(self.at)?;
            if input.has(self.at, PNG_START)? || self.at >= wanted.offset && !PADDING.contains(&byte) {
                return Some(false);
            }
            self.at += 1;
        }
        let image = input.after(self.at);
        let outcome = self.next.scan(image)?;
        let Some(length) = outcome.ok().filter(|_| self.next.embedded.further.is_empty()) else { return Some(false) };
        // The announced length may include padding.
        let other = (length..wanted.length).map(|at| image.array(at)).find(|byte| !matches!(byte, Some([0 | 0xff])));
        let is_padded = length < wanted.length
            && image.or_false_at_eof(other.map_or(Some(true), |byte| byte.map(|_| false)))?
            && !image.has(wanted.length - 1, JPEG_START)?;
        let belongs = length == wanted.length || is_padded || self.next.embedded.is_secondary();
        if belongs {
            self.end = self.at + if is_padded { wanted.length } else { length };
        }
        Some(belongs)
    }
}
