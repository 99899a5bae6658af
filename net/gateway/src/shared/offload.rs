//! Runs blocking work, such as file I/O and reports, on tokio's blocking pool.

use axum::http::StatusCode;

use crate::shared::problem::Problem;

/// Runs `work` on the blocking pool. A panic becomes a 500.
pub async fn offload<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Problem> {
    let failed =
        |_| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "the request failed; the log of the node says why");
    tokio::task::spawn_blocking(work).await.map_err(failed)
}
