//! Whoever keeps memory or credit for long must not stop the others. Each case moves more bytes than the bound in question holds.

use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use cluster::{Ledger, Setup};
use heliograph::{Client, Routing, Sender};
use proto::client::{ChunkHead, ClientRequest, CoreSelector};
use proto::codec::{Encoder, encode_client_request};
use proto::ids::{ClusterId, ImageId, InboxSeq, Sequence, SessionId};
use proto::limits::{CHUNK_BYTES_MAX, PROTOCOL_VERSION_MAX, PROTOCOL_VERSION_MIN};

use crate::setup::{hand_over, receive_and_check, register, send, settle, shaped, start, three_nodes};

/// Time without progress. It is less than a node waits for a dead connection, so that the end of one does not rescue a case.
const DEADLINE: Duration = Duration::from_secs(25);

#[test]
fn images_that_are_only_looked_at_do_not_stop_fetches() {
    const IMAGES: u64 = 200;
    const BYTES: usize = 256 << 10;
    let cluster = three_nodes();
    register(&cluster, &["gallery"]);
    let sender = Sender::connect(cluster.options(Routing::Home, DEADLINE), "camera").unwrap();
    let mut ledger = Ledger::new();
    let receipts = (0..IMAGES).map(|image| send(&sender, &mut ledger, &format!("image-{image}"), &["gallery"], BYTES));
    let receipts: Vec<_> = receipts.collect();
    let stores = |node: u64| {
        receipts.iter().filter(|receipt| receipt.holders.iter().any(|holder| holder.address.node.0 == node)).count()
    };
    let elsewhere = cluster.numbers().into_iter().min_by_key(|&node| stores(node)).unwrap();
    let mut client = Client::new(cluster.options_of(elsewhere, DEADLINE)).unwrap();
    client.probe(b"all images are known there").unwrap();
    for (receipt, place) in receipts.iter().zip(1..) {
        let bytes = client.peek("gallery", InboxSeq(place), 0).unwrap();
        assert_eq!(proto::checksum::crc64(&bytes), receipt.fingerprint.checksum, "place {place}");
    }
    receive_and_check(&cluster, &ledger, "gallery");
}

#[test]
fn uploads_that_stall_in_a_chunk_do_not_stop_a_sender() {
    // The stalled uploads are plain frames on sockets. Several cores would share them.
    let cluster = start(Setup { makes_keys: false, cores: 1, ..shaped() }, &[]);
    register(&cluster, &["gallery"]);
    let options = cluster.options_of(1, DEADLINE);
    let version_min = PROTOCOL_VERSION_MIN;
    let version_max = PROTOCOL_VERSION_MAX;
    let credentials = Vec::new();
    let hello = ClientRequest::Hello {
        version_min,
        version_max,
        cluster: ClusterId::UNKNOWN,
        target: CoreSelector::Client("gallery".to_owned()), // They crowd the core that the sender needs.
        credentials,
    };
    let image = ImageId { session: SessionId(1), sequence: Sequence(1) };
    let mut encoder = Encoder::new();
    let mut bytes = Vec::new();
    encode_client_request(&mut encoder, &hello, 0, &mut bytes);
    encode_client_request(
        &mut encoder,
        &ClientRequest::Chunk(ChunkHead { image, offset: 0, crc32: 1 }),
        CHUNK_BYTES_MAX,
        &mut bytes,
    );
    bytes.extend([7; 1000]);
    let stall =
        |_| TcpStream::connect(&options.nodes[0]).and_then(|mut stream| stream.write_all(&bytes).map(|()| stream));
    let _stalled: Vec<TcpStream> = (0..300).map(stall).collect::<Result<_, _>>().unwrap();
    let sender = Sender::connect(options, "camera").unwrap();
    let mut ledger = Ledger::new();
    send(&sender, &mut ledger, "image", &["gallery"], 3 << 20);
    receive_and_check(&cluster, &ledger, "gallery");
}

#[test]
fn bytes_that_wait_for_a_silent_holder_do_not_keep_their_senders_credit() {
    let mut cluster = three_nodes();
    register(&cluster, &["gallery"]);
    let sender = Sender::connect(cluster.options(Routing::Home, DEADLINE), "camera").unwrap();
    let mut ledger = Ledger::new();
    let holders = send(&sender, &mut ledger, "first", &["gallery"], 1 << 20).holders;
    let home = cluster.status(1).unwrap().ring.home("gallery").unwrap().node;
    let other = holders.iter().map(|holder| holder.address.node).find(|node| *node != home).unwrap();
    cluster.process(other.0).pause().unwrap();
    let in_flight: Vec<_> = (0..10)
        .map(|image| hand_over(&sender, &mut ledger, &format!("image-{image}"), &["gallery"], 4 << 20))
        .collect();
    for in_flight in in_flight {
        settle(in_flight, &mut ledger).unwrap();
    }
    cluster.process(other.0).resume().unwrap();
    receive_and_check(&cluster, &ledger, "gallery");
}
