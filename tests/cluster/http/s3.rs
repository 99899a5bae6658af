//! The S3 door without keys, by plain requests. `tests/doors/s3.py` uses real tools, and signatures.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use client::Routing;
use cluster::Cluster;
use cluster::http::{Answer, ask};
use gateway::{Gateway, Running, S3Door, Settings, serve_s3};

use crate::ground::header;
use crate::setup::{PATIENCE, cluster, helio};

/// Of "cat".
const MD5: &str = "\"d077f244def8a70e5ea758bd8352fcd8\"";

fn door(cluster: &Cluster, number: u64) -> Running {
    let mut options = cluster.options(Routing::Any, PATIENCE);
    options.nodes = vec![cluster.address(number).client.clone()];
    let (listener, mut settings) = (TcpListener::bind("127.0.0.1:0").unwrap(), Settings::of(&options));
    settings.s3 = Some(S3Door { listener, secret: None, upload_idle: Duration::from_secs(60) });
    let (spool, report) = (cluster.folder().to_owned(), Arc::new(serde_json::Value::default));
    serve_s3(Gateway { options, spool, names: Vec::new(), report, node: None, metrics: None }, settings).unwrap()
}

fn s3(address: SocketAddr, line: &str, body: &str) -> Answer {
    ask(address, line, &[], body.as_bytes()).unwrap()
}

/// The texts of all elements of that name.
fn all(answer: &Answer, name: &str) -> Vec<String> {
    let text = String::from_utf8_lossy(&answer.body);
    text.split(&format!("<{name}>")).skip(1).map(|rest| rest.split('<').next().unwrap().to_owned()).collect()
}

#[test]
fn repetition_at_any_door_arrives_once_and_is_found_after_it_was_received() {
    let cluster = cluster();
    let (doors, nodes) = ([1, 2].map(|number| door(&cluster, number)), cluster.client_addresses().join(","));
    let [one, other] = doors.each_ref().map(Running::address);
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
    let cluster = cluster();
    let (door, nodes) = (door(&cluster, 1), cluster.client_addresses().join(","));
    let s3 = |line: &str, body: &str| s3(door.address(), line, body);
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
fn list_has_each_key_and_folder_once_whatever_the_size_of_its_pages() {
    let cluster = cluster();
    let doors = [1, 2].map(|number| door(&cluster, number));
    let [one, other] = doors.each_ref().map(Running::address);
    s3(one, "PUT /pool", "");
    for (number, key) in
        ["a", "a", "a.b", "a/1", "a/2/x", "a/%F4%8F%BF%BFz", "a0", "b/1", "gone"].into_iter().enumerate()
    {
        assert_eq!(s3(one, &format!("PUT /pool/{key}"), &number.to_string()).status, 200);
    }
    assert_eq!(all(&s3(other, "GET /pool?prefix=g", ""), "Key"), ["gone"]);
    s3(one, "DELETE /pool/gone", "");
    for count in 1..=6 {
        let (mut found, mut marker) = (Vec::new(), Some(String::new()));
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

#[test]
fn what_is_not_offered_or_not_allowed_says_so_and_stores_nothing() {
    let cluster = cluster();
    let door = door(&cluster, 1);
    s3(door.address(), "PUT /pool", "");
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
        assert_eq!(all(&ask(door.address(), line, headers, body.as_bytes()).unwrap(), "Code"), [code], "{line}");
    }
    assert_eq!(all(&s3(door.address(), "GET /pool", ""), "Key"), [""; 0]);
}
