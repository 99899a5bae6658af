//! Answers the queries whose replies contain descriptions of images. A description that is only on disk delays the
//! reply: see `description_waits`.

use proto::client::{ClientReply, ClientRequest};
use proto::ids::{CoreAddress, LogIndex, RequestId};
use proto::peer::{LeaderReply, PeerMessage};
use proto::pools::InboxChanged;
use proto::refusal::Refusal;

use super::description_waits::{DescriptionWait, PendingReply};
use super::requester::Requester;
use super::watches::InboxWatch;
use super::{Queries, absent_image_text, answer_watch, deadline_after, unregistered_text};
use crate::group::state::{FetchedDescriptions, ImageScan, PackedDescriptions, State};
use crate::io::context::Context;
use crate::io::events::CoreNote;
use crate::io::replies::{Rejection, ReplyTo};

const UNREADABLE_DESCRIPTIONS_TEXT: &str = "this node cannot read the names of those images now; try again";

impl Queries {
    /// Answers a query about images, or lets it wait for their descriptions.
    pub(super) fn answer_image_query(
        &mut self,
        cx: &mut Context<'_>,
        state: &State,
        requester: Requester,
        query: ClientRequest,
        fetched: FetchedDescriptions,
    ) {
        let answered = match query {
            ClientRequest::Waiting { request, ref name, after, is_fresh, wait_ms } => {
                state.read(&fetched, |reader| reader.waiting_after(name, after)).map(|page| match page {
                    Some(page) if wait_ms == 0 => requester.reply(cx, ClientReply::Waiting { request, page }),
                    Some(page) => {
                        let inbox = page.inbox.inbox;
                        let deadline = deadline_after(cx, wait_ms);
                        let name = name.clone();
                        self.watch(
                            cx,
                            InboxWatch {
                                requester: requester.clone(),
                                request,
                                name,
                                inbox,
                                after,
                                is_fresh,
                                deadline,
                            },
                            page,
                        );
                    }
                    None => requester.refuse(cx, request, Refusal::UnknownReceiver, &unregistered_text(state, name)),
                })
            }
            ClientRequest::Peek { request, ref name, seq, offset, with_history } => state
                .read(&fetched, |reader| reader.chunk_at(name, seq, offset, with_history))
                .map(|piece| match piece {
                    Ok(piece) => cx.notify(
                        requester.core,
                        CoreNote::Peek { conn: requester.conn, request, chunk: Box::new(piece) },
                    ),
                    Err(refusal @ Refusal::UnknownReceiver) => {
                        requester.refuse(cx, request, refusal, &unregistered_text(state, name))
                    }
                    Err(refusal) if with_history => requester.refuse(
                        cx,
                        request,
                        refusal,
                        &format!("no image waits or is retained at place {seq} of '{name}'"),
                    ),
                    Err(refusal) => requester.refuse(cx, request, refusal, &absent_image_text(name, seq)),
                }),
            ClientRequest::Search { request, ref search } => {
                state.read(&fetched, |reader| reader.search(search)).map(|found| match found {
                    Some(found) => requester.reply(cx, ClientReply::Found { request, found }),
                    None => {
                        requester.refuse(cx, request, Refusal::UnknownReceiver, &unregistered_text(state, &search.name))
                    }
                })
            }
            ClientRequest::Query { request, query } => {
                if let Some((route, target)) = query.missed()
                    && let Err(Rejection { refusal, text }) =
                        state.check_missed(route, target, requester.grant.as_deref())
                {
                    return requester.refuse(cx, request, refusal, &text);
                }
                let inbox = state.inboxes().inbox_of(&query.name).map(|(inbox, _)| inbox);
                let wanted = if query.inbox.0 == 0 { inbox.unwrap_or_default() } else { query.inbox };
                return match state.check_inbox(&query.name, wanted) {
                    Err(Rejection { refusal, text }) if !query.name.is_empty() => {
                        requester.refuse(cx, request, refusal, &text)
                    }
                    _ => self.scan(cx, state, requester, request, Box::new(ImageScan::new(*query, inbox))),
                };
            }
            other => unreachable!("{other:?} needs no description"),
        };
        if let Err(missing) = answered {
            self.description_waits.add(PendingReply::Query(requester, Box::new(query)), fetched, missing);
        }
    }

    fn scan(
        &mut self,
        cx: &mut Context<'_>,
        state: &State,
        requester: Requester,
        request: RequestId,
        mut scan: Box<ImageScan>,
    ) {
        // The inbox may have been unregistered while a description was read.
        if let Some(Err(Rejection { refusal, text })) = scan.inbox().map(|(name, inbox)| state.check_inbox(name, inbox))
        {
            return requester.refuse(cx, request, refusal, &text);
        }
        match scan.step(state, requester.grant.as_deref()) {
            Ok(findings) => requester.reply(cx, ClientReply::Findings { request, findings }),
            Err(missing) => self.description_waits.add(
                PendingReply::Scan(requester, request, scan),
                FetchedDescriptions::new(),
                vec![missing],
            ),
        }
    }

    /// Replies with the result of an inbox change, adding the descriptions of the images that it leased.
    pub fn on_inbox_changed(
        &mut self,
        cx: &mut Context<'_>,
        state: &State,
        requester: ReplyTo,
        changed: InboxChanged,
        batch: Option<u64>,
    ) {
        self.answer_lease(cx, state, requester, changed, batch, FetchedDescriptions::new());
    }

    fn answer_lease(
        &mut self,
        cx: &mut Context<'_>,
        state: &State,
        requester: ReplyTo,
        mut changed: InboxChanged,
        batch: Option<u64>,
        fetched: FetchedDescriptions,
    ) {
        if let Some(first) = batch {
            return match state.read(&fetched, |reader| reader.leases(first, &changed)) {
                Ok(leases) => cx.send(
                    requester.core,
                    PeerMessage::Reply { request: requester.request, body: LeaderReply::Leased(leases) },
                ),
                Err(missing) => {
                    self.description_waits.add(PendingReply::Lease(requester, changed, batch), fetched, missing)
                }
            };
        }
        if let Some(leased) = &mut changed.leased {
            match state.read(&fetched, |reader| reader.image_at(changed.inbox, leased.seq)) {
                Ok(Some(image)) => {
                    leased.name = image.name;
                    leased.details = image.details;
                    leased.turn = image.turn;
                }
                Ok(None) => changed = InboxChanged { leased: None, lease_ms: 0, is_over: true, ..changed },
                Err(missing) => {
                    return self.description_waits.add(
                        PendingReply::Lease(requester, changed, batch),
                        fetched,
                        missing,
                    );
                }
            }
        }
        cx.send(
            requester.core,
            PeerMessage::Reply { request: requester.request, body: LeaderReply::InboxChanged(changed) },
        );
    }

    /// Queues another node's request for descriptions that it has lost.
    pub fn on_descriptions_request(&mut self, from: CoreAddress, records: Vec<LogIndex>) {
        self.description_waits.add(PendingReply::Peer(from), FetchedDescriptions::new(), records);
    }

    /// Sends the replies whose descriptions have been read. See `DescriptionWaits::take` for `fetch`.
    pub fn resume_description_waits(
        &mut self,
        cx: &mut Context<'_>,
        state: &State,
        mut fetch: impl FnMut(&mut Context<'_>, LogIndex) -> bool,
    ) {
        loop {
            for (conn, missing) in self.subscriptions.missing_descriptions.drain(..) {
                self.description_waits.add(PendingReply::Pull(conn), FetchedDescriptions::new(), missing);
            }
            let Some(waiting) = self.description_waits.take(state, |record| fetch(cx, record)) else { return };
            self.resume(cx, state, waiting);
        }
    }

    fn resume(
        &mut self,
        cx: &mut Context<'_>,
        state: &State,
        DescriptionWait { reply, fetched, missing }: DescriptionWait,
    ) {
        let has_rights = |requester: &Requester| {
            requester.grant.as_ref().is_none_or(|grant| state.keys().grants().get(&grant.key) == Some(grant))
        };
        match reply {
            PendingReply::Query(requester, query) if missing.is_empty() && has_rights(&requester) => {
                self.answer_image_query(cx, state, requester, *query, fetched)
            }
            PendingReply::Query(requester, query) => {
                if let Some(request) = query.request() {
                    requester.refuse(cx, request, Refusal::Busy, UNREADABLE_DESCRIPTIONS_TEXT);
                }
            }
            PendingReply::Scan(requester, request, scan) if missing.is_empty() && has_rights(&requester) => {
                self.scan(cx, state, requester, request, scan)
            }
            PendingReply::Scan(requester, request, _) => {
                requester.refuse(cx, request, Refusal::Busy, UNREADABLE_DESCRIPTIONS_TEXT)
            }
            PendingReply::Pull(conn) if missing.is_empty() => self.subscriptions.resume(state, conn, &fetched, cx.out),
            PendingReply::Pull(conn) => self.subscriptions.stalled.push(conn),
            PendingReply::Lease(requester, changed, batch) if missing.is_empty() => {
                self.answer_lease(cx, state, requester, changed, batch, fetched)
            }
            PendingReply::Lease(..) => {} // The request is repeated.
            PendingReply::Peer(to) => {
                let mut texts = PackedDescriptions::default();
                for (record, description) in fetched.iter() {
                    texts.push(*record, description);
                }
                cx.send(to, PeerMessage::Descriptions { data: texts.bytes().to_vec() });
            }
        }
    }

    /// Answers a long poll with the current contents of its inbox.
    pub(super) fn end_watch(&mut self, cx: &mut Context<'_>, state: &State, watch: InboxWatch, is_news: bool) {
        if let Ok(Some(page)) =
            state.read(&FetchedDescriptions::new(), |reader| reader.waiting_after(&watch.name, watch.after))
        {
            return answer_watch(cx, &watch, page, is_news);
        }
        let InboxWatch { requester, request, name, after, is_fresh, .. } = watch;
        let query = ClientRequest::Waiting { request, name, after, is_fresh, wait_ms: 0 };
        self.answer_image_query(cx, state, requester, query, FetchedDescriptions::new());
    }
}
