//! `bench images --pool`: compares the workers of a pool with one ordered receiver, in alternating turns.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use cluster::Shape;
use heliograph::{Image, MemorySource, Options, Sender};
use serde_json::json;

use crate::failure::{BenchError, failed};
use crate::harness::names::{InboxKind, RunNames, park_if_ending, run_mark};
use crate::measure::rounds;
use crate::parallel;
use crate::report::numbers::{median, print_table};
use crate::report::shape;
use crate::traffic::receiving::take_until;

const ROUNDS: u64 = 3;
/// The most images that are sent and not yet taken by a worker or receiver.
const IN_FLIGHT: usize = 64;
/// Goals: the pool's fraction of the ordered rate, and the factor by which an idle worker's latency may be higher.
const GOALS: [f64; 2] = [0.8, 2.0];
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_secs(30);
/// The pause between two images that keeps the workers idle.
const PAUSE: Duration = Duration::from_millis(3);

/// The number of an image, and when its last byte arrived; `None` if its bytes are wrong.
type TakenArrival = Option<(usize, Instant)>;

/// Measures and prints.
pub fn compare(
    options: &Options,
    names: &RunNames,
    shape: Shape,
    contents: &[Arc<Vec<u8>>],
    workers: u16,
    seconds: f64,
    is_json: bool,
) -> Result<(), BenchError> {
    let inboxes = [names.name_for("ordered"), names.name_for("pool")];
    names.register(&inboxes[0], InboxKind::Ordered)?;
    names.register(&inboxes[1], InboxKind::Pool)?;
    let time = Duration::from_secs_f64(seconds);
    let rate_and_wait = |name, workers| {
        let turn = PoolTrial { options, contents, name, workers };
        Ok::<_, BenchError>((turn.run(IN_FLIGHT, time)?.len() as f64 / seconds, median(turn.run(1, time / 4)?)))
    };
    let [rate, ms, pool_rate, pool_ms] = rounds::measure(ROUNDS, |_| {
        let (rate, ms) = rate_and_wait(&inboxes[0], 0)?;
        let (pool_rate, pool_ms) = rate_and_wait(&inboxes[1], workers)?;
        Ok([rate, ms, pool_rate, pool_ms])
    })?;
    let ordered = [rate, ms];
    let pool = [pool_rate, pool_ms];
    if is_json {
        let of = |[per_s, idle_ms]: [f64; 2]| json!({ "per_s": per_s, "idle_p50_ms": idle_ms });
        shape::print_json(
            shape,
            json!({ "workers": workers, "ordered": of(ordered), "pool": of(pool), "bars": GOALS }),
        );
        return Ok(());
    }
    let row = |who: String, [rate, ms]: [f64; 2]| vec![who, format!("{rate:.0}"), format!("{ms:.2}")];
    let rows = [row("one ordered receiver".to_owned(), ordered), row(format!("{workers} workers"), pool)];
    shape::print(shape);
    print_table(&["", "images/s", "p50 ms until an idle one has it"], rows);
    let percent = pool[0] / ordered[0] * 100.0;
    let times = pool[1] / ordered[1];
    say!("the workers reach {percent:.0} % of the rate, and wait {times:.2} times as long");
    say!("medians of {ROUNDS} rounds; lost 0, duplicates 0, wrong bytes 0");
    Ok(())
}

struct PoolTrial<'a> {
    options: &'a Options,
    contents: &'a [Arc<Vec<u8>>],
    name: &'a str,
    /// The number of workers, or 0 for an ordered receiver.
    workers: u16,
}

impl PoolTrial<'_> {
    /// Returns the end-to-end latency in milliseconds of each image that was taken within `time` after a warm-up.
    fn run(&self, in_flight: usize, time: Duration) -> Result<Vec<f64>, BenchError> {
        let (teller, taken) = mpsc::channel();
        let take =
            |is_over: &AtomicBool| parallel::map(0..self.workers.max(1), |number| self.take(number, &teller, is_over));
        // A worker's or receiver's error says more than the missing images, so it comes first.
        let (_, times) = parallel::beside(take, || Ok(self.send(in_flight, time, &taken)))?;
        taken.try_recv().map_or(times, |_| Err(BenchError::Check("an image came twice".to_owned())))
    }

    fn send(
        &self,
        in_flight: usize,
        time: Duration,
        taken: &mpsc::Receiver<TakenArrival>,
    ) -> Result<Vec<f64>, BenchError> {
        let sender = Sender::connect(self.options.clone(), "bench").map_err(failed("sender"))?;
        let receivers = [self.name.to_owned()];
        let from = Instant::now() + time / 4;
        let mut sent = Vec::new();
        let mut open = 0;
        let mut times = Vec::new();
        loop {
            while open < in_flight && Instant::now() < from + time {
                park_if_ending();
                let name = format!("{}.{}", sent.len(), run_mark());
                let content = self.contents[sent.len() % self.contents.len()].clone();
                sent.push(Some(Instant::now()));
                sender
                    .start(Image::new(Arc::new(MemorySource(content))).named(&name).to(&receivers))
                    .map_err(failed("sending"))?;
                open += 1;
            }
            if open == 0 {
                return match times.is_empty() {
                    true => Err(BenchError::Check("no image came in time: raise --seconds".to_owned())),
                    false => Ok(times),
                };
            }
            let came = taken.recv_timeout(TIMEOUT).map_err(|_| format!("{open} images did not come"))?;
            let (number, at) = came.ok_or("an image has wrong bytes")?;
            let sent_at = sent.get_mut(number).and_then(Option::take).ok_or("an image came twice")?;
            open -= 1;
            if (from..from + time).contains(&at) {
                times.push((at - sent_at).as_secs_f64() * 1000.0);
            }
            if in_flight == 1 {
                thread::sleep(PAUSE);
            }
        }
    }

    fn take(&self, number: u16, teller: &mpsc::Sender<TakenArrival>, is_over: &AtomicBool) -> Result<(), BenchError> {
        let tell = |name: &str, bytes: &[u8]| {
            let at = Instant::now();
            let Some((name, _)) = name.split_once('.').filter(|(_, mark)| *mark == run_mark()) else { return false };
            let is_right = |number: &usize| *self.contents[number % self.contents.len()] == bytes;
            teller.send(name.parse().ok().filter(is_right).map(|number| (number, at))).expect("the turn outlives this");
            true
        };
        // As on several machines: each has its own name, and they begin at different nodes.
        let mut options = self.options.clone();
        options.nodes.rotate_left(usize::from(number) % self.options.nodes.len());
        let worker = if self.workers > 0 { Some(format!("bench-{number}")) } else { None };
        take_until(&options, self.name, worker.as_deref(), POLL_INTERVAL, is_over, tell)
    }
}
