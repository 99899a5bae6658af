//! The calls of a `Client` about the rules of an inbox, and about the single images and the workers of a pool.

use heliograph_macros::blocking;
use proto::activity::{ActivityPage, PoolActivity};
use proto::ids::{InboxId, InboxSeq};
use proto::inboxes::InboxStatus;
use proto::name::check_name;
use proto::pools::{InboxAction, InboxChange, InboxChanged, PLACES_MAX};
use proto::refusal::Refusal;
use proto::rules::Rules;
use proto::workers::WorkerInfo;

use crate::administering::client::{AsyncClient, Client, mismatched_reply};
use crate::administering::session::{Rpc, RpcReply};
use crate::error::ClientError;
use crate::working::job::LeaseGrant;

#[blocking(Client)]
impl AsyncClient {
    /// Registers a name unless it is known, and changes its rules: see `Rules`. With `is_pool` a new name becomes a
    /// pool, and a known one must be one. `public` is as for `register_sealed`, or empty.
    pub async fn configure(
        &mut self,
        name: &str,
        is_pool: bool,
        rules: Rules,
        public: &str,
    ) -> Result<InboxId, ClientError> {
        self.configure_as(name, is_pool, "", rules, public).await
    }

    /// As `configure`, for a pool whose images are worked on in order within each key. `order_by` is `"origin"`, or the
    /// name of a label. A known pool must be ordered that way already.
    pub async fn configure_ordered(
        &mut self,
        name: &str,
        order_by: &str,
        rules: Rules,
        public: &str,
    ) -> Result<InboxId, ClientError> {
        check_name(order_by).map_err(|reason| ClientError::NameInvalid { name: order_by.to_owned(), reason })?;
        self.configure_as(name, true, order_by, rules, public).await
    }

    /// As `configure_ordered`, or with an empty `order_by` as `configure`.
    #[doc(hidden)]
    pub async fn configure_as(
        &mut self,
        name: &str,
        is_pool: bool,
        order_by: &str,
        rules: Rules,
        public: &str,
    ) -> Result<InboxId, ClientError> {
        check_name(name).map_err(|reason| ClientError::NameInvalid { name: name.to_owned(), reason })?;
        let body = InboxAction::Configure { is_pool, rules, seal: public.to_owned(), order_by: order_by.to_owned() };
        Ok(self.change_inbox(name, InboxId(0), body).await?.inbox)
    }

    /// Requeues failed images of a pool, and resets their attempts. Returns how many of them had failed.
    pub async fn retry(&mut self, pool: &InboxStatus, places: &[InboxSeq]) -> Result<u64, ClientError> {
        self.change_places(pool, places, |places| InboxAction::Retry { places }).await
    }

    /// Deletes images of a pool, unless they are leased. Returns how many.
    pub async fn discard(&mut self, pool: &InboxStatus, places: &[InboxSeq]) -> Result<u64, ClientError> {
        self.change_places(pool, places, |places| InboxAction::Discard { places, is_received: false, lease: 0 }).await
    }

    /// Sends one raw change. Programs normally use a `Worker`.
    #[doc(hidden)]
    pub async fn change_inbox(
        &mut self,
        name: &str,
        inbox: InboxId,
        body: InboxAction,
    ) -> Result<InboxChanged, ClientError> {
        self.change_inbox_as(name, inbox, body, None).await
    }

    /// As `change_inbox`. If a worker says who it is, its wait for a lease ends without an image when one comes: ask
    /// again.
    #[doc(hidden)]
    pub async fn change_inbox_as(
        &mut self,
        name: &str,
        inbox: InboxId,
        body: InboxAction,
        worker: Option<WorkerInfo>,
    ) -> Result<InboxChanged, ClientError> {
        if matches!(body, InboxAction::Lease { .. }) && worker.as_ref().is_some_and(|worker| worker.batch > 0) {
            return Err(ClientError::Refused {
                refusal: Refusal::BadRequest,
                text: "this call leases one image: leave `batch` at 0".to_owned(),
            });
        }
        let RpcReply::InboxChanged(changed) = self.ask_to_change(name, inbox, body, worker).await? else {
            mismatched_reply()
        };
        Ok(changed)
    }

    /// As `change_inbox_as`, and a lease may be one of a batch: see `WorkerInfo::batch`.
    #[doc(hidden)]
    pub async fn work(
        &mut self,
        name: &str,
        inbox: InboxId,
        body: InboxAction,
        worker: WorkerInfo,
    ) -> Result<LeaseGrant, ClientError> {
        let answer = self.ask_to_change(name, inbox, body.clone(), Some(worker)).await?;
        Ok(LeaseGrant::from_reply(&body, answer).unwrap_or_else(|| mismatched_reply()))
    }

    /// A pool's rates and its workers. A new leader measures anew.
    pub async fn pool_activity(&mut self, name: &str) -> Result<PoolActivity, ClientError> {
        check_name(name).map_err(|reason| ClientError::NameInvalid { name: name.to_owned(), reason })?;
        // The node leaves the pool out if the key has lost its right meanwhile.
        self.ask_activity(name, InboxId(0)).await?.pools.pop().ok_or_else(|| ClientError::Refused {
            refusal: Refusal::NotPermitted,
            text: format!("this key may not read {name:?} any more"),
        })
    }

    /// As `pool_activity` without workers, for each readable pool that had images or workers under this leader.
    pub async fn pool_activities(&mut self) -> Result<Vec<PoolActivity>, ClientError> {
        let mut all = Vec::new();
        let mut first = InboxId(0);
        loop {
            let page = self.ask_activity("", first).await?;
            all.extend(page.pools);
            if page.next <= first {
                return Ok(all);
            }
            first = page.next;
        }
    }

    async fn ask_activity(&mut self, name: &str, first: InboxId) -> Result<ActivityPage, ClientError> {
        let rpc = Rpc::Activity(name.to_owned(), first);
        let RpcReply::Activity(page) = self.ask("asking for the pool's workers", rpc).await? else {
            mismatched_reply()
        };
        Ok(page)
    }

    async fn ask_to_change(
        &mut self,
        name: &str,
        inbox: InboxId,
        body: InboxAction,
        worker: Option<WorkerInfo>,
    ) -> Result<RpcReply, ClientError> {
        let change = InboxChange { name: name.to_owned(), inbox, body };
        change
            .check_with(worker.as_ref())
            .map_err(|error| ClientError::Refused { refusal: Refusal::BadRequest, text: error.to_string() })?;
        let what = if change.body.is_work() { "working on the pool" } else { "changing the inbox" };
        let rpc = match worker {
            Some(worker) => Rpc::Work(change, Box::new(worker)),
            None => Rpc::ChangeInbox(change),
        };
        self.ask(what, rpc).await
    }

    async fn change_places(
        &mut self,
        pool: &InboxStatus,
        places: &[InboxSeq],
        action: fn(Vec<InboxSeq>) -> InboxAction,
    ) -> Result<u64, ClientError> {
        let mut images = 0;
        for part in places.chunks(PLACES_MAX) {
            loop {
                let changed = self.change_inbox(&pool.name, pool.inbox, action(part.to_vec())).await?;
                images += changed.images;
                if !changed.is_unfinished {
                    break;
                }
            }
        }
        Ok(images)
    }
}
