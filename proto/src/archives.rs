//! The archives that a cluster knows, so that an erasure can tell whether it has reached all copies.

use wire_derive::Wire;

use crate::ids::InboxId;

/// Pairs of a pool and an archive that a cluster knows.
pub const ARCHIVES_MAX: usize = 128;
/// The longest address of an archive. A longer one is cut.
pub const ARCHIVE_ADDRESS_BYTES_MAX: usize = 512;
/// The page of `Histories` that begins here lists the archives instead of inboxes.
pub const ARCHIVES_PAGE: InboxId = InboxId(u64::MAX);

/// An archive to which a pool's images have gone.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = ids::KnownArchive)]
pub struct KnownArchive {
    /// The pool's name. The pool may be unregistered by now.
    pub pool: String,
    /// The archive's location, as the archiver gives it.
    pub address: String,
    /// The id in its `archive.json`; 0 if that has none.
    pub id: u64,
}

impl KnownArchive {
    /// Whether this is the archive with that address and id. Both must match: a copy of an archive has the same id, and
    /// another machine may have another archive at the same path.
    pub fn matches(&self, address: &str, id: u64) -> bool {
        self.id == id && self.address == truncate_address(address)
    }
}

/// An address as the cluster keeps it.
pub fn truncate_address(address: &str) -> &str {
    &address[..address.floor_char_boundary(ARCHIVE_ADDRESS_BYTES_MAX)]
}
