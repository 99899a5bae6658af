//! Deletes images for good. Each request names them by more than a number, and may be repeated (promise P10).

#![allow(unused_qualifications)] // In what `utoipa::path` makes of a struct of parameters.

use std::sync::Arc;

use crate::shared::proof::ProofParams;
use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use heliograph::{ClientError, Fate, FoundImage};
use proto::ids::{ImageId, InboxSeq, LogIndex};
use proto::inboxes::InboxStatus;
use proto::refusal::Refusal;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::shared::gateway::{Gateway, GatewayState};
use crate::shared::ignored_input::NoIgnoredInput;
use crate::shared::inbox_view::{ExpectedInbox, InboxView};
use crate::shared::openapi::Name;
use crate::shared::problem::{Notes, Path, Problem, Query};

pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    OpenApiRouter::new()
        .routes(routes!(delete_waiting))
        .routes(routes!(delete_retained))
        .routes(routes!(erase_in_inbox))
        .routes(routes!(erase))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct InboxParams {
    /// The `inbox` of a list.
    inbox: String,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct UptoParams {
    /// The last place.
    upto: u64,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct RecordParams {
    /// The image's `record`.
    record: u64,
    /// Its `checksum`. Another cluster may have another image with that id and record.
    #[param(nullable = false)]
    checksum: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct Deleted {
    /// How many places were removed.
    images: u64,
    /// What was ignored, if anything.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
}

#[derive(Serialize, ToSchema)]
struct Erased {
    #[serde(flatten)]
    deleted: Deleted,
    /// The records of the image's results. They stay.
    results: Vec<u64>,
}

/// Delete the images that wait in an ordered inbox up to a place, without retaining them
#[utoipa::path(
    post, path = "/v1/inboxes/{name}/drop", tag = "history",
    params(("name" = Name, Path, description = "The receiver."), InboxParams, ProofParams, UptoParams),
    responses((status = 200, description = "They are gone.", body = Deleted)),
)]
async fn delete_waiting(
    State(gateway): GatewayState,
    notes: Notes,
    Path(name): Path<String>,
    Query(params): Query<InboxParams>,
    Query(end): Query<UptoParams>,
    Query(proofs): Query<ProofParams>,
    headers: HeaderMap,
    _: NoIgnoredInput,
) -> Result<Json<Deleted>, Problem> {
    let mut view = InboxView::open(&gateway, &headers, name, params.into())?;
    let inbox = view.status().await?;
    proofs.check_covers(end.upto)?;
    view.check_proof(&inbox, end.upto, &proofs).await?;
    if inbox.pool.is_some() {
        let text = format!("'{0}' is a pool: delete each image with DELETE /v1/pools/{0}/images/PLACE", inbox.name);
        return Err(Problem::new(StatusCode::CONFLICT, text));
    }
    let images = view.caller.client()?.delete_waiting(&inbox, InboxSeq(end.upto)).await?;
    Ok(Json(Deleted::new(images, &notes)))
}

/// Delete the images that an inbox retains up to a place
#[utoipa::path(
    delete, path = "/v1/inboxes/{name}/history", tag = "history",
    params(("name" = Name, Path, description = "The receiver."), InboxParams, ProofParams, UptoParams),
    responses((status = 200, description = "They are gone.", body = Deleted)),
)]
async fn delete_retained(
    State(gateway): GatewayState,
    notes: Notes,
    Path(name): Path<String>,
    Query(params): Query<InboxParams>,
    Query(end): Query<UptoParams>,
    Query(proofs): Query<ProofParams>,
    headers: HeaderMap,
    _: NoIgnoredInput,
) -> Result<Json<Deleted>, Problem> {
    let mut view = InboxView::open(&gateway, &headers, name, params.into())?;
    let inbox = view.status().await?;
    proofs.check_covers(end.upto)?;
    view.check_proof(&inbox, end.upto, &proofs).await?;
    let images = view.caller.client()?.delete_retained(&inbox, InboxSeq(end.upto)).await?;
    Ok(Json(Deleted::new(images, &notes)))
}

/// Remove one image from this inbox, whether it waits or is retained
///
/// Its other receivers keep it. In an ordered inbox, no image may wait before it. A key with `--no-manage` deletes only
/// an image that waits, and that no worker has.
#[utoipa::path(
    delete, path = "/v1/inboxes/{name}/history/{place}", tag = "history",
    params(
        ("name" = Name, Path, description = "The receiver."),
        ("place" = u64, Path, description = "The image's place in the inbox."),
        InboxParams, ProofParams,
    ),
    responses((status = 200, description = "The inbox has no image at that place.", body = Deleted)),
)]
async fn erase_in_inbox(
    State(gateway): GatewayState,
    notes: Notes,
    Path((name, place)): Path<(String, u64)>,
    Query(params): Query<InboxParams>,
    Query(proofs): Query<ProofParams>,
    headers: HeaderMap,
    _: NoIgnoredInput,
) -> Result<Json<Deleted>, Problem> {
    let mut view = InboxView::open(&gateway, &headers, name, params.into())?;
    let inbox = view.status().await?;
    proofs.check_covers(place)?;
    view.check_proof(&inbox, place, &proofs).await?;
    let was_there = match view.query_at(place, LogIndex(0)).await?.images.first() {
        Some(image) => delete_one(&mut view, &inbox, image).await?,
        None => false,
    };
    Ok(Json(Deleted::new(was_there.into(), &notes)))
}

/// Deletes an image, and returns whether it was there. A key that may not erase still deletes a waiting image, as with
/// `helio drop`.
async fn delete_one(view: &mut InboxView, inbox: &InboxStatus, image: &FoundImage) -> Result<bool, Problem> {
    let mut client = view.caller.client()?;
    let place = image.place();
    let is_retained = image.receivers.iter().any(|at| at.fate == Fate::Received);
    match client.erase_in(inbox, image).await {
        Err(ClientError::Refused { refusal: Refusal::NotPermitted, .. }) if !is_retained => {}
        erased => return Ok(erased?),
    }
    // Nothing can come to wait before the first image, so deleting up to it takes no other.
    let is_first = place.0 == inbox.acked.0 + 1;
    let images = match inbox.pool {
        Some(_) => client.discard(inbox, &[place]).await?,
        // Up to place 0, this deletes nothing, and only checks the key.
        None => client.delete_waiting(inbox, if is_first { place } else { InboxSeq(0) }).await?,
    };
    if images > 0 || view.query_at(place.0, LogIndex(0)).await?.images.is_empty() {
        return Ok(images > 0);
    }
    if inbox.pool.is_none() && !is_first {
        return Err(Problem::bad("it waits behind other images in an ordered inbox: receive or drop those first"));
    }
    let text = "a worker has this image, or it was just received: only a key without --no-manage can delete it now";
    Err(Problem::new(StatusCode::CONFLICT, text))
}

/// Erase an image from every inbox, with all that share its bytes, as an administrator
///
/// Its results stay, and so does what archives, receivers and other clusters have got.
/// Running nodes overwrite the bytes within a minute.
/// 404 means that the key sees no such image, perhaps because an earlier try has erased it.
#[utoipa::path(
    delete, path = "/v1/images/{id}", tag = "history",
    params(("id" = String, Path, pattern = "^s?[0-9]+\\.[0-9]+$", description = "The image's id."), RecordParams),
    responses((status = 200, description = "Its bytes are freed.", body = Erased)),
)]
async fn erase(
    State(gateway): GatewayState,
    notes: Notes,
    Path(id): Path<String>,
    Query(RecordParams { record, checksum }): Query<RecordParams>,
    headers: HeaderMap,
    _: NoIgnoredInput,
) -> Result<Json<Erased>, Problem> {
    let mut client = gateway.authenticate(&headers)?.client()?;
    let id: ImageId = id.parse().map_err(Problem::bad)?;
    let found = client.find_first(&heliograph::Query::everywhere().at(record), 1).await?;
    let Some(image) = found.first() else {
        let text =
            format!("this key sees no image with record {record}: it may be erased already. See /v1/where?id={id}");
        return Err(Problem::new(StatusCode::NOT_FOUND, text));
    };
    if image.image != id || checksum.is_some_and(|given| given != format!("{:016x}", image.fingerprint.checksum)) {
        let text = format!("record {record} has another image, so nothing was erased: see /v1/where?id={id}");
        return Err(Problem::new(StatusCode::CONFLICT, text));
    }
    let deleted = Deleted::new(client.erase(image).await?, &notes);
    // A result that was forwarded has the same bytes, and is erased with them.
    let results =
        image.results.iter().filter(|record| !image.forwards.contains(record)).map(|record| record.0).collect();
    Ok(Json(Erased { deleted, results }))
}

impl From<InboxParams> for ExpectedInbox {
    fn from(params: InboxParams) -> ExpectedInbox {
        ExpectedInbox { inbox: Some(params.inbox) }
    }
}

impl Deleted {
    fn new(images: u64, notes: &Notes) -> Deleted {
        Deleted { images, notes: notes.texts() }
    }
}
