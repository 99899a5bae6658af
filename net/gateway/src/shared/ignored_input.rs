//! Extractors for routes that delete. They refuse a body or precondition that the route would ignore, since the client
//! may have meant to delete less.

use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::header;
use axum::http::request::Parts;

use crate::shared::body::unused;
use crate::shared::problem::{Notes, Problem};

/// What clients write for no body.
const EMPTY_BODIES: [&str; 5] = ["", "{}", "[]", "null", "\"\""];

/// Refuses a body that says anything, and preconditions.
pub struct NoIgnoredInput;

/// The verdict of `NoIgnoredInput` as a value, for a route that deletes only with some of its parameters.
pub struct IgnoredInput(pub Result<(), Problem>);

impl<S: Send + Sync> FromRequest<S> for NoIgnoredInput {
    type Rejection = Problem;

    async fn from_request(request: Request, state: &S) -> Result<NoIgnoredInput, Problem> {
        IgnoredInput::from_request(request, state).await?.0?;
        Ok(NoIgnoredInput)
    }
}

impl<S: Send + Sync> FromRequest<S> for IgnoredInput {
    type Rejection = Problem;

    async fn from_request(request: Request, state: &S) -> Result<IgnoredInput, Problem> {
        let (mut parts, body) = request.into_parts();
        let Ok(notes) = Notes::from_request_parts(&mut parts, state).await;
        let text = unused::read_text(body, &notes).await?;
        Ok(IgnoredInput(check_body(&text).and(check_preconditions(&parts))))
    }
}

fn check_body(text: &str) -> Result<(), Problem> {
    if EMPTY_BODIES.contains(&String::from_iter(text.split_whitespace()).as_str()) {
        return Ok(());
    }
    Err(refusal("body", "put its options into the query, as curl does with -G"))
}

fn check_preconditions(parts: &Parts) -> Result<(), Problem> {
    for name in [header::IF_MATCH, header::IF_NONE_MATCH, header::IF_UNMODIFIED_SINCE] {
        // `If-Match: *` is harmless, since whatever gets deleted exists.
        if parts.headers.get_all(&name).iter().any(|value| name != header::IF_MATCH || value != "*") {
            return Err(refusal(&format!("header {name}"), "/openapi.json lists the conditions that its query takes"));
        }
    }
    Ok(())
}

fn refusal(what: &str, remedy: &str) -> Problem {
    Problem::bad(format!("this request can delete images and takes no {what}, so nothing was done: {remedy}"))
}
