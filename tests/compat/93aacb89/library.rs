//! A program that uses what 93aacb89 added to the Rust client and the gateway, and the library `watch`.

use std::fs;
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::health::{Health, State};
use client::sidecar::Sidecar;
use client::{
    AsyncClient, AsyncInbox, AsyncSender, AsyncWorker, Batching, Client, ClientError, Description, Details, DirectoryInbox,
    Fate, Fault, Forward, Image, Options, Outcome, Output, Query, Retention, RouteRule, Rules, Sender, SharedConnection, Worker,
};
use proto::ids::InboxSeq;
use watch::{AfterSending, Event, JournalPlace, Settings};

use crate::script::Site;

type Checked = Result<(), Box<dyn std::error::Error>>;

const LONG: Duration = Duration::from_secs(60);
const IDLE: Duration = Duration::from_millis(50);
const DAY: Duration = Duration::from_secs(86_400);

const NODE: &str = "\
= HELIO_NODES ${@client}
& node helio node --id 1 --data d1 --client ${@client} --peer ${@peer} --http off --cores 1 --segment-bytes 1M
$ helio cluster upgraded; helio register gallery again review crops archive tasks; helio register detect --pool
    soon
";

pub fn run(mut site: Site) -> Checked {
    site.run(NODE);
    let options = Options::new([site.address("client")]);
    look_back(&options)?;
    route_and_work(&options)?;
    watch_and_archive(&site, &options)?;
    postpone(&options)?;
    serve(&mut site, &options)?;
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(on_tokio(&options))
}

fn image(text: &str) -> Image {
    Image::from_bytes(text.into(), text)
}

fn look_back(options: &Options) -> Checked {
    let mut client = Client::new(options.clone())?;
    let gallery = client.inbox("gallery")?;
    client.retain_by_default(DAY)?;
    client.retain(&gallery, Some(Retention::new(Some(7 * 86_400_000), None)))?;

    let sender = Sender::connect(options.clone(), "camera")?;
    assert_eq!(sender.cluster(), client.cluster());
    let details = Details::default().with_label("serial", "4711")?;
    let first = || Description::new("a.png", details.clone()).map(|it| image("one").to(["gallery"]).description(it).idempotency_key("a"));
    let receipt = sender.send(first()?)?;
    assert_eq!(sender.send(first()?)?.image, receipt.image);
    sender.start(image("two").to(["gallery"]))?.wait()?;
    client.drop_images(&gallery, InboxSeq(2), |_| ())?;

    let mut query = Query::of("gallery");
    query.details = details;
    let found = client.find_first(&query, 10)?.remove(0);
    assert_eq!((found.image, found.place(), found.receivers[0].fate), (receipt.image, InboxSeq(1), Fate::Received));
    let mut bytes = Vec::new();
    client.read_found(&found, |piece| Ok::<(), ClientError>(bytes.extend(piece)))?;
    assert_eq!(bytes, b"one");

    let mut replay = client.plan_replay(Forward::new(&gallery, "operator", ["again"], "model-2"), &Query::of("gallery"))?;
    while !replay.left().is_empty() {
        client.continue_replay(&mut replay)?;
    }
    assert_eq!((replay.forwarded(), replay.skipped(), replay.missing().len()), (2, 0, 0));
    assert_eq!(client.find(&Query::everywhere())?.images.len(), 4);
    assert_eq!(client.erase(&found)?, 2);
    let histories = client.histories()?;
    assert_eq!(histories.default_ms, 86_400_000);
    assert!(histories.inboxes.iter().any(|history| history.name == "gallery" && history.images == 1));
    let gallery = client.inbox("gallery")?;
    assert_eq!(client.delete_retained(&gallery, InboxSeq(2))?, 1);
    let again = client.inbox("again")?;
    assert_eq!(client.delete_waiting(&again, InboxSeq(2))?, 1);
    Ok(())
}

fn route_and_work(options: &Options) -> Checked {
    let mut client = Client::new(options.clone())?;
    let mut rule = RouteRule::to(["detect"]);
    rule.sender = "camera-*".to_owned();
    client.change_route("line", |route| _ = route.add(&rule))?;
    let sender = Sender::connect(options.clone(), "camera-1")?;
    for name in ["new", "same", "bad"] {
        sender.send(image(name).to(["line"]))?;
    }
    let line = client.route("line")?.unwrap();
    assert_eq!((line.matched[0], line.senders[0].name.as_str()), (3, "camera-1"));
    client.remove_route("line")?;
    assert!(client.routes()?.is_empty());

    let inspect = |bytes: &[u8]| match bytes {
        b"new" => {
            let crop = Output::new(b"crop".to_vec()).name("crop.png").label("part", 1).content_type("image/png").to(["crops"]);
            Ok(Outcome::result(b"NEW".to_vec()).name("new.txt").content_type("text/plain").output(crop))
        }
        b"same" => Ok(Outcome::pass_on().label("score", 0.5)),
        _ => Err(Fault::Rejected("blurred".to_owned())),
    };
    let worker = Worker::open(options.clone(), "detect")?.with_name("gpu-1")?.with_stop(Arc::default());
    let mut worker = worker.with_results_to("worker", &["review".to_owned()])?;
    while !worker.is_drained()? {
        let batching = Batching::of(3).wait(IDLE).until_idle(IDLE);
        worker.process_batches(batching, |images| Ok(images.iter().map(|(_, bytes)| inspect(bytes)).collect()))?;
    }
    let mut passed = Query::of("review");
    passed.details = Details::default().with_label("score", "0.5")?;
    let place = client.find_first(&passed, 1)?[0].place();
    assert_eq!(client.peek("review", place, 0)?, b"same");
    assert_eq!(client.inbox("review")?.images, 2);
    assert_eq!(client.peek("crops", InboxSeq(1), 0)?, b"crop");
    Ok(())
}

fn watch_and_archive(site: &Site, options: &Options) -> Checked {
    fs::create_dir(site.path("camera"))?;
    fs::write(site.path("camera/A7.png"), "one")?;
    fs::write(site.path("camera/A7.json"), r#"{"verdict": "pass"}"#)?;
    let mut settings = Settings::new(site.path("camera"), ["archive"], JournalPlace::In(site.path("journal")));
    settings.after_sending = AfterSending::Keep;
    settings.labels_from_path = Some("{serial}.png".parse()?);
    settings.sidecars = true;
    settings.settle = Duration::from_millis(100);
    let stop = AtomicBool::new(false);
    watch::run(options, &settings, &stop, |event| match event {
        Event::Accepted { .. } => stop.store(true, Ordering::Relaxed),
        Event::PassedOver { reason, .. } => panic!("{reason}"),
        _ => {}
    })?;

    let inbox = DirectoryInbox::open(options.clone(), "archive", &site.path("archive"))?;
    let mut inbox = inbox.with_layout("{label.verdict}/{label.serial}.{ext}".parse()?).with_sidecars();
    assert_eq!(fs::read(inbox.receive(LONG)?.unwrap().path)?, b"one");
    assert!(inbox.flush(LONG)?);
    let sidecar = Sidecar::read(fs::File::open(site.path("archive/pass/A7.png.json"))?)?;
    assert_eq!(sidecar.description().shown(), "A7.png");
    assert!(sidecar.content().is_some());
    Ok(())
}

fn postpone(options: &Options) -> Checked {
    let mut client = Client::new(options.clone())?;
    let change = Rules { keep_ms: Some(1000), ..Rules::default() };
    assert_eq!(client.preview_limits("review", change)?.images, 2);
    let review = client.inbox("review")?;
    client.postpone_limits(Some(&review), change, DAY)?;
    assert_eq!(client.postponed_limits()?[0].change, change);

    let report = client::report_of(&options.nodes[0], None, client.cluster(), LONG)?;
    assert_ne!(Health::of(&[(report.status, report.condition)]).state, State::Stopped);
    Ok(())
}

fn serve(site: &mut Site, options: &Options) -> Checked {
    let gateway = gateway::Gateway {
        options: options.clone(),
        spool: site.path(""),
        names: Vec::new(),
        report: Arc::new(|| serde_json::json!({})),
        node: None,
        metrics: None,
    };
    let mut settings = gateway::Settings::of(options);
    settings.waiting_max = 64;
    settings.s3_domains = vec!["s3.example".to_owned()];
    settings.s3 = Some(gateway::S3Door { listener: TcpListener::bind(site.address("s3"))?, secret: None, upload_idle: LONG });
    let _running = gateway::serve_with(TcpListener::bind(site.address("door"))?, gateway, settings)?;
    site.run("> GET ${@s3}/crop.png\n with Host: crops.s3.example\n status 200\n says crop");
    Ok(())
}

async fn on_tokio(options: &Options) -> Checked {
    let mut client = AsyncClient::new(options.clone())?;
    client.configure("queue", true, Rules::default(), "").await?;
    let sender = AsyncSender::connect(options.clone(), "camera").await?;
    sender.start(image("one").to(["queue"])).await?.await?;

    let worker = AsyncWorker::open(options.clone(), "queue").await?;
    let mut worker = worker.with_results_to("worker", &["tasks".to_owned()]).await?;
    while !worker.is_drained().await? {
        worker.process_until_idle(IDLE, |_, bytes| async move { Ok(Outcome::result(bytes.to_ascii_uppercase())) }).await?;
    }

    let mut inbox = AsyncInbox::open(options.clone(), "tasks").await?;
    let delivery = inbox.receive(LONG).await?.unwrap();
    assert_eq!(delivery.bytes, b"ONE");
    inbox.acknowledge(delivery.head.seq)?;
    assert!(inbox.flush(LONG).await?);
    let shared = SharedConnection::new(options.clone())?;
    assert_eq!(shared.client().inbox("tasks").await?.images, 0);
    Ok(())
}
