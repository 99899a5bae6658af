//! Workers over HTTP. Each request goes to another gateway than the one before.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use heliograph::RouteRule;
use serde_json::{Value, json};

use crate::http::gateways::{Judge, ask, gateway};
use crate::setup::cluster;

/// A result removes its input only when it is accepted.
#[test]
fn worker_waits_leases_fails_and_sends_one_result() {
    let cluster = cluster();
    let gateways = [1, 2].map(|number| gateway(&cluster, number));
    let turn = AtomicUsize::new(0);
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

/// An output gets 208 only if one of that number was accepted with the same bytes, description and receivers. A refused
/// one does not count.
#[test]
fn outputs_arrive_once_and_results_keep_their_origin_through_two_pools() {
    let cluster = cluster();
    let gateway = gateway(&cluster, 1);
    let any = |line: &str, body: &[u8]| ask(&gateway, line, &[], body);
    for name in ["pools/detect", "pools/measure", "inboxes/out", "inboxes/out/rules?max_images=1"] {
        assert!(any(&format!("PUT /v1/{name}"), b"").status < 300);
    }
    let mut client = cluster.client();
    let mut rule = RouteRule::to(["measure"]);
    rule.path = "*.tif".to_owned();
    client.change_route("sort", |route| _ = route.add(&rule)).unwrap();
    let time = "2001-09-09T01:46:40Z";
    let details = format!("path=a/b.raw&label=line=3&label=lot=7&modified={time}&content_type=image/tiff");
    let sent = any(&format!("POST /v1/images?from=camera&to=detect&{details}"), b"cat").json();
    let worker = |pool: &'static str| {
        let lease = any(&format!("PUT /v1/pools/{pool}/leases/0000000000000001"), b"").json();
        let inbox = lease["inbox"].as_str().unwrap().to_owned();
        move |path: &str, body: &[u8]| {
            any(&format!("POST /v1/pools/{pool}/images/1/{path}&from={pool}&inbox={inbox}"), body)
        }
    };
    let listed = |name: &str| {
        let page = any(&format!("GET /v1/inboxes/{name}"), b"").json();
        let images = page["images"].as_array().unwrap();
        assert!(images.iter().all(|image| image["origin"] == "camera" && image["modified"] == time), "{page}");
        Value::from_iter(
            images
                .iter()
                .map(|it| json!([it["path"], it["content_type"], it["labels"]["line"], it["labels"]["output"]])),
        )
    };

    let detect = worker("detect");
    detect("outputs/0?to=out", b"crop").fails(422, "from 1");
    detect("outputs/1?to=sort", b"refused").fails(422, "cannot be routed");
    let tries = [b"\xff\xd8\xff\xe0", b"\xff\xd8\xff\xe0", b"else"];
    assert_eq!(tries.map(|crop| detect("outputs/1?to=out", crop).status), [201, 208, 507]);
    detect("outputs/3?to=detect", b"early").fails(422, "order");
    detect("outputs/2?to=out", b"refused").fails(507, "output 2");
    any("PUT /v1/inboxes/out/rules?max_images=0", b"");
    assert_eq!([(); 2].map(|()| detect("outputs/1?to=out", b"else").status), [201, 208]);
    assert_eq!(detect("outputs/2?to=out&file_name=c.json&label=line=5", b"{}").status, 201);
    detect("forward?to=sort", b"").fails(422, "cannot be routed");
    detect("forward?to=out&label=no%20key=x", b"").fails(422, "label");
    detect("result/described?to=out&file_name=../x", b"box").fails(422, "file name");
    let passed = detect("forward/described?to=sort&file_name=b.tif&label=line=4", b"").json();
    assert_eq!(passed["notes"], Value::Null);
    assert_eq!(
        any(&format!("GET /v1/where?record={}", passed["record"]), b"").json()["images"][0]["original"],
        sent["image"]
    );
    detect("outputs/3?to=out", b"late").fails(404, "gone");
    assert_eq!(listed("measure"), json!([["a/b.tif", "image/tiff", "4", null]]));

    assert_eq!(worker("measure")("result?to=out&label=mm=9", b"9 mm").status, 201);
    let all = json!([
        ["a/b-1.raw", "image/jpeg", "3", "1"],
        ["a/b-1.raw", null, "3", "1"],
        ["a/c.json", "application/json", "5", "2"],
        ["a/b.tif", null, "4", null]
    ]);
    assert_eq!(listed("out"), all);
    let labels = &any("GET /v1/inboxes/out", b"").json()["images"][3]["labels"];
    assert_eq!(*labels, json!({ "input": passed["image"], "line": "4", "lot": "7", "mm": "9" }));
}

#[test]
fn sealed_image_is_passed_on_only_unchanged_and_copied_for_another_key() {
    let cluster = cluster();
    let gateway = gateway(&cluster, 1);
    let any = |line: &str, body: &[u8]| ask(&gateway, line, &[], body);
    let keys = [(); 2].map(|()| seal::Keys::generate().public());
    any("PUT /v1/pools/detect", b"");
    for (name, key) in [("detect", &keys[0]), ("same", &keys[0]), ("other", &keys[1])] {
        assert_eq!(any(&format!("PUT /v1/inboxes/{name}?key={key}"), b"").status, 200);
    }
    let mut sealed = Vec::new();
    seal::seal(&keys, "a", (&b"cat"[..], 3), &mut sealed).unwrap();
    assert_eq!([(); 2].map(|()| any("POST /v1/images?from=camera&to=detect", &sealed).status), [201; 2]);
    let page = any("GET /v1/inboxes/detect", b"").json();
    let inbox = page["inbox"].as_str().unwrap();
    let at =
        |path: &str, body: &[u8]| any(&format!("POST /v1/pools/detect/images/{path}&from=model&inbox={inbox}"), body);
    at("1/forward?to=same&label=a=b", b"").fails(422, "sealed");
    at("1/outputs/1?to=same&label=a=b", &sealed).fails(422, "sealed");
    assert_eq!(at("1/forward?to=same", b"").status, 201);
    at("2/forward?to=other", b"").fails(409, "lease it first");
    any("PUT /v1/pools/detect/leases/0000000000000001", b"");
    assert_eq!(at("2/forward?to=other", b"").status, 201);
    assert!(["same", "other"].iter().all(|name| any(&format!("GET /v1/inboxes/{name}/1"), b"").body == sealed));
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
    let token = cluster::http::authorization(gateway.address());
    let line = "PUT /v1/pools/detect/leases/0000000000000001?wait_ms=20000";
    worker.write_all(format!("{line} HTTP/1.1\r\nHost: localhost\r\n{token}\r\n").as_bytes()).unwrap();
    let mut client = cluster.client();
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
    assert_eq!(client.inbox("detect").unwrap().pool.unwrap().attempted(), 0);
}

/// Each item gets the length and checksum of its bytes, if it has any.
pub fn bundle(items: &[(Value, &[u8])]) -> Vec<u8> {
    let listed = |(item, bytes): &(Value, &[u8])| {
        let mut item = item.clone();
        if !bytes.is_empty() {
            item["bytes"] = bytes.len().into();
            item["checksum"] = format!("{:016x}", proto::checksum::crc64(bytes)).into();
        }
        item
    };
    let mut body = format!("{}\n", Value::from_iter(items.iter().map(listed))).into_bytes();
    for (_, bytes) in items.iter() {
        body.extend(*bytes);
    }
    body
}

fn column(list: &Value, name: &str) -> Value {
    list.as_array().unwrap().iter().map(|row| row[name].clone()).collect()
}

#[test]
fn many_images_are_sent_leased_read_and_finished_with_one_request_each() {
    let cluster = cluster();
    let gateways = [1, 2].map(|number| gateway(&cluster, number));
    let any = |line: &str, body: &[u8]| ask(&gateways[0], line, &[], body);
    any("PUT /v1/pools/detect?attempts=1", b"");
    any("PUT /v1/inboxes/out", b"");
    let send = "POST /v1/batch/images?from=camera";
    let item =
        |name: &'static str, to| (json!({ "key": name, "query": format!("name={name}&to={to}") }), name.as_bytes());
    let good = |name| item(name, "detect");
    let body = bundle(&[good("a"), item("x", "nobody"), good("b"), item("y", "detect&lable=1"), good("c"), good("d")]);
    any(send, &body[..body.len() - 1]).fails(400, "bytes, not");
    any(send, b"cat").fails(400, "JSON list");
    any(send, &bundle(&[good("a"), good("a")])).fails(400, "key of its own");
    let damaged = any(send, &[&body[..body.len() - 2], b"?d"].concat()).json();
    assert_eq!(column(&damaged["answers"], "status"), json!([201, 404, 201, 400]));
    let whole = ask(&gateways[1], send, &[], &body).json();
    assert_eq!(column(&whole["answers"], "status"), json!([201, 404, 201, 400, 201, 201]));
    assert_eq!(whole["answers"][2], damaged["answers"][2]);

    let lease = |number: u64, query: &str| any(&format!("PUT /v1/pools/detect/leases/{number:016x}?{query}"), b"");
    lease(1, "batch=129").fails(400, "batch");
    lease(1, "ahead=true").fails(400, "needs `batch`");
    let leased = lease(1, "batch=9").json();
    assert_eq!(column(&leased["batch"], "name"), json!(["a", "b", "c", "d"]));
    let inbox = leased["inbox"].as_str().unwrap();
    let at =
        |method: &str, path: &str, body: &[u8]| any(&format!("{method} /v1/pools/detect/{path}&inbox={inbox}"), body);
    let chunked = String::from_utf8(at("GET", "batch/bytes?places=2,9,1", b"").body).unwrap();
    assert_eq!(String::from_iter(chunked.split("\r\n").skip(1).step_by(2)), "\0\0\0\x01b\0\0\0\0\0\0\0\x01a");
    let results = bundle(&[(json!({ "place": 1 }), b"box"), (json!({ "place": 2, "query": "file_name=z" }), b"")]);
    for accepted in [2, 0] {
        let answer = at("POST", "batch/results?from=model&to=out", &results).json();
        assert_eq!(answer["answers"].as_array().unwrap().iter().filter(|it| it["status"] == 201).count(), accepted);
    }
    let out = any("GET /v1/inboxes/out", b"").json();
    assert_eq!(["name", "bytes"].map(|name| column(&out["images"], name)), [json!(["a", "z"]), json!([3, 1])]);
    assert_eq!(at("POST", "batch/done?places=2,3", b"").json()["images"], 1);
    assert_eq!(at("POST", "leases/0000000000000001/back?how=failed&batch=4", b"").json()["images"], 1);
    assert_eq!(lease(1000, "batch=9&ahead=true").json()["image"], Value::Null);
    let alone = lease(1000, "batch=9").json();
    assert_eq!(json!([alone["image"]["name"], alone["batch"]]), json!(["d", null]));
}

#[test]
fn outputs_of_one_request_arrive_once_and_none_overtakes_a_refused_one() {
    let cluster = cluster();
    let gateways = [1, 2].map(|number| gateway(&cluster, number));
    let turn = AtomicUsize::new(0);
    let any = |line: &str, body: &[u8]| ask(&gateways[turn.fetch_add(1, Ordering::Relaxed) % 2], line, &[], body);
    for name in ["pools/detect?retry_after_ms=1", "inboxes/out", "inboxes/out/rules?max_images=4"] {
        assert!(any(&format!("PUT /v1/{name}"), b"").status < 300);
    }
    // The first route waits until the new cluster compares the contents of outputs.
    cluster.client().change_route("sort", |route| _ = route.add(&RouteRule::to(["out"]))).unwrap();
    any("POST /v1/images?from=camera&to=detect&name=cat.raw", b"cat");
    let lease = any("PUT /v1/pools/detect/leases/0000000000000001", b"").json();
    let inbox = lease["inbox"].as_str().unwrap();
    let at = |path: &str, body: &[u8]| any(&format!("POST /v1/pools/detect/{path}&inbox={inbox}"), body);
    let post = |first: u32, body: &[u8]| at(&format!("images/1/outputs?from=model&to=out&first={first}"), body);
    let send = |first: u32, items: &[(Value, &[u8])]| column(&post(first, &bundle(items)).json()["answers"], "status");
    let crop = |bytes: &'static str| (json!({}), bytes.as_bytes());
    let astray = (json!({ "to": "nobody" }), &b"x"[..]);
    let misnamed = (json!({ "query": "file_name=../x" }), &b"x"[..]);
    let named = (json!({ "query": "file_name=ear.png&label=line=5", "to": "sort" }), &b"c"[..]);

    post(1, b"crop").fails(400, "JSON list");
    at("images/1/outputs?from=model&to=out", &bundle(&[crop("a")])).fails(400, "first");
    for first in [0, 2, 10_001, u32::MAX] {
        assert_eq!(send(first, &[crop("a"), crop("b")]), json!([422]), "{first}");
    }
    assert_eq!(send(1, &[crop("a"), astray.clone(), crop("x")]), json!([201, 404]));
    assert_eq!(send(1, &[crop("a"), crop("b"), misnamed, crop("x")]), json!([208, 201, 422]));
    let rest = [crop("b"), named, crop("d"), crop("e"), crop("f")];
    let mut damaged = bundle(&rest);
    let length = damaged.len();
    damaged[length - 3] = b'?';
    assert_eq!(column(&post(2, &damaged).json()["answers"], "status"), json!([208, 201, 400]));
    assert_eq!(send(2, &rest[..3]), json!([208, 208, 201]));
    let full = post(2, &bundle(&rest)).json();
    assert_eq!(column(&full["answers"], "status"), json!([208, 208, 208, 507]));
    assert!(full["answers"][3]["detail"].as_str().unwrap().starts_with("output 5: "), "{full}");
    any("PUT /v1/inboxes/out/rules?max_images=0", b"");
    assert_eq!(send(2, &rest), json!([208, 208, 208, 201, 201]));

    // The cluster has had each of these numbers, so it would not hold the third back.
    at("leases/0000000000000001/back?how=failed", b"");
    let again = any("PUT /v1/pools/detect/leases/0000000000000002?wait_ms=20000", b"").json();
    assert_eq!(again["image"]["work"]["attempts"], 2);
    assert_eq!(send(1, &[crop("A"), astray, crop("C")]), json!([201, 404]));
    assert_eq!(send(1, &[crop("A"), crop("b"), crop("C")]), json!([208, 208, 201]));

    assert_eq!(at("images/1/forward?from=model&to=out", b"").status, 201);
    assert_eq!(send(4, &[crop("x"), crop("x")]), json!([404]));
    let images = &any("GET /v1/inboxes/out", b"").json()["images"];
    let bytes =
        (1..=images.as_array().unwrap().len()).map(|place| any(&format!("GET /v1/inboxes/out/{place}"), b"").body);
    assert_eq!(Vec::from_iter(bytes).concat(), b"abcdefACcat");
    let described =
        [&images[1]["name"], &images[2]["name"], &images[2]["labels"]["line"], &images[2]["labels"]["output"]];
    assert_eq!(json!(described), json!(["cat-2.raw", "ear.png", "5", "3"]));
}

#[test]
fn no_image_of_a_request_overtakes_one_whose_receiver_is_full() {
    let cluster = cluster();
    let gateway = gateway(&cluster, 1);
    let any = |line: &str, body: &[u8]| ask(&gateway, line, &[], body).json();
    any("PUT /v1/pools/small?max_images=1", b"");
    any("PUT /v1/pools/large", b"");
    let send = |items: &[Value]| {
        let items = Vec::from_iter(items.iter().map(|item| (item.clone(), &b"cat"[..])));
        any("POST /v1/batch/images?from=camera", &bundle(&items))["answers"].clone()
    };
    let mut items = ["small", "large"].map(|to| json!({ "key": to, "query": format!("to={to}") }));
    let first = send(&items);
    for at in 0..2 {
        items[at]["after"] = first[at]["image"].clone();
    }
    assert_eq!(column(&send(&items), "status"), json!([507]));
    any("PUT /v1/pools/small?max_images=2", b"");
    items[0] = json!({ "key": "new", "query": "to=small" });
    let again = send(&items);
    assert_eq!(column(&again, "status"), json!([201, 201]));
    assert!(again[0]["record"].as_u64() < again[1]["record"].as_u64(), "{again}");
}

#[test]
fn no_image_of_a_request_overtakes_one_whose_key_is_forgotten() {
    let cluster = cluster();
    let gateway = gateway(&cluster, 1);
    let any = |line: &str, body: &[u8]| ask(&gateway, line, &[], body).json();
    any("PUT /v1/pools/detect", b"");
    let send = |items: &[Value]| {
        let items = Vec::from_iter(items.iter().map(|item| (item.clone(), &b"cat"[..])));
        any("POST /v1/batch/images?from=camera", &bundle(&items))["answers"].clone()
    };
    let mut items = ["old", "fresh"].map(|key| json!({ "key": key, "query": "to=detect" }));
    items[0]["after"] = json!("s1.1");
    items[1]["after"] = send(&items[1..])[0]["image"].clone();
    assert_eq!(column(&send(&items), "status"), json!([409]));
    items[0] = json!({ "key": "new", "query": "to=detect" });
    let again = send(&items);
    assert_eq!(column(&again, "status"), json!([201, 201]));
    assert!(again[0]["record"].as_u64() < again[1]["record"].as_u64(), "{again}");
}
