//! The workers: this program, started again so that it can be killed.

use std::process::Command;
use std::sync::mpsc::channel;
use std::{io, thread};

use cluster::{Cluster, NodeProcess, Problem, problem};
use heliograph::working::worker::{Outcome, Output};
use heliograph::{Fault, Job, KeySource, Options, Worker};

use super::rules::{Item, POOL, Part, SORTED};
use crate::case::Case;

/// Of each process.
const JOBS: usize = 12;
const LOG: &str = "workers.log";

pub fn start(case: &Case, cluster: &Cluster) -> Result<NodeProcess, Problem> {
    // A build may have replaced the program's file.
    let mut command = Command::new("/proc/self/exe");
    command.arg(format!("--work={}", cluster.client_addresses().join(",")));
    command.env_remove("HELIO_KEY").envs(cluster.key_file("admin.pem").map(|key| ("HELIO_KEY", key)));
    NodeProcess::start(&mut command, &case.path(LOG)).map_err(problem("worker"))
}

pub fn check_alive(case: &Case, workers: &mut [NodeProcess]) -> Result<(), Problem> {
    for worker in workers {
        if let Some(status) = worker.ended().map_err(problem("worker"))? {
            let said = std::fs::read_to_string(case.path(LOG)).unwrap_or_default();
            return Err(Problem(format!("a worker ended ({status}): {said}")));
        }
    }
    Ok(())
}

/// Works until a job fails, or the parent's end closes the standard input.
pub fn run(nodes: &str) -> Result<(), Problem> {
    let (teller, endings) = channel();
    for teller in vec![teller.clone(); JOBS] {
        let mut options = Options::new(nodes.split(','));
        options.key = std::env::var_os("HELIO_KEY").map(|path| KeySource::File(path.into()));
        thread::spawn(move || teller.send(work(options)));
    }
    thread::spawn(move || teller.send(io::read_to_string(io::stdin()).map(drop).map_err(problem("standard input"))));
    endings.recv().map_err(problem("worker"))?
}

fn work(options: Options) -> Result<(), Problem> {
    let worker = Worker::open(options, POOL).and_then(|worker| worker.with_results_to("model", &[SORTED.to_owned()]));
    worker.map_err(problem("worker"))?.process(|job, bytes| outcome_of(job, &bytes)).map_err(problem("worker"))
}

fn outcome_of(job: &Job, bytes: &[u8]) -> Result<Outcome, Fault> {
    let input = Item::named(&job.head.name).filter(|item| item.part == Part::Image && item.bytes() == bytes);
    let input = input.ok_or_else(|| Fault::Rejected("no camera sent this".to_owned()))?;
    let result = Item { part: Part::Result, ..input };
    let mut outcome = if result.is_passed_on() { Outcome::pass_on() } else { Outcome::result(result.bytes()) };
    for crop in Item::all_of(input.number).filter(|item| ![input, result].contains(item)) {
        outcome = outcome.output(Output::new(crop.bytes()).name(crop.name().as_str()).label("class", crop.class()));
    }
    Ok(outcome.name(result.name().as_str()).label("class", result.class()))
}
