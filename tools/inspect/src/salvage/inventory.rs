//! Merges the catalogs of all directories into one list of images to salvage.
//!
//! An image is left out only on evidence: a record of these very bytes is finished, or the snapshot of each node that
//! has them is done with their id. Another node's snapshot proves nothing, since its log may have diverged.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::description::Description;
use proto::ids::{ClusterId, InboxId, ObjectId};
use proto::links::{is_outbox, is_remote, link_of};
use proto::ring::Member;
use proto::routes::Route;

use super::catalog::{DeliveryState, InboxCopy, InboxCopyKey, RecordedImage, RecordedInbox, SalvageCatalog};
use super::chunks::SalvagedChunks;
use super::directory::{self, SalvageDirectory};
use super::log::{self, SalvagedLog};
use super::replay::replay;
use super::{erasures, owners, snapshots, undos};
use crate::error::Error;

/// Stands for a sender or receiver whose record is lost.
pub const UNKNOWN: &str = "unknown";

pub struct Salvage {
    pub cluster: ClusterId,
    /// By name.
    pub inboxes: Vec<SalvagedInbox>,
    pub routes: Vec<Arc<Route>>,
    /// Why accepted images may be unknown.
    pub gap: Option<String>,
    pub chunks: SalvagedChunks,
    /// Images that are left out although they are, or may be, retained.
    pub retained_left_out: u64,
    /// Whether images are left out because they were erased.
    pub has_erased: bool,
}

/// Which images are listed beside those that may wait.
#[derive(Clone, Copy)]
pub struct SalvageScope {
    pub retained: bool,
    /// All that are intact.
    pub all: bool,
}

pub struct SalvagedInbox {
    pub receiver: RecordedInbox,
    /// In the order in which they were accepted.
    pub copies: Vec<InboxCopy>,
}

impl Salvage {
    /// Reads all directories, and lists their images. Erased images are never listed.
    pub fn read(directories: &[SalvageDirectory], scope: SalvageScope) -> Result<Salvage, Error> {
        let cluster = directory::cluster_of(directories)?;
        let chunks = SalvagedChunks::find(directories);
        let objects = chunks.held.iter().flatten().copied().collect();
        let mut logs: Vec<SalvagedLog> = directories.iter().map(SalvagedLog::read).collect();
        log::compare(&mut logs);
        let mut catalogs = Vec::new();
        for (directory, log) in directories.iter().zip(&mut logs) {
            let (base, later) = snapshots::read(directory, log, cluster);
            let mut catalog = replay(&base, &later, log, &objects);
            let is_own = |other: &SalvageDirectory| other.path == directory.path || directory.has_drive(&other.path);
            let own = directories.iter().zip(&chunks.held).filter(|(other, _)| is_own(other));
            erasures::note(&mut catalog, log, own.flat_map(|(_, held)| held).copied());
            undos::note(&mut catalog, log);
            catalogs.push(catalog);
        }
        let snapshots = directories.iter().flat_map(|directory| &directory.snapshots).map(|part| part.number);
        let last = logs.iter().map(SalvagedLog::last).chain(snapshots).max().unwrap_or(0);
        let gap = gap(directories, &logs, &catalogs, last);

        let mut copies = recorded(&catalogs, last, gap.is_some());
        let unknown = RecordedInbox { name: UNKNOWN.to_owned(), ..RecordedInbox::default() };
        copies.extend(unrecorded(directories, &catalogs, &chunks).map(|copy| (unknown.clone(), copy)));
        let mut inboxes = registered(&catalogs);
        let erased = erased(&catalogs);
        owners::find(copies.iter_mut().map(|(_, copy)| copy), &chunks, &erased);
        undos::withdraw(&mut copies, &catalogs);
        let mut retained_left_out = 0;
        let mut has_erased = false;
        for (receiver, mut copy) in copies {
            if erased.contains(&copy.image.bytes()) {
                copy.state = DeliveryState::Erased;
            }
            has_erased |= copy.state == DeliveryState::Erased;
            // Its receiver may have got only a notice.
            let was_damaged = catalogs.iter().any(|catalog| catalog.damaged.contains(&copy.image.object));
            if was_damaged && copy.state == DeliveryState::Received {
                copy.state = DeliveryState::Finished;
            }
            let is_intact = || chunks.verify(&copy.image.bytes()).is_some();
            let is_listed = match copy.state {
                DeliveryState::Erased => false,
                DeliveryState::Finished => (scope.all || was_damaged) && is_intact(),
                DeliveryState::Retained if scope.retained => true,
                DeliveryState::Retained | DeliveryState::Received => (scope.retained || scope.all) && is_intact(),
                // If every record is known, the rest of an image that never had a place is no loss.
                DeliveryState::Doubtful => gap.is_some() || copy.place.is_some() || is_intact(),
                DeliveryState::Waiting => true,
            };
            if is_listed {
                let inbox =
                    inboxes.entry(receiver.name.clone()).or_insert(SalvagedInbox { receiver, copies: Vec::new() });
                inbox.copies.push(copy);
            } else if copy.state.may_be_retained() {
                retained_left_out += 1;
            }
        }
        for inbox in inboxes.values_mut() {
            inbox.copies.sort_by_key(|copy| copy.image.index);
        }
        let newest =
            catalogs.iter().max_by_key(|catalog| (catalog.exact_upto.max(catalog.routes_revision), catalog.exact_upto));
        let routes = newest.iter().flat_map(|catalog| catalog.routes.values()).cloned().collect();
        Ok(Salvage {
            cluster,
            routes,
            inboxes: inboxes.into_values().collect(),
            gap,
            chunks,
            retained_left_out,
            has_erased,
        })
    }
}

/// Identifies an image in its inbox, whichever directories a run is given.
pub fn label_of(image: &RecordedImage) -> String {
    format!("{}-{:016x}", id_of(&image.object), image.key(InboxId(0)).content)
}

fn id_of(object: &ObjectId) -> String {
    format!("{}-{:016x}", object.image, object.fingerprint.checksum)
}

/// The local inboxes, as the longest complete log knows them.
fn registered(catalogs: &[SalvageCatalog]) -> BTreeMap<String, SalvagedInbox> {
    let mut inboxes = BTreeMap::new();
    let Some(catalog) = catalogs.iter().max_by_key(|catalog| catalog.exact_upto) else { return inboxes };
    for (id, receiver) in &catalog.receivers {
        if !catalog.unregistered.contains(id) && link_of(&receiver.name).is_none() {
            let empty = SalvagedInbox { receiver: receiver.clone(), copies: Vec::new() };
            let inbox = inboxes.entry(receiver.name.clone()).or_insert(empty);
            if !receiver.seal.is_empty() {
                inbox.receiver.seal.clone_from(&receiver.seal);
            }
        }
    }
    inboxes
}

/// The bytes of all erased images. The row of an erased forward no longer names them, but an older one may.
fn erased(catalogs: &[SalvageCatalog]) -> BTreeSet<ObjectId> {
    let mut erased: BTreeSet<ObjectId> = catalogs.iter().flat_map(|catalog| &catalog.erased).copied().collect();
    for image in images_of(catalogs) {
        if erased.contains(&image.object) {
            erased.insert(image.bytes());
        }
    }
    erased
}

fn images_of(catalogs: &[SalvageCatalog]) -> impl Iterator<Item = &Arc<RecordedImage>> {
    catalogs.iter().flat_map(|catalog| catalog.images.values()).map(|status| &status.image)
}

/// What each catalog says about each image. An image that has lost its description gets it from another catalog, or it
/// would be saved twice.
fn views_of(catalogs: &[SalvageCatalog]) -> BTreeMap<InboxCopyKey, Vec<(&SalvageCatalog, InboxCopy)>> {
    let is_nameless = |image: &RecordedImage| image.description == Description::default();
    let named = images_of(catalogs).filter(|image| !is_nameless(image));
    let names =
        LazyCell::new(|| BTreeMap::from_iter(named.map(|image| ((image.described, image.object.fingerprint), image))));
    let mut known: BTreeMap<InboxCopyKey, Vec<_>> = BTreeMap::new();
    for catalog in catalogs {
        for (key, status) in &catalog.images {
            let mut view = status.clone();
            if is_nameless(&view.image)
                && let Some(named) = names.get(&(view.image.described, key.object.fingerprint))
            {
                Arc::make_mut(&mut view.image).description = named.description.clone();
            }
            known.entry(view.image.key(key.inbox)).or_default().push((catalog, view));
        }
    }
    known
}

/// The sources of the forwards that no catalog could follow: each place, and `None` for the unknown places of its
/// inbox.
fn unfollowed(catalogs: &[SalvageCatalog]) -> BTreeSet<(InboxId, Option<u64>)> {
    let exact_upto = catalogs.iter().map(|catalog| catalog.exact_upto).max().unwrap_or(0);
    let known = LazyCell::new(|| BTreeSet::from_iter(images_of(catalogs).map(|image| image.object.image)));
    let all = catalogs.iter().flat_map(|catalog| &catalog.unfollowed);
    let left = all.filter(|(index, image, _)| *index > exact_upto && !known.contains(image));
    left.flat_map(|&(.., (inbox, place))| [(inbox, Some(place.0)), (inbox, None)]).collect()
}

/// Every image with a record, for each of its receivers. The catalog with the latest certain state decides.
fn recorded(catalogs: &[SalvageCatalog], last: u64, has_gap: bool) -> Vec<(RecordedInbox, InboxCopy)> {
    let unfollowed = unfollowed(catalogs);
    let mut copies = Vec::new();
    for (key, mut views) in views_of(catalogs) {
        views.sort_by_key(|(_, view)| {
            (view.state != DeliveryState::Doubtful, view.upto, view.place.is_some(), view.state)
        });
        views.reverse();
        let mut copy = views[0].1.clone();
        let is_erased = views.iter().any(|(_, view)| view.state == DeliveryState::Erased);
        let may_be_source = unfollowed.contains(&(key.inbox, copy.place));
        copy.state = match copy.state {
            // It stands in for its forward, which may wait in another inbox.
            need if may_be_source && (is_erased || need.may_be_retained()) => DeliveryState::Doubtful,
            // A forward whose record is lost may also still need it.
            _ if is_erased && has_gap => DeliveryState::Finished,
            _ if is_erased => DeliveryState::Erased,
            DeliveryState::Waiting if copy.upto < last => DeliveryState::Doubtful,
            DeliveryState::Retained if copy.upto < last => DeliveryState::Received,
            need => need,
        };
        if let Some((_, named)) = views.iter().find(|(_, view)| view.image.sender.is_some()) {
            copy.image = named.image.clone();
        }
        // Only a catalog that has this image can say what its ids mean.
        let receiver_of = |inbox: &InboxId| views.iter().find_map(|(catalog, _)| catalog.receivers.get(inbox));
        let unknown = || RecordedInbox { name: format!("{UNKNOWN}-{}", key.inbox.0), ..RecordedInbox::default() };
        let receivers = match receiver_of(&key.inbox).filter(|_| !is_erased) {
            None => vec![unknown()],
            // Its images wait in an outbox.
            Some(remote) if is_remote(&remote.name) => Vec::new(),
            Some(outbox) if is_outbox(&outbox.name) => {
                let is_behind =
                    |other: &&RecordedInbox| is_remote(&other.name) && link_of(&other.name) == link_of(&outbox.name);
                let behind: Vec<_> =
                    copy.image.receivers.iter().filter_map(receiver_of).filter(is_behind).cloned().collect();
                if behind.is_empty() { vec![unknown()] } else { behind }
            }
            Some(local) => vec![local.clone()],
        };
        copies.extend(receivers.into_iter().map(|receiver| (receiver, copy.clone())));
    }
    copies
}

/// Every image of which there are only chunks.
fn unrecorded(
    directories: &[SalvageDirectory],
    catalogs: &[SalvageCatalog],
    chunks: &SalvagedChunks,
) -> impl Iterator<Item = InboxCopy> {
    let recorded: BTreeSet<ObjectId> =
        catalogs.iter().flat_map(|catalog| catalog.images.keys()).map(|key| key.object).collect();
    let mut needs = BTreeMap::new();
    for (holder, held) in chunks.held.iter().enumerate() {
        let mut owners =
            Vec::from_iter((0..directories.len()).filter(|at| directories[*at].has_drive(&directories[holder].path)));
        if owners.is_empty() {
            owners.push(holder);
        }
        for object in held.difference(&recorded) {
            let need = needs.entry(*object).or_insert(DeliveryState::Finished);
            if owners.iter().any(|owner| !catalogs[*owner].decided.contains(object)) {
                *need = DeliveryState::Doubtful;
            }
        }
    }
    needs.into_iter().map(|(object, need)| {
        let image = RecordedImage {
            object,
            original: object.image,
            description: Description::named(&id_of(&object)),
            ..RecordedImage::default()
        };
        InboxCopy::new(&Arc::new(image), need)
    })
}

fn gap(
    directories: &[SalvageDirectory],
    logs: &[SalvagedLog],
    catalogs: &[SalvageCatalog],
    last: u64,
) -> Option<String> {
    if logs.iter().any(|log| log.fork.is_some()) {
        return Some("the cluster had two histories".to_owned());
    }
    let Some(longest) = catalogs.iter().max_by_key(|catalog| catalog.exact_upto).filter(|_| last > 0) else {
        return Some("no log or snapshot can be read".to_owned());
    };
    if longest.exact_upto < last {
        return Some(format!("log entry {} is damaged or missing", longest.exact_upto + 1));
    }
    // Every committed entry is in the logs of a majority of the voters, so any other majority has it at least once.
    let whole =
        || directories.iter().zip(logs).filter(|(_, log)| log.has_end).filter_map(|(dir, _)| dir.identity.as_ref());
    let is_here =
        |voter: &&Arc<Member>| whole().any(|own| own.node == voter.node && own.incarnation() == voter.incarnation);
    let voters = || longest.ring.members().iter().filter(|member| member.voter);
    let found = voters().filter(is_here).count();
    let all = voters().count();
    if found * 2 <= all {
        Some(format!("the logs of only {found} of {all} voters are here with an intact end"))
    } else {
        None
    }
}
