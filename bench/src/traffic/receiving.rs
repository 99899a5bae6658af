//! Receivers and workers. Their callers get the name and the bytes of each image, before it is acknowledged.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use heliograph::{Delivery, Fault, Inbox, Options, Worker};

use super::audit::{ArrivalTally, DeliveryAudit};
use super::sending::SendTotals;
use crate::failure::{BenchError, failed};
use crate::harness::names::foreign_image;
use crate::harness::testbed::{RECEIVER, TIMEOUT};
use crate::parallel;

/// An open inbox.
pub struct InboxReader {
    inbox: Inbox,
    name: String,
}

impl InboxReader {
    pub fn open(options: &Options, name: &str) -> Result<InboxReader, BenchError> {
        Ok(InboxReader { inbox: Inbox::open(options.clone(), name).map_err(failed(name))?, name: name.to_owned() })
    }

    /// Takes the next image. Returns what `on_image` does, or `None` if none came in time.
    pub fn next<T>(
        &mut self,
        timeout: Duration,
        on_image: impl FnOnce(&str, &[u8]) -> Result<T, BenchError>,
    ) -> Result<Option<T>, BenchError> {
        self.next_delivery(timeout, |delivery| on_image(&delivery.head.name, &delivery.bytes))
    }

    /// As `next`, with the image's details.
    pub fn next_delivery<T>(
        &mut self,
        timeout: Duration,
        on_image: impl FnOnce(Delivery) -> Result<T, BenchError>,
    ) -> Result<Option<T>, BenchError> {
        let Some(delivery) = self.inbox.receive(timeout).map_err(failed(&self.name))? else { return Ok(None) };
        let place = delivery.head.seq;
        let found = on_image(delivery)?;
        self.inbox.acknowledge(place).map(|()| Some(found)).map_err(failed(&self.name))
    }

    /// Takes this many images. `is_right` also gets the number of each, from 0.
    pub fn take(
        &mut self,
        count: u64,
        timeout: Duration,
        mut is_right: impl FnMut(u64, &str, &[u8]) -> bool,
    ) -> Result<(), BenchError> {
        (0..count).try_for_each(|number| match self.next(timeout, |name, bytes| Ok(is_right(number, name, bytes)))? {
            Some(true) => Ok(()),
            Some(false) => Err(BenchError::Check(format!("a wrong or repeated image came after {number} others"))),
            None => Err(BenchError::Check(format!("image {number} did not come"))),
        })
    }

    /// Takes images until `is_over` is set and the inbox is empty. It checks that after each `look` without an image.
    pub fn drain(
        mut self,
        look: Duration,
        is_over: &AtomicBool,
        mut on_image: impl FnMut(&str, &[u8]) -> Result<(), BenchError>,
    ) -> Result<(), BenchError> {
        loop {
            let is_last = self.next(look, &mut on_image)?.is_none() && is_over.load(Ordering::Acquire);
            if is_last && self.inbox.is_caught_up(TIMEOUT).map_err(failed(&self.name))? {
                return self.close();
            }
        }
    }

    /// Waits until the cluster has confirmed the acknowledgements.
    pub fn close(mut self) -> Result<(), BenchError> {
        let is_flushed = self.inbox.flush(TIMEOUT).map_err(failed(&self.name))?;
        if is_flushed { Ok(()) } else { Err(BenchError::Check("acknowledgements are not confirmed".to_owned())) }
    }
}

/// Takes the images of `inbox` until `is_over` is set: as its receiver, or as the named worker of a pool.
/// `note` says whether an image is this run's. Any other stays in the inbox, and is an error.
pub fn take_until(
    options: &Options,
    inbox: &str,
    worker: Option<&str>,
    look: Duration,
    is_over: &AtomicBool,
    note: impl Fn(&str, &[u8]) -> bool,
) -> Result<(), BenchError> {
    let Some(name) = worker else {
        let mut receiver = InboxReader::open(options, inbox)?;
        while !is_over.load(Ordering::Acquire) {
            receiver.next(look, |name, bytes| if note(name, bytes) { Ok(()) } else { Err(foreign_image(inbox)) })?;
        }
        return receiver.close();
    };
    let mut worker = Worker::open(options.clone(), inbox).and_then(|it| it.with_name(name)).map_err(failed(name))?;
    while !is_over.load(Ordering::Acquire) {
        let mut has_foreign = false;
        let worked = worker.run_until_idle(look, |job, bytes| {
            if note(&job.head.name, &bytes) {
                return Ok(None);
            }
            has_foreign = true;
            Err(Fault::Failed("bench did not send this image".to_owned()))
        });
        worked.map_err(failed(name))?;
        if has_foreign {
            return Err(foreign_image(inbox));
        }
    }
    Ok(())
}

/// Receives from the inbox `RECEIVER` while `send` runs, as in `bench images`. Each image must equal `image`.
pub fn beside_receiver(
    options: &Options,
    image: &[u8],
    send: impl FnOnce() -> Result<SendTotals, BenchError>,
) -> Result<(SendTotals, DeliveryAudit), BenchError> {
    let mut tally = ArrivalTally::default();
    let note = |name: &str, bytes: &[u8]| {
        tally.note(name, bytes == image);
        Ok(())
    };
    let receive =
        |is_over: &AtomicBool| InboxReader::open(options, RECEIVER)?.drain(Duration::from_millis(50), is_over, note);
    let ((), sent) = parallel::beside(receive, send)?;
    let audit = tally.judge(&sent.counts);
    Ok((sent, audit))
}
