//! The cluster that a command loads: nodes that it starts, or a running cluster of the user.

use std::path::Path;
use std::time::Duration;

use clap::Args;
use cluster::Shape;
use heliograph::Options;

use super::keys;
use super::testbed::{Testbed, TestbedLayout};
use crate::failure::{BenchError, failed};
use crate::report::{incidents, progress, shape};

/// The wait for a running cluster's first answer. It outlasts an election.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The shape of the nodes that a command starts.
#[derive(Args, Clone, Copy, Debug)]
pub struct ShapeArguments {
    /// Start the nodes with one core, and without keys and history. That spares them work which a real cluster does.
    #[arg(long, help_heading = "Started nodes")]
    pub bare: bool,
    /// Start the nodes with keys, the default history and the default cores, as without this flag. Their history may
    /// fill three tenths of the disk.
    #[arg(long, conflicts_with = "bare", help_heading = "Started nodes")]
    pub as_deployed: bool,
}

impl ShapeArguments {
    /// Three nodes of this shape, with their data below `dir`.
    pub fn layout(self, dir: &Path, cores: Option<u16>) -> Result<TestbedLayout, BenchError> {
        let mut layout = TestbedLayout::new(dir, 1)?.deployed(self.as_deployed || !self.bare);
        if let Some(cores) = cores {
            layout.setup.cores = cores;
        }
        Ok(layout)
    }
}

pub struct Subject {
    /// The nodes that this program started. Dropping it ends them.
    pub started: Option<Testbed>,
    pub options: Options,
    /// The client addresses of the members that answer.
    pub members: Vec<String>,
    pub shape: Shape,
}

impl Subject {
    pub fn from_testbed(testbed: Testbed) -> Subject {
        let options = testbed.options.clone();
        Subject { members: options.nodes.clone(), options, shape: testbed.shape, started: Some(testbed) }
    }

    /// The cluster of `--nodes`.
    pub fn running(nodes: &[String]) -> Result<Subject, BenchError> {
        progress::stage("waiting for the cluster; `helio status` says why");
        let options = keys::options_for(nodes);
        let shape = shape::of_cluster(&Options { deadline: Some(TIMEOUT), ..options.clone() });
        let shape = shape.map_err(failed("--nodes"))?;
        let members = incidents::watch_running(&options).nodes;
        Ok(Subject { started: None, options, members, shape })
    }

    /// Whether the nodes may run elsewhere, so that this machine's disk and counters say nothing about them.
    pub fn is_remote(&self) -> bool {
        self.started.is_none()
    }

    /// The processes of the nodes that this program started.
    pub fn node_processes(&self) -> Vec<u32> {
        self.started.as_ref().map(Testbed::process_ids).unwrap_or_default()
    }
}
