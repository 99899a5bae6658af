//! The items of which the state has many: inboxes, undelivered images, and sessions.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use proto::description::Description;
use proto::error::Refusal;
use proto::ids::{Fingerprint, ImageId, InboxId, InboxSeq, LogIndex, Sequence};
use proto::links::{is_link, is_remote};
use proto::pools::{PoolStatus, Stage};
use proto::postponing::Postponed;
use proto::rules::Rules;
use proto::snapshot::SlipItem;

use super::holders::Holders;
use crate::seam::mutant::Mutant;

/// A receiver's inbox.
#[derive(Clone, Debug)]
pub(super) struct Inbox {
    pub name: Arc<str>,
    pub acked: InboxSeq,             // everything up to here is acknowledged; in a pool, not fresh
    pub acked_record: LogIndex,      // the `Ready` record of the last acknowledged image; 0 if none
    pub waiting: VecDeque<LogIndex>, // the `Ready` records of acked + 1, acked + 2, ...
    pub bytes: u64,                  // of the images that wait
    pub seal: Option<Box<str>>,      // the public key for which its images are sealed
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

    /// Those that are not gone.
    pub fn images(&self) -> u64 {
        self.waiting.len() as u64 + self.pool().map_or(0, |pool| pool.counts.out())
    }

    /// The last place that was given to an image.
    pub fn last(&self) -> InboxSeq {
        InboxSeq(self.acked.0 + self.waiting.len() as u64)
    }
}

/// A `Ready` record with receivers that have not acknowledged.
#[derive(Clone, Debug)]
pub(super) struct ReadyState {
    pub image: ImageId,
    pub fingerprint: Fingerprint,
    pub sender: Arc<str>,
    pub description: Description,
    pub holders: Arc<Holders>,
    pub receivers: Receivers, // those that the record names
    pub left: u32,            // of them, those that have not acknowledged; at least 1
    pub accepted_s: u32,      // by the leader's wall clock
    pub log_ms: u64,          // the same by log time; 0 before `Version::POOLS`
}

/// A single receiver needs no allocation.
#[derive(Clone, Debug)]
pub(super) enum Receivers {
    One(InboxId),
    Many(Box<[InboxId]>),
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

/// A sender's session.
#[derive(Clone, Debug)]
pub(super) struct Session {
    pub sender: Arc<str>,
    pub key: u128,
    pub low_water: Sequence,                 // everything below is finished for the sender
    pub next: Sequence,                      // the first image that is not decided; >= low_water
    pub used_ms: u64,                        // log time of the last record
    pub images: BTreeMap<Sequence, Decided>, // those >= low_water, fewer than SESSION_WINDOW
}

/// The slips of images, by their keys and by their age.
#[derive(Clone, Debug, Default)]
pub(super) struct Slips {
    pub items: BTreeMap<u128, SlipItem>,
    pub times: BTreeSet<(u64, u128)>,
}

impl Session {
    /// That of a link does not: the other cluster may be away for long, and must find out what was accepted.
    pub fn expires(&self) -> bool {
        !is_link(&self.sender) || Mutant::LinkSessionExpires.is_planted()
    }

    pub fn advance(&mut self) {
        self.next = self.next.max(self.low_water);
        while self.images.contains_key(&self.next) {
            self.next.0 += 1;
        }
    }
}

/// What is remembered of an image.
#[derive(Clone, Debug)]
pub(super) struct Decided {
    pub fingerprint: Fingerprint,
    pub content: u64,             // see `content_of`
    pub index: LogIndex,          // the record that decided it
    pub refusal: Option<Refusal>, // none if it was accepted
}
