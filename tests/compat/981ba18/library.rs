//! A program that uses what 981ba18 added to the Rust client, the gateway and `seal`.

use std::fs;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use client::{
    Client, Description, Details, DirectoryInbox, Ending, Fault, ImageSource, InboxClaim, MemorySource, Naming, Options,
    PoolDirectory, Rules, SendError, Sender, Worker,
};
use proto::error::Refusal;
use proto::ids::InboxSeq;
use proto::pools::{Back, InboxAction, Stage};
use proto::search::Search;

use crate::script::Site;

type Outcome = Result<(), Box<dyn std::error::Error>>;

const LONG: Duration = Duration::from_secs(60);

const NODE: &str = "\
= HELIO_NODES ${@client}
& node helio node --id 1 --data d1 --client ${@client} --peer ${@peer} --http off --cores 1 --segment-bytes 1M
$ helio cluster upgraded; helio register gallery once review bucket
    soon
";

pub fn run(mut site: Site) -> Outcome {
    site.run(NODE);
    let options = Options::new([site.address("client")]);
    describe(&site, &options)?;
    send_once(&options)?;
    work(&site, &options)?;
    limit(&mut site, &options)?;
    serve(&mut site, &options)?;
    seal_fields()
}

fn source(text: &str) -> Arc<dyn ImageSource> {
    Arc::new(MemorySource(Arc::new(text.into())))
}

fn describe(site: &Site, options: &Options) -> Outcome {
    let to = ["gallery".to_owned()];
    let details = Details::default().with_path("day/a.png")?.with_content_type("image/png")?.with_label("line", "3")?;
    let details = details.with_modified_ns(5_000_000_000);
    let sender = Sender::connect(options.clone(), "camera")?;
    sender.limit_rate(10 << 20);
    assert!(sender.keeps_details(&to)?);
    sender.send_described(source("one"), &Description::new("a.png", details.clone())?, &to, |_, _| ())?;

    let mut client = Client::new(options.clone())?;
    let page = client.watch("gallery", InboxSeq(0), Duration::from_secs(1))?;
    assert_eq!(page.images[0].details, details);
    let search = Search { name: "gallery".to_owned(), limit: 5, text: "DAY".to_owned(), ..Search::default() };
    assert_eq!(client.search(&search)?.images.len(), 1);
    assert_eq!(client.peek_placed("gallery", InboxSeq(1), 0)?.0, b"one");
    assert!(InboxClaim::open(options, "gallery", page.inbox.inbox, || true)?.is_some());

    let mut inbox = DirectoryInbox::open(options.clone(), "gallery", &site.path("archive"))?.with_naming(Naming::Paths);
    assert_eq!(inbox.receive_many(LONG)?[0].head.details, details);
    assert!(inbox.flush(LONG)?);
    assert_eq!(fs::read(site.path("archive/day/a.png"))?, b"one");
    assert_eq!(fs::metadata(site.path("archive/day/a.png"))?.modified()?, UNIX_EPOCH + Duration::from_secs(5));
    Ok(())
}

fn send_once(options: &Options) -> Outcome {
    let to = ["once".to_owned()];
    let description = Description::new("a.png", Details::default())?;
    for is_repeated in [false, true] {
        let sender = Sender::connect(options.clone(), "camera")?;
        let key = sender.open_key("first")?.wait()?;
        assert_eq!(key.was_used(), is_repeated);
        sender.submit_under(key, source("one"), &description, &to)?.wait()?;
        let track = sender.open_track(7)?.wait()?;
        assert_eq!(track.accepted.is_some(), is_repeated);
        if is_repeated {
            sender.close_track(track.next);
        } else {
            assert_eq!(sender.submit_on(track.next, source("two"), &description, &to)?.wait()?.image, track.next.image);
        }
    }
    assert_eq!(Client::new(options.clone())?.inbox("once")?.images, 2);
    Ok(())
}

fn work(site: &Site, options: &Options) -> Outcome {
    let mut client = Client::new(options.clone())?;
    let inbox = client.configure("detect", true, Rules { lease_ms: Some(600_000), ..Rules::default() }, "")?;
    let sender = Sender::connect(options.clone(), "camera")?;
    for name in ["one", "two", "three", "four", "five"] {
        sender.send_bytes(name.into(), name, &["detect".to_owned()])?;
    }
    let mut worker = Worker::open(options.clone(), "detect")?.with_results_to("worker", &["review".to_owned()])?;
    let mut bytes = Vec::new();
    let mut job = worker.take(LONG)?.unwrap();
    assert_eq!(worker.read(&mut job, &mut bytes)?, None);
    assert_eq!(worker.send_result(&job, source("ONE"))?, Ending::Done);
    let mut job = worker.take(LONG)?.unwrap();
    assert_eq!(worker.read(&mut job, &mut bytes)?, None);
    assert_eq!(worker.done(&job)?, Ending::Done);
    assert_eq!(bytes, b"onetwo");

    let lease = InboxAction::Lease { lease: 9, lease_ms: 0, place: InboxSeq(3), done: InboxSeq(0), wait_ms: 0 };
    assert_eq!(client.change_inbox("detect", inbox, lease)?.leased.unwrap().work.unwrap().stage, Stage::Leased);
    client.change_inbox("detect", inbox, InboxAction::GiveBack { lease: 9, how: Back::Reject, reason: "dark".to_owned() })?;
    while !worker.is_drained()? {
        worker.run_until_idle(Duration::from_millis(50), |job, bytes| match job.head.name.as_str() {
            "four" => Err(Fault::Rejected("blurred".to_owned())),
            _ => Ok(Some(bytes.to_ascii_uppercase())),
        })?;
    }
    assert_eq!(client.peek("review", InboxSeq(2), 0)?, b"FIVE");

    let pool = client.inbox("detect")?;
    assert_eq!(client.discard(&pool, &[InboxSeq(3)])?, 1);
    assert_eq!(client.retry(&pool, &[InboxSeq(4)])?, 1);
    let mut folder = PoolDirectory::open(options.clone(), "detect", &site.path("pooled"), Naming::Paths)?;
    assert_eq!(fs::read(folder.receive(LONG)?.unwrap().path)?, b"four");
    assert!(folder.is_drained()?);
    Ok(())
}

/// Rules act at once, also on the two images that wait.
fn limit(site: &mut Site, options: &Options) -> Outcome {
    let mut client = Client::new(options.clone())?;
    client.configure("once", false, Rules { max_images: Some(1), ..Rules::default() }, "")?;
    let sent = Sender::connect(options.clone(), "camera")?.send_bytes(vec![1], "a.png", &["once".to_owned()]);
    assert!(matches!(sent, Err(SendError::Refused { refusal: Refusal::NoSpace, text: _ })), "{sent:?}");
    client.configure("once", false, Rules { keep_ms: Some(1000), ..Rules::default() }, "")?;
    site.run("$ helio list once --json\n soon\n json {\"images\": 0, \"expired\": 2}");
    Ok(())
}

fn serve(site: &mut Site, options: &Options) -> Outcome {
    let gateway = gateway::Gateway {
        options: options.clone(),
        spool: site.path(""),
        names: Vec::new(),
        report: Arc::new(|| serde_json::json!({})),
        node: None,
        metrics: None,
    };
    let mut settings = gateway::Settings::of(options);
    settings.connections_max = 64;
    settings.s3 = Some(gateway::S3Door { listener: TcpListener::bind(site.address("s3"))?, secret: None, upload_idle: LONG });
    let _running = gateway::serve_with(TcpListener::bind(site.address("door"))?, gateway, settings)?;
    site.run("> PUT ${@s3}/bucket/day/a.png\n body one\n status 200");
    site.run("> GET ${@door}/v1/inboxes/bucket/1\n status 200\n says one");
    let slip = Client::new(options.clone())?.slip("s3", "bucket", "day/a.png")?.unwrap();
    assert_eq!((slip.place, slip.etag.as_str()), (InboxSeq(1), "f97c5d29941bfb1b2fdab0874906ab82"));
    Ok(())
}

fn seal_fields() -> Outcome {
    let keys = seal::Keys::generate();
    let fields = vec![("own".to_owned(), "3".to_owned())];
    let mut sealed = Vec::new();
    seal::seal_with(&[keys.public()], "a.png", &fields, (&b"one"[..], 3), &mut sealed)?;
    let mut opened = Vec::new();
    assert_eq!(seal::open_with(&keys, &sealed[..], &mut opened)?.unwrap().fields, fields);
    assert_eq!(opened, b"one");
    Ok(())
}
