//! Verifies the digests and lengths that headers and trailers give for a body (RFC 9530). They concern the bytes as
//! sent, before decompression.

use axum::http::{HeaderMap, HeaderValue};
use base64::Engine;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use headers::{ContentRange, HeaderMapExt};

use crate::shared::body::head;
use crate::shared::checksums::{Algorithm, RunningChecksum};
use crate::shared::problem::{Notes, Problem, quoted};

/// How a field gives its digests.
enum DigestSyntax {
    /// Pairs of an algorithm and a value.
    Pairs,
    /// Only a value. The field's name tells the algorithm.
    Value(&'static str),
    Unsupported,
}

fn digest_syntax(field: &str) -> Option<DigestSyntax> {
    Some(match field {
        "content-digest" | "repr-digest" | "digest" | "upload-checksum" | "x-goog-hash" => DigestSyntax::Pairs,
        "content-md5" => DigestSyntax::Value("md5"),
        "x-amz-checksum-crc64nvme" => DigestSyntax::Value("crc64nvme"),
        "x-amz-checksum-sha1" => DigestSyntax::Value("sha-1"),
        "x-amz-checksum-sha256" | "x-amz-content-sha256" => DigestSyntax::Value("sha-256"),
        "unencoded-digest" | "x-amz-decoded-content-length" | "x-amz-trailer" => DigestSyntax::Unsupported,
        _ if field.starts_with("x-amz-checksum-") => DigestSyntax::Unsupported,
        _ => return None,
    })
}

/// Whether a field of that name, in lower case, has a digest of the body.
pub fn is_digest(field: &str) -> bool {
    digest_syntax(field).is_some()
}

/// The digests and lengths announced for a body, and the running checksums of its bytes.
#[derive(Default)]
pub struct BodyChecks {
    /// The announced digests, each with the name of its field.
    digests: Vec<(String, Algorithm, Vec<u8>)>,
    /// The announced lengths, each with the name of its field.
    lengths: Vec<(&'static str, u64)>,
    /// Fields with digests that are announced as trailers.
    awaited: Vec<String>,
    hashers: Vec<(Algorithm, RunningChecksum)>,
    length: u64,
}

impl BodyChecks {
    /// Collects the checks in the headers. Refuses what cannot be checked, and a partial body.
    pub fn from_headers(headers: &HeaderMap, notes: &Notes) -> Result<BodyChecks, Problem> {
        let mut checks = BodyChecks::default();
        for (field, value) in headers {
            checks.add(field.as_str(), value, notes)?;
        }
        for field in ["Content-Length", "Upload-Length"] {
            let Some(text) = head::single(headers, field)? else { continue };
            let malformed = |_| Problem::bad(format!("{field} {} is not a number", quoted(&text)));
            checks.lengths.push((field, text.parse().map_err(malformed)?));
        }
        // The headers of resumable uploads, each with the value that it has for a whole body.
        for (field, whole) in [("Upload-Offset", "0"), ("Upload-Complete", "?1"), ("Upload-Incomplete", "?0")] {
            if let Some(text) = head::single(headers, field)?.filter(|text| text != whole) {
                return Err(partial_body(field, &text));
            }
        }
        if let Some(text) = head::single(headers, "content-range")? {
            checks
                .lengths
                .push(("Content-Range", whole_length(headers).ok_or_else(|| partial_body("Content-Range", &text))?));
        }
        // Which algorithm a trailer uses is known only at the end.
        checks.awaited = head::list(headers, "trailer").into_iter().filter(|field| is_digest(field)).collect();
        for algorithm in [Algorithm::Crc64, Algorithm::Md5, Algorithm::Sha1, Algorithm::Sha256, Algorithm::Sha512] {
            if !checks.awaited.is_empty() || checks.digests.iter().any(|(_, used, _)| *used == algorithm) {
                checks.hashers.push((algorithm, RunningChecksum::new(algorithm)));
            }
        }
        Ok(checks)
    }

    /// The length that the headers announce.
    pub fn announced(&self) -> Option<u64> {
        self.lengths.first().map(|(_, length)| *length)
    }

    /// Bytes so far.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Takes the next bytes.
    pub fn update(&mut self, piece: &[u8]) {
        self.length += piece.len() as u64;
        for (_, hasher) in &mut self.hashers {
            hasher.update(piece);
        }
    }

    /// Takes the fields that follow a chunked body.
    pub fn add_trailers(&mut self, trailers: &HeaderMap, notes: &Notes) -> Result<(), Problem> {
        for (field, value) in trailers {
            let field = field.as_str();
            if is_digest(field) {
                self.add(field, value, notes)?;
            } else if field.starts_with("content-") || field == "idempotency-key" {
                return Err(Problem::bad(format!("{field} comes too late in a trailer: send it as a header")));
            } else {
                notes.add(format!("the trailer {} was ignored", quoted(field)));
            }
        }
        Ok(())
    }

    /// Notes the digests that were announced as trailers and did not come. Proxies drop trailers.
    pub fn note_missing(&self, notes: &Notes) {
        for field in self.awaited.iter().filter(|field| self.digests.iter().all(|(known, ..)| known != *field)) {
            notes.add(format!("the trailer {} was announced and did not come, so it was not checked", quoted(field)));
        }
    }

    /// Verifies all announced lengths and digests. Call it after the last byte.
    pub fn verify(&self) -> Result<(), Problem> {
        if let Some((field, length)) = self.lengths.iter().find(|(_, length)| *length != self.length) {
            return Err(Problem::bad(format!("{field} announces {length} bytes, and {} came", self.length)));
        }
        for (field, algorithm, expected) in &self.digests {
            let Some((_, hasher)) = self.hashers.iter().find(|(known, _)| known == algorithm) else {
                return Err(Problem::bad(format!("{field} cannot be checked: announce it with `Trailer: {field}`")));
            };
            if hasher.clone().finish() != *expected {
                let text = format!("the bytes that came do not have the digest in {field}; nothing was stored");
                return Err(Problem::bad(text));
            }
        }
        Ok(())
    }

    fn add(&mut self, field: &str, value: &HeaderValue, notes: &Notes) -> Result<(), Problem> {
        let text = String::from_utf8_lossy(value.as_bytes());
        let pairs: Vec<(&str, &str)> = match digest_syntax(field) {
            Some(DigestSyntax::Pairs) => {
                let members = text.split(',').map(str::trim).filter(|member| !member.is_empty());
                members.map(|member| member.split_once(['=', ' ']).unwrap_or((member, ""))).collect()
            }
            Some(DigestSyntax::Value(_)) if text == "UNSIGNED-PAYLOAD" => return Ok(()),
            Some(DigestSyntax::Value(algorithm)) => vec![(algorithm, &text)],
            Some(DigestSyntax::Unsupported) => Vec::new(),
            None => {
                let sounds_like_one =
                    ["checksum", "digest", "md5", "sha1", "sha256"].iter().any(|word| field.contains(word));
                if sounds_like_one && !field.starts_with("want-") {
                    notes.add(format!("the header {} was ignored: use Content-Digest", quoted(field)));
                }
                return Ok(());
            }
        };
        let count = self.digests.len();
        for (name, value) in pairs {
            let Some((algorithm, length)) = parse_algorithm(name) else {
                notes.add(format!("the algorithm {} in {field} was ignored", quoted(name)));
                continue;
            };
            let malformed = || Problem::bad(format!("{field}: {} is not a digest of {name} in base64", quoted(value)));
            self.digests.push((field.to_owned(), algorithm, decode_digest(value, length).ok_or_else(malformed)?));
        }
        if self.digests.len() == count {
            let text = format!("{} cannot be checked: use Content-Digest with sha-256 or sha-512", quoted(field));
            return Err(Problem::bad(text));
        }
        Ok(())
    }
}

/// The algorithm of that name, and the length of its digests in bytes.
fn parse_algorithm(name: &str) -> Option<(Algorithm, usize)> {
    match name.to_lowercase().as_str() {
        "crc64nvme" => Some((Algorithm::Crc64, 8)),
        "md5" => Some((Algorithm::Md5, 16)),
        "sha" | "sha1" | "sha-1" => Some((Algorithm::Sha1, 20)),
        "sha256" | "sha-256" => Some((Algorithm::Sha256, 32)),
        "sha512" | "sha-512" => Some((Algorithm::Sha512, 64)),
        _ => None,
    }
}

/// A digest of `length` bytes in base64, or in hex as many clients write it.
fn decode_digest(value: &str, length: usize) -> Option<Vec<u8>> {
    let value = value.split(';').next()?.trim().trim_matches(':');
    if value.len() == 2 * length {
        return hex::decode(value).ok();
    }
    BASE64_STANDARD_NO_PAD.decode(value.trim_end_matches('=')).ok().filter(|bytes| bytes.len() == length)
}

/// The length in a `Content-Range` that goes from the first byte to the last.
fn whole_length(headers: &HeaderMap) -> Option<u64> {
    let range = headers.typed_get::<ContentRange>()?;
    let length = range.bytes_len()?;
    let is_whole = range.bytes_range()? == (0, length.checked_sub(1)?);
    if is_whole { Some(length) } else { None }
}

/// The error for a field which says that the body is only a part of an image.
pub fn partial_body(field: &str, value: &str) -> Problem {
    let value = quoted(value);
    Problem::bad(format!("{field} {value} is not the whole: send all bytes at once, or in parts by tus at /v1/uploads"))
}
