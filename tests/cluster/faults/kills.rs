//! Processes are killed by SIGKILL or paused by SIGSTOP, again and again, under load.

use cluster::timeout::LONG_TIMEOUT;
use cluster::{Cluster, Problem};

use crate::case::Case;
use crate::filesystems::outrun;
use crate::load::{Load, Plan};
use crate::upgrade::upgrade;

/// Which nodes a fault hits.
#[derive(Clone, Copy, Debug)]
enum VictimChoice {
    Any,
    Leader,
    Follower,
    Two,
    All,
}

impl VictimChoice {
    fn choose(self, cluster: &mut Cluster, case: &mut Case) -> Result<Vec<u64>, Problem> {
        let mut numbers = cluster.numbers();
        Ok(match self {
            VictimChoice::Any => vec![case.random.one(&numbers)],
            VictimChoice::Leader => vec![cluster.wait_leader(LONG_TIMEOUT)?.0],
            VictimChoice::Follower => {
                let leader = cluster.wait_leader(LONG_TIMEOUT)?.0;
                numbers.retain(|&number| number != leader);
                vec![case.random.one(&numbers)]
            }
            VictimChoice::Two => {
                case.random.shuffle(&mut numbers);
                numbers.truncate(2);
                numbers
            }
            VictimChoice::All => numbers,
        })
    }

    fn name(self) -> &'static str {
        match self {
            VictimChoice::Any => "any one node",
            VictimChoice::Leader => "the leader",
            VictimChoice::Follower => "a follower",
            VictimChoice::Two => "two of three",
            VictimChoice::All => "all nodes at once",
        }
    }
}

fn schedule(case: &mut Case, of: &[(VictimChoice, usize)]) -> Vec<VictimChoice> {
    let mut rounds: Vec<VictimChoice> = of.iter().flat_map(|&(whom, count)| std::iter::repeat_n(whom, count)).collect();
    case.random.shuffle(&mut rounds);
    rounds
}

/// SIGKILL. The node loses everything under way, and sometimes stays away until the others mark it as down.
pub fn kills(case: &mut Case) -> Result<(), Problem> {
    let counts = case.scale([8, 8, 4, 4], [3, 3, 2, 2]);
    let rounds = [
        (VictimChoice::Any, counts[0]),
        (VictimChoice::Leader, counts[1]),
        (VictimChoice::Two, counts[2]),
        (VictimChoice::All, counts[3]),
    ];
    let rounds = schedule(case, &rounds);
    let mut cluster = case.cluster()?;
    let load = case.load(&cluster, Plan::usual(80))?;
    for (round, &whom) in rounds.iter().enumerate() {
        if round == rounds.len() / 2 {
            upgrade(case, &mut cluster)?;
        }
        // So that nodes also start from snapshots, as after a long life.
        if round % 6 == 2 {
            outrun(&cluster)?;
        }
        kill(case, &mut cluster, &load, whom)?;
    }
    case.settle(load, case.scale(3_000, 300))?;
    cluster.check_alive()
}

fn kill(case: &mut Case, cluster: &mut Cluster, load: &Load, whom: VictimChoice) -> Result<(), Problem> {
    load.wait_accepted(case.random.between(1, 40) as usize, "before a kill")?;
    let victims = whom.choose(cluster, case)?;
    cluster.kill_together(&victims)?;
    case.count(&format!("kill -9 of {}", whom.name()));
    if case.random.percent(50) {
        case.pass(1, 2_000)?;
    }
    if victims.len() == 1 && case.random.percent(50) {
        // The others work without it.
        load.wait_accepted(5, "with one node of three down")?;
    }
    for victim in victims {
        cluster.start_node(victim)?;
        if case.random.percent(20) {
            // Killed before it has started properly.
            case.pass(0, 200)?;
            cluster.kill(victim)?;
            case.count("kill -9 while starting");
            cluster.start_node(victim)?;
        }
    }
    case.wait_back(cluster, "kill -9")
}

/// SIGSTOP for longer than an election: the others take the node for dead, and then it comes back with outdated beliefs.
pub fn pauses(case: &mut Case) -> Result<(), Problem> {
    let counts = case.scale([2, 4, 2, 2], [1, 2, 1, 1]);
    let rounds = [
        (VictimChoice::Follower, counts[0]),
        (VictimChoice::Leader, counts[1]),
        (VictimChoice::Two, counts[2]),
        (VictimChoice::All, counts[3]),
    ];
    let rounds = schedule(case, &rounds);
    let images = case.scale(1_500, 200);
    let mut cluster = case.cluster()?;
    let load = case.load(&cluster, Plan::usual(80))?;
    for (round, &whom) in rounds.iter().enumerate() {
        if round == rounds.len() / 2 + 1 {
            upgrade(case, &mut cluster)?;
        }
        load.wait_accepted(case.random.between(1, 40) as usize, "before a pause")?;
        let victims = whom.choose(&mut cluster, case)?;
        for &victim in &victims {
            cluster.process(victim).pause().map_err(cluster::problem("SIGSTOP"))?;
        }
        case.count(&format!("SIGSTOP of {}", whom.name()));
        case.pass(1_500, 4_000)?;
        if victims.len() == 1 {
            load.wait_accepted(5, "with one node of three paused")?;
        }
        for &victim in &victims {
            cluster.process(victim).resume().map_err(cluster::problem("SIGCONT"))?;
        }
        cluster.wait_ready(LONG_TIMEOUT)?;
    }
    case.outcome.add(load.finish(images)?);
    cluster.check_alive()
}
