//! A key that was made with `--no-manage` receives and works, and changes nothing about its receivers.

// A request that names a rule, a retention or a public key is refused even if it would change nothing: `--attempts 5`
// fails although the pool has five attempts already.

use std::fs;
use std::time::Duration;

use cluster::{Problem, http, problem};
use heliograph::{Client, Rules, SignInKey};
use proto::cluster_change::ClusterChange;
use proto::grants::Grant;

use crate::fixture::{Fixture, ensure, ensure_refused};

const REFUSAL: &str = "--no-manage";

pub fn run(_: bool) -> Result<String, Problem> {
    let fixture = Fixture::make(&[])?;
    let options = fixture.client("worker", &["--receive", "*", "--send-to", "*", "--no-manage"])?;
    fs::write(fixture.file("a.png"), "picture").map_err(problem("write"))?;
    for words in [
        "register gallery",
        "register detect --pool",
        "send a.png --to detect",
        "work detect --result-to gallery -- cat {}",
    ] {
        fixture.run("worker", words)?;
    }
    let said = fixture.run("worker", "inbox gallery --out got --wait 0")?;
    ensure(said.contains("7 bytes"), || format!("no result: {said}"))?;

    // A program of a release writes the grant back, without knowing of the restriction.
    let mut administrator = fixture.administrator()?;
    let grant = Grant { until_ms: u64::MAX, ..administrator.grants().map_err(problem("list"))?.remove(0) };
    administrator.change_cluster(ClusterChange::Grant(grant.clone())).map_err(problem("grant"))?;
    ensure_refused(
        administrator.change_cluster(ClusterChange::Grant(Grant { administer: true, ..grant })),
        "restricted",
    )?;
    let listed = fixture.run("admin", "keys list --json")?;
    ensure(listed.contains(r#""no_manage":true"#), || listed.clone())?;

    for words in [
        "register gallery --max-images 1",
        "register detect --pool --attempts 1",
        "register gallery --seal --seal-key own",
        "unregister gallery --yes",
    ] {
        ensure_refused(fixture.run("worker", words), REFUSAL)?;
    }
    let mut client = Client::new(options.clone()).map_err(problem("client"))?;
    let inbox = client.inbox("gallery").map_err(problem("look up"))?;
    let limit = Rules { max_images: Some(1), ..Rules::default() };
    let public = seal::Keys::generate().public();
    ensure_refused(client.postpone_limits(Some(&inbox), limit, Duration::from_secs(1)), REFUSAL)?;
    ensure_refused(client.configure("gallery", false, Rules::default(), &public), REFUSAL)?;

    let derived = SignInKey::random();
    client.sign_in(&derived).map_err(problem("sign in"))?;
    let gateway = fixture.gateway(options)?;
    for bearer in [fixture.bearer("worker")?, format!("Bearer {}", derived.reveal())] {
        for (line, status) in [
            ("PUT /v1/inboxes/gallery", 200),
            ("PUT /v1/pools/detect", 200),
            ("PUT /v1/pools/detect?attempts=1", 403),
            ("PUT /v1/inboxes/gallery/rules?max_images=1", 403),
            (&format!("PUT /v1/inboxes/gallery?key={public}"), 403),
        ] {
            let answer = http::ask(gateway.address(), line, &[("Authorization", &bearer)], b"")?;
            ensure(answer.status == status, || format!("{line}: {}", answer.head))?;
        }
    }
    fixture.client("gallery", &[])?;
    fixture.run("gallery", "register gallery --max-images 5")?;
    fixture.run("gallery", "unregister gallery --yes")?;
    Ok("a restricted key works, and manages nothing".to_owned())
}
