//! A node of the cluster under test. `bench` starts its own executable again for each.

use std::io::Read;
use std::path::PathBuf;
use std::thread;

use ::node::{NodeConfig, StopHandle};
use clap::Args;
use signal_hook::consts::{SIGINT, SIGTERM};

use crate::failure::{BenchError, failed};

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

/// Runs until it is stopped. With `--exit-with-parent` it also ends when standard input closes.
pub fn run(arguments: &NodeArguments) -> Result<(), BenchError> {
    let filter = tracing_subscriber::EnvFilter::try_new(&arguments.log).map_err(failed("--log"))?;
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).init();
    let mut config = NodeConfig::load(&arguments.config).map_err(BenchError::from_cause)?;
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
    ::node::run(config, stop).map_err(BenchError::from_cause)
}
