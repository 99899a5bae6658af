//! The routes that also see retained images. `read` has the one for their bytes.

mod deleting;
mod erasing;
mod everywhere;
mod find;
mod locate;
mod replay;
mod retention;
pub(super) mod selection;
mod undoing;

use std::sync::Arc;

use utoipa_axum::router::OpenApiRouter;

use crate::shared::door::Gateway;

/// Its routes.
pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    find::routes()
        .merge(locate::routes())
        .merge(replay::routes())
        .merge(retention::routes())
        .merge(deleting::routes())
        .merge(everywhere::routes())
        .merge(erasing::routes())
        .merge(undoing::routes())
}
