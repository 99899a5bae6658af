//! Reads the body of an S3 request: removes its framing, and verifies every checksum.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::{Body, Bytes, HttpBody};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use heliograph::MemorySource;
use http_body_util::BodyExt;
use proto::checksum::CRC64_EMPTY;
use proto::ids::Fingerprint;
use serde::de::DeserializeOwned;

use super::checksums::{self, Sums};
use super::chunks::ChunkDecoder;
use super::error::S3Error;
use super::request::S3Request;
use super::signature::PAYLOAD_HEADER;
use crate::shared::budgets::DOCUMENTS;
use crate::shared::checksums::RunningChecksum;
use crate::shared::spool::{self, Spool, SpooledImage};

/// Enough for a thousand keys of usual length, or the list of all parts.
const DOCUMENT_BYTES_MAX: u64 = 2 << 20;

/// Whether the headers `x-amz-checksum-` are about this body.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ChecksumScope {
    Body,
    Object,
}

struct S3Payload {
    body: Body,
    input: Bytes,
    chunks: Option<ChunkDecoder>,
    sums: BTreeMap<String, RunningChecksum>,
    /// The checksums in the headers: an algorithm, and a value in base64.
    claims: Vec<(String, String)>,
    /// The algorithms whose checksums come as trailers.
    trailing: Vec<String>,
    /// The SHA-256 that the signature covers, in hex.
    signed: Option<String>,
    announced: Option<u64>,
    length: u64,
    bytes_max: u64,
}

/// Reads an image or a part of one, which may be empty. Computes the checksum `wanted` beside those that came with it.
pub async fn spool(
    request: &S3Request,
    body: Body,
    bytes_max: u64,
    wanted: Option<&str>,
) -> Result<(SpooledImage, Sums), S3Error> {
    let mut payload = S3Payload::open(request, body, bytes_max, ChecksumScope::Body)?;
    if let Some(algorithm) = wanted {
        payload.sums.insert(algorithm.to_owned(), checksums::begin(algorithm)?);
    }
    let mut spool = Spool::new(&request.s3.gateway.body_files, payload.announced.unwrap_or(0));
    while let Some(piece) = payload.next().await? {
        spool.push(piece, bytes_max).await?;
    }
    request.check_secret()?;
    let sums = payload.finish()?;
    spool.end_image();
    let empty = || SpooledImage {
        fingerprint: Fingerprint { length: 0, checksum: CRC64_EMPTY },
        source: Arc::new(MemorySource(Arc::default())),
    };
    Ok((spool.finish().await?.pop().unwrap_or_else(empty), sums))
}

/// Refuses a body on a request that takes none: success would confirm an image that was dropped.
pub async fn expect_none(request: &S3Request, body: Body) -> Result<(), S3Error> {
    if body.is_end_stream() {
        return Ok(());
    }
    match S3Payload::open(request, body, u64::MAX, ChecksumScope::Object)?.next().await? {
        Some(_) => Err(misdirected()),
        None => request.check_secret(),
    }
}

pub fn misdirected() -> S3Error {
    S3Error::bad(
        "InvalidRequest",
        "this request is no upload, and its body was not stored: PUT an image to /BUCKET/KEY. If the bucket is in the host \
         name, name the rest of the host in --s3-domains",
    )
}

/// Reads XML. If `T` is an enum, the root element names the variant.
pub async fn document<T: DeserializeOwned>(
    request: &S3Request,
    body: Body,
    checksums: ChecksumScope,
) -> Result<T, S3Error> {
    optional_document(request, body, checksums).await?.ok_or_else(|| S3Error::bad("MalformedXML", "the body is empty"))
}

/// Like `document`, but returns `None` for an empty body.
pub async fn optional_document<T: DeserializeOwned>(
    request: &S3Request,
    body: Body,
    checksums: ChecksumScope,
) -> Result<Option<T>, S3Error> {
    let mut payload = S3Payload::open(request, body, DOCUMENT_BYTES_MAX, checksums)?;
    let mut bytes = Vec::new();
    let mut permits = DOCUMENTS.permits.try_acquire_many(0).expect("it is never closed");
    while let Some(piece) = payload.next().await? {
        let permit = DOCUMENTS.permits.try_acquire_many(piece.len() as u32);
        permits.merge(permit.map_err(|_| S3Error::unavailable("too many long requests are arriving here; try again"))?);
        bytes.extend_from_slice(&piece);
    }
    request.check_secret()?;
    payload.finish()?;
    if bytes.is_empty() {
        return Ok(None);
    }
    quick_xml::de::from_reader(&bytes[..]).map(Some).map_err(|error| S3Error::bad("MalformedXML", error))
}

impl S3Payload {
    fn open(request: &S3Request, body: Body, bytes_max: u64, checksums: ChecksumScope) -> Result<S3Payload, S3Error> {
        let list = |name| {
            request.header(name).map(|text| {
                text.unwrap_or_default()
                    .split(',')
                    .map(|item| item.trim().to_ascii_lowercase())
                    .filter(|item| !item.is_empty())
            })
        };
        if let Some(coding) = list("content-encoding")?.find(|coding| coding != "aws-chunked" && coding != "identity") {
            return Err(S3Error::not_offered(&format!(
                "the Content-Encoding {}",
                crate::shared::problem::quoted(&coding)
            )));
        }
        if list("transfer-encoding")?.any(|coding| coding != "chunked") {
            return Err(S3Error::not_offered("a Transfer-Encoding other than chunked"));
        }
        let (chunks, signed) = match request.header(PAYLOAD_HEADER)? {
            Some("STREAMING-AWS4-HMAC-SHA256-PAYLOAD" | "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER") => {
                (Some(ChunkDecoder::new(request.chain.clone())), None)
            }
            Some("STREAMING-UNSIGNED-PAYLOAD-TRAILER") => (Some(ChunkDecoder::new(None)), None),
            None | Some("UNSIGNED-PAYLOAD") => {
                if list("content-encoding")?.any(|coding| coding == "aws-chunked") {
                    (Some(ChunkDecoder::new(None)), None)
                } else {
                    (None, None)
                }
            }
            Some(sum) if sum.len() == 64 => (None, Some(sum.to_ascii_lowercase())),
            Some(_) => return Err(S3Error::not_offered(&format!("that value of {PAYLOAD_HEADER}"))),
        };
        let length =
            request.header(if chunks.is_some() { "x-amz-decoded-content-length" } else { "content-length" })?;
        let announced =
            length.map(str::parse::<u64>).transpose().map_err(|_| S3Error::invalid("the length is no number"))?;
        if announced.is_some_and(|length| length > bytes_max) {
            return Err(spool::too_large(bytes_max).into());
        }
        if request.header("content-md5")?.is_some_and(|sum| !STANDARD.decode(sum).is_ok_and(|sum| sum.len() == 16)) {
            return Err(S3Error::bad("InvalidDigest", "Content-MD5 must be the 16 bytes of the MD5 in base64"));
        }
        let named = request.head.headers.iter().filter_map(|(name, value)| match name.as_str() {
            "content-md5" => Some(("md5", value)),
            name if checksums == ChecksumScope::Body => Some((checksums::named_by(name)?, value)),
            _ => None,
        });
        let claims: Vec<_> = named
            .map(|(algorithm, value)| (algorithm.to_owned(), String::from_utf8_lossy(value.as_bytes()).into_owned()))
            .collect();
        let trailing: Vec<_> =
            list("x-amz-trailer")?.map(|name| checksums::named_by(&name).unwrap_or(&name).to_owned()).collect();
        let algorithms = claims.iter().map(|(algorithm, _)| algorithm).chain(&trailing).map(String::as_str);
        let algorithms = algorithms.chain(["md5"]).chain(signed.as_ref().map(|_| "sha256"));
        let sums = algorithms
            .map(|algorithm| Ok((algorithm.to_owned(), checksums::begin(algorithm)?)))
            .collect::<Result<_, S3Error>>()?;
        Ok(S3Payload {
            body,
            input: Bytes::new(),
            chunks,
            sums,
            claims,
            trailing,
            signed,
            announced,
            length: 0,
            bytes_max,
        })
    }

    async fn next(&mut self) -> Result<Option<Bytes>, S3Error> {
        loop {
            let piece = match &mut self.chunks {
                Some(chunks) => chunks.next(&mut self.input)?,
                None => Some(std::mem::take(&mut self.input)).filter(|piece| !piece.is_empty()),
            };
            if let Some(piece) = piece {
                for sum in self.sums.values_mut() {
                    sum.update(&piece);
                }
                self.length += piece.len() as u64;
                // Yield, so that chunks of one byte cannot monopolise the thread.
                tokio::task::coop::consume_budget().await;
                return if self.length > self.bytes_max {
                    Err(spool::too_large(self.bytes_max).into())
                } else {
                    Ok(Some(piece))
                };
            }
            let Some(frame) = self.body.frame().await else { return Ok(None) };
            match frame.map_err(|error| cut(&error.to_string()))?.into_data() {
                Ok(bytes) => self.input = bytes,
                Err(_) => return Err(S3Error::not_offered("a trailer outside of aws-chunked")),
            }
        }
    }

    fn finish(mut self) -> Result<Sums, S3Error> {
        let trailers = self.chunks.map(ChunkDecoder::finish).transpose()?.unwrap_or_default();
        if self.announced.is_some_and(|length| length != self.length) {
            return Err(cut("it has another length than was announced"));
        }
        let names = trailers.iter().map(|(name, _)| checksums::named_by(name));
        if !names.eq(self.trailing.iter().map(|algorithm| Some(algorithm.as_str()))) {
            return Err(S3Error::bad(
                "MalformedTrailerError",
                "the trailers are not those that x-amz-trailer names, and nothing was stored",
            ));
        }
        self.claims.extend(self.trailing.into_iter().zip(trailers).map(|(algorithm, (_, value))| (algorithm, value)));
        let sums: Sums = self.sums.into_iter().map(|(algorithm, sum)| (algorithm, sum.finish())).collect();
        if self.signed.is_some_and(|signed| signed != hex::encode(&sums["sha256"])) {
            return Err(S3Error::bad(
                "XAmzContentSHA256Mismatch",
                "the bytes are not those that were signed, and nothing was stored",
            ));
        }
        match self.claims.iter().find(|(algorithm, claim)| *claim != checksums::text_of(&sums[algorithm])) {
            Some((algorithm, _)) => Err(checksums::wrong(algorithm)),
            None => Ok(sums),
        }
    }
}

fn cut(why: &str) -> S3Error {
    S3Error::bad("IncompleteBody", format!("the body did not arrive whole, and nothing was stored: {why}"))
}
