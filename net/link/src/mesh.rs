//! Messages between the cores of one process: from each core to each core, in order, in batches.
//!
//! Each core has one queue, in which the items of each sender keep their order. A sender appends under a lock that is
//! held for nanoseconds. It wakes the other core only if that one waits for items; the core then takes everything at
//! once. A wake costs a system call if the other core sleeps, so two busy cores pay for it once a batch.
//!
//! Why not glommio's `shared_channel`: its round trip takes nearly three times as long, it needs two halves to be connected
//! for each pair of cores, and it makes the sender wait when it is full. It is faster only at millions of items a second, far
//! above the rates between the cores of a node.
//!
//! Items that may be lost are refused at `MESH_ITEMS_MAX`. The protocol between the cores bounds those that must not be
//! lost; if they ever reach `MESH_ITEMS_END`, something is broken, and the sender gets an error.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use proto::ids::CoreId;

use crate::limits::{MESH_ITEMS_END, MESH_ITEMS_MAX};

/// The item was not taken.
#[derive(PartialEq, Eq, Debug)]
pub enum MeshError<T> {
    /// Too many items wait already.
    Full(T),
    /// The other core has ended.
    Closed(T),
}

/// One core's place in the mesh. It is `Send`, so that the thread of its core can take it.
pub struct MeshSeat<T> {
    core: CoreId,
    inboxes: Arc<[Inbox<T>]>,
}

/// The items that wait for one core.
struct Inbox<T> {
    state: Mutex<InboxState<T>>,
}

struct InboxState<T> {
    // With the core that sent each.
    items: VecDeque<(CoreId, T)>,
    waker: Option<Waker>,
    closed: bool,
}

/// A mesh of `cores` cores: one seat for each, in their order.
pub fn mesh<T: Send>(cores: u16) -> Vec<MeshSeat<T>> {
    let inbox = || Inbox { state: Mutex::new(InboxState { items: VecDeque::new(), waker: None, closed: false }) };
    let inboxes: Arc<[Inbox<T>]> = (0..cores).map(|_| inbox()).collect();
    (0..cores).map(|core| MeshSeat { core: CoreId(core), inboxes: Arc::clone(&inboxes) }).collect()
}

impl<T: Send> MeshSeat<T> {
    /// The core of this seat.
    pub fn core(&self) -> CoreId {
        self.core
    }

    /// The number of cores in the mesh.
    pub fn cores(&self) -> u16 {
        u16::try_from(self.inboxes.len()).expect("made from a u16")
    }

    /// Sends an item that may be lost: it is refused if too many wait already. A core may send to itself.
    pub fn offer(&self, to: CoreId, item: T) -> Result<(), MeshError<T>> {
        self.push(to, item, MESH_ITEMS_MAX)
    }

    /// Sends an item that must not be lost. An error means that the other core has ended or is broken.
    pub fn send(&self, to: CoreId, item: T) -> Result<(), MeshError<T>> {
        self.push(to, item, MESH_ITEMS_END)
    }

    fn push(&self, to: CoreId, item: T, max: usize) -> Result<(), MeshError<T>> {
        let waker = {
            let mut inbox = self.inboxes[usize::from(to.0)].lock();
            if inbox.closed {
                return Err(MeshError::Closed(item));
            }
            if inbox.items.len() >= max {
                return Err(MeshError::Full(item));
            }
            inbox.items.push_back((self.core, item));
            inbox.waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
        Ok(())
    }

    /// Moves all items that wait for this core to the end of `into`, in each sender's order. Returns their number.
    pub fn take(&self, into: &mut VecDeque<(CoreId, T)>) -> usize {
        let mut inbox = self.inboxes[usize::from(self.core.0)].lock();
        move_all(&mut inbox.items, into)
    }

    /// As `take`, but waits until there is an item. Only one task of a core may wait.
    pub async fn receive(&self, into: &mut VecDeque<(CoreId, T)>) -> usize {
        poll_fn(|context| self.poll_receive(context, into)).await
    }

    /// Poll form of `receive`.
    pub fn poll_receive(&self, context: &mut Context<'_>, into: &mut VecDeque<(CoreId, T)>) -> Poll<usize> {
        let mut inbox = self.inboxes[usize::from(self.core.0)].lock();
        if inbox.items.is_empty() {
            // `clone_from` clones only if the waker is another task's.
            match &mut inbox.waker {
                Some(waker) => waker.clone_from(context.waker()),
                none => *none = Some(context.waker().clone()),
            }
            return Poll::Pending;
        }
        Poll::Ready(move_all(&mut inbox.items, into))
    }
}

fn move_all<T>(from: &mut VecDeque<T>, into: &mut VecDeque<T>) -> usize {
    let count = from.len();
    if into.is_empty() {
        // The two swap their memory: nothing is copied or allocated.
        std::mem::swap(from, into);
    } else {
        into.append(from);
    }
    count
}

impl<T> Inbox<T> {
    fn lock(&self) -> MutexGuard<'_, InboxState<T>> {
        // Nothing that holds the lock can panic in the middle of a change.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T> Drop for MeshSeat<T> {
    fn drop(&mut self) {
        let dropped = {
            let mut inbox = self.inboxes[usize::from(self.core.0)].lock();
            inbox.closed = true;
            inbox.waker = None;
            std::mem::take(&mut inbox.items)
        };
        drop(dropped);
    }
}
