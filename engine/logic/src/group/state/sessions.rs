//! Sessions: the queues in which senders' images are decided.
//!
//! An image is decided when it is accepted (`Ready`), refused for good (`Refused`), or its session has ended. Images of a
//! session are accepted in the order of their sequences: `next` is the first one that is not decided, and only it can be
//! accepted. What is decided is remembered until the sender's low-water mark passes it, so that a retry gets the same answer.
//! Images with idempotency keys have a session each; there, `Ready::after` keeps the order.

use std::sync::Arc;

use proto::checksum::crc64;
use proto::description::Description;
use proto::error::Refusal;
use proto::ids::{Fingerprint, Holder, ImageId, InboxId, InboxSeq, LogIndex, Sequence, SessionId};
use proto::limits::SESSION_WINDOW;
use proto::links::Origin;
use proto::record::Ready;
use proto::snapshot::{ImageItem, SessionItem};
use proto::tracks::{TRACKS_MAX, is_track};
use proto::versions::Version;

use super::image_rows::modified_of;
use super::links::sender_of;
use super::pool_items::Place;
use super::session_rows::Retention;
use super::{Holders, Inbox, Outcome, ReadyState, Receivers, State};
use crate::seam::limits::EXPIRED_ROWS_MAX;
use crate::seam::mutant::{Mutant, sized};

/// How an image stands.
#[derive(Debug, PartialEq, Eq)]
pub enum Standing {
    /// Nothing is decided.
    Open,
    /// This very image is accepted.
    Ready {
        /// The record.
        index: LogIndex,
        /// Who has the bytes; nobody once they are freed, or if they are those of another image.
        holders: Vec<Holder>,
    },
    /// It will never be accepted, or this is not what was accepted under its id.
    Refused(Refusal),
}

/// Checksum of what an image id stands for beside its bytes: the file name, the receivers, and the details that identify it. If
/// it came over a link, also who sent it there, as which image: a cluster restored from an old copy uses its ids again.
pub fn content_of<'a>(
    description: &'a Description,
    receivers: impl Iterator<Item = &'a str>,
    origin: Option<&Origin>,
) -> u64 {
    content_with(!description.details().is_empty(), description, receivers, origin)
}

/// The other checksum that a first attempt of this image may have left: one without details if it has only such as senders add by
/// themselves, and one with details that identify nothing if it has none.
pub fn earlier_content_of<'a>(description: &'a Description, receivers: impl Iterator<Item = &'a str>) -> Option<u64> {
    let details = description.details();
    details.may_be_implied().then(|| content_with(details.is_empty(), description, receivers, None))
}

/// The id of a result also stands for its input.
pub fn with_input(content: u64, input: Option<(InboxId, InboxSeq)>) -> u64 {
    input.map_or(content, |(inbox, place)| crc64([content, inbox.0, place.0].map(u64::to_le_bytes).as_flattened()))
}

fn content_with<'a>(
    has_details: bool,
    description: &'a Description,
    receivers: impl Iterator<Item = &'a str>,
    origin: Option<&Origin>,
) -> u64 {
    let mut ended = Vec::with_capacity(256);
    if let Some(Origin { sender, image }) = origin {
        ended.extend_from_slice(&image.session.0.to_le_bytes());
        ended.extend_from_slice(&image.sequence.0.to_le_bytes());
        ended.extend_from_slice(sender.as_bytes());
        ended.push(0);
    }
    for text in [description.name()].into_iter().chain(receivers) {
        ended.extend_from_slice(text.as_bytes());
        ended.push(0);
    }
    // The origin identifies an image, which keeps or loses its details depending on when it arrives.
    if has_details && origin.is_none() {
        ended.push(b'/'); // No receiver begins with it.
        description.details().identify(&mut ended);
    }
    crc64(&ended)
}

impl State {
    /// The first image of a session that is not decided.
    pub fn next_of(&self, session: SessionId) -> Option<Sequence> {
        self.sessions.get(session).map(|session| session.next)
    }

    /// Whether a session was opened with this key. So is one that has ended, since nobody can harm it.
    pub fn is_key_of(&self, session: SessionId, key: u128) -> bool {
        self.sessions.get(session).is_none_or(|session| session.key == key || Mutant::SessionOfOthers.is_planted())
    }

    /// Who has opened a session with this key.
    pub fn sender_of_key(&self, key: u128) -> Option<Arc<str>> {
        self.sessions.of_key(key).map(|session| session.sender)
    }

    /// How an image stands that a sender asks for. Without `content` only the bytes must be the same.
    pub fn standing(
        &self,
        image: ImageId,
        low_water: Sequence,
        fingerprint: Fingerprint,
        content: Option<u64>,
    ) -> Standing {
        let Some(session) = self.sessions.get(image.session) else {
            return Standing::Refused(Refusal::SessionUnknown);
        };
        let low_water = session.low_water.max(low_water);
        if image.sequence < low_water {
            return Standing::Refused(Refusal::AlreadyFinished);
        }
        match self.sessions.decision(image) {
            None if image.sequence.0 - low_water.0 >= SESSION_WINDOW => Standing::Refused(Refusal::OutOfWindow),
            None => Standing::Open,
            Some(ImageItem { refusal: Some(refusal), .. }) => Standing::Refused(refusal),
            Some(known)
                if known.fingerprint != fingerprint || content.is_some_and(|content| known.content != content) =>
            {
                Standing::Refused(Refusal::DifferentBytes)
            }
            Some(known) => match self.readies.get(known.index) {
                Some(ready)
                    if ready.holders.whole.is_empty()
                        && ready.left > 0
                        && self.is_damaged(known.index)
                        && !self.is_erased(known.index) =>
                {
                    Standing::Refused(Refusal::Damaged)
                }
                Some(ready) => Standing::Ready { index: known.index, holders: ready.holders.whole.clone() },
                None => Standing::Ready { index: known.index, holders: Vec::new() },
            },
        }
    }

    /// Whether an image can never become ready by a later record. What this node has not applied yet may say more.
    pub fn is_decided(&self, image: ImageId) -> bool {
        if image.session.0 > self.applied.0 {
            return false; // This node lags: the session may still open.
        }
        self.sessions
            .get(image.session)
            .is_none_or(|session| image.sequence < session.low_water || self.sessions.decision(image).is_some())
    }

    /// Whether an image that is to come after this one may be accepted: this one was, or is forgotten.
    pub fn may_follow(&self, image: ImageId) -> bool {
        let decided = self.sessions.decision(image);
        self.is_decided(image) && decided.is_none_or(|decided| decided.refusal.is_none())
    }

    /// Those of the holders that live, one for each node.
    pub fn living<'a>(&self, holders: impl Iterator<Item = &'a Holder>) -> Vec<Holder> {
        let mut living: Vec<Holder> = Vec::new();
        for holder in holders {
            let node = holder.address.node;
            let is_member = self.is_living(holder) || Mutant::ReadyWithFormerLife.is_planted();
            if is_member && !living.iter().any(|other| other.address.node == node) {
                living.push(*holder);
            }
        }
        living
    }

    /// Copies that a record must name.
    pub fn copies_needed(&self) -> usize {
        usize::from(self.copies()) - usize::from(Mutant::CopyTooFew.is_planted())
    }

    pub(super) fn open_session(&mut self, index: LogIndex, sender: &str, key: u128) -> Outcome {
        if let Some(SessionItem { session, sender: known, low_water, next, .. }) = self.sessions.of_key(key) {
            if *known != *sender {
                return Outcome::Ignored;
            }
            let is_accepted = |decided: &ImageItem| decided.refusal.is_none() || Mutant::TrackTellsRefused.is_planted();
            let mut decided = self.sessions.decided(ImageId { session, sequence: low_water }, session);
            let last = decided.rfind(is_accepted).filter(|_| is_track(key));
            return Outcome::SessionOpened(session, next, last.map_or(Sequence(0), |last| last.image.sequence));
        }
        let session = SessionId(self.id_of(index, Mutant::SessionIdTwice));
        let first = Sequence(1);
        let item = SessionItem {
            session,
            sender: sender.into(),
            key,
            low_water: first,
            next: first,
            used_ms: self.log_time_ms,
        };
        self.sessions.open(&item);
        Outcome::SessionOpened(session, Sequence(1), Sequence(0))
    }

    /// Applies `RecordBody::Ready`. It counts only for the next image of an open session, if all receivers exist, no route has changed, and enough
    /// holders are members in their present life. Otherwise nothing is accepted, and the leader tries again.
    pub(super) fn make_ready(&mut self, index: LogIndex, record: &Ready, wall_ms: u64) -> Outcome {
        let ImageId { session: id, sequence } = record.image;
        if !self.touch_session(id, record.low_water) {
            return Outcome::Ignored;
        }
        let is_next = self.next_of(id) == Some(sequence) && record.after.is_none_or(|after| self.may_follow(after))
            || Mutant::ReadyOutOfTurn.is_planted();
        let is_open = self.standing(record.image, record.low_water, record.fingerprint, None) == Standing::Open;
        let inboxes = record.receivers.iter().map(|inbox| self.inboxes.get(inbox)).collect::<Option<Vec<&Inbox>>>();
        let inboxes = inboxes.filter(|_| self.is_routed_as_now(record));
        let has_copies = record.passes() || self.living(record.holders.iter()).len() >= self.copies_needed();
        let (Some(inboxes), true, true, true) = (inboxes, is_next, has_copies, is_open) else {
            if let Some(input) =
                record.input.filter(|input| Mutant::InputWithoutResult.is_planted() && self.is_out(*input))
            {
                self.finish(input, &mut Vec::new());
            }
            return Outcome::Ignored;
        };
        // Nothing is lost if an image is passed on that no worker has seen.
        let may_finish = |input: &Place| self.is_out(*input) || record.passes() && self.is_pool(input.0);
        let input = record.input.filter(may_finish).and_then(|input| self.record_at(input));
        let is_input_gone = record.input.is_some() && input.is_none_or(|input| self.is_erased(input));
        let source = input.filter(|_| record.passes()).map(|input| self.readies.at(input));
        let named = self.names_given(record);
        let content = with_input(content_of(&record.description, named, record.origin.as_ref()), record.input);
        let slip = self.slip_of(record, content, wall_ms);
        let refusal = match &slip {
            _ if is_input_gone && !Mutant::SecondResult.is_planted() => Some(Refusal::NotWaiting),
            _ if let Some(source) = &source
                && source.fingerprint != record.fingerprint =>
            {
                Some(Refusal::DifferentBytes)
            }
            _ if let Some(source) = &source
                && self.is_damaged(source.owner) =>
            {
                Some(Refusal::Damaged)
            }
            _ if let Some(output) = &record.output => self.fault_of_output(output),
            Some(slip) if self.first_attempt(slip).is_some() => Some(Refusal::Repeated),
            _ => None,
        };
        if refusal.is_some() {
            self.decide(&ImageItem {
                image: record.image,
                fingerprint: record.fingerprint,
                content: 0,
                index,
                refusal,
            });
            slip.iter().filter(|_| refusal == Some(Refusal::Repeated)).for_each(|slip| self.leave_slip(slip));
            return Outcome::Refused;
        }
        let queues = record.receivers.iter().zip(&inboxes).filter(|(_, inbox)| inbox.is_queue());
        let queues: Vec<InboxId> = queues.map(|(id, _)| *id).collect();
        let sender = self.decide(&ImageItem {
            image: record.image,
            fingerprint: record.fingerprint,
            content,
            index,
            refusal: None,
        });
        // A snapshot without pages would lose these columns.
        let has_history = self.enabled >= Version::HISTORY;
        let state = ReadyState {
            image: record.image,
            fingerprint: record.fingerprint,
            sender: sender_of(&sender, record.origin.as_ref()),
            described: index,
            holders: Arc::new(Holders { whole: self.of_members(&record.holders), coming: Vec::new() }),
            receivers: Receivers::new(&record.receivers),
            left: queues.len() as u32,
            accepted_s: u32::try_from(wall_ms / 1000).unwrap_or(u32::MAX),
            log_ms: self.acceptance_ms(),
            kept: 0,
            owner: source.map_or(index, |source| source.owner),
            input: input.filter(|_| has_history),
            modified: if has_history { modified_of(&record.description) } else { 0 },
            is_erased: false,
        };
        record.output.iter().for_each(|output| self.note_output(output));
        if let Some(routed) = &record.routed {
            self.count_routed(routed, &self.shown_sender(&state.sender));
        }
        // Before the input is finished, which would free the bytes that it may share.
        self.readies.insert(index, &state);
        self.descriptions.push(index, &record.description);
        slip.iter().for_each(|slip| self.leave_slip(slip));
        queues.iter().for_each(|&inbox| self.enter_inbox(inbox, index, record.fingerprint.length));
        let Some(input) = record.input else { return Outcome::Ready(queues) };
        let mut freed = Vec::new();
        if !is_input_gone {
            self.take_out(input);
            self.finish(input, &mut freed);
        }
        Outcome::Result(queues, freed)
    }

    /// Applies `RecordBody::Refused`.
    pub(super) fn refuse(
        &mut self,
        index: LogIndex,
        (image, low_water): (ImageId, Sequence),
        fingerprint: Fingerprint,
        refusal: Refusal,
    ) -> Outcome {
        self.touch_session(image.session, low_water);
        if self.standing(image, low_water, fingerprint, None) != Standing::Open {
            return Outcome::Ignored;
        }
        self.decide(&ImageItem { image, fingerprint, content: 0, index, refusal: Some(refusal) });
        Outcome::Refused
    }

    /// Notes that a record used a session. Returns whether it is open.
    fn touch_session(&mut self, id: SessionId, low_water: Sequence) -> bool {
        let Some(session) = self.sessions.get(id) else { return false };
        if session.used_ms != self.log_time_ms || session.low_water < low_water {
            self.sessions.update(SessionItem {
                used_ms: self.log_time_ms,
                low_water: session.low_water.max(low_water),
                ..session
            });
        }
        true
    }

    /// Returns the sender.
    fn decide(&mut self, decided: &ImageItem) -> Arc<str> {
        let session = self.sessions.get(decided.image.session).expect("the caller touched it");
        self.sessions.decide(decided);
        self.sessions.update(session.clone());
        session.sender
    }

    /// Ends the least recently used ones first. The leader repeats the record if some are left.
    pub(super) fn expire_sessions(&mut self, idle_since_ms: u64) {
        let mut rows_left = if self.enabled >= Version::PAGES { sized(EXPIRED_ROWS_MAX, 3) } else { usize::MAX };
        for retention in self.expiring() {
            while rows_left > 0 {
                let oldest = self.sessions.by_use(retention).next();
                let Some((_, session)) = oldest.filter(|(used_ms, _)| *used_ms < idle_since_ms) else { break };
                rows_left = rows_left.saturating_sub(self.sessions.end(session).max(1));
            }
        }
    }

    /// The log time of the last record.
    pub fn log_time_ms(&self) -> u64 {
        self.log_time_ms
    }

    /// The log time at which the session unused for the longest was last used, of those that expire.
    pub fn oldest_use_ms(&self) -> Option<u64> {
        self.expiring().filter_map(|retention| Some(self.sessions.by_use(retention).next()?.0)).min()
    }

    /// Which sessions expire. An older node would let tracks expire.
    fn expiring(&self) -> impl Iterator<Item = Retention> + use<> {
        let keeps_tracks = self.enabled() >= Version::TRACKS
            && self.sessions.tracks() <= TRACKS_MAX
            && !Mutant::TrackExpires.is_planted();
        let links = Mutant::LinkSessionExpires.is_planted().then_some(Retention::Link);
        [Retention::Idle].into_iter().chain((!keeps_tracks).then_some(Retention::Durable)).chain(links)
    }

    /// Only a wrong decision forgets what recognises retries.
    pub(crate) fn forget_images(&mut self) {
        self.sessions.decisions = Default::default();
        for session in self.sessions.after(SessionId(0)).collect::<Vec<_>>() {
            self.sessions.update(SessionItem { next: session.low_water, ..session });
        }
    }
}
