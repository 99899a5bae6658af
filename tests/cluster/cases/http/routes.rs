//! Every way in takes the name of a route, and no way out does.

use cluster::Cluster;
use cluster::wait::poll;
use heliograph::{Details, RouteRule};
use serde_json::{Value, json};

use crate::http::bodies::Gallery;
use crate::http::forms::{FORM, file, form};
use crate::http::gateways::Judge;
use crate::http::tus::Tus;
use crate::setup::{TIMEOUT, register};

/// Adds a rule for the images whose label `to` names this inbox.
pub fn add_rule(cluster: &Cluster, route: &str, inbox: &str) {
    register(cluster, &[inbox]);
    let mut rule = RouteRule::to([inbox]);
    rule.labels = Details::default().with_label("to", inbox).unwrap();
    let mut client = cluster.client();
    client.change_route(route, |route| _ = route.add(&rule)).unwrap();
}

fn get(fixture: &Gallery, path: &str) -> Value {
    fixture.ask(&format!("GET /v1/{path}"), &[], b"").json()
}

#[test]
fn unrouted_image_gets_422_and_arrives_once_when_it_is_repeated_after_a_new_rule() {
    let fixture = Gallery::new();
    add_rule(&fixture.cluster, "line", "other");
    assert_eq!(get(&fixture, "keys?to=line")["keys"], json!([{ "name": "line", "key": null }]));
    let tus = Tus(fixture.endpoint.address());
    let upload = tus.create(3, &[("from", "camera"), ("to", "line"), ("label.to", "gallery"), ("name", "tus")]);
    let line = "POST /v1/images?from=camera&to=line&label=to=gallery";
    let send = || {
        [
            fixture.ask(&format!("{line}&name=plain"), &[("Idempotency-Key", "a")], b"cat"),
            fixture.ask(line, &[("Idempotency-Key", "b"), FORM], &form(&[file("form", b"dog")])),
        ]
    };
    for answer in send().into_iter().chain([tus.patch(&upload, 0, &[], b"owl")]) {
        assert_eq!(answer.json()["is_unrouted"], true, "{}", answer.json());
        answer.fails(422, "no rule of \"line\" matches");
    }
    add_rule(&fixture.cluster, "line", "gallery");
    for answer in send().into_iter().chain(send()) {
        assert_eq!(answer.status, 201, "{}", answer.json());
    }
    assert_eq!(tus.patch(&upload, 2, &[], b"l").status, 204);
    fixture.has(&[("plain", b"cat"), ("form", b"dog"), ("tus", b"owl")]);

    let route = get(&fixture, "routes/line");
    assert_eq!(get(&fixture, "routes")["routes"], json!([route]));
    assert_eq!(route["rules"][1]["labels"], json!({ "to": "gallery" }));
    assert_eq!(
        [&route["rules"][0]["matched"], &route["rules"][1]["matched"], &route["senders"][0]["images"]],
        [0, 3, 3]
    );
    fixture.ask("GET /v1/routes/gallery", &[], b"").fails(404, "is no route");

    add_rule(&fixture.cluster, "gallery", "other");
    for to in ["other", "unmatched"] {
        let line = format!("POST /v1/images?from=camera&to=gallery&label=to={to}&name={to}");
        assert_eq!(fixture.ask(&line, &[], b"cat").status, 201);
        assert_eq!(fixture.ask(&line, &[FORM], &form(&[file(to, b"cat")])).status, 201);
        let upload = tus.create(3, &[("from", "camera"), ("to", "gallery"), ("label.to", to), ("name", to)]);
        assert_eq!(tus.patch(&upload, 0, &[], b"cat").status, 204);
    }
    fixture.has(&[("unmatched", &b"cat"[..]); 3]);
    assert_eq!([&get(&fixture, "inboxes/other")["waiting"], &get(&fixture, "routes/gallery")["defaulted"]], [3, 3]);
}

#[test]
fn route_is_refused_wherever_an_inbox_is_meant() {
    let fixture = Gallery::new();
    add_rule(&fixture.cluster, "line", "gallery");
    let mut unclear = Vec::new();
    for (line, status) in [
        ("PUT /v1/inboxes/line", 400),
        ("PUT /v1/inboxes/line/rules?max_images=1", 400),
        ("PUT /v1/pools/line", 400),
        ("PUT /v1/pools/line/leases/0123456789abcdef", 404),
        ("GET /v1/inboxes/line", 404),
        ("GET /v1/inboxes/line/1", 404),
        ("GET /v1/inboxes/line/search", 404),
        ("GET /v1/inboxes/line/events", 404),
        ("GET /v1/inboxes/line/history", 404),
        ("GET /v1/inboxes/line/retention", 404),
        ("PUT /v1/inboxes/line/retention?for_ms=0", 404),
        ("POST /v1/inboxes/line/claim", 404),
        ("POST /v1/inboxes/line/ack", 404),
        ("POST /v1/inboxes/line/replay?from=a&to=gallery&dry_run=true", 404),
        ("POST /v1/inboxes/gallery/replay?from=a&to=line&dry_run=true", 404),
    ] {
        let answer = fixture.ask(line, &[], if line.ends_with("ack") { br#"{"upto": 1}"# } else { b"" });
        let text = String::from_utf8_lossy(&answer.body);
        if answer.status != status || !text.contains("is a route") {
            unclear.push(format!("{line}: {text}"));
        }
    }
    assert!(unclear.is_empty(), "{unclear:#?}");
}

#[test]
fn each_content_type_is_found_and_is_a_replay_of_its_own() {
    let fixture = Gallery::new();
    register(&fixture.cluster, &["source"]);
    for kind in ["image/png", "text/plain"] {
        fixture.ask("POST /v1/images?from=camera&to=source&name=a", &[("Content-Type", kind)], kind.as_bytes());
    }
    fixture.ask("GET /v1/inboxes/source/history?content_type=", &[], b"").fails(400, "content_type");
    for (pattern, kind) in [("text/plain", "text/plain"), ("IMAGE/*", "image/png")] {
        let found = get(&fixture, &format!("inboxes/source/history?content_type={pattern}"));
        assert_eq!(found["images"][0]["content_type"], kind);
        let line = format!("POST /v1/inboxes/source/replay?from=a&to=gallery&content_type={pattern}");
        let step = |body: Value| {
            let ask = || fixture.ask(&line, &[("Idempotency-Key", "same")], body.to_string().as_bytes());
            // The gateway may be short of memory for a moment, and then asks for a repetition.
            let answer = poll(TIMEOUT, std::time::Duration::from_millis(100), ask, |answer| answer.status != 503);
            assert_eq!(answer.status, 200, "{}", answer.json());
            answer.json()
        };
        // Each step ends after a second, however little it has done.
        let steps = std::iter::successors(Some(step(json!({}))), |last| {
            (!last["next"].is_null()).then(|| step(json!({ "next": last["next"] })))
        });
        assert_eq!(steps.take(20).last().unwrap()["stage"], "done");
        fixture.has(&[("a", kind.as_bytes())]);
    }
}

#[test]
fn replay_leaves_out_the_copies_that_earlier_replays_have_made() {
    let fixture = Gallery::new();
    fixture.ask("POST /v1/images?from=camera&to=gallery&name=a", &[], b"a");
    for _ in 0..2 {
        fixture.cluster.helio("replay gallery --to gallery").ok();
    }
    let planned = fixture.ask("POST /v1/inboxes/gallery/replay?from=a&to=gallery&dry_run=true", &[], b"").json();
    assert_eq!((&planned["found"], fixture.cluster.waiting("gallery")), (&json!(1), 3));
}
