//! Links to other clusters, and the clients there that images may be sent to.
//!
//! A client of another cluster is registered like one of this cluster, as `gallery@east`, but nothing waits in its inbox.
//! A `Ready` record names it together with an outbox of the link, and the image waits there.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto::error::Refusal;
use proto::ids::{ClusterId, InboxId, SessionId};
use proto::limits::LINKS_MAX;
use proto::links::{self, Link, LinkAction, LinkChange, OUTBOXES, Origin, link_of, queue_of};
use proto::seals::number_of;

use super::pool_items::Place;
use super::session_rows::Retention;
use super::{Outcome, ReadyState, State};
use crate::seam::mutant::Mutant;

impl State {
    /// All links, by name. It is another list after each change.
    pub fn links(&self) -> &Arc<Vec<Link>> {
        &self.links
    }

    /// The link of that name.
    pub fn link(&self, name: &str) -> Option<&Link> {
        self.links.iter().find(|link| link.name == name)
    }

    /// Whether another cluster sends its images in this session. Nothing is refused for good there: its queue would stop.
    pub fn is_of_link(&self, session: SessionId) -> bool {
        self.sessions.get(session).is_some_and(|session| links::is_link(&session.sender))
    }

    /// The inboxes that a `Ready` record names for an image of `session`: those of the receivers in their order, then the
    /// outboxes in which it waits for clients of other clusters. Or why it is refused.
    pub fn inboxes_for(
        &self,
        session: SessionId,
        receivers: &[String],
        (length, input): (u64, Option<Place>),
        seals: u64,
    ) -> Result<Vec<InboxId>, (Refusal, String)> {
        self.check_memory(input)?;
        let mut inboxes = Vec::with_capacity(receivers.len());
        let mut outboxes = Vec::new();
        for receiver in receivers {
            let link = link_of(receiver);
            if let Some(link) = link {
                self.check_link(receiver, link, length)?;
            }
            let unknown = || (Refusal::UnknownReceiver, text_of_unknown(receiver));
            let inbox = *self.clients.get(receiver.as_str()).ok_or_else(unknown)?;
            if !self.is_of_link(session) {
                self.check_room(inbox, length, input)?;
            }
            inboxes.push(inbox);
            if link.is_some() {
                let sender = self.sessions.get(session).map(|session| session.sender).unwrap_or_default();
                let outbox = *self.clients.get(&*queue_of(receiver, &sender)).ok_or_else(unknown)?;
                let images = self.inboxes[&outbox].images;
                if images >= self.outbox_images_max() {
                    let text = format!(
                        "{images} images wait for {receiver:?} already; `helio link list` shows why, and \
                         `helio link drop` deletes them"
                    );
                    return Err((Refusal::NoSpace, text));
                }
                if !outboxes.contains(&outbox) {
                    outboxes.push(outbox);
                }
            }
        }
        if !self.is_of_link(session) {
            self.check_seals(receivers, &inboxes, seals)?;
        }
        inboxes.append(&mut outboxes);
        if Mutant::ForwardArrivals.is_planted() && self.is_of_link(session) {
            let further =
                self.links.iter().flat_map(|link| receivers.iter().map(move |name| format!("{name}@{}", link.name)));
            let known = further.filter(|name| self.clients.contains_key(name.as_str()));
            let sent = known.flat_map(|name| [queue_of(&name, "").into_owned(), name]);
            inboxes.extend(sent.collect::<BTreeSet<_>>().iter().map(|name| self.clients[name.as_str()]));
        }
        Ok(inboxes)
    }

    /// Receivers for whom no more images should come over a link, if the session is that of one.
    pub fn full_for(&self, session: SessionId, receivers: &[String]) -> Vec<String> {
        if !self.is_of_link(session) {
            return Vec::new();
        }
        let is_full =
            |name: &str| self.clients.get(name).is_some_and(|&inbox| self.check_room(inbox, 0, None).is_err());
        // The other cluster does not know the rules.
        let has_full = |name: &&String| {
            self.routes().get(*name).map_or_else(|| is_full(name), |route| route.targets().any(is_full))
        };
        receivers.iter().filter(has_full).cloned().collect()
    }

    /// Images that came over a link are always accepted: they are accepted in their own cluster already.
    fn check_room(&self, inbox: InboxId, length: u64, input: Option<Place>) -> Result<(), (Refusal, String)> {
        self.why_full(inbox, length, input).filter(|_| !self.makes_room(inbox)).map_or(Ok(()), Err)
    }

    /// An image must be sealed for the keys that its receivers have now. Those that come over a link were accepted before.
    fn check_seals(&self, receivers: &[String], inboxes: &[InboxId], seals: u64) -> Result<(), (Refusal, String)> {
        let seal = |inbox: &InboxId| self.inboxes[inbox].seal.as_deref().unwrap_or_default();
        let sealed = inboxes.iter().position(|inbox| !seal(inbox).is_empty());
        if sealed.is_none() && seals == 0
            || seals == number_of(inboxes.iter().map(seal))
            || seals != 0 && Mutant::AnySealPasses.is_planted()
        {
            return Ok(());
        }
        let text = match sealed {
            Some(at) if seals == 0 => {
                format!("{:?} takes only images that are sealed for its key {}", receivers[at], seal(&inboxes[at]))
            }
            _ => "the image is sealed for other keys than its receivers have now; send it again".to_owned(),
        };
        Err((Refusal::WrongSeal, text))
    }

    pub(super) fn check_link(&self, receiver: &str, name: &str, length: u64) -> Result<(), (Refusal, String)> {
        match self.link(name) {
            None => Err((Refusal::UnknownReceiver, text_of_unknown(receiver))),
            Some(link) if !link.is_open => {
                let text = format!("the link {name:?} was removed; `helio link add` opens it again");
                Err((Refusal::UnknownReceiver, text))
            }
            Some(link) if length > link.image_bytes_max => {
                let text = format!("the cluster {name:?} accepts images up to {} bytes", link.image_bytes_max);
                Err((Refusal::ImageTooLarge, text))
            }
            Some(_) => Ok(()),
        }
    }

    /// Why a change is refused, if it is.
    pub fn fault_of(&self, LinkChange { action, link }: &LinkChange) -> Option<String> {
        let Link { name, cluster, .. } = link;
        let known = self.link(name);
        let namesake = self.links.iter().find(|other| other.cluster == *cluster && other.name != *name);
        match action {
            LinkAction::Forget => None,
            LinkAction::Remove | LinkAction::Reset if known.is_none() => Some(format!("there is no link {name:?}")),
            LinkAction::Remove => self.route_to(|target| link_of(target) == Some(name)).map(|route| {
                format!("the route {route:?} sends over {name:?}: change it first, with `helio route remove`")
            }),
            _ if *cluster == self.cluster => {
                Some("a link leads to another cluster, and this address to the same".into())
            }
            _ if let Some(other) = namesake => {
                Some(format!("the link {:?} already leads to that cluster; each cluster has one link", other.name))
            }
            LinkAction::Add if known.is_some_and(|known| known.cluster != *cluster) => Some(format!(
                "{name:?} is another cluster than before ({cluster}). If it was formed anew, `helio link reset {name}` \
                 accepts that"
            )),
            _ if known.is_none() && self.links.len() >= LINKS_MAX => {
                Some(format!("a cluster has up to {LINKS_MAX} links"))
            }
            _ => None,
        }
    }

    /// Applies `RecordBody::ChangeLink`.
    pub(super) fn change_link(&mut self, change: &LinkChange) -> Outcome {
        let LinkChange { action, link } = change;
        let has_outboxes = (0..OUTBOXES).all(|number| {
            let name = links::outbox(&link.name, number);
            self.clients.contains_key(name.as_str())
        });
        if self.fault_of(change).is_some() || !has_outboxes && *action != LinkAction::Forget {
            return Outcome::Ignored;
        }
        if *action == LinkAction::Forget {
            self.forget_cluster(link.cluster);
            return Outcome::Changed;
        }
        let all = Arc::make_mut(&mut self.links);
        let position = all.binary_search_by(|known| known.name.cmp(&link.name));
        match (position, action) {
            (Ok(at), LinkAction::Remove) => all[at].is_open = false,
            (Ok(at), LinkAction::Add) => {
                let Link { addresses, image_bytes_max, .. } = link.clone();
                all[at] = Link { addresses, image_bytes_max, is_open: true, ..all[at].clone() };
            }
            (Ok(at), _) => all[at] = Link { is_open: true, ..link.clone() },
            (Err(at), _) => all.insert(at, Link { is_open: true, ..link.clone() }),
        }
        Outcome::Changed
    }

    fn forget_cluster(&mut self, cluster: ClusterId) {
        let sender = links::session_sender(cluster);
        let sessions = self.sessions.by_use(Retention::Link).filter_map(|(_, id)| self.sessions.get(id));
        let ended: Vec<SessionId> = sessions.filter(|item| *item.sender == *sender).map(|item| item.session).collect();
        ended.into_iter().for_each(|session| _ = self.sessions.end(session));
    }

    /// For whom an image in an outbox is, as the other cluster calls them.
    pub(super) fn receivers_over(&self, link: &str, ready: &ReadyState) -> Vec<String> {
        let names =
            ready.receivers.as_slice().iter().filter_map(|inbox| self.inboxes.get(inbox)).map(|inbox| &inbox.name);
        let there = names.filter_map(|name| name.strip_suffix(link)?.strip_suffix('@'));
        there.map(ToOwned::to_owned).collect()
    }

    /// The sender as receivers see it: `camera@west`, with this cluster's name for the other one if it has a link to it.
    pub(super) fn shown_sender(&self, sender: &Arc<str>) -> Arc<str> {
        let shown = || {
            let (client, cluster) = sender.split_once('@')?;
            let cluster = ClusterId(u128::from_str_radix(cluster, 16).ok()?);
            let link = self.links.iter().find(|link| link.cluster == cluster)?;
            Some(format!("{client}@{}", link.name).into())
        };
        shown().unwrap_or_else(|| sender.clone())
    }
}

/// The sender's name in the state: with the id of its cluster, if the image came over a link.
pub(super) fn sender_of(session_sender: &Arc<str>, origin: Option<&Origin>) -> Arc<str> {
    origin.map_or_else(|| session_sender.clone(), |origin| format!("{}{session_sender}", origin.sender).into())
}

/// Why nobody can be reached under that name, with the remedy.
pub fn text_of_unknown(receiver: &str) -> String {
    match link_of(receiver) {
        Some(_) => {
            format!("{receiver:?} is not registered; `helio register {receiver}` does that, after `helio link add`")
        }
        None => format!("'{receiver}' is not registered"),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "links_test.rs"]
mod tests;
