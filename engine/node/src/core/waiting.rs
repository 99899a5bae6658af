//! Messages that wait for room in the queue of a connection that carries bytes.
//!
//! A connection accepts a limited number of bytes. Further messages wait here, in order, until the connection has room again. Their
//! bytes are in memory anyway: the buffers keep the credit of their senders, so a slow node slows down its senders and
//! loses nothing. Messages for a node that cannot be reached are dropped.

use std::cell::RefCell;
use std::collections::{HashMap, VecDeque};

use link::{Event, OutBody};

use proto::discards::Discard;
use proto::ids::{Address, NodeId};
use proto::peer::{Lane, PeerMessage};

use crate::core::discards::Discarded;
use crate::limits::{WAITING_BYTES_MAX, WAITING_MESSAGES_MAX};

/// Identifies a connection.
pub(crate) type LinkKey = (Address, Lane);

/// A message that waits.
pub(crate) struct Held {
    pub(crate) message: PeerMessage,
    pub(crate) body: Option<OutBody>,
}

impl Held {
    fn bytes(&self) -> u64 {
        self.body.as_ref().map_or(0, |body| u64::from(body.length()))
    }
}

/// The waiting messages for all connections of one core.
#[derive(Default)]
pub(crate) struct Waiting {
    queues: RefCell<HashMap<LinkKey, Queue>>, // none of them empty
    roomy: RefCell<VecDeque<LinkKey>>,
    changed: Event,
    discarded: Discarded,
}

#[derive(Default)]
struct Queue {
    messages: VecDeque<Held>,
    bytes: u64,
}

impl Waiting {
    pub(crate) fn new(discarded: Discarded) -> Waiting {
        Waiting { discarded, ..Waiting::default() }
    }

    /// Whether a message waits for that connection. If so, later messages must wait, too.
    pub(crate) fn is_waiting(&self, connection: LinkKey) -> bool {
        self.queues.borrow().contains_key(&connection)
    }

    /// Queues a message, or drops it if too many wait already.
    pub(crate) fn hold(&self, connection: LinkKey, held: Held) {
        let mut queues = self.queues.borrow_mut();
        let queue = queues.entry(connection).or_default();
        if queue.messages.len() >= WAITING_MESSAGES_MAX || queue.bytes >= WAITING_BYTES_MAX {
            return self.discarded.count(Discard::QueueFull);
        }
        queue.bytes += held.bytes();
        queue.messages.push_back(held);
    }

    /// The connection has room again.
    pub(crate) fn on_room(&self, connection: LinkKey) {
        self.roomy.borrow_mut().push_back(connection);
        self.changed.notify();
    }

    /// Waits for a connection to have room again.
    pub(crate) async fn roomy(&self) -> LinkKey {
        self.changed.until(|| self.roomy.borrow_mut().pop_front()).await
    }

    /// Passes the messages that wait for a connection to `send`, in order, until `send` returns one.
    pub(crate) fn release(&self, connection: LinkKey, mut send: impl FnMut(Held) -> Option<Held>) {
        while let Some(held) = self.pop(connection) {
            if let Some(refused) = send(held) {
                let mut queues = self.queues.borrow_mut();
                let queue = queues.entry(connection).or_default();
                queue.bytes += refused.bytes();
                queue.messages.push_front(refused);
                return;
            }
        }
    }

    fn pop(&self, connection: LinkKey) -> Option<Held> {
        let mut queues = self.queues.borrow_mut();
        let queue = queues.get_mut(&connection)?;
        let held = queue.messages.pop_front().expect("a queue is never empty");
        queue.bytes -= held.bytes();
        if queue.messages.is_empty() {
            assert_eq!(queue.bytes, 0, "an empty queue has no bytes");
            queues.remove(&connection);
        }
        Some(held)
    }

    /// Drops the messages that wait for a node that cannot be reached.
    pub(crate) fn forget(&self, node: NodeId) {
        let gone: Vec<Queue> = {
            let mut queues = self.queues.borrow_mut();
            let connections: Vec<LinkKey> = queues.keys().copied().filter(|(to, _)| to.node == node).collect();
            connections.iter().filter_map(|connection| queues.remove(connection)).collect()
        };
        // Dropped after the borrow has ended, since freed buffers wake tasks that wait for memory.
        self.discard(gone);
    }

    /// Drops everything.
    pub(crate) fn forget_all(&self) {
        self.discard(self.queues.take().into_values());
    }

    fn discard(&self, queues: impl IntoIterator<Item = Queue>) {
        queues.into_iter().for_each(|queue| self.discarded.count_many(Discard::Unreachable, queue.messages.len()));
    }
}

#[cfg(test)]
mod tests {
    use proto::discards::Discard;
    use proto::ids::{Address, CoreId, Fingerprint, ImageId, NodeId, Sequence};
    use proto::peer::{Lane, PeerMessage};

    use super::{Held, Waiting};
    use crate::limits::WAITING_MESSAGES_MAX;

    fn connection(node: u64) -> (Address, Lane) {
        (Address { node: NodeId(node), core: CoreId(0) }, Lane::Fetch)
    }

    fn numbered(number: u64) -> Held {
        let image = ImageId { sequence: Sequence(number), ..ImageId::default() };
        Held { message: PeerMessage::StoreAsk { image, fingerprint: Fingerprint::default() }, body: None }
    }

    fn number(held: &Held) -> u64 {
        match &held.message {
            PeerMessage::StoreAsk { image, .. } => image.sequence.0,
            other => unreachable!("{other:?}"),
        }
    }

    #[test]
    fn messages_are_sent_in_order_and_a_refused_one_stays_first() {
        let waiting = Waiting::default();
        assert!(!waiting.is_waiting(connection(2)));
        (1..=5).for_each(|number| waiting.hold(connection(2), numbered(number)));
        let mut sent = Vec::new();
        waiting.release(connection(2), |held| {
            if number(&held) == 3 {
                return Some(held);
            }
            sent.push(number(&held));
            None
        });
        assert!(waiting.is_waiting(connection(2)));
        waiting.release(connection(2), |held| {
            sent.push(number(&held));
            None
        });
        assert_eq!(sent, [1, 2, 3, 4, 5]);
        assert!(!waiting.is_waiting(connection(2)));
    }

    #[test]
    fn waiting_messages_are_bounded_and_dropped_with_their_node() {
        let waiting = Waiting::default();
        (0..=WAITING_MESSAGES_MAX as u64).for_each(|number| waiting.hold(connection(2), numbered(number)));
        waiting.hold(connection(3), numbered(0));
        assert_eq!(waiting.discarded.all().of(Discard::QueueFull), 1, "each connection has a bound of its own");
        waiting.forget(NodeId(2));
        assert_eq!(waiting.discarded.all().of(Discard::Unreachable), WAITING_MESSAGES_MAX as u64);
        assert!(!waiting.is_waiting(connection(2)) && waiting.is_waiting(connection(3)));
    }
}
