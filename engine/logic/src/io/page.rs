//! One page of a `PackedTable`: rows of integers in frame-of-reference encoding. Each column has a base, and the fewest
//! bytes that fit its offsets.
//!
//! ```text
//! stored   0   2   rows
//!          2   1   columns, c; a reader takes those that are missing for zeros
//!          3   9c  for each column: its base (8), and the bytes of a value (1)
//!          ...     the rows; each value less its base, little-endian
//! ```

use std::cmp::Ordering;
use std::ops::Range;

use crate::io::limits::PAGE_ROWS_MAX;

/// Follows the rows, so that every value can be loaded as eight bytes.
const PADDING: usize = 8;
/// Unused bytes that are never worth giving back.
const SPARE_BYTES: usize = 128;

/// Rows of `N` integers, compressed by frame-of-reference encoding in whole bytes.
#[derive(Clone)]
pub struct PackedPage<const N: usize> {
    /// A version number, unique within the table. It changes with the page's content.
    pub stamp: u64,
    bases: [u64; N],
    /// An upper bound of each column.
    maxima: [u64; N],
    widths: [u8; N],
    offsets: [u8; N],
    stride: usize,
    rows: usize,
    /// Unused bytes before the first row, so that adding and removing rows near the front moves few others.
    head: usize,
    bytes: Vec<u8>,
}

impl<const N: usize> PackedPage<N> {
    pub(super) fn pack(rows: &[[u64; N]], stamp: u64) -> PackedPage<N> {
        PackedPage::pack_after(rows, stamp, [0; N], [u64::MAX; N])
    }

    /// Packs rows with headroom for each column that has left its former bounds: downwards as far as that is free, and
    /// upwards by its span. Otherwise a queue would be repacked every few rows, and a lone counter at each step.
    fn pack_after(rows: &[[u64; N]], stamp: u64, old_bases: [u64; N], old_limits: [u64; N]) -> PackedPage<N> {
        let mut bases = [u64::MAX; N];
        let mut maxima = [0; N];
        for row in rows {
            for column in 0..N {
                bases[column] = bases[column].min(row[column]);
                maxima[column] = maxima[column].max(row[column]);
            }
        }
        let mut widths = [0; N];
        for column in 0..N {
            let span = maxima[column] - bases[column];
            let wanted = if maxima[column] > old_limits[column] { span.saturating_mul(2).max(1) } else { span };
            widths[column] = 8 - (wanted.leading_zeros() / 8) as u8;
            if bases[column] < old_bases[column] {
                bases[column] = bases[column].saturating_sub((mask(widths[column]) - span) / 2);
            }
        }
        let mut page = PackedPage::zeroed(bases, widths, rows.len());
        page.stamp = stamp;
        for (at, row) in rows.iter().enumerate() {
            page.write(at, row);
        }
        page
    }

    fn zeroed(bases: [u64; N], widths: [u8; N], rows: usize) -> PackedPage<N> {
        const { assert!(N < 32) };
        let mut stride = 0;
        let offsets = widths.map(|width| {
            stride += width;
            stride - width
        });
        let stride = usize::from(stride);
        let bytes = vec![0; rows * stride + PADDING];
        PackedPage { stamp: 0, bases, maxima: bases, widths, offsets, stride, rows, head: 0, bytes }
    }

    pub(super) fn len(&self) -> usize {
        self.rows
    }

    /// The first `K` columns of a row.
    pub(super) fn row<const K: usize>(&self, at: usize) -> [u64; K] {
        let mut row = [0; K];
        let bytes = &self.bytes[self.start(at)..];
        for (column, value) in row.iter_mut().enumerate() {
            let word = bytes[usize::from(self.offsets[column])..].first_chunk().expect("the padding follows");
            *value = self.bases[column].wrapping_add(u64::from_le_bytes(*word) & mask(self.widths[column]));
        }
        row
    }

    pub(super) fn rows(&self, range: Range<usize>) -> impl DoubleEndedIterator<Item = [u64; N]> {
        range.map(|at| self.row(at))
    }

    pub(super) fn unpack(&self) -> Vec<[u64; N]> {
        self.rows(0..self.rows).collect()
    }

    /// No value of a column lies outside of these.
    pub(super) fn bounds(&self) -> (&[u64; N], &[u64; N]) {
        (&self.bases, &self.maxima)
    }

    /// Raises `maxima` to cover a row. Call it for each row of a decoded page.
    pub(super) fn update_maxima(&mut self, row: &[u64; N]) {
        for (top, value) in self.maxima.iter_mut().zip(row) {
            *top = (*top).max(*value);
        }
    }

    /// As `binary_search`.
    pub(super) fn find<const K: usize>(&self, key: [u64; K]) -> Result<usize, usize> {
        // Most keys are new, the newest or the oldest.
        let Some(last_at) = self.rows.checked_sub(1) else { return Err(0) };
        let last = self.row(last_at);
        if key >= last {
            return if key == last { Ok(last_at) } else { Err(self.rows) };
        }
        let first = self.row(0);
        if key <= first {
            return if key == first { Ok(0) } else { Err(0) };
        }
        let mut range = 1..last_at;
        let mut at = interpolate(&first, &key, &last, last_at);
        // The guess is usually right, or nearly. So the steps from it grow, until bisecting takes a smaller one.
        let mut step = 1;
        while !range.is_empty() {
            at = at.clamp(range.start, range.end - 1);
            match self.row(at).cmp(&key) {
                Ordering::Less => {
                    range.start = at + 1;
                    at = (at + step).min(range.start.midpoint(range.end));
                }
                Ordering::Equal => return Ok(at),
                Ordering::Greater => {
                    range.end = at;
                    at = at.saturating_sub(step).max(range.start.midpoint(range.end));
                }
            }
            step *= 4;
        }
        Err(range.start)
    }

    pub(super) fn set(&mut self, at: usize, row: &[u64; N]) {
        let fits = |column: usize| {
            row[column].checked_sub(self.bases[column]).is_some_and(|rest| rest <= mask(self.widths[column]))
        };
        if (0..N).all(fits) {
            return self.write(at, row);
        }
        let mut rows = self.unpack();
        rows[at] = *row;
        let limits = std::array::from_fn(|column| self.bases[column].saturating_add(mask(self.widths[column])));
        *self = PackedPage::pack_after(&rows, self.stamp, self.bases, limits);
    }

    pub(super) fn insert(&mut self, at: usize, row: &[u64; N]) {
        if at < self.rows / 4 {
            self.move_forwards(at);
        } else {
            self.move_backwards(at);
        }
        self.rows += 1;
        self.set(at, row);
    }

    /// Opens a gap at a row, by moving those before it.
    fn move_forwards(&mut self, at: usize) {
        if self.head < self.stride {
            let head = self.growth();
            let mut bytes = Vec::with_capacity(head + self.bytes.capacity() - self.head);
            bytes.resize(head, 0);
            bytes.extend_from_slice(&self.bytes[self.head..]);
            self.bytes = bytes;
            self.head = head;
        }
        let moved = self.head..self.start(at);
        self.head -= self.stride;
        self.bytes.copy_within(moved, self.head);
    }

    /// Opens a gap at a row, by moving it and those after it.
    fn move_backwards(&mut self, at: usize) {
        if self.bytes.capacity() < self.bytes.len() + self.stride {
            if self.head > self.growth() {
                self.drop_head();
            }
            self.bytes.reserve_exact(self.growth());
        }
        let start = self.start(at);
        let length = self.bytes.len();
        self.bytes.resize(length + self.stride, 0);
        self.bytes.copy_within(start..length - PADDING, start + self.stride);
    }

    /// The bytes by which a full page grows.
    fn growth(&self) -> usize {
        self.stride + SPARE_BYTES.max(self.bytes.len() / 8)
    }

    /// Removes a row, which must not be the only one.
    pub(super) fn remove(&mut self, at: usize) {
        match at {
            0 => self.head += self.stride,
            _ => drop(self.bytes.drain(self.start(at)..self.start(at + 1))),
        }
        self.rows -= 1;
        if self.bytes.len() - self.head + SPARE_BYTES < self.bytes.capacity() / 4 * 3 {
            self.drop_head();
            self.bytes.shrink_to_fit();
        }
    }

    /// The page as it is stored.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(3 + 9 * N + self.bytes.len());
        bytes.extend((self.rows as u16).to_le_bytes());
        bytes.push(N as u8);
        for (base, width) in self.bases.iter().zip(self.widths) {
            bytes.extend(base.to_le_bytes());
            bytes.push(width);
        }
        bytes.extend_from_slice(&self.bytes[self.head..self.start(self.rows)]);
        bytes
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<PackedPage<N>> {
        let (&[low, high, columns], mut rest) = bytes.split_first_chunk()?;
        let rows = usize::from(u16::from_le_bytes([low, high]));
        let mut bases = [0; N];
        let mut widths = [0; N];
        for column in 0..usize::from(columns) {
            let (&[base @ .., width], following) = rest.split_first_chunk::<9>()?;
            *bases.get_mut(column)? = u64::from_le_bytes(base);
            *widths.get_mut(column)? = Some(width).filter(|width| *width <= 8)?;
            rest = following;
        }
        let stride: usize = widths.into_iter().map(usize::from).sum();
        if !(1..=PAGE_ROWS_MAX).contains(&rows) || rest.len() != rows * stride {
            return None;
        }
        let mut page = PackedPage::zeroed(bases, widths, rows);
        page.bytes[..rest.len()].copy_from_slice(rest);
        Some(page)
    }

    fn start(&self, at: usize) -> usize {
        self.head + at * self.stride
    }

    fn drop_head(&mut self) {
        self.bytes.drain(..std::mem::take(&mut self.head));
    }

    fn write(&mut self, at: usize, row: &[u64; N]) {
        self.update_maxima(row);
        // Each value overwrites the spare bytes of the one before. Loading those back would stall the CPU for each
        // column.
        let start = self.start(at);
        let bytes = &mut self.bytes[start..][..self.stride + PADDING];
        let following: [u8; PADDING] = *bytes.last_chunk().expect("the padding follows");
        for (column, value) in row.iter().enumerate() {
            let word = bytes[usize::from(self.offsets[column])..].first_chunk_mut().expect("the padding follows");
            *word = (value - self.bases[column]).to_le_bytes();
        }
        bytes[self.stride..].copy_from_slice(&following);
    }
}

/// Where `key` would lie if the rows from `first` to `last`, which is at `last_at`, were evenly spaced.
fn interpolate<const K: usize>(first: &[u64; K], key: &[u64; K], last: &[u64; K], last_at: usize) -> usize {
    let column = (0..K).find(|&column| first[column] != last[column]).expect("the key lies between them");
    let share = (key[column] - first[column]) as f64 / (last[column] - first[column]) as f64;
    (share * last_at as f64 + 0.5) as usize
}

/// The largest value of so many bytes.
fn mask(width: u8) -> u64 {
    !u64::MAX.unbounded_shl(8 * u32::from(width))
}
