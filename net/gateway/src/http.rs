//! The API under `/v1`: sending, inboxes, pools, routes and history. See docs/api/http.md.

#![allow(clippy::too_many_arguments)] // A handler has one argument for each of its extractors.

mod audit;
mod bundle;
mod claims;
mod cluster;
mod events;
mod history;
mod inboxes;
mod output_bundle;
mod pools;
mod read;
mod receivers;
mod result_bundle;
mod results;
mod routing;
mod rules;
mod search;
mod send;
mod send_bundle;
mod standbys;
mod watch;
mod workers;

use std::sync::Arc;

use utoipa_axum::router::OpenApiRouter;

use crate::shared::gateway::Gateway;

/// The routes of this API.
pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    send::routes()
        .merge(inboxes::routes())
        .merge(pools::routes())
        .merge(workers::routes())
        .merge(results::routes())
        .merge(result_bundle::routes())
        .merge(output_bundle::routes())
        .merge(send_bundle::routes())
        .merge(routing::routes())
        .merge(rules::routes())
        .merge(read::routes())
        .merge(search::routes())
        .merge(history::routes())
        .merge(events::routes())
        .merge(claims::routes())
        .merge(standbys::routes())
        .merge(cluster::routes())
        .merge(audit::routes())
}
