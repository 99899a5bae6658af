//! Finds the frames in a stream of JPEG or PNG images, as its bytes arrive. It decodes no pixels.
//!
//! | file | has |
//! |---|---|
//! | `jpeg`, `png` | where one image ends |
//! | `embedded`, `multi_picture` | the further images that belong to a JPEG |
//! | `boundaries`, `multipart` | where a part of a network camera's stream ends; the text between its frames |
//! | `trailers` | what a camera appends to every frame |
//! | `stream` | looking at bytes that may not have come yet |
//!
//! In all of them, `None` from a step means that it needs more bytes.

mod boundaries;
mod embedded;
mod jpeg;
mod multi_picture;
mod multipart;
mod png;
mod stream;
mod trailers;

use base64::prelude::{BASE64_STANDARD, Engine};

pub use self::stream::{FRAME_BYTES_MAX, SkipReason, SkippedRun};
pub use self::trailers::TRAILER_GROWTH_BYTES_MAX;
use crate::multi_picture::MultiPictureJpeg;
use crate::multipart::{Multipart, preamble_bytes};
use crate::stream::{JPEG_END, JPEG_START, PADDING, PNG_START, StreamView};
use crate::trailers::Trailers;

/// A longer run of skipped bytes is reported in parts.
const RUN_BYTES_MAX: u64 = 16 << 20;
/// A thumbnail is followed by less padding, since it lies in a segment.
const SEGMENT_BYTES_MAX: usize = 1 << 16;

/// How a frame is encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Jpeg,
    Png,
}

/// A part of the stream.
#[derive(Debug, PartialEq, Eq)]
pub enum StreamPiece {
    /// A whole frame.
    Frame(Format, Vec<u8>),
    /// A frame that is cut or damaged. Its bytes follow as skipped ones.
    Broken(Format),
    /// The stream begins with something other than a frame.
    Foreign,
    Skipped(SkippedRun),
}

/// Splits a byte stream into frames. It buffers one unfinished frame, and the next one if that might belong to it. The
/// pieces do not depend on how the bytes were divided among calls of `push`.
#[derive(Default)]
pub struct Splitter {
    buffer: Vec<u8>,
    /// The buffered bytes before this index are consumed.
    start: usize,
    /// The offset of `start` in the stream.
    offset: u64,
    is_ended: bool,
    has_begun: bool,
    frame: Option<FrameScanner>,
    multipart: Multipart,
    run: Option<SkippedRun>,
    broken_jpeg: BrokenJpeg,
    trailers: Trailers,
}

enum FrameScanner {
    Jpeg(Box<MultiPictureJpeg>),
    Png(png::PngScanner),
}

/// What the last broken JPEG has announced.
#[derive(Default)]
struct BrokenJpeg {
    /// The offsets of its thumbnails in the stream.
    thumbnails: Vec<u64>,
    /// The lengths of its secondary images.
    lengths: Vec<usize>,
}

impl BrokenJpeg {
    /// Whether it has announced an image of this length, with the zeros that follow it.
    fn has_announced(&self, input: StreamView<'_>, length: usize) -> Option<bool> {
        let Some(embedded) = self.lengths.iter().filter(|other| **other >= length).min() else { return Some(false) };
        let other = (length..*embedded).map(|at| input.array(at)).find(|byte| *byte != Some([0]));
        input.or_false_at_eof(other.map_or(Some(true), |byte| byte.map(|_| false)))
    }
}

impl Splitter {
    /// Adds the next bytes of the stream.
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.drain(..self.start);
        self.start = 0;
        self.buffer.extend_from_slice(bytes);
    }

    /// No more bytes come. Take the last pieces afterwards.
    pub fn end(&mut self) {
        self.is_ended = true;
    }

    /// The bytes that belong to no piece yet. The caller bounds them.
    pub fn held_bytes(&self) -> usize {
        self.buffer.len() - self.start
    }

    /// The next piece; `None` if that needs more bytes.
    pub fn take_piece(&mut self) -> Option<StreamPiece> {
        loop {
            if let Some(piece) = if self.frame.is_some() { self.pass_frame()? } else { self.pass_gap()? } {
                self.has_begun = true;
                return Some(piece);
            }
        }
    }

    // What stands between frames is treated like this by `helio send --frames`:
    // - White space and the bytes 00 and FF are padding, and are left out without a message.
    // - Repeated end markers, a preamble, an epilogue, and parts of text, XML or JSON are counted, and are no failure.
    // - Other bytes, such as a part with sound or a motion photo's video, are counted, and make the exit code 10. The
    //   stream goes on, even if that is its first part.
    // - A stream without boundaries that begins inside a frame is refused with code 10, like any other format.
    /// One step between frames.
    fn pass_gap(&mut self) -> Option<Option<StreamPiece>> {
        let arrived = StreamView { bytes: &self.buffer[self.start..], is_ended: self.is_ended };
        let input = self.multipart.boundaries.part(arrived, self.offset);
        let Some(byte) = input.bytes.first() else {
            return if input.is_ended { self.end_part() } else { None };
        };
        // Amid other bytes, two are too few to tell a JPEG.
        let start = if self.run.is_some() || self.trailers.is_steady() { JPEG_START } else { &JPEG_START[..2] };
        if input.has(0, start)? && !self.broken_jpeg.thumbnails.contains(&self.offset) {
            self.frame = Some(FrameScanner::Jpeg(Box::default()));
        } else if input.has(0, PNG_START)? {
            self.frame = Some(FrameScanner::Png(png::PngScanner::default()));
        } else if let Some(run) = self.run {
            if self.multipart.begins_part(input)? {
                return Some(self.take_run());
            }
            if run.bytes >= RUN_BYTES_MAX {
                self.begin_run(run.kind, 1);
                return Some(Some(StreamPiece::Skipped(run)));
            }
            self.advance(1);
        } else if self.has_begun && input.has(0, JPEG_END)? {
            let run = SkippedRun { offset: self.offset, bytes: JPEG_END.len() as u64, kind: SkipReason::Harmless };
            self.advance(JPEG_END.len());
            self.trailers.on_end_marker(self.offset);
            return Some(Some(StreamPiece::Skipped(run)));
        } else if let length @ 1.. = self.multipart.pass_header(input)? {
            self.advance(length);
        } else if PADDING.contains(byte) {
            self.advance(1);
        } else if self.multipart.content().is_base64
            && let Some(frame) = decoded_frame(input)?
        {
            self.advance(input.bytes.len());
            return Some(Some(frame));
        } else if !self.has_begun
            && self.multipart.boundaries.is_empty()
            && let length @ 1.. = preamble_bytes(input)?
        {
            self.begin_run(SkipReason::Harmless, length);
            return Some(self.take_run());
        } else if let length @ 1.. = self.multipart.pass_line(input)? {
            self.trailers.on_other();
            self.advance(length);
        } else if self.multipart.content().is_text && !self.multipart.boundaries.is_empty() {
            self.begin_run(SkipReason::Harmless, 1);
        } else {
            self.trailers.on_unknown(input)?;
            self.begin_run(SkipReason::Unknown, 1);
            if !self.has_begun && self.multipart.boundaries.is_empty() {
                return Some(Some(StreamPiece::Foreign));
            }
        }
        Some(None)
    }

    /// One step at the end of a part, or of the stream.
    fn end_part(&mut self) -> Option<Option<StreamPiece>> {
        if self.run.is_some() {
            return Some(self.take_run());
        }
        let length = self.multipart.pass_delimiter()?;
        self.advance(length);
        self.broken_jpeg = BrokenJpeg::default();
        self.trailers.on_other();
        Some(None)
    }

    // An image that follows a damaged frame is skipped if it evidently belongs to that: the frame has announced it, its
    // metadata calls it a gain map or a further view, or the frame's next segment follows it. Any other preview looks
    // like a frame and is sent as one, and so is a gain map whose main image is lost entirely.
    fn pass_frame(&mut self) -> Option<Option<StreamPiece>> {
        let arrived = StreamView { bytes: &self.buffer[self.start..], is_ended: self.is_ended };
        let input = self.multipart.boundaries.part(arrived, self.offset);
        let (format, outcome) = match self.frame.as_mut()? {
            FrameScanner::Jpeg(photo) => (Format::Jpeg, photo.scan(input)?),
            FrameScanner::Png(walk) => (Format::Png, walk.scan(input)?),
        };
        if let (Some(FrameScanner::Jpeg(photo)), Ok(length), Some(run)) = (&self.frame, outcome, self.run)
            && !self.trailers.is_usual(run)
            && (photo.embedded().is_secondary()
                || self.broken_jpeg.has_announced(input, length)?
                || is_embedded(input, length)?)
        {
            self.frame = None;
            self.trailers.on_other();
            self.advance(length);
            return Some(None);
        }
        let frame = self.frame.take();
        if self.run.is_some() {
            return Some(self.take_run()); // The frame is read again.
        }
        self.multipart.on_body();
        match (outcome, frame) {
            (Ok(length), _) => {
                self.broken_jpeg = BrokenJpeg::default();
                self.trailers.on_frame(self.offset + length as u64);
                return Some(Some(StreamPiece::Frame(format, self.take_bytes(length))));
            }
            (Err(sound), Some(FrameScanner::Jpeg(photo))) => {
                let embedded = photo.embedded();
                self.broken_jpeg.thumbnails = embedded.thumbnails.iter().map(|at| self.offset + *at as u64).collect();
                self.broken_jpeg.lengths = embedded.further.iter().map(|image| image.length).collect();
                self.begin_run(SkipReason::Broken, sound);
            }
            (Err(sound), _) => self.begin_run(SkipReason::Broken, sound),
        }
        Some(Some(StreamPiece::Broken(format)))
    }

    fn take_run(&mut self) -> Option<StreamPiece> {
        self.run.take().map(|run| StreamPiece::Skipped(self.trailers.judge(run)))
    }

    fn begin_run(&mut self, kind: SkipReason, bytes: usize) {
        self.multipart.on_body();
        self.run = Some(SkippedRun { offset: self.offset, bytes: 0, kind });
        self.advance(bytes);
    }

    fn advance(&mut self, bytes: usize) {
        self.start += bytes;
        self.offset += bytes as u64;
        if let Some(run) = &mut self.run {
            run.bytes += bytes as u64;
        }
    }

    /// A large frame is not copied.
    fn take_bytes(&mut self, length: usize) -> Vec<u8> {
        let first = self.start;
        self.advance(length);
        if length < self.held_bytes() {
            return self.buffer[first..self.start].to_vec();
        }
        let rest = self.buffer.split_off(std::mem::take(&mut self.start));
        let mut frame = std::mem::replace(&mut self.buffer, rest);
        frame.drain(..first);
        frame.shrink_to_fit();
        frame
    }
}

/// The frame of a part in base64, if that has exactly one.
fn decoded_frame(part: StreamView<'_>) -> Option<Option<StreamPiece>> {
    if !part.is_ended {
        return None;
    }
    let letters = Vec::from_iter(part.bytes.iter().copied().filter(|byte| !byte.is_ascii_whitespace()));
    let Ok(buffer) = BASE64_STANDARD.decode(letters) else { return Some(None) };
    let mut splitter = Splitter { buffer, is_ended: true, ..Splitter::default() };
    Some(match (splitter.take_piece(), splitter.take_piece()) {
        (frame @ Some(StreamPiece::Frame(..)), None) => frame,
        _ => None,
    })
}

/// Whether the header of another JPEG, or Photoshop's part of it, goes on after an image of this length.
fn is_embedded(input: StreamView<'_>, length: usize) -> Option<bool> {
    let filler = input.bytes[length..].iter().take(SEGMENT_BYTES_MAX).take_while(|byte| matches!(byte, 0 | 0xff));
    let next = length + filler.count();
    Some(input.or_false_at_eof(input.array(next - 1).map(jpeg::begins_segment))? || input.has(next, b"8BIM")?)
}

#[cfg(test)]
#[path = "splitter_test.rs"]
mod tests;
