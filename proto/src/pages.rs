//! A snapshot is a root that lists pages. The pages lie in files that several roots share.

use std::sync::Arc;

use wire_derive::Wire;

use crate::ids::{Holder, InboxId, LogIndex};

/// Largest page.
pub const PAGE_BYTES_MAX: usize = 256 << 10;

/// Where a page is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::PageRef)]
pub struct PageRef {
    /// The snapshot that wrote its file.
    pub index: LogIndex,
    /// Which of that snapshot's files.
    pub part: u32,
    /// Of its first byte.
    pub offset: u32,
    /// Its bytes.
    pub length: u32,
    /// Their checksum.
    pub checksum: u32,
}

/// A page of descriptions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(table = snapshot::Described)]
pub struct DescriptionPageItem {
    /// The page has the description of every waiting image from this record on,
    pub first: LogIndex,
    /// and up to this one.
    pub last: LogIndex,
    /// How many it has in all.
    pub count: u32,
    /// Where it is.
    pub page: PageRef,
}

/// What a number in the rows of images or sessions stands for.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = snapshot::Parties)]
pub struct PartiesItem {
    /// The number.
    pub number: u64,
    /// The name of the sender.
    pub sender: Arc<str>,
    /// The receivers of an image that has several.
    pub receivers: Vec<InboxId>,
}

/// The same for the holders of images.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = snapshot::Holders)]
pub struct HoldersItem {
    /// The number.
    pub number: u64,
    /// The shards that have the bytes.
    #[wire(name = whole)]
    pub complete: Vec<Holder>,
    /// The shards that are getting them.
    #[wire(name = coming)]
    pub incoming: Vec<Holder>,
}
