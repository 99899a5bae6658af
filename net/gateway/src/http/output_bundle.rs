//! Sends consecutive outputs of one image in one request. They are in flight together in one session, which keeps their
//! order, and the cluster accepts no number before the one below it.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use heliograph::AsyncSender;
use serde::Deserialize;
use tokio::time::Instant;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::http::bundle::{Answer, Answers, Bundle};
use crate::http::results::changes::parse_item_changes;
use crate::http::results::{ResultInput, ResultParams};
use crate::http::send::Receipt;
use crate::shared::gateway::{Gateway, GatewayState};
use crate::shared::limits::BUNDLE_IMAGE_TIMEOUT;
use crate::shared::openapi::{Binary, Name, Receivers};
use crate::shared::problem::{Notes, Path, Problem, Query};
use crate::shared::proof::ProofParams;
use crate::shared::submission::{PendingAnswer, check_from, output_receipt};

pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    OpenApiRouter::new().routes(routes!(send_outputs))
}

#[derive(Deserialize)]
struct NumberParams {
    first: u32,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OutputItem {
    #[serde(default)]
    query: String,
    to: Option<String>,
    bytes: u64,
    checksum: String,
}

/// An output on its way to the cluster.
struct StartedOutput {
    pending: PendingAnswer,
    name: String,
    notes: Notes,
}

/// The outputs of one request.
struct OutputUpload {
    input: ResultInput,
    address: ResultParams,
    sender: Arc<AsyncSender>,
    bundle: Bundle,
    /// The number of the first item.
    first: usize,
    answers: Vec<Answer>,
}

/// Send several small outputs of an image, in order
///
/// The body is as for POST /v1/batch/images. An item has the `bytes` and `checksum` of an output, perhaps receivers of its own in
/// `to`, and perhaps a `query` with `file_name`, `content_type` and `label`. Its answer is 201 if it is accepted, or 208 if it was
/// before. The answers may end early, and always do at any other status. Repeat that item with `outputs/{number}`, and then go on.
#[utoipa::path(
    post, path = "/v1/pools/{name}/images/{place}/outputs", tag = "pools",
    params(
        ("name" = Name, Path, description = "The pool."),
        ("place" = u64, Path, description = "The place of the image."),
        ("first" = u32, Query, minimum = 1, description = "The number of the first output. The others follow it."),
        ("inbox" = String, Query, description = "The `inbox` of the lease."),
        ProofParams,
        ("from" = Name, Query, description = "Who sends."),
        ("to" = Receivers, Query, description = "Who receives."),
    ),
    request_body(description = "The list, and the outputs.", content((Binary = "application/octet-stream"))),
    responses((status = 200, description = "What became of them.", body = Answers)),
)]
async fn send_outputs(
    State(gateway): GatewayState,
    Path((name, place)): Path<(String, u64)>,
    Query(address): Query<ResultParams>,
    Query(NumberParams { first }): Query<NumberParams>,
    notes: Notes,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Answers>, Problem> {
    let caller = gateway.authenticate(&headers)?;
    check_from(&address.from)?;
    let input = match ResultInput::find(caller.clone(), name, place, &address).await {
        // A client would conclude from 404 that this route does not exist.
        Err(gone) if gone.status == StatusCode::NOT_FOUND => {
            return Ok(Json(Answers { answers: vec![Err(gone).into()] }));
        }
        input => input?,
    };
    let sender = caller.sender(&address.from).await?;
    let (items, bundle) = Bundle::open(&gateway, &headers, body, &notes, |item: &OutputItem| item.bytes).await?;
    let mut upload = OutputUpload { input, address, sender, bundle, first: first as usize, answers: Vec::new() };
    let outcome = upload.send(&items).await;
    let OutputUpload { sender, mut answers, .. } = upload;
    if sender.has_ended() {
        caller.forget(&sender);
    }
    match outcome {
        Ok(()) => (),
        // The key may have lost its rights while the body arrived.
        Err(problem) if answers.is_empty() && problem.status == StatusCode::FORBIDDEN => return Err(problem),
        Err(problem) => answers.push(Err(problem).into()),
    }
    Ok(Json(Answers { answers }))
}

impl OutputUpload {
    /// Sends at least the first item. An error is that of the first one without an answer.
    async fn send(&mut self, items: &[OutputItem]) -> Result<(), Problem> {
        let in_doubt =
            (self.next_number()..).zip(items).filter(|(number, _)| *number <= self.input.outputs_in_doubt() as usize);
        let (alone, rest) = items.split_at(in_doubt.count());
        let until = Instant::now() + BUNDLE_IMAGE_TIMEOUT;
        for together in alone.chunks(1).chain([rest]) {
            let sent = self.send_together(together).await;
            sent.map_err(|problem| problem.context(&format!("output {}", self.next_number())))?;
            if self.bundle.has_spilled || Instant::now() > until {
                break;
            }
        }
        Ok(())
    }

    /// Starts these items, and then waits for them.
    async fn send_together(&mut self, items: &[OutputItem]) -> Result<(), Problem> {
        let mut started = Vec::new();
        for (number, item) in (self.next_number()..).zip(items) {
            let start = self.start(number, item).await;
            let is_last = start.is_err() || self.bundle.has_spilled;
            started.push(start);
            if is_last {
                break;
            }
        }
        // Those after a refused one are awaited, too, so that a retry does not pile up behind them.
        let mut outcomes = Vec::new();
        for start in started {
            outcomes.push(async { start?.answer().await }.await);
        }
        for outcome in outcomes {
            self.answers.push(outcome?);
        }
        Ok(())
    }

    /// The number of the first output without an answer.
    fn next_number(&self) -> usize {
        self.first + self.answers.len()
    }

    async fn start(&mut self, number: usize, item: &OutputItem) -> Result<StartedOutput, Problem> {
        let image = self.bundle.next(item.bytes, &item.checksum).await?;
        let changes = parse_item_changes(&item.query)?;
        let mut address = self.address.clone();
        if let Some(to) = &item.to {
            address.to.clone_from(to);
        }
        let notes = Notes::default();
        let (mut submission, description) = self.input.output(address, number, &changes, &image, &notes).await?;
        let pending = submission.start_on(&self.sender, image).await?;
        Ok(StartedOutput { pending, name: description.name().to_owned(), notes })
    }
}

impl StartedOutput {
    /// Waits until the output is accepted or skipped.
    async fn answer(self) -> Result<Answer, Problem> {
        Ok(match output_receipt(self.pending.await)? {
            Some(receipt) => Ok(Receipt::from_receipt(&receipt, self.name, &self.notes)).into(),
            None => Err(Problem::new(StatusCode::ALREADY_REPORTED, "this very output was accepted before")).into(),
        })
    }
}
