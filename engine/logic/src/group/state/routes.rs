//! The routes, their changes, and what they have matched.
//!
//! Every target of a route is registered and has no public key, and its link is open. A record that would change that is refused.

use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

use proto::error::Refusal;
use proto::grants::{Grant, matches};
use proto::ids::{InboxId, LogIndex};
use proto::links::link_of;
use proto::pools::InboxChanged;
use proto::routes::{
    ROUTE_BYTES_MAX, ROUTE_SENDERS_MAX, ROUTES_MAX, Route, RouteChange, RoutePage, RouteSender, RouteStatus, Routed,
};

use super::{Outcome, State, text_of_unknown};
use crate::seam::mutant::{Mutant, sized};
use crate::seam::view::Routes;

/// About what a remembered sender, or a short rule, takes in a message.
const SENDER_BYTES: usize = 200;

impl State {
    /// The rules of all routes. It is another map after each change.
    pub fn routes(&self) -> &Arc<Routes> {
        &self.routes.rules
    }

    /// The record that last changed any route.
    pub fn routes_revision(&self) -> LogIndex {
        self.routes.revision
    }

    /// The id that senders know a name by: its route's, or else its inbox's.
    pub fn id_for_senders(&self, name: &str) -> Option<InboxId> {
        self.routes.all.get(name).map(|status| status.id).or_else(|| self.clients.get(name).copied())
    }

    /// Routes from a name on, as a key may see them.
    pub fn routes_from(&self, first: &str, grant: Option<&Grant>) -> RoutePage {
        let mut page = RoutePage { revision: self.routes.revision, ..RoutePage::default() };
        let mut bytes = 0;
        for (name, status) in self.routes.all.range::<str, _>((Included(first), Unbounded)) {
            let mut shown = match grant.filter(|grant| !grant.may_read(name)) {
                None => RouteStatus::clone(status),
                Some(grant) if grant.send_to.iter().any(|pattern| matches(pattern, name)) => hidden(status),
                Some(_) => continue,
            };
            if bytes >= sized(ROUTE_BYTES_MAX, 1) {
                page.next.clone_from(name);
                break;
            }
            bytes += shown.route.bytes() + shown.senders.len() * SENDER_BYTES;
            shown.has_inbox = self.clients.contains_key(name.as_str());
            page.routes.push(shown);
        }
        page
    }

    /// About what all routes take in a snapshot.
    pub(super) fn route_bytes(&self) -> u64 {
        self.routes
            .all
            .values()
            .map(|status| ((status.matched.len() + status.senders.len()) * SENDER_BYTES) as u64)
            .sum()
    }

    /// Why no inbox has this name, with the remedy.
    pub fn text_of_no_inbox(&self, name: &str) -> String {
        match self.routes.all.contains_key(name) {
            true => format!(
                "{name:?} is a route, not an inbox: name one of the inboxes that `helio route list {name}` shows"
            ),
            false => text_of_unknown(name),
        }
    }

    /// Whether the routes allow registering this name, with this public key.
    pub(super) fn check_registration(&self, name: &str, seal: &str) -> Result<(), (Refusal, String)> {
        let is_route = self.routes.all.contains_key(name);
        if is_route && !self.clients.contains_key(name) {
            return Err((Refusal::BadRequest, self.text_of_no_inbox(name)));
        }
        if !seal.is_empty()
            && let Some(route) = is_route.then_some(name).or_else(|| self.route_to(|target| target == name))
        {
            let text = format!(
                "{name:?} cannot have a public key, since the route {route:?} carries plain images: seal for another inbox"
            );
            return Err((Refusal::BadRequest, text));
        }
        Ok(())
    }

    /// Whether the routes allow unregistering this name.
    pub fn check_unregistration(&self, name: &str) -> Result<(), (Refusal, String)> {
        let Some(route) = self.route_to(|target| target == name) else { return Ok(()) };
        Err((
            Refusal::BadRequest,
            format!("the route {route:?} sends to {name:?}: change it first, with `helio route remove`"),
        ))
    }

    /// A route that has such a target.
    pub(super) fn route_to(&self, is_meant: impl Fn(&str) -> bool) -> Option<&str> {
        let route = self.routes.rules.values().find(|route| route.targets().any(&is_meant))?;
        (!Mutant::TargetUnprotected.is_planted()).then_some(&route.name)
    }

    /// Applies `RecordBody::ChangeRoute`.
    pub(super) fn change_route(&mut self, index: LogIndex, change: &RouteChange) -> Outcome {
        let is_unfinished = change.revision != self.routes.revision && !Mutant::LateRouteChange.is_planted();
        let made = if is_unfinished { Ok(()) } else { self.replace_route(index, change) };
        Outcome::Inbox(made.map(|()| InboxChanged { is_unfinished, ..InboxChanged::default() }), Vec::new())
    }

    /// Counts an accepted image.
    pub(super) fn count_routed(&mut self, routed: &Routed, sender: &str) {
        for (position, name) in routed.names.iter().enumerate() {
            let Some(status) = self.routes.all.get_mut(name).map(Arc::make_mut) else { continue };
            status.defaulted += u64::from(routed.rules_of(position).next().is_none());
            for rule in routed.rules_of(position) {
                status.matched.get_mut(rule).into_iter().for_each(|count| *count += 1);
            }
            let known = entry_of(&mut status.senders, sender);
            known.images += 1;
            known.last_ms = self.wall_ms;
        }
    }

    fn replace_route(&mut self, index: LogIndex, change: &RouteChange) -> Result<(), (Refusal, String)> {
        let name = &change.route.name;
        if change.is_removed {
            self.routes.remove(name);
        } else {
            let status = self.status_with(index, change.route.clone());
            self.check_route(&status.route)?;
            self.routes.insert(status.into());
        }
        self.routes.revision = index;
        Ok(())
    }

    /// Rules that keep their number keep their count.
    fn status_with(&self, index: LogIndex, mut route: Arc<Route>) -> RouteStatus {
        let known = self.routes.all.get(&route.name);
        let id = self.id_for_senders(&route.name);
        if known.is_none() && id.is_some() && route.default.is_empty() && !Mutant::TakeOverWithoutDefault.is_planted() {
            let route = Arc::make_mut(&mut route);
            route.default.push(route.name.clone());
        }
        let mut status = known.map(|known| RouteStatus::clone(known)).unwrap_or_default();
        let count_of = |number| {
            status.route.rules.binary_search_by_key(&number, |rule| rule.number).map_or(0, |at| status.matched[at])
        };
        status.matched = route.rules.iter().map(|rule| count_of(rule.number)).collect();
        status.id = id.unwrap_or(InboxId(index.0));
        if status.route != route {
            status.revision = index;
        }
        status.route = route;
        status
    }

    fn check_route(&self, route: &Route) -> Result<(), (Refusal, String)> {
        if !self.routes.all.contains_key(&route.name) && self.routes.all.len() >= ROUTES_MAX {
            return Err((
                Refusal::BadRequest,
                format!("the cluster has {ROUTES_MAX} routes, and cannot have more: remove one"),
            ));
        }
        for target in route.targets() {
            link_of(target).map_or(Ok(()), |link| self.check_link(target, link, 0))?;
            if !self.clients.contains_key(target) {
                return Err((Refusal::UnknownReceiver, self.text_of_no_inbox(target)));
            }
        }
        if let Some(sealed) = route.targets().chain([&*route.name]).find(|name| !self.seal_of(name).is_empty()) {
            let text = format!(
                "{sealed:?} takes only sealed images, whose details no rule can read: senders must name it themselves"
            );
            return Err((Refusal::BadRequest, text));
        }
        // A default that was added counts towards the limits.
        route.check().map_err(|error| (Refusal::BadRequest, error.to_string()))
    }
}

fn hidden(status: &RouteStatus) -> RouteStatus {
    let mut shown = RouteStatus::default();
    shown.route = Route::new(&status.route.name).into();
    shown.id = status.id;
    shown.revision = status.revision;
    shown.is_hidden = true;
    shown
}

fn entry_of<'a>(senders: &'a mut Vec<RouteSender>, name: &str) -> &'a mut RouteSender {
    if let Ok(at) = senders.binary_search_by(|known| known.name.as_str().cmp(name)) {
        return &mut senders[at];
    }
    if senders.len() >= ROUTE_SENDERS_MAX {
        senders.remove((0..senders.len()).min_by_key(|&at| senders[at].last_ms).expect("there are some"));
    }
    let at = senders.partition_point(|known| known.name.as_str() < name);
    senders.insert(at, RouteSender::default());
    name.clone_into(&mut senders[at].name);
    &mut senders[at]
}
