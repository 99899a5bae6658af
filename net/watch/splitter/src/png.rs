//! Finds the end of a PNG. After its signature come chunks (length, type, data, CRC-32), the last of which is IEND.

use proto::checksum::crc32;

use crate::stream::{FRAME_BYTES_MAX, PNG_START, ScanResult, StreamView};

pub struct PngScanner {
    at: usize,
    has_pixels: bool,
}

impl Default for PngScanner {
    fn default() -> PngScanner {
        PngScanner { at: PNG_START.len(), has_pixels: false }
    }
}

impl PngScanner {
    pub fn scan(&mut self, input: StreamView<'_>) -> Option<ScanResult> {
        Some(if input.or_false_at_eof(self.scan_to_end(input))? { Ok(self.at) } else { Err(self.at) })
    }

    fn scan_to_end(&mut self, input: StreamView<'_>) -> Option<bool> {
        loop {
            let length = u32::from_be_bytes(input.array(self.at)?) as usize;
            let kind: [u8; 4] = input.array(self.at + 4)?;
            if length > FRAME_BYTES_MAX || !kind.iter().all(u8::is_ascii_alphabetic) {
                return Some(false);
            }
            let data_end = self.at + 8 + length;
            if u32::from_be_bytes(input.array(data_end)?) != crc32(&input.bytes[self.at + 4..data_end]) {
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
