//! What the commands that use an archive share.

use std::path::Path;
use std::time::Duration;

use archive::{Archive, Damage, Error, Intent, Latest, Location, Search};
use client::Query;
use terminal::exit::{Cause, Failure};
use terminal::table::counted;

use super::connect::Nodes;

/// Of `nodes`, only the timeout counts.
pub fn open(address: &Path, intent: Intent, nodes: &Nodes) -> Result<Archive, Error> {
    // They pay in a node. Here each thread that waits for a request would hold several.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    Archive::open(&Location::parse(address.as_os_str())?, intent, Duration::from_secs(nodes.timeout.max(1)))
}

/// The rows that fit, and are among `latest` if that is given.
pub fn search<'a>(archive: &'a Archive, query: &Query, latest: Option<&'a Latest>) -> Result<Search<'a>, Error> {
    let search = archive.search(query)?;
    Ok(match latest {
        Some(latest) => latest.limit(search),
        None => search,
    })
}

/// Names the unreadable files, and fails if there are any.
pub fn check_damage(damage: &Damage) -> Result<(), Failure> {
    if damage.is_empty() {
        return Ok(());
    }
    damage.values().for_each(|text| note!("{text}"));
    let files = counted(damage.len() as u64, "file");
    Err(Failure::new(Cause::Damaged, format!("{files} of the index cannot be read, so images may have been left out")))
}

/// Says what a search could not see.
pub fn check_search(search: &Search<'_>) -> Result<(), Failure> {
    if search.has_hidden() {
        note!(
            "The archive has sealed images, which hide their paths, labels, types and file times. Find those with \
             --since, --until, --sender and --image."
        );
    }
    check_damage(search.damage())
}
