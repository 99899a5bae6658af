//! How long this core is held up by its own disks, and by pauses of its process.
//!
//! A node measures that itself, so distance plays no part. The *lag* is the mean delay of ticks or of writes, whichever is
//! larger. Each delay is weighted by the time that it lasted: neither one stall nor many quick writes decide. The cores share their
//! disks, so what the others wrote excuses a core's writes, too.

use std::collections::BTreeMap;

use proto::limits::BLOCK_BYTES;

use crate::io::events::{CoreLag, Effect, Input, Now, Ticket};
use crate::io::limits::{DISK_BYTES_PER_SECOND_MIN, TICK};

/// The time-weighted mean delay of this core's ticks and disk writes.
#[derive(Debug, Default)]
pub(crate) struct LagMeter {
    tick_us: Option<u64>,
    ticks: WeightedDelay,
    writes: WeightedDelay,
    writing: BTreeMap<Ticket, PendingWrite>,
    writing_bytes: u64, // the sum of `writing`
    written_bytes: u64, // since the last report
}

#[derive(Debug)]
struct PendingWrite {
    bytes: u64,
    started_us: u64,
    allowed_us: u64, // for its bytes, and those before it in the queue
}

#[derive(Debug, Default)]
struct WeightedDelay {
    squares: u128,
    total_us: u64,
}

impl LagMeter {
    /// Notes ticks, and the ends of writes.
    pub fn on_input(&mut self, input: &Input, now: Now) {
        if let Input::ChunkWritten { ticket } | Input::LogFlushed { ticket } = input
            && let Some(write) = self.writing.remove(ticket)
        {
            self.writing_bytes -= write.bytes;
            self.written_bytes += write.bytes;
            self.writes.add(now.mono.as_micros() - write.started_us, write.allowed_us);
        } else if matches!(input, Input::Tick)
            && let Some(last_us) = self.tick_us.replace(now.mono.as_micros())
        {
            self.ticks.add(now.mono.as_micros() - last_us, proto::time::micros(TICK));
        }
    }

    /// Notes the writes that begin.
    pub fn on_effects(&mut self, effects: &[Effect], now: Now) {
        for effect in effects {
            if let Effect::ChunkWrite { ticket, extent, .. } = effect {
                self.begin(*ticket, u64::from(extent.blocks) * BLOCK_BYTES as u64, now);
            } else if let Effect::LogFlush { ticket, writes, .. } = effect {
                self.begin(*ticket, writes.iter().map(|write| write.bytes.len() as u64).sum(), now);
            }
        }
    }

    /// Nobody waits for this write any more.
    pub fn forget(&mut self, ticket: Ticket) {
        self.writing_bytes -= self.writing.remove(&ticket).map_or(0, |write| write.bytes);
    }

    /// The lag since the last call. Writes that are under way count with their age.
    pub fn take(&mut self, now: Now) -> CoreLag {
        for write in self.writing.values() {
            self.writes.add(now.mono.as_micros() - write.started_us, write.allowed_us);
        }
        let written_bytes = std::mem::take(&mut self.written_bytes);
        CoreLag { ticks_us: self.ticks.take_us(), writes_us: self.writes.take_us(), written_bytes }
    }

    fn begin(&mut self, ticket: Ticket, bytes: u64, now: Now) {
        self.writing_bytes += bytes;
        let allowed_us = self.writing_bytes * 1_000_000 / DISK_BYTES_PER_SECOND_MIN;
        self.writing.insert(ticket, PendingWrite { bytes, started_us: now.mono.as_micros(), allowed_us });
    }
}

/// The lag of a node: that of its slowest core.
pub(crate) fn node_lag_us(cores: impl Iterator<Item = CoreLag> + Clone) -> u64 {
    let written_bytes: u64 = cores.clone().map(|core| core.written_bytes).sum();
    let lag_us = |core: CoreLag| {
        let others_us = (written_bytes - core.written_bytes) * 1_000_000 / DISK_BYTES_PER_SECOND_MIN;
        core.ticks_us.max(core.writes_us.saturating_sub(others_us))
    };
    cores.map(lag_us).max().unwrap_or(0)
}

impl WeightedDelay {
    fn add(&mut self, elapsed_us: u64, allowed_us: u64) {
        self.squares += u128::from(elapsed_us.saturating_sub(allowed_us)).pow(2);
        self.total_us += elapsed_us;
    }

    fn take_us(&mut self) -> u64 {
        let WeightedDelay { squares, total_us } = std::mem::take(self);
        (squares / u128::from(total_us.max(1))) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::limits::{LAG_MIN, SLOW_LAG};

    fn at(ms: u64) -> Now {
        Now { mono: proto::time::Timestamp::from_micros(ms * 1000), wall: proto::time::WallTime::from_millis(0) }
    }

    fn of_ticks(times_ms: &[u64]) -> u64 {
        let mut lag = LagMeter::default();
        for ms in times_ms {
            lag.on_input(&Input::Tick, at(*ms));
        }
        lag.take(at(times_ms[times_ms.len() - 1])).ticks_us
    }

    /// After writes that begin together and end at these times; those later than 500 ms are still under way.
    fn of_writes(bytes: u64, ends_ms: impl Iterator<Item = u64> + Clone) -> u64 {
        let mut lag = LagMeter::default();
        let writes = (0..).map(Ticket).zip(ends_ms);
        for (ticket, _) in writes.clone() {
            lag.begin(ticket, bytes, at(0));
        }
        for (ticket, ms) in writes.filter(|(_, ms)| *ms <= 500) {
            lag.on_input(&Input::ChunkWritten { ticket }, at(ms));
        }
        lag.take(at(500)).writes_us
    }

    #[test]
    fn pauses_count_and_one_late_tick_does_not() {
        assert_eq!(of_ticks(&[0, 50, 100]), 0);
        assert!(of_ticks(&[0, 50, 150, 200, 250, 300, 350, 400, 450, 500]) < proto::time::micros(LAG_MIN));
        assert!(of_ticks(&[0, 270, 540]) > proto::time::micros(SLOW_LAG));
    }

    #[test]
    fn disk_that_is_busy_with_other_cores_is_not_slow() {
        let core = |writes_us, written_bytes| CoreLag { ticks_us: 0, writes_us, written_bytes };
        assert_eq!(node_lag_us([core(300_000, 1 << 20); 32].into_iter()), 0, "64 MiB/s");
        assert!(node_lag_us([core(300_000, 64 << 10); 32].into_iter()) > proto::time::micros(SLOW_LAG), "4 MiB/s");
        assert_eq!(node_lag_us([core(300_000, 32 << 20)].into_iter()), 300_000, "its own bytes were counted");
    }

    #[test]
    fn slow_disk_counts_and_a_busy_one_does_not() {
        assert!(of_writes(64 << 10, [100].into_iter()) > proto::time::micros(SLOW_LAG));
        assert!(of_writes(64 << 10, [1500].into_iter()) > proto::time::micros(SLOW_LAG), "no write has ended");
        assert!(of_writes(1 << 20, (1..=64).map(|place| place * 100)) > proto::time::micros(SLOW_LAG), "10 MiB/s");
        assert_eq!(of_writes(1 << 20, (1..=64).map(|place| place * 10)), 0, "100 MiB/s");
    }
}
