//! The Rust calls that the user pages of 0.7.0 show.
//! Where a page names a call but not its arguments, they are made in the plainest way.

use std::fs;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use heliograph::health::Health;
use heliograph::{
    AsyncClient, AsyncInbox, AsyncSender, AsyncWorker, Batching, Client, ClientError, Description, Details, DirectoryInbox,
    Fault, Forward, Image, Inbox, KeySource, Naming, Options, Outcome, Output, PendingImage, PoolDirectory, Query, Retention,
    Routing, Rules, SendError, Sender, SessionFailure, SharedConnection, Worker,
};
use proto::grants::Grant;
use watch::{AfterSending, Event, JournalPlace, Settings};

use crate::script::Site;

type Checked = Result<(), Box<dyn std::error::Error>>;

const LONG: Duration = Duration::from_secs(60);

const NODE: &str = "\
= HELIO_NODES ${@client}
= HELIO_KEY keys/admin.pem
$ helio keys init --dir keys; printf photo >photo.jpg
& node helio node --id 1 --data d1 --key keys/node-1.pem --client ${@client} --peer ${@peer} --http off --cores 2 --segment-bytes 1M
$ helio cluster upgraded
    soon
";

/// Starts a node with keys, and returns an administrator's options.
fn start(site: &mut Site) -> Options {
    site.run(NODE);
    let options = Options::new([site.address("client")]);
    Options { key: Some(KeySource::File(site.path("keys/admin.pem"))), ..options }
}

fn image(text: &str) -> Image {
    Image::from_bytes(text.into(), text)
}

fn labelled(text: &str, serial: &str) -> Image {
    let details = Details::default().with_label("serial", serial).unwrap();
    image(text).description(Description::new(text, details).unwrap())
}

/// Receives exactly `count` images, and returns their bytes as text.
fn receive(options: &Options, name: &str, count: usize) -> Result<Vec<String>, ClientError> {
    let mut inbox = Inbox::open(options.clone(), name)?;
    let mut texts = Vec::new();
    while texts.len() < count {
        let delivery = inbox.receive(LONG)?.unwrap();
        assert!(!delivery.head.is_damaged && !delivery.head.details.is_withdrawn());
        inbox.acknowledge(delivery.head.seq)?;
        texts.push(String::from_utf8(delivery.bytes).unwrap());
    }
    assert!(inbox.flush(LONG)? && inbox.is_caught_up(LONG)?);
    Ok(texts)
}

pub fn send_and_receive(mut site: Site) -> Checked {
    let mut options = start(&mut site);
    options.routing = Routing::Any;
    Client::new(options.clone())?.register("gallery")?;

    let sender = Sender::connect(options.clone(), "camera")?;
    let receipt = sender.send(Image::open(site.path("photo.jpg"))?.to(["gallery"]))?;
    site.run(&format!("$ helio where {}", receipt.image));

    let mut inbox = DirectoryInbox::open(options.clone(), "gallery", &site.path("received"))?;
    assert_eq!(fs::read(inbox.receive(LONG)?.unwrap().path)?, b"photo");
    assert!(inbox.flush(LONG)? && inbox.is_caught_up(LONG)?);
    drop(inbox);

    let first = sender.send(labelled("once", "1").to(["gallery"]).idempotency_key("frame-1"))?;
    options.cluster = sender.cluster();
    let sender = Sender::connect(options.clone(), "camera")?;
    sender.choose_cluster(&["gallery".to_owned()])?;
    assert_eq!(sender.cluster(), Client::new(options.clone())?.cluster());
    assert_eq!(sender.send(labelled("once", "1").to(["gallery"]).idempotency_key("frame-1"))?.image, first.image);

    let pending: [PendingImage; 2] = [sender.start(image("one").to(["gallery"]))?, sender.start(image("two").to(["gallery"]))?];
    for image in pending {
        image.wait()?;
    }
    assert_eq!(receive(&options, "gallery", 3)?, ["once", "one", "two"]);
    assert_eq!(Inbox::open(options.clone(), "gallery")?.cluster(), options.cluster);
    Ok(())
}

pub fn fail(mut site: Site) -> Checked {
    let mut options = start(&mut site);
    site.run("$ helio register gallery; helio keys client camera --send-to gallery");
    options.key = Some(KeySource::File(site.path("camera.pem")));
    let revoked = Sender::connect(options.clone(), "camera")?;
    revoked.send(image("one").to(["gallery"]))?;
    site.run("$ helio keys revoke camera");
    let error = (0..1000).find_map(|_| revoked.send(image("two").to(["gallery"])).err());
    assert!(matches!(error, Some(SendError::Client(ClientError::Session(_)))), "{error:?}");

    options.key = Some(KeySource::File(site.path("keys/admin.pem")));
    options.deadline = Some(Duration::from_secs(5));
    let sender = Sender::connect(options, "camera")?;
    site.run("! node KILL");
    let sent = sender.send(image("three").to(["gallery"]));
    // Which of the two depends on whether the image was begun.
    assert!(matches!(sent, Err(SendError::Unconfirmed { .. } | SendError::Client(_))), "{sent:?}");
    Ok(())
}

/// Sends `texts` to a new pool, and opens a worker whose results go to `review`. The flag stops it.
fn pool_with(options: &Options, pool: &str, texts: &[&str]) -> Result<(Worker, Arc<AtomicBool>), Box<dyn std::error::Error>> {
    Client::new(options.clone())?.configure(pool, true, Rules::default(), "")?;
    let sender = Sender::connect(options.clone(), "camera")?;
    for text in texts {
        sender.send(image(text).to([pool]))?;
    }
    let stop = Arc::new(AtomicBool::new(false));
    let worker = Worker::open(options.clone(), pool)?.with_stop(stop.clone());
    Ok((worker.with_results_to(pool, &["review".to_owned()])?, stop))
}

/// Runs `work` until `steps` hold.
fn work_until(site: &mut Site, steps: &str, stop: &AtomicBool, work: impl FnOnce() -> Result<(), SendError> + Send) -> Checked {
    struct Stopping<'a>(&'a AtomicBool);
    impl Drop for Stopping<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    Ok(std::thread::scope(|scope| {
        let working = scope.spawn(work);
        let stopping = Stopping(stop);
        site.run(steps);
        drop(stopping);
        working.join().unwrap()
    })?)
}

fn until_review_has(images: usize) -> String {
    format!("$ helio list review --json\n soon\n json {{\"images\": {images}}}")
}

fn annotate(bytes: Vec<u8>) -> io::Result<Vec<u8>> {
    Ok(bytes.to_ascii_uppercase())
}

pub fn work(mut site: Site) -> Checked {
    let options = start(&mut site);
    site.run("$ helio register review defects");

    let (mut worker, stop) = pool_with(&options, "detect", &["empty", "blurred", "flaky", "plain"])?;
    let mut has_failed = false;
    work_until(&mut site, &until_review_has(2), &stop, || {
        worker.run(|_job, bytes| match &bytes[..] {
            b"empty" => Ok(None),
            b"blurred" => Err(Fault::Rejected("blurred".to_owned())),
            b"flaky" if !std::mem::replace(&mut has_failed, true) => Err(Fault::Failed("no memory".to_owned())),
            _ => Ok(Some(annotate(bytes)?)),
        })
    })?;
    site.run("$ helio list detect --json\n soon\n json {\"images\": 1, \"pool\": {\"failed\": 1}}");
    let mut results = receive(&options, "review", 2)?;
    results.sort();
    assert_eq!(results, ["FLAKY", "PLAIN"]);
    Client::new(options.clone())?.pool_activity("detect")?;

    let (mut worker, stop) = pool_with(&options, "score", &["whole"])?;
    work_until(&mut site, &until_review_has(1), &stop, || {
        worker.process(|_job, _bytes| {
            let outcome = Outcome::pass_on().label("score", 0.5).label("boxes", serde_json::json!([1, 2]));
            Ok(outcome.output(Output::new(b"crop".to_vec()).to(["defects"])))
        })
    })?;
    site.run("$ helio find review --label score=0.5 --label 'boxes=[1,2]' --json\n count 1");
    assert_eq!(receive(&options, "review", 1)?, ["whole"]);
    assert_eq!(receive(&options, "defects", 1)?, ["crop"]);

    let (mut worker, stop) = pool_with(&options, "batches", &["a", "b"])?;
    work_until(&mut site, &until_review_has(2), &stop, || {
        worker.process_batches_by_job(Batching::of(2), |images| Ok(images.into_iter().map(|(job, _)| (job, Ok(Outcome::pass_on()))).collect()))
    })?;
    let (mut worker, stop) = pool_with(&options, "sorted", &["c", "d"])?;
    work_until(&mut site, &until_review_has(4), &stop, || {
        worker.process_batches_by_job(Batching::of(2), |images| {
            let named = |(job, bytes): (_, Vec<u8>)| (job, Ok(Outcome::pass_on().label("text", bytes[0] as char)));
            Ok(images.into_iter().rev().map(named).collect())
        })
    })?;
    site.run("$ helio find review --label text=c --json\n count 1\n json {\"name\": \"c\"}");

    pool_with(&options, "folder", &["file"])?;
    let mut folder = PoolDirectory::open(options, "folder", &site.path("pooled"), Naming::Paths)?;
    assert_eq!(fs::read(folder.receive(LONG)?.unwrap().path)?, b"file");
    Ok(())
}

pub fn work_in_order(mut site: Site) -> Checked {
    let options = start(&mut site);
    site.run("$ helio register review");
    Client::new(options.clone())?.configure_ordered("track", "serial", Rules::default(), "")?;
    let sender = Sender::connect(options.clone(), "camera")?;
    for frame in ["a1", "b1", "a2", "b2"] {
        sender.send(labelled(frame, &frame[..1]).to(["track"]))?;
    }
    let stop = Arc::new(AtomicBool::new(false));
    let worker = Worker::open(options.clone(), "track")?.with_stop(stop.clone());
    let mut worker = worker.with_results_to("track", &["review".to_owned()])?;
    work_until(&mut site, &until_review_has(4), &stop, || {
        worker.run(|job, bytes| Ok(Some(format!("{} {} {}", job.order_key().unwrap(), bytes[1] as char, job.begins_key).into())))
    })?;
    let mut results = receive(&options, "review", 4)?;
    results.sort_by_key(|result| result.as_bytes()[0]);
    assert_eq!(results, ["a 1 true", "a 2 false", "b 1 true", "b 2 false"]);
    Ok(())
}

pub fn stand_by(mut site: Site) -> Checked {
    let options = start(&mut site);
    site.run("$ helio register gallery; helio send photo.jpg --to gallery");
    let mut client = Client::new(options.clone())?;
    assert!(client.stand_by("gallery", "one", LONG)?);
    let mut inbox = Inbox::open(options.clone(), "gallery")?;
    assert_eq!(inbox.receive(LONG)?.unwrap().bytes, b"photo");

    let mut newer = Inbox::open(options, "gallery")?;
    assert_eq!(newer.receive(LONG)?.unwrap().bytes, b"photo");
    let error = inbox.receive(LONG).err();
    assert!(matches!(error, Some(ClientError::Session(SessionFailure::Superseded { .. }))), "{error:?}");
    assert!(!client.stand_by("gallery", "one", Duration::ZERO)?);
    Ok(())
}

pub fn seal(mut site: Site) -> Checked {
    let mut options = start(&mut site);
    site.run("$ helio register review; helio register vault --seal");
    let private = site.path("config/heliograph/vault.seal-key");
    options.seals.kept = Some(site.path("kept"));
    let sender = Sender::connect(options.clone(), "camera")?;
    sender.send(image("one").to(["vault"]).idempotency_key("one"))?;

    let mut inbox = Inbox::open(options.clone(), "vault")?;
    let delivery = inbox.receive(LONG)?.unwrap();
    assert!(delivery.bytes.starts_with(b"age-encryption.org/v1"));
    let delivery = delivery.open(&seal::Keys::parse(&fs::read_to_string(&private)?)?)?;
    assert_eq!(delivery.bytes, b"one");
    inbox.acknowledge(delivery.head.seq)?;
    assert!(inbox.flush(LONG)?);
    drop(inbox);

    sender.send(image("two").to(["vault"]))?;
    options.seals.own = Some(private);
    let mut folder = DirectoryInbox::open(options.clone(), "vault", &site.path("opened"))?;
    assert_eq!(fs::read(folder.receive(LONG)?.unwrap().path)?, b"two");

    site.run("$ helio register secret --pool --seal");
    options.seals.own = Some(site.path("config/heliograph/secret.seal-key"));
    sender.send(labelled("three", "4711").to(["secret"]))?;
    let stop = Arc::new(AtomicBool::new(false));
    let worker = Worker::open(options.clone(), "secret")?.with_stop(stop.clone()).with_revealed_details();
    let mut worker = worker.with_results_to("secret", &["review".to_owned()])?;
    work_until(&mut site, &until_review_has(1), &stop, || worker.run(|_job, bytes| Ok(Some(annotate(bytes)?))))?;
    site.run("$ helio find review --label serial=4711 --json\n count 1");
    assert_eq!(receive(&options, "review", 1)?, ["THREE"]);
    Ok(())
}

pub fn find_and_replay(mut site: Site) -> Checked {
    let options = start(&mut site);
    let mut client = Client::new(options.clone())?;
    client.register("detect")?;
    let detect = client.inbox("detect")?;
    client.retain(&detect, Some(Retention::new(Some(7 * 86_400_000), None)))?;
    let sender = Sender::connect(options.clone(), "camera")?;
    sender.send(labelled("a.png", "4711").to(["detect"]))?;
    sender.send(labelled("b.png", "4712").to(["detect"]))?;
    receive(&options, "detect", 2)?;

    let mut query = Query::of("detect");
    query.details = Details::default().with_label("serial", "4711")?;
    let found = client.find_first(&query, 100)?;
    let lines = found.iter().map(|image| format!("{}: {}", image.description.shown(), image.receivers[0].fate));
    assert_eq!(Vec::from_iter(lines), ["a.png: received"]);

    let forward = Forward::new(&detect, "operator", ["detect"], "serial-4711-model-2");
    let mut replay = client.plan_replay(forward, &query)?;
    while !replay.left().is_empty() {
        client.continue_replay(&mut replay)?;
    }
    assert_eq!(format!("{} {} {:?}", replay.forwarded(), replay.skipped(), replay.missing()), "1 0 []");
    assert_eq!(receive(&options, "detect", 1)?, ["a.png"]);
    Ok(())
}

pub fn administer(mut site: Site) -> Checked {
    let options = start(&mut site);
    let mut client = Client::new(options)?;
    client.configure("gallery", false, Rules { max_images: Some(5), ..Rules::default() }, "")?;
    site.run("$ helio list gallery --json\n json {\"rules\": {\"max_images\": 5}}");

    let mut grant = Grant { name: "viewer".to_owned(), receive: vec!["own".to_owned()], ..Grant::default() };
    grant.key.0 = [7; 32];
    client.grant_restricted(grant.with_reading(&["gallery".to_owned()], true))?;
    site.run("$ helio keys list --json\n says \"viewer\"");
    assert!(format!("{:?}", client.audit()?).contains("viewer"));

    // The pages name this type, and no call that makes one.
    let _: Option<Health> = None;
    Ok(())
}

pub fn watch_folder(mut site: Site) -> Checked {
    let cluster = start(&mut site);
    site.run("$ helio register archive; mkdir -p camera; printf one >camera/a.jpg; printf two >camera/b.txt");
    let journal = JournalPlace::In(site.path("journal"));
    let mut settings = Settings::new(site.path("camera"), ["archive"], journal);
    settings.include = vec!["*.jpg".to_owned()];
    settings.after_sending = AfterSending::Delete;

    let stop = AtomicBool::new(false);
    let accepted = Mutex::new(Vec::new());
    watch::run(&cluster, &settings, &stop, |event| match event {
        Event::Accepted { path, receipt, .. } => {
            accepted.lock().unwrap().push(format!("{} is {}", path.display(), receipt.image));
            stop.store(true, Ordering::Relaxed);
        }
        other => eprintln!("{other:?}"),
    })?;
    let _: Option<watch::Error> = None;
    let accepted = accepted.into_inner()?;
    assert!(accepted.len() == 1 && accepted[0].contains("a.jpg is "), "{accepted:?}");
    assert_eq!(receive(&cluster, "archive", 1)?, ["one"]);
    Ok(())
}

pub async fn on_tokio(mut site: Site) -> Checked {
    let options = start(&mut site);
    let mut client = AsyncClient::new(options.clone())?;
    client.register("gallery").await?;
    let shared = SharedConnection::new(options.clone())?;
    shared.client().configure("detect", true, Rules::default(), "").await?;

    let sender = AsyncSender::connect(options.clone(), "camera").await?;
    sender.send(Image::open(site.path("photo.jpg"))?.to(["gallery"])).await?;
    sender.start(image("one").to(["detect"])).await?.await?;

    let stop = Arc::new(AtomicBool::new(false));
    let worker = AsyncWorker::open(options.clone(), "detect").await?.with_stop(stop.clone());
    let mut worker = worker.with_results_to("detect", &["gallery".to_owned()]).await?;
    let receiving = async {
        let mut inbox = AsyncInbox::open(options, "gallery").await.unwrap();
        for expected in ["photo", "ONE"] {
            let delivery = inbox.receive(LONG).await.unwrap().unwrap();
            assert_eq!(delivery.bytes, expected.as_bytes());
            inbox.acknowledge(delivery.head.seq).unwrap();
        }
        assert!(inbox.flush(LONG).await.unwrap());
        stop.store(true, Ordering::Relaxed);
    };
    let (worked, ()) = tokio::join!(worker.run(|_job, bytes| async move { Ok(Some(annotate(bytes)?)) }), receiving);
    Ok(worked?)
}
