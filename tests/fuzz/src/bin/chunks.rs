//! The framing `aws-chunked` of the S3 API.
//!
//! ```text
//! input  is made, is signed, how to split (4), then the body as it is, or a script for its damage, trailers and chunks
//! ```

#![no_main]

extern crate self as axum;

#[path = "../../../../net/gateway/src/s3/chunks.rs"]
mod chunks;

use bytes::{self as body, Bytes};
use chunks::ChunkDecoder;
use error::S3Error;
use fuzz::script::Script;
use ring::digest::{SHA256, digest};
use signature::SignatureChain;

libfuzzer_sys::fuzz_target!(init: fuzz::seeds::write_if_asked(seeds), |data: &[u8]| check(data));

/// Stands in for that of `gateway`.
mod error {
    #[derive(Debug, PartialEq)]
    pub struct S3Error(String);

    impl S3Error {
        pub fn bad(code: &str, text: &str) -> S3Error {
            S3Error(format!("{code}: {text}"))
        }
    }
}

/// Stands in for that of `gateway`. As there, each signature depends on all that came before.
mod signature {
    use std::hash::{DefaultHasher, Hash, Hasher};

    use super::S3Error;

    #[derive(Default)]
    pub struct SignatureChain(DefaultHasher);

    impl SignatureChain {
        pub fn sign(&mut self, what: impl Hash) -> String {
            what.hash(&mut self.0);
            format!("{:016x}", self.0.finish())
        }

        pub fn verify_chunk(&mut self, what: impl Hash, signature: &str) -> Result<(), S3Error> {
            if self.sign(what) == signature { Ok(()) } else { Err(S3Error::bad("SignatureDoesNotMatch", signature)) }
        }

        pub fn verify_trailers(&mut self, trailers: &[(String, String)], signature: &str) -> Result<(), S3Error> {
            self.verify_chunk(trailers, signature)
        }
    }
}

#[derive(Debug, PartialEq)]
struct Decoded {
    payload: Vec<u8>,
    trailers: Vec<(String, String)>,
}

fn check(data: &[u8]) {
    let mut script = Script::new(data);
    let is_made = script.flag();
    let is_signed = script.flag();
    let lengths = script.word().to_le_bytes();
    let read = |body: &[u8]| {
        let whole = fuzz::memory::within(8192 + 8 * body.len(), || decode(&[body], is_signed));
        assert_eq!(decode(&Script::new(&lengths).split(body), is_signed), whole);
        whole
    };
    if !is_made {
        return drop(read(script.rest()));
    }
    let damage = script.word() as usize;
    let (mut body, last, sent) = encode(&mut script, is_signed);
    assert_eq!(read(&body).as_ref(), Ok(&sent));
    assert!(read(&body[..damage % (last + 1)]).is_err(), "a body without its last chunk was accepted");
    let at = damage / 8 % body.len();
    body[at] ^= 1 << (damage % 8);
    if let Ok(found) = read(&body)
        && is_signed
    {
        assert_eq!(found, sent, "byte {at} of a signed body was changed");
    }
}

/// A body, the offset of its last chunk, and what it holds.
fn encode(script: &mut Script<'_>, is_signed: bool) -> (Vec<u8>, usize, Decoded) {
    let trailers: Vec<_> =
        (0..script.below(4)).map(|at| (format!("x-sum-{at}"), format!("{}:=", script.byte()))).collect();
    let mut chain = SignatureChain::default();
    let mut head = |bytes: &[u8]| {
        let signature = format!(";chunk-signature={}", chain.sign(digest(&SHA256, bytes).as_ref()));
        format!("{:x}{}\r\n", bytes.len(), if is_signed { &signature } else { "" })
    };
    let mut body = Vec::new();
    let mut payload = Vec::new();
    while let bytes @ [_, ..] = script.bytes(255) {
        body.extend([head(bytes).as_bytes(), bytes, b"\r\n"].concat());
        payload.extend(bytes);
    }
    let last = body.len();
    body.extend(head(b"").bytes());
    for (name, value) in &trailers {
        body.extend(format!("{}:{value}\r\n", name.to_uppercase()).bytes());
    }
    if is_signed && !trailers.is_empty() {
        body.extend(format!("x-amz-trailer-signature:{}\r\n", chain.sign(&trailers)).bytes());
    }
    body.extend(b"\r\n");
    (body, last, Decoded { payload, trailers })
}

fn decode(pieces: &[&[u8]], is_signed: bool) -> Result<Decoded, S3Error> {
    let mut chunks = ChunkDecoder::new(if is_signed { Some(SignatureChain::default()) } else { None });
    let mut payload = Vec::new();
    for piece in pieces {
        let mut input = Bytes::copy_from_slice(piece);
        while let Some(bytes) = chunks.next(&mut input)? {
            payload.extend_from_slice(&bytes);
        }
    }
    Ok(Decoded { payload, trailers: chunks.finish()? })
}

fn seeds() -> Vec<Vec<u8>> {
    let script = b"\x2a\x01\0\0\x02ab\x05\r\n0\r\n\x20the rest of a picture";
    let seeds_for = |signed: u8| {
        let (body, ..) = encode(&mut Script::new(&script[4..]), signed == 1);
        [[&[0, signed, 0, 1, 2, 9], &body[..]].concat(), [&[1, signed, 0, 0, 0, 0], &script[..]].concat()]
    };
    [0, 1].into_iter().flat_map(seeds_for).collect()
}
