//! A node that cannot know a key yet never refuses it for good.

use std::thread;

use client::{Client, KeySource, Options, find_link};
use cluster::{Problem, problem};
use proto::error::Refusal;

use crate::ground::{Ground, PATIENCE, ensure};

/// Makes keys that one node misses.
pub fn run(_: bool) -> Result<String, Problem> {
    let mut ground = Ground::make(&[])?;
    let leader = ground.cluster.wait_leader(PATIENCE)?.0;
    let late = leader % 3 + 1;
    // It hears of the key and of its holder at the same moment.
    for round in 0..3 {
        ground.cluster.process(late).pause().map_err(problem("pause"))?;
        let name = format!("new-{round}");
        let file = ground.file(&format!("{name}.pem"));
        let address = ground.cluster.address(leader).client.clone();
        ground.helio(&["keys", "client", &name, "--out", crate::ground::text(&file), "--nodes", &address])?;
        ground.cluster.process(late).resume().map_err(problem("resume"))?;
        let found = ground.refusal(late, &file)?;
        ensure(found.is_none_or(Refusal::is_transient), || format!("a key made a moment ago: {found:?}"))?;
    }
    ground.cluster.kill(late)?;
    ground.client("camera", &[])?;
    ground.client("west", &["--link"])?;
    ground.cluster.kill_together(&ground.cluster.running())?;
    ground.cluster.start_node(late)?;
    ground.cluster.wait_for("the node answers", PATIENCE, |cluster| cluster.status(late))?;
    without_leader(&mut ground, late)?;
    Ok("no valid key was refused for good".to_owned())
}

/// Only this node runs, and it has not heard of `camera` and `west`.
fn without_leader(ground: &mut Ground, number: u64) -> Result<(), Problem> {
    let found = ground.refusal(number, &ground.file("camera.pem"))?;
    ensure(found == Some(Refusal::NotReady), || format!("a node without a leader: {found:?}"))?;
    let access = std::fs::read_to_string(ground.file("west.pem")).map_err(problem("read"))?;
    let link = find_link("east", &ground.cluster.address(number).client, &access, PATIENCE);
    let is_transient = matches!(link, Err(client::ClientError::Refused { refusal: Refusal::NotReady, .. }));
    ensure(is_transient, || format!("a link to a node without a leader: {link:?}"))?;
    // Those who ask now get their answer once there is a leader.
    let only = ground.cluster.options_of(number, PATIENCE);
    let camera = Options { key: Some(KeySource::File(ground.file("camera.pem"))), ..only.clone() };
    let (door, bearer) = (ground.gateway(only)?, ground.bearer("camera")?);
    let address = door.address();
    thread::scope(|scope| {
        let native = scope.spawn(|| Client::new(camera)?.register("camera"));
        let http =
            scope.spawn(|| cluster::http::ask(address, "PUT /v1/inboxes/camera", &[("Authorization", &bearer)], b""));
        ground.cluster.start_all()?;
        let panicked = |_| Problem("a client panicked".into());
        native.join().map_err(panicked)?.map_err(problem("a client that waits for a leader"))?;
        let answer = http.join().map_err(panicked)??;
        ensure(answer.status == 200, || format!("HTTP that waits for a leader: {answer:?}"))
    })
}
