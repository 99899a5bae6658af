//! What a replay has sent, or would send.

use std::collections::BTreeSet;

use crate::error::{Error, ReplayError};

/// The counts of one replay, or the sum of several.
#[derive(Default)]
pub struct ReplayReport {
    pub is_dry_run: bool,
    pub to: Vec<String>,
    /// The images that were planned.
    pub images: u64,
    /// Counted only in a dry run.
    pub bytes: u64,
    pub replayed: u64,
    /// Those of `replayed` that an earlier run has sent.
    pub earlier: u64,
    pub skipped: u64,
    pub missing: BTreeSet<u64>,
}

impl ReplayReport {
    pub fn add(&mut self, other: ReplayReport) {
        self.to.extend(other.to);
        self.to.sort();
        self.images += other.images;
        self.bytes += other.bytes;
        self.replayed += other.replayed;
        self.earlier += other.earlier;
        self.skipped += other.skipped;
        self.missing.extend(other.missing);
    }

    /// Fails if some images were not replayed.
    pub fn outcome(&self) -> Result<(), Error> {
        if self.skipped > 0 {
            return Err(ReplayError::SkippedEarlier { images: self.skipped }.into());
        }
        if !self.missing.is_empty() {
            return Err(ReplayError::MissingInInbox { images: self.missing.len() as u64 }.into());
        }
        Ok(())
    }
}
