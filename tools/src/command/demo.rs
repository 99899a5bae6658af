//! `helio demo`: starts three nodes from this executable, sends photographs through changing nodes, kills the leader
//! half-way, and compares every byte.
//!
//! One receiver (`gallery`) is connected all the time. The other (`archive`) connects only after the killed node is
//! back, so its images wait on disk until then. Both get every image, and so does a pool with two workers.

mod arguments;
mod images;
mod live;
mod pair;
mod pipeline;
mod pool;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use admin::text::numbers::{counted, grouped};
use heliograph::{Client, Image, MemorySource, Options, PendingImage, Receipt, Routing, Sender};
use images::Photograph;
use live::LiveInbox;
use local::{ArrivedImage, Ledger, LocalCluster, LocalSetup, Problem};
use pool::{DemoWorkers, POOL, WORKERS};
use serde_json::json;

pub use self::arguments::DemoArguments;
use self::arguments::{SENDER, TIMEOUT};
use crate::output::holders::node_names;
use crate::process::signals::{SecondSignal, on_stop};
use crate::server::gateways;
use crate::terminal::exit::{Cause, Failure};
use crate::terminal::table::Table;

/// Receivers: the first is connected all the time, the second at the end.
const RECEIVERS: [&str; 2] = ["gallery", "archive"];
/// Time between two checks while waiting.
const POLL: Duration = Duration::from_millis(1);
/// Cores of each node, whatever the machine has: users' nodes have several.
const CORES: u16 = 3;
/// Small settings for the nodes, so that the demo needs little memory and disk space.
const NODE_SETTINGS: [&str; 4] =
    ["http = \"off\"", "segment_bytes = 4194304", "cache_bytes = 16777216", "reserve_bytes = 67108864"];

/// Runs the demo. Fails unless every image arrived exactly once, intact and in order.
///
/// `log` is the log filter of the nodes.
pub fn run(arguments: &DemoArguments, log: Option<&str>) -> Result<(), Failure> {
    let start = Instant::now();
    let photographs = images::load(arguments)?;
    let interrupt = on_stop(Arc::default(), SecondSignal::IsIgnored)?;
    let mut cluster =
        prepare(arguments, log, interrupt.clone()).map_err(|problem| Failure::new(Cause::Failed, problem))?;
    let outcome = if arguments.clusters == 1 {
        let outcome = Demo::new(&mut cluster, &photographs, interrupt.clone()).run();
        let outcome = outcome.map(|result| result.print(arguments, &photographs, start.elapsed()));
        let outcome = outcome.inspect(|()| warn_if_unoptimised());
        if arguments.stay { outcome.and_then(|()| stay(&mut cluster, &photographs, &interrupt)) } else { outcome }
    } else {
        prepare(arguments, log, interrupt.clone())
            .and_then(|mut east| pair::run(arguments, &photographs, &mut cluster, &mut east))
            .inspect(|()| warn_if_unoptimised())
    };
    match outcome {
        Ok(()) => {
            if arguments.keep {
                note!("the nodes' data and logs are in {}", cluster.keep_folder().display());
            }
            Ok(())
        }
        Err(_) if interrupt.load(Ordering::Acquire) => {
            Err(Failure::new(Cause::Failed, "interrupted; the nodes are ended and their files removed"))
        }
        Err(problem) => {
            let folder = cluster.keep_folder();
            Err(Failure::new(Cause::Failed, format!("{problem}; the nodes' logs are in {}", folder.display())))
        }
    }
}

fn warn_if_unoptimised() {
    if !logic::io::profile::IS_RELEASE_BUILD {
        note!("this build is unoptimised, so these times are not those of a release: for those, build with --release");
    }
}

/// Keeps the cluster running for visitors with a browser.
fn stay(cluster: &mut LocalCluster, photographs: &[Photograph], interrupt: &Arc<AtomicBool>) -> Result<(), Problem> {
    let options = cluster.options(Routing::Any, TIMEOUT);
    let gateway = gateways::open("", options.clone(), cluster.folder().to_owned())
        .map_err(|failure| Problem(format!("cannot serve HTTP: {}", failure.text)))?;
    let sender = Sender::connect(options.clone(), SENDER).map_err(local::problem("sender"))?;
    let mut ledger = Ledger::new();
    for photograph in 0..photographs.len() {
        let in_flight = submit(&sender, &mut ledger, photographs, photograph, &[])?;
        in_flight.pending.wait().map_err(local::problem("sending for visitors"))?;
    }
    pipeline::register(&options)?;
    pipeline::start(&options, photographs, interrupt);
    note!("cameras send through the route line to the pool detect, whose workers pass some on for review");
    note!("to see trouble, end a node: kill -9 {}", cluster.process_id(3));
    let address = gateway.address();
    let name = pipeline::REVIEW;
    note!("the nodes keep running. Open http://{address}/#/inboxes/{name} in a browser; Ctrl-C ends them");
    while !interrupt.load(Ordering::Acquire) {
        std::thread::sleep(POLL * 50);
    }
    Ok(())
}

fn prepare(arguments: &DemoArguments, log: Option<&str>, interrupt: Arc<AtomicBool>) -> Result<LocalCluster, Problem> {
    let program: PathBuf = std::env::current_exe().map_err(local::problem("cannot find the own executable"))?;
    LocalCluster::prepare(LocalSetup {
        program,
        settings: format!("cores = {CORES}\n{}", NODE_SETTINGS.join("\n")),
        log: log.unwrap_or("info").to_owned(),
        parent: arguments.dir.clone().unwrap_or_else(std::env::temp_dir),
        interrupt,
    })
}

/// A photograph that was submitted, and is not accepted yet.
struct InFlightPhotograph {
    photograph: usize,
    number: usize,
    pending: PendingImage,
}

/// The result for one photograph.
struct AcceptedPhotograph {
    receipt: Receipt,
    via: u64,
}

struct Demo<'a> {
    cluster: &'a mut LocalCluster,
    photographs: &'a [Photograph],
    interrupt: Arc<AtomicBool>,
    ledger: Ledger,
    accepted: Vec<Option<AcceptedPhotograph>>,
    /// The index is the node's number less one. Opened when first needed. Those in `anywhere` may use any node.
    senders: Vec<Option<Sender>>,
    anywhere: Vec<Sender>,
}

struct DemoResult {
    accepted: Vec<AcceptedPhotograph>,
    delivered: Vec<Duration>,
    leader_killed: u64,
    leader_next: u64,
    pause: Duration,
    in_flight: usize,
}

impl<'a> Demo<'a> {
    fn new(cluster: &'a mut LocalCluster, photographs: &'a [Photograph], interrupt: Arc<AtomicBool>) -> Demo<'a> {
        let nodes = cluster.numbers().count();
        Demo {
            cluster,
            photographs,
            interrupt,
            ledger: Ledger::new(),
            accepted: photographs.iter().map(|_| None).collect(),
            senders: (0..nodes).map(|_| None).collect(),
            anywhere: Vec::new(),
        }
    }

    fn run(mut self) -> Result<DemoResult, Problem> {
        let folder = self.cluster.folder().display().to_string();
        note!("starting three nodes with {CORES} cores each in {folder}");
        self.cluster.start_all()?;
        let leader = self.cluster.wait_ready(local::readiness::READY_TIMEOUT)?.0;
        for number in self.cluster.numbers() {
            let role = if number == leader { "leader" } else { "follower" };
            let process = self.cluster.process_id(number);
            let address = self.cluster.address(number).to_owned();
            note!("  n{number}  process {process}  {address}  {role}");
        }
        self.register()?;
        let workers = DemoWorkers::start(self.options_any())?;
        let gallery = LiveInbox::open(self.options_any(), RECEIVERS[0])?;

        let half = self.photographs.len() / 2;
        for photograph in 0..half {
            let via = self.node_for(photograph);
            self.send(photograph, via)?;
        }
        let last = (half + 2).min(self.photographs.len());
        let (next, pause) = self.kill_leader(leader, half..last)?;
        for photograph in last..self.photographs.len() {
            let via = self.node_for(photograph);
            self.send(photograph, via)?;
        }
        note!("starting n{leader} again");
        self.cluster.start_node(leader)?;
        self.cluster.wait_ready(TIMEOUT * 2)?;

        let live = gallery.finish(self.photographs.len(), TIMEOUT)?;
        note!("{} has all {}; now {} connects", RECEIVERS[0], live.len(), RECEIVERS[1]);
        let archived = local::receive(self.options_any(), RECEIVERS[1], self.photographs.len(), TIMEOUT)?;
        self.ledger.check(RECEIVERS[0], &live)?;
        self.ledger.check(RECEIVERS[1], &archived)?;
        workers.finish(self.photographs)?;
        note!("the workers of {POOL} have sent one result for each");
        let delivered = self.delivery_times(&live);
        let accepted = self.accepted.into_iter().map(|accepted| accepted.expect("the ledger checked all")).collect();
        Ok(DemoResult { accepted, delivered, leader_killed: leader, leader_next: next, pause, in_flight: last - half })
    }

    fn register(&mut self) -> Result<(), Problem> {
        let mut client = Client::new(self.options_any()).map_err(local::problem("client"))?;
        for name in RECEIVERS {
            let inbox = client.register(name).map_err(local::problem(format!("registering {name}")))?;
            note!("registered {name} (inbox {inbox})");
        }
        Ok(())
    }

    fn options_any(&self) -> Options {
        self.cluster.options(Routing::Any, TIMEOUT)
    }

    /// The node through which a photograph is sent: round robin over those that run.
    fn node_for(&self, photograph: usize) -> u64 {
        let running = self.cluster.running();
        running[photograph % running.len()]
    }

    /// Sends one photograph only through the node `via`, and waits until it is accepted.
    fn send(&mut self, photograph: usize, via: u64) -> Result<(), Problem> {
        let in_flight = self.hand_over(photograph, via)?;
        self.wait(in_flight, via)
    }

    fn hand_over(&mut self, photograph: usize, via: u64) -> Result<InFlightPhotograph, Problem> {
        let slot = via as usize - 1;
        if self.senders[slot].is_none() {
            let sender = Sender::connect(self.cluster.options_of(via, TIMEOUT), SENDER);
            self.senders[slot] = Some(sender.map_err(local::problem(format!("sender at n{via}")))?);
        }
        let sender = self.senders[slot].as_ref().expect("opened above");
        submit(sender, &mut self.ledger, self.photographs, photograph, &[POOL])
    }

    fn wait(&mut self, in_flight: InFlightPhotograph, via: u64) -> Result<(), Problem> {
        let name = &self.photographs[in_flight.photograph].name;
        let start = Instant::now();
        let receipt = loop {
            if let Some(outcome) = in_flight.pending.outcome() {
                break outcome.map_err(local::problem(format!("sending {name}")))?;
            }
            if self.interrupt.load(Ordering::Acquire) || start.elapsed() > TIMEOUT * 2 {
                return Err(Problem(format!("{name} was not accepted within {:?}", TIMEOUT * 2)));
            }
            std::thread::sleep(POLL);
        };
        self.ledger.accepted(in_flight.number);
        let ms = receipt.elapsed.as_secs_f64() * 1e3;
        let bytes = receipt.fingerprint.length;
        note!("accepted {name} via n{via}: {} in {ms:.1} ms", counted(bytes, "byte"));
        self.accepted[in_flight.photograph] = Some(AcceptedPhotograph { receipt, via });
        Ok(())
    }

    /// Kills the leader while photographs are on their way: one through the leader itself, one through a follower.
    fn kill_leader(&mut self, leader: u64, in_flight: std::ops::Range<usize>) -> Result<(u64, Duration), Problem> {
        let follower = self.cluster.running().into_iter().find(|&number| number != leader).expect("three nodes");
        let mut pending: Vec<(InFlightPhotograph, u64)> = Vec::new();
        for (at, photograph) in in_flight.enumerate() {
            let via = if at == 0 { leader } else { follower };
            if at == 0 {
                // This sender begins at the leader, and switches to another node by itself when the leader dies.
                let mut options = self.options_any();
                options.nodes.sort_by_key(|address| *address != self.cluster.address(leader));
                let sender = Sender::connect(options, SENDER).map_err(local::problem("sender at the leader"))?;
                pending.push((submit(&sender, &mut self.ledger, self.photographs, photograph, &[POOL])?, via));
                self.anywhere.push(sender);
            } else {
                pending.push((self.hand_over(photograph, via)?, via));
            }
        }
        let killed = Instant::now();
        self.cluster.kill(leader)?;
        let in_flight = counted(pending.len() as u64, "image");
        note!("killed n{leader}, the leader, with {in_flight} on the way (SIGKILL)");
        self.senders[leader as usize - 1] = None;
        let next = self.cluster.wait_leader(TIMEOUT)?.0;
        let pause = killed.elapsed();
        note!("n{next} leads now, {:.0} ms later", pause.as_secs_f64() * 1e3);
        pending.into_iter().try_for_each(|(in_flight, via)| self.wait(in_flight, via))?;
        Ok((next, pause))
    }

    /// For each photograph, the time from its submission until the live receiver has all of it.
    fn delivery_times(&self, live: &[ArrivedImage]) -> Vec<Duration> {
        let time_of = |photograph: &Photograph| {
            let sent = self.ledger.sent().iter().find(|sent| sent.name == photograph.name).expect("all were sent");
            let received = live.iter().find(|image| image.name == photograph.name).expect("the ledger checked it");
            received.at.saturating_duration_since(sent.started)
        };
        self.photographs.iter().map(time_of).collect()
    }
}

/// Sends a photograph to `RECEIVERS` and to `pools`.
fn submit(
    sender: &Sender,
    ledger: &mut Ledger,
    photographs: &[Photograph],
    photograph: usize,
    pools: &[&str],
) -> Result<InFlightPhotograph, Problem> {
    let Photograph { name, bytes } = &photographs[photograph];
    let receivers = Vec::from_iter(RECEIVERS.iter().chain(pools).map(|name| (*name).to_owned()));
    let number = ledger.begin(name, &receivers, bytes.clone());
    let source = Arc::new(MemorySource(bytes.clone()));
    let pending = sender
        .start(Image::new(source).named(name).to(&receivers))
        .map_err(local::problem(format!("sending {name}")))?;
    Ok(InFlightPhotograph { photograph, number, pending })
}

impl DemoResult {
    fn print(&self, arguments: &DemoArguments, photographs: &[Photograph], elapsed: Duration) {
        let bytes: u64 = photographs.iter().map(|photograph| photograph.bytes.len() as u64).sum();
        if arguments.json {
            self.print_json(photographs, elapsed);
            return;
        }
        let mut table =
            Table::new(&["image", "bytes", "via", "accepted in ms", "delivered in ms", "log index", "holders"]);
        for ((photograph, accepted), delivered) in photographs.iter().zip(&self.accepted).zip(&self.delivered) {
            table.row(vec![
                photograph.name.clone(),
                grouped(photograph.bytes.len() as u64),
                format!("n{}", accepted.via),
                format!("{:.1}", accepted.receipt.elapsed.as_secs_f64() * 1e3),
                format!("{:.1}", delivered.as_secs_f64() * 1e3),
                accepted.receipt.index.to_string(),
                node_names(&accepted.receipt.holders),
            ]);
        }
        say!("{}", table.render());
        say!(
            "{}, {}, arrived at {} exactly once, intact and in order, and a pool made one result of each; n{} was \
             killed as leader with {} on the way, n{} led after {:.0} ms; {:.1} s in all",
            counted(photographs.len() as u64, "image"),
            counted(bytes, "byte"),
            counted(RECEIVERS.len() as u64, "receiver"),
            self.leader_killed,
            self.in_flight,
            self.leader_next,
            self.pause.as_secs_f64() * 1e3,
            elapsed.as_secs_f64()
        );
    }

    fn print_json(&self, photographs: &[Photograph], elapsed: Duration) {
        let images: Vec<_> = photographs
            .iter()
            .zip(&self.accepted)
            .zip(&self.delivered)
            .map(|((photograph, accepted), delivered)| {
                json!({ "image": photograph.name, "bytes": photograph.bytes.len(), "via": accepted.via,
                    "accepted_ms": accepted.receipt.elapsed.as_secs_f64() * 1e3,
                    "delivered_ms": delivered.as_secs_f64() * 1e3, "index": accepted.receipt.index.0,
                    "holders": accepted.receipt.holders.iter().map(|holder| holder.address.node.0).collect::<Vec<_>>() })
            })
            .collect();
        say!(
            "{}",
            json!({ "images": images, "receivers": RECEIVERS, "exactly_once": true, "leader_killed": self.leader_killed,
                "leader_next": self.leader_next, "leaderless_ms": self.pause.as_secs_f64() * 1e3,
                "in_flight_at_kill": self.in_flight, "seconds": elapsed.as_secs_f64(), "cores": CORES,
                "pool": { "name": POOL, "workers": WORKERS, "results": photographs.len() } })
        );
    }
}
