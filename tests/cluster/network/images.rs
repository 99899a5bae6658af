//! Images that go through `helio send` and `helio inbox`, and the check of every byte and of their order.

use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use cluster::ledger::{LedgerFindings, bytes_of};
use cluster::timeout::TIMEOUT;
use cluster::{ArrivedImage, Ledger, Problem, problem};
use proto::ids::InboxSeq;
use serde_json::Value;

use crate::ensure;
use crate::nodes::{Running, User};

/// No two images of a run have the same name or bytes.
static IMAGES_MADE: AtomicU64 = AtomicU64::new(1);

/// Notes a new image in the ledger, and returns its number there. Names sort in the order in which images were made.
pub fn make(ledger: &mut Ledger, length: usize, receivers: &[String]) -> usize {
    let number = IMAGES_MADE.fetch_add(1, Ordering::Relaxed);
    ledger.begin(&format!("{number:09}.raw"), receivers, bytes_of(number, length))
}

/// As `Ledger::judge`, for images of one session: they come in the order in which they were made, even if many were in flight.
/// `before` is the last place that the receiver had before.
pub fn judge(ledger: &Ledger, receiver: &str, before: InboxSeq, received: &[ArrivedImage]) -> LedgerFindings {
    let mut found = ledger.findings(receiver, received);
    if let Some(first) = received.first().filter(|first| first.seq.0 != before.0 + 1) {
        found.gaps += 1;
        found.first.get_or_insert_with(|| format!("{receiver}: place {} follows {before}", first.seq));
    }
    for pair in received.windows(2).filter(|pair| pair[0].name > pair[1].name) {
        found.out_of_order += 1;
        found.first.get_or_insert_with(|| format!("{receiver}: {} came before {}", pair[0].name, pair[1].name));
    }
    found
}

/// What was sent to some receivers, one command after the other, and what they got.
pub struct ImageSet {
    ledger: Ledger,
    receivers: Vec<String>,
    // By receiver.
    received: Vec<Vec<ArrivedImage>>,
}

impl ImageSet {
    /// For receivers that are registered, and have not got anything yet.
    pub fn new(receivers: &[String]) -> ImageSet {
        let received = receivers.iter().map(|_| Vec::new()).collect();
        ImageSet { ledger: Ledger::new(), receivers: receivers.to_vec(), received }
    }

    pub fn count(&self) -> usize {
        self.ledger.sent().len()
    }

    /// Starts to send new images of these lengths to all receivers. `suffix` follows each name, as "@east" does.
    pub fn start_send(&mut self, user: &User<'_>, lengths: &[usize], suffix: &str) -> Result<Running, Problem> {
        let mut files = Vec::new();
        for &length in lengths {
            let number = make(&mut self.ledger, length, &self.receivers);
            let sent = &self.ledger.sent()[number];
            let file = user.context.folder.join(&sent.name);
            fs::write(&file, &*sent.bytes).map_err(problem(file.display()))?;
            files.push(file.display().to_string());
        }
        let to: Vec<String> = self.receivers.iter().map(|name| format!("{name}{suffix}")).collect();
        let to = to.join(",");
        user.start(
            &["send", "--json", "--to", &to].into_iter().chain(files.iter().map(String::as_str)).collect::<Vec<_>>(),
        )
    }

    /// Waits for `helio send`. Its success means that all images so far must arrive.
    pub fn finish_send(&mut self, running: Running, timeout: Duration) -> Result<(), Problem> {
        running.finish(timeout)?;
        for number in 0..self.count() {
            self.ledger.accepted(number);
        }
        Ok(())
    }

    /// Sends new images on a fast line.
    pub fn send(&mut self, user: &User<'_>, lengths: &[usize]) -> Result<(), Problem> {
        let running = self.start_send(user, lengths, "")?;
        self.finish_send(running, TIMEOUT)
    }

    /// Starts to receive what waits for the receiver with this index.
    pub fn start_inbox(&self, user: &User<'_>, receiver: usize) -> Result<Running, Problem> {
        let name = &self.receivers[receiver];
        let out = user.context.folder.join(format!("inbox-{name}"));
        user.start(&["inbox", name, "--json", "--out", &out.display().to_string()])
    }

    /// Waits for `helio inbox`, and checks that the receiver now has every image: once, whole, and in order.
    pub fn finish_inbox(&mut self, running: Running, receiver: usize, timeout: Duration) -> Result<(), Problem> {
        for line in running.finish(timeout)?.lines() {
            let received = received_of(line).ok_or_else(|| Problem(format!("not a file that was received: {line}")))?;
            self.received[receiver].push(received);
        }
        let found = judge(&self.ledger, &self.receivers[receiver], InboxSeq(0), &self.received[receiver]);
        ensure(found.wrong() == 0, || format!("{found:?}"))
    }

    /// Receives for every receiver on a fast line, and checks.
    pub fn receive(&mut self, user: &User<'_>) -> Result<(), Problem> {
        (0..self.receivers.len()).try_for_each(|receiver| {
            let running = self.start_inbox(user, receiver)?;
            self.finish_inbox(running, receiver, TIMEOUT)
        })
    }
}

/// Reads the file that a line of `helio inbox --json` names.
fn received_of(line: &str) -> Option<ArrivedImage> {
    let event: Value = serde_json::from_str(line).ok()?;
    Some(ArrivedImage {
        seq: InboxSeq(event["seq"].as_u64()?),
        image: event["image"].as_str()?.parse().ok()?,
        name: event["name"].as_str()?.to_owned(),
        bytes: fs::read(PathBuf::from(event["path"].as_str()?)).ok()?,
        at: Instant::now(),
    })
}
