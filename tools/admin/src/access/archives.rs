//! What the commands that use an archive share.

use std::path::Path;
use std::time::Duration;

use archive::{Archive, ArchiveLocation, Damage, Error, IndexSearch, LatestStages, OpenMode};
use heliograph::Query;
use terminal::exit::{Cause, Failure};
use terminal::table::counted;

use super::connect::Nodes;

/// Of `nodes`, only the timeout counts.
pub fn open(address: &Path, intent: OpenMode, nodes: &Nodes) -> Result<Archive, Error> {
    // They pay in a node. Here each thread that waits for a request would hold several.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    Archive::open(&ArchiveLocation::parse(address.as_os_str())?, intent, Duration::from_secs(nodes.timeout.max(1)))
}

/// The rows that fit, and are among `latest` if that is given.
pub fn search<'a>(
    archive: &'a Archive,
    query: &Query,
    latest: Option<&'a LatestStages>,
) -> Result<IndexSearch<'a>, Error> {
    match latest {
        Some(latest) => latest.search(archive, query),
        None => archive.search(query),
    }
}

/// Carries out `--latest`, if it is given; see `LatestStages::find`. Names listed labels that may be typos.
pub fn latest(
    archive: &Archive,
    query: &Query,
    labels: Option<&[String]>,
    until_ms: Option<i64>,
) -> Result<Option<LatestStages>, Error> {
    let Some(labels) = labels else { return Ok(None) };
    let latest = LatestStages::find(archive, query, labels, until_ms)?;
    for key in latest.unseen() {
        note!("--latest: none of these pictures has the label {key}. If some should, check its spelling.");
    }
    Ok(Some(latest))
}

/// As `Client::check_path`.
pub fn check_path(archive: &Archive, query: &Query) -> Result<(), Failure> {
    let Some([part, whole]) = query.path_probes() else { return Ok(()) };
    let finds_any = |query: &Query| archive.search(query)?.next_row().map(|row| row.is_some());
    if finds_any(&part)? && !finds_any(&whole)? {
        return Err(Failure::new(Cause::Refused, query.partial_path_message()));
    }
    Ok(())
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
pub fn check_search(search: &IndexSearch<'_>) -> Result<(), Failure> {
    if search.has_hidden() {
        note!(
            "The archive has sealed images, which hide their paths, labels, types and file times. Find those with \
             --since, --until, --sender and --image."
        );
    }
    check_damage(search.damage())
}
