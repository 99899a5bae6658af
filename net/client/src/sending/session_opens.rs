//! Requests of a sender that open a session: its own, and one for each idempotency key. Each is repeated until it is
//! answered.

use std::collections::BTreeMap;

use proto::ids::RequestId;
use proto::time::Timestamp;

use crate::connecting::actions::RequestKey;

/// A session that is to be opened.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SessionOpen {
    /// None for the sender's own.
    pub(crate) key: Option<RequestKey>,
    pub(crate) secret: u128,
    pub(crate) since: Timestamp,
    /// When it is sent next, or was sent.
    pub(crate) ask_at: Timestamp,
    pub(crate) refusals: u32,
}

#[derive(Debug, Default)]
pub(crate) struct SessionOpens {
    unasked: Vec<SessionOpen>,
    /// Sent on the present connection, and not answered.
    asked: BTreeMap<RequestId, SessionOpen>,
    request_last: u64,
    opened_at: Timestamp,
}

impl SessionOpens {
    pub(crate) fn count(&self) -> usize {
        self.unasked.len() + self.asked.len()
    }

    pub(crate) fn has_unasked(&self) -> bool {
        !self.unasked.is_empty()
    }

    /// When the oldest request without an answer was sent.
    pub(crate) fn asked_at(&self) -> Option<Timestamp> {
        self.asked.values().next().map(|opening| opening.ask_at)
    }

    pub(crate) fn add(&mut self, opening: SessionOpen) {
        self.unasked.push(opening);
    }

    /// Sends those that are due, until `asked_max` are under way.
    pub(crate) fn ask(&mut self, now: Timestamp, asked_max: usize, mut send: impl FnMut(RequestId, SessionOpen)) {
        let free_slots = asked_max.saturating_sub(self.asked.len());
        for opening in self.unasked.extract_if(.., |opening| opening.ask_at <= now).take(free_slots) {
            self.request_last += 1;
            let request = RequestId(self.request_last);
            self.asked.insert(request, SessionOpen { ask_at: now, ..opening });
            send(request, opening);
        }
    }

    /// A request was answered or refused.
    pub(crate) fn take(&mut self, request: RequestId) -> Option<SessionOpen> {
        self.asked.remove(&request)
    }

    /// A session is open. That is progress for those that wait behind it.
    pub(crate) fn on_opened(&mut self, now: Timestamp) {
        self.opened_at = now;
    }

    /// Queues all unanswered requests again.
    pub(crate) fn ask_again(&mut self) {
        self.unasked.splice(..0, std::mem::take(&mut self.asked).into_values());
    }

    /// Gives up the requests for idempotency keys for which `is_over` holds, given the time since which they have
    /// waited.
    pub(crate) fn take_late(&mut self, is_over: impl Fn(Timestamp) -> bool) -> Vec<RequestKey> {
        let opened_at = self.opened_at;
        let is_late = |opening: &mut SessionOpen| opening.key.is_some() && is_over(opening.since.max(opened_at));
        let asked = self.asked.extract_if(.., |_, opening| is_late(opening)).map(|(_, opening)| opening);
        asked.chain(self.unasked.extract_if(.., is_late)).filter_map(|opening| opening.key).collect()
    }
}
