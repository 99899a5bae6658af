//! A parallel map over a few threads, for requests that each wait for a round trip.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

const REQUESTS_MAX: usize = 16;

/// The results of `call`, in the order of the items. After an error no further call begins.
pub fn in_parallel<T: Sync, R: Send, E: Send>(
    items: &[T],
    call: impl Fn(&T) -> Result<R, E> + Sync,
) -> Result<Vec<R>, E> {
    let next = AtomicUsize::new(0);
    let work = || {
        let mut results = Vec::new();
        loop {
            let at = next.fetch_add(1, Ordering::Relaxed);
            let Some(item) = items.get(at) else { return results };
            results.push((at, call(item).inspect_err(|_| next.store(items.len(), Ordering::Relaxed))));
        }
    };
    let mut results = thread::scope(|scope| {
        let start = |_| thread::Builder::new().spawn_scoped(scope, work).ok();
        let others = Vec::from_iter((1..items.len().min(REQUESTS_MAX)).filter_map(start));
        let mut results = work();
        for other in others {
            results.extend(other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        }
        results
    });
    results.sort_by_key(|(at, _)| *at);
    results.into_iter().map(|(_, result)| result).collect()
}
