//! S3's XML error responses. Tools decide by the code whether to retry.

use axum::Extension;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::Value;

use super::xml::Xml;
use crate::shared::problem::Problem;
use crate::shared::refusals::{RefusalCause, RefusalCounting};

/// An upper bound for this gateway's problem documents.
const PROBLEM_BYTES_MAX: usize = 64 << 10;

#[derive(Debug)]
pub struct S3Error {
    pub status: StatusCode,
    pub code: &'static str,
    pub message: String,
    cause: RefusalCause,
}

impl S3Error {
    /// The message names the remedy.
    pub fn new(status: StatusCode, code: &'static str, message: impl ToString) -> S3Error {
        let cause = match code {
            "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "RequestTimeTooSkewed" => {
                RefusalCause { status, counting: RefusalCounting::Always }
            }
            "EntityTooLarge" => {
                RefusalCause { status: StatusCode::PAYLOAD_TOO_LARGE, counting: RefusalCounting::IfSending }
            }
            "NoSuchUpload" => RefusalCause { status: StatusCode::BAD_REQUEST, counting: RefusalCounting::IfSending },
            _ => RefusalCause { status, counting: RefusalCounting::IfSending },
        };
        S3Error { status, code, message: message.to_string(), cause }
    }

    pub fn bad(code: &'static str, message: impl ToString) -> S3Error {
        S3Error::new(StatusCode::BAD_REQUEST, code, message)
    }

    pub fn invalid(message: impl ToString) -> S3Error {
        S3Error::bad("InvalidArgument", message)
    }

    pub fn denied(code: &'static str, message: impl ToString) -> S3Error {
        S3Error::new(StatusCode::FORBIDDEN, code, message)
    }

    pub fn unavailable(message: impl ToString) -> S3Error {
        S3Error::new(StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable", message)
    }

    pub fn out_of_turn() -> S3Error {
        let text = "this pool is ordered by a key, which S3 cannot heed: receive from it with a worker";
        S3Error::new(StatusCode::NOT_IMPLEMENTED, "NotImplemented", text.to_owned())
    }

    pub fn not_offered(what: &str) -> S3Error {
        let text = format!(
            "{what} is not offered: Heliograph delivers images, and is no object store. See \
             docs/reference/limits.md#s3-operations"
        );
        S3Error::new(StatusCode::NOT_IMPLEMENTED, "NotImplemented", text)
    }

    pub fn is_denied(&self) -> bool {
        self.status == StatusCode::FORBIDDEN
    }

    fn from_status(status: StatusCode, detail: &str) -> S3Error {
        match status {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => S3Error::denied("AccessDenied", detail),
            StatusCode::NOT_FOUND => S3Error::new(status, "NoSuchBucket", detail),
            StatusCode::REQUEST_TIMEOUT => S3Error::bad("RequestTimeout", detail),
            StatusCode::PAYLOAD_TOO_LARGE => S3Error::bad("EntityTooLarge", detail),
            StatusCode::INSUFFICIENT_STORAGE => S3Error::new(StatusCode::SERVICE_UNAVAILABLE, "SlowDown", detail),
            StatusCode::GATEWAY_TIMEOUT => {
                S3Error::unavailable("the cluster did not confirm it in time; try again, it arrives once")
            }
            StatusCode::INTERNAL_SERVER_ERROR => S3Error::new(status, "InternalError", detail),
            _ if status.is_server_error() => S3Error::unavailable(detail),
            // This includes an upload that a route refuses, and one for a sealed receiver. SDKs do not retry it.
            _ => S3Error::bad("InvalidRequest", detail),
        }
    }
}

impl From<Problem> for S3Error {
    fn from(problem: Problem) -> S3Error {
        S3Error { cause: problem.cause(), ..S3Error::from_status(problem.status, problem.detail()) }
    }
}

impl From<heliograph::ClientError> for S3Error {
    fn from(error: heliograph::ClientError) -> S3Error {
        Problem::from(error).into()
    }
}

impl IntoResponse for S3Error {
    fn into_response(self) -> Response {
        let document = Xml::new("Error").add("Code", self.code).add("Message", self.message).finish();
        (self.status, Extension(self.cause), document).into_response()
    }
}

/// Rewrites a refusal of the parts that the HTTP and S3 endpoints share.
pub async fn problem_to_xml(response: Response) -> Response {
    let kind = response.headers().get(header::CONTENT_TYPE);
    if response.status().is_success() || kind.is_none_or(|kind| kind != "application/problem+json") {
        return response;
    }
    let status = response.status();
    let bytes = axum::body::to_bytes(response.into_body(), PROBLEM_BYTES_MAX).await;
    let problem: Value = bytes.ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default();
    S3Error::from_status(status, problem["detail"].as_str().unwrap_or_default()).into_response()
}
