//! The archives that the cluster knows: an archiver names its own, `--list` shows them, and `--forget` removes one.

use std::path::Path;
use std::thread;
use std::time::Duration;

use admin::access::connect;
use archive::{Archive, Location};
use client::{Client, ClientError, Options};
use proto::archives::cut;
use serde_json::json;
use terminal::exit::{Cause, Failure};
use terminal::table::Table;

use super::arguments::ArchiveArguments;

/// So often an archiver asks whether the cluster has been upgraded.
const UPGRADE_PAUSE: Duration = Duration::from_secs(10);

/// Call it before the first image is written, or an erasure could miss that.
pub fn note(options: &Options, pool: &str, archive: &Archive, is_patient: bool) -> Result<(), ClientError> {
    let (options, pool, address, id) = (options.clone(), pool.to_owned(), archive.name().to_owned(), archive.id());
    let attempt = move || {
        let mut client = Client::new(options.clone())?;
        let pool = client.inbox(&pool)?;
        client.note_archive(&pool, &address, id)
    };
    loop {
        match attempt() {
            Err(error @ ClientError::TimedOut { .. }) if is_patient => note!("helio: {error}; trying again"),
            Ok(false) => break,
            noted => return noted.map(drop),
        }
    }
    // It ends with the process.
    thread::spawn(move || {
        while !attempt().unwrap_or(false) {
            thread::sleep(UPGRADE_PAUSE);
        }
    });
    Ok(())
}

pub fn list(arguments: &ArchiveArguments) -> Result<(), Failure> {
    let archives = connect::client(&arguments.nodes)?.archives()?;
    if arguments.json {
        archives.iter().for_each(|known| say!("{}", json!({ "pool": known.pool, "archive": known.address })));
    } else if archives.is_empty() {
        say!("no archiver has named an archive to this cluster");
    } else {
        let mut table = Table::new(&["pool", "archive"]);
        archives.into_iter().for_each(|known| table.row(vec![known.pool, known.address]));
        say!("{}", table.render());
    }
    Ok(())
}

pub fn forget(arguments: &ArchiveArguments, address: &Path) -> Result<(), Failure> {
    let address = Location::parse(address.as_os_str())?.to_string();
    let mut client = connect::client(&arguments.nodes)?;
    let Some(known) = client.archives()?.into_iter().find(|known| known.address == cut(&address)) else {
        let text = format!("the cluster knows no archive {address}: see `helio archive --list`");
        return Err(Failure::new(Cause::Refused, text));
    };
    client.forget_archive(&known)?;
    if arguments.json {
        say!("{}", json!({ "archive": known.address, "forgotten": true }));
    } else {
        say!("{} is forgotten, until an archiver starts for it again. Its images stay", known.address);
    }
    Ok(())
}
