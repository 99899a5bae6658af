//! The HTTP gateway: programs send, read and acknowledge images over HTTP, tus or S3, without the client library.
//!
//! ```text
//! server: TLS, limits, origin check --> http | tus | s3 | console --> shared: keys, bodies, uploads --> any node
//! ```
//! The gateway is an ordinary client of the cluster. Each key has its own connections to the nodes, which decide what
//! it may do. The server runs on a tokio runtime of its own.
//!
//! `server` limits connections and their idle time, `spool` the memory for bodies, and `callers` the keys in use.
//! `sizes` says how these limits grow with the machine.

// Serving HTTP in the node's event loop would have to do without axum's well-tested extractors.

#![warn(missing_docs)]

mod console;
mod http;
mod s3;
mod server;
mod shared;
mod tus;

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware;
use heliograph::Options;
use proto::ids::NodeId;
use tokio::sync::{mpsc, oneshot};
use tower_http::set_header::SetResponseHeaderLayer;
use utoipa_axum::router::OpenApiRouter;

pub use crate::console::sign_in::ConsoleToken;
pub use crate::console::thumbnails::ThumbnailDecoder;
pub use crate::s3::{S3Secret, S3SecretError};
pub use crate::server::PlainHttp;
use crate::server::basic_auth;
use crate::server::can_stop;
use crate::server::guard::{self, OriginGuard};
pub use crate::server::https::{CertificateError, Certificates};
use crate::server::identity;
pub use crate::server::intake::{UploadLimit, UploadShare, limit_uploads};
use crate::server::probes::{self, Readiness};
use crate::server::slow_mark;
pub use crate::server::traffic::take_traffic;
use crate::server::{HttpServer, Routers};
use crate::shared::body_files::BodyFiles;
use crate::shared::callers::Callers;
use crate::shared::domains::Domains;
use crate::shared::gateway::Gateway;
pub use crate::shared::gateway::{MetricsSource, ReportSource};
use crate::shared::limits::{HANDOVERS_MAX, IDLE_TIMEOUT, RESERVE_REFILL_INTERVAL};
use crate::shared::offload::offload;
use crate::shared::problem::{Problem, ProblemReason};
pub use crate::shared::relay::RELAY_MAGIC as RELAY_MARK;
pub use crate::shared::sizes::GatewaySizes;
use crate::shared::wait_budget::WaitBudget;
use crate::shared::{budgets, openapi};
use crate::tus::Tus;

/// What a gateway needs to know.
pub struct GatewayConfig {
    /// The nodes to contact first, and this gateway's key. Only the key's certificate authorities are used, to verify
    /// the nodes.
    pub options: Options,
    /// The folder for bodies that do not fit into memory. Their files have no names, and vanish when the gateway ends.
    pub spool: PathBuf,
    /// Host names under which browsers may use the gateway, besides this machine's addresses.
    pub names: Vec<String>,
    /// Reports the cluster's status.
    pub report: ReportSource,
    /// The node beside this gateway, if there is one.
    pub node: Option<NodeId>,
    /// The metrics of the node beside this gateway, if there is one.
    pub metrics: Option<MetricsSource>,
}

/// How a gateway treats connections. Begin with `GatewaySettings::new`, and change what differs.
#[non_exhaustive]
pub struct GatewaySettings {
    /// With a certificate, the port speaks HTTPS, too.
    pub certificates: Certificates,
    /// Who may connect without TLS. Probes always may.
    pub plain: PlainHttp,
    /// Connections that are served at the same time, at least 1. Each may need two descriptors.
    pub connections_max: usize,
    /// Descriptors for waiting receivers and workers, in addition to those connections. A claim takes two, any other
    /// wait takes one.
    pub waiting_max: usize,
    /// A client that keeps the gateway waiting for so long, while no byte moves, loses its connection.
    pub idle_timeout: Duration,
    /// The S3 endpoint, if there is to be one.
    pub s3: Option<S3Endpoint>,
    /// The domains for virtual-hosted-style S3 requests (`BUCKET.DOMAIN`), besides `localhost`.
    pub s3_domains: Vec<String>,
    /// Makes thumbnails. Without it there are none.
    pub decoder: Option<ThumbnailDecoder>,
    sizes: GatewaySizes,
    node_disks: Option<(Vec<PathBuf>, u64)>,
}

/// A second port, which speaks S3. It has the same certificates and bounds.
pub struct S3Endpoint {
    /// The port on which it serves.
    pub listener: TcpListener,
    /// Needed if the cluster has keys. Without it, requests are not verified, and such a cluster admits none.
    pub secret: Option<S3Secret>,
    /// A multipart upload is deleted when it was not used for this long.
    pub upload_idle: Duration,
}

/// Hands a gateway a connection from another gateway, which arrived at the node's client port. It never blocks.
pub type HandoverSink = Arc<dyn Fn(TcpStream) + Send + Sync>;

/// A running gateway. Dropping this stops it at once.
pub struct RunningGateway {
    address: SocketAddr,
    handover_sink: mpsc::Sender<TcpStream>,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

/// Why a gateway cannot run.
#[derive(Debug, thiserror::Error)]
#[error("cannot serve HTTP: {0}")]
pub struct GatewayStartError(#[from] std::io::Error);

impl GatewaySettings {
    /// The defaults: the smallest sizes, plain HTTP for anybody, and HTTPS if the key in `options` is a node's.
    pub fn new(options: &Options) -> GatewaySettings {
        GatewaySettings::with_sizes(options, GatewaySizes::default())
    }

    /// Like `new`, for a gateway of these sizes.
    pub fn with_sizes(options: &Options, sizes: GatewaySizes) -> GatewaySettings {
        let certificates = Certificates::from_key(options.key.as_ref());
        GatewaySettings {
            certificates,
            plain: PlainHttp::Anybody,
            connections_max: sizes.connections(),
            waiting_max: sizes.waiting(),
            idle_timeout: IDLE_TIMEOUT,
            s3: None,
            s3_domains: Vec::new(),
            decoder: None,
            sizes,
            node_disks: None,
        }
    }

    /// Declares that `GatewayConfig::spool` is the data directory of a node with these further drives and this reserve.
    /// The gateway then reserves disk space for bodies, which stored images cannot take.
    #[must_use]
    pub fn beside_node(self, drives: Vec<PathBuf>, reserve_bytes: u64) -> GatewaySettings {
        GatewaySettings { node_disks: Some((drives, reserve_bytes)), ..self }
    }
}

/// Serves HTTP on `listener` until the result is dropped.
pub fn serve(listener: TcpListener, config: GatewayConfig) -> Result<RunningGateway, GatewayStartError> {
    let settings = GatewaySettings::new(&config.options);
    serve_with(listener, config, settings)
}

/// Like `serve`, with other settings than the defaults.
pub fn serve_with(
    listener: TcpListener,
    config: GatewayConfig,
    settings: GatewaySettings,
) -> Result<RunningGateway, GatewayStartError> {
    start(Some(listener), config, settings)
}

/// Like `serve_with`, but serves only the endpoint in `GatewaySettings::s3`.
pub fn serve_s3(config: GatewayConfig, settings: GatewaySettings) -> Result<RunningGateway, GatewayStartError> {
    start(None, config, settings)
}

/// The runtime of one gateway, which has threads of its own.
fn build_runtime(sizes: &GatewaySizes) -> std::io::Result<tokio::runtime::Runtime> {
    check_threads(sizes.threads() + 1)?;
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(sizes.threads())
        .max_blocking_threads(sizes.blocking_threads())
        .thread_name("http")
        .enable_io()
        .enable_time()
        .build()
}

/// Checks that `count` more threads can start. If one of tokio's cannot, tokio panics and then waits for the others for
/// ever.
fn check_threads(count: usize) -> std::io::Result<()> {
    let gate = std::sync::RwLock::new(());
    let started = thread::scope(|scope| {
        let _closed = gate.write();
        (0..count).try_for_each(|_| thread::Builder::new().spawn_scoped(scope, || drop(gate.read())).map(drop))
    });
    started.map_err(|error| {
        let remedy = "lower http_threads, or raise the limits of processes and memory";
        std::io::Error::new(error.kind(), format!("{count} threads do not start ({error}): {remedy}"))
    })
}

fn start(
    listener: Option<TcpListener>,
    config: GatewayConfig,
    settings: GatewaySettings,
) -> Result<RunningGateway, GatewayStartError> {
    let GatewaySettings {
        certificates,
        plain,
        connections_max,
        waiting_max,
        idle_timeout,
        s3,
        s3_domains,
        decoder,
        sizes,
        node_disks,
    } = settings;
    budgets::grow_to(&sizes);
    let (s3_listener, s3) = s3.map(|endpoint| (endpoint.listener, (endpoint.secret, endpoint.upload_idle))).unzip();
    let listeners = [listener, s3_listener];
    let GatewayConfig { options, spool, names, report, node, metrics } = config;
    let address =
        listeners.iter().flatten().next().ok_or_else(|| std::io::Error::other("no port is named"))?.local_addr()?;
    for listener in listeners.iter().flatten() {
        listener.set_nonblocking(true)?;
    }
    let waiting = WaitBudget::new(waiting_max);
    let certificates = Arc::new(certificates);
    let has_keys = options.key.is_some();
    let callers = Callers::new(options.clone(), connections_max, sizes);
    let guard = Arc::new(OriginGuard::new(&names, certificates.clone(), has_keys));
    let readiness = Readiness::new(options.clone(), report.clone(), node.is_some());
    let can_stop = can_stop::routes(report.clone(), node);
    let has_reserve = node_disks.is_some();
    let body_files = Arc::new(match node_disks {
        Some((drives, reserve_bytes)) => BodyFiles::beside_node(spool, drives, reserve_bytes),
        None => BodyFiles::standalone(spool),
    });
    let gateway = Arc::new(Gateway { callers, body_files, options, node, waiting: waiting.clone(), report, metrics });
    let reserve_task = maintain_reserve(gateway.clone());
    let domains = Domains::new(&s3_domains, &names);
    let s3_guard = Arc::new(OriginGuard::new(&names, certificates.clone(), has_keys).with_domains(domains.clone()));
    let (s3, sweep) =
        s3.map(|(secret, idle)| s3::routes(gateway.clone(), secret, domains, idle, connections_max)).unzip();
    let s3 = s3_router(s3.unwrap_or_default(), s3_guard, readiness.clone(), has_keys);
    let apis = http::routes()
        .merge(tus::routes().with_state(Tus::new(gateway.clone(), address.port())))
        .merge(console::routes(decoder, &sizes))
        .merge(can_stop);
    let routers = Routers {
        http: http_router(apis, gateway, guard, readiness),
        s3,
        as_s3: |response| Box::pin(s3::problem_to_xml(response)),
    };
    let tls = certificates.acceptor();
    let is_reloading = tls.is_some();
    let server = HttpServer { routers, tls, plain, has_keys, idle_timeout, connections_max, waiting };
    let (handover_sink, handovers) = mpsc::channel(HANDOVERS_MAX);
    let runtime = build_runtime(&sizes)?;
    let (stop, stopped) = oneshot::channel::<()>();
    let [http, s3] = listeners.map(|listener| {
        let _inside = runtime.enter();
        listener.map(tokio::net::TcpListener::from_std).transpose()
    });
    let listeners = [http?, s3?];
    if let Some(sweep) = sweep {
        runtime.spawn(sweep);
    }
    let thread = thread::Builder::new().name("http".to_owned()).spawn(move || {
        runtime.block_on(async {
            tokio::select! {
                () = server.run(listeners, handovers) => {}
                () = certificates.watch_files(), if is_reloading => {}
                () = reserve_task, if has_reserve => {}
                _ = stopped => {}
            }
        });
        // Do not wait for tasks that still wait for the cluster.
        runtime.shutdown_background();
    })?;
    Ok(RunningGateway { address, handover_sink, stop: Some(stop), thread: Some(thread) })
}

/// Refills the reserve file for bodies periodically. Never returns.
async fn maintain_reserve(gateway: Arc<Gateway>) {
    loop {
        // Sleep first, since the node may still have to create its directory.
        tokio::time::sleep(RESERVE_REFILL_INTERVAL).await;
        let gateway = gateway.clone();
        _ = offload(move || gateway.body_files.refill_reserve(gateway.callers.known_image_bytes_max().unwrap_or(0)))
            .await;
    }
}

impl RunningGateway {
    /// The address on which the gateway listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The sink for the node's connections that begin with `RELAY_MARK`. Their sockets must be non-blocking.
    pub fn handover_sink(&self) -> HandoverSink {
        let handover_sink = self.handover_sink.clone();
        // If too many wait, or the gateway has ended, the connection is closed.
        Arc::new(move |stream| drop(handover_sink.try_send(stream)))
    }
}

impl Drop for RunningGateway {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            // A panic there was already reported.
            let _ = thread.join();
        }
    }
}

/// The routes of the S3 endpoint, with the probes.
fn s3_router(s3: Router, guard: Arc<OriginGuard>, readiness: Arc<Readiness>, has_keys: bool) -> Router {
    let routes = s3.merge(Router::from(probes::routes().with_state(readiness)));
    let routes = match has_keys {
        true => routes.layer(middleware::from_fn_with_state(guard, guard::allow)),
        false => routes.layer(middleware::from_fn_with_state(guard, guard::check)),
    };
    routes
        .layer(SetResponseHeaderLayer::overriding(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")))
}

fn http_router(
    apis: OpenApiRouter<Arc<Gateway>>,
    gateway: Arc<Gateway>,
    guard: Arc<OriginGuard>,
    readiness: Arc<Readiness>,
) -> Router {
    openapi::finish(apis.merge(probes::routes().with_state(readiness.clone())))
        .fallback(|| async {
            Problem::new(StatusCode::NOT_FOUND, "there is nothing here; see docs/api/http.md")
                .with_reason(ProblemReason::NoSuchRoute)
        })
        .method_not_allowed_fallback(|| async {
            Problem::new(StatusCode::METHOD_NOT_ALLOWED, "this resource does not know that method")
                .with_reason(ProblemReason::NoSuchRoute)
        })
        // `send` counts the bytes itself, against the cluster's limit.
        .layer(DefaultBodyLimit::disable())
        .layer(middleware::from_fn_with_state(gateway.options.key.is_some(), basic_auth::admit))
        .layer(middleware::from_fn_with_state(readiness, identity::check))
        .layer(SetResponseHeaderLayer::overriding(slow_mark::HEADER, slow_mark::value))
        .layer(middleware::from_fn_with_state(guard, guard::check))
        .layer(SetResponseHeaderLayer::overriding(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")))
        .with_state(gateway)
}
