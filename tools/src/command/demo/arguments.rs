//! The command line of `helio demo`, and what both demos have in common.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

pub const SENDER: &str = "camera";
/// A step of the demo fails after this long without progress.
pub const TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  helio demo
  helio demo --stay
  helio demo --images ~/Pictures
  helio demo --clusters 2")]
pub struct DemoArguments {
    /// Send the files of this folder instead of the built-in photographs.
    #[arg(long, value_name = "DIR")]
    pub images: Option<PathBuf>,
    /// At most this many images.
    #[arg(long, value_name = "N", default_value_t = 500)]
    pub images_count: usize,
    /// With 2: two clusters of three nodes, and photographs from one to the other.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=2))]
    pub clusters: u8,
    /// Directory for the nodes' data [default: the system's folder for temporary files]
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// Then keep the nodes running until Ctrl-C, with cameras, workers and pictures to review, and print an address for browsers.
    #[arg(long, conflicts_with = "clusters")]
    pub stay: bool,
    /// Keep the nodes' data and logs, and say where they are.
    #[arg(long)]
    pub keep: bool,
    /// Print one JSON object instead of the table.
    #[arg(long)]
    pub json: bool,
}
