//! Compares what the receiver got with what the system accepted.

use std::collections::HashSet;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

/// An image begins with its id, little-endian.
pub const ID_BYTES: usize = 8;
/// How long a receiver waits for an image before it asks `Ledger::is_finished`.
pub const RECEIVE_WAIT: Duration = Duration::from_millis(100);
/// After sending has ended, missing images count as lost when none has arrived for this long.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// The record of one turn, shared by its sender and its receiver.
pub struct Ledger {
    image_bytes: usize,
    entries: Mutex<Entries>,
}

struct Entries {
    /// The ids below this were accepted. Known when sending has ended.
    accepted_end: Option<u64>,
    accepted_at: Instant,
    received: HashSet<u64>,
    received_id_max: u64,
    duplicates: u64,
    out_of_order: u64,
    last_event: Instant,
}

/// Counts of images that were delivered wrongly.
#[derive(Debug, PartialEq)]
pub struct Faults {
    pub lost: u64,
    pub duplicates: u64,
    /// First received after an image that was sent later.
    pub out_of_order: u64,
}

impl Ledger {
    pub fn new(image_bytes: usize) -> Ledger {
        let entries = Entries {
            accepted_end: None,
            accepted_at: Instant::now(),
            received: HashSet::new(),
            received_id_max: 0,
            duplicates: 0,
            out_of_order: 0,
            last_event: Instant::now(),
        };
        Ledger { image_bytes, entries: Mutex::new(entries) }
    }

    pub fn on_received(&self, image: &[u8]) -> Result<()> {
        self.record(image).map(drop)
    }

    /// As `on_received`, and returns whether the image is new.
    pub fn record(&self, image: &[u8]) -> Result<bool> {
        ensure!(image.len() == self.image_bytes, "received {} bytes instead of {}", image.len(), self.image_bytes);
        let id = u64::from_le_bytes(image[..ID_BYTES].try_into()?);
        let mut entries = self.entries();
        let is_new = entries.received.insert(id);
        if !is_new {
            entries.duplicates += 1;
        } else if id < entries.received_id_max {
            entries.out_of_order += 1;
        }
        entries.received_id_max = entries.received_id_max.max(id);
        entries.last_event = Instant::now();
        Ok(is_new)
    }

    /// Images received so far, without duplicates.
    pub fn received(&self) -> usize {
        self.entries().received.len()
    }

    pub fn on_all_accepted(&self, images: u64) {
        let mut entries = self.entries();
        entries.accepted_end = Some(images);
        entries.accepted_at = Instant::now();
        entries.last_event = entries.accepted_at;
    }

    /// From the last acceptance to the last image that was received.
    pub fn drain_time(&self) -> Duration {
        let entries = self.entries();
        entries.last_event - entries.accepted_at
    }

    /// Whether the receiver may stop.
    pub fn is_finished(&self) -> bool {
        let entries = self.entries();
        entries.accepted_end.is_some() && (entries.lost() == 0 || entries.last_event.elapsed() > RESPONSE_TIMEOUT)
    }

    pub fn faults(&self) -> Faults {
        let entries = self.entries();
        Faults { lost: entries.lost(), duplicates: entries.duplicates, out_of_order: entries.out_of_order }
    }

    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.entries.lock().expect("nothing panics under this lock")
    }
}

impl Entries {
    fn lost(&self) -> u64 {
        (0..self.accepted_end.unwrap_or(0)).filter(|id| !self.received.contains(id)).count() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_wrong_delivery_is_counted() {
        let ledger = Ledger::new(ID_BYTES);
        for id in [0u64, 2, 1, 2, 0] {
            ledger.on_received(&id.to_le_bytes()).unwrap();
        }
        assert!(ledger.on_received(&[3]).is_err());
        assert!(!ledger.is_finished(), "the sender may send more");
        ledger.on_all_accepted(4);
        assert_eq!(ledger.faults(), Faults { lost: 1, duplicates: 2, out_of_order: 1 });
        assert!(!ledger.is_finished(), "image 3 may still arrive");
        ledger.on_received(&3u64.to_le_bytes()).unwrap();
        assert!(ledger.is_finished());
    }
}
