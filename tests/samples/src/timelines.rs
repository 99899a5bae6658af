//! Samples of timelines.

use proto::client::{ClientReply, ClientRequest};
use proto::condition::NodeCondition;
use proto::ids::{CoreAddress, Holder, Incarnation, LogIndex, NodeId, RequestId};
use proto::record::{HolderCopies, RecordBody};
use proto::timelines::Timeline;

const TIMELINE: Timeline = Timeline { id: u64::MAX - 5, start: LogIndex(7), end: LogIndex(30) };

pub(super) fn requests(request: RequestId) -> [ClientRequest; 1] {
    [ClientRequest::Timelines { request, is_whole: true }]
}

pub(super) fn replies(request: RequestId) -> Vec<ClientReply> {
    let condition = literal!(NodeCondition {
        last_copies: vec![(NodeId(2), 9)],
        is_log_full: true,
        shortages: vec!["file descriptors".to_owned()],
        missing_files: vec!["/data/vote".to_owned()],
        ..NodeCondition::default()
    });
    vec![
        ClientReply::Timelines { request, timelines: vec![TIMELINE], applied: LogIndex(40) },
        ClientReply::Status { request, status: Box::default(), condition: Some(Box::new(condition)) },
    ]
}

pub(super) fn records() -> [RecordBody; 2] {
    let holder =
        Holder { address: CoreAddress { node: NodeId(2), ..CoreAddress::default() }, incarnation: Incarnation(1) };
    [
        RecordBody::Timeline { id: TIMELINE.id, directory: 3, election: None },
        RecordBody::Found(HolderCopies { holder, records: vec![LogIndex(9)] }),
    ]
}
