//! The result of an image of a pool.

#![allow(unused_qualifications)] // In what `utoipa::path` makes of a struct of parameters.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use client::shell::worker::description_of_result;
use proto::ids::InboxSeq;
use proto::pools::PoolPlace;
use serde::Deserialize;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::description::Described;
use crate::door::{Door, Shared};
use crate::openapi::{Binary, Name, Receivers};
use crate::pools::Pool;
use crate::problem::{Notes, Path, Problem, Query};
use crate::send::{Content, Parameters, Receipt, Sending, Way, read_picture};
use crate::viewer::{Meant, Viewer};
use crate::{guard, spool};

/// The routes of this file.
pub fn routes() -> OpenApiRouter<Arc<Door>> {
    OpenApiRouter::new().routes(routes!(send_result))
}

#[derive(Deserialize)]
struct Address {
    from: String,
    to: String,
    inbox: String,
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
    ),
    request_body(description = "The result. No form.", content((Binary = "application/octet-stream"))),
    responses((status = 201, description = "Accepted: it is the image's only result.", body = Receipt)),
)]
async fn send_result(
    State(door): Shared,
    Path((name, place)): Path<(String, u64)>,
    Query(Address { from, to, inbox }): Query<Address>,
    notes: Notes,
    headers: HeaderMap,
    body: Body,
) -> Result<(StatusCode, Json<Receipt>), Problem> {
    let (caller, meant) = (door.callers.of(guard::token(&headers)?)?, Meant { inbox: Some(inbox) });
    if Parameters::of(&headers, "content-type")?.kind == "multipart/form-data" {
        return Err(Problem::bad("a result is the body itself, not a form"));
    }
    let pool = Pool::find(caller.clone(), name.clone(), &meant).await?;
    let Some(input) = Viewer { caller: caller.clone(), name: name.clone(), meant }.find(place).await? else {
        return Err(Problem::new(
            StatusCode::NOT_FOUND,
            format!("the image at place {place} is gone: take the next one"),
        ));
    };
    let description = description_of_result(input.image, &input.name, &input.details).map_err(|error| {
        Problem::new(StatusCode::UNPROCESSABLE_ENTITY, format!("the result cannot name its input: {error}"))
    })?;
    let (described, bytes_max) = (Described { description, is_demanded: false }, caller.image_bytes_max().await?);
    let way = Way::open(caller, Sending { from, to, described }, None).await?;
    let mut way = way.of_result(PoolPlace { name, inbox: pool.inbox, place: InboxSeq(place) });
    let content = Content::open((&headers, body), (bytes_max, spool::too_large), &notes)?;
    let image = read_picture(&door, content, bytes_max).await?;
    way.hide_details(&image, &notes).await?;
    let receipt = way.send(image, notes.clone()).await?;
    Ok((StatusCode::CREATED, Json(Receipt::of(&receipt, input.name, &notes))))
}
