//! The kernel's counters of CPU time, disk writes and packets.

use std::fs;
use std::os::linux::fs::MetadataExt;
use std::path::Path;

use crate::measure::load::{TICK_US, ticks};

/// What the machine did during a step.
#[derive(Clone, Copy, Default)]
pub struct KernelCounters {
    /// CPU time of the nodes.
    pub cpu_ticks: u64,
    /// CPU time of this process, which sends and receives.
    pub client_ticks: u64,
    /// Write requests to the disk.
    pub writes: u64,
    pub flushes: u64,
    /// Packets over loopback.
    pub packets: u64,
}

impl KernelCounters {
    pub(super) fn now(nodes: &[u32], dir: &Path) -> KernelCounters {
        let device = fs::metadata(dir).map_or(0, |found| found.st_dev());
        let major = (device >> 8) & 0xfff;
        let minor = (device & 0xff) | ((device >> 12) & 0xfff00);
        let numbers = |path: String| -> Vec<u64> {
            let text = fs::read_to_string(path).unwrap_or_default();
            text.split_whitespace().filter_map(|word| word.parse().ok()).collect()
        };
        let disk = numbers(format!("/sys/dev/block/{major}:{minor}/stat"));
        let loopback = numbers("/sys/class/net/lo/statistics/tx_packets".to_owned());
        KernelCounters {
            cpu_ticks: nodes.iter().copied().filter_map(ticks).sum(),
            client_ticks: ticks(std::process::id()).unwrap_or(0),
            writes: disk.get(4).copied().unwrap_or(0),
            flushes: disk.get(15).copied().unwrap_or(0),
            packets: loopback.first().copied().unwrap_or(0),
        }
    }

    pub(super) fn since(self, before: KernelCounters) -> KernelCounters {
        KernelCounters {
            cpu_ticks: self.cpu_ticks.saturating_sub(before.cpu_ticks),
            client_ticks: self.client_ticks.saturating_sub(before.client_ticks),
            writes: self.writes.saturating_sub(before.writes),
            flushes: self.flushes.saturating_sub(before.flushes),
            packets: self.packets.saturating_sub(before.packets),
        }
    }

    /// Per image: CPU time of the nodes and of their clients, disk writes, disk flushes and packets.
    pub(super) fn each(self, images: f64) -> [f64; 5] {
        let KernelCounters { cpu_ticks, client_ticks, writes, flushes, packets } = self;
        let us = |ticks: u64| ticks as f64 * TICK_US;
        [us(cpu_ticks), us(client_ticks), writes as f64, flushes as f64, packets as f64].map(|sum| sum / images)
    }
}
