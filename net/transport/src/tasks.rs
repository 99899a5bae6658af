//! Primitives for the tasks of one core: a condition variable, a timeout, a yield to I/O, and a set of tasks that can
//! be stopped.
//!
//! Everything here stays on one core. Nothing holds a borrow while it waits or wakes a task.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::future::{Future, poll_fn};
use std::panic::AssertUnwindSafe;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_lite::FutureExt;
use glommio::Task;
use glommio::timer::Timer;

use crate::timers::{Deadline, sleep};

/// Tasks that may have a timer of glommio while they yield: see `timers`.
const YIELDING_TASKS_MAX: usize = 192;

/// Wakes the tasks of this core that wait for something to become true.
///
/// A task waits with `until`. Code that may have made a condition true calls `notify`. No change is missed: the
/// condition is checked before the task sleeps, and nothing else runs in between.
#[derive(Default)]
pub struct Notify {
    waiting: RefCell<Vec<Waker>>,
}

impl Notify {
    /// A `Notify` without waiters.
    pub fn new() -> Notify {
        Notify::default()
    }

    /// Lets every waiting task check its condition again.
    pub fn notify(&self) {
        if self.waiting.borrow().is_empty() {
            return;
        }
        let mut woken = self.waiting.take();
        for waker in woken.drain(..) {
            waker.wake();
        }
        // Keeps the memory for the next wait.
        let mut waiting = self.waiting.borrow_mut();
        woken.append(&mut waiting);
        *waiting = woken;
    }

    /// Waits until `condition` gives a value. Calls it at once and after each `notify`.
    pub async fn until<T>(&self, mut condition: impl FnMut() -> Option<T>) -> T {
        poll_fn(|context| match condition() {
            Some(value) => Poll::Ready(value),
            None => {
                self.register(context);
                Poll::Pending
            }
        })
        .await
    }

    /// Waits until `condition` is true. Checks it at once and after each `notify`.
    pub async fn until_true(&self, mut condition: impl FnMut() -> bool) {
        self.until(|| if condition() { Some(()) } else { None }).await;
    }

    /// The next `notify` wakes the task that polls now.
    pub(crate) fn register(&self, context: &Context<'_>) {
        let mut waiting = self.waiting.borrow_mut();
        if !waiting.iter().any(|waker| waker.will_wake(context.waker())) {
            waiting.push(context.waker().clone());
        }
    }
}

/// The result of `future`, or `None` if it takes longer than `time`.
pub async fn with_timeout<T>(time: Duration, future: impl Future<Output = T>) -> Option<T> {
    let mut deadline = Deadline::after(time);
    let mut future = pin!(future);
    poll_fn(|context| match future.as_mut().poll(context) {
        Poll::Ready(value) => Poll::Ready(Some(value)),
        Poll::Pending => deadline.poll(context).map(|()| None),
    })
    .await
}

/// Lets the executor poll its sockets, disks and timers before this task goes on.
///
/// Nothing preempts a task here, and glommio polls I/O only when no task can run. A task that always finds its next
/// bytes ready, or that only yields, would starve the core. So this really sleeps, for the shortest possible time.
pub async fn yield_to_io() {
    let counted = YIELDING_TASKS.with(Rc::clone);
    if Rc::strong_count(&counted) > YIELDING_TASKS_MAX {
        drop(counted);
        return sleep(Duration::from_millis(1)).await;
    }
    // A timer is ready whenever it is polled after its time, whether or not the executor has polled its I/O. So it gets
    // a task that nothing else wakes, and it must not be due at its first poll.
    let mut timer = None;
    let mut time = Duration::from_micros(1);
    let sleep = poll_fn(move |context| {
        while timer.is_none() {
            if Pin::new(timer.insert(Timer::new(time))).poll(context).is_pending() {
                return Poll::Pending;
            }
            timer = None;
            time *= 2;
        }
        Poll::Ready(())
    });
    glommio::spawn_local(sleep).await;
}

thread_local! {
    static YIELDING_TASKS: Rc<()> = Rc::new(());
    static WRITERS: Cell<usize> = const { Cell::new(0) };
}

/// Counts a task of this core as a writer, for as long as it has something to write to its socket.
pub(crate) struct ActiveWriter(());

impl ActiveWriter {
    pub(crate) fn begin() -> ActiveWriter {
        WRITERS.set(WRITERS.get() + 1);
        ActiveWriter(())
    }

    /// The number of active writers on this core, including this one.
    pub(crate) fn writers(&self) -> usize {
        WRITERS.get()
    }
}

impl Drop for ActiveWriter {
    fn drop(&mut self) {
        WRITERS.set(WRITERS.get() - 1);
    }
}

/// The result of `future`, or `None` if it panicked. A panic that left its task would end the whole executor.
pub async fn catch_panic<T>(what: &'static str, future: impl Future<Output = T>) -> Option<T> {
    match AssertUnwindSafe(future).catch_unwind().await {
        Ok(value) => Some(value),
        Err(panic) => {
            let text = panic
                .downcast_ref::<&'static str>()
                .map(|text| (*text).to_owned())
                .or_else(|| panic.downcast_ref::<String>().cloned())
                .unwrap_or_else(|| "no text".to_owned());
            tracing::error!(what, text, "a task panicked");
            None
        }
    }
}

/// Tasks of this core. Each ends when it is done, or all end together at `stop`.
///
/// A task that still lives when the executor's main future returns is leaked with its sockets. So keep tasks in such a
/// set and stop it. Dropping the set cancels them, too, but does not wait until they are gone.
#[derive(Clone, Default)]
pub struct TaskSet {
    inner: Rc<TaskSetInner>,
}

#[derive(Default)]
struct TaskSetInner {
    running: RefCell<HashMap<u64, Task<()>>>,
    ended: RefCell<Vec<u64>>,
    next: Cell<u64>,
    stopping: Cell<bool>,
}

impl TaskSet {
    /// An empty set.
    pub fn new() -> TaskSet {
        TaskSet::default()
    }

    /// Starts `future` as a task of this core. A panic ends only that task. After `stop` this does nothing.
    pub fn spawn(&self, what: &'static str, future: impl Future<Output = ()> + 'static) {
        self.reap();
        if self.inner.stopping.get() {
            return;
        }
        let number = self.inner.next.get();
        self.inner.next.set(number + 1);
        let set = Rc::downgrade(&self.inner);
        let task = glommio::spawn_local(async move {
            catch_panic(what, future).await;
            if let Some(set) = set.upgrade() {
                set.ended.borrow_mut().push(number);
            }
        });
        self.inner.running.borrow_mut().insert(number, task);
    }

    /// The number of tasks that have not ended.
    pub fn running(&self) -> usize {
        self.reap();
        self.inner.running.borrow().len()
    }

    /// Cancels all tasks and waits until each is dropped. Never call it from one of them.
    pub async fn stop(&self) {
        self.inner.stopping.set(true);
        let running = self.inner.running.take();
        for (_, task) in running {
            task.cancel().await;
        }
        self.inner.ended.borrow_mut().clear();
    }

    fn reap(&self) {
        let ended = self.inner.ended.take();
        let mut running = self.inner.running.borrow_mut();
        for number in ended {
            running.remove(&number);
        }
    }
}
