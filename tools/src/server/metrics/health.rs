//! The metrics of the cluster's health, and of this node's faults.

use std::collections::BTreeMap;
use std::fmt;

use admin::status::health::snake_case;
use heliograph::health::{Bottleneck, Health, HealthState};
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use proto::condition::NodeCondition;
use proto::refusal::Refusal;

use super::gauges::{gauge, signed};

/// Writes the cluster's health. With `is_partial`, only this node was asked.
pub fn verdict(page: &mut DescriptorEncoder<'_>, health: &Health, is_partial: bool) -> fmt::Result {
    let mut states = page.encode_descriptor(
        "health",
        "1 for the cluster's state: healthy, degraded (images are accepted, but something needs attention) \
             or stopped (none are). With more than nine members, take the worst of all nodes.",
        None,
        MetricType::Gauge,
    )?;
    for state in [HealthState::Healthy, HealthState::Degraded, HealthState::Stopped] {
        states.encode_family(&[("state", state.word())])?.encode_gauge(&i64::from(state == health.state))?;
    }
    let mut counts: BTreeMap<&str, i64> = BTreeMap::new();
    for issue in &health.troubles {
        *counts.entry(issue.kind()).or_default() += 1;
    }
    let mut kinds = page.encode_descriptor(
        "troubles",
        "The cluster's health issues, by kind. `helio status` gives the remedy for each.",
        None,
        MetricType::Gauge,
    )?;
    for (kind, count) in counts {
        kinds.encode_family(&[("kind", kind)])?.encode_gauge(&count)?;
    }
    if is_partial {
        return Ok(());
    }
    let help = "1 for the kind of thing that limits the cluster's rate while images queue: core, leader, drive, port, \
             network, receiver, senders or unknown. `helio status` says where. Absent with more than nine members.";
    let mut kinds = page.encode_descriptor("bottleneck", help, None, MetricType::Gauge)?;
    for kind in Bottleneck::KINDS {
        let is_found = health.bottleneck.as_ref().is_some_and(|found| found.kind() == kind);
        kinds.encode_family(&[("kind", kind)])?.encode_gauge(&i64::from(is_found))?;
    }
    gauge(
        page,
        "survives_nodes",
        "How many more nodes may be lost at once, so that every image keeps a copy and a majority of the \
             voters runs. Absent with more than nine members.",
        health.survives.nodes as u64,
    )?;
    let help = "Whether the cluster survives the loss of a whole zone.";
    health.survives.zone.map_or(Ok(()), |zone| gauge(page, "survives_zone", help, zone.into()))
}

pub fn faults(page: &mut DescriptorEncoder<'_>, condition: &NodeCondition) -> fmt::Result {
    let all = [
        ("drives_failed", "Drives of the node on which reads or writes fail.", condition.failed_drives.len() as u64),
        ("log_unreadable", "Whether the node fails to read its log or a snapshot.", condition.is_log_unreadable.into()),
        ("images_unreadable", "Images that the node cannot read.", condition.unreadable),
        ("images_stranded", "Images that the node cannot read, and that no other node can supply.", condition.stranded),
        ("images_in_one_zone", "Images in the cluster whose copies are all in one zone.", condition.in_one_zone),
    ];
    let memory = condition.memory.into_iter().flat_map(|memory| {
        [
            ("memory_image_bytes", "Memory that waiting images take on each node.", memory.image_bytes),
            (
                "memory_image_limit_bytes",
                "The memory for waiting images at which new ones are refused.",
                memory.image_bytes_max,
            ),
            ("memory_key_bytes", "Memory that sessions and idempotency keys take on each node.", memory.key_bytes),
            (
                "memory_key_limit_bytes",
                "The memory for idempotency keys at which new ones are refused.",
                memory.key_bytes_max,
            ),
        ]
    });
    all.into_iter().chain(memory).try_for_each(|(name, help, value)| gauge(page, name, help, value))?;
    stalls(page, condition)?;
    refusals(page, condition)?;
    discards(page, condition)
}

fn stalls(page: &mut DescriptorEncoder<'_>, condition: &NodeCondition) -> fmt::Result {
    let stages = [
        ("upload", condition.stalled_uploads),
        ("delivery", condition.stalled_deliveries),
        ("relay", condition.stalled_relays),
    ];
    let help = "Work at this node (upload, delivery, or relay over a link) that has made no progress for 10 s, \
             although all nodes that it needs are up.";
    let mut gauges = page.encode_descriptor("stalled", help, None, MetricType::Gauge)?;
    stages
        .into_iter()
        .try_for_each(|(stage, count)| gauges.encode_family(&[("stage", stage)])?.encode_gauge(&signed(count)))
}

fn refusals(page: &mut DescriptorEncoder<'_>, condition: &NodeCondition) -> fmt::Result {
    let help = "How often the node and its gateway have refused requests in the last five minutes, by reason. One \
             attempt may count several times. The usual reasons are not_permitted, no_space, unknown_receiver, \
             bad_request, image_too_large, wrong_seal, different_bytes, busy, wrong_cluster and version_unsupported.";
    let mut gauges = page.encode_descriptor("recent_refusals", help, None, MetricType::Gauge)?;
    for refusal in Refusal::ALL {
        let times =
            condition.recent_refusals.iter().find(|(other, _)| *other == refusal).map_or(0, |(_, times)| *times);
        gauges.encode_family(&[("reason", snake_case(refusal))])?.encode_gauge(&signed(times))?;
    }
    Ok(())
}

fn discards(page: &mut DescriptorEncoder<'_>, condition: &NodeCondition) -> fmt::Result {
    let help = "Messages that the node has discarded, which loses no image. Most reasons are routine, but \
             queue_full shows overload, and member_ignored, misrouted and malformed show a bug.";
    let mut counters = page.encode_descriptor("messages_discarded", help, None, MetricType::Counter)?;
    for (reason, messages) in condition.discarded.iter() {
        counters
            .encode_family(&[("reason", reason.as_str())])?
            .encode_counter::<NoLabelSet, u64, u64>(&messages, None)?;
    }
    Ok(())
}
