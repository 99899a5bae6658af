//! HTTP Basic authentication for cameras that know only a user and a password. The password is the token.
//!
//! A browser remembers such a password, and adds it to requests that any page makes. So it counts only for uploads that
//! lack a browser's headers. No other request gets the challenge.

// A request counts as a browser's if it has `Origin` or `Sec-Fetch-Site`. Batches and resumable uploads count as
// uploads.

use axum::extract::{Request, State};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use headers::authorization::Basic;
use headers::{Authorization, HeaderMapExt};

use crate::shared::problem::Problem;
use crate::shared::query_check::FromCamera;

const CHALLENGE: HeaderValue = HeaderValue::from_static("Basic realm=\"Heliograph\"");

/// Turns the password of an upload into a bearer token, and adds a Basic challenge to a 401.
pub async fn admit(State(has_keys): State<bool>, mut request: Request, next: Next) -> Response {
    let headers = request.headers();
    let is_from_browser = headers.contains_key(header::ORIGIN) || headers.contains_key("sec-fetch-site");
    if is_from_browser || !is_upload(&request) {
        return next.run(request).await;
    }
    let mut response = match replace_password(&mut request, has_keys) {
        Ok(()) => next.run(request).await,
        Err(problem) => problem.into_response(),
    };
    if response.status() == StatusCode::UNAUTHORIZED {
        response.headers_mut().append(header::WWW_AUTHENTICATE, CHALLENGE);
    }
    response
}

fn is_upload(request: &Request) -> bool {
    let path = request.uri().path();
    if path.starts_with("/v1/uploads") {
        // No link or form can send this header.
        return request.headers().contains_key("tus-resumable");
    }
    let is_sending = matches!(path, "/v1/images" | "/v1/images/described" | "/v1/batch/images");
    request.method() == Method::POST && (is_sending || path.starts_with("/v1/images/after/"))
}

fn replace_password(request: &mut Request, has_keys: bool) -> Result<(), Problem> {
    let Some(basic) = request.headers().typed_get::<Authorization<Basic>>() else { return Ok(()) };
    request.headers_mut().remove(header::AUTHORIZATION);
    request.extensions_mut().insert(FromCamera);
    // Some cameras insist on a password, and a cluster without keys has none.
    if !has_keys {
        return Ok(());
    }
    let token = basic.password().trim();
    match Authorization::bearer(token) {
        Ok(bearer) if !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_hexdigit()) => {
            request.headers_mut().typed_insert(bearer);
            Ok(())
        }
        _ => {
            let text = "the password is the token of a key file from `helio keys client`, and the user can be any";
            Err(Problem::unauthorized(text))
        }
    }
}
