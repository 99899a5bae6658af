//! Refuses a virtual-hosted-style request whose domain is not configured. Its path begins with the object's key, whose
//! first part could be mistaken for another bucket.

// The gateway notices this only if the client may send to the bucket in the host.

use std::net::IpAddr;
use std::time::Instant;

use axum::http::Method;
use heliograph::ClientError;
use proto::checksum::session_key;
use proto::name::check_name;
use proto::refusal::Refusal;

use super::error::S3Error;
use super::request::S3Request;
use crate::shared::domains::host_name;
use crate::shared::problem::quoted;

/// A bucket in a host name may contain dots. This many of the host's first labels are tried.
const LABELS_MAX: usize = 4;

/// Refuses a change if its host begins with one bucket that the client may send to, and its path with another.
pub async fn check(request: &S3Request) -> Result<(), S3Error> {
    let host = host_name(request.host());
    let is_clear =
        request.bucket.is_empty() || request.s3.domains.knows(request.host()) || host.parse::<IpAddr>().is_ok();
    if is_clear || matches!(request.head.method, Method::GET | Method::HEAD) {
        return Ok(());
    }
    for (dot, _) in host.match_indices('.').take(LABELS_MAX) {
        let name = &host[..dot];
        let domain = &host[dot + 1..];
        if name != request.bucket && check_name(name).is_ok() && is_bucket(request, name).await? {
            let text = format!(
                "the host names the bucket {}, and the path {}, so nothing was done. If the host is right, add \
                     {domain} to --s3-domains; if the path is, add {host} to --http-names",
                quoted(name),
                quoted(&request.bucket)
            );
            return Err(S3Error::bad("InvalidRequest", text));
        }
    }
    Ok(())
}

async fn is_bucket(request: &S3Request, name: &str) -> Result<bool, S3Error> {
    let id = session_key(&request.owner.hash_text(), name);
    if request.s3.non_buckets.contains(id) {
        return Ok(false);
    }
    let asked_at = Instant::now();
    match request.caller.client()?.dedup_record(request.sender(), name, "").await {
        Ok(_) => return Ok(true),
        Err(ClientError::Refused { refusal: Refusal::UnknownReceiver | Refusal::NotPermitted, .. }) => {}
        Err(error) => return Err(error.into()),
    }
    request.s3.non_buckets.insert(id, asked_at);
    Ok(false)
}
