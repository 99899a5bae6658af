//! Latency histograms for each second of a run, and their encoding as an HdrHistogram interval log.
//!
//! ```text
//! line:       Tag=NAME,start in s,length in s,maximum in ms,base64 of compressed
//! compressed: cookie u32, length u32, zlib of plain                                   (all big-endian)
//! plain:      cookie u32, length of counts u32, 0 u32, digits u32, lowest u64, highest u64, 1.0 f64, counts
//! counts:     one zigzag LEB128 number for each bucket; -n stands for n empty buckets
//! ```
//! The writer of the crate `hdrhistogram` comes with a parser, which would change the features of `age`'s parser.

use std::io::Write;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, SystemTime};

use base64::prelude::{BASE64_STANDARD, Engine};
use flate2::Compression;
use flate2::write::ZlibEncoder;
use hdrhistogram::Histogram;

use crate::report::numbers::{histogram, measured_us, record};

const INTERVAL: Duration = Duration::from_secs(1);
/// Intervals that may wait to be encoded. A stall ends many at once.
const QUEUED_MAX: usize = 64;
const PLAIN_COOKIE: u32 = 0x1c84_9313;
const COMPRESSED_COOKIE: u32 = 0x1c84_9314;

/// The latencies of one run.
pub struct Latencies {
    pub all: Histogram<u64>,
    /// Without gaps, from the start of the run.
    pub intervals: Vec<Interval>,
    started: SystemTime,
}

pub struct Interval {
    /// `None` if no answer came.
    pub max_us: Option<f64>,
    length: Duration,
    encoded: String,
}

/// Collects `Latencies`. Another thread sums and encodes the intervals, so that no request waits for that.
pub struct Recorder {
    current: Histogram<u64>,
    current_start: Duration,
    ended: SyncSender<(Histogram<u64>, Duration)>,
    encoder: JoinHandle<Latencies>,
}

impl Recorder {
    pub fn start() -> Recorder {
        let (ended, queue) = sync_channel::<(Histogram<u64>, Duration)>(QUEUED_MAX);
        let mut latencies = Latencies { all: histogram(), intervals: Vec::new(), started: SystemTime::now() };
        let encoder = thread::spawn(move || {
            for (found, length) in queue {
                let max_us = measured_us(&found, 100.0);
                latencies.intervals.push(Interval { max_us, length, encoded: encoded(&found) });
                latencies.all += found;
            }
            latencies
        });
        Recorder { current: histogram(), current_start: Duration::ZERO, ended, encoder }
    }

    /// `now` counts from the start of the run.
    pub fn record(&mut self, now: Duration, latency: Duration) {
        while now >= self.current_start + INTERVAL {
            self.end_interval(INTERVAL);
        }
        record(&mut self.current, latency);
    }

    pub fn finish(mut self, now: Duration) -> Latencies {
        self.end_interval(now - self.current_start);
        drop(self.ended);
        self.encoder.join().expect("encoding does not panic")
    }

    fn end_interval(&mut self, length: Duration) {
        let found = std::mem::replace(&mut self.current, histogram());
        self.ended.send((found, length)).expect("the encoder runs until the queue is closed");
        self.current_start += length;
    }
}

/// Encodes tagged runs as one interval log, in chronological order.
pub fn log(runs: &[(String, &Latencies)]) -> String {
    let base = runs.first().map_or_else(SystemTime::now, |(_, run)| run.started);
    let seconds = base.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs_f64();
    let mut log = format!(
        "#[Histogram log format version 1.3]\n#[Values are nanoseconds; Interval_Max is in milliseconds]\n\
         #[StartTime: {seconds:.3} (seconds since epoch)]\n#[BaseTime: {seconds:.3} (seconds since epoch)]\n\
         \"StartTimestamp\",\"Interval_Length\",\"Interval_Max\",\"Interval_Compressed_Histogram\"\n"
    );
    for (tag, run) in runs {
        let mut start = run.started.duration_since(base).unwrap_or_default().as_secs_f64();
        for Interval { max_us, length, encoded } in &run.intervals {
            // Readers divide by the length.
            let length = length.as_secs_f64().max(0.001);
            log += &format!("Tag={tag},{start:.3},{length:.3},{:.3},{encoded}\n", max_us.unwrap_or(0.0) / 1e3);
            start += length;
        }
    }
    log
}

fn encoded(histogram: &Histogram<u64>) -> String {
    let mut zlib = ZlibEncoder::new(Vec::new(), Compression::fast());
    let packed = zlib.write_all(&plain(histogram)).and_then(|()| zlib.finish()).expect("a vector takes every write");
    let head = [COMPRESSED_COOKIE, packed.len() as u32].map(u32::to_be_bytes);
    BASE64_STANDARD.encode([head.as_flattened(), &packed].concat())
}

fn plain(histogram: &Histogram<u64>) -> Vec<u8> {
    let mut counts = Vec::new();
    let mut empty = 0;
    for count in histogram.iter_all().map(|bucket| bucket.count_at_value()) {
        if count == 0 {
            empty += 1;
            continue;
        }
        if empty > 0 {
            push_number(&mut counts, -empty);
            empty = 0;
        }
        push_number(&mut counts, count as i64);
    }
    if counts.is_empty() {
        push_number(&mut counts, 0);
    }
    let head = [PLAIN_COOKIE, counts.len() as u32, 0, histogram.sigfig().into()].map(u32::to_be_bytes);
    let range = [histogram.low(), histogram.high(), 1f64.to_bits()].map(u64::to_be_bytes);
    [head.as_flattened(), range.as_flattened(), &counts].concat()
}

/// The format departs from LEB128 only at 2^55, which no count of one second reaches.
fn push_number(bytes: &mut Vec<u8>, number: i64) {
    let mut rest = ((number << 1) ^ (number >> 63)) as u64;
    while rest >= 0x80 {
        bytes.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    bytes.push(rest as u8);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histogram_has_the_bytes_that_the_python_package_hdrhistogram_writes() {
        let mut found = histogram();
        found.record_n(5, 300).unwrap();
        found.record(1_000_000).unwrap();
        assert_eq!(
            BASE64_STANDARD.encode(plain(&found)),
            "HISTEwAAAAcAAAAAAAAAAwAAAAAAAAABAAAADfhHWAA/8AAAAAAAAAnYBLWuAQI="
        );
    }

    #[test]
    fn second_without_an_answer_has_an_empty_interval() {
        let mut recorder = Recorder::start();
        recorder.record(Duration::from_millis(999), Duration::from_micros(1));
        recorder.record(Duration::from_secs(2), Duration::from_micros(2));
        let log = log(&[("a".to_owned(), &recorder.finish(Duration::from_millis(2500)))]);
        let lines = Vec::from_iter(log.lines().filter_map(|line| Some(line.split_once(",HISTF")?.0)));
        assert_eq!(lines, ["Tag=a,0.000,1.000,0.001", "Tag=a,1.000,1.000,0.000", "Tag=a,2.000,0.500,0.002"]);
    }
}
