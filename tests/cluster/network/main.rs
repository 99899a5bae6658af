//! Network tests: nodes and clients on hosts of their own, with keys, joined by lines that are slow, long or lossy.
//!
//! ```text
//! cargo test --profile checked -p tools --test network -- --full                   every scenario, side by side
//! cargo test --profile checked -p tools --test network -- --half-broken            faults of the nodes' own network
//! cargo test --profile checked -p tools --test network -- --only satellite-send    one scenario; --list names them
//! cargo test --release -p tools --test network -- --soak         30 minutes on every route at every node
//! ```
//!
//! The exit code is 0 if everything passed, 1 if something failed, and 77 if nothing failed but something could not run.
//! Without any of these arguments nothing is run.

mod addresses;
mod crowds;
mod far;
mod half_broken;
mod images;
mod nodes;
mod ordered;
mod runs;
mod slow;
mod soak;
mod uploads;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use cluster::network::{emulation, hosts};
use cluster::runner::{EXIT_USAGE, Runner};
use cluster::{Problem, ensure};

use crate::emulation::LinkProfile;
use crate::slow::{Break, TransferKind};

/// Runs real nodes and clients in network namespaces, and checks each image.
#[derive(Parser, Debug)]
#[command(name = "network")]
#[group(skip)]
pub struct Arguments {
    #[command(flatten)]
    runner: Runner,
    /// Runs the situations of a half-broken network instead of the scenarios.
    #[arg(long, conflicts_with_all = ["full", "soak"])]
    half_broken: bool,
    /// How many of those situations are drawn faults.
    #[arg(long, default_value_t = 8, requires = "half_broken", value_parser = clap::value_parser!(u64).range(..=1000))]
    draws: u64,
    /// Of the first drawn fault.
    #[arg(long, default_value_t = 1, requires = "half_broken")]
    seed: u32,
    /// Runs the soak instead of the scenarios.
    #[arg(long, conflicts_with_all = ["short", "full", "only"])]
    soak: bool,
    /// The length of the soak.
    #[arg(long, default_value_t = 1800, requires = "soak", value_parser = clap::value_parser!(u64).range(15..=86_400))]
    seconds: u64,
    /// What the soak sends at least [default: 20,000 in 30 minutes]
    #[arg(long, requires = "soak", value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    megabytes: Option<u64>,
    /// The program that runs nodes and commands. The soak's native routes use the client library of this build.
    #[arg(long, value_name = "PROGRAM", default_value = env!("CARGO_BIN_EXE_helio"))]
    helio: PathBuf,
    /// The last node of each cluster runs this program instead, of another version.
    #[arg(long, value_name = "PROGRAM")]
    other: Option<PathBuf>,
    /// What nodes and commands log.
    #[arg(long, value_name = "FILTER")]
    log: Option<String>,
    /// Scenarios that run at the same time [default: all; 4 if half broken, or for an ordinary user]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    jobs: Option<u16>,
    /// Keeps the logs and data directories, and says where.
    #[arg(long)]
    keep: bool,
    /// Internal: this process runs one scenario, in this folder.
    #[arg(long, hide = true)]
    inside: Option<PathBuf>,
}

/// What a scenario is given.
pub struct ScenarioContext {
    /// The command line.
    pub arguments: Arguments,
    /// The scenario's name.
    pub name: &'static str,
    /// For all its files.
    pub folder: PathBuf,
}

/// One test, with a network of its own.
#[derive(Clone, Copy)]
pub struct Scenario {
    name: &'static str,
    /// Whether it has slow lines, which need `/dev/net/tun`.
    needs_tun: bool,
    /// Whether it fills the CPUs, so that no other one may run meanwhile.
    runs_alone: bool,
    /// Returns what it saw.
    run: fn(&ScenarioContext) -> Result<String, Problem>,
}

const fn slow(name: &'static str, run: fn(&ScenarioContext) -> Result<String, Problem>) -> Scenario {
    Scenario { name, needs_tun: true, runs_alone: false, run }
}

const fn fast(name: &'static str, run: fn(&ScenarioContext) -> Result<String, Problem>) -> Scenario {
    Scenario { name, needs_tun: false, runs_alone: false, run }
}

/// The longest ones come first.
const SCENARIOS: &[Scenario] = &[
    slow("satellite-link", |context| slow::satellite(context, TransferKind::Link)),
    slow("satellite-send", |context| slow::satellite(context, TransferKind::Send)),
    slow("satellite-inbox", |context| slow::satellite(context, TransferKind::Inbox)),
    slow("ordered-cuts", ordered::cuts),
    slow("ordered-far-nodes", ordered::far_nodes),
    slow("ordered-satellite", ordered::satellite),
    slow("far-nodes", far::far_nodes),
    slow("many-senders", crowds::many_senders),
    slow("512kbit-send", |context| slow::mobile(context, TransferKind::Send, LinkProfile::mobile(512))),
    slow("512kbit-inbox", |context| slow::mobile(context, TransferKind::Inbox, LinkProfile::mobile(512))),
    slow("cut-send", |context| slow::interrupted(context, TransferKind::Send, Break::Cut)),
    slow("cut-inbox", |context| slow::interrupted(context, TransferKind::Inbox, Break::Cut)),
    slow("cut-link", |context| slow::interrupted(context, TransferKind::Link, Break::Cut)),
    slow("1mbit-send", |context| slow::mobile(context, TransferKind::Send, LinkProfile::mobile(1000))),
    slow("1mbit-inbox", |context| slow::mobile(context, TransferKind::Inbox, LinkProfile::mobile(1000))),
    slow("reset-send", |context| slow::interrupted(context, TransferKind::Send, Break::Reset)),
    slow("reset-inbox", |context| slow::interrupted(context, TransferKind::Inbox, Break::Reset)),
    slow("reset-link", |context| slow::interrupted(context, TransferKind::Link, Break::Reset)),
    slow("slow-beside-fast", slow::beside_fast),
    fast("wildcard-members", addresses::wildcard_members),
    fast("wildcard-join", addresses::wildcard_join),
    fast("new-addresses", addresses::new_addresses),
    fast("nonlocal-clone", addresses::nonlocal_clone),
    fast("one-port", addresses::one_port),
    fast("tus-relay", uploads::tus_relay),
];
const SOAK: Scenario = fast("soak", soak::soak);

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let names_program = std::env::args().any(|word| word.starts_with("--helio"));
    let is_requested = arguments.runner.is_requested() || arguments.half_broken || arguments.soak || names_program;
    if !is_requested || arguments.runner.short {
        println!("not run: the network tests run only on request: use --full, --half-broken, --soak or --help");
        return ExitCode::from(EXIT_USAGE);
    }
    let scenarios = if arguments.soak {
        vec![SOAK]
    } else if arguments.half_broken {
        half_broken::situations(&arguments)
    } else {
        SCENARIOS.to_vec()
    };
    let outcome = match arguments.inside.clone() {
        Some(folder) => {
            let named = scenarios.iter().find(|scenario| folder.ends_with(scenario.name));
            let scenario = named.expect("the folder has the name of its scenario");
            runs::inside(scenario, &ScenarioContext { arguments, name: scenario.name, folder })
        }
        None => runs::outside(&scenarios, &arguments),
    };
    outcome.unwrap_or_else(|problem| {
        eprintln!("network: {problem}");
        ExitCode::FAILURE
    })
}
