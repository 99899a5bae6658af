//! A camera uploads with its token as a password, and no web page can make use of that.

use base64::prelude::{BASE64_STANDARD, Engine};
use cluster::keyring::token_in;

use super::fixture::Fixture;
use crate::http::gateways::Judge;

#[test]
fn only_uploads_that_come_from_no_browser_take_a_password() {
    let fixture = Fixture::start(1, |_| Vec::new());
    let basic = |password: &str| format!("Basic {}", BASE64_STANDARD.encode(format!("anyone:{password}")));
    let right = basic(&token_in(fixture.file("camera.pem")).unwrap());
    // The status, and whether a password is asked for.
    let ask = |line: &str, headers: &[(&str, &str)], body: &[u8]| {
        let answer = cluster::http::ask(fixture.endpoints[0], line, headers, body).unwrap();
        assert!(answer.status != 401 || answer.head.contains("www-authenticate: Bearer"), "{}", answer.head);
        (answer.status, answer.head.contains("www-authenticate: Basic"))
    };
    let upload = "POST /v1/images?from=camera&to=gallery";
    assert_eq!(ask(upload, &[], b"cat"), (401, true));
    assert_eq!(ask(upload, &[("Authorization", &basic("wrong"))], b"cat"), (401, true));
    assert_eq!(ask(upload, &[("Authorization", &basic(""))], b"cat"), (401, true));
    assert_eq!(ask(upload, &[("Authorization", &right)], b"cat"), (201, false));
    let resumable = [("Authorization", &right[..]), ("Tus-Resumable", "1.0.0"), ("Upload-Length", "3")];
    assert_eq!(ask("POST /v1/uploads?from=camera&to=gallery", &resumable, b""), (201, false));

    let own = format!("http://{}", fixture.endpoints[0]);
    for browser in [("Origin", &own[..]), ("Sec-Fetch-Site", "same-origin"), ("Sec-Fetch-Site", "cross-site")] {
        assert_eq!(ask(upload, &[browser], b"cat"), (401, false), "{browser:?}");
        assert_eq!(ask(upload, &[browser, ("Authorization", &right)], b"cat"), (401, false), "{browser:?}");
    }
    for line in ["GET /v1/inboxes/gallery", "GET /v1/inboxes/gallery/1", "PUT /v1/inboxes/other", "GET /metrics"] {
        assert_eq!(ask(line, &[("Authorization", &right)], b""), (401, false), "{line}");
    }
    assert_eq!(fixture.helio(&["find", "gallery", "--json"]).ok().stdout.lines().count(), 1);
}

#[test]
fn camera_may_add_parameters_unless_they_are_near_misses() {
    let fixture = Fixture::start(1, |_| Vec::new());
    let password = token_in(fixture.file("camera.pem")).unwrap();
    let basic = format!("Basic {}", BASE64_STANDARD.encode(format!("anyone:{password}")));
    let upload = |more: &str| {
        let line = format!("POST /v1/images?from=camera&to=gallery&{more}");
        cluster::http::ask(fixture.endpoints[0], &line, &[("Authorization", &basic)], b"cat").unwrap()
    };
    for more in ["labels=a=b", "lable=a=b", "label.a=b", "Name=a", "contentType=a/b", "TO=other"] {
        upload(more).fails(400, "did you mean");
    }
    let answer = upload("ts=1&channel=2&time=3");
    assert!(answer.status == 201 && answer.head.contains("\"channel\" was ignored"), "{answer:?}");
    assert_eq!(fixture.helio(&["find", "gallery", "--json"]).ok().stdout.lines().count(), 1);
}
