//! The network between the nodes is cut: into two sides, in one direction, or completely. Five nodes have networks of their
//! own. Clients always reach all of them, even nodes that cannot serve them.

use cluster::network::Network;
use cluster::timeout::LONG_TIMEOUT;
use cluster::timeout::TIMEOUT;
use cluster::{Cluster, Problem};
use proto::client::RaftRole;

use crate::case::Case;
use crate::health::wait_for_issues;
use crate::load::Plan;

const NODES: u64 = 5;

/// How the network is cut.
#[derive(Clone, Copy, Debug)]
enum Cut {
    /// Two followers are cut off: the leader keeps its majority.
    Minority,
    /// The leader and one follower are cut off: the other three elect another leader.
    LeaderInMinority,
    /// The leader is cut off from all others.
    LeaderAlone,
    /// Nobody hears the leader, but it hears all others.
    LeaderMute,
    /// The leader hears nobody, but all others hear it.
    LeaderDeaf,
    /// One follower does not hear the leader.
    OneWayToOne,
    /// Nobody hears one of the followers.
    FollowerMute,
    /// The leader and one follower do not reach each other, but all others reach both.
    OnePair,
    /// All nodes are cut off from each other: no majority anywhere.
    Apart,
}

const CUTS: [(Cut, &str); 9] = [
    (Cut::Minority, "minority of two without the leader"),
    (Cut::LeaderInMinority, "majority without its leader"),
    (Cut::LeaderAlone, "leader alone"),
    (Cut::LeaderMute, "one way: nobody hears the leader"),
    (Cut::LeaderDeaf, "one way: the leader hears nobody"),
    (Cut::OneWayToOne, "one way: a follower does not hear the leader"),
    (Cut::FollowerMute, "one way: nobody hears a follower"),
    (Cut::OnePair, "leader and a follower only"),
    (Cut::Apart, "all apart"),
];

impl Cut {
    /// `leader` is the current leader; `others` are in random order.
    fn make(self, network: &mut Network, leader: u64, others: &[u64]) -> Result<(), Problem> {
        match self {
            Cut::Minority => network.partition(&others[..2], &[&others[2..], &[leader]].concat()),
            Cut::LeaderInMinority => network.partition(&[leader, others[0]], &others[1..]),
            Cut::LeaderAlone => network.partition(&[leader], others),
            Cut::LeaderMute => others.iter().try_for_each(|&other| network.cut(leader, other)),
            Cut::LeaderDeaf => others.iter().try_for_each(|&other| network.cut(other, leader)),
            Cut::OneWayToOne => network.cut(leader, others[0]),
            Cut::FollowerMute => {
                let deaf = others[1..].iter().chain([&leader]);
                deaf.copied().try_for_each(|other| network.cut(others[0], other))
            }
            Cut::OnePair => network.partition(&[leader], &others[..1]),
            Cut::Apart => {
                network.partition(&[leader], others)?;
                (1..others.len()).try_for_each(|at| network.partition(&others[..at], &others[at..=at]))
            }
        }
    }

    fn has_majority(self) -> bool {
        !matches!(self, Cut::Apart)
    }

    /// Whether all nodes but one still reach each other. Then they have a copy of every image.
    fn hits_one_node(self) -> bool {
        !matches!(self, Cut::Minority | Cut::LeaderInMinority | Cut::Apart)
    }

    /// Whether the current leader has to step down.
    fn ends_leader(self) -> bool {
        matches!(self, Cut::LeaderInMinority | Cut::LeaderAlone | Cut::LeaderMute | Cut::LeaderDeaf | Cut::Apart)
    }
}

/// Partitions the network of five nodes under load.
pub fn partitions(case: &mut Case) -> Result<(), Problem> {
    if !case.has_networks() {
        return Ok(());
    }
    let mut rounds: Vec<(Cut, &str)> = CUTS.repeat(case.scale(2, 1));
    if !case.is_full {
        // The short form has minority, majority, leader alone, and one way.
        rounds.retain(|(cut, _)| {
            matches!(cut, Cut::Minority | Cut::LeaderInMinority | Cut::LeaderAlone | Cut::LeaderMute | Cut::OneWayToOne)
        });
    }
    case.random.shuffle(&mut rounds);
    let images = case.scale(1_500, 200);
    let mut network = Network::make(NODES)?;
    let mut cluster = case.start(case.setup(NODES, network.places()))?;
    let load = case.load(&cluster, Plan::usual(60))?;
    let half = rounds.len() / 2;
    for (round, (cut, name)) in rounds.into_iter().enumerate() {
        if round == half {
            crate::upgrade::upgrade(case, &mut cluster)?;
        }
        load.wait_accepted(case.random.between(1, 40) as usize, "before a partition")?;
        let leader = cluster.wait_ready(LONG_TIMEOUT)?.0;
        let mut others = cluster.numbers();
        others.retain(|&number| number != leader);
        case.random.shuffle(&mut others);
        cut.make(&mut network, leader, &others)?;
        case.count(name);
        if cut.ends_leader() {
            wait_deposed(&mut cluster, leader, name)?;
        }
        case.pass(500, 3_000)?;
        if cut.has_majority() {
            load.wait_accepted(10, name)?;
        }
        if cut.hits_one_node() {
            load.wait_received(name)?;
        }
        let is_one_pair = matches!(cut, Cut::OneWayToOne | Cut::OnePair);
        if is_one_pair {
            // Another node leads, so all are up again, and nothing but the cut is wrong.
            wait_for_issues(&mut cluster, name, &["cut"])?;
            load.wait_accepted(10, name)?;
        }
        network.heal()?;
        if is_one_pair {
            wait_for_issues(&mut cluster, name, &[])?;
        }
        cluster.wait_ready(LONG_TIMEOUT).map_err(|Problem(text)| Problem(format!("after \"{name}\": {text}")))?;
    }
    case.outcome.add(load.finish(images)?);
    cluster.check_alive()
}

/// Waits until the old leader knows that it does not lead any more: only then the cut has taken effect.
fn wait_deposed(cluster: &mut Cluster, leader: u64, cut: &str) -> Result<(), Problem> {
    cluster.wait_for(&format!("{cut}: the leader steps down"), TIMEOUT, |cluster| match cluster.status(leader)?.role {
        RaftRole::Leader => Err(Problem(format!("node {leader} says that it leads"))),
        _ => Ok(()),
    })
}
