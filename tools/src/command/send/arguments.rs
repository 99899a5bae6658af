//! The command line of `helio send`.

use std::convert::Infallible;
use std::path::PathBuf;

use clap::{Args, ValueEnum};

use crate::connect::Nodes;

/// What `helio send` waits for.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitFor {
    /// The images are stored safely.
    Accepted,
    /// All receivers have acknowledged them.
    Received,
}

#[derive(Args, Debug)]
#[command(after_help = "\
An image is accepted when at least `copies` nodes have its bytes and a majority of the nodes has its record, all synced to \
disk. The exit code is 0 only if every image was accepted. You may repeat an interrupted `send`, but then it sends new images, \
so that some may arrive twice.

Each file is sent with its path, modification time and content type. Paths are those that `cp -r` makes in a new directory: a \
file has its name, a single directory stands for its contents, and one among several arguments keeps its name. `helio inbox \
--keep-paths` restores them. Whatever is left out or renamed is reported. A file that is being written is waited for briefly.

With --wait received the command waits until every receiver has acknowledged the images. If that takes longer than --timeout \
after they were accepted, the exit code is 17: they are accepted, and not yet received by all. An image counts as received, \
too, when an operator deletes it or unregisters its receiver.

Examples:
  helio send cat.png dog.png --to gallery,archive
  helio send pictures --from camera --to gallery
  helio send -r card --label line=3 --to gallery
  convert cat.png webp:- | helio send - --name cat.webp --to gallery")]
pub struct SendArguments {
    /// What to send, in this order. A directory stands for its files, sorted by name, without hidden ones; - is standard input.
    #[arg(required = true, value_name = "FILE|DIR|-")]
    pub files: Vec<PathBuf>,
    /// Receivers.
    #[arg(long, required = true, value_delimiter = ',', value_name = "NAME,...")]
    pub to: Vec<String>,
    /// Name of the sender, as receivers see it [default: that of your key, else `helio`]
    #[arg(long, value_name = "NAME")]
    pub from: Option<String>,
    /// File name that receivers see, for a single image [default: that of the file; for standard input `image`]
    #[arg(long, value_name = "FILE_NAME")]
    pub name: Option<String>,
    /// Also send the files in subdirectories.
    #[arg(long, short)]
    pub recursive: bool,
    /// Also send files and subdirectories whose names begin with a dot.
    #[arg(long)]
    pub hidden: bool,
    /// A label for every image; may be given up to 32 times.
    #[arg(long = "label", value_name = "KEY=VALUE")]
    pub labels: Vec<String>,
    /// Content type of every image [default: by the extension of its name]
    #[arg(long, value_name = "TYPE")]
    pub content_type: Option<String>,
    /// Images to send at the same time. They arrive in the order in which they are named.
    #[arg(long, default_value_t = 32, value_name = "N")]
    pub in_flight: usize,
    /// Makes it safe to repeat this command, for days and with any node: an image that was accepted under this key is not sent
    /// again. Use a new key for other images.
    #[arg(long, value_name = "KEY")]
    pub idempotency_key: Option<String>,
    /// Send only to receivers with this public key (age1...), and remember it. Otherwise the first key of a receiver that this machine
    /// saw counts.
    #[arg(long, value_delimiter = ',', value_name = "KEY,...", value_parser = parse_receiver_key)]
    pub receiver_key: Vec<String>,
    /// When to end: as soon as the images are accepted, or when all receivers have received them.
    #[arg(long, value_enum, default_value_t = WaitFor::Accepted, value_name = "FOR")]
    pub wait: WaitFor,
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print one JSON object for each image.
    #[arg(long)]
    pub json: bool,
}

/// The key may come from a file that was saved on Windows, as with `$(cat FILE)`.
fn parse_receiver_key(text: &str) -> Result<String, Infallible> {
    Ok(client::text_file::plain(text).trim().to_owned())
}
