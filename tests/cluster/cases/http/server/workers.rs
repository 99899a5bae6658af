//! An operator sees which worker is slow: with the command, over HTTP and in the metrics.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use cluster::NodeProcess;
use cluster::keyring::token_in;
use heliograph::{Client, Image, Options, Routing, Sender};
use serde_json::{Value, json};

use super::fixture::{Fixture, until};
use crate::setup::{HELIO, TIMEOUT};

/// Three nodes with keys, and the pool `detect`.
fn fixture() -> Fixture {
    let fixture = Fixture::start(3, |_| vec!["--metrics-inboxes=100".to_owned()]);
    fixture.helio(&["register", "detect", "--pool", "--attempts=100", "--retry-after=10ms"]).ok();
    fixture
}

fn options(fixture: &Fixture) -> Options {
    fixture.cluster.options(Routing::Any, TIMEOUT)
}

fn start(fixture: &Fixture, log: &str, words: &[&str]) -> NodeProcess {
    let mut command = fixture.cluster.client_command(HELIO);
    NodeProcess::start(command.args(words).current_dir(fixture.cluster.folder()), &fixture.cluster.folder().join(log))
        .unwrap()
}

fn send(fixture: &Fixture, images: usize) {
    let sender = Sender::connect(options(fixture), "camera").unwrap();
    (0..images).for_each(|_| _ = sender.send(Image::from_bytes(b"cat".to_vec(), "cat.png").to(["detect"])).unwrap());
}

/// The status and the body, at a node and with a client's key.
fn ask(fixture: &Fixture, number: u64, key: &str, line: &str) -> (u16, String) {
    let bearer = format!("Bearer {}", token_in(fixture.file(&format!("{key}.pem"))).unwrap());
    let answer =
        cluster::http::ask(fixture.endpoints[number as usize - 1], line, &[("Authorization", &bearer)], b"").unwrap();
    (answer.status, String::from_utf8(answer.body).unwrap())
}

fn listed(fixture: &Fixture) -> Value {
    serde_json::from_str(&fixture.helio(&["workers", "detect", "--json"]).ok().stdout).unwrap()
}

/// A figure of a worker; 0 if it has none.
fn figure(pool: &Value, name: &str, field: &str) -> f64 {
    let worker = pool["workers"].as_array().unwrap().iter().find(|worker| worker["name"] == name);
    worker.and_then(|worker| worker[field].as_f64()).unwrap_or(0.0)
}

/// Its values at the nodes that report it.
fn metric(fixture: &Fixture, name: &str) -> Vec<f64> {
    let head = format!("heliograph_pool_{name}{{inbox=\"detect\"}} ");
    let value = |page: String| page.lines().find_map(|line| line.strip_prefix(&head)?.parse().ok());
    fixture
        .cluster
        .running()
        .into_iter()
        .filter_map(|number| value(ask(fixture, number, "camera", "GET /metrics").1))
        .collect()
}

/// Runs `checks` while a camera sends up to ten images a second.
fn with_camera(options: Options, checks: impl FnOnce()) {
    struct Stop<'a>(&'a AtomicBool);
    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Release);
        }
    }
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            let sender = Sender::connect(options, "camera").unwrap();
            while !is_over.load(Ordering::Acquire) {
                sender.send(Image::from_bytes(b"cat".to_vec(), "cat.png").to(["detect"])).unwrap();
                thread::sleep(Duration::from_millis(100));
            }
        });
        let _stop = Stop(&is_over);
        checks();
    });
}

#[test]
fn slow_worker_is_named_at_every_node_and_after_a_change_of_leader() {
    let mut fixture = fixture();
    until("the leader reports a pool without jobs", || metric(&fixture, "jobs_total") == [0.0]);
    let _workers = [("quick", "true"), ("slow", "sleep 2"), ("broken", "false")].map(|(name, script)| {
        start(&fixture, name, &["work", "detect", "--follow", "--name", name, "--", "sh", "-c", script])
    });
    let has_figures = |pool: &Value| figure(pool, "slow", "finished") >= 2.0 && figure(pool, "quick", "finished") > 9.0;
    let check = |pool: &Value| {
        assert_eq!(pool["workers"][0]["name"], "slow", "{pool}");
        // The leader sees a job through its records, so it may find a few milliseconds less.
        assert!((1900.0..4000.0).contains(&figure(pool, "slow", "job_ms")), "{pool}");
        assert!(figure(pool, "quick", "job_ms") < 1000.0, "{pool}");
        // Its first job may have begun before the span.
        let jobs_max = 1.0 + figure(pool, "slow", "span_ms") / 1900.0;
        let rate_max = 1000.0 * jobs_max / figure(pool, "slow", "span_ms");
        assert!((0.05..=rate_max).contains(&figure(pool, "slow", "per_second")), "{pool}");
        assert!(figure(pool, "quick", "per_second") > figure(pool, "slow", "per_second"), "{pool}");
        assert_eq!(figure(pool, "slow", "failures") + figure(pool, "broken", "finished"), 0.0, "{pool}");
        for rate in ["in_per_second", "out_per_second"] {
            assert!((0.5..15.0).contains(&pool[rate].as_f64().unwrap()), "{pool}");
        }
    };
    with_camera(options(&fixture), || {
        until("all have worked", || has_figures(&listed(&fixture)));
        check(&listed(&fixture));
        assert!(figure(&listed(&fixture), "broken", "failures") > 0.0);
        for number in 1..=3 {
            check(&serde_json::from_str(&ask(&fixture, number, "camera", "GET /v1/pools/detect/workers").1).unwrap());
        }
        let said = fixture.helio(&["workers", "detect"]).ok().stdout;
        assert!(said.contains(" images/s in, ") && said.lines().nth(2).unwrap().starts_with("slow "), "{said}");
        let least = [("jobs_total", 12.0), ("job_seconds_total", 4.0), ("job_failures_total", 1.0)];
        for (name, least) in least.into_iter().chain([("slowest_job_seconds", 1.9)]) {
            let found = metric(&fixture, name);
            assert!(found.len() == 1 && found[0] >= least, "{name}: {found:?}");
        }

        let leader = fixture.cluster.wait_leader(TIMEOUT).unwrap();
        fixture.cluster.kill(leader.0).unwrap();
        // The election prolongs a job of each, so the means need some more.
        until("the next leader has measured", || {
            let pool = listed(&fixture);
            has_figures(&pool) && figure(&pool, "slow", "finished") >= 4.0
        });
        check(&listed(&fixture));
        assert_eq!(metric(&fixture, "jobs_total").len(), 1);
    });
}

#[test]
fn job_time_leaves_out_the_wait_behind_prefetched_images() {
    let fixture = fixture();
    send(&fixture, 120);
    let mut worker = heliograph::Worker::open(options(&fixture), "detect").unwrap().with_name("ahead").unwrap();
    let mut client = Client::new(options(&fixture)).unwrap();
    let began = std::time::Instant::now();
    let mut leased_max = 0;
    thread::scope(|scope| {
        let working = scope.spawn(|| {
            worker.run_until_idle(Duration::from_millis(100), |_, _| {
                thread::sleep(Duration::from_millis(20));
                Ok(None)
            })
        });
        while !working.is_finished() {
            leased_max = leased_max.max(figure(&listed(&fixture), "ahead", "leased") as u64);
        }
    });
    let pool = client.pool_activity("detect").unwrap();
    let mean = began.elapsed() / 120;
    assert!(leased_max > 3, "it has not leased ahead");
    assert_eq!((pool.arrived, pool.finished, pool.workers[0].finished), (120, 120, 120));
    assert!((Duration::from_millis(20)..mean).contains(&pool.workers[0].job_time().unwrap()), "{mean:?}: {pool:?}");
}

#[test]
fn workers_over_http_are_listed_as_text_and_only_to_keys_that_may_read_the_pool() {
    let fixture = fixture();
    send(&fixture, 2);
    for (number, who) in [(1, "worker=%E2%80%AEgpu%22"), (2, "")] {
        let line = format!("PUT /v1/pools/detect/leases/{number:016x}?{who}");
        assert_eq!(ask(&fixture, number, "camera", &line).0, 200);
    }
    let pool = listed(&fixture);
    let mut shown = Vec::from_iter(
        pool["workers"]
            .as_array()
            .unwrap()
            .iter()
            .map(|worker| json!([worker["name"], worker["state"], worker["leased"], worker["job_ms"]])),
    );
    shown.sort_by_key(Value::to_string);
    assert_eq!(shown, [json!(["\u{202e}gpu\"", "working", 1, null]), json!([null, "working", 1, null])]);
    let said = fixture.helio(&["workers", "detect"]).ok().stdout;
    assert!(said.contains("\\u202egpu\"") && said.contains("(others)"), "{said}");
    assert!(
        fixture
            .cluster
            .numbers()
            .iter()
            .all(|&number| !ask(&fixture, number, "camera", "GET /metrics").1.contains("gpu"))
    );

    for (key, right, status) in [("reader", "--read=detect", 200), ("sender", "--send-to=detect", 403)] {
        let file = fixture.file(&format!("{key}.pem"));
        fixture.helio(&["keys", "client", key, right, "--out", &file]).ok();
        assert_eq!(ask(&fixture, 1, key, "GET /v1/pools/detect/workers").0, status, "{key}");
        let options = Options { key: Some(heliograph::KeySource::File(file.into())), ..options(&fixture) };
        assert_eq!(Client::new(options).unwrap().pool_activities().unwrap().len(), usize::from(status == 200), "{key}");
    }
    assert_eq!(ask(&fixture, 1, "camera", "GET /v1/pools/nobody/workers").0, 404);
    assert_eq!(ask(&fixture, 1, "camera", "GET /v1/pools/gallery/workers").0, 400);
    fixture.helio(&["workers", "gallery"]).fails(3, "not a pool");
    fixture.helio(&["workers", "nobody"]).fails(3, "nobody");
}

/// It pauses after each small batch, while images gather.
#[test]
fn archiver_that_keeps_up_with_a_camera_counts_as_a_worker() {
    let fixture = fixture();
    let folder = fixture.file("archive");
    fixture.helio(&["archive", "--create", &folder]).ok();
    let archiver = start(&fixture, "archiver", &["archive", "detect", "--to", &folder, "--follow"]);
    let mut client = Client::new(options(&fixture)).unwrap();
    with_camera(options(&fixture), || {
        until("it has archived some", || client.pool_activity("detect").unwrap().finished > 0);
        let counts = Vec::from_iter((0..40).map(|_| {
            thread::sleep(Duration::from_millis(170));
            client.inbox("detect").unwrap().receivers
        }));
        // An answer that calls a worker, and its next request, are a moment apart.
        assert!(counts.iter().filter(|count| **count == 0).count() <= 4, "{counts:?}");
        let pool = client.pool_activity("detect").unwrap();
        assert!(pool.workers.len() == 1 && pool.workers[0].job_time().is_some(), "{pool:?}");
        archiver.kill().unwrap();
        until("it counts no more", || client.inbox("detect").unwrap().receivers == 0);
    });
}
