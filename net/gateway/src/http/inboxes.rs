//! Inboxes: registering and listing them, and acknowledging their images.

#![allow(unused_qualifications)] // In what `utoipa::path` makes of a struct of parameters.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::shared::cluster_name::ClusterName;
use crate::shared::proof::{Seen, check_reached, restored};
use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use client::ClientError;
use headers::{HeaderMapExt, IfMatch, IfNoneMatch};
use proto::error::Refusal;
use proto::ids::InboxSeq;
use proto::inboxes::InboxStatus;
use serde::{Deserialize, Serialize};
use serde_json::Number;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::http::receivers;
use crate::http::rules::Standing;
use crate::shared::body::content::Content;
use crate::shared::body::unused::UnusedBody;
use crate::shared::callers::{self, Caller};
use crate::shared::description::{filter_of, labels_of};
use crate::shared::door::{Door, Shared};
use crate::shared::limits::{JSON_BYTES_MAX, LIST_MAX};
use crate::shared::openapi::{Filter, Name, Receivers};
use crate::shared::problem::{Notes, Path, Problem, Query};
use crate::shared::viewer::{Image, List, Meant, Viewer};
use crate::shared::way::receivers_of;

/// The routes of this file.
pub fn routes() -> OpenApiRouter<Arc<Door>> {
    OpenApiRouter::new()
        .routes(routes!(inboxes))
        .routes(routes!(register, list))
        .routes(routes!(acknowledge))
        .routes(routes!(keys))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct Registering {
    /// Accept only images that are sealed for this public key, as `age-keygen` makes it.
    #[param(nullable = false, pattern = "^age1[a-z0-9]{58}$")]
    key: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct Registered {
    name: String,
    /// What was ignored, if anything.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
}

/// Register a receiver
#[utoipa::path(
    put, path = "/v1/inboxes/{name}", tag = "images",
    params(("name" = Name, Path, description = "The receiver."), Registering),
    responses((status = 200, description = "It is registered; a known name keeps its inbox.", body = Registered)),
)]
async fn register(
    State(door): Shared,
    Path(name): Path<String>,
    Query(Registering { key }): Query<Registering>,
    notes: Notes,
    headers: HeaderMap,
    _: UnusedBody,
) -> Result<Json<Registered>, Problem> {
    let caller = door.callers.of(callers::token(&headers)?)?;
    if let Some(Err(error)) = key.as_deref().map(seal::check_public) {
        return Err(Problem::bad(error));
    }
    check_conditions(&caller, &name, &headers).await?;
    match &key {
        Some(key) => caller.client()?.register_sealed(&name, key).await?,
        None => caller.client()?.register(&name).await?,
    };
    Ok(Json(Registered { name, notes: notes.texts() }))
}

/// The preconditions of a request that changes an inbox. It has no ETag, so only `*` can match: if the name is registered.
async fn check_conditions(caller: &Arc<Caller>, name: &str, headers: &HeaderMap) -> Result<(), Problem> {
    let failed = |text: &str| Err(Problem::new(StatusCode::PRECONDITION_FAILED, text));
    let wants_known = match headers.typed_get::<IfMatch>() {
        Some(tags) if !tags.is_any() => return failed("an inbox has no ETag for If-Match: use ?inbox=ID"),
        tags => tags.is_some(),
    };
    let wants_unknown = headers.typed_get() == Some(IfNoneMatch::any());
    if !wants_known && !wants_unknown {
        return Ok(());
    }
    match caller.client()?.inbox(name).await.map_err(Problem::from) {
        Ok(_) if wants_unknown => failed("the name is registered, and If-None-Match asks that it is not"),
        Err(problem) if problem.status != StatusCode::NOT_FOUND => Err(problem),
        Err(_) if wants_known => failed("the name is not registered, and If-Match asks that it is"),
        _ => Ok(()),
    }
}

#[derive(Deserialize)]
struct To {
    to: String,
}

#[derive(Serialize, ToSchema)]
struct Keys {
    keys: Vec<ReceiverKey>,
    /// What was ignored, if anything.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
}

#[derive(Serialize, ToSchema)]
struct ReceiverKey {
    name: String,
    key: Key,
}

/// The public key for which images must be sealed, as `age` writes it; null if they need not be.
#[derive(Serialize, ToSchema)]
struct Key(Option<String>);

impl Key {
    fn of(seal: &str) -> Key {
        Key((!seal.is_empty()).then(|| seal.to_owned()))
    }
}

/// Ask for which public keys images must be sealed
#[utoipa::path(
    get, path = "/v1/keys", tag = "images",
    params(("to" = Receivers, Query, description = "Who receives.")),
    responses((status = 200, description = "The key of each receiver.", body = Keys)),
)]
async fn keys(
    State(door): Shared,
    Query(To { to }): Query<To>,
    notes: Notes,
    headers: HeaderMap,
) -> Result<Json<Keys>, Problem> {
    let caller = door.callers.of(callers::token(&headers)?)?;
    let names = receivers_of(&to)?;
    let seals = caller.client()?.seals(&names).await?;
    let keys = names.into_iter().zip(&seals).map(|(name, seal)| ReceiverKey { name, key: Key::of(seal) }).collect();
    Ok(Json(Keys { keys, notes: notes.texts() }))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct Names {
    /// Only names that begin with this.
    #[serde(default)]
    #[param(pattern = "^[A-Za-z0-9._@/-]{0,161}$")]
    prefix: String,
    /// Only names after this one.
    #[serde(default)]
    #[param(pattern = "^[A-Za-z0-9._@/-]{0,161}$")]
    after: String,
    /// Also count who is connected. That takes a question to several nodes.
    #[serde(default)]
    receivers: bool,
}

// The patterns are the rule of `check_prefix`. An annotation can only have the number itself.
const _: () = assert!(proto::limits::INNER_NAME_BYTES_MAX == 161);

#[derive(Serialize, ToSchema)]
struct Inboxes {
    inboxes: Vec<Inbox>,
    /// The `after` of the next page; null on the last one.
    #[schema(required = true)]
    next_after: Option<String>,
    /// What was ignored, if anything.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
}

#[derive(Serialize, ToSchema)]
struct Inbox {
    name: String,
    received_upto: u64,
    waiting: u64,
    bytes: u64,
    key: Key,
    #[serde(flatten)]
    standing: Standing,
    /// Its connected receivers, or the workers of a pool. Only if the request asks for them, and the node that knows them answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    receivers: Option<u64>,
    /// Where its images are listed, from the root of the gateway: put the path prefix of a proxy in front.
    href: String,
}

/// List receivers, and how much waits for each
#[utoipa::path(
    get, path = "/v1/inboxes", tag = "images", params(Names),
    responses((status = 200, description = "Receivers by name.", body = Inboxes)),
)]
async fn inboxes(
    State(door): Shared,
    Query(names): Query<Names>,
    notes: Notes,
    headers: HeaderMap,
) -> Result<Json<Inboxes>, Problem> {
    let caller = door.callers.of(callers::token(&headers)?)?;
    let page = caller.client()?.inboxes(&names.prefix, &names.after).await?;
    let mut counts = BTreeMap::new();
    if names.receivers {
        counts = receivers::count(&caller, &page.inboxes, (&names.prefix, &names.after)).await;
    }
    let inbox = |inbox: &InboxStatus| Inbox {
        name: inbox.name.clone(),
        received_upto: inbox.acked.0,
        waiting: inbox.images,
        bytes: inbox.bytes,
        key: Key::of(&inbox.seal),
        standing: Standing::of(inbox),
        receivers: counts.get(&inbox.name).copied(),
        href: format!("/v1/inboxes/{}", inbox.name),
    };
    let next_after = page.inboxes.last().filter(|_| page.more).map(|last| last.name.clone());
    Ok(Json(Inboxes { inboxes: page.inboxes.iter().map(inbox).collect(), next_after, notes: notes.texts() }))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct Listing {
    /// Only images after this place.
    #[serde(default)]
    after: u64,
    /// At most so many.
    #[param(nullable = false, minimum = 1, maximum = 256)]
    limit: Option<usize>,
}

// An annotation can only have the number itself.
const _: () = assert!(LIST_MAX == 256);

#[derive(Serialize, ToSchema)]
struct Waiting {
    name: String,
    /// The id of the inbox, among all clusters. Places count only together with it.
    inbox: String,
    received_upto: u64,
    waiting: u64,
    bytes: u64,
    key: Key,
    #[serde(flatten)]
    standing: Standing,
    /// The labels that the request asked for. A gateway that cannot filter leaves this out.
    filter: BTreeMap<String, String>,
    images: Vec<Image>,
    /// The `after` of the next page; null on the last one. With a filter, more may follow an empty page.
    #[schema(required = true)]
    next_after: Option<u64>,
    /// What was ignored, if anything.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
}

/// List images that wait; they stay
#[utoipa::path(
    get, path = "/v1/inboxes/{name}", tag = "images",
    params(("name" = Name, Path, description = "The receiver."), Listing, Filter, Meant, Seen),
    responses((status = 200, description = "Images in the order in which they arrive.", body = Waiting)),
)]
async fn list(
    State(door): Shared,
    Path(name): Path<String>,
    Query(query): Query<Listing>,
    (Query(meant), Query(seen)): (Query<Meant>, Query<Seen>),
    uri: Uri,
    notes: Notes,
    headers: HeaderMap,
) -> Result<Json<Waiting>, Problem> {
    let caller = door.callers.of(callers::token(&headers)?)?;
    let limit = query.limit.unwrap_or(LIST_MAX);
    if limit == 0 || limit > LIST_MAX {
        return Err(Problem::bad(format!("limit is 1 to {LIST_MAX}")));
    }
    let wanted = filter_of(&uri)?;
    let names_inbox = meant.inbox.is_some();
    let mut viewer = Viewer { caller, name, meant };
    let List { inbox, images, next_after } = viewer.list(InboxSeq(query.after), &wanted, limit).await?;
    if names_inbox {
        check_reached(&inbox, query.after)?;
    }
    // Otherwise nothing that waits was passed over.
    if seen.at(query.after)?.is_some() && query.after > inbox.acked.0 {
        viewer.check_seen(&inbox, query.after, &seen).await?;
    }
    if !wanted.is_empty() && !inbox.seal.is_empty() {
        notes.add("sealed images are not listed: only their receiver can read their labels");
    }
    Ok(Json(Waiting {
        name: viewer.name,
        inbox: viewer.meant.inbox.expect("a page was read"),
        received_upto: inbox.acked.0,
        waiting: inbox.images,
        bytes: inbox.bytes,
        key: Key::of(&inbox.seal),
        standing: Standing::of(&inbox),
        filter: labels_of(&wanted),
        next_after: next_after.map(|place| place.0),
        images,
        notes: notes.texts(),
    }))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Upto {
    #[schema(value_type = u64)]
    upto: Number,
}

impl Upto {
    /// To JSON Schema, 17.0 is an integer too.
    fn place(self) -> Option<u64> {
        let is_whole = |number: &f64| number.fract() == 0.0 && (0.0..u64::MAX as f64).contains(number);
        self.upto.as_u64().or_else(|| self.upto.as_f64().filter(is_whole).map(|number| number as u64))
    }
}

#[derive(Serialize, ToSchema)]
struct Left {
    received_upto: u64,
    waiting: u64,
    /// What was ignored, if anything.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
}

/// Say that the images up to a place were received; they are retained for as long as the inbox says
#[utoipa::path(
    post, path = "/v1/inboxes/{name}/ack", tag = "images",
    params(("name" = Name, Path, description = "The receiver."), Meant, Seen),
    request_body = Upto,
    responses((status = 200, description = "What is left.", body = Left)),
)]
async fn acknowledge(
    State(door): Shared,
    Path(name): Path<String>,
    (Query(meant), Query(seen)): (Query<Meant>, Query<Seen>),
    notes: Notes,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Left>, Problem> {
    let caller = door.callers.of(callers::token(&headers)?)?;
    let expected = || Problem::bad("expected a body like {\"upto\": 17}");
    let too_large =
        |bytes_max| Problem::bad(format!("expected a body of at most {bytes_max} bytes, like {{\"upto\": 17}}"));
    let mut content = Content::open((&headers, body), (JSON_BYTES_MAX as u64, too_large), &notes)?;
    let mut text = Vec::new();
    while let Some(piece) = content.next().await? {
        text.extend_from_slice(&piece);
    }
    let upto = serde_json::from_slice(&text).ok().and_then(Upto::place).ok_or_else(expected)?;
    check_conditions(&caller, &name, &headers).await?;
    let mut client = caller.client()?;
    let mut inbox = client.inbox(&name).await?;
    meant.check(ClusterName::of(&client), &name, inbox.inbox)?;
    if inbox.pool.is_some() {
        let text = format!("'{name}' is a pool: lease and finish its images under /v1/pools/{name}");
        return Err(Problem::new(StatusCode::CONFLICT, text));
    }
    seen.check_covers(upto)?;
    let witness = seen.at(upto)?;
    if (witness.is_some() || meant.inbox.is_some()) && check_reached(&inbox, upto).is_err() {
        // A leader that was deposed may only lack the image.
        inbox = client.waiting(&name, InboxSeq(u64::MAX), true).await?.inbox;
        check_reached(&inbox, upto)?;
    }
    // Images that come later are not meant.
    let upto = InboxSeq(upto.min(inbox.acked.0 + inbox.images));
    if let Some(witness) = witness.filter(|_| upto > inbox.acked) {
        inbox = client.acknowledge(&inbox, witness).await.map_err(|error| match error {
            ClientError::Refused { refusal: Refusal::NotWaiting, .. } => restored(&name),
            error => error.into(),
        })?;
    } else if upto > inbox.acked {
        inbox = client.drop_images(&inbox, upto, |_| {}).await?.left;
    } else if inbox.acked.0 + inbox.images == 0 {
        // A route has an empty status, too. So has an inbox that the key of a link may not read.
        client.waiting(&name, upto, false).await?;
    }
    Ok(Json(Left { received_upto: inbox.acked.0, waiting: inbox.images, notes: notes.texts() }))
}
