//! A program that uses the Rust client and the gateway. It builds each struct that callers pass in field by field.

use std::future::Future;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use client::sender::ImageJob;
use client::session::{Key, SessionFailure, SessionOptions};
use client::{
    Client, ClientError, Credentials, DirectoryInbox, FileSource, ImageSink, ImageSource, Inbox, KeySource, MemorySource,
    Options, ProbeLoad, ProbePlan, Receipt, Routing, SealOptions, SendError, Sender,
};
use proto::client::{ImageHead, RoleKind, Target};
use proto::error::Refusal;
use proto::grants::{Grant, KeyId};
use proto::ids::{ClusterId, Fingerprint, InboxSeq, NodeId};
use proto::links::LinkAction;
use proto::members::{ClusterChange, Seat, Settings};

use crate::script::Site;

type Outcome = Result<(), Box<dyn std::error::Error>>;

const LONG: Duration = Duration::from_secs(60);
const BRIEF: Duration = Duration::from_millis(50);

const NODES: &str = "\
$ helio keys init
& west helio node --id 1 --data west --client ${@west} --peer ${@p1} --http off --cores 1 --segment-bytes 1M --key heliograph-keys/node-1.pem
& east helio node --id 1 --data east --client ${@east} --peer ${@p2} --http off --cores 1 --segment-bytes 1M
$ helio keys client camera --send-to gallery --nodes ${@west} --key heliograph-keys/admin.pem; helio register far --nodes ${@east}
";

pub fn run(mut site: Site) -> Outcome {
    site.run(NODES);
    let options = Options {
        nodes: vec![site.address("west")],
        cluster: ClusterId::UNKNOWN,
        routing: Routing::Home,
        deadline: Some(LONG),
        idempotency_key: None,
        key: Some(KeySource::File(site.path("heliograph-keys/admin.pem"))),
        seals: SealOptions { known: None, pinned: Vec::new(), kept: None, own: None, keeps_unopened: false },
    };
    options.check()?;
    send_and_receive(&site, &options)?;
    seal(&site, &options)?;
    administer(&mut site, &options)?;
    serve(&mut site)?;
    fail(&mut site, &options)
}

/// A source and a sink with only the methods that they must have.
struct Own(Vec<u8>);

impl ImageSource for Own {
    fn length(&self) -> u64 {
        self.0.len() as u64
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        buffer.copy_from_slice(&self.0[offset as usize..][..buffer.len()]);
        Ok(())
    }
}

impl ImageSink for Own {
    fn begin(&mut self, _: &ImageHead) -> Result<(), ClientError> {
        Ok(self.0.clear())
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), ClientError> {
        Ok(self.0.extend(bytes))
    }

    fn finish(&mut self) -> Result<(), ClientError> {
        Ok(())
    }

    fn abort(&mut self) {}

    fn damaged(&mut self, head: &ImageHead) -> Result<(), ClientError> {
        panic!("{} is damaged", head.name)
    }
}

fn future<F: Future<Output = Result<Receipt, SendError>> + Send>(pending: F) -> F {
    pending
}

fn send_and_receive(site: &Site, options: &Options) -> Outcome {
    let (small, large) = (b"a picture".to_vec(), (0..1_500_000).map(|at| (at % 251) as u8).collect::<Vec<u8>>());
    let (path, to) = (site.path("photo.jpg"), ["gallery".to_owned()]);
    fs::write(&path, &large)?;
    let mut client = Client::new(options.clone())?;
    let id = client.register("gallery")?;

    let key = KeySource::Text(fs::read_to_string(site.path("camera.pem"))?.into());
    assert_eq!(Credentials::load(&site.path("camera.pem"))?.token(), key.load()?.token());
    assert_eq!(key.load()?.name(), Some("camera"));
    let sender = Sender::connect(Options { key: Some(key), ..options.clone() }, "camera")?;
    let receipt = sender.send_file(&path, &to, |done, all| assert!(done <= all))?;
    assert_eq!((receipt.image.session, receipt.fingerprint.length), (sender.session(), 1_500_000));
    assert_eq!((receipt.holders.len(), sender.image_bytes_max()), (1, 64 << 20));
    sender.send_bytes(small.clone(), "2.png", &to)?;
    future(sender.submit(Arc::new(Own(large.clone())), "3.png", &to)?).wait()?;
    sender.submit(Arc::new(FileSource::open(&path)?), "4.png", &to)?.wait_with(|_, _| {})?;
    let known = Fingerprint { length: 9, checksum: proto::checksum::crc64(&small) };
    sender.submit_known(Arc::new(MemorySource(Arc::new(small.clone()))), known, "5.png", &to)?.wait()?;
    let once = || {
        let options = Options { idempotency_key: Some("once".to_owned()), ..options.clone() };
        Sender::connect(options, "camera")?.send_bytes(small.clone(), "6.png", &to)
    };
    assert_eq!(once()?.image, once()?.image);

    assert_eq!(client.inboxes("gal", "")?.inboxes[0].inbox, id);
    let page = client.waiting("gallery", InboxSeq(1), true)?;
    assert_eq!((page.inbox.images, page.images[0].name.as_str(), page.has_more()), (6, "2.png", false));
    assert_eq!(client.peek("gallery", InboxSeq(2), 0)?, small);
    assert_eq!(client.wait_received(&receipt.records, BRIEF).unwrap_or(1), 1);

    let mut inbox = Inbox::open(options.clone(), "gallery")?;
    assert_eq!((inbox.inbox(), inbox.cluster()), (id, client.cluster()));
    let delivery = inbox.receive(LONG)?.ok_or("the first image")?;
    let ImageHead { image, sender: from, name, .. } = delivery.head;
    assert_eq!((image, from.as_str(), name.as_str()), (receipt.image, "camera", "photo.jpg"));
    assert!(delivery.bytes == large);
    let mut sink = Own(Vec::new());
    let head = inbox.receive_into(&mut sink, LONG)?.ok_or("the second image")?;
    assert_eq!(sink.0, small);
    inbox.acknowledge(InboxSeq(1))?;
    inbox.acknowledge(head.seq)?;
    assert!(inbox.flush(LONG)? && inbox.is_connected());
    assert_eq!(inbox.acked_upto(), InboxSeq(2));
    drop(inbox);
    assert_eq!(client.wait_received(&receipt.records, LONG)?, 0);

    let status = client.inbox("gallery")?;
    assert_eq!(client.drop_images(&status, InboxSeq(3), |_| {})?.images, 1);
    let mut folder = DirectoryInbox::open(options.clone(), "gallery", &site.path("received"))?;
    for (name, bytes) in [("4-4.png", &large), ("5-5.png", &small), ("6-6.png", &small)] {
        let file = folder.receive(LONG)?.ok_or(name)?;
        assert_eq!(file.path, site.path(&format!("received/00000000000{name}")));
        assert!(fs::read(&file.path)? == *bytes && file.content == file.head.fingerprint);
    }
    assert!(folder.receive(BRIEF)?.is_none() && folder.flush(LONG)? && folder.is_caught_up(LONG)?);
    drop(folder);
    let status = client.inbox("gallery")?;
    assert_eq!(client.unregister(&status, false, |_| {})?.images, 0);
    assert_eq!(client::file_name::safe_name("../cat.png"), client::file_name::file_hint("a/cat.png".as_ref()));
    Ok(())
}

fn seal(site: &Site, options: &Options) -> Outcome {
    let (keys, to) = (seal::Keys::generate(), ["vault".to_owned()]);
    let mut client = Client::new(options.clone())?;
    client.register_sealed("vault", &keys.public())?;
    assert_eq!(client.seals(&to)?, [keys.public()]);
    let seals = SealOptions { known: Some(site.path("known")), pinned: vec![keys.public()], ..SealOptions::default() };
    Sender::connect(Options { seals, ..options.clone() }, "camera")?.send_bytes(b"secret".to_vec(), "cat.png", &to)?;
    let sealed = Inbox::open(options.clone(), "vault")?.receive(LONG)?.ok_or("the sealed image")?;
    assert!(sealed.bytes.starts_with(seal::MAGIC));
    let opened = sealed.open(&keys)?;
    assert_eq!((opened.head.name.as_str(), &opened.bytes[..]), ("cat.png", &b"secret"[..]));
    Ok(())
}

fn administer(site: &mut Site, options: &Options) -> Outcome {
    let mut client = Client::new(options.clone())?;
    let (address, key) = (site.address("west"), options.key.as_ref());
    assert_eq!(client::status_of(&address, key, ClusterId::UNKNOWN, LONG)?.role, RoleKind::Leader);
    assert!(client::look_at(&address, key, ClusterId::UNKNOWN, LONG)?.certificate.is_some());
    client.change_cluster(ClusterChange::Set(Settings { gone_s: Some(3600), ..Settings::default() }))?;
    client.change_cluster(ClusterChange::Seat(Seat { node: NodeId(1), weight: Some(2), zone: None }))?;
    assert_eq!(client.status()?.settings.gone_s, Some(3600));

    let (key, name, all) = (KeyId([7; 32]), "guest".to_owned(), vec!["*".to_owned()]);
    let grant = Grant { key, name, send_as: all.clone(), send_to: all, receive: vec![], administer: false, until_ms: 0 };
    client.change_cluster(ClusterChange::Grant(grant.clone()))?;
    assert!(client.grants()?.contains(&grant));
    client.change_cluster(ClusterChange::Revoke(key))?;
    assert!(!client.grants()?.contains(&grant));

    client.change_link(LinkAction::Add, client::find_link("east", &site.address("east"), "", LONG)?)?;
    assert_eq!(client.link("east")?.ok_or("the link")?.addresses, [site.address("east")]);
    assert_eq!(client.links()?.len(), 1);

    let first = client.probe(b"probe")?;
    let plan = ProbePlan { in_flight: 2, payload_bytes: 10, duration: LONG, count_max: Some(4) };
    let report = ProbeLoad::connect(options, Target::Any)?.run(&plan, |sample| assert!(sample.index > first))?;
    assert_eq!(report.committed, 4);
    Ok(())
}

fn serve(site: &mut Site) -> Outcome {
    let gateway = gateway::Gateway {
        options: Options::new([site.address("east")]),
        spool: site.path(""),
        names: Vec::new(),
        report: Arc::new(|| serde_json::json!({ "own": 1 })),
        node: None,
        metrics: Some(Arc::new(|| Ok("own 2\n".to_owned()))),
    };
    let running = gateway::serve(TcpListener::bind(site.address("door"))?, gateway)?;
    assert_eq!(running.address().to_string(), site.address("door"));
    site.run("> POST ${@door}/v1/images?from=camera&to=far\n body a picture\n status 201");
    site.run("> GET ${@door}/v1/cluster\n status 200\n json {\"own\": 1}");
    site.run("> GET ${@door}/metrics\n status 200\n says own 2");
    Ok(())
}

fn fail(site: &mut Site, options: &Options) -> Outcome {
    assert!(matches!(Client::new(Options::new(Vec::<String>::new())), Err(ClientError::NoNodes)));
    assert!(matches!(Options::new(["no port"]).check(), Err(ClientError::AddressInvalid { .. })));
    assert!(matches!(Client::new(options.clone())?.register("no name"), Err(ClientError::NameInvalid { .. })));
    let refused = Sender::connect(options.clone(), "camera")?.send_bytes(vec![1], "cat.png", &["nobody".to_owned()]);
    assert!(matches!(refused, Err(SendError::Refused { refusal: Refusal::UnknownReceiver, .. })));
    let foreign = Client::new(Options { cluster: ClusterId(1), ..options.clone() })?.status();
    assert!(matches!(foreign, Err(ClientError::Session(SessionFailure::WrongCluster { .. }))));
    let away = Client::new(Options { deadline: Some(BRIEF), ..Options::new([site.address("nobody")]) })?.status();
    assert!(matches!(away, Err(ClientError::TimedOut { .. })));
    Ok(())
}

/// What a program builds that drives the sessions itself.
const _: fn() -> (SessionOptions, ImageJob) = || {
    let (cluster, routing, fingerprint) = (ClusterId(1), Routing::Any, Fingerprint { length: 1, checksum: 1 });
    (
        SessionOptions { nodes: vec![], cluster, routing, seed: 1, session_key: 1, is_repeated: false, deadline_us: None },
        ImageJob { key: Key(1), receivers: vec![], fingerprint, name: String::new(), seals: 0 },
    )
};
