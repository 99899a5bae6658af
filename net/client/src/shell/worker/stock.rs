//! The images that a worker holds besides its present job. Their leases are shared, so losing them costs no attempt.
//!
//! ```text
//! feeding --> ahead --> the function --> taken, until the result or `done` is committed
//! renewing: renews all, and gives back what waits behind a slow job
//! ```

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use event_listener::Event;
use proto::batches::{BATCH_BYTES_MAX, BATCH_MAX};
use proto::ids::InboxSeq;

use super::job::Job;
use super::standing::Standing;
use super::witnesses::Witnesses;
use crate::limits::HOARD_MAX;

/// A worker shares it with its background tasks.
#[derive(Debug, Default)]
pub(super) struct Stock {
    holdings: Mutex<Holdings>,
    pub for_worker: Event,
    pub for_feeder: Event,
}

#[derive(Debug, Default)]
pub(super) struct Holdings {
    pub standing: Option<Arc<Standing>>, // set once there is a feeder
    pub ahead: VecDeque<Ahead>,
    pub taken: Vec<u64>,     // leases of jobs that the function has or had
    pub returning: Vec<u64>, // being given back in the background, which a process does not wait for
    pub done: Vec<(InboxSeq, Instant)>,
    pub witnesses: Witnesses,
    pub lease_ms: u64,
    pub wanted: u32,                 // how many should be ahead
    pub is_dry: bool,                // the pool had fewer than were asked for
    pub is_asking: bool,             // for leases
    pub busy_since: Option<Instant>, // none while the worker waits for images
    pub is_closed: bool,
}

/// An image that the function has not seen.
#[derive(Debug)]
pub(super) struct Ahead {
    pub job: Job,
    pub is_ready: bool, // it has its bytes, or the worker must read them
    pub bytes: Option<Vec<u8>>,
}

impl Stock {
    pub fn lock(&self) -> MutexGuard<'_, Holdings> {
        self.holdings.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Holdings {
    /// The answer to a request for `asked` images.
    pub fn add(&mut self, jobs: Vec<Job>, asked: u32) {
        self.witnesses.note(&jobs);
        let bytes: u64 = jobs.iter().map(|job| job.head.fingerprint.length).sum();
        self.is_dry = jobs.len() < asked as usize && bytes <= BATCH_BYTES_MAX / 2;
        self.ahead.extend(jobs.into_iter().map(|job| Ahead { job, is_ready: false, bytes: None }));
    }

    pub fn wants_more(&self) -> bool {
        !self.is_dry && 2 * self.ahead.len() < self.wanted as usize
    }

    pub fn leases(&self) -> Vec<u64> {
        self.taken.iter().copied().chain(self.ahead.iter().map(|ahead| ahead.job.lease)).collect()
    }

    /// The leases of the images that are ahead. No more are asked for.
    pub fn take_ahead(&mut self) -> Vec<u64> {
        self.is_dry = true;
        self.ahead.drain(..).map(|ahead| ahead.job.lease).collect()
    }

    /// The same, if they wait behind a slow job, or jobs have become much slower.
    pub fn take_hoarded(&mut self) -> Vec<u64> {
        let is_too_many = self.ahead.len() > 4 * self.wanted as usize;
        if self.busy_since.is_some_and(|since| is_too_many || since.elapsed() >= HOARD_MAX) {
            self.returning = self.take_ahead();
        }
        self.returning.clone()
    }
}

/// Consecutive leases as the first of each batch, and their count.
pub(super) fn batches_of(leases: &[u64]) -> Vec<(u64, u32)> {
    let runs = leases.chunk_by(|one, next| one.checked_add(1) == Some(*next));
    runs.flat_map(|run| run.chunks(BATCH_MAX as usize)).map(|run| (run[0], run.len() as u32)).collect()
}
