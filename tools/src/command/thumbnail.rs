//! `helio thumbnail`: the process in which a gateway decodes one image. See `gateway::ThumbnailDecoder`.

use std::io::{self, Read, Write};

use clap::Args;
use gateway::ThumbnailDecoder;
use rustix::process::{Resource, Rlimit, nice, setrlimit};
use thumbnailer::{FILE_BYTES_MAX, ImageDecodeError};

use crate::terminal::exit::{Cause, Failure};

/// Bytes of memory: for the file and its pixels, each of which a decoder may copy once.
const MEMORY_BYTES_MAX: u64 = 1280 << 20;
// The kernel ends a decoder after this much processor time.
const PROCESSOR_SECONDS_MAX: u64 = 10;
/// Bytes of a file that show its format.
const HEAD_BYTES: u64 = 64;

#[derive(Args, Debug)]
#[command(after_help = "\
Gateways run it for each thumbnail. It reads an image and writes a JPEG, or writes why not and ends with code 65.

Example:
  helio thumbnail 320 > small.jpg < large.tiff")]
pub struct ThumbnailArguments {
    /// Pixels of the longer side.
    #[arg(value_parser = clap::value_parser!(u32).range(1..=8192))]
    side: u32,
}

/// Makes one thumbnail.
pub fn run(arguments: &ThumbnailArguments) -> Result<(), Failure> {
    let failed = |error: io::Error| Failure::new(Cause::Machine, error);
    confine().map_err(failed)?;
    let mut input = io::stdin().lock();
    let mut file = Vec::new();
    input.by_ref().take(HEAD_BYTES).read_to_end(&mut file).map_err(failed)?;
    if thumbnailer::format_of(&file).is_ok() {
        input.take(FILE_BYTES_MAX).read_to_end(&mut file).map_err(failed)?;
    }
    let made: Result<Vec<u8>, ImageDecodeError> = thumbnailer::decode(&file, arguments.side)
        .and_then(|small| thumbnailer::to_jpeg(small, ThumbnailDecoder::OUTPUT_BYTES_MAX));
    match made {
        Ok(jpeg) => io::stdout().write_all(&jpeg).and_then(|()| io::stdout().flush()).map_err(failed),
        Err(error) => {
            say!("{error}");
            std::process::exit(ThumbnailDecoder::REFUSAL)
        }
    }
}

/// Limits this process's resources, and lets a node on the same machine go first.
fn confine() -> io::Result<()> {
    for (resource, most) in
        [(Resource::Data, MEMORY_BYTES_MAX), (Resource::Cpu, PROCESSOR_SECONDS_MAX), (Resource::Core, 0)]
    {
        // With a higher hard limit, time runs out by SIGXCPU, which the gateway can tell from a kill.
        let maximum = rustix::process::getrlimit(resource).maximum.unwrap_or(u64::MAX).min(2 * most);
        setrlimit(resource, Rlimit { current: Some(most.min(maximum)), maximum: Some(maximum) })?;
    }
    // If memory runs out, the kernel ends this process first. A sandbox may refuse both.
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    let _ = nice(10);
    Ok(())
}
