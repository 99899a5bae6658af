//! Sends images while faults happen, and checks each of them.
//!
//! Senders hand over images at a given pace, some for several receivers, some of several chunks; meanwhile receivers take
//! and acknowledge them. In the end each receiver must have every accepted image once, in order, with the bytes that were
//! sent. As long as there is a majority, or it comes back, a refused or abandoned image is a failure, too. Only a full disk
//! may refuse images.
//!
//! Beside them runs a `Pipeline`, with an ordered pool, bundles, outputs and a standby.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use cluster::ledger::{LedgerFindings, bytes_of};
use cluster::pipeline::{Pipeline, Report};
use cluster::timeout::LONG_TIMEOUT;
use cluster::timeout::SHORT_TIMEOUT;
use cluster::wait::wait_for;
use cluster::{ArrivedImage, Cluster, Ledger, Problem, ensure, problem};
use heliograph::{Client, Image, Inbox, MemorySource, Options, PendingImage, Routing, SendError, Sender};

use cluster::random::Random;

/// How long a receiver waits for an image before it checks whether it should end.
const LISTEN: Duration = Duration::from_millis(200);
/// A sender that is late by more than this does not catch up.
const BEHIND_MAX: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(10);
/// Shorter than many faults, so that leases run out.
const PIPELINE_LEASE: Duration = Duration::from_secs(3);
/// With two cameras, that gives about 12 frames a second.
const PIPELINE_GAP: Duration = Duration::from_millis(1300);

/// How much load to make.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// Senders, each with a session of its own.
    pub senders: usize,
    /// Images that one sender has under way.
    pub window: usize,
    /// Inboxes.
    pub receivers: usize,
    /// Images a second, all senders together, when nothing delays them.
    pub pace: u64,
    /// Largest image.
    pub bytes_max: usize,
}

impl Plan {
    /// The load for most faults.
    pub fn usual(pace: u64) -> Plan {
        Plan { senders: 4, window: 12, receivers: 6, pace, bytes_max: 5 << 19 }
    }
}

/// Senders and receivers at work.
pub struct Load {
    shared: Arc<Shared>,
    names: Vec<String>,
    senders: Vec<JoinHandle<Result<(), Problem>>>,
    receivers: Vec<JoinHandle<Result<(), Problem>>>,
    // `None` once it is finished.
    pipeline: Option<Pipeline>,
    options: Options,
}

struct Shared {
    interrupt: Arc<AtomicBool>,
    ledger: Mutex<Ledger>,
    accepted: AtomicUsize,
    // Not accepted: name and why.
    unsettled: Mutex<Vec<String>>,
    // Senders hand over nothing new.
    done: AtomicBool,
    // All is settled: receivers end when they have everything.
    settled: AtomicBool,
    // By receiver.
    received: Vec<Mutex<Vec<ArrivedImage>>>,
    again: AtomicUsize,
    is_dropped: AtomicBool,
}

/// The result of a load.
#[derive(Debug, Default)]
pub struct Tally {
    /// Images accepted.
    pub accepted: usize,
    /// Images handed over and not accepted.
    pub unsettled: Vec<String>,
    /// Places delivered again because their acknowledgement had not been committed.
    pub again: usize,
    /// What is wrong with the received images.
    pub findings: LedgerFindings,
    /// The longest time without any accepted image, and from an image's acceptance until a receiver had it.
    pub pauses: [Duration; 2],
    /// The image that took longest until a receiver had it: who got it, and when it was accepted, in brackets. For the logs of the nodes.
    pub slowest: String,
    /// The result of its pipeline.
    pub pipeline: Option<Report>,
}

impl Load {
    /// Registers the receivers and begins. Names of senders begin with `purpose`, unlike those of other loads.
    pub fn start(
        cluster: &Cluster,
        interrupt: &Arc<AtomicBool>,
        plan: Plan,
        purpose: &str,
        random: &mut Random,
    ) -> Result<Load, Problem> {
        let names: Vec<String> = (1..=plan.receivers).map(|number| format!("receiver-{number}")).collect();
        register(cluster, &names)?;
        let pipeline = Some(start_pipeline(cluster, interrupt, random)?);
        let shared = Arc::new(Shared {
            interrupt: interrupt.clone(),
            ledger: Mutex::default(),
            accepted: AtomicUsize::new(0),
            unsettled: Mutex::default(),
            done: AtomicBool::new(false),
            settled: AtomicBool::new(false),
            received: names.iter().map(|_| Mutex::default()).collect(),
            again: AtomicUsize::new(0),
            is_dropped: AtomicBool::new(false),
        });
        let senders = (0..plan.senders).map(|number| {
            let shared = shared.clone();
            let names = names.clone();
            let random = Random::new(random.number(), "sender");
            // Senders take turns with the ways of choosing a node.
            let mut options = cluster.options([Routing::Rotate, Routing::Home, Routing::Any][number % 3], LONG_TIMEOUT);
            let count = options.nodes.len();
            options.nodes.rotate_left(number % count);
            let burst = if number % 4 == 3 { plan.window as u64 } else { 1 };
            let name = format!("{purpose}-{number}");
            let feed = Feed { shared, options, plan, names, name, random, burst, receivers: Vec::new() };
            thread::spawn(move || feed.run())
        });
        let senders = senders.collect();
        let receivers = names.iter().enumerate().map(|(number, name)| {
            let shared = shared.clone();
            let name = name.clone();
            let options = cluster.options(Routing::Any, SHORT_TIMEOUT);
            thread::spawn(move || shared.receive_all(number, &name, &options))
        });
        let receivers = receivers.collect();
        Ok(Load { shared, names, senders, receivers, pipeline, options: cluster.options(Routing::Any, LONG_TIMEOUT) })
    }

    /// Images accepted so far.
    pub fn accepted(&self) -> usize {
        self.shared.accepted.load(Ordering::Acquire)
    }

    /// Waits until `more` images were accepted from now on.
    pub fn wait_accepted(&self, more: usize, what: &str) -> Result<(), Problem> {
        let from = self.accepted();
        wait_for(what, LONG_TIMEOUT, POLL, || {
            self.shared.check_interrupt()?;
            self.pipeline.as_ref().map_or(Ok(()), Pipeline::check)?;
            let got = self.accepted() - from;
            Ok(ensure(got >= more, || format!("{got} of {more} images were accepted")))
        })
    }

    /// Waits until every receiver has as many images as were accepted for it so far.
    pub fn wait_received(&self, what: &str) -> Result<(), Problem> {
        let start = Instant::now();
        for (name, received) in self.names.iter().zip(&self.shared.received) {
            let due = self.shared.ledger().due(name);
            wait_for(what, LONG_TIMEOUT.saturating_sub(start.elapsed()), POLL, || {
                self.shared.check_interrupt()?;
                let got = received.lock().unwrap_or_else(PoisonError::into_inner).len();
                Ok(ensure(got >= due, || format!("{name} got {got} of its {due} images")))
            })?;
        }
        Ok(())
    }

    /// Continues until `images` were accepted in all, waits for every image, lets the receivers get all of them, and checks.
    pub fn finish(mut self, images: usize) -> Result<Tally, Problem> {
        while self.accepted() < images {
            self.wait_accepted(1, "after the faults")?;
        }
        self.shared.done.store(true, Ordering::Release);
        self.join(true)?;
        self.shared.settled.store(true, Ordering::Release);
        self.join(false)?;
        let pipeline = self.pipeline.take().map(|pipeline| pipeline.finish(self.options.clone())).transpose()?;
        Ok(Tally { pipeline, ..self.shared.tally(&self.names) })
    }

    /// Waits until all senders, or all receivers, have ended.
    fn join(&mut self, is_senders: bool) -> Result<(), Problem> {
        let threads = if is_senders { &mut self.senders } else { &mut self.receivers };
        while !threads.iter().all(JoinHandle::is_finished) {
            self.shared.check_interrupt()?;
            thread::sleep(POLL);
        }
        for thread in threads.drain(..) {
            thread.join().map_err(|_| Problem("a thread of the load panicked".into()))??;
        }
        Ok(())
    }
}

impl Drop for Load {
    /// Threads that still wait for a node end with that wait.
    fn drop(&mut self) {
        self.shared.is_dropped.store(true, Ordering::Release);
    }
}

/// Starts two cameras, three workers and two receivers, and waits for the first result.
pub fn start_pipeline(
    cluster: &Cluster,
    interrupt: &Arc<AtomicBool>,
    random: &mut Random,
) -> Result<Pipeline, Problem> {
    let options = |routing| cluster.options(routing, LONG_TIMEOUT);
    let mut pipeline = Pipeline::register(options(Routing::Any), PIPELINE_LEASE, random.number(), interrupt.clone())?;
    for _ in 0..3 {
        pipeline.add_worker(options(Routing::Any));
    }
    for routing in [Routing::Home, Routing::Any] {
        pipeline.add_receiver(options(routing));
        pipeline.add_camera(options(routing), PIPELINE_GAP);
    }
    pipeline.wait_arrived(1)?;
    Ok(pipeline)
}

/// Registers receivers.
pub fn register(cluster: &Cluster, names: &[String]) -> Result<(), Problem> {
    let mut client = Client::new(cluster.options(Routing::Any, LONG_TIMEOUT)).map_err(problem("registering"))?;
    for name in names {
        client.register(name).map_err(problem(format!("registering {name}")))?;
    }
    Ok(())
}

impl Shared {
    fn check_interrupt(&self) -> Result<(), Problem> {
        if self.interrupt.load(Ordering::Acquire) || self.is_dropped.load(Ordering::Acquire) {
            return Err(Problem("interrupted".into()));
        }
        Ok(())
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Receives until everything is settled and nothing more is due or comes.
    fn receive_all(&self, number: usize, name: &str, options: &Options) -> Result<(), Problem> {
        let mut opened: Option<Inbox> = None;
        let mut last_news = Instant::now();
        loop {
            self.check_interrupt()?;
            let is_settled = self.settled.load(Ordering::Acquire);
            // Images that do not come are counted as lost.
            if is_settled && last_news.elapsed() > LONG_TIMEOUT {
                return Ok(());
            }
            let Some(inbox) = &mut opened else {
                opened = Inbox::open(options.clone(), name).ok();
                continue;
            };
            match inbox.receive(LISTEN) {
                Ok(Some(delivery)) => {
                    last_news = Instant::now();
                    let seq = delivery.head.seq;
                    self.note(number, delivery);
                    inbox.acknowledge(seq).map_err(problem(format!("acknowledging {seq} of {name}")))?;
                }
                Ok(None) if !is_settled => last_news = Instant::now(),
                Ok(None) if self.judge(number, name).lost == 0 && inbox.flush(LISTEN * 10).unwrap_or(false) => {
                    return Ok(());
                }
                Ok(None) => {}
                // Opens the inbox again, which continues after the last acknowledgement.
                Err(_) => opened = None,
            }
        }
    }

    fn note(&self, number: usize, delivery: heliograph::Delivery) {
        let mut received = self.received[number].lock().unwrap_or_else(PoisonError::into_inner);
        let head = delivery.head;
        let seq = head.seq;
        let name = head.name;
        let image = head.image;
        let is_same =
            |before: &ArrivedImage| before.seq == seq && before.image == image && before.bytes == delivery.bytes;
        let is_before = received.last().is_some_and(|last| last.seq >= seq);
        if is_before && received.iter().any(is_same) {
            // Its acknowledgement was not committed when the inbox was opened again, so the same image comes again.
            self.again.fetch_add(1, Ordering::Relaxed);
            return;
        }
        received.push(ArrivedImage { seq, image, name, bytes: delivery.bytes, at: Instant::now() });
    }

    fn judge(&self, number: usize, name: &str) -> LedgerFindings {
        let received = self.received[number].lock().unwrap_or_else(PoisonError::into_inner);
        let mut findings = self.ledger().findings(name, &received);
        if received.first().is_some_and(|first| first.seq.0 != 1) {
            findings.gaps += 1;
            findings.first.get_or_insert_with(|| format!("{name}: the first place is {}", received[0].seq));
        }
        findings
    }

    fn pauses(&self, names: &[String]) -> ([Duration; 2], String) {
        let ledger = self.ledger();
        let mut accepted: Vec<Instant> = ledger.sent().iter().filter_map(|sent| sent.accepted).collect();
        accepted.sort_unstable();
        let acceptance = accepted.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default();
        let by_name: HashMap<&str, Instant> =
            ledger.sent().iter().filter_map(|sent| Some((&*sent.name, sent.accepted?))).collect();
        let mut delivery = Duration::ZERO;
        let mut slowest = String::new();
        for (name, received) in names.iter().zip(&self.received) {
            for image in received.lock().unwrap_or_else(PoisonError::into_inner).iter() {
                let accepted = by_name.get(&*image.name).copied().unwrap_or(image.at);
                let took = image.at.saturating_duration_since(accepted);
                if took > delivery {
                    let at = SystemTime::now() - accepted.elapsed();
                    let at = at.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
                    (delivery, slowest) = (took, format!(" ({name}, accepted at {at:.3})"));
                }
            }
        }
        ([acceptance, delivery], slowest)
    }

    fn tally(&self, names: &[String]) -> Tally {
        let (pauses, slowest) = self.pauses(names);
        let mut tally = Tally {
            accepted: self.accepted.load(Ordering::Acquire),
            unsettled: std::mem::take(&mut *self.unsettled.lock().unwrap_or_else(PoisonError::into_inner)),
            again: self.again.load(Ordering::Acquire),
            findings: LedgerFindings::default(),
            pauses,
            slowest,
            pipeline: None,
        };
        for (number, name) in names.iter().enumerate() {
            tally.findings.add(self.judge(number, name));
        }
        tally
    }
}

/// One sender.
struct Feed {
    shared: Arc<Shared>,
    options: Options,
    plan: Plan,
    names: Vec<String>,
    name: String,
    random: Random,
    /// So many images are handed over at once, for the same receivers. The small ones among them travel in bundles.
    burst: u64,
    /// Those of the present burst.
    receivers: Vec<String>,
}

impl Feed {
    fn run(mut self) -> Result<(), Problem> {
        let mut sender = self.connect()?;
        let mut in_flight: VecDeque<(usize, String, PendingImage)> = VecDeque::new();
        let gap = Duration::from_micros(1_000_000 * self.plan.senders as u64 / self.plan.pace.max(1));
        let mut due = Instant::now();
        for count in 0u64.. {
            if self.shared.done.load(Ordering::Acquire) {
                break;
            }
            self.shared.check_interrupt()?;
            if count.is_multiple_of(self.burst) {
                thread::sleep(due.saturating_duration_since(Instant::now()));
                self.choose_receivers();
            }
            due = (due + gap).max(Instant::now().checked_sub(BEHIND_MAX).unwrap_or(due));
            let (number, name, submitted) = self.hand_over(&sender, count);
            match submitted {
                Ok(pending) => in_flight.push_back((number, name, pending)),
                Err(error) => self.give_up(&name, &error),
            }
            if in_flight.len() >= self.plan.window
                && let Some((number, name, pending)) = in_flight.pop_front()
                && !self.settle(number, &name, pending)
            {
                self.settle_all(&mut in_flight);
                sender = self.connect()?;
            }
        }
        self.settle_all(&mut in_flight);
        Ok(())
    }

    fn settle_all(&self, in_flight: &mut VecDeque<(usize, String, PendingImage)>) {
        for (number, name, pending) in in_flight.drain(..) {
            self.settle(number, &name, pending);
        }
    }

    fn connect(&self) -> Result<Sender, Problem> {
        Sender::connect(self.options.clone(), &self.name).map_err(problem(format!("sender {}", self.name)))
    }

    fn choose_receivers(&mut self) {
        self.receivers.clone_from(&self.names);
        self.random.shuffle(&mut self.receivers);
        self.receivers.truncate(if self.random.percent(8) { self.random.between(2, 3) as usize } else { 1 });
    }

    fn hand_over(&mut self, sender: &Sender, count: u64) -> (usize, String, Result<PendingImage, SendError>) {
        let name = format!("{}-{count}", self.name);
        let length = match self.random.between(0, 99) {
            0 => self.random.between(200_000, self.plan.bytes_max.max(200_000) as u64),
            1..15 => self.random.between(20_000, 200_000),
            _ => self.random.between(1, 20_000),
        };
        let bytes = bytes_of(self.random.number(), (length as usize).min(self.plan.bytes_max));
        let number = self.shared.ledger().begin(&name, &self.receivers, bytes.clone());
        let submitted = sender.start(Image::new(Arc::new(MemorySource(bytes))).named(&name).to(&self.receivers));
        (number, name, submitted)
    }

    /// Waits for one image. `false` if the session cannot be used any more.
    fn settle(&self, number: usize, name: &str, pending: PendingImage) -> bool {
        match pending.wait() {
            Ok(receipt) => {
                self.shared.ledger().accepted_as(number, receipt.image);
                self.shared.accepted.fetch_add(1, Ordering::AcqRel);
                true
            }
            Err(error) => {
                self.give_up(name, &error);
                !matches!(error, SendError::Client(_))
            }
        }
    }

    fn give_up(&self, name: &str, error: &SendError) {
        let mut unsettled = self.shared.unsettled.lock().unwrap_or_else(PoisonError::into_inner);
        unsettled.push(format!("{name}: {error}"));
    }
}
