//! Erases many images: first a plan that can be shown, then its steps.
//!
//! It keeps no progress. An image goes after all that was made of it, so after a kill the same search finds what is
//! left.

use std::collections::{BTreeMap, BTreeSet};

use proto::audit::DETAIL_BYTES_MAX;
use proto::description::Description;
use proto::error::Refusal;
use proto::finding::{Fate, Findings, FoundImage, Query, Whereabouts};
use proto::grants::Grant;
use proto::history::{HistoryAction, HistoryChange, ORIGINALS_MAX, Original};
use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::links::is_remote;
use proto::versions::Version;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::error::ClientError;
use crate::shell::administration::client::AsyncClient;
use crate::shell::administration::family::{Members, check_count, gather, has_it, own_grant};

/// What an erasure takes with the images that it is given.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reach {
    /// All that share their bytes: originals, replayed copies, and what workers have passed on.
    #[default]
    Copies,
    /// Also their results and outputs, and whatever was made of those.
    Derived,
}

/// An erasure that is planned or under way. Its images have no descriptions.
#[derive(Clone, Debug)]
pub struct Erasure {
    order: String,
    reach: Reach,
    grant: Option<Grant>,
    named: BTreeSet<LogIndex>, // originals
    members: Members,
    left: Vec<FoundImage>, // the last one goes next
    kept: BTreeMap<(InboxId, InboxSeq), Whereabouts>,
}

impl Erasure {
    /// Whether it reaches every inbox. A key that is no administrator's erases only in its own.
    pub fn is_everywhere(&self) -> bool {
        self.grant.is_none()
    }

    /// The images that go, the oldest first.
    pub fn images(&self) -> impl Iterator<Item = &FoundImage> {
        self.members.values().filter(|image| self.takes(image))
    }

    /// The places that these lose.
    pub fn places(&self) -> impl Iterator<Item = (&FoundImage, &Whereabouts)> {
        let all = self.images().flat_map(|image| image.receivers.iter().map(move |at| (image, at)));
        all.filter(|(_, at)| self.loses(at))
    }

    /// How many different pictures they are: those that share their bytes count once.
    pub fn pictures(&self) -> u64 {
        BTreeSet::from_iter(self.images().map(|image| image.original_record)).len() as u64
    }

    /// The results and outputs that stay, as far as the key may see them.
    pub fn remaining(&self) -> impl Iterator<Item = &FoundImage> {
        let is_derived = |image: &&FoundImage| !image.is_erased && !self.named.contains(&image.original_record);
        self.members.values().filter(is_derived).filter(|image| !self.takes(image))
    }

    /// The receivers in other clusters to which a member of the families was sent. What has crossed stays there.
    pub fn linked(&self) -> BTreeSet<&str> {
        let names = self.members.values().flat_map(|image| &image.receivers).map(|at| at.name.as_str());
        names.filter(|name| is_remote(name)).collect()
    }

    /// The places in ordered inboxes that only an administrator can erase, since other images wait before them. They
    /// show while it goes on.
    pub fn kept(&self) -> impl ExactSizeIterator<Item = &Whereabouts> {
        self.kept.values()
    }

    /// How much is still to do. It is finished at 0.
    pub fn left(&self) -> u64 {
        self.left.len() as u64
    }

    fn takes(&self, image: &FoundImage) -> bool {
        !image.is_erased
            && (self.reach == Reach::Derived || self.named.contains(&image.original_record))
            && (self.is_everywhere() || image.receivers.iter().any(|at| self.loses(at)))
    }

    fn loses(&self, at: &Whereabouts) -> bool {
        has_it(at, self.grant.as_ref()) && !self.kept.contains_key(&(at.inbox, at.place))
    }

    fn action(&self, originals: Vec<Original>) -> HistoryAction {
        HistoryAction::EraseAll { originals, takes_derived: self.reach == Reach::Derived, order: self.order.clone() }
    }
}

/// See `AsyncClient::plan_erasure`.
pub(super) async fn plan_erasure(
    client: &mut AsyncClient,
    query: &Query,
    reach: Reach,
) -> Result<Erasure, ClientError> {
    let order = order_of(query)?;
    let mut named = BTreeSet::new();
    let mut rest = Some(query.clone());
    while let Some(query) = rest {
        let page = find_to_erase(client, &query).await?;
        rest = query.after(&page);
        named.extend(page.images.iter().map(|image| image.original_record));
        check_count(named.len())?;
    }
    plan(client, named, &order, reach).await
}

/// See `AsyncClient::plan_erasure_of`.
pub(super) async fn plan_erasure_of(
    client: &mut AsyncClient,
    images: &[FoundImage],
    order: &str,
    reach: Reach,
) -> Result<Erasure, ClientError> {
    plan(client, images.iter().map(|image| image.original_record).collect(), order, reach).await
}

/// See `AsyncClient::find_to_erase`.
pub(super) async fn find_to_erase(client: &mut AsyncClient, query: &Query) -> Result<Findings, ClientError> {
    let has_states = query.name.is_empty() && query.fates != 0;
    let mut page = if has_states { client.find_in_all(query).await? } else { client.find(query).await? };
    page.images.retain(|image| !image.is_erased);
    Ok(page)
}

/// See `AsyncClient::continue_erasure`.
pub(super) async fn continue_erasure(client: &mut AsyncClient, erasure: &mut Erasure) -> Result<(), ClientError> {
    let has_families = erasure.is_everywhere() && client.enabled >= Version::FAMILIES;
    let from = erasure.left.len().saturating_sub(if has_families { ORIGINALS_MAX } else { 1 });
    let Some(first) = erasure.left.get(from) else { return Ok(()) };
    if has_families {
        let original = |image: &FoundImage| Original { record: image.original_record, image: image.original };
        let action = erasure.action(erasure.left[from..].iter().map(original).collect());
        client.change_history(HistoryChange::of_cluster(action)).await?;
    } else if erasure.is_everywhere() {
        client.erase(first).await?;
    } else {
        for at in first.receivers.iter().filter(|at| has_it(at, erasure.grant.as_ref())) {
            let (record, image) = (first.record, first.original);
            let body = match client.enabled >= Version::FAMILIES {
                true => erasure.action(vec![Original { record, image }]),
                false => HistoryAction::Erase { record, original: image },
            };
            match client.change_history(HistoryChange { name: at.name.clone(), inbox: at.inbox, body }).await {
                Err(ClientError::Refused { refusal: Refusal::BadRequest, .. }) => {
                    erasure.kept.insert((at.inbox, at.place), at.clone());
                }
                erased => _ = erased?,
            }
        }
    }
    if from == 0 && has_families && erasure.reach == Reach::Copies {
        // Workers went on until now.
        let mut later = Members::new();
        gather(client, erasure.members.keys().copied().collect(), &mut later, forget_description).await?;
        later.into_iter().for_each(|(record, image)| _ = erasure.members.entry(record).or_insert(image));
    }
    erasure.left.truncate(from);
    Ok(())
}

async fn plan(
    client: &mut AsyncClient,
    named: BTreeSet<LogIndex>,
    order: &str,
    reach: Reach,
) -> Result<Erasure, ClientError> {
    let grant = own_grant(client).await?;
    let mut members = Members::new();
    gather(client, named.clone(), &mut members, forget_description).await?;
    let mut order = if reach == Reach::Derived { format!("--derived {order}") } else { order.to_owned() };
    order.truncate(order.floor_char_boundary(DETAIL_BYTES_MAX));
    let mut erasure = Erasure { order, reach, grant, named, members, left: Vec::new(), kept: BTreeMap::new() };
    let mut left: Vec<FoundImage> = erasure.images().cloned().collect();
    if erasure.is_everywhere() {
        left.retain(|image| image.record == image.original_record);
    } else {
        left.reverse(); // An ordered inbox gives up only its first image.
    }
    erasure.left = left;
    Ok(erasure)
}

fn forget_description(image: &mut FoundImage) {
    image.description = Description::default();
    (image.results, image.forwards) = Default::default();
}

/// A search as the arguments of `helio erase`, for the audit trail. One without a filter is refused: an unset variable
/// must not erase everything.
pub fn order_of(query: &Query) -> Result<String, ClientError> {
    let time = |ms: Option<i64>| {
        let time =
            OffsetDateTime::from_unix_timestamp(ms?.div_euclid(1000)).ok().and_then(|at| at.format(&Rfc3339).ok());
        time.or(ms.map(|ms| ms.to_string()))
    };
    let text = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
    let states = Fate::ALL.iter().filter(|fate| query.fates & fate.bit() != 0).map(Fate::to_string);
    let flags = [
        ("since", time(query.since_ms)),
        ("until", time(query.until_ms)),
        ("modified-since", time(query.modified_since_ms)),
        ("modified-until", time(query.modified_until_ms)),
        ("image", query.image.map(|image| image.to_string())),
        ("sender", text(&query.sender)),
        ("origin", query.details.origin().and_then(text)),
        ("path", text(&query.path)),
        ("content-type", text(&query.content_type)),
        ("state", text(&Vec::from_iter(states).join(","))),
        ("place", query.last.map(|last| format!("{}-{last}", query.first))),
    ];
    let labels = query.details.labels().map(|(key, value)| ("label", Some(format!("{key}={value}"))));
    let filters: String =
        labels.chain(flags).filter_map(|(flag, value)| Some(format!(" --{flag} {}", value?))).collect();
    if filters.is_empty() {
        let text = "erasing needs a filter, such as a label or a time".to_owned();
        return Err(ClientError::Refused { refusal: Refusal::BadRequest, text });
    }
    Ok(text(&query.name).unwrap_or_else(|| "--everywhere".to_owned()) + &filters)
}
