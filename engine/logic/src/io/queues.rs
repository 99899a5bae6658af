//! Where images wait on one core at one moment. The node samples it at each tick, to tell what limits the rate.

use std::time::Duration;

use proto::ids::NodeId;

use crate::io::events::ConnId;

/// The most receivers in one sample.
pub(crate) const SAMPLED_RECEIVERS_MAX: usize = 64;

/// The queues of one core.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueSample {
    /// Images that wait for bytes of their senders.
    pub uploading: u64,
    /// Images that wait for their copies. One that is not batched counts here until it is accepted, since its holders
    /// report to the leader.
    pub storing: u64,
    /// Images that wait for the leader.
    pub committing: u64,
    /// Receivers that have images to come.
    pub receivers: Vec<ReceiverSample>,
    /// On core 0: the images that wait for receivers, in the whole cluster.
    pub backlog: Option<u64>,
    /// On core 0: the latest round trips to other nodes.
    pub round_trips: Vec<(NodeId, Duration)>,
}

/// A receiver that has images to come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReceiverSample {
    /// Its connection.
    pub conn: ConnId,
    /// Whether its credit or its window keeps back the next chunk.
    pub is_full: bool,
}
