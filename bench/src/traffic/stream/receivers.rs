//! The receivers of a stream. They acknowledge only images that this process has sent, and fail at any other.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use heliograph::Inbox;
use proto::checksum::crc64;

use super::state::{StreamImage, StreamState};
use crate::failure::BenchError;
use crate::harness::names::foreign_image;
use crate::measure::timeline::Series;
use crate::report::numbers::histogram;
use crate::traffic::audit::ArrivalTally;
use crate::traffic::gateway_access::GatewayAccess;
use crate::traffic::http_inbox::{DOWNLOADS_MAX, LIST_PAUSE};

/// How long receivers wait for what is still missing after the last image was accepted.
const MISSING_FOR: Duration = Duration::from_secs(20);

pub struct ReceiverResult {
    pub latencies: Histogram<u64>,
    pub tally: ArrivalTally,
}

struct StreamReceiver<'a> {
    state: &'a StreamState<'a>,
    /// Among the plan's receivers.
    index: usize,
    /// Of the plan's contents.
    checksums: &'a [u64],
    /// Set when all senders have ended.
    is_over: &'a AtomicBool,
    result: Mutex<ReceiverResult>,
}

/// Receives until `is_over` is set and nothing is left. A failure ends the senders.
pub fn receive(
    state: &StreamState<'_>,
    index: usize,
    checksums: &[u64],
    is_over: &AtomicBool,
) -> Result<ReceiverResult, BenchError> {
    let result = Mutex::new(ReceiverResult { latencies: histogram(), tally: ArrivalTally::default() });
    let receiver = StreamReceiver { state, index, checksums, is_over, result };
    let outcome = match &state.plan.gateway {
        Some(access) => receiver.receive_at_gateway(access),
        None => receiver.receive_natively(),
    };
    outcome.inspect_err(|_| state.stop())?;
    Ok(receiver.result.into_inner().unwrap_or_else(PoisonError::into_inner))
}

impl StreamReceiver<'_> {
    fn inbox(&self) -> &str {
        &self.state.plan.receivers[self.index]
    }

    fn receive_natively(&self) -> Result<(), BenchError> {
        let plan = self.state.plan;
        let mut inbox = Inbox::open(self.state.options.clone(), self.inbox()).map_err(BenchError::from_cause)?;
        let mut over_since = None;
        // Hundreds of receivers that poll ten times a second would be a load of their own.
        let look = Duration::from_millis(2 * plan.receivers.len().clamp(50, 500) as u64);
        let mut asked = Instant::now();
        loop {
            let Some(delivery) = inbox.receive(look).map_err(BenchError::from_cause)? else {
                if self.is_over.load(Ordering::Acquire) {
                    let since = *over_since.get_or_insert_with(Instant::now);
                    if inbox.is_caught_up(Duration::from_secs(5)).unwrap_or(false) || since.elapsed() > MISSING_FOR {
                        break;
                    }
                }
                continue;
            };
            over_since = None;
            let delivery = match &plan.keys {
                Some(keys) => delivery.open(keys).map_err(BenchError::from_cause)?,
                None => delivery,
            };
            self.on_image(&delivery.head.name, &delivery.bytes, asked.elapsed())?;
            inbox.acknowledge(delivery.head.seq).map_err(BenchError::from_cause)?;
            asked = Instant::now();
        }
        inbox.flush(Duration::from_secs(10)).map(drop).map_err(BenchError::from_cause)
    }

    fn receive_at_gateway(&self, access: &GatewayAccess) -> Result<(), BenchError> {
        // All receivers share one key, and so its quotas.
        let receivers = self.state.plan.receivers.len();
        let downloads = (self.state.plan.in_flight.min(DOWNLOADS_MAX) / receivers).max(1);
        let list_interval = LIST_PAUSE * receivers as u32;
        let mut connections = (0..downloads).map(|_| access.connect(self.index)).collect::<Result<Vec<_>, _>>()?;
        let mut over_since = None;
        loop {
            let is_over = self.is_over.load(Ordering::Acquire);
            let listed = Instant::now();
            if access.take_page(&mut connections, self.inbox(), |name, bytes, took| self.on_image(name, bytes, took))?
                > 0
            {
                over_since = None;
            } else if is_over {
                // A list may lag behind the leader, so an empty one proves nothing.
                let since = *over_since.get_or_insert(listed);
                if self.state.counts.has_all(self.index) || since.elapsed() > MISSING_FOR {
                    return Ok(());
                }
            }
            thread::sleep(list_interval.saturating_sub(listed.elapsed()));
        }
    }

    /// Checks and counts an image that the receiver has `waited` for. Fails unless it may be acknowledged.
    fn on_image(&self, name: &str, bytes: &[u8], waited: Duration) -> Result<(), BenchError> {
        let StreamState { plan, counts, timeline, .. } = self.state;
        let image = StreamImage::from_name(name).ok_or_else(|| foreign_image(self.inbox()))?;
        counts.on_received(self.index);
        let result = || self.result.lock().unwrap_or_else(PoisonError::into_inner);
        if image.sender < plan.first_sender() {
            if let Some(timeline) = timeline {
                timeline.record(Series::Received, waited, bytes.len());
            }
            if counts.take_from_backlog() {
                self.state.stop();
            }
        } else {
            self.state.record(Series::Delivered, &mut result().latencies, image.due, bytes.len());
        }
        let is_right = self.checksums.get(image.content) == Some(&crc64(bytes));
        result().tally.note_number(image.sender, image.turn, is_right);
        Ok(())
    }
}
