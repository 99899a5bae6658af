//! Finds the end of one JPEG image by following its segments.
//!
//! ```text
//! FF D8, segments (FF, code, length, data), FF D9. Coded data follows each segment FF DA, up to the next marker
//! ```
//! It follows the lengths of segments, so a thumbnail inside one never ends an image. Like libjpeg, it skips
//! stray bytes, markers without a length, and lengths below 2. `None` from any function means that it needs more bytes.

// Since no pixels are decoded, missing bytes are noticed only if they break the structure. Without boundaries, a gap
// that takes one frame's end and the next one's start may leave one valid JPEG. So may a frame that is cut two bytes
// before the end of a metadata segment, if the next frame begins with another kind of segment.

use std::cmp::Ordering;
use std::ops::Range;

use memchr::{memchr2, memmem};

use crate::embedded::EmbeddedImages;
use crate::stream::{PNG_START, ScanResult, StreamView};

const PROGRESSIVE: u8 = 0xc2;
const HUFFMAN_TABLES: u8 = 0xc4;
const SCAN: u8 = 0xda;
const RESTART_INTERVAL: u8 = 0xdd;

pub struct JpegScanner {
    pub embedded: EmbeddedImages,
    /// The scan position. It may be past the bytes that have arrived.
    at: usize,
    /// The last segment, from its marker on.
    segment: Range<usize>,
    /// Whether that segment is known not to be truncated.
    is_checked: bool,
    is_in_scan: bool,
    has_pixels: bool,
    has_restarts: bool,
    is_progressive: bool,
    is_nested: bool,
}

impl Default for JpegScanner {
    fn default() -> JpegScanner {
        JpegScanner {
            embedded: EmbeddedImages::default(),
            at: 2,
            segment: 0..2,
            is_checked: true,
            is_in_scan: false,
            has_pixels: false,
            has_restarts: false,
            is_progressive: false,
            is_nested: false,
        }
    }
}

impl JpegScanner {
    /// Scans on towards the end of the image. The input begins with FF D8.
    pub fn scan(&mut self, input: StreamView<'_>) -> Option<ScanResult> {
        // The length of a truncated segment points past the start of the next frame.
        Some(if input.or_false_at_eof(self.scan_to_end(input))? {
            Ok(self.at + 2)
        } else {
            Err(self.segment.start + 2)
        })
    }

    /// Advances to the end marker, or to the first fault. Returns whether the image is complete.
    fn scan_to_end(&mut self, input: StreamView<'_>) -> Option<bool> {
        loop {
            if !self.is_checked && self.scan_for_truncation(input)? {
                return Some(false);
            }
            self.is_checked = true;
            let rest = input.after(self.at).bytes;
            self.at += memchr2(0xff, PNG_START[0], rest).unwrap_or(rest.len());
            match input.array(self.at)? {
                [0xff, 0xd9] => return Some(self.has_pixels),
                marker @ [_, code] if begins_segment(marker) => {
                    self.segment = self.at..self.at + segment_bytes(input.after(self.at))?;
                    self.at = self.segment.end;
                    self.is_checked = self.is_nested;
                    self.is_in_scan = code == SCAN;
                    self.has_pixels |= self.is_in_scan;
                    self.has_restarts |= code == RESTART_INTERVAL;
                    self.is_progressive |= code == PROGRESSIVE;
                }
                // Fill, an escaped FF, and markers without a length.
                [0xff, 0xff | 0 | 1 | 0xd0..=0xd7] => self.at += 1,
                // A decoder goes on at the next restart marker.
                [0xff, 2..0xc0] if self.is_in_scan && self.has_restarts => self.at += 1,
                [0xff, _] => return Some(false),
                _ if input.has(self.at, PNG_START)? => return Some(false),
                _ => self.at += 1,
            }
        }
    }

    /// Whether the last segment was truncated: another frame begins within its declared length, and continues past it.
    /// Also records the images that are embedded in the segment.
    fn scan_for_truncation(&mut self, input: StreamView<'_>) -> Option<bool> {
        let Range { start, end } = self.segment;
        let next = input.array(end);
        input.or_false_at_eof(next.map(|_| true))?;
        self.embedded.add(start, &input.bytes[start..end.min(input.bytes.len())]);
        let is_followed = begins_segment(next?) && !self.is_in_scan;
        let mut passed = start;
        for at in memmem::find_iter(&input.bytes[start..=end], b"\xff\xd8").map(|at| start + at) {
            let inside = StreamView { bytes: &input.bytes[at..end], is_ended: false };
            // A truncated thumbnail may seem complete, since the next frame's thumbnail supplies an end marker.
            if at < passed && begins_image(inside) != Some(true) {
                continue;
            }
            let mut nested = JpegScanner { is_nested: true, ..JpegScanner::default() };
            match nested.scan_to_end(inside) {
                Some(true) => passed = passed.max(at + nested.at),
                Some(false) => {}
                None if is_followed && !input.or_false_at_eof(self.leads_into(input, at, &nested))? => {}
                None if input.or_false_at_eof(begins_image(input.after(at)))? => return Some(true),
                None => {}
            }
        }
        let last = |word: &[u8]| memmem::rfind(&input.bytes[start..end], word);
        Some(!is_followed && last(PNG_START) > last(b"IEND"))
    }

    /// Whether the next segment continues the unfinished image `nested`, rather than the outer image.
    ///
    /// ```text
    /// start          at                  end
    /// [ last segment FF D8 nested ...   ][ next segment ]
    /// ```
    /// Metadata may end in anything: some cameras pad it with FF D8, and spread a preview over several segments.
    fn leads_into(&self, input: StreamView<'_>, at: usize, nested: &JpegScanner) -> Option<bool> {
        let Range { start, end } = self.segment;
        let code = input.bytes[end + 1];
        let is_metadata = input.bytes[start + 1] >= 0xe0;
        Some(match (at + nested.segment.end).cmp(&end) {
            // Only a progressive image has segments between its scans.
            _ if nested.is_in_scan => {
                let is_thumbnail = self.embedded.thumbnails.contains(&at);
                nested.is_progressive && !is_thumbnail && matches!(code, HUFFMAN_TABLES | SCAN)
            }
            Ordering::Less => false,
            // The frames of a camera begin alike.
            Ordering::Equal if at + 2 == end && is_metadata => kind_of(input, end)? == kind_of(input, 2)?,
            Ordering::Equal => true,
            // `end` is inside a segment of `nested`. If that is Exif, the next segment may be part of its thumbnail.
            Ordering::Greater => input.has(at + nested.segment.start + 4, b"Exif")? && code != input.bytes[start + 1],
        })
    }
}

pub fn begins_segment(marker: [u8; 2]) -> bool {
    matches!(marker, [0xff, 0xc0..=0xcf | 0xda..=0xfe])
}

/// The marker of the segment at `at`, and the start of its data, which names what it holds.
fn kind_of(input: StreamView<'_>, at: usize) -> Option<([u8; 2], [u8; 4])> {
    Some((input.array(at)?, input.array(at + 4)?))
}

/// The length of a segment, including its marker.
fn segment_bytes(input: StreamView<'_>) -> Option<usize> {
    Some(2 + usize::from(u16::from_be_bytes(input.array(2)?).max(2)))
}

/// Whether FF D8 is followed by more than chance would explain.
fn begins_image(input: StreamView<'_>) -> Option<bool> {
    let first = input.after(2);
    Some(
        begins_segment(first.array(0)?)
            && (first.has(4, b"JFIF")?
                || first.has(4, b"Exif")?
                || begins_segment(first.array(segment_bytes(first)?)?)),
    )
}
