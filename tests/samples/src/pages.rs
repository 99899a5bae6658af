//! Samples of paged snapshots and capacities.

use proto::capacity::{MemoryUsage, NodeCapacity};
use proto::ids::{Holder, InboxId, LogIndex, NodeId};
use proto::pages::{DescriptionPageItem, HoldersItem, PageRef, PartiesItem};
use proto::peer::PeerMessage;
use proto::snapshot::SnapshotPiece;

pub(super) const CAPACITY: NodeCapacity =
    NodeCapacity { node: NodeId(2), memory_bytes: 1 << 33, disk_bytes: 1 << 44, is_filling: true, is_full: true };
pub(super) fn memory() -> MemoryUsage {
    literal!(MemoryUsage { node: NodeId(2), image_bytes: 1, image_bytes_max: 6, key_bytes: 3, key_bytes_max: 2 })
}
const PAGE: PageRef = PageRef { index: LogIndex(900), part: 2, offset: 544, length: 3, checksum: u32::MAX - 1 };

pub(super) fn peer_messages() -> Vec<PeerMessage> {
    vec![
        PeerMessage::PageFetch { page: PAGE },
        PeerMessage::Page { page: PAGE, data: vec![1, 2, 3] },
        PeerMessage::DescriptionsFetch { records: vec![LogIndex(7), LogIndex(9)] },
        PeerMessage::Descriptions { data: vec![4, 5] },
        PeerMessage::Capacity { capacity: CAPACITY },
    ]
}

pub(super) fn piece(complete: Vec<Holder>) -> SnapshotPiece {
    let parties = PartiesItem { number: 7, sender: "camera".into(), receivers: vec![InboxId(2), InboxId(3)] };
    SnapshotPiece {
        senders: vec![PartiesItem { receivers: Vec::new(), ..parties.clone() }],
        parties: vec![parties],
        holders: vec![HoldersItem { number: 1, complete, incoming: Vec::new() }],
        description_pages: vec![DescriptionPageItem { first: LogIndex(7), last: LogIndex(9), count: 2, page: PAGE }],
        pages: vec![PAGE],
        ..SnapshotPiece::default()
    }
}
