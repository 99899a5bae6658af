//! The rows of the Rust client. Its sender and its receiver are also the other end of all other rows.

use std::time::Duration;

use heliograph::{Forward, Image, Options, Outcome, Output, Query, Sender, Worker};
use proto::ids::InboxSeq;
use seal::Keys;

use super::arrivals::{Arrivals, Expected};
use super::batch::{Batch, RESULT_BYTES};
use super::site::{self, FRAMES, POOLS, SENDER, Site};
use crate::failure::{BenchError, failed};
use crate::harness::testbed::{RECEIVER, Testbed};
use crate::parallel;
use crate::traffic::receiving::InboxReader;
use crate::traffic::sending::keep_in_flight;

pub const LINK: &str = "far";
const WORKERS: usize = 16;
/// How soon a receiver notices that its turn has failed.
const LOOK: Duration = Duration::from_millis(100);

/// Sends a batch, and returns when it is accepted.
pub fn send(site: &Site, batch: &Batch, to: &str) -> Result<(), BenchError> {
    send_changed(site, batch, |_, image| image.to([to]))
}

/// Receives a batch from `RECEIVER` while `feed` runs. Returns its rate.
pub fn receive(
    site: &Site,
    batch: &Batch,
    expected: Expected,
    feed: impl FnOnce(&Arrivals<'_>) -> Result<(), BenchError>,
) -> Result<f64, BenchError> {
    receive_from(&site.testbed.options, RECEIVER, None, &Arrivals::start(batch, expected), feed)
}

/// Receives a batch of outputs from the inbox `to`, while `work` makes them of the frames in the first pool, and passes
/// those on to `FRAMES`.
pub fn receive_outputs(
    site: &Site,
    batch: &Batch,
    to: &str,
    work: impl FnOnce(&Arrivals<'_>) -> Result<(), BenchError>,
) -> Result<f64, BenchError> {
    let frames = batch.frames();
    let options = &site.testbed.options;
    send(site, &frames, POOLS[0])?;
    let rate = receive_from(options, to, None, &Arrivals::start(batch, Expected::Output), work)?;
    receive_from(options, FRAMES, None, &Arrivals::start(&frames, Expected::Unordered), |_| Ok(()))?;
    Ok(rate)
}

/// To an inbox, or to a route that leads to `RECEIVER`.
pub fn direct(site: &Site, batch: &Batch, to: &str) -> Result<f64, BenchError> {
    receive(site, batch, Expected::Ordered, |_| send(site, batch, to))
}

pub fn with_idempotency_keys(site: &Site, batch: &Batch, turn: u64) -> Result<f64, BenchError> {
    let keyed = |number, image: Image| image.to([RECEIVER]).idempotency_key(format!("{turn}-{number}"));
    // Each key is a session of its own, so these images have no order.
    receive(site, batch, Expected::Unordered, |_| send_changed(site, batch, keyed))
}

pub fn sealed(site: &Site, batch: &Batch) -> Result<f64, BenchError> {
    let arrivals = Arrivals::start(batch, Expected::Ordered);
    let feed = |_: &Arrivals<'_>| send(site, batch, &site.sealed);
    receive_from(&site.testbed.options, &site.sealed, Some(&site.seal_keys), &arrivals, feed)
}

pub fn linked(site: &Site, batch: &Batch, other: &Testbed) -> Result<f64, BenchError> {
    let arrivals = Arrivals::start(batch, Expected::Ordered);
    let feed = |_: &Arrivals<'_>| send(site, batch, &format!("{RECEIVER}@{LINK}"));
    let rate = receive_from(&other.options, RECEIVER, None, &arrivals, feed)?;
    site::clear(&mut other.client()?, RECEIVER)?;
    Ok(rate)
}

/// Searches the history of an inbox, and replays all of it.
pub fn replayed(site: &Site, batch: &Batch, turn: u64) -> Result<f64, BenchError> {
    send(site, batch, &site.replayed)?;
    let mut client = site.testbed.client()?;
    let source = client.inbox(&site.replayed).map_err(failed("the source"))?;
    client.drop_images(&source, InboxSeq(source.acked.0 + source.images), |_| {}).map_err(failed("the source"))?;
    receive(site, batch, Expected::Ordered, |_| {
        let forward = Forward::new(&source, SENDER, [RECEIVER], &format!("replay-{turn}"));
        let mut replay = client.plan_replay(forward, &Query::of(&site.replayed)).map_err(failed("replay"))?;
        while !replay.left().is_empty() {
            client.continue_replay(&mut replay).map_err(failed("replay"))?;
        }
        Ok(())
    })
}

/// Many workers share a pool, and make no results.
pub fn pool(site: &Site, batch: &Batch) -> Result<f64, BenchError> {
    let workers: Vec<Worker> =
        (0..WORKERS).map(|number| open_worker(site, POOLS[0], number)).collect::<Result<_, _>>()?;
    let arrivals = Arrivals::start(batch, Expected::Unordered);
    let work = |worker: Worker| {
        let worked = worker.with_stop(arrivals.stop_flag()).run(|job, bytes| {
            arrivals.note_native(&job.head.details, &bytes);
            Ok(None)
        });
        worked.map_err(failed("a worker"))
    };
    arrivals.during(|| parallel::map(workers, work).map(drop), || send(site, batch, POOLS[0]))?;
    arrivals.rate()
}

/// One worker makes small results.
pub fn worker(site: &Site, batch: &Batch) -> Result<f64, BenchError> {
    let workers = vec![open_stage(site, POOLS[0], RECEIVER)?];
    let result = |_: &str, bytes: &[u8]| Outcome::result(bytes[bytes.len().saturating_sub(RESULT_BYTES)..].to_vec());
    let feed = || send(site, batch, POOLS[0]);
    receive(site, batch, Expected::Result, |arrivals| arrivals.during(|| process(workers, arrivals, result), feed))
}

/// Each image passes three pools, whose workers label it.
pub fn three_pools(site: &Site, batch: &Batch) -> Result<f64, BenchError> {
    let stages = POOLS.into_iter().zip([POOLS[1], POOLS[2], RECEIVER]);
    let workers: Vec<Worker> = stages.map(|(pool, to)| open_stage(site, pool, to)).collect::<Result<_, _>>()?;
    let pass_on = |_: &str, bytes: &[u8]| Outcome::pass_on().label("bytes", bytes.len());
    let feed = || send(site, batch, POOLS[0]);
    receive(site, batch, Expected::Unordered, |arrivals| arrivals.during(|| process(workers, arrivals, pass_on), feed))
}

pub fn outputs(site: &Site, batch: &Batch) -> Result<f64, BenchError> {
    let workers = vec![open_stage(site, POOLS[0], FRAMES)?];
    let each = batch.outputs_each();
    let output = |number| Output::new(batch.bytes(number).to_vec()).name(format!("{number:07}.bin")).to([RECEIVER]);
    let cut = |name: &str, _: &[u8]| {
        let first = batch.number_in(name).unwrap_or(0) * each;
        (first..batch.count.min(first + each)).map(output).fold(Outcome::pass_on(), Outcome::output)
    };
    receive_outputs(site, batch, RECEIVER, |arrivals| arrivals.during(|| process(workers, arrivals, cut), || Ok(())))
}

fn send_changed(site: &Site, batch: &Batch, change: impl Fn(u64, Image) -> Image) -> Result<(), BenchError> {
    let sender = Sender::connect(site.testbed.options.clone(), SENDER).map_err(failed("connect"))?;
    let submit = |number| {
        let image = batch.image(number).map_err(BenchError::from_cause)?;
        sender.start(change(number, image)).map_err(BenchError::from_cause)
    };
    let wait = |pending: heliograph::PendingImage| pending.wait().map(drop).map_err(BenchError::from_cause);
    keep_in_flight(batch.in_flight, (0..batch.count).map(submit), wait).map(drop)
}

fn receive_from(
    options: &Options,
    name: &str,
    keys: Option<&Keys>,
    arrivals: &Arrivals<'_>,
    feed: impl FnOnce(&Arrivals<'_>) -> Result<(), BenchError>,
) -> Result<f64, BenchError> {
    let take = || {
        let mut inbox = InboxReader::open(options, name)?;
        while !arrivals.is_over() {
            inbox.next_delivery(LOOK, |mut delivery| {
                if let Some(keys) = keys {
                    delivery = delivery.open(keys).map_err(failed("opening a sealed image"))?;
                }
                arrivals.note_native(&delivery.head.details, &delivery.bytes);
                Ok(())
            })?;
        }
        inbox.close()
    };
    arrivals.during(take, || feed(arrivals))?;
    arrivals.rate()
}

/// As on several machines, each worker has its own name, and they begin at different nodes.
fn open_worker(site: &Site, pool: &str, number: usize) -> Result<Worker, BenchError> {
    let mut options = site.testbed.options.clone();
    options.nodes.rotate_left(number % site.testbed.options.nodes.len());
    Worker::open(options, pool).and_then(|worker| worker.with_name(&format!("bench-{number}"))).map_err(failed(pool))
}

fn open_stage(site: &Site, pool: &str, to: &str) -> Result<Worker, BenchError> {
    open_worker(site, pool, 0)?.with_results_to(pool, &[to.to_owned()]).map_err(failed(pool))
}

/// Runs the workers until the turn is over. `function` gets the name and the bytes of each image.
fn process(
    workers: Vec<Worker>,
    arrivals: &Arrivals<'_>,
    function: impl Fn(&str, &[u8]) -> Outcome + Sync,
) -> Result<(), BenchError> {
    let work = |worker: Worker| {
        let mut worker = worker.with_stop(arrivals.stop_flag());
        worker.process(|job, bytes| Ok(function(&job.head.name, &bytes))).map_err(failed("a worker"))
    };
    parallel::map(workers, work).map(drop)
}
