//! The routes that the console uses, without a browser.

use std::net::TcpListener;
use std::sync::Arc;

use cluster::{Cluster, Setup};
use gateway::{GatewayConfig, GatewaySettings, RunningGateway, ThumbnailDecoder, serve_with};
use heliograph::Routing;
use serde_json::{Value, json};

use crate::http::gateways::{Judge, acknowledge, ask, gateway, header};
use crate::setup::{TIMEOUT, cluster, shaped, start};

const CAT: &[u8] = include_bytes!("../../../../tools/images/chelsea.png");

/// A gateway whose thumbnails this command makes.
fn decoding_with(cluster: &Cluster, program: &str, arguments: &[&str]) -> RunningGateway {
    let options = cluster.options(Routing::Any, TIMEOUT);
    let spool = cluster.folder().to_owned();
    let mut settings = GatewaySettings::new(&options);
    let arguments = arguments.iter().map(|word| (*word).to_owned()).collect();
    settings.decoder = Some(ThumbnailDecoder { program: program.into(), arguments, environment: Vec::new() });
    let gateway =
        GatewayConfig { options, spool, names: Vec::new(), report: Arc::new(|| json!({})), node: None, metrics: None };
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    cluster.authorize(listener.local_addr().unwrap()).unwrap();
    serve_with(listener, gateway, settings).unwrap()
}

#[test]
fn thumbnail_is_made_by_a_process_whose_fate_the_gateway_survives() {
    // Retained images have thumbnails, too.
    let cluster = start(Setup { has_history: true, ..shaped() }, &[]);
    let real = decoding_with(&cluster, env!("CARGO_BIN_EXE_helio"), &["thumbnail"]);
    ask(&real, "PUT /v1/inboxes/gallery", &[], b"");
    // The third has several chunks, and its decoder reads none of them.
    for file in [CAT, &CAT[..9000], &vec![7; 3 << 20]] {
        assert_eq!(ask(&real, "POST /v1/images?from=camera&to=gallery&name=a.png", &[], file).status, 201);
    }
    let get = |gateway: &RunningGateway, path: &str| ask(gateway, &format!("GET /v1/inboxes/gallery/{path}"), &[], b"");
    let side =
        |path| image::load_from_memory(&get(&real, path).body).map(|small| (small.width(), small.height())).unwrap();
    assert_eq!([side("1/thumbnail"), side("1/thumbnail?size=large")], [(320, 213), (451, 300)]);
    let tag = header(&get(&real, "1/thumbnail"), "etag");
    assert_eq!(ask(&real, "GET /v1/inboxes/gallery/1/thumbnail", &[("If-None-Match", &tag)], b"").status, 304);
    get(&real, "2/thumbnail").fails(422, "cannot be decoded");
    get(&real, "3/thumbnail").fails(422, "no JPEG");
    get(&real, "4/thumbnail").fails(404, "no image waits");
    get(&real, "1/thumbnail?inbox=0-1").fails(409, "another inbox");
    for script in ["kill -SEGV $$", "exit 101", "exec /bin/cat /dev/zero"] {
        let gateway = decoding_with(&cluster, "/bin/sh", &["-c", &format!("ulimit -c 0; {script}")]);
        get(&gateway, "3/thumbnail").fails(422, "too much memory or time");
        assert_eq!(get(&gateway, "1").body, CAT);
    }
    // Each of these decoders dies only once. Only running out of processor time is held against the image.
    for (signal, statuses) in [("KILL", [503, 200]), ("ABRT", [422, 200]), ("XCPU", [422, 422])] {
        let script = format!(r#"ulimit -c 0; [ -e "$0" ] && exit; : >"$0"; kill -{signal} $$"#);
        let gateway =
            decoding_with(&cluster, "/bin/sh", &["-c", &script, cluster.folder().join(signal).to_str().unwrap()]);
        assert_eq!([0; 2].map(|_| get(&gateway, "1/thumbnail").status), statuses, "{signal}");
    }
    get(&decoding_with(&cluster, "/missing", &[]), "1/thumbnail").fails(503, "decoder");
    acknowledge(&real, 1);
    // Reading asks no leader, so this lets the node catch up first.
    ask(&real, "GET /v1/inboxes/gallery", &[], b"");
    get(&real, "1/thumbnail").fails(404, "no image waits");
    assert_eq!(side("history/1/thumbnail?size=full"), (451, 300));

    // Erasing also ends the thumbnails that are kept: of a retained image, and of one that keeps its place.
    assert_eq!(ask(&real, "POST /v1/images?from=camera&to=gallery&name=b.png", &[], CAT).status, 201);
    assert_eq!(side("4/thumbnail"), (320, 213));
    let images = get(&real, "history").json()["images"].take();
    for image in [&images[0], &images[3]] {
        let erase = format!("DELETE /v1/images/{}?record={}", image["id"].as_str().unwrap(), image["record"]);
        assert_eq!(ask(&real, &erase, &[], b"").status, 200);
    }
    get(&real, "history");
    get(&real, "history/1/thumbnail").fails(404, "is retained");
    get(&real, "4/thumbnail").fails(410, "erased");
}

#[test]
fn image_is_found_and_sent_on_once_with_all_its_details() {
    let cluster = cluster();
    let gateway = gateway(&cluster, 1);
    let any = |line: &str, body: &[u8]| ask(&gateway, line, &[], body);
    any("PUT /v1/pools/review", b"");
    any("PUT /v1/inboxes/approved", b"");
    let large = CAT.repeat(10);
    let described = "from=scanner&path=Roll/b.png&label=line=3&content_type=image/png&modified=2001-09-09T01:46:40Z";
    for (query, bytes) in [("from=camera&name=a.png", CAT), (described, &large), ("from=camera&name=c.png", CAT)] {
        assert_eq!(any(&format!("POST /v1/images?to=review&{query}"), bytes).status, 201);
    }
    // A search asks no leader, so this lets the node catch up first.
    let search = |query: &str| {
        any("GET /v1/inboxes/review", b"");
        any(&format!("GET /v1/inboxes/review/search?{query}"), b"")
    };
    let check = |query: &str, expected: Value| {
        let found = search(query).json();
        let places: Vec<&Value> = found["images"].as_array().unwrap().iter().map(|image| &image["place"]).collect();
        assert_eq!(json!([places, found["next_past"]]), expected, "{query}");
    };
    check("order=newest&limit=2", json!([[3, 2], 2]));
    check("order=newest&past=2", json!([[1], null]));
    check("from=camera", json!([[1, 3], null]));
    check("path=roll/&label=line=3", json!([[2], null]));
    search("state=lost").fails(400, "no state");
    search("from=a%20b").fails(400, "sender");
    search(&format!("path={}", "a".repeat(257))).fails(400, "256");
    any("GET /v1/inboxes/nobody/search", b"").fails(404, "not registered");

    let inbox = format!("inbox={}", search("").json()["inbox"].as_str().unwrap());
    let at = |method: &str, path: &str| any(&format!("{method} /v1/pools/review/{path}&{inbox}"), b"");
    assert_eq!(at("PUT", "leases/0000000000000001?place=2").json()["was_failed"], false);
    check("state=leased,fresh", json!([[1, 2, 3], null]));
    check("state=fresh", json!([[1, 3], null]));
    at("POST", "leases/0000000000000001/back?how=rejected");
    check("state=failed", json!([[2], null]));
    assert_eq!(at("PUT", "leases/0000000000000002?place=2").json()["was_failed"], true);
    assert_eq!([0; 2].map(|_| at("POST", "images/2/forward?from=anna&to=approved").status), [201, 404]);
    let page = any("GET /v1/inboxes/approved", b"").json();
    let kept = ["from", "path", "content_type", "modified"].map(|key| &page["images"][0][key]);
    assert_eq!(json!([page["waiting"], kept]), json!([1, ["anna", "Roll/b.png", "image/png", "2001-09-09T01:46:40Z"]]));
    assert!(any("GET /v1/inboxes/approved/1", b"").body == large);
    at("PUT", "leases/0000000000000003?place=3");
    let rename = |name: &str| {
        any(&format!("POST /v1/pools/review/images/3/result?from=anna&to=approved&{inbox}&file_name={name}"), b"ok")
    };
    rename("../d.txt").fails(422, "file name");
    assert_eq!(rename("d.txt").status, 201);
    assert_eq!(any("GET /v1/inboxes/approved", b"").json()["images"][1]["name"], "d.txt");
    let sign_in = any("POST /v1/sign-in", b"anything");
    match cluster.administrator() {
        Some(_) => assert_eq!(sign_in.status, 400, "{sign_in:?}"),
        None => sign_in.fails(404, "no keys"),
    }
    assert_eq!(any("GET /v1/rights", b"").json()["administer"], true);
}
