//! One name uses all cores: the main paths on nodes with four cores and keys, and nodes that get more cores.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use cluster::address::{free_ports, own_address};
use cluster::{Cluster, Ledger, Setup, Shape};
use heliograph::connecting::actions::SessionFailure;
use heliograph::{ClientError, Inbox, ProbeLoad, ProbePlan, Routing, Sender, Worker};
use proto::client::CoreSelector;
use proto::ids::CoreAddress;

use crate::setup::{HELIO, TIMEOUT, helio_words, receive_and_check, register, send, start, wait_enabled};

const CAMERAS: usize = 12;

fn setup(nodes: u64, cores: u16) -> Setup {
    Setup { nodes, cores, makes_keys: true, checks_discards: true, ..Setup::from_shape(HELIO, Shape::PLAIN) }
}

fn cameras(cluster: &Cluster) -> Vec<Sender> {
    let connect = |number| Sender::connect(cluster.options(Routing::Home, TIMEOUT), &format!("camera-{number}"));
    (0..CAMERAS).map(|number| connect(number).unwrap()).collect()
}

/// Each camera sends one image. Returns how many of them each core stores.
fn round(cameras: &[Sender], ledger: &mut Ledger, to: &str, length: usize) -> BTreeMap<CoreAddress, usize> {
    let mut stored = BTreeMap::new();
    for camera in cameras {
        let receipt = send(camera, ledger, &format!("{to}-{:03}", ledger.sent().len()), &[to], length);
        for holder in receipt.holders.iter() {
            *stored.entry(holder.address).or_default() += 1;
        }
    }
    stored
}

fn cores_in(stored: &BTreeMap<CoreAddress, usize>) -> Vec<u16> {
    Vec::from_iter(stored.keys().map(|address| address.core.0).collect::<BTreeSet<_>>())
}

#[test]
fn cameras_of_one_inbox_pool_or_route_use_all_data_cores() {
    let cluster = start(setup(3, 4), &[]);
    let nodes = cluster.address(1).client.clone();
    for words in ["register archive", "register detect --pool", "route add line --to detect"] {
        helio_words(&nodes, words).ok();
    }
    for number in cluster.numbers() {
        helio_words(&cluster.address(number).client, "route list").ok(); // Then this node knows them.
    }
    let mut archived = Ledger::new();
    let staying = cameras(&cluster);
    assert_eq!(cores_in(&round(&staying, &mut archived, "archive", 20_000)), [1, 2, 3]);
    let large = round(&staying, &mut archived, "archive", 1_100_000);
    assert!(large.keys().all(|address| address.core.0 != 0) && cores_in(&large).len() > 1, "{large:?}");
    receive_and_check(&cluster, &archived, "archive");

    let mut pooled = Ledger::new();
    for to in ["detect", "line"] {
        assert_eq!(cores_in(&round(&cameras(&cluster), &mut pooled, to, 20_000)), [1, 2, 3], "{to}");
    }
    let mut seen = Vec::new();
    let mut worker = Worker::open(cluster.options(Routing::Home, TIMEOUT), "detect").unwrap();
    let worked = worker.run_until_idle(Duration::from_millis(200), |job, bytes| {
        seen.push((job.head.name.clone(), bytes.to_vec()));
        Ok(None)
    });
    worked.unwrap();
    seen.sort();
    assert!(seen.into_iter().eq(pooled.sent().iter().map(|sent| (sent.name.clone(), sent.bytes.to_vec()))));
}

#[test]
fn receiver_among_many_cameras_ends_the_one_before_it_and_stops_no_upload_by_stalling() {
    let cluster = start(setup(1, 4), &[]);
    register(&cluster, &["archive"]);
    let cameras = cameras(&cluster);
    let mut ledger = Ledger::new();
    round(&cameras, &mut ledger, "archive", 1000);
    let open = || Inbox::open(cluster.options(Routing::Any, TIMEOUT), "archive").unwrap();
    let mut newest = open();
    // Each finds another core to have the fewest connections than the one before it.
    for _ in 0..4 {
        let mut older = std::mem::replace(&mut newest, open());
        let error = std::iter::from_fn(|| older.receive(TIMEOUT).transpose()).find_map(Result::err);
        assert!(matches!(error, Some(ClientError::Session(SessionFailure::Superseded { .. }))), "{error:?}");
    }
    for _ in 0..12 {
        drop(round(&cameras, &mut ledger, "archive", 1 << 20));
    }
    drop(newest);
    receive_and_check(&cluster, &ledger, "archive");
}

#[test]
fn gateway_reaches_its_own_node_without_tcp_and_that_judges_each_token() {
    let mut cluster = Cluster::prepare(setup(1, 4)).unwrap();
    let http = SocketAddr::from((own_address(), free_ports(own_address(), 1).unwrap()[0]));
    cluster.bring_up(1, &["--http", &http.to_string()]);
    wait_enabled(&mut cluster, 1);
    register(&cluster, &["archive"]);
    let bytes = cluster::ledger::bytes_of(1, 3_000_000);
    let upload = |token: &str, camera: usize| {
        let line = format!("POST /v1/images?from=camera-{camera}&to=archive&name=a.jpg");
        let body = &bytes[..if camera == 0 { bytes.len() } else { 100 }];
        cluster::http::ask(http, &line, &[("Authorization", &format!("Bearer {token}"))], body).unwrap().status
    };
    let token = cluster.token().unwrap().unwrap();
    for camera in 0..CAMERAS {
        assert_eq!(upload(&token, camera) / 100, 2);
    }
    assert!(matches!(upload(&"0".repeat(64), 1), 401 | 403));

    let SocketAddr::V4(port) = cluster.address(1).client.parse().unwrap() else { panic!("tests use IPv4") };
    let established = format!(" {:08X}:{:04X} 01 ", u32::from_ne_bytes(port.ip().octets()), port.port());
    let _control = Sender::connect(cluster.options(Routing::Any, TIMEOUT), "native").unwrap();
    let by_tcp = fs::read_to_string("/proc/net/tcp").unwrap().matches(&established).count();
    let all: u64 = cluster.status(1).unwrap().cores.iter().map(|core| core.connections).sum();
    assert!((1..CAMERAS).contains(&by_tcp) && all > CAMERAS as u64, "{by_tcp} of {all} connections");
    let received = cluster::receive(cluster.options(Routing::Any, TIMEOUT), "archive", CAMERAS, TIMEOUT).unwrap();
    assert!(received[0].bytes == *bytes);
}

#[test]
fn administrator_measures_commits_without_a_rate_limit() {
    let cluster = start(setup(1, 4), &[]);
    let mut load = ProbeLoad::connect(&cluster.options(Routing::Any, TIMEOUT), CoreSelector::Any).unwrap();
    let plan = ProbePlan { in_flight: 64, payload_bytes: 100, duration: TIMEOUT, count_max: Some(2000) };
    let report = load.run(&plan, |_| {}).unwrap();
    assert_eq!((report.committed, report.refused), (2000, 0));
}

fn restart_with(cluster: &mut Cluster, number: u64, cores: u16) {
    cluster.bring_up(number, &["--cores", &cores.to_string()]);
    cluster.until_all("all know its cores", |status| status.ring.members()[number as usize - 1].cores == cores);
}

#[test]
fn nodes_get_more_cores_by_a_restart_wherever_the_power_fails_and_never_fewer() {
    let mut cluster = start(Setup { drives: 2, ..setup(3, 2) }, &[]);
    register(&cluster, &["archive"]);
    let mut ledger = Ledger::new();
    round(&cameras(&cluster), &mut ledger, "archive", 20_000);
    let small_files = ["HELIOGRAPH", "identity"].map(|name| cluster.data_path(1).join(name));
    let former = small_files.each_ref().map(|path| fs::read(path).unwrap());
    for number in cluster.numbers() {
        cluster.kill(number).unwrap();
        let data = cluster.data_path(number);
        // The power of node 2 has failed after the folders, and that of node 3 after the marker.
        if number >= 2 {
            for drive in cluster.drive_paths(number).iter().chain([&data]) {
                for core in ["core-2", "core-3"].iter() {
                    fs::create_dir_all(drive.join(core)).unwrap();
                }
            }
        }
        if number == 3 {
            let marker = fs::read_to_string(data.join("HELIOGRAPH")).unwrap();
            fs::write(data.join("HELIOGRAPH"), marker.replace("cores 2", "cores 4")).unwrap();
        }
        restart_with(&mut cluster, number, 4);
    }
    assert_eq!(cores_in(&round(&cameras(&cluster), &mut ledger, "archive", 20_000)), [1, 2, 3]);

    assert!(cluster.stop(1).unwrap().success());
    let mut check_refusal = |expected: &str| {
        cluster.start_node(1).unwrap();
        assert_ne!(cluster.wait_ended(1, TIMEOUT).unwrap().code(), Some(0));
        let log = cluster.log_tail(1, 20);
        assert!(log.contains(expected) && !log.contains("panicked"), "{log}");
    };
    check_refusal("was made for `cores = 4`, not 2");
    fs::write(&small_files[0], &former[0]).unwrap();
    check_refusal("with 4 cores, but the marker");
    fs::write(&small_files[1], &former[1]).unwrap();
    check_refusal("has run with 4 cores");
    restart_with(&mut cluster, 1, 4);
    cluster.kill(2).unwrap();
    receive_and_check(&cluster, &ledger, "archive");
}
