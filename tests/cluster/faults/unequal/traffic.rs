//! The cameras and the receivers, and which images are still on their way.

use std::collections::HashMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use cluster::ledger::{LedgerFindings, bytes_of};
use cluster::random::Random;
use cluster::timeout::LONG_TIMEOUT;
use cluster::{ArrivedImage, Cluster, Ledger, Problem, problem};
use heliograph::{Image, Inbox, MemorySource, Options, Routing, Sender};

use crate::case::Outcome;

pub const ROUTE: &str = "line";
pub const POOL: &str = "detect";
pub const RESULTS: &str = "results";
/// A name picks a core, a home and an outbox, so several names use several of each.
pub const CAMERAS: [Camera; 6] = [Camera(1), Camera(2), Camera(3), Camera(4), Camera(5), Camera(6)];
/// How long a receiver waits for an image before it checks whether it should end.
const LISTEN: Duration = Duration::from_millis(500);

#[derive(Clone, Copy)]
pub struct Camera(usize);

impl Camera {
    pub fn name(self) -> String {
        format!("camera-{}", self.0)
    }

    pub fn archive(self) -> String {
        format!("archive-{}", self.0)
    }

    /// Its inbox in the linked cluster.
    pub fn mirror(self) -> String {
        format!("mirror-{}", self.0)
    }
}

/// An image that has not reached one of its inboxes.
pub struct Awaited {
    image: String,
    inbox: String,
    /// When its camera began to send it.
    pub begun: Instant,
    is_accepted: bool,
}

impl fmt::Display for Awaited {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Awaited { image, inbox, begun, is_accepted } = self;
        let state = if *is_accepted { format!("has not reached {inbox}") } else { "is not accepted".to_owned() };
        write!(f, "{image} {state}, {:.1?} after it was sent", begun.elapsed())
    }
}

#[derive(Default)]
struct Ledgers {
    ledger: Ledger,
    // By image and inbox: the image's number in the ledger.
    awaited: HashMap<(String, String), usize>,
    received: HashMap<String, Vec<ArrivedImage>>,
    // The first error of a camera or a receiver.
    problem: Option<Problem>,
}

#[derive(Default)]
struct Shared {
    ledgers: Mutex<Ledgers>,
    stops_cameras: AtomicBool,
    stops_receivers: AtomicBool,
}

/// Cameras and receivers at work. Dropping it tells them to end.
pub struct Traffic {
    shared: Arc<Shared>,
    cameras: Vec<JoinHandle<()>>,
    receivers: Vec<JoinHandle<()>>,
}

impl Traffic {
    /// Each camera sends up to three images at once, and then rests for about `gap`.
    pub fn start(near: &Cluster, far: &Cluster, gap: Duration, random: &mut Random) -> Traffic {
        let shared = Arc::new(Shared::default());
        let receiver = |cluster: &Cluster, inbox: String| {
            let options = cluster.options(Routing::Any, LONG_TIMEOUT);
            shared.spawn(move |shared| shared.receive(options, &inbox))
        };
        let mut receivers = vec![receiver(near, RESULTS.to_owned())];
        let mut cameras = Vec::new();
        for camera in CAMERAS {
            receivers.extend([receiver(near, camera.archive()), receiver(far, camera.mirror())]);
            // Cameras take turns with the ways of choosing a node.
            let mut options = near.options([Routing::Rotate, Routing::Home, Routing::Any][camera.0 % 3], LONG_TIMEOUT);
            options.nodes.rotate_left(camera.0 / 2 % 3);
            let random = Random::new(random.number(), "camera");
            cameras.push(shared.spawn(move |shared| shared.send(options, camera, gap, random)));
        }
        Traffic { shared, cameras, receivers }
    }

    /// The image that has been on its way for longest. Fails if a camera or a receiver has.
    pub fn oldest(&self) -> Result<Option<Awaited>, Problem> {
        let ledgers = self.shared.ledgers();
        if let Some(problem) = &ledgers.problem {
            return Err(problem.clone());
        }
        Ok(ledgers.awaited.iter().min_by_key(|(_, number)| **number).map(|((image, inbox), number)| {
            let sent = &ledgers.ledger.sent()[*number];
            let is_accepted = sent.accepted.is_some();
            Awaited { image: image.clone(), inbox: inbox.clone(), begun: sent.started, is_accepted }
        }))
    }

    /// Stops the cameras, waits for their images, and judges all that arrived.
    pub fn finish(mut self, outcome: &mut Outcome) -> Result<(), Problem> {
        self.shared.stops_cameras.store(true, Ordering::Release);
        join(&mut self.cameras)?;
        // Images that do not come are counted as lost.
        while self.oldest()?.is_some_and(|oldest| oldest.begun.elapsed() < LONG_TIMEOUT) {
            thread::sleep(LISTEN);
        }
        self.shared.stops_receivers.store(true, Ordering::Release);
        join(&mut self.receivers)?;
        self.oldest()?;

        let ledgers = self.shared.ledgers();
        outcome.accepted += ledgers.ledger.sent().len();
        outcome.findings.add(ledgers.judge_results());
        for inbox in CAMERAS.into_iter().flat_map(|camera| [camera.archive(), camera.mirror()]) {
            outcome.findings.add(ledgers.judge_in_order(&inbox));
        }
        Ok(())
    }
}

impl Drop for Traffic {
    fn drop(&mut self) {
        self.shared.stops_cameras.store(true, Ordering::Release);
        self.shared.stops_receivers.store(true, Ordering::Release);
    }
}

impl Ledgers {
    fn received(&self, inbox: &str) -> &[ArrivedImage] {
        self.received.get(inbox).map_or(&[], Vec::as_slice)
    }

    /// A pool keeps no order.
    fn judge_results(&self) -> LedgerFindings {
        let findings = LedgerFindings { out_of_order: 0, ..self.ledger.findings(RESULTS, self.received(RESULTS)) };
        LedgerFindings { first: findings.first.clone().filter(|_| findings.wrong() > 0), ..findings }
    }

    /// The inbox has one camera, whose order also holds among the images that it sends at once.
    fn judge_in_order(&self, inbox: &str) -> LedgerFindings {
        let received = self.received(inbox);
        let mut findings = self.ledger.findings(inbox, received);
        let swapped = Vec::from_iter(received.windows(2).filter(|pair| pair[0].name > pair[1].name));
        findings.out_of_order = swapped.len();
        if let Some(pair) = swapped.first() {
            findings.first.get_or_insert_with(|| format!("{inbox}: {} came after {}", pair[1].name, pair[0].name));
        }
        findings
    }
}

impl Shared {
    fn ledgers(&self) -> MutexGuard<'_, Ledgers> {
        self.ledgers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn spawn(self: &Arc<Self>, work: impl FnOnce(&Shared) -> Result<(), Problem> + Send + 'static) -> JoinHandle<()> {
        let shared = self.clone();
        thread::spawn(move || {
            if let Err(problem) = work(&shared) {
                shared.ledgers().problem.get_or_insert(problem);
            }
        })
    }

    /// The names of the images sort in the order of sending.
    fn send(&self, options: Options, camera: Camera, gap: Duration, mut random: Random) -> Result<(), Problem> {
        let sender = Sender::connect(options, &camera.name()).map_err(problem(camera.name()))?;
        let mut names = (0..).map(|count: u64| format!("{}-{count:06}", camera.name()));
        while !self.stops_cameras.load(Ordering::Acquire) {
            let mut in_flight = Vec::new();
            for name in names.by_ref().take(random.between(1, 3) as usize) {
                // A few have several chunks.
                let length_max = if random.percent(2) { 2_500_000 } else { 30_000 };
                let bytes = bytes_of(random.number(), random.between(1, length_max) as usize);
                let number = self.begin(&name, camera, bytes.clone());
                let pending = sender.start(Image::new(Arc::new(MemorySource(bytes))).named(&name).to([ROUTE]));
                in_flight.push((number, pending.map_err(problem(&name))?));
            }
            for (number, pending) in in_flight {
                pending.wait().map_err(problem(camera.name()))?;
                self.ledgers().ledger.accepted(number);
            }
            thread::sleep(gap * random.between(50, 150) as u32 / 100);
        }
        Ok(())
    }

    fn begin(&self, name: &str, camera: Camera, bytes: Arc<Vec<u8>>) -> usize {
        let inboxes = [camera.archive(), camera.mirror(), RESULTS.to_owned()];
        let mut ledgers = self.ledgers();
        let number = ledgers.ledger.begin(name, &inboxes, bytes);
        ledgers.awaited.extend(inboxes.map(|inbox| ((name.to_owned(), inbox), number)));
        number
    }

    fn receive(&self, options: Options, name: &str) -> Result<(), Problem> {
        let mut inbox = Inbox::open(options, name).map_err(problem(name))?;
        loop {
            let is_last = self.stops_receivers.load(Ordering::Acquire);
            match inbox.receive(LISTEN).map_err(problem(name))? {
                Some(heliograph::Delivery { head, bytes }) => {
                    inbox.acknowledge(head.seq).map_err(problem(name))?;
                    let mut ledgers = self.ledgers();
                    ledgers.awaited.remove(&(head.name.clone(), name.to_owned()));
                    let image =
                        ArrivedImage { seq: head.seq, image: head.image, name: head.name, bytes, at: Instant::now() };
                    ledgers.received.entry(name.to_owned()).or_default().push(image);
                }
                None if is_last => return Ok(()),
                None => {}
            }
        }
    }
}

fn join(threads: &mut Vec<JoinHandle<()>>) -> Result<(), Problem> {
    threads.drain(..).try_for_each(|thread| thread.join().map_err(|_| Problem("a thread panicked".to_owned())))
}
