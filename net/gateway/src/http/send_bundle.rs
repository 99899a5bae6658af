//! `POST /v1/batch/images`. Each image has a key of its own, and one sender chains them, so they are accepted once and in order.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use futures_lite::future::{or, pending};
use heliograph::{AsyncSender, SendError};
use proto::refusal::Refusal;
use serde::Deserialize;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::http::bundle::{Answer, Answers, Bundle, uri_of};
use crate::http::send::Receipt;
use crate::shared::callers::KeyClient;
use crate::shared::description::{ExplicitDetails, FileHints};
use crate::shared::gateway::{Gateway, GatewayState};
use crate::shared::limits::BUNDLE_IMAGE_TIMEOUT;
use crate::shared::openapi::{Binary, Name};
use crate::shared::problem::{Notes, Problem, Query};
use crate::shared::refusals::UploadPurpose;
use crate::shared::spool::SpooledImage;
use crate::shared::submission::{Envelope, PendingAnswer, Submission, check_from};

pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    OpenApiRouter::new().routes(routes!(send_several))
}

#[derive(Deserialize)]
struct SenderParams {
    from: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BundleItem {
    query: String,
    bytes: u64,
    checksum: String,
    key: String,
    after: Option<String>,
}

#[derive(Deserialize)]
struct ItemParams {
    to: String,
    name: Option<String>,
}

/// An image on its way to the cluster.
struct StartedImage {
    pending: PendingAnswer,
    name: String,
    notes: Notes,
    until: Instant,
}

/// Send several small images, in order
///
/// The body is a JSON list on one line, and then the bytes of its items: up to 128 of up to 1 MiB, and 16 MiB in all. An item has
/// `bytes`, `checksum`, an idempotency `key` of its own, perhaps the image that it comes `after` under that key, and the `query` of
/// POST /v1/images without `from`. Each answer is final. Repeat the items that have none, unchanged.
///
/// The answers end early at an image that gets 507 or 409. Send that image again under a new key.
#[utoipa::path(
    post, path = "/v1/batch/images", tag = "images",
    params(("from" = Name, Query, description = "Who sends.")),
    request_body(description = "The list, and the images.", content((Binary = "application/octet-stream"))),
    responses((status = 200, description = "What became of them.", body = Answers)),
)]
async fn send_several(
    State(gateway): GatewayState,
    Query(SenderParams { from }): Query<SenderParams>,
    notes: Notes,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Answers>, Problem> {
    let caller = gateway.authenticate(&headers)?;
    check_from(&from)?;
    caller.image_bytes_max().await?;
    let (items, mut bundle) = Bundle::open(&gateway, &headers, body, &notes, |item: &BundleItem| item.bytes).await?;
    let keys = BTreeSet::from_iter(items.iter().map(|item| &item.key));
    if keys.len() < items.len() || keys.iter().any(|key| !key.is_ascii() || key.contains(char::is_control)) {
        return Err(Problem::bad("each item needs a key of its own, in printable ASCII"));
    }
    let pooled = caller.check_out(&from).await?;
    pooled.sender.halt_at_temporary_refusal();
    let (starts, started) = mpsc::channel(items.len());
    let mut unread = None;
    let mut is_sealed = false;
    let feed = async {
        for (index, item) in items.iter().enumerate() {
            // A read error is no final answer: an earlier attempt may have delivered the bytes whole.
            let image = match bundle.next(item.bytes, &item.checksum).await {
                Ok(image) => image,
                Err(problem) => {
                    unread = Some(problem);
                    break;
                }
            };
            is_sealed |= image.begins_with(seal::MAGIC).await.unwrap_or(true);
            let start = start(&caller, &pooled.sender, &from, item, image).await;
            // The key has lost its rights while the body arrived, and no image is under way.
            if index == 0
                && let Err(problem) = &start
                && problem.status == StatusCode::FORBIDDEN
            {
                unread = Some(problem.clone());
            }
            if start.as_ref().is_err_and(|problem| !is_final(problem))
                || starts.send(start).await.is_err()
                || bundle.has_spilled
            {
                break;
            }
        }
        drop(starts);
        pending().await
    };
    let answers = or(collect(started), feed).await;
    // Dropping the sender stops the images that have no answer. It also remembers public keys, which may change.
    if matches!(answers.get(items.len() - 1), Some(Answer::Accepted { .. })) && !is_sealed {
        caller.check_in(pooled);
    }
    match unread {
        Some(problem) if answers.is_empty() => Err(problem),
        _ => Ok(Json(Answers { answers })),
    }
}

async fn start(
    caller: &Arc<KeyClient>,
    sender: &AsyncSender,
    from: &str,
    item: &BundleItem,
    image: SpooledImage,
) -> Result<StartedImage, Problem> {
    let notes = Notes::default();
    let uri = uri_of(&item.query, &["to", "name", "path", "modified", "content_type", "label"])?;
    let ItemParams { to, name } = axum::extract::Query::try_from_uri(&uri)?.0;
    let offered = name.filter(|name| !name.is_empty()).map(|name| FileHints::from_name(&name, &notes));
    let described = ExplicitDetails::from_query(&uri, &notes)?.describe(&offered.unwrap_or_default(), &notes)?;
    let name = described.description.name().to_owned();
    let after = item.after.as_deref().map(str::parse).transpose();
    let after = after.map_err(|_| Problem::bad("`after` is the `image` of the key's last receipt"))?;
    let envelope = Envelope { from: from.to_owned(), to, described };
    let mut submission = Submission::open(caller.clone(), envelope, Some(item.key.clone())).await?.after(after);
    submission.hide_details(&image, &notes).await?;
    let pending = submission.start_on(sender, image).await?;
    Ok(StartedImage { pending, name, notes, until: Instant::now() + BUNDLE_IMAGE_TIMEOUT })
}

/// Collects the answers in order, up to the first image whose outcome is unknown.
async fn collect(mut started: mpsc::Receiver<Result<StartedImage, Problem>>) -> Vec<Answer> {
    let mut answers = Vec::new();
    while let Some(start) = started.recv().await {
        let outcome = match start {
            Ok(StartedImage { pending, name, notes, until }) => match timeout_at(until, pending).await {
                Ok(Ok(receipt)) => Ok(Receipt::from_receipt(&receipt, name, &notes)),
                Ok(Err(SendError::Refused { refusal: Refusal::AlreadyFinished, .. })) => Err(Problem::new(
                    StatusCode::UNPROCESSABLE_ENTITY,
                    "a later image was sent under this key, so the outcome of this one is forgotten",
                )),
                Ok(Err(error @ SendError::Refused { refusal: Refusal::SessionUnknown | Refusal::Withdrawn, .. })) => {
                    Err(Problem::needs_new_key(error))
                }
                Ok(Err(error @ SendError::Refused { .. })) => Err(error.into()),
                _ => break,
            },
            Err(problem) => Err(problem),
        };
        if outcome.as_ref().is_err_and(|problem| !problem.status.is_client_error() && !is_final(problem)) {
            break;
        }
        let is_full = outcome.as_ref().is_err_and(|problem| problem.status == StatusCode::INSUFFICIENT_STORAGE);
        if let Err(problem) = &outcome {
            UploadPurpose::Sending.on_error(problem.cause());
        }
        answers.push(outcome.into());
        if is_full {
            break;
        }
    }
    answers
}

/// Whether the problem concerns the image, and not the cluster or the caller's key.
fn is_final(problem: &Problem) -> bool {
    matches!(problem.status.as_u16(), 400 | 404 | 409 | 413 | 422 | 507)
}
