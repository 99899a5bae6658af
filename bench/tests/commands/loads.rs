//! The modes, protocols and searches of `bench images` and `bench commit`.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use cluster::address::{free_ports, own_address};
use cluster::timeout::TIMEOUT;
use cluster::wait::until;
use cluster::{Cluster, NodeProcess, Setup};
use gateway::S3Secret;
use heliograph::{Client, Image, Query, Routing, Sender};
use serde_json::Value;
use tempfile::TempDir;

use crate::runs::{bench, check_failure, json_of};
use crate::{BENCH, keys};

/// A node of `helio` with keys, HTTP and S3, and the client's key that the manual makes.
struct Running {
    cluster: Cluster,
    http: SocketAddr,
    s3: SocketAddr,
    keys: TempDir,
}

impl Running {
    fn start() -> Running {
        let keys = keys::make(1).unwrap();
        let secret = keys.path().join("test-s3.secret");
        keys::write_secret(&secret, &S3Secret::new_text().unwrap()).unwrap();
        let secret = format!("--s3-secret={}", secret.display());
        let helio = Path::new(BENCH).with_file_name("helio").display().to_string();
        let mut setup = Setup::new(&helio);
        setup.nodes = 1;
        setup.has_history = true;
        setup.keys = Some(keys.path().to_owned());
        let mut cluster = Cluster::prepare(setup).unwrap();
        let host = own_address();
        let ports = free_ports(host, 2).unwrap();
        let [http, s3] = [0, 1].map(|at| SocketAddr::new(host, ports[at]));
        cluster.start_node_with(1, &[&format!("--http={http}"), &format!("--s3={s3}"), &secret]).unwrap();
        cluster.wait_ready(TIMEOUT).unwrap();
        let running = Running { cluster, http, s3, keys };
        let words = "keys client bench --send-as bench* --receive bench-* --s3 --out bench.pem";
        cluster::run(running.helio(words).arg(secret)).ok();
        running
    }

    fn helio(&self, words: &str) -> Command {
        let mut command = cluster::command(Path::new(BENCH).with_file_name("helio").to_str().unwrap());
        command.args(words.split(' ')).current_dir(self.keys.path()).env("HELIO_KEY", "admin.pem");
        command.env("HELIO_NODES", &self.cluster.client_addresses()[0]).env("HELIO_KNOWN_CLUSTERS", "/dev/null");
        command
    }

    fn bench(&self, words: &str) -> Command {
        let mut command = bench(self.keys.path(), words);
        let key = if words.starts_with("commit") { "admin.pem" } else { "bench.pem" };
        command.args(["--nodes", &self.cluster.client_addresses()[0]]).env("HELIO_KEY", key);
        command
    }
}

/// The samples of the series `accepted`, `delivered` and `received`, of a run whose audit is good.
fn counts(result: &Value) -> [u64; 3] {
    let step = &result["steps"][0];
    assert_eq!(step["audit"]["good"], true, "{result}");
    ["accepted", "delivered", "received"].map(|series| step[series]["count"].as_u64().unwrap())
}

#[test]
fn each_mode_works_through_each_protocol_and_leaves_the_cluster_healthy() {
    let running = Running::start();
    let http = format!("http --endpoints https://{}", running.http);
    let s3 = format!("s3 --endpoints https://{}", running.s3);
    for protocol in ["native", &http, &s3] {
        let run = |words: &str| {
            json_of(&mut running.bench(&format!("images --size 100..20K --json {words} --protocol {protocol}")))
        };
        let both = run("--in-flight 2 --receivers 2 --rate 40 --seconds 0.2");
        let sent = 8 - both["steps"][0]["unsent"].as_u64().unwrap();
        assert_eq!(counts(&both), [sent, sent, 0], "{both}");
        assert!(both["baseline"].is_null() && both["steps"][0]["ceiling_per_second"].is_null(), "{both}");

        let received = run("--mode receive --backlog 6");
        assert_eq!(counts(&received), [0, 0, 6]);
        let bytes = received["steps"][0]["received"]["bytes"].as_u64().unwrap();
        assert!(6 * 100 < bytes && bytes < 6 * (20 << 10), "{received}");

        let [accepted, delivered, backlog] = counts(&run("--mode drain --backlog 20 --in-flight 2"));
        assert!(accepted == delivered && backlog == 20, "{accepted} {delivered} {backlog}");

        // On a busy machine, a short run may end before its second image.
        let send = |seconds| run(&format!("--mode send --backlog 1 --in-flight 2 --seconds {seconds}"));
        let alone = [0.2, 2.0, 20.0].into_iter().map(send).find(|result| result["steps"][0]["ended_early"] == true);
        assert_eq!(counts(&alone.expect("it never ended at its backlog")), [1, 0, 0]);
    }
    let status = cluster::run(running.helio("status")).stdout;
    assert!(status.contains("healthy") && !status.contains("refused"), "{status}");
    assert!(!cluster::run(running.helio("list")).ok().stdout.contains("bench-"));

    let mut administrator = running.bench(&format!("images --protocol {http}"));
    check_failure(administrator.env("HELIO_KEY", "admin.pem"), 1, "need a client's key");
}

#[test]
fn started_nodes_serve_s3_with_keys_and_history() {
    let dir = tempfile::tempdir().unwrap();
    let result = json_of(&mut bench(dir.path(), "images --protocol s3 --mode drain --backlog 9 --in-flight 3 --json"));
    assert!(result["shape"]["keys"] == true && result["shape"]["history"] == true, "{result}");
    assert_eq!(counts(&result)[2], 9);
}

#[test]
fn search_reports_the_highest_rate_that_kept_the_bound() {
    let running = Running::start();
    for (words, series) in [("commit", "latency"), ("images --size 1K", "accepted")] {
        let words = format!("{words} --in-flight 1 --seconds 0.1 --json --p99-below");
        let result = json_of(&mut running.bench(&format!("{words} 1m")));
        let steps = result["steps"].as_array().unwrap();
        assert!(steps[0]["rate"].is_null() && steps.len() > 1, "{result}");
        let kept = steps[1..].iter().filter(|step| step["unsent"] == 0 && step[series]["count"] != 0);
        assert_eq!(kept.map(|step| step["rate"].as_u64()).max().unwrap(), result["search"]["rate"].as_u64());
    }
    // No commit takes a microsecond.
    let result = json_of(&mut running.bench("commit --in-flight 1 --seconds 0.05 --json --p99-below 0.001ms"));
    let lowest = result["steps"].as_array().unwrap().iter().filter_map(|step| step["rate"].as_u64()).min();
    assert!(result["search"]["rate"].is_null() && result["search"]["failed_rate"].as_u64() == lowest, "{result}");
    check_failure(&mut running.bench("commit --via any"), 1, "needs a follower");
}

#[test]
fn interrupted_run_empties_its_pool_of_its_own_images_only() {
    let running = Running::start();
    let options = running.cluster.options(Routing::Home, TIMEOUT);
    let mut client = Client::new(options.clone()).unwrap();
    let words = format!("images --size 1K --protocol s3 --endpoints https://{}", running.s3);
    // A backlog comes through the native protocol, and other images through S3.
    for (mode, waiting, is_shared) in
        [("--seconds 1h --in-flight 8", 1, false), ("--mode receive", 300, false), ("--mode receive", 5, true)]
    {
        let mut process = NodeProcess::spawn(&mut running.bench(&format!("{words} {mode}"))).unwrap();
        let mut pools = Vec::new();
        until("images wait", || {
            pools = client.inboxes("bench-", "").unwrap().inboxes;
            pools.iter().any(|pool| pool.images >= waiting)
        });
        if is_shared {
            let sender = Sender::connect(options.clone(), "camera").unwrap();
            sender.send(Image::from_bytes(vec![1], "cat.png").to([&pools[0].name])).unwrap();
        }
        process.interrupt().unwrap();
        process.wait(TIMEOUT).unwrap().unwrap();
        let left = client.find_first(&Query::of(&pools[0].name), 10_000).ok();
        let cameras = left.map(|left| left.iter().filter(|image| image.sender == "camera").count());
        assert_eq!(cameras, is_shared.then_some(1));
    }
}

#[test]
fn wrong_port_or_key_is_named_and_leaves_no_name() {
    let running = Running::start();
    let client_port = running.cluster.client_addresses().remove(0);
    for (protocol, address, text) in [
        ("s3", running.http.to_string(), "the port for HTTP: give --endpoints the port that the nodes open with --s3"),
        ("http", running.s3.to_string(), "the port for S3: give --endpoints the port that the nodes open with --http"),
        ("http", client_port, "closed the connection. Check that it serves https"),
    ] {
        for mode in ["--size 1K", "--size 1K --mode receive --backlog 5"] {
            let words = format!("images {mode} --protocol {protocol} --endpoints https://{address}");
            check_failure(&mut running.bench(&words), 1, text);
        }
    }
    let words = "keys client bench-limited --send-as bench* --receive bench-* --no-manage --s3 --out limited.pem";
    cluster::run(running.helio(words).arg("--s3-secret=test-s3.secret")).ok();
    let mut limited = running.bench(&format!("images --protocol s3 --endpoints https://{}", running.s3));
    check_failure(limited.env("HELIO_KEY", "limited.pem"), 1, "pools that S3 needs would stay");
    assert!(!cluster::run(running.helio("list")).ok().stdout.contains("bench-"));
}
