//! The historian's tasks, query by query, and what must hold for each reply.

use heliograph::administering::session::{Rpc, RpcReply};
use proto::checksum::{CRC64_EMPTY, crc64_combine};
use proto::history::{ForwardRequest, Forwarded, HistoryAction, HistoryChange};
use proto::ids::{Fingerprint, InboxId, InboxSeq, LogIndex};
use proto::pools::{GiveBackKind, InboxAction, InboxChange};
use proto::query::Query;
use proto::refusal::Refusal;
use proto::rules::Rules;

use super::model::{HistoryModel, InboxPlace};
use crate::invariants::cluster::Checks;
use crate::users::caller::SimCaller;

/// Places in one request, and in one replay.
const BATCH_PLACES: usize = 4;
const REPLAY_PLACES_MAX: usize = 7;

/// One operation of the `HistoryUser`, with its progress.
#[derive(Clone, Debug)]
pub(crate) enum HistoryTask {
    /// The model checks its records.
    Ask(Rpc),
    /// To its end, or until it has enough places for the replay.
    Find(Box<Query>, Option<ReplayTask>),
    /// Of this receiver, and what has come so far.
    Read(String, InboxPlace, Fingerprint),
    /// Opens the session, which fixes the end of the search.
    Plan(Box<Query>, ReplayTask),
    Replay(ReplayTask),
}

#[derive(Clone, Debug)]
pub(crate) struct ReplayTask {
    forwarding: ForwardRequest, // with all places
    upto: InboxSeq,
    missing: Vec<InboxSeq>,
}

impl HistoryTask {
    pub fn configure(name: &str, is_pool: bool, rules: Rules) -> HistoryTask {
        let body = InboxAction::Configure { is_pool, rules, seal: String::new(), order_by: String::new() };
        HistoryTask::Ask(Rpc::ChangeInbox(InboxChange { name: name.to_owned(), inbox: InboxId(0), body }))
    }

    pub fn change(name: &str, inbox: InboxId, body: HistoryAction) -> HistoryTask {
        HistoryTask::Ask(Rpc::ChangeHistory(HistoryChange { name: name.to_owned(), inbox, body }))
    }

    pub fn change_cluster(body: HistoryAction) -> HistoryTask {
        HistoryTask::Ask(Rpc::ChangeHistory(HistoryChange::for_cluster(body)))
    }

    /// A reviewer takes an image by its place. The lease's number says how that ends: see `decision`.
    pub fn review(name: &str, at: InboxPlace, lease: u64) -> HistoryTask {
        let (inbox, place) = at;
        let body = InboxAction::Lease { lease, lease_ms: 1000, place, done: InboxSeq(0), wait_ms: 0 };
        HistoryTask::Ask(Rpc::ChangeInbox(InboxChange { name: name.to_owned(), inbox, body }))
    }

    pub fn read(name: &str, place: InboxPlace) -> HistoryTask {
        HistoryTask::Read(name.to_owned(), place, Fingerprint { length: 0, checksum: CRC64_EMPTY })
    }

    pub fn replay(query: Box<Query>, key: u64, receivers: &[&str]) -> HistoryTask {
        let forwarding = ForwardRequest {
            sender: "historian".to_owned(),
            key: 1 << 64 | u128::from(key),
            name: query.name.clone(),
            inbox: query.inbox,
            places: Vec::new(),
            receivers: receivers.iter().map(ToString::to_string).collect(),
            is_send_only: false,
        };
        HistoryTask::Plan(query, ReplayTask { forwarding, upto: InboxSeq(0), missing: Vec::new() })
    }

    pub fn query(&self) -> Rpc {
        match self {
            HistoryTask::Ask(request) => request.clone(),
            HistoryTask::Find(query, _) => Rpc::Query(query.clone()),
            HistoryTask::Read(name, place, read) => Rpc::PeekHistory(name.clone(), place.1, read.length),
            HistoryTask::Plan(_, replay) | HistoryTask::Replay(replay) => {
                let places = replay.left().take(BATCH_PLACES).collect();
                Rpc::Forward(ForwardRequest { places, ..replay.forwarding.clone() })
            }
        }
    }

    /// Returns what is left to do. `asked_at` was committed before the query.
    pub fn on_answer(
        self,
        answer: RpcReply,
        caller: &SimCaller,
        asked_at: LogIndex,
        model: &HistoryModel,
    ) -> Option<HistoryTask> {
        match (self, answer) {
            (HistoryTask::Ask(Rpc::ChangeInbox(change)), RpcReply::InboxChanged(changed))
                if changed.leased.is_some() =>
            {
                Some(HistoryTask::Ask(Rpc::ChangeInbox(InboxChange { body: decision(&change.body)?, ..change })))
            }
            (task @ HistoryTask::Ask(_), RpcReply::InboxChanged(changed)) => {
                if changed.is_unfinished {
                    Some(task)
                } else {
                    None
                }
            }
            (HistoryTask::Ask(_), _) => None,
            (HistoryTask::Plan(mut query, replay), RpcReply::Forwarded(forwarded)) => {
                query.seen = LogIndex(forwarded.session.0);
                query.before = Some(query.seen);
                Some(HistoryTask::Find(query, Some(replay)))
            }
            (HistoryTask::Find(query, replay), RpcReply::Findings(page)) => {
                model.check_findings(&query, if query.seen.0 == 0 { asked_at } else { query.seen }, &page);
                let rest = query.after(&page).map(Box::new);
                let Some(mut replay) = replay else { return Some(HistoryTask::Find(rest?, None)) };
                let places = &mut replay.forwarding.places;
                places.extend(page.images.iter().map(|image| image.place()));
                places.truncate(REPLAY_PLACES_MAX);
                places.sort_unstable();
                match rest {
                    Some(rest) if places.len() < REPLAY_PLACES_MAX => Some(HistoryTask::Find(rest, Some(replay))),
                    _ => Some(HistoryTask::Replay(replay)),
                }
            }
            (HistoryTask::Replay(mut replay), RpcReply::Forwarded(forwarded)) => {
                replay.note(forwarded, model);
                if replay.left().count() > 0 { Some(HistoryTask::Replay(replay)) } else { None }
            }
            (HistoryTask::Read(name, place, mut read), RpcReply::Peeked) => {
                // The name may have another inbox on that node.
                let placed = caller.placed.as_ref().filter(|placed| placed.inbox == place.0)?;
                let facts = caller.facts.expect("a piece has bytes");
                let image = model.image_at(place);
                assert_eq!(placed.image.details, *image.description.details(), "the details of {place:?}");
                read.length += u64::from(facts.length);
                read.checksum = crc64_combine(read.checksum, facts.crc64, facts.length.into());
                if read.length < image.fingerprint.length {
                    return Some(HistoryTask::Read(name, place, read));
                }
                assert_eq!(read, image.fingerprint, "wrong bytes were read at {place:?}");
                None
            }
            (task, answer) => panic!("{task:?} was answered by {answer:?}"),
        }
    }

    /// A refusal ends a task, and needs a reason.
    pub fn check_refusal(&self, refusal: Refusal, checks: &Checks) {
        let is_justified = match (self, refusal) {
            (HistoryTask::Ask(Rpc::PreviewHistory(..)), Refusal::UnknownReceiver) => true,
            // A name that was registered anew may have a shorter image at the place (seed 554000541).
            (_, Refusal::UnknownReceiver) | (HistoryTask::Read(..), Refusal::BadRequest) => {
                self.inbox().is_some_and(|inbox| checks.state().inboxes().name_of(inbox).is_none())
            }
            (HistoryTask::Read(_, place, _), Refusal::NotWaiting | Refusal::Damaged) => {
                !checks.history.is_available(*place) || checks.state().inboxes().name_of(place.0).is_none()
            }
            (HistoryTask::Ask(_) | HistoryTask::Plan(..) | HistoryTask::Replay(_), Refusal::NoSpace) => true,
            (HistoryTask::Ask(Rpc::ChangeHistory(change)), Refusal::BadRequest)
                if let HistoryAction::Erase { record, .. } = change.body =>
            {
                let may_wait_behind_others = !checks.state().inboxes().is_pool(change.inbox);
                // Its row no longer names the original, so nothing proves that the request means it.
                let model = &checks.history;
                let image = model.images.get(&record);
                let is_erased_forward =
                    image.is_some_and(|it| it.owner != record && model.erased.contains_key(&it.owner));
                !change.name.is_empty()
                    && (may_wait_behind_others || is_erased_forward || model.withdrawn.contains_key(&record))
            }
            (
                HistoryTask::Ask(Rpc::ChangeHistory(change)),
                Refusal::NotWaiting | Refusal::NotPermitted | Refusal::BadRequest,
            ) if let HistoryAction::Undo { place, result, .. } = change.body => {
                let place = (change.inbox, place);
                let model = &checks.history;
                let is_wrong = model.undo_of(place).as_ref() != Some(&change.body);
                let was_lost = model.found.contains(&model.image_at(place).owner);
                is_wrong
                    || refusal == Refusal::NotWaiting && (result.is_some() || was_lost || !model.is_available(place))
            }
            _ => false,
        };
        assert!(is_justified, "{refusal:?} answers {self:?}");
    }

    fn inbox(&self) -> Option<InboxId> {
        match self {
            HistoryTask::Ask(Rpc::ChangeHistory(change)) => Some(change.inbox),
            HistoryTask::Ask(_) => None,
            HistoryTask::Find(query, _) | HistoryTask::Plan(query, _) => Some(query.inbox),
            HistoryTask::Read(_, place, _) => Some(place.0),
            HistoryTask::Replay(replay) => Some(replay.forwarding.inbox),
        }
    }
}

/// The reviewer finishes the image, rejects it, or keeps it: to send it on, or until the lease runs out.
fn decision(lease: &InboxAction) -> Option<InboxAction> {
    let &InboxAction::Lease { lease, place, .. } = lease else { return None };
    match lease % 3 {
        0 => Some(InboxAction::Done { places: vec![place] }),
        1 => Some(InboxAction::GiveBack { lease, how: GiveBackKind::Reject, reason: "blurred".to_owned() }),
        _ => None,
    }
}

impl ReplayTask {
    fn left(&self) -> impl Iterator<Item = InboxSeq> {
        self.forwarding.places.iter().copied().filter(|place| *place > self.upto && !self.missing.contains(place))
    }

    /// Another process may have the same plan, and may have left out what it found missing.
    fn note(&mut self, reply: Forwarded, model: &HistoryModel) {
        let ForwardRequest { inbox, ref places, .. } = self.forwarding;
        let done = model.forwarded.get(&reply.session).map_or(&[][..], Vec::as_slice);
        assert!(done.iter().all(|place| places.contains(place)), "{done:?} were forwarded for {self:?}");
        assert!(reply.upto.0 == 0 || done.contains(&reply.upto), "{reply:?}, but only {done:?} were forwarded");
        for place in &reply.missing {
            assert!(!done.contains(place), "place {place} was forwarded, and is reported as missing");
        }
        let skipped = places.iter().filter(|place| **place <= reply.upto && !done.contains(place));
        for &place in skipped.chain(&reply.missing) {
            assert!(!model.is_available((inbox, place)), "place {place} is left out of {self:?}: {reply:?}");
        }
        self.upto = self.upto.max(reply.upto);
        self.missing.extend(reply.missing);
    }
}
