//! The changes that make a cluster match a file, in an order that is safe wherever it is interrupted.
//!
//! - Revocations come first, and rights last: a sender gets in only when its routes are complete.
//! - The cluster's limits and retention rise before the inboxes change, and fall afterwards. So no image is deleted
//!   that neither the former nor the new definitions would delete.
//! - Links come before their receivers, and inboxes before routes. Removals go the other way round.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use client::{Route, RouteRule, Rules};
use proto::grants::Grant;
use proto::links::{LinkAction, is_remote, link_of};
use proto::members::Settings;
use terminal::exit::{Cause, Failure};

use super::links::FarSides;
use super::present::{Inbox, Key, Present};
use super::step::{Step, change_between};
use super::text::{self, differences};
use super::wanted::Wanted;
use crate::routing::routes::conditions;
use crate::settings;

pub struct Plan<'a> {
    pub changes: Vec<Change<'a>>,
    /// What only `--prune` would remove.
    pub kept: Vec<String>,
    wanted: &'a Wanted,
    present: &'a Present,
    prunes: bool,
}

pub struct Change<'a> {
    pub action: Action,
    pub subject: String,
    pub details: Vec<String>,
    pub step: Step<'a>,
}

#[derive(Clone, Copy)]
pub enum Action {
    Add,
    Change,
    Remove,
    Revoke,
}

impl Action {
    pub fn word(self) -> &'static str {
        match self {
            Action::Add => "add",
            Action::Change => "change",
            Action::Remove => "remove",
            Action::Revoke => "revoke",
        }
    }

    fn on<T>(before: Option<T>) -> Action {
        if before.is_some() { Action::Change } else { Action::Add }
    }
}

impl<'a> Plan<'a> {
    /// Fails for what the cluster would refuse halfway.
    pub fn new(wanted: &'a Wanted, present: &'a Present, far: &FarSides, prunes: bool) -> Result<Plan<'a>, Failure> {
        let Settings { inbox_images_max, inbox_bytes_max, .. } = wanted.settings;
        if present.awaits_founder && wanted.retain_ms.or(inbox_images_max).or(inbox_bytes_max).is_some() {
            let text =
                "the cluster has not chosen its defaults, which may replace these settings: start all nodes first";
            return Err(Failure::new(Cause::Unreachable, text));
        }
        let mut plan = Plan { changes: Vec::new(), kept: Vec::new(), wanted, present, prunes };
        let last = settings::changed(&present.settings, &wanted.settings);
        let first = plan.loosened(&last)?;
        let retain_ms = wanted.retain_ms.unwrap_or(present.retain_ms);
        let longest_ms = retain_ms.max(present.retain_ms);
        plan.revoke_keys();
        plan.set(&present.settings, &first);
        plan.retain(present.retain_ms, longest_ms);
        for (name, link) in &far.links {
            let before = present.links.get(name).filter(|link| link.is_open);
            let details = differences(&before.map(text::of_link).unwrap_or_default(), &text::of_link(link));
            plan.push(Action::on(before), format!("link {name}"), details, Step::Link(LinkAction::Add, link.clone()));
        }
        plan.change_inboxes(far)?;
        plan.change_routes(far)?;
        plan.set(&first, &last);
        plan.retain(longest_ms, retain_ms);
        plan.grant_keys()?;
        plan.remove_others();
        Ok(plan)
    }

    /// Whether the name has an inbox afterwards.
    pub fn has_inbox(&self, name: &str) -> bool {
        let stays = !self.prunes || is_remote(name);
        self.wanted.inboxes.contains_key(name) || stays && self.present.inboxes.contains_key(name)
    }

    /// Whether an inbox may have senders. One of the file that has had no image may be of an apply that was interrupted.
    pub fn is_in_use(&self, name: &str) -> bool {
        self.present.used.contains(name)
            || self.present.inboxes.contains_key(name) && !self.wanted.inboxes.contains_key(name)
    }

    /// The settings while the inboxes change. An inbox cannot get a limit above the cluster's, but may keep one.
    fn loosened(&self, last: &Settings) -> Result<Settings, Failure> {
        let Plan { wanted, present, .. } = *self;
        if let Some(copies) = wanted.settings.copies.filter(|copies| usize::from(*copies) > present.nodes) {
            let text = format!("copies = {copies} needs as many nodes: add nodes first, or lower it in the file");
            return Err(Failure::new(Cause::Refused, text));
        }
        let mut first = *last;
        first.inbox_images_max = last.inbox_images_max.max(present.settings.inbox_images_max);
        first.inbox_bytes_max = last.inbox_bytes_max.max(present.settings.inbox_bytes_max);
        for (name, entry) in &wanted.inboxes {
            let before = present.inboxes.get(name).cloned().unwrap_or_default();
            let Rules { max_images, max_bytes, .. } =
                change_between(before.rules, entry.applied_to(&before, self.prunes).rules);
            for (unit, own, named, most) in [
                ("images", max_images, wanted.settings.inbox_images_max, &mut first.inbox_images_max),
                ("bytes", max_bytes, wanted.settings.inbox_bytes_max, &mut first.inbox_bytes_max),
            ] {
                if own > *most && named.is_none() {
                    let text = format!("max_{unit} is above the cluster's limit: raise inbox_{unit}_max in [settings]");
                    return Err(wanted.failure(Cause::Refused, entry.offset, &text));
                }
                *most = own.max(*most);
            }
        }
        Ok(first)
    }

    /// Names only what differs: a limit that was set no longer grows with the machines.
    fn set(&mut self, before: &Settings, after: &Settings) {
        let details = differences(&text::of_settings(before, None), &text::of_settings(after, None));
        if !details.is_empty() {
            let mut change = settings::difference(before, after);
            // Until `copies` is set, it follows `voters`.
            if change.voters.is_some() {
                change.copies = self.wanted.settings.copies;
            }
            let step = Step::Settings(change);
            self.push(Action::Change, "settings".to_owned(), details, step);
        }
    }

    fn retain(&mut self, before_ms: u64, after_ms: u64) {
        let [before, after] = [before_ms, after_ms].map(|ms| text::of_settings(&Settings::default(), Some(ms)));
        if before_ms != after_ms {
            let details = differences(&before, &after);
            self.push(Action::Change, "settings".to_owned(), details, Step::DefaultRetention(after_ms));
        }
    }

    fn change_inboxes(&mut self, far: &FarSides) -> Result<(), Failure> {
        let Plan { wanted, present, .. } = *self;
        for (name, entry) in &wanted.inboxes {
            let before = present.inboxes.get(name);
            let new = Inbox { seal: far.seals.get(name).cloned().unwrap_or_default(), ..Inbox::default() };
            let after = entry.applied_to(before.unwrap_or(&new), self.prunes);
            if let Some(fault) = self.fault_of_inbox(name, before, &after) {
                return Err(wanted.failure(Cause::Refused, entry.offset, &format!("inbox {name}: {fault}")));
            }
            let fields = text::of_inbox(&after);
            let pruned = text::of_inbox(&entry.applied_to(&after, true));
            let kept = fields.iter().filter(|field| !pruned.contains(field));
            self.kept.extend(kept.map(|(field, value)| format!("inbox {name}: {field} = {value}")));
            if before != Some(&after) {
                let details = differences(&before.map(text::of_inbox).unwrap_or_default(), &fields);
                self.push(Action::on(before), format!("inbox {name}"), details, Step::Inbox { name, before, after });
            }
        }
        Ok(())
    }

    fn fault_of_inbox(&self, name: &str, before: Option<&Inbox>, after: &Inbox) -> Option<&'static str> {
        let routes = &self.present.routes;
        let is_target = || routes.values().any(|status| status.route.targets().any(|target| target == name));
        if before.is_some_and(|before| before.is_pool != after.is_pool) {
            Some("its kind cannot change: correct `pool`, or unregister it first")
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

    fn change_routes(&mut self, far: &FarSides) -> Result<(), Failure> {
        let Plan { wanted, present, prunes, .. } = *self;
        for (name, entry) in &wanted.routes {
            let known = present.routes.get(name).map(|status| &*status.route);
            let before = known.cloned().unwrap_or_else(|| Route::new(name));
            let has_inbox = self.has_inbox(name);
            let after = entry.applied_to(&before, has_inbox, prunes);
            if let Some(fault) = self.fault_of_route(&after, far) {
                return Err(wanted.failure(Cause::Refused, entry.offset, &format!("route {name}: {fault}")));
            }
            let pruned = entry.applied_to(&after, has_inbox, true);
            let kept = after.rules.iter().filter(|rule| !pruned.rules.contains(rule)).map(text_of_rule);
            let kept = kept.chain((pruned.default != after.default).then(|| "its default".to_owned()));
            self.kept.extend(kept.map(|part| format!("route {name}: {part}")));
            if before == after && (known.is_some() || !has_inbox) {
                continue;
            }
            let removed = before.rules.iter().filter(|rule| !after.rules.contains(rule));
            let mut details: Vec<String> = removed.map(|rule| format!("without {}", text_of_rule(rule))).collect();
            details.extend(after.rules.iter().filter(|rule| !before.rules.contains(rule)).map(text_of_rule));
            details.extend(differences(&known.map(text::of_default).unwrap_or_default(), &text::of_default(&after)));
            let step = Step::Route { name, wanted: entry, has_inbox, prunes };
            self.push(Action::on(known), format!("route {name}"), details, step);
        }
        Ok(())
    }

    fn fault_of_route(&self, route: &Route, far: &FarSides) -> Option<String> {
        if let Err(error) = route.check() {
            return Some(error.to_string());
        }
        if let Some(target) = route.targets().find(|name| !self.has_inbox(name) || !self.reaches(name)) {
            return Some(format!("its target '{target}' is not defined: add [inbox.\"{target}\"]"));
        }
        let is_sealed = |name: &&str| {
            self.wanted.inboxes.get(*name).is_some_and(|inbox| inbox.seal.is_some())
                || self.present.inboxes.get(*name).is_some_and(|inbox| !inbox.seal.is_empty())
                || far.seals.get(*name).is_some_and(|seal| !seal.is_empty())
        };
        let sealed = route.targets().chain([route.name.as_str()]).find(is_sealed)?;
        Some(format!("'{sealed}' takes only sealed images, which no route carries: name another inbox"))
    }

    /// Whether the name is local, or its link is open afterwards.
    fn reaches(&self, name: &str) -> bool {
        link_of(name).is_none_or(|link| self.wanted.links.contains_key(link))
            || !self.prunes && self.present.reaches(name)
    }

    fn revoke_keys(&mut self) {
        for (_, key) in self.wanted.keys.iter().filter(|(_, key)| key.grant.is_revoked()) {
            if !self.present.keys.get(&key.grant.key).is_some_and(|known| known.grant.is_revoked()) {
                self.push(Action::Revoke, subject_of(&key.grant), Vec::new(), Step::Key(key.clone()));
            }
        }
    }

    fn grant_keys(&mut self) -> Result<(), Failure> {
        let Plan { wanted, present, .. } = *self;
        let fields_of = |key: &Key| [vec![("name", key.grant.name.clone())], text::of_rights(key)].concat();
        for (offset, key) in wanted.keys.iter().filter(|(_, key)| !key.grant.is_revoked()) {
            let subject = subject_of(&key.grant);
            let before = present.keys.get(&key.grant.key);
            let is_restricted = key.is_restricted || before.is_some_and(|before| before.is_restricted);
            if is_restricted && key.grant.administer {
                let text = format!("{subject} was made with --no-manage: make a new key for an administrator");
                return Err(wanted.failure(Cause::Refused, *offset, &text));
            }
            let after = Key { grant: key.grant.clone(), is_restricted };
            if before.is_some_and(|before| before.grant.is_revoked()) {
                note!("{subject} stays revoked. Write `revoked = true` there, or a new cluster would admit it.");
            } else if before != Some(&after) {
                let details = match before {
                    Some(before) => differences(&fields_of(before), &fields_of(&after)),
                    None => differences(&Vec::new(), &text::of_rights(&after)),
                };
                self.push(Action::on(before), subject, details, Step::Key(after));
            }
        }
        Ok(())
    }

    /// Revocations and receivers behind links stay for good.
    fn remove_others(&mut self) {
        let Plan { wanted, present, .. } = *self;
        let ids: BTreeSet<_> = wanted.keys.iter().map(|(_, key)| key.grant.key).collect();
        for Key { grant, .. } in present.keys.values() {
            if !grant.is_revoked() && !ids.contains(&grant.key) {
                self.remove(Action::Revoke, subject_of(grant), Step::RemoveKey(grant.key));
            }
        }
        for name in present.routes.keys().filter(|name| !wanted.routes.contains_key(*name)) {
            self.remove(Action::Remove, format!("route {name}"), Step::RemoveRoute(name));
        }
        for link in present.links.values().filter(|link| link.is_open && !wanted.links.contains_key(&link.name)) {
            self.remove(Action::Remove, format!("link {}", link.name), Step::Link(LinkAction::Remove, link.clone()));
        }
        for name in present.inboxes.keys().filter(|name| !is_remote(name) && !wanted.inboxes.contains_key(*name)) {
            self.remove(Action::Remove, format!("inbox {name}"), Step::RemoveInbox { name, seen: OnceCell::new() });
        }
    }

    fn remove(&mut self, action: Action, subject: String, step: Step<'a>) {
        if self.prunes {
            self.push(action, subject, Vec::new(), step);
        } else {
            self.kept.push(subject);
        }
    }

    fn push(&mut self, action: Action, subject: String, details: Vec<String>, step: Step<'a>) {
        self.changes.push(Change { action, subject, details, step });
    }
}

fn subject_of(grant: &Grant) -> String {
    format!("key {} {}", grant.name, &grant.key.to_string()[..16])
}

fn text_of_rule(rule: &RouteRule) -> String {
    format!("rule {} ({} -> {})", rule.number, conditions(rule), rule.to.join(", "))
}
