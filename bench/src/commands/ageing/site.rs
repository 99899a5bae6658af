//! The cluster that ages: three nodes with four cores, keys, and three unequal drives each.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use client::health::{Findings, Health, State};
use client::{Options, Routing, report_of};
use cluster::address::{free_ports, own_address};
use cluster::drive::Mounted;
use cluster::nodes::Place;
use cluster::{Cluster, Problem, Setup, Shape, problem};
use tempfile::TempDir;

use super::images::IMAGE_BYTES_MAX;
use super::volumes;
use crate::failure::failed;
use crate::harness::{keys, node};
use crate::measure::load;
use crate::traffic::ground::PATIENCE;

pub const SHAPE: Shape = Shape { nodes: 3, cores: 4, drives: 3, has_keys: true, has_history: true };
pub const COPIES: usize = 2;
/// Tenths of the store on each drive, beginning with the data directory.
const TENTHS: [u64; 3] = [2, 3, 5];
/// The same proportion to the largest image as the defaults have.
const RESERVE_BYTES: u64 = 4 * IMAGE_BYTES_MAX as u64;
/// What a drive needs beside the images: the reserve, the filesystem's own blocks, and the rest after the last file.
const OVERHEAD_BYTES: u64 = RESERVE_BYTES + (64 << 20);

/// See the top of this file. The fields are dropped in this order.
pub struct Site {
    cluster: Cluster,
    pub options: Options,
    pub gateways: Vec<SocketAddr>,
    ended_written: u64, // by processes that were killed
    _mounts: Vec<Mounted>,
    folder: TempDir,
    _keys: TempDir,
}

/// What the nodes that answer say at one moment.
pub struct Look {
    /// Why the cluster is not healthy.
    pub trouble: Option<String>,
    /// Of each node that is up.
    pub rooms: Vec<u64>,
    pub stored_bytes: u64,
}

impl Site {
    pub fn start(program: &Path, dir: &Path, store_bytes: u64, in_memory: bool) -> Result<Site, String> {
        let dir = std::path::absolute(dir).map_err(failed("--dir"))?;
        let folder = tempfile::Builder::new().prefix("helio-ageing-").tempdir_in(&dir).map_err(failed("--dir"))?;
        let keys = keys::make(SHAPE.nodes)?;
        let mut setup =
            Setup { has_history: true, keys: Some(keys.path().to_owned()), ..node::setup(&dir, SHAPE.cores)? };
        setup.program = std::path::absolute(program).map_err(failed("the program"))?;
        setup.settings =
            Vec::from(["segment_bytes = \"4M\"", "cache_bytes = \"16M\"", "scrub_seconds = 60"].map(String::from));
        setup.settings.push(format!("reserve_bytes = {RESERVE_BYTES}"));
        setup.settings.push(format!("image_bytes_max = {IMAGE_BYTES_MAX}"));
        let mut mounts = Vec::new();
        for number in 1..=SHAPE.nodes {
            let drives = drives_of(folder.path(), number);
            for (drive, tenths) in drives.iter().zip(TENTHS) {
                let point = drive.parent().expect("it lies in its mount");
                mounts.push(volumes::mount(point, store_bytes / 10 * tenths + OVERHEAD_BYTES, in_memory)?);
            }
            setup.places.push(Place { data: Some(drives[0].clone()), ..Place::default() });
        }
        let cluster = Cluster::prepare(setup).map_err(|problem| problem.0)?;
        let ip = own_address();
        let ports = free_ports(ip, SHAPE.nodes as usize).map_err(failed("ports for HTTP"))?;
        let mut site = Site {
            options: cluster.options(Routing::Home, PATIENCE),
            cluster,
            gateways: ports.into_iter().map(|port| (ip, port).into()).collect(),
            ended_written: 0,
            _mounts: mounts,
            folder,
            _keys: keys,
        };
        (1..=SHAPE.nodes).try_for_each(|number| site.start_node(number, &[])).map_err(|problem| problem.0)?;
        site.wait_healthy()?;
        Ok(site)
    }

    /// Kills a node, and starts it again. If it `is_lost`, it rejoins with empty drives.
    pub fn restart(&mut self, number: u64, is_lost: bool) -> Result<(), Problem> {
        self.ended_written += load::figure(self.cluster.process(number).id(), "io", "write_bytes:");
        self.cluster.kill(number)?;
        if is_lost {
            drives_of(self.folder.path(), number)
                .iter()
                .try_for_each(std::fs::remove_dir_all)
                .map_err(problem("wiping"))?;
        }
        self.start_node(number, if is_lost { &["--rejoin"] } else { &[] })
    }

    pub fn wait_healthy(&mut self) -> Result<(), String> {
        let look = |_: &mut Cluster| Look::at(&self.options).trouble.map_or(Ok(()), |text| Err(Problem(text)));
        self.cluster
            .wait_for("the cluster is healthy", 5 * PATIENCE, look)
            .map_err(|problem| problem.0)
            .inspect(|_| crate::report::incidents::observe(&self.cluster, cluster::nodes::Moment::Ready))
    }

    pub fn check_alive(&mut self) -> Result<(), String> {
        self.cluster.check_alive().map_err(|problem| problem.0)
    }

    /// What all nodes have written to devices so far.
    pub fn written_bytes(&self) -> u64 {
        self.ended_written + self.figures("io", "write_bytes:").sum::<u64>()
    }

    /// Of the largest node.
    pub fn memory_bytes(&self) -> u64 {
        self.figures("status", "VmRSS:").max().unwrap_or(0) << 10
    }

    fn figures(&self, file: &str, key: &str) -> impl Iterator<Item = u64> {
        (1..=SHAPE.nodes).filter_map(move |number| Some(load::figure(self.cluster.process_id(number)?, file, key)))
    }

    fn start_node(&mut self, number: u64, flags: &[&str]) -> Result<(), Problem> {
        let [_, second, third] = drives_of(self.folder.path(), number).map(|path| path.display().to_string());
        let http = self.gateways[number as usize - 1].to_string();
        self.cluster
            .start_node_with(number, &[&["--http", &http, "--drive", &second, "--drive", &third], flags].concat())
    }
}

impl Look {
    pub fn at(options: &Options) -> Look {
        let ask = |address: &String| report_of(address, options.key.as_ref(), options.cluster, PATIENCE / 10).ok();
        let reports = Vec::from_iter(options.nodes.iter().filter_map(ask));
        let health =
            Health::judge(&Findings::new(reports.iter().map(|report| (&report.status, report.condition.as_ref()))));
        let all = || reports.iter().map(|report| &report.status);
        let up = all().filter(|own| all().all(|any| any.ring.member(own.node).is_some_and(|member| member.up)));
        Look {
            trouble: (health.state != State::Healthy).then(|| format!("{:?}", health.troubles)),
            rooms: up.filter_map(|status| Some(status.cores.first()?.room_bytes)).collect(),
            stored_bytes: all().flat_map(|status| &status.cores).map(|core| core.image_bytes).sum(),
        }
    }

    pub fn shows_room_for(&self, bytes: usize) -> bool {
        self.rooms.iter().filter(|room| **room >= bytes as u64).count() >= COPIES
    }
}

fn drives_of(folder: &Path, number: u64) -> [PathBuf; 3] {
    [1, 2, 3].map(|drive| folder.join(format!("node{number}-drive{drive}/helio")))
}
