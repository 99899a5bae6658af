//! Samples of conditions and the comparison of histories.

use proto::condition::{FailedDrive, NodeCondition};
use proto::discards::Discards;
use proto::ids::{LogIndex, NodeId};
use proto::log_checksum::{Checkpoint, LogComparison};
use proto::peer::PeerMessage;

pub(super) const CHECKPOINT: Checkpoint = Checkpoint { index: LogIndex(12), checksum: u64::MAX - 3 };

pub(super) fn condition() -> NodeCondition {
    literal!(NodeCondition {
        failed_drives: vec![literal!(FailedDrive {
            path: "/mnt/b".into(),
            id: "5c1e0a77".into(),
            is_retired: true,
            ..FailedDrive::default()
        })],
        unreadable: 7,
        stranded: 2,
        is_log_unreadable: true,
        unreached: vec![NodeId(2)],
        diverged: vec![NodeId(3)],
        copies_min: 1,
        sole_copies: vec![(NodeId(1), 5)],
        in_one_zone: 4,
        memory: None,
        ..NodeCondition::default()
    })
}

pub(super) fn stalled() -> NodeCondition {
    let discarded = Discards::from_counts([3, 0, 1]);
    literal!(NodeCondition { stalled_uploads: 1, stalled_deliveries: 2, stalled_relays: 3, discarded, ..condition() })
}

pub(super) fn peer_messages() -> [PeerMessage; 6] {
    let index = LogIndex(40);
    let query = LogComparison { index, checksum: Some(9), checkpoints: Vec::new(), is_query: true, has_entry: false };
    let answer =
        LogComparison { index, checksum: None, checkpoints: vec![CHECKPOINT], is_query: false, has_entry: true };
    [
        PeerMessage::Compare(query),
        PeerMessage::Compare(answer),
        PeerMessage::Ping { unreached: vec![NodeId(2), NodeId(3)], sent_us: 0 },
        PeerMessage::Pong {
            reached: vec![NodeId(3)],
            peak: 0,
            nodes_peak: 0,
            clock: None,
            is_port_full: false,
            packets_sent: 0,
            packets_lost: 0,
            delay_us: 0,
            pinged_us: 0,
        },
        PeerMessage::Pong {
            reached: Vec::new(),
            peak: 9,
            nodes_peak: 8,
            clock: None,
            is_port_full: true,
            packets_sent: 100,
            packets_lost: 7,
            delay_us: 0,
            pinged_us: 0,
        },
        PeerMessage::Lag { lag_us: 0, delay_us: 80_000 },
    ]
}
