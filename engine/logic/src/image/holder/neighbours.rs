//! What the other cores of this node store, and the room in their chunk files. It is up to a second old.

use std::sync::Arc;

use proto::ids::CoreId;

use crate::image::store::layout::FILE_BYTES;
use crate::seam::io::CoreRoom;
use crate::seam::rooms::usable_bytes;

/// The latest figures of storage from this node's other cores. Empty on a node with one core.
#[derive(Debug, Default)]
pub(super) struct Neighbours {
    rooms: Arc<[CoreRoom]>,
    own: usize,
    pub image_bytes: u64,
    pub free_bytes: u64,
}

impl Neighbours {
    pub fn new(own: CoreId, rooms: Arc<[CoreRoom]>) -> Neighbours {
        let mut neighbours = Neighbours { rooms, own: own.0.into(), ..Neighbours::default() };
        neighbours.image_bytes = neighbours.others().map(|(_, room)| room.image_bytes).sum();
        neighbours.free_bytes = neighbours.others().map(|(_, room)| usable_bytes(room.free_bytes)).sum();
        neighbours
    }

    /// The next core with room for so many bytes. Since each names the next, an ingest tries every one of them once.
    pub fn with_room(&self, bytes: u64) -> Option<CoreId> {
        self.others().find(|(_, room)| room.free_bytes >= bytes).map(|(core, _)| core)
    }

    /// Whether one of them could use another chunk file.
    pub fn need_a_file(&self) -> bool {
        self.others().any(|(_, room)| room.free_bytes < FILE_BYTES / 8)
    }

    /// Beginning with the one after this core.
    fn others(&self) -> impl Iterator<Item = (CoreId, CoreRoom)> {
        let cores = (1..self.rooms.len()).map(|step| (self.own + step) % self.rooms.len());
        cores.map(|core| (CoreId(core as u16), self.rooms[core]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cores_name_each_other_in_a_circle() {
        let rooms: Arc<[CoreRoom]> = [9, 0, 9, 5].map(|free_bytes| CoreRoom { image_bytes: 1, free_bytes }).into();
        let next = |own, bytes| Neighbours::new(CoreId(own), Arc::clone(&rooms)).with_room(bytes).map(|core| core.0);
        assert_eq!([0, 1, 2, 3].map(|own| next(own, 9)), [2, 2, 0, 0].map(Some));
        assert_eq!((next(2, 5), next(0, 10)), (Some(3), None));
        assert_eq!(Neighbours::new(CoreId(1), Arc::clone(&rooms)).image_bytes, 3);
        assert_eq!(Neighbours::default().with_room(1), None);
    }
}
