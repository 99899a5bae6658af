//! The arguments of `helio replay`.

use std::path::PathBuf;

use admin::access::connect::Nodes;
use admin::inboxes::filters::{Filters, parse_label_key};
use admin::replay::ReplayOptions;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;

use crate::terminal::notices::Stderr;

#[derive(Args, Debug)]
#[command(after_help = "\
Sends what `helio find` finds with the same filters, in order. Each becomes a new image with the same bytes, \
path, time and labels, and with its first sender as its origin. Images that arrive after the start are not replayed, and neither are \
the copies that earlier replays have made of the same images.

If the command is killed or fails, run it again with the same filters and receivers: it continues, and sends nothing twice. Its \
journal is in ~/.local/state/heliograph/replays. Once it has finished, the same command is a new replay; with \
--before-route, it sends only what is still missing.

If a receiver's inbox is full, the command waits, and gives up after --timeout without progress. Images that left \
the history before their turn are listed, and the exit code is 16.

Examples:
  helio replay detect --since yesterday --until today --to detect --dry-run
  helio replay detect --since 2026-12-26T08:00 --until 2026-12-26T12:00 --to detect
  helio replay --archive s3://plant/images --latest --since 2026-03-01 --until 2026-03-02 --to detect
  helio replay gallery --place 17 --to review
  helio replay archive --before-route line --to review")]
pub struct ReplayArguments {
    /// The receiver that has the images.
    #[arg(required_unless_present = "archive", default_value = "", hide_default_value = true)]
    pub name: String,
    /// Upload them from this archive instead: s3://BUCKET/PREFIX or a folder. Such images follow routes.
    #[arg(long, value_name = "ARCHIVE", conflicts_with_all = ["name", "before_route"])]
    pub archive: Option<PathBuf>,
    /// Take each archived picture once, by its last stage. For each --label, the newest stage that set it counts. With
    /// --latest=review,verdict, the newest stage that set `review` counts, or else the newest that set `verdict`. A filter
    /// on either label then tests that one value.
    #[arg(long, requires = "archive", conflicts_with_all = ["name"])]
    #[arg(value_name = "LABEL,...", num_args = 0..=1, require_equals = true, value_delimiter = ',', value_parser = parse_label_key)]
    pub latest: Option<Vec<String>>,
    /// File with the private keys for the archive's sealed images [default: ~/.config/heliograph/POOL.seal-key]
    #[arg(long, value_name = "FILE", conflicts_with = "name")]
    pub seal_key: Option<PathBuf>,
    /// The inboxes that get them; it may be the same one. A replay follows no route.
    #[arg(long, required = true, value_delimiter = ',', value_name = "NAME,...")]
    pub to: Vec<String>,
    /// Send under this name; the filter is --sender [default: that of your key, else `helio`]
    #[arg(long, value_name = "NAME")]
    pub from: Option<String>,
    /// Backfill a new rule of this route: send each receiver the earlier images that the rules now choose for it,
    /// unless it got them already. Each must be a target of the route, and your key must be able to read the route.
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

impl ReplayArguments {
    pub(super) fn request(&self) -> ReplayOptions<'_> {
        ReplayOptions {
            nodes: &self.nodes,
            name: &self.name,
            filters: &self.filters,
            latest: self.latest.as_deref(),
            seal_key: self.seal_key.as_deref(),
            from: self.from.as_deref(),
            before_route: self.before_route.as_deref(),
            idempotency_key: self.idempotency_key.as_deref(),
            dry_run: self.dry_run,
            restart: self.restart,
            observer: &Stderr,
        }
    }
}
