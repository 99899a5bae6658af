//! The liveness and readiness probes, `/livez` and `/readyz`.
//!
//! A probe needs no key, no TLS and no header. The gateway of a node asks only that node, which answers without asking others. So a silent
//! node fails no probe but its own.

// The S3 endpoint serves the probes too, so `readyz` and `livez` cannot be buckets. If the bucket is in the host name,
// they cannot be object keys either.

#![allow(unused_qualifications)] // In what `utoipa::path` makes of a struct of parameters.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Instant;

use axum::extract::{Request, State};
use axum::http::{Method, StatusCode, Uri, header};
use heliograph::health::is_ready_for_clients;
use heliograph::{ClientError, NodeReport, Options};
use proto::client::NodeStatus;
use proto::condition::NodeCondition;
use proto::ids::ClusterId;
use proto::refusal::Refusal;
use serde::Deserialize;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::shared::gateway::ReportSource;
use crate::shared::limits::{LOCAL_QUERY_TIMEOUT, PROBE_NODES_MAX, PROBE_TIMEOUT, READY_FRESH, READY_STALE};
use crate::shared::offload::offload;
use crate::shared::problem::{Problem, Query};

/// Finds out whether images can be accepted, once for all probes that come together.
pub struct Readiness {
    options: Options,
    report: ReportSource,
    /// The voters' addresses, which a gateway without a node may ask besides those in `options`. `None` beside a node.
    voters: Option<Mutex<Vec<String>>>,
    cached: watch::Sender<CachedVerdict>,
    /// The cluster's id, which never changes for a running node.
    cluster: OnceLock<ClusterId>,
    has_caught_up: AtomicBool,
}

/// The cluster to which a gateway passes requests.
#[derive(Clone, Copy)]
pub enum ServedCluster {
    Known(ClusterId),
    /// The gateway's node is starting, or has no cluster yet.
    Pending,
    /// The cluster is not fixed: without a node, each connection uses the cluster that answers.
    Unpinned,
}

#[derive(Default)]
struct CachedVerdict {
    verdict: ReadyState,
    at: Option<Instant>,
    is_asking: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ReadyState {
    #[default]
    Leaderless,
    /// The node has not caught up since it started, so it may not know keys, names and sessions.
    Starting,
    /// The node accepts images, but clients do better elsewhere.
    Unfit,
    Ready,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct ReadyParams {
    /// Also answer 503 while the node is catching up again, is marked as down or slow, or loses large packets. That would
    /// hold up a rolling update.
    #[serde(default)]
    #[param(required = false)]
    strict: bool,
}

pub fn routes() -> OpenApiRouter<Arc<Readiness>> {
    OpenApiRouter::new().routes(routes!(is_alive)).routes(routes!(is_ready))
}

/// Whether the request is a probe, which is answered for anybody.
pub fn is_probe(request: &Request) -> bool {
    matches!(*request.method(), Method::GET | Method::HEAD)
        && matches!(request.uri().path(), "/livez" | "/readyz" | "/v1/can-stop")
}

/// Turns a load balancer's `OPTIONS` probe, by default without a path, into the `GET` that it means.
pub fn translate(request: &mut Request) {
    if request.method() != Method::OPTIONS || request.headers().contains_key(header::ACCESS_CONTROL_REQUEST_METHOD) {
        return;
    }
    match request.uri().path() {
        "/" | "*" => *request.uri_mut() = Uri::from_static("/readyz"),
        "/readyz" | "/livez" => {}
        _ => return,
    }
    *request.method_mut() = Method::GET;
}

/// Whether the process runs
#[utoipa::path(get, path = "/livez", tag = "state", responses((status = 200, description = "It runs.", body = String)))]
async fn is_alive() -> &'static str {
    "alive\n"
}

/// Whether the cluster can accept images
///
/// The node answers from its own knowledge. `OPTIONS /` gets the same answer.
#[utoipa::path(
    get, path = "/readyz", tag = "state", params(ReadyParams),
    responses((status = 200, description = "It can.", body = String)),
)]
async fn is_ready(
    State(readiness): State<Arc<Readiness>>,
    Query(params): Query<ReadyParams>,
) -> Result<&'static str, Problem> {
    let text = match readiness.get().await {
        ReadyState::Leaderless => "this node knows no leader, or does not answer; see `helio status`",
        ReadyState::Starting => "this node is catching up after its start; see `helio status`",
        ReadyState::Unfit if params.strict => {
            "this node is catching up, down, slow, or losing packets; see `helio status`"
        }
        ReadyState::Unfit | ReadyState::Ready => return Ok("ready\n"),
    };
    Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, text))
}

impl Readiness {
    /// With `has_node`, `options` name the node beside this gateway.
    pub fn new(options: Options, report: ReportSource, has_node: bool) -> Arc<Readiness> {
        let voters = if has_node { None } else { Some(Mutex::default()) };
        let cluster =
            if options.cluster == ClusterId::UNKNOWN { OnceLock::new() } else { OnceLock::from(options.cluster) };
        let has_caught_up = AtomicBool::new(false);
        Arc::new(Readiness { options, report, voters, cached: watch::Sender::default(), cluster, has_caught_up })
    }

    /// The id that the options name, or that the node beside this gateway has reported.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.cluster.get().copied()
    }

    /// Asks the node until it has reported its cluster. Takes at most `PROBE_TIMEOUT`.
    pub async fn identity(self: &Arc<Readiness>) -> ServedCluster {
        let is_due = self.cluster().is_none() && self.voters.is_none();
        let is_leaderless = is_due && matches!(self.get().await, ReadyState::Leaderless);
        match self.cluster() {
            Some(cluster) => ServedCluster::Known(cluster),
            None if is_leaderless => ServedCluster::Pending,
            None => ServedCluster::Unpinned,
        }
    }

    /// The current verdict. Takes at most `PROBE_TIMEOUT`; for a slower node, its last answer counts for a while.
    async fn get(self: &Arc<Readiness>) -> ReadyState {
        let is_due = self.cached.send_if_modified(|cached| {
            let is_due = !cached.is_asking && cached.at.is_none_or(|at| at.elapsed() >= READY_FRESH);
            cached.is_asking |= is_due;
            is_due
        });
        if is_due {
            let own = self.clone();
            tokio::spawn(async move { own.note(own.ask().await) });
        }
        let _ = timeout(PROBE_TIMEOUT, self.cached.subscribe().wait_for(|cached| !cached.is_asking)).await;
        let cached = self.cached.borrow();
        if cached.at.is_some_and(|at| at.elapsed() < READY_STALE) { cached.verdict } else { ReadyState::Leaderless }
    }

    fn note(&self, verdict: ReadyState) {
        self.cached.send_replace(CachedVerdict { verdict, at: Some(Instant::now()), is_asking: false });
    }

    fn note_cluster(&self, cluster: ClusterId) {
        if self.voters.is_none() && cluster != ClusterId::UNKNOWN {
            self.cluster.get_or_init(|| cluster);
        }
    }

    /// Asks the nodes concurrently. The first one that knows a leader decides.
    async fn ask(&self) -> ReadyState {
        let mut answers = JoinSet::new();
        for address in self.addresses() {
            let Options { key, cluster, .. } = self.options.clone();
            answers.spawn(async move { NodeReport::fetch(&address, key.as_ref(), cluster, LOCAL_QUERY_TIMEOUT).await });
        }
        let mut is_refused = false;
        while let Some(Ok(answer)) = answers.join_next().await {
            if let Ok(report) = &answer {
                self.note_cluster(report.status.cluster);
            }
            match answer {
                Ok(NodeReport { status, condition, .. }) if status.leader.0 > 0 => {
                    self.learn(&status);
                    // A gateway without a node can use any node.
                    return if self.voters.is_some() { ReadyState::Ready } else { self.judge(&status, &condition) };
                }
                Err(ClientError::Refused { refusal: Refusal::NotPermitted, .. }) => is_refused = true,
                Ok(_) | Err(_) => {}
            }
        }
        // `GatewayConfig::options` need not have a key that the nodes admit.
        let has_leader = is_refused && {
            let report = self.report.clone();
            let report = offload(move || report()).await.unwrap_or_default();
            report["majority"] == true && !report["leader"].is_null()
        };
        if has_leader { ReadyState::Ready } else { ReadyState::Leaderless }
    }

    /// Judges the node beside this gateway, which knows a leader.
    fn judge(&self, status: &NodeStatus, condition: &NodeCondition) -> ReadyState {
        if !condition.is_catching_up {
            self.has_caught_up.store(true, Ordering::Relaxed);
        }
        if !self.has_caught_up.load(Ordering::Relaxed) {
            ReadyState::Starting
        } else if is_ready_for_clients(status, condition) {
            ReadyState::Ready
        } else {
            ReadyState::Unfit
        }
    }

    fn addresses(&self) -> Vec<String> {
        let mut addresses: Vec<String> = self.options.nodes.iter().take(PROBE_NODES_MAX).cloned().collect();
        if let Some(voters) = &self.voters {
            addresses.extend(voters.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned());
        }
        addresses.sort_unstable();
        addresses.dedup();
        addresses
    }

    fn learn(&self, status: &NodeStatus) {
        let Some(voters) = &self.voters else { return };
        let found = status.ring.members().iter().filter(|member| member.voter).take(PROBE_NODES_MAX);
        *voters.lock().unwrap_or_else(PoisonError::into_inner) =
            found.map(|member| member.client_address.clone()).collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_is_ready_only_once_it_has_first_caught_up() {
        let readiness = Readiness::new(Options::new(["127.0.0.1:1"]), Arc::new(Default::default), true);
        let verdicts = [true, false, true].map(|is_catching_up| {
            let mut condition = NodeCondition::default();
            condition.is_catching_up = is_catching_up;
            readiness.judge(&NodeStatus::default(), &condition)
        });
        assert_eq!(verdicts, [ReadyState::Starting, ReadyState::Ready, ReadyState::Unfit]);
    }
}
