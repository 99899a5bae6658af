//! A worker with a bug finishes all images of a pool, and a node is lost for good. `helio replay` sends them again, while it and the
//! leader are killed. Each gives exactly one new result, from the right bytes.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use cluster::ledger::{bytes_of, receive_some};
use cluster::timeout::LONG_TIMEOUT;
use cluster::{Cluster, NodeProcess, Problem, problem};
use heliograph::{Client, Image, MemorySource, Options, Routing, Rules, Sender, Worker};

use crate::case::Case;
use crate::clients::command;
use crate::members::destroy;

const POOL: &str = "detect";
const RESULTS: &str = "review";
const IMAGE_BYTES: usize = 300;
const WORKERS: usize = 32;
/// Images that are sent at once.
const BATCH: usize = 500;

/// Replays a pool's history while the replay and the leader are killed.
pub fn replay(case: &mut Case) -> Result<(), Problem> {
    let images = case.scale(10_000, 2000);
    let mut setup = case.setup(3, Vec::new());
    // The replay takes its images from there.
    setup.has_history = true;
    let mut cluster = case.start(setup)?;
    let options = cluster.options(Routing::Any, LONG_TIMEOUT);
    let mut client = Client::new(options.clone()).map_err(problem("client"))?;
    client.configure(POOL, true, Rules::default(), "").map_err(problem(POOL))?;
    client.register(RESULTS).map_err(problem(RESULTS))?;
    send(&options, images)?;
    case.outcome.accepted += images as usize;
    work(case, &options, |_| None)?;

    let victim = case.random.one(&cluster.numbers());
    destroy(case, &mut cluster, victim)?;
    replay_with_kills(case, &mut cluster, &mut client, images)?;
    work(case, &options, |bytes| Some(result_of(bytes)))?;

    let results = receive_some(options, RESULTS, waiting(&mut client, RESULTS)? as usize, LONG_TIMEOUT)?;
    let findings = &mut case.outcome.findings;
    let mut counts = vec![0_usize; images as usize];
    for result in &results {
        let number: u64 = result.name.parse().map_err(problem(&result.name))?;
        counts[number as usize] += 1;
        findings.wrong_bytes += usize::from(result.bytes != result_of(&bytes_of(number, IMAGE_BYTES)));
    }
    findings.received += results.len();
    findings.lost += counts.iter().filter(|count| **count == 0).count();
    findings.duplicates += counts.iter().map(|count| count.saturating_sub(1)).sum::<usize>();
    cluster.check_alive()
}

/// Each round kills the leader while the command is under way, and then the command. A limit of the pool keeps it from finishing early.
fn replay_with_kills(case: &mut Case, cluster: &mut Cluster, client: &mut Client, images: u64) -> Result<(), Problem> {
    let log = case.path("replay.log");
    let mut line = command(cluster, &["replay", POOL, "--since", "1h", "--to", POOL, "--timeout", "120"]);
    line.env("XDG_STATE_HOME", case.path("state"));
    let said = || std::fs::read_to_string(&log).unwrap_or_default();
    let rounds = case.scale(4, 2);
    for round in 1..=rounds {
        let before = waiting(client, POOL)?;
        limit(client, images * round / (rounds + 1))?;
        let leader = cluster.wait_ready(LONG_TIMEOUT)?.0;
        let mut process = NodeProcess::start(&mut line, &log).map_err(problem("helio replay"))?;
        cluster.wait_for("the replay goes on", LONG_TIMEOUT, |_| {
            if waiting(client, POOL)? > before { Ok(()) } else { Err(Problem(said())) }
        })?;
        cluster.kill(leader)?;
        case.count("kill -9 of the leader");
        cluster.start_node(leader)?;
        // Every other command meets the next leader.
        if round % 2 == 0 {
            case.wait_back(cluster, "kill -9")?;
            case.pass(0, 200)?;
        }
        if let Some(status) = process.ended().map_err(problem("helio replay"))? {
            return Err(Problem(format!("helio replay ended early ({status}): {}", said())));
        }
        process.kill().map_err(problem("helio replay"))?;
        case.count("kill -9 of the replay");
        case.wait_back(cluster, "kill -9")?;
        case.outcome.notes.push(format!("killed after {} images", waiting(client, POOL)?));
    }
    // Duplicates would fit, too.
    limit(client, 2 * images)?;
    match NodeProcess::start(&mut line, &log).and_then(|mut process| process.wait(LONG_TIMEOUT)) {
        Ok(Some(status)) if status.success() => Ok(()),
        other => Err(Problem(format!("helio replay: {other:?}: {}", said()))),
    }
}

fn limit(client: &mut Client, images: u64) -> Result<(), Problem> {
    let rules = Rules { max_images: Some(images), ..Rules::default() };
    client.configure(POOL, true, rules, "").map(drop).map_err(problem(POOL))
}

fn waiting(client: &mut Client, name: &str) -> Result<u64, Problem> {
    Ok(client.inbox(name).map_err(problem(name))?.images)
}

fn result_of(bytes: &[u8]) -> Vec<u8> {
    bytes.iter().map(|byte| !byte).collect()
}

fn send(options: &Options, images: u64) -> Result<(), Problem> {
    let sender = Sender::connect(options.clone(), "camera").map_err(problem("sender"))?;
    let submit = |number: u64| {
        sender.start(
            Image::new(Arc::new(MemorySource(bytes_of(number, IMAGE_BYTES)))).named(&number.to_string()).to([POOL]),
        )
    };
    for first in (0..images).step_by(BATCH) {
        let pending = Vec::from_iter((first..images).take(BATCH).map(submit));
        pending.into_iter().try_for_each(|image| image?.wait().map(drop)).map_err(problem("sending"))?;
    }
    Ok(())
}

/// Drains the pool.
fn work(case: &Case, options: &Options, model: fn(&[u8]) -> Option<Vec<u8>>) -> Result<(), Problem> {
    let run = || {
        let worker = Worker::open(options.clone(), POOL).map_err(problem("worker"))?.with_stop(case.interrupt.clone());
        let mut worker = worker.with_results_to("model", &[RESULTS.to_owned()]).map_err(problem("worker"))?;
        while !worker.is_drained().map_err(problem("worker"))? {
            case.check_interrupt()?;
            worker
                .run_until_idle(Duration::from_millis(100), |_, bytes| Ok(model(&bytes)))
                .map_err(problem("worker"))?;
        }
        Ok(())
    };
    thread::scope(|scope| {
        let workers = Vec::from_iter((0..WORKERS).map(|_| scope.spawn(run)));
        workers.into_iter().try_for_each(|worker| worker.join().expect("a worker returns its errors"))
    })
}
