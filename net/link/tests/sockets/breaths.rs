//! A busy task lets the executor poll its I/O.

use std::cell::Cell;
use std::future::poll_fn;
use std::io::Write;
use std::os::unix::net::UnixStream;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use futures_lite::future::or;
use glommio::io::PollableFd;
use link::{breathe, within};

use crate::support::run;

/// The task of a connection is woken for its credit and its outbox, too, while its reader breathes.
#[test]
fn task_that_is_woken_while_it_breathes_still_lets_io_happen() {
    run(async {
        let (mut near, far) = UnixStream::pair().unwrap();
        near.write_all(b"x").unwrap();
        let is_seen = Rc::new(Cell::new(false));
        let seen = is_seen.clone();
        let _waiter = glommio::spawn_local(async move {
            PollableFd::new(far).unwrap().readable().await.unwrap();
            seen.set(true);
        });
        // One breath submits the poll, and the next one sees its result at the latest.
        for _ in 0..2 {
            let mut wakes = 0..10_000;
            let disturbance = poll_fn(|context| {
                wakes.next().inspect(|_| context.waker().wake_by_ref());
                Poll::Pending
            });
            or(breathe(), disturbance).await;
        }
        assert!(is_seen.get());
    });
}

/// Each slow connection has a deadline. With more than 256 timers, glommio's own fire early.
#[test]
fn every_deadline_of_a_crowded_core_passes() {
    run(async {
        let wait = |number: u64| within(Duration::from_micros(20_000 + 37 * number), std::future::pending::<()>());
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
