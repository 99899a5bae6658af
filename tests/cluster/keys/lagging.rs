//! A node that cannot know a key yet never refuses it for good.

use std::thread;

use cluster::{Problem, problem};
use heliograph::{Client, KeySource, Options, find_link};
use proto::refusal::Refusal;

use crate::fixture::{Fixture, TIMEOUT, ensure};

/// Makes keys that one node misses.
pub fn run(_: bool) -> Result<String, Problem> {
    let mut fixture = Fixture::make(&[])?;
    let leader = fixture.cluster.wait_leader(TIMEOUT)?.0;
    let late = leader % 3 + 1;
    // It hears of the key and of its holder at the same moment.
    for round in 0..3 {
        fixture.cluster.process(late).pause().map_err(problem("pause"))?;
        let name = format!("new-{round}");
        let file = fixture.file(&format!("{name}.pem"));
        let address = fixture.cluster.address(leader).client.clone();
        fixture.helio(&["keys", "client", &name, "--out", crate::fixture::text(&file), "--nodes", &address])?;
        fixture.cluster.process(late).resume().map_err(problem("resume"))?;
        let found = fixture.refusal(late, &file)?;
        ensure(found.is_none_or(Refusal::is_transient), || format!("a key made a moment ago: {found:?}"))?;
    }
    fixture.cluster.kill(late)?;
    fixture.client("camera", &[])?;
    fixture.client("west", &["--link"])?;
    fixture.cluster.kill_together(&fixture.cluster.running())?;
    fixture.cluster.start_node(late)?;
    fixture.cluster.wait_for("the node answers", TIMEOUT, |cluster| cluster.status(late))?;
    without_leader(&mut fixture, late)?;
    Ok("no valid key was refused for good".to_owned())
}

/// Only this node runs, and it has not heard of `camera` and `west`.
fn without_leader(fixture: &mut Fixture, number: u64) -> Result<(), Problem> {
    let found = fixture.refusal(number, &fixture.file("camera.pem"))?;
    ensure(found == Some(Refusal::NotReady), || format!("a node without a leader: {found:?}"))?;
    let access = std::fs::read_to_string(fixture.file("west.pem")).map_err(problem("read"))?;
    let link = find_link("east", &fixture.cluster.address(number).client, &access, TIMEOUT);
    let is_transient = matches!(link, Err(heliograph::ClientError::Refused { refusal: Refusal::NotReady, .. }));
    ensure(is_transient, || format!("a link to a node without a leader: {link:?}"))?;
    // Those who ask now get their answer once there is a leader.
    let only = fixture.cluster.options_of(number, TIMEOUT);
    let camera = Options { key: Some(KeySource::File(fixture.file("camera.pem"))), ..only.clone() };
    let gateway = fixture.gateway(only)?;
    let bearer = fixture.bearer("camera")?;
    let address = gateway.address();
    thread::scope(|scope| {
        let native = scope.spawn(|| Client::new(camera)?.register("camera"));
        let http =
            scope.spawn(|| cluster::http::ask(address, "PUT /v1/inboxes/camera", &[("Authorization", &bearer)], b""));
        fixture.cluster.start_all()?;
        let panicked = |_| Problem("a client panicked".into());
        native.join().map_err(panicked)?.map_err(problem("a client that waits for a leader"))?;
        let answer = http.join().map_err(panicked)??;
        ensure(answer.status == 200, || format!("HTTP that waits for a leader: {answer:?}"))
    })
}
