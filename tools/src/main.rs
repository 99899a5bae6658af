//! `helio`: runs nodes, sends and receives images, shows the state of a cluster.

#![deny(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "they panic where nothing can be written: `say!` and `note!`"
)]
#![cfg_attr(not(feature = "engine"), allow(dead_code, unused_variables, reason = "the full program uses them"))]

#[macro_use]
mod terminal;

mod arguments;
mod command;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod fake_log;
mod output;
mod process;
#[cfg(all(test, feature = "engine"))]
#[allow(clippy::unwrap_used)]
mod reference_test;
#[cfg(feature = "engine")]
mod server;
mod workers;

use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::arguments::help;
use crate::process::init;
use crate::process::logging::Logging;
use crate::terminal::exit::{self, Failure};

/// Default log filters: a node logs what it does, the other commands only what goes wrong.
const NODE_LOG: &str = "info";
const COMMAND_LOG: &str = "warn";

#[cfg(not(feature = "engine"))]
const FIRST_STEPS: &str = "\
`helio help COMMAND` explains a command, and `helio help exit-codes` the exit codes.
This build has only the commands of a client. Nodes, keys, archives and the console need the full program.

Examples:
  helio send cat.png --to gallery
  helio inbox gallery --out images";
#[cfg(feature = "engine")]
const FIRST_STEPS: &str = "\
`helio help COMMAND` explains a command, and `helio help exit-codes` the exit codes.
Sizes and durations take units, such as 512K, 1.5G, 30s and 7d.

To begin, run the demo, and then follow docs/start/tutorial.md:
  helio demo";

/// Heliograph is a replicated queue for images: give one to any node, and its receivers get it.
#[derive(Parser, Debug)]
#[command(name = "helio", version, max_term_width = 110, after_help = FIRST_STEPS)]
struct Arguments {
    /// What to log to standard error, such as `info` or `node=debug,raft=info`.
    #[arg(long, global = true, env = "RUST_LOG", value_name = "FILTER", hide_env_values = true, display_order = 900)]
    log: Option<String>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Run a node
    #[cfg(feature = "engine")]
    Node(command::node::NodeArguments),
    /// Serve HTTP and S3 on a machine without a node
    #[cfg(feature = "engine")]
    Gateway(command::gateway::GatewayArguments),
    /// Create inboxes or pools, or change their limits
    Register(command::register::RegisterArguments),
    /// List the inboxes and pools, and how many images wait in each
    List(command::list::ListArguments),
    /// Route images to inboxes by rules
    #[command(subcommand)]
    Route(command::route::RouteCommand),
    /// Make, list and revoke the keys of nodes and clients
    #[command(subcommand)]
    #[cfg(feature = "engine")]
    Keys(command::keys::KeysCommand),
    /// Link clusters, to send images from one to another
    #[command(subcommand)]
    Link(LinkOrDrop),
    /// Change the cluster's settings, or drain and remove nodes
    #[command(subcommand)]
    Cluster(command::cluster::ClusterCommand),
    /// Export or apply a file of inboxes, routes, links, settings and rights
    #[command(subcommand)]
    Definitions(command::definitions::DefinitionsCommand),
    /// Remove inboxes or pools
    Unregister(command::drop::UnregisterArguments),
    /// Send files or a camera's stream, or watch a directory
    Send(Box<command::send::SendArguments>),
    /// Receive an inbox's images into a directory
    Inbox(command::inbox::InboxArguments),
    /// Run a command for each image of a pool
    Work(command::work::WorkArguments),
    /// Show a pool's throughput, and which of its workers is slow
    Workers(command::workers::WorkersArguments),
    /// Archive a pool's images in an S3 bucket or a directory
    #[cfg(feature = "engine")]
    Archive(command::archive::ArchiveArguments),
    /// Retry a pool's failed images
    Retry(command::retry::RetryArguments),
    /// List or copy waiting images, without receiving them
    Peek(command::peek::PeekArguments),
    /// Search waiting and received images, and list or save them
    Find(command::find::FindArguments),
    /// Send waiting, received or archived images again
    Replay(command::replay::ReplayArguments),
    /// Show an image's delivery status
    Where(command::whereabouts::WhereArguments),
    /// Erase images for good, from all inboxes and their history
    Erase(command::erase::EraseArguments),
    /// Show the audit trail: who erased, dropped, replayed or changed what
    Audit(command::audit::AuditArguments),
    /// Delete images from one inbox
    Drop(command::drop::DropArguments),
    /// Show the health of the cluster and its nodes
    Status(command::status::StatusArguments),
    /// Open the web console
    #[cfg(feature = "engine")]
    Console(command::console::ConsoleArguments),
    /// Print, verify or repair a node's Raft log
    #[command(subcommand)]
    #[cfg(feature = "engine")]
    Log(command::log::LogCommand),
    /// Inspect a node's snapshots
    #[command(subcommand)]
    #[cfg(feature = "engine")]
    Snapshot(command::snapshot::SnapshotCommand),
    /// Trace an image through the data directories of nodes
    #[cfg(feature = "engine")]
    Trace(command::trace::TraceArguments),
    /// Move names and waiting images from a stopped cluster of format 1 to a running one
    #[cfg(feature = "engine")]
    Migrate(command::migrate::MigrateArguments),
    /// Rescue waiting images from the remains of stopped nodes
    #[cfg(feature = "engine")]
    Salvage(command::salvage::SalvageArguments),
    /// Check whether this machine can run a node
    #[cfg(feature = "engine")]
    Doctor(command::doctor::DoctorArguments),
    /// Run a demo cluster on this machine
    #[cfg(feature = "engine")]
    Demo(command::demo::DemoArguments),
    /// Print a shell's completion script
    Completions(command::completions::CompletionsArguments),
    /// Write the man pages
    Manual(command::manual::ManualArguments),
    /// List the exit codes
    #[command(hide = true, override_help = help::exit_codes())]
    ExitCodes,
    /// Make a small copy of an image
    #[command(hide = true)]
    #[cfg(feature = "engine")]
    Thumbnail(command::thumbnail::ThumbnailArguments),
    /// Mount the disks of a service, and wait for them
    // Only units run this command, so the help does not list it.
    #[command(hide = true)]
    #[cfg(feature = "engine")]
    MountDisks(command::mount_disks::MountDisksArguments),
    /// End the commands of a worker that was killed
    #[command(hide = true)]
    #[command(after_help = "\
Workers run it. When standard input ends, it kills the process groups in the last line, and removes the files of dead workers.

Example:
  true | helio guard")]
    Guard,
    /// This needs the full program
    #[cfg(not(feature = "engine"))]
    #[command(name = "node", aliases = ENGINE_COMMANDS.into_iter().skip(1), hide = true, disable_help_flag = true)]
    Lacking {
        #[arg(allow_hyphen_values = true, hide = true)]
        words: Vec<std::ffi::OsString>,
    },
}

/// The commands that a build without the engine lacks.
#[cfg(any(test, not(feature = "engine")))]
const ENGINE_COMMANDS: [&str; 14] = [
    "node",
    "gateway",
    "keys",
    "archive",
    "console",
    "log",
    "snapshot",
    "trace",
    "migrate",
    "salvage",
    "doctor",
    "demo",
    "thumbnail",
    "mount-disks",
];

#[derive(Subcommand, Debug)]
enum LinkOrDrop {
    #[command(flatten)]
    Own(command::link::LinkCommand),
    /// Delete images that the other cluster will never accept
    #[command(after_help = "\
NAME is an outbox, such as @east/3, and not the receiver in the other cluster. `helio link list` shows the \
outboxes and their places. All images up to and including PLACE are deleted; without --yes they are only counted.

This is another name for `helio drop`: given an inbox of this cluster, it deletes that inbox's images.

Examples:
  helio link drop @east/3 17
  helio link drop @east/3 17 --yes")]
    Drop(command::drop::DropArguments),
}

fn main() -> ExitCode {
    let is_node = || Arguments::command().try_get_matches().is_ok_and(|found| found.subcommand_name() == Some("node"));
    if let Some(code) = init::supervise(is_node) {
        return code;
    }
    #[cfg(target_env = "gnu")]
    if cfg!(target_feature = "crt-static") {
        process::name_service::use_built_in();
    }
    #[cfg(feature = "engine")]
    {
        disk::memory::keep_huge_pages();
        inspect::on_warning(exit::note);
    }
    let matches = help::grouped(Arguments::command()).get_matches();
    let arguments = Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let log = arguments.log.as_deref().unwrap_or(match arguments.command {
        #[cfg(feature = "engine")]
        Command::Node(_) | Command::Gateway(_) => NODE_LOG,
        _ => COMMAND_LOG,
    });
    match Logging::start(log).and_then(|_logging| run(arguments.command, arguments.log.as_deref())) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

/// `log` is the filter from the command line, if any.
fn run(command: Command, log: Option<&str>) -> Result<(), Failure> {
    match command {
        #[cfg(feature = "engine")]
        Command::Node(arguments) => command::node::run(&arguments),
        #[cfg(feature = "engine")]
        Command::Gateway(arguments) => command::gateway::run(&arguments),
        Command::Register(arguments) => command::register::run(&arguments),
        Command::Peek(arguments) => command::peek::run(&arguments),
        Command::Find(arguments) => command::find::run(&arguments),
        Command::Replay(arguments) => command::replay::run(&arguments),
        Command::Where(arguments) => command::whereabouts::run(&arguments),
        Command::Erase(arguments) => command::erase::run(&arguments),
        Command::Audit(arguments) => command::audit::run(&arguments),
        Command::List(arguments) => command::list::run(&arguments),
        Command::Cluster(which) => command::cluster::run(&which),
        Command::Definitions(which) => command::definitions::run(&which),
        Command::Route(which) => command::route::run(&which),
        #[cfg(feature = "engine")]
        Command::Keys(which) => command::keys::run(&which),
        Command::Link(LinkOrDrop::Own(which)) => command::link::run(&which),
        Command::Unregister(arguments) => command::drop::run_unregister(&arguments),
        Command::Drop(arguments) | Command::Link(LinkOrDrop::Drop(arguments)) => command::drop::run(&arguments),
        Command::Send(arguments) => command::send::run(&arguments),
        Command::Inbox(arguments) => command::inbox::run(&arguments),
        Command::Work(arguments) => command::work::run(&arguments),
        #[cfg(feature = "engine")]
        Command::Archive(arguments) => command::archive::run(&arguments),
        Command::Workers(arguments) => command::workers::run(&arguments),
        Command::Retry(arguments) => command::retry::run(&arguments),
        Command::Status(arguments) => command::status::run(&arguments),
        #[cfg(feature = "engine")]
        Command::Console(arguments) => command::console::run(&arguments),
        #[cfg(feature = "engine")]
        Command::Log(which) => command::log::run(&which),
        #[cfg(feature = "engine")]
        Command::Snapshot(which) => command::snapshot::run(&which),
        #[cfg(feature = "engine")]
        Command::Trace(arguments) => command::trace::run(&arguments),
        #[cfg(feature = "engine")]
        Command::Migrate(arguments) => command::migrate::run(&arguments),
        #[cfg(feature = "engine")]
        Command::Salvage(arguments) => command::salvage::run(&arguments),
        #[cfg(feature = "engine")]
        Command::Doctor(arguments) => command::doctor::run(&arguments),
        #[cfg(feature = "engine")]
        Command::Demo(arguments) => command::demo::run(&arguments, log),
        Command::Completions(arguments) => command::completions::run(&arguments, Arguments::command()),
        #[cfg(feature = "engine")]
        Command::Thumbnail(arguments) => command::thumbnail::run(&arguments),
        #[cfg(feature = "engine")]
        Command::MountDisks(arguments) => command::mount_disks::run(&arguments),
        Command::Guard => {
            workers::subprocess::guard::run();
            Ok(())
        }
        Command::ExitCodes => {
            say!("{}", help::exit_codes());
            Ok(())
        }
        Command::Manual(arguments) => command::manual::run(&arguments, Arguments::command()),
        #[cfg(not(feature = "engine"))]
        Command::Lacking { .. } => Err(exit::needs_full_program()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn program_of_the_manual_is_the_example_that_is_compiled() {
        let page = include_str!("../../docs/api/rust.md");
        let shown = page.split("```rust\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap();
        assert!(include_str!("../../net/client/examples/first_picture.rs").ends_with(shown));
    }

    #[test]
    fn commands_look_for_a_node_where_it_listens_by_default() {
        assert_eq!(admin::access::connect::NODES_DEFAULT, node::config::CLIENT_ADDRESS_DEFAULT);
    }

    #[test]
    fn build_without_the_engine_knows_which_commands_it_lacks() {
        let variants = include_str!("main.rs").split("enum Command {").nth(1).unwrap().split("\n}").next().unwrap();
        let gated = variants.split("#[cfg(feature = \"engine\")]").skip(1);
        let names: Vec<String> = gated.map(|rest| rest.split('(').next().unwrap().trim().to_lowercase()).collect();
        assert_eq!(names, ENGINE_COMMANDS.map(|name| name.replace('-', "")));
    }

    #[test]
    fn help_fits_on_a_screen_and_lists_every_command_once() {
        let help = help::grouped(Arguments::command()).term_width(1000).render_help().to_string();
        assert!(help.lines().count() <= 40, "{help}");
        assert!(cfg!(not(feature = "engine")) || help.lines().all(|line| line.len() <= 100), "{help}");
        let mut listed = Vec::new();
        for line in help.lines().take_while(|line| !line.starts_with("Options:")) {
            match line.strip_prefix("  Also: ") {
                Some(names) => listed.extend(names.split(", ")),
                None => listed.extend(line.strip_prefix("  ").and_then(|line| line.split(' ').next())),
            }
        }
        for command in Arguments::command().get_subcommands().filter(|command| !command.is_hide_set()) {
            assert_eq!(listed.iter().filter(|name| **name == command.get_name()).count(), 1, "{command}");
        }
    }

    /// `helio` and all its subcommands.
    fn commands() -> Vec<clap::Command> {
        let mut all = Vec::new();
        let mut left = vec![Arguments::command()];
        while let Some(command) = left.pop() {
            left.extend(command.get_subcommands().cloned());
            all.push(command);
        }
        all
    }

    #[test]
    fn every_example_in_the_help_is_accepted() {
        let help: String =
            commands().iter().filter_map(|command| Some(format!("{}\n", command.get_after_help()?))).collect();
        let help = help.replace("\\\n    ", "");
        let lines = help.lines().filter_map(|line| line.strip_prefix("  "));
        // A remark follows after two spaces.
        let calls = lines.flat_map(|line| line.split("  ").next().unwrap().split(['|', '>']));
        let examples: Vec<&str> = calls.map(str::trim).filter(|call| call.starts_with("helio ")).collect();
        assert!(examples.len() > 70, "only {} examples", examples.len());
        for example in examples {
            let parsed = Arguments::try_parse_from(example.split(' ').map(|word| word.trim_matches(['\'', '"'])));
            assert!(parsed.is_ok(), "{example}: {}", parsed.unwrap_err());
        }
    }

    #[test]
    fn every_size_and_duration_takes_a_unit() {
        let mut count = 0;
        for flag in commands().iter().flat_map(clap::Command::get_arguments) {
            let typed = match flag.get_value_names().map(|names| names[0].as_str()) {
                Some("SIZE" | "BYTES") => "1G",
                Some("SECONDS" | "DAYS") => "1w",
                _ => continue,
            };
            let value = clap::Arg::new("value").value_parser(flag.get_value_parser().clone());
            assert!(clap::Command::new("helio").arg(value).try_get_matches_from(["helio", typed]).is_ok(), "{flag:?}");
            count += 1;
        }
        assert!(count > 30, "only {count} flags");
    }

    #[test]
    fn the_command_line_is_consistent_and_every_command_has_two_or_three_examples() {
        Arguments::command().debug_assert();
        for command in commands().iter().filter(|command| !command.has_subcommands() && !command.is_hide_set()) {
            let help = command.get_after_help().unwrap_or_default().to_string();
            let examples = help.lines().skip_while(|line| !line.starts_with("Examples"));
            let count = examples.filter(|line| line.starts_with("  ") && line.contains("helio ")).count();
            assert!((2..=3).contains(&count), "{command} has {count} examples");
        }
    }
}
