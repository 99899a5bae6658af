//! Finds the kernel's request queues below a folder, in sysfs. Blocking.

use std::collections::{BTreeMap, BTreeSet};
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

/// What sysfs says of the devices that a folder's I/O enters. It is empty for a filesystem that names no block device,
/// such as tmpfs, NFS and btrfs.
#[derive(Debug, Default)]
pub(crate) struct DeviceQueues {
    /// By their device's path in sysfs.
    pub(crate) sizes: BTreeMap<PathBuf, QueueSize>,
    /// The devices at which the search ended without a queue.
    unknown: BTreeSet<PathBuf>,
}

impl DeviceQueues {
    pub(crate) fn below(folder: &Path) -> DeviceQueues {
        let mut queues = DeviceQueues::default();
        // Filesystems without a device of their own get the major number 0.
        if let Ok(found) = fs::metadata(folder)
            && libc::major(found.dev()) != 0
        {
            let device = format!("/sys/dev/block/{}:{}", libc::major(found.dev()), libc::minor(found.dev()));
            queues.add(Path::new(&device), LAYERS_MAX);
        }
        queues
    }

    /// Tells the operator which limits apply to the drive at `folder`, and where none does.
    pub(crate) fn log(&self, folder: &Path) {
        let drive = folder.display();
        for (device, size) in &self.sizes {
            let device = device.file_name().unwrap_or_default().display();
            tracing::info!(%drive, %device, requests = size.requests, "found the drive's queue");
        }
        for device in &self.unknown {
            tracing::warn!(
                %drive,
                device = %device.display(),
                "cannot find the device's queue, so requests to it are not limited: if it hangs, the whole node may freeze"
            );
        }
        if self.sizes.is_empty() && self.unknown.is_empty() {
            tracing::info!(%drive, "found no block device, so requests to the drive are not limited");
        }
    }

    fn add(&mut self, device: &Path, layers: u32) {
        let device = fs::canonicalize(device).unwrap_or_else(|_| device.to_owned());
        if device.join("mq").exists()
            && let Some(size) = size_of_queue(&device)
        {
            self.sizes.insert(device, size);
            return;
        }
        let lower = lower_devices(&device);
        if lower.is_empty() || layers == 0 {
            self.unknown.insert(device);
            return;
        }
        for device in lower {
            self.add(&device, layers - 1);
        }
    }
}

/// Partitions, LVM, RAID and NVMe's multipath have no queue of their own: they pass a request down on the thread that
/// submits it.
fn lower_devices(device: &Path) -> Vec<PathBuf> {
    if device.join("partition").exists() {
        return vec![device.join("..")];
    }
    entries(&device.join("slaves")).chain(nvme_paths(device)).collect()
}

/// The hidden devices through which NVMe's native multipath reaches a namespace, one for each controller.
///
/// Linux 6.1 and 6.12 have no links to them, so they are found by name. The namespace `nvme2n1` lies in the folder of
/// subsystem 2, beside links to the controllers. The folder of the controller `nvme5` has the path `nvme2c5n1`.
fn nvme_paths(device: &Path) -> Vec<PathBuf> {
    let numbers = device.file_name().and_then(|name| name.to_str()?.strip_prefix("nvme")?.split_once('n'));
    let Some((subsystem, namespace)) = numbers else { return Vec::new() };
    let path_through = |controller: PathBuf| {
        let number = controller.file_name()?.to_str()?.strip_prefix("nvme")?;
        Some(controller.join(format!("nvme{subsystem}c{number}n{namespace}")))
    };
    entries(&device.join("..")).filter_map(path_through).filter(|path| path.exists()).collect()
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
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

    fn make_disk(disk: &Path, values: [u64; 3]) {
        for folder in ["mq", "queue"] {
            fs::create_dir_all(disk.join(folder)).unwrap();
        }
        for (name, value) in ["nr_requests", "max_sectors_kb", "max_segments"].into_iter().zip(values) {
            fs::write(disk.join("queue").join(name), format!("{value}\n")).unwrap();
        }
    }

    fn make_partition(partition: &Path) {
        fs::create_dir_all(partition).unwrap();
        fs::write(partition.join("partition"), "1\n").unwrap();
    }

    fn make_link(sys: &Path, link: &str, target: &str) {
        fs::create_dir_all(sys.join(link).parent().unwrap()).unwrap();
        symlink(sys.join(target), sys.join(link)).unwrap();
    }

    /// Each queue with its requests and their KiB, and then each device without one.
    fn search(device: &Path) -> Vec<String> {
        let mut queues = DeviceQueues::default();
        queues.add(device, LAYERS_MAX);
        let name = |device: &Path| device.file_name().unwrap().display().to_string();
        let mut found = Vec::new();
        for (device, size) in &queues.sizes {
            found.push(format!("{} {} {}", name(device), size.requests, size.request_bytes >> 10));
        }
        found.extend(queues.unknown.iter().map(|device| format!("{} unknown", name(device))));
        found
    }

    #[test]
    fn partitions_and_volumes_lead_to_the_queues_of_their_disks() {
        let temp = test_dir();
        let sys = temp.path();
        make_disk(&sys.join("sda"), [32, 1280, 128]);
        make_disk(&sys.join("sdb"), [1023, 128, 65]);
        make_partition(&sys.join("sda/part1"));
        for (link, target) in [("md0/slaves/a", "sda/part1"), ("md0/slaves/b", "sdb"), ("dm-0/slaves/md0", "md0")] {
            make_link(sys, link, target);
        }
        assert_eq!(search(&sys.join("sda")), ["sda 32 512"]);
        assert_eq!(search(&sys.join("sda/part1")), ["sda 32 512"]);
        assert_eq!(search(&sys.join("dm-0")), ["sda 32 512", "sdb 1023 128"]);
    }

    #[test]
    fn nvme_namespace_leads_to_the_queues_of_its_own_paths() {
        let temp = test_dir();
        let sys = temp.path();
        make_disk(&sys.join("pci/nvme0/nvme2c0n1"), [1023, 128, 65]);
        make_disk(&sys.join("pci/nvme0/nvme2c0n11"), [63, 128, 65]);
        make_disk(&sys.join("pci/nvme15/nvme2c15n1"), [127, 512, 128]);
        make_link(sys, "nvme-subsys2/nvme0", "pci/nvme0");
        make_link(sys, "nvme-subsys2/nvme15", "pci/nvme15");
        for namespace in ["nvme2n1", "nvme2n11", "nvme2n3"] {
            fs::create_dir_all(sys.join("nvme-subsys2").join(namespace).join("slaves")).unwrap();
        }
        make_partition(&sys.join("nvme-subsys2/nvme2n1/nvme2n1p1"));
        make_link(sys, "dm-0/slaves/nvme2n1p1", "nvme-subsys2/nvme2n1/nvme2n1p1");
        for device in ["nvme-subsys2/nvme2n1", "nvme-subsys2/nvme2n1/nvme2n1p1", "dm-0"] {
            assert_eq!(search(&sys.join(device)), ["nvme2c0n1 1023 128", "nvme2c15n1 127 512"], "{device}");
        }
        assert_eq!(search(&sys.join("nvme-subsys2/nvme2n11")), ["nvme2c0n11 63 128"]);
        assert_eq!(search(&sys.join("nvme-subsys2/nvme2n3")), ["nvme2n3 unknown"]);
    }

    #[test]
    fn device_without_a_queue_is_named_also_beside_one_that_has_one() {
        let temp = test_dir();
        let sys = temp.path();
        make_disk(&sys.join("sda"), [32, 1280, 128]);
        for folder in ["pmem0/queue", "unreadable/mq"] {
            fs::create_dir_all(sys.join(folder)).unwrap();
        }
        for (link, target) in [("md0/slaves/a", "sda"), ("md0/slaves/b", "pmem0"), ("circle/slaves/a", "circle")] {
            make_link(sys, link, target);
        }
        assert_eq!(search(&sys.join("md0")), ["sda 32 512", "pmem0 unknown"]);
        for device in ["absent", "unreadable", "circle"] {
            assert_eq!(search(&sys.join(device)), [format!("{device} unknown")]);
        }
    }
}
