//! Samples of a node's load, and of the self-test.

use proto::client::{ClientReply, ClientRequest};
use proto::condition::NodeCondition;
use proto::ids::{NodeId, RequestId};
use proto::load::{CoreLoad, DriveLoad, LoadCounters, NodeLoad, PeerLoad};
use proto::selftest::{CoreSpeed, DriveSpeed, PathSpeed, SelfTestPart, Speeds};

pub(super) fn requests(request: RequestId) -> [ClientRequest; 4] {
    let test = |part| ClientRequest::SelfTest { request, part, duration_ms: 1500 };
    let filler = ClientRequest::Filler { request, crc32: 0x89ab_cdef };
    [test(SelfTestPart::Drives), test(SelfTestPart::Core), test(SelfTestPart::Path(NodeId(3))), filler]
}

pub(super) fn replies(request: RequestId) -> Vec<ClientReply> {
    let load = Some(Box::new(NodeLoad { total: counters(), recent: LoadCounters::default() }));
    let condition = literal!(NodeCondition { load, ..NodeCondition::default() });
    let drive = |bytes_per_second| DriveSpeed { path: "/mnt/a".into(), p50_us: 1, p99_us: 2, bytes_per_second };
    let speeds = Speeds {
        drives: vec![drive(None), drive(Some(3))],
        core: Some(CoreSpeed { cipher_bytes: 4, checksum_bytes: 5 }),
        path: Some(PathSpeed { round_trip_us: 6, bytes_per_second: 7 }),
    };
    vec![
        ClientReply::Status { request, status: Box::default(), condition: Some(Box::new(condition)) },
        ClientReply::SelfTested { request, speeds: Box::new(speeds) },
    ]
}

fn counters() -> LoadCounters {
    let path = "/mnt/a".into();
    LoadCounters {
        cores: vec![CoreLoad { running_us: 31, runnable_us: 32 }],
        drives: vec![DriveLoad {
            path,
            busy_us: 41,
            writes: 42,
            write_bytes: 43,
            write_us: 44,
            reads: 45,
            read_bytes: 46,
            read_us: 47,
        }],
        peers: vec![PeerLoad { node: NodeId(2), receiving_us: 51, round_trips: 52, queueing_us: 53 }],
        elapsed_us: 1,
        loaded_us: 29,
        cpu_us: 2,
        log_flushes: 3,
        log_flush_us: 4,
        bytes_from_clients: 5,
        bytes_to_clients: 6,
        bytes_from_nodes: 7,
        bytes_to_nodes: 8,
        from_sender_us: 9,
        to_receiver_us: 10,
        receiver_full_us: 11,
        accepted_images: 12,
        accepted_bytes: 13,
        acceptance_us: 14,
        delivered_images: 15,
        uploading_us: 16,
        storing_us: 17,
        committing_us: 18,
        arrivals: 19,
        prompt_arrivals: 20,
        turnaround_us: 30,
        backlog_rise: 21,
        backlog_fall: 22,
    }
}
