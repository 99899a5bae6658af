//! Programs that speak HTTP send, look at and acknowledge images, at any node.

use std::io::{Read, Write};
use std::net::TcpStream;

use gateway::RunningGateway;
use serde_json::{Value, json};

use crate::http::bodies::Gallery;
use crate::http::gateways::{Judge, acknowledge, ask, gateway};
use crate::setup::{TIMEOUT, cluster, helio};

#[test]
fn image_sent_by_http_is_seen_and_acknowledged_at_every_node() {
    let cluster = cluster();
    let endpoints: Vec<RunningGateway> = (1..=3).map(|number| gateway(&cluster, number)).collect();
    assert_eq!(ask(&endpoints[0], "PUT /v1/inboxes/gallery", &[], b"").status, 200);
    let picture: Vec<u8> = [&b"\x89PNG\r\n\x1a\n"[..], &vec![7; 2_500_000]].concat();
    let to = "POST /v1/images?from=camera&to=gallery&name=B%C3%A4ume%20im%20Herbst.png";
    // Repeated at another node under the same key: the same receipt, and one delivery.
    let key = [("Idempotency-Key", "first")];
    let receipts: Vec<Value> = endpoints[..2]
        .iter()
        .map(|endpoint| {
            let answer = ask(endpoint, to, &key, &picture);
            assert_eq!(answer.status, 201, "{answer:?}");
            answer.json()
        })
        .collect();
    assert_eq!(receipts[0], receipts[1]);
    ask(&endpoints[2], to, &key, b"another picture").fails(422, "use a new key");
    assert_eq!(ask(&endpoints[2], to, &[], b"<svg onload='alert(1)'>").status, 201);

    let list = ask(&endpoints[1], "GET /v1/inboxes/gallery?limit=1", &[], b"").json();
    let shown = ["waiting", "next_after", "received_upto"].map(|key| list[key].as_u64());
    assert_eq!(shown, [Some(2), Some(1), Some(0)], "{list}");
    assert_eq!(
        (&list["images"][0]["name"], &list["images"][0]["from"]),
        (&json!("Bäume im Herbst.png"), &json!("camera"))
    );
    let href = format!("GET {}", list["images"][0]["href"].as_str().unwrap());
    let whole = ask(&endpoints[2], &href, &[], b"");
    assert!(whole.status == 200 && whole.body == picture, "{}", whole.head);
    assert!(whole.head.contains("image/png") && whole.head.contains("inline"), "{}", whole.head);
    let part = ask(&endpoints[0], &href, &[("Range", "bytes=1048570-1048579")], b"");
    assert!(part.status == 206 && part.body == picture[1_048_570..1_048_580], "{}", part.head);
    let tag = whole.head.lines().find_map(|line| line.strip_prefix("etag: ")).unwrap();
    assert_eq!(ask(&endpoints[0], &href, &[("If-None-Match", tag)], b"").status, 304);
    assert_eq!(ask(&endpoints[0], &href, &[("Range", "bytes=9999999-")], b"").status, 416);
    let program = ask(&endpoints[0], "GET /v1/inboxes/gallery/2", &[], b"").head;
    assert!(program.contains("application/octet-stream") && program.contains("attachment"), "{program}");

    let left = acknowledge(&endpoints[2], 1);
    assert_eq!(left, json!({ "received_upto": 1, "waiting": 1 }));
    // A list waits until its node has applied the acknowledgement.
    assert_eq!(ask(&endpoints[0], "GET /v1/inboxes/gallery", &[], b"").json()["received_upto"], 1);
    ask(&endpoints[0], &href, &[], b"").fails(404, "/v1/inboxes/gallery");
    // The command line receives what is left.
    let out = cluster.folder().join("out");
    helio(&cluster.address(1).client, &["inbox", "gallery", "--out", out.to_str().unwrap()]).ok();
    let is_left = |name: &str| out.join(name).exists();
    assert!(is_left("000000000002-Bäume im Herbst.png") && !is_left("000000000001-Bäume im Herbst.png"));
}

/// The gateway uses the same connections for all of them.
#[test]
fn idempotency_keys_stay_apart() {
    let gallery = Gallery::new();
    let send = |key: &str, to: &str| {
        let line = format!("POST /v1/images?from=camera&to={to}&name={key}");
        gallery.ask(&line, &[("Idempotency-Key", key)], key.as_bytes())
    };
    let receipts = ["a", "b", "c"].map(|key| send(key, "gallery").json());
    let repeated = std::thread::scope(|scope| {
        let threads = ["a", "b", "c"].map(|key| scope.spawn(move || send(key, "gallery").json()));
        threads.map(|thread| thread.join().unwrap())
    });
    assert_eq!(receipts, repeated);
    send("d", "nobody").fails(404, "register it first");
    assert_eq!(send("d", "gallery").status, 201, "a refusal does not use the key up");
    send("d", "gallery,nobody").fails(422, "use a new key");
    gallery.has(&[("a", b"a"), ("b", b"b"), ("c", b"c"), ("d", b"d")]);
}

#[test]
fn overlapping_requests_with_one_idempotency_key_all_get_the_receipt() {
    let gallery = Gallery::new();
    let send =
        || gallery.ask("POST /v1/images?from=camera&to=gallery&name=a", &[("Idempotency-Key", "a")], b"a").json();
    let receipts = std::thread::scope(|scope| [(); 8].map(|()| scope.spawn(send)).map(|thread| thread.join().unwrap()));
    assert!(receipts.iter().all(|receipt| receipt["image"] == receipts[0]["image"]), "{receipts:?}");
    gallery.has(&[("a", b"a")]);
}

/// An acknowledgement deletes only if its `inbox` is the present one.
#[test]
fn places_of_a_former_inbox_do_not_touch_the_new_one() {
    let cluster = cluster();
    let endpoint = gateway(&cluster, 1);
    let fill = || {
        ask(&endpoint, "PUT /v1/inboxes/gallery", &[], b"");
        ask(&endpoint, "POST /v1/images?from=camera&to=gallery", &[], b"picture");
        ask(&endpoint, "GET /v1/inboxes/gallery", &[], b"").json()["inbox"].as_str().unwrap().to_owned()
    };
    let former = fill();
    helio(&cluster.address(1).client, &["unregister", "gallery", "--yes"]).ok();
    let present = fill();
    for path in ["", "/1", "/events"] {
        ask(&endpoint, &format!("GET /v1/inboxes/gallery{path}?inbox={former}"), &[], b"")
            .fails(409, "registered anew");
    }
    let list = ask(&endpoint, "GET /v1/inboxes/gallery", &[], b"").json();
    let proof = list["images"][0]["proof"].as_str().unwrap();
    let acknowledge =
        |inbox| ask(&endpoint, &format!("POST /v1/inboxes/gallery/ack?inbox={inbox}&proof={proof}"), &[], b"");
    acknowledge(&former).fails(409, "registered anew");
    assert_eq!(ask(&endpoint, "GET /v1/inboxes/gallery/1", &[], b"").body, b"picture");
    assert_eq!(acknowledge(&present).json()["waiting"], 0);
}

#[test]
fn http_mistakes_get_a_status_and_a_remedy() {
    let cluster = cluster();
    let endpoint = gateway(&cluster, 1);
    ask(&endpoint, "GET /v1/inboxes/nobody", &[], b"").fails(404, "register it first");
    ask(&endpoint, "POST /v1/images?from=camera&to=nobody", &[], b"picture").fails(404, "register it first");
    ask(&endpoint, "POST /v1/images?from=camera&to=nobody", &[], b"").fails(400, "at least one byte");
    ask(&endpoint, "PUT /v1/inboxes/no%20name", &[], b"").fails(400, "not allowed");
    ask(&endpoint, "POST /v1/inboxes/gallery/ack", &[], b"{}").fails(400, "upto");
    ask(&endpoint, "GET /nothing", &[], b"").fails(404, "docs/api/http.md");
    ask(&endpoint, "DELETE /v1/images", &[], b"").fails(405, "method");
    ask(&endpoint, "GET /v1/inboxes", &[("Host", "evil.example")], b"").fails(403, "--http-names");
    ask(&endpoint, "GET /v1/inboxes", &[("Origin", "https://evil.example")], b"").fails(403, "--http-names");
    assert_eq!(ask(&endpoint, "GET /livez", &[], b"").status, 200);
}

/// The first event comes at once, the second when the image does.
#[test]
fn new_images_are_told_to_whoever_watches() {
    let cluster = cluster();
    let endpoint = gateway(&cluster, 1);
    ask(&endpoint, "PUT /v1/inboxes/gallery", &[], b"");
    let send = |name: &str| {
        let line = format!("POST /v1/images?from=camera&to=gallery&name={name}");
        assert_eq!(ask(&endpoint, &line, &[], b"picture").status, 201);
    };
    send("old.png");
    let mut stream = TcpStream::connect(endpoint.address()).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let token = cluster::http::authorization(endpoint.address());
    let request = format!("GET /v1/inboxes/gallery/events HTTP/1.1\r\nHost: {}\r\n{token}\r\n", endpoint.address());
    stream.write_all(request.as_bytes()).unwrap();
    let mut heard = String::new();
    let mut wait_for = |part: &str| {
        let mut piece = [0; 4096];
        while !heard.contains(part) {
            let read = stream.read(&mut piece).unwrap();
            assert!(read > 0, "it ended after {heard}");
            heard.push_str(&String::from_utf8_lossy(&piece[..read]));
        }
    };
    wait_for("old.png");
    send("new.png");
    wait_for("new.png");
    assert!(heard.contains("id: 2") && heard.matches("event: image").count() == 2, "{heard}");
}

#[test]
fn images_follow_each_other_under_one_key() {
    let gallery = Gallery::new();
    let post = |after: &Value, key: &str, (name, to): (&str, &str)| {
        let route = after.as_str().map_or(String::new(), |image| format!("/after/{image}"));
        let line = format!("POST /v1/images{route}?from=camera&to={to}&name={name}");
        gallery.ask(&line, &[("Idempotency-Key", key)], name.as_bytes())
    };
    let first = post(&Value::Null, "key", ("a", "gallery")).json()["image"].clone();
    let second = post(&first, "key", ("b", "gallery")).json();
    assert_eq!(second["image"], first.as_str().unwrap().replace(".1", ".2"));
    assert_eq!(post(&first, "key", ("b", "gallery")).json(), second, "a repetition");
    post(&first, "key", ("x", "gallery")).fails(409, "new key");
    post(&second["image"], "another key", ("x", "gallery")).fails(409, "new key");
    post(&json!("s999999.1"), "key", ("x", "gallery")).fails(409, "new key");
    let third = post(&second["image"], "key", ("c", "gallery")).json()["image"].clone();
    post(&first, "key", ("b", "gallery")).fails(422, "a later image");
    post(&third, "key", ("x", "nobody")).fails(409, "nobody");
    post(&third, "key", ("x", "gallery")).fails(409, "new key");
    post(&json!("cat"), "key", ("x", "gallery")).fails(400, "last receipt");
    post(&json!(format!("s1.{}", u64::MAX)), "key", ("x", "gallery")).fails(400, "no image follows");
    gallery.ask("POST /v1/images/after/s1.1?from=camera&to=gallery", &[], b"x").fails(400, "Idempotency-Key");
    gallery.has(&[("a", b"a"), ("b", b"b"), ("c", b"c")]);
}
