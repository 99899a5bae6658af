//! Inboxes: registering and listing them, and acknowledging their images.

#![allow(unused_qualifications)] // In what `utoipa::path` makes of a struct of parameters.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::shared::cluster_identity::ClusterIdentity;
use crate::shared::proof::{AckCoverage, ProofParams, check_reached, restored};
use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use headers::{HeaderMapExt, IfMatch, IfNoneMatch};
use heliograph::ClientError;
use proto::ids::InboxSeq;
use proto::inboxes::InboxStatus;
use proto::refusal::Refusal;
use serde::{Deserialize, Serialize};
use serde_json::Number;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::http::receivers;
use crate::http::rules::InboxSummary;
use crate::shared::body::content::RequestBody;
use crate::shared::body::unused::UnusedBody;
use crate::shared::callers::KeyClient;
use crate::shared::description::{label_filter, labels_of};
use crate::shared::gateway::{Gateway, GatewayState};
use crate::shared::inbox_view::{ExpectedInbox, Image, ImagePage, InboxView};
use crate::shared::limits::{JSON_BYTES_MAX, LIST_MAX};
use crate::shared::openapi::{LabelParams, Name, Receivers};
use crate::shared::problem::{Notes, Path, Problem, Query};
use crate::shared::submission::parse_receivers;

pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    OpenApiRouter::new()
        .routes(routes!(inboxes))
        .routes(routes!(register, list))
        .routes(routes!(acknowledge))
        .routes(routes!(keys))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct RegisterParams {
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
    params(("name" = Name, Path, description = "The receiver."), RegisterParams),
    responses((status = 200, description = "It is registered; a known name keeps its inbox.", body = Registered)),
)]
async fn register(
    State(gateway): GatewayState,
    Path(name): Path<String>,
    Query(RegisterParams { key }): Query<RegisterParams>,
    notes: Notes,
    headers: HeaderMap,
    _: UnusedBody,
) -> Result<Json<Registered>, Problem> {
    let caller = gateway.authenticate(&headers)?;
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

/// Checks the preconditions of a request that changes an inbox. An inbox has no ETag, so only `*` can match: if the
/// name is registered.
async fn check_conditions(caller: &Arc<KeyClient>, name: &str, headers: &HeaderMap) -> Result<(), Problem> {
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
struct KeysParams {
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
    fn from_seal(seal: &str) -> Key {
        if seal.is_empty() { Key(None) } else { Key(Some(seal.to_owned())) }
    }
}

/// Ask for which public keys images must be sealed
#[utoipa::path(
    get, path = "/v1/keys", tag = "images",
    params(("to" = Receivers, Query, description = "Who receives.")),
    responses((status = 200, description = "The key of each receiver.", body = Keys)),
)]
async fn keys(
    State(gateway): GatewayState,
    Query(KeysParams { to }): Query<KeysParams>,
    notes: Notes,
    headers: HeaderMap,
) -> Result<Json<Keys>, Problem> {
    let caller = gateway.authenticate(&headers)?;
    let names = parse_receivers(&to)?;
    let seals = caller.client()?.seals(&names).await?;
    let keys =
        names.into_iter().zip(&seals).map(|(name, seal)| ReceiverKey { name, key: Key::from_seal(seal) }).collect();
    Ok(Json(Keys { keys, notes: notes.texts() }))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct InboxListParams {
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

// The patterns above repeat the rule of `check_prefix`. A utoipa attribute takes only a literal.
const _: () = assert!(proto::limits::INTERNAL_NAME_BYTES_MAX == 161);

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
    summary: InboxSummary,
    /// Its connected receivers, or the workers of a pool. Only if the request asks for them, and the node that knows them answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    receivers: Option<u64>,
    /// Where its images are listed, from the root of the gateway: put the path prefix of a proxy in front.
    href: String,
}

/// List receivers, and how much waits for each
#[utoipa::path(
    get, path = "/v1/inboxes", tag = "images", params(InboxListParams),
    responses((status = 200, description = "Receivers by name.", body = Inboxes)),
)]
async fn inboxes(
    State(gateway): GatewayState,
    Query(names): Query<InboxListParams>,
    notes: Notes,
    headers: HeaderMap,
) -> Result<Json<Inboxes>, Problem> {
    let caller = gateway.authenticate(&headers)?;
    let page = caller.client()?.inboxes(&names.prefix, &names.after).await?;
    let mut counts = BTreeMap::new();
    if names.receivers {
        counts = receivers::count(&caller, &page.inboxes, &names.prefix, &names.after).await;
    }
    let inbox = |inbox: &InboxStatus| Inbox {
        name: inbox.name.clone(),
        received_upto: inbox.acked.0,
        waiting: inbox.images,
        bytes: inbox.bytes,
        key: Key::from_seal(&inbox.seal),
        summary: InboxSummary::from_status(inbox),
        receivers: counts.get(&inbox.name).copied(),
        href: format!("/v1/inboxes/{}", inbox.name),
    };
    let next_after = if page.more { page.inboxes.last().map(|last| last.name.clone()) } else { None };
    Ok(Json(Inboxes { inboxes: page.inboxes.iter().map(inbox).collect(), next_after, notes: notes.texts() }))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct ImageListParams {
    /// Only images after this place. Give its `proof` too, unless it is acknowledged.
    #[serde(default)]
    after: u64,
    /// At most so many.
    #[param(nullable = false, minimum = 1, maximum = 256)]
    limit: Option<usize>,
}

// The attribute above repeats this limit, since utoipa takes only a literal.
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
    summary: InboxSummary,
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
    params(("name" = Name, Path, description = "The receiver."), ImageListParams, LabelParams, ExpectedInbox, ProofParams),
    responses((status = 200, description = "Images in the order in which they arrive.", body = Waiting)),
)]
async fn list(
    State(gateway): GatewayState,
    Path(name): Path<String>,
    Query(query): Query<ImageListParams>,
    Query(expected): Query<ExpectedInbox>,
    Query(proofs): Query<ProofParams>,
    uri: Uri,
    notes: Notes,
    headers: HeaderMap,
) -> Result<Json<Waiting>, Problem> {
    let caller = gateway.authenticate(&headers)?;
    let limit = query.limit.unwrap_or(LIST_MAX);
    if limit == 0 || limit > LIST_MAX {
        return Err(Problem::bad(format!("limit is 1 to {LIST_MAX}")));
    }
    let wanted = label_filter(&uri)?;
    let names_inbox = expected.inbox.is_some();
    let mut view = InboxView { caller, name, expected };
    let ImagePage { inbox, mut images, next_after } = view.list(InboxSeq(query.after), &wanted, limit).await?;
    if names_inbox {
        check_reached(&inbox, query.after)?;
    }
    let mut coverage = AckCoverage::new(&inbox);
    // The proof matters only if `after` skips waiting images.
    if proofs.at(query.after)?.is_some() && query.after > inbox.acked.0 {
        view.check_proof(&inbox, query.after, &proofs).await?;
        if let Some(coverage) = &mut coverage {
            coverage.continue_after(InboxSeq(query.after), proofs.left_out()?);
        }
    }
    view.add_ack_links(&mut images, coverage.as_mut());
    if !wanted.is_empty() && !inbox.seal.is_empty() {
        notes.add("sealed images are not listed: only their receiver can read their labels");
    }
    Ok(Json(Waiting {
        name: view.name,
        inbox: view.expected.inbox.expect("a page was read"),
        received_upto: inbox.acked.0,
        waiting: inbox.images,
        bytes: inbox.bytes,
        key: Key::from_seal(&inbox.seal),
        summary: InboxSummary::from_status(&inbox),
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
    /// The number as a place. JSON Schema counts 17.0 as an integer too.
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
///
/// The `ack` of a listed image is this request, ready to use. It needs the image's `proof`, and gets 409 if an image
/// before it waits that the list did not show. Without a body, the place is that of the proof.
#[utoipa::path(
    post, path = "/v1/inboxes/{name}/ack", tag = "images",
    params(("name" = Name, Path, description = "The receiver."), ExpectedInbox, ProofParams),
    request_body = Option<Upto>,
    responses((status = 200, description = "What is left.", body = Left)),
)]
async fn acknowledge(
    State(gateway): GatewayState,
    Path(name): Path<String>,
    Query(expected): Query<ExpectedInbox>,
    Query(proofs): Query<ProofParams>,
    notes: Notes,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Left>, Problem> {
    let caller = gateway.authenticate(&headers)?;
    let upto = acknowledged_place(&headers, body, &proofs, &notes).await?;
    // This request evaluates `If-Match` and `If-None-Match`. An inbox has no ETag, so only `*` can match. A condition
    // that fails gets 412.
    check_conditions(&caller, &name, &headers).await?;
    let mut client = caller.client()?;
    let mut inbox = client.inbox(&name).await?;
    expected.check(ClusterIdentity::from_client(&client), &name, inbox.inbox)?;
    if inbox.pool.is_some() {
        let text = format!("'{name}' is a pool: lease and finish its images under /v1/pools/{name}");
        return Err(Problem::new(StatusCode::CONFLICT, text));
    }
    proofs.check_covers(upto)?;
    let image_proof = proofs.at(upto)?;
    let left_out = proofs.left_out()?;
    let is_from_list = image_proof.is_some() || expected.inbox.is_some();
    if is_from_list && check_reached(&inbox, upto).is_err() || left_out > inbox.acked {
        // Read again, confirmed: a deposed leader may just lack the image, or an acknowledgement.
        inbox = client.waiting(&name, InboxSeq(u64::MAX), true).await?.inbox;
        check_reached(&inbox, upto)?;
    }
    // The acknowledgement does not cover images that arrive later.
    if upto.min(inbox.acked.0 + inbox.images) > inbox.acked.0 {
        let image_proof = image_proof.ok_or_else(|| unproven(&name))?;
        if left_out > inbox.acked {
            return Err(unseen(&name, left_out));
        }
        inbox = client.acknowledge(&inbox, image_proof).await.map_err(|error| match error {
            ClientError::Refused { refusal: Refusal::NotWaiting, .. } => restored(&name),
            error => error.into(),
        })?;
    } else if inbox.acked.0 + inbox.images == 0 {
        // Let a listing report the error: a route has an empty status too, as has an inbox that a link's key may not
        // read.
        client.waiting(&name, InboxSeq(0), false).await?;
    }
    Ok(Json(Left { received_upto: inbox.acked.0, waiting: inbox.images, notes: notes.texts() }))
}

/// The place in the body of an acknowledgement, or else that of its one proof.
async fn acknowledged_place(
    headers: &HeaderMap,
    body: Body,
    proofs: &ProofParams,
    notes: &Notes,
) -> Result<u64, Problem> {
    let too_large =
        |bytes_max| Problem::bad(format!("expected a body of at most {bytes_max} bytes, like {{\"upto\": 17}}"));
    let mut content = RequestBody::open(headers, body, JSON_BYTES_MAX as u64, too_large, notes)?;
    let mut text = Vec::new();
    while let Some(piece) = content.next().await? {
        text.extend_from_slice(&piece);
    }
    // Some clients add `{}` to every request.
    if let (b"" | b"{}", [only]) = (text.trim_ascii(), &proofs.image_proofs()?[..]) {
        return Ok(only.place.0);
    }
    let expected = || Problem::bad("expected the `ack` link of a listed image, or a body like {\"upto\": 17}");
    serde_json::from_slice(&text).ok().and_then(Upto::place).ok_or_else(expected)
}

fn unproven(name: &str) -> Problem {
    Problem::bad(format!(
        "a place alone may have come to mean another image, so nothing was acknowledged: POST to the `ack` link that \
         GET /v1/inboxes/{name} gives with the image, or add its `proof` to the query"
    ))
}

fn unseen(name: &str, left_out: InboxSeq) -> Problem {
    let text = format!(
        "this would also remove the image at place {left_out}, which the list left out, so nothing was acknowledged: \
         list GET /v1/inboxes/{name} without a filter, and give a `proof` with `after`"
    );
    Problem::new(StatusCode::CONFLICT, text)
}
