//! `helio route`: names to which senders send, and whose rules choose the inboxes.

mod add;
mod list;
pub mod remove;
mod trial;

use clap::Subcommand;
use terminal::exit::Failure;

#[derive(Subcommand, Debug)]
pub enum RouteCommand {
    /// Add a rule to a route, and make the route if it is new
    Add(Box<add::AddArguments>),
    /// Show the rules, what each has matched, and when each sender last sent
    List(list::RouteListArguments),
    /// Remove rules, the default, or a whole route
    Remove(remove::RemoveArguments),
    /// Say which inboxes would get an image, without sending it
    Test(trial::TestArguments),
}

/// Runs one of the subcommands.
pub fn run(command: &RouteCommand) -> Result<(), Failure> {
    match command {
        RouteCommand::Add(arguments) => add::run(arguments),
        RouteCommand::List(arguments) => list::run(arguments),
        RouteCommand::Remove(arguments) => remove::run(arguments),
        RouteCommand::Test(arguments) => trial::run(arguments),
    }
}
