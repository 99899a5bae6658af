//! ListMultipartUploads. An upload waits at the gateway where it began, so the gateways of the other nodes are asked, too.

use axum::Json;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use proto::time::WallTime;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::buckets;
use super::error::S3Error;
use super::request::S3Request;
use super::uploads::ListedUpload;
use super::xml::{Xml, format_time};
use crate::shared::limits::CLUSTER_TIMEOUT;
use crate::shared::relay::{self, Relayed};

const KNOWN: [&str; 7] =
    ["delimiter", "encoding-type", "key-marker", "max-uploads", "prefix", "upload-id-marker", "uploads"];
const ENTRIES_MAX: usize = 1000;
/// The most other nodes that one request asks.
const NODES_MAX: usize = 32;

/// Lists the client's own uploads, by key and id.
pub async fn list(request: S3Request) -> Result<Response, S3Error> {
    request.check_parameters(&KNOWN)?;
    let count = request.number("max-uploads")?.unwrap_or(ENTRIES_MAX).min(ENTRIES_MAX);
    buckets::check(&request).await?;
    let mut uploads = request.s3.uploads.unfinished(&request.owner, &request.bucket);
    if request.head.extensions.get::<Relayed>().is_some() {
        return Ok(Json(uploads).into_response());
    }
    uploads.extend(list_other_nodes(&request).await?);
    uploads.sort_by(|one, other| (&one.key, &one.id).cmp(&(&other.key, &other.id)));
    let mut entries = entries(&request, &uploads);
    let text = |name| request.parameter(name).unwrap_or_default();
    let mut xml = Xml::new("ListMultipartUploadsResult");
    xml.add("Bucket", &request.bucket).add("MaxUploads", count).add("IsTruncated", count > 0 && entries.len() > count);
    entries.truncate(count);
    let (last_key, last) = entries.last().copied().unwrap_or_default();
    xml.add("KeyMarker", request.encode_key(text("key-marker"))).add("UploadIdMarker", text("upload-id-marker"));
    xml.add("NextKeyMarker", request.encode_key(last_key)).add("NextUploadIdMarker", last.map_or("", |last| &last.id));
    xml.add("Prefix", request.encode_key(text("prefix"))).add_some("EncodingType", request.parameter("encoding-type"));
    xml.add_some("Delimiter", request.parameter("delimiter").map(|delimiter| request.encode_key(delimiter)));
    for upload in entries.iter().filter_map(|(_, upload)| *upload) {
        xml.group("Upload", |xml| {
            xml.add("Key", request.encode_key(&upload.key)).add("UploadId", &upload.id);
            xml.add_client("Initiator", request.sender()).add_client("Owner", request.sender());
            xml.add("StorageClass", "STANDARD").add("Initiated", format_time(WallTime::from_millis(upload.begun_ms)));
            if let Some(checksum) = &upload.checksum {
                checksum.write(xml);
            }
            xml
        });
    }
    for (folder, _) in entries.iter().filter(|(_, upload)| upload.is_none()) {
        xml.group("CommonPrefixes", |xml| xml.add("Prefix", request.encode_key(folder)));
    }
    Ok(xml.finish())
}

/// What follows the markers: keys with their uploads, and common prefixes without one.
fn entries<'a>(request: &S3Request, uploads: &'a [ListedUpload]) -> Vec<(&'a str, Option<&'a ListedUpload>)> {
    let [prefix, delimiter, after_key, after_id] = ["prefix", "delimiter", "key-marker", "upload-id-marker"]
        .map(|name| request.parameter(name).unwrap_or_default());
    let entry = |upload: &'a ListedUpload| match upload.key.strip_prefix(prefix)?.find(delimiter) {
        Some(at) if !delimiter.is_empty() => Some((&upload.key[..prefix.len() + at + delimiter.len()], None)),
        _ => Some((upload.key.as_str(), Some(upload))),
    };
    let mut entries: Vec<_> = uploads.iter().filter_map(entry).collect();
    let follows_id = |upload: &ListedUpload| !after_id.is_empty() && upload.id.as_str() > after_id;
    entries.retain(|&(key, upload)| key > after_key || key == after_key && upload.is_some_and(follows_id));
    entries.dedup_by(|(key, upload), (former, _)| upload.is_none() && key == former);
    entries
}

/// Collects the other nodes' uploads. A node without an S3 endpoint, or without an answer, is skipped: no upload could
/// continue there.
async fn list_other_nodes(request: &S3Request) -> Result<Vec<ListedUpload>, S3Error> {
    let ring = request.caller.status().await?.ring;
    let others = ring.members().iter().filter(|member| member.up && Some(member.node) != request.s3.gateway.node);
    let mut asked = JoinSet::new();
    for node in others.map(|member| member.node).take(NODES_MAX) {
        let answer =
            relay::forward_s3(request.caller.clone(), node, Request::from_parts(request.head.clone(), Body::empty()));
        asked.spawn(async move {
            let body = timeout(CLUSTER_TIMEOUT, answer).await.ok()?.ok()?.into_body();
            serde_json::from_slice::<Vec<ListedUpload>>(&to_bytes(body, relay::ANSWER_BYTES_MAX).await.ok()?).ok()
        });
    }
    Ok(asked.join_all().await.into_iter().flatten().flatten().collect())
}
