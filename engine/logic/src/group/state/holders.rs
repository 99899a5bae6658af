//! The lists of holders of undelivered images.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto::ids::{Holder, NodeId};

/// The cores concerned with the bytes of an image.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Holders {
    pub whole: Vec<Holder>,  // they have all bytes
    pub coming: Vec<Holder>, // they are getting them
}

impl Holders {
    /// All that keep bytes for the image.
    pub fn all(&self) -> impl Iterator<Item = Holder> {
        self.whole.iter().chain(&self.coming).copied()
    }
}

/// The holders of undelivered images. There are few different lists, so each is stored once.
#[derive(Clone, Debug, Default)]
pub(super) struct HolderSets {
    pub known: BTreeSet<Arc<Holders>>,
    pub bound: usize, // size of `known` at which unused lists are removed
}

impl HolderSets {
    pub fn intern(&mut self, holders: Holders) -> Arc<Holders> {
        if let Some(known) = self.known.get(&holders) {
            return known.clone();
        }
        if self.known.len() >= self.bound {
            self.known.retain(|known| Arc::strong_count(known) > 1);
            self.bound = 1024.max(2 * self.known.len());
        }
        let holders = Arc::new(holders);
        self.known.insert(holders.clone());
        holders
    }

    /// Whether some image may have a holder on this node.
    pub fn may_name(&self, node: NodeId) -> bool {
        self.in_use().any(|(holders, _)| holders.all().any(|holder| holder.address.node == node))
    }

    /// The lists in use, each with the number of its images. A snapshot that is being made may add some that were delivered.
    pub fn in_use(&self) -> impl Iterator<Item = (&Holders, u64)> {
        let count = |known: &Arc<Holders>| Arc::strong_count(known) as u64 - 1;
        self.known.iter().map(move |known| (&**known, count(known))).filter(|&(_, count)| count > 0)
    }
}
