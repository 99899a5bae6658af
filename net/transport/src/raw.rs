//! A connection below its frames: its bytes, for proxying them to another one, and what the kernel knows of it.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::time::Duration;

use crate::connection_limit::{ConnectionLimit, ConnectionPermit};
use crate::limits::ENCRYPTED_BYTES_MAX;
use crate::stream::SharedStream;
use crate::tasks::with_timeout;
use crate::yield_budget::YieldBudget;

/// A second handle of a connection. Whoever reads or writes with it must be the only one to do so.
#[derive(Clone)]
pub struct RawStream {
    pub(crate) stream: SharedStream,
    pub(crate) slots: Option<Arc<ConnectionLimit>>,
}

impl RawStream {
    /// Copies everything that arrives here to `target`, until this connection ends. Fails if `target` takes nothing for
    /// `timeout`.
    pub async fn copy_to(&self, target: &RawStream, timeout: Duration) -> io::Result<()> {
        let mut buffer = vec![0; ENCRYPTED_BYTES_MAX];
        let mut yield_budget = YieldBudget::default();
        loop {
            let read = self.stream.read(&mut buffer).await?;
            if read == 0 {
                return Ok(());
            }
            let mut rest = &buffer[..read];
            while !rest.is_empty() {
                let write = poll_fn(|context| target.stream.poll_write(context, &[IoSlice::new(rest)]));
                rest = &rest[with_timeout(timeout, write).await.ok_or(io::ErrorKind::TimedOut)??..];
            }
            yield_budget.add(read);
            yield_budget.yield_if_due(1).await;
        }
    }

    /// Whether what was written waits for the network, rather than for the other end's program.
    pub fn is_congested(&self) -> bool {
        self.stream.state().is_some_and(|state| state.is_congested)
    }

    /// The shortest round trip that the kernel has seen; zero for a socket pair.
    pub fn round_trip_min(&self) -> Duration {
        self.stream.state().map_or(Duration::ZERO, |state| state.round_trip_min)
    }

    /// Has the kernel drop what is unsent when the connection is closed.
    pub fn reset_on_close(&self) {
        self.stream.reset_on_close();
    }

    /// Counts one more connection at the listener that accepted this one. `None` if that is full.
    pub(crate) fn take_slot(&self) -> Option<ConnectionPermit> {
        self.slots.as_ref()?.take()
    }
}
