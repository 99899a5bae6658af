//! `bench nodes`: a cluster grows to many real nodes while images are sent, and then its nodes are killed in turn. Every image is
//! compared at the end. Prints what a node costs in such a cluster.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use cluster::ledger::{LedgerFindings, bytes_of, receive_some};
use cluster::{Cluster, Ledger, Problem, Shape, problem};
use heliograph::{Client, Image, MemorySource, Options, Routing, Sender};
use proto::description::Description;

use crate::failure::BenchError;
use crate::harness::testbed::TestbedLayout;
use crate::measure::load::{self, CpuSnapshot};
use crate::parallel;
use crate::report::numbers::{median, print_table, shown};
use crate::report::{progress, shape};

const FOUNDERS: u64 = 3;
const RECEIVERS: usize = 50;
const TIMEOUT: Duration = Duration::from_secs(180);
const SEND_PAUSE: Duration = Duration::from_millis(20);
/// How long a killed node stays away.
const AWAY: Duration = Duration::from_secs(3);

#[derive(Args, Debug)]
pub struct NodesArguments {
    /// Nodes at the end. Each takes about 100 MB of memory and of disk.
    #[arg(long, default_value_t = 100, value_name = "N", value_parser = clap::value_parser!(u64).range(3..=200))]
    count: u64,
    /// How long nodes are killed.
    #[arg(long, default_value_t = 300.0, value_name = "SECONDS", value_parser = proto::units::seconds)]
    seconds: f64,
    /// Directory for the nodes' data, which is removed afterwards.
    #[arg(long, default_value = ".", value_name = "DIR", value_parser = crate::supervisor::dir())]
    dir: PathBuf,
}

/// Measures and prints.
pub fn run(arguments: &NodesArguments) -> Result<(), BenchError> {
    let mut layout = TestbedLayout::new(&arguments.dir, 1)?;
    layout.setup.spare = arguments.count - FOUNDERS;
    // Small segments, so that new nodes need a snapshot.
    layout.setup.settings.extend(["segment_bytes = 1048576".to_owned(), "cache_bytes = 4194304".to_owned()]);
    shape::print(Shape { nodes: arguments.count, ..shape::plain(1) });
    measure(&mut layout.start()?.cluster, arguments).map_err(BenchError::from_cause)
}

fn measure(cluster: &mut Cluster, arguments: &NodesArguments) -> Result<(), Problem> {
    let options = cluster.options(Routing::Any, TIMEOUT);
    let names: Vec<String> = (0..RECEIVERS).map(|number| format!("receiver-{number}")).collect();
    let mut client = Client::new(options.clone()).map_err(problem("connecting"))?;
    names.iter().try_for_each(|name| client.register(name).map(drop)).map_err(problem("registering"))?;
    progress::stage(format!("nodes join and are killed, for at least {} s", arguments.seconds));
    let send = |is_over: &AtomicBool| send(options.clone(), &names, is_over).map_err(BenchError::from_cause);
    let (ledger, kills) = parallel::beside(send, || disturb(cluster, arguments).map_err(BenchError::from_cause))
        .map_err(|error| Problem(error.to_string()))?;
    progress::stage("measuring idle nodes, and comparing the images");
    print_costs(cluster)?;
    let mut findings = LedgerFindings::default();
    for name in &names {
        findings.add(ledger.findings(name, &receive_some(options.clone(), name, ledger.due(name), TIMEOUT)?));
    }
    let LedgerFindings { received, lost, duplicates: twice, out_of_order, wrong_bytes, .. } = findings;
    say!(
        "{kills} kills, {received} images: lost {lost}, duplicates {twice}, out of order {out_of_order}, wrong bytes {wrong_bytes}"
    );
    findings.first.map_or_else(|| cluster.check_alive(), |first| Err(Problem(first)))
}

fn send(options: Options, names: &[String], is_over: &AtomicBool) -> Result<Ledger, Problem> {
    let sender = Sender::connect(options, "camera").map_err(problem("connecting"))?;
    let mut ledger = Ledger::new();
    for (number, to) in (0..).zip(names.chunks(1).cycle()).take_while(|_| !is_over.load(Ordering::Relaxed)) {
        let name = format!("{number}.jpg");
        let bytes = bytes_of(number, 4096);
        let entry = ledger.begin(&name, to, bytes.clone());
        let image = Image::new(Arc::new(MemorySource(bytes))).to(to).description(Description::named(&name));
        ledger.accepted_as(entry, sender.send(image).map_err(problem("sending"))?.image);
        thread::sleep(SEND_PAUSE);
    }
    Ok(ledger)
}

/// Lets the nodes join, and kills some. Every fourth time that is the leader. Returns the kills.
fn disturb(cluster: &mut Cluster, arguments: &NodesArguments) -> Result<u64, Problem> {
    let began = Instant::now();
    for number in FOUNDERS + 1..=arguments.count {
        cluster.join_node(number)?;
        cluster.wait_ready(TIMEOUT)?;
    }
    say!("{} nodes joined in {:.0} s", arguments.count - FOUNDERS, began.elapsed().as_secs_f64());
    let began = Instant::now();
    let mut kills: u64 = 0;
    loop {
        let leader = cluster.wait_ready(TIMEOUT)?;
        if began.elapsed().as_secs_f64() >= arguments.seconds.min(3600.0) {
            return Ok(kills);
        }
        let victim = if kills.is_multiple_of(4) { leader.0 } else { 1 + kills * 37 % arguments.count };
        cluster.kill(victim)?;
        thread::sleep(AWAY);
        cluster.start_node(victim)?;
        kills += 1;
    }
}

fn print_costs(cluster: &mut Cluster) -> Result<(), Problem> {
    let leader = cluster.wait_ready(TIMEOUT)?.0;
    let cpus = thread::available_parallelism().map_or(1, usize::from) as f64;
    let mut rows = Vec::new();
    for (what, is_leader) in [("the leader", true), ("each other node", false)] {
        let numbers = cluster.running().into_iter().filter(|number| (*number == leader) == is_leader);
        let processes: Vec<u32> = numbers.filter_map(|number| cluster.process_id(number)).collect();
        let before = CpuSnapshot::now(&processes);
        thread::sleep(AWAY);
        let percent = before.until(CpuSnapshot::now(&processes)).ours * cpus * 100.0 / processes.len() as f64;
        let middle = |of: &dyn Fn(u32) -> u64| median(processes.iter().map(|process| of(*process) as f64));
        let memory = middle(&|process| load::memory_kib(process) >> 10);
        let files =
            middle(&|process| std::fs::read_dir(format!("/proc/{process}/fd")).map_or(0, |all| all.count() as u64));
        rows.push(vec![what.to_owned(), format!("{memory:.0}"), format!("{files:.0}"), shown(Some(percent), 1)]);
    }
    print_table(&["", "memory MB", "open files", "idle, % of a CPU"], rows);
    Ok(())
}
