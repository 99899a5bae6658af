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
mod cluster;
mod console;
mod events;
mod guard;
mod inboxes;
mod kinds;
mod limits;
mod problem;
mod read;
mod relay;
mod resumable;
mod send;
mod spool;
mod viewer;

use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use axum::Router;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::StatusCode;
use axum::middleware;
use client::{ClientError, Options};
use proto::ids::NodeId;
use serde_json::Value;
use tokio::sync::{Semaphore, oneshot};
use utoipa_axum::router::OpenApiRouter;

use crate::callers::Callers;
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
    let (described, _) = OpenApiRouter::new()
        .merge(send::routes())
        .merge(inboxes::routes())
        .merge(read::routes())
        .merge(events::routes())
        .merge(resumable::routes())
        .merge(cluster::routes())
        .split_for_parts();
    described
        .merge(console::routes())
        .fallback(|| async { Problem::new(StatusCode::NOT_FOUND, "there is nothing here; see GUIDE.md, section HTTP") })
        .method_not_allowed_fallback(|| async {
            Problem::new(StatusCode::METHOD_NOT_ALLOWED, "this resource does not know that method")
        })
        // `send` counts by itself, against the cluster's limit.
        .layer(DefaultBodyLimit::disable())
        .layer(middleware::from_fn_with_state(door.clone(), guard::check))
        .with_state(door)
}

/// Runs what may block on a thread for that.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Problem> {
    let failed =
        |_| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "the request failed; the log of the node says why");
    tokio::task::spawn_blocking(work).await.map_err(failed)
}
