//! The CPUs, memory and limits of this process, also under a cgroup, and the cores and budgets that follow from them.

use std::fs;
use std::path::Path;

use logic::image::store::layout::FILE_BYTES;
use proto::limits::CORES_MAX;

use crate::descriptors;
use crate::machine::{self, MEMLOCK_PER_CORE_BYTES};
use crate::machine_issue::MachineIssue;

/// This many cores fit into the usual limits. Under lower limits, the node gets a warning with a remedy instead of
/// fewer cores.
const CORES_USUAL: u64 = 4;
/// Descriptors for each pair of cores: three lanes from each of three nodes, in the eighth of the limit that peers get.
const DESCRIPTORS_PER_CORE_PAIR: u64 = 3 * 3 * 8;
/// Connections that a node of three accepts for each pair of cores: three lanes from two nodes.
const PEERS_PER_CORE_PAIR: u64 = 3 * 2;
/// Free disk space for each core. Each one fills chunk files of its own.
const DISK_PER_CORE_BYTES: u64 = 16 * FILE_BYTES;
/// Client connections of a small node.
const CLIENTS_MIN: u64 = 4096;
/// Client connections of a larger node, for each core.
const CLIENTS_PER_CORE: u64 = 512;

/// Memory that does not depend on the backlog: the log's tail, descriptions on their way to and from disk, the program.
const FIXED_BYTES: u64 = 128 << 20;

/// What a process may use. Unknown limits are `u64::MAX`.
#[derive(Clone, Copy, Debug)]
pub struct MachineResources {
    cpus: u64,
    memory_bytes: u64,
    memlock_bytes: u64,
    descriptors: u64,
    disk_bytes: u64,
}

impl MachineResources {
    /// Detects the resources of this process. `data_dir` need not exist yet. Blocking.
    #[must_use]
    pub fn detect(data_dir: &Path) -> MachineResources {
        MachineResources {
            // This respects the CPU affinity and the cgroup's quota.
            cpus: std::thread::available_parallelism().map_or(1, |count| count.get() as u64),
            memory_bytes: memory_bytes(|path| fs::read_to_string(path).ok()),
            memlock_bytes: machine::memlock_hard_limit().unwrap_or(u64::MAX),
            descriptors: descriptors::hard_limit().unwrap_or(u64::MAX),
            disk_bytes: data_dir.ancestors().find_map(|path| machine::free_bytes(path).ok()).unwrap_or(u64::MAX),
        }
    }

    /// Overrides the detected CPUs and memory. 0 keeps the detected value.
    #[must_use]
    pub fn with_overrides(self, cpus: u64, memory_bytes: u64) -> MachineResources {
        let or_found = |stated: u64, found: u64| if stated > 0 { stated } else { found };
        MachineResources {
            cpus: or_found(cpus, self.cpus),
            memory_bytes: or_found(memory_bytes, self.memory_bytes),
            ..self
        }
    }

    /// The CPUs that the process may use.
    #[must_use]
    pub fn cpus(&self) -> usize {
        usize::try_from(self.cpus).unwrap_or(usize::MAX)
    }

    /// The memory that it may use.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        self.memory_bytes
    }

    /// The memory budget for the replicated state and the chunk index, if cores and gateway use `taken_bytes`. It is
    /// half of the rest, since a node holds the state twice while it receives a snapshot. A very small machine still
    /// gets a sixteenth of its memory, since its buffers are seldom all in use.
    #[must_use]
    pub fn state_bytes(&self, taken_bytes: u64) -> u64 {
        (self.memory_bytes.saturating_sub(taken_bytes + FIXED_BYTES) / 2).max(self.memory_bytes / 16)
    }

    /// The default number of cores, if each takes up to `core_bytes` of memory. They get half of the CPUs, because the
    /// kernel's work for network and disk takes about as long as ours. They get half of the memory, too: the replicated
    /// state needs the rest.
    #[must_use]
    pub fn cores(&self, core_bytes: u64) -> u16 {
        let by_limits = (self.memlock_bytes / 2 / MEMLOCK_PER_CORE_BYTES)
            .min((self.descriptors / DESCRIPTORS_PER_CORE_PAIR).isqrt())
            .min(self.disk_bytes / DISK_PER_CORE_BYTES);
        self.cores_without_limits(core_bytes).min(by_limits.max(CORES_USUAL)) as u16
    }

    /// Warns if limits give a new node fewer cores than its CPUs and memory would. Its directory keeps that number.
    #[must_use]
    pub fn check_limits(&self, core_bytes: u64) -> Option<MachineIssue> {
        let wanted = self.cores_without_limits(core_bytes);
        let cores = self.cores(core_bytes);
        if u64::from(cores) == wanted {
            return None;
        }
        let memlock = 2 * wanted * MEMLOCK_PER_CORE_BYTES;
        let descriptors = wanted * wanted * DESCRIPTORS_PER_CORE_PAIR;
        let disk = wanted * DISK_PER_CORE_BYTES;
        let mut lacking = Vec::new();
        if self.memlock_bytes < memlock {
            lacking.push(format!("`ulimit -l {0}` (`LimitMEMLOCK={0}K`)", memlock >> 10));
        }
        if self.descriptors < descriptors {
            lacking.push(format!("`ulimit -n {descriptors}` (`LimitNOFILE={descriptors}`)"));
        }
        if self.disk_bytes < disk {
            lacking.push(format!("{} GiB of free disk space", disk.div_ceil(1 << 30)));
        }
        let what = format!("limits give a new node {cores} cores, although its CPUs and memory would serve {wanted}");
        let remedy = format!("before the first start, give it {}, or set `cores`", lacking.join(" and "));
        Some(MachineIssue::warning(what, remedy))
    }

    /// Warns if several cores that take up to `core_bytes` each do not fit into the memory.
    #[must_use]
    pub fn check_memory(&self, cores: u16, core_bytes: u64) -> Option<MachineIssue> {
        let needed = u64::from(cores) * core_bytes + FIXED_BYTES;
        if cores <= 1 || needed <= self.memory_bytes {
            return None;
        }
        let needed = needed >> 20;
        let allowed = self.memory_bytes >> 20;
        let what = format!("{cores} busy cores take up to {needed} MiB of memory, and this process may use {allowed}");
        Some(MachineIssue::warning(what, "give it more memory, or lower `cache_bytes`, or `cores` of a new node"))
    }

    /// Warns if a node with `cores` and `clients` cannot accept all connections of two equal nodes.
    #[must_use]
    pub fn check_peers(&self, cores: u16, clients: u32) -> Option<MachineIssue> {
        let pairs = u64::from(cores).pow(2);
        let fitting = descriptors::connections(self.descriptors, cores, clients).peers;
        if u64::from(cores) <= CORES_USUAL || fitting >= pairs * PEERS_PER_CORE_PAIR {
            return None;
        }
        let limit = self.descriptors;
        let needed = pairs * DESCRIPTORS_PER_CORE_PAIR;
        let what =
            format!("the limit of open files is {limit}: too few for the connections between nodes with {cores} cores");
        Some(MachineIssue::warning(what, format!("raise it with `ulimit -n {needed}` or `LimitNOFILE={needed}`")))
    }

    /// The default limit of client connections for `cores` cores. It grows only into descriptors that peers do not
    /// need.
    #[must_use]
    pub fn clients(&self, cores: u16) -> u32 {
        (u64::from(cores) * CLIENTS_PER_CORE).min(self.descriptors / 8).max(CLIENTS_MIN) as u32
    }

    fn cores_without_limits(&self, core_bytes: u64) -> u64 {
        self.cpus.div_ceil(2).min(self.memory_bytes / 2 / core_bytes).clamp(1, CORES_MAX as u64)
    }
}

/// The machine's memory, or the lowest limit of this process's cgroup and those above it, in either version of cgroups.
fn memory_bytes(read: impl Fn(&Path) -> Option<String>) -> u64 {
    let text = |path: &str| read(Path::new(path)).unwrap_or_default();
    let total = text("/proc/meminfo").lines().find_map(|line| {
        line.strip_prefix("MemTotal:")?.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
    });
    let mut least = total.unwrap_or(u64::MAX);
    for line in text("/proc/self/cgroup").lines() {
        let (root, names, group): (_, &[&str], _) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", group] => ("/sys/fs/cgroup", &["memory.max", "memory.high"], group),
            [_, controllers, group] if controllers.split(',').any(|name| name == "memory") => {
                ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes", "memory.stat"], group)
            }
            _ => continue,
        };
        // A container may see its own group at the root.
        let groups = Path::new(group.trim_start_matches('/')).ancestors();
        let files = groups.flat_map(|group| names.iter().map(move |name| Path::new(root).join(group).join(name)));
        least = files.filter_map(|file| limit_in(&read(&file)?)).fold(least, u64::min);
    }
    least
}

/// Parses a cgroup file. Each holds only its limit, except `memory.stat`, whose hierarchical limit also covers the
/// groups that a container cannot see.
fn limit_in(text: &str) -> Option<u64> {
    let inherited = text.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
    inherited.unwrap_or(text).trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_machine_uses_its_cpus_within_every_limit() {
        let large = MachineResources {
            cpus: 128,
            memory_bytes: 256 << 30,
            memlock_bytes: 64 << 20,
            descriptors: 1 << 20,
            disk_bytes: 1 << 42,
        };
        let check = |capacity: MachineResources, cores| assert_eq!(capacity.cores(256 << 20), cores, "{capacity:?}");
        check(large, 64);
        check(MachineResources { cpus: 1, ..large }, 1);
        check(MachineResources { memory_bytes: 4 << 30, ..large }, 8);
        check(MachineResources { memory_bytes: 100 << 20, ..large }, 1);
        check(MachineResources { memlock_bytes: 8 << 20, ..large }, 16);
        check(MachineResources { descriptors: 65_536, ..large }, 30);
        check(MachineResources { disk_bytes: 11 << 30, ..large }, 10);
        check(MachineResources { descriptors: 1024, disk_bytes: 0, ..large }, 4);
        check(large.with_overrides(6, 0), 3);
        check(large.with_overrides(0, 1 << 30), 2);

        let text = |finding: Option<MachineIssue>| finding.map(|finding| finding.text).unwrap_or_default();
        let usual = MachineResources { memlock_bytes: 8 << 20, ..large };
        assert_eq!(text(large.check_limits(256 << 20)), "");
        assert!(text(usual.check_limits(256 << 20)).contains("give it `ulimit -l 32768` (`LimitMEMLOCK=32768K`), or"));
        assert_eq!(text(large.with_overrides(0, 100 << 20).check_memory(1, 256 << 20)), "");
        assert!(text(large.with_overrides(0, 1 << 30).check_memory(4, 256 << 20)).contains("up to 1152 MiB"));
        assert_eq!(text(large.check_peers(32, 4096)), "");
        assert!(
            text(MachineResources { descriptors: 20_000, ..large }.check_peers(32, 4096)).contains("ulimit -n 73728")
        );
        assert_eq!([1, 8, 32].map(|cores| large.clients(cores)), [4096, 4096, 16_384]);
        assert_eq!(MachineResources { descriptors: 65_536, ..large }.clients(32), 8192);
    }

    #[test]
    fn lowest_limit_of_memory_counts() {
        let check = |groups: &str, files: &[(&str, &str)], expected: u64| {
            let own = [("/proc/meminfo", "MemTotal:   8 kB\nMemFree: 1 kB\n"), ("/proc/self/cgroup", groups)];
            let read =
                |path: &Path| own.iter().chain(files).find(|file| path == Path::new(file.0)).map(|file| file.1.into());
            assert_eq!(memory_bytes(read), expected, "{groups} {files:?}");
        };
        check("0::/a/b\n", &[("/sys/fs/cgroup/a/b/memory.max", "max\n")], 8192);
        check(
            "0::/a/b\n",
            &[("/sys/fs/cgroup/a/b/memory.max", "500\n"), ("/sys/fs/cgroup/a/memory.high", "400\n")],
            400,
        );
        check("0::/\n", &[("/sys/fs/cgroup/memory.max", "300\n")], 300);
        check("4:memory:/docker/1\n0::/\n", &[("/sys/fs/cgroup/memory/memory.limit_in_bytes", "200\n")], 200);
        let stat = ("/sys/fs/cgroup/memory/memory.stat", "cache 5\nhierarchical_memory_limit 100\nrss 7\n");
        check("4:memory,pids:/pod/1\n", &[("/sys/fs/cgroup/memory/memory.limit_in_bytes", "200\n"), stat], 100);
        assert!((1 << 20..u64::MAX).contains(&MachineResources::detect(Path::new(".")).memory_bytes));
    }
}
