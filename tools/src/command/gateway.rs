//! `helio gateway`, and the same beside each node: serves programs that speak HTTP.

use std::net::{IpAddr, TcpListener, ToSocketAddrs};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use ::gateway::{Gateway, Running, serve};
use client::{KeySource, Options};
use node::NodeConfig;
use signal_hook::consts::{SIGINT, SIGTERM};

use super::{metrics, status};
use crate::args::GatewayArguments;
use crate::connect;
use crate::exit::{Cause, Failure};

/// Ports that are tried if the user names none.
const PORTS: std::ops::RangeInclusive<u16> = 7480..=7499;
/// How often a gateway looks whether it is to end.
const LOOK: Duration = Duration::from_millis(100);

/// Runs until stopped.
pub fn run(arguments: &GatewayArguments) -> Result<(), Failure> {
    let options = connect::options(&arguments.nodes)?;
    let is_over = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, is_over.clone())
            .map_err(|error| Failure::new(Cause::Failed, format!("cannot handle signal {signal}: {error}")))?;
    }
    let address = arguments.http.as_deref().unwrap_or_default();
    let listener = listen(address, arguments.insecure)?.ok_or_else(no_port)?;
    let gateway = gateway(options, std::env::temp_dir(), arguments.http_names.clone());
    let _running = start(listener, gateway)?;
    while !is_over.load(Ordering::Relaxed) {
        thread::sleep(LOOK);
    }
    Ok(())
}

/// A gateway at `address`, or at one of the usual ports.
pub fn open(address: &str, options: Options, spool: PathBuf) -> Result<Running, Failure> {
    start(listen(address, false)?.ok_or_else(no_port)?, gateway(options, spool, Vec::new()))
}

fn no_port() -> Failure {
    let text = format!("the ports {} to {} are all taken: name another one with --http", PORTS.start(), PORTS.end());
    Failure::new(Cause::Port, text)
}

/// The gateway of a node, unless it is to have none.
pub fn beside(config: &NodeConfig) -> Result<Option<Running>, Failure> {
    if config.http == "off" {
        return Ok(None);
    }
    if config.client.ends_with(":0") {
        tracing::warn!("HTTP is off: the port for clients is known only once the node runs");
        return Ok(None);
    }
    let Some(listener) = listen(&config.http, config.insecure)? else {
        tracing::warn!("HTTP is off: {}", no_port().text);
        return Ok(None);
    };
    let mut options = Options::new([config.client.clone()]);
    options.key = config.key_file().map(|path| KeySource::File(path.to_owned()));
    let own = options.clone();
    let mut gateway = gateway(options, config.data.clone(), config.http_names.clone());
    gateway.node = Some(config.node_id());
    gateway.metrics = Some(Arc::new(move || metrics::of_node(&own)));
    start(listener, gateway).map(Some)
}

fn gateway(options: Options, spool: PathBuf, names: Vec<String>) -> Gateway {
    let asked = options.clone();
    Gateway { options, spool, names, report: Arc::new(move || status::report(&asked)), node: None, metrics: None }
}

fn start(listener: TcpListener, gateway: Gateway) -> Result<Running, Failure> {
    let running = serve(listener, gateway);
    let running = running.map_err(|error| Failure::new(Cause::Port, error))?;
    tracing::info!("serving HTTP at http://{}", running.address());
    Ok(running)
}

/// A listener at `address`, or at the first free one of the usual ports; `None` if all are taken.
pub(super) fn listen(address: &str, is_insecure: bool) -> Result<Option<TcpListener>, Failure> {
    if address.is_empty() {
        return Ok(PORTS.clone().find_map(|port| TcpListener::bind(("127.0.0.1", port)).ok()));
    }
    let failed = |error| Failure::new(Cause::Port, format!("cannot listen at {address} for HTTP: {error}"));
    let found: Vec<IpAddr> = address.to_socket_addrs().map_err(failed)?.map(|socket| socket.ip()).collect();
    if !is_insecure && !found.iter().all(IpAddr::is_loopback) {
        let text = format!(
            "HTTP is not encrypted, so it is served only on this machine, not at {address}. Put a server with TLS in front of it, \
             or add --insecure"
        );
        return Err(Failure::new(Cause::Usage, text));
    }
    TcpListener::bind(address).map(Some).map_err(failed)
}
