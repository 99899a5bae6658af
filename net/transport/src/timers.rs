//! Multiplexes all deadlines of a core onto one glommio timer.
//!
//! glommio must never have more than 256 timers. It then changes to a timing wheel for good, which first steps through
//! every millisecond since the executor began, and fires timers up to a millisecond early.
//!
//! Timers also limit the rate with one image in flight: glommio sets and cancels its own in two rings around each
//! sleep.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use glommio::Task;
use glommio::timer::Timer;

thread_local! {
    static THREAD_TIMERS: RefCell<Weak<Timers>> = const { RefCell::new(Weak::new()) };
}

/// The deadlines of one core. This value and its task live as long as any deadline is pending.
#[derive(Default)]
struct Timers {
    executor: usize,
    waiting: RefCell<BTreeMap<(Instant, u64), Waker>>,
    next_number: Cell<u64>,
    asleep: RefCell<Option<Asleep>>, // none while the task is about to run
    task: Cell<Option<Task<()>>>,
}

struct Asleep {
    task: Waker,
    until: Option<Instant>,
}

impl Timers {
    fn for_this_core() -> Rc<Timers> {
        // A task that an earlier executor of this thread has leaked may still have a deadline.
        let executor = glommio::executor().id();
        if let Some(timers) = THREAD_TIMERS.with_borrow(Weak::upgrade).filter(|timers| timers.executor == executor) {
            return timers;
        }
        let timers = Rc::new(Timers { executor, ..Timers::default() });
        let own = Rc::downgrade(&timers);
        THREAD_TIMERS.set(own.clone());
        let mut timer = None;
        let run = poll_fn(move |context| {
            let Some(timers) = own.upgrade() else { return Poll::Ready(()) };
            timers.fire_due(&mut timer, context);
            Poll::Pending
        });
        timers.task.set(Some(glommio::spawn_local(run)));
        timers
    }

    /// Wakes those that are due, and sets the timer for the next one.
    fn fire_due(&self, timer: &mut Option<Timer>, context: &mut Context<'_>) {
        loop {
            let until = self.waiting.borrow().first_key_value().map(|((when, _), _)| *when);
            *timer = until.map(|when| Timer::new(when.saturating_duration_since(Instant::now())));
            if timer.as_mut().is_none_or(|timer| Pin::new(timer).poll(context).is_pending()) {
                self.asleep.replace(Some(Asleep { task: context.waker().clone(), until }));
                return;
            }
            let (_, due) = self.waiting.borrow_mut().pop_first().expect("the timer was for it");
            due.wake();
        }
    }

    fn add(&self, when: Instant, number: u64, waker: &Waker) {
        self.waiting.borrow_mut().entry((when, number)).or_insert_with(|| waker.clone()).clone_from(waker);
        let too_long = self.asleep.borrow_mut().take_if(|asleep| asleep.until.is_none_or(|until| when < until));
        if let Some(asleep) = too_long {
            asleep.task.wake();
        }
    }
}

/// The moment at which something has taken too long. It costs nothing until a task really waits.
pub(crate) struct Deadline {
    when: Instant,
    added: Option<(Rc<Timers>, u64)>,
}

impl Deadline {
    pub(crate) fn after(time: Duration) -> Deadline {
        Deadline { when: Instant::now() + time, added: None }
    }

    /// Ready when the moment has passed; else the task is woken when it does.
    pub(crate) fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if Instant::now() >= self.when {
            return Poll::Ready(());
        }
        let (timers, number) = self.added.get_or_insert_with(|| {
            let timers = Timers::for_this_core();
            let number = timers.next_number.replace(timers.next_number.get() + 1);
            (timers, number)
        });
        timers.add(self.when, *number, context.waker());
        Poll::Pending
    }
}

impl Drop for Deadline {
    fn drop(&mut self) {
        if let Some((timers, number)) = &self.added {
            let _waker = timers.waiting.borrow_mut().remove(&(self.when, *number));
        }
    }
}

/// Sleeps for `time`. Use it instead of glommio's timers, of which a core may have only 256.
pub async fn sleep(time: Duration) {
    let mut deadline = Deadline::after(time);
    poll_fn(|context| deadline.poll(context)).await;
}
