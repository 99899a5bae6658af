//! Links to other clusters, and the clients there that images may be sent to.
//!
//! A client of another cluster is registered like one of this cluster, as `gallery@east`, but nothing waits in its
//! inbox. A `Ready` record names it together with an outbox of the link, and the image waits there.

use std::sync::Arc;

use proto::ids::ClusterId;
use proto::limits::LINKS_MAX;
use proto::links::{Link, LinkAction, LinkChange, Origin, link_of};
use proto::refusal::Refusal;
use proto::remedies;
use proto::versions::Version;

use super::routes::RouteTable;
use crate::group::state::shared::ApplyRule;
use crate::io::replies::Rejection;

/// The links, at most one for each other cluster. A removed link stays in the table, closed.
#[derive(Clone, Debug, Default)]
pub struct LinkTable {
    all: Arc<Vec<Link>>, // by name
}

impl LinkTable {
    /// Restores the table from a snapshot.
    pub(crate) fn restore(all: Vec<Link>) -> LinkTable {
        LinkTable { all: Arc::new(all) }
    }

    /// All links, by name. Each change makes a new `Arc`.
    pub fn all(&self) -> &Arc<Vec<Link>> {
        &self.all
    }

    /// The link of that name.
    pub fn get(&self, name: &str) -> Option<&Link> {
        self.all.iter().find(|link| link.name == name)
    }

    /// Whether an image can go to this receiver, if that is a client of another cluster.
    pub(crate) fn check(&self, receiver: &str, length: u64) -> Result<(), Rejection> {
        let Some(name) = link_of(receiver) else { return Ok(()) };
        match self.get(name) {
            None => Err(Rejection::new(Refusal::UnknownReceiver, remedies::unknown_receiver(receiver))),
            Some(link) if !link.is_open => {
                let text = remedies::link_removed(name);
                Err(Rejection::new(Refusal::UnknownReceiver, text))
            }
            Some(link) if length > link.image_bytes_max => {
                let text = remedies::too_large_for_link(name, link.image_bytes_max);
                Err(Rejection::new(Refusal::ImageTooLarge, text))
            }
            Some(_) => Ok(()),
        }
    }

    /// Why a change is refused in the cluster `own`, if it is.
    pub(crate) fn why_cannot_change(&self, change: &LinkChange, own: ClusterId, routes: &RouteTable) -> Option<String> {
        let LinkChange { action, link: Link { name, cluster, .. } } = change;
        let known = self.get(name);
        let same_cluster = self.all.iter().find(|other| other.cluster == *cluster && other.name != *name);
        match action {
            LinkAction::Forget => None,
            LinkAction::Remove | LinkAction::Reset if known.is_none() => Some(format!("there is no link {name:?}")),
            LinkAction::Remove => routes
                .route_to(|target| link_of(target) == Some(name))
                .map(|route| remedies::link_used_by_route(name, route)),
            _ if *cluster == own => Some("a link leads to another cluster, and this address to the same".into()),
            _ if let Some(other) = same_cluster => {
                Some(format!("the link {:?} already leads to that cluster; each cluster has one link", other.name))
            }
            LinkAction::Add if known.is_some_and(|known| known.cluster != *cluster) => {
                Some(remedies::link_leads_elsewhere(name, *cluster))
            }
            _ if known.is_none() && self.all.len() >= LINKS_MAX => {
                Some(format!("a cluster has up to {LINKS_MAX} links"))
            }
            _ => None,
        }
    }

    /// Whether the change has a new key file, which the rules of the `enabled` version would drop.
    pub(crate) fn would_drop_access(&self, LinkChange { action, link }: &LinkChange, enabled: Version) -> bool {
        *action == LinkAction::Add
            && !ApplyRule::LinkAccessChanges.applies_in(enabled)
            && self.get(&link.name).is_some_and(|known| known.access != link.access)
    }

    /// Applies a change that `why_cannot_change` allows, other than `LinkAction::Forget`.
    pub(crate) fn change(&mut self, LinkChange { action, link }: &LinkChange, enabled: Version) {
        let all = Arc::make_mut(&mut self.all);
        let position = all.binary_search_by(|known| known.name.cmp(&link.name));
        match (position, action) {
            (Ok(at), LinkAction::Remove) => all[at].is_open = false,
            (Ok(at), LinkAction::Add) => {
                let access =
                    if ApplyRule::LinkAccessChanges.applies_in(enabled) { link } else { &all[at] }.access.clone();
                all[at] = Link { key: all[at].key, access, is_open: true, ..link.clone() };
            }
            (Ok(at), _) => all[at] = Link { is_open: true, ..link.clone() },
            (Err(at), _) => all.insert(at, Link { is_open: true, ..link.clone() }),
        }
    }

    /// The sender as receivers see it: `camera@west`, with this cluster's name for the other one if it has a link to
    /// it.
    pub(crate) fn shown_sender(&self, sender: &Arc<str>) -> Arc<str> {
        let shown = || {
            let (client, cluster) = sender.split_once('@')?;
            let cluster = ClusterId(u128::from_str_radix(cluster, 16).ok()?);
            let link = self.all.iter().find(|link| link.cluster == cluster)?;
            Some(format!("{client}@{}", link.name).into())
        };
        shown().unwrap_or_else(|| sender.clone())
    }
}

/// The sender's name in the state: with the id of its cluster, if the image came over a link.
pub(crate) fn sender_of(session_sender: &Arc<str>, origin: Option<&Origin>) -> Arc<str> {
    origin.map_or_else(|| session_sender.clone(), |origin| format!("{}{session_sender}", origin.sender).into())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "links_test.rs"]
mod tests;
