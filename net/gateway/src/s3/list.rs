//! ListObjects, in both versions.

// Each key is listed once. An image without a path has its name as its key. A pool of over 4,096 images is not reread
// for every list, so for some seconds its list may show images that have left.

use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use proto::time::WallTime;
use proto::timelines::ImageProof;

use super::checksums::{FULL_OBJECT, STORED};
use super::error::S3Error;
use super::key_index::{IndexedImages, etag_of};
use super::request::S3Request;
use super::xml::{Xml, format_time};

const KEYS_MAX: usize = 1000;
const KNOWN: [&str; 9] = [
    "continuation-token",
    "delimiter",
    "encoding-type",
    "fetch-owner",
    "list-type",
    "marker",
    "max-keys",
    "prefix",
    "start-after",
];

/// Lists a bucket. A route lists as empty, as does any bucket for a key that may only send, since tools list before
/// they copy.
pub async fn list(request: S3Request) -> Result<Response, S3Error> {
    request.check_parameters(&KNOWN)?;
    let text = |name| request.parameter(name).unwrap_or_default();
    let is_second = text("list-type") == "2";
    let count = request.number("max-keys")?.unwrap_or(KEYS_MAX).min(KEYS_MAX);
    let after = match text("continuation-token") {
        "" => text(if is_second { "start-after" } else { "marker" }).to_owned(),
        token => {
            let key = URL_SAFE_NO_PAD.decode(token).ok().and_then(|bytes| String::from_utf8(bytes).ok());
            key.ok_or_else(|| S3Error::invalid("the continuation token is not one of this server's"))?
        }
    };
    let mut key_index = request.key_index();
    match key_index.refresh(request.view(), true).await {
        Err(error) if request.may_be_write_only(&error) => {
            key_index = request.dedup_record().await.map(|_| Default::default())?
        }
        refreshed => drop(refreshed?),
    }
    let shown = |key: &str| request.encode_key(key);
    let images = key_index.images();
    let mut xml = Xml::new("ListBucketResult");
    let mut entries = entries(&images, text("prefix"), text("delimiter"), &after);
    let page: Vec<(&str, bool)> = entries.by_ref().take(count).collect();
    let next = match page.last() {
        Some((key, _)) if entries.next().is_some() => Some(*key),
        _ => None,
    };
    xml.add("Name", &request.bucket)
        .add("Prefix", shown(text("prefix")))
        .add("MaxKeys", count)
        .add("IsTruncated", next.is_some());
    let repeated = [
        ("Delimiter", "delimiter"),
        ("EncodingType", "encoding-type"),
        ("StartAfter", "start-after"),
        ("ContinuationToken", "continuation-token"),
    ];
    for (element, parameter) in repeated.into_iter().filter(|(_, parameter)| !text(parameter).is_empty()) {
        xml.add(element, shown(text(parameter)));
    }
    if is_second {
        xml.add("KeyCount", page.len());
    } else {
        xml.add("Marker", shown(text("marker")));
    }
    if let Some(key) = next {
        if is_second {
            xml.add("NextContinuationToken", URL_SAFE_NO_PAD.encode(key));
        } else {
            xml.add("NextMarker", shown(key));
        }
    }
    for (key, image) in page
        .iter()
        .filter(|(_, is_folder)| !is_folder)
        .filter_map(|(key, _)| Some((key, images.shown_to(request.sender(), key)?)))
    {
        request.s3.activities.on_shown(request.activity_id(&images.id, key), ImageProof::from_image(image));
        xml.group("Contents", |xml| {
            xml.add("Key", shown(key))
                .add("LastModified", format_time(WallTime::from_millis(image.accepted_ms)))
                .add("ETag", format!("\"{}\"", etag_of(image)));
            if !is_second || text("fetch-owner") == "true" {
                xml.add_client("Owner", &image.sender);
            }
            xml.add("ChecksumAlgorithm", STORED.to_uppercase()).add("ChecksumType", FULL_OBJECT);
            xml.add("Size", image.fingerprint.length).add("StorageClass", "STANDARD")
        });
    }
    for (folder, _) in page.iter().filter(|(_, is_folder)| *is_folder) {
        xml.group("CommonPrefixes", |xml| xml.add("Prefix", shown(folder)));
    }
    Ok(xml.finish())
}

/// Keys and common prefixes in their order, each with whether it is such a prefix.
fn entries<'a>(
    images: &'a IndexedImages,
    prefix: &'a str,
    delimiter: &'a str,
    after: &'a str,
) -> impl Iterator<Item = (&'a str, bool)> {
    let mut from = prefix.max(after).to_owned();
    let next = move || {
        let key = images.first_from(&from).filter(|key| key.starts_with(prefix))?;
        let end = match key[prefix.len()..].find(delimiter) {
            Some(at) if !delimiter.is_empty() => Some(prefix.len() + at + delimiter.len()),
            _ => None,
        };
        let entry = &key[..end.unwrap_or(key.len())];
        // Past all keys with that prefix, or just past this key.
        from = format!(
            "{}\0",
            if end.is_some() { key.to_owned().max(format!("{entry}{}", char::MAX)) } else { key.to_owned() }
        );
        Some((entry, end.is_some()))
    };
    let mut last = after;
    std::iter::from_fn(next).filter(move |&(entry, _)| {
        let is_new = entry > last;
        last = last.max(entry);
        is_new
    })
}
