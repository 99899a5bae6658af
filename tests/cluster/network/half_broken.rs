//! The network of three nodes is half broken, or full. Each figure is judged beside a control in the same run: a fault
//! beside the death of its node, and a backlog beside a modest load.

mod backlog;
mod cameras;
mod drawn;
mod entrances;
mod faults;
mod recovery;

use std::thread::sleep;
use std::time::{Duration, Instant};

use cluster::timeout::TIMEOUT;
use cluster::{Problem, problem};
use serde_json::Value;

use self::backlog::backlog;
use self::entrances::Entrance;
use crate::hosts::{Host, PortLimit, Site};
use crate::nodes::{Nodes, User};
use crate::{Arguments, Scenario, ScenarioContext, ensure, fast, slow};

/// With more at a time, two CPUs delay the nodes, and these mark each other as slow.
pub const JOBS: usize = 4;
const HTTP_PORT: u16 = 7480;
const S3_PORT: u16 = 9000;
/// Takes the images of which only the number matters.
const POOL: &str = "detect";
/// Within this time, a node that was tried again and is still slow has its mark back.
const RELAPSE_TIME: Duration = Duration::from_secs(15);

/// The longest ones come first. The backlogs need the most CPU time, so others lie between them.
const NAMED: &[Scenario] = &[
    fast("catch-up", recovery::catch_up),
    fast("backlog-send", |context| backlog(context, Entrance::Send)),
    fast("mtu-follower", |context| faults::wrong_mtu(context, Role::Follower)),
    fast("flaps-follower", |context| faults::flaps(context, Role::Follower)),
    fast("backlog-http", |context| backlog(context, Entrance::Http)),
    fast("slow-port-follower", |context| faults::slow_port(context, Role::Follower, false)),
    fast("backlog-watch", |context| backlog(context, Entrance::Watch)),
    fast("slow-port-leader", |context| faults::slow_port(context, Role::Leader, false)),
    fast("backlog-s3", |context| backlog(context, Entrance::S3)),
    fast("slow-port-from-start", |context| faults::slow_port(context, Role::Follower, true)),
    fast("backlog-replay", |context| backlog(context, Entrance::Replay)),
    fast("firewall-all", faults::firewall),
    fast("backlog-spool", |context| backlog(context, Entrance::Spool)),
    fast("firewall-data", faults::firewall_for_data),
    fast("mtu-leader", |context| faults::wrong_mtu(context, Role::Leader)),
    fast("backlog-link", |context| backlog(context, Entrance::Link)),
    fast("flaps-leader", |context| faults::flaps(context, Role::Leader)),
];

/// The named situations, and one for each drawn fault.
pub fn situations(arguments: &Arguments) -> Vec<Scenario> {
    let seeds = (0..arguments.draws).map(|draw| u64::from(arguments.seed) + draw);
    let drawn = seeds.map(|seed| slow(format!("{}{seed}", drawn::PREFIX).leak(), drawn::drawn_fault));
    let stall = Scenario { runs_alone: true, ..fast("stall", recovery::stall) };
    NAMED.iter().copied().chain(drawn).chain([stall]).collect()
}

/// Of the node that a fault hits.
#[derive(Clone, Copy, Debug)]
enum Role {
    Leader,
    Follower,
}

/// Three nodes that are ready.
struct Scene<'a> {
    site: Site,
    nodes: Nodes<'a>,
    /// On a fast line without jumbo frames, so it reaches a node whose port drops those.
    user: User<'a>,
    victim: u64,
}

impl<'a> Scene<'a> {
    fn start(context: &'a ScenarioContext, role: Role) -> Result<Scene<'a>, Problem> {
        Scene::start_with(context, role, "--segment-bytes=4M", true)
    }

    fn start_with(
        context: &'a ScenarioContext,
        role: Role,
        flag: &'static str,
        has_jumbo_frames: bool,
    ) -> Result<Scene<'a>, Problem> {
        let site = Site::first()?;
        let mut nodes = Nodes::prepare(context, &site, "east", vec![site.host()?, site.host()?, site.host()?])?;
        if has_jumbo_frames {
            site.use_jumbo_frames(&nodes.hosts)?;
        }
        nodes.flags = vec![flag];
        nodes.keep_data_in_memory()?;
        let key = nodes.path("keys/cameras.pem");
        let user = User { key: key.clone().into(), ..nodes.administrator() };
        let mut scene = Scene { site, nodes, user, victim: 0 };
        for number in scene.nodes.numbers() {
            scene.start_node(number)?;
        }
        let leader = scene.nodes.wait_ready()?.leader.0;
        scene.victim = match role {
            Role::Leader => leader,
            Role::Follower => leader % 3 + 1,
        };
        let administrator = scene.nodes.administrator();
        let secret = scene.nodes.path("keys/s3.secret");
        let rights = ["--send-to=*", "--send-as=*", "--receive=*", "--s3", "--s3-secret", &secret];
        administrator.run(&[&["keys", "client", "cameras", "--out", &key][..], &rights].concat())?;
        administrator.run(&["register", POOL, "--pool"])?;
        Ok(scene)
    }

    fn start_node(&mut self, number: u64) -> Result<(), Problem> {
        let mut flags = self.nodes.members();
        flags.push(format!("--http={}", self.nodes.address(number, HTTP_PORT)));
        flags.push(format!("--s3={}", self.nodes.address(number, S3_PORT)));
        flags.push(format!("--s3-secret={}", self.nodes.path("keys/s3.secret")));
        self.nodes.start(number, &flags)
    }

    fn victim_host(&self) -> &Host {
        self.nodes.host(self.victim)
    }

    /// The user, who knows only this node until it names the others.
    fn user_at(&self, number: u64) -> User<'a> {
        User { nodes: vec![self.user.nodes[number as usize - 1].clone()], ..self.user.clone() }
    }

    fn limit(&self, number: u64, kilobits_per_second: u64) -> Result<(), Problem> {
        let queue = Duration::from_millis(50);
        let limit = PortLimit { bits_per_second: 1000 * kilobits_per_second, burst_bytes: 32 << 10, queue };
        self.site.limit(self.nodes.host(number), limit)
    }

    /// The images that the cluster accepts in a second, while nobody receives.
    fn rate(&self, length: Duration) -> Result<f64, Problem> {
        let sample = || self.nodes.status(self.victim).map(|status| (status.undelivered, Instant::now()));
        let (before, start) = sample()?;
        sleep(length);
        let (after, end) = sample()?;
        Ok((after - before) as f64 / (end - start).as_secs_f64())
    }

    /// Fails unless the status names the victim with one of these causes. A node that is avoided is tried again from
    /// time to time, and has no mark for a few seconds then.
    fn check_named(&mut self, causes: &[&str]) -> Result<(), Problem> {
        let victim = self.victim;
        let names_it = |trouble: &Value| {
            let reason = trouble["reason"].as_str().unwrap_or_default();
            trouble["node"] == victim && causes.iter().any(|cause| reason.contains(cause))
        };
        self.nodes.wait_for("the status names the fault", RELAPSE_TIME, |nodes| {
            let troubles = troubles(nodes)?;
            let complaint = || format!("nothing says {causes:?} of n{victim}: {}", verdict(&troubles));
            ensure(troubles.iter().any(names_it), complaint)
        })
    }

    /// Waits until the status reports no troubles, but for the kinds that are `ignored`.
    fn wait_healthy(&mut self, ignored: &[&str], timeout: Duration) -> Result<(), Problem> {
        self.nodes.wait_for("the cluster is healthy", timeout, |nodes| {
            // The answers pass the victim's port, too.
            pass(2);
            let mut troubles = troubles(nodes)?;
            troubles.retain(|trouble| !ignored.iter().any(|kind| trouble["kind"] == *kind));
            ensure(troubles.is_empty(), || verdict(&troubles))
        })
    }
}

/// The troubles that `helio status` reports.
fn troubles(nodes: &Nodes<'_>) -> Result<Vec<Value>, Problem> {
    let output = nodes.administrator().start(&["status", "--json", "--timeout=10"])?.output(TIMEOUT);
    let status: Value = output.parse().map_err(problem("helio status"))?;
    status["health"]["troubles"].as_array().cloned().ok_or_else(|| Problem(format!("helio status: {output}")))
}

fn verdict(troubles: &[Value]) -> String {
    let reasons = Vec::from_iter(troubles.iter().filter_map(|trouble| trouble["reason"].as_str()));
    if reasons.is_empty() { "healthy".to_owned() } else { reasons.join("; ") }
}

fn pass(seconds: u64) {
    sleep(Duration::from_secs(seconds));
}
