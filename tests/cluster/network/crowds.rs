//! More senders than TCP can share the nodes' ports among.

use std::thread;
use std::time::{Duration, Instant};

use cluster::Problem;
use cluster::timeout::TIMEOUT;

use crate::emulation::{Direction, LinkProfile};
use crate::hosts::Site;
use crate::images::ImageSet;
use crate::nodes::Nodes;
use crate::slow::wait_empty;
use crate::{ScenarioContext, ensure};

/// Its queue holds 40 packets.
const PORT: LinkProfile = LinkProfile::new(4000, 2, 0, 120);
/// Between the starts of two cameras. They share the CPUs with the nodes, which real ones do not.
const START_GAP: Duration = Duration::from_millis(100);
const CAMERAS: usize = 100;
/// Of each camera.
const IMAGES: usize = 8;
const IMAGE_BYTES: usize = 100_000;
/// Each image enters two nodes. The rest is for headers, handshakes, the log, and a few hedged writes.
const CROSSINGS_MAX: f64 = 3.0;

/// A hundred cameras send a backlog at once. The leader stays, and the ports carry little but the images.
pub fn many_senders(context: &ScenarioContext) -> Result<String, Problem> {
    let site = Site::first()?;
    let (hosts, ports): (Vec<_>, Vec<_>) = (0..3).map(|_| site.slow_host(PORT)).collect::<Result<_, _>>()?;
    let mut nodes = Nodes::prepare(context, &site, "east", hosts)?;
    nodes.start_all()?;
    let formed = nodes.wait_ready()?;
    let user = nodes.user(&site.host()?, "camera")?;
    // An inbox for each camera, so that the order of its images can be checked.
    let receivers = Vec::from_iter((0..CAMERAS).map(|camera| format!("gallery-{camera}")));
    nodes.administrator().register(&receivers)?;
    let mut backlogs = Vec::from_iter(receivers.chunks(1).map(ImageSet::new));

    let entered = || ports.iter().map(|port| port.crossed(Direction::Down)).sum::<u64>();
    let entered_before = entered();
    let start = Instant::now();
    let lengths = vec![IMAGE_BYTES; IMAGES];
    let sends = backlogs.iter_mut().map(|backlog| {
        thread::sleep(START_GAP);
        backlog.start_send(&user, &lengths, "")
    });
    let sends = sends.collect::<Result<Vec<_>, _>>()?;
    let bytes = CAMERAS * IMAGES * IMAGE_BYTES;
    for (backlog, send) in backlogs.iter_mut().zip(sends) {
        backlog.finish_send(send, TIMEOUT + 2 * PORT.time_of(bytes))?;
    }
    let took = start.elapsed();
    let crossings = (entered() - entered_before) as f64 / bytes as f64;
    let term = nodes.wait_ready()?.term;
    ensure(term == formed.term, || format!("a needless election: term {} became {term}", formed.term))?;
    ensure(crossings <= CROSSINGS_MAX, || format!("each byte entered a node {crossings:.1} times"))?;

    for port in &ports {
        port.set_profile(LinkProfile::QUICK);
    }
    backlogs.iter_mut().try_for_each(|backlog| backlog.receive(&user))?;
    wait_empty(&mut nodes, TIMEOUT)?;
    Ok(format!("{} images in {took:.0?}; each byte entered a node {crossings:.1} times", CAMERAS * IMAGES))
}
