//! The changes that make a cluster match a file, in an order that is safe wherever it is interrupted.
//!
//! - Revocations come first, and rights last: a sender gets in only when its routes are complete.
//! - The cluster's limits and retention rise before the inboxes change, and fall afterwards. So no image is deleted
//!   that neither the former nor the new definitions would delete.
//! - Links come before their receivers, and inboxes before routes. Removals go the other way round.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use heliograph::{Route, RouteRule, Rules};
use proto::cluster_change::ClusterSettings;
use proto::grants::Grant;
use proto::key_order::ORDER_BY_ORIGIN;
use proto::links::{LinkAction, is_remote, link_of};

use super::current::{CurrentDefinitions, InboxDefinition, KeyDefinition};
use super::desired::DesiredDefinitions;
use super::export::{self, differences};
use super::links::RemoteClusters;
use super::step::{ApplyStep, change_between};
use crate::error::{ApplyError, Error};
use crate::observer::{Notice, Observer};
use crate::routing::routes::conditions;
use crate::settings;

pub struct ApplyPlan<'a> {
    pub changes: Vec<PlannedChange<'a>>,
    /// What only `--prune` would remove.
    pub kept: Vec<String>,
    desired: &'a DesiredDefinitions,
    current: &'a CurrentDefinitions,
    prunes: bool,
}

pub struct PlannedChange<'a> {
    pub action: ChangeKind,
    pub subject: String,
    pub details: Vec<String>,
    pub step: ApplyStep<'a>,
}

#[derive(Clone, Copy)]
pub enum ChangeKind {
    Add,
    Change,
    Remove,
    Revoke,
}

impl ChangeKind {
    pub fn word(self) -> &'static str {
        match self {
            ChangeKind::Add => "add",
            ChangeKind::Change => "change",
            ChangeKind::Remove => "remove",
            ChangeKind::Revoke => "revoke",
        }
    }

    fn on<T>(before: Option<T>) -> ChangeKind {
        if before.is_some() { ChangeKind::Change } else { ChangeKind::Add }
    }
}

impl<'a> ApplyPlan<'a> {
    /// Makes the plan. Fails for what the cluster would refuse halfway.
    pub fn new(
        desired: &'a DesiredDefinitions,
        current: &'a CurrentDefinitions,
        remotes: &RemoteClusters,
        prunes: bool,
        observer: &dyn Observer,
    ) -> Result<ApplyPlan<'a>, Error> {
        let mut plan = ApplyPlan { changes: Vec::new(), kept: Vec::new(), desired, current, prunes };
        let last = settings::changed(&current.settings, &desired.settings);
        let first = plan.loosened(&last)?;
        let retain_ms = desired.retain_ms.unwrap_or(current.retain_ms);
        let longest_ms = retain_ms.max(current.retain_ms);
        plan.revoke_keys();
        plan.set(&current.settings, &first);
        plan.retain(current.retain_ms, longest_ms);
        for (name, link) in &remotes.links {
            let before = current.links.get(name).filter(|link| link.is_open);
            let details = differences(&before.map(export::link_fields).unwrap_or_default(), &export::link_fields(link));
            plan.push(
                ChangeKind::on(before),
                format!("link {name}"),
                details,
                ApplyStep::Link(LinkAction::Add, link.clone()),
            );
        }
        plan.change_inboxes(remotes)?;
        plan.change_routes(remotes)?;
        plan.set(&first, &last);
        plan.retain(longest_ms, retain_ms);
        plan.grant_keys(observer)?;
        plan.remove_others();
        Ok(plan)
    }

    /// Whether the name has an inbox afterwards.
    pub fn has_inbox(&self, name: &str) -> bool {
        let stays = !self.prunes || is_remote(name);
        self.desired.inboxes.contains_key(name) || stays && self.current.inboxes.contains_key(name)
    }

    /// Whether an inbox may have senders. One that is in the file and has had no image may be left from an interrupted
    /// apply.
    pub fn is_in_use(&self, name: &str) -> bool {
        self.current.used.contains(name)
            || self.current.inboxes.contains_key(name) && !self.desired.inboxes.contains_key(name)
    }

    /// The settings while the inboxes change. An inbox cannot get a limit above the cluster's, but may keep one.
    fn loosened(&self, last: &ClusterSettings) -> Result<ClusterSettings, Error> {
        let ApplyPlan { desired, current, .. } = *self;
        if let Some(copies) = desired.settings.copies.filter(|copies| usize::from(*copies) > current.nodes) {
            return Err(ApplyError::TooFewNodes { copies }.into());
        }
        let mut first = *last;
        first.inbox_images_max = last.inbox_images_max.max(current.settings.inbox_images_max);
        first.inbox_bytes_max = last.inbox_bytes_max.max(current.settings.inbox_bytes_max);
        for (name, entry) in &desired.inboxes {
            let before = current.inboxes.get(name).cloned().unwrap_or_default();
            let Rules { max_images, max_bytes, .. } =
                change_between(before.rules, entry.applied_to(&before, self.prunes).rules);
            for (unit, own, named, limit) in [
                ("images", max_images, desired.settings.inbox_images_max, &mut first.inbox_images_max),
                ("bytes", max_bytes, desired.settings.inbox_bytes_max, &mut first.inbox_bytes_max),
            ] {
                if own > *limit && named.is_none() {
                    return Err(desired.error_at(entry.offset, ApplyError::AboveClusterLimit { unit }));
                }
                *limit = own.max(*limit);
            }
        }
        Ok(first)
    }

    /// Plans a change of only the settings that differ: a limit that was set no longer grows with the machines.
    fn set(&mut self, before: &ClusterSettings, after: &ClusterSettings) {
        let details = differences(&export::settings_fields(before, None), &export::settings_fields(after, None));
        if !details.is_empty() {
            let mut change = settings::difference(before, after);
            // Until `copies` is set, it follows `voters`.
            if change.voters.is_some() {
                change.copies = self.desired.settings.copies;
            }
            let step = ApplyStep::Settings(change);
            self.push(ChangeKind::Change, "settings".to_owned(), details, step);
        }
    }

    fn retain(&mut self, before_ms: u64, after_ms: u64) {
        let [before, after] =
            [before_ms, after_ms].map(|ms| export::settings_fields(&ClusterSettings::default(), Some(ms)));
        if before_ms != after_ms {
            let details = differences(&before, &after);
            self.push(ChangeKind::Change, "settings".to_owned(), details, ApplyStep::DefaultRetention(after_ms));
        }
    }

    fn change_inboxes(&mut self, remotes: &RemoteClusters) -> Result<(), Error> {
        let ApplyPlan { desired, current, .. } = *self;
        for (name, entry) in &desired.inboxes {
            let before = current.inboxes.get(name);
            let new = InboxDefinition {
                seal: remotes.seals.get(name).cloned().unwrap_or_default(),
                ..InboxDefinition::default()
            };
            let after = entry.applied_to(before.unwrap_or(&new), self.prunes);
            if let Some(conflict) = self.inbox_conflict(name, before, &after) {
                return Err(desired.error_at(entry.offset, ApplyError::InboxConflict { name: name.clone(), conflict }));
            }
            let fields = export::inbox_fields(&after);
            let pruned = export::inbox_fields(&entry.applied_to(&after, true));
            let kept = fields.iter().filter(|field| !pruned.contains(field));
            self.kept.extend(kept.map(|(field, value)| format!("inbox {name}: {field} = {value}")));
            if before != Some(&after) {
                let details = differences(&before.map(export::inbox_fields).unwrap_or_default(), &fields);
                self.push(
                    ChangeKind::on(before),
                    format!("inbox {name}"),
                    details,
                    ApplyStep::Inbox { name, before, after },
                );
            }
        }
        Ok(())
    }

    fn inbox_conflict(
        &self,
        name: &str,
        before: Option<&InboxDefinition>,
        after: &InboxDefinition,
    ) -> Option<&'static str> {
        let routes = &self.current.routes;
        let is_target = || routes.values().any(|status| status.route.targets().any(|target| target == name));
        if before.is_some_and(|before| before.is_pool != after.is_pool) {
            Some("its kind cannot change: correct `pool`, or unregister it first")
        } else if before.is_some_and(|before| before.order_by != after.order_by) {
            Some("its order cannot change: correct `order_by`, or unregister it first")
        } else if !after.order_by.is_empty() && !after.is_pool {
            Some("only pools are ordered by a key: add `pool = true`")
        } else if after.rules.is_stopping_keys() && after.order_by.is_empty() {
            Some("only an ordered pool has keys to stop: add `order_by`")
        } else if !after.seal.is_empty() && !["", ORDER_BY_ORIGIN].contains(&after.order_by.as_str()) {
            Some("no node can read the labels of sealed images: order it by \"origin\"")
        } else if after.rules.is_for_pool() && !after.is_pool {
            Some("only pools have attempts and leases: add `pool = true`")
        } else if before.is_none() && routes.contains_key(name) {
            Some("a route has this name: remove the route first")
        } else if !after.seal.is_empty() && (routes.contains_key(name) || is_target()) {
            Some("it cannot be sealed while a route uses it: change the route first")
        } else if !self.reaches(name) {
            Some("its link is not defined: add a table [link.NAME]")
        } else {
            None
        }
    }

    fn change_routes(&mut self, remotes: &RemoteClusters) -> Result<(), Error> {
        let ApplyPlan { desired, current, prunes, .. } = *self;
        for (name, entry) in &desired.routes {
            let known = current.routes.get(name).map(|status| &*status.route);
            let before = known.cloned().unwrap_or_else(|| Route::new(name));
            let has_inbox = self.has_inbox(name);
            let after = entry.applied_to(&before, has_inbox, prunes);
            if let Some(conflict) = self.route_conflict(&after, remotes) {
                return Err(desired.error_at(entry.offset, ApplyError::RouteConflict { name: name.clone(), conflict }));
            }
            let pruned = entry.applied_to(&after, has_inbox, true);
            let kept = after.rules.iter().filter(|rule| !pruned.rules.contains(rule)).map(text_of_rule);
            self.kept.extend(kept.map(|rule| format!("route {name}: {rule}")));
            if pruned.default != after.default {
                self.kept.push(format!("route {name}: its default"));
            }
            if before == after && (known.is_some() || !has_inbox) {
                continue;
            }
            let removed = before.rules.iter().filter(|rule| !after.rules.contains(rule));
            let mut details: Vec<String> = removed.map(|rule| format!("without {}", text_of_rule(rule))).collect();
            details.extend(after.rules.iter().filter(|rule| !before.rules.contains(rule)).map(text_of_rule));
            details.extend(differences(
                &known.map(export::default_fields).unwrap_or_default(),
                &export::default_fields(&after),
            ));
            let step = ApplyStep::Route { name, desired: entry, has_inbox, prunes };
            self.push(ChangeKind::on(known), format!("route {name}"), details, step);
        }
        Ok(())
    }

    fn route_conflict(&self, route: &Route, remotes: &RemoteClusters) -> Option<String> {
        if let Err(error) = route.check() {
            return Some(error.to_string());
        }
        if let Some(target) = route.targets().find(|name| !self.has_inbox(name) || !self.reaches(name)) {
            return Some(format!("its target '{target}' is not defined: add [inbox.\"{target}\"]"));
        }
        let is_sealed = |name: &&str| {
            self.desired.inboxes.get(*name).is_some_and(|inbox| inbox.seal.is_some())
                || self.current.inboxes.get(*name).is_some_and(|inbox| !inbox.seal.is_empty())
                || remotes.seals.get(*name).is_some_and(|seal| !seal.is_empty())
        };
        let sealed = route.targets().chain([route.name.as_str()]).find(is_sealed)?;
        Some(format!("'{sealed}' takes only sealed images, which no route carries: name another inbox"))
    }

    /// Whether the name is local, or its link is open afterwards.
    fn reaches(&self, name: &str) -> bool {
        link_of(name).is_none_or(|link| self.desired.links.contains_key(link))
            || !self.prunes && self.current.reaches(name)
    }

    fn revoke_keys(&mut self) {
        for (_, key) in self.desired.keys.iter().filter(|(_, key)| key.grant.is_revoked()) {
            if !self.current.keys.get(&key.grant.key).is_some_and(|known| known.grant.is_revoked()) {
                self.push(ChangeKind::Revoke, subject_of(&key.grant), Vec::new(), ApplyStep::Key(key.clone()));
            }
        }
    }

    fn grant_keys(&mut self, observer: &dyn Observer) -> Result<(), Error> {
        let ApplyPlan { desired, current, .. } = *self;
        let fields_of =
            |key: &KeyDefinition| [vec![("name", key.grant.name.clone())], export::rights_fields(key)].concat();
        for (offset, key) in desired.keys.iter().filter(|(_, key)| !key.grant.is_revoked()) {
            let subject = subject_of(&key.grant);
            let before = current.keys.get(&key.grant.key);
            let is_restricted = key.is_restricted || before.is_some_and(|before| before.is_restricted);
            if is_restricted && key.grant.administer {
                return Err(desired.error_at(*offset, ApplyError::RestrictedAdministrator { subject }));
            }
            let after = KeyDefinition { grant: key.grant.clone(), is_restricted };
            if before.is_some_and(|before| before.grant.is_revoked()) {
                observer.on_notice(Notice::KeyStaysRevoked { subject: &subject });
            } else if before != Some(&after) {
                let details = match before {
                    Some(before) => differences(&fields_of(before), &fields_of(&after)),
                    None => differences(&Vec::new(), &export::rights_fields(&after)),
                };
                self.push(ChangeKind::on(before), subject, details, ApplyStep::Key(after));
            }
        }
        Ok(())
    }

    /// Plans the removal of what the file lacks. Revocations and receivers behind links stay for good.
    fn remove_others(&mut self) {
        let ApplyPlan { desired, current, .. } = *self;
        let ids: BTreeSet<_> = desired.keys.iter().map(|(_, key)| key.grant.key).collect();
        for KeyDefinition { grant, .. } in current.keys.values() {
            if !grant.is_revoked() && !ids.contains(&grant.key) {
                self.remove(ChangeKind::Revoke, subject_of(grant), ApplyStep::RemoveKey(grant.key));
            }
        }
        for name in current.routes.keys().filter(|name| !desired.routes.contains_key(*name)) {
            self.remove(ChangeKind::Remove, format!("route {name}"), ApplyStep::RemoveRoute(name));
        }
        for link in current.links.values().filter(|link| link.is_open && !desired.links.contains_key(&link.name)) {
            self.remove(
                ChangeKind::Remove,
                format!("link {}", link.name),
                ApplyStep::Link(LinkAction::Remove, link.clone()),
            );
        }
        for name in current.inboxes.keys().filter(|name| !is_remote(name) && !desired.inboxes.contains_key(*name)) {
            self.remove(
                ChangeKind::Remove,
                format!("inbox {name}"),
                ApplyStep::RemoveInbox { name, seen: OnceCell::new() },
            );
        }
    }

    fn remove(&mut self, action: ChangeKind, subject: String, step: ApplyStep<'a>) {
        if self.prunes {
            self.push(action, subject, Vec::new(), step);
        } else {
            self.kept.push(subject);
        }
    }

    fn push(&mut self, action: ChangeKind, subject: String, details: Vec<String>, step: ApplyStep<'a>) {
        self.changes.push(PlannedChange { action, subject, details, step });
    }
}

fn subject_of(grant: &Grant) -> String {
    format!("key {} {}", grant.name, &grant.key.to_string()[..16])
}

fn text_of_rule(rule: &RouteRule) -> String {
    format!("rule {} ({} -> {})", rule.number, conditions(rule), rule.to.join(", "))
}
