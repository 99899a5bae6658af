//! `helio cluster elections`: lists the last changes of the leader.

use admin::access::connect::{self, Nodes};
use admin::text::local_time;
use clap::Args;
use proto::elections::ELECTIONS_MAX;
use serde_json::{Value, json};

use crate::output::elections::{json_of, text_of_cause};
use crate::terminal::exit::Failure;
use crate::terminal::notices::Stderr;
use crate::terminal::table::Table;

#[derive(Args, Debug)]
#[command(after_help = "\
The cluster keeps its last 100 elections, and any node answers, even without a leader. Time and cause are what the \
winner saw. A term is missing if nobody won it, or if its leader committed nothing.

In JSON, `cause` is first, restart, silence or hand-over, and `former` is the leader that was silent or handed over. \
The `reason` of a silence is timeout, unreachable or lost-majority. That of a hand-over is shutdown, slow, \
partly-cut-off, retiring, log-full or log-damaged. What is not known is null.

Examples:
  helio cluster elections
  helio cluster elections --limit 1 --json

Manual: docs/operate/inspecting.md")]
pub struct ElectionsArguments {
    /// Show only this many of the newest.
    #[arg(long, default_value_t = 20, value_name = "1-100")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=ELECTIONS_MAX as i64))]
    limit: u16,
    #[command(flatten)]
    nodes: Nodes,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Prints the elections, the oldest first.
pub fn run(arguments: &ElectionsArguments) -> Result<(), Failure> {
    let (_monitor, mut client) = connect::monitored(&arguments.nodes, &Stderr)?;
    let all = client.elections()?;
    let (older, shown) = all.split_at(all.len().saturating_sub(arguments.limit.into()));
    if !older.is_empty() {
        note!("The cluster knows {} elections; --limit shows older ones.", all.len());
    }
    if arguments.json {
        say!("{}", json!({ "elections": Value::from_iter(shown.iter().map(json_of)) }));
        return Ok(());
    }
    let mut table = Table::new(&["time", "term", "leader", "cause"]);
    for election in shown {
        table.row(vec![
            local_time::format(election.time_ms),
            election.term.0.to_string(),
            election.leader.to_string(),
            text_of_cause(election.cause),
        ]);
    }
    say!("{}", if table.is_empty() { "no elections".to_owned() } else { table.render() });
    Ok(())
}
