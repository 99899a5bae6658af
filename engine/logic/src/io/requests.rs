//! Requests of this core to the leader that wait for an answer.
//!
//! Requests go to core 0 of this node, which forwards them to the leader. A connection or a leader may lose a request.
//! So each request can be repeated without harm, and is sent again after a while and when the leader changes. Those for
//! images are many, so their stage chooses which to repeat. Those for sessions come in bursts, and each repetition
//! becomes a record, so only the oldest ones repeat. The number of open requests is bounded: without space, a stage
//! refuses its own caller as busy.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::audit::Author;
use proto::ids::{CoreAddress, CoreId, LogIndex, ObjectId, RequestId};
use proto::peer::{Intent, Lane, LeaderReply, LeaderRequest, PeerMessage};
use proto::time::Timestamp;

use crate::io::events::{ConnId, Effect, Now};
use crate::io::limits::{FRONT_SESSIONS, REQUEST_DEADLINE, REQUEST_HOPS, REQUEST_RETRY, REQUESTS_MAX};
use crate::io::mutant::Mutant;

/// What a request is for, and so who gets the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaderCallPurpose {
    /// A client's own request: the answer is passed to it.
    Client { conn: ConnId, request: RequestId },
    /// An image is to be accepted, or refused for good (stage ingest).
    Image(ObjectId),
    /// Nobody continues an image (stage holder).
    Abandoned(ObjectId),
    /// A session is over. Nobody waits for that.
    EndSession,
    /// Receivers acknowledged images (stage delivery).
    Ack,
    /// A read barrier, before queries are answered (core 0).
    Barrier,
    /// A read barrier, after which this node has caught up (core 0).
    CatchUp,
    /// This node asks to be marked as up again.
    MarkUp,
    /// This core lost bytes of images (stage holder).
    Lost,
    /// This core got bytes of images (stage holder).
    Copied,
}

/// An answer of the leader, as its asker must understand it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RequestOutcome {
    /// A client's probe or change is committed at this index.
    Committed(LogIndex),
    /// Whoever has applied this index has everything that was committed before the request.
    Barrier(LogIndex),
    /// The image's session was never opened.
    SessionUnknown,
    /// The image's session was opened, but the leader did not know that yet when it was asked.
    LeaderLagged,
    /// An answer that means the same to every asker.
    Other(LeaderReply),
}

impl RequestOutcome {
    /// Interprets the leader's reply. `Applied` covers every record without a result, so its meaning depends on the
    /// request.
    pub fn new(purpose: LeaderCallPurpose, request: &LeaderRequest, reply: LeaderReply) -> RequestOutcome {
        let LeaderReply::Applied { index } = reply else { return RequestOutcome::Other(reply) };
        match request {
            // The leader did not know the session, and set a barrier. A session has the index of the record that opened
            // it.
            LeaderRequest::Intent(Intent { image, .. }) | LeaderRequest::Withdraw { image, .. } => {
                if image.session.0 > index.0 { RequestOutcome::SessionUnknown } else { RequestOutcome::LeaderLagged }
            }
            _ if matches!(purpose, LeaderCallPurpose::Barrier | LeaderCallPurpose::CatchUp) => {
                RequestOutcome::Barrier(index)
            }
            _ => RequestOutcome::Committed(index),
        }
    }
}

#[derive(Debug)]
struct LeaderCall {
    purpose: LeaderCallPurpose,
    body: LeaderRequest,
    author: Option<Box<Author>>,
    opened_at: Timestamp,
    sent_at: Timestamp,
    is_sent: bool,
}

impl LeaderCall {
    fn send(&mut self, me: CoreAddress, now: Now, request: RequestId, out: &mut Vec<Effect>) {
        out.push(send(me, request, self.body.clone(), self.author.clone(), self.is_sent));
        self.sent_at = now.mono;
        self.is_sent = true;
    }

    fn is_overdue(&self, now: Now) -> bool {
        now.mono >= self.sent_at + REQUEST_RETRY
    }
}

/// The open requests of one core.
#[derive(Debug, Default)]
pub(crate) struct LeaderRequests {
    /// Boxed, since each removal moves its neighbours.
    open: BTreeMap<RequestId, Box<LeaderCall>>,
    /// Requests of bundled images. They have a number and count towards the bound, but their bundles keep them.
    reserved: usize,
    last: u64,
}

impl LeaderRequests {
    /// The first number is random: a late answer to a request from before a restart must not match a new request.
    pub fn new(entropy: u64) -> LeaderRequests {
        LeaderRequests { last: entropy >> 1, ..LeaderRequests::default() }
    }

    /// Whether there is space for another request.
    pub fn has_capacity(&self) -> bool {
        self.has_capacity_for(1)
    }

    /// Whether there is space for so many more.
    pub fn has_capacity_for(&self, count: usize) -> bool {
        self.open.len() + self.reserved + count <= REQUESTS_MAX
    }

    /// Reserves consecutive numbers, and returns the first. The caller must check `has_capacity_for`.
    pub fn reserve(&mut self, count: usize) -> RequestId {
        self.reserved += count;
        self.last += count as u64;
        RequestId(self.last + 1 - count as u64)
    }

    /// Ends so many reservations.
    pub fn release(&mut self, count: usize) {
        self.reserved -= count;
    }

    /// Number of open requests.
    pub fn count(&self) -> u64 {
        (self.open.len() + self.reserved) as u64
    }

    /// A number for a request whose answer does not matter.
    pub fn next_id(&mut self) -> RequestId {
        self.last += 1;
        RequestId(self.last)
    }

    /// Sends a request once, and ignores its answer.
    pub fn send_untracked(&mut self, me: CoreAddress, body: LeaderRequest, out: &mut Vec<Effect>) {
        out.push(send(me, self.next_id(), body, None, false));
    }

    /// Sends a request. The caller must check `has_capacity`.
    pub fn submit(
        &mut self,
        me: CoreAddress,
        now: Now,
        purpose: LeaderCallPurpose,
        body: LeaderRequest,
        out: &mut Vec<Effect>,
    ) -> RequestId {
        let request = self.defer(now, purpose, body);
        self.send_deferred(me, now, request, out);
        request
    }

    /// Opens a request that is to travel in a batch. If it is repeated before, it is sent alone.
    pub fn defer(&mut self, now: Now, purpose: LeaderCallPurpose, body: LeaderRequest) -> RequestId {
        let request = self.next_id();
        self.defer_as(request, now.mono, purpose, body);
        request
    }

    /// Like `defer`, under a number that was reserved at that time.
    pub fn defer_as(
        &mut self,
        request: RequestId,
        opened_at: Timestamp,
        purpose: LeaderCallPurpose,
        body: LeaderRequest,
    ) {
        let call = LeaderCall { purpose, body, author: None, opened_at, sent_at: opened_at, is_sent: false };
        self.open.insert(request, Box::new(call));
    }

    /// Names the author of a request that was not sent yet.
    pub fn set_author(&mut self, request: RequestId, author: Author) {
        self.open.get_mut(&request).expect("the caller has just opened it").author = Some(Box::new(author));
    }

    /// Sends a request alone, unless it was sent before.
    pub fn send_deferred(&mut self, me: CoreAddress, now: Now, request: RequestId, out: &mut Vec<Effect>) {
        if let Some(open) = self.open.get_mut(&request).filter(|open| !open.is_sent) {
            open.send(me, now, request, out);
        }
    }

    /// Sends a request again, if it has had no answer for `REQUEST_RETRY`.
    pub fn retransmit(&mut self, me: CoreAddress, now: Now, request: RequestId, out: &mut Vec<Effect>) {
        if let Some(open) = self.open.get_mut(&request).filter(|open| open.is_overdue(now)) {
            open.send(me, now, request, out);
        }
    }

    /// How long ago a request was last sent, or else opened; 0 if it is not open.
    pub fn age(&self, now: Now, request: RequestId) -> Duration {
        self.open.get(&request).map_or(Duration::ZERO, |open| now.mono - open.sent_at)
    }

    /// The intent of an open request. It counts as sent at that time.
    pub fn for_batch(&mut self, sent_at: Timestamp, request: RequestId) -> Option<&Intent> {
        let open = self.open.get_mut(&request)?;
        open.sent_at = sent_at;
        open.is_sent = true;
        if let LeaderRequest::Intent(intent) = &open.body { Some(intent) } else { None }
    }

    /// Whether a request waits for its answer.
    pub fn is_open(&self, request: RequestId) -> bool {
        self.open.contains_key(&request)
    }

    /// Whether it is open, and was never sent.
    pub fn is_deferred(&self, request: RequestId) -> bool {
        self.open.get(&request).is_some_and(|open| !open.is_sent)
    }

    /// What an answered request was for, what it asked, and when; `None` if it was answered before or given up.
    pub fn take(&mut self, request: RequestId) -> Option<(LeaderCallPurpose, LeaderRequest, Timestamp)> {
        self.open.remove(&request).map(|open| (open.purpose, open.body, open.opened_at))
    }

    /// The answer does not matter any more.
    pub fn forget(&mut self, request: RequestId) {
        self.open.remove(&request);
    }

    /// Forgets the requests of a client that disconnected.
    pub fn forget_client(&mut self, gone: ConnId) {
        self.open.retain(|_, open| !matches!(open.purpose, LeaderCallPurpose::Client { conn, .. } if conn == gone));
    }

    /// Repeats requests that wait too long, except those for images. Removes and returns the clients' requests that are
    /// past their deadline.
    pub fn on_tick(&mut self, me: CoreAddress, now: Now, out: &mut Vec<Effect>) -> Vec<(ConnId, RequestId)> {
        let mut timed_out = Vec::new();
        self.open.retain(|_, open| match open.purpose {
            LeaderCallPurpose::Client { conn, request } if now.mono >= open.opened_at + REQUEST_DEADLINE => {
                timed_out.push((conn, request));
                false
            }
            _ => true,
        });
        let mut sessions = 0;
        for (&request, open) in &mut self.open {
            let may_retransmit = match (open.purpose, &open.body) {
                (LeaderCallPurpose::Image(_), _) => false,
                (_, LeaderRequest::OpenSession { .. } | LeaderRequest::EndSession { .. }) => {
                    sessions += 1;
                    sessions <= FRONT_SESSIONS || Mutant::AllSessionsRepeat.is_planted()
                }
                _ => true,
            };
            if may_retransmit && open.is_overdue(now) {
                open.send(me, now, request, out);
            }
        }
        timed_out
    }

    /// The leader changed: sends again what the old one may have lost. What waits for a batch stays there.
    pub fn on_leader_change(&mut self, me: CoreAddress, now: Now, out: &mut Vec<Effect>) {
        for (&request, open) in self.open.iter_mut().filter(|(_, open)| open.is_sent) {
            open.send(me, now, request, out);
        }
    }
}

fn send(
    me: CoreAddress,
    request: RequestId,
    body: LeaderRequest,
    author: Option<Box<Author>>,
    is_repeat: bool,
) -> Effect {
    let to = CoreAddress { node: me.node, core: CoreId(0) };
    let message = PeerMessage::Request { origin: me, request, hops: REQUEST_HOPS, is_repeat, body, by: author };
    Effect::Send { to, lane: Lane::Control, message, body: None }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{LeaderCallPurpose, LeaderRequests};
    use crate::io::events::{ConnId, Now};
    use crate::io::limits::{REQUEST_DEADLINE, REQUEST_RETRY};
    use proto::ids::{CoreAddress, RequestId};
    use proto::peer::LeaderRequest;

    const MOMENT: Duration = Duration::from_micros(1);

    fn at(elapsed: Duration) -> Now {
        Now::default() + elapsed
    }

    #[test]
    fn a_lost_request_is_repeated_until_it_is_answered() {
        let mut requests = LeaderRequests::default();
        let mut out = Vec::new();
        let me = CoreAddress::default();
        requests.submit(me, at(Duration::ZERO), LeaderCallPurpose::Ack, LeaderRequest::Ack { upto: vec![] }, &mut out);
        assert_eq!(out.len(), 1);
        assert!(requests.on_tick(me, at(REQUEST_RETRY - MOMENT), &mut out).is_empty() && out.len() == 1);
        requests.on_tick(me, at(REQUEST_RETRY), &mut out);
        assert_eq!(out.len(), 2);
        requests.on_leader_change(me, at(REQUEST_RETRY + MOMENT), &mut out);
        assert_eq!(out.len(), 3);
        assert_eq!(requests.take(RequestId(1)).map(|(purpose, ..)| purpose), Some(LeaderCallPurpose::Ack));
        assert_eq!(requests.take(RequestId(1)), None, "an answer counts once");
    }

    #[test]
    fn an_answer_to_a_request_from_before_the_restart_is_ignored() {
        let mut before = LeaderRequests::new(7 << 40);
        let mut after = LeaderRequests::new(9 << 40);
        let me = CoreAddress::default();
        for requests in [&mut before, &mut after] {
            requests.submit(
                me,
                at(Duration::ZERO),
                LeaderCallPurpose::Ack,
                LeaderRequest::Ack { upto: vec![] },
                &mut Vec::new(),
            );
        }
        let answered = *before.open.keys().next().expect("asked above");
        assert_eq!(after.take(answered), None);
    }

    #[test]
    fn a_clients_request_ends_at_its_deadline() {
        let mut requests = LeaderRequests::default();
        let mut out = Vec::new();
        let me = CoreAddress::default();
        let purpose = LeaderCallPurpose::Client { conn: ConnId(4), request: RequestId(9) };
        requests.submit(me, at(Duration::ZERO), purpose, LeaderRequest::Probe { payload: vec![] }, &mut out);
        assert_eq!(requests.on_tick(me, at(REQUEST_DEADLINE), &mut out), [(ConnId(4), RequestId(9))]);
        assert_eq!(requests.take(RequestId(1)), None);
    }
}
