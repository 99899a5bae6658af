//! Finds the boundaries between the parts of a multipart stream. Nothing else looks past one, so no frame reaches into
//! the next part.
//!
//! ```text
//! line break, boundary, "--" after the last part, blanks, line break
//! ```
//! RFC 2046 lets a boundary count only at the start of a line. Some cameras leave out the first line break, so it also
//! counts elsewhere if a `Content-` header follows.

use memchr::memmem;

use crate::stream::StreamView;

/// Parts may be nested, and a camera may choose another boundary when it is asked again.
const KNOWN_MAX: usize = 4;
/// A shorter boundary would occur in images by chance.
const BOUNDARY_BYTES_MIN: usize = 3;
const BLANKS_MAX: usize = 4096;

/// The known boundary strings, and how far the search for them has come. Offsets count from the stream's start.
#[derive(Default)]
pub struct Boundaries {
    /// The boundary in use comes first.
    known: Vec<Vec<u8>>,
    /// The bytes before this offset are certainly in the present part.
    part_upto: u64,
    /// The first boundary of the stream. It stays known, whatever the parts hold.
    outermost: Option<Vec<u8>>,
    next: Option<Delimiter>,
    /// How far the stream had come at the last search, and whether it had ended.
    searched: Option<(u64, bool)>,
}

/// What stands between two parts, without its last line break.
#[derive(Clone, Copy)]
pub struct Delimiter {
    pub bytes: usize,
    pub is_last: bool,
    boundary: usize,
}

impl Boundaries {
    pub fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    pub fn learn(&mut self, boundary: &[u8]) {
        if boundary.len() >= BOUNDARY_BYTES_MIN && !self.known.iter().any(|known| known == boundary) {
            let outermost = self.outermost.get_or_insert_with(|| boundary.to_vec());
            if self.known.len() == KNOWN_MAX {
                let oldest = self.known.iter().rposition(|known| known != outermost).expect("they all differ");
                self.known.remove(oldest);
            }
            self.known.insert(0, boundary.to_vec());
            self.search_anew();
        }
    }

    /// Whether the input begins with a known boundary, whatever follows.
    pub fn is_at(&self, input: StreamView<'_>) -> Option<bool> {
        self.known.iter().try_fold(false, |is_at, known| Some(is_at || input.has(0, known)?))
    }

    /// The input, which begins at `offset`, as far as it is known to be in the present part. It ends with that part.
    pub fn part<'a>(&mut self, input: StreamView<'a>, offset: u64) -> StreamView<'a> {
        if self.known.is_empty() {
            return input;
        }
        let arrived = Some((offset + input.bytes.len() as u64, input.is_ended));
        if self.next.is_none() && self.searched != arrived {
            self.searched = arrived;
            let from = self.part_upto.max(offset);
            let rest = input.after((from - offset) as usize);
            self.part_upto = from + self.search(rest) as u64;
        }
        let bytes = &input.bytes[..(self.part_upto - offset) as usize];
        StreamView { bytes, is_ended: input.is_ended || self.next.is_some() }
    }

    /// Whether a delimiter follows the present part, and not the stream's end.
    pub fn has_next(&self) -> bool {
        self.next.is_some()
    }

    /// Goes on to the next part, once the present one is read to its end.
    pub fn take_delimiter(&mut self) -> Option<Delimiter> {
        let delimiter = self.next?;
        self.known[..=delimiter.boundary].rotate_right(1);
        self.search_anew();
        Some(delimiter)
    }

    fn search_anew(&mut self) {
        self.part_upto = 0;
        self.next = None;
        self.searched = None;
    }

    /// How many bytes precede the first delimiter, or what may still become one.
    fn search(&mut self, input: StreamView<'_>) -> usize {
        let mut first = input.bytes.len();
        let mut found = None;
        for (number, boundary) in self.known.iter().enumerate() {
            let before = &input.bytes[..input.bytes.len().min(first + boundary.len())];
            // `find_iter` would pass over occurrences that overlap.
            let finder = memmem::Finder::new(boundary);
            let after = |at: &usize| finder.find(&before[at + 1..]).map(|further| at + 1 + further);
            let whole = std::iter::successors(finder.find(before), after);
            let last_bytes = input.bytes.len().saturating_sub(boundary.len() - 1)..input.bytes.len();
            for at in whole.chain(last_bytes) {
                match ending(input, at, boundary) {
                    _ if at > first || at == first && found.is_none() => break,
                    Some(None) => continue,
                    ending => found = ending.flatten().map(|(end, is_last)| (end, is_last, number)),
                }
                first = at;
                break;
            }
        }
        if found.is_none() && input.is_ended {
            return input.bytes.len();
        }
        let before = &input.bytes[..first];
        let before = before.strip_suffix(b"\n").unwrap_or(before);
        let start = before.strip_suffix(b"\r").unwrap_or(before).len();
        self.next = found.map(|(end, is_last, boundary)| Delimiter { bytes: end - start, is_last, boundary });
        start
    }
}

/// If a delimiter has its boundary at `at`: where it ends, and whether it is the last.
fn ending(input: StreamView<'_>, at: usize, boundary: &[u8]) -> Option<Option<(usize, bool)>> {
    if !input.has(at, boundary)? {
        return Some(None);
    }
    let is_last = input.has(at + boundary.len(), b"--")?;
    let mut end = at + boundary.len() + if is_last { 2 } else { 0 };
    end += input.after(end).bytes.iter().take(BLANKS_MAX).take_while(|byte| matches!(byte, b' ' | b'\t')).count();
    let line_break = input.after(end).line_break()?;
    let is_delimiter = if input.bytes[..at].ends_with(b"\n") {
        line_break > 0 || end == input.bytes.len()
    } else {
        line_break > 0 && input.has_word(end + line_break, b"content-")?
    };
    Some(is_delimiter.then_some((end, is_last)))
}
