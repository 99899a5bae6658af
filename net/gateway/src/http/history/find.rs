//! Finds the images of an inbox, waiting or retained.

#![allow(unused_qualifications)] // In what `utoipa::path` makes of a struct of parameters.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, Uri};
use heliograph::{Fate, FoundImage};
use proto::ids::{InboxSeq, LogIndex};
use serde::{Deserialize, Serialize, Serializer};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::retention::Retained;
use super::selection::SelectionParams;
use crate::http::search::{Order, checked_limit};
use crate::shared::gateway::{Gateway, GatewayState};
use crate::shared::inbox_view::{ExpectedInbox, Image, InboxView, text_bytes, to_waiting_image};
use crate::shared::limits::{LIST_TEXT_BYTES_MAX, SEARCH_STEPS_MAX};
use crate::shared::openapi::{LabelParams, Name};
use crate::shared::problem::{Notes, Path, Problem, Query};
use crate::shared::proof::AckCoverage;

pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    OpenApiRouter::new().routes(routes!(find))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct PlacePaging {
    /// Which images come first; by default the oldest.
    #[serde(default)]
    #[param(inline)]
    order: Order,
    /// Only images that come after this place, in that order.
    #[serde(default)]
    past: u64,
    /// At most so many.
    #[param(nullable = false, minimum = 1, maximum = 256)]
    limit: Option<usize>,
    /// The `seen` of an earlier answer. The node then answers from its own state, which saves a commit.
    #[serde(default)]
    seen: u64,
    /// Only images whose records are before this one.
    #[param(nullable = false)]
    before: Option<u64>,
    /// Count the images instead of listing them.
    #[serde(default)]
    count: bool,
}

#[derive(Serialize, ToSchema)]
struct History {
    name: String,
    /// The id of the inbox, among all clusters. Places count only together with it.
    inbox: String,
    retained: Retained,
    images: Vec<HistoryImage>,
    /// How many images this answer lists or has counted.
    count: usize,
    /// The `past` with which the search goes on, even if it has found nothing yet; null at its end.
    #[schema(required = true)]
    next_past: Option<u64>,
    /// The last record that the node has applied.
    seen: u64,
    /// What was ignored, if anything.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
}

#[derive(Serialize, ToSchema)]
struct HistoryImage {
    #[serde(flatten)]
    image: Image,
    #[serde(flatten)]
    lineage: Lineage,
    /// `waiting`, `leased`, `failed` or `received`.
    #[schema(value_type = String)]
    #[serde(serialize_with = "as_text")]
    state: Fate,
    /// Since when, in milliseconds since 1970, if that is known.
    #[schema(required = true)]
    since_ms: Option<u64>,
    /// The worker that has it, or had it last; or the reviewer who has it, or has rejected or finished it.
    worker: String,
}

/// The record of an image, what it was made from, and what was made from it.
#[derive(Serialize, ToSchema)]
pub struct Lineage {
    /// The log record that accepted it.
    record: u64,
    /// The id of the image whose bytes it has: its own, unless it was forwarded.
    original: String,
    /// If it is a result or an output: the record of its input.
    #[schema(required = true)]
    input: Option<u64>,
    /// The records of its first 32 results and outputs that the cluster still has.
    results: Vec<u64>,
    /// The same for the images that were forwarded from it.
    forwards: Vec<u64>,
}

/// Find images that wait or are retained; they stay
#[utoipa::path(
    get, path = "/v1/inboxes/{name}/history", tag = "history",
    params(("name" = Name, Path, description = "The receiver."), SelectionParams, LabelParams, PlacePaging, ExpectedInbox),
    responses((status = 200, description = "Images in the order that was asked for.", body = History)),
)]
async fn find(
    State(gateway): GatewayState,
    Path(name): Path<String>,
    Query(selection): Query<SelectionParams>,
    Query(paging): Query<PlacePaging>,
    Query(expected): Query<ExpectedInbox>,
    uri: Uri,
    notes: Notes,
    headers: HeaderMap,
) -> Result<Json<History>, Problem> {
    let mut view = InboxView::open(&gateway, &headers, name, expected)?;
    let mut query = selection.into_query(&view.name, &uri)?;
    query.is_backwards = paging.order == Order::Newest;
    query.limit = checked_limit(paging.limit)?;
    query.seen = LogIndex(paging.seen);
    query.before = paging.before.map(LogIndex);
    let direction = if query.is_backwards { -1 } else { 1 };
    if paging.past > 0 {
        query.continue_at(paging.past.saturating_add_signed(direction));
    }
    let mut images = Vec::new();
    let mut count = 0;
    let mut bytes = 0;
    let mut steps = 0;
    let (page, next) = 'search: loop {
        let page = view.query(&query).await?;
        for found in &page.images {
            if bytes >= LIST_TEXT_BYTES_MAX {
                let next = Some(found.place().0);
                break 'search (page, next);
            }
            count += 1;
            if !paging.count {
                bytes += text_bytes(&to_waiting_image(found));
                images.push(HistoryImage::from_found(&view, found));
                query.limit = query.limit.saturating_sub(1);
            }
        }
        steps += 1;
        let next = page.next;
        match query.after(&page).filter(|rest| rest.limit > 0 && steps < SEARCH_STEPS_MAX) {
            Some(rest) => query = rest,
            None => break (page, next),
        }
    };
    if images.iter().any(HistoryImage::is_waiting) {
        let status = view.page(InboxSeq(u64::MAX), false).await?.inbox;
        let waiting = images.iter_mut().filter(|found| found.is_waiting()).map(|found| &mut found.image);
        view.add_ack_links(waiting, AckCoverage::new(&status).as_mut());
    }
    let inbox = view.expected.inbox.expect("a page was read");
    Ok(Json(History {
        name: view.name,
        retained: Retained::new(page.history.unwrap_or_default(), inbox.clone()),
        inbox,
        images,
        count,
        next_past: next.map(|place| place.saturating_add_signed(-direction)),
        seen: page.applied.0,
        notes: notes.texts(),
    }))
}

impl HistoryImage {
    fn from_found(view: &InboxView, found: &FoundImage) -> HistoryImage {
        let at = found.receivers.first().cloned().unwrap_or_default();
        HistoryImage {
            image: view.describe_found(found),
            lineage: Lineage::from_found(found),
            state: at.fate,
            since_ms: Some(at.since_ms).filter(|ms| *ms > 0),
            worker: at.worker,
        }
    }

    fn is_waiting(&self) -> bool {
        self.state == Fate::Waiting
    }
}

#[allow(clippy::trivially_copy_pass_by_ref)] // serde passes a reference.
fn as_text<S: Serializer>(fate: &Fate, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(fate)
}

impl Lineage {
    pub fn from_found(found: &FoundImage) -> Lineage {
        Lineage {
            record: found.record.0,
            original: found.original.to_string(),
            input: found.input.map(|record| record.0),
            results: found.results.iter().map(|record| record.0).collect(),
            forwards: found.forwards.iter().map(|record| record.0).collect(),
        }
    }
}
