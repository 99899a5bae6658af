//! A program that uses what e34648de added to the Rust client, the gateway and the library `watch`.

use std::fs;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use client::health::Health;
use client::shell::replay_plan::ReplayPlan;
use client::{AsyncClient, Client, ClientError, Description, Details, DirectoryInbox, Image, Options, Query, RawBatch, Reach, Reason, Sender, TakingBack, Worker};
use proto::error::Refusal;
use proto::grants::Grant;
use proto::ids::{CoreId, InboxSeq};
use proto::timelines::Witness;

use crate::script::Site;

type Checked = Result<(), Box<dyn std::error::Error>>;

const LONG: Duration = Duration::from_secs(60);

const NODE: &str = "\
= HELIO_NODES ${@client}
& node helio node --id 1 --data d1 --client ${@client} --peer ${@peer} --http off --cores 1 --segment-bytes 1M
$ helio cluster upgraded; helio register gallery --retain-for 7d; helio register records review --pool --lease 10m --retain-for 7d
    soon
$ helio route add line --label defect=true --to gallery,records
";

pub fn run(mut site: Site) -> Checked {
    site.run(NODE);
    let options = Options::new([site.address("client")]);
    without_a_cluster()?;
    send(&options)?;
    take_batches(&options)?;
    review(&mut site, &options)?;
    skip(&mut site, &options)?;
    ask_one_node(&options)?;
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(on_tokio(&options))
}

fn defect(value: &str) -> Details {
    Details::default().with_label("defect", value).unwrap()
}

fn without_a_cluster() -> Checked {
    assert!(defect("True").has_booleans() && defect("True").has_labels_of(&defect("true")));
    assert!(!defect("True").has_exact_labels_of(&defect("true")));
    assert_eq!(Vec::from_iter(defect("True").other_spellings()), [defect("true")]);

    let pattern: watch::PathLabels = "{verdict:pass|fail}.jpg".parse()?;
    assert_eq!(pattern.add_as_in_path(Details::default(), "FAIL.jpg")?.label("verdict"), Some("FAIL"));

    let grant = Grant { receive: vec!["own".to_owned()], ..Grant::default() }.with_reading(&["line-*".to_owned()], true);
    assert_eq!((Vec::from_iter(grant.receiving()), Vec::from_iter(grant.reading())), (vec!["own"], vec!["line-*"]));
    assert!(grant.may_audit() && grant.may_read("line-3") && grant.may_receive("own") && !grant.may_receive("line-3"));
    Ok(())
}

fn send(options: &Options) -> Checked {
    let sender = Sender::connect(options.clone(), "camera")?;
    let image = |value: &str| {
        let description = Description::new("a.png", defect(value)).unwrap();
        Image::from_bytes(value.into(), "a.png").description(description)
    };
    for value in ["true", "True"] {
        sender.send(image(value).to(["line"]))?;
    }
    assert_eq!(sender.send(image("false").to(["line"])).unwrap_err().reason(), Some(Reason::Unrouted));
    sender.send(image("none").to(["review"]))?;

    let mut client = Client::new(options.clone())?;
    assert_eq!(client.route("line")?.unwrap().case_misses_of(0), 0);
    assert_eq!(client.inbox("absent").unwrap_err().reason(), None);
    let query = Query::of("gallery");
    let mut plan = ReplayPlan::of_search(query.clone(), None);
    while let Some(search) = plan.search.clone() {
        plan.on_page(&client.find(&search)?, InboxSeq(0));
    }
    assert_eq!((plan.batch(), plan.bytes, plan.left.count()), (vec![InboxSeq(1), InboxSeq(2)], 8, 2));
    assert_eq!(serde_json::to_string(&plan.left)?, "[[1,2]]");
    Ok(())
}

fn take_batches(options: &Options) -> Checked {
    let mut worker = Worker::open(options.clone(), "records")?;
    RawBatch::take(&mut worker, LONG)?.unwrap().give_back()?;
    let mut images = Vec::new();
    while images.len() < 2 {
        let mut batch = RawBatch::take(&mut worker, LONG)?.unwrap();
        assert!(batch.jobs().iter().all(|job| job.attempt == 1));
        images.extend(batch.read());
        batch.finish()?;
    }
    images.sort();
    assert_eq!(images, [b"True", b"true"]);
    assert!(worker.is_drained()?);
    Ok(())
}

fn review(site: &mut Site, options: &Options) -> Checked {
    let gateway = gateway::Gateway {
        options: options.clone(),
        spool: site.path("bodies"),
        names: Vec::new(),
        report: Arc::new(|| serde_json::json!({})),
        node: None,
        metrics: None,
    };
    fs::create_dir(site.path("bodies"))?;
    let settings = gateway::Settings::sized(options, gateway::Sizes::of(2, 4 << 30)).beside_node(Vec::new(), 1 << 20);
    let _running = gateway::serve_with(TcpListener::bind(site.address("door"))?, gateway, settings)?;

    let mut client = Client::new(options.clone())?;
    let pool = client.inbox("review")?;
    let seen = Witness::of(&client.waiting("review", InboxSeq(0), true)?.images[0]);
    let id = client::inbox_address_id(client.cluster(), client.restored(), pool.inbox);
    site.run(&format!("= ID {id}"));
    site.run("> PUT ${@door}/v1/pools/review/leases/00000000000000a1?inbox=${ID}&place=1&worker=anna\n status 200");
    site.run("> POST ${@door}/v1/pools/review/images/1/done?inbox=${ID}\n status 200");
    assert_eq!((client.undo(&pool, seen, "anna", None)?, client.undo(&pool, seen, "anna", None)?), (true, false));
    assert_eq!(client.peek("review", InboxSeq(2), 0)?, b"none");
    Ok(())
}

fn skip(site: &mut Site, options: &Options) -> Checked {
    site.run("$ helio register gaps; echo 1 >a.png; helio send a.png --to gaps; helio inbox gaps --out gaps");
    site.run("$ for n in 2 3 4; do helio send a.png --to gaps; done; helio drop gaps 3 --yes");
    let mut inbox = DirectoryInbox::open(options.clone(), "gaps", &site.path("gaps"))?;
    assert_eq!(inbox.receive(LONG)?.unwrap().head.seq, InboxSeq(4));
    assert_eq!(inbox.last_skipped(), Some(InboxSeq(2)..=InboxSeq(3)));
    Ok(())
}

fn ask_one_node(options: &Options) -> Checked {
    let mut client = Client::new(options.clone())?;
    client.set_repair_rate_min(1 << 20)?;
    let (address, cluster) = (&options.nodes[0], client.cluster());
    client::count_refusals(&[(Refusal::ImageTooLarge, 7)], address, None, cluster, LONG)?;
    let report = client::report_of(address, None, cluster, LONG)?;
    assert_eq!(report.condition.as_ref().unwrap().repair.unwrap().bytes_per_second_min, 1 << 20);
    let refused = Health::of(&[(report.status, report.condition)]).refused;
    assert!(refused.iter().any(|one| (one.refusal, one.times) == (Refusal::ImageTooLarge, 7)), "{refused:?}");

    let mut core = TakingBack::open(address, CoreId(0), None, cluster, LONG)?;
    assert_eq!((core.damaged()?, core.stranded()?, core.unconfirmed()?, core.repairing()?), (vec![], vec![], 0, 0));
    Ok(())
}

async fn on_tokio(options: &Options) -> Checked {
    let mut client = AsyncClient::new(options.clone())?;
    let mut query = Query::everywhere();
    query.details = defect("true");
    assert_eq!(client.count_other_spelling(&query).await?, 1);
    let erasure = client.plan_erasure(&query, Reach::Copies).await?;
    erasure.check_at_most(1)?;
    assert!(matches!(erasure.check_at_most(0), Err(ClientError::Refused { refusal: Refusal::BadRequest, .. })));
    Ok(())
}
