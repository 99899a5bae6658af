//! Server-sent events: one for each image that waits in an inbox or comes.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::routing::get;
use futures_lite::{Stream, stream};
use proto::ids::InboxSeq;
use proto::inboxes::WaitingImage;
use tokio::time::sleep;
use utoipa_axum::router::OpenApiRouter;

use crate::inboxes::Listing;
use crate::limits::WATCH_EVERY;
use crate::problem::{Path, Problem, Query};
use crate::viewer::{Meant, Viewer};
use crate::{Door, Shared, guard};

/// The routes of this file.
pub fn routes() -> OpenApiRouter<Arc<Door>> {
    OpenApiRouter::new().route("/v1/inboxes/{name}/events", get(events))
}

/// What somebody who watches an inbox has seen.
struct Watch {
    viewer: Viewer,
    after: InboxSeq,
    images: VecDeque<WaitingImage>,
    door: Arc<Door>,
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.door.watches.add_permits(1);
    }
}

/// `GET /v1/inboxes/NAME/events`: an event for each image that waits or comes. `Last-Event-ID` is the place of the last one seen.
pub async fn events(
    State(door): Shared,
    Path(name): Path<String>,
    Query(query): Query<Listing>,
    Query(meant): Query<Meant>,
    headers: HeaderMap,
) -> Result<Sse<impl Stream<Item = Result<Event, Infallible>>>, Problem> {
    let caller = door.callers.of(guard::token(&headers)?)?;
    let last = headers.get("last-event-id").and_then(|last| last.to_str().ok()?.parse::<u64>().ok());
    let after = InboxSeq(last.or(query.after).unwrap_or(0));
    let mut viewer = Viewer { caller, name, meant };
    let page = viewer.page(after, true).await?;
    match door.watches.try_acquire() {
        Ok(permit) => permit.forget(), // `Watch` gives it back.
        Err(_) => {
            let text = "too many inboxes are being watched here; try again, or another node";
            return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, text));
        }
    }
    let watch = Watch { viewer, after, images: page.images.into(), door };
    let events = stream::unfold(watch, |mut watch| async move {
        loop {
            if let Some(image) = watch.images.pop_front() {
                watch.after = image.seq;
                let event = Event::default().event("image").id(image.seq.to_string());
                let event = event.data(watch.viewer.describe(&image).to_string());
                return Some((Ok(event), watch));
            }
            sleep(WATCH_EVERY).await;
            match watch.viewer.page(watch.after, false).await {
                Ok(page) => watch.images = page.images.into(),
                // The inbox is gone, or the right to see it. The client hears which when it asks again.
                Err(problem) if problem.status.is_client_error() => return None,
                Err(_) => {} // While the cluster cannot be asked, nothing new can be told.
            }
        }
    });
    Ok(Sse::new(events).keep_alive(KeepAlive::default()))
}
