//! What the remedies must not slow down: the return from a stall, and catching up over a thin line.

use std::collections::VecDeque;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use cluster::ledger::bytes_of;
use cluster::{NodeProcess, Problem, problem};
use heliograph::{Image, MemorySource, Routing, Sender};

use super::backlog::Card;
use super::{POOL, Role, Scene, pass};
use crate::{ScenarioContext, ensure};

/// All nodes stand still for 6 s, with many images in flight. Two seconds later the rate is as before.
pub fn stall(context: &ScenarioContext) -> Result<String, Problem> {
    const IN_FLIGHT: usize = 1024;
    const MEASURED: Duration = Duration::from_secs(8);
    let scene = Scene::start(context, Role::Follower)?;
    let options = scene.user_at(1).options(Routing::Home);
    let sender = scene.user.host.inside(|| Sender::connect(options, "camera").map_err(problem("camera")))?;
    let host = scene.user.host.clone();
    thread::spawn(move || {
        host.enter().expect("the host exists");
        let source = Arc::new(MemorySource(bytes_of(1, 1024)));
        let mut in_flight = VecDeque::new();
        while let Ok(pending) = sender.start(Image::new(source.clone()).to([POOL])) {
            in_flight.push_back(pending);
            if in_flight.len() >= IN_FLIGHT && in_flight.pop_front().is_some_and(|oldest| oldest.wait().is_err()) {
                break;
            }
        }
    });
    pass(3);
    let usual = scene.rate(MEASURED)?;
    scene.nodes.processes().try_for_each(NodeProcess::pause).map_err(problem("SIGSTOP"))?;
    pass(6);
    scene.nodes.processes().try_for_each(NodeProcess::resume).map_err(problem("SIGCONT"))?;
    pass(2);
    let percent = 100.0 * scene.rate(MEASURED)? / usual;
    let seen = format!("{percent:.0} % of {usual:.0} images/s, from 2 s after the stall");
    ensure(usual > 0.0 && percent >= 80.0, || seen.clone())?;
    Ok(seen)
}

/// A node has missed about 3 MB of records, and returns behind a port of 256 kbit/s.
pub fn catch_up(context: &ScenarioContext) -> Result<String, Problem> {
    const CATCH_UP_MAX: Duration = Duration::from_secs(300);
    // With small segments, the node needs a snapshot.
    let mut scene = Scene::start_with(context, Role::Follower, "--segment-bytes=1M", true)?;
    scene.nodes.kill(scene.victim)?;
    let card = Card::fill(context, 100, &[])?;
    let labels = Vec::from_iter((0..12).map(|number| format!("--label=k{number}={}", "v".repeat(120))));
    let mut arguments = vec!["send", &card.folder, "--to", POOL, "--in-flight=256"];
    arguments.extend(labels.iter().map(String::as_str));
    scene.user.run(&arguments)?;
    pass(6);
    scene.limit(scene.victim, 256)?;
    scene.start_node(scene.victim)?;
    let start = Instant::now();
    scene.wait_healthy(&[], CATCH_UP_MAX)?;
    Ok(format!("healthy after {:.0?}", start.elapsed()))
}
