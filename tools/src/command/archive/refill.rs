//! `helio archive --refill`: puts a pool's retained images back into an archive that has lost them.

use std::path::Path;

use admin::access::{archives, connect};
use admin::inboxes::{filters, history};
use admin::refill::{self, RefillReport};
use admin::routing::routes;
use admin::text::local_time;
use admin::text::numbers::{counted, grouped};
use archive::OpenMode;
use heliograph::Query;

use super::arguments::ArchiveArguments;
use crate::terminal::exit::{Cause, Failure};
use crate::terminal::notices::{self, Stderr};

pub fn run(arguments: &ArchiveArguments, pool: &str, address: &Path) -> Result<(), Failure> {
    let mut query = Query::of(pool);
    (query.since_ms, query.until_ms) =
        filters::time_range("--", arguments.since.as_deref(), arguments.until.as_deref())?;
    // An empty folder is more likely a missing drive than a restored archive.
    let archive = archives::open(address, OpenMode::Open, &arguments.nodes)?;
    let (monitor, mut client) = connect::monitored(&arguments.nodes, &Stderr)?;
    let inbox = routes::require_inbox(&mut client, pool)?;
    drop(monitor);
    if inbox.pool.is_none() {
        return Err(Failure::new(
            Cause::Usage,
            format!("{pool} is no pool: name the one that the archiver takes from"),
        ));
    }
    query.inbox = inbox.inbox;
    notices::print_time_ranges(pool, &query);
    let retained = history::for_inbox(&mut client, pool)?.map(|history| history::retained_by(&history));
    match retained.map(|all| client.find_first(&all, 1)).transpose()?.and_then(|mut found| found.pop()) {
        Some(oldest) => {
            let time = local_time::format(oldest.accepted_ms);
            note!("{pool}: its oldest retained image was accepted {time}. Earlier ones cannot be refilled.");
        }
        None => note!("{pool}: no received image is retained, so none can be refilled."),
    }
    let mut report = RefillReport::default();
    let outcome = refill::refill(&mut client, &query, &archive, &mut report, &Stderr);
    if arguments.json {
        say!("{}", serde_json::json!(report));
    } else {
        say!(
            "{} refilled, {}; already there: {}; erased: {}",
            counted(report.refilled, "image"),
            counted(report.bytes, "byte"),
            grouped(report.present),
            grouped(report.erased)
        );
    }
    note!(
        "Repeat each erasure in this archive since its backup, or those images are back: their lists were lost, too. \
         `helio audit --action erase` has all but those with --archive-only."
    );
    outcome?;
    Ok(report.outcome(&Stderr)?)
}
