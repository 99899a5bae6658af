//! A leased image, and how its job can end.

use proto::client::ImageHead;
use proto::ids::{ClusterId, InboxId, LogIndex};
use proto::inboxes::WaitingImage;
use proto::key_order::KeyTurn;
use proto::lease_batches::{BatchLeases, LeasedImage};
use proto::pools::{InboxAction, InboxChanged, WorkStatus};
use proto::timelines::ImageProof;

use crate::administering::session::RpcReply;

/// Identifies a pool among those of all clusters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PoolId {
    /// The cluster that has the pool.
    pub cluster: ClusterId,
    /// The pool's inbox there.
    pub inbox: InboxId,
}

/// A leased image.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Job {
    /// Its id, place, sender, name and details. Those of a sealed image are known once it is read. `index` is 0.
    pub head: ImageHead,
    /// 1 for the first attempt.
    pub attempt: u32,
    /// Whether the image may have crashed its last worker, so that `Worker::run` runs it alone in the process.
    pub is_suspect: bool,
    /// In an ordered pool: this worker has not just succeeded with the previous image of the job's key. So drop whatever
    /// the function has kept for that key.
    pub begins_key: bool,
    accepted_ms: u64,
    pub(crate) turn: Option<Box<KeyTurn>>,
    /// See `KeyProgress`.
    pub(crate) streak: u64,
    pub(crate) lease: u64,
    /// See `outputs_in_doubt`.
    pub(crate) outputs_in_doubt: u32,
    /// Identifies the image, in case a restore has put another at its place.
    pub(crate) proof: ImageProof,
    /// See `LeaseGrant::expiry_costs_no_attempt`.
    pub(crate) expiry_costs_no_attempt: bool,
    pub(crate) pool: PoolId,
    /// The head as the nodes know it, once a sealed image is opened.
    pub(crate) outer: Option<Box<ImageHead>>,
    /// How it ended, if the last attempt to read it failed.
    pub(crate) read_failure: Option<Ending>,
}

impl Job {
    /// The image's first sender, also after other pools or a replay.
    pub fn first_sender(&self) -> &str {
        self.head.details.origin().unwrap_or(&self.head.sender)
    }

    /// In an ordered pool: the image's origin, or the value of the label that orders the pool. Empty if it lacks that.
    pub fn order_key(&self) -> Option<&str> {
        self.turn.as_ref().map(|turn| turn.key.as_str())
    }

    /// When the image was accepted, in milliseconds since 1970.
    pub fn accepted_ms(&self) -> u64 {
        self.accepted_ms
    }
}

/// No output may be sent while one up to this number is under way. The cluster holds outputs back behind a refused one
/// only if it has had none of that number, which an earlier attempt may have sent.
pub fn outputs_in_doubt(image: &WaitingImage) -> u32 {
    image.last_output.unwrap_or(0)
}

/// Why a worker's function has no result. Any error becomes `Failed` with `?`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// This attempt failed. The image gets another after a while, unless it was the last.
    Failed(String),
    /// No attempt can succeed. The image fails at once.
    Rejected(String),
}

impl<E: std::error::Error> From<E> for Fault {
    fn from(error: E) -> Fault {
        Fault::Failed(error.to_string())
    }
}

/// What has become of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The image is done, and its result is accepted if it has one.
    Done,
    /// The job ended with neither a result nor a fault: another attempt has finished or taken over the image, the image
    /// was deleted, or it was given back untouched because of a stop or an outage.
    Superseded,
    /// The image was given back for this fault.
    Fault(Fault),
}

/// What a worker's request has leased.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct LeaseGrant {
    /// In the order of their leases.
    pub images: Vec<LeasedImage>,
    /// How long the leases last from now.
    pub lease_ms: u64,
    /// The request's first lease has ended. Its id is used up, so asking with it again leases nothing.
    pub is_over: bool,
    /// If the leases run out, that costs no attempt. Only such images should wait behind others.
    pub expiry_costs_no_attempt: bool,
}

impl LeaseGrant {
    /// Converts the reply to `action`. `None` if it is not a reply to a worker's request.
    #[doc(hidden)]
    pub fn from_reply(action: &InboxAction, answer: RpcReply) -> Option<LeaseGrant> {
        let lease = if let InboxAction::Lease { lease, .. } = *action { lease } else { 0 };
        match answer {
            RpcReply::Leased(BatchLeases { images, lease_ms, is_over }) => {
                let work = images.first().and_then(|first| first.image.work.as_ref());
                let expiry_costs_no_attempt = work.is_some_and(|work| work.attempts == 1 && work.reason.is_empty());
                Some(LeaseGrant { images, lease_ms, is_over, expiry_costs_no_attempt })
            }
            RpcReply::InboxChanged(InboxChanged { leased, lease_ms, is_over, .. }) => {
                let images = Vec::from_iter(leased.map(|image| LeasedImage { lease, image: *image }));
                Some(LeaseGrant { images, lease_ms, is_over, expiry_costs_no_attempt: false })
            }
            _ => None,
        }
    }
}

pub(super) fn jobs_of(pool: PoolId, grant: LeaseGrant) -> Vec<Job> {
    grant.images.into_iter().map(|leased| job_of(pool, leased, grant.expiry_costs_no_attempt)).collect()
}

fn job_of(pool: PoolId, LeasedImage { lease, image }: LeasedImage, expiry_costs_no_attempt: bool) -> Job {
    let proof = ImageProof::from_image(&image);
    let outputs_in_doubt = outputs_in_doubt(&image);
    let WaitingImage { seq, image, fingerprint, sender, name, details, accepted_ms, is_damaged, work, turn, .. } =
        image;
    let inbox = pool.inbox;
    let receivers = Vec::new();
    let index = LogIndex(0);
    let head = ImageHead { inbox, seq, image, fingerprint, receivers, sender, name, details, index, is_damaged };
    Job {
        head,
        is_suspect: work.as_ref().is_some_and(WorkStatus::is_suspect),
        outputs_in_doubt,
        attempt: work.map_or(1, |work| work.attempts),
        begins_key: turn.is_some(),
        accepted_ms,
        turn,
        lease,
        proof,
        expiry_costs_no_attempt,
        pool,
        read_failure: None,
        streak: 0,
        outer: None,
    }
}

/// The `WorkerInfo::batch` that covers these jobs: the number of lease ids from the first to the last. A single job is
/// no batch, and gives 0.
pub(super) fn span_of(jobs: &[Job]) -> u32 {
    match jobs {
        [first, .., last] => (last.lease - first.lease) as u32 + 1,
        _ => 0,
    }
}
