//! Samples of timelines.

use proto::client::{ClientReply, ClientRequest};
use proto::condition::Condition;
use proto::ids::{Address, Holder, Incarnation, LogIndex, NodeId, RequestId};
use proto::record::{Copies, RecordBody};
use proto::timelines::Timeline;

const TIMELINE: Timeline = Timeline { id: u64::MAX - 5, start: LogIndex(7), end: LogIndex(30) };

pub(super) fn requests(request: RequestId) -> [ClientRequest; 1] {
    [ClientRequest::Timelines { request, is_whole: true }]
}

pub(super) fn replies(request: RequestId) -> Vec<ClientReply> {
    let condition = literal!(Condition {
        last_copies: vec![(NodeId(2), 9)],
        is_log_full: true,
        shortages: vec!["file descriptors".to_owned()],
        missing_files: vec!["/data/vote".to_owned()],
        ..Condition::default()
    });
    vec![
        ClientReply::Timelines { request, timelines: vec![TIMELINE], applied: LogIndex(40) },
        ClientReply::Status { request, status: Box::default(), condition: Some(Box::new(condition)) },
    ]
}

pub(super) fn records() -> [RecordBody; 2] {
    let holder = Holder { address: Address { node: NodeId(2), ..Address::default() }, incarnation: Incarnation(1) };
    [
        RecordBody::Timeline { id: TIMELINE.id, directory: 3 },
        RecordBody::Found(Copies { holder, records: vec![LogIndex(9)] }),
    ]
}
