//! The sizes of a gateway: from the machine, the limit of open files, and what the user has set.

use disk::descriptors;
use gateway::{GatewaySettings, GatewaySizes};
use heliograph::Options;
use node::NodeConfig;

/// The log target, which users name in `--log`.
const LOG_TARGET: &str = "helio::command::gateway::sizes";

/// Descriptors of the process for each connection that a gateway on its own serves: a socket, a file, and a share of
/// the connections to nodes.
const DESCRIPTORS_STANDALONE: u64 = 3;
/// The same for a gateway beside a node. The node needs most descriptors itself, and ends if it gets none for its log.
const DESCRIPTORS_WITH_NODE: u64 = 16;

/// The resources that one gateway gets.
#[derive(Clone, Copy, Debug)]
pub struct GatewaySizing {
    pub sizes: GatewaySizes,
    /// The most connections, as far as the limit of open files allows.
    pub connections_max: usize,
    connections_wanted: usize,
    waiting_descriptors: usize,
    descriptors: u64,
    descriptors_each: u64,
    are_connections_set: bool,
    machine_memory_bytes: u64,
}

impl GatewaySizing {
    /// For the gateway of this node. Raises the limit of open files.
    pub fn for_node(config: &NodeConfig) -> GatewaySizing {
        let capacity = config.resources();
        let sizes = GatewaySizes::new(capacity.cpus() / 2, config.gateway_bytes(&capacity));
        let sizing = GatewaySizing::fitted(config, sizes, DESCRIPTORS_WITH_NODE);
        GatewaySizing { waiting_descriptors: count(sizing.descriptors / DESCRIPTORS_WITH_NODE), ..sizing }
    }

    /// For a gateway without a node. It leaves half of the memory to the kernel, for sockets and files. Raises the
    /// limit of open files.
    pub fn standalone(config: &NodeConfig) -> GatewaySizing {
        let capacity = config.resources();
        GatewaySizing::fitted(
            config,
            GatewaySizes::new(capacity.cpus(), capacity.memory_bytes() / 2),
            DESCRIPTORS_STANDALONE,
        )
    }

    fn fitted(config: &NodeConfig, mut sizes: GatewaySizes, descriptors_each: u64) -> GatewaySizing {
        if config.http_threads > 0 {
            sizes = sizes.with_threads(config.http_threads.into());
        }
        if config.http_memory_bytes > 0 {
            sizes = sizes.with_body_memory(count(config.http_memory_bytes));
        }
        let connections_wanted = match config.http_connections_max {
            0 => sizes.connections(),
            set => count(set.into()),
        };
        let descriptors = descriptors::raise().or_else(|_| descriptors::limit()).unwrap_or(u64::MAX);
        let connections_max = connections_wanted.min(count(descriptors / descriptors_each)).max(1);
        // Waiting clients may have all but the socket and the file of each other connection.
        let waiting_descriptors = count(descriptors).saturating_sub(2 * connections_max);
        GatewaySizing {
            sizes,
            connections_max,
            connections_wanted,
            waiting_descriptors,
            descriptors,
            descriptors_each,
            are_connections_set: config.http_connections_max > 0,
            machine_memory_bytes: config.resources().memory_bytes(),
        }
    }

    /// Settings that the machine cannot honour, each with its remedy.
    pub fn warnings(&self) -> Vec<String> {
        let GatewaySizing { connections_max, connections_wanted, descriptors, .. } = *self;
        let mut warnings = Vec::new();
        if self.are_connections_set && connections_max < connections_wanted {
            let needed = connections_wanted as u64 * self.descriptors_each;
            warnings.push(format!(
                "the limit of open files is {descriptors}: {connections_max} clients may use HTTP at a time, not \
                 {connections_wanted}: raise it with `ulimit -n {needed}` or `LimitNOFILE={needed}`, or lower http_connections_max"
            ));
        }
        let bodies = self.sizes.body_memory_bytes() as u64 >> 20;
        let machine = self.machine_memory_bytes >> 20;
        if bodies > machine / 2 {
            warnings.push(format!(
                "HTTP bodies may take {bodies} MiB of the {machine} MiB that this process may use, which leaves too little for the \
                 rest: lower http_memory_bytes"
            ));
        }
        warnings
    }

    /// The default settings, with these sizes.
    pub fn settings(&self, options: &Options) -> GatewaySettings {
        let mut settings = GatewaySettings::with_sizes(options, self.sizes);
        settings.connections_max = self.connections_max;
        settings.waiting_max = settings.waiting_max.min(self.waiting_descriptors);
        settings
    }

    pub fn log(&self) {
        let GatewaySizing { sizes, connections_max, descriptors, .. } = *self;
        for warning in self.warnings() {
            tracing::warn!(target: LOG_TARGET, "{warning}");
        }
        if !self.are_connections_set && connections_max < self.connections_wanted {
            tracing::info!(
                target: LOG_TARGET,
                "the limit of open files is {descriptors}, so {connections_max} clients may use HTTP at a time"
            );
        }
        tracing::info!(
            target: LOG_TARGET,
            http_threads = sizes.threads(),
            http_memory_bytes = sizes.body_memory_bytes(),
            http_connections_max = connections_max,
            uploads = sizes.uploads(),
            decoders = sizes.decoders(),
            s3_index_bytes = sizes.s3_index_bytes(),
            "sizes of the gateway"
        );
    }
}

fn count(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}
