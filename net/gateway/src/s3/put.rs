//! PutObject, and what it shares with multipart uploads.

// The ETag is the MD5 of the image, or after a multipart upload the MD5 of the parts' MD5s. Other headers than the type
// and `x-amz-meta-*`, such as `Cache-Control`, are not kept. The labels `atime` and `ctime`, also inside `s3cmd-attrs`
// and `mc-attrs`, are delivered, but do not count when the cluster looks for a repetition.

use axum::body::Body;
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::response::{IntoResponse, Response};
use heliograph::{Description, Details, DetailsError};

use super::checksums::{self, Sums};
use super::encoded_words::decoded;
use super::error::S3Error;
use super::folders;
use super::payload;
use super::request::{S3Request, etag_header};
use crate::shared::description::ResolvedDescription;
use crate::shared::spool::SpooledImage;
use crate::shared::submission::{Envelope, Submission};

pub const META: &str = "x-amz-meta-";
/// The label in which rclone and s3fs have a file's time, in seconds since 1970.
pub const TIME_LABEL: &str = "mtime";
/// Headers that begin like this ask for something that would silently not happen.
const NOT_OFFERED: [&str; 7] =
    ["copy-source", "grant-", "object-lock-", "server-side-encryption", "tagging", "website-", "write-offset"];

pub async fn put(request: S3Request, body: Body) -> Result<Response, S3Error> {
    request.check_parameters(&[])?;
    let details = details_of(&request)?;
    let (image, sums) = payload::spool(&request, body, request.caller.image_bytes_max().await?, None).await?;
    Ok(accept(&request, details, image, &sums).await?.into_response())
}

/// Takes the whole body of an upload, and returns the headers of the answer.
pub async fn accept(
    request: &S3Request,
    details: Details,
    image: SpooledImage,
    sums: &Sums,
) -> Result<HeaderMap, S3Error> {
    let mut headers = confirm(request, sums);
    checksums::describe_object(&mut headers, image.fingerprint);
    send(request, details, image, &hex::encode(&sums["md5"])).await?;
    Ok(headers)
}

/// What the request says about its image.
pub fn details_of(request: &S3Request) -> Result<Details, S3Error> {
    check_supported_headers(request)?;
    let invalid = |error| match error {
        DetailsError::PathLength(_) => S3Error::bad("KeyTooLongError", error),
        DetailsError::Labels => S3Error::bad("MetadataTooLarge", error),
        _ => S3Error::invalid(error),
    };
    let mut details =
        Details::default().with_path(request.key.strip_suffix('/').unwrap_or(&request.key)).map_err(invalid)?;
    // Tools send these for a type that they do not know.
    let is_specific = |kind: &&str| !["", "binary/octet-stream", "application/x-www-form-urlencoded"].contains(kind);
    if let Some(kind) = request.header("content-type")?.or(request.parameter("content-type")).filter(is_specific) {
        details = details.with_content_type(kind).map_err(invalid)?;
    }
    for (name, value) in request.amz_values() {
        let Some(key) = name.strip_prefix(META) else { continue };
        let value = str::from_utf8(value).map_err(|_| S3Error::invalid(format!("the header {name} is not UTF-8")))?;
        details = details.with_label(key, decoded(value).as_deref().unwrap_or(value)).map_err(invalid)?;
    }
    Ok(match details.label(TIME_LABEL).and_then(parse_mtime) {
        Some(ns) => details.with_modified_ns(ns),
        None => details,
    })
}

/// Refuses what a request asks for beside storing its bytes.
pub fn check_supported_headers(request: &S3Request) -> Result<(), S3Error> {
    let is_refused = |(name, value): &(String, &[u8])| match &name["x-amz-".len()..] {
        "acl" => ![&b"private"[..], b"bucket-owner-full-control"].contains(value),
        name => NOT_OFFERED.iter().any(|start| name.starts_with(start)),
    };
    let condition = ["content-range", "if-match", "if-none-match"]
        .into_iter()
        .find(|name| request.head.headers.contains_key(*name));
    match request.amz_values().find(is_refused).map(|(name, _)| name).or(condition.map(str::to_owned)) {
        Some(name) => Err(S3Error::not_offered(&format!("the header {name}"))),
        None => Ok(()),
    }
}

/// Returns when the image is accepted, or was a short while ago. A folder marker is not delivered.
pub async fn send(request: &S3Request, details: Details, image: SpooledImage, etag: &str) -> Result<(), S3Error> {
    if request.is_about_folder() {
        return folders::put(request, image.fingerprint.length).await;
    }
    if image.fingerprint.length == 0 {
        return Err(S3Error::bad("EntityTooSmall", "the body is empty: an image has at least one byte"));
    }
    if image.begins_with(seal::MAGIC).await? {
        check_not_sealed(request).await?;
    }
    let description =
        details.with_etag(etag).and_then(|details| Description::new("", details)).map_err(S3Error::invalid)?;
    let described = ResolvedDescription { description, is_explicit: true };
    let sending = Envelope { from: request.sender().to_owned(), to: request.bucket.clone(), described };
    let submission = Submission::open(request.caller.clone(), sending, None).await?;
    match submission.send_unless_repeated(image).await {
        Ok(Some(_)) => Ok(()),
        Ok(None) => {
            if let Some(dedup_record) = request.dedup_record().await? {
                request.key_index().images().forget_deleted(dedup_record.place);
            }
            Ok(())
        }
        Err(problem) if problem.status == StatusCode::CONFLICT => Err(sealed(request)),
        Err(problem) => Err(problem.into()),
    }
}

pub async fn check_not_sealed(request: &S3Request) -> Result<(), S3Error> {
    let names = [request.bucket.clone()];
    let seals = request.caller.client()?.seals(&names).await?;
    if seals.iter().all(String::is_empty) { Ok(()) } else { Err(sealed(request)) }
}

/// The answer to a body that was taken: its ETag, and the checksums that came with it.
pub fn confirm(request: &S3Request, sums: &Sums) -> HeaderMap {
    let mut headers = HeaderMap::from_iter(etag_header(&hex::encode(&sums["md5"])));
    for (algorithm, sum) in sums {
        let name = HeaderName::try_from(checksums::header(algorithm)).expect("`Sum` knows the algorithm");
        if request.head.headers.contains_key(&name)
            || request
                .head
                .headers
                .get("x-amz-trailer")
                .is_some_and(|own| own.as_bytes().eq_ignore_ascii_case(name.as_ref()))
        {
            checksums::add_header(&mut headers, algorithm, sum);
        }
    }
    headers
}

fn sealed(request: &S3Request) -> S3Error {
    S3Error::bad(
        "InvalidRequest",
        format!("{} takes only sealed images, and S3 tools cannot seal: use `helio send`", request.bucket),
    )
}

/// Parses seconds like 1798303722.25 into nanoseconds.
fn parse_mtime(text: &str) -> Option<i64> {
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    if seconds.is_empty() {
        return None;
    }
    format!("{seconds}{fraction:0<9.9}").parse().ok()
}
