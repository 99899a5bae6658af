//! A snapshot of one core's resource usage, which the simulator compares with `limits`.

/// What one core holds. For the simulator, which compares it with `limits`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct ShardUsage {
    /// Client connections (`CONNECTIONS_MAX`).
    pub connections: u64,
    /// Requests that wait for the leader (`REQUESTS_MAX`).
    pub requests: u64,
    /// Uploads passed on as ingest (`INGEST_UPLOADS_MAX`).
    pub ingest_uploads: u64,
    /// As ingest: bundles that wait for their holders.
    pub storing_bundles: u64,
    /// As ingest: bundles that wait for the leader.
    pub asked_bundles: u64,
    /// Images of which a holder has only a part (`PARTIAL_IMAGES_MAX`).
    pub partial_images: u64,
    /// Image bytes in the store, or on their way into it.
    pub image_bytes: u64,
    /// Bytes of buffers in the cache (`ShardConfig::cache_bytes`).
    pub cache_bytes: u64,
    /// Chunks waiting for a chunk file (`WAITING_CHUNKS_MAX`).
    pub waiting_chunks: u64,
    /// Reads for other homes (`FETCHES_MAX`).
    pub fetches: u64,
    /// Images that are fetched again from other holders.
    pub repairs: u64,
    /// As leader: records under way (`PROPOSALS_MAX`).
    pub proposals: u64,
    /// As leader: images that are not decided (`UNDECIDED_MAX`).
    pub undecided: u64,
    /// Uploads and deliveries that make no progress.
    pub stalled: u64,
    /// Messages that were discarded for a reason that only a bug causes (none).
    pub unexpected_discards: u64,
}

/// The space for images on all drives of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskUsage {
    pub used_bytes: u64,
    pub free_bytes: u64,
}
