//! Shows the throughput of a pool and of each of its workers.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::HeaderMap;
use heliograph::WorkerActivity;
use serde::Serialize;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::shared::gateway::{Gateway, GatewayState};
use crate::shared::openapi::Name;
use crate::shared::problem::{Path, Problem};

pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    OpenApiRouter::new().routes(routes!(workers))
}

#[derive(Serialize, ToSchema)]
struct PoolWorkers {
    name: String,
    /// The time that the pool's figures cover: up to a minute. A new leader measures anew.
    span_ms: u64,
    /// Images that were accepted for the pool.
    arrived: u64,
    /// Images that workers or reviewers have finished.
    finished: u64,
    in_per_second: f64,
    out_per_second: f64,
    /// Those that have an image, or were heard in the last minute. The slowest comes first.
    workers: Vec<PoolWorker>,
}

#[derive(Serialize, ToSchema)]
struct PoolWorker {
    /// Any text that the worker chose. Null for all without a name, and those beyond the first 1,000.
    #[schema(required = true)]
    name: Option<String>,
    /// `working` while it has images, `idle` while it asks for some, and otherwise `absent`.
    state: String,
    /// The time that this worker's figures cover.
    span_ms: u64,
    /// Images that were finished while it had them.
    finished: u64,
    per_second: f64,
    /// The mean time for an image, with fetching it and committing its end. Null until a job has ended.
    #[schema(required = true)]
    job_ms: Option<f64>,
    /// Attempts that failed, were rejected or ran out. A batch that fails as a whole counts once.
    failures: u64,
    /// The same since the leader first heard of it.
    failures_total: u64,
    /// Images that it has now.
    leased: u64,
    /// How long its present job has taken so far. Null if it has no image.
    #[schema(required = true)]
    running_ms: Option<u64>,
}

/// Read a pool's rates, and each worker's rate, job time and failures
#[utoipa::path(
    get, path = "/v1/pools/{name}/workers", tag = "pools", params(("name" = Name, Path, description = "The pool.")),
    responses((status = 200, description = "What the leader has measured.", body = PoolWorkers)),
)]
async fn workers(
    State(gateway): GatewayState,
    Path(name): Path<String>,
    headers: HeaderMap,
) -> Result<Json<PoolWorkers>, Problem> {
    let mut client = gateway.authenticate(&headers)?.client()?;
    let pool = client.pool_activity(&name).await?;
    Ok(Json(PoolWorkers {
        name,
        span_ms: pool.span_ms,
        arrived: pool.arrived,
        finished: pool.finished,
        in_per_second: pool.in_per_second(),
        out_per_second: pool.out_per_second(),
        workers: pool.workers.iter().map(PoolWorker::from_activity).collect(),
    }))
}

impl PoolWorker {
    fn from_activity(worker: &WorkerActivity) -> PoolWorker {
        PoolWorker {
            name: Some(worker.name.clone()).filter(|name| !name.is_empty()),
            state: worker.state().to_owned(),
            span_ms: worker.span_ms,
            finished: worker.finished,
            per_second: worker.per_second(),
            job_ms: worker.job_time().map(|time| time.as_micros() as f64 / 1000.0),
            failures: worker.failures,
            failures_total: worker.failures_total,
            leased: worker.leased,
            running_ms: if worker.leased > 0 { Some(worker.running_ms) } else { None },
        }
    }
}
