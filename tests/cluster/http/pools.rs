//! Workers over HTTP. Each request goes to another gateway than the one before.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::ground::{Judge, ask, gateway};
use crate::setup::cluster;

#[test]
fn worker_waits_leases_fails_and_sends_one_result() {
    let cluster = cluster();
    let (gateways, turn) = ([1, 2].map(|number| gateway(&cluster, number)), AtomicUsize::new(0));
    let any = |line: &str, body: &[u8]| ask(&gateways[turn.fetch_add(1, Ordering::Relaxed) % 2], line, &[], body);
    let lease = |number: u64, query: &str| any(&format!("PUT /v1/pools/detect/leases/{number:016x}?{query}"), b"");
    assert_eq!(any("PUT /v1/pools/detect?attempts=1", b"").json()["rules"]["attempts"], 1);
    assert_eq!(any("PUT /v1/inboxes/review/rules?max_images=9", b"").json()["pool"], Value::Null);
    any("PUT /v1/pools/review", b"").fails(400, "ordered inbox");
    any("PUT /v1/pools/detect?lease_ms=5", b"").fails(400, "lease_ms");
    any("PUT /v1/pools/detect/leases/1", b"").fails(400, "16 hex digits");
    lease(1, "wait_ms=20001").fails(400, "at most");
    assert_eq!(lease(1, "").json()["image"], Value::Null);

    let (first, sent) = thread::scope(|scope| {
        let waiting = scope.spawn(|| lease(1, "wait_ms=20000").json());
        thread::sleep(Duration::from_millis(1500));
        let sent = any("POST /v1/images?from=camera&to=detect,review&path=a/b.png&label=line=3", b"cat").json();
        (waiting.join().unwrap(), sent)
    });
    assert_eq!(lease(1, "").json()["image"], first["image"], "a repetition");
    assert_eq!(any(&format!("GET {}", first["image"]["href"].as_str().unwrap()), b"").body, b"cat");
    let inbox = format!("inbox={}", first["inbox"].as_str().unwrap());
    let at = |method: &str, path: &str| any(&format!("{method} /v1/pools/detect/{path}{inbox}"), b"");
    assert_eq!(at("POST", "leases/0000000000000001/renew?").json()["is_over"], false);
    assert_eq!(at("DELETE", "images/1?").json()["images"], 0, "it is leased");
    any("POST /v1/inboxes/detect/ack", br#"{"upto": 1}"#).fails(409, "is a pool");
    any("POST /v1/pools/detect/images/1/done?inbox=0-1", b"").fails(409, "another inbox");
    at("POST", "leases/0000000000000001/back?how=failed&reason=no%20cat&");
    let page = any("GET /v1/inboxes/detect", b"").json();
    assert_eq!(
        page["images"][0]["work"],
        json!({ "stage": "failed", "attempts": 1, "reason": "no cat", "is_suspect": false })
    );
    assert_eq!((&lease(1, "").json()["is_over"], &page["pool"]["failed"]), (&json!(true), &json!(1)));
    assert_eq!(at("POST", "images/1/retry?").json()["images"], 1);
    assert_eq!(lease(2, "place=1").json()["image"]["place"], 1);

    let result = |to: &str| any(&format!("POST /v1/pools/detect/images/1/result?from=model&to={to}&{inbox}"), b"box");
    result("nobody").fails(404, "nobody");
    assert_eq!(result("review").status, 201);
    assert_eq!(result("review").status, 404);
    let page = any("GET /v1/inboxes/review", b"").json();
    let found = json!([page["waiting"], page["images"][1]["path"], page["images"][1]["labels"]]);
    assert_eq!(found, json!([2, "a/b.png", { "line": "3", "input": sent["image"] }]));
}

#[test]
fn route_that_stores_no_body_never_answers_a_picture_with_success() {
    let cluster = cluster();
    let gateway = gateway(&cluster, 1);
    let ask = |line: &str, body: &[u8]| ask(&gateway, line, &[], body);
    assert!(ask("PUT /v1/pools/detect", b"{}").json()["notes"][0].as_str().unwrap().contains("body was ignored"));
    ask("POST /v1/images?from=camera&to=detect", b"cat");
    let lease = ask("PUT /v1/pools/detect/leases/0000000000000001", b"").json();
    let inbox = lease["inbox"].as_str().unwrap();
    for line in [
        "PUT /v1/inboxes/cat.jpg",
        "PUT /v1/pools/detect",
        "PUT /v1/inboxes/detect/rules",
        &format!("POST /v1/pools/detect/images/1/done?inbox={inbox}"),
        &format!("POST /v1/pools/detect/images/1/forward?from=model&to=detect&inbox={inbox}"),
    ] {
        for picture in [&b"\xff\xd8\xff\xe0"[..], b"<svg/>", &[b'1'; 5000]] {
            ask(line, picture).fails(400, "POST /v1/images");
        }
    }
    assert_eq!(ask("GET /v1/inboxes/detect", b"").json()["pool"]["leased"], 1);
    assert_eq!(ask("GET /v1/inboxes/cat.jpg", b"").status, 404);
}

#[test]
fn worker_that_has_closed_its_connection_gets_no_image() {
    use std::io::{Read, Write};
    let cluster = cluster();
    let gateway = gateway(&cluster, 1);
    ask(&gateway, "PUT /v1/pools/detect", &[], b"").json();
    let mut worker = std::net::TcpStream::connect(gateway.address()).unwrap();
    worker
        .write_all(b"PUT /v1/pools/detect/leases/0000000000000001?wait_ms=20000 HTTP/1.1\r\nHost: localhost\r\n\r\n")
        .unwrap();
    let mut client = client::Client::new(cluster.options(client::Routing::Any, crate::setup::PATIENCE)).unwrap();
    let waits = |_| {
        thread::sleep(Duration::from_millis(50));
        client.inbox("detect").unwrap().receivers == 1
    };
    assert!((0..300).any(waits));
    worker.shutdown(std::net::Shutdown::Write).unwrap();
    ask(&gateway, "POST /v1/images?from=camera&to=detect", &[], b"cat").json();
    let mut answer = String::new();
    worker.read_to_string(&mut answer).unwrap();
    assert!(answer.contains(r#""image":null"#), "{answer}");
    assert_eq!(client.inbox("detect").unwrap().pool.unwrap().out(), 0);
}
