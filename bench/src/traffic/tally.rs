//! The audit of a turn. An image's name is `SENDER.NUMBER`, and each sender numbers its images from 0.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use client::{Inbox, Options};

use super::stream::Audit;
use crate::failure::failed;
use crate::harness::testbed::{PATIENCE, RECEIVER};

/// What the senders of a turn have done.
pub struct Sent {
    /// The accepted images of each.
    pub counts: Vec<u64>,
    pub seconds: f64,
}

impl Sent {
    /// Runs a Python program that prints the counts and the seconds.
    pub fn by_python(command: &mut Command) -> Result<Sent, String> {
        let output = command.output().map_err(failed("start Python"))?;
        let said = |_| format!("Python ended with {}: {}", output.status, String::from_utf8_lossy(&output.stderr));
        serde_json::from_slice(&output.stdout).map(|(counts, seconds)| Sent { counts, seconds }).map_err(said)
    }

    pub fn images(&self) -> u64 {
        self.counts.iter().sum()
    }

    pub fn rate(&self) -> f64 {
        self.images() as f64 / self.seconds
    }
}

/// What has arrived.
#[derive(Default)]
pub struct Tally {
    numbers: BTreeMap<usize, BTreeSet<u64>>, // by sender
    audit: Audit,
}

impl Tally {
    /// An image has arrived. Returns its number, if it has one.
    pub fn note(&mut self, name: &str, is_right: bool) -> Option<u64> {
        let id = name.split_once('.').and_then(|(sender, number)| Some((sender.parse().ok()?, number.parse().ok()?)));
        self.audit.wrong_bytes += u64::from(!is_right || id.is_none());
        let (sender, number) = id?;
        let numbers = self.numbers.entry(sender).or_default();
        if !numbers.insert(number) {
            self.audit.duplicates += 1;
        } else if numbers.last() != Some(&number) {
            self.audit.out_of_order += 1;
        }
        Some(number)
    }

    /// The result, if each sender had so many images accepted.
    pub fn judge(&self, counts: &[u64]) -> Audit {
        let arrived = |sender, count| self.numbers.get(&sender).map_or(0, |numbers| numbers.range(..count).count());
        let lost = counts.iter().enumerate().map(|(sender, &count)| count - arrived(sender, count) as u64).sum();
        Audit { lost, ..self.audit }
    }
}

/// Lets our own client receive from the inbox `RECEIVER` while `send` runs, as in `bench images`.
pub fn beside_receiver(
    options: &Options,
    image: &[u8],
    send: impl FnOnce() -> Result<Sent, String>,
) -> Result<(Sent, Audit), String> {
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let receiver = scope.spawn(|| receive(options, image, &is_over));
        let sent = send();
        is_over.store(true, Ordering::Release);
        let tally = receiver.join().map_err(|_| "the receiver panicked".to_owned())?;
        let sent = sent?;
        let audit = tally?.judge(&sent.counts);
        Ok((sent, audit))
    })
}

fn receive(options: &Options, image: &[u8], is_over: &AtomicBool) -> Result<Tally, String> {
    let mut inbox = Inbox::open(options.clone(), RECEIVER).map_err(failed("open the inbox"))?;
    let mut tally = Tally::default();
    loop {
        if let Some(delivery) = inbox.receive(Duration::from_millis(50)).map_err(failed("receive"))? {
            tally.note(&delivery.head.name, delivery.bytes == image);
            inbox.acknowledge(delivery.head.seq).map_err(failed("acknowledge"))?;
        } else if is_over.load(Ordering::Acquire) && inbox.is_caught_up(PATIENCE).map_err(failed("receive"))? {
            let is_flushed = inbox.flush(PATIENCE).map_err(failed("acknowledge"))?;
            return if is_flushed { Ok(tally) } else { Err("acknowledgements are not confirmed".to_owned()) };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_fault_is_counted() {
        let mut tally = Tally::default();
        for name in ["0.0", "1.1", "0.1", "1.0", "0.1", "cat.png"] {
            tally.note(name, true);
        }
        tally.note("0.3", false);
        let audit = Audit { lost: 3, duplicates: 1, out_of_order: 1, wrong_bytes: 2, failed: 0 };
        assert_eq!(tally.judge(&[4, 2, 2]), audit);
    }
}
