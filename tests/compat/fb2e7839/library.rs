//! A program that uses what fb2e7839 added to the Rust client, the gateway and the library `watch`.

use std::fs::{self, File};
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use client::sidecar::{Fields, labels_of_json};
use client::{AsyncClient, Batching, Client, ClientError, Description, Details, Export, Image, Options, Outcome, Output, Query, Reach, Retention, RouteRule, Sender, Worker};
use proto::error::Refusal;
use proto::ids::InboxSeq;
use proto::timelines::{Past, Witness, digest_of};

use crate::script::Site;

type Checked = Result<(), Box<dyn std::error::Error>>;

const IDLE: Duration = Duration::from_millis(50);

const NODE: &str = "\
= HELIO_NODES ${@client}
& node helio node --id 1 --data d1 --client ${@client} --peer ${@peer} --http off --cores 1 --segment-bytes 1M
$ helio cluster upgraded; helio register gallery results crops review --retain-for 7d; helio register detect --pool --retain-for 7d
    soon
";

pub fn run(mut site: Site) -> Checked {
    site.run(NODE);
    let options = Options::new([site.address("client")]);
    send_and_acknowledge(&site, &options)?;
    work(&options)?;
    save_and_erase(&site, &options)?;
    serve(&mut site, &options)?;
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(on_tokio(&options))
}

fn of_customer(name: &str) -> Query {
    let mut query = Query::everywhere();
    query.details = Details::default().with_label("customer", name).unwrap();
    query
}

fn send_and_acknowledge(site: &Site, options: &Options) -> Checked {
    assert_eq!(labels_of_json(r#"{"Part No": {"ok": true}}"#)?, [("Part_x0020_No.ok".to_owned(), "true".to_owned())]);
    let sender = Sender::connect(options.clone(), "camera")?;
    let fields: Fields = "customer,lens.*".parse()?;
    for name in ["acme", "other"] {
        let file = format!("{name}.png");
        fs::write(site.path(&file), name)?;
        fs::write(site.path(&format!("{name}.json")), format!(r#"{{"customer": "{name}", "lens": {{"mm": 8.0}}, "mask": 1}}"#))?;
        let described = watch::add_sidecar_fields(&Description::named(&file), &Details::default(), &site.path(&file), Some(&fields))?;
        assert_eq!(Vec::from_iter(described.details().labels()), [("customer", name), ("lens.mm", "8.0")]);
        sender.send(Image::from_bytes(name.into(), &file).description(described).to(["gallery", "detect"]))?;
    }

    let mut client = Client::new(options.clone())?;
    let present = client.check_past(&sender.pasts())?.unwrap();
    let lost = Past { timeline: !present.timeline, ..present };
    let timelines = client.timelines()?.unwrap();
    assert_eq!((timelines.has_lost(present), timelines.has_lost(lost), client.restored()), (false, true, 0));
    assert!(matches!(client.check_past(&[lost]), Err(ClientError::Refused { refusal: Refusal::WrongCluster, .. })));

    // Programs keep witnesses, so their digests must not change.
    assert_eq!(digest_of(1, 2), 0x101dbf60646cc403);
    let page = client.waiting("gallery", InboxSeq(0), true)?;
    let seen = Witness::of(&page.images[0]);
    let wrong = client.acknowledge(&page.inbox, Witness { digest: !seen.digest, ..seen });
    assert!(matches!(wrong, Err(ClientError::Refused { refusal: Refusal::NotWaiting, .. })));
    assert_eq!(client.acknowledge(&page.inbox, seen)?.images, 1);
    let preview = client.preview_retention("gallery", Some(Retention::OFF))?;
    assert_eq!((preview.images, preview.bytes, client.preview_expiry("gallery", 1)?.images), (1, 4, 1));
    Ok(())
}

fn work(options: &Options) -> Checked {
    let mut worker = Worker::open(options.clone(), "detect")?.with_results_to("worker", &["results".to_owned()])?;
    while !worker.is_drained()? {
        worker.process_batches_by_job(Batching::of(2).wait(IDLE).until_idle(IDLE), |images| {
            Ok(Vec::from_iter(images.into_iter().rev().map(|(job, bytes)| {
                assert_eq!(job.first_sender(), "camera");
                let crop = Output::new(b"crop".to_vec()).remove_label("customer").to(["crops"]);
                (job, Ok(Outcome::result(bytes.to_ascii_uppercase()).remove_label("customer").label("score", 7.0).label("ok", true).output(crop)))
            })))
        })?;
    }
    let mut client = Client::new(options.clone())?;
    let results = client.waiting("results", InboxSeq(0), true)?.images;
    let result = results.iter().find(|image| image.name == "acme.png").unwrap();
    assert_eq!(["customer", "lens.mm", "score", "ok"].map(|key| result.details.label(key)), [None, Some("8.0"), Some("7"), Some("true")]);
    assert_eq!(client.peek("results", result.seq, 0)?, b"ACME");
    Ok(())
}

fn save_and_erase(site: &Site, options: &Options) -> Checked {
    let mut client = Client::new(options.clone())?;
    let acme = of_customer("acme");
    let found = client.find_in_all(&acme)?.images;
    assert_eq!((found.len(), found[0].receivers.len(), client.family_of(&found)?.len()), (1, 2, 3));
    assert!(client.sealed_inboxes("")?.is_empty());

    let mut rule = RouteRule::to(["review"]);
    rule.labels = acme.details.clone();
    client.change_route("line", |route| _ = route.add(&rule))?;
    let missed = Query::of("gallery").missed_by(&client.route("line")?.unwrap(), "review");
    assert_eq!(Vec::from_iter(client.find_first(&missed, 10)?.iter().map(|image| image.image)), [found[0].image]);

    let export = Export::open(&site.path("set"), Some("{origin}/{path}".parse()?), true)?;
    assert!(export.keep(&found[0], &mut File::open(site.path("acme.png"))?)?.ends_with("camera/acme.png"));
    assert_eq!(fs::read(site.path("set/camera/acme.png"))?, b"acme");
    assert!(site.path("set/camera/acme.png.json").exists());

    assert_eq!(client::order_of(&acme)?, "--everywhere --label customer=acme");
    assert!(client::order_of(&Query::everywhere()).is_err());
    let copies = client.plan_erasure(&acme, Reach::Copies)?;
    assert_eq!((copies.pictures(), copies.places().count(), copies.remaining().count()), (1, 2, 2));
    let mut erasure = client.plan_erasure(&acme, Reach::Derived)?;
    while erasure.left() > 0 {
        client.continue_erasure(&mut erasure)?;
    }
    assert_eq!((erasure.pictures(), erasure.is_everywhere(), erasure.kept().len(), erasure.linked().len()), (3, true, 0, 0));
    assert!(client.find_in_all(&acme)?.images.is_empty());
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
    let sizes = gateway::Sizes::of(4, 8 << 30).with_threads(3).with_body_memory(64 << 20);
    assert_eq!((sizes.threads(), sizes.body_memory_bytes()), (3, 64 << 20));
    let _running = gateway::serve_with(TcpListener::bind(site.address("door"))?, gateway, gateway::Settings::sized(options, sizes))?;
    site.run("> GET ${@door}/v1/inboxes/gallery/2\n status 200\n says other");
    Ok(())
}

async fn on_tokio(options: &Options) -> Checked {
    let mut client = AsyncClient::new(options.clone())?;
    let found = client.find_to_erase(&of_customer("other")).await?.images;
    let mut erasure = client.plan_erasure_of(&found, "request 17", Reach::Copies).await?;
    while erasure.left() > 0 {
        client.continue_erasure(&mut erasure).await?;
    }
    let trail = client.audit().await?;
    let erasures = trail.events.iter().filter(|event| event.action == "erase" && event.by.is("anonymous"));
    let erasures = Vec::from_iter(erasures.map(|event| (event.detail.as_str(), event.images)));
    assert_eq!(erasures, [("--derived --everywhere --label customer=acme", 3), ("request 17", 1)]);
    Ok(())
}
