//! The cluster that ages: three nodes with four cores, keys, and three unequal drives each.

use std::fs;
use std::path::{Path, PathBuf};

use cluster::drive::Mounted;
use cluster::nodes::NodeLocation;
use cluster::{Cluster, Problem, Shape};
use heliograph::health::{Health, HealthState, Observations};
use heliograph::{Options, report_of};
use tempfile::TempDir;

use super::images::IMAGE_BYTES_MAX;
use super::volumes;
use crate::failure::{BenchError, failed};
use crate::harness::testbed::{Gateways, TIMEOUT, Testbed, TestbedLayout};
use crate::measure::load;

pub const SHAPE: Shape = Shape { nodes: 3, cores: 4, drives: 3, has_keys: true, has_history: true };
pub const COPIES: usize = 2;
/// Tenths of the store on each drive, beginning with the data directory.
const TENTHS: [u64; 3] = [2, 3, 5];
/// The reserve has the same ratio to the largest image as in the default configuration.
const RESERVE_BYTES: u64 = 4 * IMAGE_BYTES_MAX as u64;
/// What a drive needs beside the images: the reserve, the filesystem's own blocks, and the rest after the last file.
const OVERHEAD_BYTES: u64 = RESERVE_BYTES + (64 << 20);

/// The nodes and their drives. The fields are dropped in this order.
pub struct AgeingCluster {
    pub testbed: Testbed,
    /// Bytes that killed processes had written.
    ended_written: u64,
    _mounts: Vec<Mounted>,
    folder: TempDir,
}

/// The status of all reachable nodes at one moment.
pub struct ClusterSample {
    /// Why the cluster is not healthy.
    pub issue: Option<String>,
    /// The capacity of each node that is up.
    pub capacities: Vec<u64>,
    pub stored_bytes: u64,
}

impl AgeingCluster {
    pub fn start(program: &Path, dir: &Path, store_bytes: u64, in_memory: bool) -> Result<AgeingCluster, BenchError> {
        let dir = std::path::absolute(dir).map_err(failed("--dir"))?;
        let folder = tempfile::Builder::new().prefix("helio-ageing-").tempdir_in(&dir).map_err(failed("--dir"))?;
        let mut layout = TestbedLayout::new(&dir, SHAPE.cores)?.run_by(Some(program))?;
        layout.has_keys = true;
        layout.gateways = Gateways::InNodes;
        let setup = &mut layout.setup;
        setup.has_history = true;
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
            setup.locations.push(NodeLocation { data: Some(drives[0].clone()), ..NodeLocation::default() });
            let further = drives[1..].iter().flat_map(|drive| ["--drive".to_owned(), drive.display().to_string()]);
            layout.flags.push(further.collect());
        }
        let mut store = AgeingCluster { testbed: layout.start()?, ended_written: 0, _mounts: mounts, folder };
        store.wait_healthy()?;
        Ok(store)
    }

    /// Kills a node, and starts it again. If it `is_lost`, it rejoins with empty drives.
    pub fn restart(&mut self, number: u64, is_lost: bool) -> Result<(), BenchError> {
        self.ended_written += load::figure(self.testbed.cluster.process(number).id(), "io", "write_bytes:");
        self.testbed.kill(number)?;
        if is_lost {
            drives_of(self.folder.path(), number).iter().try_for_each(fs::remove_dir_all).map_err(failed("wiping"))?;
        }
        self.testbed.start_node(number, if is_lost { &["--rejoin"] } else { &[] })
    }

    pub fn wait_healthy(&mut self) -> Result<(), BenchError> {
        let Testbed { cluster, options, .. } = &mut self.testbed;
        let look = |_: &mut Cluster| ClusterSample::take(options).issue.map_or(Ok(()), |text| Err(Problem(text)));
        cluster.wait_for("the cluster is healthy", 5 * TIMEOUT, look).map_err(BenchError::from_cause)
    }

    /// What all nodes have written to devices so far.
    pub fn written_bytes(&self) -> u64 {
        self.ended_written + self.figures("io", "write_bytes:").sum::<u64>()
    }

    /// The memory of the node that uses the most.
    pub fn memory_bytes(&self) -> u64 {
        self.figures("status", "VmRSS:").max().unwrap_or(0) << 10
    }

    fn figures(&self, file: &str, key: &str) -> impl Iterator<Item = u64> {
        self.testbed.process_ids().into_iter().map(move |process| load::figure(process, file, key))
    }
}

impl ClusterSample {
    pub fn take(options: &Options) -> ClusterSample {
        let ask = |address: &String| report_of(address, options.key.as_ref(), options.cluster, TIMEOUT / 10).ok();
        let reports = Vec::from_iter(options.nodes.iter().filter_map(ask));
        let health = Health::from_observations(&Observations::new(
            reports.iter().map(|report| (&report.status, &report.condition)),
        ));
        let all = || reports.iter().map(|report| &report.status);
        let up = all().filter(|own| all().all(|any| any.ring.member(own.node).is_some_and(|member| member.up)));
        ClusterSample {
            issue: if health.state == HealthState::Healthy { None } else { Some(format!("{:?}", health.troubles)) },
            capacities: up.filter_map(|status| Some(status.cores.first()?.free_bytes)).collect(),
            stored_bytes: all().flat_map(|status| &status.cores).map(|core| core.image_bytes).sum(),
        }
    }

    pub fn shows_space_for(&self, bytes: usize) -> bool {
        self.capacities.iter().filter(|capacity| **capacity >= bytes as u64).count() >= COPIES
    }
}

fn drives_of(folder: &Path, number: u64) -> [PathBuf; 3] {
    [1, 2, 3].map(|drive| folder.join(format!("node{number}-drive{drive}/helio")))
}
