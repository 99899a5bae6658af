//! Starts a gateway, beside a node or on its own, with its health report and metrics.

use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;

use admin::status::health;
use gateway::{GatewayConfig, GatewaySettings, PlainHttp, RunningGateway, serve_s3, serve_with};
use heliograph::{KeySource, Options};
use node::NodeConfig;

use crate::server::listeners::{ListenOptions, OFF, PORTS};
use crate::server::sizes::GatewaySizing;
use crate::server::{metrics, refusals};
use crate::terminal::exit::{Cause, Failure};

/// The log target, which users name in `--log`.
const LOG_TARGET: &str = "helio::command::gateway";

/// Starts a gateway in a process of its own. Of `config`, only the sizes and `http_names` are used.
pub fn standalone(port: &ListenOptions<'_>, config: &NodeConfig, options: Options) -> Result<RunningGateway, Failure> {
    refusals::start_forwarding(options.clone());
    start_standalone(port, config, gateway(options, std::env::temp_dir(), config.http_names.clone()))
}

/// Starts a gateway at `address`, or at one of the usual ports.
pub fn open(address: &str, options: Options, spool: PathBuf) -> Result<RunningGateway, Failure> {
    start_standalone(
        &ListenOptions { address, ..ListenOptions::default() },
        &NodeConfig::default(),
        gateway(options, spool, Vec::new()),
    )
}

/// Starts the gateway of a node, unless it is to have none.
pub fn for_node(config: &NodeConfig) -> Result<Option<RunningGateway>, Failure> {
    if !config.has_gateway() {
        return Ok(None);
    }
    if config.client.ends_with(":0") {
        tracing::warn!(target: LOG_TARGET, "HTTP is off: the port for clients is known only once the node runs");
        return Ok(None);
    }
    let options = options_of(config);
    let sizing = GatewaySizing::for_node(config);
    let (listener, settings) = ListenOptions::from_config(config).open(&options, &sizing)?;
    if listener.is_none() && config.http != OFF {
        tracing::warn!(target: LOG_TARGET, "HTTP is off: {}", no_port().text);
    }
    if listener.is_none() && settings.s3.is_none() {
        return Ok(None);
    }
    let own = options.clone();
    let mut gateway = gateway(options, config.data.clone(), config.http_names.clone());
    gateway.node = Some(config.node_id());
    // Any key may read the metrics, but not every name.
    let inboxes = if config.metrics_inboxes == 0 && own.key.is_none() { 100 } else { config.metrics_inboxes };
    gateway.metrics = Some(Arc::new(move || metrics::render(&own, inboxes.into())));
    sizing.log();
    start(listener, gateway, settings.beside_node(config.drives.clone(), config.reserve_bytes)).map(Some)
}

/// Fails as `for_node` would, and starts nothing. Returns what it would warn of.
pub fn check(config: &NodeConfig) -> Result<Option<String>, Failure> {
    if !config.has_gateway() {
        return Ok(None);
    }
    let (_, settings) =
        ListenOptions::from_config(config).open(&options_of(config), &GatewaySizing::for_node(config))?;
    Ok(settings.certificates.warning().map(|warning| warning.to_string()))
}

fn start_standalone(
    port: &ListenOptions<'_>,
    config: &NodeConfig,
    gateway: GatewayConfig,
) -> Result<RunningGateway, Failure> {
    let sizing = GatewaySizing::standalone(config);
    let (listener, settings) = port.open(&gateway.options, &sizing)?;
    if listener.is_none() && settings.s3.is_none() {
        return Err(if port.address == OFF { Failure::new(Cause::Usage, "--http off needs --s3") } else { no_port() });
    }
    sizing.log();
    start(listener, gateway, settings)
}

fn no_port() -> Failure {
    let text = format!("the ports {} to {} are all taken: name another one with --http", PORTS.start(), PORTS.end());
    Failure::new(Cause::Port, text)
}

fn options_of(config: &NodeConfig) -> Options {
    let mut options = Options::new([config.client.clone()]);
    options.key = config.key_file().map(|path| KeySource::File(path.to_owned()));
    options
}

fn gateway(options: Options, spool: PathBuf, names: Vec<String>) -> GatewayConfig {
    let asked = options.clone();
    GatewayConfig { options, spool, names, report: Arc::new(move || health::report(&asked)), node: None, metrics: None }
}

fn start(
    listener: Option<TcpListener>,
    gateway: GatewayConfig,
    settings: GatewaySettings,
) -> Result<RunningGateway, Failure> {
    let has_tls = !settings.certificates.is_empty();
    let plain = settings.plain;
    let ports =
        [(["HTTP", "HTTPS"], listener.as_ref()), (["S3"; 2], settings.s3.as_ref().map(|endpoint| &endpoint.listener))];
    let ports: Vec<_> =
        ports.into_iter().filter_map(|(names, listener)| Some((names, listener?.local_addr().ok()?))).collect();
    let running = match listener {
        Some(listener) => serve_with(listener, gateway, settings),
        None => serve_s3(gateway, settings),
    };
    let running = running.map_err(|error| Failure::new(Cause::Port, error))?;
    for ([name, encrypted], address) in ports {
        if plain == PlainHttp::Anybody || plain == PlainHttp::Loopback && address.ip().is_loopback() {
            tracing::info!(target: LOG_TARGET, "serving {name} at http://{address}");
        }
        if has_tls {
            tracing::info!(target: LOG_TARGET, "serving {encrypted} at https://{address}");
        }
    }
    Ok(running)
}
