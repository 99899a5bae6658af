//! The command line of `helio archive`.

use std::path::PathBuf;

use admin::access::connect::Nodes;
use clap::{ArgGroup, Args};

#[derive(Args, Debug)]
#[command(
    group(ArgGroup::new("timed").args(["verify", "refill"])),
    override_usage = "helio archive [OPTIONS] <POOL> --to <ARCHIVE>\n       helio archive [OPTIONS] <--create | --verify> <ARCHIVE>",
    after_help = "\
Each image becomes a plain object, and a row of an index in Parquet. It leaves the pool once both are durable. Any number of \
archivers may share a pool and an archive. While the store is down, images wait in the pool. One that the store refuses while it takes others stays there as failed. `find`, `replay` and `erase` take \
--archive.

ARCHIVE is s3://BUCKET/PREFIX or a folder, in which --create has begun an archive. A bucket needs AWS_ACCESS_KEY_ID and \
AWS_SECRET_ACCESS_KEY, and AWS_ENDPOINT_URL or AWS_REGION. HELIO_INSTANCE_CREDENTIALS=1 asks the cloud for credentials instead.

Without --follow it ends when the pool is drained. The exit code is 16 if failed images are left, or if --verify finds a fault.

Examples:
  helio archive --create s3://plant/images
  helio archive records --to s3://plant/images --follow
  helio archive records --to /srv/archive
  helio archive records --to /srv/archive --refill
  helio archive --verify s3://plant/images --since yesterday"
)]
pub struct ArchiveArguments {
    /// The pool: see `helio register --pool`.
    #[arg(value_name = "POOL", required_unless_present_any = ["verify", "create"])]
    pub name: Option<String>,
    /// The archive: see --create.
    #[arg(long, value_name = "ARCHIVE", required_unless_present_any = ["verify", "create"])]
    pub to: Option<PathBuf>,
    /// Has no effect. The services and programs of 0.6.0 give it.
    #[arg(long, requires = "to", hide = true)]
    no_create: bool,
    /// Create an archive in this empty folder or bucket. It needs no cluster.
    #[arg(long, value_name = "ARCHIVE")]
    #[arg(conflicts_with_all = ["name", "to", "no_create", "follow", "jobs", "metrics_file", "verify", "since", "until"])]
    pub create: Option<PathBuf>,
    /// After restoring the archive from a backup: put back the images that the pool still retains, as they were
    /// archived. It skips what is there or erased, and leaves waiting images to the archiver.
    #[arg(long, requires = "to", conflicts_with_all = ["follow", "jobs", "metrics_file", "create"])]
    pub refill: bool,
    /// Keep archiving until interrupted, through any outage.
    #[arg(long)]
    pub follow: bool,
    /// How many batches are written in parallel. Each takes up to 32 MiB of memory.
    #[arg(long, short, default_value_t = 3, value_name = "COUNT", value_parser = clap::value_parser!(u8).range(1..=12))]
    pub jobs: u8,
    /// Keep metrics in this file, for the textfile collector of Prometheus.
    #[arg(long, value_name = "FILE")]
    pub metrics_file: Option<PathBuf>,
    /// Read every image and index file of this archive, and compare the checksums. It needs no cluster.
    #[arg(long, value_name = "ARCHIVE", conflicts_with_all = ["name", "to", "follow", "jobs", "metrics_file"])]
    pub verify: Option<PathBuf>,
    /// Verify or refill only what was accepted at this time or later.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, requires = "timed")]
    pub since: Option<String>,
    /// Verify or refill only what was accepted before this time.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, requires = "timed")]
    pub until: Option<String>,
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print the totals as JSON.
    #[arg(long)]
    pub json: bool,
}
