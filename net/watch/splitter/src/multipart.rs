//! Parses the text around the frames of a multipart stream (RFC 2046), and what network cameras make of it.
//!
//! Cameras leave out `Content-Length`, or get it wrong. So within its part, a frame ends where its own structure says.

// All that RFC 2046 allows is taken: a preamble, nested parts, base64, and headers in any encoding. The boundary
// decides first, so a damaged part costs no other.

use memchr::{memchr2, memchr2_iter, memmem};

use crate::boundaries::Boundaries;
use crate::stream::{JPEG_START, PNG_START, StreamView};

/// The longest header, and the most text before the first boundary.
const TEXT_BYTES_MAX: usize = 64 << 10;
const LINE_BYTES_MAX: usize = 4096;

#[derive(Default)]
pub struct Multipart {
    pub boundaries: Boundaries,
    position: PartPosition,
    content: PartContent,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum PartPosition {
    /// At the end of a boundary or header, before its line break.
    Headers,
    /// Past the empty line, where some cameras put further headers.
    AfterHeaders,
    #[default]
    Body,
}

/// What the headers say about a part's body.
#[derive(Default)]
pub struct PartContent {
    /// Whether the body is text, such as a camera's events, or what precedes the first and follows the last boundary.
    pub is_text: bool,
    pub is_base64: bool,
}

impl Multipart {
    /// The length of the delimiter at the end of a part; `None` at the end of the stream.
    pub fn pass_delimiter(&mut self) -> Option<usize> {
        let delimiter = self.boundaries.take_delimiter()?;
        self.position = PartPosition::Headers;
        self.content = PartContent { is_text: delimiter.is_last, is_base64: false };
        Some(delimiter.bytes)
    }

    /// The length of a line break with the next header, or 0. Its bytes may be in any encoding.
    pub fn pass_header(&mut self, input: StreamView<'_>) -> Option<usize> {
        if self.position != PartPosition::Headers {
            return Some(0);
        }
        let line_break = input.line_break()?;
        let line = if line_break > 0 { header_line(input.after(line_break))? } else { &[] };
        if !is_header(line) {
            self.position = PartPosition::AfterHeaders;
            return Some(0);
        }
        self.on_header(line);
        Some(line_break + line.len())
    }

    /// The length of a new boundary or a stray header at the start, or 0.
    pub fn pass_line(&mut self, input: StreamView<'_>) -> Option<usize> {
        if input.has_word(0, b"content-")? || input.has_word(0, b"http/")? {
            let line = header_line(input)?;
            self.on_header(line);
            self.position = PartPosition::Headers;
            return Some(line.len());
        }
        let line = text_line(input)?;
        let is_name = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_.".contains(byte);
        let has_name = line.iter().find(|byte| !is_name(byte)) == Some(&b':');
        // The stream may end in the middle of a line.
        let is_cut = line.len() == input.bytes.len() && !self.boundaries.has_next() && !self.boundaries.is_empty();
        if self.position != PartPosition::Body && (has_name || is_cut) {
            return Some(line.len());
        }
        if !(line.starts_with(b"--") || self.boundaries.is_at(input)? || input.has(line.len(), b"\r\nContent-")?) {
            return Some(0);
        }
        self.boundaries.learn(line.trim_ascii_end());
        self.position = PartPosition::Headers;
        self.content = PartContent::default();
        Some(line.len())
    }

    /// Whether a part begins here, amid skipped bytes, where `boundaries` has found no delimiter.
    pub fn begins_part(&self, input: StreamView<'_>) -> Option<bool> {
        if self.boundaries.is_at(input)? {
            return Some(true);
        }
        if !input.has(0, b"\n--")? {
            return Some(false);
        }
        let rest = input.after(1 + text_line(input.after(1))?.len());
        rest.has_word(rest.line_break()?, b"content-")
    }

    pub fn content(&self) -> &PartContent {
        &self.content
    }

    /// The body begins, with a frame or with other bytes.
    pub fn on_body(&mut self) {
        self.position = PartPosition::Body;
        self.content = PartContent::default();
    }

    fn on_header(&mut self, line: &[u8]) {
        let lower = line.to_ascii_lowercase();
        let has = |word: &str| memmem::find(&lower, word.as_bytes());
        if lower.starts_with(b"content-type") {
            self.content.is_text = ["text/", "/xml", "/json", "multipart/"].into_iter().any(|word| has(word).is_some());
        } else if lower.starts_with(b"content-transfer-encoding") {
            self.content.is_base64 = has("base64").is_some();
        }
        if let (true, Some(at)) = (self.content.is_text, has("boundary=")) {
            let value =
                line[at + "boundary=".len()..].split(|byte| b"\";".contains(byte)).find(|text| !text.is_empty());
            if let Some(value) = value {
                self.boundaries.learn(&[b"--", value.trim_ascii_end()].concat());
            }
        }
    }
}

/// The length of the text at the start, if a first boundary follows it; otherwise 0.
///
/// That text may have lines of dashes, too. The boundary is the last one before a `Content-` header or a frame.
pub fn preamble_bytes(input: StreamView<'_>) -> Option<usize> {
    let mut candidates = Vec::new();
    let mut at = 0;
    while at < TEXT_BYTES_MAX && !input.has_word(at, b"content-")? {
        let line = header_line(input.after(at))?;
        let line_break = input.after(at + line.len()).line_break()?;
        if line_break == 0 || line.contains(&0) {
            break;
        }
        let next = at + line.len() + line_break;
        if line.starts_with(b"--") {
            let following = header_line(input.after(next))?;
            if following.is_empty() || is_header(following) {
                candidates.push((at, line.trim_ascii_end()));
            }
        }
        at = next;
    }
    let Some((_, boundary)) = candidates.last() else { return Some(0) };
    Some(candidates.iter().find(|(_, line)| line == boundary).map_or(0, |(at, _)| *at))
}

/// Whether a line is a header, or the continuation of one.
fn is_header(line: &[u8]) -> bool {
    let after_name = line.iter().find(|byte| **byte == b':' || **byte < b' ');
    matches!(line.first(), Some(b' ' | b'\t')) || after_name == Some(&b':')
}

/// The next header line, which ends at a line break or a frame.
fn header_line(input: StreamView<'_>) -> Option<&[u8]> {
    let text = &input.bytes[..input.bytes.len().min(TEXT_BYTES_MAX)];
    let line = &text[..memchr2(b'\r', b'\n', text).unwrap_or(text.len())];
    for at in memchr2_iter(JPEG_START[0], PNG_START[0], line) {
        if input.has(at, JPEG_START)? || input.has(at, PNG_START)? {
            return Some(&line[..at]);
        }
    }
    (line.len() < input.bytes.len() || input.is_ended).then_some(line)
}

/// The next line of text, which ends at a frame, or at the first byte that no text in UTF-8 has.
fn text_line(input: StreamView<'_>) -> Option<&[u8]> {
    for (at, byte) in input.bytes.iter().enumerate() {
        if at == LINE_BYTES_MAX || !matches!(byte, b'\t' | b' '..0xf8) || input.has(at, PNG_START)? {
            return Some(&input.bytes[..at]);
        }
    }
    input.is_ended.then_some(input.bytes)
}
