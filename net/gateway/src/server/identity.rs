//! The header `Heliograph-Cluster`, which keeps a request from being carried out by the wrong cluster.
//!
//! A machine that comes back empty may form a cluster of its own, with the same keys. So answers name their cluster, and a
//! client names the one that it means. Its request is then carried out nowhere else, even if it never saw the restart.

// A module skips an address that answers for another cluster, and warns. If all its addresses do, as after a rebuild,
// it uses that cluster, and warns again.
// If a node does not name its cluster, the modules ask `/v1/cluster` when they change to it, and after a refusal. They
// can then miss a cluster that takes the address over between two requests, and accepts the second. A module that has
// had no success yet tries its other addresses if a node does not know its key or receiver, and uses the cluster that
// knows both, with a warning. While only foreign addresses answer and others are silent, it assumes an outage.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use heliograph::connecting::in_process::InProcessNode;
use proto::refusal::Refusal;

use crate::server::probes::{self, Readiness, ServedCluster};
use crate::shared::problem::{Problem, ProblemReason};
use crate::shared::refusals::RefusalCause;

const CLUSTER: HeaderName = HeaderName::from_static("heliograph-cluster");

/// Refuses a request that is meant for another cluster, and names this one in the answer.
pub async fn check(State(readiness): State<Arc<Readiness>>, request: Request, next: Next) -> Response {
    // A probe has a deadline of its own.
    let refusal = if probes::is_probe(&request) {
        None
    } else {
        let identity = readiness.identity().await;
        request.headers().get(CLUSTER).and_then(|expected| refusal(expected, identity))
    };
    let mut response = match refusal {
        Some(response) => response,
        None => next.run(request).await,
    };
    if let Some(Ok(id)) = readiness.cluster().map(|cluster| HeaderValue::try_from(cluster.to_string())) {
        response.headers_mut().insert(CLUSTER, id);
    }
    response
}

fn refusal(expected: &HeaderValue, identity: ServedCluster) -> Option<Response> {
    match identity {
        ServedCluster::Known(cluster) if !expected.as_bytes().eq_ignore_ascii_case(cluster.to_string().as_bytes()) => {
            let text = format!(
                "this node belongs to cluster {cluster}, and Heliograph-Cluster names another one: try another node"
            );
            let problem = Problem::new(StatusCode::PRECONDITION_FAILED, text).with_reason(ProblemReason::WrongCluster);
            let mut response = problem.into_response();
            // By its status alone, it would count as a bad request.
            response.extensions_mut().remove::<RefusalCause>();
            InProcessNode::count_refusal(Refusal::WrongCluster);
            Some(response)
        }
        ServedCluster::Pending => {
            let text = "this node does not know its cluster yet; try again, or another node";
            Some(Problem::new(StatusCode::SERVICE_UNAVAILABLE, text).into_response())
        }
        ServedCluster::Known(_) | ServedCluster::Unpinned => None,
    }
}
