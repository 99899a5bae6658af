//! Refuses encodings, ranges and digests on a body that is stored exactly as it arrives, as in a tus upload.

use axum::http::{HeaderMap, HeaderName, header};

use crate::shared::body::digests;
use crate::shared::body::head::{check_not_encoded, check_request, check_unconditional, list};
use crate::shared::problem::Problem;

/// Refuses headers that encode a body, make it partial, or give its digest.
pub fn check_plain(headers: &HeaderMap) -> Result<(), Problem> {
    check_request(headers)?;
    check_unconditional(headers)?;
    check_not_encoded(headers)?;
    let announced = list(headers, "trailer");
    let mut names = headers.keys().map(HeaderName::as_str).chain(announced.iter().map(String::as_str));
    match names.find(|name| digests::is_digest(name) || *name == header::CONTENT_RANGE) {
        Some(name) => Err(not_checked(name)),
        None => Ok(()),
    }
}

/// Like `check_plain`, for the trailers of a chunked body.
pub fn check_plain_trailers(trailers: &HeaderMap) -> Result<(), Problem> {
    match trailers.keys().map(HeaderName::as_str).find(|name| digests::is_digest(name) || name.starts_with("content-"))
    {
        Some(name) => Err(not_checked(name)),
        None => Ok(()),
    }
}

fn not_checked(name: &str) -> Problem {
    Problem::bad(format!("{name} cannot be honoured here: leave it out, or send the whole image to /v1/images"))
}
