//! CopyObject of a key onto itself with new metadata. This is how rclone sends a file whose bytes already wait under
//! its key.

use std::time::Duration;

use axum::response::Response;
use percent_encoding::percent_decode_str;
use proto::dedup::{DEDUP_WINDOW_MS, stable_details};
use proto::inboxes::WaitingImage;
use proto::time::WallTime;

use super::checksums::{self, FULL_OBJECT, STORED};
use super::error::S3Error;
use super::object::{self, ObjectLookup};
use super::put;
use super::request::S3Request;
use super::xml::{Xml, format_time, now};
use crate::shared::inbox_view::InboxView;
use crate::shared::reader::ImageReader;
use crate::shared::spool::{Spool, SpooledImage};

const SOURCE: &str = "x-amz-copy-source";

/// Sends the bytes as a new image, unless the client's own image with these labels still waits. The source stays.
pub async fn copy(mut request: S3Request) -> Result<Response, S3Error> {
    request.check_parameters(&[])?;
    request.head.headers.remove(SOURCE);
    let details = put::details_of(&request)?;
    let ObjectLookup { object, view, .. } = object::find(&request).await?;
    let (mut view, image_proof) = view.zip(object.image_proof).ok_or_else(|| request.no_such_key())?;
    let image = view.find(image_proof.place.0).await?.ok_or_else(|| request.no_such_key())?;
    let mut accepted_at = WallTime::from_millis(image.accepted_ms);
    // The rclone run that uploaded a fresh image may still delete it as failed. Once the cluster has seen a repetition,
    // it cannot.
    let is_fresh = now() - accepted_at < Duration::from_millis(DEDUP_WINDOW_MS / 2);
    if is_fresh || image.sender != request.sender() || stable_details(&image.details) != stable_details(&details) {
        put::send(&request, details, read(&request, view, image).await?, &object.etag).await?;
        accepted_at = now();
    }
    let mut xml = Xml::new("CopyObjectResult");
    xml.add(&checksums::element(STORED), checksums::text_of(&checksums::stored(object.fingerprint)))
        .add("ChecksumType", FULL_OBJECT);
    Ok(xml.add("ETag", format!("\"{}\"", object.etag)).add("LastModified", format_time(accepted_at)).finish())
}

/// Whether the request is such a copy. PutObject refuses all others.
pub fn is_onto_itself(request: &S3Request) -> Result<bool, S3Error> {
    let Some(source) = request.header(SOURCE)? else { return Ok(false) };
    let source = percent_decode_str(source).decode_utf8_lossy();
    let is_same = source.trim_start_matches('/').split_once('/') == Some((&request.bucket, &request.key));
    Ok(is_same && request.header("x-amz-metadata-directive")? == Some("REPLACE"))
}

async fn read(request: &S3Request, view: InboxView, image: WaitingImage) -> Result<SpooledImage, S3Error> {
    let length = image.fingerprint.length;
    let mut reader = ImageReader::whole(view, image);
    let mut spool = Spool::new(&request.s3.gateway.body_files, length);
    while let Some(piece) = reader.next().await.map_err(|problem| request.read_error(problem))? {
        spool.push(piece, length).await?;
    }
    spool.end_image();
    spool.finish().await?.pop().ok_or_else(|| request.no_such_key())
}
