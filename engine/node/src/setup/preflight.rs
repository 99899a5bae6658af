//! Preflight checks of a configuration against this machine, for a start and for `helio doctor`. They do not read the
//! log.

// If an address is already in use, stop the program that has the port, or change `client`, `peer` or `http`. Unlike the
// number of cores, `flush` and the CPUs in `cpus` may change at any start.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use disk::machine::{self, MachineIssue, Severity};
use disk::{DataDir, DataDirView, DirError, drives};
use transport::{BoundPort, ListenError};

use crate::config::{NodeConfig, resolve};
use crate::cpus;
use crate::error::NodeError;
use crate::keys::KeyFile;
use crate::setup::{first_start, growth, join, volumes};

/// Checks that the data directory and the drives belong to this node, and checks the key file and the addresses.
/// Changes nothing, and asks no other node. Blocking.
pub fn preflight(config: &NodeConfig) -> Vec<MachineIssue> {
    let mut findings = Vec::new();
    findings.extend(check_directory(config));
    findings.extend(drives::check(&config.data, config.node_id(), config.drive_options()).err().map(refusal));
    findings.extend(check_key(config));
    findings.extend(check_addresses(config));
    findings.extend(config.address_warnings().into_iter().map(warning));
    findings
}

/// Checks the machine for a node with `cores` cores, which needs `bytes` of free disk space. A start does the same.
/// Blocking.
pub fn check_machine(config: &NodeConfig, cores: u16, bytes: u64) -> Vec<MachineIssue> {
    let capacity = config.resources();
    let sizes = config.sizes(cores);
    let is_made = DataDirView::open(&config.data).is_ok();
    let has_peers = config.members.len() > 1 || !config.join.is_empty();
    let mut findings = Vec::new();
    if has_peers || config.key_file().is_some() {
        findings.extend(check_volatile_storage(config));
    }
    findings.extend(match &config.pinned_cpus()[..] {
        [] if config.cores == 0 && !is_made => capacity.check_limits(sizes.core_bytes),
        [] => machine::check_cpus(cores, capacity.cpus(), is_made),
        named => cpus::check(named, config.poll),
    });
    findings.extend(check_growth(config, cores));
    findings.extend(capacity.check_memory(cores, sizes.core_bytes));
    findings.extend(machine::check(&config.data, cores, bytes, sizes.connections_max));
    if has_peers {
        findings.extend(capacity.check_peers(cores, sizes.connections_max));
    }
    findings.extend(check_drives(config));
    findings.extend([&config.data].into_iter().chain(&config.drives).filter_map(|path| check_network_filesystem(path)));
    findings
}

/// Refuses storage that does not survive a reboot. Only a single node without a key counts as a trial, and skips this
/// check.
pub fn check_volatile_storage(config: &NodeConfig) -> Option<MachineIssue> {
    if config.volatile_data || std::env::var_os("HELIO_VOLATILE_DATA").is_some_and(|value| value == "1") {
        return None;
    }
    let mut directories = [&config.data].into_iter().chain(&config.drives);
    let (path, kind) = directories.find_map(|path| Some((path, machine::volatile_filesystem(path)?)))?;
    Some(refusal(format!(
        "{}: is on {kind}, so accepted images would vanish with a reboot or with the container: put it on a disk, or \
         mount a volume there. If this node's data may vanish, set HELIO_VOLATILE_DATA=1 or use --volatile-data",
        path.display()
    )))
}

fn check_network_filesystem(path: &Path) -> Option<MachineIssue> {
    let kind = volumes::network_filesystem(path)?;
    Some(warning(format!(
        "{}: is on a network filesystem ({kind}), so the node stalls with its server, a sync may not reach a disk, and \
         nodes that share the server lose their copies together: use ext4 or xfs on a disk of this machine",
        path.display()
    )))
}

/// Refuses to add cores if a memory limit may keep them from starting. Elsewhere that is only a warning, but adding
/// cores cannot be undone.
fn check_growth(config: &NodeConfig, cores: u16) -> Option<MachineIssue> {
    let view = DataDirView::open(&config.data).ok()?;
    if config.rejoin || !growth::can_grow(&view, cores) {
        return None;
    }
    let memory = || config.resources().check_memory(cores, config.sizes(cores).core_bytes);
    let shortage = machine::check_memlock(cores).or_else(memory)?;
    Some(refusal(format!("no cores are added, and `cores = {}` still starts: {}", view.cores(), shortage.text)))
}

/// Checks the filesystems of the further drives.
fn check_drives(config: &NodeConfig) -> Vec<MachineIssue> {
    let device = |path: &Path| path.ancestors().find_map(|above| above.metadata().ok()).map(|found| found.dev());
    let mut findings = Vec::new();
    let mut seen = vec![config.data.clone()];
    for path in config.drives.iter().filter_map(|path| std::path::absolute(path).ok()) {
        if let Some(error) = drives::device_fault(&config.data, &path) {
            findings.push(warning(format!(
                "{}: the drive fails, so the node uses its other drives: {error}. Check the disk (`dmesg`), and that it is mounted for \
                 writing (for a systemd service: `ReadWritePaths=`)",
                path.display()
            )));
            continue;
        }
        let is_made = drives::is_drive(&path);
        if let Some(volume) = volumes::unmounted_volume(&path)
            && !is_made
        {
            findings
                .push(refusal(format!("{volume}: is in /etc/fstab but not mounted: mount it, or correct `drives`")));
            continue;
        }
        findings.extend(machine::check_filesystem(&path, 0, is_made));
        if let Some(other) = seen.iter().find(|other| device(other) == device(&path)) {
            let path = path.display();
            let other = other.display();
            findings.push(warning(format!(
                "{path}: is on the same filesystem as {other}, so their room is counted twice: check that its volume is mounted"
            )));
        }
        seen.push(path);
    }
    findings
}

/// What a start with `cores` does to a directory that has another number.
pub fn check_core_change(view: &DataDirView, cores: u16) -> MachineIssue {
    let found = view.cores();
    if !growth::can_grow(view, cores) {
        return refusal(DirError::OtherCores { path: view.path().to_owned(), found, cores });
    }
    warning(format!(
        "{}: was made for `cores = {found}`, not {cores}: the next start adds cores, and only a rejoin takes them away",
        view.path().display()
    ))
}

fn check_directory(config: &NodeConfig) -> Option<MachineIssue> {
    if let Ok(view) = DataDirView::open(&config.data) {
        let path = config.data.clone();
        let cores = config.cores_or_default();
        if view.node() != config.node_id() {
            return Some(refusal(DirError::OtherNode { path, found: view.node().0, node: config.node }));
        }
        if let Err(error) = view.check_parts() {
            return Some(refusal(error));
        }
        if view.cores() != cores {
            return Some(check_core_change(&view, cores));
        }
    }
    if !first_start::is_new(&config.data) {
        return None;
    }
    let mut config = config.clone();
    if !config.join.is_empty() {
        // The cluster will name the others.
        config.members = config.members_or_self();
    }
    match first_start::check(&config).err()? {
        error @ NodeError::Config(_) => Some(refusal(error)),
        // The other errors are only warnings, since a start with --new avoids them.
        error => Some(warning(error)),
    }
}

fn check_key(config: &NodeConfig) -> Option<MachineIssue> {
    if let Some(path) = config.key_file() {
        return KeyFile::open(config.node_id(), path).err().map(refusal);
    }
    let address = (*config.open_addresses().first()?).to_owned();
    Some(match config.insecure {
        true => warning(format!("whoever reaches {address} can read and delete all images: give the node a key")),
        false => refusal(NodeError::Open { address }),
    })
}

fn check_addresses(config: &NodeConfig) -> Vec<MachineIssue> {
    let is_running = DataDir::in_use(&config.data).is_some();
    let mut config = config.clone();
    if !config.join.is_empty() {
        join::find_ports(&mut config);
    }
    let mut findings = Vec::new();
    for (role, address) in [("clients", &config.client), ("peers", &config.peer)] {
        let text = match resolve(address).map(|found| found.first().map(|socket| BoundPort::bind(*socket))) {
            Ok(Some(Ok(_))) => continue,
            // The running node itself holds the port.
            Ok(Some(Err(ListenError::PortTaken { .. }))) if is_running => continue,
            Ok(Some(Err(error))) => error.to_string(),
            Ok(None) => format!("{address}: the name has no address; correct the host name"),
            Err(error) => format!("{address}: {error}; correct the host name"),
        };
        findings.push(refusal(NodeError::Listen { role, text }));
    }
    findings
}

fn refusal(text: impl ToString) -> MachineIssue {
    MachineIssue { severity: Severity::Refusal, text: text.to_string() }
}

fn warning(text: impl ToString) -> MachineIssue {
    MachineIssue { severity: Severity::Warning, text: text.to_string() }
}
