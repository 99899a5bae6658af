//! `bench`: measures the physical limits of this machine, and how close the cluster comes to them.

// The print macros panic on a closed pipe; `output` does not.
#![deny(clippy::print_stdout, clippy::print_stderr)]

#[macro_use]
mod report;

mod commands;
mod failure;
mod harness;
mod measure;
mod parallel;
mod supervisor;
mod traffic;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue};
use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::commands::{
    ageing, backlog, ceiling, commit, copies, cores, crowd, disk, failover, folders, gateway, history, http, images,
    links, node, nodes, pipeline, placement, scaling, state, uploads, watch,
};
use crate::failure::{BenchError, failed};
use crate::report::{output, progress};

const EXAMPLES: &str = "\
Examples:
  bench commit                                commit latency of three nodes, started for the test on this machine
  bench commit --nodes HOST:PORT,...          the same for a running cluster
  bench commit --via any --size 1024 --in-flight 64 --seconds 10
  bench commit --as-deployed --rate 1000,5000 --seconds 30 --html curves.html --interval-log commit.hlog
  bench images                                images a second, latencies, and the cost of each, at 1 and 64 in flight
  bench images --as-deployed --size 256K      the same with keys, the default history and the default cores
  bench images --as-deployed --light-sender --beside old/helio    two builds in turns, with a light sender's p99
  bench images --pictures tools/images --html curves.html
  bench images --pool --size 256K             16 workers of a pool, beside one ordered receiver
  bench failover                              how long no image is accepted after a node was killed
  bench failover --silent                     the same after a node stopped answering
  bench scaling --bandwidth 20Mbit --nodes 3,6,12    images a second against nodes, where the network is the limit
  bench scaling --svg scaling.svg             the upper bound of images a second, against cores and nodes
  bench scaling --nodes 3 --cores 8 --to pool --from rust --beside old/helio
  bench disk                                  speed of disk, loopback and checksums, and of both ways to flush the log
  bench cores                                 latency of one node that polls on a CPU of its own, beside its defaults
  bench copies                                how fast the images of a lost node are copied, alone and beside a sender
  bench links                                 images a second over a link, with a round trip of 0 and of 40 ms
  bench http                                  images a second through HTTP, beside our own client
  bench uploads                               single HTTP uploads a second, to one node
  bench folders                               files a second of `helio send` and `helio inbox`, beside their limits
  bench pipeline                              images a second of workers and of a Python sender, beside their limits
  bench watch                                 a watched folder: its rate, its delay, and what files that stay cost
  bench crowd                                 images a second of 500 senders and 500 receivers, beside one sender
  bench backlog --images 1000000              how a million undelivered images affect commits, recovery and starts
  bench backlog --images 2000000 --receive    what is left on disk after all images were received
  bench history                               searching, replaying and sending with 3 million retained images
  bench state --images 10000000 --clients 1000000
  bench nodes --count 100                     nodes join and are killed under load; what each costs
  bench placement                             10 million clients on 1,000 nodes

Sizes and durations take units: --size 256K, --seconds 2m.";

/// Measures Heliograph and the physical limits of the machine it runs on.
#[derive(Parser, Debug)]
#[command(name = "bench", version, max_term_width = 110, after_help = EXAMPLES)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Measure how long the cluster takes to commit a small record, and how many it commits per second
    Commit(commit::CommitArguments),
    /// Measure how fast images are accepted and delivered, and check every one of them
    Images(images::ImagesArguments),
    /// Kill the leader, and then homes of receivers, under load, and measure how long no image is accepted
    Failover(failover::FailoverArguments),
    /// Measure how the rate grows with the nodes: at a given bandwidth, or as a bound from the CPU time of each thread
    Scaling(scaling::ScalingArguments),
    /// Measure the machine: disk flushes and bandwidth, loopback, checksums, and both ways to flush the log
    Disk(disk::DiskArguments),
    /// Measure how many images this machine moves with only their transfers and durable writes
    Ceiling(ceiling::CeilingArguments),
    /// Measure what pinning and polling do to the latency of one node
    Cores(cores::CoresArguments),
    /// Measure how fast the images of a lost node get new copies, and what that does to a sender
    Copies(copies::CopiesArguments),
    /// Measure how fast images get from one cluster to another
    Links(links::LinksArguments),
    /// Measure how fast images are accepted through HTTP, beside our own client
    Http(http::HttpArguments),
    /// Measure single HTTP uploads to one node
    Uploads(uploads::UploadsArguments),
    /// Turn a nearly full store over many times, with a restart and a lost node
    Ageing(ageing::AgeingArguments),
    /// Measure how fast `helio send` and `helio inbox` move folders
    Folders(folders::FoldersArguments),
    /// Measure workers in Python and Rust, `helio work`, and a Python sender
    Pipeline(pipeline::PipelineArguments),
    /// Measure `helio send --watch`: its rate, its delay, and what files that stay cost
    Watch(watch::WatchArguments),
    /// Measure how fast many senders and receivers are together, beside one sender
    Crowd(crowd::CrowdArguments),
    /// Measure what a large number of undelivered images costs: commits, a node that was down, starts
    Backlog(backlog::BacklogArguments),
    /// Measure searching, replaying and sending with a large history
    History(history::HistoryArguments),
    /// Measure the memory that a node needs for each client and each undelivered image
    State(state::StateArguments),
    /// Measure how evenly clients are spread over a large cluster, and what a change of its nodes costs
    Placement(placement::PlacementArguments),
    /// Many real nodes join and are killed while images are sent; what each costs
    Nodes(nodes::NodesArguments),
    /// Run one node of a cluster that this program has started
    #[command(hide = true)]
    Node(node::NodeArguments),
    /// Run a gateway that this program measures
    #[command(hide = true)]
    Gateway { nodes: Vec<String> },
    /// Write the manual pages.
    #[command(hide = true)]
    Manual {
        /// Folder for the pages.
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
}

fn main() -> ExitCode {
    ::disk::memory::keep_huge_pages();
    let matches = arguments();
    let command = Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit()).command;
    let (_, flags) = matches.subcommand().expect("a command is required");
    if !matches!(command, Command::Node(_) | Command::Gateway { .. } | Command::Manual { .. }) {
        if !supervisor::enter() {
            let dir = flags.try_get_one::<PathBuf>("dir").ok().flatten();
            // The baselines of these commands would create the directory.
            let makes_dir = matches!(command, Command::Disk(_) | Command::Commit(_) | Command::Images(_));
            if let Some(made) = dir.filter(|dir| makes_dir && !dir.exists() && fs::create_dir_all(dir).is_ok()) {
                output::note(&format!(
                    "made the missing folder {}: check that it is on the right disk",
                    made.display()
                ));
            }
            note_zeros(flags);
            return supervisor::supervise(dir.map(PathBuf::as_path)).unwrap_or_else(|error| {
                output::note(&format!("cannot run itself: {error}"));
                ExitCode::FAILURE
            });
        }
        if !logic::io::profile::IS_RELEASE_BUILD {
            output::note("this build is unoptimised, so its figures mislead: use `cargo run --release -p bench`");
        }
        progress::start();
    }
    let outcome = match command {
        Command::Disk(arguments) => disk::run(&arguments),
        Command::Ceiling(arguments) => ceiling::run(&arguments),
        Command::Backlog(arguments) => backlog::run(&arguments),
        Command::History(arguments) => history::run(&arguments),
        Command::State(arguments) => state::run(&arguments),
        Command::Placement(arguments) => placement::run(&arguments),
        Command::Nodes(arguments) => nodes::run(&arguments),
        Command::Commit(arguments) => commit::run(&arguments),
        Command::Images(arguments) if arguments.has_turns() => images::builds::run(&arguments),
        Command::Images(arguments) => images::run(&arguments),
        Command::Scaling(arguments) => scaling::run(&arguments),
        Command::Failover(arguments) => failover::run(&arguments),
        Command::Cores(arguments) => cores::run(&arguments),
        Command::Copies(arguments) => copies::run(&arguments),
        Command::Links(arguments) => links::run(&arguments),
        Command::Http(arguments) => http::run(&arguments),
        Command::Uploads(arguments) => uploads::run(&arguments),
        Command::Ageing(arguments) => ageing::run(&arguments),
        Command::Folders(arguments) => folders::run(&arguments),
        Command::Pipeline(arguments) => pipeline::run(&arguments),
        Command::Watch(arguments) => watch::run(&arguments),
        Command::Crowd(arguments) => crowd::run(&arguments),
        Command::Node(arguments) => node::run(&arguments),
        Command::Gateway { nodes } => gateway::run(nodes),
        Command::Manual { out } => manual(&out),
    };
    output::finish(outcome.as_ref().err(), matches!(flags.try_get_one("json"), Ok(Some(true))));
    match outcome.and_then(|()| output::check()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            output::note(&error.to_string());
            ExitCode::FAILURE
        }
    }
}

/// Parses the command line. For a command without `--as-deployed`, the error names those that have it.
fn arguments() -> ArgMatches {
    Arguments::command().try_get_matches().unwrap_or_else(|mut error| {
        let flag = ContextValue::String("--as-deployed".to_owned());
        if error.kind() == clap::error::ErrorKind::UnknownArgument && error.get(ContextKind::InvalidArg) == Some(&flag)
        {
            let tip = "only `commit`, `images`, `failover`, `crowd`, `folders` and `watch` take --as-deployed";
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
        }
        error.exit()
    })
}

/// Warns of counts given as 0. The commands raise them, and a user must not take the results for those of 0.
fn note_zeros(flags: &ArgMatches) {
    for id in ["in_flight", "kills", "receivers", "rounds", "senders", "turns"] {
        if flags.try_get_raw(id).ok().flatten().is_some_and(|mut values| values.any(|value| value == "0")) {
            output::note(&format!("--{} 0 is too small: 1 is used instead", id.replace('_', "-")));
        }
    }
}

/// Writes the manual pages, under the name that the program has once it is installed.
fn manual(out: &Path) -> Result<(), BenchError> {
    let name = out.display().to_string();
    fs::create_dir_all(out).map_err(failed(&name))?;
    clap_mangen::generate_to(Arguments::command().name("helio-bench"), out).map_err(failed(&name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_and_durations_take_units() {
        let parsed = |line: &str| format!("{:?}", Arguments::try_parse_from(line.split(' ')).expect(line));
        let size = ["--size 1K", "--size 1024"];
        let seconds = ["--seconds 1.5m", "--seconds 90"];
        let sizes = ["commit", "images", "failover", "links", "http", "backlog"].map(|command| (command, size));
        let times = ["disk", "commit", "images", "links", "http", "backlog"].map(|command| (command, seconds));
        let delay = ("links", ["--round-trip-ms 0.2s", "--round-trip-ms 200"]);
        for (command, [typed, plain]) in sizes.into_iter().chain(times).chain([delay]) {
            assert_eq!(parsed(&format!("bench {command} {typed}")), parsed(&format!("bench {command} {plain}")));
        }
    }
}
