//! The receivers' subscriptions on this node. Core 0 sends an inbox's entries to the core that delivers it, whenever
//! that core pulls.

use std::collections::BTreeMap;

use proto::ids::{CoreId, InboxId, InboxSeq, LogIndex, NodeId};
use proto::inboxes::InboxStatus;
use proto::limits::ACKS_MAX;
use proto::peer::PeerMessage;
use proto::refusal::Refusal;
use proto::time::Timestamp;

use crate::group::consensus::group_address;
use crate::group::state::{FetchedDescriptions, State};
use crate::io::context::Context;
use crate::io::events::{ConnId, CoreNote, Effect};
use crate::io::limits::{INBOX_PULL_ENTRIES, REPORT_INTERVAL};

/// The receivers connected to this node. At most one subscription per client connection.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    by_conn: BTreeMap<ConnId, Subscription>,
    by_inbox: BTreeMap<InboxId, Vec<ConnId>>,
    next_report_at: Timestamp,                  // when the leader is told next
    pub missing_descriptions: Vec<BlockedPull>, // for `DescriptionWaits`
    pub stalled: Vec<ConnId>,                   // pulls whose descriptions were unreadable; retried each tick
}

/// A pull, and the records whose descriptions it waits for.
type BlockedPull = (ConnId, Vec<LogIndex>);

#[derive(Debug)]
struct Subscription {
    core: CoreId,
    inbox: InboxId,
    waits_after: Option<InboxSeq>, // set while a pull waits for entries
    awaits_descriptions: bool,     // it waits for `resume`
}

impl Subscriptions {
    pub fn on_subscribe(&mut self, state: &State, core: CoreId, name: &str, conn: ConnId, out: &mut Vec<Effect>) {
        let result = state.inboxes().inbox_of(name).ok_or(Refusal::UnknownReceiver);
        let result = result
            .and_then(|found| if state.inboxes().is_pool(found.0) { Err(Refusal::BadRequest) } else { Ok(found) });
        if let Ok((inbox, _)) = result {
            if state.inboxes().rules_of(inbox).is_dropping() {
                self.next_report_at = Timestamp::ZERO;
            }
            let before =
                self.by_conn.insert(conn, Subscription { core, inbox, waits_after: None, awaits_descriptions: false });
            assert!(before.is_none(), "{conn:?} of {core} subscribed before: {before:?}");
            self.by_inbox.entry(inbox).or_default().push(conn);
        }
        out.push(Effect::Notify { core, note: CoreNote::InboxSubscribed { conn, result } });
    }

    /// The last place that was given to an image in the inbox of that connection, if it has one.
    pub fn last_place_of(&self, state: &State, conn: ConnId) -> Option<InboxSeq> {
        state.inboxes().last_of(self.by_conn.get(&conn)?.inbox)
    }

    /// The receivers of an inbox that are connected to this node.
    pub fn count_of(&self, inbox: InboxId) -> u64 {
        self.by_inbox.get(&inbox).map_or(0, |conns| conns.len() as u64)
    }

    /// Tells the leader regularly which drop-oldest inboxes have a connected receiver, so that the image being
    /// delivered is not dropped.
    pub fn report_to_leader(&mut self, cx: &mut Context<'_>, state: &State) {
        if cx.now.mono < self.next_report_at || cx.view.leader == NodeId(0) {
            return;
        }
        self.next_report_at = cx.now.mono + REPORT_INTERVAL;
        let mut inboxes: Vec<InboxId> = match state.inboxes().deleting() {
            all if all.len() < self.by_inbox.len() => all.iter().copied().collect(),
            _ => self.by_inbox.keys().copied().collect(),
        };
        inboxes.retain(|inbox| self.by_inbox.contains_key(inbox) && state.inboxes().rules_of(*inbox).is_dropping());
        for inboxes in inboxes.chunks(ACKS_MAX) {
            cx.send(group_address(cx.view.leader), PeerMessage::Receiving { inboxes: inboxes.to_vec() });
        }
    }

    pub fn on_unsubscribe(&mut self, conn: ConnId) {
        let Some(subscription) = self.by_conn.remove(&conn) else { return };
        if let Some(conns) = self.by_inbox.get_mut(&subscription.inbox) {
            conns.retain(|&other| other != conn);
            if conns.is_empty() {
                self.by_inbox.remove(&subscription.inbox);
            }
        }
    }

    pub fn on_pull(&mut self, state: &State, conn: ConnId, after: InboxSeq, out: &mut Vec<Effect>) {
        let Some(subscription) = self.by_conn.get_mut(&conn) else { return };
        subscription.waits_after = Some(after);
        self.missing_descriptions.extend(serve(state, &FetchedDescriptions::new(), conn, subscription, out));
    }

    /// Serves a blocked pull again, after its descriptions were read or on a tick.
    pub fn resume(&mut self, state: &State, conn: ConnId, fetched: &FetchedDescriptions, out: &mut Vec<Effect>) {
        let Some(subscription) = self.by_conn.get_mut(&conn) else { return };
        subscription.awaits_descriptions = false;
        self.missing_descriptions.extend(serve(state, fetched, conn, subscription, out));
    }

    /// The state was replaced as a whole: any inbox may have new entries, or be gone.
    pub fn on_state_replaced(&mut self, state: &State, out: &mut Vec<Effect>) {
        for (&conn, subscription) in &mut self.by_conn {
            match state.inboxes().name_of(subscription.inbox) {
                Some(_) => {
                    self.missing_descriptions.extend(serve(state, &FetchedDescriptions::new(), conn, subscription, out))
                }
                None => notify_unregistered(conn, subscription, out),
            }
        }
    }

    /// Images were dropped from this inbox. Its receiver continues after them, or learns that the inbox is gone.
    pub fn on_dropped(&self, state: &State, left: &InboxStatus, out: &mut Vec<Effect>) {
        for conn in self.by_inbox.get(&left.inbox).into_iter().flatten() {
            let subscription = &self.by_conn[conn];
            if state.inboxes().name_of(left.inbox).is_none() {
                notify_unregistered(*conn, subscription, out);
                continue;
            }
            let note = CoreNote::InboxDropped { conn: *conn, upto: left.acked };
            out.push(Effect::Notify { core: subscription.core, note });
        }
    }

    /// Serves the waiting pulls of inboxes that have new entries.
    pub fn on_new_images(&mut self, state: &State, inboxes: &[InboxId], out: &mut Vec<Effect>) {
        for conn in inboxes.iter().filter_map(|inbox| self.by_inbox.get(inbox)).flatten() {
            let subscription = self.by_conn.get_mut(conn).expect("both maps change together");
            self.missing_descriptions.extend(serve(state, &FetchedDescriptions::new(), *conn, subscription, out));
        }
    }
}

/// The inbox was unregistered: the core ends the receiver's session, and so the subscription.
fn notify_unregistered(conn: ConnId, subscription: &Subscription, out: &mut Vec<Effect>) {
    let note = CoreNote::InboxSubscribed { conn, result: Err(Refusal::UnknownReceiver) };
    out.push(Effect::Notify { core: subscription.core, note });
}

/// Sends entries to a core that waits for them. If there are none, it tells the core of any acknowledgement that came
/// over another connection. Returns the pull if descriptions must be read first.
fn serve(
    state: &State,
    fetched: &FetchedDescriptions,
    conn: ConnId,
    subscription: &mut Subscription,
    out: &mut Vec<Effect>,
) -> Option<BlockedPull> {
    if subscription.awaits_descriptions {
        return None;
    }
    let after = subscription.waits_after?;
    let inbox = subscription.inbox;
    let entries = match state.read(fetched, |reader| reader.entries_in_memory(inbox, after, INBOX_PULL_ENTRIES)) {
        Ok(entries) => entries,
        Err(missing) => {
            subscription.awaits_descriptions = true;
            return Some((conn, missing));
        }
    };
    if !entries.is_empty() {
        subscription.waits_after = None;
        out.push(Effect::Notify { core: subscription.core, note: CoreNote::InboxEntries { conn, entries } });
    } else if let Some(upto) = state.inboxes().acked_of(inbox).filter(|&acked| acked > after) {
        out.push(Effect::Notify { core: subscription.core, note: CoreNote::InboxDropped { conn, upto } });
    }
    None
}
