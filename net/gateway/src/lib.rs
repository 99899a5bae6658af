//! The door for programs that speak HTTP: they send, look at and acknowledge images without our client.
//!
//! ```text
//! HTTP --guard: whose page asks? which key?--> images: send, list, read, acknowledge --callers: an ordinary client--> any node
//! ```
//! The gateway knows nothing that other clients do not. Each key has its own connections to the nodes, which judge what it may do. The
//! server runs on threads of its own; calls that may block run on others.
//!
//! Bounds: requests that send at once (`UPLOADS_MAX`), memory for each of them (`spool`), keys and connections (`callers`).

mod callers;
mod console;
mod guard;
mod images;
mod kinds;
mod limits;
mod problem;
mod relay;
mod resumable;
mod spool;

use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use axum::Router;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, patch, post, put};
use client::{ClientError, Options};
use proto::grants::TEXT_OF_HIDDEN_TROUBLE;
use proto::ids::NodeId;
use serde_json::Value;
use tokio::sync::{Semaphore, oneshot};

use crate::callers::{Caller, Callers};
use crate::limits::{THREADS, UPLOADS_MAX, WATCHES_MAX};
use crate::problem::Problem;
use crate::resumable::Resumables;

/// Says how the cluster is, as JSON; it may block.
pub type Report = Arc<dyn Fn() -> Value + Send + Sync>;

/// Says what a node has done, as Prometheus reads it; it may block.
pub type Metrics = Arc<dyn Fn() -> Result<String, ClientError> + Send + Sync>;

/// What a gateway needs to know.
pub struct Gateway {
    /// Nodes to begin with, and the key of this gateway: only its authorities are used, to know the nodes.
    pub options: Options,
    /// Where images wait that do not fit into memory. They have no names there, and are gone when the gateway ends.
    pub spool: PathBuf,
    /// Host names under which browsers may use it, beside addresses of this machine.
    pub names: Vec<String>,
    /// The state of the cluster.
    pub report: Report,
    /// The node beside this gateway, if there is one.
    pub node: Option<NodeId>,
    /// What the node beside this gateway has done, if there is one.
    pub metrics: Option<Metrics>,
}

/// A gateway that runs. Dropping it ends it at once.
pub struct Running {
    address: SocketAddr,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

/// Why a gateway cannot run.
#[derive(Debug, thiserror::Error)]
#[error("cannot serve HTTP: {0}")]
pub struct StartError(#[from] std::io::Error);

/// What all requests share.
struct Door {
    callers: Callers,
    spool: PathBuf,
    names: Vec<String>,
    uploads: Semaphore,
    watches: Semaphore,
    resumables: Resumables,
    report: Report,
    metrics: Option<Metrics>,
}

type Shared = State<Arc<Door>>;

/// Serves HTTP on `listener` until the result is dropped.
pub fn serve(listener: TcpListener, gateway: Gateway) -> Result<Running, StartError> {
    let Gateway { options, spool, names, report, node, metrics } = gateway;
    let address = listener.local_addr()?;
    let resumables = Resumables::new(node.map_or(0, |node| node.0), address.port());
    listener.set_nonblocking(true)?;
    let (uploads, watches) = (Semaphore::new(UPLOADS_MAX), Semaphore::new(WATCHES_MAX));
    let door =
        Arc::new(Door { callers: Callers::new(options), spool, names, uploads, watches, resumables, report, metrics });
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(THREADS)
        .thread_name("http")
        .enable_io()
        .enable_time()
        .build()?;
    let (stop, stopped) = oneshot::channel::<()>();
    let listener = {
        let _inside = runtime.enter();
        tokio::net::TcpListener::from_std(listener)?
    };
    let thread = thread::Builder::new().name("http".to_owned()).spawn(move || {
        let serving = async {
            if let Err(error) = axum::serve(listener, routes(door)).await {
                tracing::error!(%error, "HTTP ended");
            }
        };
        runtime.block_on(async {
            tokio::select! {
                () = serving => {}
                _ = stopped => {}
            }
        });
        // What still waits for the cluster is not waited for.
        runtime.shutdown_background();
    })?;
    Ok(Running { address, stop: Some(stop), thread: Some(thread) })
}

impl Running {
    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            // A panic there was already reported.
            let _ = thread.join();
        }
    }
}

fn routes(door: Arc<Door>) -> Router {
    Router::new()
        .route("/v1/images", post(images::send))
        .merge(console::routes())
        .route("/v1/inboxes", get(images::inboxes))
        .route("/v1/inboxes/{name}", put(images::register).get(images::list))
        .route("/v1/inboxes/{name}/{place}", get(images::read))
        .route("/v1/inboxes/{name}/ack", post(images::acknowledge))
        .route("/v1/inboxes/{name}/events", get(images::events))
        .route("/v1/keys", get(images::keys))
        .route("/v1/uploads", post(resumable::create).options(resumable::abilities))
        .route("/v1/uploads/{name}", patch(resumable::go_on).delete(resumable::go_on).head(resumable::go_on))
        .route("/v1/cluster", get(cluster))
        .route("/metrics", get(metrics))
        .route("/livez", get(|| async { "alive\n" }))
        .route("/readyz", get(is_ready))
        .fallback(|| async { Problem::new(StatusCode::NOT_FOUND, "there is nothing here; see GUIDE.md, section HTTP") })
        .method_not_allowed_fallback(|| async {
            Problem::new(StatusCode::METHOD_NOT_ALLOWED, "this resource does not know that method")
        })
        // `images::send` counts by itself, against the cluster's limit.
        .layer(DefaultBodyLimit::disable())
        .layer(middleware::from_fn_with_state(door.clone(), guard::check))
        .with_state(door)
}

async fn cluster(State(door): Shared, headers: HeaderMap) -> Result<Response, Problem> {
    let caller = door.callers.of(guard::token(&headers)?)?;
    let report = door.report.clone();
    // The report is made with the gateway's own key, so the caller must first get an answer with its own.
    let state = blocking(move || caller.ask(client::Client::status).map(|_| shown(&caller, report()))).await??;
    Ok(axum::Json(state).into_response())
}

/// What a caller may know of a report. The refusals of other clusters name receivers, so they are for administrators. May block.
fn shown(caller: &Caller, mut report: Value) -> Value {
    let has_leader = !report["leader"].is_null();
    let links = report.get_mut("links").and_then(Value::as_object_mut).into_iter().flat_map(|links| links.values_mut());
    let troubles: Vec<&mut Value> = links.filter(|text| text.as_str() != Some("")).collect();
    // Only administrators may list the links. Without a leader, others would wait for their refusal.
    let is_administrator = || has_leader && caller.ask(client::Client::links).is_ok();
    if !troubles.is_empty() && caller.has_key() && !is_administrator() {
        troubles.into_iter().for_each(|text| *text = TEXT_OF_HIDDEN_TROUBLE.into());
    }
    report
}

/// For Prometheus.
async fn metrics(State(door): Shared, headers: HeaderMap) -> Result<Response, Problem> {
    let caller = door.callers.of(guard::token(&headers)?)?;
    let Some(metrics) = door.metrics.clone() else {
        return Err(Problem::new(StatusCode::NOT_FOUND, "a gateway without a node has no metrics: ask the nodes"));
    };
    let page = blocking(move || caller.ask(client::Client::status).and_then(|_| Ok(metrics()?))).await??;
    Ok(([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], page).into_response())
}

/// Whether images can be accepted now.
async fn is_ready(State(door): Shared) -> Result<Response, Problem> {
    let report = door.report.clone();
    let state = blocking(move || report()).await?;
    match state["majority"].as_bool() {
        Some(true) if !state["leader"].is_null() => Ok("ready\n".into_response()),
        _ => Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "the cluster has no leader; see /v1/cluster")),
    }
}

/// Runs what may block on a thread for that.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Problem> {
    let failed =
        |_| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "the request failed; the log of the node says why");
    tokio::task::spawn_blocking(work).await.map_err(failed)
}
