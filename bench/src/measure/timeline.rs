//! Latency histograms for each second of a run, and the line that each second prints.
//!
//! Another thread ends, prints and compresses the intervals, so that no request waits for that.

use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use hdrhistogram::Histogram;
use hdrhistogram::serialization::{Deserializer, Serializer, V2DeflateSerializer};
use serde_json::{Value, json};

use crate::report::numbers::{PERCENTILES, histogram, measured_us, name_of, percentiles_json, record, round, shown};
use crate::report::output::note;

const INTERVAL: Duration = Duration::from_secs(1);

/// The columns of `SeriesRecord::cells`.
pub const COLUMNS: [&str; 9] = ["", "count", "per second", "MB/s", "p50", "p90", "p99", "p99.9", "max"];

/// What a latency ends with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Series {
    /// The cluster has committed a record.
    Cluster,
    /// The baseline on this machine has.
    Baseline,
    /// An image is accepted.
    Accepted,
    /// Its receiver has it.
    Delivered,
    /// A receiver has an image of a backlog. This latency begins when the receiver asks.
    Received,
}

/// Takes the samples of all threads of a run.
pub struct Timeline {
    began: Instant,
    open: Vec<(Series, Mutex<OpenInterval>)>,
}

struct OpenInterval {
    latencies: Histogram<u64>,
    bytes: u64,
    last_sample: Duration,
}

/// All samples of a series.
pub struct SeriesRecord {
    pub series: Series,
    pub latencies: Histogram<u64>,
    pub bytes: u64,
    /// The time that its rates refer to: from the start of the run, at least until its last sample.
    pub lasted: Duration,
    /// Without gaps, from the start of the run.
    pub intervals: Vec<Interval>,
}

pub struct Interval {
    pub start: Duration,
    pub length: Duration,
    /// `None` if it has no sample.
    pub max_us: Option<f64>,
    /// An hour of plain histograms would take most of a gigabyte.
    compressed: Vec<u8>,
}

/// Runs `work`, and prints a line on standard error for each of its seconds.
pub fn record_during<T>(series: &[Series], work: impl FnOnce(&Timeline) -> T) -> (T, Vec<SeriesRecord>) {
    let open = series.iter().map(|series| (*series, Mutex::new(OpenInterval::new()))).collect();
    let timeline = &Timeline { began: Instant::now(), open };
    thread::scope(|scope| {
        let (running, end) = sync_channel(0);
        let collector = scope.spawn(move || timeline.collect(&end));
        let outcome = work(timeline);
        drop(running);
        (outcome, collector.join().expect("collecting does not panic"))
    })
}

impl Timeline {
    /// Adds a sample, if the run has this series.
    pub fn record(&self, series: Series, latency: Duration, bytes: usize) {
        let Some((_, open)) = self.open.iter().find(|(own, _)| *own == series) else { return };
        let mut open = open.lock().unwrap_or_else(PoisonError::into_inner);
        record(&mut open.latencies, latency);
        open.bytes += bytes as u64;
        open.last_sample = self.began.elapsed();
    }

    /// Ends an interval each second, and the last one when `end` is closed.
    fn collect(&self, end: &Receiver<()>) -> Vec<SeriesRecord> {
        let mut records = Vec::from_iter(self.open.iter().map(|(series, _)| SeriesRecord::new(*series)));
        let mut start = Duration::ZERO;
        loop {
            let next = Duration::from_secs(start.as_secs()) + INTERVAL;
            let is_last = end.recv_timeout(next.saturating_sub(self.began.elapsed())) != Err(RecvTimeoutError::Timeout);
            let ended = Vec::from_iter(self.open.iter().map(|(_, open)| {
                let fresh = OpenInterval::new();
                std::mem::replace(&mut *open.lock().unwrap_or_else(PoisonError::into_inner), fresh)
            }));
            let now = self.began.elapsed();
            let length = now - start;
            // The last interval ends with the run's threads, not with its load, so it has no true rate.
            let whole = if is_last { None } else { Some(length) };
            let parts = records.iter().zip(&ended).map(|(record, ended)| ended.text(record.series, whole));
            let line = Vec::from_iter(parts).join("; ");
            // The few answers after the planned end are not worth a line.
            if start.is_zero() || length >= INTERVAL / 2 {
                note(&format!("{:5.1} s: {line}", now.as_secs_f64()));
            }
            for (record, ended) in records.iter_mut().zip(ended) {
                record.add(ended, start, length);
            }
            if is_last {
                return records;
            }
            start = now;
        }
    }
}

impl OpenInterval {
    fn new() -> OpenInterval {
        OpenInterval { latencies: histogram(), bytes: 0, last_sample: Duration::ZERO }
    }

    /// Its part of a line: rates if it has a `length`, or else sums. Latencies have the unit of the command's table.
    fn text(&self, series: Series, length: Option<Duration>) -> String {
        let count = self.latencies.len();
        let mb = self.bytes as f64 / 1e6;
        let amount = match length.map(|length| length.as_secs_f64().max(1e-9)) {
            Some(seconds) => format!("{:.0}/s, {:.1} MB/s", count as f64 / seconds, mb / seconds),
            None => format!("the last {count}, {mb:.1} MB"),
        };
        let [p50, p99] = [50.0, 99.0].map(|percentile| match series {
            Series::Cluster | Series::Baseline => format!("{} us", shown(measured_us(&self.latencies, percentile), 0)),
            _ => format!("{} ms", shown_ms(&self.latencies, percentile)),
        });
        format!("{} {amount}, p50 {p50}, p99 {p99}", name_of(&series))
    }
}

impl SeriesRecord {
    pub fn new(series: Series) -> SeriesRecord {
        SeriesRecord { series, latencies: histogram(), bytes: 0, lasted: Duration::ZERO, intervals: Vec::new() }
    }

    pub fn per_second(&self) -> f64 {
        self.latencies.len() as f64 / self.lasted.as_secs_f64().max(1e-9)
    }

    pub fn mb_per_second(&self) -> f64 {
        self.bytes as f64 / 1e6 / self.lasted.as_secs_f64().max(1e-9)
    }

    /// A row below `COLUMNS`, with latencies in milliseconds.
    pub fn cells(&self) -> Vec<String> {
        let mut cells = vec![name_of(&self.series), self.latencies.len().to_string()];
        let decimals = if self.per_second() < 10.0 { 2 } else { 0 };
        cells.extend([shown(Some(self.per_second()), decimals), shown(Some(self.mb_per_second()), 1)]);
        cells.extend(PERCENTILES.map(|(_, percentile)| shown_ms(&self.latencies, percentile)));
        cells
    }

    /// The percentiles, with the rates and the time beside them.
    pub fn json(&self) -> Value {
        let mut object = percentiles_json(&self.latencies);
        object["per_second"] = json!(round(self.per_second()));
        object["mb_per_second"] = json!(round(self.mb_per_second()));
        object["bytes"] = json!(self.bytes);
        object["seconds"] = json!(self.lasted.as_secs_f64());
        object
    }

    fn add(&mut self, ended: OpenInterval, start: Duration, length: Duration) {
        let OpenInterval { latencies, bytes, last_sample } = ended;
        let mut compressed = Vec::new();
        V2DeflateSerializer::new().serialize(&latencies, &mut compressed).expect("a vector takes every write");
        self.intervals.push(Interval { start, length, max_us: measured_us(&latencies, 100.0), compressed });
        self.latencies += &latencies;
        self.bytes += bytes;
        self.lasted = self.lasted.max(last_sample);
    }
}

impl Interval {
    pub fn latencies(&self) -> Histogram<u64> {
        Deserializer::new().deserialize(&mut &self.compressed[..]).expect("this process has serialised it")
    }
}

fn shown_ms(latencies: &Histogram<u64>, percentile: f64) -> String {
    shown(measured_us(latencies, percentile).map(|us| us / 1e3), 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_without_an_answer_has_an_empty_interval() {
        let ((), records) = record_during(&[Series::Accepted], |timeline| {
            timeline.record(Series::Accepted, Duration::from_micros(1), 10);
            timeline.record(Series::Delivered, Duration::from_micros(2), 10);
            thread::sleep(INTERVAL * 3 / 2);
        });
        let intervals = &records[0].intervals;
        assert_eq!((intervals[0].max_us, intervals[0].latencies().len()), (Some(1.0), 1));
        assert_eq!((intervals[1].max_us, intervals[1].latencies().len()), (None, 0));
        assert_eq!(intervals[1].start, intervals[0].length);
        assert_eq!((records[0].latencies.len(), records[0].bytes), (1, 10));
    }
}
