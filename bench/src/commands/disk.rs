//! `bench disk`: measures each physical limit as directly as possible, and both ways to flush the log.
//!
//! Known causes of stalls are the removal of a large file on a filesystem with `discard`, a snapshot's flush, and a new
//! cluster's first files. `perf record -a -e block:block_rq_issue -e block:block_rq_complete` shows them.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use ::disk::FlushMethod;
use ::disk::baseline::{self, Bandwidth, FlushRun, Samples};
use clap::Args;
use hdrhistogram::Histogram;
use serde_json::{Value, json};

use crate::failure::{BenchError, failed};
use crate::measure::load::{CpuLoad, CpuSnapshot};
use crate::measure::loopback;
use crate::report::numbers::{PERCENTILES, at_us, percentiles_json, percentiles_json_of, print_table, round, shown};
use crate::report::progress;
use crate::values;

/// Bytes moved to measure bandwidth.
const BANDWIDTH_BYTES: u64 = 512 << 20;
/// Transfers in flight while bandwidth is measured.
const BANDWIDTH_IN_FLIGHT: usize = 4;
/// Blocking flushes that are timed to find the fastest possible flush.
const FLUSH_SAMPLES: usize = 3000;
/// Records of one flush of the log.
const BATCHES: [usize; 3] = [1, 64, 256];
/// Bytes of each record.
const RECORD_BYTES: usize = 200;
/// Buffer sizes for the checksum benchmark: one fits into the CPU cache, and one does not.
const CRC_BYTES: [(&str, usize); 2] = [("in cache (1 MiB)", 1 << 20), ("from memory (256 MiB)", 256 << 20)];

#[derive(Args, Debug)]
pub struct DiskArguments {
    /// Directory to measure in; the files written there are removed afterwards.
    #[arg(long, default_value = ".", value_name = "DIR", value_parser = crate::supervisor::dir())]
    dir: PathBuf,
    /// Length of each measurement.
    #[arg(long, default_value_t = 2.0, value_name = "SECONDS", value_parser = values::seconds(0.01..=600.0))]
    seconds: f64,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

struct MachineLimits {
    fdatasync: Samples,
    direct_flush: Samples,
    bandwidth: Bandwidth,
    loopback_rate: f64,
    round_trips: Histogram<u64>,
    // Name, CRC-32 and CRC-64 in bytes per second.
    checksums: Vec<(&'static str, f64, f64)>,
    flushes: Vec<FlushRun>,
    load: CpuLoad,
}

/// Measures and prints.
pub fn run(arguments: &DiskArguments) -> Result<(), BenchError> {
    let limits = measure(&arguments.dir, Duration::from_secs_f64(arguments.seconds))?;
    if arguments.json {
        crate::report::output::say_json(limits.json());
    } else {
        limits.print();
    }
    Ok(())
}

fn measure(dir: &Path, time: Duration) -> Result<MachineLimits, BenchError> {
    let own = [std::process::id()];
    let before = CpuSnapshot::now(&own);
    let mut flushes = Vec::new();
    for method in [FlushMethod::Direct, FlushMethod::Mmap] {
        for batch in BATCHES {
            progress::stage(format!("log flushes by {}, in batches of {batch}", method_name(method)));
            flushes.push(baseline::log_flushes(dir, method, batch, RECORD_BYTES, time).map_err(failed("log flushes"))?);
        }
    }
    progress::stage("single flushes, bandwidth, loopback and checksums");
    Ok(MachineLimits {
        fdatasync: baseline::fdatasync_latency(dir, FLUSH_SAMPLES).map_err(failed("fdatasync"))?,
        direct_flush: baseline::flush_baseline(dir, 4096, FLUSH_SAMPLES).map_err(failed("flush floor"))?,
        bandwidth: baseline::bandwidth(dir, BANDWIDTH_BYTES, BANDWIDTH_IN_FLIGHT).map_err(failed("bandwidth"))?,
        loopback_rate: loopback::stream_rate(time).map_err(failed("loopback"))?,
        round_trips: loopback::round_trips(time).map_err(failed("loopback"))?,
        checksums: CRC_BYTES.iter().map(|&(name, bytes)| checksum(name, bytes, time / 4)).collect(),
        flushes,
        load: before.until(CpuSnapshot::now(&own)),
    })
}

fn checksum(name: &'static str, bytes: usize, time: Duration) -> (&'static str, f64, f64) {
    let bytes: Vec<u8> = (0..bytes).map(|at| (at * 31) as u8).collect();
    let rate = |sum: &dyn Fn(&[u8]) -> u64| {
        let start = Instant::now();
        let mut count = 0u64;
        let mut found = 0u64;
        while count == 0 || start.elapsed() < time {
            found ^= sum(std::hint::black_box(&bytes));
            count += 1;
        }
        std::hint::black_box(found);
        (count * bytes.len() as u64) as f64 / start.elapsed().as_secs_f64()
    };
    let crc32 = rate(&|bytes| u64::from(proto::checksum::crc32(bytes)));
    let crc64 = rate(&proto::checksum::crc64);
    (name, crc32, crc64)
}

fn micros(samples: &Samples, percent: f64) -> f64 {
    round(samples.percentile(percent).as_secs_f64() * 1e6)
}

fn megabytes(rate: f64) -> f64 {
    (rate / 1e6).round()
}

fn method_name(method: FlushMethod) -> &'static str {
    match method {
        FlushMethod::Direct => "direct",
        FlushMethod::Mmap => "mmap",
    }
}

fn samples_json(samples: &Samples) -> Value {
    percentiles_json_of(samples.ascending().len() as u64, |percent| micros(samples, percent))
}

impl MachineLimits {
    fn json(&self) -> Value {
        json!({
            "fdatasync": samples_json(&self.fdatasync),
            "flush_floor": samples_json(&self.direct_flush),
            "direct_write_mb_s": megabytes(self.bandwidth.write),
            "direct_read_mb_s": megabytes(self.bandwidth.read),
            "loopback_mb_s": megabytes(self.loopback_rate),
            "loopback_round_trip": percentiles_json(&self.round_trips),
            "checksums": self.checksums.iter().map(|(name, crc32, crc64)| json!({
                "bytes": name, "crc32_gb_s": round(crc32 / 1e9), "crc64_gb_s": round(crc64 / 1e9) })).collect::<Vec<_>>(),
            "log_flushes": self.flushes.iter().map(|run| json!({
                "method": method_name(run.method), "batch": run.batch, "record_bytes": RECORD_BYTES,
                "records_per_second": run.records_per_second.round(), "flush": samples_json(&run.flushes) })).collect::<Vec<_>>(),
            "load": self.load.json(),
        })
    }

    fn print(&self) {
        let head = ["microseconds", "p50", "p90", "p99", "p99.9", "max", "records/s"];
        let row = |name: &str, us_at: &dyn Fn(f64) -> f64, rate: Option<f64>| {
            let cells = PERCENTILES.map(|(_, percent)| format!("{:.1}", us_at(percent)));
            [&[name.to_owned()], &cells[..], &[shown(rate, 0)]].concat()
        };
        let mut rows = vec![
            row("4 KiB append + fdatasync", &|percent| micros(&self.fdatasync, percent), None),
            row("4 KiB pwritev2, O_DIRECT, RWF_DSYNC", &|percent| micros(&self.direct_flush, percent), None),
        ];
        for run in &self.flushes {
            let name = format!("log {}, {} records a flush", method_name(run.method), run.batch);
            rows.push(row(&name, &|percent| micros(&run.flushes, percent), Some(run.records_per_second)));
        }
        rows.push(row("loopback round trip, 1 byte", &|percent| at_us(&self.round_trips, percent), None));
        print_table(&head, rows);
        let Bandwidth { write, read } = self.bandwidth;
        say!(
            "O_DIRECT, 1 MiB, {BANDWIDTH_IN_FLIGHT} in flight: write {} MB/s, read {} MB/s",
            megabytes(write),
            megabytes(read)
        );
        say!("loopback, one stream: {} MB/s", megabytes(self.loopback_rate));
        for (name, crc32, crc64) in &self.checksums {
            say!("checksums {name}: CRC-32 {:.1} GB/s, CRC-64 {:.1} GB/s", crc32 / 1e9, crc64 / 1e9);
        }
        say!("other processes used {} of the CPUs, load {}", self.load.others_percent(), self.load.loadavg);
    }
}
