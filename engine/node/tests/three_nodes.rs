//! Three whole nodes in this process, on loopback, with real files: the walk of an image through all parts.

#![allow(clippy::unwrap_used)]

mod harness;

use std::time::Duration;

use harness::timeout::TIMEOUT;
use harness::{Cluster, image, shape};
use heliograph::{Client, Image, Inbox, Options, Sender};

fn options(nodes: Vec<String>) -> Options {
    Options { deadline: Some(TIMEOUT), ..Options::new(nodes) }
}

fn receive(inbox: &mut Inbox) -> heliograph::Delivery {
    inbox.receive(TIMEOUT).unwrap().expect("an image within the time")
}

#[test]
fn images_of_all_sizes_cross_the_cluster_in_order_and_are_freed_after_acknowledgement() {
    let cluster = Cluster::start(shape().nodes);
    let nodes = cluster.client_addresses();
    let mut client = Client::new(options(nodes.clone())).unwrap();
    client.retain_by_default(Duration::ZERO).unwrap();
    client.register("alice").unwrap();
    client.register("bob").unwrap();
    let receivers = ["bob".to_owned()];
    let sizes = [1, 100, 4096, (1 << 20) - 1, 1 << 20, (1 << 20) + 1, 5 << 20];
    let sender = Sender::connect(options(nodes.clone()), "alice").unwrap();
    for (seed, &bytes) in sizes.iter().enumerate() {
        let receipt =
            sender.send(Image::from_bytes(image(seed as u64, bytes), &format!("{seed}.jpg")).to(&receivers)).unwrap();
        assert_eq!(receipt.fingerprint.length, bytes as u64);
        assert!(receipt.holders.len() >= nodes.len().min(2), "{:?}", receipt.holders);
    }
    let mut inbox = Inbox::open(options(nodes.clone()), "bob").unwrap();
    for (seed, &bytes) in sizes.iter().enumerate() {
        let delivery = receive(&mut inbox);
        assert_eq!(delivery.head.seq.0, seed as u64 + 1);
        assert_eq!(delivery.head.name, format!("{seed}.jpg"));
        assert!(delivery.bytes == image(seed as u64, bytes), "image {seed} differs");
        inbox.acknowledge(delivery.head.seq).unwrap();
    }
    assert!(inbox.flush(TIMEOUT).unwrap());
    cluster.wait_until("the bytes are freed everywhere", |status| {
        status.iter().all(|node| node.cores.iter().all(|core| core.image_bytes == 0))
    });
    cluster.stop();
}

#[test]
fn undelivered_images_survive_a_stop_of_the_whole_cluster() {
    let mut cluster = Cluster::start(shape().nodes);
    let nodes = cluster.client_addresses();
    Client::new(options(nodes.clone())).unwrap().register("bob").unwrap();
    let sender = Sender::connect(options(nodes), "alice").unwrap();
    for seed in 0..5 {
        sender.send(Image::from_bytes(image(seed, 300_000), "x").to(["bob"])).unwrap();
    }
    drop(sender);
    cluster.restart();
    let mut inbox = Inbox::open(options(cluster.client_addresses()), "bob").unwrap();
    for seed in 0..5 {
        let delivery = receive(&mut inbox);
        assert!(delivery.bytes == image(seed, 300_000), "image {seed} differs");
    }
    cluster.stop();
}

#[test]
fn any_one_node_may_stop_between_acceptance_and_receipt() {
    for gone in 0..3 {
        let mut cluster = Cluster::start(3);
        let nodes = cluster.client_addresses();
        Client::new(options(nodes.clone())).unwrap().register("bob").unwrap();
        let sender = Sender::connect(options(nodes.clone()), "alice").unwrap();
        let before = image(1, 2 << 20);
        sender.send(Image::from_bytes(before.clone(), "before").to(["bob"])).unwrap();
        cluster.stop_node(gone);
        let after = image(2, 2 << 20);
        sender.send(Image::from_bytes(after.clone(), "after").to(["bob"])).unwrap();
        let mut inbox = Inbox::open(options(nodes), "bob").unwrap();
        for expected in [before, after] {
            let delivery = receive(&mut inbox);
            assert!(delivery.bytes == expected, "{} differs without node {gone}", delivery.head.name);
            inbox.acknowledge(delivery.head.seq).unwrap();
        }
        cluster.stop();
    }
}

#[test]
fn stopped_node_has_released_its_ports_and_directory() {
    let mut cluster = Cluster::start(1);
    for _ in 0..8 {
        assert_eq!(cluster.status().len(), 1);
        cluster.stop_node(0);
        // Without the retries of `Listeners::bind`.
        for address in cluster.client_addresses().into_iter().chain(cluster.peer_addresses()) {
            drop(transport::BoundPort::bind(address.parse().unwrap()).unwrap());
        }
        cluster.start_node(0);
    }
    cluster.stop();
}

#[test]
fn one_node_alone_is_a_cluster() {
    let cluster = Cluster::start(1);
    let nodes = cluster.client_addresses();
    Client::new(options(nodes.clone())).unwrap().register("bob").unwrap();
    let sender = Sender::connect(options(nodes.clone()), "alice").unwrap();
    sender.send(Image::from_bytes(image(7, 70_000), "x").to(["bob"])).unwrap();
    let mut inbox = Inbox::open(options(nodes), "bob").unwrap();
    assert!(receive(&mut inbox).bytes == image(7, 70_000));
    cluster.stop();
}
