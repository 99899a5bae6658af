//! GetObject and HeadObject.

// Only waiting images are served, not retained or erased ones. A sealed image is served as its sealed bytes. Of the
// checksums that came with the upload, only CRC64NVME is stored, so a download has no other.

use std::ops::Range;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures_lite::StreamExt;
use headers::{
    AcceptRanges, ContentLength, ContentRange, ETag, HeaderMapExt, IfModifiedSince, IfUnmodifiedSince, LastModified,
};
use heliograph::Details;
use proto::timelines::ImageProof;

use super::checksums;
use super::encoded_words::encoded;
use super::error::S3Error;
use super::object::{self, ObjectInfo, ObjectLookup, format_mtime};
use super::put::{META, TIME_LABEL};
use super::rclone;
use super::request::{S3Request, etag_header};
use super::xml::whole_seconds;
use crate::shared::inbox_view::is_erased;
use crate::shared::reader::{ImageReader, ReadScope, open, requested_range};

const PART: &str = "partNumber";
/// Parameters that replace a header of the answer.
const HEADER_OVERRIDES: [&str; 6] = [
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-content-type",
    "response-expires",
];

pub async fn get(request: S3Request) -> Result<Response, S3Error> {
    request.check_parameters(&[&HEADER_OVERRIDES[..], &[PART]].concat())?;
    let key_index = request.key_index();
    let mut view = request.open_inbox(&key_index).await?;
    if key_index.images().inbox.order.is_some() {
        return Err(S3Error::out_of_turn());
    }
    let (image, chunk) = loop {
        let known = key_index
            .images()
            .shown_to(request.sender(), &request.key)
            .map(ImageProof::from_image)
            .ok_or_else(|| request.no_such_key())?;
        let place = known.place;
        let found = match open(&mut view, place.0, ReadScope::Waiting).await? {
            Some((image, chunk)) => Some((image, Some(chunk))),
            None => view.find(place.0).await?.filter(|image| !is_erased(image)).map(|image| (image, None)),
        };
        match found {
            Some(found) if ImageProof::from_image(&found.0) == known => break found,
            Some((image, _)) if !is_erased(&image) => key_index.rebuild(request.view()).await?,
            _ => key_index.images().remove(place),
        }
    };
    let ResponseHead { status, headers, range } = response_head(&request, &ObjectInfo::from_image(&image))?;
    if status == StatusCode::NOT_MODIFIED {
        return Ok((status, headers).into_response());
    }
    let activity = request.activity_id(&view.expected.inbox, &request.key);
    let (_, pieces) = ImageReader::new(view, image.clone(), range.clone())
        .begin(chunk)
        .await
        .map_err(|problem| request.read_error(problem))?;
    let mut end = range.start;
    let pieces = pieces.inspect(move |piece| {
        if let Ok(piece) = piece {
            end += piece.len() as u64;
            request.s3.activities.with(activity, |activity| activity.on_sent(&image, end - piece.len() as u64..end));
        }
    });
    Ok((status, headers, Body::from_stream(pieces)).into_response())
}

pub async fn head(request: S3Request) -> Result<Response, S3Error> {
    request.check_parameters(&[&HEADER_OVERRIDES[..], &[PART]].concat())?;
    let ObjectLookup { object, view, may_send } = object::find(&request).await?;
    let ResponseHead { status, mut headers, .. } = response_head(&request, &object)?;
    if let Some(view) = view
        && let Some(image) = object.image_proof
    {
        request.s3.activities.on_shown(request.activity_id(&view.expected.inbox, &request.key), image);
    }
    if may_send && rclone::is_client(&request) {
        rclone::force_comparison(&object, &mut headers);
    }
    Ok((status, headers).into_response())
}

/// The head of the response to GET or HEAD.
struct ResponseHead {
    status: StatusCode,
    headers: HeaderMap,
    /// The bytes of the image that make the body.
    range: Range<u64>,
}

/// Evaluates the request's conditions and its range.
fn response_head(request: &S3Request, object: &ObjectInfo) -> Result<ResponseHead, S3Error> {
    let asked = &request.head.headers;
    let time = whole_seconds(object.accepted_at);
    let length = object.fingerprint.length;
    let mut headers = HeaderMap::from_iter(etag_header(&object.etag));
    headers.typed_insert(LastModified::from(time));
    let since = asked.typed_get::<IfUnmodifiedSince>().map(|since| since.precondition_passes(time));
    if is_named(request, "if-match", &object.etag)?.or(since) == Some(false) {
        return Err(precondition_failed());
    }
    let since = asked.typed_get::<IfModifiedSince>().map(|since| !since.is_modified(time));
    if is_named(request, "if-none-match", &object.etag)?.or(since) == Some(true) {
        return Ok(ResponseHead { status: StatusCode::NOT_MODIFIED, headers, range: 0..0 });
    }
    let part = part_of(request, length)?;
    let range = requested_range(asked, &headers.typed_get::<ETag>().expect("it was just added"), length);
    if part.is_some() && object.etag.contains('-') {
        headers.insert("x-amz-mp-parts-count", 1.into());
    }
    if range.is_none() && request.amz_values().any(|(name, value)| name == "x-amz-checksum-mode" && value == b"ENABLED")
    {
        checksums::describe_object(&mut headers, object.fingerprint);
    }
    let (status, range) = match part.or(range) {
        None => (StatusCode::OK, 0..length),
        Some(range) if !range.is_empty() => {
            headers.typed_insert(ContentRange::bytes(range.clone(), length).expect("it has an end"));
            (StatusCode::PARTIAL_CONTENT, range)
        }
        Some(_) => {
            return Err(S3Error::new(
                StatusCode::RANGE_NOT_SATISFIABLE,
                "InvalidRange",
                format!("the image has {length} bytes"),
            ));
        }
    };
    headers.typed_insert(AcceptRanges::bytes());
    headers.typed_insert(ContentLength(range.end - range.start));
    describe(&object.details, &mut headers);
    for (parameter, text) in
        HEADER_OVERRIDES.into_iter().filter_map(|parameter| Some((parameter, request.parameter(parameter)?)))
    {
        let value = HeaderValue::from_bytes(text.as_bytes())
            .map_err(|_| S3Error::invalid(format!("{parameter} cannot be a header")))?;
        headers.insert(HeaderName::from_static(&parameter["response-".len()..]), value);
    }
    Ok(ResponseHead { status, headers, range })
}

/// The range of the part that the request names. An image is one part, however it was uploaded.
fn part_of(request: &S3Request, length: u64) -> Result<Option<Range<u64>>, S3Error> {
    match request.number(PART)? {
        None => Ok(None),
        Some(0) => Err(S3Error::invalid("partNumber begins with 1")),
        Some(_) if request.head.headers.contains_key(header::RANGE) => {
            Err(S3Error::bad("InvalidRequest", "give either Range or partNumber"))
        }
        Some(1) => Ok(Some(0..length)),
        Some(_) => {
            Err(S3Error::new(StatusCode::RANGE_NOT_SATISFIABLE, "InvalidPartNumber", "part 1 is the whole image"))
        }
    }
}

/// Whether a condition names this ETag, if the request has it. Tools often leave out the quotes.
fn is_named(request: &S3Request, condition: &str, etag: &str) -> Result<Option<bool>, S3Error> {
    Ok(request
        .header(condition)?
        .map(|tags| tags.split(',').any(|tag| ["*", etag].contains(&tag.trim().trim_matches('"')))))
}

pub fn precondition_failed() -> S3Error {
    S3Error::new(
        StatusCode::PRECONDITION_FAILED,
        "PreconditionFailed",
        "another image is under this key than the condition names",
    )
}

fn describe(details: &Details, headers: &mut HeaderMap) {
    headers.insert(header::CONTENT_TYPE, encoded(details.content_type().unwrap_or("application/octet-stream")));
    // The sender chooses the type, so a browser must not run what it gets.
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static("default-src 'none'; sandbox"));
    if let Some(origin) = details.origin() {
        headers.insert("heliograph-origin", encoded(origin));
    }
    let time = details.modified_ns().filter(|ns| *ns >= 0).map(format_mtime);
    for (key, value) in time.as_deref().map(|time| (TIME_LABEL, time)).into_iter().chain(details.labels()) {
        headers.insert(HeaderName::try_from(format!("{META}{key}")).expect("a label's key is a word"), encoded(value));
    }
}
