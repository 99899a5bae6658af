//! The replies under way to the clients of one core: a send queue for each open connection.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};

use link::{OutBody, Outbox, SendError};

use logic::seam::io::ConnId;
use proto::client::ClientReply;
use proto::codec::{Encoder, encode_client_reply, encode_kept};
use proto::frame::Kept;

/// The client connections of one core that logic knows.
#[derive(Default)]
pub(crate) struct Replies {
    open: RefCell<HashMap<ConnId, Outbox>>,
    resting: RefCell<BTreeSet<ConnId>>,  // from which nothing is read for a moment
    welcomed: RefCell<BTreeSet<ConnId>>, // by logic, and they have not asked for anything yet
    encoder: RefCell<Encoder>,
}

impl Replies {
    pub(crate) fn add(&self, conn: ConnId, outbox: &Outbox) {
        let before = self.open.borrow_mut().insert(conn, outbox.clone());
        assert!(before.is_none(), "{conn:?} was added twice");
    }

    pub(crate) fn remove(&self, conn: ConnId) {
        self.resting.borrow_mut().remove(&conn);
        self.welcomed.borrow_mut().remove(&conn);
        let outbox = self.open.borrow_mut().remove(&conn);
        // Dropped after the borrow has ended, since its content may wake tasks.
        drop(outbox);
    }

    /// `Effect::ClientSend`. A client that does not read its replies is disconnected. Returns whether the reply was queued.
    pub(crate) fn send(&self, conn: ConnId, reply: ClientReply, body: Option<OutBody>) -> bool {
        let Some(outbox) = self.of(conn) else { return false };
        if matches!(reply, ClientReply::Welcome { .. }) {
            self.welcomed.borrow_mut().insert(conn);
        }
        let queued = self.queue(&outbox, &reply, body);
        if queued == Err(SendError::Full) {
            let (bytes, frames) = (outbox.queued_bytes(), outbox.queued_frames());
            tracing::warn!(conn = conn.0, bytes, frames, "closed a client that does not read its answers");
            outbox.abort();
        }
        queued.is_ok()
    }

    /// Puts a reply into a send queue, whether or not logic knows the connection.
    pub(crate) fn queue(&self, outbox: &Outbox, reply: &ClientReply, body: Option<OutBody>) -> Result<(), SendError> {
        let body_bytes = body.as_ref().map_or(0, |body| body.length() as usize);
        outbox.try_send(body, |out| encode_client_reply(&mut self.encoder.borrow_mut(), reply, body_bytes, out))
    }

    /// Tells a client what it need not send again. If its queue is full, it sends everything.
    pub(crate) fn offer(&self, outbox: &Outbox, kept: Kept) {
        let _ = outbox.try_send(None, |out| encode_kept(&mut self.encoder.borrow_mut(), kept, out));
    }

    /// `Effect::ClientClose`: the connection ends once all its replies are sent.
    pub(crate) fn close(&self, conn: ConnId) {
        if let Some(outbox) = self.of(conn) {
            outbox.close();
        }
    }

    /// `Effect::ClientRest`.
    pub(crate) fn rest(&self, conn: ConnId) {
        if self.open.borrow().contains_key(&conn) {
            self.resting.borrow_mut().insert(conn);
        }
    }

    /// Whether the client is to rest now.
    pub(crate) fn take_rest(&self, conn: ConnId) -> bool {
        let mut resting = self.resting.borrow_mut();
        !resting.is_empty() && resting.remove(&conn)
    }

    /// Whether logic has admitted the client. Ask once, at its first request.
    pub(crate) fn take_welcome(&self, conn: ConnId) -> bool {
        self.welcomed.borrow_mut().remove(&conn)
    }

    /// The node stops: every connection ends once all its replies are sent.
    pub(crate) fn close_all(&self) {
        let open: Vec<Outbox> = self.open.borrow().values().cloned().collect();
        open.iter().for_each(Outbox::close);
    }

    pub(crate) fn count(&self) -> usize {
        self.open.borrow().len()
    }

    fn of(&self, conn: ConnId) -> Option<Outbox> {
        self.open.borrow().get(&conn).cloned()
    }
}
