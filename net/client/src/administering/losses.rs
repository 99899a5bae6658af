//! Which images a cluster misses, and whether it can tell yet. `helio cluster take-back` and the simulator carry the
//! requests to the nodes.

use std::collections::BTreeMap;

use proto::client::NodeStatus;
use proto::condition::NodeCondition;
use proto::ids::{CoreAddress, CoreId, NodeId, ObjectId};
use proto::ring::Ring;

/// The missing images, each with the core on which it is stranded. Damaged ones have none.
pub type MissingImages = BTreeMap<ObjectId, Option<CoreAddress>>;

/// Sends `ClientRequest::Missing`, which asks about a core's own copies if `is_stranded`, and else about the cluster.
pub trait CoreQueries {
    type Error;

    fn list(&mut self, at: CoreAddress, is_stranded: bool) -> Result<Vec<ObjectId>, Self::Error>;

    /// How many images may yet join that list.
    fn count_unconfirmed(&mut self, at: CoreAddress, is_stranded: bool) -> Result<u64, Self::Error>;
}

/// What the nodes have just said of themselves.
pub struct LossSurvey<'a> {
    pub ring: &'a Ring,
    /// The nodes for which `is_up` holds; at least one.
    pub nodes: &'a [NodeStatus],
    pub conditions: &'a BTreeMap<NodeId, NodeCondition>,
}

/// Whether the cluster counts on this node, with its present data directory.
pub fn is_up(ring: &Ring, status: &NodeStatus) -> bool {
    ring.member(status.node).is_some_and(|member| member.up && member.incarnation == status.incarnation)
}

impl LossSurvey<'_> {
    /// The missing images, and the number of copies still undecided. The list is complete only if that number is 0.
    pub fn survey<C: CoreQueries>(&self, cores: &mut C) -> Result<(MissingImages, u64), C::Error> {
        // In this order, or an image that is decided in between would be in neither.
        let undecided = self.undecided(cores)?;
        Ok((self.missing(cores)?, undecided))
    }

    pub fn missing<C: CoreQueries>(&self, cores: &mut C) -> Result<MissingImages, C::Error> {
        let mut missing = MissingImages::new();
        for at in self.repairing_cores() {
            missing.extend(cores.list(at, true)?.into_iter().map(|object| (object, Some(at))));
        }
        missing.extend(cores.list(self.any_core(), false)?.into_iter().map(|object| (object, None)));
        Ok(missing)
    }

    /// The members that cannot be asked.
    pub fn absent(&self) -> Vec<NodeId> {
        let members = self.ring.members().iter().map(|member| member.node);
        members.filter(|node| self.nodes.iter().all(|status| status.node != *node)).collect()
    }

    fn undecided<C: CoreQueries>(&self, cores: &mut C) -> Result<u64, C::Error> {
        let mut images = self.only_on_absent();
        for at in self.repairing_cores() {
            if at.core == CoreId(0) {
                cores.count_unconfirmed(at, false)?; // The node answers this once it has applied all that is committed.
            }
            images += cores.count_unconfirmed(at, true)?;
        }
        Ok(images + cores.count_unconfirmed(self.any_core(), false)?)
    }

    /// How many images only absent members store. A very large cluster does not say that, so each counts as one.
    fn only_on_absent(&self) -> u64 {
        let absent = self.absent();
        let newest = self.nodes.iter().max_by_key(|status| status.applied);
        let sets = newest.and_then(|status| self.conditions.get(&status.node)?.holder_sets.as_ref());
        let Some(sets) = sets else { return absent.len() as u64 };
        sets.iter().filter(|set| set.nodes.iter().all(|node| absent.contains(node))).map(|set| set.images).sum()
    }

    /// The cores that may have repairs. A node that has just started counts them all on its first core.
    fn repairing_cores(&self) -> impl Iterator<Item = CoreAddress> {
        let nodes = self.nodes.iter().filter(|status| status.cores.iter().any(|core| core.repairs > 0));
        nodes.flat_map(|status| status.cores.iter().map(|core| CoreAddress { node: status.node, core: core.core }))
    }

    fn any_core(&self) -> CoreAddress {
        CoreAddress { node: self.nodes[0].node, core: CoreId(0) }
    }
}
