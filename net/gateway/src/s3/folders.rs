//! Folder markers: empty objects whose keys end with `/`. They are no images, so the cluster never gets them. Tools check what they
//! have uploaded, so a gateway remembers the latest.

use std::collections::VecDeque;
use std::sync::{MutexGuard, PoisonError};

use axum::http::header;
use axum::response::{IntoResponse, Response};
use proto::checksum::session_key;

use super::call::{Call, etag_header};
use super::fault::Fault;
use super::xml::{now_ms, time_of};

const MARKERS_MAX: usize = 4096;
const MD5_OF_NOTHING: &str = "d41d8cd98f00b204e9800998ecf8427e";

pub async fn put(call: &Call, length: u64) -> Result<(), Fault> {
    if length > 0 {
        return Err(Fault::invalid("a key that ends with / marks a folder, and takes no bytes: add a file name"));
    }
    call.slip().await?; // Fails unless it may send to the bucket.
    let mut markers = markers(call);
    markers.truncate(MARKERS_MAX - 1);
    markers.push_front((id_of(call, &call.key), now_ms()));
    Ok(())
}

/// The answer to GET or HEAD, if this client has put that marker here, and still may.
pub async fn find(call: &Call) -> Result<Option<Response>, Fault> {
    let Some(put_ms) = put_ms_of(call) else { return Ok(None) };
    match call.check_sending().await {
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

pub fn forget(call: &Call, key: &str) {
    let id = id_of(call, key);
    markers(call).retain(|(other, _)| *other != id);
}

fn put_ms_of(call: &Call) -> Option<u64> {
    let id = call.is_about_folder().then(|| id_of(call, &call.key))?;
    markers(call).iter().find(|(other, _)| *other == id).map(|(_, put_ms)| *put_ms)
}

fn id_of(call: &Call, key: &str) -> u128 {
    session_key(&format!("{:?} {}", call.owner, call.bucket), key)
}

fn markers(call: &Call) -> MutexGuard<'_, VecDeque<(u128, u64)>> {
    call.s3.folders.lock().unwrap_or_else(PoisonError::into_inner)
}
