//! The calls of a `Client` that send images of an inbox again. No image bytes are moved or written.

use client_macros::blocking;
use proto::checksum::session_key;
use proto::finding::Query;
use proto::history::{Forwarded, Forwarding};
use proto::ids::{InboxSeq, LogIndex};
use proto::inboxes::InboxStatus;
use proto::pools::PLACES_MAX;

use crate::error::ClientError;
use crate::request::{Answer, Question};
use crate::shell::administration::client::{AsyncClient, Client, unmatched};

/// From which inbox images are forwarded, by whom and to whom.
///
/// Equal ones, also in other processes, share their progress: the last place that was forwarded. Nothing up to there is forwarded again,
/// for as long as the cluster remembers idempotency keys. So each selection of images needs a key of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Forward(Forwarding);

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
        Forward(Forwarding {
            sender: sender.to_owned(),
            key,
            name: source.name.clone(),
            inbox: source.inbox,
            places: Vec::new(),
            receivers,
            is_guest: false,
        })
    }
}

/// Images that are to be forwarded, and how far that has come.
///
/// ```no_run
/// # use client::{Client, Forward, Options, Query};
/// let mut client = Client::new(Options::new(["127.0.0.1:7400"]))?;
/// let forward = Forward::new(&client.inbox("detect")?, "operator", ["detect"], "model-2");
/// let mut replay = client.plan_replay(forward, &Query::of("detect"))?;
/// while !replay.left().is_empty() {
///     client.continue_replay(&mut replay)?;
/// }
/// println!("{} replayed; gone meanwhile: {:?}", replay.forwarded(), replay.missing());
/// # Ok::<(), client::ClientError>(())
/// ```
#[derive(Clone, Debug)]
pub struct Replay {
    forward: Forward,
    places: Vec<InboxSeq>,
    passed: usize, // so many at the front of `places` are over
    missing: Vec<InboxSeq>,
    confirmed: u64, // what the cluster has counted
}

impl Replay {
    /// These places, which are sorted. A program that has stored `left` and `missing` can continue with this.
    pub fn of(forward: Forward, mut places: Vec<InboxSeq>) -> Replay {
        places.sort_unstable();
        places.dedup();
        Replay { forward, places, passed: 0, missing: Vec::new(), confirmed: 0 }
    }

    /// The places that are still to be forwarded.
    pub fn left(&self) -> &[InboxSeq] {
        &self.places[self.passed..]
    }

    /// How many were forwarded, also by earlier runs.
    pub fn forwarded(&self) -> u64 {
        self.confirmed.min((self.passed - self.missing.len()) as u64)
    }

    /// At least so many were passed over by an earlier run under this idempotency key, since they were not selected then.
    pub fn skipped(&self) -> u64 {
        (self.passed - self.missing.len()) as u64 - self.forwarded()
    }

    /// The places whose images were gone or damaged when it was their turn. The cluster does not remember them.
    pub fn missing(&self) -> &[InboxSeq] {
        &self.missing
    }

    fn note(&mut self, forwarded: &Forwarded) {
        self.confirmed = self.confirmed.max(forwarded.images);
        self.passed += self.left().partition_point(|place| *place <= forwarded.upto);
        for place in &forwarded.missing {
            if let Ok(at) = self.left().binary_search(place) {
                self.places[self.passed..=self.passed + at].rotate_right(1);
                self.passed += 1;
                self.missing.push(*place);
            }
        }
    }
}

#[blocking(Client)]
impl AsyncClient {
    /// Forwards the images at these ascending places, at most `PLACES_MAX`. It returns when all are forwarded, or some are missing: note
    /// those, and call again without them. Without places, it tells the progress.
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

    /// Finds the images of a replay in its source. Those do not count that were accepted after its idempotency key was first used. So
    /// a replay into its own inbox ends, and planning it again continues it.
    pub async fn plan_replay(&mut self, forward: Forward, query: &Query) -> Result<Replay, ClientError> {
        let progress = self.forward_some(&forward, &[]).await?;
        let start = LogIndex(progress.session.0);
        let mut query = query.clone();
        query.name.clone_from(&forward.0.name);
        query.inbox = forward.0.inbox;
        query.seen = start;
        query.before = Some(query.before.map_or(start, |before| before.min(start)));
        let mut places = Vec::new();
        let mut lost = Vec::new(); // among those of an earlier run
        let mut rest = Some(query);
        while let Some(query) = rest {
            let page = self.find(&query).await?;
            places.extend(page.images.iter().filter(|image| !image.is_erased).map(|image| image.place()));
            let damaged =
                page.images.iter().filter(|image| image.is_damaged && !image.is_erased).map(|image| image.place());
            lost.extend(damaged.filter(|place| *place <= progress.upto));
            rest = query.after(&page);
        }
        let mut replay = Replay::of(forward, places);
        replay.note(&progress);
        replay.missing = lost;
        Ok(replay)
    }

    /// Forwards the next images, or finds that some are missing; never both. After an error it may be called again.
    pub async fn continue_replay(&mut self, replay: &mut Replay) -> Result<(), ClientError> {
        let forwarded =
            self.forward_some(&replay.forward, replay.left().chunks(PLACES_MAX).next().unwrap_or_default()).await?;
        replay.note(&forwarded);
        Ok(())
    }

    async fn forward_some(&mut self, forward: &Forward, places: &[InboxSeq]) -> Result<Forwarded, ClientError> {
        self.require_history().await?;
        let question = Question::Forward(Forwarding { places: places.to_vec(), ..forward.0.clone() });
        let Answer::Forwarded(forwarded) = self.ask("forwarding images", question).await? else { unmatched() };
        Ok(forwarded)
    }
}
