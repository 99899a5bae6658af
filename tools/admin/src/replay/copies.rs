//! Finds the rows of an archive that only repeat an earlier row, because a replay's images were archived, too.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::hash::{BuildHasher, RandomState};

use archive::IndexRow;
use proto::ids::ImageId;

/// The most images that are remembered, at about 70 bytes each. The copies of further ones are sent.
const IMAGES_MAX: usize = 2_000_000;

/// Detects rows that repeat an earlier one. It must see the rows of a search in order.
#[derive(Default)]
pub struct CopyDetector {
    hasher: RandomState,
    /// The first row of each image, by its checksum and a digest of all its details.
    firsts: HashMap<(u64, u64), FirstSeen>,
}

struct FirstSeen {
    sender: u64,
    original: Option<ImageId>,
}

impl CopyDetector {
    /// Whether a row has the bytes, details and origin of an earlier one, and is not just an identical frame from a
    /// fixed camera: it shares that row's original, or another sender has sent it again.
    pub fn is_copy(&mut self, row: &IndexRow) -> bool {
        let details = row.description.details();
        let origin = details.origin().unwrap_or(&row.sender);
        let labels = Vec::from_iter(details.labels());
        let all = (row.bytes, row.description.shown(), details.modified_ns(), details.content_type(), origin, labels);
        let sender = self.hasher.hash_one(&row.sender);
        let is_full = self.firsts.len() == IMAGES_MAX;
        match self.firsts.entry((row.object.checksum(), self.hasher.hash_one(all))) {
            Entry::Occupied(first) => {
                let first = first.get();
                details.origin().is_some()
                    && (first.sender != sender || row.original.is_some() && first.original == row.original)
            }
            Entry::Vacant(entry) => {
                if !is_full {
                    entry.insert(FirstSeen { sender, original: row.original });
                }
                false
            }
        }
    }
}
