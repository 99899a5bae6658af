//! Applies configuration changes: names, their rules, routes, links, and the cluster's settings.
//!
//! Every target of a route is registered and has no public key, and its link is open. A record that would change that
//! is refused.

use proto::cluster_change::ClusterSettings;
use proto::ids::{InboxId, LogIndex};
use proto::key_order::ORDER_BY_ORIGIN;
use proto::links::{self, LinkAction, LinkChange, OUTBOXES};
use proto::pools::{InboxChanged, PLACES_MAX, POOLS_MAX};
use proto::postponed_limits::{ALL_INBOXES, Postponement};
use proto::refusal::Refusal;
use proto::remedies::{self, InboxLimit};
use proto::routes::{ROUTES_MAX, Route, RouteChange};
use proto::rules::Rules;

use crate::group::state::State;
use crate::group::state::shared::ApplyOutcome;
use crate::io::mutant::Mutant;
use crate::io::replies::Rejection;

impl State {
    /// Why a change of a link is refused, if it is.
    pub fn why_cannot_change_link(&self, change: &LinkChange) -> Option<String> {
        self.links.why_cannot_change(change, self.cluster.id(), &self.routes)
    }

    /// Whether the routes allow unregistering this name.
    pub fn check_unregistration(&self, name: &str) -> Result<(), Rejection> {
        let Some(route) = self.routes.route_to(|target| target == name) else { return Ok(()) };
        Err(Rejection::new(Refusal::BadRequest, remedies::inbox_used_by_route(name, route)))
    }

    /// Whether the routes allow registering this name, with this public key.
    pub(super) fn check_registration(&self, name: &str, seal: &str) -> Result<(), Rejection> {
        let is_route = self.routes.contains(name);
        if is_route && self.inboxes.id_of(name).is_none() {
            return Err(Rejection::new(Refusal::BadRequest, self.no_inbox_text(name)));
        }
        if let Some(order_by) = self.inboxes.id_of(name).and_then(|inbox| self.inboxes.order_of(inbox)) {
            check_readable(name, order_by, seal)?;
        }
        if !seal.is_empty()
            && let Some(route) = (if is_route { Some(name) } else { self.routes.route_to(|target| target == name) })
        {
            let text = format!(
                "{name:?} cannot have a public key, since the route {route:?} carries plain images: seal for another inbox"
            );
            return Err(Rejection::new(Refusal::BadRequest, text));
        }
        Ok(())
    }

    /// Whether the inbox of this name, `found` or new, can have these rules.
    pub(super) fn check_rules(
        &self,
        name: &str,
        found: Option<InboxId>,
        is_pool: bool,
        rules: &Rules,
    ) -> Result<(), Rejection> {
        let will_be_pool = found.map_or(is_pool, |inbox| self.inboxes.is_pool(inbox));
        let limit = self.cluster.config().inbox_max;
        let text = if !will_be_pool && (is_pool || rules.is_for_pool()) {
            remedies::not_a_pool(name)
        } else if found.is_none() && is_pool && self.inboxes.pools().len() >= POOLS_MAX {
            format!("the cluster has {POOLS_MAX} pools, and cannot have more: unregister one")
        } else if rules.max_images > Some(limit.images) {
            remedies::rule_above_cluster_limit(InboxLimit::ClusterImages(limit.images))
        } else if rules.max_bytes > Some(limit.bytes) {
            remedies::rule_above_cluster_limit(InboxLimit::ClusterBytes(limit.bytes))
        } else {
            return Ok(());
        };
        Err(Rejection::new(Refusal::BadRequest, text))
    }

    /// Whether the inbox of this name, known or new, can be ordered by that, and have these rules.
    pub(super) fn check_order(
        &self,
        name: &str,
        is_pool: bool,
        rules: &Rules,
        seal: &str,
        order_by: &str,
    ) -> Result<(), Rejection> {
        let wanted = if order_by.is_empty() { None } else { Some(order_by) };
        let order = match self.inboxes.id_of(name) {
            Some(inbox) => self.inboxes.order_of(inbox),
            None if is_pool => wanted,
            None => None,
        };
        if wanted.is_some() && wanted != order || rules.is_stopping_keys() && order.is_none() {
            return Err(Rejection::new(Refusal::BadRequest, remedies::other_order(name, order)));
        }
        order.map_or(Ok(()), |order_by| check_readable(name, order_by, seal))
    }

    /// Applies `RecordBody::Register`.
    pub(crate) fn register(&mut self, index: LogIndex, name: &str, seal: &str) -> ApplyOutcome {
        match self.check_registration(name, seal) {
            Ok(()) => ApplyOutcome::Registered(self.inboxes.register(index, name, seal)),
            Err(rejection) => ApplyOutcome::Inbox(Err(rejection), Vec::new()),
        }
    }

    pub(super) fn configure(&mut self, inbox: InboxId, is_pool: bool, change: Rules) {
        self.inboxes.configure(inbox, is_pool, change, self.log_time);
        if change.stops_key == Some(false) {
            self.key_queues.set_failed_aside(inbox, self.log_time);
        }
        self.schedule_trim(inbox);
    }

    /// Recomputes when the inbox loses its next retained image. Call it after each change of an inbox's history,
    /// retention or rules.
    pub(crate) fn schedule_trim(&mut self, inbox: InboxId) {
        self.history.schedule(inbox, self.trim_schedule(inbox));
    }

    /// Applies `RecordBody::Set`.
    pub(crate) fn set(&mut self, settings: &ClusterSettings) -> ApplyOutcome {
        self.cluster.set(settings);
        let limits =
            Rules { max_images: settings.inbox_images_max, max_bytes: settings.inbox_bytes_max, ..Rules::default() };
        self.inboxes.correct_postponed(ALL_INBOXES, limits);
        ApplyOutcome::Changed
    }

    /// Applies `RecordBody::Postpone`.
    pub(crate) fn postpone(&mut self, record: &Postponement) -> ApplyOutcome {
        let made = self.check_postponement(record).map(|()| self.inboxes.postpone(record, self.log_time));
        ApplyOutcome::Inbox(made.map(|()| InboxChanged { inbox: record.inbox, ..InboxChanged::default() }), Vec::new())
    }

    /// Applies the postponed changes that are due. Every record does that first.
    pub(crate) fn apply_due_postponed(&mut self) {
        let now = self.log_time_unless(Mutant::GraceByWallClock);
        for _ in 0..PLACES_MAX {
            let Some((inbox, change)) = self.inboxes.take_due(now) else { return };
            if inbox == ALL_INBOXES {
                let Rules { max_images, max_bytes, .. } = change;
                self.set(&ClusterSettings {
                    inbox_images_max: max_images,
                    inbox_bytes_max: max_bytes,
                    ..ClusterSettings::default()
                });
            } else {
                self.configure(inbox, false, change);
            }
        }
    }

    /// Applies `RecordBody::ChangeRoute`.
    pub(crate) fn change_route(&mut self, index: LogIndex, change: &RouteChange) -> ApplyOutcome {
        let is_unfinished = change.revision != self.routes.revision() && !Mutant::LateRouteChange.is_planted();
        let made = if is_unfinished { Ok(()) } else { self.replace_route(index, change) };
        ApplyOutcome::Inbox(made.map(|()| InboxChanged { is_unfinished, ..InboxChanged::default() }), Vec::new())
    }

    /// Applies `RecordBody::ChangeLink`.
    pub(crate) fn change_link(&mut self, change: &LinkChange) -> ApplyOutcome {
        let LinkChange { action, link } = change;
        if *action == LinkAction::Forget {
            self.sessions.end_link_sessions(link.cluster);
            return ApplyOutcome::Changed;
        }
        let has_outboxes = (0..OUTBOXES).all(|number| self.inboxes.id_of(&links::outbox(&link.name, number)).is_some());
        if !has_outboxes || self.why_cannot_change_link(change).is_some() {
            return ApplyOutcome::Ignored;
        }
        self.links.change(change, self.enabled());
        ApplyOutcome::Changed
    }

    fn check_postponement(&self, record: &Postponement) -> Result<(), Rejection> {
        let Postponement { name, inbox, change, .. } = record;
        if *inbox == ALL_INBOXES {
            return Ok(());
        }
        if self.inboxes.name_of(*inbox) != Some(name) {
            return Err(Rejection::new(Refusal::UnknownReceiver, format!("{name:?} was unregistered meanwhile")));
        }
        self.check_rules(name, Some(*inbox), false, change)
    }

    fn replace_route(&mut self, index: LogIndex, change: &RouteChange) -> Result<(), Rejection> {
        let name = &change.route.name;
        if change.is_removed {
            self.routes.remove(name);
        } else {
            let status = self.routes.status_with(index, change.route.clone(), self.inboxes.id_of(name));
            self.check_route(&status.route)?;
            self.routes.insert(status.into());
        }
        self.routes.revise(index);
        Ok(())
    }

    fn check_route(&self, route: &Route) -> Result<(), Rejection> {
        if !self.routes.contains(&route.name) && self.routes.all().len() >= ROUTES_MAX {
            return Err(Rejection::new(
                Refusal::BadRequest,
                format!("the cluster has {ROUTES_MAX} routes, and cannot have more: remove one"),
            ));
        }
        for target in route.targets() {
            self.links.check(target, 0)?;
            if self.inboxes.id_of(target).is_none() {
                return Err(Rejection::new(Refusal::UnknownReceiver, self.no_inbox_text(target)));
            }
        }
        if let Some(sealed) = route.targets().chain([&*route.name]).find(|name| !self.inboxes.seal_of(name).is_empty())
        {
            let text = format!(
                "{sealed:?} takes only sealed images, whose details no rule can read: senders must name it themselves"
            );
            return Err(Rejection::new(Refusal::BadRequest, text));
        }
        // A default that was added counts towards the limits.
        route.check().map_err(|error| Rejection::new(Refusal::BadRequest, error.to_string()))
    }
}

/// Whether the nodes can read what a pool is ordered by, if it gets this public key.
fn check_readable(name: &str, order_by: &str, seal: &str) -> Result<(), Rejection> {
    if seal.is_empty() || order_by == ORDER_BY_ORIGIN {
        return Ok(());
    }
    let text = format!(
        "{name:?} cannot be both sealed and ordered by the label {order_by}, since no node can read the labels of a \
         sealed image: order it by {ORDER_BY_ORIGIN}"
    );
    Err(Rejection::new(Refusal::BadRequest, text))
}
