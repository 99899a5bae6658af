//! The command line of `helio trace`.

use std::path::PathBuf;

use clap::Args;
use proto::ids::ImageId;

#[derive(Args, Debug)]
#[command(after_help = "\
Each line is an event, with the leader's time, its log index and term, and the nodes that have it. A \"?\" marks \
an event that may not be committed.
  session  a sender began to send
  ready    the image was accepted, with these receivers, places and nodes
  acked    a receiver acknowledged it
  dropped  it was deleted for a receiver that had not received it
  freed    every receiver has it, so the nodes may free its bytes
  refused  a receiver was not registered, or the record had no effect

Then it lists the entries and chunks that each directory has. A chunk's offset is that of the image's bytes in its \
file. You may mix directories of running nodes, stopped nodes and backups. The exit code is 15 if none knows \
the image.

Examples:
  helio trace s4.1 --data d1 d2 d3
  helio trace s4.1 --data /srv/heliograph --json

Manual: docs/operate/inspecting.md")]
// Clap would name the id last, where it counts as one more directory.
#[command(override_usage = "helio trace <IMAGE_ID> --data <DIR>... [OPTIONS]")]
pub struct TraceArguments {
    /// The image: its id as `helio send` and `helio inbox` print it, e.g. s4.1.
    #[arg(value_name = "IMAGE_ID")]
    pub image: ImageId,
    /// Data directories of nodes of one cluster. More directories give a more complete history. A directory's `log`, or
    /// segments in it, stand for the whole directory.
    #[arg(long, required = true, num_args = 1.., value_name = "DIR")]
    pub data: Vec<PathBuf>,
    /// For one backup: the copy of a further drive; may be repeated.
    #[arg(long, value_name = "DIR")]
    pub drive: Vec<PathBuf>,
    /// Print one JSON object.
    #[arg(long)]
    pub json: bool,
}
