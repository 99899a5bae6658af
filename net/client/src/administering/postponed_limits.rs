//! The calls of a `Client` that preview what new limits would delete, and postpone them.

use std::time::Duration;

use heliograph_macros::blocking;
use proto::history::{HistoryLimit, Retention};
use proto::ids::InboxId;
use proto::inboxes::InboxStatus;
use proto::postponed_limits::{ALL_INBOXES, DeletionPreview, Postponement};
use proto::refusal::Refusal;
use proto::rules::Rules;

use crate::administering::client::{AsyncClient, Client, mismatched_reply};
use crate::administering::session::{Rpc, RpcReply};
use crate::error::ClientError;

/// The images that a change of limits would delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LimitsPreview {
    /// The number of images.
    pub images: u64,
    /// Their bytes.
    pub bytes: u64,
}

/// A change of limits that has not begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PostponedLimits {
    /// `None` for the cluster's limits, which hold for every inbox.
    pub inbox: Option<InboxId>,
    /// What changes.
    pub change: Rules,
    /// Counted from the newest record that the node has applied. Only time in which the cluster has a leader counts.
    pub begins_in: Duration,
}

#[blocking(Client)]
impl AsyncClient {
    /// What the new or tighter limits in `change` would delete within ten minutes, if nobody received anything. Changes
    /// nothing.
    #[doc(hidden)]
    pub async fn preview_limits(&mut self, name: &str, change: Rules) -> Result<LimitsPreview, ClientError> {
        change.check().map_err(bad_request)?;
        self.count_losses(|counted| Rpc::Preview(name.to_owned(), change, counted)).await
    }

    /// As `preview_limits`, for the retained images and a new retention; `None` is the cluster's default.
    #[doc(hidden)]
    pub async fn preview_retention(
        &mut self,
        name: &str,
        retention: Option<Retention>,
    ) -> Result<LimitsPreview, ClientError> {
        self.preview_history(name, HistoryLimit { retention, keep_ms: None }).await
    }

    /// As `preview_limits`, for the retained images and a new `Rules::keep_ms`.
    #[doc(hidden)]
    pub async fn preview_expiry(&mut self, name: &str, keep_ms: u64) -> Result<LimitsPreview, ClientError> {
        self.preview_history(name, HistoryLimit { retention: None, keep_ms: Some(keep_ms) }).await
    }

    async fn preview_history(&mut self, name: &str, change: HistoryLimit) -> Result<LimitsPreview, ClientError> {
        self.count_losses(|counted| Rpc::PreviewHistory(name.to_owned(), change, counted)).await
    }

    async fn count_losses(
        &mut self,
        rpc: impl Fn(DeletionPreview) -> Rpc + Send,
    ) -> Result<LimitsPreview, ClientError> {
        let mut counted = DeletionPreview::default();
        loop {
            let RpcReply::Previewed(tally) = self.ask("counting what the limits delete", rpc(counted)).await? else {
                mismatched_reply()
            };
            if !tally.is_unfinished {
                return Ok(LimitsPreview { images: tally.images, bytes: tally.bytes });
            }
            counted = tally;
        }
    }

    /// Changes the limits of an inbox after `delay`, which is at most a day. Without an inbox, `max_images` and
    /// `max_bytes` change the cluster's. Setting a limit meanwhile replaces its postponed value.
    #[doc(hidden)]
    pub async fn postpone_limits(
        &mut self,
        inbox: Option<&InboxStatus>,
        change: Rules,
        delay: Duration,
    ) -> Result<(), ClientError> {
        let postponement = Postponement {
            name: inbox.map(|inbox| inbox.name.clone()).unwrap_or_default(),
            inbox: inbox.map_or(ALL_INBOXES, |inbox| inbox.inbox),
            change,
            delay_ms: proto::time::millis(delay),
        };
        postponement.check().map_err(bad_request)?;
        self.ask("postponing the limits", Rpc::Postpone(postponement)).await.map(drop)
    }

    /// The postponed changes of the cluster, and of the inboxes that the key may read.
    #[doc(hidden)]
    pub async fn postponed_limits(&mut self) -> Result<Vec<PostponedLimits>, ClientError> {
        let mut all = Vec::new();
        let mut first = ALL_INBOXES;
        loop {
            let RpcReply::Postponed(page) = self.ask("listing postponed limits", Rpc::Postponed(first)).await? else {
                mismatched_reply()
            };
            all.extend(page.changes.iter().map(|postponed| PostponedLimits {
                inbox: Some(postponed.inbox).filter(|inbox| *inbox != ALL_INBOXES),
                change: postponed.change,
                begins_in: Duration::from_millis(postponed.due_ms.saturating_sub(page.now_ms)),
            }));
            if page.next <= first {
                return Ok(all);
            }
            first = page.next;
        }
    }
}

fn bad_request(error: impl ToString) -> ClientError {
    ClientError::Refused { refusal: Refusal::BadRequest, text: error.to_string() }
}
