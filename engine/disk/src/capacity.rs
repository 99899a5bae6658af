//! How many cores a new node gets, and how much memory: what the machine, the process's cgroup and its limits have room for.

use std::fs;
use std::path::Path;

use logic::image::store::layout::FILE_BYTES;
use proto::limits::CORES_MAX;

use crate::descriptors;
use crate::machine::{self, MEMLOCK_PER_CORE_BYTES};

/// So many cores fit into the usual limits. Lower limits get a warning with their remedy instead of fewer cores.
const CORES_USUAL: u64 = 4;
/// Descriptors for each pair of cores: three lanes from each of three nodes, in the eighth of the limit that peers get.
const DESCRIPTORS_A_PAIR: u64 = 3 * 3 * 8;
/// Free disk space for each core. Each one fills chunk files of its own.
const DISK_A_CORE_BYTES: u64 = 16 * FILE_BYTES;

/// Memory that does not depend on the backlog: the log's tail, descriptions on their way to and from disk, the program.
const FIXED_BYTES: u64 = 128 << 20;

/// What a process may use. Unknown limits are `u64::MAX`.
#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    cpus: u64,
    memory_bytes: u64,
    memlock_bytes: u64,
    descriptors: u64,
    disk_bytes: u64,
}

impl Capacity {
    /// That of this process, with a data directory that need not exist yet. Blocking.
    #[must_use]
    pub fn of_process(data_dir: &Path) -> Capacity {
        Capacity {
            // It heeds the affinity and the cgroup's quota.
            cpus: std::thread::available_parallelism().map_or(1, |count| count.get() as u64),
            memory_bytes: memory_bytes(|path| fs::read_to_string(path).ok()),
            memlock_bytes: machine::memlock_limit().unwrap_or(u64::MAX),
            descriptors: descriptors::hard_limit().unwrap_or(u64::MAX),
            disk_bytes: data_dir.ancestors().find_map(|path| machine::free_bytes(path).ok()).unwrap_or(u64::MAX),
        }
    }

    /// The budget for the replicated state and the index of chunks, beside cores that take so much. It is half of the rest, since a node
    /// has the state twice while it receives a snapshot. The buffers of a very small machine are seldom all in use.
    #[must_use]
    pub fn state_bytes(&self, cores_bytes: u64) -> u64 {
        (self.memory_bytes.saturating_sub(cores_bytes + FIXED_BYTES) / 2).max(self.memory_bytes / 16)
    }

    /// Cores that take up to `core_bytes` of memory each. They get half of the CPUs, because the kernel's work for network and disk takes about
    /// as long as ours. They get half of the memory, too: the replicated state needs the rest.
    #[must_use]
    pub fn cores(&self, core_bytes: u64) -> u16 {
        let by_limits = (self.memlock_bytes / 2 / MEMLOCK_PER_CORE_BYTES)
            .min((self.descriptors / DESCRIPTORS_A_PAIR).isqrt())
            .min(self.disk_bytes / DISK_A_CORE_BYTES);
        let cores = self.cpus.div_ceil(2).min(self.memory_bytes / 2 / core_bytes).min(by_limits.max(CORES_USUAL));
        cores.clamp(1, CORES_MAX as u64) as u16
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
            [_, "memory", group] => ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"], group),
            _ => continue,
        };
        // A container may see its own group at the root.
        let groups = Path::new(group.trim_start_matches('/')).ancestors();
        let files = groups.flat_map(|group| names.iter().map(move |name| Path::new(root).join(group).join(name)));
        least = files.filter_map(|file| read(&file)?.trim().parse().ok()).fold(least, u64::min);
    }
    least
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_machine_uses_its_cpus_within_every_limit() {
        let large = Capacity {
            cpus: 128,
            memory_bytes: 256 << 30,
            memlock_bytes: 64 << 20,
            descriptors: 1 << 20,
            disk_bytes: 1 << 42,
        };
        let check = |capacity: Capacity, cores| assert_eq!(capacity.cores(256 << 20), cores, "{capacity:?}");
        check(large, 64);
        check(Capacity { cpus: 1, ..large }, 1);
        check(Capacity { memory_bytes: 4 << 30, ..large }, 8);
        check(Capacity { memory_bytes: 100 << 20, ..large }, 1);
        check(Capacity { memlock_bytes: 8 << 20, ..large }, 16);
        check(Capacity { descriptors: 65_536, ..large }, 30);
        check(Capacity { disk_bytes: 11 << 30, ..large }, 10);
        check(Capacity { descriptors: 1024, disk_bytes: 0, ..large }, 4);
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
        assert!((1 << 20..u64::MAX).contains(&Capacity::of_process(Path::new(".")).memory_bytes));
    }
}
