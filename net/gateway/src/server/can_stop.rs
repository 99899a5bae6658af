//! `GET /v1/can-stop`, which automation calls before it stops or replaces a node. Like the other probes it needs no
//! key, so it gives no reason.

#![allow(unused_qualifications)] // In what `utoipa::path` makes of a struct of parameters.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::State;
use axum::http::StatusCode;
use proto::ids::NodeId;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::Mutex;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::shared::gateway::ReportSource;
use crate::shared::offload::offload;
use crate::shared::problem::{Problem, Query};

/// The nodes are asked at most this often, however many probes come.
const SURVEY_INTERVAL_MIN: Duration = Duration::from_millis(250);

/// Asks all nodes, once for all probes that wait.
pub struct StopCheck {
    report: ReportSource,
    node: Option<NodeId>,
    /// When the last survey began, and the nodes that could stop.
    last: Mutex<Option<(Instant, Value)>>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct NodeParams {
    /// The node's id. Without it, the node that serves this request.
    #[param(nullable = false)]
    node: Option<u64>,
}

/// The route of this file. `node` is the one beside this gateway.
pub fn routes<S: Clone + Send + Sync + 'static>(report: ReportSource, node: Option<NodeId>) -> OpenApiRouter<S> {
    let check = Arc::new(StopCheck { report, node, last: Mutex::default() });
    OpenApiRouter::new().routes(routes!(can_stop)).with_state(check)
}

/// Whether a node may be stopped, or lose its disks
///
/// As `helio cluster can-stop`: the others have a majority, a copy of each of its images, and room for new ones if
/// there is any now. Otherwise 503.
#[utoipa::path(
    get, path = "/v1/can-stop", tag = "state", params(NodeParams),
    responses((status = 200, description = "It may.", body = String)),
)]
async fn can_stop(
    State(check): State<Arc<StopCheck>>,
    Query(params): Query<NodeParams>,
) -> Result<&'static str, Problem> {
    let node = params.node.or(check.node.map(|node| node.0));
    let node = node.ok_or_else(|| Problem::bad("this gateway is no node: name one with ?node=ID"))?;
    if check.stoppable().await.as_array().is_some_and(|nodes| nodes.contains(&node.into())) {
        return Ok("can stop\n");
    }
    let text = format!("do not stop node {node} now; `helio cluster can-stop {node}` says why");
    Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, text))
}

impl StopCheck {
    /// The nodes that can stop, by a survey that began after this call. An older one could miss that another node has
    /// just stopped.
    async fn stoppable(self: Arc<StopCheck>) -> Value {
        let asked_at = Instant::now();
        // A task of its own, so that a probe which hangs up cannot start a second survey.
        let survey = tokio::spawn(async move {
            let mut last = self.last.lock().await;
            match &*last {
                Some((started, nodes)) if *started >= asked_at => return nodes.clone(),
                Some((started, _)) => tokio::time::sleep(SURVEY_INTERVAL_MIN.saturating_sub(started.elapsed())).await,
                None => {}
            }
            let started = Instant::now();
            let report = self.report.clone();
            let report = offload(move || report()).await.unwrap_or_default();
            last.insert((started, report["health"]["can_stop"].clone())).1.clone()
        });
        survey.await.unwrap_or_default()
    }
}
