//! Overflow queues for peer messages whose connection's send queue is full.
//!
//! A connection accepts a limited number of bytes. Further messages wait here until the connection is writable
//! again. Those of one sender keep their order, and senders get equal bytes, so a frame passes a backlog of large images.
//!
//! Their bytes are in memory anyway: the buffers keep the credit of their senders, so a slow node slows
//! down its senders and loses nothing. Messages for a node that cannot be reached are dropped.

use std::cell::RefCell;
use std::collections::{HashMap, VecDeque};

use transport::{FairQueue, Notify, OutBody};

use proto::discards::DiscardReason;
use proto::ids::{CoreAddress, NodeId, SessionId};
use proto::peer::{Lane, PeerMessage};

use crate::core::discards::DiscardCounter;
use crate::limits::{OVERFLOW_BYTES_MAX, OVERFLOW_MESSAGES_MAX};

/// What a message counts beside its body.
const MESSAGE_BYTES: u64 = 128;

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

    /// The sender whose image it stores. All other messages share one place.
    fn session(&self) -> SessionId {
        if let PeerMessage::Store { image, .. } | PeerMessage::StoreQuery { image, .. } = &self.message {
            image.session
        } else if let PeerMessage::StoreBundle(bundle) = &self.message {
            bundle.objects[0].image.session
        } else {
            SessionId::default()
        }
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
    senders: HashMap<SessionId, SenderQueue>, // none of them empty
    /// The first message of each sender.
    turns: FairQueue<SessionId>,
    messages: usize,
    bytes: u64,
}

#[derive(Default)]
struct SenderQueue {
    messages: VecDeque<OverflowMessage>,
    /// The finish tag of its first message.
    tag: u64,
}

impl OverflowQueue {
    fn push(&mut self, queued: OverflowMessage) {
        self.messages += 1;
        self.bytes += queued.bytes();
        let session = queued.session();
        let sender = self.senders.entry(session).or_default();
        if sender.messages.is_empty() {
            sender.tag = self.turns.push(session, 0, MESSAGE_BYTES + queued.bytes());
        }
        sender.messages.push_back(queued);
    }

    fn pop(&mut self) -> Option<OverflowMessage> {
        let session = self.turns.pop()?;
        let sender = self.senders.get_mut(&session).expect("it has a turn");
        let queued = sender.messages.pop_front().expect("no sender's queue is empty");
        match sender.messages.front() {
            Some(next) => sender.tag = self.turns.push(session, sender.tag, MESSAGE_BYTES + next.bytes()),
            None => _ = self.senders.remove(&session),
        }
        self.messages -= 1;
        self.bytes -= queued.bytes();
        Some(queued)
    }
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
        if queue.messages >= OVERFLOW_MESSAGES_MAX || queue.bytes >= OVERFLOW_BYTES_MAX {
            return self.discarded.count(DiscardReason::QueueFull);
        }
        queue.push(queued);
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

    /// Takes the message whose turn it is.
    pub(crate) fn pop(&self, connection: ConnectionKey) -> Option<OverflowMessage> {
        let mut queues = self.queues.borrow_mut();
        let queue = queues.get_mut(&connection)?;
        let queued = queue.pop().expect("a queue is never empty");
        if queue.messages == 0 {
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
            self.discarded.count_many(DiscardReason::Unreachable, queue.messages);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use transport::OutBody;

    use proto::discards::DiscardReason;
    use proto::ids::{CoreAddress, CoreId, Fingerprint, ImageId, NodeId, Sequence, SessionId};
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

    fn drain(waiting: &OverflowQueues) -> Vec<u64> {
        std::iter::from_fn(|| waiting.pop(connection(2))).map(|queued| number(&queued)).collect()
    }

    #[test]
    fn messages_of_one_sender_leave_in_order() {
        let waiting = OverflowQueues::default();
        assert!(!waiting.is_waiting(connection(2)));
        (1..=5).for_each(|number| waiting.push(connection(2), numbered(number)));
        assert_eq!(waiting.pop(connection(2)).as_ref().map(number), Some(1));
        waiting.push(connection(2), numbered(6));
        assert!(waiting.is_waiting(connection(2)));
        assert_eq!(drain(&waiting), [2, 3, 4, 5, 6]);
        assert!(!waiting.is_waiting(connection(2)));
    }

    #[test]
    fn senders_get_equal_bytes_and_each_keeps_its_order() {
        let waiting = OverflowQueues::default();
        for (session, bytes, count) in [(1, 100_000, 3), (2, 100_000, 3), (3, 30_000, 5)] {
            for sequence in 1..=count {
                let image = ImageId { session: SessionId(session), sequence: Sequence(10 * session + sequence) };
                let message = PeerMessage::StoreQuery { image, fingerprint: Fingerprint::default() };
                let body = OutBody::new(Rc::new(vec![0; bytes as usize]), 0, bytes);
                waiting.push(connection(2), OverflowMessage { message, body: Some(body) });
            }
        }
        assert_eq!(drain(&waiting), [31, 32, 33, 11, 21, 34, 35, 12, 22, 13, 23]);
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
