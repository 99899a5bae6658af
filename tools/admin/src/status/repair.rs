//! How much a cluster still has to repair, and how long that will take.

// The estimate divides the bytes that are left by the rate of the last 30 s. A repair runs at the rate of the slowest
// disk or network connection, and takes much longer beside senders. `bench copies` measures it.

use proto::condition::RepairProgress;
use serde_json::{Value, json};

use crate::text::numbers::{counted, grouped};

/// The lowest rate that may be set. A smaller value most likely lacks its unit.
const RATE_MIN: u64 = 64 << 10;

/// The repair work that is left, summed over all nodes that answered.
#[derive(Clone, Copy, Debug)]
pub struct RepairEstimate {
    pub bytes_left: u64,
    pub bytes_per_second: u64,
    pub bytes_per_second_min: u64,
}

impl RepairEstimate {
    /// `newest` is the progress of the node with the newest state, and is among `all`.
    pub fn new(newest: RepairProgress, all: impl Iterator<Item = RepairProgress> + Clone) -> RepairEstimate {
        RepairEstimate {
            bytes_left: newest.missing_bytes + all.clone().map(|node| node.own_bytes).sum::<u64>(),
            bytes_per_second: all.map(|node| node.bytes_per_second).sum(),
            bytes_per_second_min: newest.bytes_per_second_min,
        }
    }

    /// The estimated time to finish; `None` while work is left, and none progresses.
    pub fn seconds_left(self) -> Option<u64> {
        if self.bytes_left > 0 && self.bytes_per_second == 0 {
            return None;
        }
        Some(self.bytes_left.div_ceil(self.bytes_per_second.max(1)))
    }

    pub fn json(self) -> Value {
        json!({
            "bytes_left": self.bytes_left, "bytes_per_second": self.bytes_per_second,
            "bytes_per_second_min": self.bytes_per_second_min, "seconds_left": self.seconds_left(),
        })
    }

    /// A line of the status, if anything is left.
    pub fn text(self) -> Option<String> {
        if self.bytes_left == 0 {
            return None;
        }
        let estimate = self.seconds_left().map_or("nothing is being copied now".to_owned(), |seconds| {
            let units = [(86_400, "day"), (3600, "hour"), (60, "minute")];
            let (unit_seconds, unit) =
                units.into_iter().find(|(unit_seconds, _)| seconds >= 2 * unit_seconds).unwrap_or((1, "second"));
            format!(
                "about {} at {} bytes a second",
                counted(seconds.div_ceil(unit_seconds), unit),
                grouped(self.bytes_per_second)
            )
        });
        Some(format!("repair: {} bytes left; {estimate}", grouped(self.bytes_left)))
    }
}

/// Parses the value of `--repair-rate-min`.
pub fn parse_rate(text: &str) -> Result<u64, String> {
    match if text.eq_ignore_ascii_case("off") { 0 } else { proto::units::size(text.trim_end_matches("/s"))? } {
        1..RATE_MIN => Err("must be at least 64K, or `off`; a plain number counts bytes a second".to_owned()),
        rate => Ok(rate),
    }
}
