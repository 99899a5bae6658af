//! Forwards: images with their own id, sender and receivers, and with the bytes and the description of another one, their *owner*.
//!
//! A forward's sequence is the place of its source. So the next sequence of its session tells how far a replay has come.
//! A forward is never refused for good: it stops its session until it fits, or is left out.

use std::sync::Arc;

use proto::error::Refusal;
use proto::history::{Forward, Forwarded};
use proto::ids::{ImageId, InboxId, InboxSeq, LogIndex, Sequence};
use proto::seals::number_of;
use proto::snapshot::{ImageItem, SessionItem};

use super::pool_items::Place;
use super::{Outcome, ReadyState, Receivers, State};
use crate::seam::mutant::Mutant;

impl State {
    /// How far the session with this secret has forwarded.
    pub fn forwarded_by(&self, key: u128) -> Option<Forwarded> {
        let SessionItem { session, next, .. } = self.sessions.of_key(key)?;
        let last = ImageId { session, sequence: Sequence(next.0 - 1) };
        let mut forwarded = Forwarded::default();
        forwarded.session = session;
        forwarded.upto = InboxSeq(last.sequence.0);
        if let Some(decided) = self.sessions.decision(last) {
            forwarded.record = decided.index;
            forwarded.images = decided.content;
        }
        Some(forwarded)
    }

    /// The record of an image that can be forwarded.
    pub fn source_at(&self, place: Place) -> Option<LogIndex> {
        let record = self.record_at(place).or_else(|| self.retained.record_at(place))?;
        (self.inboxes.contains_key(&place.0) && !self.is_damaged(record)).then_some(record)
    }

    /// The source of a forward and the inboxes that it names, or why it does not count now.
    pub fn judge_forward(&self, forward: &Forward) -> Result<(LogIndex, Vec<InboxId>), (Refusal, String)> {
        let Forward { session, source, ref receivers, .. } = *forward;
        let record = self.source_at(source).ok_or_else(|| (Refusal::NotWaiting, "the image is gone".to_owned()))?;
        let name = &self.inboxes[&source.0].name;
        let length = self.readies.at(record).fingerprint.length;
        let seals = self.seals_to_share(name, receivers)?;
        for receiver in receivers {
            let (inbox, _) =
                self.inbox_of(receiver).ok_or_else(|| (Refusal::UnknownReceiver, self.text_of_no_inbox(receiver)))?;
            // Old images must not push unread ones out of an inbox that drops its oldest.
            if let Some(fault) = self.why_full(inbox, length, None) {
                return Err(fault);
            }
        }
        Ok((record, self.inboxes_for(session, receivers, (length, None), seals)?))
    }

    /// The number of the receivers' seals, if all can open an image of that inbox.
    pub(super) fn seals_to_share(&self, name: &str, receivers: &[String]) -> Result<u64, (Refusal, String)> {
        let seal = self.seal_of(name);
        if let Some(other) =
            receivers.iter().find(|other| self.inbox_of(other).is_some() && self.seal_of(other) != seal)
        {
            let text =
                format!("{name:?} and {other:?} do not have the same public key: save the images, and send them anew");
            return Err((Refusal::WrongSeal, text));
        }
        Ok(number_of(receivers.iter().map(|_| seal)))
    }

    /// Applies `RecordBody::Forward`.
    pub(super) fn forward(&mut self, index: LogIndex, forward: &Forward) -> Outcome {
        let sequence = Sequence(forward.source.1.0);
        let is_next = |session: &SessionItem| {
            (forward.previous.0 < session.next.0 || Mutant::ForwardSkips.is_planted())
                && (session.next <= sequence || Mutant::ForwardTwice.is_planted())
        };
        let Some(session) = self.sessions.get(forward.session).filter(is_next) else { return Outcome::Ignored };
        let Ok((source, mut inboxes)) = self.judge_forward(forward) else { return Outcome::Ignored };
        let receivers = Receivers::new(&inboxes);
        inboxes.retain(|inbox| self.inboxes[inbox].is_queue());
        let original = self.readies.at(source);
        let ready = ReadyState {
            image: ImageId { session: forward.session, sequence },
            sender: session.sender.clone(),
            holders: Arc::default(),
            receivers,
            left: inboxes.len() as u32,
            kept: 0,
            accepted_s: u32::try_from(self.wall_ms / 1000).unwrap_or(u32::MAX),
            log_ms: self.log_time_ms,
            input: None,
            ..original
        };
        // Only the last decision is kept. Its content is the count.
        let content = self.forwarded_by(session.key).map_or(0, |before| before.images).wrapping_add(1);
        self.sessions.decide(&ImageItem {
            image: ready.image,
            fingerprint: ready.fingerprint,
            content,
            index,
            refusal: None,
        });
        self.sessions.update(SessionItem { low_water: sequence, used_ms: self.log_time_ms, ..session });
        self.readies.insert(index, &ready);
        self.descriptions.hold(&[ready.described]).expect("the source has it");
        inboxes.iter().for_each(|&inbox| self.enter_inbox(inbox, index, ready.fingerprint.length));
        Outcome::Ready(inboxes)
    }
}
