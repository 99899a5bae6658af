//! Lists and finds the images of one inbox, and notices when the name has come to mean another inbox.

use std::sync::Arc;

use crate::shared::cluster_identity::{ClusterIdentity, inbox_id};
use axum::http::{HeaderMap, StatusCode};
use heliograph::{Details, Fate, Findings, FoundImage, Query};
use proto::history::ERASED_TYPE;
use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::inboxes::{InboxStatus, WaitingImage, WaitingPage};
use proto::name::check_internal_name;
use proto::pools::{self, PoolStage};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::shared::callers::KeyClient;
use crate::shared::description::DetailsJson;
use crate::shared::gateway::Gateway;
use crate::shared::limits::{LIST_PAGES_MAX, LIST_TEXT_BYTES_MAX};
use crate::shared::problem::{Problem, quoted};
use crate::shared::proof::{AckCoverage, ProofParams, check_reached, proof_text, restored, worker_text};

/// The inbox that a request means, if it says so. A name that is registered anew, or in another cluster, has other images at the
/// same places (promise P7).
#[derive(Clone, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ExpectedInbox {
    /// The `inbox` of an earlier list. If the name has another inbox now, the answer is 409 and nothing happens.
    #[param(nullable = false)]
    pub inbox: Option<String>,
}

impl ExpectedInbox {
    /// The id of the inbox that was found, unless another one is meant.
    pub fn check(&self, cluster: ClusterIdentity, name: &str, found: InboxId) -> Result<String, Problem> {
        let id = inbox_id(cluster, found);
        if self.inbox.as_ref().is_none_or(|expected| *expected == id) {
            return Ok(id);
        }
        let text = format!(
            "'{name}' has another inbox than before: it was registered anew, or this is another cluster, or a restored \
             one. Begin again with its first image"
        );
        Err(Problem::new(StatusCode::CONFLICT, text))
    }
}

/// An image in an inbox.
#[derive(Serialize, ToSchema)]
pub struct Image {
    place: u64,
    /// Stands for this image at this place. Give it back wherever you name the place.
    proof: String,
    #[serde(flatten)]
    facts: Facts,
    /// Only in a pool, once the image is not fresh any more.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    work: Option<Work>,
    /// Only in a pool that is ordered by a key.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    turn: Option<Turn>,
    /// Where its bytes are, from the root of the gateway: put the path prefix of a proxy in front.
    href: String,
    /// POST here, without a body, to acknowledge this image and all before it. It works only if the same answer, or those
    /// that it continues, showed all of them. Only in an ordered inbox; from the root of the gateway, like `href`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    ack: Option<String>,
}

/// What is the same for all receivers of an image.
#[derive(Serialize, ToSchema)]
pub struct Facts {
    /// As `image` in its receipt, and in the label `input` of its results.
    id: String,
    from: String,
    name: String,
    #[serde(flatten)]
    details: DetailsJson,
    bytes: u64,
    /// Its CRC-64, in hex.
    checksum: String,
    accepted_ms: u64,
    is_damaged: bool,
    /// It is damaged because it was erased, and only keeps its place in an ordered inbox. Acknowledge it with the others.
    is_erased: bool,
}

impl Facts {
    pub fn from_image(image: &WaitingImage) -> Facts {
        Facts {
            id: image.image.to_string(),
            from: image.sender.clone(),
            name: image.name.clone(),
            details: DetailsJson::from_details(&image.details),
            bytes: image.fingerprint.length,
            checksum: format!("{:016x}", image.fingerprint.checksum),
            accepted_ms: image.accepted_ms,
            is_damaged: image.is_damaged,
            is_erased: is_erased(image),
        }
    }
}

/// What workers have done with an image.
#[derive(Serialize, ToSchema)]
struct Work {
    /// `leased`, `waiting` or `failed`.
    stage: String,
    /// Attempts that were begun.
    attempts: u32,
    /// Why the last one failed.
    reason: String,
    /// It may have crashed its last worker, so it should run alone in its process.
    is_suspect: bool,
}

/// Where an image stands among those of its key.
#[derive(Serialize, ToSchema)]
struct Turn {
    /// Its origin, or the value of the label that orders the pool; empty if it lacks that label.
    order_key: String,
    /// Of a leased image: the place of the one before it, if the same worker has that or has just finished it. If it is null,
    /// the worker begins with the key anew.
    #[schema(required = true)]
    previous: Option<u64>,
    /// Only with a `session`: `previous` is still leased. Begin this image only after succeeding with that one.
    is_ahead: bool,
    /// It has failed, and the later images of its key wait until it is retried or deleted.
    stops_key: bool,
}

/// One page of the waiting images.
pub struct ImagePage {
    pub inbox: InboxStatus,
    pub images: Vec<Image>,
    /// The last place that was looked at, if more follow.
    pub next_after: Option<InboxSeq>,
}

/// One caller's read access to one inbox.
#[derive(Clone)]
pub struct InboxView {
    pub caller: Arc<KeyClient>,
    pub name: String,
    /// The inbox that is meant. The first page pins it.
    pub expected: ExpectedInbox,
}

impl InboxView {
    /// Authenticates the request, and checks the name.
    pub fn open(
        gateway: &Gateway,
        headers: &HeaderMap,
        name: String,
        expected: ExpectedInbox,
    ) -> Result<InboxView, Problem> {
        let caller = gateway.authenticate(headers)?;
        check_internal_name(&name).map_err(|error| Problem::bad(format!("{}: {error}", quoted(&name))))?;
        Ok(InboxView { caller, name, expected })
    }

    /// The inbox's status, including everything that was committed before this call.
    pub async fn status(&mut self) -> Result<InboxStatus, Problem> {
        Ok(self.page(InboxSeq(u64::MAX), true).await?.inbox)
    }

    /// Fails unless the key may still read the inbox. Ask it before a request gets what was read a while ago.
    pub async fn check_reading(&self) -> Result<(), Problem> {
        if self.caller.has_key() {
            self.caller.client()?.waiting(&self.name, InboxSeq(u64::MAX), false).await?;
        }
        Ok(())
    }

    /// The images after a place. With `is_fresh`, the node asks the leader first.
    pub async fn page(&mut self, after: InboxSeq, is_fresh: bool) -> Result<WaitingPage, Problem> {
        let mut client = self.caller.client()?;
        let page = client.waiting(&self.name, after, is_fresh).await?;
        self.expected.inbox =
            Some(self.expected.check(ClusterIdentity::from_client(&client), &self.name, page.inbox.inbox)?);
        Ok(page)
    }

    /// At most `limit` images after a place that have the `wanted` labels. The search is bounded, so it may end before it finds any.
    pub async fn list(&mut self, mut after: InboxSeq, wanted: &Details, limit: usize) -> Result<ImagePage, Problem> {
        let mut images = Vec::new();
        let mut bytes = 0;
        let mut pages = 0;
        loop {
            let page = self.page(after, true).await?;
            pages += 1;
            let mut is_full = false;
            for image in &page.images {
                after = image.seq;
                if image.details.has_labels_of(wanted) {
                    images.push(self.describe(image));
                    bytes += text_bytes(image);
                }
                is_full = images.len() == limit || bytes >= LIST_TEXT_BYTES_MAX;
                if is_full {
                    break;
                }
            }
            let has_more = page.has_more() || page.images.last().is_some_and(|last| last.seq > after);
            if is_full || !has_more || pages == LIST_PAGES_MAX {
                return Ok(ImagePage {
                    inbox: page.inbox,
                    images,
                    next_after: if has_more { Some(after) } else { None },
                });
            }
        }
    }

    /// The image at a place. A node that does not know it yet asks the leader.
    pub async fn find(&mut self, place: u64) -> Result<Option<WaitingImage>, Problem> {
        let after = InboxSeq(place.saturating_sub(1));
        let first = |page: WaitingPage| page.images.into_iter().next().filter(|image| image.seq.0 == place);
        match self.page(after, false).await.map(first) {
            Ok(Some(image)) => Ok(Some(image)),
            Err(problem) if problem.status.is_server_error() => Err(problem),
            _ => self.page(after, true).await.map(first),
        }
    }

    /// Fails if the client saw another image at a place of this inbox, which was just listed.
    pub async fn check_proof(&mut self, inbox: &InboxStatus, place: u64, proofs: &ProofParams) -> Result<(), Problem> {
        if proofs.at(place)?.is_none() {
            return Ok(());
        }
        check_reached(inbox, place)?;
        match self.find_in_history(place).await? {
            Some(image) if !is_erased(&image) && proofs.contradicts(&image)? => Err(restored(&self.name)),
            _ => Ok(()),
        }
    }

    /// One answer to a query about this inbox, which also sees retained images.
    pub async fn query(&mut self, query: &Query) -> Result<Findings, Problem> {
        let mut client = self.caller.client()?;
        let page = client.find(query).await?;
        let inbox = page.history.as_ref().map(|history| history.inbox).unwrap_or_default();
        self.expected.inbox = Some(self.expected.check(ClusterIdentity::from_client(&client), &self.name, inbox)?);
        Ok(page)
    }

    /// Queries a single place. For `seen`, see `Query::seen`.
    pub async fn query_at(&mut self, place: u64, seen: LogIndex) -> Result<Findings, Problem> {
        let mut query = Query::of(&self.name).at(place);
        query.seen = seen;
        let page = self.query(&query).await?;
        if page.images.is_empty() && page.next.is_some() {
            return Err(Problem::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "the node cannot read the image's name now; try again",
            ));
        }
        Ok(page)
    }

    /// As `find`, for an image that waits or is retained.
    pub async fn find_in_history(&mut self, place: u64) -> Result<Option<WaitingImage>, Problem> {
        let first = |page: Findings| page.images.first().map(to_waiting_image);
        match self.query_at(place, LogIndex(1)).await.map(first) {
            Ok(Some(image)) => Ok(Some(image)),
            Err(problem) if problem.status.is_server_error() => Err(problem),
            _ => self.query_at(place, LogIndex(0)).await.map(first),
        }
    }

    /// An image of the last query, as answers show it.
    pub fn describe_found(&self, found: &FoundImage) -> Image {
        let inbox = self.expected.inbox.as_ref().expect("the image is from a query");
        Image { href: history_href(&self.name, found.place().0, inbox), ..self.describe(&to_waiting_image(found)) }
    }

    /// An image of the last page, as answers show it.
    pub fn describe(&self, image: &WaitingImage) -> Image {
        let inbox = self.expected.inbox.as_ref().expect("the image is from a page");
        Image {
            place: image.seq.0,
            proof: proof_text(image),
            facts: Facts::from_image(image),
            work: image.work.clone().map(|work| Work {
                is_suspect: work.is_suspect(),
                stage: work.stage.to_string(),
                attempts: work.attempts,
                reason: work.reason,
            }),
            turn: image.turn.as_ref().map(|turn| Turn {
                order_key: turn.key.clone(),
                previous: if turn.previous.0 == 0 { None } else { Some(turn.previous.0) },
                is_ahead: turn.is_ahead,
                stops_key: turn.stops_key,
            }),
            href: format!("/v1/inboxes/{}/{}?inbox={inbox}", self.name, image.seq),
            ack: None,
        }
    }

    /// As `describe`, for the worker that has just leased the image.
    pub fn describe_leased(&self, image: &WaitingImage) -> Image {
        let mut shown = self.describe(image);
        shown.proof += &worker_text(image);
        shown
    }

    /// Gives waiting images their links for acknowledging, in the order in which the client gets them.
    pub fn add_ack_links<'a>(
        &self,
        images: impl IntoIterator<Item = &'a mut Image>,
        coverage: Option<&mut AckCoverage>,
    ) {
        let Some(coverage) = coverage else { return };
        let inbox = self.expected.inbox.as_ref().expect("the images are from a page");
        for image in images {
            image.proof += &coverage.show(InboxSeq(image.place));
            image.ack = Some(format!("/v1/inboxes/{}/ack?inbox={inbox}&proof={}", self.name, image.proof));
        }
    }
}

/// Where the bytes of an image are, whether it waits or is retained.
pub fn history_href(name: &str, place: u64, inbox: &str) -> String {
    format!("/v1/inboxes/{name}/history/{place}?inbox={inbox}")
}

/// An image that was found, as a list of its first inbox would have it.
pub fn to_waiting_image(found: &FoundImage) -> WaitingImage {
    let work = found.receivers.first().and_then(|at| {
        let stage = match at.fate {
            Fate::Leased => PoolStage::Leased,
            Fate::Failed => PoolStage::Failed,
            Fate::Waiting if at.attempts > 0 => PoolStage::Waiting,
            _ => return None,
        };
        Some(pools::WorkStatus { stage, attempts: at.attempts, reason: at.reason.clone() })
    });
    WaitingImage {
        seq: found.place(),
        image: found.image,
        fingerprint: found.fingerprint,
        sender: found.sender.clone(),
        name: found.description.name().to_owned(),
        details: found.description.details().clone(),
        accepted_ms: found.accepted_ms,
        is_damaged: found.is_damaged,
        work,
        last_output: None,
        turn: None,
    }
}

/// Whether the image was erased, so that only its place is left. The content type alone proves nothing: a sender can
/// choose it.
pub fn is_erased(image: &WaitingImage) -> bool {
    image.is_damaged && image.details.content_type() == Some(ERASED_TYPE)
}

/// Bytes of all that the sender wrote about an image.
pub fn text_bytes(image: &WaitingImage) -> usize {
    let labels = image.details.labels().flat_map(|(key, value)| [key, value]);
    let others = [Some(&*image.name), image.details.path(), image.details.content_type()];
    labels.chain(others.into_iter().flatten()).map(str::len).sum()
}
