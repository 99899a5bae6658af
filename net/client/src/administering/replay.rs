//! The calls of a `Client` that send images of an inbox again. No image bytes are moved or written.

use heliograph_macros::blocking;
use proto::checksum::session_key;
use proto::history::{ForwardRequest, Forwarded};
use proto::ids::{InboxSeq, LogIndex};
use proto::inboxes::InboxStatus;
use proto::query::{Findings, Query};

use crate::administering::client::{AsyncClient, Client, mismatched_reply};
use crate::administering::replay_copies;
use crate::administering::replay_plan::ReplayPlan;
use crate::administering::session::{Rpc, RpcReply};
use crate::error::ClientError;

/// From which inbox images are forwarded, by whom and to whom.
///
/// Equal `Forward`s, also in other processes, share their progress: the last place that was forwarded. Nothing up to
/// there is forwarded again, for as long as the cluster remembers idempotency keys. So each selection of images needs a
/// key of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Forward(ForwardRequest);

impl Forward {
    /// The client's key must allow reading `source`, and sending as `sender` to `receivers`.
    pub fn new(
        source: &InboxStatus,
        sender: &str,
        receivers: impl IntoIterator<Item = impl Into<String>>,
        idempotency_key: &str,
    ) -> Forward {
        let mut receivers: Vec<String> = receivers.into_iter().map(Into::into).collect();
        receivers.sort();
        // No sender has such a name, so no upload has this secret.
        let key = session_key(&format!("{sender} {} {}", source.inbox, receivers.join(",")), idempotency_key);
        Forward(ForwardRequest {
            sender: sender.to_owned(),
            key,
            name: source.name.clone(),
            inbox: source.inbox,
            places: Vec::new(),
            receivers,
            is_send_only: false,
        })
    }
}

/// Images that are to be forwarded, and how far that has come.
///
/// ```no_run
/// # use heliograph::{Client, Forward, Options, Query};
/// let mut client = Client::new(Options::new(["127.0.0.1:7400"]))?;
/// let forward = Forward::new(&client.inbox("detect")?, "operator", ["detect"], "model-2");
/// let mut replay = client.plan_replay(forward, &Query::of("detect"))?;
/// while !replay.left().is_empty() {
///     client.continue_replay(&mut replay)?;
/// }
/// println!("{} replayed; gone meanwhile: {:?}", replay.forwarded(), replay.missing());
/// # Ok::<(), heliograph::ClientError>(())
/// ```
#[derive(Clone, Debug)]
pub struct Replay {
    forward: Forward,
    plan: ReplayPlan,
    /// One for each selected image; it ends with those of `plan.left`.
    places: Vec<InboxSeq>,
}

impl Replay {
    /// A replay of these places, in ascending order. A program that has stored `left` and `missing` can resume with
    /// this.
    pub fn from_places(forward: Forward, mut places: Vec<InboxSeq>) -> Replay {
        places.sort_unstable();
        places.dedup();
        let mut plan = ReplayPlan::default();
        for place in &places {
            plan.left.push(place.0, place.0);
        }
        Replay { forward, plan, places }
    }

    /// The places that are still to be forwarded.
    pub fn left(&self) -> &[InboxSeq] {
        &self.places[self.plan.passed as usize + self.plan.missing.len()..]
    }

    /// How many were forwarded, also by earlier runs.
    pub fn forwarded(&self) -> u64 {
        self.plan.passed - self.plan.skipped()
    }

    /// A lower bound of the images that an earlier run under this idempotency key passed over, since it did not select
    /// them.
    pub fn skipped(&self) -> u64 {
        self.plan.skipped()
    }

    /// The places whose images were gone or damaged when it was their turn. The cluster does not remember them.
    pub fn missing(&self) -> &[InboxSeq] {
        &self.plan.missing
    }
}

#[blocking(Client)]
impl AsyncClient {
    /// Forwards the images at these ascending places, at most `PLACES_MAX`. It returns when all are forwarded, or some
    /// are missing: note those, and call again without them. Without places, it tells the progress.
    ///
    /// After an error, such as a full receiver, some may have been forwarded. The call may always be repeated.
    pub async fn forward(&mut self, forward: &Forward, places: &[InboxSeq]) -> Result<Forwarded, ClientError> {
        loop {
            let forwarded = self.forward_some(forward, places).await?;
            if !forwarded.missing.is_empty() || places.last().is_none_or(|last| *last <= forwarded.upto) {
                return Ok(forwarded);
            }
        }
    }

    /// Finds the images of a replay in its source, except those accepted after its idempotency key was first used. So a
    /// replay into its own inbox ends, and planning it again resumes it. See also `leave_out_repeats`.
    pub async fn plan_replay(&mut self, forward: Forward, query: &Query) -> Result<Replay, ClientError> {
        let progress = self.forward_some(&forward, &[]).await?;
        let start = LogIndex(progress.session.0);
        let mut query = query.clone();
        query.name.clone_from(&forward.0.name);
        query.inbox = forward.0.inbox;
        query.seen = start;
        let lowest = InboxSeq(query.first);
        let mut plan = ReplayPlan::from_search(query, Some(start));
        while let Some(query) = &plan.search {
            let mut page = self.find(query).await?;
            self.leave_out_repeats(query, lowest, &mut page).await?;
            plan.on_page(&page, progress.upto);
        }
        let places = plan.missing.iter().copied().chain(plan.left.iter().map(InboxSeq)).collect();
        plan.on_forwarded(&progress);
        Ok(Replay { forward, plan, places })
    }

    /// For a replay's search: removes from an answer the copies, made by earlier replays, of images that the search
    /// finds at an earlier place. `lowest` is the place at which the whole search began.
    #[doc(hidden)]
    pub async fn leave_out_repeats(
        &mut self,
        query: &Query,
        lowest: InboxSeq,
        page: &mut Findings,
    ) -> Result<(), ClientError> {
        replay_copies::leave_out(self, query, lowest, page).await
    }

    /// Forwards the next images, or finds that some are missing; never both. After an error it may be called again.
    pub async fn continue_replay(&mut self, replay: &mut Replay) -> Result<(), ClientError> {
        replay.plan.on_forwarded(&self.forward_some(&replay.forward, &replay.plan.batch()).await?);
        // Close the gaps that missing images have left. They are all within a batch.
        let start = replay.places.len() - replay.left().len();
        let batch = replay.plan.batch();
        replay.places[start..start + batch.len()].copy_from_slice(&batch);
        Ok(())
    }

    async fn forward_some(&mut self, forward: &Forward, places: &[InboxSeq]) -> Result<Forwarded, ClientError> {
        let rpc = Rpc::Forward(ForwardRequest { places: places.to_vec(), ..forward.0.clone() });
        let RpcReply::Forwarded(forwarded) = self.ask("forwarding images", rpc).await? else { mismatched_reply() };
        Ok(forwarded)
    }
}
