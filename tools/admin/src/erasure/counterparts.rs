//! Matches the images of a cluster with those of its archives, so that an erasure takes a picture from both.

use std::collections::BTreeSet;

use archive::{Family, ObjectName, Row};
use client::{FoundImage, Query};
use terminal::exit::{Cause, Failure};

use super::cluster::InCluster;
use crate::inboxes::relatives;

/// With more pictures, one pass over the cluster's images is cheaper than a search for each.
const SEARCHES_MAX: usize = 32;

/// Adds the images that the cluster erases. Returns the names that they have in any archive, or would get there.
pub fn take_planned(cluster: &mut InCluster, family: &mut Family<'_>) -> Result<BTreeSet<ObjectName>, Failure> {
    if !cluster.erasure.is_everywhere() {
        let text =
            "nothing was erased: only an administrator's key sees all images that are on their way to the archive";
        return Err(Failure::new(Cause::Refused, text));
    }
    let id = cluster.client.cluster();
    let mut names = BTreeSet::new();
    let mut failure = None;
    relatives::describe(&mut cluster.client, &cluster.erasure, |image| {
        names.insert(ObjectName::of(id, image));
        failure = failure.take().or_else(|| family.take(&Row::of_found(id, image), None).err());
    })?;
    failure.map_or(Ok(names), |error| Err(error.into()))
}

/// The pictures that the cluster still has, although only their stages in an archive fit the filters.
pub fn unplanned(cluster: &mut InCluster, family: &Family<'_>) -> Result<Vec<FoundImage>, Failure> {
    let id = cluster.client.cluster();
    let own = || family.taken().filter(|(name, _)| name.cluster() == id);
    let mut wanted =
        BTreeSet::from_iter(own().map(|(name, original)| (original.unwrap_or(name.image()), name.checksum())));
    for image in cluster.erasure.images() {
        wanted.remove(&(image.original, image.fingerprint.checksum));
    }
    let ids = if wanted.len() > SEARCHES_MAX { vec![None] } else { wanted.iter().map(|(id, _)| Some(*id)).collect() };
    let mut query = Query::everywhere();
    query.until_ms = own().map(|(name, _)| (name.accepted_s() + 1) * 1000).max();
    let mut found = Vec::new();
    for image in ids {
        query.image = image;
        let mut rest = Some(query.clone());
        while let Some(query) = rest {
            let page = cluster.client.find_to_erase(&query)?;
            rest = query.after(&page);
            found.extend(page.images.into_iter().filter(|it| wanted.contains(&(it.image, it.fingerprint.checksum))));
        }
    }
    if found.is_empty() {
        return Ok(found);
    }
    let proven = family.has_pictures_of(&Vec::from_iter(found.iter().map(|image| Row::of_found(id, image))));
    Ok(found.into_iter().zip(proven).filter_map(|(image, is_proven)| is_proven.then_some(image)).collect())
}
