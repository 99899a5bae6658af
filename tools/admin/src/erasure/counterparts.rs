//! Matches the images of a cluster with those of its archives, so that an erasure takes an image from both.

use std::collections::BTreeSet;

use archive::{Family, IndexRow, ObjectName};
use heliograph::working::worker::INPUT_LABEL;
use heliograph::{FoundImage, Query};
use proto::ids::{ImageId, LogIndex};
use proto::limits::WAITING_PAGE;

use super::cluster::{ClusterErasure, Orphans};
use crate::error::{ErasureError, Error};
use crate::inboxes::relatives;

/// With more ids, one pass over the cluster's images is cheaper than two searches for each.
const SEARCHED_IDS_MAX: usize = 16;

/// Adds the images that the cluster erases. Returns the names that they have in any archive, or would get there.
pub fn take_planned(cluster: &mut ClusterErasure, family: &mut Family<'_>) -> Result<BTreeSet<ObjectName>, Error> {
    if !cluster.erasure.is_everywhere() {
        return Err(ErasureError::NotAdministrator.into());
    }
    let timelines = cluster.client.timelines()?;
    let id = cluster.client.cluster();
    let mut names = BTreeSet::new();
    let mut failure = None;
    relatives::describe(&mut cluster.client, &cluster.erasure, |image| {
        names.insert(ObjectName::from_found(id, image));
        failure = failure
            .take()
            .or_else(|| family.take(&IndexRow::from_found(id, image).with_timelines(&timelines), None).err());
    })?;
    failure.map_or(Ok(names), |error| Err(error.into()))
}

/// The cluster's images that must go, too, although only their relatives in an archive fit the filters. `settled` are
/// the images whose relatives in the cluster are known; it grows.
pub fn unplanned(
    cluster: &mut ClusterErasure,
    family: &mut Family<'_>,
    settled: &mut BTreeSet<ObjectName>,
) -> Result<Vec<FoundImage>, Error> {
    let id = cluster.client.cluster();
    let mut records = BTreeSet::new();
    let mut ids = BTreeSet::new();
    for taken in family.taken().filter(|taken| taken.object.cluster() == id && settled.insert(taken.object)) {
        if taken.records.is_empty() {
            ids.extend(taken.original.into_iter().chain([taken.object.image()]));
        }
        records.extend(taken.records);
    }
    let mut offered = offer(cluster, family, queries(records, ids))?;
    let reached = family.judge_offered()?;
    let ids = |names: &[ObjectName]| names.iter().map(ObjectName::image).collect();
    cluster.orphans = Orphans { results: ids(&reached.results), suspects: ids(&reached.suspects) };
    let taken = BTreeSet::from_iter(reached.rounds.into_iter().flatten());
    offered.retain(|image| taken.contains(&ObjectName::from_found(id, image)));
    Ok(offered)
}

/// The queries that find the images with these records or ids, and what was made of them.
fn queries(records: BTreeSet<LogIndex>, ids: BTreeSet<ImageId>) -> Vec<Query> {
    if ids.len() > SEARCHED_IDS_MAX {
        return vec![Query::everywhere()];
    }
    let mut queries = Vec::new();
    for page in Vec::from_iter(records).chunks(WAITING_PAGE) {
        let mut by_record = Query::everywhere();
        by_record.made_of = page.to_vec();
        queries.push(by_record);
    }
    for id in ids {
        let mut by_id = Query::everywhere();
        by_id.image = Some(id);
        let mut by_label = Query::everywhere();
        by_label.details = by_label.details.with_label(INPUT_LABEL, &id.to_string()).expect("an id is a short text");
        queries.extend([by_id, by_label]);
    }
    queries
}

/// Returns the images that the family will judge, and that are not planned yet.
fn offer(
    cluster: &mut ClusterErasure,
    family: &mut Family<'_>,
    mut queries: Vec<Query>,
) -> Result<Vec<FoundImage>, Error> {
    let mut offered = Vec::new();
    if queries.is_empty() {
        return Ok(offered);
    }
    let timelines = cluster.client.timelines()?;
    let id = cluster.client.cluster();
    let mut seen = BTreeSet::from_iter(cluster.erasure.images().map(|image| image.record));
    while let Some(query) = queries.pop() {
        let page = cluster.client.find_to_erase(&query)?;
        queries.extend(query.after(&page));
        for image in page.images {
            if !seen.contains(&image.record)
                && family.offer(&IndexRow::from_found(id, &image).with_timelines(&timelines))?
            {
                seen.insert(image.record);
                offered.push(image);
            }
        }
    }
    Ok(offered)
}
