//! A sorted map of many rows of integers, packed into pages. A column costs as many bytes as its values differ within a
//! page.
//!
//! A clone shares the pages, which are copied on write. Where pages end depends on the order of the changes, so it must
//! decide nothing.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use crate::io::limits::PAGE_ROWS_MAX;
use crate::io::mutant::sized;
use crate::io::page::PackedPage;

/// Rows of `N` columns, of which the first `K` are the key.
#[derive(Clone, Default)]
pub struct PackedTable<const K: usize, const N: usize> {
    /// Each page with its fence: the last key of the page before < its fence <= its first key. No page is empty.
    // A tree would make splitting a page cheaper, but hundreds of searches come with each split.
    pages: VecDeque<([u64; K], Arc<PackedPage<N>>)>,
    rows: u64,
    /// The last stamp that a page got.
    stamp: u64,
    /// `stamp` at the last `mark_stored`.
    stored_stamp: u64,
    changed_rows: u64,
}

impl<const K: usize, const N: usize> PackedTable<K, N> {
    pub fn len(&self) -> u64 {
        self.rows
    }

    pub fn get(&self, key: [u64; K]) -> Option<[u64; N]> {
        let (_, page) = &self.pages[self.position_of(key)?];
        Some(page.row(page.find(key).ok()?))
    }

    /// The rows from one key up to another. None if they are in the wrong order.
    pub fn range(&self, first: [u64; K], last: [u64; K]) -> impl DoubleEndedIterator<Item = [u64; N]> + use<'_, K, N> {
        let start = self.position_of(first).unwrap_or(0);
        self.pages.range(start..self.count_upto(last).max(start)).flat_map(move |(_, page)| {
            let start = page.find(first).unwrap_or_else(|at| at);
            page.rows(start..page.find(last).map_or_else(|at| at, |at| at + 1))
        })
    }

    /// The rows from this key on.
    pub fn from(&self, first: [u64; K]) -> impl DoubleEndedIterator<Item = [u64; N]> + use<'_, K, N> {
        self.range(first, [u64::MAX; K])
    }

    /// The key of the next row from `from` on that fits, or of the one at which no steps are left. `fits` gets the
    /// lowest and the highest values of a page, or twice those of a row.
    pub fn seek(
        &self,
        from: [u64; K],
        is_backwards: bool,
        steps_left: &mut usize,
        fits: impl Fn(&[u64; N], &[u64; N]) -> bool,
    ) -> Option<[u64; K]> {
        let mut stops_at = |low: &[u64; N], top: &[u64; N]| {
            *steps_left = steps_left.saturating_sub(1);
            *steps_left == 0 || fits(low, top)
        };
        let in_page = |(_, page): &(_, Arc<PackedPage<N>>)| {
            let (low, top) = page.bounds();
            if !stops_at(low, top) {
                return None;
            }
            match page.find(from) {
                found if is_backwards => {
                    page.rows(0..found.map_or_else(|at| at, |at| at + 1)).rfind(|row| stops_at(row, row))
                }
                Ok(at) | Err(at) => page.rows(at..page.len()).find(|row| stops_at(row, row)),
            }
        };
        let row = if is_backwards {
            self.pages.range(..self.count_upto(from)).rev().find_map(in_page)
        } else {
            self.pages.range(self.position_of(from).unwrap_or(0)..).find_map(in_page)
        };
        row.as_ref().map(key_of)
    }

    /// Returns the row that had this key.
    pub fn insert(&mut self, row: [u64; N]) -> Option<[u64; N]> {
        let key = key_of(&row);
        let Some((first_fence, _)) = self.pages.front_mut() else {
            self.rows = 1;
            let page = self.pack(&[row]);
            self.pages.push_back(([0; K], page));
            return None;
        };
        if key < *first_fence {
            *first_fence = [0; K];
        }
        let position = self.position_of(key).expect("no key lies before the first fence");
        let page = self.page_mut(position);
        match page.find(key) {
            Ok(at) => {
                let previous = page.row(at);
                page.set(at, &row);
                return Some(previous);
            }
            Err(at) if page.len() < rows_max() => page.insert(at, &row),
            Err(at) => {
                let mut rows = page.unpack();
                rows.insert(at, row);
                // Ascending keys leave nearly full pages.
                let (left, right) = rows.split_at(if at == page.len() { at - at.div_ceil(64) } else { rows.len() / 2 });
                self.pages[position].1 = self.pack(left);
                let page = self.pack(right);
                self.pages.insert(position + 1, (key_of(&right[0]), page));
            }
        }
        self.rows += 1;
        self.changed_rows += 1;
        None
    }

    /// Changes the other columns of a row that exists.
    pub fn update(&mut self, key: [u64; K], update: impl FnOnce(&mut [u64; N])) {
        let page = self.page_mut(self.position_of(key).expect("the caller found it"));
        let at = page.find(key).expect("the caller found it");
        let mut row = page.row(at);
        update(&mut row);
        page.set(at, &row);
    }

    pub fn remove(&mut self, key: [u64; K]) -> Option<[u64; N]> {
        let position = self.position_of(key)?;
        let (_, page) = &self.pages[position];
        let at = page.find(key).ok()?;
        let row = page.row(at);
        let left = page.len() - 1;
        self.rows -= 1;
        if left == 0 {
            self.pages.remove(position);
            return Some(row);
        }
        self.page_mut(position).remove(at);
        if left <= rows_max() / 4 {
            self.merge(position);
        }
        Some(row)
    }

    /// `changed_rows` counts from here.
    pub fn mark_stored(&mut self) {
        self.stored_stamp = self.stamp;
        self.changed_rows = 0;
    }

    /// At most so many rows are in pages that have changed since the last `mark_stored`.
    pub fn changed_rows(&self) -> u64 {
        self.changed_rows.min(self.rows)
    }

    /// Removes the first page.
    pub fn take_page(&mut self) -> Option<Arc<PackedPage<N>>> {
        let (_, page) = self.pages.pop_front()?;
        self.rows -= page.len() as u64;
        Some(page)
    }

    /// Appends a page as it was stored, and returns its stamp and rows. `None` if it is malformed, or its keys do not
    /// ascend.
    pub fn push_page(&mut self, bytes: &[u8]) -> Option<(u64, Vec<[u64; N]>)> {
        let mut page = PackedPage::decode(bytes)?;
        let rows = page.unpack();
        for row in &rows {
            page.update_maxima(row);
        }
        let last = self.pages.back().map(|(_, last)| last.row::<K>(last.len() - 1));
        if !last.into_iter().chain(rows.iter().map(key_of)).is_sorted_by(|one, next| one < next) {
            return None;
        }
        self.stamp += 1;
        self.stored_stamp = self.stamp;
        page.stamp = self.stamp;
        self.rows += rows.len() as u64;
        self.pages.push_back((key_of(&rows[0]), Arc::new(page)));
        Some((self.stamp, rows))
    }

    /// The page that has this key, or would get it. `None` if it lies before the first fence.
    fn position_of(&self, key: [u64; K]) -> Option<usize> {
        self.count_upto(key).checked_sub(1)
    }

    /// The number of pages whose fence is at most this key.
    fn count_upto(&self, key: [u64; K]) -> usize {
        // Most keys are among the newest.
        if self.pages.back().is_none_or(|(fence, _)| *fence <= key) {
            return self.pages.len();
        }
        self.pages.partition_point(|(fence, _)| *fence <= key)
    }

    fn page_mut(&mut self, position: usize) -> &mut PackedPage<N> {
        let (_, page) = &mut self.pages[position];
        if page.stamp <= self.stored_stamp {
            self.changed_rows += page.len() as u64;
        }
        self.stamp += 1;
        let page = Arc::make_mut(page);
        page.stamp = self.stamp;
        page
    }

    fn pack(&mut self, rows: &[[u64; N]]) -> Arc<PackedPage<N>> {
        self.stamp += 1;
        Arc::new(PackedPage::pack(rows, self.stamp))
    }

    /// Joins a small page with a neighbour that has space for it.
    fn merge(&mut self, position: usize) {
        let has_space = |other: &usize| self.pages.get(*other).is_some_and(|(_, page)| page.len() <= rows_max() / 2);
        let Some(other) = position.checked_sub(1).into_iter().chain([position + 1]).find(has_space) else { return };
        self.changed_rows += self.pages[other].1.len() as u64;
        let first = position.min(other);
        let (_, second) = self.pages.remove(first + 1).expect("both were found");
        let mut rows = self.pages[first].1.unpack();
        rows.extend(second.unpack());
        self.pages[first].1 = self.pack(&rows);
    }
}

impl<const K: usize, const N: usize> fmt::Debug for PackedTable<K, N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.from([0; K])).finish()
    }
}

fn key_of<const K: usize, const N: usize>(row: &[u64; N]) -> [u64; K] {
    *row.first_chunk().expect("a key is a part of its row")
}

fn rows_max() -> usize {
    sized(PAGE_ROWS_MAX, 4)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::collections::BTreeMap;

    use proto::checksum::crc64;

    use super::*;

    /// Grows and shrinks a table beside a map.
    fn compare(steps: u64) {
        let mut table = PackedTable::<2, 4>::default();
        let mut map = BTreeMap::new();
        let mut earlier = (table.clone(), map.clone());
        for step in 0..steps {
            let noise = crc64(&step.to_le_bytes()).wrapping_mul(0x2545_f491_4f6c_dd1d) >> 8;
            let key = [noise % 3, [step, u64::MAX - step, noise % steps][noise as usize % 3]];
            if noise % 100 < if step < steps / 2 { 85 } else { 15 } {
                let row = [key[0], key[1], noise << 8 >> (noise % 64), steps - step];
                assert_eq!(table.insert(row), map.insert(key, row));
            } else {
                let key = map.keys().nth(noise as usize % (map.len() + 1)).copied().unwrap_or(key);
                assert_eq!(table.remove(key), map.remove(&key));
            }
            assert_eq!((table.get(key), table.len()), (map.get(&key).copied(), map.len() as u64));
            if step % 97 == 0 {
                let last = [noise % 5, step / 2];
                let expected = map.range(key..).filter(|(found, _)| **found <= last).map(|(_, row)| *row);
                assert!(table.range(key, last).rev().eq(expected.rev()));
                let (mut frozen, then) = std::mem::replace(&mut earlier, (table.clone(), map.clone()));
                let mut loaded = PackedTable::<2, 4>::default();
                while let Some(page) = frozen.take_page() {
                    loaded.push_page(&page.encode()).unwrap();
                    assert!(loaded.push_page(&page.encode()).is_none(), "keys ascend");
                }
                assert!(loaded.from([0; 2]).eq(then.into_values()));
            }
        }
    }

    #[test]
    fn table_behaves_like_a_map_and_its_clones_never_change() {
        compare(16_000);
        crate::io::mutant::with_tiny_pages(|| compare(4000));
    }

    #[test]
    fn queue_keeps_its_rows_whatever_its_length() {
        for length in [1, 2, 100, 250, 256, 1500] {
            let mut table = PackedTable::<1, 2>::default();
            for key in 0..5000u64 {
                table.insert([key, key * key]);
                if let Some(oldest) = key.checked_sub(length) {
                    assert_eq!(table.remove([oldest]), Some([oldest, oldest * oldest]));
                }
            }
            let mut loaded = PackedTable::<1, 2>::default();
            while let Some(page) = table.take_page() {
                loaded.push_page(&page.encode()).unwrap();
            }
            assert!(loaded.from([0]).eq((5000 - length..5000).map(|key| [key, key * key])), "{length}");
        }
    }

    #[test]
    fn ascending_runs_may_come_in_descending_order() {
        let mut table = PackedTable::<1, 2>::default();
        for run in (0..100u64).rev() {
            for key in run * 37..(run + 1) * 37 {
                assert_eq!(table.insert([key, key * key]), None);
            }
        }
        assert!(table.from([0]).eq((0..3700).map(|key| [key, key * key])));
    }

    #[test]
    fn scattered_survivors_share_pages() {
        let mut table = PackedTable::<1, 1>::default();
        for key in 0..50_000 {
            table.insert([key]);
        }
        for key in (0..50_000).filter(|key| key % 50 != 0) {
            table.remove([key]);
        }
        assert!(table.pages.len() <= 4, "{}", table.pages.len());
    }

    #[test]
    fn page_with_fewer_columns_is_filled_with_zeros_and_no_bytes_cause_a_panic() {
        let bytes = PackedPage::pack(&[[1, 700], [2, 5]], 0).encode();
        assert_eq!(PackedTable::<1, 3>::default().push_page(&bytes).unwrap().1, [[1, 700, 0], [2, 5, 0]]);
        assert!(PackedTable::<1, 1>::default().push_page(&bytes).is_none());
        for at in 0..bytes.len() {
            assert!(PackedTable::<1, 2>::default().push_page(&bytes[..at]).is_none());
            let mut changed = bytes.clone();
            changed[at] = 0xff;
            PackedTable::<1, 2>::default().push_page(&changed);
        }
    }
}
