//! A workaround that keeps rclone from deleting the wrong file.
//!
//! rclone deletes by itself, on what HeadObject says: its source file if the object seems to equal it, and the object
//! if that differs from what it has just uploaded. Where keys repeat, either may be another image. See
//! docs/design/clients.md#s3.
//!
//! rclone also deletes the object if a second run has moved its source. So a delete is refused if these credentials
//! have lately sent twice under the key, by upload or CopyObject.

// Such a delete gets `OperationAborted` for 15 minutes after the repeated upload.

use axum::http::{HeaderMap, HeaderValue, header};

use super::object::{ObjectInfo, format_mtime};
use super::request::S3Request;

/// More than the precision with which rclone compares times on Linux, macOS and Windows.
const OFFSET_NS: i64 = 1000;

pub fn is_client(request: &S3Request) -> bool {
    request.head.headers.get(header::USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"rclone/"))
}

/// Changes the response to a HEAD, so that rclone never considers a file delivered by its size and time alone.
pub fn force_comparison(object: &ObjectInfo, headers: &mut HeaderMap) {
    // If the times differ, rclone compares the MD5. If that is equal, it sets the time by CopyObject.
    let time = format_mtime(object.details.modified_ns().unwrap_or(object.accepted_ns()).saturating_add(OFFSET_NS));
    headers.insert("x-amz-meta-mtime", HeaderValue::try_from(time).expect("it is a number"));
    // A Glacier object cannot be copied, so rclone uploads the file again, and the cluster decides whether that is a
    // repetition.
    if object.image_proof.is_none() {
        headers.insert("x-amz-storage-class", HeaderValue::from_static("GLACIER"));
    }
}
