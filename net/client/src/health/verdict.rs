//! Finds the troubles of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use proto::client::RelayStatus;
use proto::ids::NodeId;
use proto::links::link_of;
use proto::reasons::Reason;
use proto::ring::Member;

use super::findings::Findings;
use super::trouble::{Slowness, State, Trouble};

/// A key that expires within so many days is a trouble.
const KEY_DAYS: u64 = 30;
/// The same for the authority. Replacing it means new keys on all machines.
pub const AUTHORITY_DAYS: i64 = 180;
/// From here on, a share of the memory is a trouble.
const MEMORY_PERCENT: u64 = 80;

/// All of them, the worst first. A cause comes before what follows from it.
pub(super) fn troubles(found: &Findings<'_>) -> Vec<Trouble> {
    let mut troubles = Vec::from_iter(stop(found));
    // One cluster's members say nothing about the nodes of another.
    let Some(newest) = found.newest().filter(|_| !found.is_mixed) else { return troubles };
    let damaged = newest.damaged + found.census().map_or(0, |census| census.damaged_retained);
    troubles.extend((damaged > 0).then_some(Trouble::Damaged { images: damaged }));
    troubles.extend(found.members().flat_map(|member| of_data(found, member)));
    troubles.extend(found.members().filter_map(|member| absence(found, member)));
    troubles.extend(found.members().flat_map(|member| of_running(found, member)));
    // These say better why images wait.
    let is_cause = |trouble: &Trouble| trouble.state() == State::Stopped || matches!(trouble, Trouble::Stranded { .. });
    if !troubles.iter().any(is_cause) {
        troubles.extend(found.members().filter_map(|member| stall(found, member)));
    }
    let has_few = found.census().is_some_and(|census| usize::from(census.copies_min) < found.copies());
    if newest.few_copies > 0 {
        troubles.push(Trouble::FewCopies { images: newest.few_copies });
    } else if has_few && found.members().all(|member| member.up) {
        troubles.push(Trouble::FewNodes { copies: found.copies() });
    }
    if let Some(memory) = found.memory() {
        troubles
            .extend((MEMORY_PERCENT..100).contains(&memory.image_percent()).then_some(Trouble::ImageMemory { memory }));
        troubles.extend((memory.key_percent() >= MEMORY_PERCENT).then_some(Trouble::KeyMemory { memory }));
    }
    troubles.extend(of_zones(found));
    troubles.extend(newest.slow.iter().filter_map(|node| slowness(found, *node)));
    for trouble in small_packets(found) {
        // Its answer to the status has large packets, too.
        let is_effect = |other: &Trouble| matches!(other, Trouble::Silent { .. }) && other.node() == trouble.node();
        troubles.insert(troubles.iter().position(is_effect).unwrap_or(troubles.len()), trouble);
    }
    let late = found.statuses().filter(|status| status.scrub_seconds > 0);
    troubles.extend(late.map(|status| Trouble::LateScrub { node: status.node, seconds: status.scrub_seconds }));
    troubles.extend(failing_links(found));
    let key = found.key_days.iter().filter(|(_, days)| **days < KEY_DAYS).min_by_key(|(_, days)| **days);
    troubles.extend(key.map(|(&node, &days)| Trouble::KeyExpires { node, days }));
    let authority = found.authority_days.filter(|days| *days < AUTHORITY_DAYS);
    troubles.extend(authority.map(|days| Trouble::AuthorityExpires { days: u64::try_from(days).ok() }));
    troubles
}

/// Why no image is accepted.
pub(super) fn stop(found: &Findings<'_>) -> Option<Trouble> {
    let voters = found.voters().count();
    // A node that the asker cannot reach may still serve the others, and one without a weight stores what no other can.
    let able = found.members().filter(|member| member.up && !found.is_full(member.node)).count();
    let copies = found.copies();
    if found.newest().is_none() && !found.is_forming {
        Some(Trouble::NoAnswer)
    } else if found.is_mixed {
        Some(Trouble::MixedClusters)
    } else if voters == 0 {
        Some(Trouble::NotFormed)
    } else if !found.has_majority() {
        Some(Trouble::NoMajority { answered: found.voters().filter(|voter| found.runs(voter)).count(), voters })
    } else if !found.has_leader() {
        Some(Trouble::NoLeader)
    } else if let Some(memory) = found.memory().filter(|memory| memory.image_percent() >= 100) {
        Some(Trouble::ImageMemory { memory })
    } else if found.statuses().any(|status| status.leader == status.node && found.is_log_full(status.node))
        && found.voters().all(|voter| !found.runs(voter) || found.is_log_full(voter.node))
    {
        Some(Trouble::CannotStore { able: 0, copies })
    } else {
        (able < copies).then_some(Trouble::CannotStore { able, copies })
    }
}

/// What threatens the data that a node has.
fn of_data(found: &Findings<'_>, member: &Member) -> Vec<Trouble> {
    let node = member.node;
    let mut troubles = Vec::new();
    troubles.extend(found.contradicted_by(node).map(|by| Trouble::Contradicted { node, by: by.to_vec() }));
    if let Some(condition) = found.condition(node) {
        // Before the stranded images, whose remedy is drastic.
        let (forbidden, failed): (Vec<_>, Vec<_>) =
            condition.failed_drives.iter().partition(|drive| drive.is_forbidden && !drive.is_retired);
        troubles.extend(forbidden.iter().map(|drive| Trouble::FileForbidden { node, path: drive.file.clone() }));
        troubles.extend((condition.stranded > 0).then_some(Trouble::Stranded { node, images: condition.stranded }));
        for drive in failed {
            troubles.push(if drive.is_incomplete && !drive.is_retired && !drive.is_late {
                Trouble::FilesAbsent { node, path: drive.path.clone() }
            } else {
                Trouble::FailedDrive { node, drive: drive.clone(), images: found.repairs(node) }
            });
        }
        let paths = condition.missing_files.clone();
        troubles.extend((!paths.is_empty()).then_some(Trouble::FilesDeleted { node, paths }));
        troubles.extend(condition.shortages.iter().map(|what| Trouble::Shortage { node, what: what.clone() }));
        // A shortage keeps the log from growing, too, and says better why.
        troubles.extend((condition.is_log_full && condition.shortages.is_empty()).then_some(Trouble::LogFull { node }));
        troubles.extend(condition.is_log_unreadable.then_some(Trouble::LogUnreadable { node }));
    }
    troubles
}

fn absence(found: &Findings<'_>, member: &Member) -> Option<Trouble> {
    let node = member.node;
    let images = found.stored(node);
    if found.contradicted_by(node).is_some() {
        None // Starting it again would be the wrong remedy.
    } else if found.runs(member) {
        (!member.up).then_some(Trouble::CountsAsDown { node })
    } else if found.is_gone(node) {
        Some(Trouble::Gone { node })
    } else if member.up || !found.has_majority() {
        Some(Trouble::Silent { node, images })
    } else {
        Some(Trouble::Down { node, images })
    }
}

/// What keeps a node that answers from doing its part.
fn of_running(found: &Findings<'_>, member: &Member) -> Vec<Trouble> {
    let node = member.node;
    let Some(status) = found.status(node) else { return Vec::new() };
    let condition = found.condition(node);
    let unreadable = condition.map_or(0, |condition| condition.unreadable);
    let fetched = unreadable.saturating_sub(condition.map_or(0, |condition| condition.stranded));
    let repairs = found.repairs(node);
    let unreached: Vec<_> = found.unreached(node).collect();
    let all = [
        (!unreached.is_empty()).then_some(Trouble::Cut { node, unreached }),
        found.is_full(node).then_some(Trouble::Full { node }),
        (fetched > 0).then_some(Trouble::Unreadable { node, images: fetched }),
        (repairs > unreadable).then_some(Trouble::Repairing { node, images: repairs }),
        status.healing.then_some(Trouble::Healing { node }),
        status.log_rotten.then_some(Trouble::LogCorrupt { node }),
        found.is_behind(member).then_some(Trouble::Behind { node }),
    ];
    all.into_iter().flatten().collect()
}

fn stall(found: &Findings<'_>, member: &Member) -> Option<Trouble> {
    let condition = found.condition(member.node)?;
    let uploads = condition.stalled_uploads;
    let deliveries = condition.stalled_deliveries;
    let relays = condition.stalled_relays;
    (uploads > 0 || deliveries > 0 || relays > 0).then_some(Trouble::Stalled {
        node: member.node,
        uploads,
        deliveries,
        relays,
    })
}

fn slowness(found: &Findings<'_>, node: NodeId) -> Option<Trouble> {
    let cause = match found.condition(node) {
        Some(condition) if condition.is_flapping => Slowness::Flapping,
        Some(condition) if condition.has_slow_port => Slowness::Port,
        _ => Slowness::Machine,
    };
    found.status(node).map(|_| Trouble::Slow { node, cause })
}

/// Both ends of a pair report it. The node in the most pairs is the likely cause.
fn small_packets(found: &Findings<'_>) -> Vec<Trouble> {
    let mut pairs: BTreeMap<NodeId, BTreeSet<NodeId>> = BTreeMap::new();
    for node in found.members().map(|member| member.node) {
        let peers = found.condition(node).into_iter().flat_map(|condition| &condition.small_packets);
        for &peer in peers.filter(|peer| found.member(**peer).is_some()) {
            pairs.entry(node).or_default().insert(peer);
            pairs.entry(peer).or_default().insert(node);
        }
    }
    let mut troubles = Vec::new();
    while let Some(node) = pairs.iter().max_by_key(|(_, peers)| peers.len()).map(|(node, _)| *node) {
        troubles.extend(pairs.remove(&node).map(|peers| Trouble::SmallPackets { node, peers: Vec::from_iter(peers) }));
        pairs.retain(|_, peers| {
            peers.remove(&node);
            !peers.is_empty()
        });
    }
    troubles
}

/// Why the loss of a zone would not be survived, if several are named.
pub(super) fn of_zones(found: &Findings<'_>) -> Vec<Trouble> {
    let mut troubles = Vec::new();
    let zones = found.zones();
    if zones.len() < 2 {
        return troubles;
    }
    let nodes: Vec<_> = found.members().filter(|member| member.zone.is_empty()).map(|member| member.node).collect();
    troubles.extend((!nodes.is_empty()).then_some(Trouble::NoZone { nodes }));
    let storing: BTreeSet<&str> = found.takers().map(|member| member.zone.as_str()).collect();
    let copies = found.copies();
    troubles.extend((copies < 2 || storing.len() < 2).then_some(Trouble::OneZoneStores { copies }));
    let images = found.census().map_or(0, |census| census.in_one_zone);
    troubles.extend((images > 0).then_some(Trouble::CopiesInOneZone { images }));
    let voting: Vec<&str> = found.voters().map(|voter| voter.zone.as_str()).collect();
    let voters = voting.len();
    for zone in zones {
        let inside = voting.iter().filter(|other| **other == zone).count();
        troubles.extend((2 * inside >= voters).then(|| Trouble::VotersInOneZone { zone: zone.into(), inside, voters }));
    }
    troubles
}

/// Two nodes may send one outbox: the one that gets through counts.
fn failing_links(found: &Findings<'_>) -> Vec<Trouble> {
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
    links.into_iter().map(|(link, needs_reset)| Trouble::LinkFails { link: link.to_owned(), needs_reset }).collect()
}
