//! Claims, which give an inbox one receiver at a time, also among receivers that use HTTP.
//!
//! ```text
//! POST /v1/inboxes/NAME/claim --> held, held, ... --> superseded    a newer receiver took over: stop
//!                                                 --> lost          the home changed or failed: claim again, at any gateway
//! ```
//! A claim is a subscription at the inbox's home that takes no images, so it meets `helio inbox` and the claims of all other
//! gateways there. The newest one wins, so a dead or frozen receiver keeps nobody out. A claim is one request with an endless
//! answer, so it needs no balancer to find the same gateway twice. The other routes do not ask for a claim.
//!
//! Each claim has a connection to the home.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Response};
use futures_lite::{Stream, StreamExt, stream};
use heliograph::connecting::actions::SessionFailure;
use heliograph::{AsyncInboxClaim, ClientError, StandbyReceiver};
use proto::ids::{InboxId, InboxSeq};
use proto::inboxes::InboxStatus;
use serde::Deserialize;
use serde_json::{Value, json};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::http::watch::WatchPager;
use crate::shared::callers::KeyClient;
use crate::shared::gateway::{Gateway, GatewayState};
use crate::shared::inbox_view::{ExpectedInbox, InboxView};
use crate::shared::limits::CLAIM_GAP;
use crate::shared::openapi::Name;
use crate::shared::problem::{Path, Problem, ProblemReason, Query};

/// How often a claim is confirmed. The modules begin no image when two confirmations are missing.
const CONFIRM_EVERY: Duration = Duration::from_secs(1);

pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    OpenApiRouter::new().routes(routes!(claim))
}

#[derive(Deserialize)]
struct ClaimParams {
    inbox: Option<String>,
    receiver: Option<String>,
}

/// What happens to a claim.
enum ClaimEvent {
    Held,
    Filled(InboxFill),
    Superseded,
    Lost { detail: String, reason: Option<ProblemReason> },
}

/// How full an inbox is.
#[derive(Clone, Copy)]
struct InboxFill {
    waiting: u64,
    /// The place of the newest image, received or not.
    last: InboxSeq,
}

impl InboxFill {
    fn from_status(inbox: &InboxStatus) -> InboxFill {
        InboxFill { waiting: inbox.images, last: InboxSeq(inbox.acked.0 + inbox.images) }
    }
}

/// Becomes the one receiver of a name
///
/// Ends the receiver before it, also `helio inbox`, and lasts until the connection is closed. The event `held` comes each second
/// and when images arrive, with `inbox`, the number that is `waiting`, and the `last` place. The stream ends with `superseded`
/// when a newer receiver takes over: stop then. After `lost`, any other end, or a silence of 10 s, claim again. Both ends
/// have a `detail`, and `lost` may have a `reason`, as a Problem does.
#[utoipa::path(
    post, path = "/v1/inboxes/{name}/claim", tag = "images",
    params(
        ("name" = Name, Path, description = "The receiver."),
        ("inbox" = Option<String>, Query, nullable = false, description = "The id of the inbox that is meant; 409 if the name has another."),
        ("receiver" = Option<String>, Query, nullable = false, description = "The name under which it stood by. The claim ends when it loses its turn."),
    ),
    responses((status = 200, description = "Server-sent events.", content_type = "text/event-stream", body = String)),
)]
async fn claim(
    State(gateway): GatewayState,
    Path(name): Path<String>,
    Query(params): Query<ClaimParams>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let caller = gateway.authenticate(&headers)?;
    let mut view =
        InboxView { caller: caller.clone(), name: name.clone(), expected: ExpectedInbox { inbox: params.inbox } };
    // Check the request before claiming: a refused one must not end the current receiver.
    let status = view.page(InboxSeq(0), true).await?.inbox;
    // Refuse now: the stream could only say `lost`, after which receivers claim again.
    if caller.has_key() && caller.status().await?.grant.is_some_and(|grant| !grant.may_receive(&name)) {
        let text = format!("this key may only read '{name}': list or find its images, which changes nothing");
        return Err(Problem::new(StatusCode::FORBIDDEN, text));
    }
    let id = view.expected.inbox.clone();
    let fill = InboxFill::from_status(&status);
    let pages = WatchPager::new(view, fill.last, CLAIM_GAP, gateway.waiting.permit(caller.owner(&name), 2)?);
    let standby = params.receiver.map(|receiver| StandbyReceiver {
        name: name.clone(),
        receiver,
        is_active: true,
        is_by_gateway: true,
    });
    let news = if let Some(standby) = &standby
        && !caller.client()?.ask_for_turn(standby.clone()).await?
    {
        stream::once(ClaimEvent::Superseded).boxed()
    } else {
        let turn = stream::once_future(end_of_turn(Arc::clone(&caller), standby));
        let keeper = ClaimKeeper { caller, name: name.clone(), inbox: status.inbox, claim: None };
        keeper.news().or(turn).or(arrivals(pages)).boxed()
    };
    let events = events(news, name, id, fill).map(Ok::<_, Infallible>);
    // Otherwise nginx gathers the stream in its buffers, and other proxies do to compress it.
    let unbuffered = [("x-accel-buffering", "no"), ("cache-control", "no-cache, no-transform")];
    Ok((unbuffered, Sse::new(events)).into_response())
}

/// The events for a receiver, up to the end of its claim.
fn events(
    news: impl Stream<Item = ClaimEvent> + Unpin,
    name: String,
    id: Option<String>,
    fill: InboxFill,
) -> impl Stream<Item = Event> {
    let superseded = format!("a newer receiver took over the inbox of '{name}': run one receiver for each name");
    stream::unfold(Some((news, fill, false)), move |state| {
        let id = id.clone();
        let superseded = superseded.clone();
        async move {
            let (mut news, mut fill, mut is_held) = state?;
            let end = |name, facts: Value| Some((Event::default().event(name).data(facts.to_string()), None));
            loop {
                match news.next().await? {
                    ClaimEvent::Held => is_held = true,
                    ClaimEvent::Filled(now) => fill = now,
                    ClaimEvent::Superseded => return end("superseded", json!({ "detail": superseded })),
                    ClaimEvent::Lost { detail, reason: None } => return end("lost", json!({ "detail": detail })),
                    ClaimEvent::Lost { detail, reason } => {
                        return end("lost", json!({ "detail": detail, "reason": reason }));
                    }
                }
                if is_held {
                    let facts = json!({ "inbox": id, "waiting": fill.waiting, "last": fill.last.0 });
                    return Some((Event::default().event("held").data(facts.to_string()), Some((news, fill, true))));
                }
            }
        }
    })
}

/// Yields an event when images arrive. It never ends: only the home reports the end of a claim.
fn arrivals(pages: WatchPager) -> impl Stream<Item = ClaimEvent> {
    stream::unfold(pages, |mut pages| async move {
        match pages.next().await {
            Some(page) => Some((ClaimEvent::Filled(InboxFill::from_status(&page.inbox)), pages)),
            None => std::future::pending().await,
        }
    })
}

/// Returns when the leader says that a receiver which stood by has lost its turn.
async fn end_of_turn(caller: Arc<KeyClient>, standby: Option<StandbyReceiver>) -> ClaimEvent {
    let Some(standby) = standby else { return std::future::pending().await };
    loop {
        tokio::time::sleep(CONFIRM_EVERY).await;
        if let Ok(mut client) = caller.client()
            && matches!(client.ask_for_turn(standby.clone()).await, Ok(false))
        {
            return ClaimEvent::Superseded;
        }
    }
}

/// Holds a claim at the home.
struct ClaimKeeper {
    caller: Arc<KeyClient>,
    name: String,
    inbox: InboxId,
    claim: Option<Box<AsyncInboxClaim>>,
}

impl ClaimKeeper {
    /// Claims the inbox only once the answer is being sent. A request that waited at a frozen gateway has been given up by then,
    /// and must not end the claim that its receiver has made elsewhere.
    fn news(self) -> impl Stream<Item = ClaimEvent> {
        stream::unfold(self, |mut keeper| async move {
            let news = match keeper.hold().await {
                Ok(true) => ClaimEvent::Held,
                Ok(false) => ClaimEvent::Lost {
                    detail: "the server of this inbox has changed or failed; claim it again".to_owned(),
                    reason: None,
                },
                Err(ClientError::Session(SessionFailure::Superseded { .. })) => ClaimEvent::Superseded,
                Err(error) => ClaimEvent::Lost { detail: error.to_string(), reason: ProblemReason::from_error(&error) },
            };
            Some((news, keeper))
        })
    }

    /// Opens the claim, or holds it until the next confirmation is due. False if the connection to the home is lost.
    async fn hold(&mut self) -> Result<bool, ClientError> {
        if let Some(claim) = &mut self.claim {
            return claim.keep(CONFIRM_EVERY).await;
        }
        let options = self.caller.connect_options();
        self.claim = Some(Box::new(Box::pin(AsyncInboxClaim::open(&options, &self.name, self.inbox)).await?));
        Ok(true)
    }
}
