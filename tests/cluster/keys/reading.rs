//! A key that was made with `--read` searches, views and downloads, and changes nothing.

use std::fs;

use cluster::{Problem, http, problem};
use heliograph::{Client, SignInKey};

use crate::fixture::{Fixture, ensure, ensure_refused};

pub fn run(_: bool) -> Result<String, Problem> {
    let fixture = Fixture::make(&[])?;
    let options = fixture.client("auditor", &["--read", "gallery,detect"])?;
    fs::write(fixture.file("a.png"), "picture").map_err(problem("write"))?;
    for words in [
        "register gallery secret --retain-for 1d",
        "register detect --pool",
        "send a.png --to gallery",
        "inbox gallery --out received --wait 0",
        "send a.png --to gallery,detect,secret",
    ] {
        fixture.run("admin", words)?;
    }
    let contents = || fixture.run("admin", "find --everywhere --json");
    let before = contents()?;
    commands(&fixture)?;

    let derived = SignInKey::random();
    Client::new(options.clone()).and_then(|mut client| client.sign_in(&derived)).map_err(problem("sign in"))?;
    let gateway = fixture.gateway(options)?;
    let list = |name: &str| {
        let headers = [("Authorization", &*fixture.bearer("auditor")?)];
        let listed = http::ask(gateway.address(), &format!("GET /v1/inboxes/{name}"), &headers, b"")?;
        serde_json::from_slice::<serde_json::Value>(&listed.body).map_err(problem("the list"))
    };
    let detect = list("detect")?;
    let gallery = list("gallery")?;
    let pool = detect["inbox"].as_str().unwrap_or_default();
    let acknowledgement = gallery["images"][0]["ack"].as_str().unwrap_or_default();
    for bearer in [fixture.bearer("auditor")?, format!("Bearer {}", derived.reveal())] {
        for (line, status) in [
            ("GET /v1/inboxes/gallery/2", 200),
            ("GET /v1/inboxes/gallery/search", 200),
            ("GET /v1/inboxes/gallery/history", 200),
            ("GET /v1/inboxes/gallery/history/1", 200),
            ("GET /v1/pools/detect/workers", 200),
            ("GET /v1/inboxes/secret/1", 403),
            ("GET /v1/audit", 403),
            (&format!("POST {acknowledgement}"), 403),
            ("POST /v1/inboxes/gallery/claim", 403),
            ("POST /v1/inboxes/gallery/standby?receiver=spare", 403),
            ("PUT /v1/inboxes/gallery/rules?max_images=1", 403),
            ("PUT /v1/pools/detect/leases/0000000000000001", 403),
            (&format!("POST /v1/pools/detect/images/1/done?inbox={pool}"), 403),
            (&format!("DELETE /v1/pools/detect/images/1?inbox={pool}"), 403),
            ("POST /v1/erase?path=*a.png", 403),
        ] {
            let answer = http::ask(gateway.address(), line, &[("Authorization", &bearer)], b"")?;
            ensure(answer.status == status, || format!("{line}: {}", String::from_utf8_lossy(&answer.body)))?;
        }
    }
    ensure(contents()? == before, || "the key has changed something".to_owned())?;

    let exported = fixture.run("admin", "definitions export")?;
    let rights = r#"read = ["gallery", "detect"]"#;
    ensure(exported.contains(rights), || exported.clone())?;
    fs::write(fixture.file("new.toml"), exported.replace(rights, &format!("{rights}\naudit = true")))
        .map_err(problem("write"))?;
    fixture.run("admin", "definitions apply new.toml --yes")?;
    crate::fixture::eventually(|| fixture.run("auditor", "audit"))?;
    ensure_refused(fixture.run("auditor", "drop gallery 2 --yes"), "may only read")?;
    Ok("a key for reading reads, and changes nothing".to_owned())
}

fn commands(fixture: &Fixture) -> Result<(), Problem> {
    for words in ["find gallery --out copies", "find --everywhere", "peek detect", "where gallery 2", "list"] {
        let said = fixture.run("auditor", words)?;
        ensure(!said.is_empty() && !said.contains("secret"), || format!("{words}: {said}"))?;
    }
    let found = fixture.run("auditor", "find --everywhere --json")?;
    ensure(found.lines().count() == 3, || format!("two inboxes have three images: {found}"))?;
    let files = fs::read_dir(fixture.file("copies")).map_err(problem("the copies"))?.flatten();
    let copies = files.filter(|file| fs::read(file.path()).is_ok_and(|bytes| bytes == b"picture")).count();
    ensure(copies == 2, || format!("{copies} copies were saved"))?;
    for words in [
        "inbox gallery --out taken --wait 0",
        "work detect -- true",
        "drop gallery 2 --yes",
        "drop detect 1 --yes",
        "replay gallery --to gallery",
        "register gallery --retain-for off --yes",
        "unregister gallery --yes",
        "erase gallery 1 --yes",
        "erase --everywhere --path *a.png --yes",
    ] {
        ensure_refused(fixture.run("auditor", words), "may only read").map_err(problem(words))?;
    }
    ensure_refused(fixture.run("auditor", "send a.png --to gallery"), "may not send")?;
    ensure_refused(fixture.run("auditor", "audit"), "--audit")
}
