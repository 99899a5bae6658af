//! What only happens with several cores: images pass between the cores of a node, and each core has its own relays.

use std::fs;
use std::time::Duration;

use cluster::{Cluster, Ledger, Setup};
use heliograph::{Client, Routing, Rules, Sender, Worker, report_of};
use proto::client::NodeStatus;
use proto::ring::{core_of, first_serving_core, serving_core};

use crate::setup::{
    TIMEOUT, hand_over, helio_words, link_words, receive_and_check, register, send, settle, shaped, start,
};

/// Names of receivers, so many that each serving core of a node is the home of some.
fn receivers(count: usize, cores: u16) -> Vec<String> {
    let names: Vec<String> = (0..count).map(|number| format!("r{number}")).collect();
    let is_home = |core| names.iter().any(|name| serving_core(name, cores).0 == core);
    assert!((first_serving_core(cores).0..cores).all(is_home), "{names:?}");
    names
}

/// Receives for all names at once.
fn receive_all(cluster: &Cluster, ledger: &Ledger, receivers: &[&str]) {
    std::thread::scope(|scope| {
        for receiver in receivers {
            scope.spawn(move || receive_and_check(cluster, ledger, receiver));
        }
    });
}

/// Sends images to a new pool. A worker must get each one once, with its bytes.
fn check_pool(cluster: &Cluster, images: usize) {
    let options = cluster.options(Routing::Home, TIMEOUT);
    let mut client = Client::new(options.clone()).unwrap();
    client.configure("detect", true, Rules::default(), "").unwrap();
    let sender = Sender::connect(options.clone(), "camera").unwrap();
    let mut ledger = Ledger::new();
    let in_flight: Vec<_> =
        (0..images).map(|image| hand_over(&sender, &mut ledger, &format!("{image:03}"), &["detect"], 20_000)).collect();
    for in_flight in in_flight {
        drop(settle(in_flight, &mut ledger).unwrap());
    }

    let mut seen = Vec::new();
    let mut worker = Worker::open(options, "detect").unwrap();
    let worked = worker.run_until_idle(Duration::from_millis(200), |job, bytes| {
        seen.push((job.head.name.clone(), bytes.to_vec()));
        Ok(None)
    });
    worked.unwrap();
    seen.sort();
    let sent: Vec<_> = ledger.sent().iter().map(|sent| (sent.name.clone(), sent.bytes.to_vec())).collect();
    assert!(seen == sent, "{:?}", Vec::from_iter(seen.iter().map(|(name, _)| name)));
    assert_eq!(client.inbox("detect").unwrap().images, 0);
}

/// The node is alone, so all holders are its own cores.
#[test]
fn pool_on_four_cores_accepts_and_hands_out_every_image() {
    check_pool(&start(Setup { nodes: 1, cores: 4, ..shaped() }, &[]), 40);
}

/// For some receivers, the last copy is then on another core of their own node.
#[test]
fn every_receiver_gets_its_images_after_one_of_three_nodes_with_four_cores_is_lost() {
    let mut cluster = start(Setup { nodes: 3, cores: 4, ..shaped() }, &[]);
    let names = receivers(24, 4);
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    register(&cluster, &names);
    let sender = cluster.camera(Routing::Home);
    let mut ledger = Ledger::new();
    let receipts: Vec<_> = (0..5).map(|image| send(&sender, &mut ledger, &image.to_string(), &names, 20_000)).collect();
    cluster.kill(receipts[0].holders[0].address.node.0).unwrap();
    receive_all(&cluster, &ledger, &names);
    cluster.check_alive().unwrap();
}

/// The senders' names spread their images over the outboxes, and so over the cores.
#[test]
fn link_from_a_node_with_eight_cores_carries_each_image_once_across_restarts() {
    const CAMERAS: usize = 24;
    let mut west = start(Setup { nodes: 1, cores: 8, ..shaped() }, &[]);
    let east = start(shaped(), &[]);
    register(&east, &["gallery"]);
    let nodes = west.address(1).client.clone();
    helio_words(&nodes, &format!("link add east {}", link_words(&east))).ok();
    register(&west, &["gallery@east"]);
    let mut ledgers: Vec<Ledger> = (0..CAMERAS).map(|_| Ledger::new()).collect();
    for round in 0..3 {
        let mut in_flight = Vec::new();
        for (camera, ledger) in ledgers.iter_mut().enumerate() {
            let sender = Sender::connect(west.options(Routing::Any, TIMEOUT), &format!("camera-{camera}")).unwrap();
            let name = |image| format!("{camera}-{round}-{image}");
            let images =
                (0..=camera % 3).map(|image| hand_over(&sender, ledger, &name(image), &["gallery@east"], 3000));
            let images: Vec<_> = images.collect();
            in_flight.push((sender, images));
        }
        for ((_sender, images), ledger) in in_flight.into_iter().zip(&mut ledgers) {
            for image in images {
                drop(settle(image, ledger).unwrap());
            }
        }
        match round {
            0 => west.kill(1).unwrap(),
            1 => assert!(west.stop(1).unwrap().success(), "{}", west.log_tail(1, 5)),
            _ => break,
        }
        west.bring_up(1, &[]);
    }

    let count = ledgers.iter().map(|ledger| ledger.sent().len()).sum();
    west.until_status(1, "the outboxes are empty", |status| status.undelivered == 0);
    let received = cluster::receive(east.options(Routing::Any, TIMEOUT), "gallery", count, TIMEOUT).unwrap();
    for (camera, ledger) in ledgers.iter().enumerate() {
        let own = received.iter().filter(|image| image.name.starts_with(&format!("{camera}-")));
        let found: Vec<_> = own.map(|image| (&image.name, &image.bytes)).collect();
        let sent: Vec<_> = ledger.sent().iter().map(|sent| (&sent.name, &*sent.bytes)).collect();
        assert!(found == sent, "camera {camera}: {:?}", Vec::from_iter(found.iter().map(|(name, _)| name)));
    }
    assert!(!fs::read_to_string(west.log_path(1)).unwrap().contains("panicked"));
}

#[test]
fn nodes_with_one_four_and_eight_cores_serve_a_pool_and_survive_the_loss_of_each() {
    let mut cluster = start(Setup { nodes: 3, first_cores: vec![1, 4, 8], ..shaped() }, &[]);
    assert_eq!([1, 2, 3].map(|number| cluster.status(number).unwrap().cores.len()), [1, 4, 8]);
    check_pool(&cluster, 60);
    let names = receivers(32, 8);
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    register(&cluster, &names);
    for victim in cluster.numbers() {
        let mut ledger = Ledger::new();
        let sender = Sender::connect(cluster.options_of(victim, TIMEOUT), "camera").unwrap();
        send(&sender, &mut ledger, &format!("{victim}-all"), &names, 1_100_000);
        for name in &names {
            send(&sender, &mut ledger, &format!("{victim}-{name}"), &[name], 3000);
        }
        cluster.kill(victim).unwrap();
        receive_all(&cluster, &ledger, &names);
        cluster.bring_up(victim, &[]);
    }
}

#[test]
fn small_images_reach_the_leader_in_batches_and_leave_core_0_alone() {
    const IMAGES: usize = 200;
    let cluster = start(Setup { nodes: 3, cores: 4, ..shaped() }, &[]);
    let NodeStatus { leader, ring, cluster: id, .. } = cluster.status(1).unwrap();
    let is_wanted = |name: &String| ring.home(name).unwrap().node != leader && core_of(name, 4).0 == 0;
    let name = (0..).map(|number| format!("r{number}")).find(is_wanted).unwrap();
    register(&cluster, &[&name]);
    let options = cluster.options(Routing::Home, TIMEOUT);
    let frames = || {
        let report = report_of(&cluster.address(leader.0).client, options.key.as_ref(), id, TIMEOUT).unwrap();
        report.condition.frames as usize
    };
    let sender = Sender::connect(options.clone(), "camera").unwrap();
    let mut ledger = Ledger::new();
    // Alone, each would take four. On a slow machine late requests are repeated alone, so one good burst is enough.
    let mut counts = Vec::new();
    while !counts.last().is_some_and(|count| (1..2 * IMAGES).contains(count)) {
        assert!(counts.len() < 10, "frames of each burst: {counts:?}");
        let before = frames();
        let burst = counts.len();
        let begin = |image| hand_over(&sender, &mut ledger, &format!("{burst}{image:03}"), &[&name], 1000);
        let in_flight: Vec<_> = (0..IMAGES).map(begin).collect();
        for in_flight in in_flight {
            drop(settle(in_flight, &mut ledger).unwrap());
        }
        counts.push(frames() - before);
    }
    assert!((1..=3).all(|node| cluster.status(node).unwrap().cores[0].image_bytes == 0));
    receive_and_check(&cluster, &ledger, &name);
}
