//! Asks the cluster which inboxes `--to` stands for. Both the cluster and a receiver may be replaced while a watcher
//! runs.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use heliograph::{Client, ClientError, Options, RouteStatus};
use proto::ids::{ClusterId, LogIndex};
use proto::inboxes::InboxStatus;
use proto::refusal::Refusal;
use proto::timelines::{TimelinePosition, Timelines};

use crate::error::Error;
use crate::inboxes::{InboxSet, ReceiverInbox};

/// An answer is valid for this long, and a little longer for each receiver, since each takes a query.
const FRESH: Duration = Duration::from_secs(1);
const FRESH_PER_RECEIVER: Duration = Duration::from_millis(20);

/// The inboxes that the receivers' names currently stand for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResolvedReceivers {
    pub inboxes: InboxSet,
    /// Whether workers may send results on to other receivers.
    pub may_be_pool: bool,
    /// The inboxes to which the routes among the receivers lead.
    targets: BTreeSet<String>,
    /// Whether this key may not see the targets of one of the routes.
    has_hidden_route: bool,
    /// The log index of each route's last change.
    pub revisions: Arc<[LogIndex]>,
}

/// Resolves the receivers at one cluster, and at no other that takes over its address.
pub struct ReceiverLookup<'a> {
    client: Client,
    receivers: &'a [String],
    /// The receivers whose inboxes this key may not see.
    hidden: BTreeSet<&'a str>,
    answered_at: Option<Instant>,
    /// The newest timeline when the journal was last judged; 0 for none.
    checked_timeline: Option<u64>,
    /// The cluster's newest entry at the last answer.
    pub present: Option<TimelinePosition>,
}

impl ResolvedReceivers {
    // If `--to` has a pool, a route, or an inbox that the key may not read, the images could reach any inbox. The
    // subdirectory of every receiver of this cluster is then left out. The watched directory itself is refused only if
    // it receives for a name in `--to`, or for a possible target of a route there.
    /// Whether what this receiver gets may stem from the files that are sent.
    pub fn feeds(&self, cluster: ClusterId, receiver: &str, through_workers: bool) -> bool {
        let mut inboxes = self.inboxes.0.iter().filter(|inbox| inbox.cluster == cluster);
        let may_be_target = self.has_hidden_route || self.targets.contains(receiver);
        inboxes.any(|inbox| inbox.receiver == receiver || may_be_target || through_workers && self.may_be_pool)
    }
}

impl<'a> ReceiverLookup<'a> {
    pub fn new(options: Options, receivers: &'a [String], cluster: ClusterId) -> Result<ReceiverLookup<'a>, Error> {
        if cluster == ClusterId::UNKNOWN {
            return Err(Error::Founding);
        }
        let client = Client::new(Options { cluster, ..options })?;
        Ok(ReceiverLookup {
            client,
            receivers,
            hidden: BTreeSet::new(),
            answered_at: None,
            checked_timeline: None,
            present: None,
        })
    }

    /// Whether the last answer is still valid.
    pub fn is_fresh(&self) -> bool {
        self.answered_at.is_some_and(|at| at.elapsed() < FRESH + FRESH_PER_RECEIVER * self.receivers.len() as u32)
    }

    pub fn query(&mut self) -> Result<ResolvedReceivers, Error> {
        // Every key may ask this, so the cluster has answered even if all inboxes are hidden.
        self.client.seals(self.receivers)?;
        let mut inboxes = BTreeSet::new();
        let mut may_be_pool = false;
        for receiver in self.receivers {
            let status = self.status_of(receiver)?;
            may_be_pool |= status.as_ref().is_none_or(|status| status.pool.is_some());
            let id = status.map(|status| status.inbox);
            inboxes.insert(ReceiverInbox { cluster: self.client.cluster(), receiver: receiver.clone(), id });
        }
        let routes = self.routes()?;
        self.answered_at = Some(Instant::now());
        Ok(ResolvedReceivers {
            inboxes: InboxSet(Arc::new(inboxes)),
            // A route may get a pool as its target at any moment.
            may_be_pool: may_be_pool || !routes.is_empty(),
            targets: routes.iter().flat_map(|status| status.route.targets()).map(str::to_owned).collect(),
            has_hidden_route: routes.iter().any(|status| status.is_hidden),
            revisions: routes.iter().map(|status| status.revision).collect(),
        })
    }

    /// After `query`: the cluster and its timelines, unless no new one has begun since the last call. A restore begins
    /// one.
    pub fn new_timelines(&mut self) -> Result<Option<(ClusterId, Timelines)>, Error> {
        self.present = self.client.present()?;
        let newest = |present: Option<TimelinePosition>| Some(present.map_or(0, |past| past.timeline));
        if self.checked_timeline == newest(self.present) {
            return Ok(None);
        }
        let timelines = self.client.timelines()?;
        self.checked_timeline = newest(timelines.latest());
        Ok(Some((self.client.cluster(), timelines)))
    }

    fn routes(&mut self) -> Result<Vec<RouteStatus>, ClientError> {
        let mut routes = self.client.routes()?;
        routes.retain(|status| self.receivers.contains(&status.route.name));
        Ok(routes)
    }

    /// `None` if the inbox is hidden, or in a linked cluster.
    fn status_of(&mut self, receiver: &'a str) -> Result<Option<InboxStatus>, ClientError> {
        if self.hidden.contains(receiver) || proto::links::is_remote(receiver) {
            return Ok(None);
        }
        match self.client.inbox(receiver) {
            Err(ClientError::Refused { refusal: Refusal::NotPermitted, .. }) => {
                self.hidden.insert(receiver);
                Ok(None)
            }
            status => status.map(Some),
        }
    }
}
