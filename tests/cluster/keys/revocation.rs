//! A key that was revoked stays revoked: after any command or request, and after a crash of all nodes.

use std::fs;
use std::path::PathBuf;

use cluster::{Problem, problem};
use heliograph::ClientError;
use proto::cluster_change::ClusterChange;
use proto::grants::Grant;
use proto::refusal::Refusal;

use crate::fixture::{Fixture, TIMEOUT, ensure, text};

/// Revokes a certificate and a token, and tries to undo that.
pub fn run(_: bool) -> Result<String, Problem> {
    let mut fixture = Fixture::make(&[])?;
    let lost = fixture.file("lost");
    fs::copy(fixture.file("admin.pem"), &lost).map_err(problem("copy"))?;
    crate::fixture::helio(&["keys", "renew", "--dir", text(&fixture.file(""))])?;
    fixture.client("camera", &[])?;
    let mut administrator = fixture.administrator()?;
    administrator.register("camera").map_err(problem("register"))?;
    let mut grants = administrator.grants().map_err(problem("list"))?;
    let gateway = fixture.gateway(fixture.options(&fixture.file("node-1.pem")))?;
    let bearer = fixture.bearer("camera")?;
    let http = |line: &str| {
        // An upload from `camera` to `camera`.
        let metadata = ("Upload-Metadata", "from Y2FtZXJh,to Y2FtZXJh");
        let headers =
            [("Authorization", bearer.as_str()), ("Tus-Resumable", "1.0.0"), ("Upload-Length", "9"), metadata];
        cluster::http::ask(gateway.address(), line, &headers, b"")
    };
    let created = http("POST /v1/uploads")?;
    let upload = created.head.lines().find_map(|line| line.strip_prefix("location: "));
    let upload = upload.ok_or_else(|| Problem(format!("no upload: {created:?}")))?;

    fixture.helio(&["keys", "revoke", "camera", "--file", text(&lost)])?;
    let revoked = [lost, fixture.file("camera.pem")];
    wait_refused(&mut fixture, &revoked)?;
    fixture.helio(&["keys", "revoke", "revoked"])?;
    grants.extend(administrator.grants().map_err(problem("list"))?);
    ensure(grants.len() == 3, || {
        format!("expected the token before, and two forms of a certificate after: {grants:?}")
    })?;
    for grant in &grants {
        administrator.change_cluster(ClusterChange::Revoke(grant.key)).map_err(problem("revoke again"))?;
        let again = administrator.change_cluster(ClusterChange::Grant(Grant { administer: true, ..grant.clone() }));
        let is_refused = matches!(again, Err(ClientError::Refused { refusal: Refusal::BadRequest, .. }));
        ensure(is_refused, || format!("rights for {grant:?}: {again:?}"))?;
    }
    wait_refused(&mut fixture, &revoked)?;
    for line in [format!("HEAD {upload}").as_str(), "GET /v1/inboxes", "GET /v1/inboxes"] {
        let status = http(line)?.status;
        ensure(status == 403, || format!("{line} with a revoked token: {status}"))?;
    }
    after_a_crash(&mut fixture)?;
    Ok("revoked keys stayed revoked".to_owned())
}

fn wait_refused(fixture: &mut Fixture, keys: &[PathBuf]) -> Result<(), Problem> {
    for number in fixture.cluster.numbers() {
        // The node answers this from a state with all that is committed.
        let client = heliograph::Client::new(fixture.cluster.options_of(number, TIMEOUT));
        client.and_then(|mut client| client.seals(&["camera".to_owned()])).map_err(problem("catch up"))?;
        for key in keys {
            let found = fixture.refusal(number, key)?;
            ensure(found == Some(Refusal::NotPermitted), || format!("node {number}, {}: {found:?}", key.display()))?;
        }
    }
    Ok(())
}

/// The revocation is the last record, so the log on disk does not show that it is committed.
fn after_a_crash(fixture: &mut Fixture) -> Result<(), Problem> {
    let lost = fixture.file("node-9.pem");
    crate::fixture::helio(&["keys", "node", "9", "--dir", text(&fixture.file(""))])?;
    fixture.client("last", &[])?;
    fixture.helio(&["keys", "revoke", "--file", text(&lost), "--file", text(&fixture.file("last.pem"))])?;
    let keys = [lost, fixture.file("last.pem")];
    // The leader has applied it.
    let leader = fixture.cluster.wait_leader(TIMEOUT)?.0;
    fixture.cluster.kill_together(&[1, 2, 3])?;
    fixture.cluster.start_node(leader)?;
    fixture.cluster.wait_for("the node answers", TIMEOUT, |cluster| cluster.status(leader))?;
    for key in &keys {
        ensure(fixture.refusal(leader, key)?.is_some(), || format!("{} is admitted after a crash", key.display()))?;
    }
    fixture.cluster.start_all()?;
    fixture.cluster.wait_ready(TIMEOUT)?;
    wait_refused(fixture, &keys)
}
