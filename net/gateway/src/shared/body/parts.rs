//! A streaming parser for multipart bodies (RFC 2046).
//!
//! ```text
//! preamble CRLF --boundary CRLF headers CRLF bytes CRLF --boundary CRLF headers CRLF bytes CRLF --boundary-- CRLF
//! ```
//! The crate `multer` does this too, but it buffers without a bound, and drops repeated headers and all that follows the last boundary. A
//! file that contains its boundary would be cut silently.

use axum::body::Bytes;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use memchr::memmem::{self, Finder};

use crate::shared::body::content::RequestBody;
use crate::shared::problem::Problem;

/// Bytes of the headers of one part.
const HEAD_BYTES_MAX: usize = 8 << 10;
/// Headers of one part.
const HEADERS_MAX: usize = 32;
/// RFC 2046 allows 70, and some clients take more.
const BOUNDARY_BYTES_MAX: usize = 256;

/// A header cannot contain control characters, but a file name can, and clients send it unescaped. So in a part's
/// headers they are mapped to the noncharacters from this one on, which Unicode reserves for internal use.
const STAND_INS: u32 = 0xfdd0;

/// A multipart body that is being read. It begins in the preamble: call `next_piece` until it returns `None`, then `next_head`, and so on.
pub struct MultipartReader {
    content: RequestBody,
    delimiter: Finder<'static>,
    buffer: Bytes,
}

impl MultipartReader {
    /// `boundary` is that of the `Content-Type`.
    pub fn new(content: RequestBody, boundary: &str) -> Result<MultipartReader, Problem> {
        if boundary.is_empty() || boundary.len() > BOUNDARY_BYTES_MAX {
            return Err(no_boundary());
        }
        let delimiter = Finder::new(&format!("\r\n--{boundary}")).into_owned();
        // The first boundary needs no line break before it.
        Ok(MultipartReader { content, delimiter, buffer: Bytes::from_static(b"\r\n") })
    }

    /// The next bytes of the present part; `None` at its end.
    pub async fn next_piece(&mut self) -> Result<Option<Bytes>, Problem> {
        let length = self.delimiter.needle().len();
        self.need(length).await?;
        match self.delimiter.find(&self.buffer) {
            Some(0) => {
                self.skip(length);
                Ok(None)
            }
            Some(at) => Ok(Some(self.buffer.split_to(at))),
            // The last bytes may begin a delimiter.
            None => Ok(Some(self.buffer.split_to(self.buffer.len() - (length - 1)))),
        }
    }

    /// The headers of the next part; `None` if the body has ended properly.
    pub async fn next_head(&mut self) -> Result<Option<HeaderMap>, Problem> {
        self.need(2).await?;
        if self.buffer.starts_with(b"--") {
            self.skip(2);
            self.check_end().await?;
            return Ok(None);
        }
        let end = loop {
            match memmem::find(&self.buffer[..self.buffer.len().min(HEAD_BYTES_MAX)], b"\r\n\r\n") {
                Some(at) => break at + 4,
                None if self.buffer.len() < HEAD_BYTES_MAX => self.need(self.buffer.len() + 1).await?,
                None => return Err(malformed(&format!("the headers of a part have more than {HEAD_BYTES_MAX} bytes"))),
            }
        };
        let headers = parse_headers(&self.buffer[..end])?;
        // In a part without bytes, the empty line may be the start of the delimiter.
        self.skip(end - 2);
        self.need(self.delimiter.needle().len()).await?;
        if !self.buffer.starts_with(self.delimiter.needle()) {
            self.skip(2);
        }
        Ok(Some(headers))
    }

    /// Reads to the end of the body, which also checks its digests.
    async fn check_end(&mut self) -> Result<(), Problem> {
        let mut rest = Some(std::mem::take(&mut self.buffer));
        let mut length = 0;
        while let Some(piece) = rest {
            length += piece.len();
            if length > HEAD_BYTES_MAX || !piece.trim_ascii().is_empty() {
                return Err(malformed("bytes follow its last boundary; perhaps a file contains the boundary"));
            }
            rest = self.content.next().await?;
        }
        Ok(())
    }

    /// Waits until the buffer has so many bytes.
    async fn need(&mut self, length: usize) -> Result<(), Problem> {
        while self.buffer.len() < length {
            // A client that stalls here keeps only these few bytes, and not the piece that they came in.
            let mut bytes = std::mem::take(&mut self.buffer).to_vec();
            let piece = self.content.next().await?.ok_or_else(|| malformed("it ends before its last boundary"))?;
            bytes.extend_from_slice(&piece);
            self.buffer = bytes.into();
        }
        Ok(())
    }

    fn skip(&mut self, length: usize) {
        self.buffer = self.buffer.slice(length..);
    }
}

/// `head` goes from the end of a boundary to the end of the empty line.
fn parse_headers(head: &[u8]) -> Result<HeaderMap, Problem> {
    let padding = head.iter().take_while(|byte| matches!(byte, b' ' | b'\t')).count();
    let Some(lines) = head[padding..].strip_prefix(b"\r\n") else {
        return Err(malformed("no line break (CR LF) follows a boundary; perhaps a file contains the boundary"));
    };
    let lines = &without_controls(lines);
    let mut slots = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let header = |line: &httparse::Header<'_>| {
        Some((HeaderName::try_from(line.name).ok()?, HeaderValue::from_bytes(line.value).ok()?))
    };
    let headers = match httparse::parse_headers(lines, &mut slots) {
        Ok(httparse::Status::Complete((length, found))) if length == lines.len() => found.iter().map(header).collect(),
        _ => None,
    };
    headers.ok_or_else(|| malformed("the headers of a part cannot be read"))
}

fn without_controls(lines: &[u8]) -> Vec<u8> {
    let mut changed = Vec::with_capacity(lines.len());
    for &byte in lines {
        // DEL takes the place of NUL, which no name has.
        let is_replaced = byte.is_ascii_control() && !b"\0\t\r\n".contains(&byte);
        match char::from_u32(STAND_INS + u32::from(byte % 0x7f)) {
            Some(stand_in) if is_replaced => changed.extend(stand_in.encode_utf8(&mut [0; 4]).bytes()),
            _ => changed.push(byte),
        }
    }
    changed
}

/// Restores the control characters in a text from a part's headers.
pub fn with_controls(text: &str) -> String {
    let original = |character: char| match u32::from(character).checked_sub(STAND_INS) {
        Some(0) => '\x7f',
        Some(code @ ..0x20) => char::from(code as u8),
        _ => character,
    };
    text.chars().map(original).collect()
}

/// The error for a form without a usable boundary.
pub fn no_boundary() -> Problem {
    Problem::bad(format!(
        "the Content-Type of a form needs a boundary of 1 to {BOUNDARY_BYTES_MAX} characters: let your HTTP library set this header"
    ))
}

fn malformed(fault: &str) -> Problem {
    Problem::bad(format!("the form is malformed, and nothing was stored: {fault}"))
}
