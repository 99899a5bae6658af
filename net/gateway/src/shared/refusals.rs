//! Counts the senders that the gateway refuses by itself, so that a node reports them.

use axum::http::{Method, Request, StatusCode};
use axum::response::Response;
use client::shell::OwnNode;
use proto::error::Refusal;

/// Whether an error counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counting {
    /// A node has refused the image, and counted that.
    Done,
    /// If the request was to send an image.
    IfSending,
    /// S3 tools look before they upload, so with wrong credentials they never come to send.
    Always,
}

/// Comes with each answer that is an error, unless another gateway made it.
#[derive(Clone, Copy, Debug)]
pub struct Cause {
    /// As the HTTP API would answer. S3 has other statuses.
    pub status: StatusCode,
    pub counting: Counting,
}

/// What a request is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    Sending,
    /// Further bytes of a resumable upload.
    Resuming,
    Other,
}

impl Purpose {
    pub fn of<B>(request: &Request<B>, is_s3: bool) -> Purpose {
        if ![Method::POST, Method::PUT, Method::PATCH].contains(request.method()) {
            return Purpose::Other;
        }
        let path = request.uri().path();
        let is_sending = if is_s3 {
            let mut parameters = request.uri().query().unwrap_or_default().split('&');
            !parameters.any(|parameter| matches!(parameter, "delete" | "delete="))
                && !request.headers().contains_key("x-amz-copy-source")
        } else if path.trim_end_matches('/').starts_with("/v1/uploads/") {
            return Purpose::Resuming;
        } else {
            ["/v1/images", "/v1/batch/images", "/v1/uploads"].iter().any(|start| path.starts_with(start))
        };
        if is_sending { Purpose::Sending } else { Purpose::Other }
    }

    /// Counts the answer to such a request, if it refuses a sender.
    pub fn on_answer(self, response: &Response) {
        if let Some(cause) = response.extensions().get::<Cause>() {
            self.on_error(*cause);
        }
    }

    /// The same for an error inside an answer.
    pub fn on_error(self, Cause { status, counting }: Cause) {
        if counting == Counting::Done || counting == Counting::IfSending && self == Purpose::Other {
            return;
        }
        OwnNode::count_refusal(match status.as_u16() {
            // These repeat a node's answer, or tell the client where to go on. After 504 the image may still arrive.
            409 | 410 | 422 | 423 | 504 => return,
            // The connection broke, or the upload is gone and begins again.
            400 | 404 | 408 if self == Purpose::Resuming => return,
            401 | 403 => Refusal::NotPermitted,
            404 => Refusal::UnknownReceiver,
            413 => Refusal::ImageTooLarge,
            507 => Refusal::NoSpace,
            429 | 500 | 502 | 503 => Refusal::Busy,
            _ => Refusal::BadRequest,
        });
    }
}
