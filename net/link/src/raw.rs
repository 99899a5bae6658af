//! The bytes of a connection without regard to frames, to pass them on to another one.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::time::Duration;

use crate::breaths::Busy;
use crate::limits::ENCRYPTED_BYTES_MAX;
use crate::local::within;
use crate::slots::{Slot, Slots};
use crate::stream::Stream;

/// A second handle of a connection. Whoever reads or writes with it must be the only one to do so.
pub struct RawStream {
    pub(crate) stream: Stream,
    pub(crate) slots: Option<Arc<Slots>>,
}

impl RawStream {
    /// Copies everything that arrives here to `target`, until this connection ends. Fails if `target` takes nothing for `patience`.
    pub async fn pour_into(&self, target: &RawStream, patience: Duration) -> io::Result<()> {
        let (mut buffer, mut busy) = (vec![0; ENCRYPTED_BYTES_MAX], Busy::default());
        loop {
            let read = self.stream.read(&mut buffer).await?;
            if read == 0 {
                return Ok(());
            }
            let mut rest = &buffer[..read];
            while !rest.is_empty() {
                let write = poll_fn(|context| target.stream.poll_write(context, &[IoSlice::new(rest)]));
                rest = &rest[within(patience, write).await.ok_or(io::ErrorKind::TimedOut)??..];
            }
            busy.add(read);
            busy.breathe_if_due(1).await;
        }
    }

    /// Counts one more connection at the listener that accepted this one. `None` if that is full.
    pub(crate) fn take_slot(&self) -> Option<Slot> {
        self.slots.as_ref()?.take()
    }
}
