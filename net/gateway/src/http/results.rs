//! The routes by which a worker sends what it has made of an image: any number of outputs, and one result.

#![allow(unused_qualifications)] // In what `utoipa::path` makes of a struct of parameters.

pub mod changes;

use std::num::NonZeroU32;
use std::sync::Arc;

use crate::shared::proof::ProofParams;
use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use heliograph::Description;
use heliograph::working::worker::{
    DescribeError, Inheritance, OUTPUTS_MAX, ResultChanges, TYPE_BYTES, outputs_in_doubt,
};
use proto::ids::InboxSeq;
use proto::inboxes::WaitingImage;
use proto::pools::PoolPlace;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use self::changes::{NameParams, RequestedChanges, ResultLabelParams, as_image_failure};
use crate::http::pools::PoolHandle;
use crate::http::send::{Receipt, read_image, with_described};
use crate::shared::body::content::RequestBody;
use crate::shared::body::parameters::HeaderParameters;
use crate::shared::body::unused::UnusedBody;
use crate::shared::callers::KeyClient;
use crate::shared::description::ResolvedDescription;
use crate::shared::gateway::{Gateway, GatewayState};
use crate::shared::inbox_view::{ExpectedInbox, InboxView};
use crate::shared::offload::offload;
use crate::shared::openapi::{Binary, Name, Receivers};
use crate::shared::problem::{Notes, Path, Problem, Query};
use crate::shared::reader::ImageReader;
use crate::shared::spool::{self, Spool, SpooledImage};
use crate::shared::submission::{Envelope, Submission};

pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    OpenApiRouter::new()
        .routes(with_described(routes!(send_result)))
        .routes(with_described(routes!(forward)))
        .routes(routes!(send_output))
}

#[derive(Clone, Deserialize)]
pub struct ResultParams {
    pub from: String,
    pub to: String,
    pub inbox: String,
    #[serde(flatten)]
    pub seen: ProofParams,
}

/// The answer to an output that is not needed.
#[derive(Serialize, ToSchema)]
struct EarlierOutput {
    /// Always true.
    was_sent: bool,
}

/// An image of a pool that is about to get its result.
pub struct ResultInput {
    view: InboxView,
    place: PoolPlace,
    image: WaitingImage,
}

/// Send the result of an image, and finish the image in the same commit
///
/// The result has the image's name, path, time and labels, its first sender as `origin`, and its id in the label `input`. Repeat the
/// request until it is answered with 201 or 4xx. 404 means that the image is gone: it has got a result, perhaps this one, or was deleted.
#[utoipa::path(
    post, path = "/v1/pools/{name}/images/{place}/result", tag = "pools",
    params(
        ("name" = Name, Path, description = "The pool."),
        ("place" = u64, Path, description = "The place of the image."),
        ("inbox" = String, Query, description = "The `inbox` of the lease."),
        ProofParams,
        ("from" = Name, Query, description = "Who sends."),
        ("to" = Receivers, Query, description = "Who receives."),
        NameParams,
        ResultLabelParams,
    ),
    request_body(description = "The result. No form.", content((Binary = "application/octet-stream"))),
    responses((status = 201, description = "Accepted: it is the image's only result.", body = Receipt)),
)]
async fn send_result(
    State(gateway): GatewayState,
    Path((name, place)): Path<(String, u64)>,
    Query(address): Query<ResultParams>,
    requested: RequestedChanges,
    notes: Notes,
    headers: HeaderMap,
    body: Body,
) -> Result<(StatusCode, Json<Receipt>), Problem> {
    let caller = gateway.authenticate(&headers)?;
    let input = ResultInput::find(caller, name, place, &address).await?;
    let changes = requested.with_body_type(&headers, &notes);
    let image = input.read_body(&gateway, &headers, body, &notes).await?;
    let description = input.lineage().result(&changes, &first_bytes(&image).await?).map_err(invalid)?;
    let submission = input.submission(address, &description, &changes).await?;
    Ok(created(&send(submission.for_result(input.place), image, &notes).await?, &description, &notes))
}

/// Send an image on, unchanged, as its own result
///
/// As `result`, and it also keeps its content type. Bytes are copied only for another public key.
// For such a copy, the image must be leased.
#[utoipa::path(
    post, path = "/v1/pools/{name}/images/{place}/forward", tag = "pools",
    params(
        ("name" = Name, Path, description = "The pool."),
        ("place" = u64, Path, description = "The place of the image."),
        ("inbox" = String, Query, description = "The `inbox` of the lease."),
        ProofParams,
        ("from" = Name, Query, description = "Who sends."),
        ("to" = Receivers, Query, description = "Who receives."),
        NameParams,
        ResultLabelParams,
    ),
    responses((status = 201, description = "Accepted: it is the image's only result.", body = Receipt)),
)]
async fn forward(
    State(gateway): GatewayState,
    Path((name, place)): Path<(String, u64)>,
    Query(address): Query<ResultParams>,
    RequestedChanges(changes): RequestedChanges,
    notes: Notes,
    headers: HeaderMap,
    _: UnusedBody,
) -> Result<(StatusCode, Json<Receipt>), Problem> {
    let caller = gateway.authenticate(&headers)?;
    let input = ResultInput::find(caller, name, place, &address).await?;
    input.check_passable(&changes).await?;
    let description = input.lineage().passed(&changes).map_err(invalid)?;
    let submission = input.submission(address, &description, &changes).await?;
    let receipt = match submission.pass_on(input.place.clone(), input.image.fingerprint).await? {
        Some(receipt) => receipt,
        None => send(submission.for_result(input.place.clone()), input.copy(&gateway).await?, &notes).await?,
    };
    Ok(created(&receipt, &description, &notes))
}

// The attribute below repeats this limit, since utoipa takes only a literal.
const _: () = assert!(OUTPUTS_MAX == 10_000);

/// Send a further output of an image, such as a crop, before its result
///
/// It inherits as a result does, has its number in the label `output`, and by default the name STEM-NUMBER.EXT. It is skipped if
/// the last output of its number had the same bytes, name, type, labels and receivers. Send them in order.
/// 404 if the image is gone, or was never leased.
#[utoipa::path(
    post, path = "/v1/pools/{name}/images/{place}/outputs/{number}", tag = "pools",
    params(
        ("name" = Name, Path, description = "The pool."),
        ("place" = u64, Path, description = "The place of the image."),
        ("number" = u32, Path, minimum = 1, maximum = 10000, description = "The number of the output."),
        ("inbox" = String, Query, description = "The `inbox` of the lease."),
        ProofParams,
        ("from" = Name, Query, description = "Who sends."),
        ("to" = Receivers, Query, description = "Who receives."),
        NameParams,
        ResultLabelParams,
    ),
    request_body(description = "The output. No form.", content((Binary = "application/octet-stream"))),
    responses(
        (status = 201, description = "Accepted.", body = Receipt),
        (status = 208, description = "This very output was accepted before: go on.", body = EarlierOutput),
    ),
)]
async fn send_output(
    State(gateway): GatewayState,
    Path((name, place, number)): Path<(String, u64, usize)>,
    Query(address): Query<ResultParams>,
    requested: RequestedChanges,
    notes: Notes,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let caller = gateway.authenticate(&headers)?;
    let input = ResultInput::find(caller, name, place, &address).await?;
    let changes = requested.with_body_type(&headers, &notes);
    let image = input.read_body(&gateway, &headers, body, &notes).await?;
    let sent = async {
        let (submission, description) = input.output(address, number, &changes, &image, &notes).await?;
        Ok(match submission.send_output(image).await? {
            Some(receipt) => created(&receipt, &description, &notes).into_response(),
            None => (StatusCode::ALREADY_REPORTED, Json(EarlierOutput { was_sent: true })).into_response(),
        })
    };
    sent.await.map_err(|problem: Problem| problem.context(&format!("output {number}")))
}

async fn send(mut submission: Submission, image: SpooledImage, notes: &Notes) -> Result<heliograph::Receipt, Problem> {
    submission.hide_details(&image, notes).await.map_err(as_image_failure)?;
    submission.send(image).await
}

/// Reads enough of the image to detect its content type.
pub async fn first_bytes(image: &SpooledImage) -> Result<Vec<u8>, Problem> {
    let source = image.source.clone();
    let mut first = vec![0; source.length().min(TYPE_BYTES as u64) as usize];
    let read = move || source.read_at(0, &mut first).map(|()| first);
    let first = if image.source.in_memory().is_some() { read() } else { offload(read).await? };
    first.map_err(|error| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, error))
}

fn created(receipt: &heliograph::Receipt, description: &Description, notes: &Notes) -> (StatusCode, Json<Receipt>) {
    (StatusCode::CREATED, Json(Receipt::from_receipt(receipt, description.name().to_owned(), notes)))
}

pub fn invalid(error: DescribeError) -> Problem {
    Problem::new(StatusCode::UNPROCESSABLE_ENTITY, error)
}

fn gone(place: InboxSeq) -> Problem {
    Problem::new(StatusCode::NOT_FOUND, format!("the image at place {place} is gone: take the next one"))
}

impl ResultInput {
    pub async fn find(
        caller: Arc<KeyClient>,
        name: String,
        place: u64,
        address: &ResultParams,
    ) -> Result<ResultInput, Problem> {
        let expected = ExpectedInbox { inbox: Some(address.inbox.clone()) };
        let inbox = PoolHandle::find(caller.clone(), name.clone(), &expected).await?.inbox;
        let mut view = InboxView { caller, name: name.clone(), expected };
        let image = view.find(place).await?.ok_or_else(|| gone(InboxSeq(place)))?;
        if address.seen.contradicts(&image)? {
            return Err(gone(InboxSeq(place)));
        }
        Ok(ResultInput {
            view,
            place: PoolPlace { name, inbox, place: InboxSeq(place), worker: address.seen.worker()? },
            image,
        })
    }

    /// Outputs up to this number must be sent one at a time.
    pub fn outputs_in_doubt(&self) -> u32 {
        outputs_in_doubt(&self.image)
    }

    /// Prepares the output with this number, and describes it.
    pub async fn output(
        &self,
        address: ResultParams,
        number: usize,
        changes: &ResultChanges,
        image: &SpooledImage,
        notes: &Notes,
    ) -> Result<(Submission, Description), Problem> {
        let first = first_bytes(image).await?;
        let description = self.lineage().output(&self.place.name, number, changes, &first).map_err(invalid)?;
        let mut submission = self.submission(address, &description, changes).await?;
        submission.hide_details(image, notes).await.map_err(as_image_failure)?;
        let number = NonZeroU32::new(number as u32).expect("describing it has checked that");
        Ok((submission.for_output(self.place.clone(), number), description))
    }

    /// Fails unless the image was leased. The cluster accepts new bytes only as the result of a leased image, and would
    /// report any other as gone.
    async fn check_leased(&mut self) -> Result<(), Problem> {
        if self.image.work.is_some() {
            return Ok(());
        }
        let PoolPlace { name, place, .. } = &self.place;
        let page = self.view.page(InboxSeq(place.0 - 1), true).await?;
        if page.images.first().is_some_and(|image| image.seq == *place && image.work.is_none()) {
            let text = format!(
                "the image must be copied for these receivers: lease it first, with PUT /v1/pools/{name}/leases/ID?place={place}"
            );
            return Err(Problem::new(StatusCode::CONFLICT, text));
        }
        Ok(())
    }

    async fn check_passable(&self, changes: &ResultChanges) -> Result<(), Problem> {
        if self.image.is_damaged {
            return Err(Problem::new(StatusCode::GONE, "no node has the image's bytes any more: delete it"));
        }
        if *changes == ResultChanges::default() {
            return Ok(());
        }
        let page = self.view.caller.client()?.waiting(&self.place.name, InboxSeq(u64::MAX), false).await?;
        if page.inbox.seal.is_empty() && self.image.name != seal::OUTER_NAME {
            return Ok(());
        }
        let text =
            "a sealed image has its name and labels inside, where a gateway cannot change them: use `helio work`";
        Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, text))
    }

    fn lineage(&self) -> Inheritance {
        Inheritance::new(self.image.image, &self.image.sender, &self.image.name, &self.image.details)
    }

    async fn submission(
        &self,
        address: ResultParams,
        description: &Description,
        changes: &ResultChanges,
    ) -> Result<Submission, Problem> {
        let described =
            ResolvedDescription { description: description.clone(), is_explicit: !changes.labels.is_empty() };
        Submission::open(self.view.caller.clone(), Envelope { from: address.from, to: address.to, described }, None)
            .await
            .map(|submission| submission.for_input(&self.image))
    }

    /// Reads the worker's result or output from the request body.
    async fn read_body(
        &self,
        gateway: &Gateway,
        headers: &HeaderMap,
        body: Body,
        notes: &Notes,
    ) -> Result<SpooledImage, Problem> {
        if HeaderParameters::from_header(headers, "content-type")?.kind == "multipart/form-data" {
            return Err(Problem::bad("a result is the body itself, not a form"));
        }
        let bytes_max = self.view.caller.image_bytes_max().await?;
        read_image(gateway, RequestBody::open(headers, body, bytes_max, spool::too_large, notes)?, bytes_max).await
    }

    /// Copies the input's own bytes into a spool.
    async fn copy(mut self, gateway: &Gateway) -> Result<SpooledImage, Problem> {
        self.check_leased().await?;
        let bytes_max = self.view.caller.image_bytes_max().await?;
        let length = self.image.fingerprint.length;
        let mut reader = ImageReader::whole(self.view, self.image);
        let mut spool = Spool::new(&gateway.body_files, length);
        while let Some(piece) = reader.next().await? {
            spool.push(piece, bytes_max).await?;
        }
        spool.end_image();
        Ok(spool.finish().await?.pop().expect("an image has at least one byte"))
    }
}
