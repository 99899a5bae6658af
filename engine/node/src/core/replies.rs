//! The replies under way to the clients of one core: a send queue for each open connection.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use transport::{OutBody, SendQueue, SendQueueError};

use logic::io::events::ConnId;
use proto::client::ClientReply;
use proto::codec::{Encoder, encode_body_prefix, encode_client_reply};
use proto::frame::BodyPrefix;

/// The client connections of one core that logic knows.
#[derive(Default)]
pub(crate) struct ClientReplies {
    open: RefCell<BTreeMap<ConnId, SendQueue>>,
    throttled: RefCell<BTreeSet<ConnId>>, // not read from for a moment
    welcomed: RefCell<BTreeSet<ConnId>>,  // admitted by logic; no request yet
    encoder: RefCell<Encoder>,
}

impl ClientReplies {
    pub(crate) fn add(&self, conn: ConnId, send_queue: &SendQueue) {
        let before = self.open.borrow_mut().insert(conn, send_queue.clone());
        assert!(before.is_none(), "{conn:?} was added twice");
    }

    pub(crate) fn remove(&self, conn: ConnId) {
        self.throttled.borrow_mut().remove(&conn);
        self.welcomed.borrow_mut().remove(&conn);
        let send_queue = self.open.borrow_mut().remove(&conn);
        // Dropped after the borrow has ended, since its content may wake tasks.
        drop(send_queue);
    }

    /// `Effect::ClientSend`. A client that does not read its replies is disconnected. Returns whether the reply was
    /// queued.
    pub(crate) fn send(&self, conn: ConnId, reply: ClientReply, body: Option<OutBody>) -> bool {
        let Some(send_queue) = self.send_queue(conn) else { return false };
        if matches!(reply, ClientReply::Welcome { .. }) {
            self.welcomed.borrow_mut().insert(conn);
        }
        let queued = self.queue(&send_queue, &reply, body);
        if queued == Err(SendQueueError::Full) {
            let bytes = send_queue.queued_bytes();
            let frames = send_queue.queued_frames();
            tracing::warn!(conn = conn.0, bytes, frames, "closed a client that does not read its answers");
            send_queue.abort();
        }
        queued.is_ok()
    }

    /// Puts a reply into a send queue, whether or not logic knows the connection.
    pub(crate) fn queue(
        &self,
        send_queue: &SendQueue,
        reply: &ClientReply,
        body: Option<OutBody>,
    ) -> Result<(), SendQueueError> {
        let body_bytes = body.as_ref().map_or(0, |body| body.length() as usize);
        send_queue.try_send(body, |out| encode_client_reply(&mut self.encoder.borrow_mut(), reply, body_bytes, out))
    }

    /// Tells a client what it need not send again. If its queue is full, it sends everything.
    pub(crate) fn offer_prefix(&self, send_queue: &SendQueue, prefix: BodyPrefix) {
        let _ = send_queue.try_send(None, |out| encode_body_prefix(&mut self.encoder.borrow_mut(), prefix, out));
    }

    /// `Effect::ClientClose`: the connection ends once all its replies are sent.
    pub(crate) fn close(&self, conn: ConnId) {
        if let Some(send_queue) = self.send_queue(conn) {
            send_queue.close();
        }
    }

    /// `Effect::ThrottleClient`.
    pub(crate) fn throttle(&self, conn: ConnId) {
        if self.open.borrow().contains_key(&conn) {
            self.throttled.borrow_mut().insert(conn);
        }
    }

    /// Whether reading from this client must pause now. Clears the flag.
    pub(crate) fn take_throttle(&self, conn: ConnId) -> bool {
        let mut throttled = self.throttled.borrow_mut();
        !throttled.is_empty() && throttled.remove(&conn)
    }

    /// Whether logic has admitted the client. Ask once, at its first request.
    pub(crate) fn take_welcome(&self, conn: ConnId) -> bool {
        self.welcomed.borrow_mut().remove(&conn)
    }

    /// For shutdown: ends every connection once all its replies are sent.
    pub(crate) fn close_all(&self) {
        let open: Vec<SendQueue> = self.open.borrow().values().cloned().collect();
        for send_queue in &open {
            send_queue.close();
        }
    }

    pub(crate) fn is_open(&self, conn: ConnId) -> bool {
        self.open.borrow().contains_key(&conn)
    }

    pub(crate) fn count(&self) -> usize {
        self.open.borrow().len()
    }

    fn send_queue(&self, conn: ConnId) -> Option<SendQueue> {
        self.open.borrow().get(&conn).cloned()
    }
}
