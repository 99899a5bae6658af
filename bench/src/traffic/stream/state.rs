//! What the threads of a stream share: its clock, its counts, and the names of its images.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use heliograph::Options;

use super::plan::{Addressing, StreamMode, StreamPlan};
use crate::harness::names;
use crate::measure::timeline::{Series, Timeline};
use crate::report::numbers::record;

/// How often a sender that is too far ahead looks at the receivers.
const LEAD_PAUSE: Duration = Duration::from_micros(200);
/// How soon a sender that waits for its next image notices the end.
const SLEEP_MAX: Duration = Duration::from_millis(100);

/// S3 would take an image with the name and bytes of an earlier stream's for a retry.
static STREAMS: AtomicU64 = AtomicU64::new(0);

/// An image's name: `SENDER.TURN.CONTENT.DUE.MARK.STREAM`.
#[derive(Clone, Copy)]
pub struct StreamImage {
    pub sender: usize,
    /// Its number at that sender.
    pub turn: u64,
    pub content: usize,
    pub due: Duration,
}

/// The counts that outlast the phases of a stream.
pub struct StreamCounts {
    number: u64,
    /// Images that are sent and not yet received.
    unreceived: AtomicUsize,
    /// Accepted minus received, for each receiver. An image may arrive before its sender hears of it.
    waiting: Vec<AtomicI64>,
    backlog_left: AtomicUsize,
}

/// One phase of a stream.
pub struct StreamState<'a> {
    pub options: &'a Options,
    pub plan: &'a StreamPlan,
    pub address: Addressing<'a>,
    pub counts: &'a StreamCounts,
    pub timeline: Option<&'a Timeline>,
    /// Latencies count only for images that are due from then on.
    pub timed: Duration,
    pub begin: Instant,
    /// Ends the senders before their time.
    pub is_stopped: AtomicBool,
}

impl StreamImage {
    /// `None` unless this process has sent the image.
    pub fn from_name(name: &str) -> Option<StreamImage> {
        let mut parts = name.split('.');
        let image = StreamImage {
            sender: parts.next()?.parse().ok()?,
            turn: parts.next()?.parse().ok()?,
            content: parts.next()?.parse().ok()?,
            due: Duration::from_nanos(parts.next()?.parse().ok()?),
        };
        if parts.next()? == names::run_mark() { Some(image) } else { None }
    }
}

impl StreamCounts {
    pub fn new(plan: &StreamPlan) -> StreamCounts {
        StreamCounts {
            number: STREAMS.fetch_add(1, Ordering::Relaxed),
            unreceived: AtomicUsize::new(0),
            waiting: plan.receivers.iter().map(|_| AtomicI64::new(0)).collect(),
            backlog_left: AtomicUsize::new(plan.backlog),
        }
    }

    pub fn on_accepted(&self, receiver: usize) {
        self.waiting[receiver].fetch_add(1, Ordering::Relaxed);
    }

    pub fn on_failed(&self) {
        _ = self.unreceived.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |images| images.checked_sub(1));
    }

    pub fn on_received(&self, receiver: usize) {
        self.waiting[receiver].fetch_sub(1, Ordering::Relaxed);
        _ = self.unreceived.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |images| images.checked_sub(1));
    }

    /// Counts an image of the backlog, and returns whether it was the last.
    pub fn take_from_backlog(&self) -> bool {
        self.backlog_left.fetch_sub(1, Ordering::Relaxed) == 1
    }

    pub fn has_all(&self, receiver: usize) -> bool {
        self.waiting[receiver].load(Ordering::Relaxed) <= 0
    }

    /// Counts another image, unless there are `max` already.
    fn try_add(&self, max: Option<usize>) -> bool {
        let add = |images: usize| if max.is_none_or(|max| images < max) { Some(images + 1) } else { None };
        self.unreceived.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add).is_ok()
    }
}

impl StreamState<'_> {
    pub fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }

    /// Waits until a sender's image of this number is due. `None` if the plan is over.
    pub fn next_image(&self, sender: usize, turn: u64) -> Option<StreamImage> {
        let plan = self.plan;
        loop {
            names::park_if_ending();
            if self.is_stopped.load(Ordering::Relaxed) {
                return None;
            }
            let now = self.begin.elapsed();
            let number = turn * plan.sending_connections() as u64 + (sender - plan.first_sender()) as u64;
            let due = plan.pace().due(number, now)?;
            if due > now {
                thread::sleep(SLEEP_MAX.min(due - now));
            } else if self.counts.try_add(plan.unreceived_max()) {
                return Some(StreamImage {
                    sender,
                    turn,
                    content: (turn as usize + sender) % plan.contents.len(),
                    due,
                });
            } else if plan.mode == StreamMode::Send {
                self.stop();
            } else {
                thread::sleep(LEAD_PAUSE);
            }
        }
    }

    pub fn name_of(&self, image: StreamImage) -> String {
        let StreamImage { sender, turn, content, due } = image;
        format!("{sender}.{turn}.{content}.{}.{}.{}", due.as_nanos(), names::run_mark(), self.counts.number)
    }

    pub fn receiver_of(&self, image: StreamImage) -> usize {
        (image.turn as usize + image.sender) % self.plan.receivers.len()
    }

    /// Records the latency of an image, if it counts. Returns the time since the phase began.
    pub fn record(&self, series: Series, latencies: &mut Histogram<u64>, due: Duration, bytes: usize) -> Duration {
        let at = self.begin.elapsed();
        if due >= self.timed {
            record(latencies, at.saturating_sub(due));
            if let Some(timeline) = self.timeline {
                timeline.record(series, at.saturating_sub(due), bytes);
            }
        }
        at
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::traffic::stream::plan::noise;

    #[test]
    fn full_backlog_takes_an_image_only_after_one_was_received() {
        let counts = StreamCounts::new(&StreamPlan::new(noise(1, 1), &["inbox"], 1, Duration::ZERO));
        assert!(counts.try_add(Some(1)));
        assert!(!counts.try_add(Some(1)));
        counts.on_received(0);
        assert!(counts.try_add(Some(1)));
    }
}
