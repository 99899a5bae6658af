//! Joins what all directories know into one list of pictures.
//!
//! A picture is left out only on evidence: a record of these very bytes is finished, or the snapshot of each node that has them is
//! done with their id. Another node's snapshot proves nothing, since it may be of another history.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::description::Description;
use proto::ids::{ClusterId, InboxId, ObjectId};
use proto::links::{is_outbox, is_remote, link_of};
use proto::ring::Member;
use proto::routes::Route;

use super::chunks::Chunks;
use super::directory::{self, Directory};
use super::history::{History, Image, Key, Need, Receiver, Standing};
use super::log::{self, Log};
use super::replay::replay;
use super::{erasures, owners, snapshots, undos};
use crate::error::Error;

/// Stands for a sender or receiver whose record is lost.
pub const UNKNOWN: &str = "unknown";

pub struct Remains {
    pub cluster: ClusterId,
    /// By name.
    pub inboxes: Vec<Inbox>,
    pub routes: Vec<Arc<Route>>,
    /// Why accepted images may be unknown.
    pub gap: Option<String>,
    pub chunks: Chunks,
    /// Pictures that are left out although they are, or may be, retained.
    pub retained_left_out: u64,
    /// Whether pictures are left out because they were erased.
    pub has_erased: bool,
}

/// Which pictures are listed beside those that may wait.
#[derive(Clone, Copy)]
pub struct Wanted {
    pub retained: bool,
    /// All that are intact.
    pub all: bool,
}

pub struct Inbox {
    pub receiver: Receiver,
    /// In the order in which they were accepted.
    pub pictures: Vec<Standing>,
}

impl Remains {
    /// Erased pictures are never listed.
    pub fn read(directories: &[Directory], wanted: Wanted) -> Result<Remains, Error> {
        let cluster = directory::cluster_of(directories)?;
        let chunks = Chunks::find(directories);
        let objects = chunks.held.iter().flatten().copied().collect();
        let mut logs: Vec<Log> = directories.iter().map(Log::read).collect();
        log::compare(&mut logs);
        let mut histories = Vec::new();
        for (directory, log) in directories.iter().zip(&mut logs) {
            let (base, later) = snapshots::read(directory, log, cluster);
            let mut history = replay(&base, &later, log, &objects);
            let is_own = |other: &Directory| other.path == directory.path || directory.has_drive(&other.path);
            let own = directories.iter().zip(&chunks.held).filter(|(other, _)| is_own(other));
            erasures::note(&mut history, log, own.flat_map(|(_, held)| held).copied());
            undos::note(&mut history, log);
            histories.push(history);
        }
        let snapshots = directories.iter().flat_map(|directory| &directory.snapshots).map(|part| part.number);
        let last = logs.iter().map(Log::last).chain(snapshots).max().unwrap_or(0);
        let gap = gap(directories, &logs, &histories, last);

        let mut pictures = recorded(&histories, last, gap.is_some());
        let unknown = Receiver { name: UNKNOWN.to_owned(), ..Receiver::default() };
        pictures.extend(unrecorded(directories, &histories, &chunks).map(|picture| (unknown.clone(), picture)));
        let mut inboxes = registered(&histories);
        let erased = erased(&histories);
        owners::find(pictures.iter_mut().map(|(_, picture)| picture), &chunks, &erased);
        undos::withdraw(&mut pictures, &histories);
        let mut retained_left_out = 0;
        let mut has_erased = false;
        for (receiver, mut picture) in pictures {
            if erased.contains(&picture.image.bytes()) {
                picture.need = Need::Erased;
            }
            has_erased |= picture.need == Need::Erased;
            // Its receiver may have got only a notice.
            let was_damaged = histories.iter().any(|history| history.damaged.contains(&picture.image.object));
            if was_damaged && picture.need == Need::Received {
                picture.need = Need::Finished;
            }
            let is_intact = || chunks.verify(&picture.image.bytes()).is_some();
            let is_listed = match picture.need {
                Need::Erased => false,
                Need::Finished => (wanted.all || was_damaged) && is_intact(),
                Need::Retained if wanted.retained => true,
                Need::Retained | Need::Received => (wanted.retained || wanted.all) && is_intact(),
                // If every record is known, the rest of an image that never had a place is no loss.
                Need::Doubtful => gap.is_some() || picture.place.is_some() || is_intact(),
                Need::Waiting => true,
            };
            if is_listed {
                let inbox = inboxes.entry(receiver.name.clone()).or_insert(Inbox { receiver, pictures: Vec::new() });
                inbox.pictures.push(picture);
            } else if picture.need.may_be_retained() {
                retained_left_out += 1;
            }
        }
        for inbox in inboxes.values_mut() {
            inbox.pictures.sort_by_key(|picture| picture.image.index);
        }
        let newest = histories
            .iter()
            .max_by_key(|history| (history.exact_upto.max(history.routes_revision), history.exact_upto));
        let routes = newest.iter().flat_map(|history| history.routes.values()).cloned().collect();
        Ok(Remains {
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

/// Identifies a picture in its inbox, whichever directories a run is given.
pub fn label_of(image: &Image) -> String {
    format!("{}-{:016x}", id_of(&image.object), image.key(InboxId(0)).content)
}

fn id_of(object: &ObjectId) -> String {
    format!("{}-{:016x}", object.image, object.fingerprint.checksum)
}

/// The local names, as the longest history knows them.
fn registered(histories: &[History]) -> BTreeMap<String, Inbox> {
    let mut inboxes = BTreeMap::new();
    let Some(history) = histories.iter().max_by_key(|history| history.exact_upto) else { return inboxes };
    for (id, receiver) in &history.receivers {
        if !history.unregistered.contains(id) && link_of(&receiver.name).is_none() {
            let empty = Inbox { receiver: receiver.clone(), pictures: Vec::new() };
            let inbox = inboxes.entry(receiver.name.clone()).or_insert(empty);
            if !receiver.seal.is_empty() {
                inbox.receiver.seal.clone_from(&receiver.seal);
            }
        }
    }
    inboxes
}

/// The bytes of all erased images. The row of an erased forward no longer names them, but an older one may.
fn erased(histories: &[History]) -> BTreeSet<ObjectId> {
    let mut erased: BTreeSet<ObjectId> = histories.iter().flat_map(|history| &history.erased).copied().collect();
    for image in images_of(histories) {
        if erased.contains(&image.object) {
            erased.insert(image.bytes());
        }
    }
    erased
}

fn images_of(histories: &[History]) -> impl Iterator<Item = &Arc<Image>> {
    histories.iter().flat_map(|history| history.images.values()).map(|standing| &standing.image)
}

/// What each history says about each image. One that has lost its description gets it from another, or it would be saved twice.
fn views_of(histories: &[History]) -> BTreeMap<Key, Vec<(&History, Standing)>> {
    let is_nameless = |image: &Image| image.description == Description::default();
    let named = images_of(histories).filter(|image| !is_nameless(image));
    let names =
        LazyCell::new(|| BTreeMap::from_iter(named.map(|image| ((image.described, image.object.fingerprint), image))));
    let mut known: BTreeMap<Key, Vec<_>> = BTreeMap::new();
    for history in histories {
        for (key, standing) in &history.images {
            let mut view = standing.clone();
            if is_nameless(&view.image)
                && let Some(named) = names.get(&(view.image.described, key.object.fingerprint))
            {
                Arc::make_mut(&mut view.image).description = named.description.clone();
            }
            known.entry(view.image.key(key.inbox)).or_default().push((history, view));
        }
    }
    known
}

/// The sources of the forwards that no history could follow: each place, and `None` for the unknown places of its inbox.
fn unfollowed(histories: &[History]) -> BTreeSet<(InboxId, Option<u64>)> {
    let exact_upto = histories.iter().map(|history| history.exact_upto).max().unwrap_or(0);
    let known = LazyCell::new(|| BTreeSet::from_iter(images_of(histories).map(|image| image.object.image)));
    let all = histories.iter().flat_map(|history| &history.unfollowed);
    let left = all.filter(|(index, image, _)| *index > exact_upto && !known.contains(image));
    left.flat_map(|&(.., (inbox, place))| [(inbox, Some(place.0)), (inbox, None)]).collect()
}

/// Every image with a record, for each of its receivers. The history that knows it for longest decides.
fn recorded(histories: &[History], last: u64, has_gap: bool) -> Vec<(Receiver, Standing)> {
    let unfollowed = unfollowed(histories);
    let mut pictures = Vec::new();
    for (key, mut views) in views_of(histories) {
        views.sort_by_key(|(_, view)| (view.need != Need::Doubtful, view.upto, view.place.is_some(), view.need));
        views.reverse();
        let mut picture = views[0].1.clone();
        let is_erased = views.iter().any(|(_, view)| view.need == Need::Erased);
        let may_be_source = unfollowed.contains(&(key.inbox, picture.place));
        picture.need = match picture.need {
            // It stands in for its forward, which may wait in another inbox.
            need if may_be_source && (is_erased || need.may_be_retained()) => Need::Doubtful,
            // So may a forward whose record is lost.
            _ if is_erased && has_gap => Need::Finished,
            _ if is_erased => Need::Erased,
            Need::Waiting if picture.upto < last => Need::Doubtful,
            Need::Retained if picture.upto < last => Need::Received,
            need => need,
        };
        if let Some((_, named)) = views.iter().find(|(_, view)| view.image.sender.is_some()) {
            picture.image = named.image.clone();
        }
        // Only a history that has this image can say what its ids mean.
        let receiver_of = |inbox: &InboxId| views.iter().find_map(|(history, _)| history.receivers.get(inbox));
        let unknown = || Receiver { name: format!("{UNKNOWN}-{}", key.inbox.0), ..Receiver::default() };
        let receivers = match receiver_of(&key.inbox).filter(|_| !is_erased) {
            None => vec![unknown()],
            // Its images wait in an outbox.
            Some(remote) if is_remote(&remote.name) => Vec::new(),
            Some(outbox) if is_outbox(&outbox.name) => {
                let is_behind =
                    |other: &&Receiver| is_remote(&other.name) && link_of(&other.name) == link_of(&outbox.name);
                let behind: Vec<_> =
                    picture.image.receivers.iter().filter_map(receiver_of).filter(is_behind).cloned().collect();
                if behind.is_empty() { vec![unknown()] } else { behind }
            }
            Some(local) => vec![local.clone()],
        };
        pictures.extend(receivers.into_iter().map(|receiver| (receiver, picture.clone())));
    }
    pictures
}

/// Every image of which there are only chunks.
fn unrecorded(directories: &[Directory], histories: &[History], chunks: &Chunks) -> impl Iterator<Item = Standing> {
    let recorded: BTreeSet<ObjectId> =
        histories.iter().flat_map(|history| history.images.keys()).map(|key| key.object).collect();
    let mut needs = BTreeMap::new();
    for (holder, held) in chunks.held.iter().enumerate() {
        let mut owners =
            Vec::from_iter((0..directories.len()).filter(|at| directories[*at].has_drive(&directories[holder].path)));
        if owners.is_empty() {
            owners.push(holder);
        }
        for object in held.difference(&recorded) {
            let need = needs.entry(*object).or_insert(Need::Finished);
            if owners.iter().any(|owner| !histories[*owner].decided.contains(object)) {
                *need = Need::Doubtful;
            }
        }
    }
    needs.into_iter().map(|(object, need)| {
        let image = Image {
            object,
            original: object.image,
            description: Description::named(&id_of(&object)),
            ..Image::default()
        };
        Standing::new(&Arc::new(image), need)
    })
}

fn gap(directories: &[Directory], logs: &[Log], histories: &[History], last: u64) -> Option<String> {
    if logs.iter().any(|log| log.fork.is_some()) {
        return Some("the cluster had two histories".to_owned());
    }
    let Some(longest) = histories.iter().max_by_key(|history| history.exact_upto).filter(|_| last > 0) else {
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
    (found * 2 <= all).then(|| format!("the logs of only {found} of {all} voters are here with an intact end"))
}
