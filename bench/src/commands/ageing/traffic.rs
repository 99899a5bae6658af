//! Senders that never pause, natively and through HTTP, and receivers that compare every image.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::thread::sleep;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use heliograph::{Client, Image, MemorySource, Options, Query, SendError, Sender};
use proto::refusal::Refusal;

use super::images::ImageGenerator;
use super::store::ClusterSample;
use crate::failure::{BenchError, failed};
use crate::harness::testbed::TIMEOUT;
use crate::report::numbers::{histogram, record};
use crate::traffic::gateway_connection::GatewayConnection;
use crate::traffic::receiving::InboxReader;

/// Each inbox retains half of the store. Once that is full, the first inbox gets four in five images.
pub const INBOXES: [&str; 2] = ["ageing-short", "ageing-long"];
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// What senders and receivers share.
pub struct AgeingTraffic {
    options: Options,
    images: ImageGenerator,
    turnover_bytes: u64,
    pub is_over: AtomicBool,
    next: AtomicU64,
    /// The numbers and total bytes of the images that were submitted and not yet received.
    open: Mutex<(BTreeSet<u64>, u64)>,
    /// Held exclusively while a refused image is retried, so that no other image takes the space.
    alone: RwLock<()>,
    counts: Mutex<AcceptedCounts>,
}

/// Totals of accepted images since the start, and their latencies since those were last taken.
#[derive(Clone)]
pub struct AcceptedCounts {
    pub images: u64,
    pub bytes: u64,
    pub latencies: Histogram<u64>,
    /// Images refused for lack of space.
    pub refused: u64,
    /// Images refused a second time, although the status showed free space.
    pub refused_with_space: u64,
}

/// Sends an image of that number to an inbox. The inner error says that there is no space for it.
type SendImage<'a> = dyn FnMut(u64, &str) -> Result<Result<(), String>, BenchError> + 'a;

impl AgeingTraffic {
    pub fn new(options: Options, turnover_bytes: u64) -> AgeingTraffic {
        let counts = AcceptedCounts { images: 0, bytes: 0, latencies: histogram(), refused: 0, refused_with_space: 0 };

        AgeingTraffic {
            options,
            images: ImageGenerator::new(),
            turnover_bytes,
            is_over: AtomicBool::default(),
            next: AtomicU64::default(),
            open: Mutex::default(),
            alone: RwLock::default(),
            counts: counts.into(),
        }
    }

    pub fn counts(&self) -> MutexGuard<'_, AcceptedCounts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn send_natively(&self) -> Result<(), BenchError> {
        let sender = Sender::connect(self.options.clone(), "bench").map_err(failed("connect"))?;
        self.send_all(&mut |number, to| {
            let source = Arc::new(MemorySource(Arc::new(self.images.get(number).to_vec())));
            match sender
                .start(Image::new(source).named(&number.to_string()).to([to]))
                .and_then(|pending| pending.wait())
            {
                Ok(_) => Ok(Ok(())),
                Err(SendError::Refused { refusal: Refusal::NoSpace, text, .. }) => Ok(Err(text)),
                Err(error) => Err(failed(&format!("image {number}"))(error)),
            }
        })
    }

    /// Sends through the gateway `at`, and fails over to the next one after an error.
    pub fn send_by_http(&self, gateways: &[SocketAddr], mut at: usize, token: &str) -> Result<(), BenchError> {
        let mut kept = None;
        self.send_all(&mut |number, to| {
            let deadline = Instant::now() + TIMEOUT;
            let request = format!("POST /v1/images?from=camera-0&to={to}&name={number}");
            loop {
                let connection =
                    kept.take().map_or_else(|| GatewayConnection::open(gateways[at % gateways.len()], Some(token)), Ok);
                match connection.and_then(|mut connection| {
                    connection.request_once(&request, number, self.images.get(number)).map(|()| connection)
                }) {
                    Ok(connection) => {
                        kept = Some(connection);
                        return Ok(Ok(()));
                    }
                    Err(error) if error.is_no_space() => return Ok(Err(error.to_string())),
                    Err(error) if Instant::now() >= deadline => return Err(error),
                    Err(_) => at += 1,
                }
                sleep(RETRY_PAUSE);
            }
        })
    }

    fn send_all(&self, send: &mut SendImage<'_>) -> Result<(), BenchError> {
        let mut accepted_at = Instant::now();
        while !self.is_over.load(Ordering::Relaxed) {
            // Waiting images come on top of the retained ones.
            if self.open().1 > self.turnover_bytes / 20 {
                sleep(RETRY_PAUSE / 20);
                continue;
            }
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            let bytes = self.images.get(number).len() as u64;
            let long_tenths = if self.counts().bytes < self.turnover_bytes { 5 } else { 2 };
            self.open().0.insert(number);
            self.open().1 += bytes;
            let begun = Instant::now();
            if !self.send_one(send, number, INBOXES[usize::from((number + number / 10) % 10 < long_tenths)])? {
                self.open().0.remove(&number);
                self.open().1 -= bytes;
                if accepted_at.elapsed() > TIMEOUT {
                    return Err(BenchError::Check("all images are refused, although the store is not full".to_owned()));
                }
                sleep(RETRY_PAUSE);
                continue;
            }
            accepted_at = Instant::now();
            let mut counts = self.counts();
            counts.images += 1;
            counts.bytes += bytes;
            record(&mut counts.latencies, begun.elapsed());
        }
        Ok(())
    }

    /// Returns whether it was accepted.
    fn send_one(&self, send: &mut SendImage<'_>, number: u64, to: &str) -> Result<bool, BenchError> {
        let beside_others = self.alone.read();
        if send(number, to)?.is_ok() {
            return Ok(true);
        }
        drop(beside_others);
        self.counts().refused += 1;
        let _alone = self.alone.write();
        let shows_space = || ClusterSample::take(&self.options).shows_space_for(self.images.get(number).len());
        if !shows_space() {
            return Ok(false);
        }
        let Err(text) = send(number, to)? else { return Ok(true) };
        // New copies may have taken the space meanwhile.
        if shows_space() {
            crate::report::output::note(&format!("refused although the status shows room: {text}"));
            self.counts().refused_with_space += 1;
        }
        Ok(false)
    }

    /// Returns once `is_sent` is set, and the inbox is empty.
    pub fn receive(&self, name: &str, is_sent: &AtomicBool) -> Result<(), BenchError> {
        InboxReader::open(&self.options, name)?.drain(RETRY_PAUSE, is_sent, |name, bytes| {
            let number = name.parse().map_err(failed("the name of an image"))?;
            if bytes != self.images.get(number) || !self.open().0.remove(&number) {
                return Err(BenchError::Check(format!("image {number} has other bytes, or came twice")));
            }
            self.open().1 -= bytes.len() as u64;
            Ok(())
        })
    }

    /// Checks that all images have arrived. Reads those that are retained once more, and returns their number.
    pub fn audit(&self) -> Result<usize, BenchError> {
        if let Some(number) = self.open().0.first() {
            return Err(BenchError::Check(format!("image {number} is lost")));
        }
        let mut client = Client::new(self.options.clone()).map_err(failed("client"))?;
        let mut retained = 0;
        for name in INBOXES {
            let found = client.find_first(&Query::of(name), usize::MAX).map_err(failed(name))?;
            retained += found.len();
            for image in &found {
                client.read_found::<heliograph::ClientError>(image, |_| Ok(())).map_err(failed("a retained image"))?;
            }
        }
        Ok(retained)
    }

    fn open(&self) -> MutexGuard<'_, (BTreeSet<u64>, u64)> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
