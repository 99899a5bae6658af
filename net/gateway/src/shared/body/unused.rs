//! An extractor for routes that take no body. It refuses an image, since success would tell `curl -T cat.jpg && rm
//! cat.jpg` that the file is safe.

use axum::body::{Body, to_bytes};
use axum::extract::{FromRequest, FromRequestParts, Request};

use crate::shared::limits::JSON_BYTES_MAX;
use crate::shared::problem::{Notes, Problem};

const REMEDY: &str = "send images with POST /v1/images, results with POST .../result, and options in the query";

/// Refuses a body that may be an image. Some clients add `{}` or the like to every request, so a short text only gets a
/// note.
pub struct UnusedBody;

impl<S: Send + Sync> FromRequest<S> for UnusedBody {
    type Rejection = Problem;

    async fn from_request(request: Request, state: &S) -> Result<UnusedBody, Problem> {
        let (mut parts, body) = request.into_parts();
        let Ok(notes) = Notes::from_request_parts(&mut parts, state).await;
        read_text(body, &notes).await.map(|_| UnusedBody)
    }
}

/// Judges a body as `UnusedBody` does, and returns it.
pub async fn read_text(body: Body, notes: &Notes) -> Result<String, Problem> {
    match to_bytes(body, JSON_BYTES_MAX).await {
        Ok(bytes) if bytes.is_empty() => Ok(String::new()),
        Ok(bytes) if is_text(&bytes) => {
            notes.add(format!("the body was ignored: {REMEDY}"));
            Ok(String::from_utf8_lossy(&bytes).into_owned())
        }
        _ => Err(Problem::bad(format!("this request stores no body, so nothing was done: {REMEDY}"))),
    }
}

fn is_text(bytes: &[u8]) -> bool {
    str::from_utf8(bytes).is_ok_and(|text| !text.contains('\0') && !text.contains("<svg"))
}
