//! HTTPS with the cluster's certificates and with the operator's own.

use std::fs;

use rcgen::{CertificateParams, KeyPair, date_time_ymd};

use super::fixture::{Fixture, connect, connect_tls, connect_version, exchange, until};
use crate::http::gateways::Judge;
use crate::setup::helio;

fn words(words: &[&str]) -> Vec<String> {
    crate::setup::names(words)
}

/// A certificate that signs itself, and its private key.
fn own_certificate(host: &str, last_year: i32) -> (String, String) {
    let mut params = CertificateParams::new([host.to_owned()]).unwrap();
    let pair = KeyPair::generate().unwrap();
    params.not_after = date_time_ymd(last_year, 1, 1);
    (params.self_signed(&pair).unwrap().pem(), pair.serialize_pem())
}

#[test]
fn node_serves_https_to_whoever_has_a_key_file() {
    let fixture = Fixture::start(1, |fixture| {
        fixture.keys(&["node", "1", "--hosts", &format!("Pictures.Example,{}", fixture.endpoints[0].ip())]).ok();
        words(&["--https-only"])
    });
    let endpoint = fixture.endpoints[0];
    let key = fixture.file("camera.pem");
    for host in ["pictures.example", &endpoint.ip().to_string(), "localhost", "node.heliograph", "node-1.heliograph"] {
        for version in rustls::ALL_VERSIONS {
            let mut stream = connect_version(endpoint, host, &key, version).unwrap();
            let sent = exchange(&mut stream, fixture.post(&format!("{host}:{}", endpoint.port()), 7, "") + "picture");
            assert_eq!(sent.status, 201, "{host} {version:?} {sent:?}");
        }
    }
    assert!(connect_tls(endpoint, "other.example", &key).is_err());
    let mut stream = connect_tls(endpoint, "localhost", &key).unwrap();
    exchange(&mut stream, "GET /v1/inboxes HTTP/1.1\r\nHost: localhost\r\n\r\n").fails(401, "Bearer");
    exchange(&mut stream, fixture.post("other.example", 0, "")).fails(403, "--http-names");
    // More than all buffers on the way hold, in both directions.
    let picture = cluster::ledger::bytes_of(1, 3_000_000);
    assert_eq!(
        exchange(&mut stream, [fixture.post("localhost", picture.len(), "").as_bytes(), &picture].concat()).status,
        201
    );
    let read = format!("GET /v1/inboxes/gallery/11 HTTP/1.1\r\nHost: localhost\r\n{}\r\n", fixture.bearer());
    assert!(exchange(&mut stream, read).body == *picture);

    exchange(&mut connect(endpoint), fixture.post("localhost", 7, "") + "picture").fails(400, "https://");
    assert_eq!(exchange(&mut connect(endpoint), "GET /livez HTTP/1.0\r\n\r\n").status, 200);

    // New keys keep their hosts, and are used without a restart.
    let shown =
        || connect_tls(endpoint, "pictures.example", &key).unwrap().conn.peer_certificates().unwrap()[0].clone();
    let former = shown();
    fixture.keys(&["renew"]).ok();
    until("the renewed key is used", || shown() != former);
}

#[test]
fn own_certificate_is_replaced_while_the_node_runs() {
    let first = own_certificate("first.example", 2999);
    let second = own_certificate("second.example", 2999);
    let fixture = Fixture::start(1, |fixture| {
        for (name, text) in [("chain", &first.0), ("private", &first.1), ("first", &first.0), ("second", &second.0)] {
            fs::write(fixture.file(name), text).unwrap();
        }
        words(&["--https-cert", &fixture.file("chain"), "--https-key", &fixture.file("private")])
    });
    let endpoint = fixture.endpoints[0];
    let dial = |name: &str| connect_tls(endpoint, &format!("{name}.example"), &fixture.file(name));
    let has_logged = |text: &str| fs::read_to_string(fixture.cluster.log_path(1)).unwrap().contains(text);
    let mut open = dial("first").unwrap();
    assert_eq!(exchange(&mut open, fixture.post("first.example", 7, "") + "picture").status, 201);
    connect_tls(endpoint, "node-1.heliograph", &fixture.file("camera.pem")).unwrap();
    assert_eq!(exchange(&mut connect(endpoint), fixture.post("localhost", 7, "") + "picture").status, 201);

    let expired = own_certificate("second.example", 2001);
    fs::write(fixture.file("chain"), &expired.0).unwrap();
    until("half a change is reported", || has_logged("does not belong to the private key"));
    dial("first").unwrap();
    fs::write(fixture.file("private"), &expired.1).unwrap();
    until("an expired certificate is reported", || has_logged("it expired on"));
    dial("first").unwrap();

    fs::write(fixture.file("chain"), &second.0).unwrap();
    fs::write(fixture.file("private"), &second.1).unwrap();
    until("the new certificate is used", || dial("second").is_ok());
    assert_eq!(exchange(&mut dial("second").unwrap(), fixture.post("second.example", 7, "") + "picture").status, 201);
    assert_eq!(exchange(&mut open, fixture.post("localhost", 7, "") + "picture").status, 201);
}

#[test]
fn certificate_of_a_gateway_serves_https_and_opens_nothing() {
    let fixture = Fixture::start(1, |_| Vec::new());
    fixture.keys(&["gateway", "door.example"]).ok();
    fixture.keys(&["renew"]).ok();
    let certificate = fixture.file("gateway-door.example.pem");
    let key = fixture.file("camera.pem");
    let (_gateway, endpoint) = fixture.gateway(&["--https-cert", &certificate]);
    let mut stream = connect_tls(endpoint, "door.example", &key).unwrap();
    assert_eq!(exchange(&mut stream, fixture.post("door.example", 7, "") + "picture").status, 201);
    assert_eq!(exchange(&mut stream, "GET /readyz HTTP/1.1\r\n\r\n").status, 200);
    assert!(connect_tls(endpoint, "node.heliograph", &key).is_err());
    assert_ne!(helio(&fixture.cluster.address(1).client, &["status", "--key", &certificate]).code, 0);

    fs::copy(&key, fixture.file("gateway-taken.pem")).unwrap();
    fixture.keys(&["gateway", "taken"]).fails(10, "another key");
    for (host, part) in [("admin.heliograph", "reserved"), ("*.Heliograph.", "reserved"), ("a.example:443", "port")] {
        let refused = fixture.keys(&["gateway", host]);
        assert!(refused.code == 2 && refused.stderr.contains(part), "{refused:?}");
    }
}

#[test]
fn other_machines_are_served_only_with_keys_and_a_certificate() {
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    helio("", &["keys", "init", "--dir", &file("")]).ok();
    let own = own_certificate("a.example", 2001);
    let other = own_certificate("b.example", 2999);
    for (name, text) in [("own", own.0.clone() + &own.1), ("chain", own.0), ("other", other.1)] {
        fs::write(file(name), text).unwrap();
    }
    // This machine does not have that address, so a gateway that may listen there fails at the next step.
    let gateway = |more: &[&str]| helio("127.0.0.1:1", &[&["gateway", "--http", "192.0.2.1:7480"], more].concat());
    let admin = file("admin.pem");
    let own = file("own");
    let chain = file("chain");
    gateway(&["--key", &file("node-1.pem")]).fails(6, "cannot listen");
    gateway(&["--key", &admin, "--https-cert", &own]).fails(6, "cannot listen");
    gateway(&["--insecure"]).fails(6, "cannot listen");
    gateway(&["--key", &admin]).fails(2, "--https-cert");
    gateway(&["--https-cert", &own]).fails(2, "without keys");
    gateway(&["--insecure", "--https-only"]).fails(2, "needs a certificate");
    gateway(&["--https-key", &own]).fails(2, "--https-cert");
    gateway(&["--https-cert", &chain]).fails(2, "--https-key");
    gateway(&["--https-cert", &file("other")]).fails(2, "no certificate");
    gateway(&["--https-cert", &chain, "--https-key", &file("other")]).fails(2, "does not belong");

    for (certificate, part) in [(&own, "warning: "), (&chain, "NO: ")] {
        fs::write(file("node.toml"), format!("node = 1\ndata = {:?}\nhttps_cert = {certificate:?}\n", file("data")))
            .unwrap();
        let reported = helio("", &["doctor", "--config", &file("node.toml")]).stdout;
        assert!(reported.contains(&format!("{part}{certificate}: it ")), "{reported}");
    }
}
