//! Every request that can tell something about an inbox, with every kind of key, through the client and through HTTP.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use cluster::{Problem, problem};
use heliograph::{Client, ClientError, Image, Inbox, MemorySource, Options, PendingImage, Rules, SendError, Sender};
use proto::ids::{Fingerprint, InboxId, InboxSeq, LogIndex};
use proto::pools::PoolPlace;
use proto::refusal::Refusal;

use crate::fixture::{Fixture, ensure};

/// Each has one image, from `scanner`.
const INBOXES: [&str; 4] = ["cam", "camera-1", "camera-2", "secret"];
/// The keys, in the order of the columns below.
const KEYS: [(&str, &[&str]); 6] = [
    ("cam", &["--receive", "cam"]),
    ("cameras", &["--receive", "camera-*"]),
    ("scanner", &["--send-to", "cam*"]),
    ("west", &["--link"]),
    ("boss", &["--admin"]),
    ("auditor", &["--read", "camera-*,other", "--audit"]),
];
/// An answer is the names that it shows, or its figures, or this.
const NO: &str = "refused";

type Answers = [&'static str; KEYS.len()];

/// Asks everything with each key.
pub fn run(_: bool) -> Result<String, Problem> {
    let fixture = Fixture::make(&[])?;
    let keys = KEYS.iter().map(|(name, rights)| fixture.client(name, rights)).collect::<Result<Vec<_>, _>>()?;
    let mut administrator = fixture.administrator()?;
    let sender = Sender::connect(fixture.options(&fixture.file("admin.pem")), "scanner").map_err(problem("connect"))?;
    let mut records = Vec::new();
    for name in INBOXES {
        administrator.register(name).map_err(problem("register"))?;
        let sent = sender.start(Image::from_bytes(vec![7; 3000], "a.png").to([name]));
        records.push(sent.and_then(PendingImage::wait).map_err(problem("send"))?.index);
    }
    for number in fixture.cluster.numbers() {
        // Lists may lag; this question does not.
        let client = Client::new(fixture.cluster.options_of(number, crate::fixture::TIMEOUT));
        client.and_then(|mut client| client.waiting("secret", InboxSeq(0), true)).map_err(problem("catch up"))?;
    }
    let count = native(&keys, records[1])? + http(&fixture)?;
    Ok(format!("{count} answers showed what their keys may see"))
}

fn shown<T: Debug>(answer: Result<T, ClientError>) -> String {
    match answer {
        Ok(value) => format!("{value:?}").replace(['"', '[', ']', ','], ""),
        Err(ClientError::Refused { refusal: Refusal::NotPermitted, .. }) => NO.to_owned(),
        Err(error) if error.to_string().starts_with("not permitted") => NO.to_owned(),
        Err(error) => error.to_string(),
    }
}

/// Sends an image to `cam`, as `scanner` may, and calls it the result of one that waits for `secret`.
fn result_for_secret(key: &Options) -> String {
    let Ok(sender) = Sender::connect(key.clone(), "scanner") else { return NO.to_owned() };
    let fingerprint = Fingerprint { length: 1, checksum: proto::checksum::crc64(&[7]) };
    let input = PoolPlace { name: "secret".to_owned(), inbox: InboxId(1), place: InboxSeq(1), worker: 0 };
    let source = Arc::new(MemorySource(vec![7].into()));
    let sent = sender.start(Image::new(source).fingerprint(fingerprint).named("a.png").to(["cam"]).result_of(input));
    match sent.and_then(PendingImage::wait) {
        Err(SendError::Refused { refusal: Refusal::NotPermitted, .. }) => NO.to_owned(),
        Err(SendError::Refused { refusal, .. }) => format!("{refusal:?}"),
        other => format!("{other:?}"),
    }
}

/// `record` is that of the image for `camera-1`.
fn native(keys: &[Options], record: LogIndex) -> Result<usize, Problem> {
    type Ask<'a> = &'a dyn Fn(&mut Client, &Options) -> String;
    let list = |client: &mut Client, prefix: &str, after: &str| {
        let page = client.inboxes(prefix, after);
        shown(page.map(|page| page.inboxes.into_iter().map(|inbox| inbox.name).collect::<Vec<_>>()))
    };
    let cases: [(&str, Ask<'_>, Answers); 17] = [
        (
            "list",
            &|c, _| list(c, "", ""),
            ["cam", "camera-1 camera-2", "", "", "cam camera-1 camera-2 secret", "camera-1 camera-2"],
        ),
        (
            "prefix",
            &|c, _| list(c, "cam", ""),
            ["cam", "camera-1 camera-2", "", "", "cam camera-1 camera-2", "camera-1 camera-2"],
        ),
        ("after", &|c, _| list(c, "cam", "camera-1"), ["", "camera-2", "", "", "camera-2", "camera-2"]),
        ("inbox", &|c, _| shown(c.inbox("camera-1").map(|inbox| inbox.bytes)), [NO, "3000", NO, "0", "3000", "3000"]),
        (
            "waiting",
            &|c, _| shown(c.waiting("camera-1", InboxSeq(0), true).map(|page| page.images.len())),
            [NO, "1", NO, NO, "1", "1"],
        ),
        (
            "peek",
            &|c, _| shown(c.peek("camera-1", InboxSeq(1), 0).map(|bytes| bytes.len())),
            [NO, "3000", NO, NO, "3000", "3000"],
        ),
        ("open", &|_, key| shown(Inbox::open(key.clone(), "camera-1").map(drop)), [NO, "()", NO, NO, "()", NO]),
        ("register", &|c, _| shown(c.register("camera-1").map(drop)), [NO, "()", NO, NO, "()", NO]),
        (
            "rules",
            &|c, _| shown(c.configure("camera-1", false, Rules::default(), "").map(drop)),
            [NO, "()", NO, NO, "()", NO],
        ),
        ("result", &|_, key| result_for_secret(key), [NO, NO, NO, NO, "NotWaiting", NO]),
        (
            "receipt",
            &|c, _| shown(c.wait_settled(&[record], Duration::ZERO).map(|settled| settled.missing)),
            [NO, "1", "1", NO, "1", "1"],
        ),
        ("public key", &|c, _| shown(c.seals(&["camera-1".to_owned()]).map(drop)), [NO, "()", "()", "()", "()", "()"]),
        // The refusal is the same for a name that nobody has.
        ("nobody", &|c, _| shown(c.seals(&["nobody".to_owned()]).map(drop)), [NO, NO, NO, "()", "()", NO]),
        ("keys", &|c, _| shown(c.grants().map(|grants| grants.len())), [NO, NO, NO, NO, "6", NO]),
        ("audit", &|c, _| shown(c.audit().map(drop)), [NO, NO, NO, NO, "()", "()"]),
        ("links", &|c, _| shown(c.links().map(drop)), [NO, NO, NO, NO, "()", NO]),
        ("status", &|c, _| shown(c.status().map(|status| format!("{status:?}").contains("secret"))), ["false"; 6]),
    ];
    for (what, ask, expected) in cases {
        for ((key, (name, _)), expected) in keys.iter().zip(KEYS).zip(expected) {
            let found = ask(&mut Client::new(key.clone()).map_err(problem("a client"))?, key);
            ensure(found == expected, || {
                format!("{what} with the key {name}: expected {expected:?}, found {found:?}")
            })?;
        }
    }
    Ok(cases.len() * keys.len())
}

fn http(fixture: &Fixture) -> Result<usize, Problem> {
    let gateway = fixture.gateway(fixture.options(&fixture.file("admin.pem")))?;
    let of_reader = [NO, "camera-1", NO, NO, "camera-1", "camera-1"];
    let cases: [(&str, Answers); 16] = [
        ("GET /v1/inboxes", ["cam", "camera-1 camera-2", "", "", "cam camera-1 camera-2 secret", "camera-1 camera-2"]),
        (
            "GET /v1/inboxes?prefix=cam",
            ["cam", "camera-1 camera-2", "", "", "cam camera-1 camera-2", "camera-1 camera-2"],
        ),
        ("GET /v1/inboxes?after=camera-1", ["", "camera-2", "", "", "camera-2 secret", "camera-2"]),
        ("GET /v1/inboxes/camera-1", of_reader),
        ("PUT /v1/inboxes/camera-1", [NO, "camera-1", NO, NO, "camera-1", NO]),
        ("PUT /v1/pools/camera-1/leases/0000000000000001", [NO, "400", NO, NO, "400", NO]),
        ("GET /v1/inboxes/camera-1/1", [NO, "", NO, NO, "", ""]),
        ("GET /v1/inboxes/camera-1/9", [NO, "404", NO, NO, "404", "404"]),
        ("GET /v1/inboxes/nobody", [NO, NO, NO, NO, "404", NO]),
        ("GET /v1/inboxes/nobody/events", [NO, NO, NO, NO, "404", NO]),
        // Of no place, so it only reads.
        ("POST /v1/inboxes/camera-1/ack", [NO, "", NO, NO, "", ""]),
        ("GET /v1/keys?to=camera-1", [NO, "camera-1", "camera-1", "camera-1", "camera-1", "camera-1"]),
        ("GET /v1/audit?action=erase", [NO, NO, NO, NO, "", ""]),
        ("GET /v1/cluster", ["", "", "", "", "secret", ""]),
        ("POST /v1/images?from=scanner&to=nobody", [NO, NO, NO, NO, "404", NO]),
        ("POST /v1/uploads", [NO, NO, NO, NO, "", NO]),
    ];
    for (line, expected) in cases {
        for ((name, _), expected) in KEYS.into_iter().zip(expected) {
            let bearer = fixture.bearer(name)?;
            // An upload from `scanner` to `secret`.
            let upload = [
                ("Tus-Resumable", "1.0.0"),
                ("Upload-Length", "9"),
                ("Upload-Metadata", "from c2Nhbm5lcg==,to c2VjcmV0"),
            ];
            let upload = if line.ends_with("uploads") { &upload[..] } else { &[] };
            let headers = [&[("Authorization", bearer.as_str())], upload].concat();
            let body = if line.ends_with("ack") || line.contains("/images") { &br#"{"upto": 0}"#[..] } else { &[] };
            let answer = cluster::http::ask(gateway.address(), line, &headers, body)?;
            let said = String::from_utf8_lossy(&answer.body);
            let is_shown = |inbox: &&str| said.contains(&format!("{inbox}\""));
            let found = match answer.status {
                200 | 201 => INBOXES.into_iter().filter(is_shown).collect::<Vec<_>>().join(" "),
                403 => NO.to_owned(),
                status => status.to_string(),
            };
            ensure(found == expected, || {
                format!("{line} with the key {name}: expected {expected:?}, found {found:?}: {said}")
            })?;
        }
    }
    Ok(cases.len() * KEYS.len())
}
