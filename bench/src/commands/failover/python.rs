//! The row for Python in `bench failover --silent`: the node to which a camera sends is frozen.
//!
//! Its nodes run `helio`, since those of `bench` have no gateway.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use client::{Client, Routing};
use cluster::address::{free_ports, own_address};
use cluster::{Cluster, Setup};
use serde_json::json;
use tempfile::TempDir;

use crate::failure::failed;
use crate::harness::{keys, node};
use crate::traffic::ground::{PATIENCE, RECEIVER};
use crate::traffic::stream::Audit;
use crate::traffic::tally::{Sent, beside_receiver};

/// A cluster with gateways, and what a camera needs to send to it.
pub struct Site {
    cluster: Cluster,
    gateways: Vec<String>, // by node number minus one
    camera_key: Option<PathBuf>,
    _keys: Option<TempDir>,
}

impl Site {
    pub fn start(mut setup: Setup, helio: &Path, is_as_deployed: bool) -> Result<Site, String> {
        setup.program = std::path::absolute(helio).map_err(failed("the program"))?;
        let folder = is_as_deployed.then(|| node::deploy(&mut setup)).transpose()?;
        let ip = own_address();
        let ports = free_ports(ip, setup.nodes as usize).map_err(failed("ports for HTTP"))?;
        let gateways = Vec::from_iter(ports.iter().map(|port| format!("{ip}:{port}")));
        let mut cluster = Cluster::prepare(setup).map_err(|problem| problem.0)?;
        start_missing(&mut cluster, &gateways)?;
        let options = cluster.options(Routing::Home, PATIENCE);
        Client::new(options.clone()).and_then(|mut client| client.register(RECEIVER)).map_err(failed("register"))?;
        let camera_key = match &folder {
            Some(folder) => {
                keys::write_camera_files(folder.path(), &keys::grant_cameras(&options, 1, RECEIVER)?)?.pop()
            }
            None => None,
        };
        Ok(Site { cluster, gateways, camera_key, _keys: folder })
    }

    /// Returns the longest time in which no image was accepted. Each round freezes the next node.
    pub fn freeze(&mut self, round: usize, python: &Path, image: &[u8]) -> Result<(Duration, Audit), String> {
        let first = round % self.gateways.len();
        let victim = first as u64 + 1;
        let file = self.cluster.folder().join("image");
        fs::write(&file, image).map_err(failed("a file for the image"))?;
        let scheme = if self.camera_key.is_some() { "https" } else { "http" };
        let urls = Vec::from_iter(self.gateways.iter().map(|address| format!("{scheme}://{address}")));
        let plan = json!({
            "gateways": urls, "first": first, "process": self.cluster.process_id(victim), "to": RECEIVER,
            "key": self.camera_key.as_ref().map(|path| path.to_string_lossy()), "image": file.to_string_lossy(),
        });
        let mut command = Command::new(python);
        command.args(["-B", "-c", include_str!("camera.py"), &plan.to_string()]);
        let options = self.cluster.options(Routing::Home, PATIENCE);
        let (sent, audit) = beside_receiver(&options, image, || Sent::by_python(&mut command))?;
        self.cluster.kill(victim).map_err(|problem| problem.0)?;
        start_missing(&mut self.cluster, &self.gateways)?;
        Ok((Duration::from_secs_f64(sent.seconds), audit))
    }
}

/// Starts the nodes that do not run, and waits until the cluster is ready.
fn start_missing(cluster: &mut Cluster, gateways: &[String]) -> Result<(), String> {
    for (number, address) in (1..).zip(gateways) {
        if !cluster.is_running(number) {
            cluster.start_node_with(number, &["--http", address]).map_err(|problem| problem.0)?;
        }
    }
    cluster.wait_ready(PATIENCE).map(drop).map_err(|problem| problem.0)
}
