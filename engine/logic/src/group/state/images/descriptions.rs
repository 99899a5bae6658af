//! The descriptions of undelivered images, in pages by record. A page is in memory until a durable snapshot has it, and
//! later only while it is cached. So applying a record must never depend on a stored description.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use proto::description::{Description, PackedDescription};
use proto::ids::LogIndex;
use proto::pages::{DescriptionPageItem, PageRef};

use super::packed_descriptions::PackedDescriptions;
use crate::io::limits::{DESCRIPTIONS_CACHED_BYTES, DESCRIPTIONS_PAGE_BYTES};
use crate::io::mutant::sized;

/// The images' descriptions, in pages that may be evicted once a snapshot has them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Descriptions {
    pages: BTreeMap<LogIndex, DescriptionPage>, // by their first record
    open: Option<LogIndex>,                     // the page that takes more; no snapshot has seen it
    unstored_bytes: usize,
    cached: VecDeque<(LogIndex, usize)>, // pages and their bytes, the oldest first
    cached_bytes: usize,
}

/// A page of descriptions: in memory (`texts`), on disk (`stored`), or both.
#[derive(Clone, Debug, Default)]
pub(crate) struct DescriptionPage {
    pub last: LogIndex,
    pub count: u32, // descriptions in the page
    pub rows: u32,  // image rows that refer to the page
    pub texts: Option<Arc<PackedDescriptions>>,
    pub stored: Option<PageRef>,
}

impl DescriptionPage {
    fn unstored_bytes(&self) -> usize {
        match &self.texts {
            Some(texts) if self.stored.is_none() => texts.bytes().len(),
            _ => 0,
        }
    }
}

impl Descriptions {
    /// The description of a record; `None` unless it is in memory.
    pub fn get(&self, record: LogIndex) -> Option<Description> {
        self.page_of(record)?.1.texts.as_ref()?.get(record)
    }

    /// As `get`, without unpacking it.
    pub fn packed(&self, record: LogIndex) -> Option<PackedDescription<'_>> {
        self.page_of(record)?.1.texts.as_ref()?.packed(record)
    }

    /// The page that covers a record, and its first record.
    pub fn page_of(&self, record: LogIndex) -> Option<(LogIndex, &DescriptionPage)> {
        let (first, page) = self.pages.range(..=record).next_back()?;
        if record <= page.last { Some((*first, page)) } else { None }
    }

    /// The stored pages that begin after a record.
    pub fn stored_after(&self, record: LogIndex) -> impl Iterator<Item = (LogIndex, PageRef)> {
        self.pages.range(LogIndex(record.0 + 1)..).filter_map(|(first, page)| Some((*first, page.stored?)))
    }

    pub fn pages(&self) -> u64 {
        self.pages.len() as u64
    }

    /// What the next snapshot would take out of memory.
    pub fn unstored_bytes(&self) -> u64 {
        self.unstored_bytes as u64
    }

    /// Notes that a durable snapshot has this page, which may be evicted from now on.
    pub fn mark_stored(&mut self, item: &DescriptionPageItem) {
        let Some(page) = self.pages.get_mut(&item.first) else { return };
        let bytes = page.unstored_bytes();
        page.stored = Some(item.page);
        page.count = item.count;
        if bytes > 0 {
            self.unstored_bytes -= bytes;
            self.add_to_cache(item.first, bytes);
        }
    }

    /// Caches a page that was read from disk.
    pub fn cache(&mut self, first: LogIndex, texts: PackedDescriptions) {
        let Some(page) = self.pages.get_mut(&first).filter(|page| page.texts.is_none()) else { return };
        let bytes = texts.bytes().len();
        page.texts = Some(Arc::new(texts));
        self.add_to_cache(first, bytes);
    }

    /// Gives a page other content, which stays in memory until a snapshot has it.
    pub fn replace(&mut self, first: LogIndex, texts: PackedDescriptions) {
        let Some(page) = self.pages.get_mut(&first) else { return };
        self.unstored_bytes = self.unstored_bytes - page.unstored_bytes() + texts.bytes().len();
        *page = DescriptionPage { count: texts.count(), texts: Some(Arc::new(texts)), stored: None, ..*page };
    }

    /// Adds the description of a new row.
    pub(super) fn push(&mut self, record: LogIndex, description: &Description) {
        let first = self.open.take().filter(|first| self.pages.contains_key(first)).unwrap_or(record);
        let page = self.pages.entry(first).or_default();
        self.unstored_bytes -= page.unstored_bytes();
        let texts = Arc::make_mut(page.texts.get_or_insert_default());
        texts.push(record, description);
        if texts.bytes().len() < sized(DESCRIPTIONS_PAGE_BYTES, 100) {
            self.open = Some(first)
        } else {
            texts.shrink()
        }
        page.last = record;
        page.count += 1;
        page.rows += 1;
        self.unstored_bytes += page.unstored_bytes();
    }

    /// Counts one more reference to each of these descriptions. `None` if no page covers one of them.
    pub(super) fn hold(&mut self, mut records: &[LogIndex]) -> Option<()> {
        while let Some(&record) = records.first() {
            let (&first, page) = self.pages.range_mut(..=record).next_back().filter(|(_, page)| record <= page.last)?;
            let count = records.iter().take_while(|record| (first..=page.last).contains(record)).count();
            page.rows += count as u32;
            records = &records[count..];
        }
        Some(())
    }

    /// Drops a row's reference to a description. `needed` yields the records in a range that other rows need.
    pub(super) fn release<I>(&mut self, record: LogIndex, needed: impl FnOnce(LogIndex, LogIndex) -> I)
    where
        I: Iterator<Item = LogIndex>,
    {
        let (&first, page) = self.pages.range_mut(..=record).next_back().expect("a page covers each row");
        page.rows -= 1;
        if page.rows == 0 {
            self.unstored_bytes -= page.unstored_bytes();
            self.pages.remove(&first);
        } else if let (Some(texts), None) = (&page.texts, page.stored)
            && page.rows < page.count / 4
            && self.open != Some(first)
        {
            let texts = texts.filtered(needed(first, page.last));
            self.replace(first, texts);
        }
    }

    /// Closes the open page, because a snapshot is about to see it.
    pub(super) fn close_page(&mut self) {
        self.open = None;
    }

    /// Removes the first page of a snapshot's copy.
    pub fn take_page(&mut self) -> Option<(LogIndex, DescriptionPage)> {
        self.pages.pop_first()
    }

    /// A copy for another state, whose rows are still to come.
    pub fn without_rows(&self) -> Descriptions {
        let mut copy = Descriptions { open: None, ..self.clone() };
        for page in copy.pages.values_mut() {
            page.rows = 0;
        }
        copy
    }

    /// Adds a page that a root lists. `None` if it is out of order.
    pub fn restore(&mut self, DescriptionPageItem { first, last, count, page }: DescriptionPageItem) -> Option<()> {
        let is_next = first <= last && self.pages.last_key_value().is_none_or(|(_, before)| before.last < first);
        if !is_next {
            return None;
        }
        self.pages.insert(first, DescriptionPage { last, count, rows: 0, texts: None, stored: Some(page) });
        Some(())
    }

    /// Drops the pages that no row refers to. Call it once all rows are restored.
    pub fn forget_unneeded(&mut self) {
        for (_, page) in self.pages.extract_if(.., |_, page| page.rows == 0) {
            self.unstored_bytes -= page.unstored_bytes();
        }
    }

    fn add_to_cache(&mut self, first: LogIndex, bytes: usize) {
        while self.cached_bytes > sized(DESCRIPTIONS_CACHED_BYTES, 0) {
            let (oldest, bytes) = self.cached.pop_front().expect("some page has those bytes");
            self.cached_bytes -= bytes;
            if let Some(page) = self.pages.get_mut(&oldest).filter(|page| page.stored.is_some() && oldest != first) {
                page.texts = None;
            }
        }
        self.cached.push_back((first, bytes));
        self.cached_bytes += bytes;
    }
}
