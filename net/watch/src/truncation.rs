//! Tells whether a JPEG, PNG, BMP or TIFF is cut short, by following its structure to the end. It decodes no pixels.
//!
//! The rules are those of the FTP server; see docs/design/clients.md#the-ftp-server. `splitter` answers another
//! question: where the next frame of a stream begins, with all bytes in memory. A plain `send` makes no such check,
//! since its user has said that the files are done.

// Padding after an image's end does no harm. A file that needs more than about eight million reads is sent unchecked.

mod jpeg;
mod reader;
mod tiff;

use std::io;
use std::path::Path;

use heliograph::ImageSource;

use self::reader::{ByteOrder, WalkError, WindowedReader};

const PNG_START: &[u8] = b"\x89PNG\r\n\x1a\n";
const TIFF_STARTS: [&[u8]; 4] = [b"II*\0", b"MM\0*", b"II+\0", b"MM\0+"];
/// Two letters are too weak a signature, so the length of the header counts, too. It ends at `HEAD_BYTES`.
const BMP_HEADER_BYTES: [u32; 8] = [12, 16, 40, 52, 56, 64, 108, 124];
const HEAD_BYTES: usize = 18;

type Follow = fn(&mut WindowedReader<'_>) -> Result<(), WalkError>;

/// What the image lacks, for people. `None` if it is whole, of another format, or too complex to follow.
pub fn find(source: &dyn ImageSource, path: &Path) -> io::Result<Option<String>> {
    let mut head = vec![0; source.length().min(HEAD_BYTES as u64) as usize];
    source.read_at(0, &mut head)?;
    let Some((format, follow)) = format_of(&head, path) else { return Ok(None) };
    let what = match follow(&mut WindowedReader::new(source)) {
        Ok(()) | Err(WalkError::TooComplex) => return Ok(None),
        Err(WalkError::Io(error)) => return Err(error),
        Err(WalkError::Short { needed }) => format!("it has {} of at least {needed} bytes", source.length()),
        Err(WalkError::Broken { before }) => format!("it breaks off before byte {before}"),
        Err(WalkError::Missing(part)) => format!("its {part} is missing"),
    };
    Ok(Some(format!("the {format} is truncated: {what}")))
}

/// The content decides. Only a file that ends within a signature needs a fitting name, too: `M` may be a whole text.
fn format_of(head: &[u8], path: &Path) -> Option<(&'static str, Follow)> {
    let is_named = |kind: &str| mime_guess::from_path(path).first_raw() == Some(kind);
    let begins = |start: &[u8], kind: &str| head.starts_with(start) || start.starts_with(head) && is_named(kind);
    let is_bmp = match head.get(14..).and_then(|bytes| bytes.try_into().ok()) {
        Some(bytes) => head.starts_with(b"BM") && BMP_HEADER_BYTES.contains(&u32::from_le_bytes(bytes)),
        None => begins(b"BM", "image/bmp") && is_named("image/bmp"),
    };
    if begins(jpeg::START, "image/jpeg") {
        Some(("JPEG", jpeg::follow))
    } else if begins(PNG_START, "image/png") {
        Some(("PNG", follow_png))
    } else if TIFF_STARTS.iter().any(|start| begins(start, "image/tiff")) {
        Some(("TIFF", tiff::follow))
    } else if is_bmp {
        Some(("BMP", follow_bmp))
    } else {
        None
    }
}

/// Chunks have a length, a type of four letters, data and a checksum.
fn follow_png(reader: &mut WindowedReader<'_>) -> Result<(), WalkError> {
    let mut at = PNG_START.len() as u64;
    loop {
        let length = reader.number(ByteOrder::Big, at, 4)?;
        let kind = reader.exact(at + 4, 4)?;
        if !kind.iter().all(u8::is_ascii_alphabetic) {
            return Err(WalkError::Broken { before: at + 8 });
        }
        let is_last = kind == b"IEND";
        at += 12 + length;
        if is_last {
            return reader.need(at);
        }
    }
}

fn follow_bmp(reader: &mut WindowedReader<'_>) -> Result<(), WalkError> {
    /// The values of the field "compression" that mean plain rows.
    const PLAIN: [u64; 3] = [0, 3, 6];
    let mut number = |at, bytes| reader.number(ByteOrder::Little, at, bytes);
    let file_bytes = number(2, 4)?;
    let start = number(10, 4)?;
    let header_bytes = number(14, 4)?;
    let magnitude = |signed: u64| u64::from((signed as u32).cast_signed().unsigned_abs());
    let (width, height, bits) = if header_bytes == 12 {
        (number(18, 2)?, number(20, 2)?, number(24, 2)?)
    } else {
        (magnitude(number(18, 4)?), magnitude(number(22, 4)?), number(28, 2)?)
    };
    let (compression, pixel_bytes) = if header_bytes >= 40 { (number(30, 4)?, number(34, 4)?) } else { (0, 0) };
    let has_profile = header_bytes == 124 && number(70, 4)? == u64::from(u32::from_be_bytes(*b"MBED"));
    let profile_end = if has_profile { number(126, 4)? + number(130, 4)? } else { 0 };
    reader.need(14 + header_bytes.max(profile_end))?;
    if !PLAIN.contains(&compression) {
        return reader.need(if pixel_bytes > 0 { start + pixel_bytes } else { file_bytes });
    }
    let row_bytes = (width * bits).div_ceil(8);
    let end_with = |row_bytes: u64| row_bytes.saturating_mul(height).saturating_add(start);
    // Some writers do not pad their rows, and many state a wrong length.
    let is_unpadded = (end_with(row_bytes)..=reader.length()).contains(&file_bytes);
    if is_unpadded { Ok(()) } else { reader.need(end_with(row_bytes.next_multiple_of(4))) }
}

#[cfg(test)]
#[path = "truncation_test.rs"]
mod tests;
