//! The console: its pages, and the requests that only they need.

mod pages;
pub mod sign_in;
pub mod thumbnails;

use std::sync::Arc;

use utoipa_axum::router::OpenApiRouter;

use crate::shared::gateway::Gateway;
use crate::shared::sizes::GatewaySizes;

/// The console's routes.
pub fn routes(decoder: Option<thumbnails::ThumbnailDecoder>, sizes: &GatewaySizes) -> OpenApiRouter<Arc<Gateway>> {
    pages::routes().merge(sign_in::routes()).merge(thumbnails::routes(decoder, sizes))
}
