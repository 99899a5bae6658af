//! Limits concurrent uploads to the object store, and times them out only when the store stops responding.
//!
//! The progress of an upload cannot be seen: the kernel and any proxy take its bytes long before the store has them.
//! So an upload goes on while the store answers small requests, until even the slowest network would have carried it.

// A slow uplink needs no setting, because `--timeout` limits how long the store may be silent, not how long a transfer
// may take.

use std::pin::pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures_util::future::{Either, select};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// The lowest bandwidth at which an upload still gets the time that it needs.
const BYTES_PER_SECOND_MIN: f64 = 4096.0;
/// An upload is stuck once the others have been this much faster.
const UNFAIRNESS_MAX: f64 = 16.0;
/// With little bandwidth, many uploads starve each other until a proxy or the store ends them.
const UPLOADS_MIN: usize = 3;
const UPLOADS_MAX: usize = 96;
/// An upload that takes no longer than this, plus its bytes at this rate, raises the limit by one.
const QUICK_SECONDS: f64 = 1.0;
const QUICK_BYTES_PER_SECOND: f64 = 131_072.0;

pub struct UploadLimiter {
    pub timeout: Duration,
    state: Mutex<LimiterState>,
    slot_freed: Notify,
}

struct LimiterState {
    heard_at: Instant,
    uploads: usize,
    uploads_max: usize,
    confirmed_bytes: u64,
}

/// One of the uploads that are under way.
struct UploadSlot<'a>(&'a UploadLimiter);

impl Drop for UploadSlot<'_> {
    fn drop(&mut self) {
        self.0.lock().uploads -= 1;
        self.0.slot_freed.notify_waiters();
    }
}

impl UploadLimiter {
    pub fn new(timeout: Duration) -> UploadLimiter {
        let state = LimiterState { heard_at: Instant::now(), uploads: 0, uploads_max: UPLOADS_MIN, confirmed_bytes: 0 };
        UploadLimiter { timeout, state: Mutex::new(state), slot_freed: Notify::new() }
    }

    /// Records that the store is alive: some part of a response has arrived.
    pub fn on_response(&self) {
        self.lock().heard_at = Instant::now();
    }

    /// Whether the store has been silent for the whole timeout, counted from `began` at the earliest.
    pub fn is_dead(&self, began: Instant) -> bool {
        self.time_left(began).is_zero()
    }

    /// Runs a request with a body of `bytes` once a slot is free. `None` if the store is silent, or the request is
    /// stuck. `probe` asks the store for anything small.
    pub async fn upload<T, E>(
        &self,
        bytes: u64,
        request: impl Future<Output = Result<T, E>>,
        probe: impl AsyncFn(),
    ) -> Option<Result<T, E>> {
        let queued = Instant::now();
        let _slot = self.acquire().await;
        let began = Instant::now();
        let Either::Left((outcome, _)) = select(pin!(request), pin!(self.until_stuck(bytes, queued, probe))).await
        else {
            self.lock().uploads_max = UPLOADS_MIN;
            return None;
        };
        let is_quick = began.elapsed().as_secs_f64() <= QUICK_SECONDS + bytes as f64 / QUICK_BYTES_PER_SECOND;
        let mut state = self.lock();
        state.confirmed_bytes += if outcome.is_ok() { bytes } else { 0 };
        if !is_quick {
            state.uploads_max = (state.uploads_max - 1).max(UPLOADS_MIN);
        } else if outcome.is_ok() && state.uploads == state.uploads_max {
            state.uploads_max = (state.uploads_max + 1).min(UPLOADS_MAX);
        }
        Some(outcome)
    }

    async fn acquire(&self) -> UploadSlot<'_> {
        loop {
            let slot_freed = self.slot_freed.notified();
            {
                let mut state = self.lock();
                if state.uploads < state.uploads_max {
                    state.uploads += 1;
                    return UploadSlot(self);
                }
            }
            slot_freed.await;
        }
    }

    /// Returns when the upload is to be given up.
    async fn until_stuck(&self, bytes: u64, queued: Instant, probe: impl AsyncFn()) {
        let mut unsent = bytes as f64; // at most
        let mut sent_at = Instant::now();
        let mut confirmed = self.lock().confirmed_bytes;
        while !self.is_dead(queued) && (unsent > 0.0 || sent_at.elapsed() < self.timeout) {
            sleep((self.timeout / 4).min(self.time_left(queued) / 2)).await;
            if self.lock().heard_at.elapsed() >= self.timeout / 4 {
                let _ = timeout(self.time_left(queued), probe()).await;
            }
            if unsent > 0.0 {
                let state = self.lock();
                let of_others = (state.confirmed_bytes - confirmed) as f64 / UNFAIRNESS_MAX;
                unsent -= of_others.max(sent_at.elapsed().as_secs_f64() * BYTES_PER_SECOND_MIN) / state.uploads as f64;
                confirmed = state.confirmed_bytes;
                sent_at = Instant::now();
            }
        }
    }

    fn time_left(&self, began: Instant) -> Duration {
        self.timeout.saturating_sub(self.lock().heard_at.max(began).elapsed())
    }

    fn lock(&self) -> MutexGuard<'_, LimiterState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
