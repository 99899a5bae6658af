//! The result of an image of a pool.

#![allow(unused_qualifications)] // In what `utoipa::path` makes of a struct of parameters.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use client::shell::worker::description_of_result;
use client::{Description, Details, DetailsError};
use proto::ids::InboxSeq;
use proto::inboxes::WaitingImage;
use proto::pools::PoolPlace;
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::http::pools::Pool;
use crate::http::send::{Receipt, read_picture};
use crate::shared::body::content::Content;
use crate::shared::body::parameters::Parameters;
use crate::shared::body::unused::UnusedBody;
use crate::shared::callers::{self, Caller};
use crate::shared::description::Described;
use crate::shared::door::{Door, Shared};
use crate::shared::openapi::{Binary, Name, Receivers};
use crate::shared::problem::{Notes, Path, Problem, Query};
use crate::shared::reader::Reader;
use crate::shared::spool::{self, Spool, Spooled};
use crate::shared::viewer::{Meant, Viewer};
use crate::shared::way::{Sending, Way};

/// The routes of this file.
pub fn routes() -> OpenApiRouter<Arc<Door>> {
    OpenApiRouter::new().routes(routes!(send_result)).routes(routes!(forward))
}

#[derive(Deserialize)]
struct Address {
    from: String,
    to: String,
    inbox: String,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct Renaming {
    /// The name of the result, if it is not that of the image. A sealed result should be `sealed.tar.age`.
    #[param(nullable = false)]
    file_name: Option<String>,
}

/// An image of a pool that is about to get its result.
struct Input {
    viewer: Viewer,
    place: PoolPlace,
    image: WaitingImage,
}

/// Send the result of an image, and finish the image in the same commit
///
/// The result has the image's name, path and labels, and its id in the label `input`. Repeat the request until it is answered with
/// 201 or 4xx. 404 means that the image is gone: it has got a result, perhaps this one, or was deleted.
#[utoipa::path(
    post, path = "/v1/pools/{name}/images/{place}/result", tag = "pools",
    params(
        ("name" = Name, Path, description = "The pool."),
        ("place" = u64, Path, description = "The place of the image."),
        ("inbox" = String, Query, description = "The `inbox` of the lease."),
        ("from" = Name, Query, description = "Who sends."),
        ("to" = Receivers, Query, description = "Who receives."),
        Renaming,
    ),
    request_body(description = "The result. No form.", content((Binary = "application/octet-stream"))),
    responses((status = 201, description = "Accepted: it is the image's only result.", body = Receipt)),
)]
async fn send_result(
    State(door): Shared,
    Path((name, place)): Path<(String, u64)>,
    Query(address): Query<Address>,
    Query(Renaming { file_name }): Query<Renaming>,
    notes: Notes,
    headers: HeaderMap,
    body: Body,
) -> Result<(StatusCode, Json<Receipt>), Problem> {
    let caller = door.callers.of(callers::token(&headers)?)?;
    if Parameters::of(&headers, "content-type")?.kind == "multipart/form-data" {
        return Err(Problem::bad("a result is the body itself, not a form"));
    }
    let input = Input::find(caller.clone(), (name, place), &address).await?;
    let name = file_name.map_or_else(|| input.image.name.clone(), |given| notes.file_name(&given));
    let description = input.inherited().and_then(|details| Description::new(&name, details.renamed(&name)));
    let (way, bytes_max) = (input.way(address, description).await?, caller.image_bytes_max().await?);
    let content = Content::open((&headers, body), (bytes_max, spool::too_large), &notes)?;
    send(way, read_picture(&door, content, bytes_max).await?, name, notes).await
}

/// Send an image on, unchanged, as its own result
///
/// As `result`, and it also keeps its time and content type, and its first sender as `origin`. No bytes are copied.
#[utoipa::path(
    post, path = "/v1/pools/{name}/images/{place}/forward", tag = "pools",
    params(
        ("name" = Name, Path, description = "The pool."),
        ("place" = u64, Path, description = "The place of the image."),
        ("inbox" = String, Query, description = "The `inbox` of the lease."),
        ("from" = Name, Query, description = "Who sends."),
        ("to" = Receivers, Query, description = "Who receives."),
    ),
    responses((status = 201, description = "Accepted: it is the image's only result.", body = Receipt)),
)]
async fn forward(
    State(door): Shared,
    Path(path): Path<(String, u64)>,
    Query(address): Query<Address>,
    notes: Notes,
    headers: HeaderMap,
    _: UnusedBody,
) -> Result<(StatusCode, Json<Receipt>), Problem> {
    let caller = door.callers.of(callers::token(&headers)?)?;
    let input = Input::find(caller, path, &address).await?;
    copy(&door, input, address, notes).await
}

/// Sends the bytes of an image as its result.
async fn copy(
    door: &Door,
    mut input: Input,
    address: Address,
    notes: Notes,
) -> Result<(StatusCode, Json<Receipt>), Problem> {
    input.check_leased().await?;
    let caller = input.viewer.caller.clone();
    let (name, own, length) = (input.image.name.clone(), &input.image.details, input.image.fingerprint.length);
    let description = input.inherited().and_then(|details| {
        let details = own.modified_ns().into_iter().fold(details, Details::with_modified_ns);
        Description::new(&name, own.content_type().into_iter().try_fold(details, Details::with_content_type)?)
    });
    let (way, bytes_max) = (input.way(address, description).await?, caller.image_bytes_max().await?);
    let (mut reader, mut spool) =
        (Reader::new(input.viewer, input.image, (0, length)), Spool::new(&door.spool, length));
    while let Some(piece) = reader.next().await? {
        spool.push(piece, bytes_max).await?;
    }
    spool.end_image();
    send(way, spool.finish().await?.pop().expect("an image has at least one byte"), name, notes).await
}

async fn send(
    mut way: Way,
    image: Spooled,
    name: String,
    notes: Notes,
) -> Result<(StatusCode, Json<Receipt>), Problem> {
    way.hide_details(&image, &notes).await?;
    let receipt = way.send(image, notes.clone()).await?;
    Ok((StatusCode::CREATED, Json(Receipt::of(&receipt, name, &notes))))
}

fn gone(place: InboxSeq) -> Problem {
    Problem::new(StatusCode::NOT_FOUND, format!("the image at place {place} is gone: take the next one"))
}

impl Input {
    async fn find(caller: Arc<Caller>, (name, place): (String, u64), address: &Address) -> Result<Input, Problem> {
        let meant = Meant { inbox: Some(address.inbox.clone()) };
        let inbox = Pool::find(caller.clone(), name.clone(), &meant).await?.inbox;
        let mut viewer = Viewer { caller, name: name.clone(), meant };
        let image = viewer.find(place).await?.ok_or_else(|| gone(InboxSeq(place)))?;
        Ok(Input { viewer, place: PoolPlace { name, inbox, place: InboxSeq(place) }, image })
    }

    /// The cluster takes new bytes only as the result of an image that was leased, and would call any other one gone.
    async fn check_leased(&mut self) -> Result<(), Problem> {
        if self.image.work.is_some() {
            return Ok(());
        }
        let PoolPlace { name, place, .. } = &self.place;
        let page = self.viewer.page(InboxSeq(place.0 - 1), true).await?;
        if page.images.first().is_some_and(|image| image.seq == *place && image.work.is_none()) {
            let text = format!(
                "the image must be copied for these receivers: lease it first, with PUT /v1/pools/{name}/leases/ID?place={place}"
            );
            return Err(Problem::new(StatusCode::CONFLICT, text));
        }
        Ok(())
    }

    /// The details that every result gets.
    fn inherited(&self) -> Result<Details, DetailsError> {
        Ok(description_of_result(self.image.image, &self.image.name, &self.image.details)?.details().clone())
    }

    async fn way(&self, address: Address, description: Result<Description, DetailsError>) -> Result<Way, Problem> {
        let description = description.map_err(|error| {
            Problem::new(StatusCode::UNPROCESSABLE_ENTITY, format!("the result cannot name its input: {error}"))
        })?;
        let sending =
            Sending { from: address.from, to: address.to, described: Described { description, is_demanded: false } };
        Ok(Way::open(self.viewer.caller.clone(), sending, None).await?.of_result(self.place.clone()))
    }
}
