//! `GET /v1/audit`: reads the audit trail.

#![allow(unused_qualifications)] // In what `utoipa::path` makes of a struct of parameters.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::HeaderMap;
use heliograph::AuditEvent;
use proto::audit::AuditAction;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::history::selection::parse_time_ms;
use crate::shared::gateway::{Gateway, GatewayState};
use crate::shared::problem::{Problem, Query, quoted};

pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    OpenApiRouter::new().routes(routes!(audit))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct AuditParams {
    /// Only events at this time or later: RFC 3339, with a zone.
    #[param(nullable = false, format = DateTime)]
    since: Option<String>,
    /// Only those before this time.
    #[param(nullable = false, format = DateTime)]
    until: Option<String>,
    /// Only those of the keys with this name, or of the key with this id.
    #[param(nullable = false)]
    by: Option<String>,
    /// Only this kind.
    #[param(nullable = false, pattern = "^(erase|drop|replay|retry|inbox|route|link|key|member|setting)$")]
    action: Option<String>,
    /// Only those about this inbox, route, link or key's name.
    #[param(nullable = false)]
    subject: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct Trail {
    /// The oldest first.
    events: Vec<TrailEvent>,
    /// How many earlier events the cluster has forgotten.
    forgotten: u64,
    /// When the last of those was, in milliseconds since 1970; 0 if there is none.
    forgotten_ms: u64,
}

#[derive(Serialize, ToSchema)]
struct TrailEvent {
    /// Identifies it, also in the nodes' logs.
    event: u64,
    /// When it began, in milliseconds since 1970.
    time_ms: u64,
    /// When its last step was.
    last_ms: u64,
    /// The name of the key.
    by: String,
    /// The first digits of its id.
    key: String,
    action: String,
    /// The inbox, route, link, key or node; empty for the whole cluster.
    subject: String,
    /// For people: the new values, or the order of an erasure.
    detail: String,
    /// How many images it concerned.
    images: u64,
}

/// Read who did what, as an administrator or with a key for auditing
#[utoipa::path(
    get, path = "/v1/audit", tag = "cluster", params(AuditParams),
    responses((status = 200, description = "The events that fit, of the newest 10,000.", body = Trail)),
)]
async fn audit(
    State(gateway): GatewayState,
    Query(AuditParams { since, until, by, action, subject }): Query<AuditParams>,
    headers: HeaderMap,
) -> Result<Json<Trail>, Problem> {
    let mut client = gateway.authenticate(&headers)?.client()?;
    let since_ms = parse_time_ms("since", since)?;
    let until_ms = parse_time_ms("until", until)?;
    let words = Vec::from_iter(AuditAction::ALL.iter().map(|action| action.as_str()));
    if let Some(word) = action.as_deref().filter(|word| !words.contains(word)) {
        return Err(Problem::bad(format!("{} is no action: give one of {}", quoted(word), words.join(", "))));
    }
    let trail = client.audit().await?;
    let events = trail.events.into_iter().filter(|event| {
        event.is_within(since_ms, until_ms)
            && by.as_ref().is_none_or(|by| event.by.is(by))
            && action.as_ref().is_none_or(|action| event.action == *action)
            && subject.as_ref().is_none_or(|subject| event.subject == *subject)
    });
    Ok(Json(Trail {
        events: events.map(TrailEvent::from_event).collect(),
        forgotten: trail.forgotten,
        forgotten_ms: trail.forgotten_ms,
    }))
}

impl TrailEvent {
    fn from_event(event: AuditEvent) -> TrailEvent {
        let AuditEvent { record, time_ms, last_ms, by, action, subject, detail, images, .. } = event;
        TrailEvent { event: record.0, time_ms, last_ms, by: by.name, key: by.key, action, subject, detail, images }
    }
}
