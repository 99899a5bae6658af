//! The S3 endpoint without keys, by plain requests. `tests/doors/s3.py` uses real tools, and signatures.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use cluster::http::{Answer, ask};
use cluster::{Cluster, Setup};
use gateway::{GatewayConfig, GatewaySettings, RunningGateway, S3Endpoint, serve_s3};
use heliograph::{Fate, Query};

use crate::http::bodies::Gallery;
use crate::http::gateways::{Judge, header, options_at};
use crate::http::routes::add_rule;
use crate::restores::{BACK_UP, ROLL_BACK};
use crate::salvage::fixture::shell;
use crate::setup::{helio, shaped, start};

/// Of "cat".
const MD5: &str = "\"d077f244def8a70e5ea758bd8352fcd8\"";

/// With keys, each request would need a signature.
fn without_keys() -> Setup {
    Setup { makes_keys: false, ..shaped() }
}

fn endpoint(cluster: &Cluster, number: u64) -> RunningGateway {
    let options = options_at(cluster, number);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut settings = GatewaySettings::new(&options);
    settings.s3 = Some(S3Endpoint { listener, secret: None, upload_idle: Duration::from_secs(60) });
    settings.s3_domains = vec!["s3.example".to_owned()];
    let spool = cluster.folder().to_owned();
    let report = Arc::new(serde_json::Value::default);
    serve_s3(GatewayConfig { options, spool, names: Vec::new(), report, node: None, metrics: None }, settings).unwrap()
}

fn s3(address: SocketAddr, line: &str, body: &str) -> Answer {
    ask(address, line, &[], body.as_bytes()).unwrap()
}

/// An S3 endpoint, and the pool `pool`.
struct Pool {
    endpoint: RunningGateway,
    cluster: Cluster,
}

impl Pool {
    fn new() -> Pool {
        let cluster = start(without_keys(), &[]);
        let endpoint = endpoint(&cluster, 1);
        assert_eq!(s3(endpoint.address(), "PUT /pool", "").status, 200);
        Pool { endpoint, cluster }
    }

    /// Plays steps like `camera PUT cat 200` under one key, each perhaps followed by a header as `name:value`. The third word is the
    /// body that is sent or expected, for HEAD one of the expected length. `restart` begins a new endpoint.
    fn check(&mut self, key: &str, steps: &str) {
        for (number, step) in steps.split(';').map(str::trim).enumerate() {
            if step == "restart" {
                self.endpoint = endpoint(&self.cluster, 2);
                continue;
            }
            let words: Vec<&str> = step.split(' ').collect();
            let [client, method, body, status] = words[..4] else { unreachable!() };
            let headers: Vec<_> = words[4..].iter().map(|word| word.split_once(':').unwrap()).collect();
            let line = format!("{method} /pool/{key}?AWSAccessKeyId={client}");
            let sent = if method == "PUT" && body != "-" { body } else { "" };
            let answer = ask(self.endpoint.address(), &line, &headers, sent.as_bytes()).unwrap();
            let context = format!("{key}, step {number}: {step}: {}", String::from_utf8_lossy(&answer.body));
            assert_eq!(answer.status.to_string(), status, "{context}");
            match method {
                "GET" if body != "-" => assert_eq!(answer.body, body.as_bytes(), "{context}"),
                "HEAD" if body != "-" => {
                    assert_eq!(header(&answer, "content-length"), body.len().to_string(), "{context}")
                }
                _ => {}
            }
        }
    }

    /// Plays the steps, and then takes what waits under the key, newest first.
    fn left_after(&mut self, key: &str, steps: &str) -> String {
        self.check(key, steps);
        let ask = |method| s3(self.endpoint.address(), &format!("{method} /pool/{key}?AWSAccessKeyId=last"), "");
        let take = || Some(ask("GET")).filter(|answer| answer.status == 200 && ask("DELETE").status == 204);
        let bodies = std::iter::from_fn(take).take(9).map(|answer| String::from_utf8(answer.body).unwrap());
        bodies.collect::<Vec<_>>().join(" ")
    }
}

/// The texts of all elements of that name.
fn all(answer: &Answer, name: &str) -> Vec<String> {
    let text = String::from_utf8_lossy(&answer.body);
    text.split(&format!("<{name}>")).skip(1).map(|rest| rest.split('<').next().unwrap().to_owned()).collect()
}

#[test]
fn repetition_at_any_door_arrives_once_and_is_found_after_it_was_received() {
    let cluster = start(without_keys(), &[]);
    let endpoints = [1, 2].map(|number| endpoint(&cluster, number));
    let nodes = cluster.client_addresses().join(",");
    let [one, other] = endpoints.each_ref().map(RunningGateway::address);
    assert_eq!(all(&s3(one, "PUT /pool/a/b.jpg", "cat"), "Code"), ["NoSuchBucket"]);
    assert_eq!(s3(one, "PUT /pool", "").status, 200);
    std::thread::scope(|scope| {
        for address in [one, other, one, other] {
            scope.spawn(move || assert_eq!(header(&s3(address, "PUT /pool/a/b.jpg", "cat"), "etag"), MD5));
        }
    });
    let out = cluster.folder().join("out");
    let received = helio(&nodes, &["inbox", "pool", "--json", "--out", out.to_str().unwrap()]).ok().stdout;
    assert_eq!(received.lines().count(), 1);
    let head = s3(other, "HEAD /pool/a/b.jpg", "");
    assert_eq!((header(&head, "etag"), header(&head, "content-length")), (MD5.to_owned(), "3".to_owned()));
    assert_eq!(s3(other, "PUT /pool/a/b.jpg", "cat").status, 200);
    assert_eq!(all(&s3(one, "GET /pool/a/b.jpg", ""), "Code"), ["NoSuchKey"]);
    assert_eq!(s3(other, "PUT /pool/a/b.jpg", "dog").status, 200);
    assert_eq!(s3(one, "GET /pool/a/b.jpg", "").body, b"dog");
}

#[test]
fn deleting_takes_the_image_that_was_read_and_counts_as_received() {
    let cluster = start(without_keys(), &[]);
    let endpoint = endpoint(&cluster, 1);
    let nodes = cluster.client_addresses().join(",");
    let s3 = |line: &str, body: &str| s3(endpoint.address(), line, body);
    s3("PUT /pool", "");
    for (key, body) in [("a", "old"), ("a", "read"), ("%20b%26", "b")] {
        assert_eq!(s3(&format!("PUT /pool/{key}"), body).status, 200);
    }
    assert_eq!(s3("GET /pool/a", "").body, b"read");
    s3("PUT /pool/a", "unseen");
    for expected in ["unseen", "old"] {
        assert_eq!(s3("DELETE /pool/a", "").status, 204);
        assert_eq!(s3("GET /pool/a", "").body, expected.as_bytes());
    }
    let both = "<Delete><Object><Key>a</Key></Object><Object><Key> b&amp;</Key></Object></Delete>";
    assert_eq!(all(&s3("POST /pool?delete", both), "Key"), ["a", " b&amp;"]);
    assert_eq!((s3("HEAD /pool/a", "").status, s3("DELETE /pool/a", "").status), (404, 204));
    let pool: serde_json::Value =
        serde_json::from_str(&helio(&nodes, &["list", "pool", "--json"]).ok().stdout).unwrap();
    assert_eq!((&pool["images"], &pool["dropped"]), (&0.into(), &0.into()));
    helio(&nodes, &["register", "ordered"]).ok();
    s3("PUT /ordered/a", "cat");
    assert_eq!(all(&s3("DELETE /ordered/a", ""), "Code"), ["NotImplemented"]);
}

#[test]
fn ordered_pool_takes_uploads_and_gives_no_image_out_of_turn() {
    let cluster = start(without_keys(), &[]);
    let endpoint = endpoint(&cluster, 1);
    cluster.helio("register track --pool --order-by origin").ok();
    assert_eq!(s3(endpoint.address(), "PUT /track/a", "cat").status, 200);
    assert_eq!(s3(endpoint.address(), "HEAD /track/a", "").status, 200);
    for line in ["GET /track/a", "DELETE /track/a"] {
        assert!(all(&s3(endpoint.address(), line, ""), "Message")[0].contains("ordered by a key"), "{line}");
    }
    assert_eq!(cluster.waiting("track"), 1);
}

#[test]
fn list_has_each_key_and_folder_once_whatever_the_size_of_its_pages() {
    let cluster = start(without_keys(), &[]);
    let endpoints = [1, 2].map(|number| endpoint(&cluster, number));
    let [one, other] = endpoints.each_ref().map(RunningGateway::address);
    s3(one, "PUT /pool", "");
    for (number, key) in
        ["a", "a", "a.b", "a/1", "a/2/x", "a/%F4%8F%BF%BFz", "a0", "b/1", "gone"].into_iter().enumerate()
    {
        assert_eq!(s3(one, &format!("PUT /pool/{key}"), &number.to_string()).status, 200);
    }
    assert_eq!(all(&s3(other, "GET /pool?prefix=g", ""), "Key"), ["gone"]);
    s3(one, "DELETE /pool/gone", "");
    for count in 1..=6 {
        let mut found = Vec::new();
        let mut marker = Some(String::new());
        while let Some(after) = marker {
            let page = s3(other, &format!("GET /pool?delimiter=/&max-keys={count}&marker={after}"), "");
            found.extend(all(&page, "Key").into_iter().chain(all(&page, "Prefix").into_iter().skip(1)));
            marker = all(&page, "NextMarker").pop();
        }
        found.sort();
        assert_eq!(found, ["a", "a.b", "a/", "a0", "b/"], "pages of {count}");
    }
    let page = s3(other, "GET /pool?list-type=2&prefix=a/&delimiter=/&encoding-type=url&start-after=a/1", "");
    assert_eq!(
        (all(&page, "Key"), all(&page, "Prefix")),
        (vec!["a/%F4%8F%BF%BFz".into()], vec!["a/".into(), "a/2/".into()])
    );
}

/// An upload with conditions or encodings succeeds only if the endpoint honours all of them.
#[test]
fn what_is_not_offered_or_not_allowed_says_so_and_stores_nothing() {
    let cluster = start(without_keys(), &[]);
    let endpoint = endpoint(&cluster, 1);
    s3(endpoint.address(), "PUT /pool", "");
    for (line, headers, body, code) in [
        ("PUT /pool/a", &[("x-amz-copy-source", "pool/b")][..], "cat", "NotImplemented"),
        ("PUT /pool/a?tagging", &[], "<Tagging/>", "NotImplemented"),
        ("PUT /pool/a", &[("if-none-match", "*")], "cat", "NotImplemented"),
        ("PUT /pool/a", &[("content-encoding", "gzip")], "cat", "NotImplemented"),
        ("GET /pool?versions", &[], "", "NotImplemented"),
        ("DELETE /pool", &[], "", "NotImplemented"),
        ("PUT /pool/a", &[], "", "EntityTooSmall"),
        ("PUT /pool/a//b", &[], "cat", "InvalidArgument"),
        ("PUT /pool/%FF", &[], "cat", "InvalidURI"),
        ("PUT /no%20name/a", &[], "cat", "InvalidBucketName"),
        ("PUT /pool/a", &[("origin", "http://evil.example")], "cat", "AccessDenied"),
        ("PUT /pool/a?Signature=x&Expires=1000", &[], "cat", "AccessDenied"),
        ("PUT /pool/a?uploadId=0-00&partNumber=1", &[], "cat", "NoSuchUpload"),
    ] {
        assert_eq!(all(&ask(endpoint.address(), line, headers, body.as_bytes()).unwrap(), "Code"), [code], "{line}");
    }
    assert_eq!(all(&s3(endpoint.address(), "GET /pool", ""), "Key"), [""; 0]);
}

/// A consumer's delete needs the image's ETag, its whole download, or a list that showed it as the only image of its
/// object key.
#[test]
fn consumer_deletes_nothing_but_the_image_that_it_downloaded() {
    let mut pool = Pool::new();
    for (key, steps, left) in [
        ("viewed", "viewer GET bird 200; c DELETE - 204", "bird"),
        ("restarted", "restart; c DELETE - 409; c DELETE - 409", "bird cat"),
        ("forgotten", "c DELETE - 204; restart; c DELETE - 409; c DELETE - 409", "bird"),
        ("unseen", "c DELETE - 204; d DELETE - 409; e DELETE - 409 if-match:*", "bird"),
        ("replaced", "d HEAD bird 200; e GET bird 200; e DELETE - 204; d DELETE - 204", "cat"),
        ("repeated", "c DELETE - 204; c DELETE - 204", "bird"),
        ("looked", "c DELETE - 204; c HEAD bird 200; c DELETE - 204", ""),
        ("both", "c GET bird 200; c DELETE - 409; c GET bird 200; c DELETE - 204", "cat"),
        ("taken", &format!("d DELETE - 204 if-match:{MD5}; c DELETE - 204"), "bird"),
        ("part", "d GET bi 206 range:bytes=0-1; d DELETE - 409; e DELETE - 409 if-match:*", "bird cat"),
        ("parts", "d GET rd 206 range:bytes=2-; d GET bi 206 range:bytes=0-1; d DELETE - 204", "cat"),
        ("shared", "d GET bird 200; d GET bird 200; d DELETE - 204; d HEAD cat 200; d DELETE - 409", "cat"),
        ("uploaded", "c PUT horse 200; c DELETE - 409; c DELETE - 409", "horse bird cat"),
        ("conditions", "c DELETE - 412 if-match:00; c DELETE - 412 x-amz-if-match-size:4", "bird cat"),
    ] {
        assert_eq!(
            pool.left_after(key, &format!("a PUT cat 200; c GET cat 200; a PUT bird 200; {steps}")),
            left,
            "{key}"
        );
    }
    pool.check("many", "a PUT cat 200; b PUT bird 200");
    pool.check("one", "a PUT cat 200");
    let both =
        "<Delete><Object><Key>many</Key></Object><Object><Key>one</Key><VersionId>7</VersionId></Object></Delete>";
    assert_eq!(
        all(&s3(pool.endpoint.address(), "POST /pool?delete", both), "Code"),
        ["OperationAborted", "NotImplemented"]
    );
    assert_eq!(pool.left_after("many", "c HEAD bird 200"), "bird cat");
}

#[test]
fn delete_after_a_list_takes_only_the_image_that_was_listed() {
    let mut pool = Pool::new();
    pool.check("kept", "a PUT cat 200");
    pool.check("replaced", "a PUT cat 200");
    assert_eq!(all(&s3(pool.endpoint.address(), "GET /pool?AWSAccessKeyId=c", ""), "Key"), ["kept", "replaced"]);
    assert_eq!(pool.left_after("kept", "c DELETE - 204"), "");
    assert_eq!(pool.left_after("replaced", "d GET cat 200; d DELETE - 204; a PUT bird 200; c DELETE - 204"), "bird");
}

#[test]
fn delete_after_a_restore_leaves_the_new_image_at_that_place() {
    let cluster = start(Setup { nodes: 1, drives: 1, ..without_keys() }, &[]);
    let mut pool = Pool { endpoint: endpoint(&cluster, 1), cluster };
    let restart_after = |pool: &mut Pool, script| {
        pool.cluster.stop(1).unwrap();
        shell(pool.cluster.folder(), script);
        pool.cluster.bring_up(1, &[]);
    };
    s3(pool.endpoint.address(), "PUT /pool", "");
    restart_after(&mut pool, BACK_UP);
    pool.check("k", "a PUT cat 200; c GET cat 200");
    restart_after(&mut pool, ROLL_BACK);
    assert_eq!(pool.left_after("k", "b PUT bird 200; c DELETE - 204"), "bird");
}

#[test]
fn sender_finds_and_deletes_only_its_own_image() {
    let mut pool = Pool::new();
    let copy = "x-amz-copy-source:pool/compared x-amz-metadata-directive:REPLACE";
    for (key, steps, left) in [
        ("own", "b PUT bird 200; restart; a HEAD cat 200; a DELETE - 204; restart; a DELETE - 204", "bird"),
        ("received", "c GET cat 200; c DELETE - 204; b PUT bird 200; a HEAD cat 200; a DELETE - 204", "bird"),
        ("twice", "a PUT bird 200; a DELETE - 409", "bird cat"),
        (
            "shared",
            "c HEAD cat 200; c DELETE - 204; a PUT bird 200; restart; a DELETE - 409 user-agent:rclone/v1",
            "bird",
        ),
        ("in-turn", "a DELETE - 204; a PUT bird 200; a DELETE - 204 user-agent:rclone/v1", ""),
        ("two-runs", "a PUT cat 200; restart; a DELETE - 409 user-agent:rclone/v1", "cat"),
        ("compared", &format!("a PUT - 200 {copy}; restart; a DELETE - 409 user-agent:rclone/v1"), "cat"),
        ("withdrawn", "a DELETE - 204; a HEAD - 404; restart; a PUT cat 200", "cat"),
    ] {
        assert_eq!(pool.left_after(key, &format!("a PUT cat 200; {steps}")), left, "{key}");
    }
}

/// rclone removes its file after a HEAD or a copy. So these confirm it only if the MD5 is equal, and an accepted image
/// has that time.
#[test]
fn rclone_cannot_take_a_new_file_for_delivered() {
    let mut pool = Pool::new();
    let address = pool.endpoint.address();
    let head = |agent, name| {
        header(&ask(address, "HEAD /pool/k?AWSAccessKeyId=a", &[("user-agent", agent)], b"").unwrap(), name)
    };
    pool.check("k", "a PUT cat 200 x-amz-meta-mtime:5");
    assert_eq!(["curl/8", "rclone/v1"].map(|agent| head(agent, "x-amz-meta-mtime")), ["5", "5.000001000"]);
    let copy = "x-amz-copy-source:pool/k x-amz-metadata-directive:REPLACE x-amz-meta-mtime";
    assert_eq!(
        pool.left_after("k", &format!("a PUT - 200 {copy}:5; a PUT - 200 {copy}:6; a PUT dog 400 {copy}:7")),
        "cat cat"
    );
    assert_eq!(head("rclone/v1", "x-amz-storage-class"), "GLACIER");
    assert_eq!(pool.left_after("k", &format!("b PUT bird 200; a PUT - 404 {copy}:8")), "bird");
}

/// A request with a body succeeds only if it is an upload, and its whole image is accepted. A repeated completion
/// succeeds only with the same parts as the accepted image.
#[test]
fn picture_gets_success_only_if_it_is_accepted() {
    let pool = Pool::new();
    let address = pool.endpoint.address();
    for line in [
        "PUT /pool",
        "PUT /pool/",
        "PUT /cat.jpg",
        "PUT /pool/a/",
        "POST /pool?delete",
        "POST /pool/a?uploads",
        "GET /pool",
        "DELETE /pool/a",
    ] {
        for picture in ["cat", "<svg><g/></svg>"] {
            assert_eq!(s3(address, line, picture).status, 400, "{line} with {picture}");
        }
    }
    assert_eq!(ask(address, "PUT /pool/a", &[("content-range", "bytes 0-2/9")], b"cat").unwrap().status, 501);
    let region = "<CreateBucketConfiguration><LocationConstraint>EU</LocationConstraint></CreateBucketConfiguration>";
    assert_eq!(s3(address, "PUT /pool", region).status, 200);
    assert_eq!(all(&s3(address, "GET /", ""), "Name"), ["pool"]);

    for (host, path, status) in [
        ("pool.localhost:9000", "1", 200),
        ("Pool.s3.example", "pool/2", 200),
        ("s3.example", "pool/3", 200),
        ("s3.localhost", "pool/4", 200),
        ("nobody.localhost", "pool/5", 404),
        ("pool.other.example", "6", 403),
    ] {
        assert_eq!(ask(address, &format!("PUT /{path}"), &[("Host", host)], b"cat").unwrap().status, status, "{host}");
    }
    assert_eq!(
        all(&ask(address, "GET /", &[("Host", "pool.localhost")], b"").unwrap(), "Key"),
        ["1", "3", "4", "pool/2"]
    );

    let upload = format!("/pool/a?uploadId={}", all(&s3(address, "POST /pool/a?uploads", ""), "UploadId")[0]);
    let parts = [1, 2].map(|number| {
        assert_eq!(s3(address, &format!("PUT {upload}&partNumber={number}"), "cat").status, 200);
        format!("<Part><PartNumber>{number}</PartNumber><ETag>{MD5}</ETag></Part>")
    });
    let complete = |count: usize| {
        let list = format!("<CompleteMultipartUpload>{}</CompleteMultipartUpload>", parts[..count].concat());
        s3(address, &format!("POST {upload}"), &list).status
    };
    assert_eq!([1, 1, 2].map(complete), [200, 200, 404], "the second part is in no image");
}

/// A form must also be whole, and a directory marker succeeds only if it has no bytes.
#[test]
fn form_is_confirmed_only_if_its_one_file_is_accepted() {
    let mut pool = Pool::new();
    let part = |name: &str, text: &str| format!("--b\r\nContent-Disposition: form-data; name={name}\r\n\r\n{text}\r\n");
    let key = part("key", "in/${filename}");
    let file = part("file; filename=a.jpg", "dog");
    let other = part("other; filename=b.svg", "<svg/>");
    for (parts, status) in [
        (&[&key, &file, &file, "--b--"][..], 400),
        (&[&key, &file, &other, "--b--"], 400),
        (&[&key, &other, &file, "--b--"], 400),
        (&[&file, &key, "--b--"], 400),
        (&[&part("key", "in/"), &file, "--b--"], 400),
        (&[&key, &part("policy", "e30="), &file, "--b--"], 400),
        (&[&key, &file, ""], 400),
        (&[&key, &file.replace("dog", "cat"), &part("submit", "Send"), "--b--"], 204),
    ] {
        let kind = [("content-type", "multipart/form-data; boundary=b")];
        assert_eq!(
            ask(pool.endpoint.address(), "POST /pool", &kind, parts.concat().as_bytes()).unwrap().status,
            status,
            "{parts:?}"
        );
    }
    pool.check("in/", "a HEAD - 404; a PUT - 200; a HEAD - 200; b GET - 404; a DELETE - 204; a HEAD - 404");
    assert_eq!(pool.left_after("in/a.jpg", "a HEAD cat 200"), "cat");
    assert_eq!(all(&s3(pool.endpoint.address(), "GET /pool", ""), "Key"), [""; 0]);
}

#[test]
fn erased_place_is_not_listed_and_deleted_image_is_retained() {
    let fixture = Gallery::from_setup(Setup { has_history: true, ..without_keys() }, &[]);
    let endpoints = [(); 2].map(|()| endpoint(&fixture.cluster, 1));
    let [early, late] = endpoints.each_ref().map(RunningGateway::address);
    let mut client = fixture.cluster.client();
    s3(early, "PUT /pool", "");
    for key in ["gallery/a", "gallery/b", "gallery/c", "pool/read", "pool/unread"] {
        assert_eq!(s3(early, &format!("PUT /{key}"), "cat").status, 200);
    }
    assert_eq!(all(&s3(early, "GET /gallery", ""), "Key"), ["a", "b", "c"]);
    let images = client.find_first(&Query::of("gallery"), 9).unwrap();
    client.erase(&images[1]).unwrap();
    for endpoint in [early, late] {
        assert_eq!(all(&s3(endpoint, "GET /gallery", ""), "Key"), ["a", "c"]);
        // Its sender can still check its upload.
        assert_eq!(
            ["HEAD", "GET"]
                .map(|method| s3(endpoint, &format!("{method} /gallery/b?AWSAccessKeyId=reader"), "").status),
            [404; 2]
        );
    }

    s3(early, "GET /pool/read", "");
    s3(early, "DELETE /pool/read", "");
    s3(early, "POST /pool?delete", "<Delete><Object><Key>unread</Key></Object></Delete>");
    let images = client.find_first(&Query::of("pool"), 9).unwrap();
    assert_eq!(images.iter().map(|image| image.receivers[0].fate).collect::<Vec<_>>(), [Fate::Received; 2]);
    assert!(all(&s3(late, "GET /pool", ""), "Key").is_empty());
    assert_eq!(s3(early, "GET /pool/read", "").status, 404);
}

#[test]
fn route_is_a_bucket_that_takes_uploads_and_shows_only_their_slips() {
    let fixture = Gallery::from_setup(without_keys(), &[]);
    add_rule(&fixture.cluster, "pool", "gallery");
    let mut route = Pool { endpoint: endpoint(&fixture.cluster, 1), cluster: fixture.cluster };
    let address = route.endpoint.address();
    route.check("a", "camera PUT cat 400; camera HEAD - 404; camera PUT cat 200 x-amz-meta-to:gallery");
    route.check(
        "a",
        "camera HEAD cat 200; other HEAD - 404; camera DELETE - 400; camera PUT cat 200 x-amz-meta-to:gallery",
    );
    for line in ["PUT /pool", "HEAD /pool", "GET /pool", "GET /pool?location", "GET /pool?uploads", "PUT /pool/day/"] {
        let answer = s3(address, line, "");
        assert!(answer.status == 200 && all(&answer, "Key").is_empty(), "{line}: {answer:?}");
    }
    for (line, body, reason) in [("PUT /pool/b", "dog", "cannot be routed"), ("GET /pool/a", "", "is a route")] {
        let answer = s3(address, line, body);
        assert_eq!(all(&answer, "Code"), ["InvalidRequest"]);
        assert!(all(&answer, "Message")[0].contains(reason), "{answer:?}");
    }
    assert_eq!(s3(fixture.endpoint.address(), "GET /v1/inboxes/gallery", "").json()["waiting"], 1);
}

/// A sender's delete needs a deduplication record with a place in the inbox of that name, so an upload that went
/// elsewhere deletes nothing.
#[test]
fn upload_that_a_route_sent_elsewhere_is_not_mistaken_for_an_image_in_the_inbox_of_that_name() {
    let fixture = Gallery::from_setup(without_keys(), &[]);
    fixture.ask("PUT /v1/pools/pool", &[], b"");
    fixture.ask("POST /v1/images?from=camera&to=pool&name=by-http", &[], b"older");
    let mut pool = Pool { endpoint: endpoint(&fixture.cluster, 1), cluster: fixture.cluster };
    pool.check("own", "camera PUT older 200");
    add_rule(&pool.cluster, "pool", "gallery");
    pool.check("own", "camera PUT older 200"); // A repetition, also after the takeover.
    pool.check("foreign", "other PUT older 200");
    for (key, status) in [("by-http", 409), ("own", 409), ("foreign", 204)] {
        let steps = format!("camera PUT new 200 x-amz-meta-to:gallery; camera HEAD new 200; camera DELETE - {status}");
        assert_eq!(pool.left_after(key, &steps), "older");
    }
    assert_eq!(pool.left_after("here", "other PUT older 200; camera PUT new 200; camera DELETE - 204"), "older");
    assert_eq!(s3(fixture.endpoint.address(), "GET /v1/inboxes/gallery", "").json()["waiting"], 3);
}
