//! Probes and metrics come from the node's own knowledge.

// `OPTIONS /` gets the same answer as `/readyz`, because HAProxy sends it by default.

use std::io::{Read, Write};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use heliograph::{Client, Options, Routing};
use proto::ids::NodeId;

use super::fixture::{Fixture, connect, exchange, until};
use crate::http::gateways::Judge;
use crate::setup::TIMEOUT;

/// As haproxy, Kubernetes and others send them.
const READINESS: [&str; 6] = [
    "OPTIONS / HTTP/1.0\r\n\r\n",
    "OPTIONS * HTTP/1.1\r\nHost: backend.example\r\n\r\n",
    "OPTIONS /readyz HTTP/1.0\r\n\r\n",
    "GET /readyz HTTP/1.0\r\n\r\n",
    "GET /readyz HTTP/1.1\r\n\r\n",
    "GET /readyz HTTP/1.1\r\nHost: pod.example\r\nOrigin: https://other.example\r\nAuthorization: Basic YTpi\r\n\r\n",
];

fn status(endpoint: SocketAddr, request: &str) -> u16 {
    exchange(&mut connect(endpoint), request).status
}

/// Kubernetes waits for one second.
fn succeeds_in_time(endpoint: SocketAddr, request: &str) -> bool {
    let mut stream = connect(endpoint);
    let mut start = [0; 12];
    stream.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    stream.read_exact(&mut start).is_ok() && start.ends_with(b" 200")
}

#[test]
fn probe_tells_of_its_own_node() {
    let mut fixture = Fixture::start(3, |_| vec!["--https-only".to_owned()]);
    let (_gateway, alone) = fixture.gateway(&[]);
    let leader = fixture.cluster.wait_leader(TIMEOUT).unwrap().0;
    let silent = leader % 3 + 1;
    let other = (leader + 1) % 3 + 1;
    let endpoint = |number: u64| fixture.endpoints[number as usize - 1];
    let of_leader = endpoint(leader);
    let of_other = endpoint(other);
    fixture.cluster.process(silent).pause().unwrap();
    // It takes longer to give up a silent node than a probe waits. So no attempt succeeds if that node is asked.
    for endpoint in [of_leader, of_other, alone] {
        for request in READINESS {
            until(request, || succeeds_in_time(endpoint, request));
        }
    }

    fixture.cluster.kill(leader).unwrap();
    for endpoint in [of_other, alone] {
        until("a node without a majority is not ready", || status(endpoint, READINESS[0]) == 503);
        for request in READINESS {
            assert_eq!(status(endpoint, request), 503, "{request}");
        }
        for request in READINESS[2..].iter() {
            assert_eq!(status(endpoint, &request.replace("ready", "live")), 200);
        }
    }
}

#[test]
fn slow_node_fails_only_the_strict_probe_and_tells_clients_to_leave() {
    let mut fixture = Fixture::start(3, |_| Vec::new());
    let slow = fixture.cluster.wait_leader(TIMEOUT).unwrap().0 % 3 + 1;
    let endpoint = fixture.endpoints[slow as usize - 1];
    let other = fixture.endpoints[slow as usize % 3];
    let ask = |endpoint, line: &str| exchange(&mut connect(endpoint), format!("{line} HTTP/1.0\r\n\r\n"));
    let says_slow = |endpoint| ask(endpoint, "GET /v1/rights").head.to_lowercase().contains("heliograph-slow: true");
    until("the node is fit", || ask(endpoint, "GET /readyz?strict=true").status == 200 && !says_slow(endpoint));

    let begun = Instant::now();
    while !fixture.cluster.status(slow % 3 + 1).unwrap().slow.contains(&NodeId(slow)) {
        assert!(begun.elapsed() < TIMEOUT, "the node is not marked");
        // These sleeps are the slowness under test.
        for _ in 0..4 {
            fixture.cluster.process(slow).pause_for(Duration::from_millis(250)).unwrap();
            std::thread::sleep(Duration::from_millis(20));
        }
    }
    until("the gateway says so", || says_slow(endpoint));
    let served_by = |routing| {
        let nodes = vec![fixture.cluster.address(slow).client.clone()];
        let options = Options { nodes, ..fixture.cluster.options(routing, TIMEOUT) };
        Client::new(options).unwrap().status().unwrap().node
    };
    until("a client leaves", || served_by(Routing::Any) != NodeId(slow));
    assert_eq!(served_by(Routing::Fixed), NodeId(slow));
    for line in ["GET /readyz?strict=true", "OPTIONS /readyz?strict=true"] {
        until(line, || {
            let answer = ask(endpoint, line);
            answer.status == 503 && String::from_utf8_lossy(&answer.body).contains("slow")
        });
    }
    for line in ["GET /readyz", "GET /readyz?strict=false", "GET /readyz?verbose", "OPTIONS /"] {
        until(line, || ask(endpoint, line).body == b"ready\n");
    }
    until("another node is fit", || ask(other, "GET /readyz?strict=true").status == 200 && !says_slow(other));
}

#[test]
fn metrics_do_not_wait_for_a_leader() {
    let mut fixture = Fixture::start(3, |_| Vec::new());
    let endpoint = fixture.endpoints[0];
    let request = format!("GET /metrics HTTP/1.1\r\nHost: localhost\r\n{}\r\n", fixture.bearer());
    let shows = |line: &str| String::from_utf8_lossy(&exchange(&mut connect(endpoint), &request).body).contains(line);
    until("there are metrics", || shows("\nheliograph_has_leader 1\n"));
    assert!(shows("\nheliograph_stored_images{core=\"0\"} 0\n") && shows("\nheliograph_images_accepted_total 0\n"));
    assert!(!shows("gallery"), "with keys, names are shown only on request");
    fixture.cluster.kill_together(&[2, 3]).unwrap();
    until("they tell that there is no leader", || shows("\nheliograph_has_leader 0\n"));

    // Without a leader the node cannot tell whether a token is valid. Other requests would try for 30 s.
    let start = Instant::now();
    for path in ["/metrics", "/v1/cluster"] {
        let unknown = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {:064}\r\n\r\n", 0);
        exchange(&mut connect(endpoint), unknown).fails(503, "leader");
    }
    assert!(start.elapsed() < Duration::from_secs(30));
}

#[test]
fn metrics_show_the_inboxes_with_the_oldest_images() {
    let fixture = Fixture::start(1, |_| vec!["--metrics-inboxes=1".to_owned()]);
    std::fs::write(fixture.file("a.png"), "cat").unwrap();
    fixture.helio(&["register", "stuck", "--pool"]).ok();
    fixture.helio(&["send", &fixture.file("a.png"), "--to", "stuck"]).ok();
    let reject = ["work", "stuck", "--key", &fixture.file("camera.pem"), "--", "sh", "-c", "exit 65"];
    crate::setup::helio(&fixture.cluster.address(1).client, &reject).ok();
    let request = format!("GET /metrics HTTP/1.1\r\nHost: localhost\r\n{}\r\n", fixture.bearer());
    let page = String::from_utf8(exchange(&mut connect(fixture.endpoints[0]), &request).body).unwrap();
    for line in ["inbox_failed{inbox=\"stuck\"} 1\n", "inbox_bytes{inbox=\"stuck\"} 3\n", "inboxes_hidden 1\n"] {
        assert!(page.contains(line), "{line} in {page}");
    }
}
