//! Limits what a node takes in from all its clients together, and shares that among them by bytes.
//!
//! ```text
//! TimedReader --asks for bytes--> IntakeShare --> NodeIntake: `fair_queue`, served at the rate of `rate_control`
//!      ^                                             |                          ^
//!      +-------------- CoreIntake::step <--grants----+     core 0: the queueing delay on the way to other nodes
//! ```
//! A connection that waits is not read, so TCP's flow control stops its sender, whatever protocol version that speaks.
//! A grant is an allowance that never expires: a slow sender uses it at its own pace, and nobody waits for that.
//!
//! Without a limit, a read only adds to a counter of its core. Connections that have sent no body are never limited.

mod rate_control;

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Waker};
use std::time::{Duration, Instant};

use proto::ids::CoreId;

use self::rate_control::{IntakeSample, RateControl};
use crate::fair_queue::FairQueue;
use crate::limits::{
    INTAKE_BURST, INTAKE_COUNT_INTERVAL, INTAKE_REQUEST_BYTES_MAX, INTAKE_SAMPLE_INTERVAL, INTAKE_SENDER_BYTES,
    INTAKE_SENDERS_MIN, TLS_RECORD_BYTES,
};

/// The limit of one node, which its cores share.
#[derive(Clone)]
pub struct NodeIntake(Arc<Mutex<NodeState>>);

struct NodeState {
    control: RateControl,
    queue: FairQueue<(CoreId, u64)>,
    served_at: Instant,
    sampled_at: Instant,
    /// Bytes since `sampled_at`.
    from_clients: u64,
    from_nodes: u64,
    /// Whether the limit has kept a request waiting since `sampled_at`.
    is_binding: bool,
    cores: Vec<CoreSlot>,
}

#[derive(Clone, Default)]
struct CoreSlot {
    senders: usize,
    /// Bytes for the core's connections, by their numbers. The core takes them with its next step.
    grants: HashMap<u64, u64>,
}

impl NodeIntake {
    /// For a node with so many cores. It begins without a limit.
    pub fn new(cores: u16) -> NodeIntake {
        let now = Instant::now();
        NodeIntake(Arc::new(Mutex::new(NodeState {
            control: RateControl::default(),
            queue: FairQueue::default(),
            served_at: now,
            sampled_at: now,
            from_clients: 0,
            from_nodes: 0,
            is_binding: false,
            cores: vec![CoreSlot::default(); cores.into()],
        })))
    }

    fn lock(&self) -> MutexGuard<'_, NodeState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl NodeState {
    fn sample(&mut self, now: Instant, measure_delay: impl FnOnce() -> Option<Duration>) {
        let senders = self.cores.iter().map(|core| core.senders).sum::<usize>().max(self.queue.len());
        let was_limited = self.control.rate().is_some();
        let sample = IntakeSample {
            elapsed: now - std::mem::replace(&mut self.sampled_at, now),
            from_clients: std::mem::take(&mut self.from_clients),
            from_nodes: std::mem::take(&mut self.from_nodes),
            senders,
            is_binding: std::mem::take(&mut self.is_binding),
            delay: if was_limited || senders >= INTAKE_SENDERS_MIN { measure_delay() } else { None },
        };
        self.control.on_sample(sample);
        match (was_limited, self.control.rate()) {
            (false, Some(_)) => tracing::info!(senders, "uploads fill this node's network: senders take turns"),
            (true, None) => tracing::info!("senders no longer take turns"),
            (false, None) | (true, Some(_)) => {}
        }
    }

    fn serve(&mut self, now: Instant) {
        let elapsed = now.saturating_duration_since(self.served_at).min(INTAKE_BURST);
        let budget = self.control.rate().map_or(u64::MAX, |rate| (rate * elapsed.as_secs_f64()) as u64);
        if budget > 0 {
            self.served_at = now;
        }
        self.queue.serve(budget, |(core, number), bytes| {
            *self.cores[usize::from(core.0)].grants.entry(number).or_default() += bytes;
        });
        self.is_binding |= self.queue.len() > 0;
    }
}

/// One core's part of a `NodeIntake`.
pub struct CoreIntake {
    node: NodeIntake,
    core: CoreId,
    is_limited: Cell<bool>,
    /// Bytes since the last step.
    from_clients: Cell<u64>,
    from_nodes: Cell<u64>,
    senders: Cell<SenderCount>,
    next_number: Cell<u64>,
    /// The connections that have asked for bytes, until they close.
    accounts: RefCell<HashMap<u64, Account>>,
}

/// Counts the connections that upload, in periods of `INTAKE_COUNT_INTERVAL`.
#[derive(Clone, Copy)]
struct SenderCount {
    period_began: Instant,
    present: usize,
    previous: usize,
}

#[derive(Default)]
struct Account {
    /// Bytes that it may read.
    allowance: u64,
    /// Bytes that it has asked for and not got.
    requested: u64,
    /// The finish tag of its last request.
    tag: u64,
    reader: Option<Waker>,
}

impl CoreIntake {
    /// Call it on the core's own thread.
    pub fn new(node: NodeIntake, core: CoreId) -> Rc<CoreIntake> {
        Rc::new(CoreIntake {
            node,
            core,
            is_limited: Cell::new(false),
            from_clients: Cell::new(0),
            from_nodes: Cell::new(0),
            senders: Cell::new(SenderCount { period_began: Instant::now(), present: 0, previous: 0 }),
            next_number: Cell::new(0),
            accounts: RefCell::default(),
        })
    }

    /// The share of a new connection. See `FrameReader::with_intake`.
    pub fn share(self: &Rc<CoreIntake>) -> IntakeShare {
        let number = self.next_number.replace(self.next_number.get() + 1);
        IntakeShare { core: Rc::clone(self), number, is_uploader: false, period_began: None, period_bytes: 0 }
    }

    /// Counts bytes that other nodes have sent to this core.
    pub fn on_received_from_nodes(&self, bytes: u64) {
        self.from_nodes.update(|sum| sum + bytes);
    }

    /// Whether uploads were limited at the last step.
    pub fn is_limited(&self) -> bool {
        self.is_limited.get()
    }

    /// Whether uploads overflow the queue of the node's port, and the limit has not taken effect yet.
    pub fn is_overrun(&self) -> bool {
        self.is_limited() && self.node.lock().control.is_overrun()
    }

    /// The bytes that the node would have read within `time` without the limit. They either went into the sockets'
    /// buffers or still wait at their senders, so their absence is no sign of a slow port.
    pub fn withheld_bytes(&self, time: Duration) -> u64 {
        if self.is_limited() { (self.node.lock().control.withheld() * time.as_secs_f64()) as u64 } else { 0 }
    }

    /// Reports to the node, and wakes the connections whose turn it is. Call it with each tick, and every
    /// `INTAKE_STEP_INTERVAL` while `is_limited`. Only core 0 measures, with `Peers::queueing_delay`.
    pub fn step(&self, measure_delay: impl FnOnce() -> Option<Duration>) {
        let now = Instant::now();
        let senders = self.count_senders(now);
        let mut node = self.node.lock();
        node.from_clients += self.from_clients.take();
        node.from_nodes += self.from_nodes.take();
        node.cores[usize::from(self.core.0)].senders = senders;
        if self.core == CoreId(0) && now >= node.sampled_at + INTAKE_SAMPLE_INTERVAL {
            node.sample(now, measure_delay);
        }
        node.serve(now);
        self.is_limited.set(node.control.rate().is_some());
        let grants = std::mem::take(&mut node.cores[usize::from(self.core.0)].grants);
        drop(node);
        for (number, bytes) in grants {
            let reader = self.accounts.borrow_mut().get_mut(&number).and_then(|account| {
                account.allowance += bytes;
                account.requested -= bytes;
                account.reader.take()
            });
            if let Some(reader) = reader {
                reader.wake();
            }
        }
    }

    fn count_senders(&self, now: Instant) -> usize {
        let mut count = self.senders.get();
        if now >= count.period_began + INTAKE_COUNT_INTERVAL {
            count = SenderCount { period_began: now, present: 0, previous: count.present };
            self.senders.set(count);
        }
        count.present.max(count.previous)
    }
}

/// One connection's part of a `NodeIntake`.
pub struct IntakeShare {
    core: Rc<CoreIntake>,
    number: u64,
    is_uploader: bool,
    /// The core's period in which it last read, and what it read then.
    period_began: Option<Instant>,
    period_bytes: u64,
}

impl IntakeShare {
    /// A body begins. From now on the limit applies to all its bytes, since small frames are read many at a time.
    pub(crate) fn on_body(&mut self) {
        self.is_uploader = true;
    }

    /// How many bytes it may take from the socket now.
    pub(crate) fn allowance(&self) -> u64 {
        if !self.is_limited() {
            return u64::MAX;
        }
        self.core.accounts.borrow().get(&self.number).map_or(0, |account| account.allowance)
    }

    /// Its allowance is used up, and it lacks `body_bytes` of a body. The task is woken when it gets more.
    pub(crate) fn request(&self, context: &Context<'_>, body_bytes: usize) {
        let mut accounts = self.core.accounts.borrow_mut();
        let account = accounts.entry(self.number).or_default();
        account.reader = Some(context.waker().clone());
        if account.requested == 0 {
            // The end of a body can be decrypted only with the rest of its record.
            account.requested = INTAKE_REQUEST_BYTES_MAX.min(body_bytes as u64) + TLS_RECORD_BYTES;
            let sender = (self.core.core, self.number);
            account.tag = self.core.node.lock().queue.push(sender, account.tag, account.requested);
        }
    }

    /// It has taken `bytes` from the socket, at most its `allowance`.
    pub(crate) fn on_received(&mut self, bytes: u64) {
        self.core.from_clients.update(|sum| sum + bytes);
        let count = self.core.senders.get();
        if self.period_began.replace(count.period_began) != Some(count.period_began) {
            self.period_bytes = 0;
        }
        if self.period_bytes < INTAKE_SENDER_BYTES && self.period_bytes + bytes >= INTAKE_SENDER_BYTES {
            self.core.senders.set(SenderCount { present: count.present + 1, ..count });
        }
        self.period_bytes += bytes;
        if self.is_limited()
            && let Some(account) = self.core.accounts.borrow_mut().get_mut(&self.number)
        {
            account.allowance -= bytes;
        }
    }

    fn is_limited(&self) -> bool {
        self.is_uploader && self.core.is_limited()
    }
}

impl Drop for IntakeShare {
    fn drop(&mut self) {
        if let Some(account) = self.core.accounts.borrow_mut().remove(&self.number) {
            self.core.node.lock().queue.cancel((self.core.core, self.number), account.tag);
        }
    }
}
