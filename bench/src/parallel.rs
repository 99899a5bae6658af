//! Scoped threads that return their errors. A panic becomes an error, too.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, ScopedJoinHandle};

use crate::failure::BenchError;

pub fn join<T>(thread: ScopedJoinHandle<'_, Result<T, BenchError>>) -> Result<T, BenchError> {
    thread.join().unwrap_or_else(|_| Err(BenchError::Panicked))
}

/// Waits for all, also after a failure.
pub fn join_all<T>(threads: Vec<ScopedJoinHandle<'_, Result<T, BenchError>>>) -> Result<Vec<T>, BenchError> {
    Vec::from_iter(threads.into_iter().map(join)).into_iter().collect()
}

/// Gives each item a thread. The results are in the order of the items.
pub fn map<I: Send, T: Send>(
    items: impl IntoIterator<Item = I>,
    work: impl Fn(I) -> Result<T, BenchError> + Sync,
) -> Result<Vec<T>, BenchError> {
    let work = &work;
    thread::scope(|scope| join_all(items.into_iter().map(|item| scope.spawn(move || work(item))).collect()))
}

/// Runs `background` in a thread during `work`. Its flag is set when `work` has ended.
pub fn beside<B: Send, T>(
    background: impl FnOnce(&AtomicBool) -> Result<B, BenchError> + Send,
    work: impl FnOnce() -> Result<T, BenchError>,
) -> Result<(B, T), BenchError> {
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let thread = scope.spawn(|| background(&is_over));
        // After a panic, too, the background must end.
        let worked = catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| Err(BenchError::Panicked));
        is_over.store(true, Ordering::Release);
        let joined = join(thread);
        worked.and_then(|worked| Ok((joined?, worked)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panic_of_the_work_ends_its_background() {
        let background = |is_over: &AtomicBool| {
            while !is_over.load(Ordering::Acquire) {
                thread::yield_now();
            }
            Ok(())
        };
        assert!(matches!(beside::<(), ()>(background, || panic!("planned")), Err(BenchError::Panicked)));
    }
}
