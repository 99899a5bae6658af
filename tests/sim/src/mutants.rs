//! Mutation testing: plants deliberate bugs in `logic`, and searches for seeds that catch them.

use std::ops::Range;

pub use heliograph::working::WorkerMutant;
pub use logic::io::mutant::Mutant;
use logic::io::mutant::with_tiny_pages;

use crate::faults::{Fault, FaultMask};
use crate::scenario::{Run, RunLimits, plan};
use crate::schedules::cuts::NetworkCut;
use crate::schedules::half_broken::Defect;
use crate::schedules::take_back::CopyLoss;
use crate::shrink::{Violation, try_planned, try_run, try_with};
pub use crate::users::pipeline::worker::with_worker_mutant;
use crate::world::WorldPlan;

/// They need schedules that are seldom drawn: tests of `logic` have them.
pub const CAUGHT_BY_LOGIC: [Mutant; 8] = [
    Mutant::KeysWander,
    Mutant::EraseStopsAtGaps,
    Mutant::InputWithoutResult,
    Mutant::VotersTwice,
    Mutant::ReadyWithFormerIncarnation,
    Mutant::SessionOfOthers,
    Mutant::SnapshotTorn,
    Mutant::SettledBeforeRoot,
];

/// Seeds within which each mutant must be caught.
pub const SEEDS_MAX: u64 = 400;

/// A mutant that was caught.
#[derive(Clone, Debug)]
pub struct Caught {
    /// The seed that caught it.
    pub seed: u64,
    /// Seeds run until then.
    pub seeds: u64,
    /// The violation.
    pub failure: Violation,
}

/// The mutant of that name.
pub fn by_name(name: &str) -> Option<Mutant> {
    Mutant::ALL.into_iter().find(|mutant| mutant.name() == name)
}

/// Faults without which a mutant would seldom do harm: its runs have them in every phase.
pub fn focus(mutant: Mutant) -> FaultMask {
    FaultMask::of(match mutant {
        Mutant::GatherDifferentBytes => &[Fault::Twins],
        Mutant::SessionOfOthers => &[Fault::Rude],
        Mutant::AckUnclamped => &[Fault::AckAhead],
        Mutant::ReadyWithFormerIncarnation => &[Fault::Emptied],
        Mutant::TruncateCorruption | Mutant::TruncateUncertain | Mutant::VoteWhileHealing | Mutant::HealTooEarly => {
            &[Fault::LogRot, Fault::Kill]
        }
        Mutant::LeapOverCorruption => &[Fault::LogRot, Fault::SnapshotRot, Fault::Kill],
        Mutant::SnapshotTorn | Mutant::SnapshotForgetsImages | Mutant::InstallForgetsClaims => {
            &[Fault::Kill, Fault::Isolate, Fault::Overload]
        }
        Mutant::EmptiedVotes | Mutant::EmptiedRejoins | Mutant::RejoinVotes | Mutant::RejoinKeepsIncarnation => {
            &[Fault::Emptied]
        }
        Mutant::RejoinBeforeCommit => &[Fault::Emptied, Fault::Isolate],
        Mutant::AgeByWallClock | Mutant::GraceByWallClock | Mutant::DedupByLogTime => &[Fault::ClockJump],
        Mutant::SnapshotForgetsAttempts | Mutant::SnapshotForgetsEvents => &[Fault::Kill, Fault::Overload],
        Mutant::ConfirmOnFailedDrive => &[Fault::FailedDrive, Fault::Overload],
        Mutant::SettledBeforeRoot => &[Fault::FullDisk, Fault::Isolate, Fault::Kill, Fault::Overload],
        Mutant::AdmitOlder => &[Fault::Join],
        Mutant::DropIdleCopy => &[Fault::Clog],
        Mutant::MarkAheadOfAck => &[Fault::PowerAll],
        Mutant::BundleReportedBeforeSync => &[Fault::SlowDisk],
        Mutant::SkipBundledChecksum => &[Fault::ChangedFile],
        Mutant::AnswerFromOldState => &[Fault::Reopen],
        _ => &[],
    })
}

/// Whether a mutant does harm only between clusters.
fn needs_links(mutant: Mutant) -> bool {
    matches!(
        mutant,
        Mutant::ForwardArrivals
            | Mutant::LinkSessionExpires
            | Mutant::SessionOfRelay
            | Mutant::MarkAheadOfAck
            | Mutant::FinishedIsAccepted
            | Mutant::LinkRefusalIsFinal
    )
}

/// Whether a mutant does harm only in pools.
pub fn needs_pools(mutant: Mutant) -> bool {
    matches!(
        mutant,
        Mutant::StaleLease
            | Mutant::EndOvertakesRenewal
            | Mutant::RefundTwice
            | Mutant::RetryForAnyone
            | Mutant::SecondResult
            | Mutant::InputWithoutResult
            | Mutant::LeaseAgain
            | Mutant::DoneTakesFresh
            | Mutant::SnapshotForgetsAttempts
            | Mutant::AgeByWallClock
            | Mutant::GraceByWallClock
            | Mutant::CorrectionIgnored
            | Mutant::DedupByLogTime
    ) || needs_order(mutant)
}

/// Whether a mutant does harm only in ordered pools.
pub fn needs_order(mutant: Mutant) -> bool {
    matches!(
        mutant,
        Mutant::FinishOutOfTurn
            | Mutant::FormerOwnerFinishes
            | Mutant::KeyAtTwoWorkers
            | Mutant::RunSurvivesFailure
            | Mutant::RetryOvertaken
            | Mutant::StoppedKeyGoesOn
            | Mutant::MoveUnannounced
    )
}

/// Whether only readers, the watched folder or key users notice a mutant.
pub fn needs_visitors(mutant: Mutant) -> bool {
    matches!(
        mutant,
        Mutant::TrackTellsRefused
            | Mutant::AnySealPasses
            | Mutant::SearchSkips
            | Mutant::QueryWithoutBarrier
            | Mutant::RevokedStaysConnected
    )
}

/// Whether a mutant does harm only to bundles.
pub fn needs_bundles(mutant: Mutant) -> bool {
    matches!(mutant, Mutant::BundleReportedBeforeSync | Mutant::SkipBundledChecksum | Mutant::DissolveLosesImage)
}

/// The schedule that catches a mutant of history or of routes.
pub fn history_schedule(mutant: Mutant) -> Option<fn(&mut Run)> {
    Some(match mutant {
        Mutant::FreeWhileRetained | Mutant::FreeWhileForwarded => Run::history_outlasts_its_holders,
        Mutant::TrimKeepsBytes | Mutant::TrimByWallClock | Mutant::TimesAscend => Run::clocks_jump_over_history,
        Mutant::ForwardTwice | Mutant::ForwardSkips | Mutant::SourceBeforeSession => {
            Run::replay_is_stopped_and_repeated
        }
        Mutant::EvictInVain => Run::large_image_meets_a_small_history,
        Mutant::EraseInOtherInboxes => Run::forwarded_image_is_erased,
        Mutant::OutdatedRoute
        | Mutant::TakeOverLags
        | Mutant::RetryByTargets
        | Mutant::FullTargetSkipped
        | Mutant::TargetUnprotected
        | Mutant::TakeOverWithoutDefault
        | Mutant::LateRouteChange => |run| _ = run.route_changes_while_images_are_sent(),
        _ => return None,
    })
}

/// The schedule that catches a mutant of overload or of half-broken nodes.
fn network_schedule(mutant: Mutant) -> Option<fn(&mut Run)> {
    Some(match mutant {
        Mutant::AllRepeat => |run| run.backlog_only_queues(true),
        Mutant::AllSessionsRepeat => |run| run.keys_only_queue(true),
        Mutant::AllFrontsRepeat => Run::crowd_only_queues,
        Mutant::QuietStayQuiet => Run::lost_backlog_returns_at_once,
        Mutant::QuietIsAbandoned => Run::queued_images_are_not_abandoned,
        Mutant::KeepSilentConnections => |run| _ = run.node_is_half_broken(Defect::Forgotten, false),
        Mutant::KeepLargePackets => |run| _ = run.node_is_half_broken(Defect::WrongMtu, false),
        Mutant::PortUnjudged => |run| _ = run.node_is_half_broken(Defect::SlowPort, false),
        Mutant::PortUncompared => |run| _ = run.node_is_half_broken(Defect::SlowFromStart, false),
        Mutant::WithdrawWhileUploading => Run::image_behind_a_slow_upload_is_not_withdrawn,
        Mutant::StandbyOvertakes => Run::standby_takes_over,
        Mutant::LossUnjudged => Run::lossy_leader_is_avoided,
        Mutant::FarUnjudged => Run::far_leader_is_used_last,
        Mutant::BusyPortIsSlow => Run::full_port_is_not_slow,
        Mutant::FlapsUnjudged => |run| _ = run.node_is_half_broken(Defect::Flapping, false),
        _ => return None,
    })
}

/// Runs `Run::claim_comes_from_a_snapshot` in a world that makes many snapshots.
pub fn try_late_claim(seed: u64, mutant: Mutant) -> Result<(), Violation> {
    let limits = RunLimits { mutant, versions: false, links: false, pools: false, visitors: false, ..RunLimits::FULL };
    let schedule = |run: &mut Run| {
        *run = Run::new(WorldPlan { nodes: 3, cores: 1, segment_bytes: 16 << 10, ..plan(8 + seed, limits) });
        run.claim_comes_from_a_snapshot();
    };
    with_tiny_pages(|| try_with(seed, limits, schedule))
}

/// Runs seeds from `from` on until one fails with the mutant and passes without it, at most `seeds_max`.
pub fn hunt(mutant: Mutant, from: u64, seeds_max: u64) -> Option<Caught> {
    hunt_with(mutant, from..from + seeds_max, |seed, planted| failure_of(mutant, seed, planted))
}

fn hunt_with(mutant: Mutant, seeds: Range<u64>, run: impl Fn(u64, Mutant) -> Option<Violation>) -> Option<Caught> {
    seeds.zip(1..).find_map(|(seed, seeds)| {
        let failure = run(seed, mutant)?;
        if let Some(unrelated) = run(seed, Mutant::None) {
            let reason = unrelated.text.lines().next().unwrap_or_default();
            eprintln!("{}: seed {seed} also fails without the mutant: {reason}", mutant.name());
            return None;
        }
        Some(Caught { seed, seeds, failure })
    })
}

/// Runs the faults and the schedule that are meant for `mutant`, while `planted` is planted.
fn failure_of(mutant: Mutant, seed: u64, planted: Mutant) -> Option<Violation> {
    let limits = RunLimits {
        mutant: planted,
        focus: focus(mutant),
        links: needs_links(mutant),
        pools: needs_pools(mutant),
        visitors: needs_visitors(mutant),
        bundles: needs_bundles(mutant),
        order: needs_order(mutant),
        ..RunLimits::FULL
    };
    // A schedule expects that every node which joins is admitted.
    let scheduled = RunLimits { versions: false, ..limits };
    match mutant {
        Mutant::FollowUncompared | Mutant::OneContradicts => {
            try_with(4 * seed, scheduled, |run| run.one_node_is_rolled_back(30, 0)).err()
        }
        Mutant::DecidedDuringWalk => try_late_claim(seed, planted).err(),
        Mutant::TrackExpires => try_with(seed, scheduled, |run| run.track_outlasts_sessions(seed)).err(),
        Mutant::RepairsUntold => try_with(seed, scheduled, |run| run.audit(FaultMask::of(&[Fault::ChunkRot]))).err(),
        Mutant::CopiesStayInZone => try_with(seed, scheduled, |run| run.zones_are_named_while_images_wait()).err(),
        Mutant::CopiedBeforeSync => try_with(3 + 4 * seed, scheduled, |run| run.new_holder_has_a_slow_drive()).err(),
        Mutant::NoCheckpoints => try_with(4 * seed, scheduled, |run| run.one_node_is_rolled_back(3, 300)).err(),
        Mutant::CutLeaderStays | Mutant::StoreAcrossCut => {
            try_with(seed, scheduled, |run| run.cut_lasts(NetworkCut::FromLeader)).err()
        }
        Mutant::DeafReturns | Mutant::CutOffKeepsClients => {
            try_with(seed, scheduled, |run| run.cut_lasts(NetworkCut::DeafFollower)).err()
        }
        Mutant::ScrubForgetsCorruption => try_with(seed, scheduled, |run| run.log_of_leader_is_corrupted()).err(),
        Mutant::ReplacedIsLost => {
            let plan = WorldPlan { segment_bytes: 16 << 10, ..WorldPlan::quiet(seed, 3) };
            try_planned(plan, scheduled, |run| run.node_ends_while_its_log_is_replaced(false)).err()
        }
        Mutant::InstallDropsEntries => {
            let plan = WorldPlan { segment_bytes: 16 << 10, ..WorldPlan::quiet(seed, 3) };
            try_planned(plan, scheduled, Run::entries_overtake_a_fetched_snapshot).err()
        }
        Mutant::LowBandwidthLooksLossy => {
            let plan = WorldPlan { segment_bytes: 512 << 10, ..WorldPlan::quiet(seed, 3) };
            try_planned(plan, scheduled, Run::snapshot_arrives_at_low_bandwidth).err()
        }
        Mutant::LowBandwidthLooksCut | Mutant::FullProbes | Mutant::BeatsDisplaceEntries => {
            let plan = WorldPlan { segment_bytes: 4 << 20, ..WorldPlan::quiet(seed, 3) };
            try_planned(plan, scheduled, Run::log_arrives_at_low_bandwidth).err()
        }
        Mutant::CurrentAtOnce => {
            let plan = WorldPlan { segment_bytes: 16 << 10, ..WorldPlan::quiet(seed, 3) };
            try_planned(plan, scheduled, Run::node_that_catches_up_is_unfit).err()
        }
        _ if let Some(schedule) = network_schedule(mutant) => {
            try_planned(WorldPlan { cores: 3, ..WorldPlan::quiet(seed, 3) }, scheduled, schedule).err()
        }
        Mutant::DissolveLosesImage => {
            let plan = WorldPlan { has_bundles: true, ..WorldPlan::quiet(seed, 3) };
            try_planned(plan, scheduled, Run::bundles_dissolve_on_thin_lines).err()
        }
        Mutant::VotersOfFoundation => try_with(61 + 64 * seed, scheduled, |run| run.founder_starts_alone()).err(),
        Mutant::ReleaseUnjudged | Mutant::RemoveWhileNamed | Mutant::RemovedIncarnationAgain => {
            try_with(3 + 4 * seed, scheduled, |run| run.nodes_are_replaced_while_images_wait()).err()
        }
        Mutant::RejoinUnjudged | Mutant::RelyOnDownHolder | Mutant::RelyWithoutReading => {
            try_with(seed, scheduled, |run| run.volumes_go_missing(FaultMask::NONE)).err()
        }
        Mutant::ReleaseLastCopy => try_with(4 * seed, scheduled, |run| run.holder_leaves_beside_a_failed_drive()).err(),
        Mutant::LastHolderRemoved => {
            try_with(3 + 4 * seed, scheduled, |run| run.only_holder_dies_while_it_leaves()).err()
        }
        Mutant::SlowAmongEquals | Mutant::HedgeAmongEquals => {
            try_with(seed, scheduled, |run| run.all_nodes_are_slow(Fault::DyingDisk)).err()
        }
        // These seeds have lanes with little credit.
        Mutant::BusyIsSilent => {
            try_planned(WorldPlan::quiet(2 + 4 * seed, 3), scheduled, |run| run.drives_are_overloaded(&[4_000_000; 8]))
                .err()
        }
        Mutant::RepeatLeases => {
            try_planned(WorldPlan::quiet(seed, 3), scheduled, |run| run.workers_ask_once(&[Fault::Isolate])).err()
        }
        Mutant::RepairsUncounted => {
            try_planned(WorldPlan::quiet(seed, 3), scheduled, |run| run.take_back_follows_at_once(CopyLoss::ChunkFiles))
                .err()
        }
        Mutant::FreeByOldState => try_planned(WorldPlan::quiet(seed, 5), scheduled, Run::lagging_node_takes_back).err(),
        Mutant::RejoinUncounted => {
            try_planned(WorldPlan::quiet(seed, 3), scheduled, |run| run.take_back_follows_at_once(CopyLoss::Rejoin))
                .err()
        }
        Mutant::SlowLeaderStays => try_with(seed, scheduled, |run| run.one_node_is_slow(Fault::Pauses, true)).err(),
        Mutant::ErrorIsCorruption => try_with(seed, scheduled, |run| run.all_reads_fail(false)).err(),
        Mutant::UnscannedIsLost => try_with(seed, scheduled, |run| run.all_reads_fail(true)).err(),
        Mutant::ErrorIsNotHeld | Mutant::ForgetBadCopies => {
            try_with(seed, scheduled, |run| run.one_copy_is_corrupted_while_others_are_unreadable()).err()
        }
        Mutant::LogErrorIsCorruption => try_with(seed, scheduled, |run| run.log_is_unreadable()).err(),
        Mutant::GiveUpUnread => try_with(seed, scheduled, |run| run.operator_gives_up(true, true)).err(),
        Mutant::ScrubChasesSenders => try_with(seed, scheduled, |run| run.sender_outruns_the_scrub()).err(),
        // These seeds have a lone node with two drives.
        Mutant::ScrubEndsWithOneDrive | Mutant::NoSpaceWhileJoining => {
            try_planned(WorldPlan::quiet(1 + 5 * seed, 1), scheduled, |run| run.large_image_follows_small_ones()).err()
        }
        Mutant::ScrubStartsOver => try_with(seed, scheduled, |run| run.node_restarts_more_often_than_it_scrubs()).err(),
        // These seeds have two drives, and the last ones a single node.
        Mutant::YieldAtOnce => try_with(6 + 20 * seed, scheduled, |run| run.full_node_has_the_last_copy()).err(),
        Mutant::StayOnFailedDrive => try_with(6 + 20 * seed, scheduled, |run| run.drive_is_retired(false)).err(),
        Mutant::FreeOlderSlot => try_with(61 + 320 * seed, scheduled, |run| run.drive_is_retired(true)).err(),
        Mutant::OnlyErasedExtents
        | Mutant::ErasureNotedEarly
        | Mutant::SnapshotHidesErasures
        | Mutant::OverwriteNeighbour => try_with(seed, scheduled, Run::erased_bytes_go_despite_crashes).err(),
        _ if let Some(schedule) = history_schedule(mutant) => {
            with_tiny_pages(|| try_with(seed, scheduled, schedule)).err()
        }
        _ => try_run(seed, limits).err(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seed_that_fails_anyway_catches_no_mutant() {
        let run = |seed: u64, planted: Mutant| {
            if seed == 1 || planted != Mutant::None {
                Some(Violation { text: "wrong".to_owned(), trace: Vec::new() })
            } else {
                None
            }
        };
        assert_eq!(hunt_with(Mutant::AdmitOlder, 1..3, run).map(|caught| caught.seed), Some(2));
    }
}
