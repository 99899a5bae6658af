//! The command line of `helio archive`.

use std::path::PathBuf;

use admin::access::connect::Nodes;
use clap::{ArgGroup, Args};

#[derive(Args, Debug)]
#[command(
    group(ArgGroup::new("timed").args(["verify", "refill"])),
    override_usage = "helio archive [OPTIONS] <POOL> --to <ARCHIVE>\n       helio archive [OPTIONS] <--create | --verify> <ARCHIVE>",
    after_help = "\
Each image becomes a plain object and a row of a Parquet index, and leaves the pool once both are durable. While \
the store is down, images wait in the pool. Several archivers may share a pool and an archive. Without --follow, \
the command ends when the pool is drained.

ARCHIVE is s3://BUCKET/PREFIX or a directory. A bucket needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (or \
HELIO_INSTANCE_CREDENTIALS=1), and AWS_ENDPOINT_URL or AWS_REGION.

Examples:
  helio archive --create s3://plant/images
  helio archive records --to s3://plant/images --follow
  helio archive --verify s3://plant/images --since yesterday

Manual: docs/guides/archive.md"
)]
pub struct ArchiveArguments {
    /// The pool: see `helio register --pool`.
    #[arg(value_name = "POOL", required_unless_present_any = ["verify", "create", "list", "forget"])]
    pub name: Option<String>,
    /// The archive to write to, which --create has made.
    #[arg(long, value_name = "ARCHIVE", required_unless_present_any = ["verify", "create", "list", "forget"])]
    pub to: Option<PathBuf>,
    /// Create an archive in this empty directory or bucket. It needs no cluster.
    #[arg(long, value_name = "ARCHIVE", help_heading = "Managing archives")]
    #[arg(conflicts_with_all = ["name", "to", "follow", "jobs", "metrics_file", "verify", "since", "until"])]
    pub create: Option<PathBuf>,
    /// List the archives that the cluster knows. `helio erase --everywhere` must name them all.
    #[arg(long, conflicts_with_all = ["name", "to", "create", "verify", "follow", "jobs", "metrics_file", "forget"])]
    #[arg(help_heading = "Managing archives")]
    pub list: bool,
    /// Make the cluster forget an archive that is gone. It deletes no image.
    #[arg(long, value_name = "ARCHIVE", help_heading = "Managing archives")]
    #[arg(conflicts_with_all = ["name", "to", "create", "verify", "follow", "jobs", "metrics_file"])]
    pub forget: Option<PathBuf>,
    /// After the archive was restored from a backup, put back the images that the pool still retains. Images that are
    /// present, erased or still waiting are skipped.
    #[arg(long, requires = "to", conflicts_with_all = ["follow", "jobs", "metrics_file", "create"])]
    #[arg(help_heading = "Managing archives")]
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
    #[arg(help_heading = "Managing archives")]
    pub verify: Option<PathBuf>,
    /// Verify or refill only what was accepted at this time or later.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, requires = "timed")]
    #[arg(help_heading = "Managing archives")]
    pub since: Option<String>,
    /// Verify or refill only what was accepted before this time.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, requires = "timed")]
    #[arg(help_heading = "Managing archives")]
    pub until: Option<String>,
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print the totals as JSON.
    #[arg(long)]
    pub json: bool,
}
