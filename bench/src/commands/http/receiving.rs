//! Turns in which a receiver uses HTTP.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use heliograph::{ClientError, Image, Inbox, MemorySource, Sender};
use proto::checksum::crc64;
use proto::ids::InboxSeq;
use serde_json::Value;

use super::sending::{TrialResult, fill};
use crate::failure::{BenchError, failed};
use crate::harness::testbed::{RECEIVER, TIMEOUT, Testbed};
use crate::parallel;
use crate::report::numbers::{at_us, histogram, record};
use crate::traffic::audit::ArrivalTally;
use crate::traffic::gateway_connection::GatewayConnection;
use crate::traffic::http_inbox::take_page;
use crate::traffic::sending::Workload;

/// Images a second while latencies are measured.
const RATE: f64 = 100.0;

/// Measures the images per second of a receiver that works as the modules do: it lists, reads each image, and
/// acknowledges.
pub fn backlog(testbed: &Testbed, load: &Workload) -> Result<TrialResult, BenchError> {
    let sent = fill(testbed, load)?;
    let mut connections = [GatewayConnection::open(testbed.gateways[0], None)?];
    let tally = Mutex::new(ArrivalTally::default());
    let lock = || tally.lock().unwrap_or_else(PoisonError::into_inner);
    let note = |image: &Value, bytes: &[u8], _| {
        lock().note(text(&image["name"]), bytes == *load.image);
        Ok(())
    };
    let start = Instant::now();
    while take_page(&mut connections, RECEIVER, note)? > 0 {}
    let rate = sent.counts[0] as f64 / start.elapsed().as_secs_f64();
    Ok((rate, lock().judge(&sent.counts)))
}

/// The 99th percentile of the time from when an image is due until our own client has received it, and until its event has arrived.
/// Both get the same images, so a pause of the disk or the machine counts for both.
pub fn delivery_and_event_ms(testbed: &Testbed, load: &Workload) -> Result<[TrialResult; 2], BenchError> {
    let events =
        GatewayConnection::open(testbed.gateways[0], None)?.listen(&format!("GET /v1/inboxes/{RECEIVER}/events"))?;
    let inbox = Inbox::open(testbed.options.clone(), RECEIVER).map_err(failed("open the inbox"))?;
    let sender = Sender::connect(testbed.options.clone(), "bench").map_err(failed("connect"))?;
    let count = (load.duration.as_secs_f64() * RATE) as u64;
    let start = Instant::now();
    let due = |number: u64| start + Duration::from_secs_f64(number as f64 / RATE);
    let submit = |number: u64| {
        thread::sleep(due(number).saturating_duration_since(Instant::now()));
        sender
            .start(Image::new(Arc::new(MemorySource(load.image.clone()))).named(&format!("0.{number}")).to([RECEIVER]))
    };
    let send = || (0..count).map(submit).collect::<Vec<_>>().into_iter().try_for_each(|sent| sent?.wait().map(drop));
    let checksum = format!("{:016x}", crc64(&load.image));
    thread::scope(|scope| {
        let (announce, announced) = mpsc::channel();
        let sending = scope.spawn(|| send().map_err(failed("send")));
        let receiving = scope.spawn(move || receive(load, inbox, count, due, announced).map_err(failed("receive")));
        let mut times = ArrivalTimes::new(due);
        // An idle event stream still sends comments, so this ends even if events are missing.
        let events = events.take_while(|_| Instant::now() < due(count) + TIMEOUT);
        let images =
            events.filter_map(|connection| serde_json::from_str::<Value>(connection.strip_prefix("data: ")?).ok());
        for image in images.take(count as usize) {
            times.note(text(&image["name"]), image["checksum"] == checksum);
            // This fails only if the receiver has failed, which reports the reason.
            let _ = announce.send(InboxSeq(image["place"].as_u64().unwrap_or(0)));
        }
        drop(announce);
        parallel::join(sending)?;
        let delivery = parallel::join(receiving)?;
        Ok([delivery, times.turn(count)])
    })
}

/// Acknowledges an image only after its event has arrived, since an acknowledged image gets no event.
fn receive(
    load: &Workload,
    mut inbox: Inbox,
    count: u64,
    due: impl Fn(u64) -> Instant,
    announced: mpsc::Receiver<InboxSeq>,
) -> Result<TrialResult, ClientError> {
    let mut times = ArrivalTimes::new(due);
    let mut received = VecDeque::new();
    let mut announced_upto = InboxSeq(0);
    for _ in 0..count {
        let Some(delivery) = inbox.receive(TIMEOUT)? else { break };
        times.note(&delivery.head.name, delivery.bytes == *load.image);
        received.push_back(delivery.head.seq);
        announced_upto = announced.try_iter().last().unwrap_or(announced_upto);
        while let Some(seq) = received.pop_front_if(|seq| *seq <= announced_upto) {
            inbox.acknowledge(seq)?;
        }
    }
    while announced.recv().is_ok() {}
    for seq in received {
        inbox.acknowledge(seq)?;
    }
    inbox.flush(TIMEOUT).map(|_| times.turn(count))
}

/// How long after they were due the images arrived.
struct ArrivalTimes<Due> {
    due: Due,
    tally: ArrivalTally,
    latencies: Histogram<u64>,
}

impl<Due: Fn(u64) -> Instant> ArrivalTimes<Due> {
    fn new(due: Due) -> ArrivalTimes<Due> {
        ArrivalTimes { due, tally: ArrivalTally::default(), latencies: histogram() }
    }

    fn note(&mut self, name: &str, is_right: bool) {
        if let Some(number) = self.tally.note(name, is_right) {
            record(&mut self.latencies, (self.due)(number).elapsed());
        }
    }

    fn turn(&self, count: u64) -> TrialResult {
        (at_us(&self.latencies, 99.0) / 1e3, self.tally.judge(&[count]))
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
