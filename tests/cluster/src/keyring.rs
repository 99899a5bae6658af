//! The credentials for each address of the clusters whose keys the fixture made.
//!
//! A test names only the address that a command or a request goes to. So the same test runs with keys and without.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::{Problem, problem};

static ENTRIES: Mutex<BTreeMap<String, Entry>> = Mutex::new(BTreeMap::new()); // by address

struct Entry {
    key: PathBuf,          // the administrator's
    token: Option<String>, // for gateways only
}

/// The administrator's key file for the first known one of `nodes`, which are separated by commas.
pub fn key_for(nodes: &str) -> Option<PathBuf> {
    let entries = entries();
    nodes.split(',').find_map(|address| entries.get(address)).map(|entry| entry.key.clone())
}

/// An administrator's token for a gateway that `Cluster::authorize` was called for.
pub fn token_for(gateway: SocketAddr) -> Option<String> {
    entries().get(&gateway.to_string())?.token.clone()
}

/// The token in a client's key file.
pub fn token_in(file: impl AsRef<Path>) -> Result<String, Problem> {
    let name = file.as_ref().display();
    let text = std::fs::read_to_string(&file).map_err(problem(&name))?;
    let token = text.lines().find_map(|line| line.strip_prefix("Token: "));
    token.map(str::to_owned).ok_or_else(|| Problem(format!("{name} has no token")))
}

pub(crate) fn add(address: String, key: PathBuf, token: Option<String>) {
    entries().insert(address, Entry { key, token });
}

/// Removes the addresses of the cluster with this folder.
pub(crate) fn remove(folder: &Path) {
    entries().retain(|_, entry| !entry.key.starts_with(folder));
}

fn entries() -> MutexGuard<'static, BTreeMap<String, Entry>> {
    ENTRIES.lock().unwrap_or_else(PoisonError::into_inner)
}
