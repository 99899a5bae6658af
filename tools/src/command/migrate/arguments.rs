//! The command line of `helio migrate`.

use std::path::PathBuf;

use admin::migration::inboxes::DestinationArguments;
use clap::Args;

#[derive(Args, Debug)]
#[command(after_help = "\
Stop all nodes of the old cluster, and bring their data directories to one machine. The command only reads them. \
It registers every name in the new cluster, and sends every waiting image once, in order. If it is interrupted, \
run it again. A cluster with keys needs an administrator's key.

Examples:
  helio migrate old/d1 old/d2 old/d3 --dry-run
  helio migrate old/d1 old/d2 old/d3 --nodes 10.0.0.1:7400

Manual: docs/operate/upgrading.md")]
pub struct MigrateArguments {
    /// The data directories of the old nodes.
    #[arg(required = true, value_name = "DIR")]
    pub directories: Vec<PathBuf>,
    /// Read and check every image, and send nothing. It needs no new cluster.
    #[arg(long)]
    pub dry_run: bool,
    /// Migrate what can be found, although the directories are too few or too damaged to know every accepted image.
    /// Lost names become `unknown` or `unknown-N`.
    #[arg(long)]
    pub incomplete: bool,
    #[command(flatten)]
    pub destination: DestinationArguments,
    /// Print one JSON object for each image, with `receiver`, `old_place`, `sender`, `name`, `bytes` and `outcome`. The
    /// outcome is `migrated` or `lost`, or `intact` in a dry run.
    #[arg(long)]
    pub json: bool,
}
