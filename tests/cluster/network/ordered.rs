//! An ordered pool whose cameras, workers, receivers or nodes are on slow and lossy lines. See `cluster::pipeline`.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use cluster::pipeline::Pipeline;
use cluster::{Problem, ensure};
use heliograph::{Options, Routing};

use crate::ScenarioContext;
use crate::emulation::LinkProfile;
use crate::hosts::{Host, Site};
use crate::nodes::{Nodes, User};

/// The default of a pool.
const LEASE: Duration = Duration::from_secs(15);
/// Between the bursts of a camera. Its frames then take a quarter of the slowest line.
const GAP: Duration = Duration::from_secs(3);
/// Longer than a lease, and than a receiver may be silent.
const CUT: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(100);

/// A camera, a worker and the first receiver each have a satellite line, and one more of each has a fast one.
pub fn satellite(context: &ScenarioContext) -> Result<String, Problem> {
    let site = Site::first()?;
    let mut nodes = Nodes::form(context, &site, "east")?;
    let near = nodes.user(&site.host()?, "line")?;
    let far = || site.slow_host(LinkProfile::SATELLITE).map(|(host, _)| host);
    let mut pipeline = register(&nodes)?;
    add_clients(&mut pipeline, &near, [&far()?, &far()?, &far()?])?;
    add_clients(&mut pipeline, &near, [&near.host; 3])?;
    pipeline.wait_arrived(150)?;
    finish(pipeline, &mut nodes, &near)
}

/// Two sites each have a camera, a worker and a receiver behind a lossy line. Each line is cut in turn, so that keys
/// and the inbox go to the other site while their former owners live. Then its connections are reset.
pub fn cuts(context: &ScenarioContext) -> Result<String, Problem> {
    let site = Site::first()?;
    let mut nodes = Nodes::form(context, &site, "east")?;
    let near = nodes.user(&site.host()?, "line")?;
    let profile = LinkProfile { loss_percent: 3, ..LinkProfile::mobile(1000) };
    let lines = [site.slow_host(profile)?, site.slow_host(profile)?];
    let mut pipeline = register(&nodes)?;
    for (host, _) in &lines {
        add_clients(&mut pipeline, &near, [host; 3])?;
    }
    for (host, uplink) in &lines {
        pipeline.wait_arrived(20)?;
        uplink.cut();
        let start = Instant::now();
        while start.elapsed() < CUT {
            pipeline.check()?;
            thread::sleep(POLL);
        }
        uplink.mend();
        pipeline.wait_arrived(20)?;
        ensure(host.reset_connections("10.86.0.0/24")? > 0, || "ss --kill reset nothing".to_owned())?;
    }
    pipeline.wait_arrived(20)?;
    finish(pipeline, &mut nodes, &near)
}

/// The nodes are 300 ms apart, on lines that lose 1 %. So bundles dissolve. The leader is killed midway.
pub fn far_nodes(context: &ScenarioContext) -> Result<String, Problem> {
    let site = Site::first()?;
    let profile = LinkProfile { loss_percent: 1, ..LinkProfile::FAR };
    let hosts = (0..3).map(|_| site.slow_host(profile).map(|(host, _)| host)).collect::<Result<_, _>>()?;
    let mut nodes = Nodes::prepare(context, &site, "east", hosts)?;
    nodes.start_all()?;
    let user = nodes.user(&site.host()?, "line")?;
    let mut pipeline = register(&nodes)?;
    for _ in 0..2 {
        add_clients(&mut pipeline, &user, [&user.host; 3])?;
    }
    pipeline.wait_arrived(20)?;
    let leader = nodes.wait_ready()?.leader.0;
    nodes.kill(leader)?;
    pipeline.wait_arrived(20)?;
    nodes.start(leader, &nodes.members())?;
    nodes.wait_ready()?;
    finish(pipeline, &mut nodes, &user)
}

fn register(nodes: &Nodes<'_>) -> Result<Pipeline, Problem> {
    let administrator = nodes.administrator();
    let options = options_of(&administrator);
    administrator.host.inside(|| Pipeline::register(options, LEASE, 0, Arc::default()))
}

/// Adds a camera, a worker and a receiver, on these hosts.
fn add_clients(pipeline: &mut Pipeline, user: &User<'_>, hosts: [&Host; 3]) -> Result<(), Problem> {
    let adders = [
        |pipeline: &mut Pipeline, options| pipeline.add_camera(options, GAP),
        Pipeline::add_worker,
        Pipeline::add_receiver,
    ];
    for (host, add) in hosts.into_iter().zip(adders) {
        let options = options_of(user);
        host.inside(|| {
            add(pipeline, options);
            Ok(())
        })?;
    }
    Ok(())
}

fn finish(pipeline: Pipeline, nodes: &mut Nodes<'_>, user: &User<'_>) -> Result<String, Problem> {
    let options = options_of(user);
    let report = user.host.inside(|| pipeline.finish(options))?;
    ensure(report.findings.wrong() == 0, || format!("{report}: {:?}", report.findings))?;
    nodes.check_alive()?;
    Ok(report.to_string())
}

fn options_of(user: &User<'_>) -> Options {
    user.options(Routing::Any)
}
