//! Errors as `application/problem+json` (RFC 9457): what is wrong, and what to do.

mod notes;
mod reason;

use axum::extract::FromRequestParts;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use heliograph::connecting::actions::SessionFailure;
use heliograph::{AddressErrors, ClientError, SendError};
use proto::refusal::Refusal;
use proto::routes::is_unrouted;
use serde::Serialize;
use serde_json::{Value, json};

pub use self::notes::{Notes, quoted};
pub use self::reason::ProblemReason;
use crate::shared::refusals::{RefusalCause, RefusalCounting};

/// An error response.
#[derive(Clone, Debug)]
pub struct Problem {
    pub status: StatusCode,
    detail: String,
    reason: Option<ProblemReason>,
    members: Vec<(&'static str, Value)>,
    headers: Vec<(HeaderName, &'static str)>,
    counting: RefusalCounting,
}

impl Problem {
    /// `detail` names the remedy.
    pub fn new(status: StatusCode, detail: impl ToString) -> Problem {
        Problem {
            status,
            detail: detail.to_string(),
            reason: None,
            members: Vec::new(),
            headers: Vec::new(),
            counting: RefusalCounting::IfSending,
        }
    }

    /// 400 Bad Request.
    pub fn bad(detail: impl ToString) -> Problem {
        Problem::new(StatusCode::BAD_REQUEST, detail)
    }

    /// The request has no token, or a malformed one.
    pub fn unauthorized(detail: impl ToString) -> Problem {
        Problem::new(StatusCode::UNAUTHORIZED, detail).with_reason(ProblemReason::UnknownKey)
    }

    /// The cluster has refused an image that continues an idempotency key, and will refuse it again.
    pub fn needs_new_key(error: SendError) -> Problem {
        let is_forgotten = matches!(error, SendError::Refused { refusal: Refusal::SessionUnknown, .. });
        let problem =
            Problem::new(StatusCode::CONFLICT, error).context("the image has not arrived; send it under a new key");
        if is_forgotten { problem.with_reason(ProblemReason::Forgotten) } else { problem }
    }

    pub fn reason(&self) -> Option<ProblemReason> {
        self.reason
    }

    pub fn detail(&self) -> &str {
        &self.detail
    }

    pub fn cause(&self) -> RefusalCause {
        RefusalCause { status: self.status, counting: self.counting }
    }

    /// Prefixes the detail with `context`.
    pub fn context(mut self, context: &str) -> Problem {
        self.detail = format!("{context}: {}", self.detail);
        self
    }

    /// Adds the code by which programs know it.
    pub fn with_reason(self, reason: ProblemReason) -> Problem {
        Problem { reason: Some(reason), ..self }
    }

    /// Adds a member to the document, for programs.
    pub fn with_member(mut self, name: &'static str, value: impl Serialize) -> Problem {
        self.members.push((name, json!(value)));
        self
    }

    /// Adds a header to the answer.
    pub fn with_header(mut self, name: HeaderName, value: &'static str) -> Problem {
        self.headers.push((name, value));
        self
    }
}

/// axum's `Path` extractor, with a `Problem` as its rejection.
#[derive(FromRequestParts)]
#[from_request(via(axum::extract::Path), rejection(Problem))]
pub struct Path<T>(pub T);

/// axum's `Query` extractor, with a `Problem` as its rejection.
#[derive(FromRequestParts)]
#[from_request(via(axum::extract::Query), rejection(Problem))]
pub struct Query<T>(pub T);

impl From<PathRejection> for Problem {
    fn from(rejection: PathRejection) -> Problem {
        Problem::new(rejection.status(), rejection.body_text())
    }
}

impl From<QueryRejection> for Problem {
    fn from(rejection: QueryRejection) -> Problem {
        Problem::new(rejection.status(), rejection.body_text())
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let cause = self.cause();
        let title = self.status.canonical_reason().unwrap_or("error");
        let mut body = json!({ "title": title, "status": self.status.as_u16(), "detail": self.detail });
        if let Some(reason) = self.reason {
            body["reason"] = json!(reason);
        }
        for (name, value) in self.members {
            body[name] = value;
        }
        let mut response = (self.status, body.to_string()).into_response();
        response.extensions_mut().insert(cause);
        let headers = response.headers_mut();
        headers.extend(self.headers.into_iter().map(|(name, value)| (name, HeaderValue::from_static(value))));
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
        if self.status == StatusCode::SERVICE_UNAVAILABLE {
            headers.insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        if self.status == StatusCode::UNAUTHORIZED {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response
    }
}

impl From<ClientError> for Problem {
    fn from(error: ClientError) -> Problem {
        let status = match &error {
            ClientError::Refused { refusal, .. } | ClientError::Session(SessionFailure::Refused { refusal, .. }) => {
                status_of(*refusal)
            }
            ClientError::Session(SessionFailure::SessionUnknown { .. }) => StatusCode::SERVICE_UNAVAILABLE,
            ClientError::NameInvalid { .. } => StatusCode::BAD_REQUEST,
            ClientError::TimedOut { last_errors: failures, .. } => status_after_timeout(failures),
            ClientError::Connection { .. } => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Problem { reason: ProblemReason::from_error(&error), ..Problem::new(status, error) }
    }
}

impl From<SendError> for Problem {
    fn from(error: SendError) -> Problem {
        match error {
            SendError::Refused { refusal, ref text, .. } if is_unrouted(refusal, text) => {
                Problem::new(StatusCode::UNPROCESSABLE_ENTITY, error)
                    .with_member("is_unrouted", true)
                    .with_reason(ProblemReason::Unrouted)
            }
            SendError::Refused { refusal, ref text } => {
                let reason = ProblemReason::from_refusal(refusal, text);
                // The client library finds these without asking a node.
                let is_local = matches!(refusal, Refusal::ImageTooLarge | Refusal::ImageEmpty | Refusal::NameInvalid);
                let counting = if is_local { RefusalCounting::IfSending } else { RefusalCounting::Done };
                Problem { reason, counting, ..Problem::new(status_of(refusal), error) }
            }
            // The image may still be accepted.
            SendError::Unconfirmed { begun: true, .. } => Problem::new(
                StatusCode::GATEWAY_TIMEOUT,
                format!("{error}. Send it again with the same Idempotency-Key: it cannot arrive twice then"),
            ),
            SendError::Unconfirmed { begun: false, .. } => Problem::new(StatusCode::SERVICE_UNAVAILABLE, error),
            SendError::Client(error) => error.into(),
            SendError::KeyChanged { .. } | SendError::KeyNotPinned { .. } | SendError::MixedSeals { .. } => {
                Problem::new(StatusCode::CONFLICT, error)
            }
            SendError::Source { .. } | SendError::SourceChanged { .. } => {
                Problem::new(StatusCode::INTERNAL_SERVER_ERROR, error)
            }
        }
    }
}

/// The status after a timeout: that of the last refusal if it was the client's fault, and 503 otherwise.
fn status_after_timeout(failures: &AddressErrors) -> StatusCode {
    match failures.cause().map(status_of) {
        Some(status) if status.is_client_error() => status,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

fn status_of(refusal: Refusal) -> StatusCode {
    match refusal {
        Refusal::UnknownReceiver | Refusal::NotWaiting => StatusCode::NOT_FOUND,
        Refusal::Damaged | Refusal::Withdrawn => StatusCode::GONE,
        Refusal::ImageTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        Refusal::ImageEmpty | Refusal::NameInvalid | Refusal::BadRequest => StatusCode::BAD_REQUEST,
        Refusal::DifferentBytes => StatusCode::UNPROCESSABLE_ENTITY,
        Refusal::WrongSeal => StatusCode::CONFLICT,
        Refusal::Repeated => StatusCode::ALREADY_REPORTED,
        Refusal::NotPermitted => StatusCode::FORBIDDEN,
        Refusal::NoSpace => StatusCode::INSUFFICIENT_STORAGE,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}
