//! Finds the kernel's request queues below a folder, in sysfs. Blocking.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use proto::limits::BLOCK_BYTES;

/// Layers of partitions, volumes and arrays that are followed.
const LAYERS_MAX: u32 = 16;
/// The kernel cuts a transfer into pieces of 256 pages, and need not merge them again.
const REQUEST_BYTES_MAX: u64 = 256 * BLOCK_BYTES as u64;

/// The size of a device's request queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QueueSize {
    /// The requests that it holds.
    pub(crate) requests: u64,
    /// The bytes that one request carries, even if no two pages of its buffer are adjacent.
    pub(crate) request_bytes: u64,
}

/// The queues that a folder's I/O enters, by their device's path in sysfs. There are none for a filesystem that names no
/// block device, such as tmpfs, NFS and btrfs.
pub(crate) fn queues_of(folder: &Path) -> BTreeMap<PathBuf, QueueSize> {
    let mut queues = BTreeMap::new();
    if let Ok(found) = fs::metadata(folder) {
        let device = format!("/sys/dev/block/{}:{}", libc::major(found.dev()), libc::minor(found.dev()));
        add_queues(Path::new(&device), LAYERS_MAX, &mut queues);
    }
    queues
}

/// Partitions, LVM and RAID have no queue of their own: they pass a request down on the thread that submits it.
fn add_queues(device: &Path, layers: u32, queues: &mut BTreeMap<PathBuf, QueueSize>) {
    let Some(layers) = layers.checked_sub(1) else { return };
    let Ok(device) = fs::canonicalize(device) else { return };
    if device.join("partition").exists() {
        return add_queues(&device.join(".."), layers, queues);
    }
    if device.join("mq").exists() {
        return queues.extend(size_of_queue(&device).map(|size| (device, size)));
    }
    for list in ["slaves", "multipath"] {
        for lower in fs::read_dir(device.join(list)).into_iter().flatten().flatten() {
            add_queues(&lower.path(), layers, queues);
        }
    }
}

fn size_of_queue(device: &Path) -> Option<QueueSize> {
    let number = |name: &str| fs::read_to_string(device.join("queue").join(name)).ok()?.trim().parse::<u64>().ok();
    let by_size = number("max_sectors_kb")?.saturating_mul(1024);
    let by_pages = number("max_segments")?.saturating_mul(BLOCK_BYTES as u64);
    let request_bytes = by_size.min(by_pages).clamp(BLOCK_BYTES as u64, REQUEST_BYTES_MAX);
    Some(QueueSize { requests: number("nr_requests")?, request_bytes })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::test_dir::test_dir;

    #[test]
    fn partitions_and_volumes_lead_to_the_queues_of_their_disks() {
        let temp = test_dir();
        let sys = temp.path();
        for (disk, values) in [("sda", [32, 1280, 128]), ("sdb", [1023, 128, 65])] {
            for folder in ["mq", "queue", "part1"] {
                fs::create_dir_all(sys.join(disk).join(folder)).unwrap();
            }
            fs::write(sys.join(disk).join("part1/partition"), "1\n").unwrap();
            for (name, value) in ["nr_requests", "max_sectors_kb", "max_segments"].into_iter().zip(values) {
                fs::write(sys.join(disk).join("queue").join(name), format!("{value}\n")).unwrap();
            }
        }
        for (link, target) in [("md0/slaves/a", "sda/part1"), ("md0/slaves/b", "sdb"), ("dm-0/slaves/md0", "md0")] {
            fs::create_dir_all(sys.join(link).parent().unwrap()).unwrap();
            symlink(sys.join(target), sys.join(link)).unwrap();
        }
        let sizes = |device: &str| {
            let mut queues = BTreeMap::new();
            add_queues(&sys.join(device), LAYERS_MAX, &mut queues);
            Vec::from_iter(queues.into_values().map(|size| (size.requests, size.request_bytes >> 10)))
        };
        assert_eq!(sizes("sda"), [(32, 512)]);
        assert_eq!(sizes("sda/part1"), [(32, 512)]);
        assert_eq!(sizes("dm-0"), [(32, 512), (1023, 128)]);
        assert_eq!(sizes("absent"), []);
    }
}
