//! Starts the cluster under test.

use std::path::{Path, PathBuf};

use client::Routing;
use cluster::nodes::READY_PATIENCE;
use cluster::{Cluster, Setup, Shape};
use tempfile::TempDir;

use super::keys;
use crate::failure::failed;
use crate::report::{incidents, shape};

/// The help of `--as-deployed`.
pub const AS_DEPLOYED: &str = "Start the nodes as users deploy them: with keys, the default history, and the default cores. \
    Their history may fill three tenths of the disk.";

/// A cluster that runs.
pub struct Started {
    pub cluster: Cluster,
    pub shape: Shape,
    _keys: Option<TempDir>,
}

/// Nodes of `shape::plain`, with their data below `dir`. The default history would take a tenth of the disk for each node.
pub fn setup(dir: &Path, cores: u16) -> Result<Setup, String> {
    let mut setup = Setup::of_shape(std::env::current_exe().map_err(failed("own executable"))?, shape::plain(cores));
    setup.settings.clear();
    setup.observer = incidents::observe;
    (setup.parent, setup.log) = (Some(dir.to_owned()), "warn".to_owned());
    Ok(setup)
}

/// Starts a cluster, and waits until it is ready.
pub fn start(setup: Setup) -> Result<Cluster, String> {
    Cluster::start(setup).map_err(|problem| problem.0)
}

/// Gives a cluster new keys, its default history, and the cores that its nodes choose. Returns the folder of the keys.
pub fn deploy(setup: &mut Setup) -> Result<TempDir, String> {
    let keys = keys::make(setup.nodes)?;
    setup.keys = Some(keys.path().to_owned());
    setup.has_history = true;
    setup.cores = 0;
    Ok(keys)
}

/// Like `start`, after `deploy` if `is_as_deployed`.
pub fn start_as(mut setup: Setup, is_as_deployed: bool) -> Result<Started, String> {
    let keys = is_as_deployed.then(|| deploy(&mut setup)).transpose()?;
    let has_history = setup.has_history;
    let cluster = start(setup)?;
    let found =
        shape::of_cluster(&cluster.options(Routing::Any, READY_PATIENCE)).map_err(failed("the nodes' shape"))?;
    // A new cluster may not have enabled its history yet.
    Ok(Started { cluster, shape: Shape { has_history, ..found }, _keys: keys })
}

/// The program `helio` that the user named, or the one beside this program.
pub fn helio(named: Option<&Path>) -> Result<PathBuf, String> {
    let own = std::env::current_exe().map_err(failed("own executable"))?;
    let helio = named.map_or_else(|| own.with_file_name("helio"), Path::to_owned);
    if !helio.is_file() {
        return Err(format!(
            "{} is missing: build it (cargo build --release), or name it with --helio",
            helio.display()
        ));
    }
    Ok(helio)
}

/// The programs of `--helio` and `--beside`.
pub fn builds<'a>(named: Option<&Path>, beside: impl IntoIterator<Item = &'a Path>) -> Result<Vec<PathBuf>, String> {
    let beside = Vec::from_iter(beside.into_iter().map(Path::to_owned));
    if let Some(other) = beside.iter().find(|other| !other.is_file()) {
        return Err(format!("--beside: {} is not a file; name a build of `helio`", other.display()));
    }
    Ok([helio(named)?].into_iter().chain(beside).collect())
}

/// Whether a cluster accepts such images by default.
pub fn check_size(bytes: usize) -> Result<(), String> {
    if (1..=64 << 20).contains(&bytes) { Ok(()) } else { Err("--size must be between 1 and 64M".to_owned()) }
}
