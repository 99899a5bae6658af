//! Derives a gateway's limits from its threads and its memory.
//!
//! The constants in `limits` are those of a gateway with two threads. A larger one has a multiple of them.

use crate::shared::limits::{
    BLOCKING_THREADS, BODY_MEMORY_BYTES, CONNECTION_SCALE_MAX, CONNECTIONS_MAX, DECODER_BYTES, DECODERS_MAX,
    INDEX_BYTES, INDEX_BYTES_MAX, SCALE_BYTES, SCALE_MAX, THREADS, THUMBNAILS_BYTES_MAX, UPLOADS_MAX, WAITING_MAX,
};

/// The threads, memory and pools of a gateway. The default is the smallest: two threads, and 32 MiB for bodies.
///
/// Gateways in one process share their memory for bodies and their pools. The largest one sets those.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GatewaySizes {
    threads: usize,
    memory_bytes: u64,
    body_memory_bytes: Option<usize>,
}

impl Default for GatewaySizes {
    fn default() -> GatewaySizes {
        GatewaySizes::new(0, 0)
    }
}

impl GatewaySizes {
    /// For a gateway that may use so many CPUs and so much memory.
    pub fn new(cpus: usize, memory_bytes: u64) -> GatewaySizes {
        GatewaySizes { threads: cpus.clamp(THREADS, THREADS * SCALE_MAX), memory_bytes, body_memory_bytes: None }
    }

    /// With so many threads, at least one. The pools follow them.
    #[must_use]
    pub fn with_threads(self, threads: usize) -> GatewaySizes {
        GatewaySizes { threads: threads.max(1), ..self }
    }

    /// With so much memory for bodies, at least 32 MiB.
    #[must_use]
    pub fn with_body_memory(self, bytes: usize) -> GatewaySizes {
        GatewaySizes { body_memory_bytes: Some(bytes.max(BODY_MEMORY_BYTES)), ..self }
    }

    /// Threads that serve connections.
    pub fn threads(&self) -> usize {
        self.threads
    }

    /// Bytes of images that all requests together keep in memory.
    pub fn body_memory_bytes(&self) -> usize {
        self.body_memory_bytes.unwrap_or(BODY_MEMORY_BYTES * self.scale())
    }

    /// The default of `GatewaySettings::connections_max`.
    pub fn connections(&self) -> usize {
        CONNECTIONS_MAX * self.connection_scale()
    }

    /// Images that are handed to the cluster at the same time.
    pub fn uploads(&self) -> usize {
        UPLOADS_MAX * self.connection_scale()
    }

    /// Processes that make thumbnails at the same time.
    pub fn decoders(&self) -> usize {
        self.times(DECODER_BYTES).max(DECODERS_MAX)
    }

    /// The memory for the S3 API's key indexes.
    pub fn s3_index_bytes(&self) -> usize {
        usize::try_from(self.memory_bytes / 4).unwrap_or(usize::MAX).clamp(INDEX_BYTES, INDEX_BYTES_MAX)
    }

    pub(crate) fn waiting(&self) -> usize {
        WAITING_MAX * self.connection_scale()
    }

    pub(crate) fn thumbnail_bytes(&self) -> usize {
        THUMBNAILS_BYTES_MAX * self.scale()
    }

    /// The limit for blocking threads, which are started on demand.
    pub(crate) fn blocking_threads(&self) -> usize {
        BLOCKING_THREADS * self.connection_scale()
    }

    /// How many times the smallest gateway this one is, from 1 to `SCALE_MAX`.
    pub(crate) fn scale(&self) -> usize {
        self.times(SCALE_BYTES).max(1)
    }

    /// The scale for whatever needs connections to nodes. It keeps pace with `connections_max` of a node on the same
    /// machine.
    pub(crate) fn connection_scale(&self) -> usize {
        (self.scale() / 4).clamp(1, CONNECTION_SCALE_MAX)
    }

    /// How many units of two threads and `bytes` of memory this gateway has.
    fn times(&self, bytes: u64) -> usize {
        let by_memory = usize::try_from(self.memory_bytes / bytes).unwrap_or(usize::MAX);
        (self.threads / THREADS).min(by_memory).min(SCALE_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_grow_only_with_both_threads_and_memory() {
        let check = |sizes: GatewaySizes, expected: [usize; 4]| {
            let found = [sizes.threads(), sizes.body_memory_bytes() >> 20, sizes.connections(), sizes.decoders()];
            assert_eq!(found, expected, "{sizes:?}");
        };
        check(GatewaySizes::default(), [2, 32, 2048, 2]);
        check(GatewaySizes::new(2, 128 << 30), [2, 32, 2048, 2]);
        check(GatewaySizes::new(64, 256 << 20), [64, 32, 2048, 2]);
        check(GatewaySizes::new(32, 16 << 30), [32, 512, 8192, 8]);
        check(GatewaySizes::new(usize::MAX, u64::MAX), [64, 1024, 8192, 32]);
        check(GatewaySizes::new(32, 16 << 30).with_threads(0), [1, 32, 2048, 2]);
        check(GatewaySizes::default().with_body_memory(1 << 30), [2, 1024, 2048, 2]);
        check(GatewaySizes::default().with_body_memory(1), [2, 32, 2048, 2]);
    }
}
