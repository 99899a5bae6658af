//! An operator's changes to a running cluster: its settings, members and keys.

use wire_derive::Wire;

use crate::grants::{Grant, KeyId};
use crate::ids::NodeId;
use crate::versions::Version;

/// A change of the cluster. It may be repeated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterChange {
    /// A node that is down never comes back: its images get new copies at once.
    Gone(NodeId),
    /// Other settings apply from now on.
    Set(ClusterSettings),
    /// A member's weight or zone changes.
    Seat(SeatChange),
    /// A member leaves the cluster.
    Leave(NodeId, LeaveMode),
    /// A key allows this from now on.
    Grant(Grant),
    /// A key allows nothing any more.
    Revoke(KeyId),
    /// Changes nothing, and is refused unless the cluster has enabled this version.
    Require(Version),
}

/// Whether a member leaves the cluster. It is removed once nothing is needed from it any more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LeaveMode {
    /// It stays.
    #[default]
    No,
    /// Once its images have copies elsewhere.
    Safely,
    /// If it is down, images that only it stores are given up.
    Anyway,
}

impl LeaveMode {
    /// All, in the order of their number on the wire.
    pub const ALL: [LeaveMode; 3] = [LeaveMode::No, LeaveMode::Safely, LeaveMode::Anyway];
}

/// A change of a member's weight or zone, which decide which clients it serves and which copies it stores. The weight
/// is its number of *seats*: virtual nodes on the hash ring, not votes. `None` leaves a value as it is.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = ids::Seat)]
pub struct SeatChange {
    /// The member.
    pub node: NodeId,
    /// See `Member::weight`.
    #[wire(with = weight)]
    pub weight: Option<u8>,
    /// See `Member::zone`.
    pub zone: Option<String>,
}

/// Settings of a cluster; `None` leaves one as it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::Settings)]
pub struct ClusterSettings {
    /// How many nodes must store an image before it is accepted.
    #[wire(with = zero)]
    pub copies: Option<u8>,
    /// Largest image.
    #[wire(with = zero)]
    pub image_bytes_max: Option<u64>,
    /// After how many seconds a node that is down counts as gone.
    #[wire(with = zero)]
    pub gone_s: Option<u32>,
    /// How many nodes vote, if there are that many: 3, 5 or 7.
    #[wire(with = zero)]
    pub voters: Option<u8>,
    /// Images that may wait for one receiver.
    #[wire(with = zero)]
    pub inbox_images_max: Option<u64>,
    /// Their bytes.
    #[wire(with = zero)]
    pub inbox_bytes_max: Option<u64>,
}
