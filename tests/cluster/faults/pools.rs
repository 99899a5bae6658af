//! Two pools in a row, while workers and nodes are killed and paused and the network is cut. Each input gives exactly one final
//! result, and only the images that always crash their command end as failed.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;

use cluster::network::Network;
use cluster::timeout::LONG_TIMEOUT;
use cluster::{Cluster, NodeProcess, Problem, problem};
use heliograph::{Client, Image, Inbox, Options, Routing, Rules, Sender};
use proto::ids::InboxSeq;

use crate::case::{Case, Rights};
use crate::clients::command;
use crate::upgrade::upgrade;

const SENDERS: usize = 20;
/// Of each pool. Each has one job.
const WORKERS: usize = 8;
/// The fewest rounds of faults. A cluster of two versions is upgraded before the last of these.
const ROUNDS_MIN: usize = 2;
/// Each pool, where its results go, and its command.
const STAGES: [(&str, &str, &str); 2] = [
    ("first", "second", r#"read -r text; case $text in poison*) kill -SEGV $$;; esac; echo "$text first""#),
    ("second", "final", r#"read -r text; echo "$text second""#),
];

/// Runs two chained pools through kills, pauses and partitions.
pub fn pools(case: &mut Case) -> Result<(), Problem> {
    let (images, poisoned) = case.scale((3_000, 12), (600, 5));
    let mut network = (case.rights >= Rights::User).then(|| Network::make(3)).transpose()?;
    if network.is_none() {
        case.outcome.not_run.push("cuts of the network beside pools: they need network namespaces".to_owned());
    }
    let setup = case.setup(3, network.as_ref().map_or_else(Vec::new, Network::places));
    let mut cluster = case.start(setup)?;
    let options = cluster.options(Routing::Any, LONG_TIMEOUT);
    let mut client = Client::new(options.clone()).map_err(problem("client"))?;
    let rules = Rules { lease_ms: Some(case.scale(5000, 2000)), delay_ms: Some(10), ..Rules::default() };
    for (pool, ..) in STAGES {
        client.configure(pool, true, rules, "").map_err(problem(pool))?;
    }
    client.register("final").map_err(problem("final"))?;
    let mut workers = (0..2 * WORKERS).map(|number| start(case, &cluster, number)).collect::<Result<Vec<_>, _>>()?;
    let text_of = |number: usize| {
        format!("{}-{number}", if number.is_multiple_of(images / poisoned) { "poison" } else { "image" })
    };
    let is_over = AtomicBool::new(false);
    let results = thread::scope(|scope| {
        let start = |first: usize| {
            let options = options.clone();
            let is_over = &is_over;
            scope.spawn(move || send(options, (first..images).step_by(SENDERS).map(text_of), is_over))
        };
        let senders: Vec<_> = (0..SENDERS).map(start).collect();
        let receiver = scope.spawn(|| receive(options.clone(), images - poisoned, &is_over));
        let mut struck = Ok(());
        for round in 0.. {
            if struck.is_err() || round >= ROUNDS_MIN && receiver.is_finished() {
                break;
            }
            if round == ROUNDS_MIN - 1 {
                struck = upgrade(case, &mut cluster);
            }
            struck = struck.and_then(|()| strike(case, &mut cluster, network.as_mut(), &mut workers));
        }
        is_over.store(true, Ordering::Release);
        struck?;
        for sender in senders {
            sender.join().expect("a sender returns its errors")?;
        }
        receiver.join().expect("the receiver returns its errors")
    })?;
    cluster.wait_for("only failed images are left", LONG_TIMEOUT, |_| {
        let left = ["first", "second", "final"]
            .map(|name| client.inbox(name).map(|inbox| (inbox.images, inbox.pool.map(|pool| pool.failed))).ok());
        let expected = [(poisoned as u64, Some(poisoned as u64)), (0, Some(0)), (0, None)].map(Some);
        if left == expected { Ok(()) } else { Err(Problem(format!("images, and failed ones: {left:?}"))) }
    })?;
    let good = (0..images).map(text_of).filter(|text| text.starts_with("image"));
    let wrong: Vec<String> =
        good.filter(|text| results.get(&format!("{text} first second\n")) != Some(&1)).take(10).collect();
    if !wrong.is_empty() {
        return Err(Problem(format!("these have no result, or several: {wrong:?}")));
    }
    case.outcome.accepted += images;
    case.outcome.findings.received += results.len();
    case.outcome
        .notes
        .push(format!("{} inputs gave one result each, and {poisoned} failed, as they must", results.len()));
    cluster.check_alive()
}

fn start(case: &Case, cluster: &Cluster, number: usize) -> Result<NodeProcess, Problem> {
    let (pool, next, script) = STAGES[number / WORKERS];
    let mut work = command(cluster, &["work", pool, "--follow", "--result-to", next]);
    // A worker that is killed leaves its files.
    work.args(["--", "sh", "-c", script]).env("TMPDIR", &case.folder).current_dir(&case.folder);
    NodeProcess::start(&mut work, &case.path(&format!("worker-{number}.log"))).map_err(problem("helio work"))
}

fn strike(
    case: &mut Case,
    cluster: &mut Cluster,
    network: Option<&mut Network>,
    workers: &mut [NodeProcess],
) -> Result<(), Problem> {
    case.pass(50, case.scale(1000, 300))?;
    let leader = cluster.wait_ready(LONG_TIMEOUT)?.0;
    let (node, who) = if case.random.percent(50) { (leader, "the leader") } else { (leader % 3 + 1, "a follower") };
    for (number, worker) in workers.iter_mut().enumerate() {
        if let Some(status) = worker.ended().map_err(problem("helio work"))? {
            let said = std::fs::read_to_string(case.path(&format!("worker-{number}.log"))).unwrap_or_default();
            return Err(Problem(format!(
                "worker {number} ended ({status}): {}",
                said.lines().last().unwrap_or_default()
            )));
        }
    }
    let [killed, paused] = [(); 2].map(|()| case.random.between(0, workers.len() as u64 - 1) as usize);
    let successor = start(case, cluster, killed)?;
    std::mem::replace(&mut workers[killed], successor).kill().map_err(problem("helio work"))?;
    case.count("kill -9 of a worker");
    workers[paused].pause().map_err(problem("helio work"))?;
    case.count("pause of a worker");
    let longest_ms = case.scale(7000, 2500);
    match (case.random.between(0, 2), network) {
        (0, Some(network)) => {
            let others: Vec<u64> = cluster.numbers().into_iter().filter(|&other| other != node).collect();
            network.partition(&[node], &others)?;
            case.count(&format!("{who} cut off"));
            case.pass(300, longest_ms)?;
            network.heal()?;
        }
        (1, _) => {
            cluster.process(node).pause().map_err(problem("pause"))?;
            case.count(&format!("pause of {who}"));
            case.pass(300, longest_ms)?;
            cluster.process(node).resume().map_err(problem("pause"))?;
        }
        _ => {
            cluster.kill(node)?;
            case.count(&format!("kill -9 of {who}"));
            case.pass(300, longest_ms)?;
            cluster.start_node(node)?;
        }
    }
    workers[paused].resume().map_err(problem("helio work"))?;
    case.wait_back(cluster, "a fault beside pools")
}

fn send(options: Options, texts: impl Iterator<Item = String>, is_over: &AtomicBool) -> Result<(), Problem> {
    let sender = Sender::connect(options, "camera").map_err(problem("sender"))?;
    for text in texts.take_while(|_| !is_over.load(Ordering::Acquire)) {
        sender
            .send(Image::from_bytes(format!("{text}\n").into_bytes(), &text).to(["first"]))
            .map_err(problem(&text))?;
    }
    Ok(())
}

/// How often each result came, once `count` have.
fn receive(options: Options, count: usize, is_over: &AtomicBool) -> Result<BTreeMap<String, usize>, Problem> {
    let mut inbox = Inbox::open(options, "final").map_err(problem("receiver"))?;
    let mut results = BTreeMap::new();
    let mut last = InboxSeq(0);
    let mut came_at = Instant::now();
    while last.0 < count as u64 && !is_over.load(Ordering::Acquire) {
        match inbox.receive(std::time::Duration::from_millis(200)).map_err(problem("receiver"))? {
            Some(delivery) => {
                *results.entry(String::from_utf8_lossy(&delivery.bytes).into_owned()).or_default() += 1;
                (last, came_at) = (delivery.head.seq, Instant::now());
                inbox.acknowledge(last).map_err(problem("receiver"))?;
            }
            None if came_at.elapsed() > LONG_TIMEOUT => {
                return Err(Problem(format!("only {last} of {count} results came")));
            }
            None => {}
        }
    }
    inbox.flush(LONG_TIMEOUT).map_err(problem("receiver"))?;
    Ok(results)
}
