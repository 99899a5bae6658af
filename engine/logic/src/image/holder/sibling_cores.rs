//! The stored bytes and free space of this node's other cores. The figures are up to a second old.

use std::sync::Arc;

use proto::ids::CoreId;

use crate::image::store::layout::FILE_BYTES;
use crate::io::events::CoreSpace;
use crate::io::free_space::usable_bytes;

/// The latest figures of storage from this node's other cores. Empty on a node with one core.
#[derive(Debug, Default)]
pub(super) struct SiblingCores {
    spaces: Arc<[CoreSpace]>,
    own: usize,
    pub image_bytes: u64,
    pub free_bytes: u64,
}

impl SiblingCores {
    pub fn new(own: CoreId, spaces: Arc<[CoreSpace]>) -> SiblingCores {
        let mut siblings = SiblingCores { spaces, own: own.0.into(), ..SiblingCores::default() };
        siblings.image_bytes = siblings.others().map(|(_, space)| space.image_bytes).sum();
        siblings.free_bytes = siblings.others().map(|(_, space)| usable_bytes(space.free_bytes)).sum();
        siblings
    }

    /// The next core with space for so many bytes. Since each names the next, an ingest tries every one of them once.
    pub fn next_with_space(&self, bytes: u64) -> Option<CoreId> {
        self.others().find(|(_, space)| space.free_bytes >= bytes).map(|(core, _)| core)
    }

    /// Whether another core is short of space, and could use another chunk file.
    pub fn need_a_file(&self) -> bool {
        self.others().any(|(_, space)| space.free_bytes < FILE_BYTES / 8)
    }

    /// The other cores, beginning with the one after this core.
    fn others(&self) -> impl Iterator<Item = (CoreId, CoreSpace)> {
        let cores = (1..self.spaces.len()).map(|step| (self.own + step) % self.spaces.len());
        cores.map(|core| (CoreId(core as u16), self.spaces[core]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cores_name_each_other_in_a_circle() {
        let spaces: Arc<[CoreSpace]> = [9, 0, 9, 5].map(|free_bytes| CoreSpace { image_bytes: 1, free_bytes }).into();
        let next =
            |own, bytes| SiblingCores::new(CoreId(own), Arc::clone(&spaces)).next_with_space(bytes).map(|core| core.0);
        assert_eq!([0, 1, 2, 3].map(|own| next(own, 9)), [2, 2, 0, 0].map(Some));
        assert_eq!((next(2, 5), next(0, 10)), (Some(3), None));
        assert_eq!(SiblingCores::new(CoreId(1), Arc::clone(&spaces)).image_bytes, 3);
        assert_eq!(SiblingCores::default().next_with_space(1), None);
    }
}
