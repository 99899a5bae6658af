//! Looks at the images that wait in one inbox, and notices when the name gets another inbox.

use std::sync::Arc;

use axum::http::StatusCode;
use client::Details;
use proto::ids::{ClusterId, InboxId, InboxSeq};
use proto::inboxes::{InboxStatus, WaitingImage, WaitingPage};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::shared::callers::Caller;
use crate::shared::description::Shown;
use crate::shared::limits::{LIST_PAGES_MAX, LIST_TEXT_BYTES_MAX};
use crate::shared::problem::Problem;

/// The inbox that a request means, if it says so. A name that is registered anew, or in another cluster, has other images at the
/// same places (promise P7).
#[derive(Clone, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Meant {
    /// The `inbox` of an earlier list. If the name has another inbox now, the answer is 409 and nothing happens.
    #[param(nullable = false)]
    pub inbox: Option<String>,
}

impl Meant {
    /// The id of the inbox that was found, unless another one is meant.
    pub fn check(&self, cluster: ClusterId, name: &str, found: InboxId) -> Result<String, Problem> {
        let id = format!("{cluster}-{}", found.0);
        if self.inbox.as_ref().is_none_or(|meant| *meant == id) {
            return Ok(id);
        }
        let text = format!(
            "'{name}' has another inbox than before: it was registered anew, or this is another cluster. Begin again with its first image"
        );
        Err(Problem::new(StatusCode::CONFLICT, text))
    }
}

/// An image that waits.
#[derive(Serialize, ToSchema)]
pub struct Image {
    place: u64,
    from: String,
    name: String,
    #[serde(flatten)]
    details: Shown,
    bytes: u64,
    /// Its CRC-64, in hex.
    checksum: String,
    accepted_ms: u64,
    is_damaged: bool,
    /// Only in a pool, once the image is not fresh any more.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    work: Option<Work>,
    /// Where its bytes are, from the root of the gateway: put the path prefix of a proxy in front.
    href: String,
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

/// A part of the images that wait.
pub struct List {
    pub inbox: InboxStatus,
    pub images: Vec<Image>,
    /// The last place that was looked at, if more follow.
    pub next_after: Option<InboxSeq>,
}

/// Somebody who looks at the images in one inbox.
#[derive(Clone)]
pub struct Viewer {
    pub caller: Arc<Caller>,
    pub name: String,
    pub meant: Meant, // after the first page, always its inbox
}

impl Viewer {
    /// The images after a place. With `is_fresh`, the node asks the leader first.
    pub async fn page(&mut self, after: InboxSeq, is_fresh: bool) -> Result<WaitingPage, Problem> {
        let mut client = self.caller.client()?;
        let page = client.waiting(&self.name, after, is_fresh).await?;
        self.meant.inbox = Some(self.meant.check(client.cluster(), &self.name, page.inbox.inbox)?);
        Ok(page)
    }

    /// At most `limit` images after a place that have the `wanted` labels. The search is bounded, so it may end before it finds any.
    pub async fn list(&mut self, mut after: InboxSeq, wanted: &Details, limit: usize) -> Result<List, Problem> {
        let (mut images, mut bytes, mut pages) = (Vec::new(), 0, 0);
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
                return Ok(List { inbox: page.inbox, images, next_after: has_more.then_some(after) });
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

    /// An image of the last page, as answers show it.
    pub fn describe(&self, image: &WaitingImage) -> Image {
        let inbox = self.meant.inbox.as_ref().expect("the image is from a page");
        Image {
            place: image.seq.0,
            from: image.sender.clone(),
            name: image.name.clone(),
            details: Shown::of(&image.details),
            bytes: image.fingerprint.length,
            checksum: format!("{:016x}", image.fingerprint.checksum),
            accepted_ms: image.accepted_ms,
            is_damaged: image.is_damaged,
            work: image.work.clone().map(|work| Work {
                is_suspect: work.is_suspect(),
                stage: work.stage.to_string(),
                attempts: work.attempts,
                reason: work.reason,
            }),
            href: format!("/v1/inboxes/{}/{}?inbox={inbox}", self.name, image.seq),
        }
    }
}

/// Bytes of all that the sender wrote about an image.
pub fn text_bytes(image: &WaitingImage) -> usize {
    let labels = image.details.labels().flat_map(|(key, value)| [key, value]);
    let others = [Some(&*image.name), image.details.path(), image.details.content_type()];
    labels.chain(others.into_iter().flatten()).map(str::len).sum()
}
