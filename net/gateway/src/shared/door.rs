//! What all requests share.

use std::sync::Arc;

use axum::extract::State;
use client::{ClientError, Options};
use proto::ids::NodeId;
use serde_json::Value;

use crate::shared::callers::Callers;
use crate::shared::room::Room;
use crate::shared::waiting::Waiting;

/// Says how the cluster is, as JSON; it may block.
pub type Report = Arc<dyn Fn() -> Value + Send + Sync>;

/// Says what a node has done, as Prometheus reads it; it may block.
pub type Metrics = Arc<dyn Fn() -> Result<String, ClientError> + Send + Sync>;

/// The state of one gateway.
pub struct Door {
    pub callers: Callers,
    pub spool: Arc<Room>,
    pub options: Options,
    pub node: Option<NodeId>,
    pub waiting: Arc<Waiting>,
    pub report: Report,
    pub metrics: Option<Metrics>,
}

/// How a handler gets it.
pub type Shared = State<Arc<Door>>;
