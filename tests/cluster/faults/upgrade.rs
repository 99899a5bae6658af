//! Ends the mix of versions in a cluster under load: all nodes get today's program, and the version gate opens.

use std::fs;
use std::path::Path;

use cluster::timeout::LONG_TIMEOUT;
use cluster::{Cluster, Problem, ensure, problem};
use proto::versions::Version;

use crate::HELIO;
use crate::case::Case;

/// Upgrades a cluster of two versions, whose nodes all run. Parts call it amid their faults, and go on with the same
/// load. It leaves any other cluster alone.
pub fn upgrade(case: &mut Case, cluster: &mut Cluster) -> Result<(), Problem> {
    let Some(older) = cluster.older_release().map(|release| release.protocol) else { return Ok(()) };
    wait_enabled(cluster, older).map_err(problem("before the upgrade"))?;
    let mut outdated = Vec::new();
    for number in cluster.running() {
        if !runs_todays_program(cluster, number)? {
            outdated.push(number);
        }
    }
    ensure(!outdated.is_empty(), || "no node runs the other program".to_owned())?;
    case.random.shuffle(&mut outdated);
    cluster.stop_mixing();
    for number in outdated {
        case.wait_back(cluster, "a node was upgraded")?;
        wait_enabled(cluster, older).map_err(problem(format!("while node {number} is not upgraded")))?;
        if case.random.percent(50) {
            let status = cluster.stop(number)?;
            ensure(status.success(), || format!("node {number} ended with {status} after SIGTERM"))?;
        } else {
            cluster.kill(number)?;
        }
        cluster.start_node(number)?;
    }
    if case.random.percent(50) {
        let leader = cluster.wait_leader(LONG_TIMEOUT)?.0;
        case.pass(0, 500)?;
        cluster.kill(leader)?;
        cluster.start_node(leader)?;
        case.count("kill -9 of the leader as the last node is upgraded");
    }
    case.wait_back(cluster, "the last node was upgraded")?;
    wait_enabled(cluster, Version::CURRENT).map_err(problem("after the upgrade"))?;
    case.count_seen(&format!("upgrade from protocol {older} to {}", Version::CURRENT));
    case.outcome.faults_at_upgrade = Some(case.outcome.fault_count());
    Ok(())
}

/// An enabled version never falls, so a later one fails at once.
fn wait_enabled(cluster: &mut Cluster, expected: Version) -> Result<(), Problem> {
    for number in cluster.running() {
        let enabled = cluster.wait_for(&format!("version {expected} is enabled"), LONG_TIMEOUT, |cluster| {
            let enabled = cluster.status(number)?.enabled;
            ensure(enabled >= expected, || format!("node {number} has {enabled}")).map(|()| enabled)
        })?;
        ensure(enabled == expected, || format!("node {number} has enabled version {enabled}, not {expected}"))?;
    }
    Ok(())
}

fn runs_todays_program(cluster: &mut Cluster, number: u64) -> Result<bool, Problem> {
    let program = fs::read_link(format!("/proc/{}/exe", cluster.process(number).id()));
    let todays = Path::new(HELIO).canonicalize().map_err(problem(HELIO))?;
    Ok(program.map_err(problem(format!("the program of node {number}")))? == todays)
}
