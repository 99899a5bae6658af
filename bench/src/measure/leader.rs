//! What an image costs the leader's core 0. It alone sees every image twice, so it bounds a cluster of any size.

use std::time::Duration;

use clap::ValueEnum;
use heliograph::{Client, Options};
use proto::ids::{CoreId, NodeId};
use proto::ring::Member;
use serde_json::{Value, json};

use super::threads::ThreadTimes;
use crate::failure::{BenchError, failed};
use crate::harness::names::{InboxKind, RunNames};
use crate::report::numbers::round;

const TIMEOUT: Duration = Duration::from_secs(10);

/// What the leader's node does for the images, in the order of the ring.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum LeaderRole {
    /// It takes them from the sender, stores and delivers them.
    Home,
    /// It stores the second copy.
    Holder,
    /// It gets none of their bytes.
    Neither,
}

/// Chooses receiver names. With a role, only names for which the leader has that role, and that core 0 does not serve.
pub fn receivers(
    client: &mut Client,
    names: &RunNames,
    count: usize,
    role: Option<LeaderRole>,
) -> Result<Vec<String>, BenchError> {
    let status = client.status().map_err(failed("the status"))?;
    let fits = |name: &String| {
        let spares_core_0 = |member: &Member| member.cores == 1 || member.core_for(name).core != CoreId(0);
        let has_role =
            |role| status.ring.successors(name).nth(role as usize).is_some_and(|at| at.node == status.leader);
        role.is_none_or(|role| has_role(role) && status.ring.members().iter().all(|member| spares_core_0(member)))
    };
    let names = (0..1000 * count).map(|number| names.name_for(&number.to_string())).filter(fits);
    let names: Vec<String> = names.take(count).collect();
    if names.len() < count {
        Err(BenchError::Check("--leader: the cluster needs a leader and three nodes".to_owned()))
    } else {
        Ok(names)
    }
}

/// Registers `count` ordered inboxes for each of these roles of the leader. Builds that are compared use the same role.
pub fn register_for_roles(
    options: &Options,
    count: usize,
    roles: &[LeaderRole],
) -> Result<Vec<Vec<String>>, BenchError> {
    let names = RunNames::fixed(options)?;
    let mut client = Client::new(options.clone()).map_err(failed("client"))?;
    let of_role = |role: &LeaderRole| receivers(&mut client, &names, count, Some(*role));
    let receivers: Vec<Vec<String>> = roles.iter().map(of_role).collect::<Result<_, _>>()?;
    for name in receivers.iter().flatten() {
        names.register(name, InboxKind::Ordered)?;
    }
    Ok(receivers)
}

/// The leader, and the frames between its core 0 and other nodes so far.
#[derive(Clone, Copy, Debug)]
pub struct LeaderCounters {
    node: NodeId,
    frames: u64,
}

/// The leader's cost per image.
#[derive(Clone, Copy, Debug)]
pub struct LeaderCost {
    node: NodeId,
    frames: Option<f64>,
    pub cpu_us: Option<f64>,
}

impl LeaderCounters {
    pub fn now(options: &Options) -> Option<LeaderCounters> {
        let status = Client::new(options.clone()).ok()?.status().ok()?;
        let address = &status.ring.member(status.leader)?.client_address;
        let report = heliograph::report_of(address, options.key.as_ref(), status.cluster, TIMEOUT).ok()?;
        Some(LeaderCounters { node: status.leader, frames: report.condition.frames })
    }

    pub fn is_still(self, before: LeaderCounters) -> bool {
        self.node == before.node
    }

    /// The cost since `before`; `None` if the leader has changed.
    pub fn since(self, before: LeaderCounters, threads: &ThreadTimes, images: f64) -> Option<LeaderCost> {
        if !self.is_still(before) {
            return None;
        }
        let frames =
            if self.frames > before.frames { Some((self.frames - before.frames) as f64 / images) } else { None };
        let cpu_us = threads.us_of(&format!("node-{}-core-0", self.node.0)).map(|us| us / images);
        Some(LeaderCost { node: self.node, frames, cpu_us })
    }
}

impl LeaderCost {
    pub fn print(self) {
        let frames = self.frames.map(|frames| format!("{frames:.2} frames"));
        let cpu = self.cpu_us.map(|us| format!("{us:.1} us, which bounds a cluster at {:.0} images/s", 1e6 / us));
        let found: Vec<String> = frames.into_iter().chain(cpu).collect();
        if !found.is_empty() {
            say!("node {} leads; its core 0 takes for each image {}", self.node.0, found.join(" and "));
        }
    }

    pub fn json(self) -> Value {
        let frames = self.frames.map(|frames| (frames * 1e3).round() / 1e3);
        json!({ "node": self.node.0, "frames": frames, "cpu_us": self.cpu_us.map(round) })
    }
}
