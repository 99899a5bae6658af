//! Checks the images of a batch as they arrive, and times them. There is no rate without a good audit.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use heliograph::Details;
use serde_json::Value;

use super::batch::{Batch, LABELS, RESULT_BYTES, SERIAL};
use crate::failure::BenchError;
use crate::harness::testbed::TIMEOUT;
use crate::parallel;
use crate::traffic::audit::ArrivalTally;

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// What must arrive of each image.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Expected {
    /// The image with its labels, in order.
    Ordered,
    /// The same in any order.
    Unordered,
    /// The image in any order, by a way that carries no labels.
    Unlabelled,
    /// The same in order.
    OrderedUnlabelled,
    /// A worker's result.
    Result,
    /// An output, which has the labels of its frame.
    Output,
}

/// The arrivals of one turn. Its clock runs from `start` until the last image, or until `stop_clock`.
pub struct Arrivals<'a> {
    batch: &'a Batch,
    expected: Expected,
    started: Instant,
    /// Set when all have arrived, or something has failed.
    is_over: Arc<AtomicBool>,
    state: Mutex<ArrivalState>,
}

#[derive(Default)]
struct ArrivalState {
    tally: ArrivalTally,
    count: u64,
    took: Option<Duration>,
}

impl<'a> Arrivals<'a> {
    pub fn start(batch: &'a Batch, expected: Expected) -> Arrivals<'a> {
        Arrivals { batch, expected, started: Instant::now(), is_over: Arc::default(), state: Mutex::default() }
    }

    /// An image has arrived. `is_same` gets the bytes that it must have.
    pub fn note<'l>(
        &self,
        path: &str,
        labels: impl Iterator<Item = (&'l str, &'l str)>,
        is_same: impl FnOnce(&[u8]) -> bool,
    ) {
        let number = self.batch.number_in(path);
        let is_right = number.is_some_and(|number| self.has_labels(number, labels) && is_same(self.bytes(number)));
        let mut state = self.state();
        state.tally.note_number(0, number.unwrap_or(u64::MAX), is_right);
        state.count += 1;
        if state.count == self.batch.count {
            state.took.get_or_insert(self.started.elapsed());
            self.end();
        }
    }

    /// As `note`, for the Rust client.
    pub fn note_native(&self, details: &Details, bytes: &[u8]) {
        self.note(details.path().unwrap_or_default(), details.labels(), |sent| sent == bytes);
    }

    /// As `note`, for an object with `path` and `labels`.
    pub fn note_json(&self, image: &Value, is_same: impl FnOnce(&[u8]) -> bool) {
        let labels = image["labels"].as_object().into_iter().flatten();
        let labels = labels.filter_map(|(key, value)| Some((key.as_str(), value.as_str()?)));
        self.note(image["path"].as_str().unwrap_or_default(), labels, is_same);
    }

    /// For images that are checked after their turn.
    pub fn stop_clock(&self) {
        self.state().took = Some(self.started.elapsed());
    }

    pub fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Acquire)
    }

    /// The flag behind `is_over`, which stops workers.
    pub fn stop_flag(&self) -> Arc<AtomicBool> {
        self.is_over.clone()
    }

    /// Runs `take` in a thread, while `feed` sends. `take` goes on until `is_over`.
    pub fn during(
        &self,
        take: impl FnOnce() -> Result<(), BenchError> + Send,
        feed: impl FnOnce() -> Result<(), BenchError>,
    ) -> Result<(), BenchError> {
        let take = |_: &AtomicBool| take().inspect_err(|_| self.end());
        let feed = || feed().and_then(|()| self.wait(|| Ok(()))).inspect_err(|_| self.end());
        parallel::beside(take, feed).map(drop)
    }

    /// Waits until `is_over`, for as long as images arrive and `check` succeeds.
    pub fn wait(&self, mut check: impl FnMut() -> Result<(), BenchError>) -> Result<(), BenchError> {
        let mut count = 0;
        let mut progressed = Instant::now();
        while !self.is_over() {
            check()?;
            let found = self.state().count;
            if found > count {
                count = found;
                progressed = Instant::now();
            } else if progressed.elapsed() > TIMEOUT {
                return Err(BenchError::Check(format!("only {count} of {} images arrived", self.batch.count)));
            }
            thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Images a second. Fails unless each has arrived once, as expected.
    pub fn rate(&self) -> Result<f64, BenchError> {
        let state = self.state();
        let mut audit = state.tally.judge(&[self.batch.count]);
        if !matches!(self.expected, Expected::Ordered | Expected::OrderedUnlabelled) {
            audit.out_of_order = 0;
        }
        audit.check()?;
        Ok(self.batch.count as f64 / state.took.expect("none is lost").as_secs_f64())
    }

    fn bytes(&self, number: u64) -> &[u8] {
        let bytes = self.batch.bytes(number);
        if self.expected == Expected::Result { &bytes[bytes.len().saturating_sub(RESULT_BYTES)..] } else { bytes }
    }

    fn has_labels<'l>(&self, number: u64, labels: impl Iterator<Item = (&'l str, &'l str)>) -> bool {
        let serial = match self.expected {
            Expected::Unlabelled | Expected::OrderedUnlabelled => return true,
            Expected::Output => number / self.batch.outputs_each(),
            Expected::Ordered | Expected::Unordered | Expected::Result => number,
        };
        let is_wanted =
            |label: &(&str, &str)| LABELS.contains(label) || label.0 == SERIAL && label.1.parse() == Ok(serial);
        labels.filter(is_wanted).count() == LABELS.len() + 1
    }

    fn end(&self) {
        self.is_over.store(true, Ordering::Release);
    }

    fn state(&self) -> MutexGuard<'_, ArrivalState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each arrival has the numbers of the images whose path, labels and bytes it has.
    fn check(expected: Expected, arrived: &[[u64; 3]], fault: Option<&str>) {
        let batch = Batch::new(32, 2, 1);
        let arrivals = Arrivals::start(&batch, expected);
        for &[path, labels, bytes] in arrived {
            let labels = Vec::from_iter(batch.labels(labels));
            let labels = labels.iter().map(|(key, value)| (*key, value.as_str()));
            arrivals.note(&batch.path(path), labels, |sent| sent == **batch.bytes(bytes));
        }
        match (arrivals.rate(), fault) {
            (Ok(rate), None) => assert!(rate > 0.0),
            (Err(error), Some(fault)) => assert!(error.to_string().contains(fault), "{error}"),
            (found, _) => panic!("{arrived:?}: {found:?}"),
        }
    }

    #[test]
    fn only_a_whole_batch_has_a_rate() {
        check(Expected::Ordered, &[[0; 3], [1; 3]], None);
        check(Expected::Unordered, &[[1; 3], [0; 3]], None);
        check(Expected::Ordered, &[[1; 3], [0; 3]], Some("out of order 1"));
        check(Expected::OrderedUnlabelled, &[[0, 1, 0], [1, 0, 1]], None);
        check(Expected::OrderedUnlabelled, &[[1; 3], [0; 3]], Some("out of order 1"));
        check(Expected::Unordered, &[[0; 3]], Some("lost 1"));
        check(Expected::Unordered, &[[0; 3], [1; 3], [1; 3]], Some("duplicates 1"));
        check(Expected::Unordered, &[[0; 3], [1; 3], [2; 3]], Some("wrong bytes 1"));
        check(Expected::Unordered, &[[0; 3], [1, 1, 0]], Some("wrong bytes 1"));
        check(Expected::Unordered, &[[0; 3], [1, 0, 1]], Some("wrong bytes 1"));
        check(Expected::Result, &[[0; 3], [1; 3]], Some("wrong bytes 2"));
    }
}
