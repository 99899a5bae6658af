//! `helio cluster`: changes a running cluster.

mod arguments;
mod elections;
mod maintenance;
mod selftest;
#[cfg(feature = "engine")]
mod take_back;

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use admin::access::connect::{self, Nodes, StallMonitor};
use admin::inboxes::limit_changes::{GRACE, explain_cluster_limits, explain_default_retention, postponed_of};
use admin::inboxes::rules;
use admin::settings;
use admin::status::survey;
use admin::text::numbers::counted;
use heliograph::health::{StopBlocker, fewer_copies_without};
use heliograph::{Client, Rules};
use proto::client::NodeStatus;
use proto::cluster_change::{ClusterChange, ClusterSettings, LeaveMode, SeatChange};
use proto::ids::NodeId;
use proto::ring::Member;
use proto::versions::Version;
use serde_json::{Value, json};

pub use self::arguments::ClusterCommand;
use self::arguments::ClusterSetArguments;
use crate::terminal::exit::{Cause, Failure};
use crate::terminal::limit_changes::{self, LimitStart, note_grace};
use crate::terminal::notices::{self, Stderr, warn_if_outdated};
use crate::terminal::table::Table;

/// How often the progress of a drain is polled.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Tells the operator what may still name a removed node. The cluster can see none of it.
const AFTER_REMOVAL: &str = "\
If its machine is retired, see to these (docs/operate/recovery.md):
  - Run `systemctl disable --now heliograph` there before you delete its data, or it may form a second cluster.
  - Take its address out of the cluster's DNS name, load balancers, and Prometheus's targets.
  - Give new addresses to clients that list addresses, and to links. Python and TypeScript learn none by themselves.
  - Change `join` in each node.toml that names it.
  - Check that the other nodes' certificates have the names that clients use, and revoke this node's key.";

/// Runs the subcommand.
pub fn run(command: &ClusterCommand) -> Result<(), Failure> {
    match command {
        ClusterCommand::List { nodes, json } => status_of(nodes).map(|status| list(&status, *json)),
        ClusterCommand::Elections(arguments) => elections::run(arguments),
        ClusterCommand::Set(arguments) => set(arguments),
        ClusterCommand::Plan { node, weight, nodes, json } => {
            status_of(nodes).map(|status| plan(&status, NodeId(*node), *weight, *json))
        }
        ClusterCommand::Drain { node, nodes } => drain(nodes, NodeId(*node)),
        ClusterCommand::Remove { node, lose, nodes } => remove(nodes, NodeId(*node), *lose),
        ClusterCommand::Gone { node, nodes } => gone(nodes, NodeId(*node)),
        ClusterCommand::CanStop { node, wait: None, nodes } => maintenance::can_stop(nodes, NodeId(*node)),
        ClusterCommand::CanStop { node, wait: Some(seconds), nodes } => {
            maintenance::wait_until_it_can_stop(nodes, NodeId(*node), Duration::from_secs(*seconds))
        }
        ClusterCommand::GiveUp { node, yes, nodes } => maintenance::give_up(nodes, NodeId(*node), *yes),
        #[cfg(feature = "engine")]
        ClusterCommand::TakeBack { directories, nodes } => take_back::run(nodes, directories),
        ClusterCommand::SelfTest(arguments) => selftest::run(arguments),
        ClusterCommand::Upgraded { nodes } => upgraded(nodes),
    }
}

/// Changes settings, if any are given, and shows them all.
fn set(arguments: &ClusterSetArguments) -> Result<(), Failure> {
    let ClusterSetArguments { node, weight, zone, nodes, json, .. } = arguments;
    let (_monitor, mut client) = connect::monitored(nodes, &Stderr)?;
    let mut wanted = arguments.settings.change();
    let limits = Rules { max_images: wanted.inbox_images_max, max_bytes: wanted.inbox_bytes_max, ..Rules::default() };
    let mut loss = explain_cluster_limits(&mut client, limits, &Stderr)?;
    if let Some(for_ms) = arguments.retain_for {
        explain_default_retention(&mut client, for_ms, &mut loss, &Stderr)?;
    }
    let start = limit_changes::confirm(loss, arguments.yes)?;
    if start == LimitStart::AfterGrace {
        wanted = ClusterSettings { inbox_images_max: None, inbox_bytes_max: None, ..wanted };
    }
    let repair_rate_min = match arguments.repair_rate_min {
        Some(rate) => client.set_repair_rate_min(rate).map(|()| rate)?,
        None => {
            survey::collect_quickly(&connect::options(nodes)?).repair().map_or(0, |repair| repair.bytes_per_second_min)
        }
    };
    if wanted != ClusterSettings::default() {
        client.change_cluster(ClusterChange::Set(wanted))?;
    }
    if let Some(node) = *node {
        let seat = SeatChange { node: NodeId(node), weight: *weight, zone: zone.clone() };
        client.change_cluster(ClusterChange::Seat(seat))?;
    }
    if start == LimitStart::AfterGrace {
        client.postpone_limits(None, limits, GRACE)?;
    }
    let retain_ms = match arguments.retain_for {
        Some(for_ms) => client.retain_by_default(Duration::from_millis(for_ms)).map(|()| for_ms)?,
        None => client.histories()?.default_ms,
    };
    let NodeStatus { settings: known, .. } = client.status()?;
    warn_if_outdated(&mut client);
    // The node that answers may not have applied the change yet.
    let shown = settings::named(&settings::changed(&known, &wanted));
    let shown = shown.into_iter().map(|(name, value)| (name, value.unwrap_or_default()));
    if *json {
        say!("{}", Value::from_iter(shown.chain([("retain_for_ms", retain_ms), ("repair_rate_min", repair_rate_min)])));
    } else {
        for (name, value) in shown {
            say!("{:<17}{value}", name.replace('_', "-"));
        }
        say!(
            "{:<17}{}",
            "retain-for",
            if retain_ms == 0 { "off".to_owned() } else { rules::format_duration(retain_ms) }
        );
        say!(
            "{:<17}{}",
            "repair-rate-min",
            if repair_rate_min == 0 { "off".to_owned() } else { repair_rate_min.to_string() }
        );
    }
    if let Some(postponed) = postponed_of(&mut client, None)? {
        note!("For every inbox, {}.", rules::text_of_postponed(&postponed));
        note_grace(postponed.begins_in);
    }
    Ok(())
}

/// Prints the members, their places, and how many images they store.
fn list(status: &NodeStatus, is_json: bool) {
    let rows = status.ring.members().iter().zip(status.ring.shares());
    if is_json {
        let node = |(member, (node, share)): (&Arc<Member>, (NodeId, f64))| {
            json!({
                "node": node.0, "up": member.up, "leaving": member.leaving != LeaveMode::No, "voter": member.voter,
                "weight": member.weight, "zone": member.zone, "share": share, "images": stored(status, node),
                "client": member.client_address, "peer": member.peer_address,
            })
        };
        return say!("{}", json!({ "nodes": rows.map(node).collect::<Vec<_>>() }));
    }
    let mut table = Table::new(&["node", "state", "votes", "weight", "zone", "share", "images", "address"]);
    for (member, (node, share)) in rows {
        let state = match (member.leaving, member.up) {
            (LeaveMode::No, true) => "up",
            (LeaveMode::No, false) => "down",
            (_, true) => "leaving",
            (_, false) => "leaving, down",
        };
        table.row(vec![
            node.to_string(),
            state.to_owned(),
            if member.voter { "yes" } else { "no" }.to_owned(),
            member.weight.to_string(),
            if member.zone.is_empty() { "-".to_owned() } else { member.zone.clone() },
            percent(share),
            stored(status, node).to_string(),
            member.client_address.clone(),
        ]);
    }
    say!("{}", table.render());
}

/// How many images a node stores.
fn stored(status: &NodeStatus, node: NodeId) -> u64 {
    status.stored.iter().find(|(other, _)| *other == node).map_or(0, |&(_, images)| images)
}

fn percent(share: f64) -> String {
    format!("{:.1}%", share * 100.0)
}

/// Shows what a change of a node's weight would move, or of a node that joins or leaves.
fn plan(status: &NodeStatus, node: NodeId, weight: u8, is_json: bool) {
    let ring = &status.ring;
    let member = ring.member(node).cloned().unwrap_or_else(|| Member { weight: 0, ..Member::new(node) });
    let then = ring.with(ring.epoch(), Member { weight, ..member });
    let now = |node| ring.shares().find(|(other, _)| *other == node).map_or(0.0, |(_, share)| share);
    let moved: f64 = then.shares().map(|(node, share)| (share - now(node)).max(0.0)).sum();
    let copied = if weight == 0 { stored(status, node) } else { 0 };
    if weight == 0 {
        warn_of_fewer_copies(status, node);
    }
    if is_json {
        let row = |(node, share): (NodeId, f64)| json!({ "node": node.0, "share": now(node), "share_then": share });
        let rows: Vec<_> = then.shares().map(row).collect();
        say!("{}", json!({ "nodes": rows, "clients_moved": moved, "images_copied": copied }));
        return;
    }
    let mut table = Table::new(&["node", "share", "then"]);
    for (node, share) in then.shares() {
        table.row(vec![node.to_string(), percent(now(node)), percent(share)]);
    }
    say!("{}", table.render());
    say!("{} of the receivers move to another node, and {} to be copied", percent(moved), are_counted(copied, "image"));
}

fn are_counted(count: u64, what: &str) -> String {
    format!("{} {}", counted(count, what), if count == 1 { "has" } else { "have" })
}

fn status_of(nodes: &Nodes) -> Result<NodeStatus, Failure> {
    let (_monitor, mut client) = connect::monitored(nodes, &Stderr)?;
    let status = client.status()?;
    warn_if_outdated(&mut client);
    Ok(status)
}

/// Removes a node, and waits until it is no member any more.
fn remove(nodes: &Nodes, node: NodeId, lose: bool) -> Result<(), Failure> {
    let (_monitor, mut client) = connect::monitored(nodes, &Stderr)?;
    let leaving = if lose { LeaveMode::Anyway } else { LeaveMode::Safely };
    let at_risk = if lose { last_copies_on(nodes, node) } else { None };
    client.change_cluster(ClusterChange::Leave(node, leaving))?;
    if let Some(obstacle) = at_risk {
        note!("warning: node {node} is given up, although {obstacle}");
        note!("Keep its volumes: `helio cluster take-back` brings such images back.");
    }
    let mut printed = String::new();
    loop {
        let status = client.status()?;
        let Some(member) = status.ring.member(node) else {
            say!("node {node} is removed");
            note!("{AFTER_REMOVAL}");
            return Ok(());
        };
        // The node that answers may not have applied the change yet.
        let text = match stored(&status, node) {
            _ if member.leaving == LeaveMode::No => String::new(),
            0 if member.voter => "another node gets its vote".to_owned(),
            0 => String::new(),
            images => format!("{} left on node {node}", counted(images, "image")),
        };
        if !text.is_empty() && text != printed {
            note!("{text}");
            printed = text;
        }
        thread::sleep(DRAIN_POLL_INTERVAL);
    }
}

fn warn_of_fewer_copies(status: &NodeStatus, node: NodeId) {
    if let (Some(now), Some(then)) = (status.settings.copies, fewer_copies_without(status, node)) {
        note!(
            "warning: removing node {node} lowers the copies of each new image from {now} to {then}, unless you have set \
             their number. To keep them, add a node first, or let a lost one rejoin."
        );
    }
}

/// What is lost with a node that is down. One that runs hands its images over.
fn last_copies_on(nodes: &Nodes, node: NodeId) -> Option<StopBlocker> {
    let survey = maintenance::survey(nodes).ok()?;
    if survey.ring.member(node)?.up { None } else { StopBlocker::for_losing(&survey.findings(), node) }
}

fn drain(nodes: &Nodes, node: NodeId) -> Result<(), Failure> {
    let (_monitor, mut client) = connect::monitored(nodes, &Stderr)?;
    check_successor(&client.status()?, node)?;
    let seat = SeatChange { node, weight: Some(0), zone: None };
    client.change_cluster(ClusterChange::Seat(seat))?;
    let mut printed = 0;
    loop {
        let status = client.status()?;
        check_successor(&status, node)?;
        let NodeStatus { ring, under_replicated, .. } = status;
        // The node that answers may not have applied the change yet.
        let is_known = ring.member(node).is_some_and(|member| member.weight == 0);
        if is_known && under_replicated == 0 {
            say!("node {node} is drained: other nodes serve its receivers and store its images; it can be stopped");
            return Ok(());
        }
        if under_replicated > 0 && under_replicated != printed {
            note!("{} to be copied", counted(under_replicated, "image"));
            printed = under_replicated;
        }
        thread::sleep(DRAIN_POLL_INTERVAL);
    }
}

/// Checks that another node takes copies. Otherwise no image counts as lacking one, although this node may have the
/// only one.
fn check_successor(status: &NodeStatus, node: NodeId) -> Result<(), Failure> {
    let takes_copies =
        |member: &Arc<Member>| member.node != node && member.weight > 0 && !status.gone.contains(&member.node);
    if status.ring.members().iter().any(takes_copies) {
        return Ok(());
    }
    let remedy = "add a node, or give one a weight with `helio cluster set --node ID --weight 1`";
    Err(Failure::new(
        Cause::Refused,
        format!("node {node} cannot be drained, since no other node takes its images: {remedy}"),
    ))
}

fn upgraded(nodes: &Nodes) -> Result<(), Failure> {
    let _monitor = StallMonitor::start(nodes, notices::print)?;
    Client::new(connect::verified_options(nodes)?)?.change_cluster(ClusterChange::Require(Version::CURRENT))?;
    say!("version {} is enabled", Version::CURRENT);
    Ok(())
}

fn gone(nodes: &Nodes, node: NodeId) -> Result<(), Failure> {
    let (_monitor, mut client) = connect::monitored(nodes, &Stderr)?;
    client.change_cluster(ClusterChange::Gone(node))?;
    let left = client.status()?.under_replicated;
    say!("node {node} is not expected back; {} to be copied, see `helio status`", counted(left, "image"));
    Ok(())
}
