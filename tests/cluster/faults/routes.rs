//! Images go through a route to inboxes and a pool, whose results and crops go through a second route. The rules of both keep changing,
//! and nodes and workers are killed. Everything reaches exactly the inboxes of the revision in force at its record, once and in order.

mod audit;
mod rules;
pub mod worker;

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, ScopedJoinHandle};
use std::time::Duration;

use cluster::random::Random;
use cluster::timeout::LONG_TIMEOUT;
use cluster::{Cluster, NodeProcess, Problem, problem};
use heliograph::{Client, Description, Details, Image, Inbox, Options, Routing, Rules, Sender};

use self::audit::Arrival;
use self::rules::{CAMERAS, INBOXES, Item, LINE, POOL, Part, Revisions};
use crate::case::Case;
use crate::upgrade::upgrade;

const WORKERS: usize = 3;
/// Images that a camera sends at once.
const BATCH: usize = 8;

/// Changes two chained routes while nodes and workers are killed.
pub fn routes(case: &mut Case) -> Result<(), Problem> {
    let mut cluster = case.cluster()?;
    let options = cluster.options(Routing::Any, LONG_TIMEOUT);
    let mut client = Client::new(options.clone()).map_err(problem("client"))?;
    let lease_ms = Some(case.scale(2000, 1000));
    let rules = Rules { lease_ms, delay_ms: Some(10), attempts: Some(100), ..Rules::default() };
    client.configure(POOL, true, rules, "").map_err(problem(POOL))?;
    INBOXES.iter().try_for_each(|name| client.register(name).map(drop)).map_err(problem("register"))?;
    let mut revisions = Revisions::begin(&options, Random::new(case.random.number(), "rules"))?;
    let is_over = AtomicBool::new(false);
    let (images, arrivals) = thread::scope(|scope| {
        let changer = scope.spawn(|| revisions.keep_changing(&is_over));
        let receivers = INBOXES.map(|name| scope.spawn(|| receive(&options, name, &is_over)));
        let images = load(case, &mut cluster, &options, &mut client);
        is_over.store(true, Ordering::Release);
        let images = images?;
        join(changer)?;
        Ok::<_, Problem>((images, receivers.into_iter().map(join).collect::<Result<Vec<_>, _>>()?))
    })?;
    audit::judge(&mut case.outcome, images, &arrivals, &revisions);
    cluster.check_alive()
}

/// Each round sends some images, and kills a worker and a node meanwhile. Returns how many were sent, once the pool is empty.
fn load(case: &mut Case, cluster: &mut Cluster, options: &Options, client: &mut Client) -> Result<u64, Problem> {
    let rounds = case.scale(4, 2);
    let each = case.scale(1000, 120);
    let mut workers = (0..WORKERS).map(|_| worker::start(case, cluster)).collect::<Result<Vec<_>, _>>()?;
    let cameras = (0..CAMERAS).map(|camera| Sender::connect(options.clone(), &format!("camera-{camera}")));
    let cameras: Vec<Sender> = cameras.collect::<Result<_, _>>().map_err(problem("camera"))?;
    for round in 0..rounds {
        if round == rounds / 2 {
            upgrade(case, cluster)?;
        }
        let first = round * each;
        thread::scope(|scope| {
            let start = |(number, camera)| scope.spawn(move || send(camera, number..first + each));
            let senders = Vec::from_iter((first..).zip(&cameras).map(start));
            let leader = cluster.wait_ready(LONG_TIMEOUT)?.0;
            wait_finished(cluster, client, first + case.random.between(1, each / 20))?;
            replace_worker(case, cluster, &mut workers)?;
            let (node, who) = if round % 2 == 0 { (leader, "the leader") } else { (leader % 3 + 1, "a follower") };
            cluster.kill(node)?;
            case.count(&format!("kill -9 of {who}"));
            case.pass(0, case.scale(1500, 0))?;
            cluster.start_node(node)?;
            case.wait_back(cluster, "kill -9")?;
            senders.into_iter().try_for_each(join)
        })?;
        // Those of a killed worker wait for their lease to end.
        wait_finished(cluster, client, first + each * 9 / 10)?;
    }
    wait_finished(cluster, client, rounds * each)?;
    worker::check_alive(case, &mut workers).map(|()| rounds * each)
}

fn replace_worker(case: &mut Case, cluster: &Cluster, workers: &mut [NodeProcess]) -> Result<(), Problem> {
    worker::check_alive(case, workers)?;
    case.count("kill -9 of a worker");
    workers.rotate_left(1);
    std::mem::replace(&mut workers[0], worker::start(case, cluster)?).kill().map_err(problem("worker"))
}

fn wait_finished(cluster: &mut Cluster, client: &mut Client, images: u64) -> Result<(), Problem> {
    cluster.wait_for(&format!("the workers have finished {images} images"), LONG_TIMEOUT, |_| {
        let pool = client.inbox(POOL).map_err(problem(POOL))?;
        if pool.acked.0 >= images { Ok(()) } else { Err(Problem(format!("{pool:?}"))) }
    })
}

/// Sends the first of these, and the others of its camera.
fn send(camera: &Sender, numbers: Range<u64>) -> Result<(), Problem> {
    let start = |&number: &u64| {
        let item = Item { number, part: Part::Image };
        let details = Details::default().with_label("class", &item.class().to_string());
        let description = details.and_then(|details| Description::new(&item.name(), details)).expect("it is valid");
        camera.start(Image::from_bytes(item.bytes(), "").description(description).to([LINE]))
    };
    for batch in Vec::from_iter(numbers.step_by(CAMERAS as usize)).chunks(BATCH) {
        let pending = Vec::from_iter(batch.iter().map(start));
        pending.into_iter().try_for_each(|image| image?.wait().map(drop)).map_err(problem("sending"))?;
    }
    Ok(())
}

fn receive(options: &Options, name: &str, is_over: &AtomicBool) -> Result<Vec<Arrival>, Problem> {
    let mut inbox = Inbox::open(options.clone(), name).map_err(problem(name))?;
    let mut arrivals = Vec::new();
    loop {
        if let Some(delivery) = inbox.receive(Duration::from_millis(50)).map_err(problem(name))? {
            inbox.acknowledge(delivery.head.seq).map_err(problem(name))?;
            arrivals.push(Arrival::from_delivery(&delivery)?);
        } else if is_over.load(Ordering::Acquire) {
            let status =
                Client::new(options.clone()).and_then(|mut client| client.inbox(name)).map_err(problem(name))?;
            // The audit reports those that do not come.
            while (arrivals.len() as u64) < status.acked.0 + status.images
                && let Some(delivery) = inbox.receive(LONG_TIMEOUT).map_err(problem(name))?
            {
                inbox.acknowledge(delivery.head.seq).map_err(problem(name))?;
                arrivals.push(Arrival::from_delivery(&delivery)?);
            }
            return Ok(arrivals);
        }
    }
}

fn join<T>(thread: ScopedJoinHandle<'_, Result<T, Problem>>) -> Result<T, Problem> {
    thread.join().unwrap_or_else(|_| Err(Problem("a thread panicked".to_owned())))
}
