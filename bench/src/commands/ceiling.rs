//! `bench ceiling`: how many images this machine moves with only their transfers and durable writes.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use crate::failure::{BenchError, failed};
use crate::measure::ceiling::{Blocks, WINDOW_BYTES_MAX, rate};
use crate::values;

/// `bench ceiling`.
#[derive(Args, Debug)]
pub struct CeilingArguments {
    /// Size of each image.
    #[arg(long, default_value = "64K", value_name = "SIZE", value_parser = values::image_size)]
    size: usize,
    /// Images in flight.
    #[arg(long, default_value_t = 64, value_name = "N", value_parser = values::count::<usize>(1 << 15))]
    in_flight: usize,
    /// How long to measure.
    #[arg(long, default_value_t = 2.0, value_name = "SECONDS", value_parser = values::seconds(0.1..=3600.0))]
    seconds: f64,
    /// A directory on the disk to measure.
    #[arg(long, default_value = ".", value_name = "DIR", value_parser = crate::supervisor::dir())]
    dir: PathBuf,
    /// Write blocks that were never written, as nodes do until their history is full.
    #[arg(long)]
    fresh: bool,
}

/// Measures and prints.
pub fn run(arguments: &CeilingArguments) -> Result<(), BenchError> {
    let in_flight_max = WINDOW_BYTES_MAX / arguments.size;
    if arguments.in_flight > in_flight_max {
        return Err(format!("--in-flight: at most {in_flight_max} images of this size, which are 128M").into());
    }
    let time = Duration::from_secs_f64(arguments.seconds);
    let blocks = if arguments.fresh { Blocks::Fresh } else { Blocks::Written };
    let rate =
        rate(&arguments.dir, blocks, arguments.size, arguments.in_flight, time).map_err(failed("the ceiling"))?;
    say!("{rate:.1} images/s");
    Ok(())
}
