//! Tells the few bytes that some cameras append to every frame, such as a counter, from bytes that were lost.

use crate::stream::{SkipReason, SkippedRun, StreamView};

// Up to so many bytes after a frame are a trailer if the frame before or after has about as many. From then on, shorter
// ones count too. Trailers are left out of the images with one warning, and are no failure.
const TRAILER_BYTES_MAX: u64 = 4096;
/// The lengths of two trailers may differ by this much, since numbers in a text grow longer.
pub const TRAILER_GROWTH_BYTES_MAX: u64 = 8;
/// How GIF, WebP, TIFF, PGM and PPM begin. Such an image is no trailer.
const OTHER_FORMATS: [&[u8]; 6] = [b"GIF8", b"RIFF", b"II*\0", b"MM\0*", b"P5\n", b"P6\n"];
const BMP_HEAD_BYTES: usize = 10;

#[derive(Default)]
pub struct Trailers {
    /// The end of the last frame, while a trailer may still begin there.
    frame_end: Option<u64>,
    /// The lengths of what followed the last frame, and the one before it.
    last: Option<u64>,
    before: Option<u64>,
    steady_bytes: Option<u64>,
}

impl Trailers {
    pub fn on_frame(&mut self, end: u64) {
        self.before = self.last.take();
        self.frame_end = Some(end);
    }

    /// A repeated end marker, which is reported by itself.
    pub fn on_end_marker(&mut self, end: u64) {
        self.frame_end = self.frame_end.and(Some(end));
    }

    /// What follows is no trailer.
    pub fn on_other(&mut self) {
        self.frame_end = None;
    }

    /// Unknown bytes begin here.
    pub fn on_unknown(&mut self, input: StreamView<'_>) -> Option<()> {
        if self.frame_end.is_some() && begins_image(input)? {
            self.on_other();
        }
        Some(())
    }

    pub fn is_steady(&self) -> bool {
        self.steady_bytes.is_some()
    }

    /// Whether the run is about as long as the camera's trailers.
    pub fn is_usual(&self, run: SkippedRun) -> bool {
        let Some(bytes) = self.length_of(run) else { return false };
        self.steady_bytes.is_some_and(|steady| bytes <= steady + TRAILER_GROWTH_BYTES_MAX)
            || self.before.is_some_and(|before| before.abs_diff(bytes) <= TRAILER_GROWTH_BYTES_MAX)
    }

    /// Classifies a run of skipped bytes that has ended. A trailer includes the padding with which it begins.
    pub fn judge(&mut self, run: SkippedRun) -> SkippedRun {
        let Some(bytes) = self.length_of(run) else {
            self.on_other();
            return run;
        };
        let kind = if self.is_usual(run) { SkipReason::Trailer } else { SkipReason::MaybeTrailer };
        if kind == SkipReason::Trailer {
            self.steady_bytes = self.steady_bytes.max(Some(bytes));
        }
        self.last = Some(bytes);
        self.on_other();
        SkippedRun { offset: run.offset + run.bytes - bytes, bytes, kind }
    }

    fn length_of(&self, run: SkippedRun) -> Option<u64> {
        let bytes = run.offset + run.bytes - self.frame_end?;
        (run.kind == SkipReason::Unknown && bytes <= TRAILER_BYTES_MAX).then_some(bytes)
    }
}

fn begins_image(input: StreamView<'_>) -> Option<bool> {
    if input.has(0, b"BM")? {
        return input.or_false_at_eof(input.array::<BMP_HEAD_BYTES>(0).map(|head| head.ends_with(&[0; 4])));
    }
    OTHER_FORMATS.iter().try_fold(false, |begins, start| Some(begins || input.has(0, start)?))
}
