//! Server-sent events: one for each image that waits in an inbox or comes.

#![allow(unused_qualifications)] // In what `utoipa::path` makes of a struct of parameters.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::State;
use axum::http::{HeaderMap, Uri};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures_lite::{StreamExt, stream};
use heliograph::Details;
use proto::ids::InboxSeq;
use proto::inboxes::WaitingImage;
use serde::Deserialize;
use serde_json::json;
use tokio::time::sleep;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::http::watch::WatchPager;
use crate::shared::description::label_filter;
use crate::shared::gateway::{Gateway, GatewayState};
use crate::shared::inbox_view::{ExpectedInbox, InboxView};
use crate::shared::limits::{EVENTS_GAP, RIGHTS_TTL, WATCH_RETRY_DELAY};
use crate::shared::openapi::{LabelParams, Name};
use crate::shared::problem::{Notes, Path, Problem, Query, quoted};
use crate::shared::proof::AckCoverage;

/// A quiet stream has a comment this often. By default, proxies end one that is silent for 30 to 60 s.
const HEARTBEAT: Duration = Duration::from_secs(15);
/// How long a browser waits before it connects again.
const RECONNECT_AFTER: Duration = Duration::from_secs(1);

pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    OpenApiRouter::new().routes(routes!(events))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct StartParams {
    /// Only images after this place. The header `Last-Event-ID` replaces it.
    #[serde(default)]
    after: u64,
}

/// The state of one client's stream of events.
struct EventStream {
    wanted: Details,
    coverage: Option<AckCoverage>,
    images: VecDeque<WaitingImage>,
    /// When the cluster last confirmed that the key may see these images.
    admitted_at: Instant,
    /// Yields the images that follow `images`.
    pages: WatchPager,
}

impl EventStream {
    /// Waits for the next image. `None` if the inbox or the right to read it is gone: the client learns which when it
    /// reconnects.
    async fn next(&mut self) -> Option<Event> {
        loop {
            while let Some(image) = self.images.pop_front() {
                if !image.details.has_labels_of(&self.wanted) {
                    continue;
                }
                // Check the rights again: a slow client can make one page last arbitrarily long.
                while self.admitted_at.elapsed() > RIGHTS_TTL {
                    match self.pages.view.check_reading().await {
                        Ok(()) => self.admitted_at = Instant::now(),
                        Err(problem) if problem.status.is_client_error() => return None,
                        Err(_) => sleep(WATCH_RETRY_DELAY).await, // An outage must not prolong the rights of a key.
                    }
                }
                let event = Event::default().event("image").id(image.seq.to_string());
                let mut shown = self.pages.view.describe(&image);
                self.pages.view.add_ack_links([&mut shown], self.coverage.as_mut());
                return Some(event.data(json!(shown).to_string()));
            }
            self.images = self.pages.next().await?.images.clone().into();
            self.admitted_at = Instant::now();
        }
    }
}

/// Hear of each image that waits or comes
#[utoipa::path(
    get, path = "/v1/inboxes/{name}/events", tag = "images",
    params(
        ("name" = Name, Path, description = "The receiver."), StartParams, LabelParams, ExpectedInbox,
        ("Last-Event-ID" = Option<u64>, Header, nullable = false, description = "The place of the last image seen."),
    ),
    responses((
        status = 200, description = "Server-sent events of the type `image`; `data` is an Image, `id` its place.",
        body = String, content_type = "text/event-stream",
    )),
)]
async fn events(
    State(gateway): GatewayState,
    Path(name): Path<String>,
    Query(start): Query<StartParams>,
    Query(expected): Query<ExpectedInbox>,
    uri: Uri,
    notes: Notes,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let caller = gateway.authenticate(&headers)?;
    let last = last_seen(&headers)?;
    let wanted = label_filter(&uri)?;
    let mut after = InboxSeq(last.unwrap_or(start.after));
    let mut view = InboxView { caller, name, expected };
    let mut page = view.page(after, true).await?;
    // A browser repeats its last id by itself, also after the name was registered anew. It would miss the new images up to there.
    if last.is_some_and(|last| last > page.inbox.acked.0 + page.inbox.images) {
        notes.add(format!("Last-Event-ID {after} was ignored: this inbox never had that place"));
        after = InboxSeq(0);
        page = view.page(after, true).await?;
    }
    let after = page.images.last().map_or(after, |last| last.seq);
    let permit = gateway.waiting.permit(view.caller.owner(&view.name), 1)?;
    let pages = WatchPager::new(view, after, EVENTS_GAP, permit);
    let coverage = AckCoverage::new(&page.inbox);
    let watch = EventStream { wanted, coverage, images: page.images.into(), admitted_at: Instant::now(), pages };
    let images = stream::unfold(watch, |mut watch| async move { Some((watch.next().await?, watch)) });
    // Some proxies pass the head of an answer on only with its first bytes.
    let events = stream::once(Event::default().retry(RECONNECT_AFTER)).chain(images).map(Ok::<Event, Infallible>);
    // Otherwise nginx gathers the stream in its buffers, and others do to compress it.
    let unbuffered = [("x-accel-buffering", "no"), ("cache-control", "no-cache, no-transform")];
    Ok((unbuffered, Sse::new(events).keep_alive(KeepAlive::new().interval(HEARTBEAT))).into_response())
}

/// The place in `Last-Event-ID`. An empty one means that nothing was seen.
fn last_seen(headers: &HeaderMap) -> Result<Option<u64>, Problem> {
    let Some(last) = headers.get("last-event-id").filter(|last| !last.is_empty()) else { return Ok(None) };
    let last = String::from_utf8_lossy(last.as_bytes());
    let malformed =
        |_| Problem::bad(format!("Last-Event-ID {} is not the id of an event: give a place", quoted(&last)));
    last.parse().map(Some).map_err(malformed)
}
