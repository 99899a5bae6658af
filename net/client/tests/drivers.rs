//! The blocking drivers against a scripted cluster on loopback.

#![allow(clippy::unwrap_used)]

mod fake;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Barrier};
use std::time::{Duration, Instant};

use heliograph::connecting::actions::SessionFailure;
use heliograph::{
    Client, ClientError, DirectoryInbox, Image, ImageSource, Inbox, MemorySource, Options, ProbeLoad, ProbePlan,
    Routing, SendError, Sender,
};
use proto::bundles::Bundle;
use proto::client::CoreSelector;
use proto::ids::{ClusterId, InboxSeq, NodeId};
use proto::limits::CHUNK_BYTES_MAX;
use proto::refusal::Refusal;

use fake::{CLUSTER, Fake};

const SOON: Duration = Duration::from_secs(20);
const MIB: usize = CHUNK_BYTES_MAX;

fn options(fake: &Fake) -> Options {
    Options { deadline: Some(SOON), ..Options::new(fake.addresses.clone()) }
}

fn to(names: &[&str]) -> Vec<String> {
    names.iter().map(|&name| name.to_owned()).collect()
}

fn image(length: usize, seed: u64) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    (0..length)
        .map(|_| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state as u8
        })
        .collect()
}

#[test]
fn image_goes_from_a_file_to_a_file() {
    let fake = Fake::start(3);
    let directory = tempfile::tempdir().unwrap();
    let (source, target) = (directory.path().join("Bäume.jpg"), directory.path().join("in"));
    let bytes = image(3 * MIB + 12_345, 1);
    std::fs::write(&source, &bytes).unwrap();

    let mut client = Client::new(options(&fake)).unwrap();
    let inbox_id = client.register("gallery").unwrap();
    assert_eq!(client.register("gallery").unwrap(), inbox_id);
    let sender = Sender::connect(options(&fake), "camera").unwrap();
    let mut seen = Vec::new();
    let pending = sender.start(Image::open(&source).unwrap().to(["gallery"])).unwrap();
    let receipt = pending.wait_with(|done, all| seen.push((done, all))).unwrap();
    assert_eq!(receipt.fingerprint.length, bytes.len() as u64);
    assert_eq!(receipt.holders.len(), 2);
    assert_eq!(seen.last(), Some(&(bytes.len() as u64, bytes.len() as u64)));

    let mut inbox = DirectoryInbox::open(options(&fake), "gallery", &target).unwrap();
    let file = inbox.receive(SOON).unwrap().unwrap();
    assert_eq!(file.path, target.join("000000000001-Bäume.jpg"));
    assert_eq!((file.head.inbox, file.head.sender.as_str(), file.head.image), (inbox_id, "camera", receipt.image));
    assert_eq!(std::fs::read(&file.path).unwrap(), bytes);
    assert!(inbox.flush(SOON).unwrap());
    assert_eq!(fake.acked("gallery"), 1);
    assert_eq!(inbox.receive(Duration::from_millis(20)).unwrap(), None);
}

#[test]
fn connection_cut_in_the_middle_of_chunks_loses_and_duplicates_nothing() {
    let fake = Fake::start(3);
    fake.register("gallery");
    fake.faults(|faults| {
        faults.cut_uploads = [0, 2 * MIB as u64 + 7, 1, 5 * MIB as u64 - 1, 100].into();
        faults.cut_deliveries = [0, 3, 1, 9].into();
    });
    let sender = Sender::connect(Options { routing: Routing::Any, ..options(&fake) }, "camera").unwrap();
    let images: Vec<Vec<u8>> = (1..=6).map(|i| image(2 * MIB + i * 1000, i as u64)).collect();
    for bytes in &images {
        sender.send(Image::from_bytes(bytes.clone(), "x.png").to(["gallery"])).unwrap();
    }
    let mut inbox = Inbox::open(options(&fake), "gallery").unwrap();
    for (bytes, seq) in images.iter().zip(1..) {
        let delivery = inbox.receive(SOON).unwrap().unwrap();
        assert_eq!(delivery.head.seq, InboxSeq(seq));
        assert!(delivery.bytes == *bytes, "image {seq}");
        inbox.acknowledge(delivery.head.seq).unwrap();
    }
    assert!(inbox.flush(SOON).unwrap());
    assert_eq!((fake.acked("gallery"), fake.images("gallery").len()), (6, 6));
    let again = fake.begins().len();
    assert!(again >= 6 + 3, "the cuts made it begin again: {again}");
}

#[test]
fn many_images_are_in_flight_on_one_session() {
    let fake = Fake::start(1);
    fake.register("a");
    fake.register("b");
    let sender = Sender::connect(options(&fake), "camera").unwrap();
    let pending: Vec<_> = (0..200u64)
        .map(|i| {
            let source = Arc::new(MemorySource(Arc::new(image(5_000 + i as usize, i))));
            sender.start(Image::new(source).named(&format!("{i}")).to(["a", "b"])).unwrap()
        })
        .collect();
    fake.cut_all();
    for one in pending {
        one.wait().unwrap();
    }
    let lengths: Vec<usize> = fake.images("b").iter().map(|bytes| bytes.len()).collect();
    let mut sorted = lengths.clone();
    sorted.sort_unstable();
    assert_eq!(sorted, (5_000..5_200).collect::<Vec<_>>(), "each once");
    assert_eq!(fake.images("a").len(), 200);
    assert!(fake.begins().iter().all(|begin| begin.low_water <= begin.image.sequence));
    sender.send(Image::from_bytes(image(1, 1), "last").to(["a"])).unwrap();
    assert_eq!(fake.begins().last().unwrap().low_water.0, 201, "the sender is done with all others");
}

#[test]
fn unanswered_image_is_announced_again_but_not_sent_twice() {
    let fake = Fake::start(1);
    fake.register("gallery");
    fake.faults(|faults| faults.silent_accepts = 1);
    let sender = Sender::connect(options(&fake), "camera").unwrap();
    sender.send(Image::from_bytes(image(MIB, 1), "x").to(["gallery"])).unwrap();
    assert_eq!(fake.images("gallery").len(), 1);
    assert_eq!(fake.body_bytes(), MIB as u64);
    assert_eq!(fake.begins().len(), 2);
}

#[test]
fn transient_refusals_are_retried() {
    let fake = Fake::start(3);
    fake.register("gallery");
    fake.faults(|faults| {
        faults.refusals =
            [Refusal::Busy, Refusal::NoLeader, Refusal::NoLeader, Refusal::NoLeader, Refusal::NotReady].into();
    });
    let sender = Sender::connect(Options { routing: Routing::Any, ..options(&fake) }, "camera").unwrap();
    sender.send(Image::from_bytes(image(10, 1), "x").to(["gallery"])).unwrap();
    let ids: Vec<_> = fake.begins().iter().map(|begin| begin.image).collect();
    assert_eq!(ids.len(), 6);
    assert!(ids.iter().all(|id| *id == ids[0]), "one id for ever: {ids:?}");
    assert!(fake.hellos().len() > 1, "it tried another node");
}

#[test]
fn permanent_refusals_are_typed_errors() {
    let fake = Fake::start(1);
    fake.register("gallery");
    let sender = Sender::connect(options(&fake), "camera").unwrap();
    fn refused<T: std::fmt::Debug>(result: Result<T, SendError>, expected: Refusal) {
        match result.unwrap_err() {
            SendError::Refused { refusal, .. } => assert_eq!(refusal, expected),
            other => panic!("{other}"),
        }
    }
    refused(sender.send(Image::from_bytes(image(10, 1), "x").to(["nobody"])), Refusal::UnknownReceiver);
    refused(sender.send(Image::from_bytes(Vec::new(), "x").to(["gallery"])), Refusal::ImageEmpty);
    refused(sender.send(Image::from_bytes(vec![0; (64 << 20) + 1], "x").to(["gallery"])), Refusal::ImageTooLarge);
    // An image that is too large is not even read.
    let unreadable = Arc::new(UnreadableSource { length: sender.image_bytes_max() + 1 });
    refused(sender.start(Image::new(unreadable).named("x").to(["gallery"])), Refusal::ImageTooLarge);
    refused(sender.send(Image::from_bytes(image(10, 1), "a/b").to(["gallery"])), Refusal::NameInvalid);
    let error = Image::open("/nonexistent/x.jpg").unwrap_err();
    assert!(matches!(error, SendError::Source { .. }), "{error}");
    sender.send(Image::from_bytes(image(10, 1), "x").to(["gallery"])).unwrap();
    fake.forget_sessions();
    let error = sender.send(Image::from_bytes(image(10, 2), "x").to(["gallery"])).unwrap_err();
    assert!(matches!(error, SendError::Client(ClientError::Session(SessionFailure::SessionUnknown { .. }))), "{error}");
    assert!(sender.send(Image::from_bytes(image(10, 2), "x").to(["gallery"])).is_err(), "it stays ended");
    assert_eq!(fake.images("gallery").len(), 1);
}

struct UnreadableSource {
    length: u64,
}

impl ImageSource for UnreadableSource {
    fn length(&self) -> u64 {
        self.length
    }

    fn read_at(&self, offset: u64, _buffer: &mut [u8]) -> std::io::Result<()> {
        panic!("read at {offset}")
    }
}

/// Gives other bytes at the second reading.
struct ChangingSource {
    reads: AtomicU64,
}

impl ImageSource for ChangingSource {
    fn length(&self) -> u64 {
        3 * MIB as u64
    }

    fn read_at(&self, _offset: u64, buffer: &mut [u8]) -> std::io::Result<()> {
        let changed = self.reads.fetch_add(1, Ordering::Relaxed) >= 4;
        buffer.fill(u8::from(changed));
        Ok(())
    }
}

#[test]
fn source_that_changes_is_an_error_and_the_session_lives_on() {
    let fake = Fake::start(1);
    fake.register("gallery");
    let sender = Sender::connect(options(&fake), "camera").unwrap();
    let pending = sender
        .start(Image::new(Arc::new(ChangingSource { reads: AtomicU64::new(0) })).named("x").to(["gallery"]))
        .unwrap();
    let error = pending.wait().unwrap_err();
    assert!(matches!(error, SendError::SourceChanged { .. }), "{error}");
    sender.send(Image::from_bytes(image(10, 1), "x").to(["gallery"])).unwrap();
    assert_eq!(fake.images("gallery").len(), 1);
}

#[test]
fn sources_that_change_do_not_use_up_the_credit_of_later_images() {
    let fake = Fake::start(1);
    fake.register("gallery");
    let sender = Sender::connect(options(&fake), "camera").unwrap();
    // Together many times the credit of a connection.
    for _ in 0..10 {
        let pending = sender
            .start(Image::new(Arc::new(ChangingSource { reads: AtomicU64::new(0) })).named("x").to(["gallery"]))
            .unwrap();
        let after = sender.start(Image::from_bytes(image(MIB, 1), "y").to(["gallery"])).unwrap();
        assert!(matches!(pending.wait(), Err(SendError::SourceChanged { .. })));
        after.wait().unwrap();
    }
    assert_eq!(fake.images("gallery").len(), 10);
}

/// Slow at the second reading, which is for sending.
struct SlowSource {
    reads: AtomicU64,
}

impl ImageSource for SlowSource {
    fn length(&self) -> u64 {
        1
    }

    fn read_at(&self, _offset: u64, _buffer: &mut [u8]) -> std::io::Result<()> {
        if self.reads.fetch_add(1, Ordering::Relaxed) > 0 {
            std::thread::sleep(Duration::from_secs(1));
        }
        Ok(())
    }
}

#[test]
fn time_that_an_image_waits_for_its_turn_does_not_count() {
    let fake = Fake::start(1);
    fake.register("gallery");
    let sender = Sender::connect(options(&fake), "camera").unwrap();
    let slow =
        sender.start(Image::new(Arc::new(SlowSource { reads: AtomicU64::new(0) })).named("x").to(["gallery"])).unwrap();
    let after = sender.start(Image::from_bytes(vec![1], "y").to(["gallery"])).unwrap();
    let (slow, after) = (slow.wait().unwrap().elapsed, after.wait().unwrap().elapsed);
    assert!(slow >= Duration::from_secs(1) && after < Duration::from_secs(1), "{slow:?} {after:?}");
}

/// One byte. The second reading, which is for sending, is up to `on_sending`.
struct ScriptedSource<F> {
    reads: AtomicU64,
    on_sending: F,
}

impl<F: Fn() -> std::io::Result<()> + Send + Sync> ImageSource for ScriptedSource<F> {
    fn length(&self) -> u64 {
        1
    }

    fn read_at(&self, _offset: u64, buffer: &mut [u8]) -> std::io::Result<()> {
        buffer.fill(7);
        if self.reads.fetch_add(1, Ordering::Relaxed) == 1 { (self.on_sending)() } else { Ok(()) }
    }
}

fn scripted(on_sending: impl Fn() -> std::io::Result<()> + Send + Sync + 'static) -> Image {
    Image::new(Arc::new(ScriptedSource { reads: AtomicU64::new(0), on_sending }))
}

#[test]
fn file_that_cannot_be_read_is_left_out_of_its_bundle() {
    let fake = Fake::start(1);
    fake.register("gallery");
    let sender = Sender::connect(options(&fake), "camera").unwrap();
    let start = |image: Image| sender.start(image.to(["gallery"])).unwrap();
    // The first image holds the driver up, so that the others gather.
    let barrier = Arc::new(Barrier::new(2));
    let in_driver = barrier.clone();
    let first = start(scripted(move || {
        in_driver.wait();
        in_driver.wait();
        Ok(())
    }));
    barrier.wait();
    let before = start(Image::from_bytes(image(100, 1), "before"));
    let unreadable = start(scripted(|| Err(std::io::Error::other("the card was pulled"))).named("unreadable"));
    let after = start(Image::from_bytes(image(200, 2), "after"));
    barrier.wait();

    let error = unreadable.wait().unwrap_err();
    assert!(error.to_string().contains("the card was pulled"), "{error}");
    for pending in [first, before, after] {
        pending.wait().unwrap();
    }
    let bundles = fake.bundles();
    let names = |bundle: &Bundle| Vec::from_iter(bundle.images.iter().map(|image| image.description.name().to_owned()));
    assert_eq!(Vec::from_iter(bundles.iter().map(names)), [["before", "after"]]);
    assert_eq!(fake.images("gallery"), [vec![7], image(100, 1), image(200, 2)].map(Arc::new));
}

#[test]
fn every_client_type_reports_a_wrong_cluster() {
    let fake = Fake::start(1);
    let wrong = Options { cluster: ClusterId(1), ..options(&fake) };
    let is_wrong = |error: ClientError| {
        assert!(matches!(error, ClientError::Session(SessionFailure::WrongCluster { .. })), "{error}")
    };
    is_wrong(Sender::connect(wrong.clone(), "camera").unwrap_err());
    is_wrong(Inbox::open(wrong.clone(), "gallery").unwrap_err());
    is_wrong(Client::new(wrong.clone()).unwrap().status().unwrap_err());
    is_wrong(ProbeLoad::connect(&wrong, CoreSelector::Any).unwrap_err());
}

#[test]
fn unreachable_nodes_are_reported_within_the_deadline() {
    let address = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let options = Options { deadline: Some(Duration::from_millis(300)), ..Options::new([address.clone()]) };
    let since = Instant::now();
    for error in [
        Sender::connect(options.clone(), "camera").map(|_| ()).unwrap_err(),
        Inbox::open(options.clone(), "gallery").map(|_| ()).unwrap_err(),
        Client::new(options.clone()).unwrap().status().map(|_| ()).unwrap_err(),
    ] {
        assert!(
            matches!(&error, ClientError::TimedOut { last_errors, .. } if last_errors.last().is_some_and(|last| last.address == address)),
            "{error}"
        );
    }
    assert!(since.elapsed() < SOON);
    assert!(matches!(Sender::connect(Options::new([""; 0]), "camera").unwrap_err(), ClientError::NoNodes));
}

#[test]
fn nodes_that_are_not_ready_are_skipped() {
    let fake = Fake::start(3);
    fake.faults(|faults| faults.not_ready = vec![1, 2]);
    assert_eq!(Client::new(options(&fake)).unwrap().status().unwrap().node, NodeId(3));
}

/// A receiver finishes an image only if it has the sender's checksum.
#[test]
fn corrupt_image_is_fetched_again_and_never_given_out() {
    let fake = Fake::start(1);
    let bytes = image(2 * MIB + 5, 3);
    fake.deliver("gallery", "x", bytes.clone());
    fake.faults(|faults| faults.corrupt_chunks = 2);
    let mut inbox = Inbox::open(options(&fake), "gallery").unwrap();
    let delivery = inbox.receive(SOON).unwrap().unwrap();
    assert!(delivery.bytes == bytes);
    assert!(fake.hellos().len() >= 2);
    assert_eq!(fake.acked("gallery"), 0, "not acknowledged before the user says so");
}

#[test]
fn restarted_receiver_takes_nothing_twice() {
    let fake = Fake::start(1);
    let directory = tempfile::tempdir().unwrap();
    for seq in 1..=3 {
        fake.deliver("gallery", "x.jpg", image(seq * 1000, seq as u64));
    }
    fake.faults(|faults| faults.lost_acks = u32::MAX);
    {
        let mut inbox = DirectoryInbox::open(options(&fake), "gallery", directory.path()).unwrap();
        for _ in 0..2 {
            inbox.receive(SOON).unwrap().unwrap();
        }
        assert!(!inbox.flush(Duration::from_millis(20)).unwrap());
    }
    assert_eq!(fake.acked("gallery"), 0);
    fake.faults(|faults| faults.lost_acks = 0);
    let mut inbox = DirectoryInbox::open(options(&fake), "gallery", directory.path()).unwrap();
    let file = inbox.receive(SOON).unwrap().unwrap();
    assert_eq!(file.head.seq, InboxSeq(3));
    assert!(inbox.flush(SOON).unwrap());
    assert_eq!(fake.acked("gallery"), 3);
}

#[test]
fn receiver_waits_while_its_record_is_full_of_unconfirmed_images() {
    let fake = Fake::start(1);
    let directory = tempfile::tempdir().unwrap();
    let places = heliograph::limits::INBOX_RECORD_PLACES;
    (0..places + 5).for_each(|seq| fake.deliver("gallery", "x", image(10, seq)));
    fake.faults(|faults| faults.lost_acks = u32::MAX);
    let mut inbox = DirectoryInbox::open(options(&fake), "gallery", directory.path()).unwrap();
    (0..places).for_each(|_| assert!(inbox.receive(SOON).unwrap().is_some()));
    assert_eq!(inbox.receive(Duration::from_millis(50)).unwrap(), None);
    fake.faults(|faults| faults.lost_acks = 0);
    fake.cut_all();
    (0..5).for_each(|_| assert!(inbox.receive(SOON).unwrap().is_some()));
    assert!(inbox.flush(SOON).unwrap());
    assert_eq!(fake.acked("gallery"), places + 5);
}

/// A receiver acknowledges a place only if every earlier image of the batch is stored.
#[test]
fn image_that_cannot_be_stored_stops_its_batch_and_loses_nothing() {
    let fake = Fake::start(1);
    let directory = tempfile::tempdir().unwrap();
    (1..=300).for_each(|seq| fake.deliver("gallery", "x", image(10, seq)));
    let taken = |attempt: u32| match attempt {
        1 => directory.path().join("000000000140-x"),
        _ => directory.path().join(format!("000000000140-{attempt}-x")),
    };
    (1..=heliograph::limits::FILE_NAMES_TRIED_MAX).for_each(|attempt| std::fs::write(taken(attempt), "other").unwrap());
    let mut inbox = DirectoryInbox::open(options(&fake), "gallery", directory.path()).unwrap();
    let mut files = Vec::new();
    let error = loop {
        match inbox.receive_many(SOON) {
            Ok(more) => files.extend(more),
            Err(error) => break error.to_string(),
        }
    };
    assert!(error.contains("000000000140-x") && files.len() == 139, "{error} after {} files", files.len());
    assert!(inbox.flush(SOON).unwrap());
    assert_eq!(fake.acked("gallery"), 139);

    std::fs::remove_file(taken(1)).unwrap();
    while files.len() < 300 {
        files.extend(inbox.receive_many(SOON).unwrap());
    }
    for (file, seq) in files.iter().zip(1..) {
        assert_eq!(file.path, directory.path().join(format!("{seq:012}-x")));
        assert_eq!(std::fs::read(&file.path).unwrap(), image(10, seq));
    }
    assert!(inbox.flush(SOON).unwrap());
    assert_eq!(fake.acked("gallery"), 300);
    let entries = std::fs::read_dir(directory.path()).unwrap().count();
    assert_eq!(entries, 300 + heliograph::limits::FILE_NAMES_TRIED_MAX as usize, "the others' files and the record");
}

#[test]
fn directory_of_another_inbox_is_refused_before_the_inbox_is_opened() {
    let fake = Fake::start(1);
    let directory = tempfile::tempdir().unwrap();
    fake.register("other");
    fake.deliver("gallery", "x.jpg", image(1000, 1));
    drop(DirectoryInbox::open(options(&fake), "gallery", directory.path()).unwrap());
    let handshakes = fake.hellos().len();
    let error = DirectoryInbox::open(options(&fake), "other", directory.path()).unwrap_err();
    assert!(matches!(error, ClientError::DirectoryOfOtherReceiver { .. }), "{error}");
    let elsewhere = Options { cluster: ClusterId(1), ..options(&fake) };
    let error = DirectoryInbox::open(elsewhere, "gallery", directory.path()).unwrap_err();
    assert!(matches!(error, ClientError::DirectoryOfOtherCluster { found: CLUSTER, .. }), "{error}");
    assert_eq!(fake.hellos().len(), handshakes, "no node was asked");
    // The name was given up and registered again: only the cluster can tell, and nothing is acknowledged.
    fake.forget_name("gallery");
    fake.deliver("gallery", "y.jpg", image(1000, 2));
    let error = DirectoryInbox::open(options(&fake), "gallery", directory.path()).unwrap_err();
    assert!(matches!(error, ClientError::Session(SessionFailure::InboxChanged { .. })), "{error}");
    assert_eq!(fake.acked("gallery"), 0);
}

#[test]
fn acknowledgements_are_flushed_over_a_new_connection() {
    let fake = Fake::start(1);
    (1..=3).for_each(|seq| fake.deliver("gallery", "x", image(seq * 100_000, seq as u64)));
    fake.faults(|faults| faults.lost_acks = u32::MAX);
    let mut inbox = Inbox::open(options(&fake), "gallery").unwrap();
    for _ in 0..2 {
        let delivery = inbox.receive(SOON).unwrap().unwrap();
        inbox.acknowledge(delivery.head.seq).unwrap();
    }
    assert!(!inbox.flush(Duration::from_millis(20)).unwrap());
    fake.faults(|faults| faults.lost_acks = 0);
    fake.cut_all();
    assert!(inbox.flush(SOON).unwrap());
    assert_eq!(fake.acked("gallery"), 2);
    assert_eq!(inbox.receive(SOON).unwrap().unwrap().head.seq, InboxSeq(3));
}

#[test]
fn receiver_ends_when_only_nodes_of_another_cluster_are_left() {
    let fake = Fake::start(3);
    fake.deliver("gallery", "1", image(10, 1));
    let mut inbox = Inbox::open(options(&fake), "gallery").unwrap();
    let first = inbox.receive(SOON).unwrap().unwrap();
    inbox.acknowledge(first.head.seq).unwrap();
    // Nodes of another cluster do not end the session while one of the right cluster is left.
    fake.faults(|faults| faults.other_cluster = vec![1, 2]);
    fake.cut_all();
    fake.deliver("gallery", "2", image(20, 2));
    fake.change_ring(2, &[1, 2]);
    assert_eq!(inbox.receive(SOON).unwrap().unwrap().head.seq, InboxSeq(2));
    fake.faults(|faults| faults.other_cluster = vec![1, 2, 3]);
    fake.cut_all();
    let error = inbox.receive(SOON).unwrap_err();
    assert!(matches!(error, ClientError::Session(SessionFailure::WrongCluster { .. })), "{error}");
}

#[test]
fn flush_puts_deliveries_aside_and_keeps_their_order() {
    let fake = Fake::start(1);
    fake.deliver("gallery", "1", image(10, 1));
    let mut inbox = Inbox::open(options(&fake), "gallery").unwrap();
    let first = inbox.receive(SOON).unwrap().unwrap();
    for seq in 2..=20 {
        fake.deliver("gallery", "x", image(seq * 100_000, seq as u64));
    }
    inbox.acknowledge(first.head.seq).unwrap();
    assert!(inbox.flush(SOON).unwrap());
    for seq in 2..=20u64 {
        let delivery = inbox.receive(SOON).unwrap().unwrap();
        assert_eq!((delivery.head.seq.0, delivery.bytes.len() as u64), (seq, seq * 100_000));
        inbox.acknowledge(delivery.head.seq).unwrap();
    }
    assert!(inbox.flush(SOON).unwrap());
    assert_eq!(fake.acked("gallery"), 20);
}

#[test]
fn receiver_follows_its_home_and_a_newer_one_takes_over() {
    let fake = Fake::start(3);
    fake.deliver("gallery", "1", image(10, 1));
    let mut inbox = Inbox::open(options(&fake), "gallery").unwrap();
    let first = inbox.receive(SOON).unwrap().unwrap();
    inbox.acknowledge(first.head.seq).unwrap();
    let home = fake.ring(1, &[]).home("gallery").unwrap().node.0;
    fake.change_ring(2, &[home]);
    fake.deliver("gallery", "2", image(20, 2));
    assert_eq!(inbox.receive(SOON).unwrap().unwrap().bytes.len(), 20);
    let next = fake.ring(2, &[home]).home("gallery").unwrap().node.0;
    assert_eq!(fake.hellos().last(), Some(&next));

    let mut newer = Inbox::open(options(&fake), "gallery").unwrap();
    let error = inbox.receive(SOON).unwrap_err();
    assert!(matches!(error, ClientError::Session(SessionFailure::Superseded { .. })), "{error}");
    assert_eq!(newer.receive(SOON).unwrap().unwrap().bytes.len(), 20);
}

#[test]
fn receiver_learns_that_there_is_nothing_more() {
    let fake = Fake::start(3);
    fake.register("gallery");
    let mut inbox = Inbox::open(options(&fake), "gallery").unwrap();
    assert!(inbox.is_caught_up(SOON).unwrap());
    fake.deliver("gallery", "a.jpg", image(MIB + 5, 3));
    let delivery = inbox.receive(SOON).unwrap().unwrap();
    assert_eq!(inbox.received_bytes(), (MIB + 5) as u64);
    // An image that is not acknowledged may still be lost, so the receiver is not caught up.
    assert!(!inbox.is_caught_up(Duration::from_millis(50)).unwrap());
    inbox.acknowledge(delivery.head.seq).unwrap();
    assert!(inbox.is_caught_up(SOON).unwrap());
    fake.deliver("gallery", "b.jpg", image(10, 4));
    assert_eq!(inbox.receive(SOON).unwrap().unwrap().head.name, "b.jpg");
}

#[test]
fn status_is_asked_once_and_fails_at_once() {
    let fake = Fake::start(2);
    fake.faults(|faults| faults.not_ready = vec![2]);
    assert_eq!(heliograph::status_of(&fake.addresses[0], None, CLUSTER, SOON).unwrap().node, NodeId(1));
    let error = heliograph::status_of(&fake.addresses[1], None, CLUSTER, SOON).unwrap_err();
    assert!(matches!(error, ClientError::Refused { refusal: Refusal::NotReady, .. }), "{error}");
    let since = Instant::now();
    let nobody = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let error = heliograph::status_of(&nobody, None, CLUSTER, SOON).unwrap_err();
    assert!(matches!(&error, ClientError::Connection { address, .. } if *address == nobody), "{error}");
    assert!(since.elapsed() < SOON / 2, "{:?}", since.elapsed());
}

#[test]
fn unknown_receiver_is_an_error_of_its_own() {
    let fake = Fake::start(1);
    let error = Inbox::open(options(&fake), "nobody").unwrap_err();
    assert!(matches!(error, ClientError::Session(SessionFailure::UnknownReceiver { .. })), "{error}");
    assert!(matches!(Inbox::open(options(&fake), "a b").unwrap_err(), ClientError::NameInvalid { .. }));
}

/// `Inbox::receive_into` acknowledges only if the sink has finished without an error.
#[test]
fn failing_sink_leaves_the_image_for_the_next_call() {
    struct Full(u32, Vec<u8>);
    impl heliograph::ImageSink for Full {
        fn begin(&mut self, _head: &proto::client::ImageHead) -> Result<(), ClientError> {
            self.1.clear();
            Ok(())
        }
        fn write(&mut self, bytes: &[u8]) -> Result<(), ClientError> {
            self.1.extend_from_slice(bytes);
            Ok(())
        }
        fn finish(&mut self) -> Result<(), ClientError> {
            if self.0 > 0 {
                self.0 -= 1;
                let error = std::io::ErrorKind::StorageFull.into();
                return Err(ClientError::File { path: "x".into(), error });
            }
            Ok(())
        }
        fn abort(&mut self) {
            self.1.clear();
        }
        fn damaged(&mut self, _head: &proto::client::ImageHead) -> Result<(), ClientError> {
            Ok(())
        }
    }
    let fake = Fake::start(1);
    let bytes = image(2 * MIB, 1);
    fake.deliver("gallery", "x", bytes.clone());
    let mut inbox = Inbox::open(options(&fake), "gallery").unwrap();
    let mut sink = Full(1, Vec::new());
    assert!(matches!(inbox.receive_into(&mut sink, SOON).unwrap_err(), ClientError::File { .. }));
    assert_eq!(fake.acked("gallery"), 0);
    let head = inbox.receive_into(&mut sink, SOON).unwrap().unwrap();
    assert!(sink.1 == bytes && head.seq == InboxSeq(1));
    assert!(inbox.flush(SOON).unwrap());
}

#[test]
fn a_task_can_await_its_images() {
    let fake = Fake::start(1);
    fake.register("gallery");
    let sender = Sender::connect(options(&fake), "camera").unwrap();
    let submit = |seed| {
        let source = Arc::new(MemorySource(Arc::new(image(5_000, seed))));
        sender.start(Image::new(source).named("x").to(["gallery"])).unwrap()
    };
    let pending: Vec<_> = (0..20).map(submit).collect();
    futures_lite::future::block_on(async {
        for (sequence, pending) in (1..).zip(pending) {
            assert_eq!(pending.await.unwrap().image.sequence.0, sequence);
        }
    });
}

#[test]
fn dropped_sender_ends_all_waits() {
    let fake = Fake::start(1);
    fake.register("gallery");
    fake.faults(|faults| faults.refusals = vec![Refusal::Busy; 1000].into());
    let sender = Sender::connect(options(&fake), "camera").unwrap();
    let source = Arc::new(MemorySource(Arc::new(image(10, 1))));
    let pending = sender.start(Image::new(source).named("x").to(["gallery"])).unwrap();
    assert!(pending.outcome().is_none());
    drop(sender);
    assert!(matches!(pending.wait().unwrap_err(), SendError::Client(ClientError::Closed)));
}

#[test]
fn deadline_ends_a_send_with_the_last_reason() {
    let fake = Fake::start(1);
    fake.register("gallery");
    fake.faults(|faults| faults.refusals = vec![Refusal::NoLeader; 1000].into());
    let options = Options { deadline: Some(Duration::from_millis(400)), ..options(&fake) };
    let sender = Sender::connect(options, "camera").unwrap();
    let error = sender.send(Image::from_bytes(image(10, 1), "x").to(["gallery"])).unwrap_err();
    let SendError::Unconfirmed { begun: true, last_errors, .. } = &error else { panic!("{error}") };
    assert_eq!(last_errors.cause(), Some(Refusal::NoLeader));
    assert!(error.to_string().contains("no majority") && !error.to_string().contains('\n'), "{error}");
}

#[test]
fn probe_load_keeps_its_number_in_flight_and_measures_each() {
    let fake = Fake::start(1);
    fake.faults(|faults| faults.busy_probes = 3);
    let mut load = ProbeLoad::connect(&options(&fake), CoreSelector::Any).unwrap();
    assert_eq!(load.welcome().node, NodeId(1));
    let plan = ProbePlan { in_flight: 64, payload_bytes: 150, duration: SOON, count_max: Some(5_000) };
    let mut samples = Vec::new();
    let report = load.run(&plan, |sample| samples.push(sample)).unwrap();
    assert_eq!((report.committed, report.refused, samples.len()), (4_997, 3, 4_997));
    assert!(samples.iter().all(|sample| sample.latency <= sample.at && sample.at <= report.elapsed));
    let mut indexes: Vec<_> = samples.iter().map(|sample| sample.index).collect();
    indexes.sort_unstable();
    indexes.dedup();
    assert_eq!(indexes.len(), samples.len());
    // A load that ends by time, on the same connection.
    let plan = ProbePlan { in_flight: 4, payload_bytes: 0, duration: Duration::from_millis(50), count_max: None };
    let report = load.run(&plan, |_| {}).unwrap();
    assert!(report.committed > 0 && report.elapsed >= Duration::from_millis(50));
}

#[test]
fn client_asks_again_after_its_connection_was_cut() {
    let fake = Fake::start(2);
    let mut client = Client::new(options(&fake)).unwrap();
    client.status().unwrap();
    for _ in 0..5 {
        fake.cut_all();
        client.probe(b"x").unwrap();
    }
}

#[test]
fn inbox_is_emptied_part_by_part_and_removed_even_if_the_last_answer_is_lost() {
    let fake = Fake::start(2);
    (0..7).for_each(|number| fake.deliver("gallery", "a.png", image(100 + number, 1)));
    fake.register("archive");
    let mut client = Client::new(options(&fake)).unwrap();
    let first = client.inboxes("", "").unwrap();
    assert!(first.more && first.inboxes[0].name == "archive");
    assert_eq!(client.inboxes("", "archive").unwrap().inboxes[0].images, 7);
    let inbox = client.inbox("gallery").unwrap();
    let mut parts = Vec::new();
    let dropped = client.drop_images(&inbox, InboxSeq(3), |done| parts.push(done.images)).unwrap();
    assert_eq!((dropped.images, dropped.bytes, dropped.left.images, parts), (3, 303, 4, vec![2]));
    assert_eq!(client.unregister(&inbox, false, |_| {}).unwrap().left.images, 4, "images that wait are kept");
    client.unregister(&inbox, true, |_| fake.faults(|faults| faults.lost_drops = 1)).unwrap();
    let error = client.inbox("gallery").unwrap_err();
    assert!(matches!(error, ClientError::Refused { refusal: Refusal::UnknownReceiver, .. }), "{error}");
    assert_eq!(fake.register("gallery"), client.inbox("gallery").unwrap().inbox, "the name has a new inbox");
    assert_eq!(client.unregister(&inbox, true, |_| {}).unwrap().images, 0, "the old inbox is gone");
    assert_eq!(client.inbox("gallery").unwrap().images, 0);
}

#[test]
fn sender_waits_until_all_receivers_have_an_image() {
    let fake = Fake::start(1);
    fake.register("gallery");
    let sender = Sender::connect(options(&fake), "camera").unwrap();
    let receipt = sender.send(Image::from_bytes(image(500, 1), "a.png").to(["gallery"])).unwrap();
    let mut client = Client::new(options(&fake)).unwrap();
    assert_eq!(client.wait_settled(&receipt.records, Duration::from_millis(20)).unwrap().missing, 1);
    let mut inbox = Inbox::open(options(&fake), "gallery").unwrap();
    let seq = inbox.receive(SOON).unwrap().unwrap().head.seq;
    inbox.acknowledge(seq).unwrap();
    assert!(inbox.flush(SOON).unwrap());
    assert_eq!(client.wait_settled(&receipt.records, SOON).unwrap().missing, 0);
}

#[test]
fn image_without_proper_receivers_is_refused() {
    let fake = Fake::start(1);
    let sender = Sender::connect(options(&fake), "camera").unwrap();
    for receivers in [&[][..], &["a,b"], &["a", "a"]] {
        let error = sender.send(Image::from_bytes(vec![1], "a.png").to(to(receivers))).unwrap_err();
        assert!(matches!(&error, SendError::Refused { text, .. } if text.starts_with("receivers")), "{error}");
    }
}
