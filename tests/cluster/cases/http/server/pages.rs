//! Which hosts and pages may use a gateway, and what their browsers are told.

use super::fixture::{Fixture, connect, exchange};
use crate::http::gateways::Judge;

#[test]
fn page_of_a_named_site_may_read_answers_and_others_are_refused() {
    let fixture = Fixture::start(1, |_| vec!["--http-names=Photos.Example".to_owned()]);
    let ask = |line: &str, origin: &str, more: &str| {
        exchange(
            &mut connect(fixture.endpoints[0]),
            format!("{line} HTTP/1.1\r\nHost: LOCALHOST\r\nOrigin: {origin}\r\n{more}\r\n"),
        )
    };
    let friend = "https://photos.example";
    let bearer = fixture.bearer().replace("Bearer", "bEARER");
    let preflight = "Access-Control-Request-Method: PATCH\r\nAccess-Control-Request-Headers: upload-offset\r\n";
    let expected = [
        (ask("OPTIONS /v1/uploads/any", friend, preflight), 204, "access-control-allow-headers: upload-offset"),
        (ask("OPTIONS /v1/uploads", friend, ""), 204, "tus-version: 1.0.0"),
        (ask("GET /v1/inboxes", friend, &bearer), 200, "upload-offset"),
        (ask("GET /v1/inboxes", friend, ""), 401, "x-content-type-options: nosniff"),
    ];
    for (answer, status, part) in expected {
        assert!(answer.status == status && answer.head.contains(part), "{answer:?}");
        assert!(answer.head.contains("access-control-allow-origin: https://photos.example\r\n"), "{answer:?}");
    }
    for more in [preflight, &bearer, "Sec-Fetch-Site: cross-site\r\n"] {
        let answer = ask("OPTIONS /v1/images", "https://evil.example", more);
        assert!(!answer.head.contains("access-control"), "{answer:?}");
        answer.fails(403, "--http-names");
    }
    // A page that a proxy serves under its own name.
    let own = ask("GET /v1/inboxes", "https://proxy.example", &(bearer + "Sec-Fetch-Site: same-origin\r\n"));
    assert!(own.status == 200 && !own.head.contains("access-control"), "{own:?}");
}
