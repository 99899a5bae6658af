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
//! The gateway of the node's process takes part like a further core, from its own threads. Core 0 steps for it.
//!
//! Without a limit, a read only adds to a counter of its core. Connections that have sent no body are never limited.

mod rate_control;

use std::collections::{HashMap, VecDeque};
use std::os::fd::BorrowedFd;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use proto::ids::CoreId;

use self::rate_control::{IntakeSample, RateControl};
use crate::fair_queue::FairQueue;
use crate::initial_windows;
use crate::limits::{
    INTAKE_BURST, INTAKE_COUNT_INTERVAL, INTAKE_REQUEST_BYTES_MAX, INTAKE_SAMPLE_INTERVAL, INTAKE_SENDER_BYTES,
    INTAKE_SENDERS_MIN, TLS_RECORD_BYTES,
};

/// The gateway's place among the cores.
const GATEWAY: CoreId = CoreId(u16::MAX);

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
    cores: HashMap<CoreId, CoreSlot>,
    /// When the last `INTAKE_SENDERS_MIN` connections were accepted.
    arrivals: VecDeque<Instant>,
}

#[derive(Default)]
struct CoreSlot {
    senders: usize,
    /// When the present period of counting senders ends, and how many the last one had.
    period_end: Option<Instant>,
    senders_before: usize,
    /// Bytes for the core's connections, by their numbers. The core takes them with its next step.
    grants: HashMap<u64, u64>,
}

/// It begins without a limit.
impl Default for NodeIntake {
    fn default() -> NodeIntake {
        let now = Instant::now();
        NodeIntake(Arc::new(Mutex::new(NodeState {
            control: RateControl::default(),
            queue: FairQueue::default(),
            served_at: now,
            sampled_at: now,
            from_clients: 0,
            from_nodes: 0,
            is_binding: false,
            cores: HashMap::new(),
            arrivals: VecDeque::new(),
        })))
    }
}

impl NodeIntake {
    /// Gives a new connection the usual receive window, unless uploads are limited, or so many clients connect at once
    /// that they could overflow the port before a limit begins.
    pub fn on_accepted(&self, connection: BorrowedFd<'_>, now: Instant) {
        let is_crowded = self.lock().count_arrival(now);
        if !is_crowded && let Err(error) = initial_windows::widen(connection) {
            tracing::debug!(%error, "a connection keeps its small receive window");
        }
    }

    /// Takes a sample of a second in which so many senders met this queueing delay.
    #[cfg(test)]
    pub(crate) fn sample_for_test(&self, senders: usize, delay: Duration) {
        let mut node = self.lock();
        node.cores.entry(CoreId(0)).or_default().senders = senders;
        let now = node.sampled_at + Duration::from_secs(1);
        node.sample(now, || Some(delay));
    }

    fn lock(&self) -> MutexGuard<'_, NodeState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl NodeState {
    /// Returns whether the new connection is one of a crowd.
    fn count_arrival(&mut self, now: Instant) -> bool {
        if self.arrivals.len() == INTAKE_SENDERS_MIN {
            self.arrivals.pop_front();
        }
        self.arrivals.push_back(now);
        let is_burst = self.arrivals.len() == INTAKE_SENDERS_MIN && now < self.arrivals[0] + INTAKE_COUNT_INTERVAL;
        is_burst || self.control.rate().is_some()
    }

    fn sample(&mut self, now: Instant, measure_delay: impl FnOnce() -> Option<Duration>) {
        let senders = self.cores.values().map(|core| core.senders).sum::<usize>().max(self.queue.len());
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
            *self.cores.entry(core).or_default().grants.entry(number).or_default() += bytes;
        });
        self.is_binding |= self.queue.len() > 0;
    }
}

/// One core's part of a `NodeIntake`, or the gateway's.
pub struct CoreIntake {
    node: NodeIntake,
    core: CoreId,
    is_limited: AtomicBool,
    /// Bytes since the last step.
    from_clients: AtomicU64,
    from_nodes: AtomicU64,
    /// The connections that upload are counted in periods of `INTAKE_COUNT_INTERVAL`. This numbers them, from 1.
    period: AtomicU64,
    senders: AtomicUsize,
    next_number: AtomicU64,
    /// The connections that have asked for bytes, until they close.
    accounts: Mutex<HashMap<u64, Account>>,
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
    /// The part of one core.
    pub fn new(node: NodeIntake, core: CoreId) -> Arc<CoreIntake> {
        Arc::new(CoreIntake {
            node,
            core,
            is_limited: AtomicBool::new(false),
            from_clients: AtomicU64::new(0),
            from_nodes: AtomicU64::new(0),
            period: AtomicU64::new(1),
            senders: AtomicUsize::new(0),
            next_number: AtomicU64::new(0),
            accounts: Mutex::default(),
        })
    }

    /// The gateway's part of a new intake. The gateway starts before the cores.
    pub fn for_gateway() -> Arc<CoreIntake> {
        CoreIntake::new(NodeIntake::default(), GATEWAY)
    }

    /// What it is a part of.
    pub fn node(&self) -> &NodeIntake {
        &self.node
    }

    /// The share of a new connection. See `FrameReader::with_intake`.
    pub fn share(self: &Arc<CoreIntake>) -> IntakeShare {
        let number = self.next_number.fetch_add(1, Relaxed);
        IntakeShare { core: Arc::clone(self), number, is_uploader: false, period: 0, period_bytes: 0 }
    }

    /// Counts bytes that other nodes have sent to this core.
    pub fn on_received_from_nodes(&self, bytes: u64) {
        self.from_nodes.fetch_add(bytes, Relaxed);
    }

    /// Whether uploads were limited at the last step.
    pub fn is_limited(&self) -> bool {
        self.is_limited.load(Relaxed)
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
        let mut node = self.node.lock();
        node.from_clients += self.from_clients.swap(0, Relaxed);
        node.from_nodes += self.from_nodes.swap(0, Relaxed);
        self.count_senders(node.cores.entry(self.core).or_default(), now);
        if self.core == CoreId(0) && now >= node.sampled_at + INTAKE_SAMPLE_INTERVAL {
            node.sample(now, measure_delay);
        }
        node.serve(now);
        self.is_limited.store(node.control.rate().is_some(), Relaxed);
        let grants = std::mem::take(&mut node.cores.entry(self.core).or_default().grants);
        drop(node);
        for (number, bytes) in grants {
            let reader = self.accounts().get_mut(&number).and_then(|account| {
                account.allowance += bytes;
                account.requested -= bytes;
                account.reader.take()
            });
            if let Some(reader) = reader {
                reader.wake();
            }
        }
    }

    fn count_senders(&self, slot: &mut CoreSlot, now: Instant) {
        if now >= *slot.period_end.get_or_insert(now + INTAKE_COUNT_INTERVAL) {
            slot.period_end = Some(now + INTAKE_COUNT_INTERVAL);
            slot.senders_before = self.senders.swap(0, Relaxed);
            self.period.fetch_add(1, Relaxed);
        }
        slot.senders = self.senders.load(Relaxed).max(slot.senders_before);
    }

    /// Never take it while the node's lock is held.
    fn accounts(&self) -> MutexGuard<'_, HashMap<u64, Account>> {
        self.accounts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for CoreIntake {
    fn drop(&mut self) {
        self.node.lock().cores.remove(&self.core);
    }
}

/// One connection's part of a `NodeIntake`.
pub struct IntakeShare {
    core: Arc<CoreIntake>,
    number: u64,
    is_uploader: bool,
    /// The core's period in which it last read, and what it read then.
    period: u64,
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
        self.core.accounts().get(&self.number).map_or(0, |account| account.allowance)
    }

    /// How many bytes it may take from the socket now, while it lacks `body_bytes` of a body. For a protocol in which
    /// only bodies are limited.
    pub fn poll_allowance(&mut self, context: &Context<'_>, body_bytes: usize) -> Poll<u64> {
        self.is_uploader = body_bytes > 0;
        let allowance = self.allowance();
        if allowance > 0 {
            return Poll::Ready(allowance);
        }
        self.request(context, body_bytes);
        Poll::Pending
    }

    /// Its allowance is used up, and it lacks `body_bytes` of a body. The task is woken when it gets more.
    pub(crate) fn request(&self, context: &Context<'_>, body_bytes: usize) {
        let mut accounts = self.core.accounts();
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
    pub fn on_received(&mut self, bytes: u64) {
        self.core.from_clients.fetch_add(bytes, Relaxed);
        let period = self.core.period.load(Relaxed);
        if std::mem::replace(&mut self.period, period) != period {
            self.period_bytes = 0;
        }
        if self.period_bytes < INTAKE_SENDER_BYTES && self.period_bytes + bytes >= INTAKE_SENDER_BYTES {
            self.core.senders.fetch_add(1, Relaxed);
        }
        self.period_bytes += bytes;
        if self.is_limited()
            && let Some(account) = self.core.accounts().get_mut(&self.number)
        {
            // The limit may have begun during the read.
            account.allowance = account.allowance.saturating_sub(bytes);
        }
    }

    fn is_limited(&self) -> bool {
        self.is_uploader && self.core.is_limited()
    }
}

impl Drop for IntakeShare {
    fn drop(&mut self) {
        if let Some(account) = self.core.accounts().remove(&self.number) {
            self.core.node.lock().queue.cancel((self.core.core, self.number), account.tag);
        }
    }
}
