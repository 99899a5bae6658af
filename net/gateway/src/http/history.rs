//! The routes that also see retained images. `read` has the one for their bytes.

mod deletion;
mod erasure;
mod find;
mod find_everywhere;
mod locate;
mod replay;
mod retention;
pub(super) mod selection;
mod undo;

use std::sync::Arc;

use utoipa_axum::router::OpenApiRouter;

use crate::shared::gateway::Gateway;

/// The routes of this folder.
pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    find::routes()
        .merge(locate::routes())
        .merge(replay::routes())
        .merge(retention::routes())
        .merge(deletion::routes())
        .merge(find_everywhere::routes())
        .merge(erasure::routes())
        .merge(undo::routes())
}
