//! Sends millions of small images, and keeps no list of them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use hdrhistogram::Histogram;
use heliograph::{Image, MemorySource, Options, Sender};
use proto::description::{Description, Details, DetailsError};

use super::sending::keep_in_flight;
use crate::failure::{BenchError, failed};
use crate::parallel;
use crate::report::numbers::{at_us, histogram, record};
use crate::report::progress::ProgressGuard;

/// What is sent, and how.
#[derive(Clone, Copy)]
pub struct BulkFill {
    pub size: usize,
    pub senders: u64,
    /// Whether images have a path, and the labels `line` (the sender's number), `serial` (the image's) and `verdict`.
    pub has_details: bool,
    /// Images that one sender has in flight.
    pub window: usize,
}

impl BulkFill {
    /// Sends this many images and waits until they are accepted. Returns their rate, and the p99 of their wait in
    /// milliseconds.
    pub fn send(self, options: &Options, names: &[String], all: u64) -> Result<(f64, f64), BenchError> {
        let count = Arc::new(AtomicU64::new(0));
        let _progress = ProgressGuard::new("accepted", all, &count);
        let started = Instant::now();
        let senders = self.senders.max(1);
        let work = |number: u64| -> Result<Histogram<u64>, BenchError> {
            let images = all / senders + u64::from(number < all % senders);
            let sender = Sender::connect(options.clone(), &format!("sender-{number}")).map_err(failed("sending"))?;
            let submit = |image: u64| -> Result<_, BenchError> {
                // Equal checksums would compress better than real ones.
                let mut bytes = vec![number as u8; self.size.max(1)];
                for (byte, other) in bytes.iter_mut().zip(image.to_le_bytes()) {
                    *byte ^= other;
                }
                let description = description_of(number, image, self.has_details).map_err(BenchError::from_cause)?;
                let name = &names[((number + image) % names.len() as u64) as usize];
                let sent = Image::new(Arc::new(MemorySource(bytes.into()))).to([name]).description(description);
                Ok((sender.start(sent).map_err(BenchError::from_cause)?, Instant::now()))
            };
            let mut waits = histogram();
            keep_in_flight(self.window, (0..images).map(submit), |(pending, began)| {
                pending.wait().map_err(BenchError::from_cause)?;
                record(&mut waits, began.elapsed());
                count.fetch_add(1, Ordering::Relaxed);
                Ok(())
            })?;
            Ok(waits)
        };
        let waits = parallel::map(0..senders, work)?.into_iter().fold(histogram(), |all, waits| all + waits);
        Ok((all as f64 / started.elapsed().as_secs_f64(), at_us(&waits, 99.0) / 1000.0))
    }
}

fn description_of(sender: u64, image: u64, has_details: bool) -> Result<Description, DetailsError> {
    if !has_details {
        return Ok(Description::named(&format!("{image:08}.jpg")));
    }
    let details = Details::default().with_path(&format!("line-{sender}/2026-12-27/{image:08}.jpg"))?;
    let details = details.with_label("line", &sender.to_string())?.with_label("serial", &format!("{image:010}"))?;
    Description::new("", details.with_label("verdict", "ok")?)
}
