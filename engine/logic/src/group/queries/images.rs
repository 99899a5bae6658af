//! The answers that have descriptions of images, which may have to come from disk.

use proto::client::{ClientReply, ClientRequest};
use proto::error::Refusal;
use proto::ids::{Address, LogIndex, RequestId};
use proto::peer::{LeaderAnswer, PeerMessage};
use proto::pools::InboxChanged;

use super::asker::Asker;
use super::describing::{Job, Waiting};
use super::watches::Watch;
use super::{Queries, answer_watch, deadline_us, text_of_absent, text_of_unregistered};
use crate::group::state::{Fetched, Scan, State, Texts};
use crate::seam::context::Context;
use crate::seam::io::CoreNote;

const TEXT_OF_UNREAD: &str = "this node cannot read the names of those images now; try again";

impl Queries {
    /// Answers a query about images, or lets it wait for their descriptions.
    pub(super) fn answer_described(
        &mut self,
        cx: &mut Context<'_>,
        state: &State,
        asker: Asker,
        query: ClientRequest,
        fetched: Fetched,
    ) {
        let answered = match query {
            ClientRequest::Waiting { request, ref name, after, is_fresh, wait_ms } => {
                state.read(&fetched, |reader| reader.waiting_after(name, after)).map(|page| match page {
                    Some(page) if wait_ms == 0 => asker.tell(cx, ClientReply::Waiting { request, page }),
                    Some(page) => {
                        let inbox = page.inbox.inbox;
                        let until_us = deadline_us(cx, wait_ms);
                        let name = name.clone();
                        self.watch(
                            cx,
                            Watch { asker: asker.clone(), request, name, inbox, after, is_fresh, until_us },
                            page,
                        );
                    }
                    None => asker.refuse(cx, request, Refusal::UnknownReceiver, &text_of_unregistered(state, name)),
                })
            }
            ClientRequest::Peek { request, ref name, seq, offset, with_history } => state
                .read(&fetched, |reader| reader.piece_at(name, seq, offset, with_history))
                .map(|piece| match piece {
                    Ok(piece) => {
                        cx.tell(asker.core, CoreNote::Peek { conn: asker.conn, request, piece: Box::new(piece) })
                    }
                    Err(refusal @ Refusal::UnknownReceiver) => {
                        asker.refuse(cx, request, refusal, &text_of_unregistered(state, name))
                    }
                    Err(refusal) if with_history => asker.refuse(
                        cx,
                        request,
                        refusal,
                        &format!("no image waits or is retained at place {seq} of '{name}'"),
                    ),
                    Err(refusal) => asker.refuse(cx, request, refusal, &text_of_absent(name, seq)),
                }),
            ClientRequest::Search { request, ref search } => {
                state.read(&fetched, |reader| reader.search(search)).map(|found| match found {
                    Some(found) => asker.tell(cx, ClientReply::Found { request, found }),
                    None => {
                        asker.refuse(cx, request, Refusal::UnknownReceiver, &text_of_unregistered(state, &search.name))
                    }
                })
            }
            ClientRequest::Query { request, query, is_lenient: _ } => {
                if let Some(Err((refusal, text))) =
                    query.missed().map(|missed| state.check_missed(missed, asker.grant.as_deref()))
                {
                    return asker.refuse(cx, request, refusal, &text);
                }
                let inbox = state.inboxes().inbox_of(&query.name).map(|(inbox, _)| inbox);
                let wanted = if query.inbox.0 == 0 { inbox.unwrap_or_default() } else { query.inbox };
                return match state.check_inbox(&query.name, wanted) {
                    Err((refusal, text)) if !query.name.is_empty() => asker.refuse(cx, request, refusal, &text),
                    _ => self.scan(cx, state, asker, request, Box::new(Scan::new(*query, inbox))),
                };
            }
            other => unreachable!("{other:?} needs no description"),
        };
        if let Err(missing) = answered {
            self.describing.add(Job::Query(asker, Box::new(query)), fetched, missing);
        }
    }

    fn scan(&mut self, cx: &mut Context<'_>, state: &State, asker: Asker, request: RequestId, mut scan: Box<Scan>) {
        // It may have been unregistered while a description was read.
        if let Some(Err((refusal, text))) = scan.inbox().map(|(name, inbox)| state.check_inbox(name, inbox)) {
            return asker.refuse(cx, request, refusal, &text);
        }
        match scan.step(state, asker.grant.as_deref()) {
            Ok(findings) => asker.tell(cx, ClientReply::Findings { request, findings }),
            Err(missing) => self.describing.add(Job::Scan(asker, request, scan), Fetched::new(), vec![missing]),
        }
    }

    /// Tells what a change of an inbox did, with the description of the image that it has leased.
    pub fn on_inbox_changed(
        &mut self,
        cx: &mut Context<'_>,
        state: &State,
        asker: (Address, RequestId),
        changed: InboxChanged,
        batch: Option<u64>,
    ) {
        self.answer_lease(cx, state, asker, changed, batch, Fetched::new());
    }

    fn answer_lease(
        &mut self,
        cx: &mut Context<'_>,
        state: &State,
        asker: (Address, RequestId),
        mut changed: InboxChanged,
        batch: Option<u64>,
        fetched: Fetched,
    ) {
        if let Some(first) = batch {
            return match state.read(&fetched, |reader| reader.leases(first, &changed)) {
                Ok(leases) => {
                    cx.send(asker.0, PeerMessage::Answer { request: asker.1, body: LeaderAnswer::Leased(leases) })
                }
                Err(missing) => self.describing.add(Job::Lease(asker, changed, batch), fetched, missing),
            };
        }
        if let Some(leased) = &mut changed.leased {
            match state.read(&fetched, |reader| reader.image_at(changed.inbox, leased.seq)) {
                Ok(Some(image)) => {
                    leased.name = image.name;
                    leased.details = image.details;
                }
                Ok(None) => changed = InboxChanged { leased: None, lease_ms: 0, is_over: true, ..changed },
                Err(missing) => return self.describing.add(Job::Lease(asker, changed, batch), fetched, missing),
            }
        }
        cx.send(asker.0, PeerMessage::Answer { request: asker.1, body: LeaderAnswer::InboxChanged(changed) });
    }

    /// Another node has lost descriptions.
    pub fn on_descriptions_ask(&mut self, from: Address, records: Vec<LogIndex>) {
        self.describing.add(Job::Peer(from), Fetched::new(), records);
    }

    /// Answers those whose descriptions have come. See `Describing::take` for `fetch`.
    pub fn describe(
        &mut self,
        cx: &mut Context<'_>,
        state: &State,
        mut fetch: impl FnMut(&mut Context<'_>, LogIndex) -> bool,
    ) {
        loop {
            for (conn, missing) in self.subscriptions.lacking.drain(..) {
                self.describing.add(Job::Pull(conn), Fetched::new(), missing);
            }
            let Some(waiting) = self.describing.take(state, |record| fetch(cx, record)) else { return };
            self.resume(cx, state, waiting);
        }
    }

    fn resume(&mut self, cx: &mut Context<'_>, state: &State, Waiting { job, fetched, missing }: Waiting) {
        let has_rights = |asker: &Asker| {
            asker.grant.as_ref().is_none_or(|grant| state.keys().grants().get(&grant.key) == Some(grant))
        };
        match job {
            Job::Query(asker, query) if missing.is_empty() && has_rights(&asker) => {
                self.answer_described(cx, state, asker, *query, fetched)
            }
            Job::Query(asker, query) => {
                query
                    .request()
                    .into_iter()
                    .for_each(|request| asker.refuse(cx, request, Refusal::Busy, TEXT_OF_UNREAD));
            }
            Job::Scan(asker, request, scan) if missing.is_empty() && has_rights(&asker) => {
                self.scan(cx, state, asker, request, scan)
            }
            Job::Scan(asker, request, _) => asker.refuse(cx, request, Refusal::Busy, TEXT_OF_UNREAD),
            Job::Pull(conn) if missing.is_empty() => self.subscriptions.resume(state, conn, &fetched, cx.out),
            Job::Pull(conn) => self.subscriptions.stalled.push(conn),
            Job::Lease(asker, changed, batch) if missing.is_empty() => {
                self.answer_lease(cx, state, asker, changed, batch, fetched)
            }
            Job::Lease(..) => {} // The request is repeated.
            Job::Peer(to) => {
                let mut texts = Texts::default();
                fetched.iter().for_each(|(record, description)| texts.push(*record, description));
                cx.send(to, PeerMessage::Descriptions { data: texts.bytes().to_vec() });
            }
        }
    }

    /// Answers with what the name has now.
    pub(super) fn end_watch(&mut self, cx: &mut Context<'_>, state: &State, watch: Watch, is_news: bool) {
        if let Ok(Some(page)) = state.read(&Fetched::new(), |reader| reader.waiting_after(&watch.name, watch.after)) {
            return answer_watch(cx, &watch, page, is_news);
        }
        let Watch { asker, request, name, after, is_fresh, .. } = watch;
        let query = ClientRequest::Waiting { request, name, after, is_fresh, wait_ms: 0 };
        self.answer_described(cx, state, asker, query, Fetched::new());
    }
}
