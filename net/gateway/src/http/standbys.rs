//! The route by which receivers of one inbox take turns. The leader decides, so each request may go to any gateway.

#![allow(unused_qualifications)] // In what `utoipa::path` makes of a struct of parameters.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::HeaderMap;
use heliograph::StandbyReceiver;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::shared::body::unused::UnusedBody;
use crate::shared::gateway::{Gateway, GatewayState};
use crate::shared::openapi::Name;
use crate::shared::problem::{Notes, Path, Problem, Query};

pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    OpenApiRouter::new().routes(routes!(stand_by))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct StandbyParams {
    /// Tells this receiver from the others, as HOST:PID does; at most 64 bytes.
    #[param(min_length = 1, max_length = 64)]
    receiver: String,
    /// It has had its turn, and is still alive.
    #[serde(default)]
    active: bool,
}

#[derive(Serialize, ToSchema)]
struct StandbyTurn {
    /// Whether the receiver may claim the inbox now.
    has_turn: bool,
    /// What was ignored, if anything.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
}

/// Stand by until an inbox has no receiver
///
/// Ask twice a second until `has_turn`, and then claim the inbox with the same `receiver`. While you hold the claim, repeat this
/// request with `active` every two seconds. If you freeze, your claim ends and another receiver gets its turn.
#[utoipa::path(
    post, path = "/v1/inboxes/{name}/standby", tag = "images",
    params(("name" = Name, Path, description = "The receiver."), StandbyParams),
    responses((status = 200, description = "Whether it is this receiver's turn.", body = StandbyTurn)),
)]
async fn stand_by(
    State(gateway): GatewayState,
    Path(name): Path<String>,
    Query(params): Query<StandbyParams>,
    notes: Notes,
    headers: HeaderMap,
    _: UnusedBody,
) -> Result<Json<StandbyTurn>, Problem> {
    let standby = StandbyReceiver { name, receiver: params.receiver, is_active: params.active, is_by_gateway: false };
    let has_turn = gateway.authenticate(&headers)?.client()?.ask_for_turn(standby).await?;
    Ok(Json(StandbyTurn { has_turn, notes: notes.texts() }))
}
