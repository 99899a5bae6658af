//! Decompresses a body with `Content-Encoding` gzip or deflate. It works in small pieces, so that a compression bomb
//! meets the size limit before it fills memory.

use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode, header};
use flate2::{Decompress, FlushDecompress, Status};

use crate::shared::body::head;
use crate::shared::problem::{Problem, quoted};

/// The most bytes that are decompressed at once.
const PIECE_BYTES: usize = 16 << 10;
/// The largest window of the format.
const WINDOW_BITS: u8 = 15;

/// Decompresses one body.
pub struct Decompressor {
    is_gzip: bool,
    /// From the first byte of a compressed stream to its end.
    stream: Option<Decompress>,
    /// Whether a compressed stream has ended.
    has_ended: bool,
    input: Bytes,
}

impl Decompressor {
    /// The decompressor that the headers ask for, if any.
    pub fn from_headers(headers: &HeaderMap) -> Result<Option<Decompressor>, Problem> {
        let is_gzip = match head::content_codings(headers).join(", ").as_str() {
            "" => return Ok(None),
            "gzip" | "x-gzip" => true,
            "deflate" => false,
            other => {
                let text = format!("Content-Encoding {} is not supported: use gzip, deflate or none", quoted(other));
                let problem = Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, text);
                return Err(problem.with_header(header::ACCEPT_ENCODING, "gzip, deflate"));
            }
        };
        Ok(Some(Decompressor { is_gzip, stream: None, has_ended: false, input: Bytes::new() }))
    }

    /// Takes more compressed bytes, after `next` has returned `None`.
    pub fn feed(&mut self, input: Bytes) {
        assert!(self.input.is_empty(), "{} bytes are left", self.input.len());
        self.input = input;
    }

    /// The next bytes; `None` if more input is needed.
    pub fn next(&mut self) -> Result<Option<Bytes>, Problem> {
        let mut output = vec![0; PIECE_BYTES];
        while self.stream.is_some() || !self.input.is_empty() {
            // Only gzip may have several streams in a row.
            if self.has_ended && !self.is_gzip {
                return Err(self.malformed("bytes follow its end"));
            }
            let begin = || if self.is_gzip { Decompress::new_gzip(WINDOW_BITS) } else { Decompress::new(true) };
            let stream = self.stream.get_or_insert_with(begin);
            let before = (stream.total_in(), stream.total_out());
            let status = stream.decompress(&self.input, &mut output, FlushDecompress::None);
            let taken = stream.total_in() - before.0;
            let made = stream.total_out() - before.1;
            self.input = self.input.slice(taken as usize..);
            if status.map_err(|error| self.malformed(&error.to_string()))? == Status::StreamEnd {
                self.stream = None;
                self.has_ended = true;
            }
            if made > 0 {
                output.truncate(made as usize);
                return Ok(Some(output.into()));
            }
            if taken == 0 && self.stream.is_some() {
                break;
            }
        }
        if self.input.is_empty() { Ok(None) } else { Err(self.malformed("it cannot be read")) }
    }

    /// Fails if the compressed stream is incomplete.
    pub fn finish(&self) -> Result<(), Problem> {
        if self.has_ended && self.stream.is_none() { Ok(()) } else { Err(self.malformed("it is cut off")) }
    }

    fn malformed(&self, fault: &str) -> Problem {
        let format = if self.is_gzip { "gzip" } else { "deflate in the zlib format" };
        Problem::bad(format!("the body is not {format}, as its Content-Encoding says: {fault}"))
    }
}
