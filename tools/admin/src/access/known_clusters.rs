//! Pins the cluster that answered at each address: trust on first use, as in ssh's `known_hosts`.
//!
//! A node that starts without its volume forms an empty cluster with the same keys. Erasing or revoking there would
//! succeed, and change nothing in the real one.
//!
//! A pin is a file with the cluster's id. It is named after the address and, with a key, the CRC-64 of its authority:
//! nobody gets new keys by accident. Each has a file of its own, so that processes need no lock.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use heliograph::Options;
use proto::checksum::crc64;
use proto::ids::ClusterId;
use tempfile::NamedTempFile;

use crate::error::{AccessError, Error};

/// What a command does at addresses that have no pin.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FirstUse {
    Remember,
    Ignore,
}

/// Sets the pinned cluster in the options. Fails if only others answer. A cluster that the user has named overrides the
/// pins, and changes none.
pub(super) fn check(folder: &Path, options: Options, first_use: FirstUse) -> Result<Options, Error> {
    let is_unusable = folder.exists() && !folder.is_dir();
    if options.cluster != ClusterId::UNKNOWN || is_unusable {
        return Ok(options);
    }
    let (pinned, new): (Vec<_>, Vec<_>) =
        pin_files(folder, &options).into_iter().partition(|pin_file| read(pin_file).is_some());
    let known = pinned.first().and_then(|pin_file| read(pin_file));
    // The user has mixed the addresses of two clusters, so the receivers must decide.
    if pinned.iter().any(|pin_file| read(pin_file) != known) {
        return Ok(options);
    }
    if known.is_none() && (first_use == FirstUse::Ignore || fs::create_dir_all(folder).is_err()) {
        return Ok(options);
    }
    let mut found = options.clusters_found(known);
    found.remove(&ClusterId::UNKNOWN);
    let only = found.keys().next().copied().filter(|_| found.len() == 1);
    let Some(cluster) = known.or(only) else { return Ok(options) };
    if found.contains_key(&cluster) {
        // A command must work without a home that it can write to.
        let _ = new.iter().try_for_each(|pin_file| write(folder, pin_file, cluster));
    } else if let Some((other, addresses)) = found.first_key_value() {
        let addresses = addresses.clone();
        return Err(
            AccessError::ClusterReplaced { addresses, found: *other, pinned: cluster, pin_files: pinned }.into()
        );
    }
    Ok(Options { cluster, ..options })
}

/// The cluster's id in a text of 32 hex digits.
pub(super) fn parse_id(text: &str) -> Option<ClusterId> {
    u128::from_str_radix(text, 16).ok().filter(|&id| id != 0 && text.len() == 32).map(ClusterId)
}

/// The path of the pin for each address, whether it exists or not.
fn pin_files(folder: &Path, options: &Options) -> Vec<PathBuf> {
    let credentials = options.key.as_ref().and_then(|key| key.load().ok());
    let authority = credentials.as_ref().and_then(|credentials| credentials.authorities().first());
    let ending = authority.map(|authority| format!("-{:016x}", crc64(authority))).unwrap_or_default();
    options.nodes.iter().map(|address| folder.join(address.replace('/', "_") + &ending)).collect()
}

fn read(pin_file: &Path) -> Option<ClusterId> {
    parse_id(heliograph::files::text_file::read(pin_file).ok()?.trim())
}

fn write(folder: &Path, pin_file: &Path, cluster: ClusterId) -> io::Result<()> {
    let mut file = NamedTempFile::new_in(folder)?;
    writeln!(file, "{cluster}")?;
    file.as_file().sync_all()?;
    file.persist(pin_file).map(drop).map_err(io::Error::from)
}
