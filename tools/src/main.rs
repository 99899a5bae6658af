//! `helio`: runs nodes, sends and receives images, shows the state of a cluster.

#![deny(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "they panic where nothing can be written: `say!` and `note!`"
)]

/// As `println!`, which would panic when nobody reads the output any more.
macro_rules! say {
    ($($text:tt)*) => {
        $crate::exit::say(format_args!($($text)*))
    };
}

/// As `eprintln!`, which would panic where standard error cannot be written.
macro_rules! note {
    ($($text:tt)*) => {
        $crate::exit::note(format_args!($($text)*))
    };
}

mod args;
mod authority;
mod command;
mod connect;
mod exit;
mod format1;
mod logging;
mod moment;
mod table;

use std::process::ExitCode;

use clap::Parser;

use crate::args::{Arguments, Command};
use crate::exit::Failure;
use crate::logging::Logging;

/// Default log filters: a node logs what it does, the other commands only what goes wrong.
const NODE_LOG: &str = "info";
const COMMAND_LOG: &str = "warn";

fn main() -> ExitCode {
    disk::memory::keep_huge_pages();
    let arguments = Arguments::parse();
    let log = arguments.log.as_deref().unwrap_or(match arguments.command {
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
        Command::Node(arguments) => command::node::run(*arguments),
        Command::Gateway(arguments) => command::gateway::run(&arguments),
        Command::Register(arguments) => command::register::run(&arguments),
        Command::Peek(arguments) => command::peek::run(&arguments),
        Command::List(arguments) => command::list::run(&arguments),
        Command::Cluster(which) => command::cluster::run(&which),
        Command::Keys(which) => command::keys::run(&which),
        Command::Link(which) => command::link::run(&which),
        Command::Unregister(arguments) => command::drop::run_unregister(&arguments),
        Command::Drop(arguments) => command::drop::run(&arguments),
        Command::Send(arguments) => command::send::run(&arguments),
        Command::Inbox(arguments) => command::inbox::run(&arguments),
        Command::Status(arguments) => command::status::run(&arguments),
        Command::Log(which) => command::log::run(&which),
        Command::Snapshot(which) => command::snapshot::run(&which),
        Command::Trace(arguments) => command::trace::run(&arguments),
        Command::Migrate(arguments) => command::migrate::run(&arguments),
        Command::Doctor(arguments) => command::doctor::run(&arguments),
        Command::Demo(arguments) => command::demo::run(&arguments, log),
        Command::Completions(arguments) => command::completions::run(&arguments),
        Command::Manual(arguments) => command::manual::run(&arguments),
    }
}
