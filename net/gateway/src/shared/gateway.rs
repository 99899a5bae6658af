//! The state that all request handlers of a gateway share.

use std::sync::Arc;

use axum::extract::State;
use axum::http::HeaderMap;
use heliograph::{ClientError, Options};
use proto::ids::NodeId;
use serde_json::Value;

use crate::shared::body_files::BodyFiles;
use crate::shared::callers::{self, Callers, KeyClient};
use crate::shared::problem::Problem;
use crate::shared::wait_budget::WaitBudget;

/// Returns the cluster's status as JSON. It may block.
pub type ReportSource = Arc<dyn Fn() -> Value + Send + Sync>;

/// Returns a node's metrics in Prometheus's format. It may block.
pub type MetricsSource = Arc<dyn Fn() -> Result<String, ClientError> + Send + Sync>;

/// The state of one gateway.
pub struct Gateway {
    pub callers: Callers,
    pub body_files: Arc<BodyFiles>,
    pub options: Options,
    pub node: Option<NodeId>,
    pub waiting: Arc<WaitBudget>,
    pub report: ReportSource,
    pub metrics: Option<MetricsSource>,
}

/// The extractor by which a handler gets the gateway.
pub type GatewayState = State<Arc<Gateway>>;

impl Gateway {
    /// Finds the caller by the request's bearer token. Only its form is checked here: the cluster judges the key.
    pub fn authenticate(&self, headers: &HeaderMap) -> Result<Arc<KeyClient>, Problem> {
        self.callers.get(callers::token(headers)?)
    }
}
