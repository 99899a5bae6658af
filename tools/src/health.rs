//! Whether a cluster is healthy, degraded or stopped, why, and what to do. Every key may read this, so it names no inbox.

use client::Options;
use proto::client::NodeStatus;
use proto::ids::NodeId;
use serde::Serialize;
use serde_json::{Value, json};

use crate::moment::now_ms;
use crate::survey::{Survey, glance, room_bytes};
use crate::table::counted;

/// A key that expires within so many days is a trouble.
const KEY_DAYS: u64 = 30;
/// A node with less room counts as full.
const ROOM_BYTES_MIN: u64 = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    Healthy,
    /// It accepts images, but something needs attention.
    Degraded,
    /// It accepts no images.
    Stopped,
}

#[derive(Debug, Serialize)]
pub struct Trouble {
    pub state: State,
    pub reason: String,
    pub remedy: String,
}

#[derive(Debug, Serialize)]
pub struct Health {
    pub state: State,
    /// The worst first.
    pub troubles: Vec<Trouble>,
}

/// The state of the cluster, as `helio status --json` prints it.
pub fn report(options: &Options) -> Value {
    json_of(&glance(options))
}

/// The survey with its health.
pub fn json_of(survey: &Survey) -> Value {
    let mut report = survey.json();
    report["health"] = json!(Health::of(survey));
    report
}

impl State {
    pub fn word(self) -> &'static str {
        ["healthy", "degraded", "stopped"][self as usize]
    }
}

impl Health {
    pub fn of(survey: &Survey) -> Health {
        let mut troubles: Vec<Trouble> = stop(survey).into_iter().collect();
        if let Some(lost) = survey.newest().map(|newest| newest.damaged).filter(|lost| *lost > 0) {
            let remedy =
                "`helio peek` shows them in each inbox: have them sent again, and receive or drop the damaged ones";
            troubles.push(degraded(format!("no node has the bytes of {} any more", counted(lost, "image")), remedy));
        }
        troubles.extend(survey.all().into_iter().filter_map(|node| of_node(survey, node)));
        if let Some(few) = survey.newest().map(|newest| newest.few_copies).filter(|few| *few > 0) {
            let remedy = "wait while the nodes copy them; if the number stays, give the nodes more room";
            troubles.push(degraded(format!("too few nodes store {}", counted(few, "image")), remedy));
        }
        for (link, _) in survey.links().into_iter().filter(|(_, trouble)| !trouble.is_empty()) {
            troubles.push(degraded(format!("images do not get to the cluster {link}"), "`helio link list` says why"));
        }
        if let Some((node, until_ms)) = survey.keys.iter().min_by_key(|(_, until_ms)| **until_ms) {
            let days = until_ms.saturating_sub(now_ms()) / 86_400_000;
            let reason = format!("the key of {node} expires in {}", counted(days, "day"));
            troubles.extend((days < KEY_DAYS).then(|| degraded(reason, "make new ones with `helio keys renew`")));
        }
        Health { state: troubles.first().map_or(State::Healthy, |worst| worst.state), troubles }
    }
}

/// Why no image is accepted.
fn stop(survey: &Survey) -> Option<Trouble> {
    let stopped = |reason, remedy: &str| Some(Trouble { state: State::Stopped, reason, remedy: remedy.to_owned() });
    let (answered, voters) = survey.voters();
    let Some(newest) = survey.newest() else {
        return stopped("no node answers".to_owned(), "start the nodes, or check their addresses");
    };
    if voters == 0 {
        return stopped("the cluster has not formed yet".to_owned(), "start every initial member");
    }
    if !survey.has_majority() {
        return stopped(format!("only {answered} of {voters} voting nodes can be reached"), "start the others");
    }
    if survey.verdict().is_err() {
        return stopped("the nodes belong to different clusters".to_owned(), "`helio status` says which");
    }
    if survey.leader().is_none() {
        return stopped("the nodes have no leader".to_owned(), "if that lasts, check the network between them");
    }
    // A node that this machine cannot reach may still serve the others.
    let members = survey.ring.members().iter().filter(|member| member.weight > 0 && !survey.is_gone(member.node));
    let is_full = |node| survey.nodes.get(&node).is_some_and(|(_, status)| is_full(status));
    let able = members.clone().filter(|member| member.up && !is_full(member.node)).count();
    let needed = usize::from(newest.settings.copies.unwrap_or(1)).min(members.count());
    if able < needed {
        let reason = format!("an image needs {needed} copies, but only {} can store one", counted(able as u64, "node"));
        return stopped(reason, "start the nodes that are down, or make room on those that are full");
    }
    None
}

/// The worst that is wrong with a node.
fn of_node(survey: &Survey, node: NodeId) -> Option<Trouble> {
    let (is_up, id) = (survey.ring.member(node)?.up, node.0);
    let stored = survey.newest()?.stored.iter().find(|(other, _)| *other == node).map_or(0, |(_, images)| *images);
    let held = if stored > 0 { format!(", with copies of {}", counted(stored, "image")) } else { String::new() };
    let start = format!("start it again. If its machine is lost, `helio cluster remove {id}` makes new copies at once");
    let (reason, remedy) = match survey.nodes.get(&node).map(|(_, status)| status) {
        None if survey.is_gone(node) => (
            "has been down for long".to_owned(),
            format!("start it again, or remove it with `helio cluster remove {id}`"),
        ),
        None if is_up || !survey.has_majority() => {
            (format!("does not answer{held}"), "start it again, or check the network to it".to_owned())
        }
        None => (format!("is down{held}"), start),
        Some(status) => {
            let (reason, remedy) = ailment(survey, status, is_up)?;
            (reason.to_owned(), remedy.to_owned())
        }
    };
    Some(degraded(format!("{node} {reason}"), remedy))
}

/// What is wrong with a node that answers, and the remedy.
fn ailment(survey: &Survey, status: &NodeStatus, is_up: bool) -> Option<(&'static str, &'static str)> {
    let all = [
        (!is_up, "runs, but counts as down", "if that lasts, check that the other nodes reach its advertise_peer"),
        (is_full(status), "has no room for images", "receive or drop images, or give it a larger disk"),
        (status.healing, "is recovering log entries and cannot vote yet", "wait, and check its disk"),
        (status.log_rotten, "has found corruption in its log", "it replaces that by itself; check its disk"),
        (survey.is_slow(status.node), "is much slower than the others", "check its disks and the load on its machine"),
        (status.scrub_seconds > 0, "checks its images too rarely", "raise its scrub_seconds, or add drives"),
    ];
    all.into_iter().find(|(is_so, ..)| *is_so).map(|(_, reason, remedy)| (reason, remedy))
}

fn is_full(status: &NodeStatus) -> bool {
    room_bytes(status) < ROOM_BYTES_MIN
}

fn degraded(reason: String, remedy: impl Into<String>) -> Trouble {
    Trouble { state: State::Degraded, reason, remedy: remedy.into() }
}

#[cfg(test)]
mod tests {
    use proto::client::CoreStatus;
    use proto::ids::RingEpoch;
    use proto::members::Settings;
    use proto::ring::{Member, Ring};

    use super::*;

    /// Three nodes with 7 images each, of which these answer and those are recorded as down.
    fn survey(answering: &[u64], down: &[u64]) -> Survey {
        let mut survey = Survey::default();
        let member = |id| Member { up: !down.contains(&id), voter: true, ..Member::new(NodeId(id)) };
        survey.ring = Ring::new(RingEpoch(1), [1, 2, 3].map(member).to_vec());
        for &id in answering {
            let status = NodeStatus {
                node: NodeId(id),
                leader: NodeId(1),
                cores: vec![CoreStatus { room_bytes: 1 << 30, ..CoreStatus::default() }],
                settings: Settings { copies: Some(2), ..Settings::default() },
                stored: [1, 2, 3].map(|id| (NodeId(id), 7)).to_vec(),
                ..NodeStatus::default()
            };
            survey.nodes.insert(NodeId(id), (String::new(), status));
        }
        survey
    }

    fn check(survey: &Survey, expected: &str) {
        let health = Health::of(survey);
        let reasons: Vec<&str> = health.troubles.iter().map(|trouble| trouble.reason.as_str()).collect();
        assert_eq!(format!("{}: {}", health.state.word(), reasons.join("; ")), expected);
    }

    #[test]
    fn missing_nodes_degrade_and_then_stop_the_cluster() {
        check(&survey(&[1, 2, 3], &[]), "healthy: ");
        check(&survey(&[1, 2], &[]), "degraded: n3 does not answer, with copies of 7 images");
        check(&survey(&[1, 2], &[3]), "degraded: n3 is down, with copies of 7 images");
        check(&survey(&[1, 2, 3], &[3]), "degraded: n3 runs, but counts as down");
        check(&survey(&[], &[]), "stopped: no node answers");
        let alone = survey(&[1], &[]);
        assert_eq!((Health::of(&alone).state, alone.copies_down()), (State::Stopped, Some(7)));
        assert_eq!(survey(&[1, 2], &[]).copies_down(), Some(0), "the others still count on it");
    }

    #[test]
    fn cluster_with_damaged_images_is_not_healthy() {
        let mut survey = survey(&[1, 2, 3], &[]);
        survey.nodes.values_mut().for_each(|(_, status)| status.damaged = 2);
        check(&survey, "degraded: no node has the bytes of 2 images any more");
    }

    #[test]
    fn full_nodes_degrade_and_then_stop_the_cluster() {
        let mut survey = survey(&[1, 2, 3], &[]);
        let fill = |survey: &mut Survey, id| survey.nodes.get_mut(&NodeId(id)).expect("it answers").1.cores.clear();
        fill(&mut survey, 2);
        check(&survey, "degraded: n2 has no room for images");
        fill(&mut survey, 3);
        let full = "n2 has no room for images; n3 has no room for images";
        check(&survey, &format!("stopped: an image needs 2 copies, but only 1 node can store one; {full}"));
    }
}
