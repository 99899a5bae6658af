//! The rate of large images and the commit latency that follow from a self-test.
//!
//! The load is that of `bench images`. The sender and the receiver of one inbox connect to its home. So with two copies,
//! the home receives an image once, stores it, and sends it twice; another node receives and stores it. A sender to many
//! inboxes stays at one node, which adds a hop unless that node is a holder. Clients, and the work that each image takes
//! whatever its size, are left out.

use std::time::Duration;

use proto::ids::NodeId;
use proto::ring::{Ring, first_serving_core};
use proto::selftest::CoreSpeed;

use super::Measurements;

/// Inboxes and senders fall on nodes by chance, so some nodes are full while others are not. `bench scaling` reaches
/// about this share of what all ports allow.
const EVENNESS: f64 = 0.85;

/// What bounds a rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Resource {
    Drives,
    Port,
    Cores,
}

/// A rate of images, and why it is not higher.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Bound {
    pub bytes_per_second: u64,
    pub node: NodeId,
    pub resource: Resource,
}

/// A cluster and what was measured in it.
#[derive(Clone, Copy, Debug)]
pub struct Forecast<'a> {
    pub found: &'a Measurements,
    pub ring: &'a Ring,
    pub copies: u8,
    pub is_encrypted: bool,
}

impl Forecast<'_> {
    /// With so many inboxes that each node gets its share. `None` if a node that stores was not measured.
    pub fn many_inboxes(&self) -> Option<Bound> {
        let mut bounds = Vec::new();
        for (node, share) in self.ring.shares().filter(|(_, share)| *share > 0.0) {
            let stored = (share * f64::from(self.copies)).min(1.0);
            // Of the images that reach it from senders, it stores the same part as of all others.
            let carried = stored + share * (1.0 - stored);
            let cores = self.found.cores.get(&node)?;
            let serving = cores.iter().skip(first_serving_core(cores.len() as u16).0.into());
            bounds.push(bound(node, Resource::Cores, serving.map(|core| self.core_rate(core, 2.0)).sum(), carried));
            bounds.push(bound(node, Resource::Drives, self.found.drive_rate(node)?, stored));
            let port = self.found.send_rate(node).into_iter().chain(self.found.receive_rate(node)).min();
            bounds.extend(port.map(|rate| bound(node, Resource::Port, rate, carried)));
        }
        let evenness = if self.ring.members().len() > usize::from(self.copies) { EVENNESS } else { 1.0 };
        let lowest = bounds.into_iter().min()?;
        Some(Bound { bytes_per_second: (lowest.bytes_per_second as f64 * evenness) as u64, ..lowest })
    }

    /// With one inbox, which has this home.
    pub fn one_inbox(&self, home: NodeId) -> Option<Bound> {
        let copies = f64::from(self.copies);
        let others = self.ring.shares().filter(|(node, share)| *node != home && *share > 0.0);
        let mut holders = Vec::from_iter(others.filter_map(|(node, _)| self.storing(node)));
        holders.sort_unstable_by(|one, other| other.cmp(one));
        // A copy that is late goes to another node, so the fastest ones count.
        let mut bounds = holders.get(..usize::from(self.copies).saturating_sub(1))?.to_vec();
        bounds.push(self.storing(home)?);
        bounds.push(bound(home, Resource::Cores, self.core_rate(&self.found.slowest_core(home)?, 1.0 + copies), 1.0));
        bounds.extend(self.found.send_rate(home).map(|rate| bound(home, Resource::Port, rate, copies)));
        bounds.into_iter().min()
    }

    /// From the leader's proposal until a majority of the voters has it on disk.
    pub fn commit(&self, leader: NodeId) -> Option<Duration> {
        let voters = Vec::from_iter(self.ring.members().iter().filter(|member| member.voter).map(|member| member.node));
        let follower_us = |node: &NodeId| {
            Some(self.found.paths.get(&(leader, *node))?.round_trip_us.saturating_add(self.found.flush_us(*node)?))
        };
        let mut times_us = Vec::from_iter(voters.iter().filter_map(follower_us).chain(self.found.flush_us(leader)));
        times_us.sort_unstable();
        times_us.get(voters.len() / 2).copied().map(Duration::from_micros)
    }

    /// The bound of a node that receives and stores all bytes.
    fn storing(&self, node: NodeId) -> Option<Bound> {
        let drives = bound(node, Resource::Drives, self.found.drive_rate(node)?, 1.0);
        let port = self.found.receive_rate(node).map(|rate| bound(node, Resource::Port, rate, 1.0));
        Some(port.map_or(drives, |port| port.min(drives)))
    }

    /// The bytes per second of a core that sums each byte once, and passes it through the cipher so often.
    fn core_rate(&self, core: &CoreSpeed, passes: f64) -> u64 {
        let cipher_time = if self.is_encrypted { passes / core.cipher_bytes as f64 } else { 0.0 };
        (1.0 / (cipher_time + 1.0 / core.checksum_bytes as f64)) as u64
    }
}

/// A resource carries `rate`, and gets `bytes` for each byte of an image.
fn bound(node: NodeId, resource: Resource, rate: u64, bytes: f64) -> Bound {
    Bound { bytes_per_second: (rate as f64 / bytes) as u64, node, resource }
}
