//! A busy task lets the executor poll its I/O.

use std::cell::Cell;
use std::future::poll_fn;
use std::io::Write;
use std::os::unix::net::UnixStream;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use futures_lite::future::{or, poll_once};
use glommio::io::PollableFd;
use transport::limits::{OVERTIME, PIECE_BYTES, YIELD_BYTES, YIELD_BYTES_MAX};
use transport::{YieldBudget, with_timeout, yield_to_io};

use crate::support::run;

/// A connection's task is also woken for its credit and its send queue, while its reader yields.
#[test]
fn task_that_is_woken_while_it_yields_still_lets_io_happen() {
    run(async {
        let (mut near, far) = UnixStream::pair().unwrap();
        near.write_all(b"x").unwrap();
        let is_seen = Rc::new(Cell::new(false));
        let seen = is_seen.clone();
        let _waiter = glommio::spawn_local(async move {
            PollableFd::new(far).unwrap().readable().await.unwrap();
            seen.set(true);
        });
        // One yield submits the poll, and the next one sees its result at the latest.
        for _ in 0..2 {
            let mut wakes = 0..10_000;
            let disturbance = poll_fn(|context| {
                wakes.next().inspect(|_| context.waker().wake_by_ref());
                Poll::Pending
            });
            or(yield_to_io(), disturbance).await;
        }
        assert!(is_seen.get());
    });
}

/// Each slow connection has a deadline. With more than 256 timers, glommio's own fire early.
#[test]
fn every_deadline_of_a_crowded_core_passes() {
    run(async {
        let wait =
            |number: u64| with_timeout(Duration::from_micros(20_000 + 37 * number), std::future::pending::<()>());
        let tasks = Vec::from_iter((0..1000).map(|number| glommio::spawn_local(wait(number))));
        for task in tasks {
            let lost = async {
                glommio::timer::sleep(Duration::from_secs(10)).await;
                panic!("a deadline never passes")
            };
            assert_eq!(or(task, lost).await, None);
        }
    });
}

/// Moves one piece. Returns whether the task yielded.
async fn yields(yield_budget: &mut YieldBudget, tasks: usize) -> bool {
    yield_budget.add(PIECE_BYTES);
    let mut yielding = pin!(yield_budget.yield_if_due(tasks));
    let is_due = poll_once(&mut yielding).await.is_none();
    if is_due {
        yielding.await;
    }
    is_due
}

async fn yields_in_16_mib(tasks: usize) -> usize {
    let (mut yield_budget, mut count) = (YieldBudget::default(), 0);
    for _ in 0..(16 << 20) / PIECE_BYTES {
        count += usize::from(yields(&mut yield_budget, tasks).await);
    }
    count
}

/// Each yield ends a batch, which costs flushes. A machine that stalls the test may add a few.
#[test]
fn sixteen_mib_move_in_eight_batches_and_writers_share_them() {
    run(async {
        let alone = yields_in_16_mib(1).await;
        assert!((8..12).contains(&alone), "{alone}");
        let among_four = yields_in_16_mib(4).await;
        assert!((32..36).contains(&among_four), "{among_four}");
    });
}

#[test]
fn tasks_of_a_slow_core_share_one_overtime_until_io_is_polled() {
    run(async {
        let mut first = YieldBudget::default();
        first.add(YIELD_BYTES);
        assert!(!yields(&mut first, 1).await);
        std::thread::sleep(OVERTIME);
        let mut second = YieldBudget::default();
        assert!(!yields(&mut second, 1).await, "each task may move BREATH_BYTES");
        assert!(yields(&mut second, 1).await);
        yield_to_io().await;
        second.add(YIELD_BYTES_MAX / 2);
        assert!(!yields(&mut second, 1).await, "the overtime begins anew");
    });
}
