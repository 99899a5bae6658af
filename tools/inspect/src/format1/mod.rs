//! Reads the data directories of a stopped cluster of format 1: its names, and the images that wait for them.
//!
//! Format 1 never changes, so this module has its own parsers and uses no other code of this workspace. Only `helio
//! migrate` uses it. It opens files for reading only. Memory grows with the number of waiting images, never with their
//! bytes.
//!
//! ```text
//! directory   which files a node has, and whose they are
//! snapshot    the state up to some log entry
//! log         the entries after that, merged from all nodes
//! state       what snapshot and entries mean
//! chunks      where the bytes of an image are
//! fields      integers and flatbuffers
//! ```

// A node that was killed needs no repair before a migration. But the directories must be as the nodes left them, since
// a backup from an earlier day lacks images.

mod chunks;
mod directory;
mod fields;
mod log;
mod snapshot;
mod state;

use std::collections::BTreeSet;
use std::path::PathBuf;

use self::chunks::OldChunks;
pub use self::chunks::OldImageBytes;
pub use self::directory::Error;
use self::directory::OldDirectory;
use self::log::{LogEnding, OldLogs};
use self::state::OldState;
pub use self::state::{Format1Image, Format1Inbox};

/// Why images that the cluster accepted may be unknown.
#[derive(Debug, thiserror::Error)]
pub enum OldClusterGap {
    #[error(
        "the logs of {needed} of the voters {voters:?} are needed, and only those of {found:?} are here, undamaged at their end"
    )]
    Minority { needed: usize, voters: Vec<u64>, found: Vec<u64> },
    #[error("log entry {first} is damaged or missing in every directory ({count} in all)")]
    Entries { first: u64, count: u64 },
}

/// What a stopped cluster held. No node can start on its directories while this value lives.
pub struct OldCluster {
    /// Its id.
    pub id: u128,
    /// Every registered name, in the order of registration.
    pub inboxes: Vec<Format1Inbox>,
    /// Empty if every accepted image is known.
    pub gaps: Vec<OldClusterGap>,
    /// Damage that was found, for people.
    pub warnings: Vec<String>,
    chunks: OldChunks,
    directories: Vec<OldDirectory>,
}

impl OldCluster {
    /// Reads the directories, of which there must be at least one. Their order does not matter.
    pub fn read(paths: &[PathBuf]) -> Result<OldCluster, Error> {
        let directories = paths.iter().map(|path| OldDirectory::open(path)).collect::<Result<Vec<_>, _>>()?;
        let first = &directories[0];
        if let Some(other) = directories.iter().find(|other| other.cluster != first.cluster) {
            return Err(Error::Clusters { first: first.path.clone(), other: other.path.clone() });
        }
        let mut warnings = Vec::new();
        let (base, mut state) = snapshot::newest(&directories, &mut warnings)?;
        let mut logs = OldLogs::after(base);
        let mut endings = Vec::new();
        for directory in &directories {
            endings.push(logs.add(directory, &mut warnings)?);
        }
        // A snapshot that cannot be read still proves that its entries were committed.
        let committed = directories.iter().flat_map(|directory| &directory.snapshots).map(|(index, _)| *index).max();
        let merged = logs.merged(committed.unwrap_or(0));
        for (&index, payload) in &merged.payloads {
            state.apply(index, payload).ok_or(Error::Record { index })?;
        }
        let mut gaps = Vec::from_iter(minority(&directories, &endings, &state, &mut warnings));
        gaps.extend(merged.missing.map(|(first, count)| OldClusterGap::Entries { first, count }));
        let inboxes = state.into_inboxes();
        let chunks = OldChunks::find(&directories, &inboxes)?;
        Ok(OldCluster { id: first.cluster, inboxes, gaps, warnings, chunks, directories })
    }

    /// Reads an image once and checks it. `None` if the directories have no intact copy of some part of it.
    pub fn bytes_of(&self, image: &Format1Image) -> Result<Option<OldImageBytes>, Error> {
        self.chunks.verify(image)
    }

    /// The directories, as they were named.
    pub fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        self.directories.iter().map(|directory| &directory.path)
    }
}

// A directory does not count if it has no identity file, if its log has lost its end, or if its node has rejoined with
// another one. Its images are still used.
/// Reports a gap unless the logs of a majority of the voters are here. Any majority has every committed entry at least
/// once.
fn minority(
    directories: &[OldDirectory],
    endings: &[LogEnding],
    state: &OldState,
    warnings: &mut Vec<String>,
) -> Option<OldClusterGap> {
    let members = || directories.iter().zip(endings).filter_map(|(dir, end)| Some((dir, dir.member.as_ref()?, *end)));
    let voters = members().next().map(|(_, member, _)| member.voters.clone()).unwrap_or_default();
    let mut found = BTreeSet::new();
    let mut whole = BTreeSet::new();
    for (directory, member, ending) in members() {
        let path = directory.path.display();
        if member.incarnation < state.incarnation_of(member.node) {
            warnings.push(format!("{path}: node {} got a newer directory with --rejoin", member.node));
        } else if member.is_repairing_log || ending == LogEnding::Lost {
            warnings.push(format!("{path}: its log has lost its last entries"));
        } else if voters.contains(&member.node) {
            found.insert(member.node);
            if ending == LogEnding::Whole {
                whole.insert(member.node);
            }
        }
    }
    let needed = voters.len() / 2 + 1;
    if found.len() < needed {
        return Some(OldClusterGap::Minority { needed, voters, found: found.into_iter().collect() });
    }
    if whole.len() < needed {
        let torn = Vec::from_iter(found.difference(&whole));
        warnings.push(format!(
            "the last write to the logs of nodes {torn:?} is incomplete. That is harmless after a crash; if a disk damaged it \
             later, images of the cluster's last moment may be missing"
        ));
    }
    None
}
