//! Measures how long this core is held up by its own disks, and by pauses of its process.
//!
//! A node measures that itself, so distance plays no part. The *lag* is the mean delay of ticks or of writes, whichever
//! is larger. Each delay is weighted by the time that it lasted: neither one stall nor many quick writes decide. The
//! cores share their disks, so what the others wrote excuses a core's writes, too.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::limits::BLOCK_BYTES;
use proto::time::Timestamp;

use crate::io::events::{CoreLag, Effect, Input, Now, Ticket};
use crate::io::limits::{DISK_BYTES_PER_SECOND_MIN, TICK};

/// The time-weighted mean delay of this core's ticks and disk writes.
#[derive(Debug, Default)]
pub(crate) struct LagMeter {
    last_tick: Option<Timestamp>,
    ticks: WeightedDelay,
    writes: WeightedDelay,
    writing: BTreeMap<Ticket, PendingWrite>,
    /// The sum of `writing`.
    writing_bytes: u64,
    /// Since the last report.
    written_bytes: u64,
}

#[derive(Debug)]
struct PendingWrite {
    bytes: u64,
    started_at: Timestamp,
    /// The time that a healthy disk may need for this write and those queued before it.
    allowed: Duration,
}

#[derive(Debug, Default)]
struct WeightedDelay {
    squares: u128,
    total: Duration,
}

impl LagMeter {
    /// Notes ticks, and the ends of writes.
    pub fn on_input(&mut self, input: &Input, now: Now) {
        if let Input::ChunkWritten { ticket } | Input::LogFlushed { ticket } = input
            && let Some(write) = self.writing.remove(ticket)
        {
            self.writing_bytes -= write.bytes;
            self.written_bytes += write.bytes;
            self.writes.add(now.mono - write.started_at, write.allowed);
        } else if matches!(input, Input::Tick)
            && let Some(last_tick) = self.last_tick.replace(now.mono)
        {
            self.ticks.add(now.mono - last_tick, TICK);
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
            self.writes.add(now.mono - write.started_at, write.allowed);
        }
        let written_bytes = std::mem::take(&mut self.written_bytes);
        CoreLag { ticks: self.ticks.take(), writes: self.writes.take(), written_bytes }
    }

    fn begin(&mut self, ticket: Ticket, bytes: u64, now: Now) {
        self.writing_bytes += bytes;
        let allowed = time_to_write(self.writing_bytes);
        self.writing.insert(ticket, PendingWrite { bytes, started_at: now.mono, allowed });
    }
}

/// The lag of a node: that of its slowest core.
pub(crate) fn node_lag(cores: impl Iterator<Item = CoreLag> + Clone) -> Duration {
    let written_bytes: u64 = cores.clone().map(|core| core.written_bytes).sum();
    let lag = |core: CoreLag| {
        let others = time_to_write(written_bytes - core.written_bytes);
        core.ticks.max(core.writes.saturating_sub(others))
    };
    cores.map(lag).max().unwrap_or_default()
}

/// How long the slowest healthy disk takes for so many bytes.
fn time_to_write(bytes: u64) -> Duration {
    Duration::from_micros(bytes * 1_000_000 / DISK_BYTES_PER_SECOND_MIN)
}

impl WeightedDelay {
    fn add(&mut self, elapsed: Duration, allowed: Duration) {
        self.squares += elapsed.saturating_sub(allowed).as_micros().pow(2);
        self.total += elapsed;
    }

    fn take(&mut self) -> Duration {
        let WeightedDelay { squares, total } = std::mem::take(self);
        Duration::from_micros((squares / total.as_micros().max(1)) as u64)
    }
}

#[cfg(test)]
mod tests {
    use proto::time::WallTime;

    use super::*;
    use crate::io::limits::{LAG_MIN, SLOW_LAG};

    fn at(ms: u64) -> Now {
        Now { mono: Timestamp::from_micros(ms * 1000), wall: WallTime::from_millis(0) }
    }

    fn of_ticks(times_ms: &[u64]) -> Duration {
        let mut lag = LagMeter::default();
        for ms in times_ms {
            lag.on_input(&Input::Tick, at(*ms));
        }
        lag.take(at(times_ms[times_ms.len() - 1])).ticks
    }

    /// After writes that begin together and end at these times; those later than 500 ms are still under way.
    fn of_writes(bytes: u64, ends_ms: impl Iterator<Item = u64> + Clone) -> Duration {
        let mut lag = LagMeter::default();
        let writes = (0..).map(Ticket).zip(ends_ms);
        for (ticket, _) in writes.clone() {
            lag.begin(ticket, bytes, at(0));
        }
        for (ticket, ms) in writes.filter(|(_, ms)| *ms <= 500) {
            lag.on_input(&Input::ChunkWritten { ticket }, at(ms));
        }
        lag.take(at(500)).writes
    }

    #[test]
    fn pauses_count_and_one_late_tick_does_not() {
        assert_eq!(of_ticks(&[0, 50, 100]), Duration::ZERO);
        assert!(of_ticks(&[0, 50, 150, 200, 250, 300, 350, 400, 450, 500]) < LAG_MIN);
        assert!(of_ticks(&[0, 270, 540]) > SLOW_LAG);
    }

    #[test]
    fn disk_that_is_busy_with_other_cores_is_not_slow() {
        let core = |writes_us, written_bytes| CoreLag {
            ticks: Duration::ZERO,
            writes: Duration::from_micros(writes_us),
            written_bytes,
        };
        assert_eq!(node_lag([core(300_000, 1 << 20); 32].into_iter()), Duration::ZERO, "64 MiB/s");
        assert!(node_lag([core(300_000, 64 << 10); 32].into_iter()) > SLOW_LAG, "4 MiB/s");
        assert_eq!(
            node_lag([core(300_000, 32 << 20)].into_iter()),
            Duration::from_millis(300),
            "its own bytes were counted"
        );
    }

    #[test]
    fn slow_disk_counts_and_a_busy_one_does_not() {
        assert!(of_writes(64 << 10, [100].into_iter()) > SLOW_LAG);
        assert!(of_writes(64 << 10, [1500].into_iter()) > SLOW_LAG, "no write has ended");
        assert!(of_writes(1 << 20, (1..=64).map(|place| place * 100)) > SLOW_LAG, "10 MiB/s");
        assert_eq!(of_writes(1 << 20, (1..=64).map(|place| place * 10)), Duration::ZERO, "100 MiB/s");
    }
}
