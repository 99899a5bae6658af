//! A fair (FIFO) counting semaphore for one executor. A waiter that is dropped loses no units.
//!
//! glommio's semaphore lets small requests overtake large ones for ever. And a waiter that is dropped after its wake-up
//! swallows the wake-up of the next one, which happens when connections close while they wait.
//!
//! Invariants:
//! - `free + units of living permits = total`.
//! - Only the first waiter may take units. Whoever leaves the queue or returns units wakes it.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

/// A budget of units, shared by clones.
#[derive(Clone, Debug)]
pub struct FairSemaphore {
    state: Rc<RefCell<SemaphoreState>>,
}

#[derive(Debug)]
struct SemaphoreState {
    total: u64,
    free: u64,
    next_waiter: u64,
    queue: VecDeque<(u64, Option<Waker>)>,
}

impl SemaphoreState {
    /// Call this after every change that may let the first waiter continue.
    fn front_waker(&mut self) -> Option<Waker> {
        self.queue.front_mut().and_then(|(_, waker)| waker.take())
    }
}

impl FairSemaphore {
    /// A semaphore with `total` units, all free.
    pub fn new(total: u64) -> FairSemaphore {
        FairSemaphore {
            state: Rc::new(RefCell::new(SemaphoreState { total, free: total, next_waiter: 0, queue: VecDeque::new() })),
        }
    }

    /// Units that are free now.
    pub fn free(&self) -> u64 {
        self.state.borrow().free
    }

    /// Waits until `units` are free and all earlier requests are served.
    pub fn acquire(&self, units: u64) -> Acquire {
        assert!(units <= self.state.borrow().total, "{units} units can never be free of {}", self.state.borrow().total);
        Acquire { semaphore: self.clone(), units, waiter: None }
    }

    /// Takes `units` if they are free and nobody waits.
    pub fn try_acquire(&self, units: u64) -> Option<Permit> {
        let mut state = self.state.borrow_mut();
        if !state.queue.is_empty() || state.free < units {
            return None;
        }
        state.free -= units;
        Some(Permit { semaphore: self.clone(), units })
    }
}

/// Units taken from a semaphore, which are released on drop.
#[derive(Debug)]
pub struct Permit {
    semaphore: FairSemaphore,
    units: u64,
}

impl Drop for Permit {
    fn drop(&mut self) {
        let waker = {
            let mut state = self.semaphore.state.borrow_mut();
            state.free += self.units;
            assert!(state.free <= state.total, "free {} total {}", state.free, state.total);
            state.front_waker()
        };
        // Outside the borrow: a waker may run arbitrary code.
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

/// See [`FairSemaphore::acquire`].
#[derive(Debug)]
#[must_use = "nothing is taken before it is awaited"]
pub struct Acquire {
    semaphore: FairSemaphore,
    units: u64,
    // Some: this future waits in the queue under that number.
    waiter: Option<u64>,
}

impl Future for Acquire {
    type Output = Permit;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Permit> {
        let this = self.get_mut();
        let mut state = this.semaphore.state.borrow_mut();
        let first = match (this.waiter, state.queue.front()) {
            (Some(number), Some((front, _))) => number == *front,
            (None, front) => front.is_none(),
            (Some(number), None) => unreachable!("waiter {number} left the queue without its units"),
        };
        if first && state.free >= this.units {
            state.free -= this.units;
            let waker = if this.waiter.take().is_some() {
                state.queue.pop_front();
                state.front_waker()
            } else {
                None
            };
            drop(state);
            if let Some(waker) = waker {
                waker.wake();
            }
            return Poll::Ready(Permit { semaphore: this.semaphore.clone(), units: this.units });
        }
        match this.waiter {
            None => {
                let number = state.next_waiter;
                state.next_waiter += 1;
                state.queue.push_back((number, Some(cx.waker().clone())));
                this.waiter = Some(number);
            }
            Some(number) => {
                let waiter = state.queue.iter_mut().find(|(other, _)| *other == number);
                waiter.expect("a waiter stands in the queue until it is served or dropped").1 =
                    Some(cx.waker().clone());
            }
        }
        Poll::Pending
    }
}

impl Drop for Acquire {
    fn drop(&mut self) {
        let Some(number) = self.waiter else { return };
        let waker = {
            let mut state = self.semaphore.state.borrow_mut();
            let was_front = state.queue.front().is_some_and(|(front, _)| *front == number);
            state.queue.retain(|(other, _)| *other != number);
            if was_front { state.front_waker() } else { None }
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::cell::Cell;

    use glommio::spawn_local;
    use glommio::timer::Timer;

    use super::*;

    async fn settle() {
        Timer::new(std::time::Duration::from_millis(1)).await;
    }

    #[test]
    fn a_large_request_is_not_overtaken_by_small_ones() {
        executor::run("budget", async {
            let semaphore = FairSemaphore::new(4);
            let held = semaphore.acquire(3).await;
            let order = Rc::new(RefCell::new(Vec::new()));
            let tasks: Vec<_> = [4u64, 1]
                .into_iter()
                .map(|units| {
                    let (semaphore, order) = (semaphore.clone(), order.clone());
                    spawn_local(async move {
                        let _permit = semaphore.acquire(units).await;
                        order.borrow_mut().push(units);
                    })
                })
                .collect();
            settle().await;
            assert!(order.borrow().is_empty(), "one unit is free, but the request for four came first");
            assert!(semaphore.try_acquire(1).is_none());
            drop(held);
            for task in tasks {
                task.await;
            }
            assert_eq!(*order.borrow(), [4, 1]);
            assert_eq!(semaphore.free(), 4);
        })
        .unwrap();
    }

    #[test]
    fn a_waiter_that_is_dropped_lets_the_next_one_in() {
        executor::run("budget", async {
            let semaphore = FairSemaphore::new(1);
            let held = semaphore.acquire(1).await;
            let served = Rc::new(Cell::new(false));
            let waiting = semaphore.clone();
            let leaver = spawn_local(async move { drop(waiting.acquire(1).await) });
            let (waiting, flag) = (semaphore.clone(), served.clone());
            let stayer = spawn_local(async move {
                let _permit = waiting.acquire(1).await;
                flag.set(true);
            });
            settle().await;
            // This wakes the leaver, which is cancelled before it runs.
            drop(held);
            leaver.cancel().await;
            stayer.await;
            assert!(served.get());
            assert_eq!(semaphore.free(), 1);
        })
        .unwrap();
    }
}
