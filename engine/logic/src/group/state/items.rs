//! The items of which the state has many: inboxes, undelivered images, slips and routes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::history::Retention;
use proto::ids::{Fingerprint, Holder, ImageId, InboxId, InboxSeq, LogIndex};
use proto::links::is_remote;
use proto::pools::{PoolStatus, Stage};
use proto::postponing::Postponed;
use proto::routes::RouteStatus;
use proto::rules::Rules;
use proto::snapshot::SlipItem;

use crate::seam::view::Routes;

/// A receiver's inbox.
#[derive(Clone, Debug, Default)]
pub(super) struct Inbox {
    pub name: Arc<str>,
    pub acked: InboxSeq,        // everything up to here is acknowledged; in a pool, not fresh
    pub acked_record: LogIndex, // the `Ready` record of the last acknowledged image; 0 if none
    pub last: InboxSeq,         // the last place that was given to an image
    pub images: u64,            // that wait; `State::places` has them
    pub bytes: u64,             // of the images that wait
    pub seal: Option<Box<str>>, // the public key for which its images are sealed
    pub extra: Option<Box<Extra>>,
}

/// What only a pool has, or an inbox that ever had rules. See `ExtraItem`.
#[derive(Clone, Debug, Default)]
pub(super) struct Extra {
    pub rules: Rules,
    pub since_ms: u64,
    pub expired: u64,
    pub dropped: u64,
    pub pool: Option<Pool>,
    pub postponed: Option<Postponed>,
    pub retention: Option<Retention>,
}

/// The cluster's postponed change, and indices over it and those of the inboxes.
#[derive(Clone, Debug, Default)]
pub(super) struct Postponements {
    pub of_cluster: Option<Postponed>,
    pub inboxes: BTreeSet<InboxId>,
    pub times: BTreeSet<(u64, InboxId)>,
}

/// What follows from the `Outs` of one pool.
#[derive(Clone, Debug, Default)]
pub(super) struct Pool {
    pub counts: PoolStatus,
    pub waits: BTreeSet<(u64, InboxSeq)>, // by their end
}

impl Pool {
    pub fn count_of(&mut self, stage: Stage) -> &mut u64 {
        match stage {
            Stage::Leased => &mut self.counts.leased,
            Stage::Waiting => &mut self.counts.waiting,
            Stage::Failed => &mut self.counts.failed,
        }
    }
}

impl Inbox {
    /// Whether images wait in it. Those for a client of another cluster wait in an outbox.
    pub fn is_queue(&self) -> bool {
        !is_remote(&self.name)
    }

    pub fn pool(&self) -> Option<&Pool> {
        self.extra.as_ref()?.pool.as_ref()
    }

    /// The images that no worker has had.
    pub fn fresh(&self) -> u64 {
        self.images - self.pool().map_or(0, |pool| pool.counts.out())
    }
}

/// The cores concerned with the bytes of an image.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Holders {
    pub whole: Vec<Holder>,  // they have all bytes
    pub coming: Vec<Holder>, // they are getting them
}

impl Holders {
    /// All that keep bytes for the image.
    pub fn all(&self) -> impl Iterator<Item = Holder> {
        self.whole.iter().chain(&self.coming).copied()
    }
}

/// An image that waits, is retained, or has the bytes of a forward.
#[derive(Clone, Debug, Default)]
pub(super) struct ReadyState {
    pub image: ImageId,
    pub fingerprint: Fingerprint,
    pub sender: Arc<str>,
    pub described: LogIndex, // the record with its description: its own, its owner's, or that of the damaged image that it tells of
    pub holders: Arc<Holders>,
    pub receivers: Receivers,    // those that the record names
    pub left: u32,               // of them, those that have not acknowledged
    pub accepted_s: u32,         // by the leader's wall clock
    pub log_ms: u64,             // the same by log time; 0 before `Version::POOLS`
    pub kept: u32,               // the receivers that retain it
    pub owner: LogIndex,         // the row with its holders: its own, unless it is a forward
    pub input: Option<LogIndex>, // whose result it is
    pub modified: u64,           // see `image_rows::MODIFIED`
    pub is_erased: bool,
}

/// A single receiver needs no allocation.
#[derive(Clone, Debug)]
pub(super) enum Receivers {
    One(InboxId),
    Many(Arc<[InboxId]>),
}

impl Default for Receivers {
    fn default() -> Receivers {
        Receivers::Many(Arc::default())
    }
}

impl Receivers {
    pub fn new(inboxes: &[InboxId]) -> Receivers {
        match inboxes {
            &[inbox] => Receivers::One(inbox),
            inboxes => Receivers::Many(inboxes.into()),
        }
    }

    pub fn as_slice(&self) -> &[InboxId] {
        match self {
            Receivers::One(inbox) => std::slice::from_ref(inbox),
            Receivers::Many(inboxes) => inboxes,
        }
    }
}

/// The slips of images, by their keys, their age and their place.
#[derive(Clone, Debug, Default)]
pub(super) struct Slips {
    pub items: BTreeMap<u128, SlipItem>,
    pub times: BTreeSet<(u64, u128)>,
    pub places: BTreeSet<(InboxId, InboxSeq, u128)>,
}

/// The routes, by name.
#[derive(Clone, Debug, Default)]
pub(super) struct RouteTable {
    pub all: BTreeMap<String, Arc<RouteStatus>>,
    pub rules: Arc<Routes>, // of the same ones; counting leaves it as it is
    pub revision: LogIndex,
}

impl RouteTable {
    pub fn insert(&mut self, status: Arc<RouteStatus>) {
        Arc::make_mut(&mut self.rules).insert(status.route.name.clone(), status.route.clone());
        self.all.insert(status.route.name.clone(), status);
    }

    pub fn remove(&mut self, name: &str) {
        Arc::make_mut(&mut self.rules).remove(name);
        self.all.remove(name);
    }
}
