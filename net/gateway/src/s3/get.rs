//! GetObject and HeadObject.

use axum::body::Body;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use client::Details;
use futures_lite::StreamExt;
use headers::{
    AcceptRanges, ContentLength, ContentRange, ETag, HeaderMapExt, IfModifiedSince, IfUnmodifiedSince, LastModified,
};
use proto::timelines::Witness;

use super::call::{Call, etag_header};
use super::fault::Fault;
use super::object::{self, Found, Object, seconds_of};
use super::put::{META, TIME_LABEL};
use super::rclone;
use super::sums;
use super::words::encoded;
use super::xml::time_of;
use crate::shared::reader::{Reader, Scope, open, range_of};
use crate::shared::viewer::is_erased;

const PART: &str = "partNumber";
/// Parameters that replace a header of the answer.
const WISHES: [&str; 6] = [
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-content-type",
    "response-expires",
];

pub async fn get(call: Call) -> Result<Response, Fault> {
    call.takes_only(&[&WISHES[..], &[PART]].concat())?;
    let shelf = call.shelf();
    let mut viewer = call.open_inbox(&shelf).await?;
    let (image, chunk) = loop {
        let known =
            shelf.images().shown_to(call.sender(), &call.key).map(Witness::of).ok_or_else(|| call.no_such_key())?;
        let place = known.place;
        let found = match open(&mut viewer, place.0, Scope::Waiting).await? {
            Some((image, chunk)) => Some((image, Some(chunk))),
            None => viewer.find(place.0).await?.filter(|image| !is_erased(image)).map(|image| (image, None)),
        };
        match found {
            Some(found) if Witness::of(&found.0) == known => break found,
            Some((image, _)) if !is_erased(&image) => shelf.rebuild(call.viewer()).await?,
            _ => shelf.images().remove(place),
        }
    };
    let (status, headers, range) = answer(&call, &Object::of(&image))?;
    if status == StatusCode::NOT_MODIFIED {
        return Ok((status, headers).into_response());
    }
    let history = call.history_id(&viewer.meant.inbox, &call.key);
    let (_, pieces) = Reader::new(viewer, image.clone(), range)
        .begin(chunk)
        .await
        .map_err(|problem| call.fault_of_reading(problem))?;
    let mut end = range.0;
    let pieces = pieces.inspect(move |piece| {
        if let Ok(piece) = piece {
            end += piece.len() as u64;
            call.s3.histories.with(history, |history| history.on_sent(&image, end - piece.len() as u64..end));
        }
    });
    Ok((status, headers, Body::from_stream(pieces)).into_response())
}

pub async fn head(call: Call) -> Result<Response, Fault> {
    call.takes_only(&[&WISHES[..], &[PART]].concat())?;
    let Found { object, viewer, may_send } = object::find(&call).await?;
    let (status, mut headers, _) = answer(&call, &object)?;
    if let Some(viewer) = viewer
        && let Some(image) = object.witness
    {
        call.s3.histories.on_look(call.history_id(&viewer.meant.inbox, &call.key), image);
    }
    if may_send && rclone::is_asking(&call) {
        rclone::force_comparison(&object, &mut headers);
    }
    Ok((status, headers).into_response())
}

/// Status, headers, and the range of the bytes.
fn answer(call: &Call, object: &Object) -> Result<(StatusCode, HeaderMap, (u64, u64)), Fault> {
    let (asked, time, length) = (&call.head.headers, time_of(object.accepted_ms), object.fingerprint.length);
    let mut headers = HeaderMap::from_iter(etag_header(&object.etag));
    headers.typed_insert(LastModified::from(time));
    let since = asked.typed_get::<IfUnmodifiedSince>().map(|since| since.precondition_passes(time));
    if is_named(call, "if-match", &object.etag)?.or(since) == Some(false) {
        return Err(precondition_failed());
    }
    let since = asked.typed_get::<IfModifiedSince>().map(|since| !since.is_modified(time));
    if is_named(call, "if-none-match", &object.etag)?.or(since) == Some(true) {
        return Ok((StatusCode::NOT_MODIFIED, headers, (0, 0)));
    }
    let part = part_of(call, length)?;
    let range = range_of(asked, &headers.typed_get::<ETag>().expect("it was just added"), length);
    if part.is_some() && object.etag.contains('-') {
        headers.insert("x-amz-mp-parts-count", 1.into());
    }
    if range.is_none() && call.extensions().any(|(name, value)| name == "x-amz-checksum-mode" && value == b"ENABLED") {
        sums::describe_object(&mut headers, object.fingerprint);
    }
    let (status, (start, end)) = match part.or(range) {
        None => (StatusCode::OK, (0, length)),
        Some((start, end)) if start < end => {
            headers.typed_insert(ContentRange::bytes(start..end, length).expect("it has an end"));
            (StatusCode::PARTIAL_CONTENT, (start, end))
        }
        Some(_) => {
            return Err(Fault::new(
                StatusCode::RANGE_NOT_SATISFIABLE,
                "InvalidRange",
                format!("the image has {length} bytes"),
            ));
        }
    };
    headers.typed_insert(AcceptRanges::bytes());
    headers.typed_insert(ContentLength(end - start));
    describe(&object.details, &mut headers);
    for (wish, text) in WISHES.into_iter().filter_map(|wish| Some((wish, call.parameter(wish)?))) {
        let value = HeaderValue::from_bytes(text.as_bytes())
            .map_err(|_| Fault::invalid(format!("{wish} cannot be a header")))?;
        headers.insert(HeaderName::from_static(&wish["response-".len()..]), value);
    }
    Ok((status, headers, (start, end)))
}

/// The range of the part that the request names. An image is one part, however it was uploaded.
fn part_of(call: &Call, length: u64) -> Result<Option<(u64, u64)>, Fault> {
    match call.number(PART)? {
        None => Ok(None),
        Some(0) => Err(Fault::invalid("partNumber begins with 1")),
        Some(_) if call.head.headers.contains_key(header::RANGE) => {
            Err(Fault::bad("InvalidRequest", "give either Range or partNumber"))
        }
        Some(1) => Ok(Some((0, length))),
        Some(_) => Err(Fault::new(StatusCode::RANGE_NOT_SATISFIABLE, "InvalidPartNumber", "part 1 is the whole image")),
    }
}

/// Whether a condition names this ETag, if the request has it. Tools often leave out the quotes.
fn is_named(call: &Call, condition: &str, etag: &str) -> Result<Option<bool>, Fault> {
    Ok(call
        .header(condition)?
        .map(|tags| tags.split(',').any(|tag| ["*", etag].contains(&tag.trim().trim_matches('"')))))
}

pub fn precondition_failed() -> Fault {
    Fault::new(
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
    let time = details.modified_ns().filter(|ns| *ns >= 0).map(seconds_of);
    for (key, value) in time.as_deref().map(|time| (TIME_LABEL, time)).into_iter().chain(details.labels()) {
        headers.insert(HeaderName::try_from(format!("{META}{key}")).expect("a label's key is a word"), encoded(value));
    }
}
