//! Finds images in all inboxes that a key may read.

#![allow(unused_qualifications)] // In what `utoipa::path` makes of a struct of parameters.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, Uri};
use proto::ids::LogIndex;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::locate::Located;
use super::selection::SelectionParams;
use crate::http::search::{Order, checked_limit};
use crate::shared::cluster_identity::ClusterIdentity;
use crate::shared::gateway::{Gateway, GatewayState};
use crate::shared::limits::SEARCH_STEPS_MAX;
use crate::shared::openapi::LabelParams;
use crate::shared::problem::{Notes, Problem, Query};

pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    OpenApiRouter::new().routes(routes!(find_everywhere))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct RecordPaging {
    /// Which images come first; by default the oldest.
    #[serde(default)]
    #[param(inline)]
    order: Order,
    /// The `next_past` of the last answer.
    #[serde(default)]
    past: u64,
    /// At most so many.
    #[param(nullable = false, minimum = 1, maximum = 256)]
    limit: Option<usize>,
    /// The `seen` of an earlier answer. The node then answers from its own state, which saves a commit.
    #[serde(default)]
    seen: u64,
    /// Only images whose records are before this one.
    #[param(nullable = false)]
    before: Option<u64>,
}

#[derive(Serialize, ToSchema)]
struct FoundEverywhere {
    /// Each once, with the inboxes in which it fits.
    images: Vec<Located>,
    /// The `past` with which the search goes on, even if it has found nothing yet; null at its end.
    #[schema(required = true)]
    next_past: Option<u64>,
    /// The last record that the node has applied.
    seen: u64,
    /// What was ignored, if anything.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
}

/// Find images in all inboxes that the key may read; they stay
#[utoipa::path(
    get, path = "/v1/history", tag = "history", params(SelectionParams, LabelParams, RecordPaging),
    responses((status = 200, description = "Images in the order that was asked for.", body = FoundEverywhere)),
)]
async fn find_everywhere(
    State(gateway): GatewayState,
    Query(selection): Query<SelectionParams>,
    Query(paging): Query<RecordPaging>,
    uri: Uri,
    notes: Notes,
    headers: HeaderMap,
) -> Result<Json<FoundEverywhere>, Problem> {
    let mut client = gateway.authenticate(&headers)?.client()?;
    let mut query = selection.into_query("", &uri)?;
    query.is_backwards = paging.order == Order::Newest;
    query.limit = checked_limit(paging.limit)?;
    query.seen = LogIndex(paging.seen);
    query.before = paging.before.map(LogIndex);
    let direction = if query.is_backwards { -1 } else { 1 };
    if paging.past > 0 {
        query.continue_at(paging.past.saturating_add_signed(direction));
    }
    let mut steps = 0;
    loop {
        let page = client.find_in_all(&query).await?;
        steps += 1;
        match query.after(&page) {
            Some(rest) if page.images.is_empty() && steps < SEARCH_STEPS_MAX => query = rest,
            _ => {
                return Ok(Json(FoundEverywhere {
                    images: page
                        .images
                        .iter()
                        .map(|found| Located::from_found(found, ClusterIdentity::from_client(&client)))
                        .collect(),
                    next_past: page.next.map(|record| record.saturating_add_signed(-direction)),
                    seen: page.applied.0,
                    notes: notes.texts(),
                }));
            }
        }
    }
}
