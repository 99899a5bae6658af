//! Searches that span inboxes: all that a key may read, and the family of an image.

use std::collections::{BTreeMap, BTreeSet};

use proto::grants::Grant;
use proto::ids::LogIndex;
use proto::limits::{RECEIVERS_MAX, WAITING_PAGE};
use proto::name::check_name;
use proto::query::{Fate, Findings, FoundImage, Query, Whereabouts};
use proto::refusal::Refusal;

use crate::administering::client::AsyncClient;
use crate::error::ClientError;

/// The most images that one call collects.
pub(super) const FAMILY_MAX: usize = 1_000_000;

/// Images by their records.
pub(super) type FamilyMembers = BTreeMap<LogIndex, FoundImage>;

/// See `AsyncClient::find_in_all`.
pub(super) async fn find_in_all(client: &mut AsyncClient, query: &Query) -> Result<Findings, ClientError> {
    let grant = own_grant(client).await?;
    let mut asked = query.clone();
    asked.fates = 0;
    let mut page = client.find_page(&asked).await?;
    page.images.retain_mut(|image| {
        image
            .receivers
            .retain(|at| has_it(at, grant.as_ref()) && (query.fates == 0 || query.fates & at.fate.bit() != 0));
        !image.receivers.is_empty() && !image.is_erased
    });
    Ok(page)
}

/// One page without erased images. It includes an original that only its copies keep.
pub(super) async fn find_unerased(client: &mut AsyncClient, query: &Query) -> Result<Findings, ClientError> {
    let has_states = query.name.is_empty() && query.fates != 0;
    let mut page = if has_states { find_in_all(client, query).await? } else { client.find_page(query).await? };
    page.images.retain(|image| !image.is_erased);
    Ok(page)
}

/// See `AsyncClient::family_of`.
pub(super) async fn family_of(client: &mut AsyncClient, images: &[FoundImage]) -> Result<Vec<FoundImage>, ClientError> {
    let mut members = FamilyMembers::new();
    gather(client, images.iter().map(|image| image.original_record).collect(), &mut members, |_| ()).await?;
    Ok(members.into_values().collect())
}

/// See `AsyncClient::sealed_inboxes`.
pub(super) async fn sealed_inboxes(client: &mut AsyncClient, name: &str) -> Result<Vec<String>, ClientError> {
    let mut names = Vec::new();
    let mut after = None;
    if name.is_empty() {
        after = Some(String::new());
    } else {
        names.push(name.to_owned());
    }
    while let Some(last) = after {
        let page = client.inboxes("", &last).await?;
        after = if page.more { page.inboxes.last().map(|last| last.name.clone()) } else { None };
        names.extend(page.inboxes.into_iter().map(|inbox| inbox.name).filter(|name| check_name(name).is_ok()));
    }
    let mut sealed = Vec::new();
    for names in names.chunks(RECEIVERS_MAX) {
        let seals = client.seals(names).await?;
        sealed.extend(names.iter().zip(seals).filter(|(_, seal)| !seal.is_empty()).map(|(name, _)| name.clone()));
    }
    Ok(sealed)
}

/// The grant of the client's key; `None` for an administrator.
pub(super) async fn own_grant(client: &mut AsyncClient) -> Result<Option<Grant>, ClientError> {
    Ok(client.status().await?.grant.filter(|grant| !grant.administer))
}

/// Adds the images of these records, and all derived from them. `trim` removes unneeded fields from each.
pub(super) async fn gather(
    client: &mut AsyncClient,
    mut records: BTreeSet<LogIndex>,
    members: &mut FamilyMembers,
    mut trim: impl FnMut(&mut FoundImage),
) -> Result<(), ClientError> {
    let mut unasked = Vec::from_iter(records.iter().copied());
    let mut seen = LogIndex(0);
    while !unasked.is_empty() {
        let mut query = Query::everywhere();
        query.seen = seen;
        query.made_of = unasked.split_off(unasked.len().saturating_sub(WAITING_PAGE));
        let mut rest = Some(query);
        while let Some(query) = rest {
            let page = client.find(&query).await?;
            rest = query.after(&page);
            seen = page.applied;
            for mut image in page.images {
                if records.insert(image.record) && image.results.len() + image.forwards.len() > 0 {
                    unasked.push(image.record);
                }
                trim(&mut image);
                members.insert(image.record, image);
            }
            check_count(members.len())?;
        }
    }
    Ok(())
}

/// Whether an inbox has the image, or an outbox, and the key may read it there.
pub(super) fn has_it(at: &Whereabouts, grant: Option<&Grant>) -> bool {
    match grant {
        Some(grant) => at.place.0 > 0 && grant.may_read(&at.name),
        None => at.place.0 > 0 || at.fate == Fate::Waiting,
    }
}

pub(super) fn check_count(images: usize) -> Result<(), ClientError> {
    if images <= FAMILY_MAX {
        return Ok(());
    }
    let text = format!("that concerns more than {FAMILY_MAX} images: take one range of time after the other");
    Err(ClientError::Refused { refusal: Refusal::BadRequest, text })
}
