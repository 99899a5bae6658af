//! Overflow queues for peer messages whose connection's send queue is full.
//!
//! A connection accepts a limited number of bytes. Further messages wait here, in order, until the connection is
//! writable again. Their bytes are in memory anyway: the buffers keep the credit of their senders, so a slow node slows
//! down its senders and loses nothing. Messages for a node that cannot be reached are dropped.

use std::cell::RefCell;
use std::collections::{HashMap, VecDeque};

use transport::{Notify, OutBody};

use proto::discards::DiscardReason;
use proto::ids::{CoreAddress, NodeId};
use proto::peer::{Lane, PeerMessage};

use crate::core::discards::DiscardCounter;
use crate::limits::{OVERFLOW_BYTES_MAX, OVERFLOW_MESSAGES_MAX};

/// Identifies a connection.
pub(crate) type ConnectionKey = (CoreAddress, Lane);

/// A message that waits.
pub(crate) struct OverflowMessage {
    pub(crate) message: PeerMessage,
    pub(crate) body: Option<OutBody>,
}

impl OverflowMessage {
    fn bytes(&self) -> u64 {
        self.body.as_ref().map_or(0, |body| u64::from(body.length()))
    }
}

/// The waiting messages for all connections of one core.
#[derive(Default)]
pub(crate) struct OverflowQueues {
    queues: RefCell<HashMap<ConnectionKey, OverflowQueue>>, // none of them empty
    writable: RefCell<VecDeque<ConnectionKey>>,
    changed: Notify,
    discarded: DiscardCounter,
}

#[derive(Default)]
struct OverflowQueue {
    messages: VecDeque<OverflowMessage>,
    bytes: u64,
}

impl OverflowQueues {
    pub(crate) fn new(discarded: DiscardCounter) -> OverflowQueues {
        OverflowQueues { discarded, ..OverflowQueues::default() }
    }

    /// Whether a message waits for that connection. If so, later messages must wait, too.
    pub(crate) fn is_waiting(&self, connection: ConnectionKey) -> bool {
        self.queues.borrow().contains_key(&connection)
    }

    /// Queues a message, or drops it if too many wait already.
    pub(crate) fn push(&self, connection: ConnectionKey, queued: OverflowMessage) {
        let mut queues = self.queues.borrow_mut();
        let queue = queues.entry(connection).or_default();
        if queue.messages.len() >= OVERFLOW_MESSAGES_MAX || queue.bytes >= OVERFLOW_BYTES_MAX {
            return self.discarded.count(DiscardReason::QueueFull);
        }
        queue.bytes += queued.bytes();
        queue.messages.push_back(queued);
    }

    /// Notes that the connection is writable again.
    pub(crate) fn on_writable(&self, connection: ConnectionKey) {
        self.writable.borrow_mut().push_back(connection);
        self.changed.notify();
    }

    /// Waits for a connection to be writable again.
    pub(crate) async fn next_writable(&self) -> ConnectionKey {
        self.changed.until(|| self.writable.borrow_mut().pop_front()).await
    }

    /// Passes the messages that wait for a connection to `send`, in order, until `send` returns one.
    pub(crate) fn release(
        &self,
        connection: ConnectionKey,
        mut send: impl FnMut(OverflowMessage) -> Option<OverflowMessage>,
    ) {
        while let Some(queued) = self.pop(connection) {
            if let Some(refused) = send(queued) {
                let mut queues = self.queues.borrow_mut();
                let queue = queues.entry(connection).or_default();
                queue.bytes += refused.bytes();
                queue.messages.push_front(refused);
                return;
            }
        }
    }

    fn pop(&self, connection: ConnectionKey) -> Option<OverflowMessage> {
        let mut queues = self.queues.borrow_mut();
        let queue = queues.get_mut(&connection)?;
        let queued = queue.messages.pop_front().expect("a queue is never empty");
        queue.bytes -= queued.bytes();
        if queue.messages.is_empty() {
            assert_eq!(queue.bytes, 0, "an empty queue has no bytes");
            queues.remove(&connection);
        }
        Some(queued)
    }

    /// Drops the messages that wait for a node that cannot be reached.
    pub(crate) fn forget(&self, node: NodeId) {
        let gone: Vec<OverflowQueue> = {
            let mut queues = self.queues.borrow_mut();
            let connections: Vec<ConnectionKey> = queues.keys().copied().filter(|(to, _)| to.node == node).collect();
            connections.iter().filter_map(|connection| queues.remove(connection)).collect()
        };
        // Dropped after the borrow has ended, since freed buffers wake tasks that wait for memory.
        self.discard(gone);
    }

    /// Drops everything.
    pub(crate) fn forget_all(&self) {
        self.discard(self.queues.take().into_values());
    }

    fn discard(&self, queues: impl IntoIterator<Item = OverflowQueue>) {
        for queue in queues {
            self.discarded.count_many(DiscardReason::Unreachable, queue.messages.len());
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::discards::DiscardReason;
    use proto::ids::{CoreAddress, CoreId, Fingerprint, ImageId, NodeId, Sequence};
    use proto::peer::{Lane, PeerMessage};

    use super::{OverflowMessage, OverflowQueues};
    use crate::limits::OVERFLOW_MESSAGES_MAX;

    fn connection(node: u64) -> (CoreAddress, Lane) {
        (CoreAddress { node: NodeId(node), core: CoreId(0) }, Lane::Fetch)
    }

    fn numbered(number: u64) -> OverflowMessage {
        let image = ImageId { sequence: Sequence(number), ..ImageId::default() };
        OverflowMessage { message: PeerMessage::StoreQuery { image, fingerprint: Fingerprint::default() }, body: None }
    }

    fn number(queued: &OverflowMessage) -> u64 {
        match &queued.message {
            PeerMessage::StoreQuery { image, .. } => image.sequence.0,
            other => unreachable!("{other:?}"),
        }
    }

    #[test]
    fn messages_are_sent_in_order_and_a_refused_one_stays_first() {
        let waiting = OverflowQueues::default();
        assert!(!waiting.is_waiting(connection(2)));
        (1..=5).for_each(|number| waiting.push(connection(2), numbered(number)));
        let mut sent = Vec::new();
        waiting.release(connection(2), |queued| {
            if number(&queued) == 3 {
                return Some(queued);
            }
            sent.push(number(&queued));
            None
        });
        assert!(waiting.is_waiting(connection(2)));
        waiting.release(connection(2), |queued| {
            sent.push(number(&queued));
            None
        });
        assert_eq!(sent, [1, 2, 3, 4, 5]);
        assert!(!waiting.is_waiting(connection(2)));
    }

    #[test]
    fn waiting_messages_are_bounded_and_dropped_with_their_node() {
        let waiting = OverflowQueues::default();
        (0..=OVERFLOW_MESSAGES_MAX as u64).for_each(|number| waiting.push(connection(2), numbered(number)));
        waiting.push(connection(3), numbered(0));
        assert_eq!(waiting.discarded.all().get(DiscardReason::QueueFull), 1, "each connection has a bound of its own");
        waiting.forget(NodeId(2));
        assert_eq!(waiting.discarded.all().get(DiscardReason::Unreachable), OVERFLOW_MESSAGES_MAX as u64);
        assert!(!waiting.is_waiting(connection(2)) && waiting.is_waiting(connection(3)));
    }
}
