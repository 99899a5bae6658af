//! How the cluster and this node are: for people, for Prometheus and for probes.

use std::sync::Arc;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use proto::grants::TEXT_OF_HIDDEN_TROUBLE;
use serde_json::Value;
use utoipa_axum::router::OpenApiRouter;

use crate::callers::Caller;
use crate::problem::Problem;
use crate::{Door, Shared, blocking, guard};

/// The routes of this file.
pub fn routes() -> OpenApiRouter<Arc<Door>> {
    OpenApiRouter::new()
        .route("/v1/cluster", get(cluster))
        .route("/metrics", get(metrics))
        .route("/livez", get(|| async { "alive\n" }))
        .route("/readyz", get(is_ready))
}

async fn cluster(State(door): Shared, headers: HeaderMap) -> Result<Response, Problem> {
    let caller = door.callers.of(guard::token(&headers)?)?;
    let report = door.report.clone();
    // The report is made with the gateway's own key, so the caller must first get an answer with its own.
    let state = blocking(move || caller.ask(client::Client::status).map(|_| shown(&caller, report()))).await??;
    Ok(axum::Json(state).into_response())
}

/// What a caller may know of a report. The refusals of other clusters name receivers, so they are for administrators. May block.
fn shown(caller: &Caller, mut report: Value) -> Value {
    let has_leader = !report["leader"].is_null();
    let links = report.get_mut("links").and_then(Value::as_object_mut).into_iter().flat_map(|links| links.values_mut());
    let troubles: Vec<&mut Value> = links.filter(|text| text.as_str() != Some("")).collect();
    // Only administrators may list the links. Without a leader, others would wait for their refusal.
    let is_administrator = || has_leader && caller.ask(client::Client::links).is_ok();
    if !troubles.is_empty() && caller.has_key() && !is_administrator() {
        troubles.into_iter().for_each(|text| *text = TEXT_OF_HIDDEN_TROUBLE.into());
    }
    report
}

/// For Prometheus.
async fn metrics(State(door): Shared, headers: HeaderMap) -> Result<Response, Problem> {
    let caller = door.callers.of(guard::token(&headers)?)?;
    let Some(metrics) = door.metrics.clone() else {
        return Err(Problem::new(StatusCode::NOT_FOUND, "a gateway without a node has no metrics: ask the nodes"));
    };
    let page = blocking(move || caller.ask(client::Client::status).and_then(|_| Ok(metrics()?))).await??;
    Ok(([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], page).into_response())
}

/// Whether images can be accepted now.
async fn is_ready(State(door): Shared) -> Result<Response, Problem> {
    let report = door.report.clone();
    let state = blocking(move || report()).await?;
    match state["majority"].as_bool() {
        Some(true) if !state["leader"].is_null() => Ok("ready\n".into_response()),
        _ => Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "the cluster has no leader; see /v1/cluster")),
    }
}
