//! What the threads of a pipeline share: how far it is, and what has occurred.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use proto::ids::InboxSeq;

use super::audit::Arrival;
use super::frames::Frame;
use crate::{Problem, ensure};

/// How often each thing has occurred that the pipeline is there to test.
#[derive(Clone, Copy, Debug, Default)]
pub struct Events {
    /// Frames that were sent in a bundle with others.
    pub bundled: u64,
    /// Outputs that arrived.
    pub outputs: u64,
    /// Jobs that were not their frame's first attempt.
    pub retries: u64,
    /// Jobs whose key another worker had before.
    pub moves: u64,
    /// Jobs that did not begin their key.
    pub continued: u64,
    /// How often a standby received in place of a receiver that had ended.
    pub takeovers: u64,
    /// Deliveries of a place that a receiver had got before.
    pub repeats: u64,
}

impl Events {
    /// Fails unless each has occurred.
    pub(super) fn check_complete(self) -> Result<(), Problem> {
        let Events { bundled, outputs, retries, moves, continued, takeovers, repeats } = self;
        let counts = [bundled, outputs, retries, moves, continued, takeovers, repeats];
        ensure(!counts.contains(&0), || format!("not everything has occurred: {self:?}"))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    #[default]
    Running,
    CamerasEnd,
    AllEnd,
}

#[derive(Default)]
pub struct Progress {
    pub phase: Phase,
    pub accepted: Vec<Frame>,
    /// How far the workers are with each key.
    pub keys: BTreeMap<String, KeyProgress>,
    /// By place minus one.
    pub arrivals: Vec<Arrival>,
    /// A receiver has heard that the acknowledgements up to here are committed.
    pub confirmed: InboxSeq,
    /// The receiver that has ended, until another one has taken over.
    pub ended_receiver: Option<String>,
    pub events: Events,
    /// The first error of any thread.
    pub failure: Option<Problem>,
    /// Each ends one worker.
    pub worker_stops: Vec<Arc<AtomicBool>>,
}

#[derive(Default)]
pub struct KeyProgress {
    /// Frames that a worker has begun.
    pub begun: u64,
    /// The worker of the last job.
    pub worker: String,
}

pub struct Shared {
    progress: Mutex<Progress>,
    interrupt: Arc<AtomicBool>,
}

impl Shared {
    pub fn new(interrupt: Arc<AtomicBool>) -> Shared {
        Shared { progress: Mutex::default(), interrupt }
    }

    pub fn lock(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn enter(&self, phase: Phase) {
        let mut progress = self.lock();
        progress.phase = phase;
        if phase == Phase::AllEnd {
            for stop in progress.worker_stops.drain(..) {
                stop.store(true, Ordering::Release);
            }
        }
    }

    pub fn has_reached(&self, phase: Phase) -> bool {
        self.lock().phase >= phase
    }

    /// Fails if a thread has, or if the run is to end.
    pub fn check(&self) -> Result<(), Problem> {
        ensure(!self.interrupt.load(Ordering::Acquire), || "interrupted".to_owned())?;
        self.lock().failure.clone().map_or(Ok(()), Err)
    }
}
