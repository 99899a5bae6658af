//! The archives that the cluster knows: an archiver names its own, `--list` shows them, and `--forget` removes one.

use std::path::Path;
use std::thread;
use std::time::Duration;

use admin::access::connect;
use archive::{Archive, ArchiveLocation};
use heliograph::{Client, ClientError, Options};
use proto::archives::{KnownArchive, truncate_address};
use serde_json::json;

use super::arguments::ArchiveArguments;
use crate::terminal::exit::{Cause, Failure};
use crate::terminal::table::Table;

/// How often an archiver asks whether the cluster knows its archive: it may have been restored or told to
/// forget.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(10);

/// Registers the archive with the cluster. Call it before the first image is written, or an erasure could miss that
/// image.
pub fn announce(options: &Options, pool: &str, archive: &Archive, retries_for_ever: bool) -> Result<(), ClientError> {
    let own =
        KnownArchive { pool: pool.to_owned(), address: truncate_address(archive.name()).to_owned(), id: archive.id() };
    let mut client = Client::new(options.clone())?;
    let mut attempt = move || {
        if !client.archives()?.contains(&own) {
            let pool = client.inbox(&own.pool)?;
            client.note_archive(&pool, &own.address, own.id)?;
        }
        Ok(())
    };
    loop {
        match attempt() {
            Err(error @ ClientError::TimedOut { .. }) if retries_for_ever => note!("helio: {error}; trying again"),
            noted => break noted?,
        }
    }
    // It ends with the process. The jobs report an outage.
    thread::spawn(move || {
        loop {
            thread::sleep(ANNOUNCE_INTERVAL);
            attempt().unwrap_or_else(|error| tracing::debug!(%error, "the archive cannot be named to the cluster"));
        }
    });
    Ok(())
}

pub fn list(arguments: &ArchiveArguments) -> Result<(), Failure> {
    let archives = connect::client(&arguments.nodes)?.archives()?;
    if arguments.json {
        for known in &archives {
            say!("{}", json!({ "pool": known.pool, "archive": known.address }));
        }
    } else if archives.is_empty() {
        say!("no archiver has named an archive to this cluster");
    } else {
        let mut table = Table::new(&["pool", "archive"]);
        for known in archives {
            table.row(vec![known.pool, known.address]);
        }
        say!("{}", table.render());
    }
    Ok(())
}

pub fn forget(arguments: &ArchiveArguments, address: &Path) -> Result<(), Failure> {
    let address = ArchiveLocation::parse(address.as_os_str())?.to_string();
    let mut client = connect::client(&arguments.nodes)?;
    let Some(known) = client.archives()?.into_iter().find(|known| known.address == truncate_address(&address)) else {
        let text = format!("the cluster knows no archive {address}: see `helio archive --list`");
        return Err(Failure::new(Cause::Refused, text));
    };
    client.forget_archive(&known)?;
    if arguments.json {
        say!("{}", json!({ "archive": known.address, "forgotten": true }));
    } else {
        say!("{} is forgotten, unless an archiver runs for it. Its images stay", known.address);
    }
    Ok(())
}
