//! An image under way, and its outcome.

use std::pin::Pin;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use proto::ids::{Fingerprint, Holder, ImageId, LogIndex};
use proto::timelines::TimelinePosition;

use crate::error::SendError;

/// Proof that an image is accepted: durable on enough nodes, and committed by a majority (promise P1).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The image's id.
    pub image: ImageId,
    /// Length and checksum.
    pub fingerprint: Fingerprint,
    /// The log record that made it accepted; the last one if there were several.
    pub index: LogIndex,
    /// All its records, ascending: one for each node that delivers it. For `Client::wait_settled`.
    pub records: Vec<LogIndex>,
    /// Who has the bytes.
    pub holders: Vec<Holder>,
    /// From the first message about this image to the answer: how long it waited for its turn does not count.
    pub elapsed: Duration,
}

/// An image under way. Dropping it does not stop the image.
///
/// A thread waits with `wait`, a task with `await`; any async runtime will do.
#[derive(Debug)]
pub struct PendingImage {
    pub(crate) slot: Arc<OutcomeSlot>,
    pub(crate) length: u64,
}

impl PendingImage {
    /// Blocks until the image is accepted or not. In a task, await it instead: this could stall the sender.
    pub fn wait(self) -> Result<Receipt, SendError> {
        self.wait_with(|_, _| {})
    }

    /// As `wait`, and calls `on_progress` with (durable bytes, all bytes) whenever it changed.
    pub fn wait_with(self, mut on_progress: impl FnMut(u64, u64)) -> Result<Receipt, SendError> {
        let mut reported = None;
        loop {
            let mut state = self.slot.lock();
            while state.outcome.is_none() && reported == Some(state.durable_end) {
                state.has_thread = true;
                state = self.slot.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
            }
            let outcome = state.outcome.take();
            let durable_end = state.durable_end;
            drop(state);
            if reported != Some(durable_end) {
                reported = Some(durable_end);
                on_progress(durable_end, self.length);
            }
            if let Some(outcome) = outcome {
                return outcome;
            }
        }
    }

    /// The outcome, if there is one; it is given once.
    pub fn outcome(&self) -> Option<Result<Receipt, SendError>> {
        self.slot.lock().outcome.take()
    }

    pub(crate) fn has_outcome(&self) -> bool {
        self.slot.lock().done
    }

    /// Durable bytes so far, as last reported by the cluster.
    pub fn durable_end(&self) -> u64 {
        self.slot.lock().durable_end
    }

    /// Once accepted: the position of its record, if the cluster has timelines. For `Client::check_past`.
    #[doc(hidden)]
    pub fn past(&self) -> Option<TimelinePosition> {
        self.slot.lock().past
    }
}

impl Future for PendingImage {
    type Output = Result<Receipt, SendError>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let mut state = self.slot.lock();
        match state.outcome.take() {
            Some(outcome) => Poll::Ready(outcome),
            None => {
                state.waker = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }
}

/// The state of one image, shared by the driver and the thread that waits for the outcome.
#[derive(Debug, Default)]
pub(crate) struct OutcomeSlot {
    state: Mutex<OutcomeState>,
    pub(crate) changed: Condvar,
}

#[derive(Debug, Default)]
pub(crate) struct OutcomeState {
    pub(crate) durable_end: u64,
    past: Option<TimelinePosition>,
    done: bool,
    outcome: Option<Result<Receipt, SendError>>,
    /// The waker of the task that awaits the outcome.
    waker: Option<Waker>,
    /// A thread waits for `changed`; a notification costs a system call even if none does.
    has_thread: bool,
}

impl OutcomeState {
    pub(crate) fn note_accepted(&mut self, length: u64, past: Option<TimelinePosition>) {
        self.durable_end = length;
        self.past = past;
    }
}

impl OutcomeSlot {
    pub(crate) fn lock(&self) -> MutexGuard<'_, OutcomeState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the outcome, unless there is one. Whoever waits for it wakes up when the result is dropped.
    pub(crate) fn finish(self: &Arc<Self>, outcome: Result<Receipt, SendError>) -> OutcomeWakeup {
        let mut state = self.lock();
        if state.done {
            return OutcomeWakeup::default();
        }
        state.done = true;
        state.outcome = Some(outcome);
        OutcomeWakeup { thread: if state.has_thread { Some(self.clone()) } else { None }, task: state.waker.take() }
    }
}

/// Wakes those who wait for an outcome, when it is dropped.
#[derive(Debug, Default)]
pub(crate) struct OutcomeWakeup {
    thread: Option<Arc<OutcomeSlot>>,
    task: Option<Waker>,
}

impl Drop for OutcomeWakeup {
    fn drop(&mut self) {
        if let Some(slot) = &self.thread {
            slot.changed.notify_all();
        }
        if let Some(task) = self.task.take() {
            task.wake();
        }
    }
}
