//! Says on standard error what a long run is doing. A short run prints nothing.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use super::incidents;
use super::output::note;

const INTERVAL: Duration = Duration::from_secs(5);

static STATE: Mutex<ProgressState> = Mutex::new(ProgressState { stage: None, counters: Vec::new() });

struct ProgressState {
    stage: Option<String>,
    counters: Vec<ProgressCounter>,
}

struct ProgressCounter {
    what: &'static str,
    done: Arc<AtomicU64>,
    all: u64,
    started: Instant,
}

/// Shows a count until it is dropped.
pub struct ProgressGuard(Arc<AtomicU64>);

/// Reports from now on, until the process ends.
pub fn start() {
    let started = Instant::now();
    thread::spawn(move || {
        loop {
            thread::sleep(INTERVAL);
            // The lock is released first: a full pipe must not stall the measurement.
            let text = state().text();
            note(&format!("{} s: {text}", started.elapsed().as_secs()));
        }
    });
}

/// Names what the run does from now on.
pub fn stage(text: impl Into<String>) {
    let text = text.into();
    incidents::on_stage(&text);
    state().stage = Some(text);
}

impl ProgressGuard {
    pub fn new(what: &'static str, all: u64, done: &Arc<AtomicU64>) -> ProgressGuard {
        state().counters.push(ProgressCounter { what, done: done.clone(), all, started: Instant::now() });
        ProgressGuard(done.clone())
    }
}

impl Drop for ProgressGuard {
    fn drop(&mut self) {
        state().counters.retain(|counter| !Arc::ptr_eq(&counter.done, &self.0));
    }
}

impl ProgressState {
    fn text(&self) -> String {
        let mut text = self.stage.as_deref().unwrap_or("measuring").to_owned();
        for ProgressCounter { what, done, all, started } in &self.counters {
            let done = done.load(Ordering::Relaxed);
            text += &format!("; {what}: {done} of {all}, {:.0}/s", done as f64 / started.elapsed().as_secs_f64());
        }
        text
    }
}

fn state() -> MutexGuard<'static, ProgressState> {
    STATE.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn count_is_shown_beside_the_stage_while_it_lasts() {
        stage("round 1 of 3");
        let progress = ProgressGuard::new("accepted", 9, &Arc::new(AtomicU64::new(4)));
        assert!(state().text().starts_with("round 1 of 3; accepted: 4 of 9, "));
        drop(progress);
        assert_eq!(state().text(), "round 1 of 3");
    }
}
