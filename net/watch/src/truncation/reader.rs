//! Reads numbers anywhere in a file, in bounded time and memory.

use std::io;

use heliograph::ImageSource;

const WINDOW_BYTES: u64 = 64 << 10;
/// With `SPARE_LOADS`, this keeps a hostile file from holding up the others for more than about a second.
const READS_MAX: u64 = 8 << 20;
/// Windows that may be loaded beyond one pass through the file.
const SPARE_LOADS: u64 = 1 << 16;

/// Why a file was not followed to its end.
pub enum WalkError {
    Short { needed: u64 },
    Broken { before: u64 },
    Missing(&'static str),
    TooComplex,
    Io(io::Error),
}

#[derive(Clone, Copy)]
pub enum ByteOrder {
    Little,
    Big,
}

pub struct WindowedReader<'a> {
    source: &'a dyn ImageSource,
    window: Vec<u8>,
    window_at: u64,
    reads_left: u64,
    loads_left: u64,
}

impl<'a> WindowedReader<'a> {
    pub fn new(source: &'a dyn ImageSource) -> WindowedReader<'a> {
        let loads_left = source.length() / WINDOW_BYTES + SPARE_LOADS;
        WindowedReader { source, window: Vec::new(), window_at: 0, reads_left: READS_MAX, loads_left }
    }

    pub fn length(&self) -> u64 {
        self.source.length()
    }

    pub fn need(&self, end: u64) -> Result<(), WalkError> {
        if end > self.length() { Err(WalkError::Short { needed: end }) } else { Ok(()) }
    }

    /// Some of the bytes from `at` on: at least `count`, unless the file ends sooner.
    pub fn peek(&mut self, at: u64, count: u64) -> Result<&[u8], WalkError> {
        self.reads_left = self.reads_left.checked_sub(1).ok_or(WalkError::TooComplex)?;
        let at = at.min(self.length());
        let end = self.length().min(at + count);
        if at < self.window_at || end > self.window_at + self.window.len() as u64 {
            self.loads_left = self.loads_left.checked_sub(1).ok_or(WalkError::TooComplex)?;
            self.window.resize(WINDOW_BYTES.min(self.length() - at) as usize, 0);
            self.window_at = at;
            self.source.read_at(at, &mut self.window).map_err(WalkError::Io)?;
        }
        Ok(&self.window[(at - self.window_at) as usize..])
    }

    pub fn has(&mut self, at: u64, bytes: &[u8]) -> Result<bool, WalkError> {
        Ok(self.peek(at, bytes.len() as u64)?.starts_with(bytes))
    }

    pub fn exact(&mut self, at: u64, count: u64) -> Result<&[u8], WalkError> {
        self.need(at.saturating_add(count))?;
        Ok(&self.peek(at, count)?[..count as usize])
    }

    /// Reads an unsigned integer of up to 8 bytes.
    pub fn number(&mut self, order: ByteOrder, at: u64, bytes: u64) -> Result<u64, WalkError> {
        let digits = self.exact(at, bytes)?.iter();
        let append = |number: u64, digit: &u8| number << 8 | u64::from(*digit);
        Ok(match order {
            ByteOrder::Little => digits.rev().fold(0, append),
            ByteOrder::Big => digits.fold(0, append),
        })
    }
}
