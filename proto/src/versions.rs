//! Versions of the program, and what members report about theirs.

use std::fmt;
use std::ops::RangeInclusive;

use crate::ids::{Incarnation, NodeId};
use crate::limits::{PROTOCOL_VERSION_MAX, PROTOCOL_VERSION_MIN};

/// A version of the program, named by the newest protocol that it speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version(pub u16);

impl Version {
    /// Release 0.1.0. Every log begins under its rules, and a field that is left out names it.
    pub const FIRST: Version = Version(7);
    /// Release 0.7.0: the oldest program that this one talks to. A cluster enables it before it serves. A member that
    /// was down then may still be recorded with an older version.
    pub const BASE: Version = Version(PROTOCOL_VERSION_MIN);
    /// Routes ignore the letter case of labels. Older records are replayed without that.
    pub const CASELESS_ROUTES: Version = Version(14);
    /// This program.
    pub const CURRENT: Version = Version(PROTOCOL_VERSION_MAX);

    /// The version in a field. `FIRST` leaves the field out.
    pub fn from_field(number: u16) -> Version {
        Version(number).max(Version::FIRST)
    }

    /// The inverse of `from_field`.
    pub fn to_field(self) -> u16 {
        if self == Version::FIRST { 0 } else { self.0 }
    }
}

impl Default for Version {
    fn default() -> Version {
        Version::FIRST
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Why this node cannot talk to a program that speaks these versions, with the remedy; `None` if it can.
pub fn mismatch(theirs: RangeInclusive<u16>, who: &str) -> Option<String> {
    let (oldest, newest) = theirs.into_inner();
    if newest < PROTOCOL_VERSION_MIN {
        return Some(format!(
            "{who} speaks protocol {newest}, and this node needs {PROTOCOL_VERSION_MIN} or newer: upgrade {who} to \
             release 0.7.0 or newer"
        ));
    }
    if oldest > PROTOCOL_VERSION_MAX {
        return Some(format!(
            "{who} needs protocol {oldest} or newer, and this node speaks {PROTOCOL_VERSION_MAX}: upgrade this node"
        ));
    }
    None
}

/// The oldest version that a node may go back to, and the one that it runs: min_version <= running.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VersionRange {
    /// The oldest version that starts with its data directory. It never falls.
    pub min_version: Version,
    /// The version of its process.
    pub running: Version,
}

/// What a member says about its version, as the payload of a probe. All numbers are little-endian; later versions may
/// append to it.
///
/// ```text
/// 0  magic "HELIOVER"     8  node     16  incarnation     20  min_version     22  running
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionReport {
    /// The member.
    pub node: NodeId,
    /// Its incarnation.
    pub incarnation: Incarnation,
    /// What it says.
    pub versions: VersionRange,
}

const REPORT_MAGIC: &[u8] = b"HELIOVER";

impl VersionReport {
    /// The payload of its probe.
    pub fn encode(&self) -> Vec<u8> {
        let mut payload = REPORT_MAGIC.to_vec();
        payload.extend(self.node.0.to_le_bytes());
        payload.extend(self.incarnation.0.to_le_bytes());
        payload.extend(self.versions.min_version.0.to_le_bytes());
        payload.extend(self.versions.running.0.to_le_bytes());
        payload
    }

    /// The report in the payload of a probe, if it is one.
    pub fn decode(payload: &[u8]) -> Option<VersionReport> {
        let (node, rest) = payload.strip_prefix(REPORT_MAGIC)?.split_first_chunk()?;
        let (incarnation, rest) = rest.split_first_chunk()?;
        let (min_version, rest) = rest.split_first_chunk()?;
        let [min_version, running] =
            [min_version, rest.first_chunk()?].map(|bytes| Version(u16::from_le_bytes(*bytes)));
        let node = NodeId(u64::from_le_bytes(*node));
        let incarnation = Incarnation(u32::from_le_bytes(*incarnation));
        if (Version::FIRST..=running).contains(&min_version) {
            Some(VersionReport { node, incarnation, versions: VersionRange { min_version, running } })
        } else {
            None
        }
    }
}

#[cfg(test)]
#[path = "versions_test.rs"]
mod tests;
