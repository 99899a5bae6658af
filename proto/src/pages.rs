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
    /// The offset of its first byte in the file.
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
    /// The first record that the page covers. It has the description of every waiting image in its range.
    pub first: LogIndex,
    /// The last record that the page covers.
    pub last: LogIndex,
    /// The number of its descriptions.
    pub count: u32,
    /// Where it is.
    pub page: PageRef,
}

/// An interned sender and its receivers, to which rows of images or sessions refer by number.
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

/// An interned list of holders, to which rows of images refer by number.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = snapshot::Holders)]
pub struct HoldersItem {
    /// The number.
    pub number: u64,
    /// The cores that have the bytes.
    #[wire(name = whole)]
    pub complete: Vec<Holder>,
    /// The cores that are getting them.
    #[wire(name = coming)]
    pub incoming: Vec<Holder>,
}
