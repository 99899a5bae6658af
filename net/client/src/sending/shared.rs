//! The state that a sender shares with its driver: the open session, its failure, and the bound on pending images.

use std::sync::atomic::AtomicU64;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use event_listener::Event;
use proto::ids::{ClusterId, SessionId};
use proto::timelines::{TIMELINES_MAX, TimelinePosition};

use crate::connecting::actions::SessionFailure;
use crate::connecting::address_errors::AddressErrors;
use crate::connecting::runtime::Runtime;
use crate::error::ClientError;
use crate::limits::PENDING_IMAGES_MAX;

#[derive(Debug, Default)]
pub(crate) struct SenderShared {
    /// See `SenderSession::last_bytes_at`.
    pub last_bytes_at: AtomicU64,
    state: Mutex<SenderState>,
    changed: Event,
}

#[derive(Debug, Default)]
pub(crate) struct SenderState {
    pub is_open: bool,
    /// The session that was opened last.
    pub session: SessionId,
    pub cluster: ClusterId,
    /// The sender never moves to another cluster: this one may have accepted an image, or the user has learned one of
    /// its ids.
    pub is_bound: bool,
    /// `under_way <= PENDING_IMAGES_MAX`.
    under_way: usize,
    pub last_errors: AddressErrors,
    /// The cluster's limit, as of when the session was opened.
    pub image_bytes_max: u64,
    pub failure: Option<SessionFailure>,
    pub ended: bool,
    /// The last accepted record of each timeline, <= TIMELINES_MAX.
    pub pasts: Vec<TimelinePosition>,
    pub connections: u64,
    /// Images that were sent in a bundle with others.
    pub bundled_images: u64,
    /// An image was refused with `Refusal::WrongSeal`, so the cached keys are stale.
    pub was_wrong_seal: bool,
}

impl SenderShared {
    pub(crate) fn lock(&self) -> MutexGuard<'_, SenderState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn change(&self, change: impl FnOnce(&mut SenderState)) {
        change(&mut self.lock());
        self.changed.notify(usize::MAX);
    }

    /// The sender stays with this cluster from now on.
    pub(crate) fn bind(&self) -> ClusterId {
        let mut state = self.lock();
        state.is_bound = true;
        state.cluster
    }

    pub(crate) async fn wait_opened(&self, runtime: Runtime, deadline: Option<Duration>) -> Result<(), ClientError> {
        let began = Instant::now();
        let deadline = deadline.unwrap_or(Duration::MAX);
        loop {
            let changed = self.changed.listen();
            if self.lock().is_open {
                return Ok(());
            }
            self.lock().check()?;
            let Some(left) = deadline.checked_sub(began.elapsed()) else {
                let last_errors = self.lock().last_errors.clone();
                return Err(ClientError::TimedOut {
                    what: "opening a session",
                    seconds: deadline.as_secs(),
                    last_errors,
                });
            };
            runtime.wait(changed, left.min(Duration::from_secs(3600))).await;
        }
    }

    /// Waits for one of the `PENDING_IMAGES_MAX` slots, for an image or a key that is being opened. Returns how many
    /// are taken then.
    pub(crate) async fn acquire_slot(&self) -> Result<usize, ClientError> {
        loop {
            let changed = {
                let mut state = self.lock();
                state.check()?;
                if state.under_way < PENDING_IMAGES_MAX {
                    state.under_way += 1;
                    return Ok(state.under_way);
                }
                self.changed.listen()
            };
            changed.await;
        }
    }

    pub(crate) fn release_slot(&self) {
        let mut state = self.lock();
        if state.under_way == PENDING_IMAGES_MAX {
            self.changed.notify(usize::MAX);
        }
        state.under_way -= 1;
    }

    pub(crate) fn end_error(&self) -> ClientError {
        self.lock().check().err().unwrap_or(ClientError::ThreadEnded)
    }
}

impl SenderState {
    pub(crate) fn note_past(&mut self, past: TimelinePosition) {
        match self.pasts.iter_mut().rfind(|known| known.timeline == past.timeline) {
            Some(known) => *known = past.max(*known),
            None => {
                self.pasts.drain(..self.pasts.len().saturating_sub(TIMELINES_MAX - 1));
                self.pasts.push(past);
            }
        }
    }

    fn check(&self) -> Result<(), ClientError> {
        match &self.failure {
            Some(failure) => Err(ClientError::Session(failure.clone())),
            None if self.ended => Err(ClientError::ThreadEnded),
            None => Ok(()),
        }
    }
}
