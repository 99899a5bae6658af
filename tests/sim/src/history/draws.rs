//! Draws the historian's random tasks for a seed. Each task targets an image that the cluster has, so that few of them
//! have no effect.
//!
//! The historian reads, replays and deletes the history of the galleries, but leaves their waiting images to `Oracle`.

use heliograph::administering::session::Rpc;
use proto::history::{DEFAULT_RETAIN_MS, HistoryAction, HistoryLimit, OriginalImage, Retention};
use proto::ids::{InboxId, LogIndex};
use proto::inboxes::InboxDrop;
use proto::pools::{InboxAction, InboxChange};
use proto::postponed_limits::DeletionPreview;
use proto::query::{Fate, Query};
use proto::rules::Rules;

use super::model::{InboxPlace, ModelImage};
use super::tasks::HistoryTask;
use crate::invariants::cluster::Checks;
use crate::random::Random;
use crate::users::pipeline::POOLS;

/// His own inboxes: one with a receiver, one that is acknowledged by `Drop` as over HTTP, and a pool without workers.
pub(crate) const ARCHIVE: &str = "archive";
pub(crate) const ATTIC: &str = "attic";
pub(crate) const TRIAGE: &str = "triage";
pub(crate) const OWN: [&str; 3] = [ARCHIVE, ATTIC, TRIAGE];

/// `None` if the draw does not suit its image.
pub(super) fn draw_task(random: &mut Random, checks: &Checks) -> Option<HistoryTask> {
    let model = &checks.history;
    let state = checks.state();
    let is_open = |name: &str| OWN.contains(&name) || POOLS.contains(&name);
    let named = model.places().filter_map(|place| Some((state.inboxes().name_of(place.0)?, place)));
    let with_galleries = random.chance(40);
    let places: Vec<(&str, InboxPlace)> =
        named.filter(|(name, _)| is_open(name) || with_galleries && name.starts_with("gallery")).collect();
    if places.is_empty() {
        return None;
    }
    let &(name, place @ (inbox, upto)) = random.pick(&places);
    let image = model.image_at(place);
    let owner = &model.images[&image.owner];
    let may_delete =
        |place: &InboxPlace| !model.waiting.contains(place) || state.inboxes().name_of(place.0).is_some_and(is_open);
    Some(match random.within(0, 37) {
        0 => {
            let for_ms = *random.pick(&[0, 2000, 8000, DEFAULT_RETAIN_MS, DEFAULT_RETAIN_MS]);
            HistoryTask::change_cluster(HistoryAction::RetainByDefault { for_ms })
        }
        1..=3 => {
            let for_ms = if random.chance(60) { Some(random.within(0, 10) * 1000) } else { None };
            let bytes = if random.chance(40) { Some(random.within(0, 6) * image.fingerprint.length) } else { None };
            let retention = if random.chance(80) { Some(Retention::new(for_ms, bytes)) } else { None };
            let retention = retention.map(|own| own.check_consistent(None).map_or(Retention::OFF, |()| own));
            HistoryTask::change(name, inbox, HistoryAction::Retain { retention })
        }
        4 => HistoryTask::Ask(Rpc::Histories(InboxId(0))),
        5 => HistoryTask::change(name, inbox, HistoryAction::DeleteRetained { upto }),
        6 | 7 if [ARCHIVE, ATTIC].contains(&name) => {
            HistoryTask::change(name, inbox, HistoryAction::DeleteWaiting { upto })
        }
        8 | 9 if may_delete(&place) => HistoryTask::change(
            name,
            inbox,
            HistoryAction::Erase { record: model.stays[&place].record, original: owner.id },
        ),
        10 | 11 if owner.places.iter().all(may_delete) => {
            HistoryTask::change_cluster(HistoryAction::Erase { record: image.owner, original: owner.id })
        }
        12 if OWN.contains(&name) => HistoryTask::configure(name, name == TRIAGE, draw_rules(random)),
        13..=16 => receive(name, place)?,
        17..=20 => HistoryTask::read(name, place),
        21 => HistoryTask::Find(draw_query(random, "", InboxId(0), image), None),
        22..=24 => HistoryTask::Find(draw_query(random, name, inbox, image), None),
        31 | 32 => {
            let takes_derived = random.chance(70);
            let record = if takes_derived { owner.parent.unwrap_or(image.owner) } else { image.owner };
            let mut places = model.family_of(record).into_iter().flat_map(|member| &model.images[&member].places);
            let originals = vec![OriginalImage { record, image: model.images[&record].id }];
            let order = format!("order {}", random.within(0, 2));
            if !places.all(may_delete) {
                return None;
            }
            HistoryTask::change_cluster(HistoryAction::EraseAll { originals, takes_derived, order })
        }
        33 | 34 if name == TRIAGE => HistoryTask::review(name, place, random.draw() | 1),
        35 if random.chance(50) => {
            let order = format!("archive {}", random.within(0, 2));
            HistoryTask::change_cluster(HistoryAction::NoteErasure { order, images: random.within(0, 3) })
        }
        35 if POOLS.contains(&name) => {
            let id = random.within(0, 3);
            let address = format!("s3://plant/{id}");
            if random.chance(70) {
                HistoryTask::change(name, inbox, HistoryAction::NoteArchive { address, id })
            } else {
                HistoryTask::change_cluster(HistoryAction::ForgetArchive { address })
            }
        }
        35 => HistoryTask::Ask(Rpc::Audit(LogIndex(0))),
        36 => {
            let change =
                HistoryLimit { retention: Some(Retention::new(None, Some(image.fingerprint.length))), keep_ms: None };
            HistoryTask::Ask(Rpc::PreviewHistory(name.to_owned(), change, DeletionPreview::default()))
        }
        25..=30 => {
            let same = if is_open(name) { name } else { ARCHIVE };
            let mut receivers = vec![*random.pick(&[same, ARCHIVE, ATTIC, TRIAGE])];
            if random.chance(30) {
                receivers.push(ARCHIVE);
            }
            receivers.dedup();
            HistoryTask::replay(draw_query(random, name, inbox, image), random.draw(), &receivers)
        }
        _ => return None,
    })
}

/// Reviews an image, or undoes one of the last decisions: perhaps again, or with a mistake.
pub(super) fn draw_review(random: &mut Random, checks: &Checks) -> Option<HistoryTask> {
    let model = &checks.history;
    let inboxes = checks.state().inboxes();
    let (pool, _) = inboxes.inbox_of(TRIAGE)?;
    if random.chance(50) {
        let place = model.waiting.iter().rfind(|place| place.0 == pool)?;
        return Some(HistoryTask::review(TRIAGE, *place, random.draw() | 1));
    }
    let age = *random.pick(&[0, 0, 0, 1, 2]);
    let (&place, decision) = model.decisions.iter().filter(|(place, _)| place.0 == pool).nth_back(age)?;
    let mut undo = model.undo_of(place)?;
    if let HistoryAction::Undo { reviewer, result, proof: receipt, .. } = &mut undo {
        match random.within(0, 12) {
            0 => reviewer.push('2'),
            1 => *result = None,
            2 => *result = Some(model.image_at(place).id),
            3 => *receipt ^= 1,
            _ => {}
        }
    }
    let mut sent_to = decision.result.iter().flat_map(|result| &model.images[result].places);
    let is_own = sent_to.all(|place| inboxes.name_of(place.0).is_some_and(|name| OWN.contains(&name)));
    if is_own { Some(HistoryTask::change(TRIAGE, pool, undo)) } else { None }
}

/// Receives an image, if nobody else does.
pub(super) fn receive(name: &str, at: InboxPlace) -> Option<HistoryTask> {
    let (inbox, upto) = at;
    let body = InboxAction::Discard { places: vec![upto], is_received: true, lease: 0 };
    Some(HistoryTask::Ask(match name {
        ATTIC => Rpc::Drop(InboxDrop { name: name.to_owned(), inbox, upto, unregister: false }),
        TRIAGE => Rpc::ChangeInbox(InboxChange { name: name.to_owned(), inbox, body }),
        _ => return None,
    }))
}

/// 0 lifts a limit.
fn draw_rules(random: &mut Random) -> Rules {
    Rules {
        max_images: Some(*random.pick(&[0, 3, 8])),
        max_bytes: Some(*random.pick(&[0, 100_000])),
        keep_ms: Some(*random.pick(&[0, 0, 5000])),
        ..Rules::default()
    }
}

fn draw_query(random: &mut Random, name: &str, inbox: InboxId, like: &ModelImage) -> Box<Query> {
    let mut query = Box::new(Query::of(name));
    let details = like.description.details();
    query.inbox = inbox;
    query.is_backwards = random.chance(50);
    query.limit = random.within(1, 9) as u32;
    let accepted_ms = like.accepted_s.cast_signed() * 1000;
    query.since_ms = if random.chance(50) { Some(accepted_ms - random.pick(&[0, 2000, 60_000])) } else { None };
    query.until_ms = if random.chance(50) { Some(accepted_ms + random.pick(&[1000, 3000, 60_000])) } else { None };
    match random.within(0, 14) {
        0 => query.sender.clone_from(&like.sender),
        1 => query.image = Some(like.id),
        2 => query.path = format!("*{}*", random.pick(&["Card/", "1", like.description.name()])),
        3 => query.details = details.clone(),
        4 => {
            query.details = query.details.with_origin(details.origin().unwrap_or(&like.sender)).expect("it is a sender")
        }
        5 => query.modified_until_ms = Some(*random.pick(&[-1000, 0, 5000])),
        6 if !name.is_empty() => query.fates = Fate::Received.bit(),
        7 if !name.is_empty() => query.fates = Fate::Waiting.bit() | Fate::Leased.bit() | Fate::Failed.bit(),
        _ => {}
    }
    query
}
