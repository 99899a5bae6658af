//! An image id that is sent again, to any node and however late, never makes a second inbox entry (promise P2).

use std::time::Duration;

use cluster::timeout::ATTEMPT_TIMEOUT;
use cluster::wait::{eventually, poll};
use cluster::{Cluster, Setup};
use heliograph::connecting::connection::Connection;
use heliograph::{Options, Routing};
use proto::checksum::{crc32, crc64};
use proto::client::{Begin, ChunkHead, ClientReply, ClientRequest, CoreSelector};
use proto::description::Description;
use proto::ids::{ClusterId, CoreId, Fingerprint, ImageId, LogIndex, RequestId, Sequence, SessionId};
use proto::limits::CHUNK_BYTES_MAX;
use proto::refusal::Refusal;

use crate::setup::{TIMEOUT, register, shaped, start, three_nodes};

/// The final answer of a node to a `Begin` and its bytes.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Accepted(LogIndex),
    Refused(Refusal),
}

fn connect(cluster: &Cluster, number: u64) -> (Connection, ClusterId) {
    connect_to(cluster, number, &CoreSelector::Any)
}

fn connect_to(cluster: &Cluster, number: u64, target: &CoreSelector) -> (Connection, ClusterId) {
    let address = &cluster.address(number).client;
    let key = cluster.administrator();
    let open = || Connection::open(address, key.as_ref(), target.clone(), ClusterId::UNKNOWN, ATTEMPT_TIMEOUT);
    let (connection, welcome) = eventually(open).unwrap();
    (connection, welcome.cluster)
}

fn next(connection: &mut Connection) -> ClientReply {
    let mut body = Vec::new();
    connection.receive(&mut body, Some(TIMEOUT)).unwrap().expect("an answer in time")
}

/// Of the only session of each cluster.
const KEY: u128 = 1;

fn open_session(connection: &mut Connection) -> SessionId {
    let request = RequestId(1);
    connection
        .send(&ClientRequest::OpenSession { request, sender: "camera".into(), key: KEY, is_temporary: false }, &[])
        .unwrap();
    connection.flush().unwrap();
    loop {
        match next(connection) {
            ClientReply::SessionOpened { session, .. } => return session,
            ClientReply::Failure { refusal, text, .. } => panic!("{refusal:?}: {text}"),
            _ => {}
        }
    }
}

/// Sends `Begin` and the requested bytes to node `number`, and returns the verdict.
fn attempt(cluster: &Cluster, number: u64, image: ImageId, receivers: &[&str], bytes: &[u8]) -> Verdict {
    let once = || {
        let (mut connection, id) = connect(cluster, number);
        attempt_on(&mut connection, id, image, receivers, bytes)
    };
    poll(TIMEOUT, Duration::ZERO, once, |verdict| !matches!(verdict, Verdict::Refused(why) if why.is_transient()))
}

fn announce(connection: &mut Connection, id: ClusterId, image: ImageId, receivers: &[&str], bytes: &[u8]) {
    let fingerprint = Fingerprint { length: bytes.len() as u64, checksum: crc64(bytes) };
    let begin = Begin {
        proof: 0,
        key: KEY,
        cluster: id,
        image,
        low_water: Sequence(1),
        receivers: receivers.iter().map(|name| (*name).to_owned()).collect(),
        fingerprint,
        description: Description::named("retried.png"),
        resumes: true,
        sender: "camera".into(),
        origin: None,
        seals: 0,
        after: None,
        input: None,
        reuses_input: false,
        output: 0,
    };
    connection.send(&ClientRequest::Begin(begin), &[]).unwrap();
    connection.flush().unwrap();
}

fn attempt_on(connection: &mut Connection, id: ClusterId, image: ImageId, receivers: &[&str], bytes: &[u8]) -> Verdict {
    announce(connection, id, image, receivers, bytes);
    loop {
        match next(connection) {
            ClientReply::BeginReply { resume_from, .. } if resume_from < bytes.len() as u64 => {
                let head = ChunkHead { image, offset: resume_from, crc32: crc32(&bytes[resume_from as usize..]) };
                connection.send(&ClientRequest::Chunk(head), &bytes[resume_from as usize..]).unwrap();
                connection.flush().unwrap();
            }
            ClientReply::Accepted { records, .. } => return Verdict::Accepted(records[0]),
            ClientReply::Refused { refusal, .. } => return Verdict::Refused(refusal),
            ClientReply::Failure { refusal, .. } => return Verdict::Refused(refusal),
            _ => {}
        }
    }
}

fn inbox(cluster: &Cluster, receiver: &str, count: usize) -> Vec<cluster::ArrivedImage> {
    let options: Options = cluster.options(Routing::Any, TIMEOUT);
    cluster::receive(options, receiver, count, TIMEOUT).unwrap()
}

#[test]
fn an_image_id_that_is_sent_again_is_answered_but_not_delivered_twice() {
    let mut cluster = three_nodes();
    register(&cluster, &["gallery", "archive"]);
    let bytes = cluster::ledger::bytes_of(1, 100_000);
    let receivers = ["gallery", "archive"];
    let (mut connection, _) = connect(&cluster, 1);
    let image = ImageId { session: open_session(&mut connection), sequence: Sequence(1) };
    let first = attempt(&cluster, 1, image, &receivers, &bytes);
    assert!(matches!(first, Verdict::Accepted(_)), "{first:?}");
    for number in cluster.numbers() {
        assert_eq!(attempt(&cluster, number, image, &receivers, &bytes), first, "at node {number}");
    }

    // Other bytes under the same id are refused, whatever their length.
    let other = cluster::ledger::bytes_of(2, 100_000);
    assert_eq!(attempt(&cluster, 2, image, &receivers, &other), Verdict::Refused(Refusal::DifferentBytes));
    assert_eq!(attempt(&cluster, 3, image, &receivers, &bytes[..10]), Verdict::Refused(Refusal::DifferentBytes));

    // After a change of leader, and after a restart of every process.
    let leader = cluster.wait_leader(TIMEOUT).unwrap().0;
    cluster.kill(leader).unwrap();
    let survivor = cluster.running()[0];
    assert_eq!(attempt(&cluster, survivor, image, &receivers, &bytes), first, "after the leader died");
    cluster.bring_up(leader, &[]);
    cluster.stop_all().unwrap();
    cluster.bring_up_all();
    assert_eq!(attempt(&cluster, leader, image, &receivers, &bytes), first, "after all restarted");

    for receiver in receivers {
        let received = inbox(&cluster, receiver, 1);
        assert!(received[0].bytes == *bytes, "{receiver}");
    }
    // After it was received and acknowledged: answered as accepted, or refused as finished, never delivered again.
    for number in cluster.numbers() {
        let late = attempt(&cluster, number, image, &receivers, &bytes);
        assert!(late == first || late == Verdict::Refused(Refusal::AlreadyFinished), "{late:?}");
    }
    for receiver in receivers {
        assert!(inbox(&cluster, receiver, 0).is_empty(), "{receiver} got it again");
    }
}

#[test]
fn an_unknown_session_is_refused() {
    let cluster = three_nodes();
    register(&cluster, &["gallery"]);
    let image = ImageId { session: SessionId(1 << 40), sequence: Sequence(1) };
    let verdict = attempt(&cluster, 2, image, &["gallery"], b"bytes");
    assert_eq!(verdict, Verdict::Refused(Refusal::SessionUnknown));
    assert!(inbox(&cluster, "gallery", 0).is_empty());
}

fn unregister(cluster: &Cluster, name: &str) {
    let mut client = cluster.client();
    let inbox = client.inbox(name).unwrap();
    assert_eq!(client.unregister(&inbox, true, |_| {}).unwrap().left.images, 0);
}

#[test]
fn retry_does_not_reach_a_later_inbox_of_the_same_name() {
    let cluster = three_nodes();
    register(&cluster, &["gallery"]);
    let (mut connection, _) = connect(&cluster, 1);
    let image = ImageId { session: open_session(&mut connection), sequence: Sequence(1) };
    let bytes = [7; 5000];
    let first = attempt(&cluster, 1, image, &["gallery"], &bytes);
    assert!(matches!(first, Verdict::Accepted(_)), "{first:?}");
    unregister(&cluster, "gallery");
    assert_eq!(attempt(&cluster, 2, image, &["gallery"], &bytes), first, "it was accepted, and deleted after that");
    register(&cluster, &["gallery"]);
    assert_eq!(attempt(&cluster, 3, image, &["gallery"], &bytes), first);
    assert!(inbox(&cluster, "gallery", 0).is_empty());
}

#[test]
fn upload_to_a_name_that_is_unregistered_is_refused_at_once_and_stays_refused() {
    let cluster = three_nodes();
    register(&cluster, &["gallery"]);
    let (mut connection, id) = connect(&cluster, 1);
    let image = ImageId { session: open_session(&mut connection), sequence: Sequence(1) };
    let bytes = vec![7; 3 << 20];
    let announce = |connection: &mut Connection| announce(connection, id, image, &["gallery"], &bytes);
    let refusal = |connection: &mut Connection| loop {
        if let ClientReply::Refused { refusal, .. } = next(connection) {
            return refusal;
        }
    };
    announce(&mut connection);
    while !matches!(next(&mut connection), ClientReply::BeginReply { .. }) {}
    unregister(&cluster, "gallery");
    assert_eq!(refusal(&mut connection), Refusal::UnknownReceiver, "before its bytes were sent");
    register(&cluster, &["gallery"]);
    let (mut another, _) = connect(&cluster, 2);
    announce(&mut another);
    assert_eq!(refusal(&mut another), Refusal::UnknownReceiver);
    assert!(inbox(&cluster, "gallery", 0).is_empty());
}

/// Announces an image at one core, and sends its first chunk if that is asked for. Returns from where it was to send.
fn begin_at(cluster: &Cluster, node: u64, core: u16, image: ImageId, bytes: &[u8]) -> (Connection, u64) {
    let (mut connection, id) = connect_to(cluster, node, &CoreSelector::Core(CoreId(core)));
    announce(&mut connection, id, image, &["gallery"], bytes);
    loop {
        if let ClientReply::BeginReply { resume_from, .. } = next(&mut connection) {
            if resume_from == 0 {
                let chunk = &bytes[..bytes.len().min(CHUNK_BYTES_MAX)];
                connection
                    .send(&ClientRequest::Chunk(ChunkHead { image, offset: 0, crc32: crc32(chunk) }), chunk)
                    .unwrap();
                connection.flush().unwrap();
            }
            return (connection, resume_from);
        }
    }
}

fn wait_stored(cluster: &mut Cluster, expected: usize) {
    cluster.until_all(&format!("each node has {expected} bytes"), |status| {
        status.cores.iter().map(|core| core.image_bytes).sum::<u64>() == expected as u64
    });
}

#[test]
fn upload_that_moves_between_cores_repeats_no_chunk_of_a_large_image_and_leaves_no_spare_copy_of_a_small_one() {
    let mut cluster = start(Setup { nodes: 3, cores: 4, has_history: false, ..shaped() }, &["copies = 3"]);
    register(&cluster, &["gallery"]);
    let session = open_session(&mut connect(&cluster, 1).0);
    let [first, second] = [1, 2].map(|sequence| ImageId { session, sequence: Sequence(sequence) });
    let large = vec![1; CHUNK_BYTES_MAX + 10];
    let small = vec![2; 1000];

    let cut = begin_at(&cluster, 1, 1, first, &large);
    wait_stored(&mut cluster, CHUNK_BYTES_MAX);
    drop(cut);
    for (node, core) in [(1, 2), (2, 3), (3, 1)] {
        assert_eq!(begin_at(&cluster, node, core, first, &large).1, CHUNK_BYTES_MAX as u64);
    }

    // It is not its turn, so each attempt stores it.
    let attempts = [1, 2].map(|core| begin_at(&cluster, 1, core, second, &small));
    wait_stored(&mut cluster, CHUNK_BYTES_MAX + 2 * small.len());
    drop(attempts);
    for (image, bytes) in [(first, &large), (second, &small)] {
        assert!(matches!(attempt(&cluster, 2, image, &["gallery"], bytes), Verdict::Accepted(_)));
    }
    let received = cluster::receive(cluster.options(Routing::Any, TIMEOUT), "gallery", 2, TIMEOUT).unwrap();
    assert!(received.iter().map(|image| &image.bytes).eq([&large, &small]));
    wait_stored(&mut cluster, 0);
}
