//! Derives a cluster's health issues from the nodes' reports.

use std::collections::{BTreeMap, BTreeSet};

use proto::client::RelayStatus;
use proto::ids::NodeId;
use proto::links::link_of;
use proto::reasons::Reason;
use proto::ring::Member;

use super::issue::{HealthIssue, HealthState, SlowCause};
use super::observations::Observations;
use super::removal::fewer_copies_without;

/// A key that expires within so many days is an issue.
const KEY_DAYS: u64 = 30;
/// An authority that expires within this many days is an issue. Replacing it means new keys on all machines.
pub const AUTHORITY_DAYS: i64 = 180;
/// A clock that is off by this many seconds is an issue.
const CLOCK_SECONDS: u64 = 60;
/// Memory use from this percentage on is an issue.
const MEMORY_PERCENT: u64 = 80;

/// All issues, the worst first. A cause comes before its effects.
pub(super) fn issues(found: &Observations<'_>) -> Vec<HealthIssue> {
    let mut issues = Vec::from_iter(stopping_issue(found));
    // One cluster's members say nothing about the nodes of another.
    if found.is_mixed {
        return issues;
    }
    let Some(newest) = found.newest() else { return issues };
    let damaged =
        newest.damaged + found.newest_condition().map_or(0, |newest_condition| newest_condition.damaged_retained);
    if damaged > 0 {
        issues.push(HealthIssue::Damaged { images: damaged });
    }
    issues.extend(found.members().flat_map(|member| data_issues(found, member)));
    issues.extend(found.members().filter_map(|member| absence(found, member)));
    issues.extend(found.members().flat_map(|member| runtime_issues(found, member)));
    // These say better why images wait.
    let is_cause =
        |issue: &HealthIssue| issue.state() == HealthState::Stopped || matches!(issue, HealthIssue::Stranded { .. });
    if !issues.iter().any(is_cause) {
        issues.extend(found.members().filter_map(|member| stall(found, member)));
    }
    let has_few = found
        .newest_condition()
        .is_some_and(|newest_condition| usize::from(newest_condition.copies_min) < found.copies());
    if newest.under_replicated > 0 {
        issues.push(HealthIssue::FewCopies { images: newest.under_replicated });
    } else if has_few && found.members().all(|member| member.up) {
        issues.push(HealthIssue::FewNodes { copies: found.copies() });
    }
    if let Some(memory) = found.memory() {
        if (MEMORY_PERCENT..100).contains(&memory.image_percent()) {
            issues.push(HealthIssue::ImageMemory { memory });
        }
        if memory.key_percent() >= MEMORY_PERCENT {
            issues.push(HealthIssue::KeyMemory { memory });
        }
    }
    issues.extend(zone_issues(found));
    issues.extend(newest.slow.iter().filter_map(|node| slowness(found, *node)));
    for issue in small_packets(found) {
        // A node's status reply needs large packets too, so this may be why the node is silent.
        let is_effect =
            |other: &HealthIssue| matches!(other, HealthIssue::Silent { .. }) && other.node() == issue.node();
        issues.insert(issues.iter().position(is_effect).unwrap_or(issues.len()), issue);
    }
    let late = found.statuses().filter(|status| status.scrub_seconds > 0);
    issues.extend(late.map(|status| HealthIssue::LateScrub { node: status.node, seconds: status.scrub_seconds }));
    issues.extend(failing_links(found));
    issues.extend(found.members().filter_map(|member| wrong_clock(found, member.node)));
    let key = found.key_days.iter().filter(|(_, days)| **days < KEY_DAYS).min_by_key(|(_, days)| **days);
    issues.extend(key.map(|(&node, &days)| HealthIssue::KeyExpires { node, days }));
    let authority = found.authority_days.filter(|days| *days < AUTHORITY_DAYS);
    issues.extend(authority.map(|days| HealthIssue::AuthorityExpires { days: u64::try_from(days).ok() }));
    issues
}

/// Why no image is accepted.
pub(super) fn stopping_issue(found: &Observations<'_>) -> Option<HealthIssue> {
    let voters = found.voters().count();
    // A node that the asker cannot reach may still serve the others, and one without a weight stores what no other can.
    let able = found.members().filter(|member| member.up && !found.is_full(member.node)).count();
    let copies = found.copies();
    if found.newest().is_none() && !found.is_forming {
        Some(HealthIssue::NoAnswer)
    } else if found.is_mixed {
        Some(HealthIssue::MixedClusters)
    } else if voters == 0 {
        Some(HealthIssue::NotFormed)
    } else if !found.has_majority() {
        Some(HealthIssue::NoMajority { answered: found.voters().filter(|voter| found.runs(voter)).count(), voters })
    } else if !found.has_leader() {
        Some(HealthIssue::NoLeader)
    } else if let Some(memory) = found.memory().filter(|memory| memory.image_percent() >= 100) {
        Some(HealthIssue::ImageMemory { memory })
    } else if found.statuses().any(|status| status.leader == status.node && found.is_log_full(status.node))
        && found.voters().all(|voter| !found.runs(voter) || found.is_log_full(voter.node))
    {
        Some(HealthIssue::CannotStore { able: 0, copies })
    } else if able < copies {
        Some(HealthIssue::CannotStore { able, copies })
    } else {
        None
    }
}

/// What threatens the data that a node has.
fn data_issues(found: &Observations<'_>, member: &Member) -> Vec<HealthIssue> {
    let node = member.node;
    let mut issues = Vec::new();
    issues.extend(found.contradicted_by(node).map(|by| HealthIssue::Contradicted { node, by: by.to_vec() }));
    if let Some(condition) = found.condition(node) {
        // Before the stranded images, whose remedy is drastic.
        let (forbidden, failed): (Vec<_>, Vec<_>) =
            condition.failed_drives.iter().partition(|drive| drive.is_forbidden && !drive.is_retired);
        issues.extend(forbidden.iter().map(|drive| HealthIssue::FileForbidden { node, path: drive.file.clone() }));
        if condition.stranded > 0 {
            issues.push(HealthIssue::Stranded { node, images: condition.stranded });
        }
        for drive in failed {
            issues.push(if drive.is_incomplete && !drive.is_retired && !drive.is_late {
                HealthIssue::FilesAbsent { node, path: drive.path.clone() }
            } else {
                HealthIssue::FailedDrive { node, drive: drive.clone(), images: found.repairs(node) }
            });
        }
        let paths = condition.missing_files.clone();
        if !paths.is_empty() {
            issues.push(HealthIssue::FilesDeleted { node, paths });
        }
        issues.extend(condition.shortages.iter().map(|what| HealthIssue::Shortage { node, what: what.clone() }));
        // A shortage keeps the log from growing, too, and says better why.
        if condition.is_log_full && condition.shortages.is_empty() {
            issues.push(HealthIssue::LogFull { node });
        }
        if condition.is_log_unreadable {
            issues.push(HealthIssue::LogUnreadable { node });
        }
    }
    issues
}

fn absence(found: &Observations<'_>, member: &Member) -> Option<HealthIssue> {
    let node = member.node;
    let images = found.stored(node);
    let is_needed = found.newest().is_some_and(|newest| fewer_copies_without(newest, node).is_some());
    if found.contradicted_by(node).is_some() {
        None // Starting it again would be the wrong remedy.
    } else if found.runs(member) {
        if member.up { None } else { Some(HealthIssue::CountsAsDown { node }) }
    } else if found.is_gone(node) {
        Some(HealthIssue::Gone { node, is_needed })
    } else if member.up || !found.has_majority() {
        Some(HealthIssue::Silent { node, images })
    } else {
        Some(HealthIssue::Down { node, images, is_needed })
    }
}

/// What keeps a node that answers from doing its part.
fn runtime_issues(found: &Observations<'_>, member: &Member) -> Vec<HealthIssue> {
    let node = member.node;
    let Some(status) = found.status(node) else { return Vec::new() };
    let condition = found.condition(node);
    let unreadable = condition.map_or(0, |condition| condition.unreadable);
    let fetched = unreadable.saturating_sub(condition.map_or(0, |condition| condition.stranded));
    let repairs = found.repairs(node);
    let unreached: Vec<_> = found.unreached(node).collect();
    let mut issues = Vec::new();
    if !unreached.is_empty() {
        issues.push(HealthIssue::Cut { node, unreached });
    }
    if found.is_full(node) {
        issues.push(HealthIssue::Full { node });
    }
    if fetched > 0 {
        issues.push(HealthIssue::Unreadable { node, images: fetched });
    }
    if repairs > unreadable {
        issues.push(HealthIssue::Repairing { node, images: repairs });
    }
    if status.is_repairing_log {
        issues.push(HealthIssue::RepairingLog { node });
    }
    if status.is_log_corrupt {
        issues.push(HealthIssue::LogCorrupt { node });
    }
    if found.is_behind(member) {
        issues.push(HealthIssue::Behind { node });
    }
    issues
}

fn stall(found: &Observations<'_>, member: &Member) -> Option<HealthIssue> {
    let condition = found.condition(member.node)?;
    let uploads = condition.stalled_uploads;
    let deliveries = condition.stalled_deliveries;
    let relays = condition.stalled_relays;
    if uploads == 0 && deliveries == 0 && relays == 0 {
        return None;
    }
    Some(HealthIssue::Stalled { node: member.node, uploads, deliveries, relays })
}

fn slowness(found: &Observations<'_>, node: NodeId) -> Option<HealthIssue> {
    let condition = found.condition(node);
    let paths = condition.and_then(|condition| condition.paths).unwrap_or_default();
    let cause = match condition {
        Some(condition) if condition.is_flapping => SlowCause::Flapping,
        Some(condition) if condition.has_slow_port => SlowCause::Port,
        _ if paths.loss_per_mille > 0 => SlowCause::Loss { per_mille: paths.loss_per_mille },
        _ if paths.jitter_us > 0 => SlowCause::Jitter { ms: paths.jitter_us / 1000 },
        _ if paths.added_delay_us > 0 => SlowCause::Delay { ms: paths.added_delay_us / 1000 },
        _ => SlowCause::Machine,
    };
    found.status(node).map(|_| HealthIssue::Slow { node, cause })
}

fn wrong_clock(found: &Observations<'_>, node: NodeId) -> Option<HealthIssue> {
    let seconds_ahead = found.condition(node)?.clock_ahead_ms / 1000;
    if seconds_ahead.unsigned_abs() < CLOCK_SECONDS {
        return None;
    }
    Some(HealthIssue::WrongClock { node, seconds_ahead })
}

/// Finds MTU problems. Both ends of a pair report them; the node in the most pairs is the likely cause.
fn small_packets(found: &Observations<'_>) -> Vec<HealthIssue> {
    let mut pairs: BTreeMap<NodeId, BTreeSet<NodeId>> = BTreeMap::new();
    for node in found.members().map(|member| member.node) {
        let peers = found.condition(node).into_iter().flat_map(|condition| &condition.small_packets);
        for &peer in peers.filter(|peer| found.member(**peer).is_some()) {
            pairs.entry(node).or_default().insert(peer);
            pairs.entry(peer).or_default().insert(node);
        }
    }
    let mut issues = Vec::new();
    while let Some(node) = pairs.iter().max_by_key(|(_, peers)| peers.len()).map(|(node, _)| *node) {
        issues
            .extend(pairs.remove(&node).map(|peers| HealthIssue::SmallPackets { node, peers: Vec::from_iter(peers) }));
        pairs.retain(|_, peers| {
            peers.remove(&node);
            !peers.is_empty()
        });
    }
    issues
}

/// Why the loss of a zone would not be survived, if several are named.
pub(super) fn zone_issues(found: &Observations<'_>) -> Vec<HealthIssue> {
    let mut issues = Vec::new();
    let zones = found.zones();
    if zones.len() < 2 {
        return issues;
    }
    let nodes: Vec<_> = found.members().filter(|member| member.zone.is_empty()).map(|member| member.node).collect();
    if !nodes.is_empty() {
        issues.push(HealthIssue::NoZone { nodes });
    }
    let storing: BTreeSet<&str> = found.storage_members().map(|member| member.zone.as_str()).collect();
    let copies = found.copies();
    if copies < 2 || storing.len() < 2 {
        issues.push(HealthIssue::OneZoneStores { copies });
    }
    let images = found.newest_condition().map_or(0, |newest_condition| newest_condition.in_one_zone);
    if images > 0 {
        issues.push(HealthIssue::CopiesInOneZone { images });
    }
    let voting: Vec<&str> = found.voters().map(|voter| voter.zone.as_str()).collect();
    let voters = voting.len();
    for zone in zones {
        let inside = voting.iter().filter(|other| **other == zone).count();
        if 2 * inside >= voters {
            issues.push(HealthIssue::VotersInOneZone { zone: zone.into(), inside, voters });
        }
    }
    issues
}

/// Finds links that relay nothing. Two nodes may send one outbox: the one that gets through counts.
fn failing_links(found: &Observations<'_>) -> Vec<HealthIssue> {
    let mut relays: BTreeMap<&str, &RelayStatus> = BTreeMap::new();
    for relay in found.statuses().flat_map(|status| &status.relays) {
        let known = relays.entry(&relay.outbox).or_insert(relay);
        if relay.up && !known.up {
            *known = relay;
        }
    }
    let mut links: BTreeMap<&str, bool> = BTreeMap::new();
    for relay in relays.into_values().filter(|relay| !relay.text.is_empty()) {
        if let Some(link) = link_of(&relay.outbox) {
            *links.entry(link).or_default() |= Reason::LinkNeedsReset.is_in(&relay.text);
        }
    }
    links.into_iter().map(|(link, needs_reset)| HealthIssue::LinkFails { link: link.to_owned(), needs_reset }).collect()
}
