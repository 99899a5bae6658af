//! Follows the segments of a JPEG by their lengths, so a thumbnail inside one never counts as the end.

use super::reader::{ByteOrder, WalkError, WindowedReader};
use super::tiff::TiffHeader;

pub const START: &[u8] = b"\xff\xd8\xff";
const START_OF_IMAGE: u8 = 0xd8;
const END_OF_IMAGE: u8 = 0xd9;
const START_OF_SCAN: u8 = 0xda;
/// The segment with the index of the Multi-Picture Format, and the tag of its entries.
const APP2: u8 = 0xe2;
const MP_ENTRIES: u64 = 0xb002;
const MP_ENTRY_BYTES: u64 = 16;
const MP_ENTRIES_MAX: u64 = 1024;

pub fn follow(reader: &mut WindowedReader<'_>) -> Result<(), WalkError> {
    let mut end = end_of(reader, 0)?;
    // A preview or a second view may follow.
    while reader.has(end, START)? {
        end = end_of(reader, end)?;
    }
    Ok(())
}

fn end_of(reader: &mut WindowedReader<'_>, start: u64) -> Result<u64, WalkError> {
    let mut at = start + 2;
    let mut has_pixels = false;
    let mut index = None;
    loop {
        match pass_marker(reader, &mut at)? {
            END_OF_IMAGE if has_pixels => break,
            START_OF_IMAGE | END_OF_IMAGE => return Err(WalkError::Broken { before: at }),
            APP2 if start == 0 && reader.has(at + 2, b"MPF\0")? => index = Some(at + 6),
            code => has_pixels |= code == START_OF_SCAN,
        }
        at += reader.number(ByteOrder::Big, at, 2)?.max(2);
    }
    match index.map(|index| announced_end(reader, index, at)) {
        Some(Ok(end)) => reader.need(end)?,
        Some(Err(WalkError::Io(error))) => return Err(WalkError::Io(error)),
        // A damaged index announces nothing.
        Some(Err(_)) | None => {}
    }
    Ok(at)
}

/// Moves past the next start, end or segment marker, and returns its code. libjpeg passes over all else, too.
fn pass_marker(reader: &mut WindowedReader<'_>, at: &mut u64) -> Result<u8, WalkError> {
    loop {
        let piece = reader.peek(*at, 2)?;
        if piece.len() < 2 {
            return Err(WalkError::Missing("end marker"));
        }
        let mut codes = memchr::memchr_iter(0xff, &piece[..piece.len() - 1]).map(|found| found + 1);
        if let Some(found) = codes.find(|&found| matches!(piece[found], 0xc0..=0xcf | 0xd8..=0xfe)) {
            *at += found as u64 + 1;
            return Ok(piece[found]);
        }
        *at += piece.len() as u64 - 1;
    }
}

/// Where the last image ends that the index names, or 0.
fn announced_end(reader: &mut WindowedReader<'_>, index: u64, first_bytes: u64) -> Result<u64, WalkError> {
    let tiff = TiffHeader::new(reader, index)?;
    let Some(&entries) = tiff.directory(reader, tiff.first)?.fields.get(&MP_ENTRIES) else { return Ok(0) };
    // An editor removes the further images, and leaves the index behind.
    if reader.number(tiff.order, entries.at.saturating_add(4), 4)? != first_bytes {
        return Ok(0);
    }
    let mut end = 0;
    for number in 1..MP_ENTRIES_MAX.min(entries.count / MP_ENTRY_BYTES) {
        let at = entries.at + number * MP_ENTRY_BYTES;
        let length = reader.number(tiff.order, at + 4, 4)?;
        let offset = reader.number(tiff.order, at + 8, 4)?;
        end = end.max(index + offset + length);
    }
    Ok(end)
}
