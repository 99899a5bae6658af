//! HTTPS with the cluster's certificates and with the operator's own.

use std::fs;

use rcgen::{CertificateParams, TlsConfigs, date_time_ymd};

use super::fixture::{Site, connect, connect_tls, connect_version, exchange, until};
use crate::http::gateways::Judge;
use crate::setup::helio;

fn words(words: &[&str]) -> Vec<String> {
    crate::setup::names(words)
}

/// A certificate that signs itself, and its private key.
fn own_certificate(host: &str, last_year: i32) -> (String, String) {
    let (mut params, pair) = (CertificateParams::new([host.to_owned()]).unwrap(), TlsConfigs::generate().unwrap());
    params.not_after = date_time_ymd(last_year, 1, 1);
    (params.self_signed(&pair).unwrap().pem(), pair.serialize_pem())
}

#[test]
fn node_serves_https_to_whoever_has_a_key_file() {
    let site = Site::start(1, |site| {
        site.keys(&["node", "1", "--hosts", &format!("Pictures.Example,{}", site.doors[0].ip())]).ok();
        words(&["--https-only"])
    });
    let (door, key) = (site.doors[0], site.file("camera.pem"));
    for host in ["pictures.example", &door.ip().to_string(), "localhost", "node.heliograph", "node-1.heliograph"] {
        for version in rustls::ALL_VERSIONS {
            let mut stream = connect_version(door, host, &key, version).unwrap();
            let sent = exchange(&mut stream, site.post(&format!("{host}:{}", door.port()), 7, "") + "picture");
            assert_eq!(sent.status, 201, "{host} {version:?} {sent:?}");
        }
    }
    assert!(connect_tls(door, "other.example", &key).is_err());
    let mut stream = connect_tls(door, "localhost", &key).unwrap();
    exchange(&mut stream, "GET /v1/inboxes HTTP/1.1\r\nHost: localhost\r\n\r\n").fails(401, "Bearer");
    exchange(&mut stream, site.post("other.example", 0, "")).fails(403, "--http-names");
    // More than all buffers on the way hold, in both directions.
    let picture = cluster::ledger::bytes_of(1, 3_000_000);
    assert_eq!(
        exchange(&mut stream, [site.post("localhost", picture.len(), "").as_bytes(), &picture].concat()).status,
        201
    );
    let read = format!("GET /v1/inboxes/gallery/11 HTTP/1.1\r\nHost: localhost\r\n{}\r\n", site.bearer());
    assert!(exchange(&mut stream, read).body == *picture);

    exchange(&mut connect(door), site.post("localhost", 7, "") + "picture").fails(400, "https://");
    assert_eq!(exchange(&mut connect(door), "GET /livez HTTP/1.0\r\n\r\n").status, 200);

    // New keys keep their hosts, and are used without a restart.
    let shown = || connect_tls(door, "pictures.example", &key).unwrap().conn.peer_certificates().unwrap()[0].clone();
    let former = shown();
    site.keys(&["renew"]).ok();
    until("the renewed key is used", || shown() != former);
}

#[test]
fn own_certificate_is_replaced_while_the_node_runs() {
    let (first, second) = (own_certificate("first.example", 2999), own_certificate("second.example", 2999));
    let site = Site::start(1, |site| {
        for (name, text) in [("chain", &first.0), ("private", &first.1), ("first", &first.0), ("second", &second.0)] {
            fs::write(site.file(name), text).unwrap();
        }
        words(&["--https-cert", &site.file("chain"), "--https-key", &site.file("private")])
    });
    let door = site.doors[0];
    let dial = |name: &str| connect_tls(door, &format!("{name}.example"), &site.file(name));
    let has_logged = |text: &str| fs::read_to_string(site.cluster.log_path(1)).unwrap().contains(text);
    let mut open = dial("first").unwrap();
    assert_eq!(exchange(&mut open, site.post("first.example", 7, "") + "picture").status, 201);
    connect_tls(door, "node-1.heliograph", &site.file("camera.pem")).unwrap();
    assert_eq!(exchange(&mut connect(door), site.post("localhost", 7, "") + "picture").status, 201);

    let expired = own_certificate("second.example", 2001);
    fs::write(site.file("chain"), &expired.0).unwrap();
    until("half a change is reported", || has_logged("does not belong to the private key"));
    dial("first").unwrap();
    fs::write(site.file("private"), &expired.1).unwrap();
    until("an expired certificate is reported", || has_logged("it expired on"));
    dial("first").unwrap();

    fs::write(site.file("chain"), &second.0).unwrap();
    fs::write(site.file("private"), &second.1).unwrap();
    until("the new certificate is used", || dial("second").is_ok());
    assert_eq!(exchange(&mut dial("second").unwrap(), site.post("second.example", 7, "") + "picture").status, 201);
    assert_eq!(exchange(&mut open, site.post("localhost", 7, "") + "picture").status, 201);
}

#[test]
fn certificate_of_a_gateway_serves_https_and_opens_nothing() {
    let site = Site::start(1, |_| Vec::new());
    site.keys(&["gateway", "door.example"]).ok();
    site.keys(&["renew"]).ok();
    let (certificate, key) = (site.file("gateway-door.example.pem"), site.file("camera.pem"));
    let (_gateway, door) = site.gateway(&["--https-cert", &certificate]);
    let mut stream = connect_tls(door, "door.example", &key).unwrap();
    assert_eq!(exchange(&mut stream, site.post("door.example", 7, "") + "picture").status, 201);
    assert_eq!(exchange(&mut stream, "GET /readyz HTTP/1.1\r\n\r\n").status, 200);
    assert!(connect_tls(door, "node.heliograph", &key).is_err());
    assert_ne!(helio(&site.cluster.address(1).client, &["status", "--key", &certificate]).code, 0);

    fs::copy(&key, site.file("gateway-taken.pem")).unwrap();
    site.keys(&["gateway", "taken"]).fails(10, "another key");
    for (host, part) in [("admin.heliograph", "reserved"), ("*.Heliograph.", "reserved"), ("a.example:443", "port")] {
        let refused = site.keys(&["gateway", host]);
        assert!(refused.code == 2 && refused.stderr.contains(part), "{refused:?}");
    }
}

#[test]
fn other_machines_are_served_only_with_keys_and_a_certificate() {
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    helio("", &["keys", "init", "--dir", &file("")]).ok();
    let (own, other) = (own_certificate("a.example", 2001), own_certificate("b.example", 2999));
    for (name, text) in [("own", own.0.clone() + &own.1), ("chain", own.0), ("other", other.1)] {
        fs::write(file(name), text).unwrap();
    }
    // This machine does not have that address, so a gateway that may listen there fails at the next step.
    let gateway = |more: &[&str]| helio("127.0.0.1:1", &[&["gateway", "--http", "192.0.2.1:7480"], more].concat());
    let (admin, own, chain) = (file("admin.pem"), file("own"), file("chain"));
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
        let told = helio("", &["doctor", "--config", &file("node.toml")]).stdout;
        assert!(told.contains(&format!("{part}{certificate}: it ")), "{told}");
    }
}
