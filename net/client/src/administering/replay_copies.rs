//! Leaves out of a replay the copies that earlier replays have made of its images.
//!
//! Each page of the search is checked on its own, by asking the cluster. So a gateway keeps no state between requests.

use std::collections::{BTreeMap, BTreeSet};

use proto::ids::{InboxSeq, LogIndex};
use proto::query::{Findings, FoundImage, Query};

use crate::administering::client::AsyncClient;
use crate::error::ClientError;

/// Equal for an image and its replayed copies. What a worker passes on has other labels: at least `input`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct CopyKey {
    original: LogIndex,
    labels: Vec<(String, String)>,
}

impl CopyKey {
    fn from_image(image: &FoundImage) -> CopyKey {
        let labels = image.description.details().labels().map(|(key, value)| (key.to_owned(), value.to_owned()));
        CopyKey { original: image.original_record, labels: labels.collect() }
    }
}

/// See `AsyncClient::leave_out_repeats`.
pub(super) async fn leave_out(
    client: &mut AsyncClient,
    query: &Query,
    lowest: InboxSeq,
    page: &mut Findings,
) -> Result<(), ClientError> {
    // The node has done this for what a route's target has missed.
    if query.missed().is_some() {
        return Ok(());
    }
    let is_shared = |image: &FoundImage| image.record != image.original_record && !image.is_erased;
    let stages = page.images.iter().filter(|image| is_shared(image)).map(CopyKey::from_image).collect();
    let firsts = first_places(client, query, lowest, page, stages).await?;
    page.images.retain(|image| {
        !is_shared(image) || firsts.get(&CopyKey::from_image(image)).is_none_or(|first| image.place() <= *first)
    });
    Ok(())
}

/// For each of the stages, the first place from `lowest` on at which the search finds it.
async fn first_places(
    client: &mut AsyncClient,
    query: &Query,
    lowest: InboxSeq,
    page: &Findings,
    mut stages: BTreeSet<CopyKey>,
) -> Result<BTreeMap<CopyKey, InboxSeq>, ClientError> {
    // Copies differ from their image only in these filters, and in place and state.
    let mut copies = Query::everywhere();
    copies.since_ms = query.since_ms;
    copies.until_ms = query.until_ms;
    copies.sender.clone_from(&query.sender);
    copies.image = query.image;
    copies.seen = page.applied;
    copies.before = page.images.last().map(|last| LogIndex(last.record.0 + 1));
    copies.made_of = BTreeSet::from_iter(stages.iter().map(|stage| stage.original)).into_iter().collect();
    let mut firsts = BTreeMap::new();
    let mut rest = Some(copies);
    while let Some(copies) = rest
        && !stages.is_empty()
    {
        let found = client.find(&copies).await?;
        rest = copies.after(&found);
        for image in &found.images {
            let Some(at) = image.receivers.iter().find(|at| at.name == query.name) else { continue };
            let is_selected =
                at.place >= lowest.max(InboxSeq(1)) && (query.fates == 0 || query.fates & at.fate.bit() != 0);
            if is_selected && let Some(stage) = stages.take(&CopyKey::from_image(image)) {
                firsts.insert(stage, at.place);
            }
        }
    }
    Ok(firsts)
}
