//! The leader's images that are not decided: which ingests ask for them, and which nodes have their bytes.
//!
//! ```text
//! Intent (ingest) --+
//! Stored (holders) -+--> enough copies, and it is the image's turn in its session --> Ready record
//! ```
//! Either may come first. Records of one session are proposed in order, without waiting for each other's commit: only
//! the next image of a session counts when it is applied. The same holds for an image that follows one of another
//! session (`Intent::after`). All of this is memory. A new leader starts empty; ingests repeat their intents, and
//! holders report again.

use std::collections::{BTreeMap, BTreeSet};

use proto::description::Description;
use proto::ids::{Fingerprint, Holder, ImageId, Sequence, SessionId};
use proto::peer::{Intent, LeaderReply};
use proto::record::{Ready, RecordBody};
use proto::refusal::Refusal;
use proto::remedies;
use proto::time::Timestamp;

use crate::group::state::{
    AcceptanceStatus, Recipients, State, content_checksum, earlier_content_checksum, with_input,
};
use crate::io::limits::{INTENT_TTL, INTENTS_PER_IMAGE_MAX, UNDECIDED_MAX, WITHDRAW_AFTER, WITHDRAW_AFTER_MAX};
use crate::io::mutant::Mutant;
use crate::io::replies::{Rejection, ReplyTo};

/// Images whose acceptance waits for enough copies, or for their turn in a session.
#[derive(Debug, Default)]
pub(super) struct UndecidedImages {
    images: BTreeMap<ImageId, OpenImage>,
    /// The queue of each session that occurs in `images`.
    queues: BTreeMap<SessionId, SessionQueue>,
    /// Pairs of an image and a session in which another image must follow it.
    followers: BTreeSet<(ImageId, SessionId)>,
}

#[derive(Debug, Default)]
struct SessionQueue {
    /// The highest low-water mark of any intent.
    low_water: Sequence,
    /// Everything below is decided or proposed.
    next: Sequence,
    /// Since when later images have waited for `next` without an intent for it; otherwise zero.
    stuck_since: Timestamp,
    /// When a later image still lacked its bytes. The repetition of `next` may queue behind them at its sender.
    uploading_at: Timestamp,
}

/// An image that is not decided.
#[derive(Debug, Default)]
struct OpenImage {
    intents: Vec<PendingIntent>,
    holders: Vec<(Fingerprint, Holder)>,
    /// When something was last heard of it.
    heard_at: Timestamp,
    /// A record that decides it is in the log.
    is_proposed: bool,
}

/// One intent for an image, with its askers. Intents for the same id may differ; the first with enough copies wins.
#[derive(Debug)]
struct PendingIntent {
    intent: Intent,
    choice: Option<Recipients<'static>>,
    askers: Vec<ReplyTo>,
    heard_at: Timestamp,
}

impl UndecidedImages {
    /// How many there are.
    pub fn count(&self) -> usize {
        self.images.len()
    }

    /// Adds an ingest's intent for an undecided image. Returns false if the table is full.
    pub fn add_intent(
        &mut self,
        state: &State,
        asker: ReplyTo,
        intent: Intent,
        choice: Option<Recipients<'static>>,
        now: Timestamp,
    ) -> bool {
        let image = intent.image;
        if !self.images.contains_key(&image) && self.images.len() >= UNDECIDED_MAX {
            // The next image of a session must not be blocked by its later ones, so it evicts one.
            let last = ImageId { sequence: Sequence(u64::MAX), ..image };
            let later = self.images.range(image..=last).next_back().map(|(&later, _)| later);
            let is_next = state.sessions().next_of(image.session) == Some(image.sequence);
            match later {
                Some(later) if later > image && is_next => self.images.remove(&later),
                _ => return false,
            };
        }
        let queue = self.queues.entry(image.session).or_default();
        queue.low_water = queue.low_water.max(intent.low_water);
        let open = self.images.entry(image).or_default();
        open.heard_at = now;
        let is_same = |pending: &&mut PendingIntent| identity_of(&pending.intent) == identity_of(&intent);
        let count = open.intents.len();
        if let Some(after) = intent.after {
            self.followers.insert((after, image.session));
        }
        match open.intents.iter_mut().find(is_same) {
            Some(pending) => {
                pending.heard_at = now;
                pending.intent.after = intent.after;
                if !pending.askers.contains(&asker) {
                    // Each core has one open request for an image.
                    pending.askers.retain(|former| former.core != asker.core);
                    pending.askers.push(asker);
                }
            }
            None if count >= INTENTS_PER_IMAGE_MAX => return false,
            None => open.intents.push(PendingIntent { intent, choice, askers: vec![asker], heard_at: now }),
        }
        true
    }

    /// Notes that a holder has stored the whole image. Returns false if the table is full.
    pub fn on_stored(&mut self, image: ImageId, fingerprint: Fingerprint, holder: Holder, now: Timestamp) -> bool {
        if !self.images.contains_key(&image) && self.images.len() >= UNDECIDED_MAX {
            return false;
        }
        let open = self.images.entry(image).or_default();
        open.heard_at = now;
        if !open.holders.contains(&(fingerprint, holder)) {
            open.holders.push((fingerprint, holder));
        }
        true
    }

    /// Counts the images from `first` to `last` as proposed, if it is their turn and nothing else is known of them.
    /// Returns the low-water mark for their records.
    pub fn take_turn(&mut self, state: &State, first: &Intent, last: ImageId) -> Option<Sequence> {
        let next = state.sessions().next_of(last.session)?;
        let queue = self.queues.entry(last.session).or_default();
        queue.low_water = queue.low_water.max(first.low_water);
        let is_turn = queue.next.max(next).max(queue.low_water) == first.image.sequence;
        if !is_turn || self.images.range(first.image..=last).next().is_some() {
            return None;
        }
        queue.next = Sequence(last.sequence.0.saturating_add(1));
        queue.stuck_since = Timestamp::ZERO;
        Some(queue.low_water)
    }

    /// Whether an ingest asks for the image, as far as is known.
    pub fn has_intent(&self, image: ImageId) -> bool {
        self.images.get(&image).is_some_and(|open| !open.intents.is_empty())
    }

    /// A record that refuses the image is about to be proposed. Whoever asks is answered when it is applied. Returns
    /// false if there is such a record already.
    pub fn begin_refusal(&mut self, image: ImageId, asker: Option<(ReplyTo, Intent)>, now: Timestamp) -> bool {
        let open = self.images.entry(image).or_default();
        open.heard_at = now;
        if let Some((asker, intent)) = asker {
            open.intents.push(PendingIntent { intent, choice: None, askers: vec![asker], heard_at: now });
        }
        self.queues.entry(image.session).or_default();
        !std::mem::replace(&mut open.is_proposed, true)
    }

    /// Adds the records for a session's images whose turn it is, and for images that waited for those.
    pub fn advance(&mut self, state: &State, session: SessionId, out: &mut Vec<RecordBody>) {
        let mut looked = out.len();
        self.advance_session(state, session, out);
        while !self.followers.is_empty()
            && let Some(record) = out.get(looked)
        {
            looked += 1;
            if let RecordBody::Ready(Ready { image, .. }) = *record {
                for session in self.followers_of(image) {
                    self.advance_session(state, session, out);
                }
            }
        }
    }

    /// The sessions in which an image may wait for this one.
    pub fn followers_of(&self, image: ImageId) -> Vec<SessionId> {
        let followers = self.followers.range((image, SessionId(0))..=(image, SessionId(u64::MAX)));
        followers.map(|&(_, session)| session).collect()
    }

    fn advance_session(&mut self, state: &State, session: SessionId, out: &mut Vec<RecordBody>) {
        let Some(next) = state.sessions().next_of(session) else { return };
        let Some(queue) = self.queues.get_mut(&session) else { return };
        queue.next = queue.next.max(next).max(queue.low_water);
        if Mutant::ReadyOutOfTurn.is_planted() {
            propose_out_of_turn(&mut self.images, state, ImageId { session, sequence: next }, queue.low_water, out);
        }
        loop {
            let image = ImageId { session, sequence: queue.next };
            if !state.is_decided(image) {
                let Some(open) = self.images.get(&image) else { return };
                if !open.is_proposed {
                    let is_proposed = |after| self.images.get(&after).is_some_and(|open| open.is_proposed);
                    let may_follow = |after| state.may_follow(after) || !state.is_decided(after) && is_proposed(after);
                    let Some(record) = open.record(state, queue.low_water, may_follow) else { return };
                    self.images.get_mut(&image).expect("looked at above").is_proposed = true;
                    out.push(record);
                }
            }
            queue.next.0 += 1;
            queue.stuck_since = Timestamp::ZERO;
        }
    }

    /// An image was decided: returns its askers and what to tell them.
    pub fn on_decided(&mut self, state: &State, image: ImageId, refusal: Option<&str>) -> Vec<(ReplyTo, LeaderReply)> {
        let Some(open) = self.images.remove(&image) else { return Vec::new() };
        let answer = |pending: PendingIntent| {
            let answer = answer_to(state, &pending.intent, refusal).unwrap_or_else(|| LeaderReply::Refused {
                refusal: Refusal::Busy,
                text: "the image is not decided; try again".to_owned(),
            });
            pending.askers.into_iter().map(move |asker| (asker, answer.clone()))
        };
        open.intents.into_iter().flat_map(answer).collect()
    }

    /// Removes and returns the askers of an image. The caller tells them to try again.
    pub fn take_askers(&mut self, image: ImageId) -> Vec<ReplyTo> {
        let pending = self.images.get_mut(&image).map(|open| std::mem::take(&mut open.intents));
        pending.into_iter().flatten().flat_map(|pending| pending.askers).collect()
    }

    /// A record for the image was ignored or not logged, so another may be proposed.
    pub fn on_ignored(&mut self, image: ImageId) {
        if let Some(open) = self.images.get_mut(&image) {
            open.is_proposed = false;
        }
        if let Some(queue) = self.queues.get_mut(&image.session) {
            queue.next = queue.next.min(image.sequence);
        }
    }

    /// Forgets intents that are no longer repeated. Returns abandoned images that block later ones, with the low-water
    /// marks of their sessions, for the caller to refuse.
    pub fn sweep(&mut self, state: &State, now: Timestamp) -> Vec<(ImageId, Sequence)> {
        for open in self.images.values_mut() {
            open.intents.retain(|pending| now < pending.heard_at + INTENT_TTL);
        }
        self.images.retain(|_, open| !open.intents.is_empty() || open.is_proposed || now < open.heard_at + INTENT_TTL);
        let sessions: BTreeSet<SessionId> = self.images.keys().map(|image| image.session).collect();
        let has_proposals =
            |session, queue: &SessionQueue| state.sessions().next_of(session).is_some_and(|next| next < queue.next);
        self.queues.retain(|session, queue| sessions.contains(session) || has_proposals(*session, queue));
        let pending = self.images.values().flat_map(|open| &open.intents);
        self.followers =
            pending.filter_map(|pending| Some((pending.intent.after?, pending.intent.image.session))).collect();
        for (image, _) in self.images.iter().filter(|(_, open)| open.lacks_bytes()) {
            if let Some(queue) = self.queues.get_mut(&image.session) {
                queue.uploading_at = now;
            }
        }
        let mut stuck = Vec::new();
        for (&session, queue) in &mut self.queues {
            let next = ImageId { session, sequence: queue.next.max(queue.low_water) };
            let is_open = sessions.contains(&session)
                && state.sessions().next_of(session).is_some()
                && !state.is_decided(next)
                && !state.sessions().is_link_session(session);
            if !is_open || self.images.get(&next).is_some_and(|open| !open.intents.is_empty() || open.is_proposed) {
                queue.stuck_since = Timestamp::ZERO;
            } else if queue.stuck_since == Timestamp::ZERO {
                queue.stuck_since = now;
            } else if now >= queue.withdraw_at() {
                queue.stuck_since = Timestamp::ZERO;
                stuck.push((next, queue.low_water.max(Sequence(1))));
            }
        }
        stuck
    }
}

impl SessionQueue {
    fn withdraw_at(&self) -> Timestamp {
        let uploading_at =
            if Mutant::WithdrawWhileUploading.is_planted() { Timestamp::ZERO } else { self.uploading_at };
        (self.stuck_since.max(uploading_at) + WITHDRAW_AFTER).min(self.stuck_since + WITHDRAW_AFTER_MAX)
    }
}

impl OpenImage {
    /// Whether an ingest asks for it, and no node has it whole yet.
    fn lacks_bytes(&self) -> bool {
        self.holders.is_empty() && self.intents.iter().any(|pending| !pending.intent.reuses_input)
    }

    /// The record that accepts or refuses the first intent that has enough copies.
    fn record(&self, state: &State, low_water: Sequence, may_follow: impl Fn(ImageId) -> bool) -> Option<RecordBody> {
        // An intent without receivers only withdraws the image.
        let mut pending = self.intents.iter().filter(|pending| !pending.intent.receivers.is_empty());
        pending.find_map(|pending| {
            let Intent { image, fingerprint, ref description, ref origin, after, reuses_input, .. } = pending.intent;
            let is_its =
                |known: &&(Fingerprint, Holder)| known.0 == fingerprint || Mutant::GatherDifferentBytes.is_planted();
            let mut holders = state.members().living(self.holders.iter().filter(is_its).map(|(_, holder)| holder));
            let copies = if reuses_input { 0 } else { state.cluster().copies_needed() };
            if holders.len() < copies || !after.is_none_or(&may_follow) {
                return None;
            }
            holders.truncate(copies); // Surplus holders free their copies.
            let input = pending.intent.finishes();
            let ordered_input =
                pending.intent.input.as_ref().filter(|input| state.inboxes().order_of(input.inbox).is_some());
            match state.resolve_recipients_again(&pending.intent, pending.choice.as_ref()) {
                Ok(Recipients { inboxes: receivers, routed, .. }) => {
                    let description = description.clone();
                    let origin = origin.clone();
                    let ready = Ready {
                        image,
                        low_water,
                        fingerprint,
                        description,
                        receivers,
                        holders,
                        origin,
                        after,
                        input,
                        routed,
                        output: pending.intent.as_output(),
                        worker: ordered_input.map_or(0, |input| input.worker),
                    };
                    Some(RecordBody::Ready(ready))
                }
                // Its ingest is told when it asks again.
                Err(_) if state.sessions().is_link_session(image.session) => None,
                Err(Rejection { refusal, text }) => {
                    Some(RecordBody::Refused { image, low_water, fingerprint, refusal, text })
                }
            }
        })
    }
}

/// The answer to an intent, if its image is decided. `reason` is the text of a refusal that was just applied.
pub(super) fn answer_to(state: &State, intent: &Intent, reason: Option<&str>) -> Option<LeaderReply> {
    let Intent { image, low_water, fingerprint, ref description, ref receivers, ref origin, .. } = *intent;
    // A withdrawal names no receivers, so its content is not compared.
    let names = || receivers.iter().map(String::as_str);
    let content = if receivers.is_empty() {
        None
    } else {
        Some(with_input(content_checksum(description, names(), origin.as_ref()), intent.finishes()))
    };
    let mut status = state.acceptance_status(image, low_water, fingerprint, content);
    if status == AcceptanceStatus::Refused(Refusal::DifferentBytes) && origin.is_none() {
        let mut earlier = earlier_contents(intent)
            .into_iter()
            .map(|content| state.acceptance_status(image, low_water, fingerprint, Some(content)));
        status = earlier.find(|other| *other != status).unwrap_or(status);
    }
    match status {
        AcceptanceStatus::Open => None,
        AcceptanceStatus::Ready { index, holders } => {
            let full = state.full_receivers(image.session, receivers);
            Some(LeaderReply::Ready { index, holders, full, timeline: state.timelines().id_at(index) })
        }
        AcceptanceStatus::Refused(Refusal::AlreadyFinished)
            if Mutant::FinishedIsAccepted.is_planted() && state.sessions().is_link_session(image.session) =>
        {
            Some(LeaderReply::Ready { index: state.applied(), holders: Vec::new(), full: Vec::new(), timeline: 0 })
        }
        AcceptanceStatus::Refused(refusal) => {
            let text = reason.map_or_else(|| text_of(refusal, image), ToOwned::to_owned);
            Some(LeaderReply::Refused { refusal, text })
        }
    }
}

/// The other checksums that a first attempt of the same image may have left: with or without a time and a type, or with
/// `True` for `true`.
fn earlier_contents(intent: &Intent) -> Vec<u64> {
    let description = &intent.description;
    let names = || intent.receivers.iter().map(String::as_str);
    let mut contents = Vec::new();
    if intent.input.is_none() {
        contents.extend(earlier_content_checksum(description, names()));
    }
    for details in description.details().other_spellings() {
        let respelled = Description::new(description.name(), details).expect("its path is the same");
        contents.push(with_input(content_checksum(&respelled, names(), None), intent.finishes()));
    }
    contents
}

/// The fields that must be equal for two intents to count as the same.
fn identity_of(intent: &Intent) -> impl PartialEq {
    let Intent {
        key: _,
        image: _,
        low_water: _,
        after: _,
        fingerprint,
        description,
        receivers,
        origin,
        seals,
        input,
        reuses_input,
        output,
        proof: _,
    } = intent;
    (fingerprint, description, receivers, origin, seals, input, reuses_input, output)
}

fn text_of(refusal: Refusal, image: ImageId) -> String {
    match refusal {
        Refusal::SessionUnknown => format!(
            "the session of image {image} has ended, so it is unknown whether the image was accepted; send it in a new session"
        ),
        Refusal::AlreadyFinished => {
            format!("image {image} is below its session's low-water mark: the sender had declared it finished")
        }
        Refusal::OutOfWindow => format!("image {image} is too far ahead of its session's oldest unfinished image"),
        Refusal::DifferentBytes => {
            format!(
                "another image was accepted as {image}: bytes, file name, path, labels or receivers differ; use a new image id or key"
            )
        }
        Refusal::UnknownReceiver => {
            format!("a receiver was not registered when image {image} was sent; send it again under a new image id")
        }
        Refusal::Damaged => {
            format!(
                "image {image} was accepted, but no node has its bytes any more; send it again under a new image id"
            )
        }
        Refusal::NotWaiting => {
            format!("the input of image {image} has another result already, was deleted, or is out of turn")
        }
        Refusal::BadRequest => remedies::image_unrouted(image),
        Refusal::Repeated => format!("image {image} repeats one that was accepted a short while ago"),
        Refusal::WrongSeal => format!("image {image} was not sealed for the keys of its receivers"),
        Refusal::ImageTooLarge => format!("image {image} is larger than this cluster accepts (image_bytes_max)"),
        other => format!("image {image} was refused: {other:?}"),
    }
}

/// `Mutant::ReadyOutOfTurn`: proposes all images of a session from `next` on that have their bytes.
fn propose_out_of_turn(
    images: &mut BTreeMap<ImageId, OpenImage>,
    state: &State,
    next: ImageId,
    low_water: Sequence,
    out: &mut Vec<RecordBody>,
) {
    for (image, open) in images.range_mut(next..=ImageId { sequence: Sequence(u64::MAX), ..next }) {
        if !open.is_proposed && !state.is_decided(*image) {
            let record = open.record(state, low_water, |_| true);
            open.is_proposed = record.is_some();
            out.extend(record);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "undecided_test.rs"]
pub(super) mod tests;
