//! Nodes that are far apart.

use std::time::{Duration, Instant};

use cluster::Problem;
use cluster::timeout::TIMEOUT;
use proto::client::NodeStatus;

use crate::emulation::LinkProfile;
use crate::hosts::Site;
use crate::images::ImageSet;
use crate::nodes::Nodes;
use crate::slow::wait_empty;
use crate::{ScenarioContext, ensure};

/// Enough to fill the lines for some seconds.
const LENGTHS: [usize; 6] = [2500 << 10, 100, 300 << 10, 1 << 20, 20 << 10, 600 << 10];
/// The leader must stay under load for this long.
const CALM_TIME: Duration = Duration::from_secs(180);

/// Three nodes with a round trip of 300 ms form a cluster, keep their leader under load, and survive its loss.
pub fn far_nodes(context: &ScenarioContext) -> Result<String, Problem> {
    let site = Site::first()?;
    let hosts = (0..3).map(|_| site.slow_host(LinkProfile::FAR).map(|(host, _)| host)).collect::<Result<_, _>>()?;
    let mut nodes = Nodes::prepare(context, &site, "east", hosts)?;
    nodes.start_all()?;
    let formed = nodes.wait_ready()?;
    let user = nodes.user(&site.host()?, "camera")?;
    let mut albums: Vec<ImageSet> = nodes.register_at_each("gallery")?.chunks(1).map(ImageSet::new).collect();
    // All three albums are sent at once, and then received at once.
    let mut round = |meanwhile: &mut dyn FnMut() -> Result<(), Problem>| {
        let sends = albums.iter_mut().map(|image_set| image_set.start_send(&user, &LENGTHS, ""));
        let sends = sends.collect::<Result<Vec<_>, _>>()?;
        meanwhile()?;
        for (image_set, send) in albums.iter_mut().zip(sends) {
            image_set.finish_send(send, TIMEOUT)?;
        }
        let inboxes = albums.iter().map(|image_set| image_set.start_inbox(&user, 0)).collect::<Result<Vec<_>, _>>()?;
        albums.iter_mut().zip(inboxes).try_for_each(|(image_set, inbox)| image_set.finish_inbox(inbox, 0, TIMEOUT))
    };

    let start = Instant::now();
    while start.elapsed() < CALM_TIME {
        round(&mut || Ok(()))?;
        check_calm(&nodes, &formed)?;
    }

    let leader = formed.leader.0;
    let mut failover = Duration::ZERO;
    round(&mut || {
        nodes.wait_for("pictures are under way", TIMEOUT, |nodes| {
            ensure(nodes.status(leader)?.cores.iter().any(|core| core.uploads > 0), || "no upload".into())
        })?;
        let start = Instant::now();
        nodes.kill(leader)?;
        nodes.wait_ready()?;
        failover = start.elapsed();
        Ok(())
    })?;
    nodes.start(leader, &nodes.members())?;
    let whole = nodes.wait_ready()?;
    round(&mut || Ok(()))?;
    check_calm(&nodes, &whole)?;
    wait_empty(&mut nodes, TIMEOUT)?;
    let count: usize = albums.iter().map(ImageSet::count).sum();
    Ok(format!("{count} pictures; term {} under load; a new leader and ring after {failover:.1?}", formed.term))
}

/// Since `before` there was no election, and no node was marked as down: that would have changed the ring.
fn check_calm(nodes: &Nodes<'_>, before: &NodeStatus) -> Result<(), Problem> {
    nodes.numbers().try_for_each(|number| {
        let now = nodes.status(number)?;
        ensure(now.term == before.term, || format!("a needless election: term {} became {}", before.term, now.term))?;
        let old = before.ring.epoch();
        let new = now.ring.epoch();
        ensure(old == new, || format!("a node was marked as down: ring {old} became {new}"))
    })
}
