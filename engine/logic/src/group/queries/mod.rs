//! Queries: what core 0 answers from the replicated state, to clients and to the other cores.
//!
//! | file | decides |
//! |---|---|
//! | `requester` | who asks, and how the answer gets there |
//! | `barrier` | lets a query wait until the state has everything that was committed before it |
//! | `images`, `description_waits` | answers that wait for descriptions from disk |
//! | `receiver_connections`, `subscriptions` | which connection of a receiver is its newest; which core delivers which inbox |
//! | `receipts`, `watches` | tells senders when an image was received; lists that wait until their inbox changes |
//! | `listeners` | which nodes the leader tells of new images at once |
//! | `status` | answers `helio status` |

mod barrier;
mod description_waits;
mod images;
mod listeners;
mod receipts;
mod receiver_connections;
mod requester;
pub mod status;
mod subscriptions;
mod watches;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use proto::client::{ClientReply, ClientRequest};
use proto::ids::{CoreId, Holder, InboxId, InboxSeq, ObjectId};
use proto::inboxes::{InboxPage, InboxStatus, WaitingPage};
use proto::limits::RECEIVED_WAIT_MS_MAX;
use proto::peer::LeaderRequest;
use proto::refusal::Refusal;
use proto::request_class::Freshness;
use proto::time::Timestamp;

use self::barrier::{BarrierProgress, BarrierWaiter, ReadBarrier, Waiters};
use self::description_waits::DescriptionWaits;
use self::listeners::RemoteListeners;
use self::receipts::{ReceiptQuery, ReceiptWaits};
use self::receiver_connections::ReceiverConnections;
use self::requester::Requester;
use self::subscriptions::Subscriptions;
use self::watches::{InboxWatch, InboxWatches};
use crate::group::state::{ApplyOutcome, FetchedDescriptions, State};
use crate::io::context::Context;
use crate::io::events::CoreNote;
use crate::io::limits::{PENDING_QUERIES_MAX, WATCH_FREE_IMAGES_MAX};
use crate::io::mutant::Mutant;
use crate::io::requests::{LeaderCallPurpose, RequestOutcome};

/// The queries that wait: for a read barrier, for an image to be received, or for new images.
#[derive(Debug, Default)]
pub(super) struct Queries {
    barrier: ReadBarrier,
    description_waits: DescriptionWaits,
    receipts: ReceiptWaits,
    receiver_connections: ReceiverConnections,
    subscriptions: Subscriptions,
    watches: InboxWatches,
    pub listeners: RemoteListeners,
    unannounced: BTreeSet<InboxId>, // with new images that no client knows of yet
    pub idle_workers: Option<BTreeMap<InboxId, u64>>, // of each pool, while this node leads
}

impl Queries {
    /// Handles a request from a core of this node.
    pub fn on_note(&mut self, cx: &mut Context<'_>, state: &State, core: CoreId, note: CoreNote) {
        match note {
            CoreNote::Unclaimed { mut images } => {
                images.retain(|&image| state.is_decided(image));
                let mut objects = Vec::new();
                images.retain(|&image| {
                    let lost = state.images().lost_record_of(image).and_then(|index| state.images().image_at(index));
                    objects.extend(lost.map(|(image, fingerprint)| ObjectId { image, fingerprint }));
                    lost.is_none()
                });
                if !objects.is_empty() {
                    cx.notify(core, CoreNote::Wanted { objects });
                }
                if images.is_empty() {
                    return;
                }
                if Mutant::FreeByOldState.is_planted() {
                    return cx.notify(core, CoreNote::Finished { images });
                }
                // A record that is not applied here may name this core, or say that the other copies are lost.
                self.barrier.next.unclaimed.entry(core).or_default().extend(&images);
                cx.notify(core, CoreNote::Decided { images });
            }
            CoreNote::HoldersQuery { image, index } => {
                let images = state.images();
                let holders =
                    if images.is_erased(index) { None } else { images.holders_of(index).map(<[Holder]>::to_vec) };
                cx.notify(core, CoreNote::HoldersReply { image, index, holders });
            }
            CoreNote::InboxSubscribe { name, conn } => {
                if let Some((core, conn)) = self.receiver_connections.open(&name, core, conn) {
                    cx.notify(core, CoreNote::InboxSubscribed { conn, result: Err(Refusal::Superseded) });
                }
                self.barrier.waiter(core, conn).inbox_to_open = Some(name);
            }
            CoreNote::InboxSilence { conn, is_silent } => self.receiver_connections.set_silent(conn, is_silent),
            CoreNote::InboxEndQuery { conn, request } => self.barrier.waiter(core, conn).end = Some(request),
            CoreNote::InboxPull { conn, after } => self.subscriptions.on_pull(state, conn, after, cx.out),
            CoreNote::InboxUnsubscribe { conn } => {
                self.barrier.forget(conn);
                self.receiver_connections.close(conn);
                self.subscriptions.on_unsubscribe(conn);
            }
            CoreNote::ClientQuery { conn, message, freshness, grant } => {
                self.on_query(cx, state, Requester { core, conn, grant }, message, freshness);
            }
            CoreNote::GrantsQuery { round } => drop(self.barrier.next.cores.insert(core, round)),
            other => unreachable!("{other:?} is no query"),
        }
    }

    /// See `PeerMessage::ReceiverReport`.
    pub fn live_receiver_of(&self, state: &State, inbox: InboxId) -> u64 {
        let conn = state.inboxes().name_of(inbox).and_then(|name| self.receiver_connections.live(name));
        conn.map_or(0, |conn| conn.0.saturating_add(1))
    }

    /// Wakes the subscriptions and long polls that an applied record affects.
    pub fn on_applied(&mut self, cx: &mut Context<'_>, state: &State, outcome: &ApplyOutcome) {
        if let Some(fresh) = outcome.accepted() {
            self.unannounced.extend(fresh);
        } else if let ApplyOutcome::Lost(_, Some(inbox)) = outcome {
            self.subscriptions.on_new_images(state, &[*inbox], cx.out);
            self.wake_watches(cx, state, [*inbox]);
        } else if let ApplyOutcome::Dropped(Some(dropped), _) = outcome {
            self.subscriptions.on_dropped(state, &dropped.left, cx.out);
            self.wake_watches(cx, state, [dropped.left.inbox]);
        } else if let ApplyOutcome::Inbox(Ok(changed), _) = outcome
            && changed.images > 0
        {
            if !state.inboxes().is_pool(changed.inbox)
                && let Some(left) = state.inbox_status(changed.inbox)
            {
                self.subscriptions.on_dropped(state, &left, cx.out);
            }
            self.wake_watches(cx, state, [changed.inbox]);
        } else if let ApplyOutcome::History(_, inboxes, _) = outcome {
            // An erased image may have kept its place. So whatever a home has pulled, it pulls again.
            for left in inboxes.iter().filter_map(|&inbox| state.inbox_status(inbox)) {
                self.subscriptions.on_dropped(
                    state,
                    &InboxStatus { acked: InboxSeq(left.acked.0 + left.images), ..left },
                    cx.out,
                );
            }
            self.wake_watches(cx, state, inboxes.iter().copied());
        } else if let ApplyOutcome::Acked(acked, _) = outcome {
            self.wake_watches(cx, state, acked.iter().map(|(inbox, _)| *inbox));
        }
        self.receipts.on_freed(cx, state, outcome.freed());
    }

    /// Serves the subscriptions and long polls that wait for the images that were just accepted. Returns their inboxes.
    pub fn announce_accepted(&mut self, cx: &mut Context<'_>, state: &State) -> Vec<InboxId> {
        let fresh = Vec::from_iter(std::mem::take(&mut self.unannounced));
        self.subscriptions.on_new_images(state, &fresh, cx.out);
        self.wake_watches(cx, state, fresh.iter().copied());
        fresh
    }

    /// A snapshot has replaced the state.
    pub fn on_snapshot_installed(&mut self, cx: &mut Context<'_>, state: &State) {
        self.subscriptions.on_state_replaced(state, cx.out);
    }

    /// Answers long polls that are due, retries stalled pulls, and reports subscriptions to the leader.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, state: &State) {
        self.receipts.on_tick(cx, state);
        self.listeners.on_tick(cx.now.mono);
        self.subscriptions.report_to_leader(cx, state);
        for conn in std::mem::take(&mut self.subscriptions.stalled) {
            self.subscriptions.resume(state, conn, &FetchedDescriptions::new(), cx.out);
        }
        for watch in self.watches.take_due(cx.now.mono).collect::<Vec<_>>() {
            self.end_watch(cx, state, watch, false);
        }
    }

    /// The read barrier is committed, or the leader refused it.
    pub fn on_barrier(&mut self, cx: &mut Context<'_>, answer: &RequestOutcome) {
        if let RequestOutcome::Barrier(index) = *answer {
            self.barrier.progress = BarrierProgress::At(index);
            return;
        }
        // Cores ask for the grants again by themselves.
        for (conn, BarrierWaiter { requester, inbox_to_open, end, queries }) in self.barrier.end().conns {
            // A connection whose inbox cannot be opened ends, with its query about the last place.
            let end = if inbox_to_open.is_some() { None } else { end };
            for request in queries.iter().filter_map(ClientRequest::request).chain(end) {
                requester.refuse(cx, request, Refusal::NotReady, "this node hears no leader; try again");
            }
            if inbox_to_open.is_some() {
                cx.notify(requester.core, CoreNote::InboxSubscribed { conn, result: Err(Refusal::NotReady) });
            }
        }
    }

    /// The cores may lack claims, so they must not hear that an image is finished.
    pub fn forget_unclaimed(&mut self) {
        self.barrier.forget_unclaimed();
    }

    /// Answers the queries whose read barrier is applied, and requests one for the others.
    pub fn advance_barrier(&mut self, cx: &mut Context<'_>, state: &State) {
        let Waiters { conns, cores, unclaimed } = self.barrier.take_ready(state.applied());
        for (core, images) in unclaimed {
            let images = images.into_iter().filter(|&image| state.images().lost_record_of(image).is_none()).collect();
            cx.notify(core, CoreNote::Finished { images });
        }
        for (core, round) in cores {
            cx.notify(core, CoreNote::GrantsReply { round, grants: Arc::clone(state.keys().grants()) });
        }
        for (conn, BarrierWaiter { requester, inbox_to_open, end, queries }) in conns {
            for query in queries {
                self.on_query(cx, state, requester.clone(), query, Freshness::Applied);
            }
            if let Some(name) = inbox_to_open {
                self.subscriptions.on_subscribe(state, requester.core, &name, conn, cx.out);
            }
            if let Some(request) = end
                && let Some(last) = self.subscriptions.last_place_of(state, conn)
            {
                requester.reply(cx, ClientReply::InboxEnd { request, last });
            }
        }
        if cx.requests.has_capacity() && self.barrier.begin() {
            let probe = LeaderRequest::Probe { payload: Vec::new() };
            cx.requests.submit(cx.me, cx.now, LeaderCallPurpose::Barrier, probe, cx.out);
        }
    }

    /// Answers a client's query, or defers it until the state is fresh enough.
    fn on_query(
        &mut self,
        cx: &mut Context<'_>,
        state: &State,
        requester: Requester,
        query: ClientRequest,
        freshness: Freshness,
    ) {
        let needs_barrier =
            freshness == Freshness::Committed || freshness == Freshness::CommittedIfLeader && cx.view.has_leader;
        if needs_barrier && !Mutant::QueryWithoutBarrier.is_planted() {
            return self.defer(cx, requester, query);
        }
        match query {
            ClientRequest::Inboxes { request, prefix, after } => {
                let found = match &requester.grant {
                    Some(grant) => state.readable_after(grant, &prefix, &after),
                    None => Some(state.inboxes_after(&prefix, &after)),
                };
                let Some((mut inboxes, more)) = found else {
                    let text = "too many names must be searched for those that this key may read: give a longer prefix";
                    return requester.refuse(cx, request, Refusal::BadRequest, text);
                };
                for inbox in &mut inboxes {
                    inbox.receivers = match &self.idle_workers {
                        Some(idle) if inbox.pool.is_some() => {
                            idle.get(&inbox.inbox).copied().unwrap_or(0) + state.leases().busy_workers(inbox.inbox)
                        }
                        _ => self.subscriptions.count_of(inbox.inbox),
                    };
                }
                let page = InboxPage { applied: state.applied(), contact: cx.view.has_leader, inboxes, more };
                requester.reply(cx, ClientReply::Inboxes { request, page });
            }
            ClientRequest::Received { request, records, wait_ms } => {
                let deadline = deadline_after(cx, wait_ms);
                self.receipts.on_query(cx, state, deadline, ReceiptQuery { requester, request, records });
            }
            ClientRequest::Waiting { .. }
            | ClientRequest::Peek { .. }
            | ClientRequest::Search { .. }
            | ClientRequest::Query { .. } => {
                if freshness == Freshness::CommittedIfAbsent && is_absent(state, &query) {
                    return self.defer(cx, requester, query);
                }
                self.answer_image_query(cx, state, requester, query, FetchedDescriptions::new());
            }
            ClientRequest::Preview { request, name, change, counted } => match state.preview(&name, change, counted) {
                Some(tally) => requester.reply(cx, ClientReply::Previewed { request, tally }),
                None => requester.refuse(cx, request, Refusal::UnknownReceiver, &unregistered_text(state, &name)),
            },
            ClientRequest::PreviewHistory { request, name, change, counted } => {
                match state.preview_history(&name, change, counted) {
                    Some(tally) => requester.reply(cx, ClientReply::Previewed { request, tally }),
                    None => requester.refuse(cx, request, Refusal::UnknownReceiver, &unregistered_text(state, &name)),
                }
            }
            ClientRequest::Histories { request, first } => {
                let (histories, next) = state.histories_from(first, requester.grant.as_deref());
                requester.reply(cx, ClientReply::Histories { request, histories, next });
            }
            ClientRequest::Routes { request, first, .. } => {
                requester.reply(
                    cx,
                    ClientReply::Routes { request, page: state.routes_from(&first, requester.grant.as_deref()) },
                );
            }
            ClientRequest::Postponed { request, first } => {
                let page = state.inboxes().postponed_from(first, requester.grant.as_deref(), state.log_time());
                requester.reply(cx, ClientReply::Postponed { request, page });
            }
            ClientRequest::DedupRecord { request, sender, name, path } => {
                match state.dedup_record(&sender, &name, &path) {
                    Ok(dedup_record) => requester.reply(cx, ClientReply::DedupRecord { request, dedup_record }),
                    Err(refusal) => requester.refuse(cx, request, refusal, &unregistered_text(state, &name)),
                }
            }
            ClientRequest::Timelines { request, is_whole } => {
                let all = state.timelines().all();
                let timelines = if is_whole { all.collect() } else { all.rev().take(1).collect() };
                requester.reply(cx, ClientReply::Timelines { request, timelines, applied: state.applied() });
            }
            ClientRequest::Elections { request } => {
                requester.reply(cx, ClientReply::Elections { request, elections: state.elections().all().collect() });
            }
            ClientRequest::Missing { request, after, .. } => {
                let objects = state.images().lost_after(after);
                requester.reply(cx, ClientReply::Missing { request, objects, unconfirmed: state.unconfirmed_losses() });
            }
            ClientRequest::Audit { request, after } => {
                requester.reply(cx, ClientReply::Audit { request, page: state.audit_trail().page_after(after) });
            }
            ClientRequest::Seals { request, names } => {
                let seals = names.iter().map(|name| state.inboxes().seal_of(name).to_owned()).collect();
                requester.reply(cx, ClientReply::Seals { request, seals });
            }
            ClientRequest::Grants { request, after } => {
                let page = state.keys().grants_after(after);
                let restrictions = page
                    .grants
                    .iter()
                    .filter_map(|grant| state.keys().restrictions().get(&grant.key).copied())
                    .collect();
                requester.reply(cx, ClientReply::Grants { request, page, restrictions });
            }
            ClientRequest::Links { request, .. } => {
                requester.reply(cx, ClientReply::Links { request, links: state.links().all().to_vec() })
            }
            other => unreachable!("{other:?} is no query"),
        }
    }

    /// Lets a listing wait for a change of its inbox, unless `page` has images.
    fn watch(&mut self, cx: &mut Context<'_>, watch: InboxWatch, page: WaitingPage) {
        self.listeners.on_watch(cx, watch.inbox);
        if !page.images.is_empty() {
            let is_news = page.images.len() <= WATCH_FREE_IMAGES_MAX;
            answer_watch(cx, &watch, page, is_news);
        } else if !self.watches.has_capacity() {
            let text = "too many clients already wait at this node for new images; try again";
            watch.requester.refuse(cx, watch.request, Refusal::Busy, text);
        } else {
            self.watches.add(watch);
        }
    }

    /// Answers the long polls of inboxes that have changed.
    fn wake_watches(&mut self, cx: &mut Context<'_>, state: &State, inboxes: impl IntoIterator<Item = InboxId>) {
        for inbox in inboxes {
            while let Some(watch) = self.watches.take_for_inbox(inbox) {
                self.end_watch(cx, state, watch, true);
            }
        }
    }

    /// Lets a query wait for the next read barrier.
    fn defer(&mut self, cx: &mut Context<'_>, requester: Requester, query: ClientRequest) {
        let waiter = self.barrier.waiter(requester.core, requester.conn);
        if waiter.queries.len() < PENDING_QUERIES_MAX {
            waiter.requester = requester;
            waiter.queries.push(query);
        } else if let Some(request) = query.request() {
            requester.refuse(cx, request, Refusal::Busy, "too many questions of this connection wait; try again");
        }
    }
}

/// Whether the state lacks the inbox or the image that a query is about.
fn is_absent(state: &State, query: &ClientRequest) -> bool {
    match query {
        ClientRequest::Waiting { name, .. } => state.inboxes().inbox_of(name).is_none(),
        ClientRequest::Search { search, .. } => state.inboxes().inbox_of(&search.name).is_none(),
        ClientRequest::Query { query, .. } => {
            state.applied() < query.seen || !query.name.is_empty() && state.inboxes().inbox_of(&query.name).is_none()
        }
        ClientRequest::Peek { name, seq, with_history, .. } => {
            state.inboxes().inbox_of(name).is_none_or(|(inbox, _)| {
                !(state.inboxes().is_waiting(inbox, *seq) || *with_history && state.history().is_retained(inbox, *seq))
            })
        }
        _ => false,
    }
}

fn deadline_after(cx: &Context<'_>, wait_ms: u32) -> Timestamp {
    cx.now.mono + Duration::from_millis(wait_ms.min(RECEIVED_WAIT_MS_MAX).into())
}

fn answer_watch(cx: &mut Context<'_>, watch: &InboxWatch, page: WaitingPage, is_news: bool) {
    let message = ClientReply::Waiting { request: watch.request, page };
    // A fresh listing has cost a record in the log, so it always counts as a query, and never as a notification.
    if is_news && !watch.is_fresh {
        watch.requester.reply_with_change(cx, message)
    } else {
        watch.requester.reply(cx, message)
    }
}

fn unregistered_text(state: &State, name: &str) -> String {
    if state.routes().rules().contains_key(name) {
        return state.no_inbox_text(name);
    }
    format!("receiver '{name}' is not registered; register it first")
}

fn absent_image_text(name: &str, seq: InboxSeq) -> String {
    format!("no image waits at place {seq} of the inbox of '{name}': it was received or deleted, or comes later")
}
