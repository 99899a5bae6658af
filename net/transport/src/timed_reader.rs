//! Reads a connection with an idle timeout, which tells a slow network from a dead one.
//!
//! Between frames a connection may be silent for ever. While the reader waits inside frames, it checks every
//! `READER_KEEPALIVE_INTERVAL` whether bytes have arrived: any byte is progress, and causes a keepalive. A network that
//! is fast enough lets the reader wait between frames, and never gets that far.
//!
//! A reader that waits for its turn (`intake`) sends keepalives, too, and that time never counts against its sender.

use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use crate::intake::IntakeShare;
use crate::limits::{FRAME_TIMEOUT, INTAKE_KEEPALIVE_INTERVAL, READER_KEEPALIVE_INTERVAL};
use crate::read_error::ReadError;
use crate::stream::SharedStream;
use crate::timers::Deadline;
use crate::yield_budget::YieldBudget;

/// The receiving side of a connection.
pub(crate) struct TimedReader {
    stream: SharedStream,
    /// Longest time without a byte inside a frame.
    pub(crate) timeout: Duration,
    /// Called with the bytes that arrived since the last check.
    pub(crate) on_keepalive: Option<Box<dyn Fn(u64)>>,
    /// The first byte of a frame has arrived.
    pub(crate) is_inside_frame: bool,
    pub(crate) gauge: ReaderGauge,
    pub(crate) intake: Option<IntakeShare>,
    /// The last read took nothing because it is not this connection's turn.
    is_held: bool,
    check: Option<ProgressCheck>,
    yield_budget: YieldBudget,
}

/// Shows whether a reader waits for the rest of a frame. One that always does gets bytes as fast as the path brings
/// them.
#[derive(Clone, Debug, Default)]
pub struct ReaderGauge(Rc<Cell<bool>>);

impl ReaderGauge {
    /// Whether it waits now.
    pub fn is_waiting(&self) -> bool {
        self.0.get()
    }
}

/// The next check of a reader that waits inside frames.
struct ProgressCheck {
    due: Deadline,
    received: u64,  // at the last one
    idle: Duration, // since the last one that found new bytes
}

impl TimedReader {
    pub(crate) fn new(stream: SharedStream) -> TimedReader {
        TimedReader {
            stream,
            timeout: FRAME_TIMEOUT,
            on_keepalive: None,
            is_inside_frame: false,
            gauge: ReaderGauge::default(),
            intake: None,
            is_held: false,
            check: None,
            yield_budget: YieldBudget::default(),
        }
    }

    /// Restarts the timeout after the reader waited for something other than bytes.
    pub(crate) fn restart(&mut self) {
        self.check = None;
    }

    /// Reads some bytes, or returns 0 after a check that found the network slow.
    pub(crate) async fn read(&mut self, into: &mut [u8]) -> Result<usize, ReadError> {
        self.read_with(into, 0).await
    }

    /// As `read`, for bytes of a body that are known to come.
    pub(crate) async fn read_body(&mut self, into: &mut [u8]) -> Result<usize, ReadError> {
        self.read_with(into, into.len()).await
    }

    async fn read_with(&mut self, into: &mut [u8], body_bytes: usize) -> Result<usize, ReadError> {
        assert!(!into.is_empty());
        self.yield_budget.yield_if_due(1).await;
        poll_fn(|context| match self.poll_read(context, into, body_bytes)? {
            Poll::Ready(0) if self.is_inside_frame => Poll::Ready(Err(ReadError::Truncated)),
            Poll::Ready(0) => Poll::Ready(Err(ReadError::Closed)),
            Poll::Ready(read) => {
                self.is_inside_frame = true;
                self.gauge.0.set(false);
                self.yield_budget.add(read);
                Poll::Ready(Ok(read))
            }
            Poll::Pending => {
                self.yield_budget.reset();
                self.poll_progress(context).map_ok(|()| 0)
            }
        })
        .await
    }

    fn poll_read(&mut self, context: &mut Context<'_>, into: &mut [u8], body_bytes: usize) -> Poll<io::Result<usize>> {
        let Some(intake) = &mut self.intake else { return self.stream.poll_read(context, into) };
        let before = self.stream.received();
        let received_max = before.saturating_add(intake.allowance());
        let polled = self.stream.poll_read_upto(context, into, received_max);
        intake.on_received(self.stream.received() - before);
        self.is_held = polled.is_pending() && self.stream.received() == received_max;
        if self.is_held {
            intake.request(context, body_bytes);
        }
        polled
    }

    fn poll_progress(&mut self, context: &mut Context<'_>) -> Poll<Result<(), ReadError>> {
        if !self.is_inside_frame && !self.stream.is_inside_record() && !self.is_held {
            self.check = None;
            return Poll::Pending;
        }
        self.gauge.0.set(true);
        let interval = READER_KEEPALIVE_INTERVAL.min(self.timeout);
        let received = self.stream.received();
        let next = |idle| ProgressCheck { due: Deadline::after(interval), received, idle };
        let check = self.check.get_or_insert_with(|| next(Duration::ZERO));
        ready!(check.due.poll(context));
        let arrived = received - check.received;
        let is_alive =
            arrived > 0 || self.is_held && check.idle + interval >= INTAKE_KEEPALIVE_INTERVAL.min(self.timeout);
        *check = next(if is_alive { Duration::ZERO } else { check.idle + interval });
        if check.idle >= self.timeout {
            return Poll::Ready(Err(ReadError::TimedOut(self.timeout)));
        }
        if is_alive && let Some(on_keepalive) = &self.on_keepalive {
            on_keepalive(arrived);
        }
        Poll::Ready(Ok(()))
    }
}
