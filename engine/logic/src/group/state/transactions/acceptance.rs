//! Applies `Ready` and `Forward` records: accepts an image and puts it into its inboxes. `sessions` keeps their order.
//!
//! A *forward* is an image with its own id, sender and receivers, and with the bytes and the description of another
//! one, its *owner*. Its sequence is the place of its source. So the next sequence of its session tells how far a
//! replay has come. A forward is never refused for good: it stops its session until it fits, or is left out.

use std::sync::Arc;

use proto::dedup::{DedupRecord, stable_details};
use proto::description::Description;
use proto::history::ForwardRecord;
use proto::ids::{Fingerprint, Holder, ImageId, InboxId, InboxSeq, LogIndex, Sequence};
use proto::record::Ready;
use proto::refusal::Refusal;
use proto::snapshot::{ImageItem, SessionItem};

use super::key_order;
use crate::group::state::State;
use crate::group::state::images::row::modified_of;
use crate::group::state::images::{ImageEntry, ReceiverInboxes};
use crate::group::state::routing::sender_of;
use crate::group::state::sessions::{EtagUpload, content_checksum, with_input};
use crate::group::state::shared::ApplyRule;
use crate::group::state::shared::{ApplyOutcome, HolderList, InboxPlace};
use crate::io::mutant::Mutant;

/// Whether an image is accepted, refused or still undecided.
#[derive(Debug, PartialEq, Eq)]
pub enum AcceptanceStatus {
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

impl State {
    /// The status of an image that a sender submits. Without `content` only the bytes must be the same.
    pub fn acceptance_status(
        &self,
        image: ImageId,
        low_water: Sequence,
        fingerprint: Fingerprint,
        content: Option<u64>,
    ) -> AcceptanceStatus {
        let index = match self.sessions.accepted(image, low_water, fingerprint, content) {
            Ok(Some(index)) => index,
            Ok(None) => return AcceptanceStatus::Open,
            Err(refusal) => return AcceptanceStatus::Refused(refusal),
        };
        let Some(entry) = self.images.get(index) else { return AcceptanceStatus::Ready { index, holders: Vec::new() } };
        if entry.waiting_count > 0 && self.images.is_damaged(index) && !self.images.is_erased(index) {
            return AcceptanceStatus::Refused(Refusal::Damaged);
        }
        AcceptanceStatus::Ready { index, holders: entry.holders.complete.clone() }
    }

    /// Whether an image can never become ready by a later record. What this node has not applied yet may say more.
    pub fn is_decided(&self, image: ImageId) -> bool {
        // If this node lags, the session may still open.
        image.session.0 <= self.applied.0 && self.sessions.is_closed(image)
    }

    /// Whether an image that is to come after this one may be accepted: this one was, or is forgotten.
    pub fn may_follow(&self, image: ImageId) -> bool {
        let decided = self.sessions.decision(image);
        self.is_decided(image) && decided.is_none_or(|decided| decided.refusal.is_none())
    }

    /// Applies `RecordBody::Ready`. If it does not count, nothing is accepted, and the leader tries again.
    pub(crate) fn apply_ready(&mut self, index: LogIndex, record: &Ready) -> ApplyOutcome {
        let &Ready { image, fingerprint, .. } = record;
        let Some(session) = self.sessions.touch(image.session, record.low_water, self.log_time) else {
            return ApplyOutcome::Ignored;
        };
        if !self.is_applicable(record, &session) {
            if Mutant::InputWithoutResult.is_planted()
                && let Some(input) = record.input
            {
                self.finish(input, &mut Vec::new());
            }
            return ApplyOutcome::Ignored;
        }
        let context = self.apply_context();
        let input = self.input_of(record);
        let content = content_checksum(&record.description, self.names_given(record), record.origin.as_ref());
        let content = with_input(content, record.input);
        let upload = self.etag_upload(record, content);
        let refusal = self.refusal_of(record, input, upload.as_ref());
        let content = if refusal.is_some() { 0 } else { content };
        self.sessions.decide(&session, &ImageItem { image, fingerprint, content, index, refusal });
        if matches!(refusal, None | Some(Refusal::Repeated))
            && let Some(upload) = upload
        {
            self.deduplication.record_upload(&upload, context);
        }
        if refusal.is_some() {
            return ApplyOutcome::Refused;
        }
        // Accept before finishing the input, which would free the bytes that the result may share.
        let queues = self.accept(index, record, &session.sender, input);
        let Some(place) = record.input else { return ApplyOutcome::Ready(queues) };
        let mut freed = Vec::new();
        if input.is_some_and(|input| !self.images.is_erased(input)) {
            self.dispatch_fresh(place);
            self.finish_by(place, Some(&session.sender), &mut freed);
        }
        ApplyOutcome::Result(queues, freed)
    }

    /// Applies `RecordBody::Forward`.
    pub(crate) fn forward(&mut self, index: LogIndex, forward: &ForwardRecord) -> ApplyOutcome {
        let sequence = Sequence(forward.source.1.0);
        let is_next = |session: &SessionItem| {
            (forward.previous.0 < session.next.0 || Mutant::ForwardSkips.is_planted())
                && (session.next <= sequence || Mutant::ForwardTwice.is_planted())
        };
        let Some(session) = self.sessions.get(forward.session).filter(is_next) else { return ApplyOutcome::Ignored };
        let Ok((source, mut inboxes)) = self.check_forward(forward) else { return ApplyOutcome::Ignored };
        let receivers = ReceiverInboxes::new(&inboxes);
        inboxes.retain(|inbox| self.inboxes.at(*inbox).is_queue());
        let keys: Option<Vec<u64>> =
            inboxes.iter().map(|&inbox| key_order::order_key_of_forward(self, forward, inbox)).collect();
        let Some(keys) = keys else { return ApplyOutcome::Ignored };
        let original = self.images.at(source);
        let entry = ImageEntry {
            id: ImageId { session: forward.session, sequence },
            sender: session.sender,
            holders: Arc::default(),
            receivers,
            waiting_count: inboxes.len() as u32,
            retained_count: 0,
            accepted_s: self.apply_context().wall_s(),
            accepted_at: self.log_time,
            input: None,
            ancestor: None,
            ..original
        };
        self.sessions.decide_forward(index, entry.id, entry.fingerprint, self.log_time);
        self.images.insert_sharing(index, &entry);
        for (&inbox, key) in inboxes.iter().zip(keys) {
            key_order::enqueue(self, inbox, index, entry.fingerprint.length, key);
        }
        ApplyOutcome::Ready(inboxes)
    }

    /// Whether a `Ready` record takes effect. It does only for the next image of its session, if all receivers exist,
    /// no route has changed, and enough holders are members in their present incarnation.
    fn is_applicable(&self, record: &Ready, session: &SessionItem) -> bool {
        let is_next = session.next == record.image.sequence && record.after.is_none_or(|after| self.may_follow(after))
            || Mutant::ReadyOutOfTurn.is_planted();
        let is_open =
            self.sessions.accepted_in(session, record.image, record.low_water, record.fingerprint, None) == Ok(None);
        let has_inboxes = record.receivers.iter().all(|&inbox| self.inboxes.get(inbox).is_some());
        let has_copies =
            record.reuses_input() || self.members().living(record.holders.iter()).len() >= self.cluster.copies_needed();
        is_next && is_open && has_copies && has_inboxes && self.has_current_routes(record)
    }

    /// The record of the image that this result may finish.
    fn input_of(&self, record: &Ready) -> Option<LogIndex> {
        // Nothing is lost if an image is passed on that no worker has seen.
        let may_finish = |input: &InboxPlace| {
            self.leases.is_dispatched(*input) || record.reuses_input() && self.inboxes.is_pool(input.0)
        };
        self.inboxes.record_at(record.input.filter(may_finish)?)
    }

    /// Why an image whose record counts is refused for good.
    fn refusal_of(&self, record: &Ready, input: Option<LogIndex>, upload: Option<&EtagUpload<'_>>) -> Option<Refusal> {
        let is_input_gone = record.input.is_some() && input.is_none_or(|input| self.images.is_erased(input));
        if is_input_gone && !Mutant::SecondResult.is_planted() {
            return Some(Refusal::NotWaiting);
        }
        let worked_on = record.input.or(record.output.as_ref().map(|output| output.input));
        if worked_on.is_some_and(|place| !key_order::is_in_turn(self, place, record.worker)) {
            return Some(Refusal::NotWaiting);
        }
        if record.reuses_input()
            && let Some(source) = input
        {
            if self.images.at(source).fingerprint != record.fingerprint {
                return Some(Refusal::DifferentBytes);
            }
            if self.images.is_damaged(source) {
                return Some(Refusal::Damaged);
            }
        }
        match &record.output {
            Some(output) => self.output_refusal(output, self.output_content(record)),
            None => self.deduplication.first_attempt(upload?, self.apply_context()).map(|_| Refusal::Repeated),
        }
    }

    fn output_content(&self, record: &Ready) -> Option<u64> {
        self.output_checksum(record.fingerprint, &record.description, self.names_given(record))
    }

    /// Gives a decided image its row and its places. Returns the inboxes in which it waits.
    fn accept(&mut self, index: LogIndex, record: &Ready, sender: &Arc<str>, input: Option<LogIndex>) -> Vec<InboxId> {
        let context = self.apply_context();
        let queues = record.receivers.iter().copied().filter(|&inbox| self.inboxes.at(inbox).is_queue());
        let queues: Vec<InboxId> = queues.collect();
        let complete =
            record.holders.iter().filter(|holder| self.members().member_of(holder).is_some()).copied().collect();
        let has_inputs = ApplyRule::ResultInputs.applies_in(context.enabled);
        let has_families = ApplyRule::Families.applies_in(context.enabled);
        let parent = match (input, &record.output) {
            (Some(input), _) if has_inputs => Some(input),
            (_, Some(output)) if has_families => self.inboxes.record_at(output.input),
            _ => None,
        };
        let ancestor = match parent {
            Some(parent) if has_families && !record.reuses_input() => self.images.ancestor_of(parent),
            _ => None,
        };
        let owner = match input {
            Some(source) if record.reuses_input() => self.images.at(source).owner,
            _ => index,
        };
        let image = ImageEntry {
            id: record.image,
            fingerprint: record.fingerprint,
            sender: sender_of(sender, record.origin.as_ref()),
            described: index,
            holders: Arc::new(HolderList { complete, incoming: Vec::new() }),
            receivers: ReceiverInboxes::new(&record.receivers),
            waiting_count: queues.len() as u32,
            accepted_s: context.wall_s(),
            accepted_at: context.acceptance_time(),
            retained_count: 0,
            owner,
            input: parent,
            ancestor: if ancestor == parent { None } else { ancestor },
            modified: if has_inputs { modified_of(&record.description) } else { 0 },
            is_erased: false,
        };
        if let Some(output) = &record.output {
            let content = self.output_content(record);
            self.leases.record_output(output, content);
        }
        if let Some(routed) = &record.routed {
            self.routes.count(routed, &self.links.shown_sender(&image.sender), context.wall_time);
        }
        for &inbox in &queues {
            // An image that is passed on without an origin is shown with that of its bytes.
            let first_sender = if owner == index { image.sender.clone() } else { self.images.at(owner).sender.clone() };
            let key = self.order_key_in(inbox, &first_sender, &record.description);
            key_order::enqueue(self, inbox, index, record.fingerprint.length, key);
        }
        self.images.insert(index, image, &record.description);
        queues
    }

    /// The data for deduplicating an image with an ETag, keyed by its first receiver. An image from another cluster was
    /// deduplicated there.
    fn etag_upload<'a>(&self, record: &'a Ready, content: u64) -> Option<EtagUpload<'a>> {
        if record.origin.is_some() {
            return None;
        }
        let etag = record.description.details().etag()?.to_owned();
        let addressed = self.id_for_senders(self.names_given(record).next()?)?;
        let id = if record.receivers.contains(&addressed) { addressed } else { *record.receivers.first()? };
        let inbox = self.inboxes.at(id);
        let place = InboxSeq(if inbox.is_queue() { inbox.last.0 + 1 } else { 0 });
        Some(EtagUpload {
            sender: self.sessions.get(record.image.session)?.sender,
            addressed,
            inbox: id,
            description: &record.description,
            content_checksum: self.stable_content(record).unwrap_or(content),
            record: DedupRecord {
                place,
                fingerprint: record.fingerprint,
                etag,
                accepted_ms: self.wall_time.as_millis(),
            },
        })
    }

    /// The checksum of an upload's description without what tools change by themselves.
    fn stable_content(&self, record: &Ready) -> Option<u64> {
        if !ApplyRule::StableDedupContent.applies_in(self.enabled()) || record.input.is_some() {
            return None;
        }
        let stable = Description::new(record.description.name(), stable_details(record.description.details())).ok()?;
        Some(content_checksum(&stable, self.names_given(record), None))
    }
}
