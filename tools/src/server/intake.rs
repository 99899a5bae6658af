//! Joins the gateway's uploads to the node's limit. Neither crate knows the other.

use std::sync::Arc;
use std::task::{Context, Poll};

use gateway::UploadShare;
use node::{CoreIntake, IntakeShare};

struct GatewayShare(IntakeShare);

/// Returns the gateway's part of the limit, for the node.
pub fn limit_gateway() -> Arc<CoreIntake> {
    let intake = CoreIntake::for_gateway();
    let for_connections = intake.clone();
    gateway::limit_uploads(move || Box::new(GatewayShare(for_connections.share())));
    intake
}

impl UploadShare for GatewayShare {
    fn poll_allowance(&mut self, cx: &Context<'_>, body_bytes: usize) -> Poll<u64> {
        self.0.poll_allowance(cx, body_bytes)
    }

    fn on_received(&mut self, bytes: u64) {
        self.0.on_received(bytes);
    }
}
