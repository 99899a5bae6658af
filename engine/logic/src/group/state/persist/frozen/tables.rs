//! The large parts of the state as they were at one index, handed out page by page. The first byte of a page tells its
//! kind.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::description::Description;
use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::pages::{HoldersItem, PartiesItem};
use proto::snapshot::{PIECE_ITEMS_MAX, SnapshotPiece, UndeliveredItem};

use crate::group::state::images::row::{self, COLUMNS, ImageRow, PARTIES, Parties};
use crate::group::state::images::{DescriptionPage, ImageEntry, ImageTable, PackedDescriptions};
use crate::group::state::sessions::SessionTable;
use crate::group::state::shared::HolderList;
use crate::io::page::PackedPage;
use crate::io::table::PackedTable;

const DESCRIPTIONS: u8 = 1;
pub(crate) const IMAGES: u8 = 2;
pub(crate) const PLACES: u8 = 3;
pub(crate) const SESSIONS: u8 = 4;
pub(crate) const DECISIONS: u8 = 5;
pub(crate) const RETAINED: u8 = 6;

/// The kind of a page of rows, and its stamp. In one state, a `PageId` always stands for the same content.
pub(crate) type PageId = (u8, u64);

/// A copy-on-write view of the state's large tables, read page by page. Take the descriptions before the rows.
#[derive(Clone, Debug, Default)]
pub(crate) struct FrozenTables {
    pub images: ImageTable,
    pub places: PackedTable<2, 3>,
    pub retained: PackedTable<2, 5>,
    pub sessions: SessionTable,
}

impl FrozenTables {
    /// The next piece with the interned values that rows refer to.
    pub fn take_interned(&mut self) -> Option<SnapshotPiece> {
        let mut piece = SnapshotPiece::default();
        for _ in 0..PIECE_ITEMS_MAX {
            if let Some((number, sender)) = self.sessions.take_sender() {
                piece.senders.push(PartiesItem { number, sender, receivers: Vec::new() });
            } else if let Some((number, (sender, receivers))) = self.images.take_parties() {
                piece.parties.push(PartiesItem { number, sender, receivers: receivers.to_vec() });
            } else if let Some((number, HolderList { complete, incoming })) = self.images.take_holders() {
                piece.holders.push(HoldersItem { number, complete, incoming });
            } else {
                break;
            }
        }
        if piece.items() > 0 { Some(piece) } else { None }
    }

    pub fn take_descriptions(&mut self) -> Option<(LogIndex, DescriptionPage)> {
        self.images.descriptions_mut().take_page()
    }

    /// A page with the descriptions of this range that are still needed, and their count.
    pub fn page_of(&self, texts: &PackedDescriptions, first: LogIndex, last: LogIndex) -> (Vec<u8>, u32) {
        let needed = texts.filtered(self.images.described(first, last));
        ([&[DESCRIPTIONS], needed.bytes()].concat(), needed.count())
    }

    /// The next page of rows. Its bytes are made only if they are wanted.
    pub fn take_rows(&mut self, is_wanted: &dyn Fn(PageId) -> bool) -> Option<(PageId, Option<Vec<u8>>)> {
        encoded(IMAGES, self.images.take_page(), is_wanted)
            .or_else(|| encoded(PLACES, self.places.take_page(), is_wanted))
            .or_else(|| encoded(SESSIONS, self.sessions.take_page(), is_wanted))
            .or_else(|| encoded(DECISIONS, self.sessions.take_decisions_page(), is_wanted))
            .or_else(|| encoded(RETAINED, self.retained.take_page(), is_wanted))
    }
}

fn encoded<const N: usize>(
    kind: u8,
    page: Option<Arc<PackedPage<N>>>,
    is_wanted: &dyn Fn(PageId) -> bool,
) -> Option<(PageId, Option<Vec<u8>>)> {
    let page = page?;
    let id = (kind, page.stamp);
    if !is_wanted(id) {
        return Some((id, None));
    }
    Some((id, Some([vec![kind], page.encode()].concat())))
}

/// The descriptions in a stored page.
pub(crate) fn decode_descriptions(page: &[u8]) -> Option<PackedDescriptions> {
    PackedDescriptions::decode(page.strip_prefix(&[DESCRIPTIONS])?)
}

/// The row of an image that waits, is retained, or has the bytes of a forward.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredImage {
    /// A forward has no holders, and the description of its owner.
    pub item: UndeliveredItem,
    /// The record with its description.
    pub described: LogIndex,
    /// The record that owns its bytes.
    pub owner: LogIndex,
    /// The image's bytes were erased.
    pub is_erased: bool,
    /// The image is erased because a reviewer took it back. Other images may still need its bytes.
    pub is_withdrawn: bool,
    /// Some receivers retain the image, and none waits for it.
    pub is_only_retained: bool,
    /// The places at which the image waits.
    pub waiting: Vec<(InboxId, InboxSeq)>,
    /// The places at which the image is retained.
    pub retained: Vec<(InboxId, InboxSeq)>,
}

impl StoredImage {
    /// Converts a row, leaving its lists of places empty.
    pub(crate) fn new(index: LogIndex, entry: &ImageEntry, description: Option<Description>) -> StoredImage {
        StoredImage {
            item: undelivered_item(index, entry, description),
            described: entry.described,
            owner: entry.owner,
            is_withdrawn: entry.is_withdrawn(),
            is_erased: entry.is_erased,
            is_only_retained: entry.waiting_count == 0 && entry.retained_count > 0,
            waiting: Vec::new(),
            retained: Vec::new(),
        }
    }
}

/// Salvages the images in these pages without their root, ascending. Some may have left their places since. Fields that
/// `pieces` do not supply are empty. If two pages have the same row, the later one wins.
pub fn images_in(pages: impl Iterator<Item = Vec<u8>>, pieces: &[SnapshotPiece]) -> Vec<StoredImage> {
    let mut rows = PackedTable::<1, COLUMNS>::default();
    let mut waiting = PackedTable::<2, 3>::default(); // record, inbox, place
    let mut retained = PackedTable::<2, 3>::default();
    let mut descriptions = BTreeMap::new();
    for page in pages {
        descriptions.extend(decode_descriptions(&page).iter().flat_map(PackedDescriptions::all));
        for row in rows_in::<1, COLUMNS>(IMAGES, &page) {
            rows.insert(row);
        }
        for [inbox, place, record] in rows_in::<2, 3>(PLACES, &page) {
            waiting.insert([record, inbox, place]);
        }
        for [inbox, place, record, ..] in rows_in::<2, 5>(RETAINED, &page) {
            waiting.remove([record, inbox]);
            retained.insert([record, inbox, place]);
        }
    }
    let items = pieces.iter().flat_map(|piece| &piece.parties);
    let mut parties: BTreeMap<u64, Parties> =
        items.map(|item| (item.number, (item.sender.clone(), item.receivers[..].into()))).collect();
    let item = |row: ImageRow| {
        let entry = row::decode(row, parties.entry(row[PARTIES]).or_default(), Arc::default());
        let places = |table: &PackedTable<2, 3>| {
            table
                .range([row[0], 0], [row[0], u64::MAX])
                .map(|[_, inbox, place]| (InboxId(inbox), InboxSeq(place)))
                .collect()
        };
        let stored = StoredImage::new(LogIndex(row[0]), &entry, descriptions.get(&entry.described).cloned());
        StoredImage { waiting: places(&waiting), retained: places(&retained), ..stored }
    };
    rows.from([0]).map(item).collect()
}

fn rows_in<const K: usize, const N: usize>(kind: u8, page: &[u8]) -> impl Iterator<Item = [u64; N]> {
    let found = page.strip_prefix(&[kind]).and_then(|bytes| PackedTable::<K, N>::default().push_page(bytes));
    found.into_iter().flat_map(|(_, rows)| rows)
}

pub(super) fn undelivered_item(
    index: LogIndex,
    entry: &ImageEntry,
    description: Option<Description>,
) -> UndeliveredItem {
    UndeliveredItem {
        index,
        image: entry.id,
        fingerprint: entry.fingerprint,
        sender: entry.sender.clone(),
        description: description.unwrap_or_default(),
        receivers: entry.receivers.as_slice().to_vec(),
        holders: entry.holders.complete.clone(),
        incoming: entry.holders.incoming.clone(),
        accepted_s: entry.accepted_s,
        log_ms: entry.accepted_at.as_millis(),
    }
}
