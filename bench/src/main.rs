//! `bench`: measures the physical limits of this machine, and how close the cluster comes to them.

mod backlog;
mod commit;
mod disk;
mod failover;
mod http;
mod images;
mod links;
mod load;
mod loopback;
mod model;
mod node;
mod numbers;
mod placement;
mod state;
mod stream;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, CommandFactory, Parser, Subcommand, ValueEnum};

const EXAMPLES: &str = "\
Examples:
  bench disk                                  speed of disk, loopback and checksums, and of both ways to flush the log
  bench commit                                commit latency of three nodes, started for the test on this machine
  bench commit --nodes HOST:PORT,...          the same for a running cluster
  bench commit --via any --size 1024 --in-flight 64 --seconds 10
  bench images                                images a second, latencies, and the cost of each, at 1 and 64 in flight
  bench images --pictures tools/images --html curves.html
  bench failover                              how long no image is accepted after a node was killed
  bench links                                 images a second over a link, with a round trip of 0 and of 40 ms
  bench http                                  images a second through HTTP, beside our own client
  bench backlog --images 1000000              how a million undelivered images affect commits, recovery and starts
  bench backlog --images 2000000 --receive    what is left on disk after all images were received
  bench state --images 10000000 --clients 1000000
  bench placement                             10 million clients on 1,000 nodes";

/// Measures Heliograph and the physical limits of the machine it runs on.
#[derive(Parser, Debug)]
#[command(name = "bench", version, max_term_width = 110, after_help = EXAMPLES)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Measure the machine: disk flushes and bandwidth, loopback, checksums, and both ways to flush the log
    Disk(DiskArguments),
    /// Measure how long the cluster takes to commit a small record, and how many it commits per second
    Commit(CommitArguments),
    /// Measure how fast images are accepted and delivered, and check every one of them
    Images(ImagesArguments),
    /// Kill the leader, and then homes of receivers, under load, and measure how long no image is accepted
    Failover(FailoverArguments),
    /// Measure how fast images get from one cluster to another
    Links(LinksArguments),
    /// Measure how fast images are accepted through HTTP, beside our own client
    Http(HttpArguments),
    /// Measure what a large number of undelivered images costs: commits, a node that was down, starts
    Backlog(BacklogArguments),
    /// Measure the memory that a node needs for each client and each undelivered image
    State(StateArguments),
    /// Measure how evenly clients are spread over a large cluster, and what a change of its nodes costs
    Placement(PlacementArguments),
    /// Run one node of a cluster that this program has started
    #[command(hide = true)]
    Node(NodeArguments),
    /// Write the manual pages.
    #[command(hide = true)]
    Manual {
        /// Folder for the pages.
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
}

/// `bench disk`.
#[derive(Args, Debug)]
pub struct DiskArguments {
    /// Directory to measure in; the files written there are removed afterwards.
    #[arg(long, default_value = ".", value_name = "DIR")]
    dir: PathBuf,
    /// Length of each measurement.
    #[arg(long, default_value_t = 2.0, value_name = "SECONDS")]
    seconds: f64,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// The node that the requests go to.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Via {
    /// The leader.
    Leader,
    /// A follower, which forwards each request to the leader.
    Any,
}

/// How started nodes flush their log.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flush {
    /// The node's default.
    Auto,
    /// Through a memory map, then fdatasync.
    Mmap,
    /// By writes with O_DIRECT and O_DSYNC.
    Direct,
}

/// `bench backlog`. Starts three nodes on loopback.
#[derive(Args, Debug)]
pub struct BacklogArguments {
    /// Images to send.
    #[arg(long, default_value_t = 100_000, value_name = "N")]
    images: u64,
    /// Size of each image.
    #[arg(long, default_value_t = 100, value_name = "BYTES")]
    size: usize,
    /// Receivers; each image goes to one of them, in turn.
    #[arg(long, default_value_t = 50, value_name = "N")]
    receivers: usize,
    /// Senders that work at the same time.
    #[arg(long, default_value_t = 4, value_name = "N")]
    senders: u64,
    /// How long to measure commits.
    #[arg(long, default_value_t = 20.0, value_name = "SECONDS")]
    seconds: f64,
    /// Receive all images instead, and show what is left on disk.
    #[arg(long)]
    receive: bool,
    /// With --receive: send and receive all images this many times.
    #[arg(long, value_name = "N", default_value_t = 1, requires = "receive")]
    turns: u64,
    /// Cores of each node.
    #[arg(long, default_value_t = 1, value_name = "N")]
    cores: u16,
    /// Directory for the nodes' data, which is removed afterwards.
    #[arg(long, default_value = ".", value_name = "DIR")]
    dir: PathBuf,
}

/// `bench images`. Exit code 1 if an image was lost, changed, or came twice or out of order.
#[derive(Args, Debug)]
pub struct ImagesArguments {
    /// Client addresses of a running cluster. Without it, three nodes are started on this machine.
    #[arg(long, value_delimiter = ',', value_name = "HOST:PORT,...")]
    nodes: Vec<String>,
    /// Size of each image.
    #[arg(long, default_value_t = 65_536, value_name = "BYTES")]
    size: usize,
    /// Send the photographs of this directory instead, in turn.
    #[arg(long, value_name = "DIR")]
    pictures: Option<PathBuf>,
    /// Sessions that send at the same time.
    #[arg(long, default_value_t = 1, value_name = "N")]
    senders: usize,
    /// Receivers; each image goes to one of them, in turn.
    #[arg(long, default_value_t = 1, value_name = "N")]
    receivers: usize,
    /// Encrypt all connections of the started nodes, with the keys that `helio keys init --nodes 3 --dir DIR` made.
    #[arg(long, value_name = "DIR", conflicts_with = "nodes")]
    keys: Option<PathBuf>,
    /// Encrypt each image for its receiver, who opens it.
    #[arg(long)]
    sealed: bool,
    /// Images in flight of each sender; each number is measured by itself.
    #[arg(long, value_delimiter = ',', default_value = "1,64", value_name = "N,...")]
    in_flight: Vec<usize>,
    /// Send this many images a second, however long they take. Latencies then count from the moment at which each was due.
    #[arg(long, value_name = "N")]
    rate: Option<f64>,
    /// How long to measure each number, after a warm-up of a quarter of that time.
    #[arg(long, default_value_t = 4.0, value_name = "SECONDS")]
    seconds: f64,
    /// Directory for the data of started nodes, and for measuring the speed of the disk.
    #[arg(long, default_value = ".", value_name = "DIR")]
    dir: PathBuf,
    /// Cores of each started node.
    #[arg(long, default_value_t = 1, value_name = "N")]
    cores: u16,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    /// Also write a page with the latency curves.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

/// `bench failover`. Starts three nodes on loopback. Exit code 1 if an image was lost, changed, or came twice or out of order.
#[derive(Args, Debug)]
pub struct FailoverArguments {
    /// Kills of leaders, and then as many of homes.
    #[arg(long, default_value_t = 20, value_name = "N")]
    kills: usize,
    /// Size of each image.
    #[arg(long, default_value_t = 65_536, value_name = "BYTES")]
    size: usize,
    /// Images in flight.
    #[arg(long, default_value_t = 16, value_name = "N")]
    in_flight: usize,
    /// Directory for the nodes' data, which is removed afterwards.
    #[arg(long, default_value = ".", value_name = "DIR")]
    dir: PathBuf,
    /// Cores of each node.
    #[arg(long, default_value_t = 1, value_name = "N")]
    cores: u16,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// `bench links`. Starts two clusters of three nodes on loopback. Exit code 1 if an image was lost, changed, or came twice or out of
/// order.
#[derive(Args, Debug)]
pub struct LinksArguments {
    /// Size of each image.
    #[arg(long, default_value_t = 1 << 20, value_name = "BYTES")]
    size: usize,
    /// Sessions that send at the same time. One alone is measured, too.
    #[arg(long, default_value_t = 32, value_name = "N")]
    senders: usize,
    /// Round trip between the clusters in the second measurement.
    #[arg(long, default_value_t = 40, value_name = "MS")]
    round_trip_ms: u64,
    /// How long to send in each measurement.
    #[arg(long, default_value_t = 4.0, value_name = "SECONDS")]
    seconds: f64,
    /// Directory for the nodes' data, which is removed afterwards.
    #[arg(long, default_value = ".", value_name = "DIR")]
    dir: PathBuf,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// `bench http`. Starts three nodes and a gateway on loopback.
#[derive(Args, Debug)]
pub struct HttpArguments {
    /// Size of each image.
    #[arg(long, default_value_t = 256 << 10, value_name = "BYTES")]
    size: usize,
    /// Images in flight.
    #[arg(long, default_value_t = 64, value_name = "N")]
    in_flight: usize,
    /// Turns of each.
    #[arg(long, default_value_t = 3, value_name = "N")]
    rounds: usize,
    /// Length of each turn.
    #[arg(long, default_value_t = 3.0, value_name = "SECONDS")]
    seconds: f64,
    /// Directory for the nodes' data, which is removed afterwards.
    #[arg(long, default_value = ".", value_name = "DIR")]
    dir: PathBuf,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// `bench state`.
#[derive(Args, Debug)]
pub struct StateArguments {
    /// Undelivered images.
    #[arg(long, default_value_t = 1_000_000, value_name = "N")]
    images: u64,
    /// Registered clients.
    #[arg(long, default_value_t = 100_000, value_name = "N")]
    clients: u64,
}

/// `bench placement`. Computed, without a cluster.
#[derive(Args, Debug)]
pub struct PlacementArguments {
    /// Nodes of the cluster.
    #[arg(long, default_value_t = 1000, value_name = "N", value_parser = clap::value_parser!(u64).range(8..=3000))]
    nodes: u64,
    /// Clients to place.
    #[arg(long, default_value_t = 10_000_000, value_name = "N")]
    clients: u64,
    /// Receivers connected to the core that is measured.
    #[arg(long, default_value_t = 10_000, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=16_384))]
    receivers: u64,
}

/// `bench commit`.
#[derive(Args, Debug)]
pub struct CommitArguments {
    /// Client addresses of a running cluster. Without it, three nodes are started on this machine.
    #[arg(long, value_delimiter = ',', value_name = "HOST:PORT,...")]
    nodes: Vec<String>,
    /// The node that the requests go to.
    #[arg(long, default_value = "leader")]
    via: Via,
    /// Size of each record, at most 1024.
    #[arg(long, default_value_t = 150, value_name = "BYTES")]
    size: usize,
    /// Requests in flight; each number is measured by itself.
    #[arg(long, value_delimiter = ',', default_value = "1,16,64,256", value_name = "N,...")]
    in_flight: Vec<usize>,
    /// How long to measure each number, after a warm-up of a quarter of that time.
    #[arg(long, default_value_t = 4.0, value_name = "SECONDS")]
    seconds: f64,
    /// Directory for the data of started nodes, and for measuring the speed of disk flushes.
    #[arg(long, default_value = ".", value_name = "DIR")]
    dir: PathBuf,
    /// How started nodes flush their log.
    #[arg(long, default_value = "auto")]
    flush: Flush,
    /// Cores of each started node.
    #[arg(long, default_value_t = 1, value_name = "N")]
    cores: u16,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// `bench node`.
#[derive(Args, Debug)]
pub struct NodeArguments {
    #[arg(long)]
    config: PathBuf,
    #[arg(long)]
    exit_with_parent: bool,
    #[arg(long, default_value = "info")]
    log: String,
}

fn main() -> ExitCode {
    ::disk::memory::keep_huge_pages();
    let outcome = match Arguments::parse().command {
        Command::Disk(arguments) => disk::run(&arguments),
        Command::Backlog(arguments) => backlog::run(&arguments),
        Command::State(arguments) => state::run(&arguments),
        Command::Placement(arguments) => placement::run(&arguments),
        Command::Commit(arguments) => commit::run(&arguments),
        Command::Images(arguments) => images::run(&arguments),
        Command::Failover(arguments) => failover::run(&arguments),
        Command::Links(arguments) => links::run(&arguments),
        Command::Http(arguments) => http::run(&arguments),
        Command::Node(arguments) => node::run(&arguments),
        Command::Manual { out } => manual(&out),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(text) => {
            eprintln!("bench: {text}");
            ExitCode::FAILURE
        }
    }
}

/// Writes the manual pages, under the name that the program has once it is installed.
fn manual(out: &Path) -> Result<(), String> {
    let name = out.display().to_string();
    fs::create_dir_all(out).map_err(failed(&name))?;
    clap_mangen::generate_to(Arguments::command().name("helio-bench"), out).map_err(failed(&name))
}

/// Makes the text `context: error` for a failed measurement.
fn failed<E: std::fmt::Display>(context: &str) -> impl FnOnce(E) -> String + '_ {
    move |error| format!("{context}: {error}")
}
