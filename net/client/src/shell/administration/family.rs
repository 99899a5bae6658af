//! Searches that span inboxes: all that a key may read, and the family of an image.

use std::collections::{BTreeMap, BTreeSet};

use client_macros::blocking;
use proto::error::Refusal;
use proto::finding::{Fate, Findings, FoundImage, Query, Whereabouts};
use proto::grants::Grant;
use proto::ids::LogIndex;
use proto::limits::{RECEIVERS_MAX, WAITING_PAGE};
use proto::name::check_name;
use proto::versions::Version;

use crate::error::ClientError;
use crate::shell::administration::client::{AsyncClient, Client};

/// Images that one call collects.
pub(super) const FAMILY_MAX: usize = 1_000_000;

/// Images by their records.
pub(super) type Members = BTreeMap<LogIndex, FoundImage>;

#[blocking(Client)]
impl AsyncClient {
    /// As `find` with `Query::everywhere`, but only in the inboxes that the key may read. `Query::fates` counts here.
    /// Each image lists just the inboxes in which it fits. The places of erased images are left out.
    pub async fn find_in_all(&mut self, query: &Query) -> Result<Findings, ClientError> {
        let grant = self.own_grant().await?;
        let mut asked = query.clone();
        asked.fates = 0;
        let mut page = self.find(&asked).await?;
        page.images.retain_mut(|image| {
            image
                .receivers
                .retain(|at| has_it(at, grant.as_ref()) && (query.fates == 0 || query.fates & at.fate.bit() != 0));
            !image.receivers.is_empty() && !image.is_erased
        });
        Ok(page)
    }

    /// The originals of these images, and all that was made of those: forwards, results and outputs, through any number
    /// of pools. Each comes once, the oldest first, as far as the cluster has it and the key may see it.
    pub async fn family_of(&mut self, images: &[FoundImage]) -> Result<Vec<FoundImage>, ClientError> {
        let mut members = Members::new();
        self.gather(images.iter().map(|image| image.original_record).collect(), &mut members, |_| ()).await?;
        Ok(members.into_values().collect())
    }

    /// The inboxes with a public key: no filter sees the details of their images. Only `name` is looked at, or with an
    /// empty one all that the key may read.
    pub async fn sealed_inboxes(&mut self, name: &str) -> Result<Vec<String>, ClientError> {
        let mut names = Vec::from_iter(Some(name.to_owned()).filter(|name| !name.is_empty()));
        let mut after = name.is_empty().then(String::new);
        while let Some(last) = after {
            let page = self.inboxes("", &last).await?;
            after = page.inboxes.last().filter(|_| page.more).map(|last| last.name.clone());
            names.extend(page.inboxes.into_iter().map(|inbox| inbox.name).filter(|name| check_name(name).is_ok()));
        }
        let mut sealed = Vec::new();
        for names in names.chunks(RECEIVERS_MAX) {
            let seals = self.seals(names).await?;
            sealed.extend(names.iter().zip(seals).filter(|(_, seal)| !seal.is_empty()).map(|(name, _)| name.clone()));
        }
        Ok(sealed)
    }

    /// `None` for a key that may do everything.
    pub(super) async fn own_grant(&mut self) -> Result<Option<Grant>, ClientError> {
        Ok(self.status().await?.grant.filter(|grant| !grant.administer))
    }

    /// Adds the images of these records, and all that was made of them. `trim` takes from each what is not needed.
    pub(super) async fn gather(
        &mut self,
        mut records: BTreeSet<LogIndex>,
        members: &mut Members,
        trim: fn(&mut FoundImage),
    ) -> Result<(), ClientError> {
        // An older cluster has no index. There one pass finds all, since an image comes after what it was made of.
        let has_index = self.enabled >= Version::FAMILIES || self.ask_enabled().await? >= Version::FAMILIES;
        let mut unasked = Vec::from_iter(records.iter().copied());
        let mut seen = LogIndex(0);
        while let Some(&first) = unasked.first() {
            let mut query = Query::everywhere();
            query.seen = seen;
            if has_index {
                query.made_of = unasked.split_off(unasked.len().saturating_sub(WAITING_PAGE));
            } else {
                query.first = first.0;
                unasked.clear();
            }
            let mut rest = Some(query);
            while let Some(query) = rest {
                let page = self.find(&query).await?;
                (rest, seen) = (query.after(&page), page.applied);
                for mut image in page.images {
                    let parents = [image.input, Some(image.original_record)];
                    if !has_index && !parents.iter().flatten().any(|record| records.contains(record)) {
                        continue;
                    }
                    if records.insert(image.record) && has_index && image.results.len() + image.forwards.len() > 0 {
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
