//! How busy the machine was during a measurement: a latency measured while other programs run says little.

use std::fs;

use serde_json::{Value, json};

use crate::report::numbers::round;

/// Microseconds in a tick of the kernel.
pub const TICK_US: f64 = 10_000.0;

/// CPU time used so far, in ticks of the kernel.
#[derive(Clone, Copy, Debug, Default)]
pub struct CpuSnapshot {
    // The total of all CPUs. Idle time and time spent waiting for the disk are not busy.
    total: u64,
    busy: u64,
    // Of this program and its nodes.
    ours: u64,
}

/// Shares of the machine's CPU time between two snapshots.
#[derive(Clone, Copy, Debug)]
pub struct CpuLoad {
    /// Used by this program and its nodes.
    pub ours: f64,
    /// Used by other processes.
    pub others: f64,
    /// Mean length of the run queue over the last minute.
    pub loadavg: f64,
}

/// The number after `key` in a file of a process in /proc; 0 if there is none.
pub fn figure(process: u32, file: &str, key: &str) -> u64 {
    let text = fs::read_to_string(format!("/proc/{process}/{file}")).unwrap_or_default();
    text.lines().find_map(|line| line.strip_prefix(key)?.split_whitespace().next()?.parse().ok()).unwrap_or(0)
}

/// The anonymous memory of a process.
pub fn memory_kib(process: u32) -> u64 {
    figure(process, "status", "RssAnon:")
}

/// The CPU time of a process; `None` if it has ended.
pub fn ticks(process: u32) -> Option<u64> {
    process_ticks(&fs::read_to_string(format!("/proc/{process}/stat")).ok()?)
}

/// The id of this process, followed by `nodes`.
pub fn own_and(nodes: &[u32]) -> Vec<u32> {
    [&[std::process::id()], nodes].concat()
}

impl CpuSnapshot {
    /// The times now. `ours` are this process and its nodes on this machine.
    pub fn now(ours: &[u32]) -> CpuSnapshot {
        let (total, busy) = fs::read_to_string("/proc/stat").ok().and_then(|text| machine(&text)).unwrap_or_default();
        CpuSnapshot { total, busy, ours: ours.iter().copied().filter_map(ticks).sum() }
    }

    /// Microseconds of CPU time that our processes used until `later`.
    pub fn own_us_until(&self, later: CpuSnapshot) -> f64 {
        later.ours.saturating_sub(self.ours) as f64 * TICK_US
    }

    /// The load between `self` and `later`.
    pub fn until(&self, later: CpuSnapshot) -> CpuLoad {
        let total = later.total.saturating_sub(self.total).max(1) as f64;
        let ours = later.ours.saturating_sub(self.ours) as f64 / total;
        let busy = later.busy.saturating_sub(self.busy) as f64 / total;
        CpuLoad { ours: ours.min(1.0), others: (busy - ours).clamp(0.0, 1.0), loadavg: loadavg() }
    }
}

impl CpuLoad {
    /// For `--json`.
    pub fn json(&self) -> Value {
        json!({ "own_cpu_share": self.ours, "other_cpu_share": self.others, "loadavg_1": self.loadavg })
    }

    /// For the table.
    pub fn others_percent(&self) -> String {
        format!("{}%", round(self.others * 100.0))
    }
}

fn loadavg() -> f64 {
    let text = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    text.split_whitespace().next().and_then(|first| first.parse().ok()).unwrap_or(0.0)
}

/// Total and busy time from the first line of /proc/stat: user (with guest) nice system idle iowait irq softirq steal
/// ...
fn machine(text: &str) -> Option<(u64, u64)> {
    let fields: Vec<u64> =
        text.lines().next()?.split_whitespace().skip(1).take(8).map_while(|f| f.parse().ok()).collect();
    let total = fields.iter().sum();
    let idle = fields.get(3)? + fields.get(4)?;
    Some((total, total - idle))
}

/// utime and stime, fields 14 and 15. Counted from the end of the name, which may contain spaces and parentheses.
fn process_ticks(text: &str) -> Option<u64> {
    let rest = &text[text.rfind(')')? + 1..];
    let mut fields = rest.split_whitespace().skip(11);
    Some(fields.next()?.parse::<u64>().ok()? + fields.next()?.parse::<u64>().ok()?)
}

#[cfg(test)]
mod tests {
    use super::{CpuSnapshot, machine, process_ticks};

    #[test]
    fn proc_files_are_parsed() {
        assert_eq!(machine("cpu  10 1 5 100 4 1 2 3 0 0\ncpu0 1 2 3"), Some((126, 22)));
        let text = "42 (a (strange) name) S 1 42 42 0 -1 4194560 1 2 3 4 70 7 0 0 20 0 1 0";
        assert_eq!(process_ticks(text), Some(77));
        assert_eq!(process_ticks("nothing"), None);
    }

    #[test]
    fn work_of_this_process_counts_as_ours() {
        let own = [std::process::id()];
        let before = CpuSnapshot::now(&own);
        let start = std::time::Instant::now();
        let mut sum = 0u64;
        while start.elapsed() < std::time::Duration::from_millis(150) {
            sum = sum.wrapping_mul(31).wrapping_add(1);
        }
        let load = before.until(CpuSnapshot::now(&own));
        assert!(load.ours > 0.0 && load.ours <= 1.0 && sum != 1, "{load:?}");
    }
}
