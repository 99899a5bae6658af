//! Multipart forms, and the parameters of their headers.
//!
//! ```text
//! input  is made, how to split (4), then the body as it is with the boundary `b`, or a script for its cut, boundary and files
//! ```

#![no_main]

extern crate self as axum;

#[allow(dead_code)]
#[path = "../../../../net/gateway/src/shared/body/head.rs"]
mod head;
#[path = "../../../../net/gateway/src/shared/body/parameters.rs"]
mod parameters;
#[path = "../../../../net/gateway/src/shared/body/parts.rs"]
mod parts;

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use bytes::{self as body, Bytes};
use content::RequestBody;
use fuzz::script::Script;
use http::{self, HeaderMap};
use parameters::HeaderParameters;
use parts::{MultipartReader, with_controls};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use problem::Problem;

libfuzzer_sys::fuzz_target!(init: fuzz::seeds::write_if_asked(seeds), |data: &[u8]| check(data));

/// The paths by which the included files import each other.
mod shared {
    pub(crate) use crate::{self as body, problem};
}

/// Stands in for that of `gateway`.
mod problem {
    #[derive(Debug, PartialEq)]
    pub struct Problem(String);

    impl Problem {
        pub fn new(_: http::StatusCode, text: impl ToString) -> Problem {
            Problem::bad(text)
        }

        pub fn bad(text: impl ToString) -> Problem {
            Problem(text.to_string())
        }

        pub fn with_header(self, _: http::HeaderName, _: &str) -> Problem {
            self
        }
    }

    pub fn quoted(text: &str) -> &str {
        text
    }
}

/// Stands in for that of `gateway`: a body whose pieces have all arrived.
mod content {
    use super::{Bytes, Problem};

    pub struct RequestBody(pub std::collections::VecDeque<Bytes>);

    impl RequestBody {
        pub async fn next(&mut self) -> Result<Option<Bytes>, Problem> {
            Ok(self.0.pop_front())
        }
    }
}

#[derive(Debug, PartialEq)]
struct Part {
    kind: String,
    name: Option<String>,
    bytes: Vec<u8>,
}

fn check(data: &[u8]) {
    let mut script = Script::new(data);
    let is_made = script.flag();
    let lengths = script.word().to_le_bytes();
    let read = |body: &[u8], boundary: &str| {
        let whole = fuzz::memory::within(16_384 + 64 * body.len(), || decode(&[body], boundary));
        assert_eq!(decode(&Script::new(&lengths).split(body), boundary), whole);
        whole
    };
    if !is_made {
        return drop(read(script.rest(), "b"));
    }
    let cut = script.word() as usize;
    let boundary: String = (0..=script.below(70)).map(|_| ['b', '-', '0'][script.below(3)]).collect();
    let (body, sent) = encode(&mut script, &boundary);
    assert_eq!(read(&body, &boundary), Ok(sent));
    assert!(read(&body[..cut % (body.len() - 2)], &boundary).is_err(), "a form without its last boundary was accepted");
    assert!(read(&[&body[..], b"x"].concat(), &boundary).is_err(), "bytes after the form were dropped");
}

/// A form, and what it holds.
fn encode(script: &mut Script<'_>, boundary: &str) -> (Vec<u8>, Vec<Part>) {
    let mut body = Vec::new();
    let mut parts = Vec::new();
    while !script.is_done() {
        // No header has the first three, and the parser reserves the noncharacters.
        let is_reserved = |letter| matches!(letter, '\0' | '\r' | '\n' | '\u{fdd0}'..='\u{fdef}');
        let name = String::from_utf8_lossy(script.bytes(40)).replace(is_reserved, "");
        let parameter = if script.flag() {
            format!("filename=other; filename*=UTF-8''{}", utf8_percent_encode(&name, NON_ALPHANUMERIC))
        } else {
            format!("filename=\"{}\"", name.replace('\\', r"\\").replace('"', "\\\""))
        };
        let bytes = script.bytes(255);
        let framed = [b"\r\n", bytes, b"\r\n"].concat();
        if memchr::memmem::find(&framed, format!("\r\n--{boundary}").as_bytes()).is_none() {
            body.extend(
                format!("--{boundary}\r\nContent-Disposition: form-data; {parameter}; name=\"file\"\r\n").bytes(),
            );
            body.extend(framed);
            parts.push(Part { kind: "form-data".to_owned(), name: Some(name), bytes: bytes.to_vec() });
        }
    }
    body.extend(format!("--{boundary}--\r\n").bytes());
    (body, parts)
}

fn decode(pieces: &[&[u8]], boundary: &str) -> Result<Vec<Part>, Problem> {
    let mut parts =
        MultipartReader::new(RequestBody(pieces.iter().copied().map(Bytes::copy_from_slice).collect()), boundary)?;
    let mut found = Vec::new();
    while ready(parts.next_piece())?.is_some() {}
    while let Some(headers) = ready(parts.next_head())? {
        let mut part = part_of(&headers)?;
        while let Some(piece) = ready(parts.next_piece())? {
            part.bytes.extend_from_slice(&piece);
        }
        found.push(part);
    }
    Ok(found)
}

fn part_of(headers: &HeaderMap) -> Result<Part, Problem> {
    let disposition = HeaderParameters::from_header(headers, "content-disposition")?;
    let name = disposition.file_name()?.as_deref().map(with_controls);
    Ok(Part { kind: disposition.kind, name, bytes: Vec::new() })
}

fn ready<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => panic!("the parser waits, although the whole body is there"),
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let files = b"\x06a\"\\;\x01b\0\x05\r\n--c\x03\xc3\xa4%\x01\0";
    let (body, _) = encode(&mut Script::new(files), "b");
    let unusual = b"preamble\r\n--b \r\ncontent-disposition: filename*=iso-8859-1''%E4\r\n\r\n--b--";
    vec![
        [&[0, 0, 1, 2, 9], &body[..]].concat(),
        [&[0; 5], &unusual[..]].concat(),
        [&[1, 0, 3, 0, 7, 90, 0, 0, 0, 0, 0], &files[..]].concat(),
    ]
}
