//! Cameras and receivers that run until a measurement ends, and the check that every accepted image has arrived.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use heliograph::{Client, Image, KeySource, MemorySource, Options, Sender};

use super::python::{Acceptance, PythonCameras};
use crate::commands::scaling::case::{Destination, Language, ScalingCase};
use crate::commands::scaling::trial::POOL;
use crate::failure::{BenchError, failed};
use crate::harness::names::{InboxKind, RunNames};
use crate::harness::testbed::{TIMEOUT, Testbed};
use crate::parallel;
use crate::traffic::audit::{ArrivalTally, DeliveryAudit};
use crate::traffic::receiving::take_until;
use crate::traffic::sending::Workload;

const WORKERS_PER_NODE: usize = 2;
/// How often a waiting thread checks whether the run is over.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const READER_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Background senders and receivers whose images are counted and checked.
pub struct BandwidthTraffic<'a> {
    case: ScalingCase,
    load: &'a Workload,
    options: Options,
    gateways: Vec<String>,
    /// A key file for each camera.
    keys: Vec<PathBuf>,
    queues: Vec<ReaderQueue>,
    accepted: AtomicU64,
    received: AtomicU64,
    tally: Mutex<ArrivalTally>,
    stops_sending: AtomicBool,
    stops_reading: AtomicBool,
}

/// An inbox or a pool.
struct ReaderQueue {
    name: String,
    /// Submitted and not yet received.
    backlog: AtomicU64,
}

impl<'a> BandwidthTraffic<'a> {
    /// Registers the names, and makes the cameras' keys.
    pub fn prepare(
        case: ScalingCase,
        cameras: usize,
        load: &'a Workload,
        testbed: &Testbed,
    ) -> Result<Self, BenchError> {
        let names = RunNames::fixed(&testbed.options)?;
        let queues = match case.to {
            Destination::Inboxes => Vec::from_iter((0..cameras).map(|camera| names.name_for(&camera.to_string()))),
            _ => vec![POOL.to_owned()],
        };
        for name in &queues {
            names.register(name, if case.to == Destination::Inboxes { InboxKind::Ordered } else { InboxKind::Pool })?;
        }

        Ok(BandwidthTraffic {
            case,
            load,
            options: testbed.options.clone(),
            gateways: testbed.urls(),
            keys: testbed.camera_keys(cameras, &names.name_for("*"))?,
            queues: queues.into_iter().map(|name| ReaderQueue { name, backlog: AtomicU64::new(0) }).collect(),
            accepted: AtomicU64::new(0),
            received: AtomicU64::new(0),
            tally: Mutex::default(),
            stops_sending: AtomicBool::new(false),
            stops_reading: AtomicBool::new(false),
        })
    }

    pub fn has_readers(&self) -> bool {
        self.case.to != Destination::Pool
    }

    pub fn accepted(&self) -> u64 {
        self.accepted.load(Relaxed)
    }

    pub fn received(&self) -> u64 {
        self.received.load(Relaxed)
    }

    /// Images flow while `measure` runs. Fails if one is lost, repeated, changed or out of order.
    pub fn run_beside<T>(&self, measure: impl FnOnce() -> Result<T, BenchError>) -> Result<T, BenchError> {
        let is_python = self.case.from == Language::Python;
        let python = if is_python { Some(PythonCameras::start(self.load, &self.gateways, &self.keys)?) } else { None };
        let python = python.as_ref();
        let readers = match self.case.to {
            Destination::Inboxes => self.queues.len(),
            Destination::Workers => WORKERS_PER_NODE * self.case.nodes as usize,
            _ => 0,
        };
        let (measured, counts) = thread::scope(|scope| {
            let readers = Vec::from_iter((0..readers).map(|number| scope.spawn(move || self.read(number))));
            let cameras = (0..self.keys.len()).map(|number| scope.spawn(move || self.camera(number, python)));
            let cameras = Vec::from_iter(cameras);
            let measured = measure();
            self.stops_sending.store(true, Relaxed);
            let counts = parallel::join_all(cameras);
            if self.has_readers() {
                await_count(|| self.received(), self.accepted());
            }
            self.stops_reading.store(true, Relaxed);
            parallel::join_all(readers).and_then(|_| Ok((measured?, counts?)))
        })?;
        self.check(&counts)?;
        Ok(measured)
    }

    /// Waits until as many images are accepted as all cameras have in flight. Before that, programs start and queues
    /// fill: the network carries images that do not count yet.
    pub fn await_flow(&self) {
        await_count(|| self.accepted(), (self.keys.len() * self.load.in_flight) as u64);
    }

    fn check(&self, counts: &[u64]) -> Result<(), BenchError> {
        if !self.has_readers() {
            let mut client = Client::new(self.options.clone()).map_err(failed("client"))?;
            let accepted = self.accepted();
            let waiting = client.inbox(POOL).map_err(failed(POOL))?.images;
            if waiting != accepted {
                return Err(BenchError::Check(format!("{accepted} images were accepted, but {waiting} wait")));
            }
            return Ok(());
        }
        let mut audit: DeliveryAudit = self.tally.lock().unwrap_or_else(PoisonError::into_inner).judge(counts);
        // Workers and the threads of a Python camera keep no order.
        if self.case.to == Destination::Workers || self.case.from == Language::Python {
            audit.out_of_order = 0;
        }
        audit.check()
    }

    /// Returns how many of its images were accepted.
    fn camera(&self, number: usize, python: Option<&PythonCameras>) -> Result<u64, BenchError> {
        let queue = &self.queues[number % self.queues.len()];
        if let Some(python) = python {
            return self.send(queue, |count| python.submit(number, count, &queue.name));
        }
        let name = format!("camera-{number}");
        let options = Options { key: Some(KeySource::File(self.keys[number].clone())), ..self.options.clone() };
        let sender = Sender::connect(options, &name).map_err(failed(&name))?;
        let receivers = [queue.name.clone()];
        self.send(queue, |count| {
            let source = Arc::new(MemorySource(self.load.image.clone()));
            let pending = sender
                .start(Image::new(source).named(&format!("{number}.{count}")).to(&receivers))
                .map_err(failed(&name))?;
            Ok(Box::new(|| pending.wait().map(drop).map_err(failed(&name))))
        })
    }

    /// Sends with backpressure: waits for readers that fall behind, so that the rate is sustainable.
    fn send<'s>(
        &self,
        queue: &ReaderQueue,
        submit: impl Fn(u64) -> Result<Acceptance<'s>, BenchError>,
    ) -> Result<u64, BenchError> {
        let backlog_max = ((2 * self.load.in_flight + 8) * self.keys.len() / self.queues.len()) as u64;
        let may_submit = || !self.has_readers() || queue.backlog.load(Relaxed) < backlog_max;
        let mut pending = VecDeque::new();
        let mut count = 0;
        loop {
            let stops = self.stops_sending.load(Relaxed);
            while !stops && pending.len() < self.load.in_flight && may_submit() {
                queue.backlog.fetch_add(1, Relaxed);
                pending.push_back(submit(count)?);
                count += 1;
            }
            match pending.pop_front() {
                Some(acceptance) => {
                    acceptance()?;
                    self.accepted.fetch_add(1, Relaxed);
                }
                None if stops => return Ok(count),
                None => thread::sleep(POLL_INTERVAL),
            }
        }
    }

    fn read(&self, number: usize) -> Result<(), BenchError> {
        let queue = &self.queues[number % self.queues.len()];
        let note = |name: &str, bytes: &[u8]| {
            self.tally.lock().unwrap_or_else(PoisonError::into_inner).note(name, bytes == *self.load.image);
            self.received.fetch_add(1, Relaxed);
            _ = queue.backlog.fetch_update(Relaxed, Relaxed, |backlog| backlog.checked_sub(1));
            // Nobody else knows these nodes.
            true
        };
        let worker = if self.case.to == Destination::Workers { Some(format!("worker-{number}")) } else { None };
        take_until(&self.options, &queue.name, worker.as_deref(), READER_POLL_INTERVAL, &self.stops_reading, note)
    }
}

/// Waits until a count reaches `goal`, or stops growing.
fn await_count(count: impl Fn() -> u64, goal: u64) {
    let mut reached = count();
    let mut progressed_at = Instant::now();
    while reached < goal && progressed_at.elapsed() < TIMEOUT {
        thread::sleep(POLL_INTERVAL);
        if count() > reached {
            reached = count();
            progressed_at = Instant::now();
        }
    }
}
