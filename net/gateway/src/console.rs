//! The console: its pages, and the requests that only they need.

mod pages;
pub mod signing_in;
pub mod thumbnails;

use std::sync::Arc;

use utoipa_axum::router::OpenApiRouter;

use crate::shared::door::Door;
use crate::shared::sizes::Sizes;

/// Its routes.
pub fn routes(decoder: Option<thumbnails::Decoder>, sizes: &Sizes) -> OpenApiRouter<Arc<Door>> {
    pages::routes().merge(signing_in::routes()).merge(thumbnails::routes(decoder, sizes))
}
