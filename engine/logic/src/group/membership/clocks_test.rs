use super::*;

const DAY_MS: i64 = 86_400_000;
const ROUND: Duration = Duration::from_millis(500);

/// Nodes that exchange pongs. The first ones vote.
struct Cluster {
    nodes: Vec<Node>,
    voters: BTreeSet<NodeId>,
    leader: usize,
    now: Timestamp,
}

#[derive(Default)]
struct Node {
    clocks: Clocks,
    days_ahead: i64,
    is_down: bool,
}

impl Cluster {
    fn new(days_ahead: &[i64], voters: u64) -> Cluster {
        let nodes = days_ahead.iter().map(|&days_ahead| Node { days_ahead, ..Node::default() }).collect();
        Cluster { nodes, voters: (0..voters).map(NodeId).collect(), leader: 0, now: Timestamp::ZERO }
    }

    fn machine(&self, days_ahead: i64) -> Now {
        let ms = ((20_000 + days_ahead) * DAY_MS).cast_unsigned() + self.now.as_micros() / 1000;
        Now { mono: self.now, wall: WallTime::from_millis(ms) }
    }

    /// One round of pongs, which have been under way for `delay`.
    fn round(&mut self, delay: Duration) {
        let up: Vec<usize> = (0..self.nodes.len()).filter(|&node| !self.nodes[node].is_down).collect();
        let reading = |&node: &usize| self.nodes[node].clocks.reading(self.machine(self.nodes[node].days_ahead));
        let readings: Vec<ClockReading> = up.iter().map(reading).collect();
        self.now += delay;
        for &node in &up {
            let leader = Some(NodeId(self.leader as u64));
            let cluster = ClockVoters { me: NodeId(node as u64), voters: &self.voters, leader };
            let machine = self.machine(self.nodes[node].days_ahead);
            for (&from, &reading) in up.iter().zip(&readings).filter(|(from, _)| **from != node) {
                self.nodes[node].clocks.on_reading(cluster, NodeId(from as u64), reading, self.now);
            }
            self.nodes[node].clocks.on_tick(cluster, machine);
        }
        self.now += ROUND;
    }

    fn settle(&mut self) {
        for _ in 0..10 {
            self.round(Duration::ZERO);
        }
    }

    /// The days by which the time is ahead that each running node uses, or `?` while it waits.
    fn used(&self) -> String {
        let used = |node: &Node| match node.clocks.time(self.now, true) {
            ClusterTime::Pending => "?".to_owned(),
            time => {
                let ms =
                    time.correct(self.machine(node.days_ahead).wall, self.now).millis_ahead_of(self.machine(0).wall);
                (ms as f64 / DAY_MS as f64).to_string()
            }
        };
        self.nodes.iter().filter(|node| !node.is_down).map(used).collect::<Vec<_>>().join(" ")
    }

    /// Checks every moment from now until the nodes have settled.
    fn keeps(&mut self, expected: &str) {
        for round in 0..10 {
            assert_eq!(self.used(), expected, "round {round}");
            self.round(Duration::ZERO);
        }
    }
}

fn settled(days_ahead: &[i64], voters: u64) -> Cluster {
    let mut cluster = Cluster::new(days_ahead, voters);
    cluster.settle();
    cluster
}

#[test]
fn all_nodes_use_the_median_of_the_voters() {
    assert_eq!(settled(&[120, 0, 0], 3).used(), "0 0 0");
    assert_eq!(settled(&[0, 0, -120], 3).used(), "0 0 0");
    assert_eq!(settled(&[120, -120, 0], 3).used(), "0 0 0");
    assert_eq!(settled(&[7, 7, 0, 0, 0], 5).used(), "0 0 0 0 0");
    assert_eq!(settled(&[0, 0, 9, 9, 9], 3).used(), "0 0 0 0 0", "observers have no say");
}

#[test]
fn a_jump_of_one_clock_has_no_effect_at_any_moment() {
    for (voters, victim, days) in [(3, 0, 120), (3, 1, 120), (3, 0, -120), (3, 2, -120), (2, 0, 120), (2, 1, -120)] {
        let mut cluster = settled(&[0, 0, 0], voters);
        cluster.nodes[victim].days_ahead = days;
        cluster.keeps("0 0 0");
    }
}

#[test]
fn the_time_follows_a_majority_and_a_single_node() {
    for days in [120, -120] {
        let mut cluster = settled(&[0, 0, 0], 3);
        cluster.nodes[1].days_ahead = days;
        cluster.nodes[2].days_ahead = days;
        cluster.settle();
        assert_eq!(cluster.used(), format!("{days} {days} {days}"));
        let mut single = settled(&[0], 1);
        single.nodes[0].days_ahead = days;
        single.round(Duration::ZERO);
        assert_eq!(single.used(), days.to_string());
    }
}

#[test]
fn a_node_that_starts_with_a_wrong_clock_learns_the_time_though_a_voter_is_down() {
    for leader in [0, 1] {
        let mut cluster = settled(&[0, 0, 0], 3);
        cluster.nodes[2].is_down = true;
        cluster.nodes[1] = Node { days_ahead: 120, ..Node::default() };
        cluster.leader = leader;
        assert_eq!(cluster.used(), "0 ?");
        cluster.round(Duration::ZERO);
        cluster.keeps("0 0");
    }
}

#[test]
fn two_clocks_that_never_agreed_wait_for_the_third_and_then_stay_apart() {
    let mut cluster = Cluster::new(&[120, 0, 0], 3);
    cluster.nodes[2].is_down = true;
    cluster.round(Duration::ZERO);
    assert_eq!(cluster.used(), "? ?");
    cluster.settle();
    assert_eq!(cluster.used(), "120 0");
    cluster.nodes[2].is_down = false;
    cluster.settle();
    assert_eq!(cluster.used(), "0 0 0");
}

#[test]
fn late_pongs_do_not_set_the_time_back() {
    let mut cluster = settled(&[0, 0, 0], 3);
    cluster.round(Duration::from_secs(300));
    cluster.keeps("0 0 0");
}

#[test]
fn an_observer_asks_the_leader_rarely_and_after_a_jump() {
    let mut cluster = settled(&[0, 0], 1);
    let mut asks = |after: Duration, days_ahead: i64| {
        cluster.now += after;
        let machine = cluster.machine(days_ahead);
        let voters = ClockVoters { me: NodeId(1), voters: &cluster.voters, leader: Some(NodeId(0)) };
        cluster.nodes[1].clocks.on_tick(voters, machine)
    };
    assert_eq!(asks(ROUND, 0), []);
    assert_eq!(asks(ASK_INTERVAL, 0), [NodeId(0)]);
    assert_eq!(asks(ROUND, 0), []);
    assert_eq!(asks(ROUND, 1), [NodeId(0)]);
}
