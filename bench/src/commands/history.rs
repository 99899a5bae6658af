//! `bench history`: fills one inbox's history to its limit, and measures searching, replaying and sending.

use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use cluster::Shape;
use heliograph::{Client, Details, Forward, FoundImage, Query, Retention};
use proto::ids::InboxSeq;

use crate::failure::{BenchError, failed};
use crate::harness::testbed::{Testbed, TestbedLayout};
use crate::measure::{load, rounds};
use crate::parallel;
use crate::report::numbers::{median, print_table};
use crate::report::{progress, shape};
use crate::traffic::bulk_fill::BulkFill;
use crate::traffic::receiving::InboxReader;

const TIMEOUT: Duration = Duration::from_secs(120);
/// The inbox with the history.
const ARCHIVE: &str = "archive";
/// Gets replays, and the images that are compared with them.
const TARGET: &str = "target";
const SMALL: BulkFill = BulkFill { size: 1024, senders: 4, has_details: true, window: 512 };
/// A load that leaves no queue, so that its latency is the cluster's.
const STEADY: BulkFill = BulkFill { window: 4, ..SMALL };
/// Two copies of a small image, with slots and pages.
const DISK_BYTES_EACH: u64 = 9500;
const ROUNDS: u64 = 5;
const RANGES: u64 = 20;
/// Images on the first page of a range.
const PAGE: usize = 100;

/// `bench history`. Starts two clusters of three nodes on loopback.
#[derive(Args, Debug)]
pub struct HistoryArguments {
    /// Images to retain. Each has 1 KiB, a path and three labels, and takes about 9 KB of the disk.
    #[arg(long, default_value_t = 3_000_000, value_name = "N", value_parser = clap::value_parser!(u64).range(1000..=1_000_000_000))]
    images: u64,
    /// Directory for the nodes' data, which is removed afterwards.
    #[arg(long, default_value = ".", value_name = "DIR", value_parser = crate::supervisor::dir())]
    dir: PathBuf,
}

/// The inbox `ARCHIVE`, and the turns that use it.
struct HistoryBench {
    /// Connected to the leader, where a search disturbs the most.
    client: Client,
    testbed: Testbed,
    images: u64,
}

/// Measures and prints.
pub fn run(arguments: &HistoryArguments) -> Result<(), BenchError> {
    let images = arguments.images;
    let needed = images * DISK_BYTES_EACH + (3 << 30);
    if ::disk::machine::free_bytes(&arguments.dir).map_err(failed("--dir"))? < needed {
        return Err(BenchError::Check(format!(
            "this needs {} MiB of free space: name another --dir, or fewer --images",
            needed >> 20
        )));
    }
    let mut history = HistoryBench::start(arguments)?;
    // The measured inbox has a retention of its own.
    shape::print(Shape { has_history: true, ..shape::plain(1) });
    let archive = history.client.inbox(ARCHIVE).map_err(failed(ARCHIVE))?;
    let retention = Retention::new(None, Some(images * SMALL.size as u64));
    history.client.retain(&archive, Some(retention)).map_err(failed(ARCHIVE))?;
    let rate = history.pass(images)?;
    let memory = history.testbed.process_ids().into_iter().map(load::memory_kib).max().unwrap_or(0) >> 10;
    say!("{images} images were sent, received and retained at {rate:.0}/s; a node takes up to {memory} MB");
    progress::stage("searching");
    history.ranges()?;
    history.scans()?;
    progress::stage("replaying");
    history.replays()?;
    progress::stage("sending with and without a history");
    let plain = HistoryBench::start(arguments)?;
    // Warm up until both have allocated their files, and the history is being trimmed.
    plain.pass(history.batch()).and_then(|_| history.pass(history.batch()))?;
    let [without, with] = medians(|_| Ok([plain.pass(history.batch())?, history.pass(history.batch())?]))?;
    say!(
        "sending and receiving: {with:.0}/s with a full history, {without:.0}/s without: {:.0} %",
        100.0 * with / without
    );
    history.testbed.check_alive().map_err(failed("nodes"))
}

impl HistoryBench {
    fn start(arguments: &HistoryArguments) -> Result<HistoryBench, BenchError> {
        let mut testbed = TestbedLayout { timeout: TIMEOUT, ..TestbedLayout::new(&arguments.dir, 1)? }.start()?;
        testbed.register(&[ARCHIVE, TARGET])?;
        let leader = testbed.wait_ready()?;
        let client = Client::new(testbed.cluster.options_of(leader, TIMEOUT)).map_err(failed("client"))?;
        Ok(HistoryBench { client, testbed, images: arguments.images })
    }

    /// Images in one round of a comparison.
    fn batch(&self) -> u64 {
        (self.images / 10).min(30_000)
    }

    /// Sends this many images while they are received. Returns their rate.
    fn pass(&self, images: u64) -> Result<f64, BenchError> {
        let mut receiver = InboxReader::open(&self.testbed.options, ARCHIVE)?;
        let started = Instant::now();
        let receiver =
            thread::spawn(move || receiver.take(images, TIMEOUT, |_, _, _| true).and_then(|()| receiver.close()));
        SMALL.send(&self.testbed.options, &[ARCHIVE.to_owned()], images)?;
        receiver.join().map_err(|_| "the receiver panicked")??;
        Ok(images as f64 / started.elapsed().as_secs_f64())
    }

    /// Measures searches for one-second ranges, spread over the history.
    fn ranges(&mut self) -> Result<(), BenchError> {
        // Look up all positions first, so that no search finds its page cached from the previous read.
        let places = Vec::from_iter((0..RANGES).map(|number| 1 + self.images * number / RANGES));
        let wanted: Vec<FoundImage> = places.into_iter().map(|place| self.image_at(place)).collect::<Result<_, _>>()?;
        let mut pages = Vec::new();
        let mut labels = Vec::new();
        for image in wanted {
            let mut query = Query::of(ARCHIVE);
            query.since_ms = Some(image.accepted_ms as i64);
            query.until_ms = Some(image.accepted_ms as i64 + 1000);
            let started = Instant::now();
            let page = self.client.find_first(&query, PAGE).map_err(failed("searching"))?;
            pages.push(started.elapsed().as_secs_f64());
            if page.is_empty() || page.iter().any(|found| found.accepted_ms != image.accepted_ms) {
                return Err(BenchError::Check("a range of time has the wrong images".to_owned()));
            }
            labels.push(self.find_by_labels(query, &image)?);
        }
        let row = |what: String, seconds: Vec<f64>| {
            let most = seconds.iter().copied().fold(0.0, f64::max);
            vec![what, format!("{:.1}", median(seconds) * 1e3), format!("{:.1}", most * 1e3)]
        };
        let rows = [row(format!("its first {PAGE} images"), pages), row("a label in all of it".to_owned(), labels)];
        print_table(&["a range of one second", "median ms", "max ms"], rows);
        Ok(())
    }

    /// Searches all labels, alone and beside senders.
    fn scans(&mut self) -> Result<(), BenchError> {
        let image = self.image_at(self.images / 2)?;
        let rate = self.images as f64 / self.find_by_labels(Query::of(ARCHIVE), &image)?;
        let options = self.testbed.options.clone();
        let images = self.batch() / 3;
        let send = || STEADY.send(&options, &[TARGET.to_owned()], images).map(|(_, p99)| p99);
        let [alone, beside, rate_beside] = medians(|_| {
            let alone = send()?;
            let (rate, beside) = thread::scope(|scope| {
                let senders = scope.spawn(send);
                (self.scan_until(&image, || senders.is_finished()), parallel::join(senders))
            });
            self.clear_target(2 * images)?;
            Ok([alone, beside?, rate?])
        })?;
        say!("labels are scanned at {rate:.0}/s alone, and at {rate_beside:.0}/s beside senders");
        say!("the senders' p99: {alone:.1} ms alone, {beside:.1} ms beside a scan: {:.2} times", beside / alone);
        Ok(())
    }

    /// Scans for the labels of an image, again and again. Returns the rate.
    fn scan_until(&mut self, image: &FoundImage, is_over: impl Fn() -> bool) -> Result<f64, BenchError> {
        let whole = with_labels(Query::of(ARCHIVE), image)?;
        let mut query = whole.clone();
        let mut scanned = 0;
        let started = Instant::now();
        while !is_over() {
            let page = self.client.find(&query).map_err(failed("searching"))?;
            scanned += page.next.unwrap_or(self.images) - query.first;
            query = query.after(&page).unwrap_or_else(|| whole.clone());
        }
        Ok(scanned as f64 / started.elapsed().as_secs_f64())
    }

    /// Replays parts of the history, including the search for them, in turns with sending as many images.
    fn replays(&mut self) -> Result<(), BenchError> {
        let archive = self.client.inbox(ARCHIVE).map_err(failed(ARCHIVE))?;
        let images = self.batch();
        let [replayed, sent] = medians(|round| {
            let mut query = Query::of(ARCHIVE);
            query.first = 1 + self.images * round / ROUNDS;
            query.last = Some(query.first + images - 1);
            let forward = Forward::new(&archive, "bench", [TARGET], &round.to_string());
            let started = Instant::now();
            let mut replay = self.client.plan_replay(forward, &query).map_err(failed("replay"))?;
            while !replay.left().is_empty() {
                self.client.continue_replay(&mut replay).map_err(failed("replay"))?;
            }
            let replayed = images as f64 / started.elapsed().as_secs_f64();
            let (sent, _) =
                BulkFill { size: 4096, ..SMALL }.send(&self.testbed.options, &[TARGET.to_owned()], images)?;
            self.clear_target(2 * images)?;
            Ok([replayed, sent])
        })?;
        say!("replay: {replayed:.0}/s; sending images of 4 KiB: {sent:.0}/s: {:.2} times", replayed / sent);
        Ok(())
    }

    fn image_at(&mut self, place: u64) -> Result<FoundImage, BenchError> {
        let mut found = self.client.find_first(&Query::of(ARCHIVE).at(place), 1).map_err(failed("searching"))?;
        found.pop().ok_or_else(|| BenchError::Check(format!("place {place} is not retained")))
    }

    /// Searches to the end, and must find only this image. Returns the seconds.
    fn find_by_labels(&mut self, query: Query, image: &FoundImage) -> Result<f64, BenchError> {
        let started = Instant::now();
        match &self.client.find_first(&with_labels(query, image)?, 2).map_err(failed("searching"))?[..] {
            [found] if found.image == image.image => Ok(started.elapsed().as_secs_f64()),
            _ => Err(BenchError::Check(format!("the labels of {} do not find exactly that image", image.image))),
        }
    }

    fn clear_target(&mut self, expected: u64) -> Result<(), BenchError> {
        let target = self.client.inbox(TARGET).map_err(failed(TARGET))?;
        self.client.delete_waiting(&target, InboxSeq(target.acked.0 + target.images)).map_err(failed(TARGET))?;
        if target.images == expected {
            Ok(())
        } else {
            Err(BenchError::Check(format!("{} of {expected} images arrived", target.images)))
        }
    }
}

fn with_labels(mut query: Query, image: &FoundImage) -> Result<Query, BenchError> {
    let mut labels = image.description.details().labels();
    query.details = labels
        .try_fold(Details::default(), |details, (key, value)| details.with_label(key, value))
        .map_err(failed("labels"))?;
    Ok(query)
}

fn medians<const N: usize>(round: impl FnMut(u64) -> Result<[f64; N], BenchError>) -> Result<[f64; N], BenchError> {
    rounds::medians((0..ROUNDS).map(round))
}
