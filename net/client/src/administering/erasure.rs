//! Erases many images: first a plan that can be shown, then its steps.
//!
//! No progress is stored. An image is erased after everything derived from it, so after a crash the same search finds
//! what is left.

use std::collections::{BTreeMap, BTreeSet};

use proto::audit::DETAIL_BYTES_MAX;
use proto::description::{Description, Details};
use proto::grants::Grant;
use proto::history::{HistoryAction, HistoryChange, ORIGINALS_MAX, OriginalImage};
use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::links::is_remote;
use proto::query::{Fate, Findings, FoundImage, Query, Whereabouts};
use proto::refusal::Refusal;

use crate::administering::client::AsyncClient;
use crate::administering::erasure_steps::{self, InboxPlaceSet, PlaceErasure, parents};
use crate::administering::family::{FamilyMembers, check_count, find_unerased, gather, has_it, own_grant};
use crate::administering::label_conflicts::{LabelConflicts, Overturned};
use crate::administering::path_checks;
use crate::error::ClientError;
use crate::files::utc;

/// Which related images an erasure also removes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErasureScope {
    /// All that share their bytes: originals, replayed copies, and what workers have passed on.
    #[default]
    Copies,
    /// Also their results and outputs, and whatever was made of those.
    Derived,
}

/// An erasure that is planned or under way. Its images have no descriptions.
#[derive(Clone, Debug)]
pub struct Erasure {
    audit_detail: String,
    scope: ErasureScope,
    grant: Option<Grant>,
    /// The inbox that the query named, or empty.
    inbox: String,
    elsewhere: Vec<Whereabouts>,
    overturned: Vec<Overturned>,
    /// The records of the matches' originals.
    named: BTreeSet<LogIndex>,
    members: FamilyMembers,
    matches: InboxPlaceSet,
    /// An administrator's remaining work; the last one is erased next.
    originals: Vec<OriginalImage>,
    /// The remaining work of any other key, in the same order.
    steps: Vec<PlaceErasure>,
    /// The original of the last completed step.
    previous: Option<LogIndex>,
    kept: BTreeMap<(InboxId, InboxSeq), Whereabouts>,
    /// The lowest place that an inbox has refused.
    blocked_from: BTreeMap<InboxId, InboxSeq>,
    /// Images that stay, so that a repeated erasure can find a kept result through them.
    held: BTreeSet<LogIndex>,
    /// The first waiting place of each ordered inbox.
    next_places: BTreeMap<InboxId, InboxSeq>,
    /// Matches before this record count as held, since a kept result's input is unknown.
    held_before: LogIndex,
}

impl Erasure {
    /// Whether it reaches every inbox. A key that is no administrator's erases only in its own.
    pub fn is_everywhere(&self) -> bool {
        self.grant.is_none()
    }

    /// The images to be erased, the oldest first.
    pub fn images(&self) -> impl Iterator<Item = &FoundImage> {
        self.members.values().filter(|image| self.takes(image))
    }

    /// The places from which these images are erased.
    pub fn places(&self) -> impl Iterator<Item = (&FoundImage, &Whereabouts)> {
        let all = self.images().flat_map(|image| image.receivers.iter().map(move |at| (image, at)));
        all.filter(|(_, at)| self.loses(at))
    }

    /// How many different images they are: those that share their bytes count once.
    pub fn distinct_images(&self) -> u64 {
        BTreeSet::from_iter(self.images().map(|image| image.original_record)).len() as u64
    }

    /// The results and outputs that stay, as far as the key may see them.
    pub fn remaining(&self) -> impl Iterator<Item = &FoundImage> {
        let is_derived = |image: &&FoundImage| !image.is_erased && !self.named.contains(&image.original_record);
        self.members.values().filter(is_derived).filter(|image| !self.takes(image))
    }

    /// The receivers in other clusters to which a member of the families was sent. Copies there are not erased.
    pub fn linked(&self) -> BTreeSet<&str> {
        let names = self.members.values().flat_map(|image| &image.receivers).map(|at| at.name.as_str());
        names.filter(|name| is_remote(name)).collect()
    }

    /// The places in ordered inboxes that only an administrator can erase, since other images wait before them. They
    /// show while it goes on, or after `dry_run`. Those for which `is_held` or `is_read_only` is true are listed, too.
    pub fn kept(&self) -> impl ExactSizeIterator<Item = &Whereabouts> {
        self.kept.values()
    }

    /// Whether a place of `kept` stays only because a result does. A repetition would not find that result without it.
    pub fn is_held(&self, at: &Whereabouts) -> bool {
        self.kept.contains_key(&(at.inbox, at.place)) && !self.is_blocked(at) && !self.is_read_only(at)
    }

    /// Whether a place of `kept` stays because the key may only read its inbox.
    pub fn is_read_only(&self, at: &Whereabouts) -> bool {
        self.grant.as_ref().is_some_and(|grant| has_it(at, Some(grant)) && !grant.may_receive(&at.name))
    }

    /// The images that fit the filter and stay, since a later stage has another value for one of its labels.
    #[doc(hidden)]
    pub fn overturned(&self) -> &[Overturned] {
        &self.overturned
    }

    /// Names the inbox in which its images were found. A plan for a search of one inbox has that already.
    #[must_use]
    #[doc(hidden)]
    pub fn within(self, inbox: &str) -> Erasure {
        let others = self.places().map(|(_, at)| at).filter(|at| at.name != inbox && at.fate != Fate::Received);
        let elsewhere = others.cloned().collect();
        Erasure { inbox: inbox.to_owned(), elsewhere, ..self }
    }

    /// If it names an inbox: the places in other inboxes whose images it would take before they are received.
    pub fn waiting_elsewhere(&self) -> &[Whereabouts] {
        &self.elsewhere
    }

    /// Refuses a plan with places in `waiting_elsewhere`, as each step does.
    pub fn check_inbox(&self) -> Result<(), ClientError> {
        let Some(first) = self.elsewhere.first() else { return Ok(()) };
        let names = BTreeSet::from_iter(self.elsewhere.iter().map(|at| &at.name));
        let more = if names.len() > 1 { " and other inboxes" } else { "" };
        let inbox = &self.inbox;
        let text = format!(
            "this erasure names '{inbox}', but would also take images that still wait in '{}'{more}. To erase them \
             there too, name no inbox: use --everywhere, or an image's id. To delete them only in '{inbox}', use \
             `helio drop`",
            first.name
        );
        Err(ClientError::Refused { refusal: Refusal::BadRequest, text })
    }

    /// Refuses a plan with more `distinct_images` than the caller expects. Call it before the first step.
    pub fn check_at_most(&self, expected: u64) -> Result<(), ClientError> {
        let distinct_images = self.distinct_images();
        if distinct_images <= expected {
            return Ok(());
        }
        let text = format!(
            "this would erase more images than the {expected} expected, namely {distinct_images}, so nothing was erased: \
             check the filters, or raise the number"
        );
        Err(ClientError::Refused { refusal: Refusal::BadRequest, text })
    }

    /// How much is still to do. It is finished at 0.
    pub fn left(&self) -> u64 {
        (self.originals.len() + self.steps.len()) as u64
    }

    /// For a dry run: ends the plan without erasing anything. `kept` then has the places that would stay, if no inbox
    /// changed meanwhile.
    #[doc(hidden)]
    pub fn dry_run(&mut self) {
        self.originals.clear();
        while let Some(step) = self.steps.pop() {
            let next = self.next_places.get(&step.at.inbox).copied();
            if self.must_keep(&step) {
                self.keep(&step);
            } else if step.at.fate == Fate::Waiting && next.is_some_and(|next| next < step.at.place) {
                self.block(&step);
            } else if next == Some(step.at.place) {
                self.next_places.insert(step.at.inbox, InboxSeq(step.at.place.0 + 1));
            }
        }
    }

    fn takes(&self, image: &FoundImage) -> bool {
        !image.is_erased
            && (self.scope == ErasureScope::Derived || self.named.contains(&image.original_record))
            && (self.is_everywhere() || image.receivers.iter().any(|at| self.loses(at)))
    }

    fn loses(&self, at: &Whereabouts) -> bool {
        has_it(at, self.grant.as_ref())
            && self.grant.as_ref().is_none_or(|grant| grant.may_receive(&at.name))
            && !self.kept.contains_key(&(at.inbox, at.place))
    }

    fn is_blocked(&self, at: &Whereabouts) -> bool {
        self.blocked_from.get(&at.inbox).is_some_and(|first| *first <= at.place)
    }

    /// Whether an earlier step has shown that this place stays.
    fn must_keep(&self, step: &PlaceErasure) -> bool {
        let original = self.members[&step.record].original_record;
        self.held.contains(&original) || step.is_match && original < self.held_before || self.is_blocked(&step.at)
    }

    /// Keeps a place that waits behind other images, and all later places of its inbox.
    fn block(&mut self, step: &PlaceErasure) {
        self.blocked_from.insert(step.at.inbox, step.at.place);
        self.keep(step);
    }

    fn keep(&mut self, step: &PlaceErasure) {
        self.kept.insert((step.at.inbox, step.at.place), step.at.clone());
        let image = &self.members[&step.record];
        if step.is_match || self.named.contains(&image.original_record) {
            return;
        }
        let mut children = vec![image];
        while let Some(child) = children.pop() {
            for parent in parents(child) {
                match self.members.get(&parent) {
                    Some(image) if self.held.insert(parent) => children.push(image),
                    Some(_) => {}
                    None if self.named.contains(&child.original_record) => {}
                    None => self.held_before = self.held_before.max(parent),
                }
            }
        }
    }

    fn action(&self, originals: Vec<OriginalImage>) -> HistoryAction {
        HistoryAction::EraseAll {
            originals,
            takes_derived: self.scope == ErasureScope::Derived,
            order: self.audit_detail.clone(),
        }
    }
}

/// See `AsyncClient::plan_erasure`.
pub(super) async fn plan_erasure(
    client: &mut AsyncClient,
    query: &Query,
    scope: ErasureScope,
) -> Result<Erasure, ClientError> {
    describe_query(query)?; // Refuses an empty filter before the search.
    let matches = find_all_to_erase(client, query).await?;
    if matches.is_empty() {
        path_checks::check_path(client, query).await?;
    }
    plan_erasure_among(client, query, &matches, scope).await
}

/// See `AsyncClient::find_all_to_erase`.
pub(super) async fn find_all_to_erase(client: &mut AsyncClient, query: &Query) -> Result<Vec<FoundImage>, ClientError> {
    let mut matches = Vec::new();
    let mut rest = Some(query.clone());
    while let Some(query) = rest {
        let mut page = find_to_erase(client, &query).await?;
        rest = query.after(&page);
        for image in &mut page.images {
            forget_description(image);
        }
        matches.append(&mut page.images);
        check_count(matches.len())?;
    }
    Ok(matches)
}

/// See `AsyncClient::plan_erasure_of`.
pub(super) async fn plan_erasure_of(
    client: &mut AsyncClient,
    images: &[FoundImage],
    audit_detail: &str,
    scope: ErasureScope,
) -> Result<Erasure, ClientError> {
    plan(client, &Query::everywhere(), images, audit_detail, scope).await
}

/// See `AsyncClient::plan_erasure_among`.
pub(super) async fn plan_erasure_among(
    client: &mut AsyncClient,
    query: &Query,
    matches: &[FoundImage],
    scope: ErasureScope,
) -> Result<Erasure, ClientError> {
    plan(client, query, matches, &describe_query(query)?, scope).await
}

/// See `AsyncClient::find_to_erase`.
pub(super) async fn find_to_erase(client: &mut AsyncClient, query: &Query) -> Result<Findings, ClientError> {
    path_checks::check_erasable(client, query).await?;
    let mut page = find_unerased(client, query).await?;
    if !query.name.is_empty()
        && let Some(grant) = own_grant(client).await?.filter(|grant| !grant.may_receive(&query.name))
    {
        let text = format!("the key {:?} may only read {:?}: ask an administrator to erase", grant.name, query.name);
        return Err(ClientError::Refused { refusal: Refusal::NotPermitted, text });
    }
    page.images.retain(|image| is_exact(image, query));
    Ok(page)
}

/// See `AsyncClient::count_other_spelling`.
pub(super) async fn count_other_spelling(client: &mut AsyncClient, query: &Query) -> Result<u64, ClientError> {
    let mut originals = BTreeSet::new();
    let mut rest = if query.details.has_booleans() { Some(query.clone()) } else { None };
    while let Some(query) = rest {
        let page = find_unerased(client, &query).await?;
        let others = page.images.iter().filter(|image| !is_exact(image, &query));
        originals.extend(others.map(|image| image.original_record));
        if check_count(originals.len()).is_err() {
            break;
        }
        rest = query.after(&page);
    }
    Ok(originals.len() as u64)
}

fn is_exact(image: &FoundImage, query: &Query) -> bool {
    !query.details.has_booleans() || image.description.details().has_exact_labels_of(&query.details)
}

/// See `AsyncClient::continue_erasure`.
pub(super) async fn continue_erasure(client: &mut AsyncClient, erasure: &mut Erasure) -> Result<(), ClientError> {
    erasure.check_inbox()?;
    if erasure.is_everywhere() { erase_originals(client, erasure).await } else { erase_place(client, erasure).await }
}

async fn erase_originals(client: &mut AsyncClient, erasure: &mut Erasure) -> Result<(), ClientError> {
    if erasure.originals.is_empty() {
        return Ok(());
    }
    let from = erasure.originals.len().saturating_sub(ORIGINALS_MAX);
    let action = erasure.action(erasure.originals[from..].to_vec());
    client.change_history(HistoryChange::for_cluster(action)).await?;
    if from == 0 && erasure.scope == ErasureScope::Copies {
        // Workers may have added results since the plan was made.
        let mut later = FamilyMembers::new();
        gather(client, erasure.members.keys().copied().collect(), &mut later, forget_description).await?;
        for (record, image) in later {
            erasure.members.entry(record).or_insert(image);
        }
    }
    erasure.originals.truncate(from);
    Ok(())
}

async fn erase_place(client: &mut AsyncClient, erasure: &mut Erasure) -> Result<(), ClientError> {
    if has_new_results(client, erasure).await? {
        add_new_members(client, erasure).await?;
    }
    let Some(step) = erasure.steps.last().cloned() else { return Ok(()) };
    let PlaceErasure { record, ref at, .. } = step;
    let FoundImage { original, original_record, .. } = erasure.members[&record];
    if erasure.must_keep(&step) {
        erasure.keep(&step);
    } else {
        let body = erasure.action(vec![OriginalImage { record, image: original }]);
        match client.change_history(HistoryChange { name: at.name.clone(), inbox: at.inbox, body }).await {
            Err(ClientError::Refused { refusal: Refusal::BadRequest, .. }) => erasure.block(&step),
            erased => _ = erased?,
        }
    }
    if erasure.steps.len() == 1 {
        add_new_members(client, erasure).await?;
    }
    // The step is removed only now, so that it is retried after an error.
    let done = erasure.steps.iter().rposition(|other| (other.at.inbox, other.at.place) == (at.inbox, at.place));
    erasure.steps.remove(done.expect("no step was removed"));
    erasure.previous = Some(original_record);
    Ok(())
}

/// Whether workers have added to the family of a match that goes next, or to the one before it. A repetition would not
/// find those results once their match has gone.
async fn has_new_results(client: &mut AsyncClient, erasure: &Erasure) -> Result<bool, ClientError> {
    let Some(next) = erasure.steps.last() else { return Ok(false) };
    if !next.is_match || erasure.scope != ErasureScope::Derived {
        return Ok(false);
    }
    let records = erasure.previous.into_iter().chain([erasure.members[&next.record].original_record]);
    let mut family = FamilyMembers::new();
    gather(client, records.collect(), &mut family, forget_description).await?;
    Ok(family.keys().any(|record| !erasure.members.contains_key(record)))
}

/// Adds the steps for all that workers have made since the plan.
async fn add_new_members(client: &mut AsyncClient, erasure: &mut Erasure) -> Result<(), ClientError> {
    let mut later = FamilyMembers::new();
    let records = erasure.members.keys().chain(&erasure.named).copied().collect();
    gather(client, records, &mut later, forget_description).await?;
    later.retain(|record, _| !erasure.members.contains_key(record));
    check_count(erasure.members.len() + later.len())?;
    add_steps(client, erasure, later).await
}

/// Adds a step for each place of `members`, for a key without administrator rights. An error changes nothing.
async fn add_steps(
    client: &mut AsyncClient,
    erasure: &mut Erasure,
    mut members: FamilyMembers,
) -> Result<(), ClientError> {
    let mut steps = erasure.steps.clone();
    for image in members.values().filter(|image| erasure.takes(image)) {
        for at in image.receivers.iter().filter(|at| erasure.loses(at)) {
            let is_match = erasure.matches.contains(&(at.inbox, at.place));
            steps.push(PlaceErasure { record: image.record, at: at.clone(), is_match });
        }
    }
    let waiting = steps.iter().filter(|step| step.at.fate == Fate::Waiting);
    let names: BTreeSet<String> = waiting.map(|step| step.at.name.clone()).collect();
    let mut next_places = BTreeMap::new();
    for name in names {
        let inbox = client.inbox(&name).await?;
        if inbox.pool.is_none() {
            next_places.insert(inbox.inbox, InboxSeq(inbox.acked.0 + 1));
        }
    }
    erasure.members.append(&mut members);
    erasure.steps = erasure_steps::sorted(steps, &erasure.members, &next_places.keys().copied().collect());
    erasure.next_places = next_places;
    Ok(())
}

/// A key cannot look up whether it was made with `--no-manage`. So this asks for a deletion that needs the same right
/// as erasing, and deletes nothing: places begin at 1.
async fn check_right(client: &mut AsyncClient, at: &Whereabouts) -> Result<(), ClientError> {
    let body = HistoryAction::DeleteRetained { upto: InboxSeq(0) };
    client.change_history(HistoryChange { name: at.name.clone(), inbox: at.inbox, body }).await.map(drop)
}

fn places_of(images: &[FoundImage]) -> InboxPlaceSet {
    images.iter().flat_map(|image| &image.receivers).map(|at| (at.inbox, at.place)).collect()
}

/// Returns the families of the `named` originals. Drops from `named` those whose later stage contradicts the labels.
async fn gather_unless_overturned(
    client: &mut AsyncClient,
    named: &mut BTreeSet<LogIndex>,
    labels: &Details,
    scope: ErasureScope,
) -> Result<(FamilyMembers, Vec<Overturned>), ClientError> {
    let mut members = FamilyMembers::new();
    let mut stages = LabelConflicts::new(labels);
    let trim = |image: &mut FoundImage| {
        stages.add(image);
        forget_description(image);
    };
    gather(client, named.clone(), &mut members, trim).await?;
    let overturned = stages.overturned(&members);
    let kept = overturned.iter().filter(|(original, _)| named.remove(original));
    let kept = Vec::from_iter(kept.map(|(_, stage)| stage.clone()));
    if !kept.is_empty() {
        members.clear();
        gather(client, named.clone(), &mut members, forget_description).await?;
    }
    if scope == ErasureScope::Derived
        && let Some(result) = members.values().find_map(|image| overturned.get(&image.original_record))
    {
        return Err(result.refusal());
    }
    Ok((members, kept))
}

/// Of `query`, only the inbox and the labels count.
async fn plan(
    client: &mut AsyncClient,
    query: &Query,
    matches: &[FoundImage],
    audit_detail: &str,
    scope: ErasureScope,
) -> Result<Erasure, ClientError> {
    let grant = own_grant(client).await?;
    if let Some(grant) = &grant
        && grant.receiving().next().is_none()
        && grant.reading().next().is_some()
    {
        let text = format!("the key {:?} may only read: ask an administrator to erase", grant.name);
        return Err(ClientError::Refused { refusal: Refusal::NotPermitted, text });
    }
    let mut named = matches.iter().map(|image| image.original_record).collect();
    let (members, overturned) = gather_unless_overturned(client, &mut named, &query.details, scope).await?;
    let mut audit_detail =
        if scope == ErasureScope::Derived { format!("--derived {audit_detail}") } else { audit_detail.to_owned() };
    audit_detail.truncate(audit_detail.floor_char_boundary(DETAIL_BYTES_MAX));
    let mut erasure = Erasure {
        audit_detail,
        scope,
        grant,
        inbox: String::new(),
        elsewhere: Vec::new(),
        overturned,
        named,
        members,
        matches: places_of(matches),
        originals: Vec::new(),
        steps: Vec::new(),
        previous: None,
        kept: BTreeMap::new(),
        blocked_from: BTreeMap::new(),
        held: BTreeSet::new(),
        next_places: BTreeMap::new(),
        held_before: LogIndex(0),
    };
    if erasure.is_everywhere() {
        let owners = erasure.images().filter(|image| image.record == image.original_record);
        erasure.originals = owners.map(|image| OriginalImage { record: image.record, image: image.original }).collect();
    } else {
        let members = std::mem::take(&mut erasure.members);
        for at in members.values().filter(|image| !image.is_erased).flat_map(|image| &image.receivers) {
            if erasure.matches.contains(&(at.inbox, at.place)) && erasure.is_read_only(at) {
                erasure.kept.insert((at.inbox, at.place), at.clone());
            }
        }
        add_steps(client, &mut erasure, members).await?;
        if let Some(step) = erasure.steps.last() {
            check_right(client, &step.at).await?;
        }
    }
    Ok(if query.name.is_empty() { erasure } else { erasure.within(&query.name) })
}

fn forget_description(image: &mut FoundImage) {
    image.description = Description::default();
    image.results = Vec::new();
    image.forwards = Vec::new();
}

/// A search as the arguments of `helio erase`, for the audit trail. One without a filter, or with an empty one, is
/// refused: an unset variable must not choose what is erased.
pub fn describe_query(query: &Query) -> Result<String, ClientError> {
    let empty_label = query.details.labels().find(|(_, value)| value.trim().is_empty());
    // `*$NAME*` becomes such a path if the variable is unset.
    let is_path_blank = !query.path.is_empty() && query.path.chars().all(|sign| sign == '*' || sign.is_whitespace());
    if empty_label.is_some() || is_path_blank {
        let filter = empty_label.map_or_else(|| "the path".to_owned(), |(key, _)| format!("the label {key}"));
        let text = format!("{filter} has no value, so nothing was erased: give one, or erase the images by their ids");
        return Err(ClientError::Refused { refusal: Refusal::BadRequest, text });
    }
    let time = |ms: Option<i64>| {
        let time = utc::from_ms(i128::from(ms?.div_euclid(1000)) * 1000).map(utc::format);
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
