//! Which cluster a new sender takes. It opens its session before it knows a receiver, so it may have to move.
//!
//! It moves only while nothing of its first cluster can matter: see `SenderState::is_bound`.

use std::time::Instant;

use async_lock::MutexGuard;
use futures_channel::oneshot;
use heliograph_macros::blocking;
use proto::ids::ClusterId;

use super::{AsyncSender, Sender};
use crate::administering::cluster_choice::other_cluster;
use crate::error::ClientError;
use crate::limits::CHOOSE_AGAIN;
use crate::sending::driver::SenderCommand;

/// Of `looked_at`. Whoever holds it knows that the sender does not move.
type ChoiceGuard<'a> = MutexGuard<'a, Option<Instant>>;

#[blocking(Sender)]
impl AsyncSender {
    /// If its cluster does not know all these receivers, but another one at its addresses does, the sender moves there
    /// and warns. The first image does that by itself. Call this if `cluster`, `open_key` or `open_track` come first:
    /// after those, as after an accepted image, the sender never moves. Unknown receivers are no error here.
    pub async fn choose_cluster(&self, receivers: &[String]) -> Result<(), ClientError> {
        self.choose_for(receivers).await.map(drop)
    }

    /// Makes a new sender use the cluster of a former one. After `SessionFailure::WrongCluster` it has ended.
    #[doc(hidden)]
    pub async fn return_to(&self, cluster: ClusterId) -> Result<(), ClientError> {
        if self.shared.lock().cluster != cluster {
            self.shared.lock().is_bound = false;
            self.move_to(cluster).await?;
        }
        if self.shared.bind() == cluster { Ok(()) } else { Err(ClientError::Closed) }
    }

    /// See `choose_cluster`. If the choice is still open, it returns a guard.
    pub(super) async fn choose_for(&self, receivers: &[String]) -> Result<Option<ChoiceGuard<'_>>, ClientError> {
        if self.shared.lock().is_bound || receivers.is_empty() {
            return Ok(None);
        }
        let mut looked_at = self.looked_at.lock().await;
        if !self.shared.lock().is_bound && looked_at.is_none_or(|at| at.elapsed() >= CHOOSE_AGAIN) {
            Box::pin(self.look_for(receivers, looked_at.is_some())).await?;
            *looked_at = Some(Instant::now());
        }
        if self.shared.lock().is_bound { Ok(None) } else { Ok(Some(looked_at)) }
    }

    async fn look_for(&self, receivers: &[String], has_missed: bool) -> Result<(), ClientError> {
        let outcome = match self.sealer().knows_all(receivers).await {
            Ok(true) => {
                self.shared.bind();
                return Ok(());
            }
            Ok(false) => Ok(()),
            // The cluster that did not know them may have been stopped since.
            Err(error @ ClientError::TimedOut { .. }) if has_missed => Err(error),
            Err(error @ ClientError::TimedOut { .. }) => return Err(error),
            // The image gets its own refusal.
            Err(_) => return Ok(()),
        };
        let first = self.shared.lock().cluster;
        match other_cluster(self.runtime, &self.options, first, receivers).await {
            Some(cluster) => self.move_to(cluster).await,
            None => outcome,
        }
    }

    /// Nothing happens if the sender is bound, or has something under way.
    async fn move_to(&self, cluster: ClusterId) -> Result<(), ClientError> {
        let (reply_to, handled) = oneshot::channel();
        self.command(SenderCommand::MoveTo(cluster, reply_to))?;
        handled.await.map_err(|_| self.shared.end_error())?;
        self.shared.wait_opened(self.runtime, self.options.deadline).await
    }
}
