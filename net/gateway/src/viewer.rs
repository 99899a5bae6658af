//! Looks at the images that wait in one inbox, and notices when the name gets another inbox.

use std::sync::Arc;

use axum::http::StatusCode;
use client::Client;
use proto::ids::{ClusterId, InboxSeq};
use proto::inboxes::{InboxStatus, WaitingImage, WaitingPage};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::callers::Caller;
use crate::problem::Problem;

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
    pub fn check(&self, cluster: ClusterId, found: &InboxStatus) -> Result<String, Problem> {
        let id = format!("{cluster}-{}", found.inbox.0);
        if self.inbox.as_ref().is_none_or(|meant| *meant == id) {
            return Ok(id);
        }
        let text = format!(
            "'{}' has another inbox than before: it was registered anew, or this is another cluster. Begin again with its first image",
            found.name
        );
        Err(Problem::new(StatusCode::CONFLICT, text))
    }
}

/// An image that waits.
#[derive(Serialize, ToSchema)]
pub struct Image {
    pub place: u64,
    from: String,
    name: String,
    bytes: u64,
    /// Its CRC-64, in hex.
    checksum: String,
    accepted_ms: u64,
    is_damaged: bool,
    /// Where its bytes are, from the root of the gateway: put the path prefix of a proxy in front.
    href: String,
}

/// Somebody who looks at the images in one inbox.
pub struct Viewer {
    pub caller: Arc<Caller>,
    pub name: String,
    pub meant: Meant, // after the first page, always its inbox
}

impl Viewer {
    /// The images after a place. With `is_fresh`, the node asks the leader first.
    pub async fn page(&mut self, after: InboxSeq, is_fresh: bool) -> Result<WaitingPage, Problem> {
        let name = self.name.clone();
        let ask = move |client: &mut Client| Ok((client.waiting(&name, after, is_fresh)?, client.cluster()));
        let (page, cluster) = self.caller.ask_in_turn(ask).await?;
        self.meant.inbox = Some(self.meant.check(cluster, &page.inbox)?);
        Ok(page)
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
            bytes: image.fingerprint.length,
            checksum: format!("{:016x}", image.fingerprint.checksum),
            accepted_ms: image.accepted_ms,
            is_damaged: image.is_damaged,
            href: format!("/v1/inboxes/{}/{}?inbox={inbox}", self.name, image.seq),
        }
    }
}
