//! A gateway that has as many connections or keys as it may have.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use super::fixture::{Fixture, bytes_until_closed, connect, exchange, until};
use super::waits::gateway;
use crate::http::gateways::Judge;

#[test]
fn full_gateway_says_so_and_replaces_those_that_stall() {
    let fixture = Fixture::start(1, |_| Vec::new());
    let running = gateway(&fixture, |settings| settings.connections_max = 2);
    let endpoint = running.address();
    let [mut moving, mut stalled] = [(); 2].map(|()| {
        let mut stream = connect(endpoint);
        assert_eq!(exchange(&mut stream, fixture.post("localhost", 10_000, "Expect: 100-continue\r\n")).status, 100);
        stream
    });
    let send = || exchange(&mut connect(endpoint), fixture.post("localhost", 7, "") + "picture");
    send().fails(503, "too many connections");
    // More than the gateway keeps open beyond its limit.
    let mut silent: Vec<TcpStream> = (0..100).map(|_| connect(endpoint)).collect();
    assert_eq!(exchange(&mut connect(endpoint), "GET /livez HTTP/1.0\r\n\r\n").status, 200);
    assert_eq!(bytes_until_closed(&mut silent[0]), 0);

    let mut sent = 0;
    until("a stalled client gives way", || {
        sent += moving.write(b"x").unwrap();
        send().status == 201
    });
    assert_eq!(bytes_until_closed(&mut stalled), 0);
    assert_eq!(exchange(&mut moving, vec![b'x'; 10_000 - sent]).status, 201);
}

#[test]
fn unknown_tokens_do_not_end_the_session_of_a_valid_one() {
    let fixture = Fixture::start(1, |_| Vec::new());
    let mut stream = connect(fixture.endpoints[0]);
    let mut session = || {
        let receipt = exchange(&mut stream, fixture.post("localhost", 7, "") + "picture").json();
        receipt["image"].as_str().unwrap().split_once('.').unwrap().0.to_owned()
    };
    let first = session();
    for token in 0..70 {
        let request = format!("GET /metrics HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token:064}\r\n\r\n");
        assert_eq!(exchange(&mut connect(fixture.endpoints[0]), request).status, 403);
    }
    assert_eq!(session(), first);
}

#[test]
fn listeners_of_one_key_leave_room_for_other_keys_and_for_senders() {
    let fixture = Fixture::start(1, |_| Vec::new());
    let running = gateway(&fixture, |settings| {
        settings.connections_max = 8;
        settings.waiting_max = 40;
    });
    let open = |line: &str, bearer: &str| {
        let mut stream = connect(running.address());
        (exchange(&mut stream, format!("{line} HTTP/1.1\r\nHost: localhost\r\n{bearer}\r\n")), stream)
    };
    let listen = || open("GET /v1/inboxes/gallery/events", &fixture.bearer());
    let listeners: Vec<_> = (0..30).map(|_| listen()).collect();
    assert!(listeners.iter().all(|(answer, _)| answer.status == 200));
    listen().0.fails(503, "with this key");
    let token = heliograph::SignInKey::random();
    let options = fixture.cluster.options(heliograph::Routing::Any, crate::setup::TIMEOUT);
    heliograph::Client::new(options).unwrap().sign_in(&token).unwrap();
    let other = format!("Authorization: Bearer {}\r\n", token.reveal());
    assert_eq!(open("POST /v1/inboxes/gallery/claim", &other).0.status, 200);
    assert_eq!(exchange(&mut connect(running.address()), fixture.post("localhost", 7, "") + "picture").status, 201);
    for (_, stream) in listeners {
        assert!(BufReader::new(stream).lines().any(|line| line.unwrap() == "event: image"));
    }
    until("those who have left make room", || listen().0.status == 200);
}
