//! Answers of S3 that MinIO does not give, from a mock on loopback. The bucket's name chooses the answer.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::time::Duration;
use std::{env, thread};

use archive::{Error, Intent, Location, Object, Store};

const IN_CHILD: &str = "HELIO_TEST_MOCK";
/// Part of each credential.
const SECRET: &str = "confidential";

/// Each error quotes the request's head, as Amazon's does for a wrong signature.
fn answer(bucket: &str, head: &str) -> (u16, String) {
    let head = head.replace('&', "&amp;");
    let error = |code| format!("<Error><Key>a</Key><Code>{code}</Code><Message>{head}</Message></Error>");
    match bucket.split_once('-').unwrap() {
        ("key", code) => (200, format!("<DeleteResult><Deleted><Key>b</Key></Deleted>{}</DeleteResult>", error(code))),
        ("endless", _) => (200, "<List><NextContinuationToken>t</NextContinuationToken></List>".to_owned()),
        (status, "text") => (status.parse().unwrap(), head),
        (status, code) => (status.parse().unwrap(), error(code)),
    }
}

fn serve(mut stream: &TcpStream) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    let mut head = String::new();
    while reader.read_line(&mut head)? > 2 {}
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    reader.read_exact(&mut vec![0; length.unwrap_or(0)])?;
    let Some(bucket) = head.split(['/', '?']).nth(1) else { return Ok(()) };
    if bucket == "silent" {
        return reader.read_to_end(&mut Vec::new()).map(drop);
    }
    assert!(head.contains(SECRET));
    let (status, body) = answer(bucket, &head);
    write!(stream, "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

fn connect(bucket: &str, timeout_s: u64) -> Box<dyn Store> {
    let location = Location::Bucket { bucket: bucket.to_owned(), prefix: String::new() };
    location.connect(Intent::Open, Duration::from_secs(timeout_s)).unwrap()
}

fn check(store: &dyn Store, verb: &str, kind: &str, remedy: &str) {
    let outcome: Result<(), Error> = match verb {
        "read" => store.read("a", 0..1).map(drop),
        "put" => store.put(&[Object { name: "a".into(), bytes: "x".into() }]),
        "list" => store.list("index").map(drop),
        _ => store.delete(&["a".into(), "b".into()]),
    };
    let text = outcome.map_or_else(|error| format!("{error:?} {error}"), |()| "Ok".to_owned());
    assert!(text.starts_with(kind) && text.contains(remedy), "{verb}: {text}; expected {kind} with {remedy:?}");
    assert!(!text.contains(SECRET), "{verb}: {text}");
}

fn check_all() {
    const ALL: &str = "read put list delete";
    for (bucket, verbs, kind, remedy) in [
        ("403-InvalidObjectState", "read", "Cold", "a is in cold storage"),
        ("404-NoSuchKey", "read", "Missing", "a is missing"),
        ("404-NoSuchBucket", ALL, "Refused", "create the bucket"),
        ("403-SignatureDoesNotMatch", ALL, "Refused", "AWS_SECRET_ACCESS_KEY"),
        ("400-ExpiredToken", ALL, "Refused", "AWS_SESSION_TOKEN"),
        ("400-AuthorizationHeaderMalformed", ALL, "Refused", "AWS_REGION"),
        ("403-RequestTimeTooSkewed", ALL, "Refused", "clock"),
        ("403-AccessDenied", ALL, "Refused", "lack the right"),
        ("400-text", ALL, "Refused", "AWS_ENDPOINT_URL"),
        ("301-PermanentRedirect", ALL, "Unavailable", "region"),
        ("200-text", ALL, "Unavailable", ""),
        ("key-AccessDenied", "delete", "Refused", "locked"),
        ("key-InternalError", "delete", "Unavailable", "InternalError"),
        ("key-NoSuchKey", "delete", "Ok", ""),
        ("200-MalformedXML", "delete", "Unavailable", ""),
        // This is about the request, and says nothing of its objects.
        ("404-NoSuchKey", "put list delete", "Unavailable", "404"),
        ("endless-pages", "list", "Unavailable", "same page"),
    ] {
        println!("{bucket}");
        let store = connect(bucket, 10);
        verbs.split(' ').for_each(|verb| check(&*store, verb, kind, remedy));
    }
    check(&*connect("503-SlowDown", 1), "put", "Unavailable", "cannot write");
    check(&*connect("silent", 1), "put", "Unavailable", "no answer");
}

#[test]
fn failure_of_a_bucket_is_explained_without_credentials() {
    if env::var_os(IN_CHILD).is_some() {
        return check_all();
    }
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    thread::spawn(move || listener.incoming().flatten().take(1000).for_each(|stream| _ = serve(&stream)));
    // Settings come from the environment, so this test runs itself again with its own.
    let output = Command::new(env::current_exe().unwrap())
        .arg("answers::")
        .env_clear()
        .envs([(IN_CHILD, "1"), ("AWS_ENDPOINT_URL", &endpoint), ("AWS_EC2_METADATA_DISABLED", "true")])
        .envs(["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"].map(|name| (name, SECRET)))
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("ok. 1 passed"), "{text}");
}
