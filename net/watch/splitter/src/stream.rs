//! A view of a stream whose bytes may not all have arrived, and the types for skipped bytes.
//!
//! `None` from a method means that more bytes are needed to answer.

/// The longest frame. `helio send` fails if a frame has not ended after this many bytes.
pub const FRAME_BYTES_MAX: usize = 256 << 20;
pub const JPEG_START: &[u8] = b"\xff\xd8\xff";
pub const JPEG_END: &[u8] = b"\xff\xd9";
pub const PNG_START: &[u8] = b"\x89PNG\r\n\x1a\n";
/// What cameras and scripts put between frames.
pub const PADDING: &[u8] = b"\0\xff\r\n\t ";

/// `Ok` is the length of a whole image. `Err` says how many bytes certainly belong to a broken one.
pub type ScanResult = Result<usize, usize>;

/// Bytes that are in no frame. Padding and the headers of MIME parts do not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SkippedRun {
    pub offset: u64,
    pub bytes: u64,
    pub kind: SkipReason,
}

/// What skipped bytes begin with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SkipReason {
    /// A repeated end marker, or a MIME part with text.
    Harmless,
    Broken,
    /// It may be an image in another format, or the rest of one.
    Unknown,
    /// A few bytes after a frame. They count as `Unknown`, unless the next frame has a `Trailer`.
    MaybeTrailer,
    /// What the camera appends to every frame.
    Trailer,
}

/// The stream from some point on, as far as it has come.
#[derive(Clone, Copy)]
pub struct StreamView<'a> {
    pub bytes: &'a [u8],
    pub is_ended: bool,
}

impl<'a> StreamView<'a> {
    pub fn after(self, at: usize) -> StreamView<'a> {
        StreamView { bytes: self.bytes.get(at..).unwrap_or_default(), ..self }
    }

    pub fn array<const COUNT: usize>(self, at: usize) -> Option<[u8; COUNT]> {
        self.after(at).bytes.first_chunk().copied()
    }

    pub fn has(self, at: usize, wanted: &[u8]) -> Option<bool> {
        let rest = self.after(at).bytes;
        if rest.starts_with(wanted) {
            Some(true)
        } else {
            self.or_false_at_eof((!wanted.starts_with(rest)).then_some(false))
        }
    }

    /// As `has`, in any case of letters.
    pub fn has_word(self, at: usize, word: &[u8]) -> Option<bool> {
        let rest = self.after(at).bytes;
        let is_same = rest.iter().zip(word).all(|(one, other)| one.eq_ignore_ascii_case(other));
        self.or_false_at_eof((!is_same || rest.len() >= word.len()).then_some(is_same))
    }

    /// The length of the line break at the start, or 0.
    pub fn line_break(self) -> Option<usize> {
        Some(if self.has(0, b"\r\n")? { 2 } else { usize::from(self.has(0, b"\n")?) })
    }

    /// Resolves an answer that needs more bytes to false, once the stream has ended.
    pub fn or_false_at_eof(self, answer: Option<bool>) -> Option<bool> {
        answer.or(self.is_ended.then_some(false))
    }
}
