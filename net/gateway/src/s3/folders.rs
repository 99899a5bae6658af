//! Folder markers: empty objects whose keys end with `/`. They are no images, so the cluster never gets them. Tools check what they
//! have uploaded, so a gateway remembers the latest.

use std::collections::VecDeque;
use std::sync::{MutexGuard, PoisonError};

use axum::http::header;
use axum::response::{IntoResponse, Response};
use proto::checksum::session_key;

use super::fault::Fault;
use super::request::{S3Request, etag_header};
use super::xml::{now_ms, time_of};

const MARKERS_MAX: usize = 4096;
const MD5_OF_NOTHING: &str = "d41d8cd98f00b204e9800998ecf8427e";

pub async fn put(request: &S3Request, length: u64) -> Result<(), Fault> {
    if length > 0 {
        return Err(Fault::invalid("a key that ends with / marks a folder, and takes no bytes: add a file name"));
    }
    request.dedup_record().await?; // Fails unless it may send to the bucket.
    let mut markers = markers(request);
    markers.truncate(MARKERS_MAX - 1);
    markers.push_front((id_of(request, &request.key), now_ms()));
    Ok(())
}

/// The answer to GET or HEAD, if this client has put that marker here, and still may.
pub async fn find(request: &S3Request) -> Result<Option<Response>, Fault> {
    let Some(put_ms) = put_ms_of(request) else { return Ok(None) };
    match request.check_sending().await {
        Err(fault) if fault.is_denied() => return Ok(None),
        checked => checked?,
    }
    let time = httpdate::fmt_http_date(time_of(put_ms));
    let headers = [
        (header::CONTENT_TYPE, "application/x-directory"),
        (header::CONTENT_LENGTH, "0"),
        (header::LAST_MODIFIED, &time),
    ];
    Ok(Some((etag_header(MD5_OF_NOTHING), headers).into_response()))
}

pub fn forget(request: &S3Request, key: &str) {
    let id = id_of(request, key);
    markers(request).retain(|(other, _)| *other != id);
}

fn put_ms_of(request: &S3Request) -> Option<u64> {
    let id = request.is_about_folder().then(|| id_of(request, &request.key))?;
    markers(request).iter().find(|(other, _)| *other == id).map(|(_, put_ms)| *put_ms)
}

fn id_of(request: &S3Request, key: &str) -> u128 {
    session_key(&format!("{:?} {}", request.owner, request.bucket), key)
}

fn markers(request: &S3Request) -> MutexGuard<'_, VecDeque<(u128, u64)>> {
    request.s3.folders.lock().unwrap_or_else(PoisonError::into_inner)
}
