//! Turns in which a receiver uses HTTP.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use client::{MemorySource, Sender};
use proto::checksum::crc64;
use serde_json::Value;

use super::ground::{Ground, PATIENCE, RECEIVER, Turn};
use super::line::Line;
use super::sending::fill;
use super::tally::Tally;
use crate::failure::failed;
use crate::numbers::{at_us, histogram, record};

/// Images a second while latencies are measured.
const RATE: f64 = 100.0;

/// Images a second of a receiver that works as the modules do: it lists, reads each image, and acknowledges.
pub fn backlog(ground: &Ground) -> Result<Turn, String> {
    let (sent, mut line) = (fill(ground)?, Line::open(ground, None)?);
    let (start, mut tally) = (Instant::now(), Tally::default());
    loop {
        let list = line.ask(&format!("GET /v1/inboxes/{RECEIVER}"), b"")?;
        let list: Value = serde_json::from_slice(list).map_err(failed("a list"))?;
        let images = list["images"].as_array().map_or(&[][..], Vec::as_slice);
        for image in images {
            let bytes = line.ask(&format!("GET {}", text(&image["href"])), b"")?;
            tally.note(text(&image["name"]), bytes == *ground.image);
        }
        let Some(last) = images.last() else {
            return Ok((sent.counts[0] as f64 / start.elapsed().as_secs_f64(), tally.judge(&sent.counts)));
        };
        acknowledge(&mut line, &last["place"])?;
    }
}

/// The 99th percentile of the time from when an image is due until our own client has received it.
pub fn delivery_ms(ground: &Ground) -> Result<Turn, String> {
    ground.stream(Some(RATE)).map(|outcome| (at_us(&outcome.delivered, 99.0) / 1e3, outcome.audit))
}

/// The same, until its event has arrived.
pub fn event_ms(ground: &Ground) -> Result<Turn, String> {
    let events = Line::open(ground, None)?.listen(&format!("GET /v1/inboxes/{RECEIVER}/events"))?;
    let sender = Sender::connect(ground.options.clone(), "bench").map_err(failed("connect"))?;
    let (count, start) = ((ground.duration.as_secs_f64() * RATE) as u64, Instant::now());
    let due = |number: u64| start + Duration::from_secs_f64(number as f64 / RATE);
    let submit = |number: u64| {
        thread::sleep(due(number).saturating_duration_since(Instant::now()));
        sender.submit(Arc::new(MemorySource(ground.image.clone())), &format!("0.{number}"), &[RECEIVER.to_owned()])
    };
    let send = || (0..count).map(submit).collect::<Vec<_>>().into_iter().try_for_each(|sent| sent?.wait().map(drop));
    let checksum = format!("{:016x}", crc64(&ground.image));
    let (mut tally, mut latencies) = (Tally::default(), histogram());
    thread::scope(|scope| {
        let sending = scope.spawn(send);
        // A quiet stream has comments, so this ends even if events are missing.
        let events = events.take_while(|_| Instant::now() < due(count) + PATIENCE);
        let images = events.filter_map(|line| serde_json::from_str::<Value>(line.strip_prefix("data: ")?).ok());
        for image in images.take(count as usize) {
            let number = tally.note(text(&image["name"]), image["checksum"] == checksum);
            number.into_iter().for_each(|number| record(&mut latencies, due(number).elapsed()));
        }
        sending.join().map_err(|_| "the sender panicked".to_owned())?.map_err(failed("send"))
    })?;
    acknowledge(&mut Line::open(ground, None)?, &u64::MAX.into())?;
    Ok((at_us(&latencies, 99.0) / 1e3, tally.judge(&[count])))
}

fn acknowledge(line: &mut Line, upto: &Value) -> Result<(), String> {
    line.ask(&format!("POST /v1/inboxes/{RECEIVER}/ack"), format!("{{\"upto\": {upto}}}").as_bytes()).map(drop)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
