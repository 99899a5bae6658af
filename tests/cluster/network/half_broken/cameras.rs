//! Live cameras: how many of their frames are accepted, and the check that each of those arrives.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use cluster::ledger::receive_some;
use cluster::timeout::TIMEOUT;
use cluster::{ArrivedImage, Ledger, Problem, problem};
use heliograph::{Image, MemorySource, Options, Routing, Sender, Worker};
use proto::ids::InboxSeq;

use super::{Scene, pass};
use crate::nodes::User;
use crate::slow::wait_empty;
use crate::{ensure, images};

/// After a node's death, for the failover.
const FAILOVER_SECONDS: u64 = 6;
const CONTROL_SECONDS: u64 = 12;

/// A camera takes a frame at each interval, or as soon as the last one is accepted.
#[derive(Clone, Copy)]
pub struct Frames {
    pub interval: Duration,
    pub bytes: usize,
}

/// A sender with a receiver of its own.
pub struct Camera {
    /// The node at which it begins, and which is the home of its inbox.
    pub node: u64,
    /// Such a camera stays at its node, while one that sends to an inbox follows the home.
    pub sends_to_pool: bool,
    receiver: String,
    ledger: Arc<Mutex<Ledger>>,
    received: Vec<ArrivedImage>,
}

/// Two cameras for each node: one sends to an inbox, and one to a pool.
pub struct Cameras {
    all: Vec<Camera>,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Result<(), Problem>>>,
}

impl Cameras {
    pub fn start(scene: &mut Scene<'_>, frames: Frames) -> Result<Cameras, Problem> {
        let mut cameras = Cameras { all: Vec::new(), stop: Arc::default(), threads: Vec::new() };
        for (node, inbox) in (1..).zip(scene.nodes.register_at_each("inbox")?) {
            let pool = format!("pool-{node}");
            scene.nodes.administrator().run(&["register", &pool, "--pool"])?;
            for (receiver, sends_to_pool) in [(inbox, false), (pool, true)] {
                cameras.all.push(Camera {
                    node,
                    sends_to_pool,
                    receiver,
                    ledger: Arc::default(),
                    received: Vec::new(),
                });
            }
        }
        for camera in &cameras.all {
            let host = scene.user.host.clone();
            let options = scene.user_at(camera.node).options(Routing::Home);
            let receiver = camera.receiver.clone();
            let ledger = camera.ledger.clone();
            let stop = cameras.stop.clone();
            let film = move || host.enter().and_then(|()| film(options, receiver, frames, &ledger, &stop));
            cameras.threads.push(thread::spawn(film));
        }
        Ok(cameras)
    }

    /// The longest time in which a camera had no frame accepted.
    pub fn longest_gap(&self, during: &Range<Instant>) -> Duration {
        let gap_of = |camera: &Camera| {
            let times = [vec![during.start], camera.accepted(during), vec![during.end]].concat();
            times.windows(2).map(|pair| pair[1] - pair[0]).max()
        };
        self.all.iter().filter_map(gap_of).max().unwrap_or_default()
    }

    /// Kills the victim, and compares each camera's rate `during` a fault with its rate then. It must reach
    /// `percent_min` of that. Ends with `finish`.
    pub fn judge_beside_dead(
        self,
        scene: &mut Scene<'_>,
        during: &Range<Instant>,
        percent_min: impl Fn(&Camera) -> f64,
    ) -> Result<String, Problem> {
        scene.nodes.kill(scene.victim)?;
        pass(FAILOVER_SECONDS);
        let control = watch(CONTROL_SECONDS);
        let mut shares = Vec::new();
        let mut holds = true;
        for camera in &self.all {
            let percent = 100.0 * camera.rate(during) / camera.rate(&control);
            let kind = if camera.sends_to_pool { "pool" } else { "inbox" };
            let mut share = format!("n{} {kind} {percent:.0} %", camera.node);
            // A camera that sends nothing beside the dead node has no control.
            if !(percent.is_finite() && percent >= percent_min(camera)) {
                holds = false;
                share += &format!(" (MISSES {:.0} %)", percent_min(camera));
            }
            shares.push(share);
        }
        let total = |time| self.all.iter().map(|camera| camera.rate(time)).sum::<f64>();
        let percent = 100.0 * total(during) / total(&control);
        let seen = format!("{percent:.0} % of the frames beside a dead n{}: {}", scene.victim, shares.join(", "));
        scene.start_node(scene.victim)?;
        self.finish(scene).map_err(problem(&seen))?;
        ensure(holds, || seen.clone())?;
        Ok(seen)
    }

    /// Receives what the inboxes have been sent so far, while the cameras go on.
    pub fn receive_so_far(&mut self, scene: &Scene<'_>) -> Result<(), Problem> {
        self.all.iter_mut().filter(|camera| !camera.sends_to_pool).try_for_each(|camera| camera.receive(&scene.user))
    }

    /// Stops the cameras. Each frame must arrive once and intact, and in an inbox in order.
    pub fn finish(mut self, scene: &mut Scene<'_>) -> Result<(), Problem> {
        self.stop.store(true, Ordering::Release);
        for thread in self.threads {
            thread.join().expect("a panic ends the run")?;
        }
        scene.nodes.wait_ready()?;
        let user = &scene.user;
        thread::scope(|scope| {
            let receivers = Vec::from_iter(self.all.iter_mut().map(|camera| scope.spawn(|| camera.receive(user))));
            receivers.into_iter().try_for_each(|receiver| receiver.join().expect("a panic ends the run"))
        })?;
        for camera in &self.all {
            let found = images::judge(&camera.ledger(), &camera.receiver, InboxSeq(0), &camera.received);
            ensure(found.wrong() == 0, || format!("{found:?}"))?;
        }
        wait_empty(&mut scene.nodes, TIMEOUT)
    }
}

impl Camera {
    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().expect("a panic ends the run")
    }

    fn accepted(&self, during: &Range<Instant>) -> Vec<Instant> {
        self.ledger().sent().iter().filter_map(|sent| sent.accepted).filter(|at| during.contains(at)).collect()
    }

    fn rate(&self, during: &Range<Instant>) -> f64 {
        self.accepted(during).len() as f64 / (during.end - during.start).as_secs_f64()
    }

    fn receive(&mut self, user: &User<'_>) -> Result<(), Problem> {
        let count = self.ledger().due(&self.receiver).saturating_sub(self.received.len());
        let options = user.options(Routing::Home);
        let name = &self.receiver;
        let receive = || {
            if self.sends_to_pool { work(options, name, count) } else { receive_some(options, name, count, TIMEOUT) }
        };
        let received = user.host.inside(receive)?;
        self.received.extend(received);
        Ok(())
    }
}

/// Lets some seconds pass, and returns them.
pub fn watch(seconds: u64) -> Range<Instant> {
    let start = Instant::now();
    pass(seconds);
    start..Instant::now()
}

fn film(
    options: Options,
    to: String,
    frames: Frames,
    ledger: &Mutex<Ledger>,
    stop: &AtomicBool,
) -> Result<(), Problem> {
    let ledger = || ledger.lock().expect("a panic ends the run");
    let name = format!("camera-{to}");
    let sender = Sender::connect(options, &name).map_err(problem(&name))?;
    let receivers = [to];
    while !stop.load(Ordering::Acquire) {
        let due = Instant::now() + frames.interval;
        let number = images::make(&mut ledger(), frames.bytes, &receivers);
        let frame = ledger().sent()[number].clone();
        let image = Image::new(Arc::new(MemorySource(frame.bytes))).named(&frame.name).to(&receivers);
        let receipt = sender.send(image).map_err(problem(&name))?;
        ledger().accepted_as(number, receipt.image);
        thread::sleep(due.saturating_duration_since(Instant::now()));
    }
    Ok(())
}

/// Takes images from a pool, and returns them in the order of their places.
fn work(options: Options, pool: &str, count: usize) -> Result<Vec<ArrivedImage>, Problem> {
    let mut worker = Worker::open(options, pool).map_err(problem(pool))?;
    let mut received = Vec::new();
    // An image that does not come counts as lost.
    while received.len() < count
        && let Some(mut job) = worker.take(TIMEOUT).map_err(problem(pool))?
    {
        let mut bytes = Vec::new();
        worker.read_to_memory(&mut job, &mut bytes).map_err(problem(pool))?;
        worker.done(&job).map_err(problem(pool))?;
        let head = job.head;
        received.push(ArrivedImage { seq: head.seq, image: head.image, name: head.name, bytes, at: Instant::now() });
    }
    received.sort_by_key(|image| image.seq);
    Ok(received)
}
