//! Answers that wait for descriptions on disk. Each keeps those that it has got, so it ends however small the cache is.

use std::collections::VecDeque;

use proto::client::ClientRequest;
use proto::ids::{Address, LogIndex, RequestId};
use proto::pools::InboxChanged;

use super::asker::Asker;
use crate::group::state::{Fetched, Scan, State};
use crate::seam::io::ConnId;
use crate::seam::limits::{DESCRIBING_AT_ONCE, DESCRIBING_MAX};

/// What is answered. It is asked anew once its descriptions are there, since images and rights may have changed.
#[derive(Debug)]
pub(super) enum Job {
    Query(Asker, Box<ClientRequest>),
    Scan(Asker, RequestId, Box<Scan>),
    Pull(ConnId),
    Lease((Address, RequestId), InboxChanged, Option<u64>), // with the first lease of a batch
    /// Another node has lost these descriptions.
    Peer(Address),
}

/// Replies that wait for images' descriptions to be read from disk.
#[derive(Debug, Default)]
pub(super) struct Describing {
    queue: VecDeque<Waiting>,
}

#[derive(Debug)]
pub(super) struct Waiting {
    pub job: Job,
    pub fetched: Fetched,
    pub missing: Vec<LogIndex>,
}

impl Describing {
    pub fn add(&mut self, job: Job, fetched: Fetched, missing: Vec<LogIndex>) {
        // One that has had its turn holds memory.
        let at = if fetched.is_empty() { self.queue.len() } else { 0 };
        self.queue.insert(at, Waiting { job, fetched, missing });
    }

    /// A job that misses nothing, or cannot wait. `fetch` has a description read, and returns false if that is impossible now.
    pub fn take(&mut self, state: &State, mut fetch: impl FnMut(LogIndex) -> bool) -> Option<Waiting> {
        if self.queue.len() > DESCRIBING_MAX {
            return self.queue.pop_back();
        }
        let is_over = |Waiting { fetched, missing, .. }: &mut Waiting| {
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
        let at = self.queue.iter_mut().take(DESCRIBING_AT_ONCE).position(is_over)?;
        self.queue.remove(at)
    }
}
