//! Predicts what a node will do with the files of its consensus group at its next start. It runs the real startup code,
//! so both report the same result in the same words.

use std::time::Duration;

use proto::ids::{CoreAddress, CoreId, Incarnation, LogIndex, NodeId, ObjectId};
use proto::timelines::TimelinePosition;
use proto::versions::Version;

use crate::group::Group;
use crate::group::consensus::RecoveryPlan;
use crate::group::log::SEGMENT_BYTES_DEFAULT;
use crate::group::membership::identity::{IdentityError, IdentityState, NodeIdentity};
use crate::io::events::{Now, Ticket};
use crate::io::limits::TICK;
use crate::io::start::{GroupOnDisk, ShardConfig, ShardStartError, StartMode};

/// What the next start will do with the files of the group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartForecast {
    /// What the node will do.
    pub plan: RecoveryPlan,
    /// Damaged snapshots that it will not use, ascending.
    pub unusable_snapshots: Vec<LogIndex>,
}

impl StartForecast {
    /// What a group found at its start, and what it will do about it. Call it before the group's first turn.
    pub(crate) fn from_group(group: &Group) -> StartForecast {
        let Some(running) = group.running() else {
            return StartForecast { plan: RecoveryPlan::Bootstrap, unusable_snapshots: Vec::new() };
        };
        StartForecast { plan: running.manager.recovery_plan(), unusable_snapshots: running.snapshots.unusable() }
    }
}

/// Judges the files as a start of `node` with `cores` cores does. Only reads.
///
/// Also returns the bytes that each core should have, ascending. On an error, the node refuses to start.
pub fn forecast(
    node: NodeId,
    cores: u16,
    start: &GroupOnDisk<'_>,
) -> Result<(StartForecast, Vec<(CoreId, ObjectId)>), ShardStartError> {
    let group = Group::new(offline_config(node, cores), start, None, Now::default(), Ticket(1), &mut Vec::new())?;
    let expected = group.running().map(|running| running.expected_objects(node)).unwrap_or_default();
    Ok((StartForecast::from_group(&group), expected))
}

/// What a rejoin will do with the files. The directory is set aside, and the node asks to rejoin with a new one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RejoinPlan {
    /// The node asks to rejoin: its directory is empty, or it asked earlier and got no answer.
    Asks,
    /// The directory is set aside first, for this reason.
    SetsAside(ShardStartError),
    /// The directory is intact, but is set aside anyway.
    Usable,
    /// The node rejoined earlier, with this incarnation, and its directory is usable. The request to rejoin may be left
    /// over.
    Admitted(Incarnation),
    /// The node refuses to start, and changes nothing.
    Refuses(ShardStartError),
    /// The node refuses, since the directory is that of the only voter of a cluster, which nobody can admit again.
    OnlyVoter,
}

/// Judges the files as a start that rejoins does. Only reads.
pub fn forecast_rejoin(start: &GroupOnDisk<'_>) -> RejoinPlan {
    let is_empty = start.segments.is_empty() && start.rounds.is_empty();
    let identity = match start.identity.as_deref().map(NodeIdentity::decode) {
        None if is_empty && start.vote.is_none() && start.snapshots.is_empty() => return RejoinPlan::Asks,
        None => return RejoinPlan::SetsAside(ShardStartError::amnesia("the identity file is missing")),
        Some(Ok(identity)) => identity,
        Some(Err(error @ IdentityError::Version { .. })) => return RejoinPlan::Refuses(ShardStartError::new(error)),
        Some(Err(error)) => return RejoinPlan::SetsAside(ShardStartError::amnesia(error)),
    };
    let membership = match &identity.state {
        IdentityState::Empty if start.segments.is_empty() && !is_empty => return RejoinPlan::Asks,
        IdentityState::Empty => {
            return RejoinPlan::SetsAside(ShardStartError::amnesia("it does not belong to a cluster yet"));
        }
        IdentityState::Member(membership) => membership,
    };
    if membership.voters == [identity.node] {
        return RejoinPlan::OnlyVoter;
    }
    let config = offline_config(identity.node, identity.cores);
    match Group::new(config, start, None, Now::default(), Ticket(1), &mut Vec::new()) {
        Ok(_) if membership.incarnation > Incarnation(1) => RejoinPlan::Admitted(membership.incarnation),
        Ok(_) => RejoinPlan::Usable,
        Err(error) if error.is_amnesia => RejoinPlan::SetsAside(error),
        Err(error) => RejoinPlan::Refuses(error),
    }
}

/// The record of each image that the node holds according to these files. Empty if they are unusable, or have no
/// timelines. A rejoin then cannot count the images that the cluster has lost.
pub fn held_images(start: GroupOnDisk<'_>) -> Vec<TimelinePosition> {
    let Some(Ok(identity)) = start.identity.as_deref().map(NodeIdentity::decode) else { return Vec::new() };
    let node = identity.node;
    let config = offline_config(identity.node, identity.cores);
    let start = GroupOnDisk { identity: Some(NodeIdentity { has_diverged: false, ..identity }.encode()), ..start };
    let group = Group::new(config, &start, None, Now::default(), Ticket(1), &mut Vec::new());
    group.ok().and_then(|group| Some(group.running()?.held_images(node))).unwrap_or_default()
}

/// The smallest configuration that is enough to judge files.
pub(crate) fn offline_config(node: NodeId, cores: u16) -> ShardConfig {
    ShardConfig {
        address: CoreAddress { node, core: CoreId(0) },
        cores,
        entropy: [1; 4],
        copy_id: 0,
        members: Vec::new(),
        copies: 0,
        image_bytes_max: 1 << 20,
        segment_bytes: SEGMENT_BYTES_DEFAULT,
        cache_bytes: 1 << 20,
        reserve_bytes: 0,
        upload_idle_timeout: TICK,
        session_idle_timeout: Duration::from_millis(1),
        drives_only: false,
        scrub_stretches: false,
        scrub_period: Duration::ZERO,
        copy_bytes_per_second: 0,
        memory_bytes: 1 << 30,
        start_mode: StartMode::Bootstrap,
        version: Version::CURRENT,
    }
}
