//! What a route is measured on: three nodes, a gateway that begins at the first, and one receiver.

use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use client::{Client, Options, Routing};
use cluster::Cluster;
use cluster::ledger::bytes_of;
use gateway::{Gateway, Running, serve};
use rustix::thread::disable_transparent_huge_pages;
use serde_json::json;
use tempfile::TempDir;

use super::stream::{self, Audit, Outcome, Plan};
use crate::failure::failed;
use crate::harness::{keys, node};

/// Without progress for so long, a measurement fails.
pub const PATIENCE: Duration = Duration::from_secs(60);
pub const RECEIVER: &str = "bench";

/// A figure, and what was wrong with the images.
pub type Turn = (f64, Audit);

/// See the top of this file.
pub struct Ground {
    pub door: Running,
    pub options: Options,
    pub image: Arc<Vec<u8>>,
    pub in_flight: usize,
    pub duration: Duration, // of a turn
    _cluster: Cluster,
    _keys: Option<TempDir>,
}

impl Ground {
    pub fn start(
        dir: &Path,
        has_keys: bool,
        (size, in_flight, seconds): (usize, usize, f64),
    ) -> Result<Ground, String> {
        // Each camera takes several. If that fails, a connection says so.
        let _ = ::disk::descriptors::raise();
        let mut setup = node::setup(dir, 1)?;
        let keys = has_keys.then(|| keys::make(setup.nodes)).transpose()?;
        setup.keys = keys.as_ref().map(|keys| keys.path().to_owned());
        // The nodes inherit huge pages. The gateway runs without them, as `helio gateway` does.
        disable_transparent_huge_pages(false).map_err(failed("huge pages"))?;
        let cluster = node::start(setup)?;
        disable_transparent_huge_pages(true).map_err(failed("huge pages"))?;
        let options = cluster.options(Routing::Home, PATIENCE);
        Client::new(options.clone()).and_then(|mut client| client.register(RECEIVER)).map_err(failed("register"))?;
        let listener = TcpListener::bind("127.0.0.1:0").map_err(failed("listen"))?;
        let (spool, report) = (cluster.folder().to_owned(), Arc::new(|| json!({})));
        let gateway = Gateway { options: options.clone(), spool, names: Vec::new(), report, node: None, metrics: None };
        Ok(Ground {
            door: serve(listener, gateway).map_err(|error| error.to_string())?,
            options,
            image: bytes_of(1, size.max(1)),
            in_flight: in_flight.max(1),
            duration: Duration::from_secs_f64(seconds.clamp(0.1, 3600.0)),
            _cluster: cluster,
            _keys: keys,
        })
    }

    /// The images a second in a turn of `bench images`.
    pub fn stream_rate(&self) -> Result<Turn, String> {
        let plan = Plan {
            contents: Arc::new(vec![self.image.clone()]),
            senders: 1,
            receivers: vec![RECEIVER.to_owned()],
            in_flight: self.in_flight,
            rate: None,
            duration: self.duration,
            keys: None,
            there: None,
            backlog_max: None,
        };
        let Outcome { times, audit, .. } = stream::run(&self.options, &plan)?;
        Ok((times.len() as f64 / times.last().unwrap_or(&self.duration).as_secs_f64(), audit))
    }

    /// Makes keys that may send as `camera-0` and so on. Returns their tokens.
    pub fn grant_cameras(&self, count: usize) -> Result<Vec<String>, String> {
        keys::grant_cameras(&self.options, count, RECEIVER)
    }
}
