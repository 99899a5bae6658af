//! A node of the cluster under test. `bench` starts its own executable again for each.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Once;
use std::thread;

use ::node::{NodeConfig, StopHandle};
use clap::Args;
use cluster::{Cluster, Setup};
use signal_hook::consts::{SIGINT, SIGTERM};

use crate::failure::failed;

#[derive(Args, Debug)]
pub struct NodeArguments {
    #[arg(long)]
    config: PathBuf,
    #[arg(long, default_value = "")]
    join: String,
    #[arg(long)]
    exit_with_parent: bool,
    #[arg(long, default_value = "info")]
    log: String,
}

/// Three such nodes, with their data below `dir`.
pub fn setup(dir: &Path, cores: u16) -> Result<Setup, String> {
    let mut setup = Setup::new(std::env::current_exe().map_err(failed("own executable"))?);
    setup.settings = vec![format!("cores = {cores}")];
    (setup.parent, setup.log) = (Some(dir.to_owned()), "warn".to_owned());
    Ok(setup)
}

/// Starts a cluster that retains nothing.
pub fn start(setup: Setup) -> Result<Cluster, String> {
    Cluster::start(setup).map_err(|problem| problem.0).and_then(without_history)
}

/// Turns off the default history, which would take a tenth of the disk for each node, and says so.
pub fn without_history(mut cluster: Cluster) -> Result<Cluster, String> {
    static SAID: Once = Once::new();
    cluster.stop_retaining().map_err(|problem| problem.0)?;
    SAID.call_once(|| eprintln!("default history: off"));
    Ok(cluster)
}

/// Runs until it is stopped. With `--exit-with-parent` it also ends when standard input closes.
pub fn run(arguments: &NodeArguments) -> Result<(), String> {
    let filter = tracing_subscriber::EnvFilter::try_new(&arguments.log).map_err(failed("--log"))?;
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).init();
    let mut config = NodeConfig::load(&arguments.config).map_err(|error| error.to_string())?;
    if !arguments.join.is_empty() {
        config.join.clone_from(&arguments.join);
    }
    let stop = StopHandle::new();
    for signal in [SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, stop.flag()).map_err(failed("signal"))?;
    }
    if arguments.exit_with_parent {
        thread::spawn(|| {
            let mut byte = [0u8; 1];
            while matches!(std::io::stdin().read(&mut byte), Ok(1)) {}
            std::process::exit(1);
        });
    }
    ::node::run(config, stop).map_err(|error| error.to_string())
}

/// The program `helio` that the user named, or the one beside this program.
pub fn helio(named: Option<&Path>) -> Result<PathBuf, String> {
    let own = std::env::current_exe().map_err(failed("own executable"))?;
    let helio = named.map_or_else(|| own.with_file_name("helio"), Path::to_owned);
    if !helio.is_file() {
        return Err(format!(
            "{} is missing: build it (cargo build --release), or name it with --helio",
            helio.display()
        ));
    }
    Ok(helio)
}
