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
mod values;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgAction, ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::commands::{
    ageing, backlog, builds, ceiling, commit, copies, cores, disk, failover, folders, gateway, history, http, images,
    interfaces, merge, node, ordered, scaling, watch,
};
use crate::failure::{BenchError, failed};
use crate::report::{output, progress};
use crate::values::TypedFlags;

const EXAMPLES: &str = "\
`commit` and `images` load a running cluster with --nodes. Otherwise, commands start their own nodes on this machine. \
`bench help COMMAND` explains each. Sizes and durations take units: --size 256K, --seconds 2m. In JSON, most figures \
that were not measured are null, and elections, refusals and failures are under `incidents`.

To begin, measure commits, images and failover, and then read docs/operate/benchmarking.md:
  bench commit
  bench images --size 256K
  bench failover";

/// The commands that load no cluster of their own, and so have no `--local`.
const WITHOUT_OWN_NODES: [&str; 6] = ["merge", "disk", "ceiling", "node", "gateway", "manual"];

/// Measures Heliograph and the physical limits of the machine it runs on.
#[derive(Parser, Debug)]
#[command(name = "bench", version, max_term_width = 110, after_help = EXAMPLES)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

// The hidden commands with examples are for developers. bench/README.md lists them.
#[derive(Subcommand, Debug)]
enum Command {
    /// Measure the latency and throughput of Raft commits
    #[command(after_help = "\
Examples:
  bench commit                          three nodes, started on this machine
  bench commit --nodes 10.0.0.1:7400    a running cluster
  bench commit --rate 1000,5000 --seconds 30 --html curves.html")]
    Commit(commit::CommitArguments),
    /// Measure the latency and throughput of images, and check each one
    #[command(after_help = "\
Examples:
  bench images --size 4K..1M --p99-below 50ms
  bench images --nodes 10.0.0.1:7400 --size 256K --in-flight 64 --rate 100
  bench images --protocol s3 --mode send")]
    Images(images::ImagesArguments),
    /// Join the interval logs of several load machines into one report
    #[command(after_help = "\
Examples:
  bench merge first.hlog second.hlog
  bench merge first.hlog second.hlog --json")]
    Merge(merge::MergeArguments),
    /// Measure every way in and out, as a share of the Rust client's rate
    #[command(
        hide = true,
        after_help = "\
Examples:
  bench interfaces --source .                          all rows, with the modules of this checkout
  bench interfaces --rows send,inbox --size 4K
  bench interfaces --rows pool --size 4K --no-share    this row alone, for a profiler"
    )]
    Interfaces(interfaces::InterfacesArguments),
    /// Compare two builds with small images, outputs, large images and commits
    #[command(
        hide = true,
        after_help = "\
Examples:
  bench builds --beside old/helio --source . --beside-source old
  bench builds --beside old/helio --rows 4Kx64,commit-64 --turns 15"
    )]
    Builds(builds::BuildsArguments),
    /// Measure how long writes stop when a node is killed, frozen or slow
    #[command(after_help = "\
Examples:
  bench failover
  bench failover --silent    nodes stop answering, instead of being killed")]
    Failover(failover::FailoverArguments),
    /// Measure how throughput grows with nodes and cores
    #[command(
        hide = true,
        after_help = "\
Without --bandwidth, the result is an upper bound, computed from the CPU time of each thread, and the defaults \
make 64 runs. To compare builds, use --rounds, and --seconds 20 or more.

Examples:
  bench scaling --bandwidth 20Mbit --nodes 3,6,12
  bench scaling --svg scaling.svg
  bench scaling --nodes 3 --cores 8 --to pool --from rust --beside old/helio"
    )]
    Scaling(scaling::ScalingArguments),
    /// Measure this machine's disk, loopback and checksums
    #[command(after_help = "\
Examples:
  bench disk
  bench disk --dir /mnt/nvme --json")]
    Disk(disk::DiskArguments),
    /// Measure this machine's upper bound: only transfers and durable writes
    #[command(
        hide = true,
        after_help = "\
Examples:
  bench ceiling
  bench ceiling --size 256K --fresh"
    )]
    Ceiling(ceiling::CeilingArguments),
    /// Measure what pinning and polling do to the latency of one node
    #[command(
        hide = true,
        after_help = "\
Examples:
  bench cores
  bench cores --cpu 3 --turns 5"
    )]
    Cores(cores::CoresArguments),
    /// Measure how fast a lost node's images get new copies, beside a sender
    #[command(
        hide = true,
        after_help = "\
Examples:
  bench copies
  bench copies --stored 4G --load 50"
    )]
    Copies(copies::CopiesArguments),
    /// Measure throughput over HTTP, beside the native client
    #[command(
        hide = true,
        after_help = "\
Examples:
  bench http
  bench http --routes send,receive --size 1M"
    )]
    Http(http::HttpArguments),
    /// Overwrite a nearly full store many times, with a restart and a lost node
    #[command(after_help = "\
Examples:
  bench ageing --in-memory
  bench ageing --store 4G --svg ageing.svg")]
    Ageing(ageing::AgeingArguments),
    /// Measure how fast `helio send` and `helio inbox` move directories
    #[command(
        hide = true,
        after_help = "\
Examples:
  bench folders
  bench folders --bare --files 1000"
    )]
    Folders(folders::FoldersArguments),
    /// Measure the throughput, delay and idle cost of `helio send --watch`
    #[command(
        hide = true,
        after_help = "\
Examples:
  bench watch
  bench watch --staying 10000"
    )]
    Watch(watch::WatchArguments),
    /// Measure how a large backlog affects commits, recovery and starts
    #[command(
        hide = true,
        after_help = "\
Examples:
  bench backlog --images 1000000
  bench backlog --images 2000000 --receive    what is left on disk after all were received"
    )]
    Backlog(backlog::BacklogArguments),
    /// Measure searching, replaying and sending with a large history
    #[command(
        hide = true,
        after_help = "\
Examples:
  bench history
  bench history --images 100000"
    )]
    History(history::HistoryArguments),
    /// Compare a pool that is ordered by a key with a plain one
    #[command(
        hide = true,
        after_help = "\
Examples:
  bench ordered
  bench ordered --job-ms 5 --workers 8 --images 3200"
    )]
    Ordered(ordered::OrderedArguments),
    /// Run one node of a cluster that this program has started
    #[command(hide = true)]
    Node(node::NodeArguments),
    /// Run a gateway that this program measures
    #[command(hide = true)]
    Gateway { nodes: Vec<String> },
    /// Write the manual pages.
    #[command(hide = true)]
    Manual {
        /// Directory for the pages.
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
}

fn main() -> ExitCode {
    ::disk::memory::keep_huge_pages();
    let matches = arguments();
    let command = Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit()).command;
    let (name, flags) = matches.subcommand().expect("a command is required");
    if !matches!(command, Command::Node(_) | Command::Gateway { .. } | Command::Manual { .. }) {
        if !supervisor::enter() {
            match refuse_unused(&command, flags).and_then(|()| whose_nodes(name, flags)) {
                Ok(Some(whose)) => output::note(&whose),
                Ok(None) => {}
                Err(error) => clap::Error::raw(ErrorKind::ArgumentConflict, format!("{error}\n")).exit(),
            }
            let dir = flags.try_get_one::<PathBuf>("dir").ok().flatten();
            // The baselines of these commands would create the directory.
            let makes_dir = matches!(command, Command::Disk(_) | Command::Commit(_) | Command::Images(_));
            if let Some(made) = dir.filter(|dir| makes_dir && !dir.exists() && fs::create_dir_all(dir).is_ok()) {
                output::note(&format!(
                    "made the missing directory {}: check that it is on the right disk",
                    made.display()
                ));
            }
            return supervisor::supervise(dir.map(PathBuf::as_path)).unwrap_or_else(|error| {
                output::note(&format!("cannot run itself: {error}"));
                ExitCode::FAILURE
            });
        }
        if !logic::io::profile::IS_RELEASE_BUILD && !matches!(command, Command::Merge(_)) {
            output::note("this build is unoptimised, so its figures mislead: use `cargo run --release -p bench`");
        }
        progress::start();
    }
    let outcome = match command {
        Command::Disk(arguments) => disk::run(&arguments),
        Command::Ceiling(arguments) => ceiling::run(&arguments),
        Command::Backlog(arguments) => backlog::run(&arguments),
        Command::History(arguments) => history::run(&arguments),
        Command::Ordered(arguments) => ordered::run(&arguments),
        Command::Commit(arguments) => commit::run(&arguments),
        Command::Merge(arguments) => merge::run(&arguments),
        Command::Images(arguments) => images::run(&arguments),
        Command::Interfaces(arguments) => interfaces::run(&arguments),
        Command::Builds(arguments) => builds::run(&arguments),
        Command::Scaling(arguments) => scaling::run(&arguments),
        Command::Failover(arguments) => failover::run(&arguments),
        Command::Cores(arguments) => cores::run(&arguments),
        Command::Copies(arguments) => copies::run(&arguments),
        Command::Http(arguments) => http::run(&arguments),
        Command::Ageing(arguments) => ageing::run(&arguments),
        Command::Folders(arguments) => folders::run(&arguments),
        Command::Watch(arguments) => watch::run(&arguments),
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

/// The command line, with `--local` for each command that starts nodes.
fn command_line() -> clap::Command {
    let local = Arg::new("local").long("local").action(ArgAction::SetTrue).help_heading("Started nodes");
    let local = local.help("Start nodes on this machine, although HELIO_NODES names a cluster");
    Arguments::command().mut_subcommands(|command| {
        if WITHOUT_OWN_NODES.contains(&command.get_name()) { command } else { command.arg(&local) }
    })
}

/// Parses the command line. For a flag that a user may expect, the error says what to use instead.
fn arguments() -> ArgMatches {
    command_line().try_get_matches().unwrap_or_else(|mut error| {
        let unknown = error.get(ContextKind::InvalidArg).filter(|_| error.kind() == ErrorKind::UnknownArgument);
        let tip = match unknown.map(ToString::to_string).as_deref() {
            Some("--bare" | "--as-deployed") => {
                "only `commit`, `images`, `failover`, `folders` and `watch` take --bare and --as-deployed"
            }
            Some("--key") => "name the key of a running cluster in the environment: HELIO_KEY=FILE",
            _ => error.exit(),
        };
        // Both would show a flag that is only spelt alike.
        error.remove(ContextKind::SuggestedArg);
        error.remove(ContextKind::Usage);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
        error.exit()
    })
}

/// Fails if a flag was typed that the command would ignore in its mode.
fn refuse_unused(command: &Command, flags: &ArgMatches) -> Result<(), BenchError> {
    let typed = &TypedFlags(flags);
    match command {
        Command::Commit(arguments) => arguments.refuse_unused(typed),
        Command::Images(arguments) => arguments.refuse_unused(typed),
        Command::Interfaces(arguments) => arguments.refuse_unused(typed),
        Command::Builds(arguments) => arguments.refuse_unused(typed),
        Command::Failover(arguments) => arguments.refuse_unused(typed),
        Command::Scaling(arguments) => arguments.refuse_unused(typed),
        Command::Http(arguments) => arguments.refuse_unused(typed),
        Command::Backlog(arguments) => arguments.refuse_unused(typed),
        _ => Ok(()),
    }
}

/// Says whose nodes a command loads, if any. Fails if the user may mean another cluster.
fn whose_nodes(name: &str, flags: &ArgMatches) -> Result<Option<String>, BenchError> {
    if WITHOUT_OWN_NODES.contains(&name) {
        return Ok(None);
    }
    let takes_cluster = ["commit", "images"].contains(&name);
    if takes_cluster && let Some(nodes) = flags.get_many::<String>("nodes") {
        TypedFlags(flags).only_if(false, &["local"], "with --nodes")?;
        return Ok(Some(format!("loading the running cluster at {}", Vec::from_iter(nodes.cloned()).join(","))));
    }
    let named = std::env::var_os("HELIO_NODES").unwrap_or_default();
    if named.is_empty() || flags.get_flag("local") {
        return Ok(Some("loading its own nodes, which it starts on this machine".to_owned()));
    }
    let remedy = if takes_cluster {
        format!("add --nodes {} to load that cluster, or --local to start nodes on this machine", named.display())
    } else {
        format!("`{name}` cannot load a running cluster, so add --local to start nodes on this machine")
    };
    Err(format!("HELIO_NODES is set: {remedy}").into())
}

/// Writes the manual pages, under the name that the program has once it is installed.
fn manual(out: &Path) -> Result<(), BenchError> {
    let name = out.display().to_string();
    fs::create_dir_all(out).map_err(failed(&name))?;
    clap_mangen::generate_to(command_line().name("helio-bench"), out).map_err(failed(&name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_examples_that_are_accepted() {
        let bench = Arguments::command();
        for command in bench
            .get_subcommands()
            .filter(|command| !["node", "gateway", "manual"].contains(&command.get_name()))
            .chain([&bench])
        {
            let help = command.get_after_help().unwrap_or_default().to_string();
            // A remark follows after two spaces.
            let examples = Vec::from_iter(help.lines().filter_map(|line| line.strip_prefix("  ")?.split("  ").next()));
            assert!((2..=3).contains(&examples.len()), "{command}: {examples:?}");
            for example in examples {
                Arguments::try_parse_from(example.split(' ')).expect(example);
            }
        }
    }

    #[test]
    fn sizes_and_durations_take_units() {
        let parsed = |line: &str| format!("{:?}", Arguments::try_parse_from(line.split(' ')).expect(line));
        let size = ["--size 1K", "--size 1024"];
        let seconds = ["--seconds 1.5m", "--seconds 90"];
        let sizes = ["commit", "images", "failover", "http", "backlog"].map(|command| (command, size));
        let times = ["disk", "commit", "images", "http", "backlog"].map(|command| (command, seconds));
        for (command, [typed, plain]) in sizes.into_iter().chain(times) {
            assert_eq!(parsed(&format!("bench {command} {typed}")), parsed(&format!("bench {command} {plain}")));
        }
    }
}
