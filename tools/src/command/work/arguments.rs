//! The command line of `helio work`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;

use crate::connect::Nodes;

#[derive(Args, Debug)]
#[command(after_help = "\
COMMAND runs without a shell, once for each image. {} in its arguments becomes the image's file, which is also its standard \
input. The environment has HELIO_IMAGE_PATH (or the name, if it has no path), HELIO_IMAGE_SENDER, HELIO_IMAGE_LABELS (JSON), \
HELIO_IMAGE_ORIGIN (the first sender, also after a replay), HELIO_IMAGE_TYPE, HELIO_IMAGE_ID and HELIO_IMAGE_ATTEMPT.

Exit code 0 of COMMAND means done, and 65 rejects the image. Anything else is a failed attempt, whose reason is the end of \
standard error, the code or signal, and the worker. A worker on which 8 images in a row fail slows down until one succeeds. Children that keep its output open are waited for. A command that takes longer than the pool's --attempt-time is killed.

With --result-to, standard output is a pipe that takes the result. It has the name, path and labels of the image, and the image's id in the label \
`input`. COMMAND may run twice for one image, but only one result is delivered.

Without --follow it ends when only failed images are left. SIGTERM and SIGINT let running jobs finish.

Examples:
  helio work detect --jobs 4 --result-to review -- ./annotate {}
  helio work thumbnails --follow --result-to gallery -- convert {} -resize 200x200 -")]
pub struct WorkArguments {
    /// The pool: see `helio register --pool`.
    pub name: String,
    /// The program and its arguments, after --
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
    /// So many commands run side by side.
    #[arg(long, short, default_value_t = 1, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..=256))]
    pub jobs: u16,
    /// Keep working until interrupted, through any outage.
    #[arg(long)]
    pub follow: bool,
    /// This worker's name in the reasons of failed attempts [default: HOST:PID]
    #[arg(long = "name", value_name = "WORKER", value_parser = parse_name)]
    pub worker: Option<String>,
    /// Send standard output to these receivers.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub result_to: Vec<String>,
    /// An image is done without a result if standard output is empty. Otherwise that is a failed attempt.
    #[arg(long, requires = "result_to")]
    pub allow_empty: bool,
    /// The sender of the results [default: the name in the key, or else the pool's]
    #[arg(long, requires = "result_to", value_name = "NAME")]
    pub from: Option<String>,
    /// Send results only to receivers with one of these public keys.
    #[arg(long, requires = "result_to", value_name = "KEY,...", value_delimiter = ',')]
    pub receiver_key: Vec<String>,
    /// File with the private keys for sealed images [default: ~/.config/heliograph/NAME.seal-key, if it exists]
    #[arg(long, value_name = "FILE")]
    pub seal_key: Option<PathBuf>,
    /// Let the nodes see a sealed image's name, path and labels in a plain result, and standard error in the reason of a failure.
    #[arg(long)]
    pub reveal_details: bool,
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print one JSON object for each attempt.
    #[arg(long)]
    pub json: bool,
}

fn parse_name(text: &str) -> Result<String, String> {
    proto::workers::fault_of_name(text).map_or_else(|| Ok(text.to_owned()), Err)
}
