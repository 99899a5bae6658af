//! Tells what became of an image, for each of its receivers.

#![allow(unused_qualifications)] // In what `utoipa::path` makes of a struct of parameters.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::shared::cluster_identity::{ClusterIdentity, inbox_id};
use axum::Json;
use axum::extract::State;
use axum::http::HeaderMap;
use heliograph::{AsyncClient, FoundImage, Whereabouts};
use proto::ids::LogIndex;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::find::Lineage;
use super::selection::checked_path;
use crate::shared::gateway::{Gateway, GatewayState};
use crate::shared::inbox_view::{ExpectedInbox, Facts, InboxView, history_href, to_waiting_image};
use crate::shared::limits::SEARCH_STEPS_MAX;
use crate::shared::problem::{Notes, Problem, Query};

pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    OpenApiRouter::new().routes(routes!(locate))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct LocateParams {
    /// The `image` of a receipt.
    #[param(nullable = false, pattern = "^s?[0-9]+\\.[0-9]+$")]
    id: Option<String>,
    /// The `record` of a receipt.
    #[param(nullable = false)]
    record: Option<u64>,
    /// A whole path, or its last parts.
    #[param(nullable = false)]
    path: Option<String>,
    /// A receiver, together with `place`.
    #[param(nullable = false)]
    name: Option<String>,
    /// A place in its inbox.
    #[param(nullable = false)]
    place: Option<u64>,
    /// The `next_past` of the last answer.
    #[param(nullable = false)]
    past: Option<u64>,
    /// The `seen` of an earlier answer. The node then answers from its own state, which saves a commit.
    #[serde(default)]
    seen: u64,
}

#[derive(Serialize, ToSchema)]
struct Locations {
    /// Newest first. An image that no inbox has any more is unknown.
    images: Vec<LocatedWithRelated>,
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
struct LocatedWithRelated {
    #[serde(flatten)]
    image: Located,
    /// Its input, results and forwards, as far as the cluster has them and the key may see them.
    related: Vec<Located>,
}

/// An image, and what has become of it.
#[derive(Serialize, ToSchema)]
pub struct Located {
    #[serde(flatten)]
    lineage: Lineage,
    #[serde(flatten)]
    facts: Facts,
    /// All of them for its sender; otherwise those that the key may read.
    receivers: Vec<Delivery>,
}

#[derive(Serialize, ToSchema)]
struct Delivery {
    name: String,
    inbox: String,
    /// Null if the inbox does not have the image any more.
    #[schema(required = true)]
    place: Option<u64>,
    /// `waiting`, `leased`, `failed`, `received`, `deleted` without being received, or `gone` in either way.
    state: String,
    /// Since when, in milliseconds since 1970, if that is known.
    #[schema(required = true)]
    since_ms: Option<u64>,
    /// Attempts that workers have begun, while it is in a pool.
    attempts: u32,
    /// The worker that has it, or had it last; or the reviewer who has it, or has rejected or finished it.
    worker: String,
    /// Why the last attempt failed.
    reason: String,
    /// Where its bytes are, from the root of the gateway.
    #[schema(required = true)]
    href: Option<String>,
}

/// Ask what became of an image that the key has sent or may read
///
/// Name it by `id`, by `record`, by `path`, or by `name` and `place`.
#[utoipa::path(
    get, path = "/v1/where", tag = "history", params(LocateParams, ExpectedInbox),
    responses((status = 200, description = "The images that match; perhaps none.", body = Locations)),
)]
async fn locate(
    State(gateway): GatewayState,
    Query(params): Query<LocateParams>,
    Query(expected): Query<ExpectedInbox>,
    notes: Notes,
    headers: HeaderMap,
) -> Result<Json<Locations>, Problem> {
    let mut client = gateway.authenticate(&headers)?.client()?;
    let mut query = params.into_query(&gateway, &headers, expected).await?;
    let mut images = Vec::new();
    let mut steps = 0;
    loop {
        let page = client.find(&query).await?;
        steps += 1;
        for found in &page.images {
            let records: BTreeSet<LogIndex> =
                found.input.iter().chain(&found.results).chain(&found.forwards).copied().collect();
            steps += records.len();
            let related = at_records(&mut client, records, page.applied).await?;
            images.push(LocatedWithRelated {
                image: Located::from_found(found, ClusterIdentity::from_client(&client)),
                related,
            });
        }
        match query.after(&page) {
            Some(rest) if steps < SEARCH_STEPS_MAX => query = rest,
            _ => {
                let next_past = page.next.map(|record| record + 1);
                return Ok(Json(Locations { images, next_past, seen: page.applied.0, notes: notes.texts() }));
            }
        }
    }
}

async fn at_records(
    client: &mut AsyncClient,
    records: BTreeSet<LogIndex>,
    seen: LogIndex,
) -> Result<Vec<Located>, Problem> {
    let mut images = Vec::new();
    for record in records {
        let mut query = heliograph::Query::everywhere().at(record.0);
        query.seen = seen;
        let found = client.find_first(&query, 1).await?;
        images.extend(found.iter().map(|found| Located::from_found(found, ClusterIdentity::from_client(client))));
    }
    Ok(images)
}

impl LocateParams {
    async fn into_query(
        self,
        gateway: &Gateway,
        headers: &HeaderMap,
        expected: ExpectedInbox,
    ) -> Result<heliograph::Query, Problem> {
        let mut query = heliograph::Query::everywhere();
        query.is_backwards = true;
        query.limit = 1; // Each image may cost many further queries.
        query.seen = LogIndex(self.seen);
        match (self.id, self.record, self.path, self.name, self.place) {
            (Some(id), None, None, None, None) => query.image = Some(id.parse().map_err(Problem::bad)?),
            (None, Some(record), None, None, None) => query = query.at(record),
            (None, None, Some(path), None, None) => {
                query.path = checked_path(path)?;
                query.is_exact = true;
            }
            (None, None, None, Some(name), Some(place)) => {
                let page = InboxView::open(gateway, headers, name, expected)?.query_at(place, query.seen).await?;
                query.seen = page.applied;
                // No image has the record 0.
                query = query.at(page.images.first().map_or(0, |found| found.record.0));
            }
            _ => {
                return Err(Problem::bad("name the image in one way: by id, by record, by path, or by name and place"));
            }
        }
        query.last = query.last.or(self.past.map(|record| record.saturating_sub(1)));
        Ok(query)
    }
}

impl Located {
    pub fn from_found(found: &FoundImage, cluster: ClusterIdentity) -> Located {
        let receivers = found.receivers.iter().map(|at| Delivery::new(at, cluster)).collect();
        Located { lineage: Lineage::from_found(found), facts: Facts::from_image(&to_waiting_image(found)), receivers }
    }
}

impl Delivery {
    fn new(at: &Whereabouts, cluster: ClusterIdentity) -> Delivery {
        let inbox = inbox_id(cluster, at.inbox);
        let place = Some(at.place.0).filter(|place| *place > 0);
        Delivery {
            name: at.name.clone(),
            href: place.map(|place| history_href(&at.name, place, &inbox)),
            inbox,
            place,
            state: at.fate.to_string(),
            since_ms: Some(at.since_ms).filter(|ms| *ms > 0),
            attempts: at.attempts,
            worker: at.worker.clone(),
            reason: at.reason.clone(),
        }
    }
}
