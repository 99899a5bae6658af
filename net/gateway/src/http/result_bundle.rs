//! Sends the results of several images in one request. They are in flight together, and accepted in order.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::shared::proof::ProofParams;
use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use heliograph::AsyncSender;
use heliograph::working::worker::{Inheritance, ResultChanges};
use proto::ids::InboxSeq;
use proto::inboxes::{InboxStatus, WaitingImage};
use proto::pools::PoolPlace;
use serde::Deserialize;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::http::bundle::{Answers, Bundle};
use crate::http::results::changes::parse_item_changes;
use crate::http::results::{ResultParams, first_bytes, invalid};
use crate::http::send::Receipt;
use crate::shared::description::ResolvedDescription;
use crate::shared::gateway::{Gateway, GatewayState};
use crate::shared::inbox_view::{ExpectedInbox, InboxView};
use crate::shared::openapi::{Binary, Name, Receivers};
use crate::shared::problem::{Notes, Path, Problem, Query};
use crate::shared::spool::SpooledImage;
use crate::shared::submission::{Envelope, PendingAnswer, Submission, check_from};

pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    OpenApiRouter::new().routes(routes!(send_results))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ResultItem {
    place: u64,
    #[serde(default)]
    query: String,
    bytes: Option<u64>,
    #[serde(default)]
    checksum: String,
}

/// The images of a pool that one request is about.
struct BundleInputs {
    view: InboxView,
    address: ResultParams,
    pool: InboxStatus,
    images: BTreeMap<u64, WaitingImage>,
}

/// Send the results of several images
///
/// The body is as for POST /v1/batch/images. An item has the `place` of its image, the `bytes` and `checksum` of the result, and
/// perhaps a `query` with `file_name`, `content_type` and `label`. Without `bytes` the image is passed on. Repeat each item that
/// does not get 201 with `result` or `forward`.
#[utoipa::path(
    post, path = "/v1/pools/{name}/batch/results", tag = "pools",
    params(
        ("name" = Name, Path, description = "The pool."),
        ("inbox" = String, Query, description = "The `inbox` of the lease."),
        ProofParams,
        ("from" = Name, Query, description = "Who sends."),
        ("to" = Receivers, Query, description = "Who receives."),
    ),
    request_body(description = "The list, and the results.", content((Binary = "application/octet-stream"))),
    responses((status = 200, description = "What became of them.", body = Answers)),
)]
async fn send_results(
    State(gateway): GatewayState,
    Path(name): Path<String>,
    Query(address): Query<ResultParams>,
    notes: Notes,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Answers>, Problem> {
    let view = InboxView::open(&gateway, &headers, name, ExpectedInbox { inbox: Some(address.inbox.clone()) })?;
    let caller = view.caller.clone();
    check_from(&address.from)?;
    let sender = caller.sender(&address.from).await?;
    let (items, mut bundle) =
        Bundle::open(&gateway, &headers, body, &notes, |item: &ResultItem| item.bytes.unwrap_or(0)).await?;
    let inputs = BundleInputs::find(view, address, &items).await?;
    let mut started = Vec::new();
    for item in &items {
        let result = match item.bytes {
            Some(bytes) => Some(bundle.next(bytes, &item.checksum).await?),
            None => None,
        };
        let notes = Notes::default();
        let start = inputs.start(&sender, item, result, &notes).await;
        if start.as_ref().is_err_and(|problem| problem.status.is_server_error()) {
            break;
        }
        started.push((start, notes));
        if bundle.has_spilled {
            break;
        }
    }
    let mut answers = Vec::new();
    for (start, notes) in started {
        let outcome = async {
            let (pending, name) = start?;
            Ok(Receipt::from_receipt(&pending.await?, name, &notes))
        };
        answers.push(outcome.await.into());
    }
    if sender.has_ended() {
        caller.forget(&sender);
    }
    Ok(Json(Answers { answers }))
}

impl BundleInputs {
    /// Looks up the items' images. Those of a batch are neighbours, so one page usually has all.
    async fn find(mut view: InboxView, address: ResultParams, items: &[ResultItem]) -> Result<BundleInputs, Problem> {
        let mut places = Vec::from_iter(items.iter().map(|item| item.place));
        places.sort_unstable();
        let mut images = BTreeMap::new();
        loop {
            let page = view.page(InboxSeq(places[0].saturating_sub(1)), false).await?;
            let last = page.images.last().map_or(u64::MAX, |image| image.seq.0);
            let wanted = page.images.into_iter().filter(|image| places.binary_search(&image.seq.0).is_ok());
            images.extend(wanted.map(|image| (image.seq.0, image)));
            places.retain(|place| *place > last);
            if places.is_empty() {
                return Ok(BundleInputs { view, address, pool: page.inbox, images });
            }
        }
    }

    /// Starts sending one result. Also returns its name.
    async fn start(
        &self,
        sender: &AsyncSender,
        item: &ResultItem,
        result: Option<SpooledImage>,
        notes: &Notes,
    ) -> Result<(PendingAnswer, String), Problem> {
        let alone = |why| Problem::new(StatusCode::CONFLICT, format!("{why}: send this result by itself"));
        let image = self.images.get(&item.place).ok_or_else(|| alone("this node does not know the image"))?;
        if self.address.seen.contradicts(image)? {
            return Err(alone("the place has another image"));
        }
        let changes = parse_item_changes(&item.query)?;
        let lineage = Inheritance::new(image.image, &image.sender, &image.name, &image.details);
        let is_sealed = !self.pool.seal.is_empty() || image.name == seal::OUTER_NAME;
        let description = match &result {
            Some(result) => lineage.result(&changes, &first_bytes(result).await?),
            None if is_sealed && changes != ResultChanges::default() => return Err(alone("the image is sealed")),
            None => lineage.passed(&changes),
        };
        let described =
            ResolvedDescription { description: description.map_err(invalid)?, is_explicit: !changes.labels.is_empty() };
        let name = described.description.name().to_owned();
        let sending = Envelope { from: self.address.from.clone(), to: self.address.to.clone(), described };
        let mut submission = Submission::open(self.view.caller.clone(), sending, None).await?.for_input(image);
        let input = PoolPlace {
            name: self.view.name.clone(),
            inbox: self.pool.inbox,
            place: image.seq,
            worker: self.address.seen.worker()?,
        };
        let pending = match result {
            Some(result) => {
                submission.hide_details(&result, notes).await?;
                submission.for_result(input).start_on(sender, result).await?
            }
            None => Box::pin(sender.start(submission.passed_image(input, image.fingerprint)).await?),
        };
        Ok((pending, name))
    }
}
