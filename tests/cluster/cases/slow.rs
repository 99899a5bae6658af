//! One slow node slows nobody.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use cluster::Ledger;
use cluster::wait::soon;
use heliograph::Routing;
use proto::ids::NodeId;
use serde_json::Value;

use crate::setup::{TIMEOUT, helio, is_full, receive_and_check, register, send, three_nodes, wait_enabled};

#[test]
fn leader_that_keeps_pausing_loses_its_lead_its_receivers_and_new_images() {
    let mut cluster = three_nodes();
    wait_enabled(&mut cluster, 1);
    let slow = cluster.wait_ready(TIMEOUT).unwrap();
    let at_follower = cluster.options_of(slow.0 % 3 + 1, TIMEOUT);
    let ring = cluster.status(slow.0).unwrap().ring;
    let name = (0..).map(|number| format!("r{number}")).find(|name| ring.home(name).unwrap().node == slow).unwrap();
    register(&cluster, &[&name]);
    let sender = cluster.camera(Routing::Home);
    let mut ledger = Ledger::new();
    let mut holders = |image: &str| -> Vec<NodeId> {
        send(&sender, &mut ledger, image, &[&name], 9000).holders.iter().map(|holder| holder.address.node).collect()
    };
    holders("before");

    let process = &*cluster.process(slow.0);
    let is_over = AtomicBool::new(false);
    let begun = Instant::now();
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::Acquire) && begun.elapsed() < TIMEOUT {
                // These sleeps are the slowness under test.
                process.pause_for(Duration::from_millis(250)).unwrap();
                thread::sleep(Duration::from_millis(20));
            }
        });
        let status = || helio(&at_follower.nodes[0], &["status", "--json"]).stdout;
        let is_avoided = |status: &Value| {
            let leader = status["leader"].as_u64();
            status["nodes"][slow.0 as usize - 1]["slow"] == true && leader.is_some_and(|leader| leader != slow.0)
        };
        assert!(soon(|| is_avoided(&status().parse().unwrap())), "{}", status());
        let text = helio(&at_follower.nodes[0], &["status"]).ok().stdout;
        assert!(text.contains(&format!("{slow} is much slower than the others")), "{text}");
        for image in 0..20 {
            let holders = holders(&format!("after-{image}"));
            assert!(holders.len() == 2 && !holders.contains(&slow), "{holders:?}");
        }
        is_over.store(true, Ordering::Release);
    });
    receive_and_check(&cluster, &ledger, &name);
    if is_full() {
        cluster.until_status(slow.0, "the node has recovered", |status| status.slow.is_empty());
    }
}
