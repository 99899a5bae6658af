//! Opens and searches an archive, and reports what a search could not see.

use std::path::Path;

use archive::{Archive, ArchiveLocation, Damage, IndexSearch, LatestStages, OpenMode};
use heliograph::Query;

use super::connect::Nodes;
use crate::error::{AccessError, Error};
use crate::observer::{Notice, Observer};

/// Opens an archive. Of `nodes`, only the timeout is used.
pub fn open(address: &Path, intent: OpenMode, nodes: &Nodes) -> Result<Archive, archive::Error> {
    // Huge pages pay off in a node. Here each thread that waits for a request would hold several.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    Archive::open(&ArchiveLocation::parse(address.as_os_str())?, intent, nodes.deadline())
}

/// Searches for the rows that match, and are among `latest` if that is given.
pub fn search<'a>(
    archive: &'a Archive,
    query: &Query,
    latest: Option<&'a LatestStages>,
) -> Result<IndexSearch<'a>, archive::Error> {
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
    observer: &dyn Observer,
) -> Result<Option<LatestStages>, archive::Error> {
    let Some(labels) = labels else { return Ok(None) };
    let latest = LatestStages::find(archive, query, labels, until_ms)?;
    for key in latest.unseen() {
        observer.on_notice(Notice::UnseenLabel { key });
    }
    Ok(Some(latest))
}

/// As `Client::check_path`.
pub fn check_path(archive: &Archive, query: &Query) -> Result<(), Error> {
    let Some([part, whole]) = query.path_probes() else { return Ok(()) };
    let finds_any = |query: &Query| archive.search(query)?.next_row().map(|row| row.is_some());
    if finds_any(&part)? && !finds_any(&whole)? {
        return Err(AccessError::PartialPath { query: Box::new(query.clone()) }.into());
    }
    Ok(())
}

/// Names the unreadable files, and fails if there are any.
pub fn check_damage(damage: &Damage, observer: &dyn Observer) -> Result<(), Error> {
    if damage.is_empty() {
        return Ok(());
    }
    for reason in damage.values() {
        observer.on_notice(Notice::UnreadableIndexFile { reason });
    }
    Err(AccessError::IndexUnreadable { files: damage.len() as u64 }.into())
}

/// Reports what a search could not see.
pub fn check_search(search: &IndexSearch<'_>, observer: &dyn Observer) -> Result<(), Error> {
    if search.has_hidden() {
        observer.on_notice(Notice::SealedInArchive);
    }
    check_damage(search.damage(), observer)
}
