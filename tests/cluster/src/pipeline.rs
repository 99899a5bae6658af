//! A load with an ordered pool, bundles, outputs and a standby, for tests that bring their own faults.
//!
//! ```text
//! cameras --bursts, in bundles--> ordered pool --> workers --outputs, results--> inbox --> a receiver, and its standby
//! ```
//!
//! Each part is a thread, which stays in the network of the thread that adds it. So parts can be on different hosts.
//! Workers are replaced, some attempts fail, and the active receiver ends again and again. `finish` audits all that
//! arrived. No frame may be refused, so the cluster needs space, and a majority that comes back.

mod audit;
mod camera;
mod frames;
mod progress;
mod receiver;
mod worker;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use heliograph::{Client, Options, Rules};
use proto::rules::ATTEMPTS_MAX;

use self::frames::{INBOX, KEY_LABEL, POOL};
pub use self::progress::Events;
use self::progress::{Phase, Shared};
use crate::ledger::LedgerFindings;
use crate::random::Random;
use crate::timeout::LONG_TIMEOUT;
use crate::{Problem, ensure, problem};

const POLL: Duration = Duration::from_millis(20);

/// Cameras, workers and receivers at work. Dropping it tells them to end.
pub struct Pipeline {
    shared: Arc<Shared>,
    random: Random,
    cameras: Vec<JoinHandle<()>>,
    workers: Vec<JoinHandle<()>>,
    receivers: Vec<JoinHandle<()>>,
}

/// What a pipeline did, and what is wrong with it.
#[derive(Debug)]
pub struct Report {
    /// Frames that were accepted.
    pub frames: usize,
    /// What occurred.
    pub events: Events,
    /// The audit of the results and outputs.
    pub findings: LedgerFindings,
}

impl Pipeline {
    /// Registers the pool and the inbox. A cluster can have one pipeline. Once `interrupt` is set, every wait fails.
    pub fn register(
        options: Options,
        lease: Duration,
        seed: u64,
        interrupt: Arc<AtomicBool>,
    ) -> Result<Pipeline, Problem> {
        // No number of faults makes a frame fail.
        let lease_ms = Some(lease.as_millis() as u64);
        let rules = Rules { lease_ms, delay_ms: Some(1), attempts: Some(ATTEMPTS_MAX), ..Rules::default() };
        let mut client = Client::new(options).map_err(problem("the pipeline's administrator"))?;
        client.configure_ordered(POOL, KEY_LABEL, rules, "").map_err(problem(POOL))?;
        client.register(INBOX).map_err(problem(INBOX))?;
        Ok(Pipeline {
            shared: Arc::new(Shared::new(interrupt)),
            random: Random::new(seed, "pipeline"),
            cameras: Vec::new(),
            workers: Vec::new(),
            receivers: Vec::new(),
        })
    }

    /// Starts a camera, which has keys of its own, and rests for about `gap` between its bursts.
    pub fn add_camera(&mut self, options: Options, gap: Duration) {
        let name = format!("camera-{}", self.cameras.len() + 1);
        let thread = self.spawn(name, move |shared, name, random| camera::run(shared, name, options, gap, random));
        self.cameras.push(thread);
    }

    /// Starts a worker. A pipeline needs at least two.
    pub fn add_worker(&mut self, options: Options) {
        let name = format!("worker-{}", self.workers.len() + 1);
        let thread = self.spawn(name, move |shared, name, random| worker::run(shared, name, &options, random));
        self.workers.push(thread);
    }

    /// Starts a receiver. The first one is active, and the others stand by. A pipeline needs at least two.
    pub fn add_receiver(&mut self, options: Options) {
        let is_first = self.receivers.is_empty();
        let name = format!("receiver-{}", self.receivers.len() + 1);
        let thread =
            self.spawn(name, move |shared, name, random| receiver::run(shared, name, &options, is_first, random));
        self.receivers.push(thread);
    }

    /// Fails if a camera, a worker or a receiver has.
    pub fn check(&self) -> Result<(), Problem> {
        self.shared.check()
    }

    /// Waits until so many further results and outputs have arrived.
    pub fn wait_arrived(&self, more: usize) -> Result<(), Problem> {
        let due = self.shared.lock().arrivals.len() + more;
        for next in due - more + 1..=due {
            self.wait(|shared| {
                let progress = shared.lock();
                let arrived = progress.arrivals.len();
                ensure(arrived >= next, || format!("{arrived} of {due} have arrived; {:?}", progress.events))
            })?;
        }
        Ok(())
    }

    /// Goes on until each of the `Events` has occurred, lets all frames pass, and audits them. `options` are for the
    /// last receiver, which runs on this thread.
    pub fn finish(mut self, options: Options) -> Result<Report, Problem> {
        self.wait(|shared| shared.lock().events.check_complete())?;
        self.shared.enter(Phase::CamerasEnd);
        join(&self.shared, &mut self.cameras)?;
        let mut client = Client::new(options.clone()).map_err(problem("the pipeline's administrator"))?;
        let mut left = u64::MAX;
        while left > 0 {
            left = self.wait(|_| {
                let pool = client.inbox(POOL).map_err(problem(POOL))?;
                ensure(pool.images < left, || format!("the pool stands still: {pool:?}")).map(|()| pool.images)
            })?;
        }
        self.shared.enter(Phase::AllEnd);
        join(&self.shared, &mut self.workers)?;
        join(&self.shared, &mut self.receivers)?;
        receiver::drain(&self.shared, options)?;

        let progress = self.shared.lock();
        let findings = audit::findings(&progress.accepted, &progress.arrivals);
        Ok(Report { frames: progress.accepted.len(), events: progress.events, findings })
    }

    fn spawn(
        &mut self,
        name: String,
        part: impl FnOnce(&Shared, &str, Random) -> Result<(), Problem> + Send + 'static,
    ) -> JoinHandle<()> {
        let shared = self.shared.clone();
        let random = Random::new(self.random.number(), &name);
        thread::spawn(move || {
            if let Err(failure) = part(&shared, &name, random) {
                shared.lock().failure.get_or_insert(Problem(format!("the pipeline's {name}: {failure}")));
            }
        })
    }

    fn wait<T>(&self, mut condition: impl FnMut(&Shared) -> Result<T, Problem>) -> Result<T, Problem> {
        crate::wait::wait_for("the pipeline", LONG_TIMEOUT, POLL * 5, || {
            self.shared.check()?;
            Ok(condition(&self.shared))
        })
    }
}

impl Drop for Pipeline {
    /// Threads that still wait for a node end with that wait.
    fn drop(&mut self) {
        self.shared.enter(Phase::AllEnd);
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Events { bundled, outputs, retries, moves, continued, takeovers, repeats } = self.events;
        write!(
            f,
            "{} frames through an ordered pool: {bundled} in bundles, {outputs} outputs, {retries} retries, \
             {continued} continued their key, {moves} moves of keys, {takeovers} takeovers by a standby, {repeats} \
             deliveries again",
            self.frames
        )
    }
}

fn join(shared: &Shared, threads: &mut Vec<JoinHandle<()>>) -> Result<(), Problem> {
    let start = Instant::now();
    while !threads.iter().all(JoinHandle::is_finished) {
        shared.check()?;
        ensure(start.elapsed() < 2 * LONG_TIMEOUT, || "a thread of the pipeline does not end".to_owned())?;
        thread::sleep(POLL);
    }
    for thread in threads.drain(..) {
        thread.join().map_err(|_| Problem("a thread of the pipeline panicked".to_owned()))?;
    }
    shared.check()
}
