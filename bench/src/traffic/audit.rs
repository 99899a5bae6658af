//! The check of every image. An image's name is `SENDER.NUMBER`, and each sender numbers its images from 0.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::failure::BenchError;

/// Counts of what went wrong with the images. All must be 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeliveryAudit {
    /// Accepted and never received.
    pub lost: u64,
    /// Received again.
    pub duplicates: u64,
    /// Received after a later image of its sender.
    pub out_of_order: u64,
    /// Received with other bytes.
    pub wrong_bytes: u64,
    /// Neither accepted nor refused in time.
    pub failed: u64,
}

impl DeliveryAudit {
    /// Whether nothing is wrong.
    pub fn is_good(&self) -> bool {
        *self == DeliveryAudit::default()
    }

    pub fn check(&self) -> Result<(), BenchError> {
        if self.is_good() { Ok(()) } else { Err(BenchError::Check(self.to_string())) }
    }

    /// For a table.
    pub fn cell(&self) -> String {
        if self.is_good() { "good".to_owned() } else { self.to_string() }
    }

    pub fn json(&self) -> Value {
        json!({ "good": self.is_good(), "text": self.to_string() })
    }

    /// Adds the results of another stream.
    pub fn add(&mut self, other: DeliveryAudit) {
        self.lost += other.lost;
        self.duplicates += other.duplicates;
        self.out_of_order += other.out_of_order;
        self.wrong_bytes += other.wrong_bytes;
        self.failed += other.failed;
    }
}

impl std::fmt::Display for DeliveryAudit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let DeliveryAudit { lost, duplicates, out_of_order, wrong_bytes, failed } = self;
        write!(
            f,
            "lost {lost}, duplicates {duplicates}, out of order {out_of_order}, wrong bytes {wrong_bytes}, failed {failed}"
        )
    }
}

/// What has arrived.
#[derive(Default)]
pub struct ArrivalTally {
    /// The numbers of the images that arrived, by sender.
    numbers: BTreeMap<usize, BTreeSet<u64>>,
    audit: DeliveryAudit,
}

impl ArrivalTally {
    /// An image has arrived. Returns its number, if it has one.
    pub fn note(&mut self, name: &str, is_right: bool) -> Option<u64> {
        let id = name.split_once('.').and_then(|(sender, number)| Some((sender.parse().ok()?, number.parse().ok()?)));
        let Some((sender, number)) = id else {
            self.audit.wrong_bytes += 1;
            return None;
        };
        self.note_number(sender, number, is_right);
        Some(number)
    }

    pub fn note_number(&mut self, sender: usize, number: u64, is_right: bool) {
        self.audit.wrong_bytes += u64::from(!is_right);
        let numbers = self.numbers.entry(sender).or_default();
        if !numbers.insert(number) {
            self.audit.duplicates += 1;
        } else if numbers.last() != Some(&number) {
            self.audit.out_of_order += 1;
        }
    }

    pub fn has(&self, sender: usize, number: u64) -> bool {
        self.numbers.get(&sender).is_some_and(|numbers| numbers.contains(&number))
    }

    /// The audit, given how many images of each sender were accepted.
    pub fn judge(&self, counts: &[u64]) -> DeliveryAudit {
        let arrived = |sender, count| self.numbers.get(&sender).map_or(0, |numbers| numbers.range(..count).count());
        let lost = counts.iter().enumerate().map(|(sender, &count)| count - arrived(sender, count) as u64).sum();
        DeliveryAudit { lost, ..self.audit }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_fault_is_counted() {
        let mut tally = ArrivalTally::default();
        for name in ["0.0", "1.1", "0.1", "1.0", "0.1", "cat.png"] {
            tally.note(name, true);
        }
        tally.note("0.3", false);
        let audit = DeliveryAudit { lost: 3, duplicates: 1, out_of_order: 1, wrong_bytes: 2, failed: 0 };
        assert_eq!(tally.judge(&[4, 2, 2]), audit);
    }
}
