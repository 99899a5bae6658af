//! File descriptors: how many a node may open, and how files and connections share them.
//!
//! A process without free descriptors cannot make its vote or its log durable, and ends (promise P6). So connections
//! must never take the last one. Files get half of the limit, clients at most a quarter; connections from peers and
//! connections to peers share the rest equally. Chunk files are opened when they are needed, so their number does not
//! matter.

use std::io;

use crate::machine_issue::MachineIssue;

/// Descriptors of a node without chunk files and connections (measured: 12, and 6 a core). Each chunk file or
/// connection takes one more.
const BASE: u64 = 16;
const PER_CORE: u64 = 6;
/// For files that are open only for a moment: votes, snapshots, directories.
const TRANSIENT: u64 = 64;
/// With fewer spare descriptors than this, clients soon run out of them.
const SPARE: u64 = 512;
/// Chunk files that a core keeps open.
const CHUNK_FILES_MAX: u64 = 256;
/// What to do when the limit is too low.
pub(crate) const REMEDY: &str = "raise it with `ulimit -n 65536` or `LimitNOFILE=65536`";

/// Connections that a node may accept.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConnectionLimits {
    /// From clients.
    pub clients: u64,
    /// From peers.
    pub peers: u64,
}

/// The limit of open files of this process.
pub fn limit() -> io::Result<u64> {
    read().map(|limit| limit.rlim_cur)
}

/// How far `raise` can raise that limit.
pub(crate) fn hard_limit() -> io::Result<u64> {
    read().map(|limit| limit.rlim_max)
}

/// Raises the soft limit of open files of this process to the hard limit, and returns it.
#[allow(unsafe_code)]
pub fn raise() -> io::Result<u64> {
    let mut limit = read()?;
    limit.rlim_cur = limit.rlim_max;
    // SAFETY: `limit` is a valid value for the call to read.
    if unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &limit) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(limit.rlim_cur)
}

#[allow(unsafe_code)]
fn read() -> io::Result<libc::rlimit> {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: `limit` is a valid place for the call to write to.
    if unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(limit)
}

/// Maximum open chunk files of each of `cores` cores under a limit.
#[must_use]
pub fn chunk_files_max(limit: u64, cores: u16) -> u64 {
    (limit / 2).saturating_sub(needed(cores) + TRANSIENT).min(CHUNK_FILES_MAX * u64::from(cores)) / u64::from(cores)
}

/// Connections that a node may accept, if it wants `wanted` clients. At least one of each
/// kind, so that the node can still be reached.
#[must_use]
pub fn connections(limit: u64, cores: u16, wanted: u32) -> ConnectionLimits {
    let files = (limit / 2).max(needed(cores) + TRANSIENT);
    let rest = limit.saturating_sub(files);
    let clients = (rest / 2).clamp(1, u64::from(wanted).max(1));
    ConnectionLimits { clients, peers: (rest.saturating_sub(clients) / 2).max(1) }
}

/// Judges whether a node can start under the limit, and serve `clients` clients.
pub(crate) fn check_limit(limit: u64, cores: u16, clients: u32) -> Option<MachineIssue> {
    let needed = needed(cores);
    if limit < needed {
        let what = format!(
            "the limit of open files is {limit}; {cores} cores need {needed} before any \
             client connects"
        );
        return Some(MachineIssue::refusal(what, REMEDY));
    }
    let fitting = connections(limit, cores, clients).clients;
    if limit < needed + SPARE {
        let what = format!(
            "the limit of open files is {limit}, of which {cores} cores need {needed}: few are \
             left for clients and chunk files, and {fitting} clients may connect at a time"
        );
        return Some(MachineIssue::warning(what, REMEDY));
    }
    if fitting < u64::from(clients) {
        let what = format!(
            "the limit of open files is {limit}: {fitting} clients may connect at a time, not {clients} (connections_max)"
        );
        return Some(MachineIssue::warning(what, format!("{REMEDY}, or lower connections_max")));
    }
    None
}

fn needed(cores: u16) -> u64 {
    BASE + PER_CORE * u64::from(cores)
}
