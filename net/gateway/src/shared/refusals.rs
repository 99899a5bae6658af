//! Counts the send requests that the gateway itself refuses, so that its node's status and metrics include them.

use axum::http::{Method, Request, StatusCode};
use axum::response::Response;
use heliograph::connecting::in_process::InProcessNode;
use proto::refusal::Refusal;

/// Whether an error counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalCounting {
    /// A node has refused the image, and counted that.
    Done,
    /// If the request was to send an image.
    IfSending,
    /// Always. S3 tools look before they upload, so with wrong credentials they never get as far as sending.
    Always,
}

/// An extension of each error response, unless another gateway made it.
#[derive(Clone, Copy, Debug)]
pub struct RefusalCause {
    /// As the HTTP API would answer. S3 has other statuses.
    pub status: StatusCode,
    pub counting: RefusalCounting,
}

/// What a request is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum UploadPurpose {
    Sending,
    /// Further bytes of a resumable upload.
    Resuming,
    Other,
}

impl UploadPurpose {
    pub fn from_request<B>(request: &Request<B>, is_s3: bool) -> UploadPurpose {
        if ![Method::POST, Method::PUT, Method::PATCH].contains(request.method()) {
            return UploadPurpose::Other;
        }
        let path = request.uri().path();
        let is_sending = if is_s3 {
            let mut parameters = request.uri().query().unwrap_or_default().split('&');
            !parameters.any(|parameter| matches!(parameter, "delete" | "delete="))
                && !request.headers().contains_key("x-amz-copy-source")
        } else if path.trim_end_matches('/').starts_with("/v1/uploads/") {
            return UploadPurpose::Resuming;
        } else {
            ["/v1/images", "/v1/batch/images", "/v1/uploads"].iter().any(|start| path.starts_with(start))
        };
        if is_sending { UploadPurpose::Sending } else { UploadPurpose::Other }
    }

    /// Counts the answer to such a request, if it refuses a sender.
    pub fn on_response(self, response: &Response) {
        if let Some(cause) = response.extensions().get::<RefusalCause>() {
            self.on_error(*cause);
        }
    }

    /// Like `on_response`, for one image's error inside a response.
    pub fn on_error(self, RefusalCause { status, counting }: RefusalCause) {
        if counting == RefusalCounting::Done || counting == RefusalCounting::IfSending && self == UploadPurpose::Other {
            return;
        }
        InProcessNode::count_refusal(match status.as_u16() {
            // These repeat a node's answer, or tell the client where to go on. After 504 the image may still arrive.
            409 | 410 | 422 | 423 | 504 => return,
            // The connection broke, or the upload is gone and begins again.
            400 | 404 | 408 if self == UploadPurpose::Resuming => return,
            401 | 403 => Refusal::NotPermitted,
            404 => Refusal::UnknownReceiver,
            413 => Refusal::ImageTooLarge,
            507 => Refusal::NoSpace,
            429 | 500 | 502 | 503 => Refusal::Busy,
            _ => Refusal::BadRequest,
        });
    }
}
