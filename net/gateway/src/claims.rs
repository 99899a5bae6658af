//! "A name has one receiver at a time", for receivers that list, read and acknowledge by HTTP.
//!
//! ```text
//! POST /v1/inboxes/NAME/claim --> held, held, ... --> superseded    a newer receiver took over: stop
//!                                                 --> lost          the home changed or failed: claim again, at any gateway
//! ```
//! A claim is a subscription at the inbox's home that takes no images, so it meets `helio inbox` and the claims of all other
//! gateways there. The newest one wins, so a dead or frozen receiver keeps nobody out. A claim is one request with an endless
//! answer, so it needs no balancer to find the same gateway twice. The other routes do not ask for a claim.
//!
//! Each claim has a thread and a connection to the home, beside those that watch its inbox.

use std::convert::Infallible;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Response};
use client::session::SessionFailure;
use client::{ClientError, InboxClaim};
use futures_lite::{Stream, StreamExt, stream};
use proto::ids::{InboxId, InboxSeq};
use proto::inboxes::{InboxStatus, WaitingPage};
use serde_json::json;
use tokio::sync::mpsc;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::callers::Caller;
use crate::door::{Door, Shared};
use crate::guard;
use crate::limits::CLAIM_GAP;
use crate::openapi::Name;
use crate::problem::{Path, Problem, Query};
use crate::viewer::{Meant, Viewer};
use crate::watch::{self, Permit};

/// How often a claim is confirmed. The modules begin no image when two confirmations are missing.
const CONFIRM_EVERY: Duration = Duration::from_secs(1);

/// The routes of this file.
pub fn routes() -> OpenApiRouter<Arc<Door>> {
    OpenApiRouter::new().routes(routes!(claim))
}

/// What happens to a claim.
enum News {
    Held,
    Filled(Fill),
    Superseded,
    Lost(String),
}

/// What an inbox has.
#[derive(Clone, Copy)]
struct Fill {
    waiting: u64,
    last: InboxSeq, // the place of the newest image, received or not
}

impl Fill {
    fn of(inbox: &InboxStatus) -> Fill {
        Fill { waiting: inbox.images, last: InboxSeq(inbox.acked.0 + inbox.images) }
    }
}

/// Becomes the one receiver of a name
///
/// Ends the receiver before it, also `helio inbox`, and lasts until the connection is closed. The event `held` comes each second
/// and when images arrive, with `inbox`, the number that is `waiting`, and the `last` place. The stream ends with `superseded`
/// when a newer receiver takes over: stop then. After `lost`, any other end, or a silence of 10 s, claim again.
#[utoipa::path(
    post, path = "/v1/inboxes/{name}/claim", tag = "images",
    params(
        ("name" = Name, Path, description = "The receiver."),
        ("inbox" = Option<String>, Query, nullable = false, description = "The id of the inbox that is meant; 409 if the name has another."),
    ),
    responses((status = 200, description = "Server-sent events.", content_type = "text/event-stream", body = String)),
)]
async fn claim(
    State(door): Shared,
    Path(name): Path<String>,
    Query(meant): Query<Meant>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let caller = door.callers.of(guard::token(&headers)?)?;
    let mut viewer = Viewer { caller: caller.clone(), name: name.clone(), meant };
    // A request that is refused must not end the present receiver.
    let status = viewer.page(InboxSeq(0), true).await?.inbox;
    let (id, fill, permit) = (viewer.meant.inbox.clone(), Fill::of(&status), watch::permit(&door)?);
    let pages = watch::pages(viewer, fill.last, CLAIM_GAP, permit.clone())?;
    let holder = Holder { caller, name: name.clone(), inbox: status.inbox, _permit: permit };
    let news = Box::pin(holder.news().or(arrivals(pages)));
    let events = events(news, name, id, fill).map(Ok::<_, Infallible>);
    // Otherwise nginx gathers the stream in its buffers, and other proxies do to compress it.
    let unbuffered = [("x-accel-buffering", "no"), ("cache-control", "no-cache, no-transform")];
    Ok((unbuffered, Sse::new(events)).into_response())
}

/// The events for a receiver, up to the end of its claim.
fn events(
    news: impl Stream<Item = News> + Unpin,
    name: String,
    id: Option<String>,
    fill: Fill,
) -> impl Stream<Item = Event> {
    let superseded = format!("a newer receiver took over the inbox of '{name}': run one receiver for each name");
    stream::unfold(Some((news, fill, false)), move |state| {
        let (id, superseded) = (id.clone(), superseded.clone());
        async move {
            let (mut news, mut fill, mut is_held) = state?;
            let end =
                |name, detail| Some((Event::default().event(name).data(json!({ "detail": detail }).to_string()), None));
            loop {
                match news.next().await? {
                    News::Held => is_held = true,
                    News::Filled(now) => fill = now,
                    News::Superseded => return end("superseded", superseded),
                    News::Lost(detail) => return end("lost", detail),
                }
                if is_held {
                    let facts = json!({ "inbox": id, "waiting": fill.waiting, "last": fill.last.0 });
                    return Some((Event::default().event("held").data(facts.to_string()), Some((news, fill, true))));
                }
            }
        }
    })
}

/// Tells when images have come. It never ends: whatever ends the claim, the home says so.
fn arrivals(mut pages: mpsc::Receiver<WaitingPage>) -> impl Stream<Item = News> {
    let pages = stream::poll_fn(move |context| pages.poll_recv(context));
    pages.map(|page| News::Filled(Fill::of(&page.inbox))).chain(stream::pending())
}

/// Holds a claim at the home.
struct Holder {
    caller: Arc<Caller>,
    name: String,
    inbox: InboxId,
    _permit: Permit,
}

impl Holder {
    /// Claims the inbox only once the answer is being sent. A request that waited at a frozen gateway has been given up by then,
    /// and must not end the claim that its receiver has made elsewhere.
    fn news(self) -> impl Stream<Item = News> {
        let (teller, mut news) = mpsc::channel(1);
        let mut unstarted = Some((self, teller));
        stream::poll_fn(move |context| {
            if let Some((holder, teller)) = unstarted.take() {
                // Without a thread the channel closes.
                drop(thread::Builder::new().name("http-claim".to_owned()).spawn(move || holder.run(&teller)));
            }
            let failed = || News::Lost("this gateway cannot start a thread; try another one".to_owned());
            news.poll_recv(context).map(|news| Some(news.unwrap_or_else(failed)))
        })
    }

    fn run(self, teller: &mpsc::Sender<News>) {
        let end = match self.hold(teller) {
            Ok(()) => News::Lost("the server of this inbox has changed or failed; claim it again".to_owned()),
            Err(ClientError::Session(SessionFailure::Superseded { .. })) => News::Superseded,
            Err(error) => News::Lost(error.to_string()),
        };
        // Fails only if the receiver has gone.
        let _ = teller.blocking_send(end);
    }

    /// Returns when the receiver has gone, or the connection to the home.
    fn hold(&self, teller: &mpsc::Sender<News>) -> Result<(), ClientError> {
        let options = self.caller.connecting();
        if let Some(mut claim) = InboxClaim::open(&options, &self.name, self.inbox, || !teller.is_closed())? {
            while teller.blocking_send(News::Held).is_ok() && claim.keep(CONFIRM_EVERY)? {}
        }
        Ok(())
    }
}
