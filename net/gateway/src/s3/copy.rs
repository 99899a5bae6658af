//! CopyObject of a key onto itself with new metadata. So rclone sends a file whose bytes already wait under its key.

use axum::response::Response;
use percent_encoding::percent_decode_str;
use proto::inboxes::WaitingImage;
use proto::slips::{REPEAT_MS, stable_details};

use super::call::Call;
use super::fault::Fault;
use super::object::{self, Found};
use super::put;
use super::sums::{self, FULL_OBJECT, STORED};
use super::xml::{Xml, moment, now_ms};
use crate::shared::reader::Reader;
use crate::shared::spool::{Spool, Spooled};
use crate::shared::viewer::Viewer;

const SOURCE: &str = "x-amz-copy-source";

/// Sends the bytes as a new image, unless the client's own image with these labels still waits. The source stays.
pub async fn copy(mut call: Call) -> Result<Response, Fault> {
    call.takes_only(&[])?;
    call.head.headers.remove(SOURCE);
    let details = put::details_of(&call)?;
    let Found { object, viewer, .. } = object::find(&call).await?;
    let (mut viewer, witness) = viewer.zip(object.witness).ok_or_else(|| call.no_such_key())?;
    let image = viewer.find(witness.place.0).await?.ok_or_else(|| call.no_such_key())?;
    let mut accepted_ms = image.accepted_ms;
    // The run that uploaded it may still delete it as failed. It cannot once the cluster has seen a repetition.
    let is_fresh = now_ms().saturating_sub(accepted_ms) < REPEAT_MS / 2;
    if is_fresh || image.sender != call.sender() || stable_details(&image.details) != stable_details(&details) {
        put::send(&call, details, read(&call, viewer, image).await?, &object.etag).await?;
        accepted_ms = now_ms();
    }
    let mut xml = Xml::new("CopyObjectResult");
    xml.add(&sums::element(STORED), sums::text_of(&sums::stored(object.fingerprint))).add("ChecksumType", FULL_OBJECT);
    Ok(xml.add("ETag", format!("\"{}\"", object.etag)).add("LastModified", moment(accepted_ms)).finish())
}

/// Whether the request is such a copy. PutObject refuses all others.
pub fn is_onto_itself(call: &Call) -> Result<bool, Fault> {
    let Some(source) = call.header(SOURCE)? else { return Ok(false) };
    let source = percent_decode_str(source).decode_utf8_lossy();
    let is_same = source.trim_start_matches('/').split_once('/') == Some((&call.bucket, &call.key));
    Ok(is_same && call.header("x-amz-metadata-directive")? == Some("REPLACE"))
}

async fn read(call: &Call, viewer: Viewer, image: WaitingImage) -> Result<Spooled, Fault> {
    let length = image.fingerprint.length;
    let mut reader = Reader::new(viewer, image, (0, length));
    let mut spool = Spool::new(&call.s3.door.spool, length);
    while let Some(piece) = reader.next().await.map_err(|problem| call.fault_of_reading(problem))? {
        spool.push(piece, length).await?;
    }
    spool.end_image();
    spool.finish().await?.pop().ok_or_else(|| call.no_such_key())
}
