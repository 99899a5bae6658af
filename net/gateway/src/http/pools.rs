//! The routes for a pool's workers: leasing, renewing, finishing and giving back images. The gateway keeps no state for
//! them, so each request may go to any gateway, and may be repeated.

#![allow(unused_qualifications)] // In what `utoipa::path` makes of a struct of parameters.

use std::sync::Arc;
use std::time::Instant;

use crate::shared::cluster_identity::ClusterIdentity;
use crate::shared::proof::ProofParams;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use heliograph::LeaseGrant;
use proto::ids::{ClusterId, InboxId, InboxSeq};
use proto::lease_batches::{LEASE_BATCH_IMAGES_MAX, LeasedImage};
use proto::pools::{GiveBackKind, InboxAction, InboxChanged, PLACES_MAX, truncate_reason};
use proto::workers::{WorkerInfo, name_error};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::shared::body::unused::UnusedBody;
use crate::shared::callers::KeyClient;
use crate::shared::gateway::{Gateway, GatewayState};
use crate::shared::hangup::Hangup;
use crate::shared::ignored_input::NoIgnoredInput;
use crate::shared::inbox_view::{ExpectedInbox, Image, InboxView};
use crate::shared::limits::LEASE_WAIT_MS_MAX;
use crate::shared::openapi::{Binary, Name};
use crate::shared::problem::{Notes, Path, Problem, Query, quoted};
use crate::shared::reader::small_images;

pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    OpenApiRouter::new()
        .routes(routes!(lease))
        .routes(routes!(renew))
        .routes(routes!(give_back))
        .routes(routes!(done))
        .routes(routes!(done_several))
        .routes(routes!(read_several))
        .routes(routes!(retry))
        .routes(routes!(retry_several))
        .routes(routes!(discard))
}

/// The pool that a request means.
pub struct PoolHandle {
    caller: Arc<KeyClient>,
    name: String,
    pub inbox: InboxId,
    /// The inbox's id as responses show it.
    id: String,
    worker: Option<WorkerInfo>,
}

impl PoolHandle {
    /// Resolves the pool. An inbox id in the request is trusted here, since the cluster checks it with each change.
    pub async fn find(caller: Arc<KeyClient>, name: String, expected: &ExpectedInbox) -> Result<PoolHandle, Problem> {
        let named = expected
            .inbox
            .as_ref()
            .and_then(|id| id.rsplit_once('-')?.1.parse().ok())
            .filter(|id| *id > 0)
            .map(InboxId);
        let mut client = caller.client()?;
        let inbox = match named.filter(|inbox| {
            client.cluster() != ClusterId::UNKNOWN
                && expected.check(ClusterIdentity::from_client(&client), &name, *inbox).is_ok()
        }) {
            Some(inbox) => inbox,
            None => client.inbox(&name).await?.inbox,
        };
        Ok(PoolHandle {
            id: expected.check(ClusterIdentity::from_client(&client), &name, inbox)?,
            caller,
            name,
            inbox,
            worker: None,
        })
    }

    async fn open(gateway: &Gateway, headers: &HeaderMap, name: String, inbox: String) -> Result<PoolHandle, Problem> {
        PoolHandle::find(gateway.authenticate(headers)?, name, &ExpectedInbox { inbox: Some(inbox) }).await
    }

    /// Attaches the proofs, so that a change skips a place whose image is not the one that the client saw.
    fn with_proof(self, proofs: &ProofParams) -> Result<PoolHandle, Problem> {
        let mut worker = WorkerInfo::default();
        worker.proofs = proofs.image_proofs()?;
        worker.session = proofs.worker()?;
        Ok(if worker.proofs.is_empty() { self } else { self.for_worker(worker) })
    }

    fn for_worker(self, worker: WorkerInfo) -> PoolHandle {
        PoolHandle { worker: Some(worker), ..self }
    }

    async fn change(&self, action: InboxAction) -> Result<InboxChanged, Problem> {
        let waits = matches!(action, InboxAction::Lease { wait_ms: 1.., .. });
        let mut client = if waits { self.caller.waiting_client()? } else { self.caller.client()? };
        let mut images = 0;
        loop {
            let changed = client.change_inbox_as(&self.name, self.inbox, action.clone(), self.worker.clone()).await?;
            images += changed.images;
            if !changed.is_unfinished {
                return Ok(InboxChanged { images, ..changed });
            }
        }
    }

    /// Asks for a lease. Also returns whether the image had failed.
    async fn lease(&self, lease: u64, place: InboxSeq, wait_ms: u32) -> Result<(LeaseGrant, bool), Problem> {
        let action = InboxAction::Lease { lease, lease_ms: 0, place, done: InboxSeq(0), wait_ms };
        if let Some(worker) = self.worker.clone().filter(|worker| worker.batch > 0) {
            let mut client = if wait_ms > 0 { self.caller.waiting_client()? } else { self.caller.client()? };
            return Ok((client.work(&self.name, self.inbox, action, worker).await?, false));
        }
        let changed = self.change(action).await?;
        let mut taken = LeaseGrant::default();
        taken.images.extend(changed.leased.map(|image| LeasedImage { lease, image: *image }));
        taken.lease_ms = changed.lease_ms;
        taken.is_over = changed.is_over;
        Ok((taken, changed.was_failed))
    }

    async fn count(&self, action: InboxAction, notes: &Notes) -> Result<Json<Changed>, Problem> {
        Ok(Json(Changed { images: self.change(action).await?.images, notes: notes.texts() }))
    }
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
struct LeasePath {
    /// The pool.
    #[param(pattern = "^[A-Za-z0-9._-]{1,128}$")]
    name: String,
    /// 16 hex digits, which the worker draws at random.
    #[param(pattern = "^[0-9a-f]{16}$")]
    lease: String,
}

fn parse_lease(lease: &str) -> Result<u64, Problem> {
    parse_id("lease", lease)
}

fn parse_id(what: &str, digits: &str) -> Result<u64, Problem> {
    let number = u64::from_str_radix(digits, 16).ok().filter(|number| *number > 0 && digits.len() == 16);
    number.ok_or_else(|| Problem::bad(format!("{} is no {what}: draw 16 hex digits at random", quoted(digits))))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
struct ImagePath {
    /// The pool.
    #[param(pattern = "^[A-Za-z0-9._-]{1,128}$")]
    name: String,
    /// The place of the image.
    place: u64,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct PoolIdParams {
    /// The `inbox` of the lease, or of a list.
    inbox: String,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct LeaseParams {
    /// Wait so long for an image.
    #[serde(default)]
    #[param(maximum = 20000)]
    wait_ms: u32,
    /// Take the image at this place, even a failed one, unless it is leased. Otherwise the next one.
    #[serde(default)]
    place: u64,
    /// Take no image that `is_suspect`.
    #[serde(default)]
    avoid_suspects: bool,
    /// With `batch`: the worker has other images. It gets none, at once, if the next one must be leased alone.
    #[serde(default)]
    ahead: bool,
    /// 16 hex digits, which the worker draws at its start. An ordered pool tells it from its namesakes by them, and may put
    /// several images of one key into its batches: heed their `turn`.
    #[param(pattern = "^[0-9a-f]{16}$", nullable = false)]
    session: Option<String>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct WorkerParams {
    /// The worker's name, for reasons and to give retries to others; at most 64 bytes. With it, a wait for a lease may end early
    /// without an image: ask again.
    #[param(min_length = 1, max_length = 64, nullable = false)]
    worker: Option<String>,
    /// Its failed attempts in a row. Retries prefer workers with fewer.
    #[serde(default)]
    failures: u32,
    /// The request is about up to so many leases with consecutive ids. Images that are given back that way lose no attempt.
    #[serde(default)]
    #[param(maximum = 128)]
    batch: u32,
}

impl WorkerParams {
    fn facts(&self) -> Result<WorkerInfo, Problem> {
        if let Some(text) = self.worker.as_deref().and_then(name_error) {
            return Err(Problem::bad(text));
        }
        let mut facts = WorkerInfo::new(self.worker.as_deref().unwrap_or_default(), self.failures);
        facts.batch = self.batch;
        Ok(facts)
    }
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct RenewParams {
    /// The worker only waits, as for a full receiver, so the attempt's time starts anew.
    #[serde(default)]
    waits: bool,
}

// The attributes above repeat these limits, since utoipa takes only literals.
const _: () = assert!(LEASE_WAIT_MS_MAX == 20_000 && LEASE_BATCH_IMAGES_MAX == 128);

#[derive(Serialize, ToSchema)]
struct Lease {
    name: String,
    /// The id of the pool, for all further requests about this lease and its image.
    inbox: String,
    /// Null if there was none: ask again with the same lease, unless it is over.
    #[schema(required = true)]
    image: Option<Image>,
    /// The image had failed before it was leased by its place. It is failed again when it is given back.
    was_failed: bool,
    /// All images of a batch, the first one too. Missing if the image is leased alone.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    batch: Vec<BatchImage>,
    #[serde(flatten)]
    time: LeaseTime,
}

/// If its lease runs out, that costs no attempt, and it is next leased alone.
#[derive(Serialize, ToSchema)]
struct BatchImage {
    /// Its own lease.
    lease: String,
    #[serde(flatten)]
    image: Image,
}

#[derive(Serialize, ToSchema)]
struct LeaseTime {
    /// How long the lease lasts from now, unless it is renewed.
    lease_ms: u64,
    /// It has no image any more: draw another.
    is_over: bool,
    /// In a renewal by a named worker: how long the pool now lets an attempt last.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    attempt_ms: Option<u64>,
    /// What was ignored, if anything.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
}

#[derive(Serialize, ToSchema)]
struct Changed {
    /// How many were changed; 0 if nothing had to be done, or could be.
    images: u64,
    /// What was ignored, if anything.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
}

/// Lease an image or a batch; a repeated request gets no further ones
///
/// A lease by `place` costs no attempt if it runs out.
#[utoipa::path(
    put, path = "/v1/pools/{name}/leases/{lease}", tag = "pools", params(LeasePath, LeaseParams, ExpectedInbox, WorkerParams),
    responses((status = 200, description = "The lease, and its image if it has one.", body = Lease)),
)]
async fn lease(
    State(gateway): GatewayState,
    Path(path): Path<LeasePath>,
    Query(params): Query<LeaseParams>,
    Query(worker_params): Query<WorkerParams>,
    Query(expected): Query<ExpectedInbox>,
    Extension(hangup): Extension<Hangup>,
    notes: Notes,
    headers: HeaderMap,
    _: UnusedBody,
) -> Result<Json<Lease>, Problem> {
    let caller = gateway.authenticate(&headers)?;
    let lease = parse_lease(&path.lease)?;
    let started = Instant::now();
    if params.wait_ms > LEASE_WAIT_MS_MAX {
        return Err(Problem::bad(format!("wait_ms is at most {LEASE_WAIT_MS_MAX}")));
    }
    if worker_params.batch > 0 && params.place > 0 || params.ahead && (worker_params.batch == 0 || params.wait_ms > 0) {
        return Err(Problem::bad(
            "`batch` does not go with `place`; `ahead` needs `batch`, and does not go with `wait_ms`",
        ));
    }
    let mut worker = worker_params.facts()?;
    worker.is_waiting = params.ahead;
    worker.avoids_suspects = params.avoid_suspects;
    worker.session = params.session.as_deref().map_or(Ok(0), |session| parse_id("session", session))?;
    let pool = PoolHandle::find(caller, path.name, &expected).await?.for_worker(worker);
    let ask = |wait_ms| pool.lease(lease, InboxSeq(params.place), wait_ms);
    let (mut changed, was_failed) = ask(0).await?;
    let mut permit = None;
    // A wait ends without an image, only with a signal to ask again. A named worker asks again itself, which proves
    // that it is still alive.
    while changed.images.is_empty() && !changed.is_over && params.place == 0 {
        let left_ms = u128::from(params.wait_ms).saturating_sub(started.elapsed().as_millis());
        if left_ms == 0 {
            break;
        }
        if permit.is_none() {
            permit = Some(gateway.waiting.permit(pool.caller.owner(&pool.name), 1)?);
        }
        changed = ask(left_ms.min(proto::pools::LEASE_WAIT_MS_MAX.into()) as u32).await?.0;
        if worker_params.worker.is_some() || hangup.has_happened() {
            break;
        }
    }
    let PoolHandle { caller, name, id: inbox, .. } = pool;
    let view = InboxView { caller, name, expected: ExpectedInbox { inbox: Some(inbox.clone()) } };
    let time =
        LeaseTime { lease_ms: changed.lease_ms, is_over: changed.is_over, attempt_ms: None, notes: notes.texts() };
    let image = changed.images.first().map(|leased| view.describe_leased(&leased.image));
    let shown = |leased: &LeasedImage| BatchImage {
        lease: format!("{:016x}", leased.lease),
        image: view.describe_leased(&leased.image),
    };
    let batch = if changed.expiry_costs_no_attempt { changed.images.iter().map(shown).collect() } else { Vec::new() };
    Ok(Json(Lease { image, was_failed, batch, name: view.name, inbox, time }))
}

/// Renew a lease; do that when a quarter of its time has passed
#[utoipa::path(
    post, path = "/v1/pools/{name}/leases/{lease}/renew", tag = "pools", params(LeasePath, PoolIdParams, WorkerParams, RenewParams),
    responses((status = 200, description = "Its time.", body = LeaseTime)),
)]
async fn renew(
    State(gateway): GatewayState,
    Path(path): Path<LeasePath>,
    Query(pool_id): Query<PoolIdParams>,
    Query(params): Query<RenewParams>,
    Query(worker_params): Query<WorkerParams>,
    notes: Notes,
    headers: HeaderMap,
    _: UnusedBody,
) -> Result<Json<LeaseTime>, Problem> {
    let action = InboxAction::Renew { lease: parse_lease(&path.lease)?, lease_ms: 0 };
    let mut worker = worker_params.facts()?;
    worker.is_waiting = params.waits;
    let pool = PoolHandle::open(&gateway, &headers, path.name.clone(), pool_id.inbox).await?.for_worker(worker);
    let changed = pool.change(action).await?;
    let attempt_ms = match worker_params.worker {
        Some(_) => {
            Some(pool.caller.client()?.waiting(&path.name, InboxSeq(u64::MAX), false).await?.inbox.rules.attempt_ms())
        }
        None => None,
    };
    Ok(Json(LeaseTime { lease_ms: changed.lease_ms, is_over: changed.is_over, attempt_ms, notes: notes.texts() }))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct GiveBackParams {
    /// `failed`: this attempt has. `rejected`: no attempt can succeed. `untouched`: this was no attempt.
    #[param(inline)]
    how: How,
    /// For people. Its last 512 bytes are kept.
    #[serde(default)]
    reason: String,
}

#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum How {
    Failed,
    Rejected,
    Untouched,
}

/// Give the image of a lease back
///
/// A worker with a name can also give back a lease that has run out.
#[utoipa::path(
    post, path = "/v1/pools/{name}/leases/{lease}/back", tag = "pools", params(LeasePath, PoolIdParams, GiveBackParams, WorkerParams),
    responses((status = 200, description = "The lease has no image any more.", body = Changed)),
)]
async fn give_back(
    State(gateway): GatewayState,
    Path(path): Path<LeasePath>,
    Query(pool_id): Query<PoolIdParams>,
    Query(params): Query<GiveBackParams>,
    Query(worker_params): Query<WorkerParams>,
    notes: Notes,
    headers: HeaderMap,
    _: UnusedBody,
) -> Result<Json<Changed>, Problem> {
    let how = match params.how {
        How::Failed => GiveBackKind::Retry,
        How::Rejected => GiveBackKind::Reject,
        How::Untouched => GiveBackKind::Untouched,
    };
    let action =
        InboxAction::GiveBack { lease: parse_lease(&path.lease)?, how, reason: truncate_reason(&params.reason) };
    PoolHandle::open(&gateway, &headers, path.name, pool_id.inbox)
        .await?
        .for_worker(worker_params.facts()?)
        .count(action, &notes)
        .await
}

/// Finish an image that was leased, without a result
#[utoipa::path(
    post, path = "/v1/pools/{name}/images/{place}/done", tag = "pools", params(ImagePath, PoolIdParams, ProofParams),
    responses((status = 200, description = "It is gone, unless it was never leased.", body = Changed)),
)]
async fn done(
    State(gateway): GatewayState,
    Path(path): Path<ImagePath>,
    Query(pool_id): Query<PoolIdParams>,
    Query(proofs): Query<ProofParams>,
    notes: Notes,
    headers: HeaderMap,
    _: NoIgnoredInput,
) -> Result<Json<Changed>, Problem> {
    proofs.check_covers(path.place)?;
    let action = InboxAction::Done { places: vec![InboxSeq(path.place)] };
    PoolHandle::open(&gateway, &headers, path.name, pool_id.inbox)
        .await?
        .with_proof(&proofs)?
        .count(action, &notes)
        .await
}

/// Give a failed image all its attempts again
#[utoipa::path(
    post, path = "/v1/pools/{name}/images/{place}/retry", tag = "pools", params(ImagePath, PoolIdParams),
    responses((status = 200, description = "It waits again, if it had failed.", body = Changed)),
)]
async fn retry(
    State(gateway): GatewayState,
    Path(path): Path<ImagePath>,
    Query(pool_id): Query<PoolIdParams>,
    notes: Notes,
    headers: HeaderMap,
    _: UnusedBody,
) -> Result<Json<Changed>, Problem> {
    let action = InboxAction::Retry { places: vec![InboxSeq(path.place)] };
    PoolHandle::open(&gateway, &headers, path.name, pool_id.inbox).await?.count(action, &notes).await
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct PlacesParams {
    /// Up to 256, separated by commas.
    #[param(pattern = "^[0-9]+(,[0-9]+)*$")]
    places: String,
}

impl PlacesParams {
    fn parse(&self) -> Result<Vec<InboxSeq>, Problem> {
        let places: Option<Vec<InboxSeq>> =
            self.places.split(',').map(|place| place.parse().ok().map(InboxSeq)).collect();
        let expected = || Problem::bad(format!("places are 1 to {PLACES_MAX} numbers, separated by commas"));
        places.filter(|places| places.len() <= PLACES_MAX).ok_or_else(expected)
    }
}

/// Finish several images that were leased, without results
#[utoipa::path(
    post, path = "/v1/pools/{name}/batch/done", tag = "pools",
    params(("name" = Name, Path, description = "The pool."), PlacesParams, PoolIdParams, ProofParams),
    responses((status = 200, description = "They are gone, unless they were never leased.", body = Changed)),
)]
async fn done_several(
    State(gateway): GatewayState,
    Path(name): Path<String>,
    Query(places): Query<PlacesParams>,
    Query(pool_id): Query<PoolIdParams>,
    Query(proofs): Query<ProofParams>,
    notes: Notes,
    headers: HeaderMap,
    _: NoIgnoredInput,
) -> Result<Json<Changed>, Problem> {
    let action = InboxAction::Done { places: places.parse()? };
    PoolHandle::open(&gateway, &headers, name, pool_id.inbox).await?.with_proof(&proofs)?.count(action, &notes).await
}

/// Read several images of up to 1 MiB
///
/// Each is its length in 4 bytes, big-endian, and then its bytes. Compare them with the lease's checksum. If the length is 0, read
/// that image by its `href`.
#[utoipa::path(
    get, path = "/v1/pools/{name}/batch/bytes", tag = "pools",
    params(("name" = Name, Path, description = "The pool."), PlacesParams, PoolIdParams),
    responses((status = 200, description = "The images, in order.", body = Binary, content_type = "application/octet-stream")),
)]
async fn read_several(
    State(gateway): GatewayState,
    Path(name): Path<String>,
    Query(places): Query<PlacesParams>,
    Query(pool_id): Query<PoolIdParams>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let places = places.parse()?;
    let mut view = InboxView::open(&gateway, &headers, name, ExpectedInbox { inbox: Some(pool_id.inbox) })?;
    view.page(InboxSeq(u64::MAX), false).await?;
    let head = [(header::CONTENT_TYPE, "application/octet-stream"), (header::CACHE_CONTROL, "no-store")];
    Ok((head, Body::from_stream(small_images(view, places))).into_response())
}

/// Give several failed images all their attempts again
#[utoipa::path(
    post, path = "/v1/pools/{name}/retry", tag = "pools",
    params(("name" = Name, Path, description = "The pool."), PlacesParams, PoolIdParams),
    responses((status = 200, description = "Those that had failed wait again.", body = Changed)),
)]
async fn retry_several(
    State(gateway): GatewayState,
    Path(name): Path<String>,
    Query(places): Query<PlacesParams>,
    Query(pool_id): Query<PoolIdParams>,
    notes: Notes,
    headers: HeaderMap,
    _: UnusedBody,
) -> Result<Json<Changed>, Problem> {
    let places = places.parse()?;
    PoolHandle::open(&gateway, &headers, name, pool_id.inbox).await?.count(InboxAction::Retry { places }, &notes).await
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct DiscardParams {
    /// Delete the image only if this lease has it. Otherwise only if none has.
    #[param(pattern = "^[0-9a-f]{16}$", nullable = false)]
    lease: Option<String>,
}

/// Delete an image of a pool, without retaining it
#[utoipa::path(
    delete, path = "/v1/pools/{name}/images/{place}", tag = "pools", params(ImagePath, PoolIdParams, ProofParams, DiscardParams),
    responses((status = 200, description = "It is gone, unless `lease` does not fit.", body = Changed)),
)]
async fn discard(
    State(gateway): GatewayState,
    Path(path): Path<ImagePath>,
    Query(pool_id): Query<PoolIdParams>,
    Query(proofs): Query<ProofParams>,
    Query(params): Query<DiscardParams>,
    notes: Notes,
    headers: HeaderMap,
    _: NoIgnoredInput,
) -> Result<Json<Changed>, Problem> {
    proofs.check_covers(path.place)?;
    let lease = params.lease.as_deref().map_or(Ok(0), parse_lease)?;
    let action = InboxAction::Discard { places: vec![InboxSeq(path.place)], is_received: false, lease };
    PoolHandle::open(&gateway, &headers, path.name, pool_id.inbox)
        .await?
        .with_proof(&proofs)?
        .count(action, &notes)
        .await
}
