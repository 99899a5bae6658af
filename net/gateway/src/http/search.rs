//! Searches an inbox from either end, by sender, path, label and state.

#![allow(unused_qualifications)] // In what `utoipa::path` makes of a struct of parameters.

use std::sync::Arc;

use crate::shared::cluster_identity::ClusterIdentity;
use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, Uri};
use proto::ids::InboxSeq;
use proto::pools::PoolStage;
use proto::search::InboxSearch;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::http::rules::InboxSummary;
use crate::shared::description::label_filter;
use crate::shared::gateway::{Gateway, GatewayState};
use crate::shared::inbox_view::{ExpectedInbox, Image, InboxView, text_bytes};
use crate::shared::limits::{LIST_MAX, LIST_TEXT_BYTES_MAX, SEARCH_STEPS_MAX};
use crate::shared::openapi::{LabelParams, Name};
use crate::shared::problem::{Notes, Path, Problem, Query, quoted};
use crate::shared::proof::AckCoverage;

/// The most characters in `path`. So many always fit into a path's byte limit.
const TEXT_MAX: usize = 256;

pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    OpenApiRouter::new().routes(routes!(search))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct SearchParams {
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
    /// Only images of this sender.
    #[serde(default)]
    #[param(pattern = "^[A-Za-z0-9._@/-]{0,161}$")]
    from: String,
    /// Only images with this text in their path, or in their name if they have none. Upper and lower case are the same.
    #[serde(default)]
    #[param(max_length = 256)]
    path: String,
    /// Only images in one of these states, separated by commas. All images of an ordered inbox are fresh.
    #[param(nullable = false, pattern = "^(fresh|leased|waiting|failed)(,(fresh|leased|waiting|failed))*$")]
    state: Option<String>,
}

/// From which end an inbox is searched.
#[derive(Clone, Copy, Default, PartialEq, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Order {
    #[default]
    Oldest,
    Newest,
}

#[derive(Serialize, ToSchema)]
struct Findings {
    name: String,
    /// The id of the inbox, among all clusters. Places count only together with it.
    inbox: String,
    /// All images of the inbox, wanted or not.
    waiting: u64,
    bytes: u64,
    /// The last place that an image has got.
    last_place: u64,
    /// Whether it takes only sealed images. Their paths and labels cannot be searched.
    is_sealed: bool,
    #[serde(flatten)]
    summary: InboxSummary,
    images: Vec<Image>,
    /// The `past` with which the search goes on, even if it has found nothing yet; null at its end.
    #[schema(required = true)]
    next_past: Option<u64>,
    /// What was ignored, if anything.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
}

/// Search the images that wait, as one node knows them; they stay
#[utoipa::path(
    get, path = "/v1/inboxes/{name}/search", tag = "images",
    params(("name" = Name, Path, description = "The receiver."), SearchParams, LabelParams, ExpectedInbox),
    responses((status = 200, description = "Images in the order that was asked for.", body = Findings)),
)]
async fn search(
    State(gateway): GatewayState,
    Path(name): Path<String>,
    Query(params): Query<SearchParams>,
    Query(expected): Query<ExpectedInbox>,
    uri: Uri,
    notes: Notes,
    headers: HeaderMap,
) -> Result<Json<Findings>, Problem> {
    let mut view = InboxView { caller: gateway.authenticate(&headers)?, name: name.clone(), expected };
    let mut search = InboxSearch { name, details: label_filter(&uri)?, ..params.into_search()? };
    let mut images = Vec::new();
    let mut bytes = 0;
    let mut steps = 0;
    loop {
        let mut client = view.caller.client()?;
        let found = client.search(&search).await?;
        let inbox = view.expected.check(ClusterIdentity::from_client(&client), &view.name, found.inbox.inbox)?;
        view.expected.inbox = Some(inbox.clone());
        images.extend(found.images.iter().map(|image| view.describe(image)));
        bytes += found.images.iter().map(text_bytes).sum::<usize>();
        search.past = found.next;
        search.limit = search.limit.saturating_sub(found.images.len() as u32);
        steps += 1;
        if found.next.0 == 0 || search.limit == 0 || bytes >= LIST_TEXT_BYTES_MAX || steps == SEARCH_STEPS_MAX {
            view.add_ack_links(&mut images, AckCoverage::new(&found.inbox).as_mut());
            return Ok(Json(Findings {
                name: view.name,
                inbox,
                waiting: found.inbox.images,
                bytes: found.inbox.bytes,
                last_place: found.inbox.acked.0 + found.inbox.images,
                is_sealed: !found.inbox.seal.is_empty(),
                summary: InboxSummary::from_status(&found.inbox),
                images,
                next_past: Some(found.next.0).filter(|place| *place > 0),
                notes: notes.texts(),
            }));
        }
    }
}

impl SearchParams {
    fn into_search(self) -> Result<InboxSearch, Problem> {
        let SearchParams { order, past, limit, from: sender, path: text, state } = self;
        let limit = checked_limit(limit)?;
        if text.chars().count() > TEXT_MAX {
            return Err(Problem::bad(format!("path has at most {TEXT_MAX} characters: give a part of it")));
        }
        if proto::name::check_prefix(&sender).is_err() {
            return Err(Problem::bad(format!("{} is not the name of a sender", quoted(&sender))));
        }
        let mut stages = 0;
        for word in state.iter().flat_map(|words| words.split(',')) {
            let stage = PoolStage::ALL.into_iter().find(|stage| stage.to_string() == word);
            if stage.is_none() && word != "fresh" {
                return Err(Problem::bad(format!(
                    "{} is no state: give fresh, leased, waiting or failed",
                    quoted(word)
                )));
            }
            stages |= InboxSearch::stage_bit(stage);
        }
        let past = InboxSeq(past);
        let is_backwards = order == Order::Newest;
        Ok(InboxSearch { past, is_backwards, limit, sender, text, stages, ..InboxSearch::default() })
    }
}

/// How many images an answer may have.
pub fn checked_limit(given: Option<usize>) -> Result<u32, Problem> {
    match given.unwrap_or(LIST_MAX) {
        limit @ 1..=LIST_MAX => Ok(limit as u32),
        _ => Err(Problem::bad(format!("limit is 1 to {LIST_MAX}"))),
    }
}
