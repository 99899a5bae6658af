//! Joins the gateway's uploads to the node's limit. Neither crate knows the other.

use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;

use gateway::{UploadLimit, UploadShare};
use node::{CoreIntake, IntakeShare};

struct GatewayLimit(Arc<CoreIntake>);

struct GatewayShare(IntakeShare);

/// Returns the gateway's part of the limit, for the node.
pub fn limit_gateway() -> Arc<CoreIntake> {
    let intake = CoreIntake::for_gateway();
    gateway::limit_uploads(GatewayLimit(intake.clone()));
    intake
}

impl UploadLimit for GatewayLimit {
    fn on_accepted(&self, connection: BorrowedFd<'_>) {
        self.0.node().on_accepted(connection, Instant::now());
    }

    fn share(&self) -> Box<dyn UploadShare> {
        Box::new(GatewayShare(self.0.share()))
    }
}

impl UploadShare for GatewayShare {
    fn poll_allowance(&mut self, cx: &Context<'_>, body_bytes: usize) -> Poll<u64> {
        self.0.poll_allowance(cx, body_bytes)
    }

    fn on_received(&mut self, bytes: u64) {
        self.0.on_received(bytes);
    }
}
