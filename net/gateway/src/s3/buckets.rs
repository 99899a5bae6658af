//! ListBuckets, CreateBucket, HeadBucket and GetBucketLocation. A bucket is a receiver or a route.

use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use heliograph::Rules;
use proto::ids::InboxSeq;
use proto::name::{check_prefix, check_receiver};
use proto::time::WallTime;
use serde::Deserialize;

use super::error::S3Error;
use super::payload::{self, ChecksumScope};
use super::put;
use super::request::S3Request;
use super::xml::{Xml, format_time};

const BUCKETS_MAX: usize = 10_000;
/// The region that responses name. Signatures for any other region are accepted too.
const REGION: &str = "us-east-1";

/// The only body that CreateBucket takes. Its region means nothing here.
#[derive(Deserialize)]
enum CreateBucketBody {
    CreateBucketConfiguration {},
}

/// Lists the buckets that the key may read.
pub async fn list(request: S3Request) -> Result<Response, S3Error> {
    request.check_parameters(&["bucket-region", "continuation-token", "max-buckets", "prefix"])?;
    let [prefix, mut after] =
        ["prefix", "continuation-token"].map(|name| request.parameter(name).unwrap_or_default().to_owned());
    check_prefix(&prefix).and(check_prefix(&after)).map_err(S3Error::invalid)?;
    let count = request.number("max-buckets")?.unwrap_or(BUCKETS_MAX).clamp(1, BUCKETS_MAX);
    let mut names = Vec::new();
    let mut has_more = true;
    // A read barrier: this node may not yet have applied what another has confirmed.
    request.caller.client()?.probe(&[]).await?;
    while has_more && names.len() <= count {
        let page = request.caller.client()?.inboxes(&prefix, &after).await?;
        has_more = page.more && !page.inboxes.is_empty();
        after = page.inboxes.last().map_or(after, |last| last.name.clone());
        names.extend(page.inboxes.into_iter().map(|inbox| inbox.name).filter(|name| check_receiver(name).is_ok()));
    }
    let mut xml = Xml::new("ListAllMyBucketsResult");
    xml.add_some("Prefix", request.parameter("prefix")).add_client("Owner", request.sender()).group("Buckets", |xml| {
        names.iter().take(count).fold(xml, |xml, name| {
            xml.group("Bucket", |xml| {
                xml.add("Name", name).add("CreationDate", format_time(WallTime::ZERO)).add("BucketRegion", REGION)
            })
        })
    });
    if names.len() > count {
        xml.add("ContinuationToken", &names[count - 1]);
    }
    Ok(xml.finish())
}

/// Registers a pool. Tools do that before every upload, so it succeeds for any receiver or route that the key may use.
pub async fn create(request: S3Request, body: Body) -> Result<Response, S3Error> {
    request.check_parameters(&[])?;
    put::check_supported_headers(&request)?;
    match payload::optional_document::<CreateBucketBody>(&request, body, ChecksumScope::Body).await {
        Err(error) if ["MalformedXML", "EntityTooLarge"].contains(&error.code) => return Err(payload::misdirected()),
        read => _ = read?,
    }
    match check(&request).await {
        Err(error) if error.status == StatusCode::NOT_FOUND => {
            let name = request.bucket.clone();
            request.caller.client()?.configure(&name, true, Rules::default(), "").await?;
        }
        checked => checked?,
    }
    Ok([(header::LOCATION, format!("/{}", request.bucket))].into_response())
}

pub async fn head(request: S3Request) -> Result<Response, S3Error> {
    request.check_parameters(&[])?;
    check(&request).await?;
    Ok([("x-amz-bucket-region", REGION)].into_response())
}

/// Answers with an empty location, which in S3 means `REGION`.
pub async fn location(request: S3Request) -> Result<Response, S3Error> {
    request.check_parameters(&["location"])?;
    check(&request).await?;
    Ok(Xml::new("LocationConstraint").finish())
}

/// Fails unless the bucket exists, and the key may send to it or read it.
pub async fn check(request: &S3Request) -> Result<(), S3Error> {
    match request.dedup_record().await {
        Err(error) if error.is_denied() => Ok(request.view().page(InboxSeq(u64::MAX), true).await.map(drop)?),
        asked => asked.map(drop),
    }
}
