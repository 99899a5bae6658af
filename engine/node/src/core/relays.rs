//! The connections between logic and the relays of a core (`crate::relays`), which have no sockets.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};

use heliograph::connecting::actions::ConnectionInput;
use transport::OutBody;

use logic::io::events::ConnId;
use proto::client::ClientReply;
use proto::links::RelayTask;

use crate::core::queue::TaskQueue;

/// Client connections are numbered from 1, and relay connections from this number.
const FIRST_CONN: u64 = 1 << 63;

/// One counter for all cores, because core 0 tells their subscriptions apart by the connection alone.
static NEXT_CONN: AtomicU64 = AtomicU64::new(FIRST_CONN);

/// The relays of one core.
#[derive(Default)]
pub(crate) struct RelayRegistry {
    running: RefCell<Vec<(RelayTask, Rc<RelayMailbox>)>>,
    open: RefCell<HashMap<ConnId, Rc<RelayMailbox>>>,
}

/// The messages for one relay, in order. Credit and windows bound their number.
#[derive(Default)]
pub(crate) struct RelayMailbox {
    pub(crate) messages: TaskQueue<RelayMessage>,
    pub(crate) is_stopped: Cell<bool>,
}

pub(crate) enum RelayMessage {
    Home(ConnId, ClientReply, Option<OutBody>),
    OwnNodeClosed(ConnId),
    Remote(ConnectionInput),
    Stop,
}

impl RelayRegistry {
    /// Stops the relays that are not in `wanted`, and returns the new ones, which the caller must start.
    pub(crate) fn change(&self, wanted: Vec<RelayTask>) -> Vec<(RelayTask, Rc<RelayMailbox>)> {
        let mut running = self.running.borrow_mut();
        running.retain(|(relay, mailbox)| {
            let is_wanted = wanted.contains(relay);
            if !is_wanted {
                mailbox.is_stopped.set(true);
                mailbox.messages.push(RelayMessage::Stop);
            }
            is_wanted
        });
        let is_new = |relay: &RelayTask| !running.iter().any(|(known, _)| known == relay);
        let new: Vec<_> = wanted.into_iter().filter(is_new).map(|relay| (relay, Rc::default())).collect();
        running.extend(new.iter().cloned());
        new
    }

    /// Whether the connection is a relay's.
    pub(crate) fn is_relay(conn: ConnId) -> bool {
        conn.0 >= FIRST_CONN
    }

    /// `Effect::ClientSend` to a relay. Returns whether its connection is open.
    pub(crate) fn send(&self, conn: ConnId, reply: ClientReply, body: Option<OutBody>) -> bool {
        let open = self.open.borrow();
        open.get(&conn).map(|mailbox| mailbox.messages.push(RelayMessage::Home(conn, reply, body))).is_some()
    }

    pub(crate) fn open(&self, mailbox: &Rc<RelayMailbox>) -> ConnId {
        let conn = ConnId(NEXT_CONN.fetch_add(1, Ordering::Relaxed));
        self.open.borrow_mut().insert(conn, mailbox.clone());
        conn
    }

    /// Closes a connection and tells its relay. Returns whether it was open.
    pub(crate) fn close(&self, conn: ConnId) -> bool {
        let mailbox = self.open.borrow_mut().remove(&conn);
        mailbox.inspect(|mailbox| mailbox.messages.push(RelayMessage::OwnNodeClosed(conn))).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relays_of_different_cores_never_share_a_connection() {
        let conns = [RelayRegistry::default(), RelayRegistry::default()].map(|core| core.open(&Rc::default()));
        assert_ne!(conns[0], conns[1]);
        assert!(conns.into_iter().all(RelayRegistry::is_relay));
    }
}
