//! Clusters of real nodes that send to each other while nodes on all sides are killed. Every image is checked.
//!
//! ```text
//! cargo test --release -p tools --test links                 two clusters, half a minute; also in `cargo test-optimised`
//! cargo test --release -p tools --test links -- --full       line, ring, diamond and full mesh, with long outages
//! ```
//!
//! Each cluster sends to every cluster that it has a link to, and to a receiver of its own with the same image. Leaders and the
//! nodes that send to other clusters are killed, and whole clusters are down for longer than every time-out. Exit code 0 only if
//! nothing was lost, doubled, reordered or forwarded.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use clap::Parser;
use cluster::ledger::{LedgerFindings, bytes_of, receive_some};
use cluster::random::Random;
use cluster::runner::{Completion, Runner, trial};
use cluster::{ArrivedImage, Cluster, Ledger, Problem, Setup, ensure, problem};
use heliograph::{Client, Image, MemorySource, PendingImage, Routing, Sender, find_link};
use proto::links::{LinkAction, link_of};

/// The executable under test.
const HELIO: &str = env!("CARGO_BIN_EXE_helio");
/// Without news for this long, something hangs.
const DELIVERY_TIMEOUT: Duration = cluster::timeout::TIMEOUT.saturating_mul(3);
/// The receiver in each cluster.
const RECEIVER: &str = "gallery";
/// Images that each cluster has under way.
const IN_FLIGHT: usize = 12;
/// What each cluster sends whenever a node is about to end or start. All images stay in memory and on disk until the
/// end, so a fast machine could not hold what senders without a limit send.
const BURST: usize = 30;
/// A cluster is down for this long: longer than every time-out of a link.
const OUTAGE: Duration = Duration::from_secs(12);

/// Which clusters have links to which.
struct Topology {
    name: &'static str,
    links: &'static [(usize, usize)],
    /// How long nodes are killed.
    time: Duration,
    outages: usize,
}

const SHORT: [Topology; 1] =
    [Topology { name: "pair", links: &[(0, 1), (1, 0)], time: Duration::from_secs(8), outages: 0 }];

const FULL: [Topology; 4] = [
    Topology { name: "line", links: &[(0, 1), (1, 0), (1, 2), (2, 1)], time: Duration::from_secs(90), outages: 1 },
    Topology { name: "ring", links: &[(0, 1), (1, 2), (2, 0)], time: Duration::from_secs(90), outages: 1 },
    Topology { name: "diamond", links: &[(0, 1), (0, 2), (1, 3), (2, 3)], time: Duration::from_secs(90), outages: 1 },
    Topology {
        name: "mesh",
        links: &[(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)],
        time: Duration::from_secs(90),
        outages: 2,
    },
];

/// Tells the senders how far to go.
#[derive(Default)]
struct Pace {
    images_due: AtomicUsize,
    is_over: AtomicBool,
}

impl Pace {
    /// Begins a burst, and returns in the middle of it.
    fn burst(&self, random: &mut Random) {
        self.images_due.fetch_add(BURST, Ordering::Relaxed);
        thread::sleep(Duration::from_millis(random.between(5, 80)));
    }
}

fn main() -> ExitCode {
    let runner = Runner::parse();
    let short = SHORT.iter().filter(|_| !runner.full || runner.has_filter());
    let full = FULL.iter().filter(|_| runner.full || runner.has_filter());
    runner.run(short.chain(full).map(|topology| trial(topology.name, || run(topology))), Some(1)).exit_code()
}

fn name_of(cluster: usize) -> String {
    format!("c{cluster}")
}

fn run(topology: &Topology) -> Result<Completion, Problem> {
    let count = 1 + topology.links.iter().map(|&(from, to)| from.max(to)).max().unwrap_or(0);
    // Each cluster must go on while one of its nodes is killed.
    let start = |_| Cluster::start(Setup { nodes: 3, ..Setup::shaped(HELIO) });
    let mut clusters = (0..count).map(start).collect::<Result<Vec<Cluster>, _>>()?;
    for cluster in &clusters {
        client_of(cluster)?.register(RECEIVER).map_err(problem("register"))?;
    }
    for &(from, to) in topology.links {
        let mut client = client_of(&clusters[from])?;
        let address = &clusters[to].address(1).client;
        let key = clusters[to].client_key(&name_of(from), &["--link"])?;
        let access = key.map(std::fs::read_to_string).transpose().map_err(problem("read a key"))?.unwrap_or_default();
        let link =
            find_link(&name_of(to), address, &access, DELIVERY_TIMEOUT).map_err(problem("find the other cluster"))?;
        client.change_link(LinkAction::Add, link).map_err(problem("add a link"))?;
        client.register(&format!("{RECEIVER}@{}", name_of(to))).map_err(problem("register a remote receiver"))?;
    }
    // One for each sending cluster: only images of one sender have an order.
    let ledgers: Vec<Arc<Mutex<Ledger>>> = (0..count).map(|_| Arc::default()).collect();
    let pace = Arc::new(Pace::default());
    let senders: Vec<_> = (0..count)
        .map(|from| {
            let targets = topology.links.iter().filter(|link| link.0 == from).map(|link| link.1).collect();
            let sender =
                Sender::connect(clusters[from].options(Routing::Home, DELIVERY_TIMEOUT), &format!("camera{from}"));
            let ledger = ledgers[from].clone();
            let pace = pace.clone();
            let sender = sender.map_err(problem("connect a sender"))?;
            Ok(thread::spawn(move || send(&sender, from, targets, &ledger, &pace)))
        })
        .collect::<Result<_, Problem>>()?;
    let kills = kill_nodes(&mut clusters, topology, &pace)?;
    pace.is_over.store(true, Ordering::Relaxed);
    let mut images = 0;
    for sender in senders {
        images += sender.join().map_err(|_| Problem("a sender panicked".into()))??;
    }
    let received = thread::scope(|scope| {
        let receive = |(at, cluster)| {
            let due = ledgers.iter().map(|ledger| lock(ledger).due(&name_of(at))).sum();
            scope.spawn(move || {
                receive_some(Cluster::options(cluster, Routing::Any, DELIVERY_TIMEOUT), RECEIVER, due, DELIVERY_TIMEOUT)
            })
        };
        let receivers: Vec<_> = clusters.iter().enumerate().map(receive).collect();
        receivers.into_iter().map(|receiver| receiver.join().expect("receiving does not panic")).collect::<Vec<_>>()
    });
    let mut found = LedgerFindings::default();
    for (at, received) in received.into_iter().enumerate() {
        found.add(judge(&ledgers, &name_of(at), received?));
    }
    let forwards = forwards(&clusters, topology, &ledgers)?;
    println!("{images} images, {} deliveries, {kills} nodes killed", found.received);
    ensure(found.wrong() == 0 && forwards == 0, || format!("{forwards} forwards, {found:?}"))?;
    Ok(Completion::Completed)
}

fn client_of(cluster: &Cluster) -> Result<Client, Problem> {
    Client::new(cluster.options(Routing::Any, DELIVERY_TIMEOUT)).map_err(problem("client"))
}

fn lock(ledger: &Mutex<Ledger>) -> MutexGuard<'_, Ledger> {
    ledger.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Sends images until the time is over, each to the own receiver and to those of all linked clusters. Returns how many.
fn send(
    sender: &Sender,
    from: usize,
    targets: Vec<usize>,
    ledger: &Mutex<Ledger>,
    pace: &Pace,
) -> Result<usize, Problem> {
    let named = |to: &usize| (name_of(*to), format!("{RECEIVER}@{}", name_of(*to)));
    let (mut keys, mut receivers): (Vec<String>, Vec<String>) = targets.iter().map(named).unzip();
    keys.push(name_of(from));
    receivers.push(RECEIVER.to_owned());
    let mut in_flight: Vec<(usize, PendingImage)> = Vec::new();
    let settle = |(number, pending): (usize, PendingImage)| {
        pending.wait().map_err(problem("an image was not accepted"))?;
        lock(ledger).accepted(number);
        Ok::<(), Problem>(())
    };
    let mut count = 0;
    while !pace.is_over.load(Ordering::Relaxed) {
        if count >= pace.images_due.load(Ordering::Relaxed) {
            in_flight.drain(..).try_for_each(settle)?;
            thread::sleep(Duration::from_millis(2));
            continue;
        }
        let length = if count % 40 == 39 { 3 << 20 } else { 100 + count * 7919 % 120_000 };
        let name = format!("{from}-{count}");
        let bytes = bytes_of((from * 1_000_000 + count) as u64, length);
        let number = lock(ledger).begin(&name, &keys, bytes.clone());
        let pending = sender
            .start(Image::new(Arc::new(MemorySource(bytes))).named(&name).to(&receivers))
            .map_err(problem("submit"))?;
        in_flight.push((number, pending));
        count += 1;
        if in_flight.len() >= IN_FLIGHT {
            settle(in_flight.remove(0))?;
        }
    }
    in_flight.into_iter().try_for_each(settle)?;
    Ok(count)
}

/// Kills nodes and starts them again. At the end all run.
fn kill_nodes(clusters: &mut [Cluster], topology: &Topology, pace: &Pace) -> Result<usize, Problem> {
    let mut random = Random::new(std::process::id().into(), topology.name);
    let start = Instant::now();
    let mut kills = 0;
    let mut outages = 0;
    while start.elapsed() < topology.time {
        let at = random.between(0, clusters.len() as u64 - 1) as usize;
        let cluster = &mut clusters[at];
        let share = topology.time / (topology.outages as u32 + 1);
        if outages < topology.outages && start.elapsed() >= share * (outages as u32 + 1) {
            outages += 1;
            let all = cluster.running();
            pace.burst(&mut random);
            cluster.kill_together(&all)?;
            thread::sleep(OUTAGE);
            pace.burst(&mut random);
            cluster.start_all()?;
        } else {
            let victim = match random.between(0, 2) {
                0 => cluster.wait_leader(DELIVERY_TIMEOUT)?.0,
                1 => relaying(cluster).unwrap_or(1),
                _ => random.between(1, 3),
            };
            pace.burst(&mut random);
            cluster.kill(victim)?;
            thread::sleep(Duration::from_millis(random.between(200, 2700)));
            pace.burst(&mut random);
            cluster.start_node(victim)?;
            kills += 1;
        }
        cluster.wait_ready(DELIVERY_TIMEOUT)?;
    }
    Ok(kills)
}

/// A node that has sent images to another cluster.
fn relaying(cluster: &Cluster) -> Option<u64> {
    let sends =
        |&node: &u64| cluster.status(node).is_ok_and(|status| status.relays.iter().any(|relay| relay.images > 0));
    cluster.running().into_iter().find(sends)
}

/// Checks what the receiver of one cluster got, for each sender apart.
fn judge(ledgers: &[Arc<Mutex<Ledger>>], key: &str, received: Vec<ArrivedImage>) -> LedgerFindings {
    let mut found = LedgerFindings::default();
    let gaps = received.windows(2).filter(|pair| pair[1].seq.0 != pair[0].seq.0 + 1).count();
    let mut by_sender: BTreeMap<String, Vec<ArrivedImage>> = BTreeMap::new();
    for image in received {
        let from = image.name.split('-').next().unwrap_or_default().to_owned();
        by_sender.entry(from).or_default().push(image);
    }
    for (from, ledger) in ledgers.iter().enumerate() {
        let mut images = by_sender.remove(&from.to_string()).unwrap_or_default();
        // The places between those of one sender belong to others.
        for (image, place) in images.iter_mut().zip(0..) {
            image.seq.0 = place;
        }
        found.add(lock(ledger).findings(key, &images));
    }
    found.gaps += gaps;
    found
}

/// Images that waited in outboxes without having been sent by the cluster's own senders.
fn forwards(clusters: &[Cluster], topology: &Topology, ledgers: &[Arc<Mutex<Ledger>>]) -> Result<u64, Problem> {
    let mut forwards = 0;
    for (from, cluster) in clusters.iter().enumerate() {
        let page = client_of(cluster)?.inboxes("@", "").map_err(problem("list the outboxes"))?;
        for &(_, to) in topology.links.iter().filter(|link| link.0 == from) {
            let its = page.inboxes.iter().filter(|outbox| link_of(&outbox.name) == Some(&name_of(to)));
            let places: u64 = its.map(|outbox| outbox.acked.0 + outbox.images).sum();
            forwards += places - lock(&ledgers[from]).due(&name_of(to)) as u64;
        }
    }
    Ok(forwards)
}
