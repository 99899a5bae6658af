//! The sizes of a node, which are derived from its machine unless they are configured.

// Three things grow after a start, each up to a bound: the newest 16 MiB of the log, each core's `cache_bytes`, and the
// rows of history and idempotency keys, within `memory_bytes`.

use disk::DataDirView;
use disk::resources::MachineResources;

use super::{CONNECTIONS_MAX_BOUND, ConfigError, NodeConfig, check_range, invalid_value};
use crate::limits::CORE_BUFFER_BYTES;

/// The gateway of a node may use the machine's memory divided by this.
const GATEWAY_MEMORY_DIVISOR: u64 = 16;
const HTTP_THREADS_MAX: u64 = 1024;
const HTTP_MEMORY_BYTES_MIN: u64 = 32 << 20;
const MACHINE_MEMORY_BYTES_MIN: u64 = 64 << 20;
/// Largest memory size that can be configured, so that no sum overflows.
const STATED_BYTES_MAX: u64 = 1 << 50;

/// The effective sizes of a node on this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeSizes {
    /// CPUs that the process may use, or the configured override.
    pub machine_cpus: usize,
    /// Memory that the process may use, or the configured override.
    pub machine_memory_bytes: u64,
    /// The number of event loops.
    pub cores: u16,
    /// Memory of one core when its buffers and its cache are full.
    pub core_bytes: u64,
    /// The budget for the replicated state.
    pub memory_bytes: u64,
    /// Client connections, if the limit of open files allows them.
    pub connections_max: u32,
}

impl NodeConfig {
    /// The machine's resources, with the configured overrides of CPUs and memory. Blocking.
    pub fn resources(&self) -> MachineResources {
        MachineResources::detect(&self.data).with_overrides(self.machine_cpus.into(), self.machine_memory_bytes)
    }

    /// How many cores the node uses: as configured, or as many as its data directory was made for. A new one gets one
    /// for each of `cpus`, or as many as the machine can serve.
    pub fn cores_or_default(&self) -> u16 {
        if self.cores > 0 {
            return self.cores;
        }
        if let Ok(dir) = DataDirView::open(&self.data) {
            return dir.cores();
        }
        match self.pinned_cpus().len() {
            0 => self.resources().cores(self.core_bytes()),
            named => named as u16,
        }
    }

    /// The sizes of this node if it runs `cores` cores. Blocking.
    pub fn sizes(&self, cores: u16) -> NodeSizes {
        let resources = self.resources();
        let gateway_bytes = if self.has_gateway() { self.gateway_bytes(&resources) } else { 0 };
        NodeSizes {
            machine_cpus: resources.cpus(),
            machine_memory_bytes: resources.memory_bytes(),
            cores,
            core_bytes: self.core_bytes(),
            memory_bytes: match self.memory_bytes {
                0 => resources.state_bytes(u64::from(cores) * self.core_bytes() + gateway_bytes),
                bytes => bytes,
            },
            connections_max: match self.connections_max {
                0 => resources.clients(cores),
                count => count,
            },
        }
    }

    /// Whether the node is to serve HTTP or S3.
    pub fn has_gateway(&self) -> bool {
        self.http != "off" || !self.s3.is_empty()
    }

    /// The memory that is set aside for the node's gateway.
    pub fn gateway_bytes(&self, resources: &MachineResources) -> u64 {
        (resources.memory_bytes() / GATEWAY_MEMORY_DIVISOR).max(self.http_memory_bytes)
    }

    /// Checks the settings that also apply to a standalone gateway.
    pub fn check_gateway_sizes(&self) -> Result<(), ConfigError> {
        check_range("http_threads", self.http_threads.into(), 0, HTTP_THREADS_MAX)?;
        check_range("http_connections_max", self.http_connections_max.into(), 0, CONNECTIONS_MAX_BOUND.into())?;
        check_memory("http_memory_bytes", self.http_memory_bytes, HTTP_MEMORY_BYTES_MIN)?;
        check_memory("machine_memory_bytes", self.machine_memory_bytes, MACHINE_MEMORY_BYTES_MIN)
    }

    fn core_bytes(&self) -> u64 {
        CORE_BUFFER_BYTES + self.cache_bytes
    }
}

fn check_memory(key: &'static str, bytes: u64, bytes_min: u64) -> Result<(), ConfigError> {
    if (1..bytes_min).contains(&bytes) {
        let rule =
            format!("must be at least {}M, or 0 to follow the machine; a plain number counts bytes", bytes_min >> 20);
        return Err(invalid_value(key, bytes, &rule));
    }
    check_range(key, bytes, 0, STATED_BYTES_MAX)
}
