//! Registers pools, and changes and shows the rules of inboxes.

#![allow(unused_qualifications)] // In what `utoipa::path` makes of a struct of parameters.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::HeaderMap;
use proto::inboxes::InboxStatus;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::shared::gateway::{Gateway, GatewayState};
use crate::shared::ignored_input::IgnoredInput;
use crate::shared::openapi::Name;
use crate::shared::problem::{Notes, Path, Problem, Query};

pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    OpenApiRouter::new().routes(routes!(register_pool)).routes(routes!(change_rules))
}

/// In a request, a rule that is left out stays as it is, and 0 removes it.
#[derive(Deserialize, Serialize, IntoParams, ToSchema)]
#[into_params(parameter_in = Query)]
struct Rules {
    /// The inbox is full with so many images.
    #[param(nullable = false)]
    max_images: Option<u64>,
    /// It is full with so many bytes.
    #[param(nullable = false)]
    max_bytes: Option<u64>,
    /// Whether a full inbox deletes its oldest images, instead of refusing new ones.
    #[param(nullable = false)]
    drops_oldest: Option<bool>,
    /// Images are deleted when they have waited for this long.
    #[param(nullable = false)]
    keep_for_ms: Option<u64>,
    /// An image of a pool fails after so many attempts; by default 5.
    #[param(nullable = false, maximum = 1000)]
    attempts: Option<u32>,
    /// The wait after the first attempt, by default a second. Each further one is four times as long.
    #[param(nullable = false)]
    retry_after_ms: Option<u64>,
    /// How long a lease lasts unless it is renewed: at least a second, by default 15.
    #[param(nullable = false)]
    lease_ms: Option<u64>,
    /// How long one attempt may take: at least a second, by default an hour.
    #[param(nullable = false)]
    attempt_time_ms: Option<u64>,
    /// Whether an image that fails for good stops its key, in an ordered pool. By default it is set aside.
    #[param(nullable = false)]
    stops_key: Option<bool>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct OrderParams {
    /// `origin`, or the name of a label. The images that agree in it are worked on in order, by one worker at a time. It
    /// cannot be added or changed later.
    #[param(nullable = false, pattern = "^[A-Za-z0-9._-]{1,128}$")]
    order_by: Option<String>,
}

impl Rules {
    /// Refuses ignored input if the rules set a limit, since a limit can delete images.
    fn check(&self, ignored: IgnoredInput) -> Result<(), Problem> {
        let has_limit = self.max_images.max(self.max_bytes).max(self.keep_for_ms) > Some(0);
        if has_limit || self.drops_oldest == Some(true) { ignored.0 } else { Ok(()) }
    }
}

/// The rules of an inbox, and what they and workers have done.
#[derive(Serialize, ToSchema)]
#[schema(as = Standing)]
pub struct InboxSummary {
    rules: Rules,
    /// When its oldest image was accepted, in milliseconds since 1970; null if none waits.
    #[schema(required = true)]
    oldest_ms: Option<u64>,
    /// Images that were deleted for their age.
    expired: u64,
    /// Images that were deleted to make room, or from a pool by a client.
    dropped: u64,
    /// Those of `waiting` that were erased or withdrawn. They only keep their places, until these are acknowledged.
    erased: u64,
    /// Their part of `bytes`.
    erased_bytes: u64,
    /// Whether its limits would refuse another image of its average size.
    is_full: bool,
    /// Null for an ordered inbox.
    #[schema(required = true)]
    pool: Option<Stages>,
}

/// The images of a pool by their stage.
#[derive(Serialize, ToSchema)]
struct Stages {
    fresh: u64,
    leased: u64,
    waiting: u64,
    failed: u64,
    /// Only in a pool that is ordered by a key.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    order: Option<Order>,
}

/// How a pool is ordered, and which of its keys make no progress.
#[derive(Serialize, ToSchema)]
struct Order {
    /// `origin`, or the name of a label.
    by: String,
    /// Keys that have images, or had some lately.
    keys: u64,
    /// Keys whose first image waits for another attempt.
    retrying_keys: u64,
    /// Keys that a failed image has stopped.
    stopped_keys: u64,
    /// The images that wait behind those.
    stopped_images: u64,
    /// The places of the first 8 images that have stopped a key.
    stopped_at: Vec<u64>,
}

impl InboxSummary {
    /// Summarises an inbox's status.
    pub fn from_status(inbox: &InboxStatus) -> InboxSummary {
        let heliograph::Rules {
            max_images,
            max_bytes,
            keep_ms,
            drops_oldest,
            lease_ms,
            attempt_ms,
            attempts,
            delay_ms,
            stops_key,
        } = *inbox.rules;
        let keep_for_ms = keep_ms;
        let retry_after_ms = delay_ms;
        let attempt_time_ms = attempt_ms;
        InboxSummary {
            rules: Rules {
                max_images,
                max_bytes,
                drops_oldest,
                keep_for_ms,
                attempts,
                retry_after_ms,
                lease_ms,
                attempt_time_ms,
                stops_key,
            },
            oldest_ms: if inbox.images > 0 { Some(inbox.oldest_ms) } else { None },
            expired: inbox.expired,
            dropped: inbox.dropped,
            erased: inbox.erased,
            erased_bytes: inbox.erased_bytes,
            is_full: inbox.is_full,
            pool: inbox.pool.map(|pool| Stages {
                fresh: inbox.images - pool.attempted(),
                leased: pool.leased,
                waiting: pool.waiting,
                failed: pool.failed,
                order: inbox.order.as_ref().map(|order| Order {
                    by: order.by.clone(),
                    keys: order.keys,
                    retrying_keys: order.retrying_keys,
                    stopped_keys: order.stopped_keys,
                    stopped_images: order.stopped_images,
                    stopped_at: order.stopped_at.iter().map(|place| place.0).collect(),
                }),
            }),
        }
    }
}

#[derive(Serialize, ToSchema)]
struct Configured {
    name: String,
    #[serde(flatten)]
    summary: InboxSummary,
    /// What was ignored, if anything.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
}

/// Register a pool, or change its rules
#[utoipa::path(
    put, path = "/v1/pools/{name}", tag = "pools",
    params(("name" = Name, Path, description = "The pool."), Rules, OrderParams),
    responses((status = 200, description = "It is a pool, with these rules.", body = Configured)),
)]
async fn register_pool(
    gateway: GatewayState,
    Path(name): Path<String>,
    Query(rules): Query<Rules>,
    Query(order): Query<OrderParams>,
    notes: Notes,
    headers: HeaderMap,
    ignored: IgnoredInput,
) -> Result<Json<Configured>, Problem> {
    rules.check(ignored)?;
    if order.order_by.as_deref() == Some("") {
        return Err(Problem::bad("order_by is `origin`, or the name of a label"));
    }
    configure(gateway, name, Some(order), rules, &notes, &headers).await
}

/// Change the rules of an inbox; an unknown name gets an ordered one
#[utoipa::path(
    put, path = "/v1/inboxes/{name}/rules", tag = "pools",
    params(("name" = Name, Path, description = "The receiver."), Rules),
    responses((status = 200, description = "It has these rules.", body = Configured)),
)]
async fn change_rules(
    gateway: GatewayState,
    Path(name): Path<String>,
    Query(rules): Query<Rules>,
    notes: Notes,
    headers: HeaderMap,
    ignored: IgnoredInput,
) -> Result<Json<Configured>, Problem> {
    rules.check(ignored)?;
    configure(gateway, name, None, rules, &notes, &headers).await
}

/// Only a pool has `order`.
async fn configure(
    State(gateway): GatewayState,
    name: String,
    order: Option<OrderParams>,
    rules: Rules,
    notes: &Notes,
    headers: &HeaderMap,
) -> Result<Json<Configured>, Problem> {
    let Rules {
        max_images,
        max_bytes,
        drops_oldest,
        keep_for_ms,
        attempts,
        retry_after_ms,
        lease_ms,
        attempt_time_ms,
        stops_key,
    } = rules;
    let keep_ms = keep_for_ms;
    let delay_ms = retry_after_ms;
    let attempt_ms = attempt_time_ms;
    let rules = heliograph::Rules {
        max_images,
        max_bytes,
        keep_ms,
        drops_oldest,
        lease_ms,
        attempt_ms,
        attempts,
        delay_ms,
        stops_key,
    };
    let mut client = gateway.authenticate(headers)?.client()?;
    let order_by = order.as_ref().and_then(|order| order.order_by.as_deref()).unwrap_or_default();
    client.configure_as(&name, order.is_some(), order_by, rules, "").await?;
    let inbox = client.inbox(&name).await?;
    Ok(Json(Configured { summary: InboxSummary::from_status(&inbox), name: inbox.name, notes: notes.texts() }))
}
