//! Finds the frames in a stream of JPEG or PNG images, as its bytes arrive.
//!
//! It follows the lengths of segments and chunks, so a thumbnail inside one never ends a frame. It decodes no pixels.
//!
//! ```text
//! JPEG   FF D8, segments (FF, code, length, data), FF D9. Coded data follows each segment FF DA, up to the next marker
//! PNG    signature, chunks (length, type, data, CRC-32), the last of which is IEND
//! ```

use proto::checksum::crc32;

const JPEG_SIGNATURE: &[u8] = b"\xff\xd8\xff";
const PNG_SIGNATURE: &[u8] = b"\x89PNG\r\n\x1a\n";
/// What cameras and scripts put between frames.
const PADDING: &[u8] = b"\0\xff\r\n\t ";

/// How a frame is encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Jpeg,
    Png,
}

/// A part of the stream.
#[derive(Debug, PartialEq, Eq)]
pub enum Piece {
    /// A whole frame.
    Frame(Format, Vec<u8>),
    /// A frame that is cut or damaged, with all that follows it up to the next one.
    Broken(Format),
    /// Other bytes, from this offset up to the next frame.
    Garbage(u64),
}

/// Holds at most one unfinished frame. The pieces do not depend on how the bytes were divided among calls of `push`.
#[derive(Default)]
pub struct Splitter {
    buffer: Vec<u8>,
    start: usize, // the bytes before it are done with
    offset: u64,  // of the buffer in the stream
    frame: Option<Cursor>,
    is_skipping: bool, // the bytes up to the next frame were reported
}

/// How far a frame has been parsed.
struct Cursor {
    format: Format,
    at: usize,      // from the frame's start; may be past the bytes that have arrived
    segment: usize, // where the last segment of a JPEG began
    is_in_scan: bool,
    has_pixels: bool,
}

impl Splitter {
    /// Adds the next bytes of the stream.
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.drain(..self.start);
        self.offset += self.start as u64;
        self.start = 0;
        self.buffer.extend_from_slice(bytes);
    }

    /// The bytes that belong to no piece yet. The caller bounds them.
    pub fn held_bytes(&self) -> usize {
        self.buffer.len() - self.start
    }

    /// The next piece; `None` if that needs more bytes.
    pub fn take_piece(&mut self) -> Option<Piece> {
        while self.frame.is_none() {
            let rest = &self.buffer[self.start..];
            if rest.starts_with(JPEG_SIGNATURE) {
                self.frame = Some(Cursor::new(Format::Jpeg, 2));
            } else if rest.starts_with(PNG_SIGNATURE) {
                self.frame = Some(Cursor::new(Format::Png, PNG_SIGNATURE.len()));
            } else if JPEG_SIGNATURE.starts_with(rest) || PNG_SIGNATURE.starts_with(rest) {
                return None;
            } else if self.is_skipping || PADDING.contains(&rest[0]) {
                self.start += 1;
            } else {
                self.is_skipping = true;
                return Some(self.garbage());
            }
        }
        let rest = &self.buffer[self.start..];
        let cursor = self.frame.as_mut()?;
        let is_whole = match cursor.format {
            Format::Jpeg => cursor.pass_jpeg(rest)?,
            Format::Png => cursor.pass_png(rest)?,
        };
        let Cursor { format, at, .. } = self.frame.take()?;
        self.start += at;
        self.is_skipping = !is_whole;
        Some(if is_whole { Piece::Frame(format, rest[..at].to_vec()) } else { Piece::Broken(format) })
    }

    /// What is left at the end of the stream, once all pieces are taken.
    pub fn finish(self) -> Option<Piece> {
        if let Some(cursor) = &self.frame {
            return Some(Piece::Broken(cursor.format));
        }
        let is_padding = self.buffer[self.start..].iter().all(|byte| PADDING.contains(byte));
        if self.is_skipping || is_padding { None } else { Some(self.garbage()) }
    }

    fn garbage(&self) -> Piece {
        Piece::Garbage(self.offset + self.start as u64)
    }
}

impl Cursor {
    fn new(format: Format, at: usize) -> Cursor {
        Cursor { format, at, segment: at, is_in_scan: false, has_pixels: false }
    }

    /// Moves to the frame's end or first fault, and returns whether it is whole. `None` if that needs more bytes.
    fn pass_jpeg(&mut self, frame: &[u8]) -> Option<bool> {
        loop {
            if self.is_in_scan {
                self.at += frame.get(self.at..)?.iter().take_while(|byte| **byte != 0xff).count();
            }
            match bytes_at(frame, self.at)? {
                // Fill bytes.
                [0xff, 0xff] | [0, _] => self.at += 1,
                // An escaped FF, or a restart marker.
                [0xff, 0 | 0xd0..=0xd7] if self.is_in_scan => self.at += 2,
                [0xff, 0xd9] => {
                    self.at += 2;
                    return Some(self.has_pixels);
                }
                [0xff, code @ (0xc0..=0xcf | 0xda..=0xfe)] => {
                    let length = u16::from_be_bytes(bytes_at(frame, self.at + 2)?);
                    if length < 2 {
                        return Some(false);
                    }
                    self.segment = self.at;
                    self.at += 2 + usize::from(length);
                    self.is_in_scan = code == 0xda;
                    self.has_pixels |= self.is_in_scan;
                }
                [0xff, 0xd8] => return Some(false),
                _ => {
                    // If the segment was cut, its length has led past the start of the next frame.
                    self.at = self.segment;
                    return Some(false);
                }
            }
        }
    }

    /// As `pass_jpeg`.
    fn pass_png(&mut self, frame: &[u8]) -> Option<bool> {
        loop {
            let length = u32::from_be_bytes(bytes_at(frame, self.at)?);
            let kind: [u8; 4] = bytes_at(frame, self.at + 4)?;
            if length >= 1 << 31 || !kind.iter().all(u8::is_ascii_alphabetic) {
                return Some(false);
            }
            let data_end = self.at + 8 + length as usize;
            if u32::from_be_bytes(bytes_at(frame, data_end)?) != crc32(&frame[self.at + 4..data_end]) {
                return Some(false);
            }
            self.at = data_end + 4;
            self.has_pixels |= kind == *b"IDAT";
            if kind == *b"IEND" {
                return Some(self.has_pixels);
            }
        }
    }
}

fn bytes_at<const COUNT: usize>(frame: &[u8], at: usize) -> Option<[u8; COUNT]> {
    frame.get(at..)?.first_chunk().copied()
}

#[cfg(test)]
mod tests {
    use super::{Format, PNG_SIGNATURE, Piece, Splitter, crc32};

    /// With a thumbnail, two scans, an escaped FF, a restart marker and a fill byte.
    const JPEG: &[u8] = b"\xff\xd8\xff\xe1\0\x0b\xff\xd8\xff\xda\0\x02t\xff\xd9\
        \xff\xda\0\x02a\xff\0b\xff\xd0c\xff\xc4\0\x04\xff\xd9\xff\xda\0\x02de\xff\xff\xd9";

    fn png() -> Vec<u8> {
        let mut png = PNG_SIGNATURE.to_vec();
        for chunk in [&b"IHDRhead"[..], b"IDAT\0\0\0\0IEND", b"IEND"] {
            png.extend((chunk.len() as u32 - 4).to_be_bytes());
            png.extend(chunk);
            png.extend(crc32(chunk).to_be_bytes());
        }
        png
    }

    fn check(parts: &[&[u8]], expected: &[Piece]) {
        let stream = parts.concat();
        for step in 1..=stream.len() {
            let mut splitter = Splitter::default();
            let mut pieces = Vec::new();
            for bytes in stream.chunks(step) {
                splitter.push(bytes);
                pieces.extend(std::iter::from_fn(|| splitter.take_piece()));
            }
            pieces.extend(splitter.finish());
            assert_eq!(pieces, expected, "{step} bytes at a time");
        }
    }

    #[test]
    fn frames_are_found_among_padding_and_garbage() {
        let jpeg = || Piece::Frame(Format::Jpeg, JPEG.to_vec());
        check(&[JPEG, b"\0\xff", JPEG, b"\r\n", &png(), b"\xff"], &[jpeg(), jpeg(), Piece::Frame(Format::Png, png())]);
        check(&[b"\0text", JPEG], &[Piece::Garbage(1), jpeg()]);
        check(&[JPEG, b"\xff\xd8"], &[jpeg(), Piece::Garbage(JPEG.len() as u64)]);
        check(&[b"\xff\xd8\xff\xdb\0\x08q", JPEG, JPEG], &[Piece::Broken(Format::Jpeg), jpeg(), jpeg()]);
        check(&[&JPEG[..JPEG.len() - 4], JPEG], &[Piece::Broken(Format::Jpeg), jpeg()]);
    }

    #[test]
    fn frame_that_is_cut_anywhere_is_reported() {
        for end in 3..JPEG.len() {
            check(&[&JPEG[..end]], &[Piece::Broken(Format::Jpeg)]);
        }
        for end in PNG_SIGNATURE.len()..png().len() {
            check(&[&png()[..end], &png()], &[Piece::Broken(Format::Png), Piece::Frame(Format::Png, png())]);
        }
    }
}
