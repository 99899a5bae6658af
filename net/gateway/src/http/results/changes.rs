//! Parses the name, type and labels that a worker gives its result or output. A mistake in them concerns one image, so
//! its status is 422.

use axum::extract::{FromRequestParts, Query};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, Uri};
use heliograph::Details;
use heliograph::working::worker::ResultChanges;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::http::bundle::uri_of;
use crate::shared::description::{FileHints, label_pairs};
use crate::shared::problem::{Notes, Problem};

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct NameParams {
    /// A new file name; the directory stays. Sealed bytes should be `sealed.tar.age`.
    #[param(nullable = false)]
    file_name: Option<String>,
    /// Its media type. For a body, the default is its `Content-Type`, or what its first bytes show, or what `file_name` says.
    #[param(nullable = false)]
    content_type: Option<String>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[allow(dead_code)] // Only its declaration is used.
pub struct ResultLabelParams {
    /// `KEY=VALUE`, once for each label. It replaces an inherited label with that key, and `@remove=KEY` leaves one
    /// out.
    #[param(nullable = false)]
    label: Option<Vec<String>>,
}

/// The query of `NameParams` and `ResultLabelParams`.
pub struct RequestedChanges(pub ResultChanges);

impl<S: Send + Sync> FromRequestParts<S> for RequestedChanges {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<RequestedChanges, Problem> {
        parse_changes(&parts.uri).map(RequestedChanges)
    }
}

impl RequestedChanges {
    /// Fills in the body's content type, unless the query gives one.
    pub fn with_body_type(self, headers: &HeaderMap, notes: &Notes) -> ResultChanges {
        let RequestedChanges(mut changes) = self;
        let offered = FileHints::default().with_headers(headers, notes).content_type;
        let valid = offered.filter(|text| Details::default().with_content_type(text).is_ok());
        changes.content_type = changes.content_type.or(valid);
        changes
    }
}

/// Parses the changes in the query of a bundle's item.
pub fn parse_item_changes(query: &str) -> Result<ResultChanges, Problem> {
    parse_changes(&uri_of(query, &["file_name", "content_type", "label"])?)
}

/// Parses the changes in a URI's query.
fn parse_changes(uri: &Uri) -> Result<ResultChanges, Problem> {
    let Query(naming) = Query::<NameParams>::try_from_uri(uri)?;
    let mut changes = ResultChanges::default();
    changes.name = naming.file_name;
    changes.content_type = naming.content_type;
    let labels = label_pairs(uri).map_err(as_image_failure)?;
    let added = changes.add_labels(labels.iter().map(|(key, value)| (key.as_str(), value.as_str())));
    added.map_err(|error| as_image_failure(Problem::bad(format!("label: {error}"))))?;
    Ok(changes)
}

/// Turns "bad request", after which a worker ends, into the failure of one image.
pub fn as_image_failure(mut problem: Problem) -> Problem {
    if problem.status == StatusCode::BAD_REQUEST {
        problem.status = StatusCode::UNPROCESSABLE_ENTITY;
    }
    problem
}
