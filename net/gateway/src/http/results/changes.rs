//! What a worker's request says about its result or output. A mistake in it concerns one image, so its status is 422.

use axum::extract::{FromRequestParts, Query};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, Uri};
use client::Details;
use client::shell::worker::Changes;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::shared::description::{Offered, label_pairs};
use crate::shared::problem::{Notes, Problem};

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Naming {
    /// A new file name; the folder stays. Sealed bytes should be `sealed.tar.age`.
    #[param(nullable = false)]
    file_name: Option<String>,
    /// Its media type. For a body, the default is its `Content-Type`, or what its first bytes show, or what `file_name` says.
    #[param(nullable = false)]
    content_type: Option<String>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[allow(dead_code)] // Only its declaration is used.
pub struct Labelling {
    /// `KEY=VALUE`, once for each label. It replaces an inherited label with that key, and `@remove=KEY` leaves one
    /// out.
    #[param(nullable = false)]
    label: Option<Vec<String>>,
}

/// The query of `Naming` and `Labelling`.
pub struct Requested(pub Changes);

impl<S: Send + Sync> FromRequestParts<S> for Requested {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Requested, Problem> {
        let mut changes = changes_of(&parts.uri)?;
        // Clients of 0.6.0 rely on this route to mend a name that the others refuse.
        if parts.uri.path().ends_with("/result") {
            let Ok(notes) = Notes::from_request_parts(parts, state).await;
            changes.name = changes.name.map(|given| notes.file_name(&given)).filter(|name| !name.is_empty());
        }
        Ok(Requested(changes))
    }
}

impl Requested {
    /// With the type of the body, unless the query has one.
    pub fn of_body(self, headers: &HeaderMap, notes: &Notes) -> Changes {
        let Requested(mut changes) = self;
        let offered = Offered::default().with_headers(headers, notes).content_type;
        let valid = offered.filter(|text| Details::default().with_content_type(text).is_ok());
        changes.content_type = changes.content_type.or(valid);
        changes
    }
}

/// What a query says.
pub fn changes_of(uri: &Uri) -> Result<Changes, Problem> {
    let Query(naming) = Query::<Naming>::try_from_uri(uri)?;
    let mut changes = Changes::default();
    changes.name = naming.file_name;
    changes.content_type = naming.content_type;
    let labels = label_pairs(uri).map_err(of_image)?;
    let added = changes.add_labels(labels.iter().map(|(key, value)| (key.as_str(), value.as_str())));
    added.map_err(|error| of_image(Problem::bad(format!("label: {error}"))))?;
    Ok(changes)
}

/// Turns "bad request", after which a worker ends, into the failure of one image.
pub fn of_image(mut problem: Problem) -> Problem {
    if problem.status == StatusCode::BAD_REQUEST {
        problem.status = StatusCode::UNPROCESSABLE_ENTITY;
    }
    problem
}
