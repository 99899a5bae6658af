//! The limits of this machine, which the results of started nodes are compared with.

use std::path::Path;
use std::time::{Duration, Instant};

use ::disk::baseline::{BaselineFile, flush_baseline};

use crate::failure::{BenchError, failed};
use crate::measure::ceiling::{self, Blocks};
use crate::measure::loopback;
use crate::parallel;
use crate::report::numbers::at_us;

/// Durable writes of each baseline.
const FLUSH_SAMPLES: usize = 300;
/// How long the baseline measures round trips.
const ROUND_TRIP_TIME: Duration = Duration::from_millis(500);
/// Durable writes of 1 MiB that are under way while the disk's limit is measured, and for how long.
const LIMIT_WRITERS: usize = 8;
const LIMIT_TIME: Duration = Duration::from_millis(400);
/// The longest that the ceiling is measured after each step.
const CEILING_TIME: Duration = Duration::from_secs(2);

/// Images a second with only their transfers and durable writes.
#[derive(Clone, Copy)]
pub struct Ceilings {
    pub written: f64,
    /// On fresh blocks, if the nodes have a history.
    pub fresh: Option<f64>,
}

/// The physical costs, measured in the same minute as the step: p50 in microseconds.
#[derive(Clone, Copy)]
pub struct PhysicalCosts {
    pub image_write: f64,
    pub log_write: f64,
    pub hop: f64,
    /// The mean time of the ceiling, with one in flight.
    pub model: f64,
    /// Not a latency: the disk's durable write bandwidth.
    pub disk_mb_per_second: f64,
}

pub fn ceilings(
    dir: &Path,
    image_bytes: usize,
    in_flight: usize,
    time: Duration,
    has_history: bool,
) -> Result<Ceilings, BenchError> {
    let on = |blocks| {
        ceiling::rate(dir, blocks, image_bytes, in_flight, time.min(CEILING_TIME)).map_err(failed("the ceiling"))
    };
    Ok(Ceilings { written: on(Blocks::Written)?, fresh: if has_history { Some(on(Blocks::Fresh)?) } else { None } })
}

pub fn baseline(dir: &Path, image_bytes: usize) -> Result<PhysicalCosts, BenchError> {
    let blocks = image_bytes.div_ceil(4096).clamp(1, 256) * 4096;
    let p50 = |bytes| {
        let samples = flush_baseline(dir, bytes, FLUSH_SAMPLES).map_err(failed("disk baseline"))?;
        Ok::<f64, BenchError>(samples.percentile(50.0).as_secs_f64() * 1e6)
    };
    let trips = loopback::round_trips(ROUND_TRIP_TIME).map_err(failed("loopback baseline"))?;
    let model = 1e6 / ceiling::rate(dir, Blocks::Written, blocks, 1, LIMIT_TIME).map_err(failed("the ceiling"))?;
    let disk_mb_per_second = disk_limit(dir).map_err(failed("the disk's limit"))?;
    Ok(PhysicalCosts {
        image_write: p50(blocks)?,
        log_write: p50(4096)?,
        hop: at_us(&trips, 50.0) / 2.0,
        model,
        disk_mb_per_second,
    })
}

/// Megabytes a second that the disk writes durably, to blocks that were written before.
fn disk_limit(dir: &Path) -> Result<f64, BenchError> {
    let files = (0..LIMIT_WRITERS).map(|_| BaselineFile::new(dir, 1 << 20).map_err(BenchError::from_cause));
    let mut files = files.collect::<Result<Vec<_>, _>>()?;
    let begin = Instant::now();
    let write = |file: &mut BaselineFile| {
        let mut writes = 0u32;
        while begin.elapsed() < LIMIT_TIME {
            file.write().map_err(BenchError::from_cause)?;
            writes += 1;
        }
        Ok(f64::from(writes) * f64::from(1 << 20) / 1e6 / begin.elapsed().as_secs_f64())
    };
    // The files are removed only when all have ended.
    Ok(parallel::map(&mut files, write)?.into_iter().sum())
}
