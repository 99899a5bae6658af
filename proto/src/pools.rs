//! Pools, whose images are leased to workers one by one, and the changes of an inbox that are records. See
//! `docs/design/queues.md#leases`.

use wire_derive::Wire;

use crate::ids::{InboxId, InboxSeq};
use crate::inboxes::WaitingImage;
pub use crate::pool_stages::{PoolStage, PoolStatus, REASON_LEASE_EXPIRED, WorkStatus};
use crate::rules::Rules;

/// Places in one change, and images that one record moves or deletes.
// With more, one request could stall every node.
pub const PLACES_MAX: usize = 256;
/// Bytes of the reason for a failed attempt.
pub const REASON_BYTES_MAX: usize = 512;
/// Pools of a cluster. Every core knows their names.
pub const POOLS_MAX: usize = 4096;
/// The longest wait for an image at the leader.
pub const LEASE_WAIT_MS_MAX: u32 = 4000;

/// An image in a pool, as its result names it.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = ids::PoolPlace)]
pub struct PoolPlace {
    /// The pool's name. The sender's key must be allowed to receive for it.
    pub name: String,
    /// Its id.
    pub inbox: InboxId,
    /// The image's place.
    pub place: InboxSeq,
    /// In an ordered pool: the result counts only while the worker of this `WorkerInfo::id` has the image. 0 for any.
    pub worker: u64,
}

/// Why a worker gives an image back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GiveBackKind {
    /// The attempt failed. Another may succeed.
    Retry,
    /// No attempt can succeed.
    Reject,
    /// The worker did not try, so no attempt is counted.
    Untouched,
}

impl GiveBackKind {
    /// All variants, in the order of their numbers.
    pub const ALL: [GiveBackKind; 3] = [GiveBackKind::Retry, GiveBackKind::Reject, GiveBackKind::Untouched];
}

/// A change of an inbox. It is a request, and then its record. Each may be repeated without harm.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = ids::InboxChange)]
pub struct InboxChange {
    /// The receiver's name.
    pub name: String,
    /// Its inbox: a name that is registered anew has other places. 0 only for `Configure`.
    pub inbox: InboxId,
    /// What is to be done.
    #[wire(union)]
    pub body: InboxAction,
}

/// See `InboxChange`. All but the first and the last need a pool.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(union = ids::InboxAction, of = ids::InboxChange)]
pub enum InboxAction {
    /// Registers the name unless it is known, and changes its rules.
    Configure {
        /// A new inbox becomes a pool; a known one must be one.
        is_pool: bool,
        /// The change.
        rules: Rules,
        /// See `ClientRequest::Register`.
        #[wire(with = sparse)]
        seal: String,
        /// See `PoolOrder::by`. A new pool is ordered by this, and a known one must be. Empty for no demand.
        #[wire(with = sparse)]
        order_by: String,
    },
    /// Gives a lease an image, unless it has or had one.
    Lease {
        /// Drawn by the worker at random; not 0.
        lease: u64,
        /// How long it lasts; 0 for the pool's time.
        lease_ms: u64,
        /// The image that is wanted; 0 for the next one.
        place: InboxSeq,
        /// An image to finish before the lease begins; 0 for none.
        done: InboxSeq,
        /// How long the leader may wait for an image, if `place` and `done` are 0.
        wait_ms: u32,
    },
    /// Extends a lease that still has its image.
    Renew {
        lease: u64,
        /// How long it lasts from now; 0 for the pool's time.
        lease_ms: u64,
    },
    /// Finishes these images, whoever holds them. Those that no worker has tried stay, and in an ordered pool those
    /// that are out of turn.
    Done {
        /// At most `PLACES_MAX`.
        places: Vec<InboxSeq>,
    },
    /// Ends a lease that still has its image.
    GiveBack {
        lease: u64,
        how: GiveBackKind,
        /// For people; at most `REASON_BYTES_MAX`.
        #[wire(with = sparse)]
        reason: String,
    },
    /// Makes failed images wait again, with their attempts reset.
    #[wire(table = Revive)]
    Retry {
        /// At most `PLACES_MAX`.
        places: Vec<InboxSeq>,
    },
    /// Deletes images that no lease has, or that a certain one has.
    Discard {
        /// At most `PLACES_MAX`.
        places: Vec<InboxSeq>,
        /// They count as received, not as dropped.
        is_received: bool,
        /// The lease that must have an image for it to go; 0 for none. See also `dedup::WITHDRAWAL_LEASE`.
        lease: u64,
    },
    /// Only by the leader: ends leases whose time is over, and deletes what the inbox's limits do not allow.
    #[wire(table = Tidy)]
    EnforceLimits {
        /// Whether the oldest images of a full inbox may go.
        may_drop: bool,
    },
}

impl InboxAction {
    /// Whether it names rules or a public key.
    pub(crate) fn changes_settings(&self) -> bool {
        matches!(self, InboxAction::Configure { rules, seal, .. } if *rules != Rules::default() || !seal.is_empty())
    }

    /// Whether workers send this action for each image.
    pub fn is_work(&self) -> bool {
        use InboxAction::{Discard, Done, GiveBack, Lease, Renew};
        matches!(self, Lease { .. } | Renew { .. } | Done { .. } | GiveBack { .. } | Discard { is_received: true, .. })
    }
}

/// What an `InboxChange` did.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::InboxChanged)]
pub struct InboxChanged {
    pub inbox: InboxId,
    /// Images that were done, given back, revived or deleted.
    pub images: u64,
    /// To `Lease`: its image, if it has one.
    pub leased: Option<Box<WaitingImage>>,
    /// To `Lease` and `Renew`: how long it lasts from now.
    pub lease_ms: u64,
    /// To `Lease` and `Renew`: the lease has ended. Its id is used up, so asking with it again leases nothing.
    pub is_over: bool,
    /// Too many fresh images lay before a place: ask again.
    pub is_unfinished: bool,
    /// To `Lease`: its image had failed, and is failed again when it is given back.
    pub was_failed: bool,
}

/// The end of a text, as far as it fits into a reason.
pub fn truncate_reason(text: &str) -> String {
    let text = text.trim();
    text[text.ceil_char_boundary(text.len().saturating_sub(REASON_BYTES_MAX))..].to_owned()
}
