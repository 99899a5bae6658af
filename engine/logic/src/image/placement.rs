//! Replica placement: which cores store an image. Each copy that lies where the image passes anyway saves a trip over
//! the network.
//!
//! | for | first copy | further copies |
//! |---|---|---|
//! | an inbox | its home, to which the sender has moved | the next nodes on the inbox's ring |
//! | a pool | the node at which it arrives | by the image's id |
//! | an ordered pool | the same | by the image's sender, so that a key's worker can read all its images locally |
//! | any, if that node is filling or behind | by the image's id | the same |
//! | an inbox, if one of those next nodes is behind, and two others are not | its home | by the image's id |

use std::borrow::Cow;

use proto::bundles::Bundle;
use proto::client::Begin;
use proto::description::Description;
use proto::ids::{CoreAddress, NodeId};
use proto::limits::{CHUNK_BYTES_MAX, RECEIVERS_MAX};
use proto::links;
use proto::ring::Member;

use crate::image::backlogs::HolderBacklogs;
use crate::io::context::Context;
use crate::io::view::{FillLevel, counterpart, fill_level, next_holder_with_space};

/// The facts that decide where one image is stored.
#[derive(Debug)]
pub(super) struct ImagePlacement {
    /// The inboxes that the image will probably reach, if it names a route.
    inboxes: Option<Vec<String>>,
    /// The image is placed by its id, because its home lacks space or falls behind.
    is_spread: bool,
    /// Its further copies are, because one of the nodes that would store them falls behind.
    spreads_copies: bool,
    /// If the image is for a pool, this node may keep a copy.
    may_stay: bool,
    /// Nodes that have refused the image for lack of space.
    pub full: Vec<NodeId>,
}

/// Chooses holders for one image.
pub(super) struct HolderSelector<'a, 'c> {
    pub cx: &'a Context<'c>,
    pub begin: &'a Begin,
    pub placement: &'a ImagePlacement,
    /// The nodes that were already chosen.
    pub nodes: Vec<NodeId>,
}

impl ImagePlacement {
    pub fn new(cx: &Context<'_>, begin: &Begin, backlogs: &HolderBacklogs) -> ImagePlacement {
        let is_routed = !begin.reuses_input && names_route(cx, &begin.receivers);
        let inboxes =
            if is_routed { routed_inboxes(cx, &begin.sender, &begin.receivers, &begin.description) } else { None };
        let queue = links::inbox_for(&inboxes.as_ref().unwrap_or(&begin.receivers)[0], &begin.sender);
        let is_busy = |home: &Member| {
            fill_level(&cx.view.capacities, home.node) > FillLevel::Low || backlogs.is_behind(home.node)
        };
        let is_spread = cx.view.ring.home(&queue).is_some_and(is_busy);
        let spreads_copies = backlogs.can_relieve(cx.view.ring.successors(&queue), cx.view.copies);
        // If an upload of several chunks is resumed elsewhere, only a holder that its id leads to can tell where it
        // began.
        let is_found_again = begin.fingerprint.length <= CHUNK_BYTES_MAX as u64 || cx.view.copies > 1 && !begin.resumes;
        ImagePlacement {
            inboxes,
            is_spread,
            spreads_copies,
            may_stay: is_found_again && !backlogs.is_behind(cx.me.node),
            full: Vec::new(),
        }
    }

    /// The receivers whose homes decide the placement.
    pub fn receivers<'a>(&'a self, begin: &'a Begin) -> &'a [String] {
        self.inboxes.as_ref().unwrap_or(&begin.receivers)
    }

    /// Whether the image is also for another cluster.
    pub fn is_outbound(&self, begin: &Begin) -> bool {
        self.receivers(begin).iter().any(|name| links::is_remote(name))
    }

    /// Whether this placement of a bundle's first image suits all others. Routes may send them to different inboxes.
    pub fn suits_all(&self, cx: &Context<'_>, bundle: &Bundle) -> bool {
        let mut descriptions = bundle.images[1..].iter().map(|image| &image.description);
        !names_route(cx, &bundle.receivers)
            || descriptions.all(|image| routed_inboxes(cx, &bundle.sender, &bundle.receivers, image) == self.inboxes)
    }

    /// How many receivers will probably read the copy on `node`: all but those whose home is another of the `holders`.
    pub fn readers_at(&self, cx: &Context<'_>, begin: &Begin, holders: &[CoreAddress], node: NodeId) -> u8 {
        let reads_here = |receiver: &&String| {
            let home = cx.view.ring.home(&links::inbox_for(receiver, &begin.sender)).map(|home| home.node);
            let has_other_copy = holders.iter().any(|holder| holder.node != node && Some(holder.node) == home);
            !has_other_copy || cx.view.pools.contains_key(receiver.as_str())
        };
        self.receivers(begin).iter().filter(reads_here).count().try_into().unwrap_or(u8::MAX)
    }
}

impl HolderSelector<'_, '_> {
    /// Further holders, until there are `copies`: the homes of the receivers first, then the next nodes on the ring
    /// after the first home. They are in different zones if possible.
    pub fn select(mut self, copies: usize) -> Vec<CoreAddress> {
        let cx = self.cx;
        let ring = &self.cx.view.ring;
        let mut found = Vec::new();
        for receiver in self.placement.receivers(self.begin) {
            if self.nodes.len() >= copies {
                break;
            }
            let stays = self.placement.may_stay && cx.view.pools.contains_key(receiver.as_str());
            let own = ring.member(cx.me.node).filter(|own| stays && self.suits_first_copy(own));
            let home = || ring.home(&self.ring_key(receiver)).filter(|home| self.is_preferred(home));
            let Some(home) = own.or_else(home) else { continue };
            if !self.nodes.contains(&home.node) && ring.is_in_other_zone(home, &self.nodes) {
                self.nodes.push(home.node);
                found.push(self.core_on(home));
            }
        }
        while self.nodes.len() < copies {
            let next = self.next_fast(&self.nodes).or_else(|| self.next_holder());
            let Some(address) = next.or_else(|| self.next_untried()) else { break };
            self.nodes.push(address.node);
            found.push(address);
        }
        found
    }

    /// The core of the node at which an upload began, if that may have kept a copy in the place of the holder `empty`.
    pub fn first_holder(&self, first_ingest: NodeId, empty: NodeId) -> Option<CoreAddress> {
        let view = self.cx.view;
        let member = view.ring.member(first_ingest).filter(|_| !self.nodes.contains(&first_ingest))?;
        let others = Vec::from_iter(self.nodes.iter().copied().filter(|node| *node != empty));
        let is_for_pool =
            self.placement.receivers(self.begin).iter().any(|name| view.pools.contains_key(name.as_str()));
        if is_for_pool && self.suits_first_copy(member) && view.ring.is_in_other_zone(member, &others) {
            Some(self.core_on(member))
        } else {
            None
        }
    }

    /// Another node that has space and can be reached.
    pub fn next_holder(&self) -> Option<CoreAddress> {
        self.next_matching(&self.nodes, |member| self.is_available(member)).map(|member| self.core_on(member))
    }

    /// Another node that has not refused it for lack of space.
    pub fn next_untried(&self) -> Option<CoreAddress> {
        self.next_matching(&self.nodes, |member| !self.placement.full.contains(&member.node))
            .map(|member| self.core_on(member))
    }

    /// Another node beside `holders` that is not known to be slow. Speed is no reason to put two copies into one zone.
    pub fn next_fast(&self, holders: &[NodeId]) -> Option<CoreAddress> {
        let is_good = |member: &Member| member.weight > 0 && !self.nodes.contains(&member.node) && self.is_fast(member);
        let member = self
            .next_matching(holders, is_good)
            .filter(|member| self.cx.view.ring.is_in_other_zone(member, holders))?;
        Some(self.core_on(member))
    }

    fn next_matching(&self, holders: &[NodeId], is_good: impl Fn(&Member) -> bool) -> Option<&Member> {
        let queue = if self.placement.spreads_copies {
            self.begin.image.to_string().into()
        } else {
            self.ring_key(&self.placement.receivers(self.begin)[0])
        };
        next_holder_with_space(&self.cx.view.ring, &self.cx.view.capacities, &queue, holders, is_good)
    }

    /// The core of a member that stores the image. This core's counterpart needs no hand-over, and only one connection
    /// for each node. But a sender may resume an image of several chunks anywhere, so that goes to the core of its id.
    fn core_on(&self, member: &Member) -> CoreAddress {
        if self.begin.fingerprint.length > CHUNK_BYTES_MAX as u64 {
            member.core_for(&self.begin.image.to_string())
        } else {
            counterpart(member, self.cx.me.core)
        }
    }

    /// The name by which the ring places the image for a receiver. A pool has no home, so its images use all nodes.
    fn ring_key<'r>(&self, receiver: &'r str) -> Cow<'r, str> {
        match self.cx.view.pools.get(receiver) {
            Some(true) if !self.placement.is_spread => format!("{receiver}/{}", self.begin.sender).into(),
            None if !self.placement.is_spread => links::inbox_for(receiver, &self.begin.sender),
            Some(_) | None => self.begin.image.to_string().into(),
        }
    }

    /// Whether a node may store an image for a pool because it arrives there.
    fn suits_first_copy(&self, member: &Member) -> bool {
        member.up && member.weight > 0 && self.is_preferred(member)
    }

    fn is_preferred(&self, member: &Member) -> bool {
        self.is_fast(member) && fill_level(&self.cx.view.capacities, member.node) == FillLevel::Low
    }

    fn is_fast(&self, member: &Member) -> bool {
        self.is_available(member) && !member.slow && !self.cx.lanes.is_hedged(member.node, self.cx.now)
    }

    fn is_available(&self, member: &Member) -> bool {
        !self.placement.full.contains(&member.node) && !self.cx.is_suspect(member.node)
    }
}

fn names_route(cx: &Context<'_>, receivers: &[String]) -> bool {
    receivers.iter().any(|name| cx.view.routes.contains_key(name))
}

/// The inboxes to which routes will probably send an image. The leader decides, and a wrong guess only costs a hop.
fn routed_inboxes(cx: &Context<'_>, sender: &str, receivers: &[String], image: &Description) -> Option<Vec<String>> {
    let all = receivers.iter().flat_map(|name| match cx.view.routes.get(name) {
        Some(route) => route.choose_in(cx.view.enabled, sender, image).targets,
        None => vec![name.as_str()],
    });
    let inboxes: Vec<String> = all.take(RECEIVERS_MAX).map(str::to_owned).collect();
    (!inboxes.is_empty()).then_some(inboxes)
}
