//! Replies that wait until descriptions of images have been read from disk. Each keeps the descriptions that it already
//! has, so it completes however small the cache is.
//!
//! A reply that has waited checks the image and the requester's rights again.

use std::collections::VecDeque;

use proto::client::ClientRequest;
use proto::ids::{CoreAddress, LogIndex, RequestId};
use proto::pools::InboxChanged;

use super::requester::Requester;
use crate::group::state::{FetchedDescriptions, ImageScan, State};
use crate::io::events::ConnId;
use crate::io::limits::{DESCRIPTION_QUERIES_MAX, DESCRIPTION_READS_MAX};
use crate::io::replies::ReplyTo;

/// A reply that is held back. It is computed again when its descriptions arrive, since the state may have changed.
#[derive(Debug)]
pub(super) enum PendingReply {
    Query(Requester, Box<ClientRequest>),
    Scan(Requester, RequestId, Box<ImageScan>),
    Pull(ConnId),
    Lease(ReplyTo, InboxChanged, Option<u64>), // with the first lease of a batch
    /// Another node has lost these descriptions.
    Peer(CoreAddress),
}

/// Replies that wait for images' descriptions to be read from disk.
#[derive(Debug, Default)]
pub(super) struct DescriptionWaits {
    queue: VecDeque<DescriptionWait>,
}

#[derive(Debug)]
pub(super) struct DescriptionWait {
    pub reply: PendingReply,
    pub fetched: FetchedDescriptions,
    pub missing: Vec<LogIndex>,
}

impl DescriptionWaits {
    pub fn add(&mut self, reply: PendingReply, fetched: FetchedDescriptions, missing: Vec<LogIndex>) {
        // A reply that already has some descriptions holds memory, so it goes first.
        let at = if fetched.is_empty() { self.queue.len() } else { 0 };
        self.queue.insert(at, DescriptionWait { reply, fetched, missing });
    }

    /// Takes a reply that has all its descriptions, or cannot wait any longer. `fetch` starts reading a description,
    /// and returns false if that is impossible now.
    pub fn take(&mut self, state: &State, mut fetch: impl FnMut(LogIndex) -> bool) -> Option<DescriptionWait> {
        if self.queue.len() > DESCRIPTION_QUERIES_MAX {
            return self.queue.pop_back();
        }
        let is_ready = |DescriptionWait { fetched, missing, .. }: &mut DescriptionWait| {
            while let Some(&record) = missing.last() {
                if let Some(description) = state.descriptions().get(record) {
                    fetched.insert(record, description);
                } else if state.images().described(record, record).next().is_some() {
                    return !fetch(record);
                }
                missing.pop();
            }
            true
        };
        let at = self.queue.iter_mut().take(DESCRIPTION_READS_MAX).position(is_ready)?;
        self.queue.remove(at)
    }
}
