//! Paths, times, content types and labels: every route takes and shows them, and they stay text.

use serde_json::{Value, json};

use crate::http::bodies::{Gallery, SEND, gzip};
use crate::http::forms::{FORM, file, form, part};
use crate::http::gateways::{Judge, acknowledge, header};

const LIST: &str = "GET /v1/inboxes/gallery";

/// The name and the details of an image in a list.
pub fn details_of(image: &Value) -> Value {
    json!(["name", "path", "modified", "content_type", "labels"].map(|key| image.get(key).unwrap()))
}

/// Sends a request, and returns its notes and what the list then tells of its images. They are acknowledged.
#[track_caller]
fn sent(gallery: &Gallery, line: &str, headers: &[(&str, &str)], body: &[u8]) -> (String, Value) {
    let answer = gallery.ask(line, headers, body);
    assert_eq!(answer.status, 201, "{}", answer.json());
    let images = gallery.ask(LIST, &[], b"").json()["images"].as_array().unwrap().iter().map(details_of).collect();
    acknowledge(&gallery.endpoint, u64::MAX);
    (header(&answer, "heliograph-note"), images)
}

fn escaped(text: &str) -> String {
    text.bytes().map(|byte| format!("%{byte:02X}")).collect()
}

#[test]
fn details_in_the_query_are_shown_by_list_image_and_events() {
    let gallery = Gallery::new();
    let path = "写真/a\\b\r\n/<b>&.tif";
    let text = "<script>\r\nSet-Cookie: a=b&c+d";
    let query = format!(
        "&path={}&modified=2026-03-01T12:30:00.123456789%2B02:00&content_type=image/tiff&label=line=3&label=text={}&label=empty=",
        escaped(path),
        escaped(text)
    );
    let line = format!("POST /v1/images/described?from=camera&to=gallery{query}");
    let receipt = gallery.ask(&line, &[("Content-Type", "image/png")], b"II*\0").json();
    assert!(receipt["name"] == "<b>&.tif" && receipt.get("notes").is_none(), "{receipt}");
    let time = "2026-03-01T10:30:00.123456789Z";
    let labels = json!({ "empty": "", "line": "3", "text": text });
    let expected = json!(["<b>&.tif", path, time, "image/tiff", labels]);
    assert_eq!(details_of(&gallery.ask(LIST, &[], b"").json()["images"][0]), expected);

    let image = gallery.ask(&format!("{LIST}/1"), &[], b"");
    for (name, value) in [
        ("heliograph-path", "%E5%86%99%E7%9C%9F/a%5Cb%0D%0A/%3Cb%3E%26.tif"),
        ("heliograph-modified", time),
        ("heliograph-content-type", "image/tiff"),
        ("heliograph-labels", "empty=&line=3&text=%3Cscript%3E%0D%0ASet-Cookie%3A%20a%3Db%26c%2Bd"),
        ("content-type", "image/tiff"),
    ] {
        assert_eq!(header(&image, name), value);
    }

    for (time, expected) in [("1969-07-20T20:17:40.5Z", ""), ("2001-09-09T01:46:40Z", "Sun, 09 Sep 2001 01:46:40 GMT")]
    {
        gallery.ask(&format!("{SEND}&modified={time}"), &[], b"abc");
        let last = gallery.ask(LIST, &[], b"").json()["waiting"].clone();
        let image = gallery.ask(&format!("HEAD /v1/inboxes/gallery/{last}"), &[], b"");
        assert_eq!(["heliograph-modified", "last-modified"].map(|name| header(&image, name)), [time, expected]);
    }
    gallery.ask(&format!("{SEND}&label=line=3"), &[], b"abc");
    let heard = gallery.hear(&format!("{LIST}/events?label=line=3"), "", "id: 4\n");
    let first = heard.lines().find_map(|line| line.strip_prefix("data: ")).unwrap();
    assert_eq!(details_of(&first.parse().unwrap()), expected);
    assert!(!heard.contains("id: 2\n") && !heard.contains("heliograph-note"), "{heard}");
}

#[test]
fn details_that_were_asked_for_and_are_invalid_are_refused() {
    let gallery = Gallery::new();
    let many: String = (0..33).map(|number| format!("label=k{number}=&")).collect();
    for (query, text) in [
        ("path=/etc/passwd", "path"),
        ("path=a/../b", "path"),
        (&format!("path={}b", "a/".repeat(512)), "path"),
        ("path=a/b&name=c", "file name"),
        ("path=a&path=b", "twice"),
        ("modified=2026-03-01T12:30:00+02:00", "%2B"),
        ("content_type=a/b%0D%0Ac:d", "content_type"),
        ("label=line", "label"),
        ("label=a%20b=c", "label"),
        ("label=a=1&label=a=2", "label"),
        ("label=a=%FF", "UTF-8"),
        (&format!("label=a={}", "x".repeat(2048)), "label"),
        (&many, "label"),
    ] {
        gallery.ask(&format!("{SEND}&{query}"), &[], b"abc").fails(400, text);
    }
    gallery.ask(&format!("{LIST}?label=line"), &[], b"").fails(400, "label");
    gallery.has(&[]);
}

#[test]
fn what_clients_send_by_themselves_is_kept_or_noted_and_never_refused() {
    let gallery = Gallery::new();
    let long = format!("image/{}", "x".repeat(300));
    for (given, kept, note) in [
        ("image/jpeg", json!("image/jpeg"), ""),
        ("application/x-www-form-urlencoded", json!(null), ""),
        ("Application/Octet-Stream; charset=binary", json!(null), ""),
        ("jpeg", json!(null), "was ignored"),
        ("image/bäume", json!(null), "was ignored"),
        (&long, json!(null), "was ignored"),
        ("multipart/form-data", json!(null), "stored whole"),
    ] {
        let (notes, images) = sent(&gallery, SEND, &[("Content-Type", given)], b"abc");
        assert_eq!(images, json!([["", null, null, kept, {}]]), "{given}");
        assert!(notes.contains(note) && notes.is_empty() == note.is_empty(), "{given}: {notes}");
    }
    let headers = [("Last-Modified", "Sun, 09 Sep 2001 01:46:40 GMT"), ("Content-Encoding", "gzip")];
    let (_, images) = sent(&gallery, &format!("{SEND}&name=trip/cat.png"), &headers, &gzip(b"abc"));
    assert_eq!(images, json!([["cat.png", "trip/cat.png", "2001-09-09T01:46:40Z", null, {}]]));
    let line = format!("{SEND}&name=/home/cat.png&modified=1601-01-01T00:00:00Z");
    let (notes, images) = sent(&gallery, &line, &[("Last-Modified", "today")], b"abc");
    assert_eq!(images, json!([["cat.png", null, null, null, {}]]));
    assert!(["/home/", "1601", "today"].iter().all(|word| notes.contains(word)), "{notes}");
    let (notes, images) = sent(&gallery, &format!("{SEND}&path=M%FCller/a"), &[], b"abc");
    assert!(images[0][1] == "M\u{fffd}ller/a" && notes.contains("not UTF-8"), "{notes}");
}

#[test]
fn each_file_of_a_form_has_its_own_path_time_and_type() {
    let gallery = Gallery::new();
    let first =
        "name=a; filename=\"DCIM/100/1.JPG\"\r\nContent-Type: image/jpeg\r\nLast-Modified: 2026-03-01T10:30:00.5Z";
    let fields = [part("name=label", b"line=3"), part("name=label.verdict", b"ok\r\n"), part("name=path", b"")];
    let files = [part(first, b"abc"), file("DCIM/101/\x1b[2J\x7f.JPG", b"def")];
    let (_, images) = sent(&gallery, &format!("{SEND}&label=a=b"), &[FORM], &form(&[&files[..], &fields].concat()));
    let labels = json!({ "a": "b", "line": "3", "verdict": "ok\r\n" });
    let expected = json!([
        ["1.JPG", "DCIM/100/1.JPG", "2026-03-01T10:30:00.5Z", "image/jpeg", labels],
        ["\x1b[2J\x7f.JPG", "DCIM/101/\x1b[2J\x7f.JPG", null, null, labels],
    ]);
    assert_eq!(images, expected);

    let (notes, images) = sent(&gallery, SEND, &[FORM], &form(&[file("blob", b"abc"), part("name=path", b"a/b.png")]));
    assert!(images == json!([["b.png", "a/b.png", null, null, {}]]) && notes.contains("blob"), "{images} {notes}");
    gallery.ask(&format!("{SEND}&path=a/b"), &[FORM], &form(&files)).fails(400, "several files");
    gallery.ask(SEND, &[FORM], &form(&[file("a", b"abc"), part("name=label", b"line")])).fails(400, "label");
    gallery.has(&[]);
}

#[test]
fn content_type_of_a_sender_never_makes_a_page_or_a_script() {
    let gallery = Gallery::new();
    let kinds =
        ["text/html", "image/svg+xml", "Image/SVG", "text/javascript", "image/png;a=b,text/html", "image/x+xml"];
    for (place, kind) in (1..).zip(kinds) {
        assert_eq!(gallery.ask(SEND, &[("Content-Type", kind)], b"<script>alert(1)</script>").status, 201);
        let image = gallery.ask(&format!("{LIST}/{place}"), &[], b"");
        let expected = if kind.starts_with("image/png") { "image/png" } else { "application/octet-stream" };
        assert_eq!(header(&image, "content-type"), expected, "{kind}");
        let has = |name, part| header(&image, name).contains(part);
        assert!(has("content-disposition", "attachment") && has("content-security-policy", "sandbox"), "{image:?}");
        assert!(has("x-content-type-options", "nosniff"), "{image:?}");
    }
}

#[test]
fn longest_details_fit_the_bounds_of_proxies_and_modules() {
    let gallery = Gallery::new();
    let path = vec!["\x01".repeat(255); 4].join("/");
    let value = "\x01".repeat(2047);
    let line = format!("{SEND}&path={}&label=a={}", escaped(&path), escaped(&value));
    let body = form(&[file("", b"abc")]);
    assert_eq!(gallery.ask(&line, &[FORM], &body).status, 201);
    let image = gallery.ask(&format!("{LIST}/1"), &[], b"");
    assert!(image.body == b"abc" && image.head.len() < 4096, "{image:?}");
    assert!(header(&image, "heliograph-note").contains("heliograph-labels is left out"), "{image:?}");

    let files = vec![file(&path, b"abc"); 255];
    assert_eq!(gallery.ask(&format!("{SEND}&label=a={}", escaped(&value)), &[FORM], &form(&files)).status, 201);
    let mut after = json!(0);
    let mut count = 0;
    while !after.is_null() {
        let answer = gallery.ask(&format!("{LIST}?after={after}"), &[], b"");
        assert!(answer.body.len() < 4 << 20, "{}", answer.body.len());
        let list = answer.json();
        let is_whole = |image: &&Value| image["path"] == path && image["labels"]["a"] == value;
        count += list["images"].as_array().unwrap().iter().filter(is_whole).count();
        after = list["next_after"].clone();
    }
    assert_eq!(count, 256);
}

#[test]
fn list_filters_by_label_with_bounded_work_and_continues() {
    let gallery = Gallery::new();
    let send = |labels: &str| assert_eq!(gallery.ask(&format!("{SEND}&{labels}"), &[], b"abc").status, 201);
    ["label=line=3&label=verdict=bad", "label=line=3", "label=line=33&label=verdict=bad"].into_iter().for_each(send);
    let options = gallery.cluster.options(heliograph::Routing::Any, crate::setup::TIMEOUT);
    let sender = heliograph::Sender::connect(options, "filler").unwrap();
    let to = ["gallery".to_owned()];
    let source = std::sync::Arc::new(heliograph::MemorySource(vec![1].into()));
    let pending: Vec<_> =
        (0..4200).map(|_| sender.start(heliograph::Image::new(source.clone()).to(&to)).unwrap()).collect();
    for image in pending {
        drop(image.wait().unwrap());
    }
    send("label=verdict=bad&label=line=3");

    let page = |query: &str| {
        let list = gallery.ask(&format!("{LIST}?{query}"), &[], b"").json();
        assert!(list.get("notes").is_none() && list["waiting"] == 4204, "{list}");
        let places: Vec<&Value> = list["images"].as_array().unwrap().iter().map(|image| &image["place"]).collect();
        json!([places, list["next_after"]])
    };
    assert_eq!(page("label=line=3&limit=1"), json!([[1], 1]));
    assert_eq!(page("label=line=3&limit=1&after=1"), json!([[2], 2]));
    assert_eq!(page("label=line=3&after=2"), json!([[], 4098]));
    assert_eq!(page("label=line%3D3&label=verdict=bad"), json!([[1], 4096]));
    assert_eq!(page("label=line=3&label=verdict=bad&after=4096"), json!([[4204], null]));
    assert_eq!(page("label=Line=3&after=4096"), json!([[], null]));
}

#[test]
fn nothing_lies_open_beside_bytes_that_the_caller_has_sealed() {
    let gallery = Gallery::new();
    let public = seal::Keys::generate().public();
    let sealed = |length: usize| {
        let mut bytes = Vec::new();
        seal::seal(std::slice::from_ref(&public), "a", (&vec![1; length][..], length as u64), &mut bytes).unwrap();
        bytes
    };
    let (notes, images) = sent(&gallery, &format!("{SEND}&label=a=b"), &[], &sealed(3));
    assert!(images[0][4]["a"] == "b" && notes.contains("can read"), "{images} {notes}");

    assert_eq!(gallery.ask(&format!("PUT /v1/inboxes/gallery?key={public}"), &[], b"").status, 200);
    // The gateway notices the new key by one refusal.
    gallery.ask(SEND, &[], &sealed(3)).fails(409, "send it again");
    // One waits in memory, and one in a file.
    for bytes in [sealed(3), sealed(2 << 20)] {
        let line = format!("{SEND}&name=secret/a.age&modified=2026-03-01T10:30:00Z");
        let (notes, images) = sent(&gallery, &line, &[("Content-Type", "image/png")], &bytes);
        assert!(images == json!([["a.age", null, null, null, {}]]) && notes.contains("sealed"), "{images} {notes}");
    }
    for query in ["label=a=b", "path=secret/a.age"] {
        gallery.ask(&format!("{SEND}&{query}"), &[], &sealed(3)).fails(400, "leave them out");
    }
    gallery
        .ask(SEND, &[FORM], &form(&[file("a", &sealed(3)), part("name=label.a", b"b")]))
        .fails(400, "leave them out");
    assert!(header(&gallery.ask(&format!("{LIST}?label=a=b"), &[], b""), "heliograph-note").contains("sealed"));
    gallery.has(&[]);
}

#[test]
fn repeated_request_may_differ_in_its_type_but_not_in_name_path_or_labels() {
    let gallery = Gallery::new();
    let image = |query: &str, headers: &[(&str, &str)]| {
        let answer = gallery.ask(&format!("{SEND}{query}"), headers, b"abc");
        assert_eq!(answer.status, 201, "{}", answer.json());
        answer.json()["image"].clone()
    };
    let [one, two] = ["1", "2"].map(|key| ("Idempotency-Key", key));
    image("", &[one]);
    gallery.ask(SEND, &[one, ("Content-Disposition", "attachment; filename=b")], b"abc").fails(422, "use a new key");

    assert_eq!(image("&path=a/c&label=a=1", &[two]), image("&path=a/c&label=a=1&content_type=a/b", &[two]));
    for query in ["path=b/c&label=a=1", "path=a/c&label=a=2"] {
        gallery.ask(&format!("{SEND}&{query}"), &[two], b"abc").fails(422, "use a new key");
    }
    gallery.has(&[("", b"abc"), ("c", b"abc")]);
}
