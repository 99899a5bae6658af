//! The arguments of `helio replay`.

use clap::Args;
use clap::builder::NonEmptyStringValueParser;

use crate::command::filters::Filters;
use crate::connect::Nodes;

#[derive(Args, Debug)]
#[command(after_help = "\
Sends what `helio find` finds with the same filters, in order. Each becomes a new image with the same bytes, \
path, time and labels, and with its first sender as its origin. Images that arrive after the start are not replayed.

If the command is killed or fails, run it again with the same filters and receivers: it continues, and sends nothing twice. Its \
journal is in ~/.local/state/heliograph/replays. Once it has finished, the same command is a new replay; with \
--before-route, it sends only what is still missing.

A full receiver is waited for, until it has taken nothing for --timeout. Images that left the history before their turn are \
listed, and the exit code is 16.

Examples:
  helio replay detect --since yesterday --until today --to detect --dry-run
  helio replay detect --since 2026-12-26T08:00 --until 2026-12-26T12:00 --to detect
  helio replay gallery --place 17 --to review
  helio replay archive --before-route line --to review")]
pub struct ReplayArguments {
    /// The receiver that has the images.
    pub name: String,
    /// The inboxes that get them; it may be the same one. A replay follows no route.
    #[arg(long, required = true, value_delimiter = ',', value_name = "NAME,...")]
    pub to: Vec<String>,
    /// Send under this name; the filter is --sender [default: that of your key, else `helio`]
    #[arg(long, value_name = "NAME")]
    pub from: Option<String>,
    /// Only what this route's rules now send to a receiver, and it has not got: those that a new rule has missed. One
    /// that is no target of the route gets all images from before its last change.
    #[arg(long, value_name = "ROUTE")]
    pub before_route: Option<String>,
    /// Only say what a new replay would send.
    #[arg(long)]
    pub dry_run: bool,
    /// Makes it safe to repeat this command after it has finished, or on another machine, for days.
    #[arg(long, value_name = "KEY", value_parser = NonEmptyStringValueParser::new())]
    pub idempotency_key: Option<String>,
    /// Give up an unfinished run of this command, and search anew.
    #[arg(long)]
    pub restart: bool,
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub filters: Filters,
}
