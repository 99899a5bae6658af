//! A name has one receiver at a time, whichever gateways and programs its receivers use.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use gateway::RunningGateway;
use heliograph::connecting::actions::SessionFailure;
use heliograph::{ClientError, Inbox, Routing};
use serde_json::Value;

use crate::http::gateways::{Judge, acknowledge, ask, gateway};
use crate::setup::{TIMEOUT, cluster, helio, register, three_nodes};

/// The stream of a claim on the inbox of `gallery`.
struct Claim(BufReader<TcpStream>);

impl Claim {
    /// Returns once it is held.
    fn new(endpoint: &RunningGateway) -> Claim {
        let mut stream = TcpStream::connect(endpoint.address()).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        // As nginx asks. The answer has no chunks then.
        let token = cluster::http::authorization(endpoint.address());
        let head =
            format!("POST /v1/inboxes/gallery/claim HTTP/1.0\r\nHost: localhost\r\n{token}Content-Length: 0\r\n\r\n");
        stream.write_all(head.as_bytes()).unwrap();
        let mut claim = Claim(BufReader::new(stream));
        let head: Vec<String> =
            (&mut claim.0).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        assert!(head[0].contains("200") && head.iter().any(|line| line == "x-accel-buffering: no"), "{head:?}");
        claim.held();
        claim
    }

    fn next(&mut self) -> Option<(String, Value)> {
        let mut lines = (&mut self.0).lines().map(Result::unwrap);
        let event = lines.find_map(|line| line.strip_prefix("event: ").map(str::to_owned))?;
        Some((event, serde_json::from_str(lines.next()?.strip_prefix("data: ")?).unwrap()))
    }

    fn held(&mut self) -> Value {
        let (event, facts) = self.next().unwrap();
        assert_eq!(event, "held", "{facts}");
        facts
    }

    /// The last event.
    fn end(mut self) -> String {
        let began = Instant::now();
        loop {
            let (event, _) = self.next().unwrap();
            if event != "held" {
                assert_eq!(self.next(), None);
                return event;
            }
            assert!(began.elapsed() < TIMEOUT, "the claim does not end");
        }
    }
}

fn send(endpoint: &RunningGateway) {
    assert_eq!(ask(endpoint, "POST /v1/images?from=camera&to=gallery", &[], b"picture").status, 201);
}

#[test]
fn newest_receiver_ends_the_one_before_it_at_any_gateway_or_node() {
    let cluster = cluster();
    register(&cluster, &["gallery"]);
    let endpoints = [1, 2].map(|number| gateway(&cluster, number));
    let mut native = Inbox::open(cluster.options(Routing::Home, TIMEOUT), "gallery").unwrap();
    let first = Claim::new(&endpoints[0]);
    let error = native.receive(TIMEOUT).unwrap_err();
    assert!(matches!(error, ClientError::Session(SessionFailure::Superseded { .. })), "{error}");
    let mut second = Claim::new(&endpoints[1]);
    assert_eq!(first.end(), "superseded");

    // Neither refused claims nor the plain routes end it, and it takes no image.
    ask(&endpoints[0], "POST /v1/inboxes/gallery/claim?inbox=another", &[], b"").fails(409, "another inbox");
    ask(&endpoints[0], "POST /v1/inboxes/nobody/claim", &[], b"").fails(404, "regist");
    send(&endpoints[0]);
    while second.held()["last"] != 1 {}
    assert_eq!(ask(&endpoints[0], "GET /v1/inboxes/gallery/1", &[], b"").body, b"picture");
    assert_eq!(acknowledge(&endpoints[0], 1)["received_upto"], 1);
    send(&endpoints[0]);
    while second.held()["last"] != 2 {}

    let mut native = Inbox::open(cluster.options(Routing::Home, TIMEOUT), "gallery").unwrap();
    assert_eq!(second.end(), "superseded");
    assert_eq!(native.receive(TIMEOUT).unwrap().unwrap().head.seq.0, 2);
}

#[test]
fn claim_is_lost_with_its_home_or_its_inbox_and_never_returns_by_itself() {
    let mut cluster = three_nodes();
    register(&cluster, &["gallery"]);
    let home = cluster.status(1).unwrap().ring.home("gallery").unwrap().node.0;
    let endpoint = gateway(&cluster, home % 3 + 1);
    let claim = Claim::new(&endpoint);
    cluster.kill(home).unwrap();
    assert_eq!(claim.end(), "lost");
    let mut native = Inbox::open(cluster.options(Routing::Home, TIMEOUT), "gallery").unwrap();
    assert_eq!(native.receive(Duration::from_secs(1)).unwrap(), None);

    let claim = Claim::new(&endpoint);
    helio(&cluster.address(home % 3 + 1).client, &["unregister", "gallery", "--yes"]).ok();
    assert_eq!(claim.end(), "lost");
}
