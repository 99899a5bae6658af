//! Messages between the cores of one process: from each core to each core, in order, in batches.
//!
//! Each core has one queue, in which the items of each sender keep their order. A sender appends under a lock that is
//! held for nanoseconds. It wakes the other core only if that one waits for items; the core then takes everything at
//! once. A wake costs a system call if the other core sleeps, so two busy cores pay for it once a batch.
//!
//! Why not glommio's `shared_channel`: its round trip takes nearly three times as long, it needs two halves to be
//! connected for each pair of cores, and it makes the sender wait when it is full. It is faster only at millions of
//! items a second, far above the rates between the cores of a node.
//!
//! Items that may be lost are refused at `MESH_LOSSY_ITEMS_MAX`. The protocol between the cores bounds those that must
//! not be lost; if they ever reach `MESH_RELIABLE_ITEMS_MAX`, something is broken, and the sender gets an error.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use proto::ids::CoreId;

use crate::limits::{MESH_LOSSY_ITEMS_MAX, MESH_RELIABLE_ITEMS_MAX};

/// Why an item was not queued. The error returns the item.
#[derive(PartialEq, Eq, Debug)]
pub enum MeshError<T> {
    /// Too many items wait already.
    Full(T),
    /// The other core has ended.
    Closed(T),
}

/// One core's endpoint of the mesh. It is `Send`, so that the thread of its core can take it.
pub struct MeshEndpoint<T> {
    core: CoreId,
    queues: Arc<[MeshQueue<T>]>,
}

/// The items that wait for one core.
struct MeshQueue<T> {
    state: Mutex<MeshQueueState<T>>,
}

struct MeshQueueState<T> {
    // Each item, with the core that sent it.
    items: VecDeque<(CoreId, T)>,
    waker: Option<Waker>,
    closed: bool,
}

/// A mesh of `cores` cores: one endpoint for each, in their order.
pub fn mesh<T: Send>(cores: u16) -> Vec<MeshEndpoint<T>> {
    let queue =
        || MeshQueue { state: Mutex::new(MeshQueueState { items: VecDeque::new(), waker: None, closed: false }) };
    let queues: Arc<[MeshQueue<T>]> = (0..cores).map(|_| queue()).collect();
    (0..cores).map(|core| MeshEndpoint { core: CoreId(core), queues: Arc::clone(&queues) }).collect()
}

impl<T: Send> MeshEndpoint<T> {
    /// The core of this endpoint.
    pub fn core(&self) -> CoreId {
        self.core
    }

    /// The number of cores in the mesh.
    pub fn cores(&self) -> u16 {
        u16::try_from(self.queues.len()).expect("made from a u16")
    }

    /// Sends an item that may be lost: it is refused if too many wait already. A core may send to itself.
    pub fn send_lossy(&self, to: CoreId, item: T) -> Result<(), MeshError<T>> {
        self.push(to, item, MESH_LOSSY_ITEMS_MAX)
    }

    /// Sends an item that must not be lost. An error means that the other core has ended or is broken.
    pub fn send(&self, to: CoreId, item: T) -> Result<(), MeshError<T>> {
        self.push(to, item, MESH_RELIABLE_ITEMS_MAX)
    }

    fn push(&self, to: CoreId, item: T, max: usize) -> Result<(), MeshError<T>> {
        let waker = {
            let mut queue = self.queues[usize::from(to.0)].lock();
            if queue.closed {
                return Err(MeshError::Closed(item));
            }
            if queue.items.len() >= max {
                return Err(MeshError::Full(item));
            }
            queue.items.push_back((self.core, item));
            queue.waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
        Ok(())
    }

    /// Moves all items that wait for this core to the end of `into`, in each sender's order. Returns their number.
    pub fn take(&self, into: &mut VecDeque<(CoreId, T)>) -> usize {
        let mut queue = self.queues[usize::from(self.core.0)].lock();
        move_all(&mut queue.items, into)
    }

    /// As `take`, but waits until there is an item. Only one task of a core may wait.
    pub async fn receive(&self, into: &mut VecDeque<(CoreId, T)>) -> usize {
        poll_fn(|context| self.poll_receive(context, into)).await
    }

    /// Poll form of `receive`.
    pub fn poll_receive(&self, context: &mut Context<'_>, into: &mut VecDeque<(CoreId, T)>) -> Poll<usize> {
        let mut queue = self.queues[usize::from(self.core.0)].lock();
        if queue.items.is_empty() {
            // `clone_from` clones only if the waker is another task's.
            match &mut queue.waker {
                Some(waker) => waker.clone_from(context.waker()),
                none => *none = Some(context.waker().clone()),
            }
            return Poll::Pending;
        }
        Poll::Ready(move_all(&mut queue.items, into))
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

impl<T> MeshQueue<T> {
    fn lock(&self) -> MutexGuard<'_, MeshQueueState<T>> {
        // Nothing that holds the lock can panic in the middle of a change.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T> Drop for MeshEndpoint<T> {
    fn drop(&mut self) {
        let dropped = {
            let mut queue = self.queues[usize::from(self.core.0)].lock();
            queue.closed = true;
            queue.waker = None;
            std::mem::take(&mut queue.items)
        };
        drop(dropped);
    }
}
