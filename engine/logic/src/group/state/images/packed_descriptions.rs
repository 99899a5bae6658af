//! One page of descriptions, in memory as on disk.
//!
//! ```text
//! entry   0   8   record; they ascend
//!         8   2   n
//!         10  n   `Description::pack`
//! ```

use proto::description::{Description, PackedDescription};
use proto::ids::LogIndex;

const HEADER_BYTES: usize = 10;

/// One page of packed descriptions, sorted by record.
#[derive(Clone, Debug, Default)]
pub(crate) struct PackedDescriptions {
    bytes: Vec<u8>,
    starts: Vec<u32>,
}

impl PackedDescriptions {
    pub fn decode(bytes: &[u8]) -> Option<PackedDescriptions> {
        let mut texts = PackedDescriptions { bytes: bytes.to_vec(), starts: Vec::new() };
        let mut start = 0;
        let mut last = LogIndex(0);
        while start < bytes.len() {
            let (record, entry) = entry_of(&bytes[start..]).filter(|(record, _)| *record > last)?;
            texts.starts.push(start as u32);
            start += entry.len();
            last = record;
        }
        Some(texts)
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub fn count(&self) -> u32 {
        self.starts.len() as u32
    }

    /// Appends a description. Its record must be later than all others.
    pub fn push(&mut self, record: LogIndex, description: &Description) {
        let start = self.bytes.len();
        self.starts.push(start as u32);
        self.bytes.extend(record.0.to_le_bytes());
        self.bytes.extend([0, 0]);
        description.pack(&mut self.bytes);
        let length = u16::try_from(self.bytes.len() - start - HEADER_BYTES).expect("a description has a few KiB");
        self.bytes[start + 8..start + HEADER_BYTES].copy_from_slice(&length.to_le_bytes());
    }

    pub fn get(&self, record: LogIndex) -> Option<Description> {
        Description::unpack(self.packed(record)?.0)
    }

    pub fn packed(&self, record: LogIndex) -> Option<PackedDescription<'_>> {
        let at = self.starts.binary_search_by_key(&record, |start| self.entry(*start).0).ok()?;
        Some(PackedDescription(&self.entry(self.starts[at]).1[HEADER_BYTES..]))
    }

    pub fn all(&self) -> impl Iterator<Item = (LogIndex, Description)> {
        let entries = self.starts.iter().map(|start| self.entry(*start));
        entries.filter_map(|(record, entry)| Some((record, Description::unpack(&entry[HEADER_BYTES..])?)))
    }

    /// A page with only these records.
    pub fn filtered(&self, records: impl Iterator<Item = LogIndex>) -> PackedDescriptions {
        let mut records: Vec<LogIndex> = records.collect();
        records.sort_unstable();
        let mut kept = PackedDescriptions::default();
        for (record, entry) in self.starts.iter().map(|start| self.entry(*start)) {
            if records.binary_search(&record).is_ok() {
                kept.starts.push(kept.bytes.len() as u32);
                kept.bytes.extend_from_slice(entry);
            }
        }
        kept
    }

    /// Frees spare capacity once the page is complete.
    pub fn shrink(&mut self) {
        self.bytes.shrink_to_fit();
        self.starts.shrink_to_fit();
    }

    fn entry(&self, start: u32) -> (LogIndex, &[u8]) {
        entry_of(&self.bytes[start as usize..]).expect("an entry starts there")
    }
}

fn entry_of(bytes: &[u8]) -> Option<(LogIndex, &[u8])> {
    let &[record @ .., low, high] = bytes.first_chunk::<HEADER_BYTES>()?;
    let entry = bytes.get(..HEADER_BYTES + usize::from(u16::from_le_bytes([low, high])))?;
    Some((LogIndex(u64::from_le_bytes(record)), entry))
}
