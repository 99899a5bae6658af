//! Takes back a reviewer's decision.

#![allow(unused_qualifications)] // In what `utoipa::path` makes of a struct of parameters.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use heliograph::ClientError;
use proto::ids::{ImageId, InboxSeq};
use proto::refusal::Refusal;
use proto::timelines::ImageProof;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::shared::gateway::{Gateway, GatewayState};
use crate::shared::ignored_input::NoIgnoredInput;
use crate::shared::inbox_view::{ExpectedInbox, InboxView};
use crate::shared::openapi::Name;
use crate::shared::problem::{Path, Problem, Query};
use crate::shared::proof::ProofParams;

pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    OpenApiRouter::new().routes(routes!(undo))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct UndoParams {
    /// The `inbox` of the lease.
    inbox: String,
    /// Who has decided: the image's `worker` in the history. The key must have this name, or may send under it.
    #[param(value_type = Name)]
    reviewer: String,
    /// If the image was sent on: the `image` of that receipt.
    #[param(nullable = false, pattern = "^s?[0-9]+\\.[0-9]+$")]
    result: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct Undone {
    /// 1, or 0 if an earlier try has undone it.
    images: u64,
}

/// Take back the decision about an image that was leased by its place
///
/// The image returns from the history to the end of the pool, and its result is withdrawn; or nothing changes. 409
/// means that the pool does not retain the image, or that the result was received, leased or replayed.
#[utoipa::path(
    post, path = "/v1/pools/{name}/images/{place}/undo", tag = "pools",
    params(
        ("name" = Name, Path, description = "The pool."),
        ("place" = u64, Path, minimum = 1, description = "The place at which the image was decided."),
        UndoParams, ProofParams,
    ),
    responses((status = 200, description = "The image has returned.", body = Undone)),
)]
async fn undo(
    State(gateway): GatewayState,
    Path((name, place)): Path<(String, u64)>,
    Query(UndoParams { inbox, reviewer, result }): Query<UndoParams>,
    Query(proofs): Query<ProofParams>,
    headers: HeaderMap,
    _: NoIgnoredInput,
) -> Result<Json<Undone>, Problem> {
    let mut view = InboxView::open(&gateway, &headers, name, ExpectedInbox { inbox: Some(inbox) })?;
    let result = result.map(|id| id.parse::<ImageId>()).transpose();
    let result = result.map_err(|error| Problem::bad(error).context("result"))?;
    proofs.check_covers(place)?;
    let image = proofs.at(place)?.unwrap_or(ImageProof { place: InboxSeq(place), digest: 0 });
    let pool = view.status().await?;
    let is_news = view.caller.client()?.undo(&pool, image, &reviewer, result).await.map_err(problem_of)?;
    Ok(Json(Undone { images: is_news.into() }))
}

fn problem_of(error: ClientError) -> Problem {
    match error {
        ClientError::Refused { refusal: Refusal::NotWaiting, text } => Problem::new(StatusCode::CONFLICT, text),
        error => Problem::from(error),
    }
}
