//! Shows and sets for how long received images stay.

#![allow(unused_qualifications)] // In what `utoipa::path` makes of a struct of parameters.

use std::sync::Arc;
use std::time::Duration;

use crate::shared::cluster_identity::{ClusterIdentity, inbox_id};
use axum::Json;
use axum::extract::State;
use axum::http::HeaderMap;
use heliograph::{AsyncClient, InboxHistory};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::shared::gateway::{Gateway, GatewayState};
use crate::shared::ignored_input::NoIgnoredInput;
use crate::shared::inbox_view::{ExpectedInbox, InboxView};
use crate::shared::openapi::Name;
use crate::shared::problem::{Notes, Path, Problem, Query};

pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    OpenApiRouter::new().routes(routes!(cluster_retention, retain_by_default)).routes(routes!(
        inbox_retention,
        retain,
        reset_retention
    ))
}

/// What an inbox was told to retain. A limit that is left out does not apply. 0 retains nothing, and is refused beside
/// another limit.
#[derive(Deserialize, Serialize, IntoParams, ToSchema)]
#[into_params(parameter_in = Query)]
struct Retention {
    /// For how long an image stays after it was received.
    #[param(nullable = false)]
    for_ms: Option<u64>,
    /// Beyond so many bytes, the images that were received first are deleted.
    #[param(nullable = false)]
    bytes: Option<u64>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct DefaultRetentionParams {
    /// For how long an image stays after it was received; 0 retains nothing.
    for_ms: u64,
}

/// What an inbox retains.
#[derive(Serialize, ToSchema)]
pub struct Retained {
    name: String,
    inbox: String,
    images: u64,
    bytes: u64,
    /// When the first of them was received, in milliseconds since 1970.
    #[schema(required = true)]
    oldest_ms: Option<u64>,
    /// Null if it has the cluster's default.
    #[schema(required = true)]
    retention: Option<Retention>,
}

#[derive(Serialize, ToSchema)]
struct InboxRetention {
    #[serde(flatten)]
    retained: Retained,
    /// The cluster's default.
    default_for_ms: u64,
    /// What was ignored, if anything.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
}

#[derive(Serialize, ToSchema)]
struct ClusterRetention {
    /// For how long inboxes without a retention of their own retain; 0 if they do not.
    default_for_ms: u64,
    /// How many images they may retain together now.
    default_images_max: u64,
    /// The same in bytes.
    default_bytes_max: u64,
    /// Retained images of which no node has the bytes any more.
    damaged: u64,
    /// Those that the key may read, if they retain images or have a retention of their own.
    inboxes: Vec<Retained>,
    /// What was ignored, if anything.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
}

impl Retained {
    /// `inbox` is the inbox's id as responses show it.
    pub fn new(history: InboxHistory, inbox: String) -> Retained {
        Retained {
            name: history.name,
            inbox,
            images: history.images,
            bytes: history.bytes,
            oldest_ms: if history.images > 0 { Some(history.oldest_ms) } else { None },
            retention: history.retention.map(|set| Retention { for_ms: set.for_ms, bytes: set.bytes }),
        }
    }
}

/// Ask what the cluster retains, as one node knows it
#[utoipa::path(
    get, path = "/v1/retention", tag = "history",
    responses((status = 200, description = "The default, and each inbox.", body = ClusterRetention)),
)]
async fn cluster_retention(
    State(gateway): GatewayState,
    notes: Notes,
    headers: HeaderMap,
) -> Result<Json<ClusterRetention>, Problem> {
    cluster_response(gateway.authenticate(&headers)?.client()?, &notes).await
}

/// Set the cluster's default, as an administrator; older images are deleted at once
#[utoipa::path(
    put, path = "/v1/retention", tag = "history", params(DefaultRetentionParams),
    responses((status = 200, description = "It is set.", body = ClusterRetention)),
)]
async fn retain_by_default(
    State(gateway): GatewayState,
    notes: Notes,
    Query(DefaultRetentionParams { for_ms }): Query<DefaultRetentionParams>,
    headers: HeaderMap,
    _: NoIgnoredInput,
) -> Result<Json<ClusterRetention>, Problem> {
    let mut client = gateway.authenticate(&headers)?.client()?;
    client.retain_by_default(Duration::from_millis(for_ms)).await?;
    // A read barrier: this node may not have applied the change yet.
    client.find(&heliograph::Query::everywhere().at(0)).await?;
    cluster_response(client, &notes).await
}

/// Ask what an inbox retains
#[utoipa::path(
    get, path = "/v1/inboxes/{name}/retention", tag = "history",
    params(("name" = Name, Path, description = "The receiver."), ExpectedInbox),
    responses((status = 200, description = "Its setting, and how much it retains.", body = InboxRetention)),
)]
async fn inbox_retention(
    State(gateway): GatewayState,
    Path(name): Path<String>,
    Query(expected): Query<ExpectedInbox>,
    notes: Notes,
    headers: HeaderMap,
) -> Result<Json<InboxRetention>, Problem> {
    inbox_response(InboxView::open(&gateway, &headers, name, expected)?, &notes).await
}

/// Set both limits of an inbox's history; what exceeds them is deleted at once
///
/// Unlike the default, this history never gives way to new images.
#[utoipa::path(
    put, path = "/v1/inboxes/{name}/retention", tag = "history",
    params(("name" = Name, Path, description = "The receiver."), Retention, ExpectedInbox),
    responses((status = 200, description = "It is set.", body = InboxRetention)),
)]
async fn retain(
    State(gateway): GatewayState,
    notes: Notes,
    Path(name): Path<String>,
    Query(Retention { for_ms, bytes }): Query<Retention>,
    Query(expected): Query<ExpectedInbox>,
    headers: HeaderMap,
    _: NoIgnoredInput,
) -> Result<Json<InboxRetention>, Problem> {
    if for_ms.is_none() && bytes.is_none() {
        return Err(Problem::bad("give for_ms, bytes or both in the query; DELETE returns to the cluster's default"));
    }
    change(
        InboxView::open(&gateway, &headers, name, expected)?,
        Some(heliograph::Retention::new(for_ms, bytes)),
        &notes,
    )
    .await
}

/// Return an inbox to the cluster's default; what exceeds that is deleted at once
#[utoipa::path(
    delete, path = "/v1/inboxes/{name}/retention", tag = "history",
    params(("name" = Name, Path, description = "The receiver."), ExpectedInbox),
    responses((status = 200, description = "It has the default.", body = InboxRetention)),
)]
async fn reset_retention(
    State(gateway): GatewayState,
    notes: Notes,
    Path(name): Path<String>,
    Query(expected): Query<ExpectedInbox>,
    headers: HeaderMap,
    _: NoIgnoredInput,
) -> Result<Json<InboxRetention>, Problem> {
    change(InboxView::open(&gateway, &headers, name, expected)?, None, &notes).await
}

async fn change(
    mut view: InboxView,
    retention: Option<heliograph::Retention>,
    notes: &Notes,
) -> Result<Json<InboxRetention>, Problem> {
    let inbox = view.status().await?;
    view.caller.client()?.retain(&inbox, retention).await?;
    inbox_response(view, notes).await
}

async fn inbox_response(mut view: InboxView, notes: &Notes) -> Result<Json<InboxRetention>, Problem> {
    let page = view.query(&heliograph::Query::of(&view.name).at(0)).await?;
    let default_for_ms = view.caller.client()?.histories().await?.default_ms;
    let retained = Retained::new(page.history.unwrap_or_default(), view.expected.inbox.expect("a page was read"));
    Ok(Json(InboxRetention { retained, default_for_ms, notes: notes.texts() }))
}

async fn cluster_response(mut client: AsyncClient, notes: &Notes) -> Result<Json<ClusterRetention>, Problem> {
    let histories = client.histories().await?;
    let retained = |history: InboxHistory| {
        let inbox = inbox_id(ClusterIdentity::from_client(&client), history.inbox);
        Retained::new(history, inbox)
    };
    Ok(Json(ClusterRetention {
        default_for_ms: histories.default_ms,
        default_images_max: histories.default_images_max,
        default_bytes_max: histories.default_bytes_max,
        damaged: histories.damaged,
        inboxes: histories.inboxes.into_iter().map(retained).collect(),
        notes: notes.texts(),
    }))
}
