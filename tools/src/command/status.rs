//! `helio status`: prints the state of the nodes, and the cluster's health.

use std::collections::BTreeMap;

use admin::access::connect::{self, Nodes};
use admin::inboxes::order::StoppedPool;
use admin::inboxes::{history, retention};
use admin::routing::case_misses::CaseMiss;
use admin::status::health;
use admin::status::repair::RepairEstimate;
use admin::status::survey::{self, STATUS_TIMEOUT, Survey, collect_bounded, free_bytes, sum};
use admin::text::numbers::{counted, grouped};
use admin::text::utc_time::now_ms;
use clap::Args;
use heliograph::health::{Health, HealthIssue};
use heliograph::{Client, Histories, Options, Retention};
use proto::ids::NodeId;
use proto::versions::Version;

use crate::terminal::exit::Failure;
use crate::terminal::table::Table;

#[derive(Args, Debug)]
#[command(after_help = "\
The main columns are:
  state    down or slow: other nodes serve its receivers; gone: they also copy its images;
           silent: it did not answer; heals: it recovers lost log entries, and cannot vote yet;
           rot: it replaces a corrupt part of its log, so check its disk
  applied  the last log entry that the node has applied
  share    its share of the receivers
  room     free space for images; an image of this size always fits

The last lines say what limits the rate if images queue, what the cluster would survive, and whether it is healthy. \
The exit code is 0 if a majority of the voters answered. Before you stop a node, ask `helio cluster can-stop`.

Examples:
  helio status
  helio status --nodes 10.0.0.1:7400 --json

Manual: docs/operate/monitoring.md")]
pub struct StatusArguments {
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// Asks and prints. Fails unless a majority of the voters runs.
pub fn run(arguments: &StatusArguments) -> Result<(), Failure> {
    let options = connect::pinned_options(&arguments.nodes)?;
    let survey = collect_bounded(&options);
    let histories = health::histories(&options, &survey);
    let mut client = newest_node(&options, &survey);
    let routes = client.as_mut().and_then(|client| client.routes().ok()).unwrap_or_default();
    let stopped = client.as_mut().and_then(|client| StoppedPool::find_all(client).ok()).unwrap_or_default();
    let misses: Vec<CaseMiss<'_>> = routes.iter().flat_map(CaseMiss::all_of).collect();
    if arguments.json {
        let mut report = health::json_of(&survey, histories.as_ref());
        report["case_misses"] = misses.iter().map(CaseMiss::json).collect();
        report["stopped_pools"] = stopped.iter().map(StoppedPool::json).collect();
        say!("{report:#}");
    } else {
        print(&survey, histories.as_ref(), &misses, &stopped);
    }
    Ok(survey.verdict()?)
}

/// A client of the node with the newest state.
fn newest_node(options: &Options, survey: &Survey) -> Option<Client> {
    let (address, _) = survey.nodes.get(&survey.newest()?.node)?;
    survey::client_for_node(options, address, STATUS_TIMEOUT)
}

/// Says which version is enabled, and which each node runs.
fn versions(survey: &Survey, enabled: Version) -> String {
    let mut nodes: BTreeMap<Option<Version>, Vec<String>> = BTreeMap::new();
    for node in survey.all() {
        nodes.entry(survey.version(node)).or_default().push(node.to_string());
    }
    if nodes.keys().eq([&Some(enabled)]) {
        return format!("version {enabled} on all nodes");
    }
    let each = nodes.into_iter().rev().map(|(version, nodes)| {
        let version = version.map_or("unknown".to_owned(), |version| version.to_string());
        format!("{version} on {}", nodes.join(" "))
    });
    format!("version {}; the cluster uses {enabled}", each.collect::<Vec<_>>().join(", "))
}

fn text_of_history(all: &Histories) -> String {
    let (images, bytes) = history::total(&all.inboxes);
    let lost = if all.damaged > 0 { format!(", {} lost", grouped(all.damaged)) } else { String::new() };
    let default = retention::text_of(Some(Retention::new(Some(all.default_ms), None)));
    format!(
        "history: {}, {}{lost}; by default an inbox {default}",
        counted(images, "received image"),
        counted(bytes, "byte")
    )
}

fn print(survey: &Survey, histories: Option<&Histories>, misses: &[CaseMiss<'_>], stopped: &[StoppedPool]) {
    if let Some(newest) = survey.newest() {
        let leader = survey.leader().map_or("none".to_owned(), |leader| leader.to_string());
        say!("cluster {}  leader {leader}  term {}  committed {}", newest.cluster, newest.term.0, newest.committed);
        if !survey.has_majority() {
            say!("{}", minority(survey));
        }
        say!(
            "{}, {}, {} accepted and not yet acknowledged",
            counted(newest.clients, "registered name"),
            counted(newest.sessions, "session"),
            counted(newest.undelivered, "image")
        );
        say!("{}", versions(survey, survey.enabled().unwrap_or_default()));
        if let Some((node, &until_ms)) = survey.keys.iter().min_by_key(|(_, until_ms)| **until_ms) {
            let days = until_ms.saturating_sub(now_ms()) / 86_400_000;
            let remedy = if days < 30 { ": make new ones with `helio keys renew`" } else { "" };
            say!("keys expire in {days} days, that of {node} first{remedy}");
        }
        if newest.under_replicated > 0 {
            let copies = newest.settings.copies.unwrap_or_default();
            say!(
                "stored images: {} of them on fewer than {copies} nodes: being copied",
                grouped(newest.under_replicated)
            );
        }
        if let Some(line) = survey.repair().and_then(RepairEstimate::text) {
            say!("{line}");
        }
        if let Some(images) = survey.copies_down().filter(|images| *images > 0) {
            say!("stored images: {} of them with a copy on a node that is down", grouped(images));
        }
        if let Some(all) = histories {
            say!("{}", text_of_history(all));
        }
        if let Some(memory) = survey.findings().memory() {
            say!(
                "memory: images take {} % of {}, idempotency keys {} % of {}",
                memory.image_percent(),
                indicatif::HumanBytes(memory.image_bytes_max),
                memory.key_percent(),
                indicatif::HumanBytes(memory.key_bytes_max)
            );
        }
    }
    let mut table = Table::new(&[
        "node",
        "state",
        "role",
        "term",
        "applied",
        "committed",
        "share",
        "images",
        "image bytes",
        "room",
        "segments",
        "log bytes",
        "address",
    ]);
    for node in survey.all() {
        table.row(row(survey, node));
    }
    if !survey.all().is_empty() {
        say!("{}", table.render());
    }
    for remark in remarks(survey) {
        say!("{remark}");
    }
    for miss in misses {
        say!("{}", miss.text());
    }
    for pool in stopped {
        say!("{}", pool.text());
    }
    for (link, issue) in survey.links() {
        let state =
            if issue.is_empty() { "accepts images".to_owned() } else { format!("{issue}; see `helio link list`") };
        say!("link {link}: {state}");
    }
    // Without any answer, the error lists them.
    for silent in survey.silent.iter().filter(|_| !survey.nodes.is_empty()) {
        say!("{} does not answer: {}", silent.address, silent.reason);
    }
    for member in survey.ring.members().iter().filter(|_| survey.has_majority()) {
        let node = member.node;
        let client = &member.client_address;
        let peer = &member.peer_address;
        match (member.up, survey.nodes.contains_key(&node)) {
            (true, false) => say!(
                "{node} counts as up, but is not reached at {client} from here; if it should be, check its advertise_client"
            ),
            (false, true) => say!(
                "{node} runs, but counts as down; if that lasts, the other nodes may not reach it at {peer}: check its \
                 advertise_peer"
            ),
            _ => {}
        }
    }
    if !survey.nodes.is_empty() {
        print_verdict(&survey.health());
    }
}

/// Prints the last line, which begins with the state, and has the worst issue.
fn print_verdict(health: &Health) {
    let mut refused = health.refused.iter().map(|refused| format!("{}; {}", refused.reason(), refused.remedy()));
    let worst = match health.troubles.first() {
        Some(worst) => Some(format!(": {}; {}", worst.reason(), worst.remedy())),
        None => refused.next().map(|text| format!(", but {text}")),
    };
    for text in refused.rev() {
        say!("{text}");
    }
    for issue in health.troubles.iter().skip(1).rev().filter(|issue| !is_remarked(issue)) {
        say!("{}; {}", issue.reason(), issue.remedy());
    }
    if let Some(bottleneck) = &health.bottleneck {
        say!("{}; {}", bottleneck.reason(), bottleneck.remedy());
    }
    say!("the cluster {}", health.survives);
    say!("{}{}", health.state.word(), worst.unwrap_or_default());
}

/// Whether a line of its own has reported this issue already, with more detail.
fn is_remarked(issue: &HealthIssue) -> bool {
    use HealthIssue::{CountsAsDown, FewCopies, KeyExpires, LateScrub, LinkFails, Silent, Slow};
    matches!(
        issue,
        CountsAsDown { .. }
            | FewCopies { .. }
            | KeyExpires { .. }
            | LateScrub { .. }
            | LinkFails { needs_reset: false, .. }
            | Silent { .. }
            | Slow { .. }
    )
}

/// What the table has no column for: slow and far nodes, several drives, and late scrubs.
fn remarks(survey: &Survey) -> Vec<String> {
    let mut remarks = Vec::new();
    let issues = survey.health().troubles;
    for node in survey.all() {
        if survey.is_slow(node) {
            let slow =
                issues.iter().find(|issue| matches!(issue, HealthIssue::Slow { node: slow, .. } if *slow == node));
            let reason = slow.map_or_else(|| format!("{node} is much slower than the others"), HealthIssue::reason);
            let remedy = slow.map(|slow| format!("; {}", slow.remedy())).unwrap_or_default();
            remarks.push(format!(
                "{reason}, and gets no new images, receivers or leadership until it has recovered{remedy}"
            ));
        }
        if !survey.is_slow(node) && survey.ring.member(node).is_some_and(|member| member.far && member.up) {
            let measured = survey.round_trip(node).map(|time| format!(" (a round trip takes {} ms)", time.as_millis()));
            let measured = measured.unwrap_or_default();
            remarks.push(format!("{node} is far from the others{measured}, so it leads, stores and serves last"));
        }
        let Some((_, status)) = survey.nodes.get(&node) else { continue };
        for drive in status.drives.iter().filter(|_| status.drives.len() > 1) {
            let stored = grouped(drive.image_bytes);
            let free = grouped(drive.free_bytes);
            remarks.push(format!("{node} stores {stored} image bytes in {}, with room for {free}", drive.path));
        }
        if status.scrub_seconds > 0 {
            remarks.push(format!(
                "{node} takes {} s to scrub its images, longer than its setting scrub_seconds; raise that",
                grouped(status.scrub_seconds)
            ));
        }
    }
    remarks
}

/// Says that only a minority answered, so the table may be out of date.
fn minority(survey: &Survey) -> String {
    let (answered, all) = survey.voters();
    let names: Vec<String> = survey.nodes.keys().map(NodeId::to_string).collect();
    let verb = if names.len() == 1 { "answers" } else { "answer" };
    format!(
        "no majority: {answered} of {}; only {} {verb}; the figures may be out of date",
        counted(all as u64, "voter"),
        names.join(" ")
    )
}

fn row(survey: &Survey, node: NodeId) -> Vec<String> {
    let member = survey.ring.member(node);
    let state = match member {
        // Without a majority the ring may be out of date, so the state of a silent node is unknown.
        Some(_) if !survey.has_majority() && !survey.nodes.contains_key(&node) => "?",
        Some(member) if member.up && survey.is_slow(node) => "slow",
        Some(member) if member.up => "up",
        Some(_) if survey.is_gone(node) => "gone",
        Some(_) => "down",
        None => "-",
    };
    let share = format!("{:.1}%", survey.share(node) * 100.0);
    let address = member.map(|member| member.client_address.clone()).unwrap_or_default();
    let mut cells = vec![node.to_string(), state.to_owned()];
    match survey.nodes.get(&node) {
        Some((_, status)) => cells.extend([
            match (status.is_repairing_log, status.is_log_corrupt) {
                (true, _) => "heals".to_owned(),
                (false, true) => format!("{}, rot", status.role),
                (false, false) => status.role.to_string(),
            },
            status.term.0.to_string(),
            status.applied.to_string(),
            status.committed.to_string(),
            share,
            grouped(sum(status, |core| core.images)),
            grouped(sum(status, |core| core.image_bytes)),
            grouped(free_bytes(status)),
            status.log_segments.to_string(),
            grouped(status.log_bytes),
        ]),
        None => {
            cells.extend(["silent", "-", "-", "-"].map(str::to_owned));
            cells.push(share);
            cells.extend(["-", "-", "-", "-", "-"].map(str::to_owned));
        }
    }
    cells.push(address);
    cells
}

#[cfg(test)]
mod tests {
    use proto::client::{DriveStatus, NodeStatus};
    use proto::ids::RingEpoch;
    use proto::ring::{Member, Ring};
    use serde_json::json;

    use super::*;

    #[test]
    fn without_a_majority_the_copies_on_silent_nodes_count_as_down() {
        let mut survey = Survey::default();
        survey.ring = Ring::new(RingEpoch(1), [1, 2, 3].map(NodeId).map(Member::new).to_vec());
        for (node, expected) in [(1, 7), (2, 0)] {
            let status = NodeStatus { stored: vec![(NodeId(3), 7)], ..NodeStatus::default() };
            survey.nodes.insert(NodeId(node), (String::new(), status));
            assert_eq!(survey.copies_down(), Some(expected));
        }
    }

    #[test]
    fn slow_nodes_several_drives_and_late_scrubs_are_shown() {
        let drive = |path: &str| DriveStatus { path: path.to_owned(), image_bytes: 1000, free_bytes: 5 };
        let mut survey = Survey::default();
        survey.ring = Ring::new(RingEpoch(1), [1, 2].map(NodeId).map(Member::new).to_vec());
        for (node, drives, scrub_seconds) in [(1, vec![drive("/a")], 0), (2, vec![drive("/b"), drive("/c")], 900)] {
            let status = NodeStatus { drives, scrub_seconds, slow: vec![NodeId(1)], ..NodeStatus::default() };
            survey.nodes.insert(NodeId(node), (String::new(), status));
            survey.conditions.insert(NodeId(node), Default::default());
        }
        let remarks = remarks(&survey);
        let parts = ["n1 is much slower", "image bytes in /b, with room for 5", "in /c", "n2 takes 900 s to scrub"];
        assert_eq!(remarks.len(), parts.len(), "{remarks:?}");
        assert!(remarks.iter().zip(parts).all(|(remark, part)| remark.contains(part)), "{remarks:?}");
        assert_eq!([1, 2].map(|node| row(&survey, NodeId(node))[1].clone()), ["slow", "up"]);
        let nodes = &survey.json()["nodes"];
        assert_eq!((&nodes[0]["slow"], &nodes[1]["slow"]), (&json!(true), &json!(false)));
        assert_eq!(nodes[0]["drives"], json!([{ "path": "/a", "image_bytes": 1000, "room_bytes": 5 }]));
        assert_eq!((&nodes[0]["late_scrub_seconds"], &nodes[1]["late_scrub_seconds"]), (&json!(null), &json!(900)));
    }
}
