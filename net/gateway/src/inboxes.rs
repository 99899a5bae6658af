//! Inboxes: registering and listing them, and acknowledging their images.

use std::sync::Arc;

use axum::Json;
use axum::body::to_bytes;
use axum::extract::{Request, State};
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post, put};
use client::Client;
use proto::ids::InboxSeq;
use proto::inboxes::InboxStatus;
use proto::limits::RECEIVERS_MAX;
use proto::name::check_receiver;
use serde::Deserialize;
use serde_json::{Value, json};
use utoipa_axum::router::OpenApiRouter;

use crate::limits::{JSON_BYTES_MAX, LIST_MAX};
use crate::problem::{Path, Problem, Query};
use crate::viewer::{Meant, Viewer};
use crate::{Door, Shared, blocking, guard};

/// The routes of this file.
pub fn routes() -> OpenApiRouter<Arc<Door>> {
    OpenApiRouter::new()
        .route("/v1/inboxes", get(inboxes))
        .route("/v1/inboxes/{name}", put(register).get(list))
        .route("/v1/inboxes/{name}/ack", post(acknowledge))
        .route("/v1/keys", get(keys))
}

/// The query of `register`.
#[derive(Deserialize)]
pub struct Registering {
    /// The public key for which images are to be sealed.
    key: Option<String>,
}

/// `PUT /v1/inboxes/NAME`.
pub async fn register(
    State(door): Shared,
    Path(name): Path<String>,
    Query(Registering { key }): Query<Registering>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let caller = door.callers.of(guard::token(&headers)?)?;
    if let Some(Err(error)) = key.as_deref().map(seal::check_public) {
        return Err(Problem::bad(error));
    }
    let registered = name.clone();
    let register = move |client: &mut Client| match &key {
        Some(key) => client.register_sealed(&registered, key),
        None => client.register(&registered),
    };
    blocking(move || caller.ask(register)).await??;
    Ok(Json(json!({ "name": name })).into_response())
}

/// The query of `keys`.
#[derive(Deserialize)]
pub struct Receivers {
    to: String,
}

/// `GET /v1/keys`: for which public keys images must be sealed.
pub async fn keys(
    State(door): Shared,
    Query(Receivers { to }): Query<Receivers>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let caller = door.callers.of(guard::token(&headers)?)?;
    let names = names_of(&to);
    if names.len() > RECEIVERS_MAX {
        return Err(Problem::bad(format!("an image has at most {RECEIVERS_MAX} receivers")));
    }
    for name in &names {
        check_receiver(name).map_err(|error| Problem::bad(format!("to: {name:?}: {error}")))?;
    }
    let asked = names.clone();
    let seals = blocking(move || caller.ask(|client| client.seals(&asked))).await??;
    let key = |(name, seal): (&String, &String)| json!({ "name": name, "key": key_of(seal) });
    Ok(Json(json!({ "keys": names.iter().zip(&seals).map(key).collect::<Vec<_>>() })).into_response())
}

/// The public key of a receiver, or null.
fn key_of(seal: &str) -> Option<&str> {
    (!seal.is_empty()).then_some(seal)
}

/// Names that are separated by commas, each once.
pub fn names_of(text: &str) -> Vec<String> {
    let mut names: Vec<String> = Vec::new();
    for name in text.split(',').map(str::trim) {
        if !names.iter().any(|known| known == name) {
            names.push(name.to_owned());
        }
    }
    names
}

/// The query of `inboxes`.
#[derive(Deserialize)]
pub struct Names {
    #[serde(default)]
    prefix: String,
    #[serde(default)]
    after: String,
}

/// `GET /v1/inboxes`: who is registered, and what waits for them.
pub async fn inboxes(State(door): Shared, Query(names): Query<Names>, headers: HeaderMap) -> Result<Response, Problem> {
    let caller = door.callers.of(guard::token(&headers)?)?;
    let page = blocking(move || caller.ask(|client| client.inboxes(&names.prefix, &names.after))).await??;
    let inbox = |inbox: &InboxStatus| {
        json!({
            "name": inbox.name, "received_upto": inbox.acked.0, "waiting": inbox.images, "bytes": inbox.bytes,
            "key": key_of(&inbox.seal), "href": format!("/v1/inboxes/{}", inbox.name),
        })
    };
    let last = page.inboxes.last().filter(|_| page.more);
    let list = json!({
        "inboxes": page.inboxes.iter().map(inbox).collect::<Vec<_>>(),
        "next_after": last.map(|last| &last.name),
    });
    Ok(Json(list).into_response())
}

/// The query of `list` and `events`.
#[derive(Deserialize)]
pub struct Listing {
    pub after: Option<u64>,
    limit: Option<usize>,
}

/// `GET /v1/inboxes/NAME`: the images that wait. They stay.
pub async fn list(
    State(door): Shared,
    Path(name): Path<String>,
    Query(query): Query<Listing>,
    Query(meant): Query<Meant>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let caller = door.callers.of(guard::token(&headers)?)?;
    let limit = query.limit.unwrap_or(LIST_MAX);
    if limit == 0 || limit > LIST_MAX {
        return Err(Problem::bad(format!("limit is 1 to {LIST_MAX}")));
    }
    let mut viewer = Viewer { caller, name, meant };
    let page = viewer.page(InboxSeq(query.after.unwrap_or(0)), true).await?;
    let images: Vec<Value> = page.images.iter().take(limit).map(|image| viewer.describe(image)).collect();
    let has_more = page.has_more() || page.images.len() > limit;
    let last = page.images.iter().take(limit).next_back().filter(|_| has_more);
    let list = json!({
        "name": viewer.name,
        "inbox": viewer.meant.inbox,
        "received_upto": page.inbox.acked.0,
        "waiting": page.inbox.images,
        "bytes": page.inbox.bytes,
        "key": key_of(&page.inbox.seal),
        "images": images,
        "next_after": last.map(|image| image.seq.0),
    });
    Ok(Json(list).into_response())
}

/// The body of `acknowledge`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Upto {
    upto: u64,
}

/// `POST /v1/inboxes/NAME/ack`: the images up to a place were received.
pub async fn acknowledge(
    State(door): Shared,
    Path(name): Path<String>,
    Query(meant): Query<Meant>,
    request: Request,
) -> Result<Response, Problem> {
    let caller = door.callers.of(guard::token(request.headers())?)?;
    let expected = |_| Problem::bad("expected a body like {\"upto\": 17}");
    let body = to_bytes(request.into_body(), JSON_BYTES_MAX).await.map_err(Problem::bad)?;
    let Upto { upto } = serde_json::from_slice(&body).map_err(expected)?;
    let acknowledge = move || {
        let (inbox, cluster) = caller.ask(|client| Ok((client.inbox(&name)?, client.cluster())))?;
        meant.check(cluster, &inbox)?;
        // Images that come later are not meant.
        let upto = InboxSeq(upto.min(inbox.acked.0 + inbox.images));
        if upto <= inbox.acked {
            // The key of a link gets an empty status for inboxes that it may not read.
            if caller.has_key() && inbox.acked.0 + inbox.images == 0 {
                caller.ask(|client| client.waiting(&name, upto, false))?;
            }
            return Ok(inbox);
        }
        caller.ask(|client| client.drop_images(&inbox, upto, |_| {})).map(|dropped| dropped.left)
    };
    let left = blocking(acknowledge).await??;
    Ok(Json(json!({ "received_upto": left.acked.0, "waiting": left.images })).into_response())
}
