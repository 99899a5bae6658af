//! Errors have codes, by which the modules know them, and texts for people.

use cluster::http::Answer;
use cluster::keyring::token_in;
use serde_json::{Value, json};

use super::fixture::Fixture;
use crate::http::gateways::Judge;

#[track_caller]
fn check(problem: &Value, status: u16, reason: &str, phrase: &str) {
    assert_eq!((&problem["status"], &problem["reason"]), (&json!(status), &json!(reason)), "{problem}");
    assert!(problem["detail"].as_str().unwrap().contains(phrase), "{problem}");
}

#[test]
fn each_code_comes_with_its_phrase() {
    let fixture = Fixture::start(1, |_| Vec::new());
    fixture.helio(&["route", "add", "line", "--label", "verdict=fail", "--to", "gallery"]).ok();
    let bearer = format!("Bearer {}", token_in(fixture.file("camera.pem")).unwrap());
    let ask_with = |line: &str, headers: &[(&str, &str)], body: &[u8]| -> Answer {
        cluster::http::ask(fixture.endpoints[0], line, headers, body).unwrap()
    };
    let ask =
        |line: &str, body: &[u8]| ask_with(line, &[("Authorization", &bearer), ("Idempotency-Key", line)], body).json();
    let unrouted = "the image cannot be routed";
    let forgotten = "the sending session has expired";
    check(&ask("POST /v1/images?from=camera&to=line", b"cat"), 422, "unrouted", unrouted);
    check(&ask("POST /v1/images/after/s1.1?from=camera&to=gallery", b"cat"), 409, "forgotten", forgotten);
    check(&ask("POST /v1/images?from=camera&to=nobody", b"cat"), 404, "unknown_receiver", "unknown receiver");
    check(&ask("GET /v1/inboxes/nobody", b""), 404, "unknown_receiver", "unknown receiver");
    check(&ask("GET /v1/nothing", b""), 404, "no_such_route", "there is nothing here");
    check(&ask("PUT /v1/images", b""), 405, "no_such_route", "this resource does not know");

    let list = |headers: &[(&str, &str)]| ask_with("GET /v1/inboxes/gallery", headers, b"").json();
    let unknown_token = format!("Bearer {}", "a".repeat(64));
    check(&list(&[]), 401, "unknown_key", "Authorization: Bearer");
    check(&list(&[("Authorization", "Bearer abc")]), 401, "unknown_key", "64 hex digits");
    check(&list(&[("Authorization", &unknown_token)]), 403, "unknown_key", "this cluster does not know the key");
    check(&list(&[("Host", "other.example")]), 403, "unknown_host", "requests for the host");

    let batch = |mut item: Value| {
        item["bytes"] = json!(3);
        item["checksum"] = json!(format!("{:016x}", proto::checksum::crc64(b"cat")));
        ask("POST /v1/batch/images?from=camera", format!("[{item}]\ncat").as_bytes())["answers"][0].clone()
    };
    check(&batch(json!({ "key": "a", "query": "to=line" })), 422, "unrouted", unrouted);
    check(&batch(json!({ "key": "b", "query": "to=nobody" })), 404, "unknown_receiver", "unknown receiver");
    check(&batch(json!({ "key": "c", "query": "to=gallery", "after": "s1.1" })), 409, "forgotten", forgotten);

    // A key that is known and lacks a right would fare no better at another cluster.
    let forbidden = ask("GET /v1/audit", b"");
    assert_eq!((&forbidden["status"], forbidden.get("reason")), (&json!(403), None), "{forbidden}");
}
