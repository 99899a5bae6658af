//! A fair (FIFO) counting semaphore for all threads of a node. `FairSemaphore` is cheaper, and serves one executor.
//!
//! Whoever returns units hands them to the waiters at once, so a core that is slow to wake up delays no other.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};

/// A budget of units, shared by clones.
#[derive(Clone, Debug)]
pub(crate) struct SharedSemaphore {
    total: u64,
    state: Arc<Mutex<SharedState>>,
}

#[derive(Debug)]
struct SharedState {
    free: u64,
    next_ticket: u64,
    /// Ascending by ticket. The first one wants more than is free.
    waiters: VecDeque<Waiter>,
}

#[derive(Debug)]
struct Waiter {
    ticket: u64,
    units: u64,
    waker: Option<Waker>,
}

/// Units of a semaphore, or a place in its queue. Dropping it gives up either.
#[derive(Debug)]
pub(crate) struct Claim {
    semaphore: SharedSemaphore,
    ticket: u64,
    units: u64,
}

impl SharedSemaphore {
    pub(crate) fn new(total: u64) -> SharedSemaphore {
        let state = SharedState { free: total, next_ticket: 0, waiters: VecDeque::new() };
        SharedSemaphore { total, state: Arc::new(Mutex::new(state)) }
    }

    /// Takes `units`, or all if there are fewer. The executor sleeps meanwhile.
    pub(crate) async fn acquire(&self, units: u64) -> Claim {
        let (claim, is_granted) = self.claim(units);
        if is_granted { claim } else { executor::from_thread(claim.granted()).await }
    }

    /// As `acquire`. Blocking.
    pub(crate) fn acquire_blocking(&self, units: u64) -> Claim {
        futures_lite::future::block_on(self.claim(units).0.granted())
    }

    /// Joins the queue. Also returns whether the units were free.
    fn claim(&self, units: u64) -> (Claim, bool) {
        let units = units.min(self.total);
        let mut state = self.lock();
        let ticket = state.next_ticket;
        state.next_ticket += 1;
        let is_granted = state.waiters.is_empty() && state.free >= units;
        if is_granted {
            state.free -= units;
        } else {
            state.waiters.push_back(Waiter { ticket, units, waker: None });
        }
        (Claim { semaphore: self.clone(), ticket, units }, is_granted)
    }

    fn lock(&self) -> MutexGuard<'_, SharedState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SharedState {
    fn place_of(&self, ticket: u64) -> Option<usize> {
        self.waiters.binary_search_by_key(&ticket, |waiter| waiter.ticket).ok()
    }
}

impl Claim {
    async fn granted(self) -> Claim {
        poll_fn(|cx| {
            let mut state = self.semaphore.lock();
            let Some(place) = state.place_of(self.ticket) else { return Poll::Ready(()) };
            state.waiters[place].waker = Some(cx.waker().clone());
            Poll::Pending
        })
        .await;
        self
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut state = self.semaphore.lock();
        match state.place_of(self.ticket) {
            Some(place) => drop(state.waiters.remove(place)),
            None => state.free += self.units,
        }
        let mut wakers = Vec::new();
        while state.waiters.front().is_some_and(|first| first.units <= state.free) {
            let first = state.waiters.pop_front().expect("there is a first one");
            state.free -= first.units;
            wakers.extend(first.waker);
        }
        // Outside the lock: a waker may run arbitrary code.
        drop(state);
        for waker in wakers {
            waker.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waits(claim: &Claim) -> bool {
        claim.semaphore.lock().place_of(claim.ticket).is_some()
    }

    #[test]
    fn claims_are_served_in_order_and_a_dropped_one_loses_no_units() {
        let semaphore = SharedSemaphore::new(4);
        let [held, large, small, last] = [3, 9, 1, 3].map(|units| semaphore.claim(units).0);
        assert_eq!([&held, &large, &small, &last].map(waits), [false, true, true, true]);
        drop(large);
        assert_eq!([&small, &last].map(waits), [false, true]);
        drop(held);
        assert!(!waits(&last));
        drop((small, last));
        assert_eq!(semaphore.lock().free, 4);
    }
}
